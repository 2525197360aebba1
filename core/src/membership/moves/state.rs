//! What a round knows: the cluster as it was read, and what earlier rounds have stored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::membership::placement::Layout;
use crate::model::settings::Resource;
use crate::model::{BrokerId, Moment, MoveProgress};

use super::congestion::Congestion;
use super::evening::FreshCopies;
use super::{Evening, Key, PartitionId, Saved, Scope, Transfer};

/// The part of the shared document that belongs to the moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moving {
    pub progress: Option<MoveProgress>,
    /// The moves that run, those that start next, and those whose leaders are still to be elected.
    pub batch: Vec<Transfer>,
    /// The batch has been stored, so its moves may have started.
    pub is_begun: bool,
    /// How often stalled copies were started again since a copy has ended.
    pub restarts: u8,
    /// The partitions and bytes that the plan has after the batch.
    pub later: (usize, u64),
    /// The settings that kafka-node may have changed.
    pub saved: Vec<Saved>,
    #[serde(skip_serializing_if = "Evening::is_empty")]
    pub evening: Evening,
    #[serde(skip)]
    pub memory: Memory,
}

/// What one round tells the next one of the same process. Another process does without it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The moves are those of a change that was replaced, so no operator has ordered their abort.
    pub is_inherited: bool,
    /// The last round has waited for a replica that is behind. That is the only wait during which replicas are copied.
    pub waits_for_copy: bool,
    /// The moves that join the batch once the settings of their topics have been read. They count as `later`.
    pub(super) chosen: Vec<Transfer>,
    /// The last reassignments that have left the batch.
    pub(super) ended: Vec<Transfer>,
    /// Moves are left for later, and nothing keeps them from starting.
    pub(super) may_grow: bool,
    pub(super) freed: Freed,
    pub(super) congestion: Congestion,
    pub(super) fresh: FreshCopies,
    /// The rounds since a move has started.
    pub(super) since_start: u8,
    /// The partitions and bytes by which new plans have changed `later`. That is no progress.
    pub(super) revised: (i128, i128),
}

/// What the moves have left behind that have ended since the last plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Freed {
    #[default]
    Nothing,
    /// A place in the batch.
    Place,
    /// A broker that is about to have nothing to copy.
    Broker,
}

impl Moving {
    /// What the next change takes over.
    pub fn inherited(self) -> Moving {
        if self.has_batch() { self } else { Moving { evening: self.evening.for_next_job(), ..self } }
    }

    pub fn has_batch(&self) -> bool {
        !self.batch.is_empty()
    }

    /// Whether moves wait to join the batch. The next round has nothing to wait for then.
    pub fn has_chosen(&self) -> bool {
        !self.memory.chosen.is_empty() || (self.has_batch() && !self.is_begun)
    }

    /// The topics whose partitions and settings the next round needs.
    pub fn topics(&self) -> BTreeSet<&str> {
        let saved = self.saved.iter().filter_map(|it| match &it.on {
            Resource::Topic(name) => Some(name.as_str()),
            Resource::Broker(_) | Resource::Cluster => None,
        });
        self.batch.iter().chain(&self.memory.chosen).map(|it| it.id().0.as_str()).chain(saved).collect()
    }

    /// Whether a move of the batch or a changed setting concerns this broker.
    pub fn involves(&self, id: BrokerId) -> bool {
        let moves = |transfer: &Transfer| match transfer {
            Transfer::Replicas { from, to, .. } => from.contains(&id) || to.contains(&id),
            Transfer::Directory { broker, .. } => *broker == id,
        };
        self.batch.iter().any(moves) || self.saved.iter().any(|it| it.on == Resource::Broker(id))
    }

    /// Whether a batch or a throttle is left. The cordon of a broker that leaves outlasts its moves.
    pub(crate) fn has_batch_or_throttle(&self) -> bool {
        self.has_batch() || self.saved.iter().any(|it| it.key != Key::Cordon)
    }

    /// Whether no batch runs, and no setting of kafka-node is left in the cluster.
    pub fn is_clean(&self) -> bool {
        self.batch.is_empty() && self.saved.is_empty()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    pub scope: Scope,
    /// When the reading had ended, by the clock of this process.
    pub now: Moment,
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
    /// The brokers whose replicas in these reassignments, or else whose copies, have stopped coming closer to their sources.
    pub behind: BTreeSet<BrokerId>,
    /// The brokers that are registered, but do not respond. The layout has them as down.
    pub silent: BTreeSet<BrokerId>,
    pub uses_zookeeper: bool,
    /// Whether the cluster supports `cordoned.log.dirs` (Kafka 4.3).
    pub can_cordon: bool,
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
        directories.find(|it| it.partitions.binary_search(&position).is_ok()).map(|it| &it.path)
    }
}
