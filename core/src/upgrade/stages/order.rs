//! What an operator can order while an upgrade is in progress, and what an order changes in the shared documents.

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState, Step, StepState};
use crate::cluster::documents::workflow::OperatorOrder;

use super::document::{Upgrade, UpgradeDoc};
use super::refusal::Refusal;

impl OperatorOrder {
    /// The upgrade that the order applies to. Afterwards the caller changes the upgrade first, and then its rolling
    /// restart.
    pub fn check<'a>(self, doc: &'a UpgradeDoc, roll: Option<&RollDoc>, by: &str) -> Result<&'a Upgrade, Refusal> {
        let current = doc.upgrade.as_ref().filter(|upgrade| !upgrade.is_over(roll)).ok_or(Refusal::NotInProgress)?;
        if current.is_stopping_controllers() && !matches!(self, OperatorOrder::Resume { .. }) {
            return Err(Refusal::StoppingControllers);
        }
        self.check_roll(current, roll, by).map_err(Refusal::Roll)?;
        Ok(current)
    }

    /// The document after the order, unless `current` has ended or was replaced meanwhile.
    pub fn change_upgrade(self, current: &Upgrade, doc: &UpgradeDoc, by: &str) -> Result<UpgradeDoc, Refusal> {
        let stored = doc.upgrade.as_ref().filter(|stored| stored.id == current.id).ok_or(Refusal::Replaced)?;
        // An abort finds its own result if the reply to an earlier try was lost.
        let is_repeated = self == OperatorOrder::Abort && matches!(stored.state, RollState::Aborted { .. });
        if stored.is_over(None) && !is_repeated {
            return Err(Refusal::NotInProgress);
        }
        let upgrade = match self {
            OperatorOrder::Pause => stored.pause(by),
            OperatorOrder::Resume { agrees } => stored.resume(agrees),
            OperatorOrder::Abort => stored.abort(by),
        };
        Ok(UpgradeDoc { upgrade: Some(upgrade), ..doc.clone() })
    }
}

/// Where an upgrade stands, for an operator who watches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It runs, or is paused.
    Continues,
    /// It continues when the soak time is over.
    Soaks,
    /// It continues when an operator agrees to the step without a way back.
    WaitsForOperator,
    /// A node has failed.
    Stopped,
    Aborted,
    Done,
}

impl Upgrade {
    pub fn standing(&self, roll: Option<&RollDoc>) -> Standing {
        let roll_state = self.own_roll(roll).map(|roll| &roll.state);
        match (&self.state, roll_state) {
            (RollState::Done, _) => Standing::Done,
            _ if self.is_over(roll) => Standing::Aborted,
            (RollState::Stopped { .. }, _) | (_, Some(RollState::Stopped { .. })) => Standing::Stopped,
            _ if self.waits_for_operator(roll) => Standing::WaitsForOperator,
            _ if self.soaks(roll) => Standing::Soaks,
            _ => Standing::Continues,
        }
    }
}

/// How far an upgrade has changed the cluster. The answers of the nodes hold until it continues.
pub(crate) struct Position {
    begun_stages: usize,
    /// The nodes that restart in the last of these stages after a `resume`: those that wait, and those that have failed.
    open_steps: Vec<(String, StepState)>,
}

impl Position {
    /// `roll` is the rolling restart of the stage after the `done_stages`, if that has begun.
    fn of(done_stages: usize, roll: Option<&RollDoc>) -> Position {
        let steps = roll.iter().flat_map(|roll| &roll.steps);
        let open = steps.filter(|step| matches!(step.state, StepState::Waiting | StepState::Failed { .. }));
        Position {
            begun_stages: done_stages + usize::from(roll.is_some()),
            open_steps: open.map(|step| (step.node.clone(), step.state.clone())).collect(),
        }
    }

    /// A node that had restarted already may succeed or fail meanwhile: it runs the same release either way.
    pub(crate) fn has_continued_since(&self, earlier: &Position) -> bool {
        self.begun_stages != earlier.begun_stages || earlier.open_steps.iter().any(|it| !self.open_steps.contains(it))
    }
}

impl Upgrade {
    /// `None` if a node may begin a step at any moment.
    pub(crate) fn position(&self, roll: Option<&RollDoc>) -> Option<Position> {
        if *self.current_state(roll) == RollState::Running || self.is_disobeyed(roll) {
            return None;
        }
        Some(Position::of(self.done, self.own_roll(roll)))
    }
}

/// The node that has begun its step of the rolling restart, but has not stopped yet. A node that is starting again
/// reports its new release, even if it does not become healthy.
pub fn stopping_node<'a>(roll: &'a RollDoc, online: &[OnlineNode]) -> Option<&'a str> {
    let stops = |step: &&Step| {
        let StepState::Began { life, .. } = &step.state else { return false };
        online.iter().any(|node| node.node.as_str() == step.node && node.life == *life)
    };
    roll.steps.iter().find(stops).filter(|_| !roll.is_over()).map(|step| step.node.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{NodeName, RollVerb};

    fn with_first_step(state: StepState) -> Position {
        let nodes = vec![NodeName::new("n1"), NodeName::new("n2")];
        let mut roll = RollDoc::plan("u1.0", RollVerb::Restart, "root", "", "", nodes);
        roll.steps[0].state = state;
        Position::of(0, Some(&roll))
    }

    #[test]
    fn only_a_step_that_begins_continues_the_upgrade() {
        let began = || StepState::Began { boot: String::new(), life: String::new(), at: String::new(), tries: 1 };
        let done = || StepState::Done { at: String::new(), began: String::new() };
        let failed = || StepState::Failed { reason: "refused".to_owned(), at: String::new() };
        for (earlier, later, has_continued) in [
            (StepState::Waiting, StepState::Waiting, false),
            (StepState::Waiting, began(), true),
            (failed(), failed(), false),
            (failed(), began(), true),
            (failed(), done(), true),
            (began(), done(), false),
            (began(), failed(), false),
            (done(), failed(), false),
        ] {
            let case = format!("{earlier:?} to {later:?}");
            assert_eq!(with_first_step(later).has_continued_since(&with_first_step(earlier)), has_continued, "{case}");
        }
    }
}
