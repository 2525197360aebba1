//! What the moves remember while they even out the disks of the brokers. Unlike the removal of a disk, that work has no
//! natural end, and no restart follows it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::membership::placement::{Goal, Placement};
use crate::model::BrokerId;

/// The work ends after this many times the copies of its first plan, however the partitions grow and shrink meanwhile.
const MOST_PLANS: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evening {
    /// `None` before the first plan.
    copies_left: Option<usize>,
    /// The brokers on which a cancelled copy would pause the cleaning of its partition. They are not read from the goal,
    /// because the next change can inherit the copies.
    finishing: BTreeSet<BrokerId>,
    /// Those of them on which a copy was cancelled all the same.
    pub(super) cancelled: BTreeSet<BrokerId>,
}

impl Evening {
    pub fn is_empty(&self) -> bool {
        *self == Evening::default()
    }

    /// Takes note of a new plan, and empties it if the copies are used up.
    pub(super) fn limit(&mut self, goal: &Goal, placement: &mut Placement) {
        self.finishing = goal.disks.iter().filter(|it| it.finishes_copies).map(|it| it.broker).collect();
        if !goal.disks.is_empty() && *self.copies_left.get_or_insert(MOST_PLANS * placement.moves.len()) == 0 {
            *placement = Placement::default();
        }
    }

    pub(super) fn count_copy(&mut self) {
        self.copies_left = self.copies_left.map(|left| left.saturating_sub(1));
    }

    pub(super) fn finishes(&self, broker: BrokerId) -> bool {
        self.finishing.contains(&broker)
    }

    pub(super) fn note_cancellation(&mut self, broker: BrokerId) {
        if self.finishes(broker) {
            self.cancelled.insert(broker);
        }
    }

    /// The restart that a cancelled copy needs.
    pub fn warning(&self) -> Option<String> {
        let brokers = Vec::from_iter(self.cancelled.iter().map(|id| format!("broker {id}"))).join(", ");
        (!brokers.is_empty()).then(|| {
            format!(
                "warning: a stuck copy between disks was cancelled on {brokers}; Kafka before 4.2 then neither deletes nor \
                 compacts that partition until the broker restarts (KAFKA-19458)\n  help: unless it has restarted since, \
                 run kafka-node roll restart"
            )
        })
    }
}
