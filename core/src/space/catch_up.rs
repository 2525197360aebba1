//! The throttle for a rescued broker. Without it, a broker that lags fills its reserve with what it has missed, before its
//! retention deletes anything.
//!
//! Only this broker is throttled, and only on replicas that are out of sync. The values have marks, so nothing else needs
//! to be stored. The rate is set first and removed last. A throttle of the operator or of `apply` is left alone.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::settings::{Resource, Settings};
use crate::model::{BrokerId, PartitionId};

/// The reserve lasts this many seconds, in which the operator shortens a retention and Kafka applies that.
const LASTS: u64 = 1800;
/// More than leaks through the brake, so that a broker with a small lag gets in sync.
const LOWEST: u64 = 128 * 1024;
/// The rate is a power of two, plus this.
const SIGN: u64 = 7;
/// No topic has this partition.
const MARK: i32 = i32::MAX;

/// The value of [`key`] for this broker and the topics, where it is set.
pub type Values = BTreeMap<Resource, String>;

/// Several rescued brokers edit the same list at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    Set(String),
    Add(String),
    Remove(String),
    Delete,
}

pub fn key(resource: &Resource) -> &'static str {
    match resource {
        Resource::Topic(_) => "follower.replication.throttled.replicas",
        Resource::Broker(_) | Resource::Cluster => "follower.replication.throttled.rate",
    }
}

pub fn values_of(settings: &BTreeMap<Resource, Settings>) -> Values {
    settings.iter().filter_map(|(resource, it)| Some((resource.clone(), it.get(key(resource))?.clone()))).collect()
}

/// The edits before the start of `me`, which has these `replicas` and `free` bytes.
pub fn begin(me: BrokerId, values: &Values, replicas: &BTreeSet<PartitionId>, free: u64) -> Vec<(Resource, Edit)> {
    let mut edits = Vec::new();
    match values.get(&Resource::Broker(me)) {
        Some(rate) if !is_own(rate) => return edits,
        Some(_) => {}
        None => {
            let rate = (1_u64 << (free / LASTS).max(LOWEST).ilog2()) + SIGN;
            edits.push((Resource::Broker(me), Edit::Set(rate.to_string())));
        }
    }
    let mut lists: BTreeMap<Resource, String> = BTreeMap::new();
    // Groups, transactions and kafka-node itself wait for the internal topics.
    for (topic, index) in replicas.iter().filter(|(topic, _)| !topic.starts_with("__")) {
        *lists.entry(Resource::Topic(topic.clone())).or_insert_with(|| item(MARK, me)) +=
            &format!(",{}", item(*index, me));
    }
    let is_covered = |list: &String| list.trim() == "*" || !items_of(me, list).is_empty();
    lists.retain(|topic, _| !values.get(topic).is_some_and(is_covered));
    edits.extend(lists.into_iter().map(|(topic, list)| (topic, Edit::Add(list))));
    edits
}

/// The edits that undo [`begin`].
pub fn end(me: BrokerId, values: &Values) -> Vec<(Resource, Edit)> {
    let of_topics = values.iter().filter_map(|(resource, list)| {
        let own = items_of(me, list);
        let edit = if own.len() == items(list).count() { Edit::Delete } else { Edit::Remove(own.join(",")) };
        own.contains(&item(MARK, me).as_str()).then(|| (resource.clone(), edit))
    });
    let has_rate = values.get(&Resource::Broker(me)).is_some_and(|rate| is_own(rate));
    of_topics.chain(has_rate.then_some((Resource::Broker(me), Edit::Delete))).collect()
}

impl Edit {
    /// What Kafka makes of it, for a write to ZooKeeper.
    pub fn apply(&self, value: Option<&str>) -> Option<String> {
        let without =
            |list: &str| Vec::from_iter(items(value.unwrap_or("")).filter(|it| !items(list).any(|other| other == *it)));
        let new = match self {
            Edit::Set(value) => value.clone(),
            Edit::Add(list) => [without(list), vec![list]].concat().join(","),
            Edit::Remove(list) => without(list).join(","),
            Edit::Delete => String::new(),
        };
        (!new.is_empty()).then_some(new)
    }
}

/// Whether a rescue has set this rate.
pub fn is_own(rate: &str) -> bool {
    rate.parse::<u64>().is_ok_and(|rate| rate > LOWEST && (rate - SIGN).is_power_of_two())
}

fn item(index: i32, broker: BrokerId) -> String {
    format!("{index}:{}", broker.0)
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn items_of(broker: BrokerId, list: &str) -> Vec<&str> {
    items(list).filter(|it| it.split_once(':').is_some_and(|(_, id)| id.parse() == Ok(broker.0))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::GIB;

    fn edit(values: &mut Values, edits: impl Fn(&Values) -> Vec<(Resource, Edit)>) {
        for (resource, edit) in edits(values) {
            let value = edit.apply(values.remove(&resource).as_deref());
            values.extend(value.map(|value| (resource, value)));
        }
    }

    #[test]
    fn brokers_throttle_only_themselves_and_leave_what_they_found() {
        let topic = |name: &str| Resource::Topic(name.to_owned());
        let found = [(topic("all"), "*"), (topic("moved"), "0:1"), (Resource::Broker(BrokerId(3)), "5000000")];
        let before = Values::from(found.map(|(resource, value)| (resource, value.to_owned())));
        let replicas = ["all", "moved", "t", "__consumer_offsets"].map(|name| (name.to_owned(), 0)).into();
        let mut values = before.clone();
        for me in [1, 2, 3, 1].map(BrokerId) {
            edit(&mut values, |values| begin(me, values, &replicas, 2 * GIB));
        }
        let expected =
            ["*", "0:1,2147483647:2,0:2", "2147483647:1,0:1,2147483647:2,0:2", "1048583", "1048583", "5000000"];
        assert_eq!(Vec::from_iter(values.values()), expected);
        for me in [1, 2, 3].map(BrokerId) {
            edit(&mut values, |values| end(me, values));
        }
        assert_eq!(values, before);
    }
}
