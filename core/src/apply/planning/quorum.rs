//! Compares the members of the quorum with the files: which ones are added and removed, and whether that is possible.

use std::collections::BTreeSet;

use crate::apply::irreversible;
use crate::apply::report::NodeReport;
use crate::apply::stage::Stage;
use crate::config::Node;
use crate::model::ObjectionCode::{
    EntryMissing, KafkaTooOld, NodeSilent, QuorumDown, QuorumNotDynamic, QuorumTooSmall,
};
use crate::model::controllers::QuorumSeen;
use crate::model::{Role, Version};

use super::entries::unknown_entry;
use super::{Planner, server_changes};

/// The nodes of the quorum members. All lists are empty if the members are unknown, or if ZooKeeper runs elsewhere.
#[derive(Default)]
pub(super) struct Members<'a> {
    pub present: Vec<&'a Node>,
    pub added: Vec<&'a Node>,
    /// Dead ones first.
    pub removed: Vec<&'a Node>,
}

impl<'a> Planner<'a> {
    /// The changes of a quorum of controllers. Adds the stage that makes it dynamic.
    pub(super) fn voters(&mut self) -> Members<'a> {
        let Some(quorum) = &self.known.quorum else {
            let text = "no controller is active; check the quorum with kafka-node status --cluster";
            self.objections.push(QuorumDown.because(text));
            return Members::default();
        };
        let present = self.present_voters(quorum);
        // Each entry with the role is in `controller.quorum.voters`, also one that leaves.
        let lists_another =
            !quorum.is_dynamic() && self.config.nodes_with(Role::Controller).any(|it| !present.contains(&it));
        let members = self.compare_with_files(Role::Controller, present);

        let changes = lists_another || !members.added.is_empty() || !members.removed.is_empty();
        match (quorum.is_dynamic(), self.config.is_dynamic(Role::Controller), changes) {
            (true, true, _) | (_, false, false) => {}
            (false, true, false) => self.make_dynamic(),
            (false, _, true) | (true, false, true) => self.objections.push(QuorumNotDynamic.because(
                "the controllers of a static quorum cannot change: undo that change, set [controller] quorum = \
                 \"dynamic\" (Kafka 4.1 or later), and apply this first",
            )),
        }

