//! Joins the shortages of several nodes: the brake, and a slowdown that all brokers have, belong to the cluster.

use std::time::Duration;

use serde::Serialize;

use crate::config::Config;
use crate::model::{Code, DiskUse, NodeFacts, Shortage, Span};

/// For each slowdown: what all brokers do, and the remedy if that of a single node does not fit.
const OVERLOADS: [(Code, &str, Option<&str>); Code::SLOWDOWNS.len()] = [
    (
        Code::DiskSlow,
        "wait for their disks",
        Some("run kafka-node disks for the topics that grow; slow their producers, or add brokers or faster disks"),
    ),
    (Code::CpuStarved, "lack processor time", None),
    (Code::Swapping, "lack memory", None),
    (Code::LongCollections, "pause for garbage collections", None),
    (
        Code::PacketLoss,
        "lose packets",
        Some("run ip -s link on the nodes, and check the bandwidth and the switches between them"),
    ),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeShortage {
    /// `None` if it is about the whole cluster.
    pub node: Option<String>,
    #[serde(flatten)]
    pub shortage: Shortage,
}

impl NodeShortage {
    pub fn place(&self) -> &str {
        self.node.as_deref().unwrap_or("cluster")
    }
}

/// The brake comes first, in the words of the first node that reports it. Shortages with the same remedy stay together.
pub fn join<'a>(nodes: impl IntoIterator<Item = (&'a str, &'a [Shortage])>) -> Vec<NodeShortage> {
    let mut all: Vec<NodeShortage> = Vec::new();
    for (node, shortages) in nodes {
        for shortage in shortages {
            // The sentences contain names from a disk.
            let [text, remedy] = [&shortage.text, &shortage.remedy].map(|it| it.replace(char::is_control, "?"));
            let shortage = Shortage { code: shortage.code.clone(), text, remedy };
            if is_of_node(&shortage) {
                let similar = all.iter().rposition(|it| it.shortage.remedy == shortage.remedy);
                all.insert(
                    similar.map_or(all.len(), |at| at + 1),
                    NodeShortage { node: Some(node.to_owned()), shortage },
                );
            } else if all.iter().all(|it| it.node.is_some()) {
                all.insert(0, NodeShortage { node: None, shortage });
            }
        }
    }
    all
}

/// Replaces each slowdown that all `brokers` have by one line about the cluster: no single node is its cause.
pub fn with_overloads(mut all: Vec<NodeShortage>, brokers: &[&str]) -> Vec<NodeShortage> {
    for (code, suffer, remedy) in OVERLOADS {
        let is_of = |it: &NodeShortage, broker: &str| it.shortage.code == code && it.node.as_deref() == Some(broker);
        let alike: Option<Vec<_>> = brokers.iter().map(|broker| all.iter().find(|it| is_of(it, broker))).collect();
        let Some([first, _, ..]) = alike.as_deref() else { continue };
        let text =
            format!("all {} brokers {suffer} ({code}); on {}, {}", brokers.len(), first.place(), first.shortage.text);
        let shortage = Shortage::new(Code::ClusterOverloaded, text, remedy.unwrap_or(&first.shortage.remedy));
        all.retain(|it| !brokers.iter().any(|broker| is_of(it, broker)));
        all.insert(all.partition_point(|it| it.node.is_none()), NodeShortage { node: None, shortage });
    }
    all
}

/// The nodes that [`with_overloads`] compares.
pub fn brokers(config: &Config) -> Vec<&str> {
    config.staying_brokers().map(|node| node.name.as_str()).collect()
}

/// The free share of a node's fullest disk. Its `disks` are more recent, but missing before its first look at them.
pub fn free_percent(facts: &NodeFacts) -> Option<u8> {
    DiskUse::least_free_percent(&facts.disks).or(facts.disk_free_percent)
}

/// When the first of these disks is full, as the end of a sentence; empty if none fills.
pub fn time_left<'a>(disks: impl IntoIterator<Item = &'a DiskUse>) -> String {
    match disks.into_iter().filter_map(|disk| disk.seconds_left).min() {
        None | Some(0) => String::new(),
        Some(seconds) => format!(", full in {}", Span(Duration::from_secs(seconds))),
    }
}

pub(super) fn is_of_node(shortage: &Shortage) -> bool {
    shortage.code != Code::BrakeOn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_all_of_several_brokers_have_is_an_overload() {
        for code in Code::SLOWDOWNS {
            let slow = [Shortage::new(code.clone(), "", "")];
            let lines = |brokers: &[&str]| {
                let all = with_overloads(join([("n1", &slow[..]), ("n2", &slow[..]), ("n3", &[][..])]), brokers);
                Vec::from_iter(all.into_iter().map(|it| it.shortage.code))
            };
            assert_eq!(lines(&["n1", "n2"]), [Code::ClusterOverloaded]);
            for brokers in [&["n1", "n2", "n3"][..], &["n1", "n2", "unknown"], &["n1"], &[]] {
                assert_eq!(lines(brokers), [code.clone(), code.clone()]);
            }
        }
    }
}
