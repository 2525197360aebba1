//! The wait of an upgrade before a stage that cannot be undone. All nodes run the new release, and the wait can last
//! weeks, so `kafka-node apply` works meanwhile. It may add and remove nodes.

use crate::cluster::documents::roll::{RollDoc, RollState};

use super::document::Upgrade;

impl Upgrade {
    /// Whether the next stage cannot be undone, and has not begun.
    pub(super) fn is_before_finish(&self, roll: Option<&RollDoc>) -> bool {
        let has_begun = self.own_roll(roll).is_some() || self.has_begun_early(self.done);
        self.is_finish(self.done) && !has_begun && !self.is_tentative && !self.is_over(roll)
    }

    /// Whether only an operator's `resume` begins that stage.
    pub fn rests(&self, roll: Option<&RollDoc>) -> bool {
        let is_paused = matches!(self.state, RollState::Paused { .. });
        self.is_before_finish(roll) && (is_paused || self.needs_agreement(self.done))
    }

    pub fn has_nodes(&self, names: &[&str]) -> bool {
        self.nodes.len() == names.len() && self.nodes.iter().all(|it| names.contains(&it.node.as_str()))
    }
}
