//! Decides the stages of a change from what the nodes report, or refuses it.
//!
//! This file has the order of the stages, and the reason for each place in it. What a single stage contains is decided
//! below it: `nodes` and `entries` say whether anything can be planned, `quorum` which members change, `ensemble` how
//! ZooKeeper's servers restart for that, `replicas` what moves, `growth` which topics get more replicas, and
//! `restarts` which JVMs restart.
//!
//! # Invariants
//! - The quorum changes by one member at a time.
//! - A node stops only after its replicas have moved and its vote was removed.

pub mod disks;
mod ensemble;
mod entries;
mod growth;
mod job;
pub(super) mod nodes;
mod quorum;
mod replicas;
mod restarts;
mod server_changes;

use std::collections::BTreeSet;

use crate::cluster::documents::workflow::plan_pause;
use crate::config::{Config, Node};
use crate::membership::moves::{DEFAULT_THROTTLE, Transfer};
use crate::membership::placement::{Job, Layout};
use crate::model::controllers::QuorumSeen;
use crate::model::{BrokerId, Objection, ObjectionCode, Role, WorkCommand};
use crate::plan::diff::BOOTSTRAP;

use super::cluster_facts::ClusterFacts;
use super::document::ApplyDoc;
use super::report::NodeReport;
use super::stage::{Stage, named};
use super::{irreversible, securing, unchecked};

const ROLE_IS_GONE: &str = "the node no longer has this role";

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
    pub pause_after_first: bool,
    /// See `Survey::refuses_deletions`.
    pub refuses_deletions: bool,
}

impl Request {
    /// The throttle of a change that follows the one in `doc`. Unfinished moves keep what the operator gave them.
    pub fn throttle_after(&self, doc: &ApplyDoc) -> u64 {
        let unfinished = doc.change.as_ref().filter(|last| last.has_moves_left());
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
    /// The checks of the settings that have given no verdict, if the stages rely on them.
    pub unchecked: Vec<Objection>,
    /// For [`ApplyDoc::left_empty`].
    pub left_empty: Vec<BrokerId>,
    /// The index of the stage that waits for a person after its first node.
    pub pause_after_first: Option<usize>,
    /// How many brokers may restart together; `None` for one at a time.
    pub together: Option<usize>,
}

impl Planned {
    /// Whether it restarts JVMs, but none on `node`.
    pub fn passes_over(&self, node: &str) -> bool {
        let jvms = self.stages.iter().flat_map(|(stage, _)| match stage {
            Stage::Restart { jvms, .. } => jvms.as_slice(),
            _ => &[],
        });
        let nodes = Vec::from_iter(jvms.map(|(name, _)| name.as_str()));
        !nodes.is_empty() && !nodes.contains(&node)
    }

    /// Plans the pause after the first node. A restart that only changes ZooKeeper's members shows nothing of a broker's
    /// new settings, so it gets the pause only if there is no other one.
    pub fn add_pause(&mut self) {
        let has_other = self.stages.iter().any(|(stage, _)| matches!(stage, Stage::Restart { first: None, .. }));
        let restarted = |stage: &Stage| match stage {
            Stage::Restart { jvms, first, .. } if first.is_none() || !has_other => jvms.len(),
            _ => 0,
        };
        let restarts = Vec::from_iter(self.stages.iter().map(|(stage, _)| restarted(stage)));
        let pause = plan_pause(WorkCommand::Apply, &restarts);
        self.pause_after_first = pause.stage;
        self.notes.push(pause.note);
        if pause.stage.is_some() {
            self.notes.push("during the pause, a JVM that restarts on another node takes the new settings too".into());
        }
    }
}

/// The stages that lead to `config`, which is that of the files. The error has each reason for a refusal.
pub fn plan(config: &Config, request: &Request, known: &Known) -> Result<Planned, Vec<Objection>> {
    // What the operator must do on the nodes comes first. A plan for wrong files or ids would only add confusion.
    let objections = nodes::objections(config, known);
    if !objections.is_empty() {
        return Err(objections);
    }

    let planned = Planned::default();
    let mut planner = Planner { config, known, planned, objections, emptied: Vec::new() };
    planner.pass_on_notes();
    planner.planned.irreversible =
        irreversible::sentences(config, &known.reports, &known.seen, known.layout.as_ref().ok());
    if config.quorum() == Role::Controller {
        planner.stages_with_controllers(request);
    } else {
        planner.stages_with_zookeeper(request);
    }

    // Securing follows all other stages: its phases restart the nodes that stay, and every one of them must take part.
    planner.objections.extend(securing::stages::plan(config, known, &mut planner.planned).err());
    planner.objections.extend(securing::passwords::plan(config, known, &mut planner.planned).err());

    // Whether a voter without an entry matters depends on the stages, so they must be complete.
    if planner.objections.is_empty() {
        planner.check_unlisted_voters();
    }

    // A job changes no settings, and a node that leaves does not start with its new ones.
    if !planner.planned.stages.is_empty() {
        let staying = config.nodes.iter().filter(|node| !node.leaves).filter_map(|node| planner.report(node));
        planner.planned.unchecked = staying.flat_map(unchecked::of_node).collect();
    }

    // A job needs the proof that the files call for no stage.
    if planner.objections.is_empty()
        && let Some(job) = &request.job
    {
        planner.job(job).map_err(|objection| vec![objection])?;
    }

    if planner.objections.is_empty() { Ok(planner.planned) } else { Err(planner.objections) }
}

struct Planner<'a> {
    config: &'a Config,
    known: &'a Known,
    planned: Planned,
    objections: Vec<Objection>,
    /// The brokers that the operator has emptied.
    emptied: Vec<BrokerId>,
}

