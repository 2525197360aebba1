//! What a round knows: the cluster as it was read, and what earlier rounds have stored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::membership::placement::Layout;
use crate::model::{BrokerId, MoveProgress};

use super::{PartitionId, Saved, Transfer};

/// The part of the shared document that belongs to the moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moving {
    pub progress: Option<MoveProgress>,
    /// It stays complete until its last move has ended.
    pub batch: Vec<Transfer>,
    /// The batch has been stored, so its moves may have started.
    pub is_begun: bool,
    /// How often stalled copies of the batch were started again.
    pub restarts: u8,
    /// The partitions and bytes that the plan has after the batch.
    pub later: (usize, u64),
    /// The settings that kafka-node may have changed.
    pub saved: Vec<Saved>,
}

impl Moving {
    pub fn has_batch(&self) -> bool {
        !self.batch.is_empty()
    }

    /// Whether no batch runs, and no setting of kafka-node is left in the cluster.
    pub fn is_clean(&self) -> bool {
        self.batch.is_empty() && self.saved.is_empty()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// A partition that is being reassigned has its old and its new replicas.
    pub layout: Layout,
    /// The target of each reassignment in progress, whichever program started it.
    pub reassignments: BTreeMap<PartitionId, Vec<BrokerId>>,
    /// The sizes of the replicas of these partitions.
    pub sizes: BTreeMap<(PartitionId, BrokerId), u64>,
    /// The replicas that are moving to another log directory: that directory, and the bytes that it has so far.
    pub future_logs: BTreeMap<(PartitionId, BrokerId), (String, u64)>,
    /// The bytes of such copies in the topics that were not read. A broker's copies wait for each other.
    pub other_future_logs: BTreeMap<(PartitionId, BrokerId), u64>,
    /// The brokers that have stopped copying these.
    pub stalled: BTreeSet<BrokerId>,
    /// The brokers whose replicas in these reassignments have stopped coming closer to their leaders.
    pub behind: BTreeSet<BrokerId>,
    /// The brokers that are registered, but do not respond. The layout has them as down.
    pub silent: BTreeSet<BrokerId>,
    pub uses_zookeeper: bool,
    /// Whether the cluster supports `cordoned.log.dirs` (Kafka 4.3).
    pub can_cordon: bool,
    /// Whether Kafka refuses a list of replicas that keeps a cordoned broker (Kafka 4.4).
    pub refuses_cordoned: bool,
}

impl Observed {
    pub fn is_reassigning(&self) -> bool {
        !self.reassignments.is_empty() || !self.future_logs.is_empty()
    }

    pub fn is_up(&self, broker: BrokerId) -> bool {
        self.layout.brokers.get(&broker).is_some_and(|broker| broker.is_up)
    }

    /// The index of a partition in the layout.
    pub fn position(&self, (topic, index): &PartitionId) -> Option<usize> {
        self.layout.partitions.binary_search_by(|it| (&it.topic, it.index).cmp(&(topic, *index))).ok()
    }

    /// The log directory in which `broker` has the partition at this position.
    pub(super) fn directory(&self, position: usize, broker: BrokerId) -> Option<&String> {
        let mut directories = self.layout.brokers.get(&broker)?.directories.iter();
        directories.find(|directory| directory.partitions.contains(&position)).map(|directory| &directory.path)
    }
}
