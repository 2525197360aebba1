//! What a node finds out about the machine of another node, and about the supervisor on it. `supervisor::machines`
//! draws the conclusions.

use std::time::Duration;

use thiserror::Error;

use super::denial::List;
use super::{NodeName, SafetyMessage, Span};

/// The result of one attempt to connect to another machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineAnswer {
    /// Its kernel accepted or refused the connection.
    Responds,
    /// Nothing came back in time.
    Silent,
    /// The attempt says nothing about the machine: its name does not resolve, there is no route, a firewall rejects
    /// the connection, or this process has no free file descriptor.
    Unknown,
}

/// The result of challenging the supervisor of another node through ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeOutcome {
    /// The challenge with this number is waiting for its answer. After an answer, the next one has another number.
    Open(i64),
    /// The node has a presence, but its supervisor takes no challenges yet, because it has only just started.
    Unsupported,
    /// The node has no presence: its supervisor has closed its session, or the session has expired.
    Absent,
    /// ZooKeeper did not confirm the challenge.
    Undelivered,
}

/// Why kafka-node does not close the session of a broker whose machine does not respond.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NotFencedReason {
    #[error("kafka-node on it still answers through ZooKeeper; check the network between the nodes")]
    SupervisorAnswers,
    #[error("kafka-node on it cannot be asked whether it is alive")]
    SupervisorUnsupported,
    #[error("the broker still reaches the active controller; check the network between the nodes")]
    BrokerFetches,
    #[error("other brokers cannot take over safely: {}", List(.0, "; "))]
    NoFailover(Vec<SafetyMessage>),
    #[error("it has published no epoch of its broker, because that has only just started or its watchdog is off")]
    EpochUnknown,
    #[error("{0} does not respond either, so the network may have failed")]
    Several(NodeName),
    #[error("it has already failed {times} times in {}", Span(*.period))]
    Budget { times: u32, period: Duration },
}
