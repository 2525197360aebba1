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

use crate::model::KafkaFault;
use crate::model::settings::{Levels, Settings, temporary_text, temporary_value};

use super::deletion::is_retention;
use super::log_times::is_log_default;

const MESSAGE_SIZE: &str = "message.max.bytes";

/// The controller in a combined JVM follows its broker's stored values, as it would follow the file.
const KEYS: [&str; 4] = ["max.connection.creation.rate", "max.connections", "max.connections.per.ip", MESSAGE_SIZE];

/// A cluster may have temporary values for these, which are only deleted. With KRaft, a starting broker ignores all stored
/// settings if a stored thread count is not within a factor of two of its file.
const THREAD_COUNTS: [&str; 4] =
    ["background.threads", "num.io.threads", "num.network.threads", "num.replica.fetchers"];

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
    /// The operator has stored this key.
    Stored(String),
    Fault(&'static str),
    Unsupported,
    /// The broker does not respond, or Kafka refuses a trial of the request.
    Refused(String),
}

pub fn is_listed(key: &str) -> bool {
    KEYS.contains(&key)
}

/// The number in a broker's stored `text` for `key`, if that is a temporary setting.
pub fn marked_value(key: &str, text: &str) -> Option<i64> {
    own_key(key).and(temporary_value(text))
}

/// The `key`, if a temporary value for it may exist.
fn own_key(key: &str) -> Option<&'static str> {
    KEYS.into_iter().chain(THREAD_COUNTS).find(|name| *name == key)
}

/// The listed keys whose value in `file` is not that in `running`.
pub fn differing(running: &Settings, file: &Settings) -> Vec<&'static str> {
    KEYS.into_iter().filter(|key| running.get(*key) != file.get(*key)).collect()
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
    let key = KEYS.into_iter().find(|name| *name == key).ok_or_else(|| why_unlisted(key))?;
    let levels = broker.levels;
    check_release(key, broker.release)?;
    check_stored(key, levels)?;

    let at_start = without_temporary(key, levels).ok_or(NeedsRestart::Unsupported)?;
    let value = match written {
        // A comparison of the texts must show later that the broker has this value.
        Some(text) => plain_number(text).ok_or(NeedsRestart::NoNumber)?,
        None if levels.file.contains_key(key) => return Err(NeedsRestart::Removed),
        None => at_start,
    };
    if value < levels.temporary.get(key).copied().unwrap_or(at_start) {
        Err(NeedsRestart::Lowered)
    } else if written == levels.file.get(key).map(String::as_str) {
        Ok((key, None))
    } else {
        Ok((key, Some(value)))
    }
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
    // The stored value would survive the way back to the former settings.
    if key == MESSAGE_SIZE && KafkaFault::AllocatesWholeMessages.is_in(release) {
        return Err(NeedsRestart::Fault("run out of memory at each start (KAFKA-19427)"));
    }
    Ok(())
}

fn check_stored(key: &str, levels: &Levels) -> Result<(), NeedsRestart> {
    let of_listener = |name: &str| name.starts_with("listener.name.") && name.ends_with(&format!(".{key}"));
    match levels.broker.keys().chain(levels.cluster.keys()).find(|name| *name == key || of_listener(name)) {
        Some(name) => Err(NeedsRestart::Stored(name.clone())),
        None => Ok(()),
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
        if own_key(key).is_some() && levels.broker.get(key) == Some(&value.to_string()) {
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
    levels.temporary.keys().filter_map(|key| Some((own_key(key)?, None))).collect()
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
        // One request may at most halve or double a thread count (`DynamicThreadPool.validateReconfiguration`).
        let step = match (stored, without_temporary(key, levels)) {
            (Some(from @ 1..), Some(to)) if THREAD_COUNTS.contains(key) && !(from / 2..=from * 2).contains(&to) => {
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
            NeedsRestart::NotListed => f.write_str("only connection limits and message.max.bytes change without one"),
            NeedsRestart::WithOthers => f.write_str("the broker restarts for another difference"),
            NeedsRestart::AfterRollback => f.write_str("the broker has gone back to its former settings"),
            NeedsRestart::Removed => f.write_str("its line was removed"),
            NeedsRestart::NoNumber => f.write_str("its value is not a plain number"),
            NeedsRestart::Lowered => f.write_str("a lower value could cut connections or lock kafka-node out"),
            NeedsRestart::Stored(key) => write!(f, "the cluster has a dynamic setting {key}"),
            NeedsRestart::Fault(harm) => write!(f, "this release of Kafka could otherwise {harm}"),
            NeedsRestart::Unsupported => f.write_str("the broker does not report its value"),
            NeedsRestart::Refused(error) => write!(f, "a trial of the change has failed: {error}"),
        }
    }
}