/// Why a controller loses its vote. That decides when. It loses it only if the files ask for that: a controller that is
/// merely down keeps its vote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// The controller does not follow the quorum. Its node leaves, or no longer has the role.
    Down,
    /// The controller runs, and its node stays, but without this role.
    RoleIsGone,
    /// The controller runs, and its node has `leaves = true`.
    Leaves,
}

impl Departure {
    fn is_before_the_reload(self) -> bool {
        match self {
            // A dead voter raises the majority that each change of the voters needs, and adds nothing to it. Without
            // it the quorum can lose as many running controllers as before, or more.
            Departure::Down => true,
            // A supervisor asks only the controllers of the files that it has loaded. If this one led the quorum after
            // the reload, no supervisor would find the leader, and none could remove the vote.
            Departure::RoleIsGone => true,
            // Its entry keeps the role, so the supervisors still find it after the reload. And its vote is useful:
            // the moves can take hours, and a quorum that shrank from three to two would survive no failure meanwhile.
            Departure::Leaves => false,
        }
    }
}

impl<'a> Planner<'a> {
    fn stages_with_controllers(&mut self, request: &Request) {
        let members = self.voters();
        let (early, late): (Vec<&Node>, Vec<&Node>) =
            members.removed.iter().partition(|node| self.departure(node).is_before_the_reload());

        // 1. The votes that must go before the reload (see `Departure`). `removed` has the dead ones first.
        self.check_voters_meanwhile(&members, &early);
        for node in &early {
            self.remove_vote(node);
        }

        // 2. The reload restarts no JVM, so it needs no safety check and works while a dead node is still listed.
        // Every later stage relies on it: it starts the JVMs of new roles, and tells the supervisors of new nodes.
        self.reload_those_that_differ(None);

        // 3. A controller whose role is gone stops. Its vote went in step 1, so the quorum does not miss it.
        self.stop_members_without_their_role();

        // 4. New controllers get their votes: after the reload that has started them, and before a leaving controller
        // loses its own. So a quorum whose running nodes are replaced grows first, and shrinks only afterwards.
        for node in &members.added {
            self.add(Stage::AddVoter { node: node.name.to_string(), id: node.controller }, "its role is new");
        }

        // 5. Replicas move to new brokers and off those that leave, while all nodes still run and vote.
        self.move_replicas(request);

        // 6. JVMs usually restart last (step 8). But a running JVM finds the quorum only through the controllers that it
        // was started with. If too few of those stay, it has to restart with the new list while they still run, so
        // before step 7. The nodes without a vote that leave go before that, for the reason in step 8.
        let restarts_early = !late.is_empty() && self.would_lose_its_controllers();
        if restarts_early {
            for node in self.config.nodes.iter().filter(|node| !late.contains(node)) {
                self.remove_if_leaving(node);
            }
            self.restart_those_that_differ(&[]);
        }

        // 7. A running controller of a leaving node loses its vote as late as possible: after the new controllers have
        // theirs, and after the moves. But it loses the vote before its node stops, or the quorum would count a dead
        // voter. The two stages follow each other, one node at a time, so that the quorum changes by one member.
        for node in late {
            self.remove_vote(node);
            self.remove_if_leaving(node);
        }

        // 8. The other nodes that leave are removed, and then the JVMs restart. Each restart needs the safety check,
        // which allows none while a node of the cluster is down, and a node that leaves may be dead.
        self.remove_leaving_nodes();
        if !restarts_early {
            self.restart_those_that_differ(&[]);
        }
    }

    fn stages_with_zookeeper(&mut self, request: &Request) {
        let members = self.servers();

        // 1. The reload restarts no JVM. With it each node stores the present servers as its members, so that a server
        // that restarts during the change does not take all changes of the files at once.
        if members.present.is_empty() {
            // The ensemble runs elsewhere.
            self.reload_those_that_differ(None);
        } else if members.added.is_empty() && members.removed.is_empty() {
            self.reload_those_that_differ(Some(&members.present));
        } else {
            self.reload_all(&members.present);
        }

        // 2. Replicas move before the ensemble changes. A server that leaves stops with its node, and a broker on that
        // node must be empty by then.
        self.move_replicas(request);

        // 3. The ensemble changes by one server at a time. Dead servers go first, because they raise the majority and
        // add nothing to it. New ones follow, and running ones leave last, so that no running server goes
        // before its successor has come.
        let mut restarted = Vec::new();
        if !members.present.is_empty() {
            let (dead, running): (Vec<&Node>, Vec<&Node>) = members.removed.iter().partition(|node| self.is_down(node));
            let mut servers = members.present.clone();
            for node in [dead, members.added, running].concat() {
                restarted = self.change_server(&mut servers, node);
            }
            // The restarts for such a change give all servers the same members. Without one, they may still differ.
            if restarted.is_empty() {
                restarted = self.unify_servers(&servers);
            }
            self.stop_members_without_their_role();
        }

        // 4. The other nodes that leave are removed, and then the JVMs restart: the safety check allows no restart while
        // a node is down. The servers that have just restarted have their new settings already.
        self.remove_leaving_nodes();
        self.restart_those_that_differ(&restarted);
    }

