//! Decides when a command that watches a change has seen enough, and with which last line it ends.

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::model::Awaited;

use super::document::Change;
use super::stage::Stage;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watch<'a> {
    /// That of the change which this command has started or joined. `None` for `apply status --watch`.
    pub id: Option<&'a str>,
    /// Unattended commands that only join would pile up during a pause, so they end there.
    pub until_pause: bool,
}

/// What a script learns from the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Succeeded,
    Failed,
    /// The work is not over.
    TryLater,
}

/// Why there is nothing more to watch.
#[derive(Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// The operator has to decide whether the old ports are closed.
    AwaitsClients,
    PlannedPause(Awaited),
    /// With the last line.
    Ended(Ending, String),
}

impl Watch<'_> {
    /// Whether `change` has replaced the one that is watched.
    pub fn is_replaced_by(self, change: &Change) -> bool {
        self.id.is_some_and(|id| id != change.flow.id)
    }

    /// `None` while the change goes on. `online` is needed only for a change that is done.
    pub fn conclude(self, change: &Change, roll: Option<&RollDoc>, online: &[OnlineNode]) -> Option<Conclusion> {
        if change.awaits_clients() {
            return Some(Conclusion::AwaitsClients);
        }
        if let Some(awaited) = change.flow.own_roll(roll).and_then(RollDoc::awaited)
            && self.id.is_some()
            && !self.until_pause
        {
            return Some(Conclusion::PlannedPause(awaited));
        }
        if change.flow.state == RollState::Done
            && let Some(rollback) = change.rollback(online)
        {
            let help = "correct the configuration, and run kafka-node apply";
            let text = format!("the change has failed on {rollback}\n  help: {help}");
            return Some(Conclusion::Ended(Ending::Failed, text));
        }
        let (ending, text) = self.last_line(change, change.flow.current_state(roll))?;
        Some(Conclusion::Ended(ending, text))
    }

    fn last_line(self, change: &Change, state: &RollState) -> Option<(Ending, String)> {
        let removed = change.flow.stages.iter().filter_map(|stage| match stage {
            Stage::Remove { node, .. } => Some(format!("\n{}", has_left(node))),
            _ => None,
        });
        let (what, again) = match change.job() {
            Some(_) => ("job", "run the same command with --retry"),
            None => ("change", "kafka-node apply --retry"),
        };
        Some(match state {
            RollState::Paused { by } if self.until_pause => {
                let help = "to continue: kafka-node apply resume; to end it: kafka-node apply abort";
                (Ending::TryLater, format!("{by} has paused the {what}\n  help: {help}"))
            }
            RollState::Running | RollState::Paused { .. } => return None,
            RollState::Done => (Ending::Succeeded, format!("the {what} is done{}", removed.collect::<String>())),
            RollState::Aborted { .. } if change.is_way_back() && change.flow.stage().is_none() => {
                let help = format!("remove [security] enabled, or secure it: {again}");
                (Ending::Failed, format!("the cluster is open again\n  help: {help}"))
            }
            RollState::Aborted { .. } => {
                let text = format!("the {what} was aborted; the completed steps stay");
                (Ending::Failed, format!("{text}\n  help: to continue: {again}"))
            }
            RollState::Stopped { node, reason, .. } => {
                let help =
                    "correct the configuration, and run kafka-node apply; after another fix: kafka-node apply resume";
                let text = format!("the {what} has stopped at {node}: {reason}\n  the remaining steps have not begun");
                (Ending::Failed, format!("{text}\n  help: {help}"))
            }
        })
    }
}

pub(super) fn has_left(node: &str) -> String {
    format!("{node} has left the cluster: its [[node]] can be deleted on all nodes; then run kafka-node apply")
}
