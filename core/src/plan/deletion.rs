//! Whether a broker deletes more with one set of properties than with another: by a shorter retention, an earlier
//! compaction, or another cleanup policy. The names, defaults and their precedence are those of `KafkaConfig` and
//! `LogConfig`, 2.6 to 4.4.

use std::fmt;
use std::time::Duration;

use crate::config::{Config, Node, pairs};
use crate::model::settings::Settings;
use crate::model::{Span, size};

use super::log_times::{self, RETENTION};

const OFFSETS: &str = "offsets.retention.minutes";
const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
const WEEK: u64 = 7 * DAY;
const UNLIMITED: u64 = u64::MAX;
const POLICY: &str = "cleanup.policy";
const TIERED: &str = "remote.storage.enable";
/// The keys of a topic. The broker's default for each has the prefix `log.`.
const LIMITS: [&str; 4] = ["retention.ms", "retention.bytes", "local.retention.ms", "local.retention.bytes"];
/// For how long compaction keeps a replaced record, and a tombstone: the key of a topic, and Kafka's default. The
/// broker's key has the prefix `log.cleaner.`.
const COMPACTION: [(&str, u64); 2] = [("min.compaction.lag.ms", 0), ("delete.retention.ms", DAY)];
/// The keys of a topic that [`Loss::concerns`] reads.
pub const TOPIC_KEYS: [&str; 8] =
    [LIMITS[0], LIMITS[1], LIMITS[2], LIMITS[3], POLICY, TIERED, COMPACTION[0].0, COMPACTION[1].0];

/// Whether this key of a broker decides what it deletes.
pub fn is_retention(key: &str) -> bool {
    let of_topic = key.strip_prefix("log.cleaner.").or(key.strip_prefix("log."));
    key == OFFSETS
        || RETENTION.names.iter().any(|it| it.0 == key)
        || of_topic.is_some_and(|it| TOPIC_KEYS.contains(&it))
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// In milliseconds or bytes. `deletes` tells whether the broker's cleanup policy applies limits.
    Limit {
        key: &'static str,
        from: u64,
        to: u64,
        deletes: bool,
    },
    /// In milliseconds. `compacts` tells whether the broker's cleanup policy compacts.
    Compaction {
        key: &'static str,
        from: u64,
        to: u64,
        compacts: bool,
    },
    Policy {
        from: String,
        to: String,
    },
    Offsets {
        from: u64,
        to: u64,
    },
    /// One of the two values of this key cannot be read.
    Unknown {
        key: String,
    },
}

/// What a broker deletes with the `new` properties, and keeps with the `old` ones.
pub fn losses(old: &Settings, new: &Settings) -> Vec<Loss> {
    let policy =
        |settings: &Settings| settings.get("log.cleanup.policy").map_or("delete".to_owned(), |it| it.replace(' ', ""));
    let old_policy = policy(old);
    let new_policy = policy(new);
    let mut losses = Vec::new();
    for key in LIMITS {
        // Without a local limit the total one applies.
        let from = limit(old, key).or(limit(old, key.trim_start_matches("local.")));
        if let (Some(from), Some(to)) = (from, limit(new, key))
            && to < from
        {
            losses.push(Loss::Limit { key, from, to, deletes: new_policy.contains("delete") });
        }
    }
    for (key, default) in COMPACTION {
        let [from, to] = [old, new].map(|it| number(it, &format!("log.cleaner.{key}"), 1).unwrap_or(default));
        if to < from {
            losses.push(Loss::Compaction { key, from, to, compacts: new_policy.contains("compact") });
        }
    }
    // A policy that is only taken away deletes nothing.
    if new_policy.split(',').any(|part| !old_policy.contains(part)) {
        losses.push(Loss::Policy { from: old_policy, to: new_policy });
    }
    let [from, to] = [old, new].map(|settings| number(settings, OFFSETS, MINUTE).unwrap_or(WEEK));
    losses.extend((to < from).then_some(Loss::Offsets { from, to }));
    losses
}

/// The properties of `node`'s broker, with the values of `[kafka.environment]` in place of references to them.
pub fn file_of(config: &Config, node: &Node) -> Settings {
    with_environment(Settings::from_iter(pairs(&node.properties)), config)
}

/// The properties of a broker that was started with `config`, in the form of [`file_of`].
pub fn with_environment(mut file: Settings, config: &Config) -> Settings {
    for value in file.values_mut() {
        let name = value.trim().strip_prefix("${").and_then(|it| it.strip_suffix('}')?.split_once(':')).map(|it| it.1);
        if let Some(variable) = config.kafka.environment.iter().find(|it| Some(it.key.as_str()) == name) {
            value.clone_from(&variable.value);
        }
    }
    file
}

