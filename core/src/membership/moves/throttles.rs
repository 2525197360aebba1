//! The throttles and cordons that the moves need, and the record from which the operator's values are restored.
//!
//! A value is recorded as kafka-node's before it is written. Every other value is the operator's, also one that is set
//! during the moves. A record is dropped only after the operator's value has been read back.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::store::topic_settings::{PRESENCE_TOPIC, TOPIC};
use crate::membership::placement::Goal;
use crate::model::settings::{Alteration, Resource, Settings};
use crate::model::{BrokerId, MIB};
use crate::space::catch_up;

use super::batch::Phase;
use super::{Observed, Transfer};

/// In bytes a second, for each broker, unless the operator gives `--throttle`.
pub const DEFAULT_THROTTLE: u64 = 50 * MIB;
/// A shared document truncates texts at 500 bytes, and a character has up to 4.
const PIECE: usize = 125;
/// In a list: all replicas, or all directories.
const ALL: &str = "*";
/// How many of its last values for a setting kafka-node recognises. Brokers may show one several writes later.
const REMEMBERED: usize = 4;
/// The number of topics whose settings one request changes.
const TOPICS_AT_ONCE: usize = 50;

/// The dynamic settings of the brokers, and of the topics in the batch and in [`Saved`]. A resource is missing if its
/// settings are unknown.
pub type Values = BTreeMap<Resource, Settings>;

/// For a list, the items to add. For a rate, one item.
pub(super) type Wanted = BTreeMap<(Resource, Key), BTreeSet<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Key {
    LeaderRate,
    FollowerRate,
    DirectoryRate,
    Leaders,
    Followers,
    Cordon,
}

impl Key {
    pub const ALL: [Key; 6] =
        [Key::LeaderRate, Key::FollowerRate, Key::DirectoryRate, Key::Leaders, Key::Followers, Key::Cordon];

    pub fn name(self) -> &'static str {
        match self {
            Key::LeaderRate => "leader.replication.throttled.rate",
            Key::FollowerRate => "follower.replication.throttled.rate",
            Key::DirectoryRate => "replica.alter.log.dirs.io.max.bytes.per.second",
            Key::Leaders => "leader.replication.throttled.replicas",
            Key::Followers => "follower.replication.throttled.replicas",
            Key::Cordon => "cordoned.log.dirs",
        }
    }

    /// The value to write. A list keeps the operator's items, and has no spaces or duplicates, which Kafka would
    /// remove.
    fn value(self, items: &BTreeSet<String>, theirs: &str) -> String {
        let mut all: BTreeSet<&str> = items.iter().map(String::as_str).collect();
        if matches!(self, Key::Leaders | Key::Followers | Key::Cordon) {
            all.extend(theirs.split(',').map(str::trim).filter(|item| !item.is_empty()));
        }
        if all.contains(ALL) { ALL.to_owned() } else { Vec::from_iter(all).join(",") }
    }
}

/// A setting that kafka-node may have changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub on: Resource,
    pub key: Key,
    /// The operator's value in pieces; none if the key is not set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    theirs: Vec<String>,
    /// The checksums of kafka-node's values that the cluster may have.
    ours: Vec<u32>,
}

impl Saved {
    pub fn theirs(&self) -> Option<String> {
        (!self.theirs.is_empty()).then(|| self.theirs.concat())
    }

    /// Records the present value as the operator's, unless kafka-node has written it.
    pub(super) fn notice(&mut self, settings: &Settings) {
        let present = settings.get(self.key.name());
        if !present.is_some_and(|value| self.ours.contains(&checksum(value))) {
            self.theirs = pieces(present);
        }
    }

    /// Replaces a value of kafka-node in this copy of the settings by the operator's.
    pub(crate) fn undo(&self, settings: &mut Settings) {
        if settings.get(self.key.name()).is_some_and(|value| self.ours.contains(&checksum(value))) {
            settings.remove(self.key.name());
            settings.extend(self.theirs().map(|value| (self.key.name().to_owned(), value)));
        }
    }

