//! What an aborted change leaves on a broker whose directory it has begun to empty ([`KafkaFault::PausesCleaning`]). A
//! change that runs to its end restarts that broker, which ends the fault. An abort must stop the copies at once, and must
//! not load the files, so it can only name the restart.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::config::Config;
use crate::model::{BrokerId, KafkaFault, Role};

use super::document::Change;
use super::stage::{Stage, named};

impl Change {
    /// The brokers that may have copied between their directories for this change, if it was aborted before their
    /// restart, or has stopped in its moves. A copy that no longer fits causes that, and is cancelled.
    pub fn interrupted_drains(&self, roll: Option<&RollDoc>) -> BTreeSet<BrokerId> {
        let mut brokers = BTreeSet::new();
        let is_interrupted = match self.flow.current_state(roll) {
            RollState::Aborted { .. } => true,
            RollState::Stopped { .. } => self.moving.progress.is_some(),
            RollState::Running | RollState::Paused { .. } | RollState::Done => false,
        };
        if !is_interrupted {
            return brokers;
        }
        for (index, stage) in self.flow.stages.iter().enumerate().take(self.flow.done + 1) {
            match stage {
                Stage::Move { goal } => brokers.extend(goal.directories.iter().map(|(broker, _)| *broker)),
                Stage::Restart { drains, .. } if index < self.flow.done => {
                    brokers.retain(|broker| drains.iter().all(|(restarted, _)| restarted != broker));
                }
                Stage::Restart { drains, .. } => brokers.extend(drains.iter().map(|(broker, _)| *broker)),
                _ => {}
            }
        }
        brokers
    }
}

/// The warning about those of the `brokers` whose release has the fault.
pub fn warning(config: &Config, brokers: &BTreeSet<BrokerId>, releases: &BTreeMap<BrokerId, String>) -> Option<String> {
    let has_fault = |broker| releases.get(broker).is_some_and(|it| KafkaFault::PausesCleaning.is_in(it));
    let affected =
        config.nodes_with(Role::Kafka).filter(|node| brokers.contains(&node.broker) && has_fault(&node.broker));
    let nodes = Vec::from_iter(affected.map(|node| node.name.to_string()));
    (!nodes.is_empty()).then(|| {
        format!(
            "warning: after a cancelled copy between disks, Kafka before 4.2 neither deletes nor compacts that partition until \
             the broker restarts (KAFKA-19458)\n  help: unless it has restarted since, complete the change with kafka-node apply; \
             or undo the edit, and run on {}: kafka-node can-reboot && systemctl restart kafka-node",
            named(&nodes)
        )
    })
}
