//! The facts that a view has collected, each with its age: from a read of the whole cluster, or from what one supervisor
//! sees anyway.

use std::time::Duration;

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::safety::verdict::{ClusterSnapshot, MemberState};
use crate::config::{Config, Node};
use crate::model::{self, BrokerReadiness, Code, DiskUse, NodeFacts, Presence, PublishedReason, Role, Shortage};
use crate::supervisor::{NodeView, Waiting};

use super::READ_LASTS;
use super::partitions::PartitionCount;
use super::warning::{Level, Subject, Warning};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// Without those that have left.
    pub nodes: Vec<NodeObservation>,
    /// Of what Kafka and the quorum have said about the nodes.
    pub age: Duration,
    /// `None` if they could not be counted.
    pub partitions: Option<PartitionCount>,
    /// What else was found about the whole cluster, and what could not be read.
    pub warnings: Vec<Warning>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeObservation {
    pub name: String,
    /// It has a broker, and does not leave.
    pub serves_clients: bool,
    pub supervisor: Supervisor,
    /// `None` if it has no broker, or if that is unknown.
    pub registered: Option<bool>,
    /// `None` if it has no quorum member, or if that was not asked.
    pub member: Option<(Role, MemberState)>,
    pub machine_responds: Option<bool>,
    /// The node that looks has no quorum, and gets no response from this node's member.
    pub is_missed_in_quorum: bool,
    /// It has begun its step of a rolling restart.
    pub is_restarting: bool,
}

/// What is known from the kafka-node of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Supervisor {
    Says(Statement),
    /// The states of the nodes were read, and this one has none.
    Absent,
    /// They could not be read.
    #[default]
    Unread,
    /// This view does not read them.
    NotAsked,
    /// The node awaits its takeover.
    Plain,
}

/// What a supervisor says about its own node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statement {
    pub is_healthy: bool,
    pub is_stopping: bool,
    pub age: Duration,
    pub warnings: Vec<Warning>,
    pub shortages: Vec<Shortage>,
    /// Until its first disk is full.
    pub seconds_left: Option<u64>,
    /// While it has no quorum: the nodes whose members do not respond to it.
    pub silent_members: Vec<String>,
}

/// What a supervisor knows about the rest of the cluster from its usual probes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// Whether its own broker lists the broker of each node; empty if that broker does not serve.
    pub brokers: Vec<(String, bool)>,
    /// Whether the machines respond.
    pub machines: Vec<(String, bool)>,
    pub partitions: Option<PartitionCount>,
    /// The shared documents cannot be read. The quorum may be gone, and a broker's metadata then stands still.
    pub is_shared_unread: bool,
}

impl Observation {
    /// `presences` is `None` if they could not be read. If not `knows_brokers`, the registrations in `view` are a guess.
    pub fn of_cluster(
        config: &Config,
        view: &ClusterSnapshot,
        knows_brokers: bool,
        presences: Option<&[OnlineNode]>,
    ) -> Observation {
        let observe = |node: &Node| {
            let supervisor = match presences.map(|all| all.iter().find(|it| it.node == node.name)) {
                Some(Some(online)) => Supervisor::Says(Statement::of_online(online)),
                Some(None) => Supervisor::Absent,
                None => Supervisor::Unread,
            };
            let broker = view.brokers.iter().find(|it| it.node == node.name && knows_brokers);
            let member = view.members.iter().find(|it| it.node == node.name);
            NodeObservation {
                supervisor,
                registered: broker.map(|it| it.registered),
                member: member.map(|it| (config.quorum(), it.state)),
                ..NodeObservation::of(node)
            }
        };
        let unread = |error: &String| {
            Warning::new(
                Level::Unknown,
                Code::Unread,
                format!("cannot read a part of the cluster's state: {error}"),
                "",
            )
        };
        Observation {
            nodes: config.nodes.iter().filter(|node| !view.left.contains(&node.name)).map(observe).collect(),
            age: Duration::ZERO,
            partitions: PartitionCount::of(view),
            warnings: view.unread.iter().map(unread).collect(),
        }
    }

    /// What the node of `config` knows without a question to anyone.
    pub fn of_node(config: &Config, own: Statement, surroundings: &Surroundings) -> Observation {
        let name = &config.this_node().name;
        // Only its own broker tells a node about the other ones.
        let sees_brokers = config.this_node().roles.has(Role::Kafka);
        let observe = |node: &Node| {
            let node = NodeObservation::of(node);
            NodeObservation {
                supervisor: Supervisor::NotAsked,
                serves_clients: node.serves_clients && sees_brokers,
                ..node
            }
        };
        // Nothing here tells whether a node has left, or is only down.
        let nodes = config.nodes.iter().filter(|node| !node.leaves || node.name == *name).map(observe).collect();
        Observation::without_read(nodes, name.as_str(), own, surroundings)
    }

    /// The same for these `nodes`, of which the supervisor of `name` looks.
    pub fn without_read(
        nodes: Vec<NodeObservation>,
        name: &str,
        own: Statement,
        surroundings: &Surroundings,
    ) -> Observation {
        let mut seen = Observation { nodes, ..Observation::default() };
        seen.add_own(name, own, surroundings);
        if surroundings.is_shared_unread && seen.nodes.iter().any(|it| it.serves_clients && it.name != name) {
            let text = "this node cannot exchange its state with the others, so its view of them may be old";
            seen.warnings.push(Warning::new(Level::Unknown, Code::Unread, text, ""));
        }
        seen
    }