    fn departure(&self, node: &Node) -> Departure {
        match (self.is_down(node), node.leaves) {
            (true, _) => Departure::Down,
            (false, false) => Departure::RoleIsGone,
            (false, true) => Departure::Leaves,
        }
    }

    /// The `early` votes go before any is added, so the quorum is at its smallest in between. That is refused if it
    /// would leave one voter although another one runs: the operator can make it two changes.
    fn check_voters_meanwhile(&mut self, members: &quorum::Members<'a>, early: &[&Node]) {
        let remaining = members.present.iter().filter(|node| !early.contains(node)).count();
        let gives_up_a_running_one = early.iter().any(|node| !self.is_down(node));
        if remaining < 2 && gives_up_a_running_one && !members.added.is_empty() {
            let text = "the quorum would have one voter for a time: first add the new controllers and apply that";
            self.objections.push(ObjectionCode::QuorumTooSmall.because(text));
        }
    }

    /// Whether a JVM that stays knows too few of the controllers that stay. Only then does its node report that list
    /// as a reason to restart (`Difference::can_wait`).
    fn would_lose_its_controllers(&self) -> bool {
        let staying = self.config.nodes.iter().filter(|node| !node.leaves).filter_map(|node| self.report(node));
        staying.flat_map(|report| &report.restarts).any(|restart| restart.changes(BOOTSTRAP))
    }

    /// `servers` are the present members of ZooKeeper's ensemble, if kafka-node runs one.
    fn reload_those_that_differ(&mut self, servers: Option<&[&Node]>) {
        let differing = self.known.reports.iter().filter(|report| report.needs_reload);
        self.reload(differing.map(|report| report.node.clone()).collect(), servers);
    }

    fn reload_all(&mut self, servers: &[&Node]) {
        self.reload(self.known.reports.iter().map(|report| report.node.clone()).collect(), Some(servers));
    }

    fn reload(&mut self, nodes: Vec<String>, servers: Option<&[&Node]>) {
        if !nodes.is_empty() {
            let stage = Stage::Reload { nodes, servers: servers.map(names), adjusts: None };
            self.add(stage, "the configuration has changed; the JVMs keep running");
        }
    }

    fn remove_vote(&mut self, node: &Node) {
        let reason = if node.leaves { self.why_it_leaves(node) } else { ROLE_IS_GONE };
        self.add(Stage::RemoveVoter { node: node.name.to_string(), id: node.controller }, reason);
    }

    fn stop_members_without_their_role(&mut self) {
        for node in &self.config.nodes {
            self.stop_member_without_its_role(node);
        }
    }

    /// Stops the quorum member of a node that stays, if its role is gone.
    fn stop_member_without_its_role(&mut self, node: &Node) {
        let role = self.config.quorum();
        let runs = self.report(node).is_some_and(|report| report.runs.contains(&role));
        if runs && !node.leaves && !node.roles.has(role) {
            self.add_once(Stage::StopMember { node: node.name.to_string(), role }, ROLE_IS_GONE);
        }
    }

    /// Removes those that no earlier stage has removed.
    fn remove_leaving_nodes(&mut self) {
        for node in &self.config.nodes {
            self.remove_if_leaving(node);
        }
    }

    fn remove_if_leaving(&mut self, node: &Node) {
        if self.is_leaving(node) {
            let broker = node.roles.kafka.then_some(node.broker);
            let controller = node.roles.controller.then_some(node.controller);
            self.add_once(Stage::Remove { node: node.name.to_string(), broker, controller }, self.why_it_leaves(node));
        }
    }

    fn why_it_leaves(&self, node: &Node) -> &'static str {
        match self.report(node) {
            Some(_) => "the node leaves",
            None => "the node leaves, and is down; if it returns, disable kafka-node on it",
        }
    }

    /// Shows each note of the nodes once, however many of them have it.
    fn pass_on_notes(&mut self) {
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

    /// Whether `node` leaves, and has not been removed yet.
    fn is_leaving(&self, node: &Node) -> bool {
        node.leaves && (self.report(node).is_some() || !self.known.doc.left.contains(&node.name.to_string()))
    }
}

fn names(nodes: &[&Node]) -> Vec<String> {
    nodes.iter().map(|node| node.name.to_string()).collect()
}
