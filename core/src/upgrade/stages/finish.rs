//! What begins a stage that cannot be undone: the end of the soak time, or a person. The step that leaves ZooKeeper is
//! not among these stages, because it never has a timer.
//!
//! Any node's timer can begin such a stage. So each node on which `finish-upgrade` only reports enters its name in the
//! document, which binds the other nodes also while that node is down.

use serde::{Deserialize, Serialize};

use crate::cluster::documents::roll::RollDoc;
use crate::model::{Awaited, NodeName};

use super::document::Upgrade;
use super::stage::Stage;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Finish {
    #[default]
    Timer,
    /// An operator has started the upgrade without a soak time.
    Operator,
    /// The same, because `finish-upgrade` only reported on a node when the stage was due.
    Withheld,
}

impl Finish {
    pub(super) fn is_timer(&self) -> bool {
        *self == Finish::Timer
    }
}

impl Upgrade {
    /// The command for which the upgrade waits as planned.
    pub fn awaited(&self, roll: Option<&RollDoc>) -> Option<Awaited> {
        self.own_roll(roll).and_then(RollDoc::awaited).or_else(|| self.awaited_finish(roll))
    }

    pub(super) fn awaited_finish(&self, roll: Option<&RollDoc>) -> Option<Awaited> {
        match self.finish {
            _ if !self.waits_for_operator(roll) => None,
            Finish::Withheld if self.needs_agreement(self.done) => Some(Awaited::FinishWithheld),
            Finish::Timer | Finish::Operator | Finish::Withheld => Some(Awaited::BeforeFinish),
        }
    }

    /// Whether a person begins this stage in place of the timer, and has not done so yet.
    pub(super) fn needs_agreement(&self, stage: usize) -> bool {
        !self.finish.is_timer() && self.is_finish(stage) && !(stage == self.done && self.is_agreed)
    }

    /// Whether the timer would begin the next stage, but only reports on a node.
    pub(crate) fn withholds_finish(&self) -> bool {
        self.can_withhold(self.done) && !self.reporting.is_empty()
    }

    /// Whether a node that only reports holds this stage back. A protocol that the last node of the stage before has
    /// taken already must reach the other nodes too.
    fn can_withhold(&self, stage: usize) -> bool {
        self.finish.is_timer() && self.is_finish(stage) && !self.has_begun_early(stage)
    }

    /// Whether the last node of the stage before enters this one with the same restart.
    pub(super) fn has_begun_early(&self, stage: usize) -> bool {
        stage.checked_sub(1).and_then(|before| self.merged_stage(before)).is_some()
    }

    /// Whether the next stage follows a soak time.
    pub(crate) fn ends_soak_time(&self) -> bool {
        self.soak_before(self.done) > 0
    }

    /// Whether a node may begin the next stage without a person.
    pub(crate) fn may_finish(&self) -> bool {
        !self.withholds_finish() && !self.needs_agreement(self.done)
    }

    /// The upgrade after its timer has ended.
    pub(crate) fn withheld(&self) -> Upgrade {
        Upgrade { finish: if self.withholds_finish() { Finish::Withheld } else { self.finish }, ..self.clone() }
    }

    /// The upgrade after `node` has entered or removed its name; `None` if that changes nothing, or if no timer is left.
    pub(super) fn with_mode(&self, node: &NodeName, reports: bool) -> Option<Upgrade> {
        let has_timer = (self.done..self.stages.len()).any(|stage| self.can_withhold(stage));
        if !has_timer || self.reporting.contains(node.as_str()) == reports {
            return None;
        }
        let mut upgrade = self.clone();
        upgrade.reporting.retain(|it| it != node.as_str());
        upgrade.reporting.extend(reports.then(|| node.to_string()));
        Some(upgrade)
    }

    /// Whether a stage that cannot be undone begins without a further command.
    pub(crate) fn finishes_automatically(&self) -> bool {
        self.finish.is_timer() && (0..self.stages.len()).any(|stage| self.is_finish(stage))
    }

    /// How long the new release must run before this stage, in seconds. That holds for a first stage too: the nodes
    /// may have got the release a minute ago. An operator who agrees to a stage has waited.
    pub(super) fn soak_before(&self, stage: usize) -> u64 {
        if self.finish.is_timer() && self.is_finish(stage) { self.soak_seconds } else { 0 }
    }

    /// Whether nothing waits between the new release and its protocol, so that one restart can bring both.
    pub(super) fn is_in_one_go(&self) -> bool {
        self.soak_seconds == 0 && self.finish.is_timer() && self.pause_after_first.is_none()
    }

    /// The stage after this one, if the last node enters both with one restart. All other nodes run the new release by
    /// then, and support its protocol.
    pub(super) fn merged_stage(&self, stage: usize) -> Option<&Stage> {
        match self.stages.get(stage..)? {
            [Stage::Release(_), next @ (Stage::Protocol(_) | Stage::Migration(_)), ..] if self.is_in_one_go() => {
                Some(next)
            }
            _ => None,
        }
    }

    /// What follows a sentence about the soak time; empty if the next stage then begins.
    pub fn reporting_remark(&self) -> String {
        if self.reporting.is_empty() {
            return String::new();
        }
        let nodes = Vec::from_iter(self.reporting.iter().map(String::as_str)).join(", ");
        format!("; finish-upgrade only reports on {nodes}, so the upgrade then waits for kafka-node upgrade resume")
    }

    pub(crate) fn is_finish(&self, stage: usize) -> bool {
        self.is_raise(stage) && self.stages.get(stage) != Some(&Stage::Documents)
    }
}
