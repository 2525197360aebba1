//! What `apply` refuses or mentions before it moves replicas or removes a broker. Only proof refuses: what cannot be
//! read, or may pass without the operator, is a note.

use std::collections::{BTreeMap, BTreeSet};

use crate::membership::placement::{Goal, Partition, plan};
use crate::model::ObjectionCode::{MoveHindered, ThrottleRefused, ThrottleShared};
use crate::model::settings::{Alteration, Resource};
use crate::model::{BrokerId, Objection};

use super::batch::Phase;
use super::blocker::Cause;
use super::throttles::{claim, throttles};
use super::{Key, Moving, Observed, Transfer, Values};

/// The number of topics that a sentence names.
const NAMED: usize = 10;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub observed: Observed,
    /// Of all topics and of the brokers, and the cluster's default if Kafka obeys it.
    pub values: Values,
    /// What Kafka has said against the settings that the moves need.
    pub refused: Vec<String>,
    /// With ZooKeeper: the topics that are being deleted, and the brokers of their replicas.
    pub deleted: BTreeMap<String, BTreeSet<BrokerId>>,
    /// The brokers of the configuration that do not leave.
    pub staying: Vec<BrokerId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feasibility {
    pub refusals: Vec<Objection>,
    pub notes: Vec<String>,
}

/// Settings like those of the moves, which Kafka is asked to validate.
pub fn trial_throttles(observed: &Observed, goal: &Goal, throttle: u64, values: &Values) -> Vec<Alteration> {
    // A list with all moves of a topic could be too long for Kafka, and no batch has them all.
    let mut wanted = throttles(&transfers(observed, goal), observed, throttle);
    wanted.values_mut().for_each(|items| *items = items.pop_first().into_iter().collect());
    claim(&mut Vec::new(), &wanted, values)
}

fn transfers(observed: &Observed, goal: &Goal) -> Vec<Transfer> {
    plan(&observed.layout, goal).moves.iter().filter_map(|it| Transfer::of(it, observed)).collect()
}

pub fn judge(facts: &Facts, goal: &Goal, throttle: u64, last: &Moving) -> Feasibility {
    let (mut observed, mut values, mut found) = (facts.observed.clone(), facts.values.clone(), Feasibility::default());
    // The settings that the last change has left are not the operator's.
    for record in &last.saved {
        values.get_mut(&record.on).into_iter().for_each(|settings| record.undo(settings));
        if let (Resource::Broker(id), Key::Cordon, None) = (&record.on, record.key, record.theirs()) {
            observed.layout.brokers.entry(*id).and_modify(|broker| broker.cordoned.clear());
        }
    }
    let transfers = transfers(&observed, goal);
    let refused = facts.refused.first();
    found.refusals.extend(refused.map(|it| {
        ThrottleRefused
            .because(format!("Kafka refuses to set a throttle: {it}; kafka-node needs AlterConfigs for that"))
    }));
    let slowed = slowed_topics(&transfers, &observed, &values, throttle);
    found.refusals.extend((!slowed.is_empty()).then(|| {
        ThrottleShared.because(format!(
            "the throttle would also limit the replicas that these topics list as throttled: {}; for each, run \
             kafka-configs.sh --alter --topic NAME --delete-config {},{}",
            named(slowed),
            Key::Leaders.name(),
            Key::Followers.name()
        ))
    }));

    let mut hindered = BTreeMap::new();
    let unstarted = transfers.iter().filter(|it| it.phase(&observed) != Phase::Running);
    for it in unstarted.filter_map(|it| it.cannot_start(&observed, goal)) {
        hindered.entry((it.broker, it.cause.clone())).or_insert((it, 0)).1 += 1;
    }
    // The other partitions of a dead broker need their replicas back, and no node may restart for a disk before that.
    let drains_dead = transfers.iter().any(|it| {
        matches!(it, Transfer::Replicas { from, .. } if from.iter().any(|id| goal.drain.contains(id) && !observed.is_up(*id)))
    });
    for (first, count) in hindered.into_values() {
        let refuses = matches!(first.cause, Cause::Cordoned | Cause::Offline(_)) && !drains_dead;
        let text = format!("{first} (such moves: {count})");
        if refuses {
            found.refusals.push(MoveHindered.because(text));
        } else {
            found.notes.push(text);
        }
    }

    // `TopicDeletionManager` waits for every replica, and the controller reassigns no partition of such a topic.
    let mut stuck = BTreeMap::<BrokerId, BTreeSet<&str>>::new();
    for (topic, brokers) in facts.deleted.iter().filter(|(_, ids)| !ids.iter().all(|id| observed.is_up(*id))) {
        let gone = brokers.iter().filter(|id| !facts.staying.contains(id));
        gone.for_each(|id| _ = stuck.entry(*id).or_default().insert(topic));
    }
    found.notes.extend(stuck.into_iter().map(|(id, topics)| {
        format!(
            "without broker {id}, Kafka never completes the deletion of these topics, and their names stay taken: \
             {}; start a broker with that id once, or see \"Deleted topics of a dead broker\" in \
             docs/zookeeper/differences.md",
            named(topics)
        )
    }));
    found
}

/// The topics that list a replica whose broker gets a lower rate from the moves than it has. A broker has one rate for
/// all listed replicas, and their ordinary traffic counts against it (`KafkaApis.sizeOfThrottledPartitions`).
fn slowed_topics<'a>(all: &[Transfer], observed: &'a Observed, values: &Values, throttle: u64) -> BTreeSet<&'a str> {
    let (wanted, mut topics) = (throttles(all, observed, throttle), BTreeSet::new());
    let get = |on: Resource, key: Key| values.get(&on)?.get(key.name());
    for (list, rate) in [(Key::Leaders, Key::LeaderRate), (Key::Followers, Key::FollowerRate)] {
        let is_lowered = |id: &&BrokerId| {
            let present = get(Resource::Broker(**id), rate).or(get(Resource::Cluster, rate));
            wanted.contains_key(&(Resource::Broker(**id), rate))
                && present.and_then(|it| it.trim().parse::<u64>().ok()).is_none_or(|it| it > throttle)
        };
        for partitions in observed.layout.partitions.chunk_by(|a, b| a.topic == b.topic) {
            let Some(items) = get(Resource::Topic(partitions[0].topic.clone()), list) else { continue };
            let items: BTreeSet<&str> = items.split(',').map(str::trim).collect();
            let is_listed =
                |index: i32, id: &BrokerId| items.contains("*") || items.contains(format!("{index}:{id}").as_str());
            let is_slowed = |it: &&Partition| {
                it.bytes > 0 && it.replicas.iter().filter(is_lowered).any(|id| is_listed(it.index, id))
            };
            topics.extend(partitions.iter().find(is_slowed).map(|it| it.topic.as_str()));
        }
    }
    topics
}

pub(crate) fn named(topics: BTreeSet<&str>) -> String {
    let more = topics.len().saturating_sub(NAMED);
    let names = Vec::from_iter(topics.into_iter().take(NAMED)).join(", ");
    if more > 0 { format!("{names} and {more} more") } else { names }
}
