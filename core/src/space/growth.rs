//! What makes one disk grow: which topics, and how much of that producers write. It is only measured in danger.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::cluster::store::topic_settings::{PRESENCE_TOPIC, TOPIC};
use crate::model::{Moment, PartitionId};

use super::look::Replica;

/// Two of the longest usual pauses of a producer under the brake.
const MEMORY: Duration = Duration::from_secs(128);
/// No quota applies to what writes to these.
const UNBRAKED: [&str; 5] = ["__consumer_offsets", "__transaction_state", "__share_group_state", TOPIC, PRESENCE_TOPIC];
/// So many topics are named.
const NAMED: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Growth {
    last: Option<Sizes>,
    steps: VecDeque<Step>,
}

#[derive(Debug)]
struct Sizes {
    at: Moment,
    free: u64,
    /// The bytes of each replica, and whether it is in sync.
    replicas: BTreeMap<PartitionId, (u64, bool)>,
}

/// The bytes that were added between two looks.
#[derive(Debug)]
struct Step {
    from: Moment,
    to: Moment,
    by_producers: u64,
    to_topics: u64,
    to_disk: u64,
    fastest: Vec<(String, u64)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Unknown,
    /// With the bytes a second.
    Topics(Vec<(String, u64)>),
    OtherFiles,
}

impl Growth {
    pub(super) fn add(&mut self, now: Moment, free: u64, replicas: &[&Replica]) {
        let size = |it: &&Replica| (it.partition.clone(), (it.bytes, it.is_in_sync));
        let sizes = Sizes { at: now, free, replicas: replicas.iter().map(size).collect() };
        if let Some(last) = &self.last {
            self.steps.push_back(Step::between(last, &sizes));
        }
        self.steps.retain(|step| now.since(step.from) <= MEMORY);
        self.last = Some(sizes);
    }

    pub(super) fn is_measured(&self) -> bool {
        !self.steps.is_empty()
    }

    /// The mean bytes a second of the last `window`, or of the last step if that is longer.
    pub(super) fn of_producers(&self, window: Duration) -> f64 {
        let Some(last) = self.steps.back() else { return 0.0 };
        let first = self.steps.iter().find(|step| last.to.since(step.from) <= window).unwrap_or(last);
        self.produced_since(first.from) / last.to.since(first.from).as_secs_f64().max(0.5)
    }

    /// The mean bytes a second since `begin`, for producers that write once and then pause for a minute.
    pub(super) fn leak(&self, now: Moment, begin: Moment) -> f64 {
        self.produced_since(begin) / now.since(begin).clamp(MEMORY / 2, MEMORY).as_secs_f64()
    }

    fn produced_since(&self, begin: Moment) -> f64 {
        self.steps.iter().filter(|step| step.from >= begin).map(|step| step.by_producers as f64).sum()
    }

    pub(super) fn cause(&self) -> Cause {
        // By a majority of the steps, so that one large file does not hide the topics for minutes.
        let grown = Vec::from_iter(self.steps.iter().filter(|step| step.to_disk >= 64 * 1024));
        if grown.iter().filter(|step| step.to_topics < step.to_disk / 2).count() * 2 > grown.len() {
            return Cause::OtherFiles;
        }
        let seconds = self.steps.iter().map(|step| step.to.since(step.from).as_secs_f64()).sum::<f64>().max(0.5);
        let topics = top(self.steps.iter().flat_map(|step| &step.fastest).map(|(topic, bytes)| (topic, *bytes)));
        let rates = topics.into_iter().map(|(topic, bytes)| (topic, (bytes as f64 / seconds) as u64));
        let rates = Vec::from_iter(rates.filter(|(_, rate)| *rate >= 1024));
        if rates.is_empty() { Cause::Unknown } else { Cause::Topics(rates) }
    }

    /// The bytes of all replicas, and the largest topics.
    pub(super) fn largest(&self) -> Option<(u64, Vec<(String, u64)>)> {
        let sizes = self.last.as_ref()?.replicas.iter().map(|((topic, _), (bytes, _))| (topic, *bytes));
        Some((sizes.clone().map(|(_, bytes)| bytes).sum(), top(sizes)))
    }
}

impl Step {
    fn between(before: &Sizes, after: &Sizes) -> Step {
        let mut by_producers = 0;
        let mut added = Vec::new();
        for (partition, (bytes, is_in_sync)) in &after.replicas {
            let (earlier, was_in_sync) = before.replicas.get(partition).copied().unwrap_or_default();
            let bytes = bytes.saturating_sub(earlier);
            // Any other replica catches up, whatever the producers do.
            if was_in_sync && *is_in_sync && !UNBRAKED.contains(&partition.0.as_str()) {
                by_producers += bytes;
            }
            added.push((&partition.0, bytes));
        }
        Step {
            from: before.at,
            to: after.at,
            by_producers,
            to_topics: added.iter().map(|(_, bytes)| bytes).sum(),
            to_disk: before.free.saturating_sub(after.free),
            fastest: top(added.into_iter()),
        }
    }
}

/// The topics with the highest sums, without those that hardly matter beside the first.
fn top<'a>(bytes: impl Iterator<Item = (&'a String, u64)>) -> Vec<(String, u64)> {
    let mut sums: BTreeMap<&String, u64> = BTreeMap::new();
    bytes.for_each(|(topic, bytes)| *sums.entry(topic).or_default() += bytes);
    let least = sums.values().max().map_or(0, |most| most / 20);
    let mut sums = Vec::from_iter(sums.into_iter().filter(|(_, bytes)| *bytes > least));
    sums.sort_by_key(|(_, bytes)| Reverse(*bytes));
    sums.into_iter().take(NAMED).map(|(topic, bytes)| (topic.clone(), bytes)).collect()
}
