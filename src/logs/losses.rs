//! Collects the partitions whose records this node's broker has lost, from any thread. `runtime::reporter` takes them
//! with each heartbeat, so thousands of partitions that truncate at once become a few entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use crate::model::{LossKind, PartitionId};

use super::lock;

type Partitions = BTreeMap<LossKind, BTreeSet<PartitionId>>;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Losses(Arc<Mutex<Partitions>>);

impl Losses {
    /// Reports a loss in the journal, the history, `why` and the metrics. Waits for no disk and needs no runtime.
    /// Without partitions it does nothing.
    pub fn report(&self, kind: LossKind, partitions: Vec<PartitionId>) {
        if !partitions.is_empty() {
            lock(&self.0).entry(kind).or_default().extend(partitions);
        }
    }

    /// What was reported since the last call.
    pub(crate) fn take(&self) -> Partitions {
        std::mem::take(&mut lock(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_of_all_clones_are_joined_by_kind_and_taken_once() {
        let (losses, partition) = (Losses::default(), |index| ("t".to_owned(), index));
        losses.clone().report(LossKind::OnlyReplica, vec![partition(1), partition(0)]);
        losses.clone().report(LossKind::OnlyReplica, vec![partition(1)]);
        losses.report(LossKind::Overridden, Vec::new());
        assert_eq!(losses.take(), [(LossKind::OnlyReplica, [partition(0), partition(1)].into())].into());
        assert!(losses.take().is_empty());
    }
}
