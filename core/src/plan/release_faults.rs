//! The faults of a release of Kafka that lose records or lock clients out, and that this cluster can meet. `check` and the
//! plan of `upgrade` name them; [`KafkaFault`] has their releases.

use crate::config::{Config, Listener, Node, pairs};
use crate::model::settings::Settings;
use crate::model::{KafkaFault, Role};

/// The faults that an operator must know, although no write of kafka-node wakes them.
const NAMED: [KafkaFault; 3] =
    [KafkaFault::EmptiesSegments, KafkaFault::DeletesTieredRecords, KafkaFault::RefusesOldScramClients];

#[derive(Debug, PartialEq, Eq)]
pub struct ReleaseFault {
    pub fault: KafkaFault,
    pub text: String,
    pub remedy: &'static str,
}

/// The faults of a cluster with `config` that runs `release`.
pub fn of_release(config: &Config, release: &str) -> Vec<ReleaseFault> {
    NAMED.into_iter().filter_map(|fault| met(fault, config, release)).collect()
}

/// What the operator must know before the brokers change `from` these releases `to` another one.
pub fn of_upgrade(config: &Config, from: &[&str], to: &str) -> Vec<ReleaseFault> {
    let of_fault = |fault: KafkaFault| match fault {
        _ if from.iter().all(|release| *release == to) => None,
        // Such clients are locked out already.
        KafkaFault::RefusesOldScramClients if from.iter().all(|release| fault.is_in(release)) => None,
        // The restarts give partitions to brokers that still have the former release.
        KafkaFault::DeletesTieredRecords => [&[to], from].concat().into_iter().find_map(|it| met(fault, config, it)),
        _ => met(fault, config, to),
    };
    NAMED.into_iter().filter_map(of_fault).collect()
}

fn met(fault: KafkaFault, config: &Config, release: &str) -> Option<ReleaseFault> {
    let any_broker = |has: fn(&Node) -> bool| config.nodes_with(Role::Kafka).any(has);
    let (harm, remedy) = match fault {
        KafkaFault::EmptiesSegments => (
            "erases the records of a segment if a write fails during its log recovery (KAFKA-21629)",
            "keep free space on the disks, and three replicas; kafka-node starts no recovery on a full disk",
        ),
        KafkaFault::DeletesTieredRecords if any_broker(has_tiered_storage) => (
            "can delete records of a tiered topic with retention.bytes when a partition gets a new leader (KAFKA-20732)",
            "set retention.bytes=-1 for such topics before any restart, until all brokers run Kafka 4.3.2 or later",
        ),
        KafkaFault::RefusesOldScramClients if any_broker(offers_scram) => (
            "refuses the SCRAM logins of librdkafka before 2.6.1 with \"invalid credentials\"",
            "update kcat, and the clients for Python, Go, .NET and others that use librdkafka",
        ),
        _ => return None,
    };
    fault.is_in(release).then(|| ReleaseFault { fault, text: format!("Kafka {release} {harm}"), remedy })
}

fn has_tiered_storage(node: &Node) -> bool {
    let properties = Settings::from_iter(pairs(&node.properties));
    properties.get("remote.log.storage.system.enable").is_some_and(|value| !value.trim().eq_ignore_ascii_case("false"))
}

fn offers_scram(node: &Node) -> bool {
    let properties = Settings::from_iter(pairs(&node.properties));
    let offers = |listener: &Listener| {
        let own = properties.get(&format!("listener.name.{}.sasl.enabled.mechanisms", listener.name.to_lowercase()));
        let mechanisms = own.or(properties.get("sasl.enabled.mechanisms"));
        listener.protocol.starts_with("SASL_") && mechanisms.is_some_and(|list| list.contains("SCRAM"))
    };
    node.listeners.iter().any(offers)
}
