//! The moves of the batch, and how far each of them is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::membership::placement::{Goal, Move, Partition};
use crate::model::BrokerId;

use super::{Observed, PartitionId};

/// The batch is stored in a document that all nodes read.
pub(super) const MOST_MOVES: usize = 400;

/// A move of the batch, with what is needed to cancel it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Transfer {
    Replicas { of: PartitionId, from: Vec<BrokerId>, to: Vec<BrokerId> },
    Directory { of: PartitionId, broker: BrokerId, from: String, to: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Pending,
    Running,
    /// The broker of a directory is down, or the metadata does not show yet how a reassignment has ended.
    Unknown,
    Complete,
    /// The topic was deleted, the move was cancelled, or another program has changed the replicas.
    Obsolete,
}

/// Whether a partition has as many replicas after a move as before. That is checked again before a stored move starts.
fn keeps_copies(from: &[BrokerId], to: &[BrokerId]) -> bool {
    to.len() >= from.len() && set(to).len() == to.len()
}

impl Transfer {
    /// `None` for a move that would lower the replication factor, or whose replica does not exist yet.
    pub(super) fn of(planned: &Move, observed: &Observed) -> Option<Transfer> {
        let (Move::Replicas { partition: position, .. } | Move::Directory { partition: position, .. }) = planned;
        let partition = observed.layout.partitions.get(*position)?;
        let (of, from) = ((partition.topic.clone(), partition.index), partition.replicas.clone());
        match planned {
            Move::Replicas { to, .. } => {
                keeps_copies(&from, to).then(|| Transfer::Replicas { of, from, to: to.clone() })
            }
            Move::Directory { broker, to, .. } => {
                let from = observed.directory(*position, *broker)?.clone();
                Some(Transfer::Directory { of, broker: *broker, from, to: to.clone() })
            }
        }
    }

    pub fn id(&self) -> &PartitionId {
        let (Transfer::Replicas { of, .. } | Transfer::Directory { of, .. }) = self;
        of
    }

    /// Whether this is a copy from a directory that `goal` empties to one that stays.
    pub(crate) fn empties_directory(&self, goal: &Goal) -> bool {
        let Transfer::Directory { broker, from, to, .. } = self else { return false };
        let is_emptied = |path: &String| goal.directories.iter().any(|it| it.0 == *broker && it.1 == *path);
        is_emptied(from) && !is_emptied(to)
    }

