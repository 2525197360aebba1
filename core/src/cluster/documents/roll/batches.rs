//! The batches of a rolling restart: runs of steps whose turn comes at the same time. Without `--together`, each step is
//! a batch of its own. `cluster::safety::batches` chooses them.

use std::ops::Range;

use crate::model::{Batch, NodeName, Role, RollSeen, RollVerb, StepNote};

use super::{RollDoc, RollState, Step, StepState};

impl RollDoc {
    /// The same roll, in which neighbours go down together if they are in one of these `batches`.
    pub fn in_batches(mut self, batches: &[Vec<NodeName>]) -> RollDoc {
        let number = |step: &Step| batches.iter().position(|it| it.iter().any(|node| node.as_str() == step.node));
        let mut previous = None;
        for step in &mut self.steps {
            let own = number(step);
            step.is_with_previous = own.is_some() && own == previous;
            previous = own;
        }
        self
    }

    pub fn has_batches(&self) -> bool {
        self.steps.iter().any(|step| step.is_with_previous)
    }

    /// Whether all steps before the batch of the step `index` are done, and none after it is in progress. A later one can
    /// be if this step has failed after it was done.
    pub fn has_turn(&self, index: usize) -> bool {
        let batch = self.batch_around(index);
        let mut later = self.steps.iter().skip(batch.end);
        self.all_done(batch.start) && !later.any(|step| matches!(step.state, StepState::Began { .. }))
    }

    /// Whether `node`, which begins its step with this `note`, changes a role that no finished step has changed.
    pub fn brings_untried_change(&self, node: &NodeName, note: &StepNote) -> bool {
        let Some((_, step)) = self.step(node) else { return false };
        let is_same = self.verb == RollVerb::Reload || (self.is_of_apply == Some(false) && note.is_unchanged);
        let changes = step.release.is_some() || !is_same;
        changes && note.roles.iter().any(|role| !self.has_tried(*role))
    }

    fn has_tried(&self, role: Role) -> bool {
        let done = self.steps.iter().filter(|step| matches!(step.state, StepState::Done { .. }));
        done.filter_map(|step| step.changes.as_ref()).any(|roles| roles.contains(&role))
    }

    /// Whether `node` has begun its step, and the other members of its batch may follow it.
    pub fn is_down_as_planned(&self, node: &NodeName) -> bool {
        self.step(node).is_some_and(|(_, step)| matches!(step.state, StepState::Began { .. }) && !step.holds_batch_back)
    }

    /// Whether `batch` is one of this roll.
    pub fn owns(&self, batch: &Batch) -> bool {
        batch.id.rsplit_once('/').is_some_and(|(roll, _)| roll == self.id)
    }

    pub fn seen_by(&self, node: &NodeName) -> RollSeen {
        let own = self.step(node);
        let is_down_together = |(index, step): &(usize, &Step)| {
            matches!(step.state, StepState::Began { .. }) && self.batch_around(*index).len() > 1
        };
        let down_together = self.steps.iter().enumerate().filter(is_down_together);
        let done = own.filter(|(_, step)| matches!(step.state, StepState::Done { .. }) && !self.is_over());
        let restart = if self.verb == RollVerb::Restart { own } else { None };
        RollSeen {
            changed: restart.and_then(|(_, step)| step.changes.clone()).unwrap_or_default(),
            done_step: done.map(|(_, step)| (self.verb, step.services.clone())),
            id: self.id.clone(),
            batch: own.and_then(|(index, _)| self.batch_of(index)),
            down_together: down_together.map(|(_, step)| NodeName::new(&step.node)).collect(),
            wants_trouble_reported: done.is_some() && !self.has_had_trouble,
        }
    }

    fn batch_of(&self, index: usize) -> Option<Batch> {
        let range = self.batch_around(index);
        let will_go_down = |step: &&Step| match step.state {
            StepState::Began { .. } => true,
            StepState::Waiting => self.state == RollState::Running,
            StepState::Done { .. } | StepState::Failed { .. } => false,
        };
        if range.len() < 2 || !will_go_down(&self.steps.get(index)?) {
            return None;
        }
        let name = |step: &Step| NodeName::new(&step.node);
        Some(Batch {
            id: format!("{}/{}", self.id, range.start + 1),
            earlier: self.steps[range.start..index].iter().find(will_go_down).map(name),
            nodes: self.steps[range].iter().map(name).collect(),
            note: StepNote::default(),
        })
    }

    /// The indexes of the steps in the batch of the step `index`.
    pub(super) fn batch_around(&self, index: usize) -> Range<usize> {
        let begins_batch = |at: &usize| self.steps.get(*at).is_none_or(|step| !step.is_with_previous);
        let start = (0..=index).rev().find(begins_batch).unwrap_or(0);
        let end = (index + 1..self.steps.len()).find(begins_batch).unwrap_or(self.steps.len());
        start..end
    }
}
