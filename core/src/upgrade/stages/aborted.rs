//! What an aborted upgrade leaves to do. A node whose turn it was may have chosen the new release, although a JVM has
//! gone back to the former one. Its next restart would then try the new release again.

use crate::cluster::documents::roll::{RollDoc, RollState, Step, StepState};
use crate::model::Release;

use super::document::{NodeProgress, Upgrade};
use super::stage::Stage;

impl Upgrade {
    /// The nodes whose turn it was when a change of the release was aborted. A step that has begun must end first: only
    /// then is it known which release the node runs.
    pub(super) fn interrupted_nodes(&self, roll: Option<&RollDoc>) -> Vec<&NodeProgress> {
        let aborted = self.own_roll(roll).filter(|roll| matches!(roll.state, RollState::Aborted { .. }));
        let (Some(roll), Some(Stage::Release(_))) = (aborted, self.stage()) else { return Vec::new() };
        // A node that has begun its step loses its turn if an earlier node fails afterwards.
        let has_had_turn = |(index, step): &(usize, &Step)| roll.has_turn(*index) || step.changes.is_some();
        let with_turn = roll.steps.iter().enumerate().filter(has_had_turn).map(|(_, step)| step);
        let open = with_turn.filter(|step| matches!(step.state, StepState::Failed { .. } | StepState::Waiting));
        open.filter_map(|step| self.nodes.iter().find(|progress| progress.node == step.node)).collect()
    }

    /// Those nodes, until each has made sure that it keeps the release that it runs.
    pub fn unsettled_nodes(&self, roll: Option<&RollDoc>) -> Vec<&NodeProgress> {
        self.interrupted_nodes(roll).into_iter().filter(|progress| !progress.is_settled).collect()
    }

    /// Whether a node returns to the release `former`. It has `chosen` this one, and its JVMs have these `releases`. If
    /// only one of two JVMs has gone back, the former release is the one that works for both. A release that an operator
    /// has chosen since stays.
    pub fn returns_to(&self, former: &Release, chosen: Option<&Release>, releases: &[String]) -> bool {
        let has_chosen_new = self.stage().zip(chosen).is_some_and(|(stage, it)| stage.after(former).kafka == it.kafka);
        has_chosen_new && releases.contains(&former.kafka)
    }
}

/// What a node chooses to return to the release `former`; `None` stands for `in_home`, the one in `[kafka] home`.
/// `recorded` is the choice with which a JVM that has gone back was last ready.
pub fn former_choice(former: &Release, recorded: Option<Release>, in_home: Option<&str>) -> Option<Release> {
    // Exactly the choice from before the upgrade, because a JVM's former settings count only with the same one.
    match recorded {
        Some(chosen) if chosen.kafka == former.kafka && chosen.migration == former.migration => Some(chosen),
        Some(_) | None if former.migration.is_none() && in_home == Some(&former.kafka) => None,
        Some(_) | None => Some(former.clone()),
    }
}
