//! The results of the safety check (the "gate"), which runs before a node stops: each reason against the stop
//! (`Denial`), and each warning that does not block it (`SafetyRemark`), as a variant with one sentence.
//! `cluster::safety::verdict` creates them.
//!
//! `can-reboot`, `reboot`, `roll`, the status line, wall messages and the journal all show the same sentence.
//! `docs/reference/codes.md` tells for each code what an operator can do.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Code, NodeName, Span};

/// How many elements of a list a sentence names.
pub const MOST_NAMED: usize = 10;

/// A list of which only the first elements have names; all are counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The first [`MOST_NAMED`] elements.
    pub named: Vec<String>,
    pub count: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Denial {
    /// If the state of the cluster is not completely known, the gate denies the stop.
    #[error("cannot read the complete state of the cluster: {what}")]
    ViewUnread { what: String },
    /// Nodes from the configuration, without this node.
    #[error("brokers that are not registered: {}", List(.nodes, ", "))]
    BrokersMissing { nodes: Vec<NodeName> },
    #[error("the quorum would be lost: {}, {needed} needed{}", members_ready(*.serving), no_response(.silent))]
    NoMajority { serving: usize, needed: usize, silent: Vec<NodeName> },
    /// The quorum members (ZooKeeper servers or controllers) are starting, or have lost the quorum.
    #[error("these quorum members are running but not ready: {}", List(.nodes, ", "))]
    MembersNotServing { nodes: Vec<NodeName> },
    /// The quorum members follow another epoch than the leader's, or are far behind the leader.
    #[error("these quorum members are behind the leader: {}", List(.nodes, ", "))]
    MembersLagging { nodes: Vec<NodeName> },
    #[error("{} without a leader: {partitions}", .partitions.total())]
    Offline { partitions: Counted },
    #[error("{} under-replicated on other nodes: {partitions}", .partitions.total())]
    UnderReplicated { partitions: Counted },
    /// These partitions would have too few in-sync replicas without this node. Each is listed with the number of
    /// in-sync replicas and the number it needs.
    #[error("{} would have too few in-sync replicas without this node: {partitions}", .partitions.total())]
    UnderMinIsr { partitions: Counted },
    #[error("{} being reassigned: {partitions}", .partitions.total())]
    Reassigning { partitions: Counted },
    /// The topic was created with too few replicas to lose one.
    #[error("{} cannot lose a replica (replication factor too low), so [reboot] strict does not allow a stop: {partitions}", .partitions.total())]
    NoSpareReplica { partitions: Counted },
    #[error("a quorum of {members} cannot lose a member, so [reboot] strict does not allow a stop")]
    NoSpareMember { members: usize },
    /// The supervisors of these nodes do not respond: they neither wait for the lock nor report the state of their
    /// node.
    #[error("kafka-node is down or unreachable on {}", List(.nodes, ", "))]
    NodesAbsent { nodes: Vec<NodeName> },
    /// `status` is the status that the node publishes.
    #[error("{node} is not healthy: {status}")]
    NodeUnwell { node: NodeName, status: String },
    #[error("the cluster has been healthy for only {}, but [reboot] settle requires {}", Span(*.healthy_for), Span(*.settle))]
    Settling { healthy_for: Duration, settle: Duration },
    #[error("another node has the maintenance lock: {holder}")]
    LockTaken { holder: String },
    /// The cluster has changed since the batch was planned. `node` is the member that this node waits for.
    #[error("this node's batch restarts one node at a time, because {reason}; waiting for {node}")]
    BatchSplit { reason: String, node: NodeName },
    /// This node is already stopping or rebooting, or it is its turn in a rolling restart. Only one of these can happen
    /// at a time.
    #[error("this node is already stopping or rebooting")]
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SafetyRemark {
    #[error("{} will be read-only, offline or down to one copy while this node is down (too few replicas): {partitions}", .partitions.total())]
    NoSpareReplica { partitions: Counted },
    #[error("there will be no quorum while this node is down: a quorum of {members} cannot lose a member")]
    NoSpareMember { members: usize },
    #[error("the configuration on this node differs from that on {}; copy the same file to every node, then reload kafka-node", List(.nodes, ", "))]
    ConfigurationsDiffer { nodes: Vec<NodeName> },
    #[error("{text}")]
    DocumentDamaged { text: String },
    /// The node does not wait for other nodes.
    #[error("the whole cluster is being stopped: {text}")]
    ClusterStop { text: String },
    #[error("this node has no running broker and is not part of a quorum")]
    ServesNothing,
    /// This node, and the others without a supervisor.
    #[error("kafka-node does not run {nodes} yet, and has only read the cluster")]
    NotTakenOver { nodes: Counted },
}

/// A denial or remark in the form in which it is sent to another process or node: its stable code and its sentence.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{code}: {text}")]
pub struct SafetyMessage {
    pub code: Code,
    pub text: String,
}

/// Prints a list with a separator. There is no "and" before the last element, so that users can search for the list.
pub(super) struct List<'a, T>(pub(super) &'a [T], pub(super) &'static str);

impl<T: fmt::Display> fmt::Display for List<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, thing)| write!(f, "{}{thing}", if at == 0 { "" } else { self.1 }))
    }
}

