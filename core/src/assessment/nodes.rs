//! The state of one node, from what its supervisor says and from what Kafka, the quorum and its machine show.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::presence::OVERDUE;
use crate::cluster::safety::verdict::MemberState;
use crate::model::{Code, Span};

use super::observation::{NodeObservation, Statement, Supervisor};
use super::warning::{Level, Subject, Warning};
use super::{READ_LASTS, shortages};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdict {
    pub name: String,
    pub level: Level,
    pub state: NodeState,
    /// Of what its supervisor has said.
    pub age_seconds: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    Healthy,
    /// Its JVMs serve. Its supervisor was not asked, or it has none yet.
    Serving,
    /// It is healthy, but something runs out.
    AtRisk,
    Slow,
    /// It is healthy, but the brake is on.
    ProducersSlowed,
    /// It is healthy, but has a known problem in its logs, its certificates or its settings.
    HasWarnings,
    NotHealthy,
    /// It is not healthy because of its step in a rolling restart.
    Restarting,
    Stopping,
    Stopped,
    /// Its JVMs serve, but its supervisor does not report.
    NoReport,
    NoResponse,
    #[default]
    Unknown,
}

impl NodeState {
    pub fn as_str(self) -> &'static str {
        match self {
            NodeState::Healthy => "healthy",
            NodeState::Serving => "serving",
            NodeState::AtRisk => "at risk",
            NodeState::Slow => "slow",
            NodeState::ProducersSlowed => "producers slowed",
            NodeState::HasWarnings => "has warnings",
            NodeState::NotHealthy => "not healthy",
            NodeState::Restarting => "restarting",
            NodeState::Stopping => "stopping",
            NodeState::Stopped => "stopped",
            NodeState::NoReport => "no report",
            NodeState::NoResponse => "no response",
            NodeState::Unknown => "unknown",
        }
    }

    /// Whether it is known that the node does not do its part.
    pub fn is_fault(self) -> bool {
        match self {
            NodeState::NotHealthy
            | NodeState::Restarting
            | NodeState::Stopping
            | NodeState::Stopped
            | NodeState::NoResponse => true,
            NodeState::Healthy
            | NodeState::Serving
            | NodeState::AtRisk
            | NodeState::Slow
            | NodeState::ProducersSlowed
            | NodeState::HasWarnings
            | NodeState::NoReport
            | NodeState::Unknown => false,
        }
    }
}

/// What it means if a quorum member responds, but does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// A member stops as planned, and a majority remains. They may have to elect a leader.
    MayElect,
    ShouldServe,
}

impl Quorum {
    pub(super) fn of(nodes: &[NodeObservation]) -> Quorum {
        let goes_down = |it: &NodeObservation| it.statement().is_some_and(|it| it.is_stopping && it.age <= OVERDUE);
        let members = nodes.iter().filter(|it| it.member.is_some());
        let remaining = members.clone().filter(|it| member_responds(it) && !goes_down(it));
        if members.clone().any(goes_down) && remaining.count() > members.count() / 2 {
            Quorum::MayElect
        } else {
            Quorum::ShouldServe
        }
    }
}