    /// Adds what the supervisor of the node `name` says now. That replaces older facts.
    pub fn add_own(&mut self, name: &str, own: Statement, surroundings: &Surroundings) {
        let find = |list: &[(String, bool)], node: &str| list.iter().find(|it| it.0 == node).map(|it| it.1);
        let mut is_outdated = self.age > READ_LASTS;
        let lacks_quorum = own.warnings.iter().any(|it| it.code == Code::Quorum);
        for node in &mut self.nodes {
            node.is_missed_in_quorum = own.silent_members.contains(&node.name);
            let listed = find(&surroundings.brokers, &node.name);
            // Without a quorum, a broker does not learn that another one has gone. And this node may be the one that
            // is cut off.
            if lacks_quorum && listed == Some(true) {
                continue;
            }
            node.machine_responds = find(&surroundings.machines, &node.name);
            if listed.is_some() && (node.registered.is_none() || !self.age.is_zero()) {
                is_outdated |= node.registered != listed;
                node.registered = listed;
            }
        }
        if let Some(node) = self.nodes.iter_mut().find(|node| node.name == name) {
            node.supervisor = Supervisor::Says(own);
        }
        // A read is exact, while a supervisor in a large cluster only confirms its count by a sample.
        self.partitions = if is_outdated {
            surroundings.partitions.clone().or(self.partitions.take())
        } else {
            self.partitions.take().or_else(|| surroundings.partitions.clone())
        };
    }
}

impl NodeObservation {
    fn of(node: &Node) -> NodeObservation {
        let serves_clients = node.roles.has(Role::Kafka) && !node.leaves;
        NodeObservation { name: node.name.to_string(), serves_clients, ..NodeObservation::default() }
    }

    /// Whether the view has no fact about it, and expects none. An assessment leaves it out.
    pub(super) fn is_out_of_sight(&self) -> bool {
        let is_missed = self.machine_responds == Some(false) || self.is_missed_in_quorum;
        self.supervisor == Supervisor::NotAsked && !self.serves_clients && !is_missed
    }

    pub(super) fn statement(&self) -> Option<&Statement> {
        match &self.supervisor {
            Supervisor::Says(statement) => Some(statement),
            Supervisor::Absent | Supervisor::Unread | Supervisor::NotAsked | Supervisor::Plain => None,
        }
    }
}

impl Statement {
    /// As its own supervisor sees the node.
    pub fn of_view(view: &NodeView, shortages: Vec<Shortage>) -> Statement {
        let is_in_sync = view.services.iter().all(|it| it.readiness.is_none_or(|it| it == BrokerReadiness::InSync));
        let has_fault = view.waiting_for.iter().any(|it| Code::from(it.reason.code()).is_fault());
        let is_healthy = view.ready && is_in_sync && !has_fault;
        let warning = |waiting: &Waiting| {
            let Waiting { role, reason } = waiting;
            let remedy = view.next_step(waiting);
            Warning::of_wait(role.as_str(), reason.code().into(), &reason.to_string(), &remedy, is_healthy)
        };
        Statement {
            is_healthy,
            is_stopping: view.state == model::NodeState::Stopping,
            warnings: view.waiting_for.iter().map(warning).collect(),
            shortages,
            silent_members: view.waiting_for.iter().flat_map(|it| it.reason.silent_members()).collect(),
            ..Statement::default()
        }
    }

    fn of_online(online: &OnlineNode) -> Statement {
        Statement::published(online.seen.healthy, &online.seen.status, &online.facts, online.age)
    }

    /// As the other nodes see it. `status` is that of its presence.
    pub fn published(is_healthy: bool, status: &str, facts: &NodeFacts, age: Duration) -> Statement {
        let is_stopping = status == Presence::STOPPING;
        let of_state = |code: Code, text: &str, remedy: &str| Warning {
            subject: Subject::State,
            ..Warning::new(Level::Critical, code, text, remedy)
        };
        let of_reason = |PublishedReason { service, code, text, remedy }: &PublishedReason| {
            Warning::of_wait(service, code.clone(), text, remedy, is_healthy)
        };
        let mut warnings = Vec::from_iter(facts.absence().map(|it| of_state(it.code, &it.text, &it.remedy)));
        warnings.extend(facts.reasons.iter().map(of_reason));
        let has_cause = warnings.iter().any(|it| it.subject == Subject::State);
        if !is_healthy && !is_stopping && !has_cause && !status.is_empty() {
            warnings.push(of_state(Code::NodeUnwell, status, "run kafka-node why on that node"));
        }
        warnings.extend(facts.gone_back().map(|text| Warning::new(Level::Critical, Code::FormerSettings, text, "")));
        for (code, line) in [&facts.loss, &facts.trouble, &facts.certificate].into_iter().flatten() {
            let (text, remedy) = line.split_once("; help: ").unwrap_or((line, ""));
            warnings.push(Warning::new(Level::Warning, code.clone(), text, remedy));
        }
        let seconds_left = Statement::seconds_left(&facts.disks);
        let shortages = facts.shortages.clone();
        Statement { is_healthy, is_stopping, age, warnings, shortages, seconds_left, silent_members: Vec::new() }
    }

    pub fn seconds_left(disks: &[DiskUse]) -> Option<u64> {
        disks.iter().filter_map(|disk| disk.seconds_left).min()
    }
}

impl Surroundings {
    pub fn of(config: &Config, view: &NodeView) -> Surroundings {
        let listed = |node: &Node| (node.name.to_string(), view.brokers.contains(&node.broker));
        let brokers = config.staying_brokers().map(listed);
        Surroundings {
            brokers: if view.brokers.is_empty() { Vec::new() } else { brokers.collect() },
            machines: view.machines.iter().map(|(node, responds)| (node.to_string(), *responds)).collect(),
            partitions: view.partitions.map(|counts| PartitionCount::counted(&counts, view.partitions_age)),
            is_shared_unread: view.is_shared_unread,
        }
    }
}
