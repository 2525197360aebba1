//! Decides the stages of a change from what the nodes report, or refuses it.
//!
//! # Invariants
//! - The quorum changes by one member at a time. Dead members go first, and members that run leave last.
//! - A node stops only after its replicas have moved and its vote was removed.
//! - JVMs restart last: before that, a dead node that leaves would keep the safety check from allowing it. But they
//!   restart before the last controller that one of them knows leaves.

use std::collections::BTreeSet;

use crate::apply::report::NodeReport;
use crate::config::{Config, Node};
use crate::membership::moves::Transfer;
use crate::membership::placement::{self, Goal, Job, Layout, Move, Placement};
use crate::membership::servers::restarts_together;
use crate::model::controllers::QuorumSeen;
use crate::model::{BrokerId, MIB, Role, Version, size};
use crate::plan::diff::BOOTSTRAP;

use super::cluster_facts::ClusterFacts;
use super::document::ApplyDoc;
use super::entries::{self, doubtful_id, strangers, unknown_entry};
use super::server_changes::{self, former_lines};
use super::stage::{Stage, named};
use super::{irreversible, job, securing};

const DEFAULT_THROTTLE: u64 = 50 * MIB;
const CANCELLING: &str = "the moves of the aborted change are still being cancelled: see kafka-node apply status";

/// What the operator has asked for, apart from the files.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub leave_empty: bool,
    /// Brokers that get their share although they are not new.
    pub fill: Vec<BrokerId>,
    /// In bytes a second, for each broker.
    pub throttle: Option<u64>,
    /// It is planned in place of a change, and only if the files need none.
    pub job: Option<Job>,
}

impl Request {
    /// The throttle of a change that follows the one in `doc`. Unfinished moves keep what the operator gave them.
    pub fn throttle_after(&self, doc: &ApplyDoc) -> u64 {
        let is_move = |stage: &Stage| matches!(stage, Stage::Move { .. });
        let unfinished = doc.change.as_ref().filter(|last| last.flow.stages.iter().skip(last.flow.done).any(is_move));
        self.throttle.or(unfinished.map(|last| last.throttle)).unwrap_or(DEFAULT_THROTTLE)
    }
}