    pub(super) fn is_restored(&self, settings: &Settings) -> bool {
        pieces(settings.get(self.key.name())) == self.theirs
    }
}

/// About the bytes of a topic's [`Saved`] in the document, without the operator's value.
pub(super) fn record_size(topic: &str) -> usize {
    topic.len() + 100
}

fn pieces(value: Option<&String>) -> Vec<String> {
    let Some(value) = value else { return Vec::new() };
    // A document cannot store a line break. Kafka reads it like a space.
    let characters: Vec<char> = value.chars().map(|it| if it.is_control() { ' ' } else { it }).collect();
    if characters.is_empty() { vec![String::new()] } else { characters.chunks(PIECE).map(String::from_iter).collect() }
}

fn checksum(value: &str) -> u32 {
    crc32c::crc32c(value.as_bytes())
}

/// The throttles of a batch. A rate acts only on the listed replicas, and Kafka 2.6 ignores a cluster-wide one.
pub(super) fn throttles(batch: &[Transfer], observed: &Observed, rate: u64) -> Wanted {
    let mut wanted = Wanted::new();
    let mut add = |on: Resource, key, item: String| wanted.entry((on, key)).or_default().insert(item);
    // A follower obeys its throttle whenever it lags, also in the ISR, and then delays every write with `acks=all`
    // (`ReplicaFetcherThread.shouldFollowerThrottle`). So a move loses its throttle as soon as it is complete.
    let copies = |it: &&Transfer| !it.receivers().is_empty() && it.phase(observed) != Phase::Complete;
    for transfer in batch.iter().filter(copies).filter(|it| it.partition(observed).is_some()) {
        match transfer {
            // The worker writes to these small topics before it removes a throttle, so their own one would block that.
            Transfer::Replicas { of: (topic, _), .. } if [TOPIC, PRESENCE_TOPIC].contains(&topic.as_str()) => {}
            Transfer::Replicas { of: (topic, index), from, .. } => {
                for (list, brokers) in [(Key::Leaders, from), (Key::Followers, &transfer.receivers())] {
                    for broker in brokers {
                        add(Resource::Topic(topic.clone()), list, format!("{index}:{}", broker.0));
                        add(Resource::Broker(*broker), Key::LeaderRate, rate.to_string());
                        add(Resource::Broker(*broker), Key::FollowerRate, rate.to_string());
                    }
                }
            }
            Transfer::Directory { broker, .. } => {
                add(Resource::Broker(*broker), Key::DirectoryRate, rate.to_string());
            }
        }
    }
    wanted.retain(|(on, _), _| !matches!(on, Resource::Broker(broker) if !observed.is_up(*broker)));
    wanted
}

/// Whether the cluster has these throttles.
pub(super) fn are_set(wanted: &Wanted, values: &Values) -> bool {
    wanted.iter().all(|((on, key), items)| {
        let present = values.get(on).and_then(|settings| settings.get(key.name()));
        let has_items = |list: &String| list == ALL || items.iter().all(|item| list.split(',').any(|it| it == item));
        present.is_some_and(has_items) || is_of_rescue(*key, present)
    })
}

/// A rescued broker keeps its own rate. With a higher one, what it has missed would fill its reserve.
fn is_of_rescue(key: Key, present: Option<&String>) -> bool {
    key == Key::FollowerRate && present.is_some_and(|rate| catch_up::is_own(rate))
}

/// Whether a new replica of this move is listed as a throttled follower.
pub(super) fn is_held_back(transfer: &Transfer, values: &Values) -> bool {
    let Transfer::Replicas { of: (topic, index), .. } = transfer else { return false };
    let list = values.get(&Resource::Topic(topic.clone())).and_then(|it| it.get(Key::Followers.name()));
    let items = Vec::from_iter(transfer.receivers().iter().map(|broker| format!("{index}:{}", broker.0)));
    list.is_some_and(|list| list.split(',').any(|listed| items.iter().any(|item| item == listed)))
}

