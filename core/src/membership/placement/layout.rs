//! What the planner knows of a cluster, what it has to reach, and what it returns.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::disks::BrokerDisks;
use crate::model::BrokerId;

/// Where the replicas of a cluster are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// The brokers of the configuration.
    pub brokers: BTreeMap<BrokerId, Broker>,
    /// Sorted by topic and index.
    pub partitions: Vec<Partition>,
    pub min_insync: MinInsync,
}

impl Layout {
    /// Adds the `earlier` settings of the topics that were not read in time. Returns whether none is missing then.
    pub fn complete_min_insync(&mut self, earlier: &MinInsync) -> bool {
        for (topic, least) in &earlier.topics {
            self.min_insync.topics.entry(topic.clone()).or_insert(*least);
        }
        !self.partitions.iter().any(|it| self.min_insync.is_unread(it))
    }

    /// Whether the preferred leader could lead, but does not.
    pub(crate) fn is_displaced(&self, it: &Partition) -> bool {
        let can_lead = |id: &BrokerId| it.in_sync.contains(id) && self.brokers.get(id).is_some_and(|it| it.is_up);
        it.replicas.first().is_some_and(|first| can_lead(first) && it.leader != Some(*first))
    }
}

/// From 3.7 on, Kafka caps `min.insync.replicas` at the number of replicas, and counts one that is still being copied
/// (`Partition.effectiveMinIsr`). Below that minimum the high watermark stands still (`maybeIncrementLeaderHW`). So a
/// copy blocks a partition that has fewer replicas than the setting. In earlier releases it changes nothing for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinInsync {
    pub is_capped: bool,
    /// The setting of each topic for which it was read.
    pub topics: BTreeMap<String, usize>,
}

impl MinInsync {
    pub fn is_blocked_by_copy(&self, partition: &Partition) -> bool {
        self.is_capped && self.topics.get(&partition.topic).is_some_and(|least| partition.replicas.len() < *least)
    }

    pub fn is_unread(&self, partition: &Partition) -> bool {
        self.is_capped && !self.topics.contains_key(&partition.topic)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub is_up: bool,
    /// `None` also for a broker that is down.
    pub rack: Option<String>,
    /// The log directories that are online; empty for a broker that is down.
    pub directories: Vec<Directory>,
    /// The log directories that have failed.
    pub offline: Vec<String>,
    /// Those of `directories` that `cordoned.log.dirs` closes to new replicas.
    pub cordoned: Vec<String>,
}

impl Broker {
    /// Whether all its directories are closed to new replicas.
    pub fn is_cordoned(&self) -> bool {
        !self.cordoned.is_empty() && self.cordoned.len() == self.directories.len()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    pub path: String,
    /// `None` if neither the broker nor its node tells.
    pub space: Option<Space>,
    /// Indexes into [`Layout::partitions`], in ascending order.
    pub partitions: Vec<usize>,
    /// The partitions that are being copied here from another directory, each with the bytes that have arrived.
    pub arriving: Vec<(usize, u64)>,
}

/// The bytes of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    pub free: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub topic: String,
    pub index: i32,
    /// The size of its largest replica.
    pub bytes: u64,
    /// The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
}

impl Partition {
    /// Whether it has several replicas, and all are in sync.
    pub fn is_redundant(&self) -> bool {
        self.replicas.len() > 1 && self.replicas.iter().all(|id| self.in_sync.contains(id))
    }
}

/// What the moves have to reach. It is stored in place of the moves, which follow from it and the layout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Goal {
    /// New brokers, which get their share of the bytes and of the preferred leaders.
    pub fill: Vec<BrokerId>,
    /// Brokers that leave, running or not.
    pub drain: Vec<BrokerId>,
    /// Log directories that are removed from brokers that stay.
    pub directories: Vec<(BrokerId, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<Job>,
    /// Brokers that get nothing from the job.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub spared: Vec<BrokerId>,
    /// For [`Job::Balance`]: the brokers at its beginning, by their bytes and by their tiny partitions. A list is empty
    /// if they were even.
    #[serde(skip_serializing_if = "are_empty")]
    pub fullest_first: [Vec<BrokerId>; 2],
    /// For the last stage of [`Job::Balance`]: the brokers whose disks are evened out. Nothing else moves in that stage.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<BrokerDisks>,
}

fn are_empty(lists: &[Vec<BrokerId>; 2]) -> bool {
    lists.iter().all(Vec::is_empty)
}

impl Goal {
    /// Whether the plan chooses among all partitions, as for a fill or a balance.
    pub(super) fn spreads(&self) -> bool {
        !self.fill.is_empty() || self.job == Some(Job::Balance)
    }

    /// Whether this broker has to lead at the end wherever it is the preferred leader.
    pub fn elects(&self, broker: BrokerId) -> bool {
        self.fill.contains(&broker) || self.job == Some(Job::Balance)
    }
}

/// Moves that an operator requests, and that no configuration describes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "is")]
pub enum Job {
    /// Each partition of these topics gets at least `factor` replicas. No topic means all topics.
    Raise { factor: usize, topics: Vec<String> },
    /// The brokers get equal bytes and equal numbers of leaders, and the disks of each become equally full.
    Balance,
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Job::Raise { factor, .. } => write!(f, "raise the replication factor to {factor}"),
            Job::Balance => f.write_str("even out the brokers"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// In the order in which to make them. At most one for each partition and kind, and broker of a directory.
    pub moves: Vec<Move>,
    /// The bytes that the moves copy.
    pub bytes: u64,
    /// The replicas that must move but cannot, one sentence for each cause. It names some of the partitions.
    pub unplaced: Vec<String>,
}

/// `partition` is an index into [`Layout::partitions`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// The partition gets these replicas. If only their order changes, nothing is copied.
    Replicas { partition: usize, to: Vec<BrokerId> },
    /// The replica on `broker` moves to another of its log directories.
    Directory { partition: usize, broker: BrokerId, to: String },
}
