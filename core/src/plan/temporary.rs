//! Temporary settings: values of the file that `kafka-node apply` stores for one running broker, so that it needs no
//! restart. This file says which edits may take that way, and which requests lead there and back.
//!
//! Each such value has a mark in its own text (`model::settings::temporary_text`), which tells it from a value of the
//! operator. `kafka-configs.sh` before Kafka 4 strips that mark at each change of the broker, so the node also keeps a
//! [`Note`] of the numbers.
//!
//! # Invariants
//! - No key here can delete records, and no value falls before it is deleted.
//! - No request names a key whose stored value is the operator's.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::model::settings::{Levels, Settings, temporary_text};
use crate::model::{KafkaFault, Role};

use super::deletion::is_retention;
use super::log_times::is_log_default;

const FETCHERS: &str = "num.replica.fetchers";
const MESSAGE_SIZE: &str = "message.max.bytes";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// One request may at most halve or double it (`DynamicThreadPool.validateReconfiguration`).
    Threads,
    Limit,
}

/// The controller in a combined JVM follows its broker's stored values, as it would follow the file.
const KEYS: [(&str, Kind); 8] = [
    ("background.threads", Kind::Threads),
    ("max.connection.creation.rate", Kind::Limit),
    ("max.connections", Kind::Limit),
    ("max.connections.per.ip", Kind::Limit),
    (MESSAGE_SIZE, Kind::Limit),
    ("num.io.threads", Kind::Threads),
    ("num.network.threads", Kind::Threads),
    (FETCHERS, Kind::Threads),
];

/// The temporary value that each of these keys should have; `None` if it should have none.
pub type Targets = BTreeMap<&'static str, Option<i64>>;

/// The values of one request; `None` deletes a key.
pub type Request = BTreeMap<&'static str, Option<String>>;

/// The keys and numbers that the node has stored for its broker, or is about to.
pub type Note = BTreeSet<(String, i64)>;

/// A running broker.
#[derive(Clone, Copy, Debug)]
pub struct Broker<'a> {
    /// What it reports.
    pub levels: &'a Levels,
    pub release: &'a str,
    pub quorum: Role,
}

/// Why a setting that Kafka could change while it runs takes a restart all the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NeedsRestart {
    DeletesRecords,
    NotListed,
    /// Another difference restarts the broker.
    WithOthers,
    AfterRollback,
    Removed,
    NoNumber,
    Lowered,
    /// Beyond this multiple of the value at the start.
    LargeStep(i64),
    /// The operator has stored this key.
    Stored(String),
    /// With KRaft, a starting broker ignores all stored settings if a stored thread count is not within a factor of two
    /// of its file. The operator has stored this one, which must not lapse even for seconds.
    Endangers(String),
    Fault(&'static str),
    Unsupported,
    /// The broker does not respond, or Kafka refuses a trial of the request.
    Refused(String),
}

pub fn is_listed(key: &str) -> bool {
    listed(key).is_some()
}

fn listed(key: &str) -> Option<(&'static str, Kind)> {
    KEYS.into_iter().find(|(name, _)| *name == key)
}

/// The listed keys whose value in `file` is not that in `running`.
pub fn differing(running: &Settings, file: &Settings) -> Vec<&'static str> {
    KEYS.into_iter().map(|(key, _)| key).filter(|key| running.get(*key) != file.get(*key)).collect()
}

/// Why a key that is not listed takes a restart.
pub fn why_unlisted(key: &str) -> NeedsRestart {
    if is_retention(key) { NeedsRestart::DeletesRecords } else { NeedsRestart::NotListed }
}

/// What `broker` must store to run as if it had started with these `keys` of `file`. The error has each key that
/// prevents that.
pub fn targets<'k>(
    keys: &[&'k str],
    file: &Settings,
    broker: Broker<'_>,
) -> Result<Targets, Vec<(&'k str, NeedsRestart)>> {
    let mut targets = Targets::new();
    let mut obstacles = Vec::new();
    for key in keys {
        match target(key, file.get(*key).map(String::as_str), broker) {
            Ok((key, value)) => _ = targets.insert(key, value),
            Err(reason) => obstacles.push((*key, reason)),
        }
    }
    if obstacles.is_empty() { Ok(targets) } else { Err(obstacles) }
}

fn target(key: &str, written: Option<&str>, broker: Broker<'_>) -> Result<(&'static str, Option<i64>), NeedsRestart> {
    let (key, kind) = listed(key).ok_or_else(|| why_unlisted(key))?;
    let levels = broker.levels;
    check_release(key, broker.release)?;
    check_stored(key, kind, broker)?;

    let at_start = without_temporary(key, levels).ok_or(NeedsRestart::Unsupported)?;
    let value = match written {
        // A comparison of the texts must show later that the broker has this value.
        Some(text) => plain_number(text).ok_or(NeedsRestart::NoNumber)?,
        None if levels.file.contains_key(key) => return Err(NeedsRestart::Removed),
        None => at_start,
    };
    let factor = most_thread_factor(broker.quorum);
    if value < levels.temporary.get(key).copied().unwrap_or(at_start) {
        Err(NeedsRestart::Lowered)
    } else if kind == Kind::Threads && value > at_start * factor {
        Err(NeedsRestart::LargeStep(factor))
    } else if written == levels.file.get(key).map(String::as_str) {
        Ok((key, None))
    } else {
        Ok((key, Some(value)))
    }
}

/// A stored value also applies while a broker starts, and only a running broker can delete it. So it must stay close to
/// the file of the last start. With KRaft, a starting broker checks it like a request, and else ignores all stored settings.
fn most_thread_factor(quorum: Role) -> i64 {
    if quorum == Role::Controller { 2 } else { 4 }
}