/// Adds the node's warnings to `all`, but not its shortages. `read_age` is that of the facts about its JVMs.
pub(super) fn judge(node: &NodeObservation, read_age: Duration, quorum: Quorum, all: &mut Vec<Warning>) -> NodeVerdict {
    let (mut state, mut warnings) = match &node.supervisor {
        Supervisor::Says(statement) if statement.is_stopping => stopping(node, statement),
        Supervisor::Says(statement) => reporting(node, statement, read_age),
        Supervisor::Absent => absent(node),
        Supervisor::Unread => by_jvms(node, NodeState::Unknown),
        Supervisor::NotAsked | Supervisor::Plain if node.serves_clients && node.registered.is_none() => {
            by_jvms(node, NodeState::Unknown)
        }
        Supervisor::NotAsked | Supervisor::Plain => by_jvms(node, NodeState::Serving),
    };
    if node.is_restarting && (state.is_fault() || state == NodeState::NoReport) {
        state = NodeState::Restarting;
        for warning in warnings.iter_mut().filter(|it| it.subject == Subject::State) {
            warning.level = warning.level.min(Level::Warning);
            // The node's own reasons say whether waiting helps.
            if warning.service.is_none() && !warning.remedy.is_empty() {
                warning.remedy.insert_str(0, "wait for its restart; if that lasts: ");
            }
        }
    } else if state == NodeState::NotHealthy && quorum == Quorum::MayElect && only_awaits_election(node, &warnings) {
        state = NodeState::HasWarnings;
        for warning in warnings.iter_mut().filter(|it| it.subject == Subject::State) {
            warning.level = Level::Warning;
            warning.remedy = "wait for the election after the planned stop; if it lasts, run kafka-node why".to_owned();
        }
    }
    let shortages = node.statement().into_iter().flat_map(|it| &it.shortages);
    let levels = warnings.iter().map(|it| it.level).chain(shortages.map(|it| Warning::of_shortage(it).level));
    let least = if state == NodeState::Unknown { Level::Unknown } else { Level::Good };
    let level = levels.filter(|level| *level != Level::Note).fold(least, Level::max);
    let age = node.statement().map_or(read_age, |it| it.age);
    all.extend(warnings.into_iter().map(|it| Warning { nodes: vec![node.name.clone()], ..it }));
    NodeVerdict { name: node.name.clone(), level, state, age_seconds: age.as_secs() }
}

fn only_awaits_election(node: &NodeObservation, warnings: &[Warning]) -> bool {
    let mut faults = warnings.iter().filter(|it| it.subject == Subject::State);
    let is_of_election = |it: &Warning| matches!(it.code, Code::Quorum | Code::MembersNotServing | Code::InSyncUnread);
    let is_silent = node.member.is_some() && !member_responds(node);
    node.registered != Some(false) && !is_silent && faults.all(is_of_election)
}

fn reporting(node: &NodeObservation, statement: &Statement, read_age: Duration) -> (NodeState, Vec<Warning>) {
    let mut warnings = Vec::from_iter(own_warnings(statement).map(|it| it.with_age(statement.age)));
    // A statement that is newer than the read has the last word about its own JVMs.
    let fault = if statement.age < read_age { None } else { fault_of_jvms(node) };
    if !statement.is_healthy {
        if warnings.iter().all(|it| it.subject != Subject::State) {
            warnings.push(
                fault.unwrap_or_else(|| of_state(Level::Critical, Code::NodeUnwell, "it is not in sync yet", "")),
            );
        }
        return (NodeState::NotHealthy, warnings);
    }
    if let Some(fault) = fault {
        warnings.push(fault);
        return (NodeState::NotHealthy, warnings);
    }
    let is_old = statement.age > OVERDUE || (read_age > READ_LASTS && statement.age >= read_age);
    if statement.age > OVERDUE && read_age <= READ_LASTS {
        let text = format!("kafka-node has last reported {} ago", Span(statement.age));
        warnings.push(Warning {
            age_seconds: statement.age.as_secs(),
            ..Warning::new(Level::Unknown, Code::Unread, text, "")
        });
    }
    let state = if is_old {
        NodeState::Unknown
    } else if statement.shortages.iter().any(|it| it.is_slowdown()) {
        NodeState::Slow
    } else if statement.shortages.iter().any(shortages::is_of_node) {
        NodeState::AtRisk
    } else if !statement.shortages.is_empty() {
        NodeState::ProducersSlowed
    } else if warnings.iter().any(|it| it.level > Level::Unknown) {
        NodeState::HasWarnings
    } else {
        NodeState::Healthy
    };
    (state, warnings)
}