impl Counted {
    /// Counts one more element, and stores its name if there is room.
    pub fn add(&mut self, thing: impl fmt::Display) {
        if self.named.len() < MOST_NAMED {
            self.named.push(thing.to_string());
        }
        self.count += 1;
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn total(&self) -> String {
        if self.count == 1 { "1 partition".to_owned() } else { format!("{} partitions", self.count) }
    }
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", List(&self.named, ", "))?;
        match self.count.saturating_sub(self.named.len()) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

impl Denial {
    /// The stable code in JSON. `docs/reference/codes.md` has a line for each code.
    pub fn code(&self) -> &'static str {
        match self {
            Denial::ViewUnread { .. } => "view-unread",
            Denial::BrokersMissing { .. } => "brokers-missing",
            Denial::NoMajority { .. } => "no-majority",
            Denial::MembersNotServing { .. } => "members-not-serving",
            Denial::MembersLagging { .. } => "members-lagging",
            Denial::Offline { .. } => "offline",
            Denial::UnderReplicated { .. } => "under-replicated",
            Denial::UnderMinIsr { .. } => "under-min-isr",
            Denial::Reassigning { .. } => "reassigning",
            Denial::NoSpareReplica { .. } => "no-spare-replica",
            Denial::NoSpareMember { .. } => "no-spare-member",
            Denial::NodesAbsent { .. } => "nodes-absent",
            Denial::NodeUnwell { .. } => "node-unwell",
            Denial::Settling { .. } => "settling",
            Denial::LockTaken { .. } => "lock-taken",
            Denial::BatchSplit { .. } => "batch-split",
            Denial::Leaving => "leaving",
        }
    }

    pub fn message(&self) -> SafetyMessage {
        SafetyMessage { code: self.code().into(), text: self.to_string() }
    }
}

impl SafetyRemark {
    pub fn code(&self) -> &'static str {
        match self {
            SafetyRemark::NoSpareReplica { .. } => "no-spare-replica",
            SafetyRemark::NoSpareMember { .. } => "no-spare-member",
            SafetyRemark::ConfigurationsDiffer { .. } => "configurations-differ",
            SafetyRemark::DocumentDamaged { .. } => "document-damaged",
            SafetyRemark::ClusterStop { .. } => "power-down",
            SafetyRemark::ServesNothing => "serves-nothing",
            SafetyRemark::NotTakenOver { .. } => "not-taken-over",
        }
    }

    pub fn message(&self) -> SafetyMessage {
        SafetyMessage { code: self.code().into(), text: self.to_string() }
    }
}

fn members_ready(count: usize) -> String {
    if count == 1 { "1 other member is ready".to_owned() } else { format!("{count} other members are ready") }
}

fn no_response(silent: &[NodeName]) -> String {
    if silent.is_empty() { String::new() } else { format!("; no response from {}", List(silent, ", ")) }
}
