//! Joins the shortages of several nodes for `why`, `status` and the page, so that each thing is said once. Pure.

use std::time::Duration;

use serde::Serialize;

use crate::model::{DiskUse, NodeFacts, Shortage, Span};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodeShortage {
    /// `None` if it is about the whole cluster.
    pub node: Option<String>,
    #[serde(flatten)]
    pub shortage: Shortage,
}

impl NodeShortage {
    pub(crate) fn place(&self) -> &str {
        self.node.as_deref().unwrap_or("cluster")
    }
}

/// The brake comes first, in the words of the first node that reports it. Shortages with the same remedy stay together.
pub(crate) fn join<'a>(nodes: impl IntoIterator<Item = (&'a str, &'a [Shortage])>) -> Vec<NodeShortage> {
    let mut all: Vec<NodeShortage> = Vec::new();
    for (node, shortages) in nodes {
        for shortage in shortages {
            // The sentences contain names from a disk.
            let [code, text, remedy] =
                [&shortage.code, &shortage.text, &shortage.remedy].map(|it| it.replace(char::is_control, "?"));
            let shortage = Shortage { code, text, remedy };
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

/// Each shortage with its remedy, unless the next one has the same.
pub(crate) fn with_help(all: &[NodeShortage]) -> impl Iterator<Item = (&NodeShortage, Option<&str>)> {
    all.iter().enumerate().map(|(at, it)| {
        let remedy = it.shortage.remedy.as_str();
        let is_repeated = all.get(at + 1).is_some_and(|next| next.shortage.remedy == remedy);
        (it, (!is_repeated && !remedy.is_empty()).then_some(remedy))
    })
}

/// The state of a node that would be "healthy" without these shortages; `None` if there are none.
pub(crate) fn state(shortages: &[Shortage]) -> Option<&'static str> {
    match shortages {
        [] => None,
        _ if shortages.iter().any(is_of_node) => Some("at risk"),
        _ => Some("producers slowed"),
    }
}

/// The free share of a node's fullest disk. Its `disks` are more recent, but earlier releases do not publish them.
pub(crate) fn free_percent(facts: &NodeFacts) -> Option<u8> {
    let percent = |disk: &DiskUse| (100.0 * disk.free as f64 / disk.size as f64).round() as u8;
    facts.disks.iter().filter(|disk| disk.size > 0).map(percent).min().or(facts.disk_free_percent)
}

/// When the first of these disks is full, as the end of a sentence; empty if none fills.
pub(crate) fn time_left<'a>(disks: impl IntoIterator<Item = &'a DiskUse>) -> String {
    match disks.into_iter().filter_map(|disk| disk.seconds_left).min() {
        None | Some(0) => String::new(),
        Some(seconds) => format!(", full in {}", Span(Duration::from_secs(seconds))),
    }
}

fn is_of_node(shortage: &Shortage) -> bool {
    shortage.code != Shortage::BRAKE_ON
}
