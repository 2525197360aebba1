//! Compares the `[[node]]` entries with the cluster: whether each has the ids of its machine, and whether a broker, a
//! voter or a supervisor has none. The stages name brokers and voters by the ids of the files, so with a wrong id they
//! would drain one broker and stop another.

use std::collections::BTreeSet;

use crate::apply::report::NodeReport;
use crate::config::{Config, Node};
use crate::model::ObjectionCode::{EntryMissing, IdDoubtful};
use crate::model::{BrokerId, Objection, Role};

use super::Known;

/// Why the entries do not describe this cluster.
pub(super) fn objections(config: &Config, known: &Known) -> Vec<Objection> {
    let wrong: Vec<Objection> = config.nodes.iter().filter_map(|node| wrong_id(config, known, node)).collect();
    if !wrong.is_empty() {
        return wrong;
    }
    let running = known.reports.iter().map(|report| &report.node).chain(&known.seen.supervisors);
    let unlisted: BTreeSet<&String> =
        running.filter(|name| config.nodes.iter().all(|node| node.name.as_str() != *name)).collect();
    if !unlisted.is_empty() {
        let help = "to remove it, put its entry back with leaves = true; a node that runs cannot be renamed";
        return unlisted
            .iter()
            .map(|it| EntryMissing.because(format!("{it} runs, but has no [[node]]: {help}")))
            .collect();
    }
    let leaders = known.layout.iter().flat_map(|layout| &layout.partitions).filter_map(|it| it.leader);
    let live = strangers(config, known.seen.brokers.keys().copied().chain(leaders));
    live.iter().map(|id| unknown_entry(&format!("the broker {id} runs"))).collect()
}

/// Those of `brokers` that no entry has.
pub(super) fn strangers(config: &Config, brokers: impl Iterator<Item = BrokerId>) -> BTreeSet<BrokerId> {
    let listed: BTreeSet<BrokerId> = config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
    brokers.filter(|broker| !listed.contains(broker)).collect()
}

pub(super) fn unknown_entry(fact: &str) -> Objection {
    EntryMissing.because(format!(
        "{fact}, but no [[node]] has it: to remove it, put its entry back with its ids, roles and leaves = true"
    ))
}

/// The refusal for a leaving `node` that may be the one with the `unknown` broker or voter.
pub(super) fn doubtful_id(node: &Node, unknown: &str) -> Objection {
    IdDoubtful.because(format!(
        "{} leaves, but {unknown} and no [[node]]: if it belongs to {0}, correct the ids and roles of that entry; \
         otherwise add its own entry with leaves = true",
        node.name
    ))
}

/// What a node does not report about its ids may follow from the cluster.
fn wrong_id(config: &Config, known: &Known, node: &Node) -> Option<Objection> {
    let report = known.reports.iter().find(|report| report.node == node.name.as_str())?;
    let advertises = |node: &Node, address: &str| node.listeners.iter().any(|it| it.advertised.to_string() == address);
    let is_own = |address: &str| config.nodes.iter().all(|it| advertises(it, address) == (it.name == node.name));
    let registered = known.seen.brokers.iter().find(|(_, address)| is_own(address)).map(|(id, _)| (Role::Kafka, id.0));
    let ids = registered.into_iter().chain(report.ids.clone()).collect();
    Some(NodeReport::wrong_id(&ids, node)?.on(&node.name))
}