/// As [`losses`], for a broker that runs with `running` and restarts with `file`. Only Kafka knows what a config provider
/// supplies, so a reference counts as unchanged, unless the running broker's file is known as `written` and lacks it.
pub fn losses_of_restart(running: &Settings, written: Option<&Settings>, file: &Settings) -> Vec<Loss> {
    let mut found = Vec::new();
    let mut running = running.clone();
    log_times::remove_repeated(&mut running);
    for (key, reference) in file.iter().filter(|(key, value)| is_retention(key) && value.contains("${")) {
        if written.is_some_and(|written| written.get(key) != Some(reference)) {
            found.push(Loss::Unknown { key: key.clone() });
        }
        running.insert(key.clone(), reference.clone());
    }
    for (key, _) in running.iter().filter(|(key, value)| is_retention(key) && value.contains("${")) {
        if file.get(key) != running.get(key) {
            found.push(Loss::Unknown { key: key.clone() });
        }
    }
    found.extend(losses(&running, file));
    found
}

/// Whether only Kafka can tell what this value of a key of [`is_retention`] means, or Kafka refuses it.
pub fn is_unreadable(key: &str, value: &str) -> bool {
    if key.ends_with(POLICY) { value.contains("${") } else { value.trim().parse::<i64>().is_err() }
}

/// The broker's default for the `key` of a topic; `None` for a local limit that is not set.
pub(crate) fn limit(settings: &Settings, key: &str) -> Option<u64> {
    let name = format!("log.{key}");
    match key {
        "retention.ms" => RETENTION.names.iter().find_map(|(key, unit)| number(settings, key, *unit)).or(Some(WEEK)),
        "retention.bytes" => number(settings, &name, 1).or(Some(UNLIMITED)),
        // That value of a local limit stands for the total one.
        _ if settings.get(&name)?.trim() == "-2" => None,
        _ => number(settings, &name, 1),
    }
}

fn number(settings: &Settings, key: &str, unit: u64) -> Option<u64> {
    let number: i64 = settings.get(key)?.trim().parse().ok()?;
    Some(u64::try_from(number).map_or(UNLIMITED, |number| number.saturating_mul(unit)))
}

impl Loss {
    /// Whether it concerns a topic with these settings of its `own`.
    pub fn concerns(&self, own: &Settings) -> bool {
        match self {
            Loss::Limit { key, deletes, .. } => {
                let is_tiered = own.get(TIERED).is_some_and(|it| it.eq_ignore_ascii_case("true"));
                let deletes = own.get(POLICY).map_or(*deletes, |policy| policy.contains("delete"));
                !own.contains_key(*key) && deletes && (is_tiered || !key.starts_with("local."))
            }
            Loss::Compaction { key, compacts, .. } => {
                !own.contains_key(*key) && own.get(POLICY).map_or(*compacts, |policy| policy.contains("compact"))
            }
            Loss::Policy { .. } => !own.contains_key(POLICY),
            Loss::Offsets { .. } => false,
            Loss::Unknown { .. } => true,
        }
    }

    /// The bytes that each partition keeps in any case.
    pub fn kept_bytes(&self) -> u64 {
        match self {
            Loss::Limit { key, to, .. } if key.ends_with(".bytes") => *to,
            Loss::Limit { .. }
            | Loss::Compaction { .. }
            | Loss::Policy { .. }
            | Loss::Offsets { .. }
            | Loss::Unknown { .. } => 0,
        }
    }
}

/// For example `the retention time falls from 30d 0h to 7d 0h`.
impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Offsets { from, to } => write!(f, "{OFFSETS} falls from {} to {}", time(*from), time(*to)),
            Loss::Unknown { key } => write!(f, "{key} may fall, because kafka-node cannot compare its values"),
            Loss::Policy { from, to } => write!(f, "log.{POLICY} changes from {from} to {to}"),
            Loss::Compaction { key, from, to, .. } => {
                write!(f, "log.cleaner.{key} falls from {} to {}", time(*from), time(*to))
            }
            Loss::Limit { key, from, to, .. } => match key.strip_suffix(".ms") {
                Some(name) => {
                    write!(f, "the {} time falls from {} to {}", name.replace('.', " "), time(*from), time(*to))
                }
                None => write!(f, "log.{key} falls from {} to {}", shown(*from, size), size(*to)),
            },
        }
    }
}

fn time(millis: u64) -> String {
    shown(millis, |millis| Span(Duration::from_millis(millis)).to_string())
}

fn shown(limit: u64, text: impl Fn(u64) -> String) -> String {
    if limit == UNLIMITED { "unlimited".to_owned() } else { text(limit) }
}
