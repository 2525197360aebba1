//! Temporary settings: values of the file that `apply` of kafka-node 0.8.0 has stored for one running broker. Nothing
//! stores them now, because a broker's own value overrules each default that an operator stores for the cluster. This
//! file says which of them are deleted, and by which requests.
//!
//! Each such value has a mark in its own text (`model::settings::temporary_text`), which tells it from a value of the
//! operator. `kafka-configs.sh` before Kafka 4 strips that mark at each change of the broker, so the node also has a
//! [`Note`] of the numbers.
//!
//! # Invariant
//! No request names a key whose stored value is the operator's.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::settings::{Levels, temporary_text, temporary_value};

const LIMITS: [&str; 4] =
    ["max.connection.creation.rate", "max.connections", "max.connections.per.ip", "message.max.bytes"];
const THREAD_COUNTS: [&str; 4] =
    ["background.threads", "num.io.threads", "num.network.threads", "num.replica.fetchers"];

/// The values of one request; `None` deletes a key.
pub type Request = BTreeMap<&'static str, Option<String>>;

/// The keys and numbers that the node has stored for its broker.
pub type Note = BTreeSet<(String, i64)>;

/// The number in a broker's stored `text` for `key`, if that is a temporary setting.
pub fn marked_value(key: &str, text: &str) -> Option<i64> {
    own_key(key).and(temporary_value(text))
}

/// The `key`, if a temporary value for it may exist.
fn own_key(key: &str) -> Option<&'static str> {
    LIMITS.into_iter().chain(THREAD_COUNTS).find(|name| *name == key)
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

/// The keys of all temporary settings of a broker.
pub fn all(levels: &Levels) -> Vec<&'static str> {
    levels.temporary.keys().filter_map(|key| own_key(key)).collect()
}

/// The keys of those that hide a default of the cluster. The broker that got the others needs them until its next
/// start, because it has not read their lines.
pub fn hiding_a_default(levels: &Levels) -> Vec<&'static str> {
    all(levels).into_iter().filter(|key| levels.cluster.contains_key(*key)).collect()
}

/// The next request that deletes these temporary settings. Empty if they are gone.
pub fn next_request(keys: &[&'static str], levels: &Levels) -> Request {
    let mut request = Request::new();
    for key in keys {
        // The operator may have replaced the value since the keys were chosen.
        let Some(&from) = levels.temporary.get(*key) else { continue };
        // One request may at most halve or double a thread count (`DynamicThreadPool.validateReconfiguration`).
        let step = match without_temporary(key, levels) {
            Some(to) if THREAD_COUNTS.contains(key) && from > 0 && !(from / 2..=from * 2).contains(&to) => {
                Some(to.clamp(from / 2, from * 2))
            }
            Some(_) | None => None,
        };
        request.insert(*key, step.map(temporary_text));
    }
    request
}

/// The value that the broker uses for `key` while it has none of its own.
fn without_temporary(key: &str, levels: &Levels) -> Option<i64> {
    [&levels.cluster, &levels.file, &levels.built_in].into_iter().find_map(|it| it.get(key))?.trim().parse().ok()
}