    pub(super) fn partition<'a>(&self, observed: &'a Observed) -> Option<&'a Partition> {
        observed.layout.partitions.get(observed.position(self.id())?)
    }

    /// The brokers that write a new copy.
    pub(super) fn receivers(&self) -> Vec<BrokerId> {
        match self {
            Transfer::Replicas { from, to, .. } => to.iter().copied().filter(|it| !from.contains(it)).collect(),
            Transfer::Directory { broker, .. } => vec![*broker],
        }
    }

    /// The brokers that have the partition afterwards, as far as this move decides that.
    pub(super) fn targets(&self) -> &[BrokerId] {
        match self {
            Transfer::Replicas { to, .. } => to,
            Transfer::Directory { broker, .. } => std::slice::from_ref(broker),
        }
    }

    pub(super) fn phase(&self, observed: &Observed) -> Phase {
        match self {
            Transfer::Replicas { of, from, to } => match (observed.reassignments.get(of), self.partition(observed)) {
                (Some(target), _) if set(target) == set(to) => Phase::Running,
                (Some(_), _) | (None, None) => Phase::Obsolete,
                (None, Some(it)) if it.replicas == *to => Phase::Complete,
                (None, Some(it)) if it.replicas == *from && keeps_copies(from, to) => Phase::Pending,
                // A plan that counted both the old and the new replicas would raise the replication factor. If all of
                // them are in sync, an operator has done that.
                (None, Some(it))
                    if it.replicas.len() > from.len()
                        && set(&it.replicas) == &set(from) | &set(to)
                        && it.in_sync.len() < it.replicas.len() =>
                {
                    Phase::Unknown
                }
                (None, Some(_)) => Phase::Obsolete,
            },
            Transfer::Directory { of, broker, from, to } => {
                let Some(position) = observed.position(of) else { return Phase::Obsolete };
                match (observed.future_logs.get(&(of.clone(), *broker)), observed.directory(position, *broker)) {
                    _ if !observed.is_up(*broker) => Phase::Unknown,
                    (Some((future, _)), _) if future == to => Phase::Running,
                    // A request to cancel the move came after its end, so Kafka copies the replica back.
                    (Some((future, _)), _) if future == from => Phase::Unknown,
                    (None, Some(path)) if path == to => Phase::Complete,
                    (None, Some(path)) if path == from => Phase::Pending,
                    (Some(_) | None, _) => Phase::Obsolete,
                }
            }
        }
    }

    /// The bytes that a copy between directories has written so far.
    pub(super) fn bytes_copied(&self, observed: &Observed) -> u64 {
        let Transfer::Directory { of, broker, .. } = self else { return 0 };
        observed.future_logs.get(&(of.clone(), *broker)).map_or(0, |(_, bytes)| *bytes)
    }

    /// The bytes that a move which has not ended must still copy.
    pub(super) fn bytes_left(&self, observed: &Observed) -> u64 {
        self.receivers().into_iter().map(|broker| self.bytes_left_on(broker, observed)).sum()
    }

    pub(super) fn bytes_left_on(&self, receiver: BrokerId, observed: &Observed) -> u64 {
        let copied = match self {
            Transfer::Replicas { of, .. } => observed.sizes.get(&(of.clone(), receiver)).copied().unwrap_or(0),
            Transfer::Directory { .. } => self.bytes_copied(observed),
        };
        self.partition(observed).map_or(0, |partition| partition.bytes).saturating_sub(copied)
    }
}

/// Removes the copies from `pending` whose directory is too full, after the `running` ones and those before them.
pub(super) fn keep_room<'a>(pending: &mut Vec<&'a Transfer>, running: &[&'a Transfer], observed: &Observed) {
    let mut taken = BTreeMap::new();
    let mut fits = |transfer: &&'a Transfer| {
        let Transfer::Directory { broker, to, .. } = *transfer else { return true };
        let taken: &mut u64 = taken.entry((broker, to)).or_default();
        *taken += transfer.bytes_left(observed);
        let mut directories = observed.layout.brokers.get(broker).into_iter().flat_map(|it| &it.directories);
        directories.find(|it| it.path == *to).is_none_or(|it| it.room() >= *taken)
    };
    running.iter().for_each(|it| _ = fits(it));
    pending.retain(fits);
}

/// The moves that Kafka carries out now, whichever program started them. `from` of a reassignment has its old and its
/// new replicas, and that of a copy is empty if the broker does not list the source.
pub fn running(observed: &Observed) -> Vec<Transfer> {
    let reassignments = observed.reassignments.iter().map(|(of, to)| {
        let from = observed.position(of).map(|at| observed.layout.partitions[at].replicas.clone());
        Transfer::Replicas { of: of.clone(), from: from.unwrap_or_default(), to: to.clone() }
    });
    let copies = observed.future_logs.iter().map(|((of, broker), (to, _))| {
        let from = observed.position(of).and_then(|at| observed.directory(at, *broker)).cloned();
        Transfer::Directory { of: of.clone(), broker: *broker, from: from.unwrap_or_default(), to: to.clone() }
    });
    reassignments.chain(copies).collect()
}

/// The running copies out of the directories that `goal` empties. A batch ends without such a copy if one of its two
/// directories is offline for a while; it returns with the directory.
pub(super) fn strays(observed: &Observed, goal: &Goal) -> Vec<Transfer> {
    running(observed).into_iter().filter(|it| it.empties_directory(goal)).take(MOST_MOVES).collect()
}

pub(super) fn set(brokers: &[BrokerId]) -> BTreeSet<BrokerId> {
    brokers.iter().copied().collect()
}
