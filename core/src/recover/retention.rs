//! Keeps all records of a rebuilt topic until an operator has confirmed its retention.
//!
//! A backup's retention may have been raised since, and without a backup it is unknown. Kafka deletes at its first check,
//! 30 s after its start. So such a topic gets a limit that is never reached. That number also says what the backup had,
//! so any node can list these topics and restore their limits, and a value that an operator sets ends the hold.

use serde::{Deserialize, Serialize};

use crate::config::{Config, pairs};
use crate::model::Role;
use crate::model::settings::Settings;
use crate::plan::deletion::limit;
use crate::start_guard::image::UNCLEAN_ELECTION;

const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const POLICY: &str = "cleanup.policy";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";
/// The settings that can be on hold.
pub const KEYS: [&str; 4] = [TIME, SIZE, MIN_LAG, MAX_LAG];

/// The limit of a topic that no backup has.
const UNKNOWN: u64 = 7_000_000_000_000_000_000;
/// The backup has no limit for the topic, so the brokers' default applied.
const DEFAULT: u64 = 8_000_000_000_000_000_000;
/// The backup's limit is added to this.
const OWN: u64 = 9_000_000_000_000_000_000;
/// No real limit is higher, and the sum stays below Java's `Long.MAX_VALUE`, which operators use too.
const HIGHEST: u64 = 100_000_000_000_000_000;
/// As [`DEFAULT`], for a limit that must exceed another one on hold.
const HIGH_DEFAULT: u64 = OWN + HIGHEST;
/// The milliseconds that an operator has before the backup's retention deletes anything.
const GRACE: u64 = 24 * 3_600_000;

/// How much a replica has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The time of its first batch, in milliseconds since 1970; 0 if that has none. `None` without a batch.
    pub oldest: Option<i64>,
    pub bytes: u64,
}

/// What a limit on hold stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    Unknown,
    /// The topic's limit in the backup; `None` for the default.
    Restored(Option<u64>),
}

/// The defaults that any broker may have, and that would lose the most.
pub struct Defaults {
    time: u64,
    size: u64,
    deletes: bool,
    compacts: bool,
    has_max_lag: bool,
    pub(super) elects_unclean: bool,
}

impl Defaults {
    /// `dynamic` are the settings of the cluster and its brokers in the backup.
    pub fn of(config: &Config, dynamic: &[Settings]) -> Defaults {
        let mut defaults = Defaults {
            time: u64::MAX,
            size: u64::MAX,
            deletes: false,
            compacts: false,
            has_max_lag: false,
            elects_unclean: false,
        };
        for node in config.nodes_with(Role::Kafka) {
            for more in dynamic.iter().chain([&Settings::new()]) {
                let settings: Settings = pairs(&node.properties).into_iter().chain(more.clone()).collect();
                // Only Kafka knows what a config provider supplies.
                let is_hidden = settings.iter().any(|(key, it)| key.starts_with("log.retention.") && it.contains("${"));
                let lowest = |key| if is_hidden { 0 } else { limit(&settings, key).unwrap_or(0) };
                let policy = settings.get("log.cleanup.policy").map_or("delete", String::as_str);
                defaults.time = defaults.time.min(lowest(TIME));
                defaults.size = defaults.size.min(lowest(SIZE));
                defaults.deletes |= policy.trim() != "compact";
                defaults.elects_unclean |=
                    settings.get(UNCLEAN_ELECTION).is_some_and(|it| !it.trim().eq_ignore_ascii_case("false"));
                defaults.has_max_lag |= settings.contains_key("log.cleaner.max.compaction.lag.ms");
                defaults.compacts |= policy.trim() != "delete";
            }
        }
        defaults
    }
}

/// The settings of a topic that no backup has.
pub fn of_unknown(defaults: &Defaults) -> Settings {
    let mut settings = Settings::from([(TIME.to_owned(), UNKNOWN.to_string())]);
    if defaults.size < HIGHEST {
        settings.insert(SIZE.to_owned(), UNKNOWN.to_string());
    }
    if defaults.compacts {
        settings.insert(POLICY.to_owned(), "delete".to_owned());
    }
    settings
}