/// What was found out about the cluster.
#[derive(Clone, Debug)]
pub struct Known {
    /// Of each node that stays, and of those that leave and run.
    pub reports: Vec<NodeReport>,
    /// `None` with ZooKeeper, and if no controller is active. Before Kafka 3.9 it has no directory ids.
    pub quorum: Option<QuorumSeen>,
    /// The error counts only if replicas may have to move.
    pub layout: Result<Layout, String>,
    /// The moves that Kafka carries out now.
    pub running: Vec<Transfer>,
    pub doc: ApplyDoc,
    pub seen: ClusterFacts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Planned {
    /// Each with its reason.
    pub stages: Vec<(Stage, String)>,
    pub notes: Vec<String>,
    /// What no later change can undo, in sentences.
    pub irreversible: Vec<String>,
    /// For [`ApplyDoc::left_empty`].
    pub left_empty: Vec<BrokerId>,
}

/// The stages that lead to `config`, which is that of the files. The error has each reason for a refusal.
pub fn plan(config: &Config, request: &Request, known: &Known) -> Result<Planned, Vec<String>> {
    let mut planner =
        Planner { config, known, planned: Planned::default(), refusals: refusals(config, known), emptied: Vec::new() };
    if planner.refusals.is_empty() {
        planner.node_notes();
        planner.planned.irreversible =
            irreversible::sentences(config, &known.reports, &known.seen, known.layout.as_ref().ok());
        planner.all_stages(request);
        planner.refusals.extend(securing::stages::plan(config, known, &mut planner.planned).err());
    }
    if planner.refusals.is_empty() {
        planner.unlisted_voters();
    }
    if let Some(job) = request.job.as_ref().filter(|_| planner.refusals.is_empty()) {
        planner.job(job).map_err(|reason| vec![reason])?;
    }
    if planner.refusals.is_empty() { Ok(planner.planned) } else { Err(planner.refusals) }
}

/// What the operator must do on the nodes first.
fn refusals(config: &Config, known: &Known) -> Vec<String> {
    if let Some(refusal) = differing_files(config, &known.reports) {
        return vec![refusal];
    }
    let has_broker =
        |node: &&Node| known.reports.iter().any(|it| it.node == node.name.as_str() && it.runs.contains(&Role::Kafka));
    let demoted = config.nodes.iter().filter(|node| !node.roles.kafka).filter(has_broker).map(|node| {
        format!(
            "{}: its broker runs, but its role is gone: restore the role; to remove the node, keep it and set leaves = true",
            node.name
        )
    });
    let mut refusals: Vec<String> = demoted.collect();
    if refusals.is_empty() {
        refusals = entries::refusals(config, known);
    }
    // Other problems may only follow from a wrong entry.
    if !refusals.is_empty() {
        return refusals;
    }
    let blocked = |node: &String| known.reports.iter().find(|other| other.blocked_by.contains(node));
    known.reports.iter().flat_map(|report| node_refusals(report, blocked(&report.node))).collect()
}

pub(super) fn differing_files(config: &Config, reports: &[NodeReport]) -> Option<String> {
    let differs = |report: &&NodeReport| !report.fingerprint.is_empty() && report.fingerprint != config.fingerprint;
    let differing: Vec<&str> = reports.iter().filter(differs).map(|report| report.node.as_str()).collect();
    let (nodes, own) = (differing.join(", "), &config.this_node().name);
    (!differing.is_empty())
        .then(|| format!("the configuration on {nodes} differs from that on {own}: copy the same files to all nodes"))
}

pub(super) fn broker_down(node: &str) -> String {
    let help = "see kafka-node why there; if its role is new, run there: systemctl reload kafka-node";
    format!("the broker of {node} does not run: {help}")
}

/// `blocked` is another node that cannot reach this one.
pub(super) fn node_refusals(report: &NodeReport, blocked: Option<&NodeReport>) -> Vec<String> {
    let NodeReport { node, needs_setup, problems, setup, .. } = report;
    let rules =
        setup.limited.as_ref().map(|rules| format!("; also check your own rules, which setup leaves ({rules})"));
    let firewall =
        blocked.map(|other| format!("its firewall or the network blocks {}{}", other.node, rules.unwrap_or_default()));
    let reasons: Vec<String> = needs_setup.iter().cloned().chain(firewall).collect();
    match reasons.join("; ") {
        reasons if reasons.is_empty() => problems.iter().map(|problem| format!("{node}: {problem}")).collect(),
        reasons => vec![format!("{node}: run kafka-node setup there first: {reasons}{}", setup.why_not_automatic())],
    }
}

struct Planner<'a> {
    config: &'a Config,
    known: &'a Known,
    planned: Planned,
    refusals: Vec<String>,
    /// The brokers that the operator has emptied.
    emptied: Vec<BrokerId>,
}

/// The nodes whose quorum members change.
#[derive(Default)]
struct Members<'a> {
    present: Vec<&'a Node>,
    added: Vec<&'a Node>,
    /// Dead ones first.
    removed: Vec<&'a Node>,
}