        if !members.removed.is_empty() && self.runs_kafka_before(&[4, 4]).is_some() {
            let note = "before Kafka 4.4 a removed controller stays registered, and can keep a later upgrade from \
                        raising metadata.version; to replace a machine, keep its name and id instead";
            self.planned.notes.push(note.to_owned());
        }
        members
    }

    fn present_voters(&mut self, quorum: &QuorumSeen) -> Vec<&'a Node> {
        let mut present = Vec::new();
        for id in quorum.voters.iter().map(|voter| voter.id) {
            let Some(node) = self.member_with(|node| node.controller == id) else {
                // In a dynamic quorum that depends on the stages: see `check_unlisted_voters`.
                if !quorum.is_dynamic() {
                    self.objections.push(EntryMissing.because(format!(
                        "the controller {id} has a vote in a static quorum, but no [[node]] has it: put its entry back; \
                         replace a dead machine by one with the same name and ids"
                    )));
                }
                continue;
            };
            // Nothing would stop this controller. Or the entry has the id of another node.
            if node.leaves && self.report(node).is_none() && quorum.is_fresh_voter(id) {
                self.objections.push(NodeSilent.because(format!(
                    "the controller {id} runs, but kafka-node on {} does not answer: start kafka-node there, or correct \
                     the ids in its [[node]]",
                    node.name
                )));
            }
            present.push(node);
        }
        present
    }

    fn make_dynamic(&mut self) {
        if let Some(NodeReport { node, kafka, .. }) = self.runs_kafka_before(&[4, 1]) {
            self.objections.push(KafkaTooOld.because(format!(
                "a static quorum can become dynamic with Kafka 4.1 or later, but {node} runs {kafka}: upgrade first"
            )));
            return;
        }
        self.add(Stage::DynamicQuorum, "[controller] quorum is \"dynamic\"; THERE IS NO WAY BACK");
        self.planned.irreversible.push(irreversible::DYNAMIC_QUORUM.to_owned());
    }

    fn runs_kafka_before(&self, version: &[u32]) -> Option<&'a NodeReport> {
        self.known.reports.iter().find(|report| Version::of(&report.kafka) < Version::new(version))
    }

    /// A dead voter of a dynamic quorum without an entry prevents only the stages that need the quorum's consent.
    pub(super) fn check_unlisted_voters(&mut self) {
        let Some(quorum) = &self.known.quorum else { return };
        let is_harmless = |stage: &Stage| matches!(stage, Stage::Reload { adjusts: None, .. } | Stage::Move { .. });
        let are_all_harmless = self.planned.stages.iter().all(|(stage, _)| is_harmless(stage));
        for id in quorum.voters.iter().map(|voter| voter.id) {
            if self.member_with(|node| node.controller == id).is_some() {
                continue;
            }
            let objection = unknown_entry(&format!("the controller {id} has a vote"));
            if are_all_harmless && !quorum.is_fresh_voter(id) {
                self.planned.notes.push(objection.text);
            } else {
                self.objections.push(objection);
            }
        }
    }

    /// The changes of ZooKeeper's ensemble.
    pub(super) fn servers(&mut self) -> Members<'a> {
        if self.config.ensemble.is_external {
            return Members::default();
        }
        let Some(ids) = present_servers(&self.known.reports) else {
            let text = "no ZooKeeper server runs; check the nodes with kafka-node status --cluster";
            self.objections.push(QuorumDown.because(text));
            return Members::default();
        };
        let mut present = Vec::new();
        for id in ids {
            match self.member_with(|node| node.id == i32::from(id)) {
                Some(node) => present.push(node),
                None => self.objections.push(unknown_entry(&format!("the ZooKeeper server {id} is a member"))),
            }
        }
        let members = self.compare_with_files(Role::ZooKeeper, present);
        if self.objections.is_empty() {
            let is_kept = |node: &&Node| node.roles.zookeeper && !(node.leaves && self.is_down(node));
            let kept: Vec<&Node> = members.present.iter().copied().filter(is_kept).collect();
            let removes = !members.removed.is_empty();
            self.objections = server_changes::objections(self.config, self.known, &kept, &members.added, removes);
        }
        members
    }

    /// Compares the `present` members with the nodes that stay and have the `role`.
    fn compare_with_files(&mut self, role: Role, present: Vec<&'a Node>) -> Members<'a> {
        let is_wanted = |node: &Node| node.roles.has(role) && !node.leaves;
        let added = self.config.nodes.iter().filter(|node| is_wanted(node) && !present.contains(node)).collect();
        let mut removed: Vec<&Node> = present.iter().copied().filter(|node| !is_wanted(node)).collect();
        removed.sort_by_key(|node| !self.is_down(node));
        if !present.is_empty() && removed.len() == present.len() {
            self.objections.push(QuorumTooSmall.because(
                "no member of the quorum would stay, and running brokers know only these members: first add the new \
                 members and apply that, then remove the old ones",
            ));
        }
        Members { present, added, removed }
    }

    /// The node of a quorum member, also if its role is gone. A node with only a broker may have the same id.
    fn member_with(&self, has_id: impl Fn(&Node) -> bool) -> Option<&'a Node> {
        let role = self.config.quorum();
        let runs = |node: &Node| self.report(node).is_some_and(|report| report.runs.contains(&role));
        self.config.nodes.iter().filter(|node| has_id(node)).max_by_key(|node| (node.roles.has(role), runs(node)))
    }
}

/// The ids of the present members. New servers already run with the list of the files, so this is the shortest list
/// that most of its own servers have, or else the shortest of all. `None` if no server runs.
fn present_servers(reports: &[NodeReport]) -> Option<BTreeSet<u8>> {
    let running = reports.iter().filter(|report| !report.servers.is_empty());
    let lists: Vec<BTreeSet<u8>> = running.map(|report| report.servers.iter().copied().collect()).collect();
    let has_majority = |list: &&BTreeSet<u8>| lists.iter().filter(|other| other == list).count() * 2 > list.len();
    let with_majority = lists.iter().filter(has_majority).min_by_key(|list| list.len());
    with_majority.or(lists.iter().min_by_key(|list| list.len())).cloned()
}