/// The cordons of the brokers that leave, and `with_directories` of the directories that are removed.
pub(super) fn cordons(goal: &Goal, observed: &Observed, with_directories: bool) -> Wanted {
    let mut wanted = Wanted::new();
    for (id, broker) in observed.layout.brokers.iter().filter(|(_, broker)| broker.is_up && observed.can_cordon) {
        let paths = broker.directories.iter().map(|directory| directory.path.clone());
        let removed: BTreeSet<String> = paths.filter(|path| goal.directories.contains(&(*id, path.clone()))).collect();
        if goal.drain.contains(id) {
            wanted.insert((Resource::Broker(*id), Key::Cordon), [ALL.to_owned()].into());
        // Kafka refuses every list of replicas with a broker whose directories are all cordoned.
        } else if with_directories && (1..broker.directories.len()).contains(&removed.len()) {
            wanted.insert((Resource::Broker(*id), Key::Cordon), removed);
        }
    }
    wanted
}

/// The alterations that `wanted` needs. `saved` gets their records, and must be stored before they are made.
pub(super) fn claim(saved: &mut Vec<Saved>, wanted: &Wanted, values: &Values) -> Vec<Alteration> {
    let mut changes = Vec::new();
    for ((on, key), items) in wanted {
        let Some(present) = values.get(on).map(|settings| settings.get(key.name())) else { continue };
        let position = saved.iter().position(|it| it.on == *on && it.key == *key);
        let fresh = || Saved { on: on.clone(), key: *key, theirs: pieces(present), ours: Vec::new() };
        let mut record = position.map_or_else(fresh, |position| saved[position].clone());
        let value = key.value(items, &record.theirs.concat());
        if present == Some(&value) || is_of_rescue(*key, present) {
            continue;
        }
        if !record.ours.contains(&checksum(&value)) {
            let (old, present) = (record.ours.len().saturating_sub(REMEMBERED - 1), present.map(|it| checksum(it)));
            let each = record.ours.iter().copied().enumerate();
            record.ours = each.filter(|(at, it)| *at >= old || Some(*it) == present).map(|(_, it)| it).collect();
            record.ours.push(checksum(&value));
        }
        match position {
            Some(position) => saved[position] = record,
            None => saved.push(record),
        }
        changes.push((on.clone(), *key, Some(value)));
    }
    alterations(changes)
}

/// One alteration for each resource.
pub(super) fn alterations(changes: Vec<(Resource, Key, Option<String>)>) -> Vec<Alteration> {
    let mut all: BTreeMap<Resource, BTreeMap<_, _>> = BTreeMap::new();
    changes.into_iter().for_each(|(on, key, value)| drop(all.entry(on).or_default().insert(key.name(), value)));
    all.into_iter().map(|(resource, values)| Alteration { resource, values }).collect()
}

/// The alterations of each request: that of one broker, which only it accepts, or those of several topics.
pub fn requests(alterations: &[Alteration]) -> impl Iterator<Item = Vec<Alteration>> {
    let is_topic = |it: &Alteration| matches!(it.resource, Resource::Topic(_));
    let kinds = alterations.chunk_by(move |a, b| is_topic(a) && is_topic(b));
    kinds.flat_map(|it| it.chunks(TOPICS_AT_ONCE)).map(<[_]>::to_vec)
}

pub(super) fn is_cordoned(values: &Values, broker: BrokerId) -> bool {
    let cordon = values.get(&Resource::Broker(broker)).and_then(|settings| settings.get(Key::Cordon.name()));
    cordon.is_some_and(|list| !list.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_neither_raise_nor_save_the_rate_of_a_rescued_broker() {
        let broker = Resource::Broker(BrokerId(1));
        let wanted = Wanted::from([((broker.clone(), Key::FollowerRate), [DEFAULT_THROTTLE.to_string()].into())]);
        for (rate, stays) in [("1048583", true), ("1048576", false)] {
            let values = Values::from([(broker.clone(), [(Key::FollowerRate.name().into(), rate.into())].into())]);
            let mut saved = Vec::new();
            let alterations = claim(&mut saved, &wanted, &values);
            assert_eq!([alterations.is_empty(), saved.is_empty(), are_set(&wanted, &values)], [stays; 3], "{rate}");
        }
    }
}
