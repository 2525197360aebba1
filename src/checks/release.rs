//! Findings about the Kafka release: the inter-broker protocol of a cluster with ZooKeeper, a bug that blocks writes
//! during a rolling restart, and the features of a cluster without ZooKeeper. Each finding names the next step of an
//! upgrade. `kafka-node check` and `plan` call it.

use std::collections::BTreeMap;

use crate::model::{NodeName, Version};
use crate::plan::inter_broker::{BrokerProtocol, InterBroker, KEY, LastRun, has_roll_stall, is_ours, planned};
use crate::plan::{Plan, features};

use super::Finding;
use super::Weight::{Advise, Warn};

/// Findings about the release and the inter-broker protocol. `others` has the responses of the other nodes' brokers;
/// `None` for a broker that did not respond.
pub fn judge_release(plan: &Plan, others: &[(NodeName, Option<BrokerProtocol>)]) -> Vec<Finding> {
    let Some(mut run) = planned(plan) else { return Vec::new() };
    let Some(newest) = InterBroker::read(&run.release) else { return Vec::new() };
    let cluster = plan.facts.kafka.protocol.clone().with_answers(others);
    if is_ours(&plan.config) {
        // The protocol that a start would select.
        run.protocol = cluster.for_release(&run.release).unwrap_or(run.protocol);
    }
    let found = [
        cluster.beyond(&run.release).map(|newer| protocol_unknown(&run.release, newer)),
        too_new(&run, others),
        roll_stall(&run),
        next_step(&run, &newest),
    ];
    found.into_iter().flatten().collect()
}

/// The finding if `release` does not support the protocol that the other brokers use.
pub fn protocol_unknown(release: &str, newer: &InterBroker) -> Finding {
    let text = format!(
        "the other brokers use inter-broker protocol {newer}, which Kafka {release} does not support: this broker will not get in sync"
    );
    Finding::new(Warn, "protocol-unknown", text, "install the Kafka version that the other nodes run")
}

/// Only a value that an operator has set can be newer than another broker understands.
fn too_new(run: &LastRun, others: &[(NodeName, Option<BrokerProtocol>)]) -> Option<Finding> {
    let names = names(others, |protocol| protocol.is_some_and(|protocol| protocol.newest < run.protocol))?;
    let text = format!(
        "{KEY} is {}, which the brokers on {names} do not support: this broker would not get in sync with them",
        run.protocol
    );
    let remedy = format!("remove {KEY} from the configuration until every node runs Kafka {}", run.release);
    Some(Finding::new(Warn, "protocol-too-new", text, remedy))
}

/// The finding if this release and protocol have the bug KAFKA-13972, which blocks writes while a broker restarts.
fn roll_stall(run: &LastRun) -> Option<Finding> {
    let old = InterBroker::read("2.6").is_some_and(|first| run.protocol < first);
    if old || !has_roll_stall(&run.release) {
        return None;
    }
    let text = format!(
        "Kafka {} can block acks=all writes to a partition for replica.lag.time.max.ms (30 s) when a broker restarts (KAFKA-13972)",
        run.release
    );
    // With 2.8 and later, an older protocol may lose the ids of topics.
    let also = if Version::of(&run.release).line() < Some((2, 8)) {
        format!(", or set \"{KEY}\" = \"2.5\" in [kafka.properties]")
    } else {
        String::new()
    };
    Some(Finding::new(Warn, "roll-standstill", text, format!("install Kafka 3.4.1 or later{also}")))
}

/// The next step of an upgrade, if there is one.
fn next_step(run: &LastRun, newest: &InterBroker) -> Option<Finding> {
    // If the newer protocol triggers KAFKA-13972, the older one is the better choice.
    if run.protocol >= *newest || has_roll_stall(&run.release) {
        return None;
    }
    let LastRun { release, protocol } = run;
    let text = format!("the cluster uses inter-broker protocol {protocol}, but Kafka {release} supports {newest}");
    let remedy = format!(
        "kafka-node upgrade --to {release} raises the protocol version; after that, Kafka does not support a downgrade to the old Kafka version"
    );
    Some(Finding::new(Advise, "protocol-old", text, remedy))
}

/// The finding about the `cluster` features that a broker has reported; `None` if no broker has reported any.
pub fn judge_features(plan: &Plan, cluster: &BTreeMap<String, i16>) -> Option<Finding> {
    let release = plan.facts.kafka.kafka.as_deref().filter(|_| !cluster.is_empty())?;
    let level = |name: &str| cluster.get(name).copied().unwrap_or_default();
    let lower = features::lower_than(cluster, release).into_iter();
    let lower = lower.map(|(name, of_release)| format!("{name} {} instead of {of_release}", level(name)));
    let lower = lower.collect::<Vec<_>>().join(", ");
    if lower.is_empty() {
        return None;
    }
    let text = format!(
        "the cluster does not use all features of Kafka {release}, and rejects clients that need them: {lower}"
    );
    let remedy = format!(
        "kafka-node upgrade --to {release} raises the feature levels, and --skip-feature NAME leaves one out; Kafka cannot lower metadata.version again"
    );
    Some(Finding::new(Advise, "features-old", text, remedy))
}

fn names(
    others: &[(NodeName, Option<BrokerProtocol>)],
    which: impl Fn(Option<&BrokerProtocol>) -> bool,
) -> Option<String> {
    let names: Vec<&str> =
        others.iter().filter(|(_, protocol)| which(protocol.as_ref())).map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