/// In a topic, the last presence of a supervisor outlasts it by half a minute.
fn stopping(node: &NodeObservation, statement: &Statement) -> (NodeState, Vec<Warning>) {
    if statement.age > OVERDUE && any_jvm_responds(node) {
        return absent(node);
    }
    // The quorum member stops last. A statement without an age comes from a supervisor that runs.
    let has_member_exited = node.member.is_some() && !any_jvm_responds(node) && !statement.age.is_zero();
    if has_member_exited || statement.age > OVERDUE {
        let help = "to start it: systemctl start kafka-node; during a takeover: kafka-node takeover";
        return (
            NodeState::Stopped,
            vec![of_state(Level::Critical, Code::NodesAbsent, "kafka-node has stopped", help)],
        );
    }
    let mut warnings = Vec::from_iter(own_warnings(statement));
    if warnings.iter().all(|it| it.subject != Subject::State) {
        warnings.push(of_state(Level::Critical, Code::NodeUnwell, "kafka-node is stopping it", ""));
    }
    warnings.iter_mut().filter(|it| it.subject == Subject::State).for_each(|it| it.level = Level::Warning);
    (NodeState::Stopping, warnings)
}

/// Without what is about the whole cluster.
fn own_warnings(statement: &Statement) -> impl Iterator<Item = Warning> {
    statement.warnings.iter().filter(|it| it.code != Code::WorkStopped).cloned()
}

fn absent(node: &NodeObservation) -> (NodeState, Vec<Warning>) {
    let help = "run systemctl status kafka-node on that node; to start it: systemctl start kafka-node; during a takeover: kafka-node takeover";
    if any_jvm_responds(node) {
        let text =
            "kafka-node does not report, but its JVMs run: it is starting or has stopped, or the node runs plain Kafka";
        return match fault_of_jvms(node) {
            Some(fault) => (NodeState::NotHealthy, vec![fault]),
            None => (NodeState::NoReport, vec![of_state(Level::Unknown, Code::NodesAbsent, text, help)]),
        };
    }
    let warning = match node.machine_responds {
        Some(false) => machine_is_silent(),
        Some(true) => of_state(
            Level::Critical,
            Code::NodesAbsent,
            "kafka-node is down or unreachable; the machine responds",
            help,
        ),
        None => of_state(Level::Critical, Code::NodesAbsent, "kafka-node is down or unreachable", help),
    };
    (NodeState::NoResponse, vec![warning])
}

/// Without a word from its supervisor. It has the state `otherwise` if nothing is known against it.
fn by_jvms(node: &NodeObservation, otherwise: NodeState) -> (NodeState, Vec<Warning>) {
    if node.machine_responds == Some(false) && !any_jvm_responds(node) {
        return (NodeState::NoResponse, vec![machine_is_silent()]);
    }
    fault_of_jvms(node).map_or((otherwise, Vec::new()), |fault| (NodeState::NotHealthy, vec![fault]))
}

fn fault_of_jvms(node: &NodeObservation) -> Option<Warning> {
    let help = if node.supervisor == Supervisor::Plain { "" } else { "run kafka-node why on that node" };
    if node.registered == Some(false) {
        let is_dead = node.machine_responds == Some(false);
        let unregistered = of_state(Level::Critical, Code::BrokersMissing, "its broker is not registered", help);
        return Some(if is_dead { machine_is_silent() } else { unregistered });
    }
    if node.is_missed_in_quorum && node.member.is_none() {
        let text = "its quorum member does not respond to this node";
        let help = "check the network of both nodes, and run kafka-node why on that one";
        return Some(of_state(Level::Critical, Code::MembersNotServing, text, help));
    }
    let (role, state) = node.member?;
    let what = match state {
        MemberState::Serving { .. } => return None,
        MemberState::NotServing => "not ready",
        MemberState::Silent => "no response",
    };
    Some(of_state(Level::Critical, Code::MembersNotServing, &format!("{role}: {what}"), help))
}

fn any_jvm_responds(node: &NodeObservation) -> bool {
    node.registered == Some(true) || member_responds(node)
}

fn member_responds(node: &NodeObservation) -> bool {
    node.member.is_some_and(|(_, state)| state != MemberState::Silent)
}

fn machine_is_silent() -> Warning {
    of_state(Level::Critical, Code::NodesAbsent, "the machine does not respond", "check its power and its network")
}

fn of_state(level: Level, code: Code, text: &str, remedy: &str) -> Warning {
    Warning { subject: Subject::State, ..Warning::new(level, code, text, remedy) }
}
