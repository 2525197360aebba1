//! Judges the cluster from a node that awaits its takeover: by what brokers and quorum members say, because the nodes
//! have no supervisors.

use serde::Serialize;

use crate::cluster::safety::plain::{Supervision, remark};
use crate::cluster::safety::verdict::MemberState;
use crate::config::Node;
use crate::model::{Denial, Role, SafetyMessage, SafetyRemark};

use super::{ClusterStatus, state};

/// The codes that a supervisor gives to the same faults.
const UNREGISTERED: &str = "broker-unregistered";
const OUTSIDE_QUORUM: &str = "quorum";

/// Why a service of a node does not serve.
#[derive(Serialize)]
pub(crate) struct Fault {
    pub service: Role,
    pub code: &'static str,
    pub text: String,
}

impl ClusterStatus<'_> {
    pub(crate) fn is_plain(&self) -> bool {
        self.supervision == Supervision::Plain
    }

    /// Whether there is nothing of kafka-node to show: no node runs it, and none has the maintenance lock.
    pub(crate) fn is_wholly_plain(&self) -> bool {
        self.is_plain() && self.last_known.is_empty() && !self.lock.as_ref().is_ok_and(|lock| !lock.holders.is_empty())
    }

    /// `None` unless this node awaits its takeover.
    pub(crate) fn not_taken_over(&self) -> Option<SafetyRemark> {
        self.is_plain().then(|| remark(self.config, |name| self.last_known.iter().any(|online| online.node == *name)))
    }

    /// Whether the services of `node` are known to serve.
    pub(crate) fn serves(&self, node: &Node) -> bool {
        self.faults(node).is_empty() && (!node.roles.has(Role::Kafka) || self.registered(node).is_some())
    }

    pub(crate) fn faults(&self, node: &Node) -> Vec<Fault> {
        let mut faults = Vec::from_iter(self.fault_of_member(node));
        if self.registered(node) == Some(false) {
            let text = format!("the broker on {} is not registered", node.name);
            faults.push(Fault { service: Role::Kafka, code: UNREGISTERED, text });
        }
        faults
    }

    /// What is wrong with the other nodes and with the partitions.
    pub(crate) fn faults_elsewhere(&self) -> Vec<SafetyMessage> {
        let others = self.config.nodes.iter().filter(|node| node.name != self.config.this_node().name);
        let faults = others.flat_map(|node| self.faults(node));
        let of_nodes = faults.map(|Fault { code, text, .. }| SafetyMessage { code: code.into(), text });
        let denials = self.verdict().denials;
        let further = denials.iter().filter(|denial| !matches!(denial, Denial::BrokersMissing { .. }));
        of_nodes.chain(further.map(Denial::message)).collect()
    }

    fn fault_of_member(&self, node: &Node) -> Option<Fault> {
        let member = self.member(node).filter(|member| !matches!(member, MemberState::Serving { .. }))?;
        let service = self.config.quorum();
        let text = format!("{} on {}: {}", service.name(), node.name, state(member));
        Some(Fault { service, code: OUTSIDE_QUORUM, text })
    }
}