/// What a topic with the `former` settings gets: a hold for each limit that would soon delete from one of its `replicas`.
pub fn of_restored(
    former: &Settings,
    defaults: &Defaults,
    replicas: impl Iterator<Item = Extent> + Clone,
    now: i64,
) -> Settings {
    if !former.get(POLICY).map_or(defaults.deletes, |policy| policy.contains("delete")) {
        return Settings::new();
    }
    let oldest = replicas.clone().filter_map(|extent| extent.oldest).min();
    let Some(age) = oldest.map(|oldest| u64::try_from(now.saturating_sub(oldest)).unwrap_or(0)) else {
        return Settings::new();
    };
    let bytes = replicas.map(|extent| extent.bytes).max().unwrap_or(0);
    // How fast a partition grows is unknown, so half of its limit counts as near.
    holds_below(former, defaults, age + GRACE, bytes.saturating_mul(2))
}

/// The same for a tiered topic. No disk shows its age or size, so each limit is on hold.
pub fn of_tiered(former: &Settings, defaults: &Defaults) -> Settings {
    let mut settings = holds_below(former, defaults, HIGHEST, HIGHEST);
    // Kafka tiers no compacted topic, so that policy was changed after the backup.
    if former.get(POLICY).map_or(defaults.compacts, |policy| policy.contains("compact")) {
        settings.insert(POLICY.to_owned(), "delete".to_owned());
    }
    settings
}

/// The hold on the compaction of a topic. Its policy may have changed since, and no offset shows what compaction removes.
pub fn of_compacted(former: &Settings, defaults: &Defaults) -> Settings {
    let mut settings = Settings::new();
    let own = |key| former.get(key).and_then(|value| value.trim().parse::<u64>().ok());
    let is_compacted = former.get(POLICY).map_or(defaults.compacts, |policy| policy.contains("compact"));
    if is_compacted && own(MIN_LAG).is_none_or(|lag| lag < HIGHEST) {
        settings.insert(MIN_LAG.to_owned(), own(MIN_LAG).map_or(DEFAULT, |lag| OWN + lag).to_string());
        // Kafka accepts no change of a topic whose maximum is below its minimum.
        if let Some(lag) = own(MAX_LAG).filter(|lag| *lag < HIGHEST) {
            settings.insert(MAX_LAG.to_owned(), (OWN + lag).to_string());
        } else if own(MAX_LAG).is_none() && defaults.has_max_lag {
            settings.insert(MAX_LAG.to_owned(), HIGH_DEFAULT.to_string());
        }
    }
    settings
}

fn holds_below(former: &Settings, defaults: &Defaults, time: u64, size: u64) -> Settings {
    let mut settings = Settings::new();
    for (key, default, soon) in [(TIME, defaults.time, time), (SIZE, defaults.size, size)] {
        // A negative limit is none.
        let own = former.get(key).map(|value| value.trim().parse().unwrap_or(u64::MAX));
        if own.unwrap_or(default) < soon.min(HIGHEST) {
            settings.insert(key.to_owned(), own.map_or(DEFAULT, |own| OWN + own).to_string());
        }
    }
    settings
}

/// `None` unless `value` is that of a limit on hold.
pub fn held(value: &str) -> Option<Held> {
    match value.trim().parse().ok()? {
        UNKNOWN => Some(Held::Unknown),
        DEFAULT | HIGH_DEFAULT => Some(Held::Restored(None)),
        number if (OWN..OWN + HIGHEST).contains(&number) => Some(Held::Restored(Some(number - OWN))),
        _ => None,
    }
}

/// Whether these are the settings of a topic that no backup had.
pub fn is_unknown(settings: &Settings) -> bool {
    KEYS.iter().any(|key| settings.get(*key).and_then(|value| held(value)) == Some(Held::Unknown))
}

/// The limits on hold among `settings`, each with its value in the backup.
pub fn restorable(settings: &Settings) -> Vec<(&'static str, Option<u64>)> {
    let former = |key| match held(settings.get(key)?)? {
        Held::Restored(former) => Some((key, former)),
        Held::Unknown => None,
    };
    KEYS.into_iter().filter_map(former).collect()
}
