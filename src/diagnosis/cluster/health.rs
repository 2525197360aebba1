//! Makes the observation of the cluster, and tells what keeps it from being healthy.

use std::time::Duration;

use crate::assessment::{
    Assessment, NodeState, NodeVerdict, Observation, PartitionCount, Subject, Supervisor, Warning,
};
use crate::cluster::documents::keys::outsiders;
use crate::cluster::safety::plain;
use crate::cluster::safety::verdict::{MemberState, SafetyPolicy, Verdict, judge};
use crate::diagnosis::{Obstacle, warning_of};
use crate::logs::COORDINATOR_FAILED;
use crate::model::{Code, Denial, NodeName, SafetyMessage, SafetyRemark};

use super::ClusterStatus;

pub(crate) const UNREAD: &str = "cannot read a part of the cluster's state";

impl ClusterStatus<'_> {
    /// Whether neither a quorum member nor the store has responded.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.view.members.iter().all(|member| member.state == MemberState::Silent) && self.online_nodes.is_err()
    }

    pub(crate) fn observation(&self) -> Observation {
        let mut seen = Observation::of_cluster(self.config, &self.view, self.knows_brokers, Some(&self.last_known));
        let roll = self.roll.as_ref().ok().and_then(Option::as_ref);
        for node in &mut seen.nodes {
            node.is_restarting = roll.is_some_and(|roll| roll.is_restarting(&node.name));
            if node.supervisor == Supervisor::Absent && self.online_nodes.is_err() {
                node.supervisor = Supervisor::Unread;
            } else if node.supervisor == Supervisor::Absent && self.is_plain() {
                node.supervisor = Supervisor::Plain;
            }
        }
        let problems = self.problems();
        seen.warnings.extend(problems.iter().filter(|it| it.code != Code::Unread).filter_map(Warning::of_problem));
        seen.warnings.extend(self.stopped_work().as_ref().map(Warning::of_stopped));
        seen.warnings.extend(self.upgrade_findings.iter().map(warning_of));
        seen.warnings.extend(self.clocks().iter().map(|text| Warning::of_clock(text)));
        seen.warnings.extend(outsiders(&self.last_known).into_iter().map(Warning::of_key));
        // A presence has no room for all reasons, and may be impossible to write. But a node counts as healthy only
        // when the others can know that.
        if let Some(own) = &self.own_report {
            let is_published = self.presence(self.config.this_node()).is_some_and(|online| online.seen.healthy);
            if is_published || !own.is_healthy() {
                seen.add_own(&own.node.name, own.statement(), &own.surroundings());
            }
        }
        seen
    }

    /// Why `status --cluster` fails; empty if it does not. What only runs out is no obstacle.
    pub(crate) fn obstacles(&self, assessment: &Assessment) -> Vec<Obstacle> {
        let mut obstacles = Vec::from_iter(assessment.nodes.iter().filter_map(|it| self.obstacle_of(it, assessment)));
        obstacles.extend(self.view.unread.first().map(|error| Obstacle::new("unread", &format!("{UNREAD}: {error}"))));
        let PartitionCount { under_replicated, offline, .. } = self.partitions;
        if under_replicated + offline > 0 {
            let text = format!("partitions: {under_replicated} under-replicated, {offline} offline");
            obstacles.push(Obstacle::new("partitions", &text));
        }
        obstacles
    }

    fn obstacle_of(&self, verdict: &NodeVerdict, assessment: &Assessment) -> Option<Obstacle> {
        let NodeVerdict { name, state, .. } = verdict;
        let of_node = |text: &str| format!("{name}: {text}");
        if state.is_fault() || *state == NodeState::NoReport {
            let reason = assessment.of_node(name).find(|it| it.subject == Subject::State)?;
            let key = of_node(if reason.service.is_some() { reason.code.as_str() } else { &reason.text });
            return Some(Obstacle::new(&key, &of_node(&format!("{}: {}", state.as_str(), reason.text))));
        }
        let has = |code: Code| assessment.of_node(name).any(|it| it.code == code);
        // An assessment names no node for a slowdown that all of them have.
        let published = self.last_known.iter().filter(|online| online.node.as_str() == name);
        let mut shortages = published.flat_map(|online| &online.facts.shortages);
        let text = if *state == NodeState::Unknown {
            "its state cannot be read"
        } else if has(COORDINATOR_FAILED.into()) {
            "a coordinator has failed: run kafka-node why there"
        } else if has(Code::DiskSlow) || shortages.any(|it| it.code == Code::DiskSlow) {
            "its disk is slow: run kafka-node why"
        } else {
            return None;
        };
        Some(Obstacle::new(&of_node(text), &of_node(text)))
    }

    /// What the safety check says about the cluster.
    pub(super) fn problems(&self) -> Vec<SafetyMessage> {
        let mut verdict = self.verdict();
        verdict.remarks.extend(self.not_taken_over());
        let denials = verdict.denials.iter().map(Denial::message);
        denials.chain(verdict.remarks.iter().map(SafetyRemark::message)).collect()
    }

    /// The safety check needs a node to stop, so it gets a placeholder without a broker and a vote.
    pub(super) fn verdict(&self) -> Verdict {
        let policy = SafetyPolicy {
            node: NodeName::new(""),
            broker: None,
            settle: Duration::ZERO,
            ..SafetyPolicy::of(self.config, false)
        };
        if self.is_plain() { plain::judge(&self.view, &policy) } else { judge(&self.view, &policy) }
    }
}

/// The state of a quorum member for people.
pub(crate) fn state(member: MemberState) -> &'static str {
    match member {
        MemberState::Serving { role, .. } => role.as_str(),
        MemberState::NotServing => "not ready",
        MemberState::Silent => "no response",
    }
}