impl<'a> Planner<'a> {
    fn all_stages(&mut self, request: &Request) {
        let (config, role) = (self.config, self.config.quorum());
        let members = if role == Role::Controller { self.voters() } else { self.servers() };
        let mut servers = (role == Role::ZooKeeper && !members.present.is_empty()).then(|| members.present.clone());
        let (early, late): (Vec<&Node>, Vec<&Node>) =
            members.removed.iter().partition(|node| self.is_down(node) || !node.leaves);
        if role == Role::Controller {
            let running = members.present.iter().filter(|node| !early.contains(node)).count();
            if running < 2 && !members.added.is_empty() && early.iter().any(|node| !self.is_down(node)) {
                let refusal =
                    "the quorum would have one voter for a time: first add the new controllers and apply that";
                self.refusals.push(refusal.to_owned());
            }
            // After the reload no supervisor would find a leader whose role is gone.
            early.iter().for_each(|node| self.remove_vote(node));
        }
        let changes_servers = servers.is_some() && members.added.len() + members.removed.len() > 0;
        let reloads = self.known.reports.iter().filter(|report| report.needs_reload || changes_servers);
        let nodes: Vec<String> = reloads.map(|report| report.node.clone()).collect();
        if !nodes.is_empty() {
            let reload = Stage::Reload { nodes, servers: servers.as_deref().map(names) };
            self.add(reload, "the configuration has changed; the JVMs keep running");
        }
        if role == Role::Controller {
            config.nodes.iter().for_each(|node| self.stop_member(node));
            for node in &members.added {
                self.add(Stage::AddVoter { node: node.name.to_string(), id: node.controller }, "its role is new");
            }
        }
        self.moves(request);
        let mut restarted = Vec::new();
        let staying = config.nodes.iter().filter(|node| !node.leaves).filter_map(|node| self.report(node));
        let mut reasons = staying.flat_map(|report| &report.restarts).flat_map(|restart| &restart.reasons);
        let restarts_early = !late.is_empty() && reasons.any(|reason| reason.starts_with(BOOTSTRAP));
        if restarts_early {
            config.nodes.iter().filter(|node| !late.contains(node)).for_each(|node| self.remove(node));
            self.restarts(&[]);
        }
        if let Some(servers) = &mut servers {
            let (dead, running): (Vec<&Node>, Vec<&Node>) = members.removed.iter().partition(|node| self.is_down(node));
            for node in dead.into_iter().chain(members.added).chain(running) {
                restarted = self.change_server(servers, node);
            }
            if restarted.is_empty() {
                restarted = self.unify_servers(servers);
            }
            config.nodes.iter().for_each(|node| self.stop_member(node));
        } else {
            for node in late {
                self.remove_vote(node);
                self.remove(node);
            }
        }
        config.nodes.iter().for_each(|node| self.remove(node));
        if !restarts_early {
            self.restarts(&restarted);
        }
    }

    /// Shows each note once, however many nodes have it.
    fn node_notes(&mut self) {
        let reports = &self.known.reports;
        for note in reports.iter().flat_map(|report| &report.notes).collect::<BTreeSet<_>>() {
            let nodes: Vec<String> =
                reports.iter().filter(|it| it.notes.contains(note)).map(|it| it.node.clone()).collect();
            self.planned.notes.push(format!("{}: {note}", named(&nodes)));
        }
    }

    fn add(&mut self, stage: Stage, reason: impl Into<String>) {
        self.planned.stages.push((stage, reason.into()));
    }

    fn add_once(&mut self, stage: Stage, reason: &str) {
        if self.planned.stages.iter().all(|(other, _)| *other != stage) {
            self.add(stage, reason);
        }
    }

