//! A plain node: one with the data of a Kafka that was set up in another way, and that kafka-node has never run. Commands
//! only read its cluster, and do not miss the supervisors there.

use crate::config::Config;
use crate::model::{Counted, Denial, NodeName, SafetyRemark};

use super::verdict::{self, ClusterSnapshot, SafetyPolicy, Verdict};

/// What runs the services of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervision {
    /// kafka-node runs them or has run them, or the node is new.
    KafkaNode,
    /// Other units or scripts; the node awaits its takeover.
    Plain,
}

/// Whether a file exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    Found,
    Missing,
    /// This user may not look, or the disk does not respond.
    Hidden,
}

/// What a command finds on the machine.
#[derive(Clone, Copy, Debug)]
pub struct Traces {
    /// A supervisor listens, or has left its files.
    pub supervisor: Trace,
    /// A service has used one of the node's data directories.
    pub data: Trace,
    /// A Kafka or ZooKeeper runs here that kafka-node has not started. It may be of another cluster.
    pub has_foreign_jvm: bool,
}

impl Supervision {
    pub fn of(traces: Traces) -> Supervision {
        match (traces.supervisor, traces.data) {
            (Trace::Found, _) | (_, Trace::Missing) => Supervision::KafkaNode,
            // Also while its services are stopped.
            (Trace::Missing, Trace::Found | Trace::Hidden) => Supervision::Plain,
            (Trace::Hidden, Trace::Found | Trace::Hidden) if traces.has_foreign_jvm => Supervision::Plain,
            (Trace::Hidden, Trace::Found | Trace::Hidden) => Supervision::KafkaNode,
        }
    }
}

/// The safety check, in which a node needs no supervisor. The supervisors that do run count as always.
pub fn judge(view: &ClusterSnapshot, policy: &SafetyPolicy) -> Verdict {
    let mut verdict = verdict::judge(view, policy);
    verdict.denials.retain(|denial| !matches!(denial, Denial::NodesAbsent { .. }));
    verdict
}

/// Names the nodes of `config` that do not `run_kafka_node`.
pub fn remark(config: &Config, run_kafka_node: impl Fn(&NodeName) -> bool) -> SafetyRemark {
    let mut nodes = Counted::default();
    for node in config.nodes.iter().filter(|node| !run_kafka_node(&node.name)) {
        nodes.add(&node.name);
    }
    SafetyRemark::NotTakenOver { nodes }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::safety::verdict::{BrokerSeen, NodeSeen};
    use crate::model::BrokerId;

    #[test]
    fn only_data_that_kafka_node_has_never_run_make_a_node_plain() {
        use Trace::{Found, Hidden, Missing};
        let is_plain = |supervisor, data, has_foreign_jvm| {
            Supervision::of(Traces { supervisor, data, has_foreign_jvm }) == Supervision::Plain
        };
        assert!(is_plain(Missing, Found, false), "its services are stopped");
        assert!(is_plain(Missing, Hidden, false), "the data belong to the old user");
        assert!(!is_plain(Found, Found, true), "its supervisor is down");
        assert!(!is_plain(Missing, Missing, true), "a new node beside another cluster");
        assert!(is_plain(Hidden, Hidden, true) && !is_plain(Hidden, Hidden, false), "a user without rights");
    }

    #[test]
    fn a_missing_broker_prevents_a_stop_and_a_missing_supervisor_does_not() {
        let codes = |registered, powers_off| {
            let node = NodeName::new("n2");
            let view = ClusterSnapshot {
                brokers: vec![BrokerSeen { node: node.clone(), broker: BrokerId(2), registered }],
                nodes: vec![NodeSeen { node, presence: None, powered_off: false }],
                ..ClusterSnapshot::default()
            };
            let policy = SafetyPolicy {
                node: NodeName::new("n1"),
                broker: Some(BrokerId(1)),
                headroom: 0,
                settle: Duration::from_secs(60),
                is_step: false,
                strict: false,
                config: String::new(),
                powers_off,
            };
            Vec::from_iter(judge(&view, &policy).denials.iter().map(Denial::code))
        };
        assert_eq!(codes(true, false), [""; 0]);
        assert_eq!(codes(false, false), ["brokers-missing"]);
        assert_eq!(codes(false, true), ["brokers-missing"], "a node without a supervisor is not powering off");
    }
}