fn plain_number(text: &str) -> Option<i64> {
    let number: i32 = text.parse().ok()?;
    (number > 0 && number.to_string() == text).then_some(number.into())
}

fn check_release(key: &str, release: &str) -> Result<(), NeedsRestart> {
    // The lines in milliseconds would protect this run, but not a plain Kafka that meets the stored value.
    if is_log_default(key) && KafkaFault::ForgetsTimes.is_in(release) {
        return Err(NeedsRestart::Fault("forget its retention (KAFKA-17584)"));
    }
    if key == FETCHERS && KafkaFault::MisplacesFetchers.is_in(release) {
        return Err(NeedsRestart::Fault("stop replicating a partition (KAFKA-13772)"));
    }
    // The stored value would survive the way back to the former settings.
    if key == MESSAGE_SIZE && KafkaFault::AllocatesWholeMessages.is_in(release) {
        return Err(NeedsRestart::Fault("run out of memory at each start (KAFKA-19427)"));
    }
    Ok(())
}

fn check_stored(key: &str, kind: Kind, broker: Broker<'_>) -> Result<(), NeedsRestart> {
    let stored = || broker.levels.broker.keys().chain(broker.levels.cluster.keys());
    let of_listener = |name: &str| name.starts_with("listener.name.") && name.ends_with(&format!(".{key}"));
    if let Some(name) = stored().find(|name| *name == key || of_listener(name)) {
        return Err(NeedsRestart::Stored(name.clone()));
    }
    match stored().find(|name| must_not_lapse(name, broker.levels)) {
        Some(name) if kind == Kind::Threads && broker.quorum == Role::Controller => {
            Err(NeedsRestart::Endangers(name.clone()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Whether it does harm if a broker ignores this stored key for some seconds.
fn must_not_lapse(key: &str, levels: &Levels) -> bool {
    match key {
        // Kafka 4 always has a default for the cluster.
        "min.insync.replicas" => levels.broker.contains_key(key),
        "cordoned.log.dirs" => levels.broker.get(key).is_some_and(|list| !list.trim().is_empty()),
        "unclean.leader.election.enable" => true,
        _ => is_retention(key) || key.starts_with("listener"),
    }
}

/// What to note while the broker has these `levels`, and may be on its way to `targets`.
pub fn note(levels: &Levels, targets: &Targets) -> Note {
    let asked = targets.iter().filter_map(|(key, value)| Some(((*key).to_owned(), (*value)?)));
    levels.temporary.clone().into_iter().chain(asked).collect()
}

/// Counts a stored value without the mark as temporary if it is in the `note`.
pub fn claim_noted(levels: &mut Levels, note: &Note) {
    for (key, value) in note {
        if is_listed(key) && levels.broker.get(key) == Some(&value.to_string()) {
            levels.broker.remove(key);
            levels.temporary.insert(key.clone(), *value);
        }
    }
}

/// The value that the broker uses for `key` while it has none of its own.
fn without_temporary(key: &str, levels: &Levels) -> Option<i64> {
    [&levels.cluster, &levels.file, &levels.built_in].into_iter().find_map(|it| it.get(key))?.trim().parse().ok()
}

/// The targets at which a broker has no temporary setting.
pub fn none_of(levels: &Levels) -> Targets {
    levels.temporary.keys().filter_map(|key| Some((listed(key)?.0, None))).collect()
}

/// The next request on the way to `targets`. Empty if the broker is there.
pub fn next_request(targets: &Targets, levels: &Levels) -> Request {
    let mut request = Request::new();
    for (key, target) in targets {
        let stored = levels.temporary.get(*key).copied();
        // The operator may have stored a value since the targets were chosen.
        if stored == *target || levels.broker.contains_key(*key) {
            continue;
        }
        let underlying = without_temporary(key, levels);
        let step = match (listed(key), stored.or(underlying), target.or(underlying)) {
            (Some((_, Kind::Threads)), Some(from), Some(to)) if from > 0 && !(from / 2..=from * 2).contains(&to) => {
                Some(to.clamp(from / 2, from * 2))
            }
            _ => *target,
        };
        request.insert(*key, step.map(temporary_text));
    }
    request
}

/// Completes "a restart changes KEY, because".
impl fmt::Display for NeedsRestart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NeedsRestart::DeletesRecords => f.write_str("it can delete records"),
            NeedsRestart::NotListed => f.write_str("only thread counts and some limits change without one"),
            NeedsRestart::WithOthers => f.write_str("the broker restarts for another difference"),
            NeedsRestart::AfterRollback => f.write_str("the broker has gone back to its former settings"),
            NeedsRestart::Removed => f.write_str("its line was removed"),
            NeedsRestart::NoNumber => f.write_str("its value is not a plain number"),
            NeedsRestart::Lowered => f.write_str("a lower value could cut connections or lock kafka-node out"),
            NeedsRestart::LargeStep(factor) => {
                write!(f, "it is more than {factor} times the value with which the broker has started")
            }
            NeedsRestart::Stored(key) => write!(f, "the cluster has a dynamic setting {key}"),
            NeedsRestart::Endangers(key) => {
                write!(f, "a stored thread count can make a starting broker ignore the dynamic setting {key}")
            }
            NeedsRestart::Fault(harm) => write!(f, "this release of Kafka could otherwise {harm}"),
            NeedsRestart::Unsupported => f.write_str("the broker does not report its value"),
            NeedsRestart::Refused(error) => write!(f, "a trial of the change has failed: {error}"),
        }
    }
}