    /// `None` for a dead node.
    fn report(&self, node: &Node) -> Option<&'a NodeReport> {
        self.known.reports.iter().find(|report| report.node == node.name.as_str())
    }

    /// Whether its quorum member is down. Its supervisor may still answer, for example after the loss of a disk.
    fn is_down(&self, node: &Node) -> bool {
        match &self.known.quorum {
            Some(quorum) => !quorum.is_fresh_voter(node.controller),
            None => self.report(node).is_none_or(|report| !report.runs.contains(&Role::ZooKeeper)),
        }
    }

    /// The node of a quorum member, also if its role is gone. A node with only a broker may have the same id.
    fn member_with(&self, has_id: impl Fn(&Node) -> bool) -> Option<&'a Node> {
        let role = self.config.quorum();
        let runs = |node: &Node| self.report(node).is_some_and(|report| report.runs.contains(&role));
        self.config.nodes.iter().filter(|node| has_id(node)).max_by_key(|node| (node.roles.has(role), runs(node)))
    }

    /// Compares the `present` members with the nodes that stay and have the `role`.
    fn members(&mut self, role: Role, present: Vec<&'a Node>) -> Members<'a> {
        let is_wanted = |node: &Node| node.roles.has(role) && !node.leaves;
        let added = self.config.nodes.iter().filter(|node| is_wanted(node) && !present.contains(node)).collect();
        let mut removed: Vec<&Node> = present.iter().copied().filter(|node| !is_wanted(node)).collect();
        removed.sort_by_key(|node| !self.is_down(node));
        if !present.is_empty() && removed.len() == present.len() {
            let refusal = "no member of the quorum would stay, and running brokers know only these members: first add \
                           the new members and apply that, then remove the old ones";
            self.refusals.push(refusal.to_owned());
        }
        Members { present, added, removed }
    }

    /// The changes of a quorum of controllers. Adds the stage that makes it dynamic.
    fn voters(&mut self) -> Members<'a> {
        let Some(quorum) = &self.known.quorum else {
            self.refusals.push("no controller is active; check the quorum with kafka-node status --cluster".to_owned());
            return Members::default();
        };
        let mut present = Vec::new();
        for id in quorum.voters.iter().map(|voter| voter.id) {
            match self.member_with(|node| node.controller == id) {
                Some(node) if node.leaves && self.report(node).is_none() && quorum.is_fresh_voter(id) => {
                    let help = "start kafka-node there, or correct the ids in its [[node]]";
                    let name = &node.name;
                    self.refusals
                        .push(format!("the controller {id} runs, but kafka-node on {name} does not answer: {help}"));
                    present.push(node);
                }
                Some(node) => present.push(node),
                None if quorum.is_dynamic() => {}
                None => self.refusals.push(format!(
                    "the controller {id} has a vote in a static quorum, but no [[node]] has it: put its entry back; \
                     replace a dead machine by one with the same name and ids"
                )),
            }
        }
        // Each entry with the role is in `controller.quorum.voters`, also one that leaves.
        let lists_other =
            !quorum.is_dynamic() && self.config.nodes_with(Role::Controller).any(|it| !present.contains(&it));
        let members = self.members(Role::Controller, present);
        let wants_dynamic = self.config.is_dynamic(Role::Controller);
        let too_old = self.known.reports.iter().find(|report| Version::of(&report.kafka) < Version::new(&[4, 1]));
        let changes = lists_other || members.added.len() + members.removed.len() > 0;
        match too_old {
            _ if changes && !(wants_dynamic && quorum.is_dynamic()) => self.refusals.push(
                "the controllers of a static quorum cannot change: undo that change, set [controller] quorum = \
                 \"dynamic\" (Kafka 4.1 or later), and apply this first"
                    .to_owned(),
            ),
            _ if quorum.is_dynamic() || !wants_dynamic => {}
            Some(NodeReport { node, kafka, .. }) => self.refusals.push(format!(
                "a static quorum can become dynamic with Kafka 4.1 or later, but {node} runs {kafka}: upgrade first"
            )),
            None => {
                self.add(Stage::DynamicQuorum, "[controller] quorum is \"dynamic\"; THERE IS NO WAY BACK");
                self.planned.irreversible.push(irreversible::DYNAMIC_QUORUM.to_owned());
            }
        }
        let is_before_4_4 = self.known.reports.iter().any(|it| Version::of(&it.kafka) < Version::new(&[4, 4]));
        if is_before_4_4 && !members.removed.is_empty() {
            let note = "before Kafka 4.4 a removed controller stays registered, and can keep a later upgrade from \
                        raising metadata.version; to replace a machine, keep its name and id instead";
            self.planned.notes.push(note.to_owned());
        }
        members
    }

    /// A dead voter of a dynamic quorum without an entry prevents only the stages that need the quorum's consent.
    fn unlisted_voters(&mut self) {
        let Some(quorum) = &self.known.quorum else { return };
        let is_harmless = |stage: &Stage| matches!(stage, Stage::Reload { .. } | Stage::Move { .. });
        let is_ignored = self.planned.stages.iter().all(|(stage, _)| is_harmless(stage));
        for id in quorum.voters.iter().map(|voter| voter.id) {
            if self.member_with(|node| node.controller == id).is_none() {
                let is_note = is_ignored && !quorum.is_fresh_voter(id);
                let list = if is_note { &mut self.planned.notes } else { &mut self.refusals };
                list.push(unknown_entry(&format!("the controller {id} has a vote")));
            }
        }
    }

    /// The changes of ZooKeeper's ensemble. New servers already run with the list of the files, so the present members
    /// are the shortest list that most of its own servers have.
    fn servers(&mut self) -> Members<'a> {
        if self.config.ensemble.is_external {
            return Members::default();
        }
        let lists = || self.known.reports.iter().map(|report| report.servers.iter().collect::<BTreeSet<_>>());
        let backed =
            lists().filter(|list| !list.is_empty() && lists().filter(|it| it == list).count() * 2 > list.len());
        let Some(list) =
            backed.min_by_key(BTreeSet::len).or_else(|| lists().filter(|it| !it.is_empty()).min_by_key(BTreeSet::len))
        else {
            self.refusals.push("no ZooKeeper server runs; check the nodes with kafka-node status --cluster".to_owned());
            return Members::default();
        };
        let mut present = Vec::new();
        for id in list {
            match self.member_with(|node| node.id == i32::from(*id)) {
                Some(node) => present.push(node),
                None => self.refusals.push(unknown_entry(&format!("the ZooKeeper server {id} is a member"))),
            }
        }
        let members = self.members(Role::ZooKeeper, present);
        let is_kept = |node: &&Node| node.roles.zookeeper && !(node.leaves && self.is_down(node));
        let kept: Vec<&Node> = members.present.iter().copied().filter(is_kept).collect();
        if self.refusals.is_empty() {
            let removes = !members.removed.is_empty();
            self.refusals = server_changes::refusals(self.config, self.known, &kept, &members.added, removes);
        }
        members
    }

    fn remove_vote(&mut self, node: &Node) {
        let reason = if node.leaves { self.leaving(node) } else { "the node no longer has this role" };
        self.add(Stage::RemoveVoter { node: node.name.to_string(), id: node.controller }, reason);
    }

    fn leaving(&self, node: &Node) -> &'static str {
        if self.report(node).is_some() {
            "the node leaves"
        } else {
            "the node leaves, and is down; if it returns, disable kafka-node on it"
        }
    }

    /// Adds the server of `node` to `servers`, or removes it. Returns the nodes whose servers restart for that.
    fn change_server(&mut self, servers: &mut Vec<&'a Node>, node: &'a Node) -> Vec<String> {
        let is_new = !servers.contains(&node);
        if is_new {
            servers.push(node)
        } else {
            servers.retain(|server| *server != node)
        }
        let reason = format!("ZooKeeper {} the server of {}", if is_new { "gains" } else { "loses" }, node.name);
        let restarted = self.restart_servers(servers, Some(node), &reason);
        self.stop_member(node);
        self.remove(node);
        restarted
    }

    /// Changes the address or the vote of a server, or completes a change of the servers that was aborted. Returns the
    /// nodes whose servers restart for that.
    fn unify_servers(&mut self, servers: &[&'a Node]) -> Vec<String> {
        let ids = |report: &NodeReport| report.servers.iter().map(|id| i32::from(*id)).collect::<BTreeSet<_>>();
        let wanted: BTreeSet<i32> = servers.iter().map(|node| node.id).collect();
        if let Some(node) = servers.iter().find(|node| !former_lines(self.config, self.known, node).is_empty()) {
            let reason = format!("the ZooKeeper server of {} gets another address or vote", node.name);
            return self.restart_servers(servers, None, &reason);
        }
        match servers.iter().filter_map(|node| self.report(node)).any(|it| !it.servers.is_empty() && ids(it) != wanted)
        {
            true => self.restart_servers(servers, None, "ZooKeeper's servers have different members"),
            false => Vec::new(),
        }
    }

    fn restart_servers(&mut self, servers: &[&'a Node], changed: Option<&'a Node>, reason: &str) -> Vec<String> {
        let is_gone = |name: &String| {
            self.planned.stages.iter().any(|(stage, _)| matches!(stage, Stage::Remove { node, .. } if node == name))
        };
        let nodes = self.known.reports.iter().map(|report| report.node.clone()).filter(|it| !is_gone(it)).collect();
        self.add(Stage::Reload { nodes, servers: Some(names(servers)) }, reason);
        let removed = changed.filter(|node| !servers.contains(node));
        let is_lost = |node: &Node| (node.leaves || !node.roles.zookeeper) && self.is_down(node);
        let running = servers.iter().chain(&removed).filter(|node| !is_lost(node));
        let running: Vec<&NodeReport> = running.filter_map(|node| self.report(node)).collect();
        let nodes: Vec<String> = running.iter().map(|report| report.node.clone()).collect();
        let is_observer = |node: &Node| node.roles.zookeeper && !node.votes;
        let fewest = servers.iter().filter(|node| Some(**node) != changed && !is_observer(node)).count();
        // While a dead server has a vote, the safety check allows no rolling restart. A server whose role is gone would
        // not return from its restart, but the old leader needs its vote until the end.
        let can_roll = changed.is_some()
            && !servers.iter().any(|node| is_lost(node))
            && removed.is_none_or(|node| node.roles.zookeeper)
            && !running.iter().any(|report| restarts_together(&report.zookeeper, fewest));
        if can_roll {
            let jvms = nodes.iter().map(|node| (node.clone(), vec![Role::ZooKeeper])).collect();
            let first = changed.map(|node| node.name.to_string());
            self.add(
                Stage::Restart { jvms, first, drains: Vec::new() },
                "a server reads the members at its start; the brokers keep running",
            );
        } else {
            // A server whose role is gone stops at that moment instead.
            let reason = "a rolling restart cannot make this change here; the brokers keep running";
            self.add(Stage::RestartServers { nodes: nodes.clone() }, reason);
        }
        nodes
    }

    /// Stops the quorum member of a node that stays, if its role is gone.
    fn stop_member(&mut self, node: &Node) {
        let role = self.config.quorum();
        if !node.leaves && !node.roles.has(role) && self.report(node).is_some_and(|it| it.runs.contains(&role)) {
            self.add_once(Stage::StopMember { node: node.name.to_string(), role }, "the node no longer has this role");
        }
    }

    fn remove(&mut self, node: &Node) {
        if self.is_leaving(node) {
            let (broker, controller) =
                (node.roles.kafka.then_some(node.broker), node.roles.controller.then_some(node.controller));
            self.add_once(Stage::Remove { node: node.name.to_string(), broker, controller }, self.leaving(node));
        }
    }

    /// Whether `node` leaves, and has not been removed yet.
    fn is_leaving(&self, node: &Node) -> bool {
        node.leaves && (self.report(node).is_some() || !self.known.doc.left.contains(&node.name.to_string()))
    }

    /// Whether a supervisor has loaded a configuration without `node`.
    fn is_unknown(&self, node: &Node) -> bool {
        self.known.reports.iter().any(|it| it.new_nodes.contains(&node.name.to_string()))
    }

    /// What the moves have to reach. `is_empty` tells whether a broker has no replica.
    fn goal(&mut self, request: &Request, is_empty: impl Fn(BrokerId) -> bool) -> Goal {
        let (doc, mut goal) = (&self.known.doc, Goal::default());
        let unfinished = doc.change.iter().flat_map(|change| change.flow.stages.iter().skip(change.flow.done));
        let unfilled: Vec<&BrokerId> =
            unfinished.flat_map(|stage| if let Stage::Move { goal } = stage { &goal.fill[..] } else { &[] }).collect();
        for node in &self.config.nodes {
            let (broker, report) = (node.broker, self.report(node));
            let is_emptied = is_empty(broker) && report.is_some_and(|it| it.had_replicas != Some(false));
            let is_new = self.is_unknown(node) || (is_empty(broker) && !is_emptied) || unfilled.contains(&&broker);
            if !node.roles.kafka || node.leaves {
                goal.drain.extend(node.roles.kafka.then_some(broker));
                continue;
            }
            if request.fill.contains(&broker) || (is_new && !request.leave_empty && !doc.left_empty.contains(&broker)) {
                goal.fill.push(broker);
            } else if is_new || doc.left_empty.contains(&broker) {
                self.planned.left_empty.push(broker);
            } else if is_emptied {
                let name = &node.name;
                self.emptied.push(broker);
                self.planned.notes.push(format!("{name} has no replica, and stays so; to fill it, add --fill {name}"));
            }
            goal.directories
                .extend(report.iter().flat_map(|it| &it.removed_directories).map(|it| (broker, it.clone())));
        }
        goal
    }

    fn moves(&mut self, request: &Request) {
        let layout = self.known.layout.as_ref();
        let partitions = || layout.iter().flat_map(|layout| &layout.partitions);
        let holders: BTreeSet<BrokerId> = partitions().flat_map(|partition| partition.replicas.clone()).collect();
        let goal = self.goal(request, |broker| layout.is_ok() && !holders.contains(&broker));
        let unlisted = strangers(self.config, holders.iter().copied());
        let is_confirmed = |node: &Node| {
            let is_reported = self.report(node).is_some_and(|report| report.ids.contains_key(&Role::Kafka));
            node.roles.kafka && (is_reported || holders.contains(&node.broker))
        };
        let doubtful = self.config.nodes.iter().find(|node| self.is_leaving(node) && !is_confirmed(node));
        for fact in unlisted.iter().map(|stranger| format!("the broker {stranger} has replicas")) {
            self.planned.notes.push(unknown_entry(&fact));
            self.refusals.extend(doubtful.map(|node| doubtful_id(node, &fact)));
        }
        // A node that has left stays in the goal, or the moves would wait for its broker.
        let drains = |node: &Node| self.is_leaving(node) || (node.leaves && holders.contains(&node.broker));
        let has_drain = self.config.nodes_with(Role::Kafka).any(drains);
        let batch = self.known.doc.change.as_ref().map_or(&[][..], |last| &last.moving.batch);
        // kafka-node 0.3.0 takes a broker that its loaded file lacks for down, until a new change reloads it.
        let is_overlooked =
            self.config.nodes_with(Role::Kafka).any(|node| holders.contains(&node.broker) && self.is_unknown(node));
        let layout = match layout {
            _ if !has_drain && goal.fill.is_empty() && goal.directories.is_empty() => return,
            // The layout still has their old and new replicas, and they may wait for a broker that now leaves.
            _ if !batch.is_empty() && !batch.iter().any(|it| is_lost(it, &goal)) && !is_overlooked => {
                return self.refusals.push(CANCELLING.to_owned());
            }
            Ok(layout) => layout,
            Err(error) => return self.refusals.push(format!("cannot plan the moves of replicas: {error}")),
        };
        let placement = self.place(layout, &goal);
        self.planned.notes.extend(placement::skipped(layout, &goal));
        if placement.moves.is_empty() {
            return;
        }
        let name = |broker: &BrokerId| {
            let node = self.config.nodes_with(Role::Kafka).find(|node| node.broker == *broker);
            node.map_or_else(|| broker.to_string(), |node| node.name.to_string())
        };
        let causes = (goal.fill.iter().map(|broker| format!("{} gets its share", name(broker))))
            .chain(
                goal.drain
                    .iter()
                    .filter(|broker| holders.contains(broker))
                    .map(|broker| format!("{} leaves", name(broker))),
            )
            .chain(goal.directories.iter().map(|(broker, path)| format!("{path} is removed from {}", name(broker))));
        let index = |(Move::Replicas { partition, .. } | Move::Directory { partition, .. }): &Move| *partition;
        let count = placement.moves.iter().map(index).collect::<BTreeSet<_>>().len();
        let causes = causes.collect::<Vec<_>>().join(", ");
        self.add(Stage::Move { goal }, format!("{causes}; partitions: {count}, to copy: {}", size(placement.bytes)));
    }

    /// Plans the moves, and refuses what they would wait for.
    fn place(&mut self, layout: &Layout, goal: &Goal) -> Placement {
        for node in self.config.nodes_with(Role::Kafka) {
            let (name, is_up) = (&node.name, layout.brokers.get(&node.broker).is_some_and(|broker| broker.is_up));
            self.refusals.extend(match node.leaves {
                true if is_up && self.report(node).is_none() => Some(format!(
                    "the broker of {name} runs, but its kafka-node does not answer: start kafka-node there"
                )),
                false if !is_up => Some(broker_down(name.as_str())),
                _ => None,
            });
        }
        let placement = placement::plan(layout, goal);
        self.refusals.extend(placement.unplaced.iter().cloned());
        // Kafka completes a move only when all its replicas are in sync, also those that stay.
        let kept = placement.moves.iter().flat_map(|it| if let Move::Replicas { to, .. } = it { &to[..] } else { &[] });
        for stranger in strangers(self.config, kept.copied()) {
            self.refusals.push(unknown_entry(&format!("the moves would wait for the broker {stranger}")));
        }
        if placement.moves.is_empty() && goal.job.is_none() {
            return placement;
        }
        // The mover takes up a copy that serves the goal. Kafka may have given it up, and then it never ends.
        let foreign = self.known.running.iter().find(|it| !it.empties_directory(goal) && !is_lost(it, goal));
        self.refusals.extend(foreign.map(|it| match it {
            Transfer::Replicas { of: (topic, index), .. } => {
                format!("partitions are being reassigned, such as {topic}-{index}: wait until that has ended")
            }
            Transfer::Directory { of: (topic, index), broker, from, to } => format!(
                "partitions are being reassigned: broker {broker} copies {topic}-{index} from {from} to {to}; wait until \
                 that has ended, or cancel it with kafka-reassign-partitions.sh by moving the replica to {from}"
            ),
        }));
        placement
    }

    /// A job replaces the last change, so nothing may be left of that: `apply --yes` would repeat an aborted one.
    fn job(&mut self, job: &Job) -> Result<(), String> {
        let known = self.known;
        if let Some((stage, _)) = self.planned.stages.first() {
            return Err(format!(
                "the configuration is not applied yet ({stage}): run kafka-node apply, or undo the edit"
            ));
        } else if known.doc.change.as_ref().is_some_and(|last| last.moving.has_batch()) {
            return Err(CANCELLING.to_owned());
        }
        let layout = known.layout.as_ref().map_err(|error| format!("cannot plan the moves of replicas: {error}"))?;
        let Planned { notes, left_empty, .. } = &mut self.planned;
        notes.clear();
        // A broker that was left empty may have got replicas all the same, for example by hand.
        let is_empty = |broker: &BrokerId| layout.partitions.iter().all(|it| !it.replicas.contains(broker));
        let left_empty = Vec::from_iter(left_empty.iter().copied().filter(is_empty));
        let mut spared = [&left_empty[..], &self.emptied[..]].concat();
        let staying = self.config.nodes_with(Role::Kafka).filter(|node| !node.leaves).count();
        // The job uses the emptied brokers if the others are too few for its factor.
        if matches!(job, Job::Raise { factor, .. } if factor + spared.len() > staying) {
            spared = left_empty;
        }
        let goal = job::goal(job, self.config, layout, &spared, notes)?;
        // The brokers that run can be even while another one is down.
        let placement = self.place(layout, goal.as_ref().unwrap_or(&Goal::default()));
        if let Some(goal) = goal.filter(|_| self.refusals.is_empty()) {
            let reason = job::summary(&goal, layout, &placement);
            self.planned.stages.extend(reason.map(|reason| (Stage::Move { goal }, reason)));
        }
        Ok(())
    }

    /// Restarts the JVMs that differ, except the ZooKeeper servers of the nodes that have `restarted` them.
    fn restarts(&mut self, restarted: &[String]) {
        let (mut jvms, mut reasons) = (Vec::new(), Vec::new());
        for node in self.config.nodes.iter().filter(|node| !node.leaves) {
            let is_fresh = |role| role == Role::ZooKeeper && restarted.contains(&node.name.to_string());
            let restarts = self.report(node).into_iter().flat_map(|report| &report.restarts);
            let restarts: Vec<_> = restarts.filter(|it| node.roles.has(it.role) && !is_fresh(it.role)).collect();
            if restarts.is_empty() {
                continue;
            }
            let why = restarts.iter().map(|it| format!("{} {}: {}", node.name, it.role, it.reasons.join("; ")));
            let jvm = (node.name.to_string(), restarts.iter().map(|it| it.role).collect());
            let removed = self.report(node).into_iter().flat_map(|report| &report.removed_directories);
            let drains: Vec<_> = removed.map(|path| (node.broker, path.clone())).collect();
            if drains.is_empty() {
                reasons.extend(why);
                jvms.push(jvm);
            } else {
                // New partitions go to the emptied directory, so each restart follows a drain of its own.
                self.add(Stage::Restart { jvms: vec![jvm], first: None, drains }, why.collect::<Vec<_>>().join("\n"));
            }
        }
        if !jvms.is_empty() {
            self.add(Stage::Restart { jvms, first: None, drains: Vec::new() }, reasons.join("\n"));
        }
    }
}

/// No abort can end such a move while its broker is dead, so the new change has to drop it.
fn is_lost(transfer: &Transfer, goal: &Goal) -> bool {
    matches!(transfer, Transfer::Directory { broker, .. } if goal.drain.contains(broker))
}

fn names(nodes: &[&Node]) -> Vec<String> {
    nodes.iter().map(|node| node.name.to_string()).collect()
}
