//! `kafka-node takeover`: stops the services that were started without kafka-node, and starts kafka-node instead, on
//! the same data. `--back` does the reverse.
//!
//! `procedure` decides what happens, and in which order. Here, `preview` finds its facts, the `old` services, what would
//! change and the `obstacles`; `site` carries it out, with `act` for the old services and their record.

mod act;
pub(crate) mod journal;
mod obstacles;
mod old;
pub(crate) mod preview;
pub(crate) mod site;

use crate::cluster::safety::verdict::{ClusterSnapshot, SafetyPolicy};

pub(crate) use obstacles::of_check;
pub use old::old_services;
pub use preview::readers;

/// What this node still needs to be healthy again, according to the cluster; `None` if it is healthy.
pub fn missing(view: &ClusterSnapshot, policy: &SafetyPolicy) -> Option<String> {
    if let Some(unread) = view.unread.first() {
        return Some(unread.clone());
    }
    let member = view.members.iter().find(|member| member.node == policy.node);
    if member.is_some_and(|member| member.state.role().is_none()) {
        return Some("the ZooKeeper server or controller of this node has not joined the quorum yet".to_owned());
    }
    let broker = policy.broker?;
    if view.brokers.iter().any(|state| state.broker == broker && !state.registered) {
        return Some("the broker is not registered yet".to_owned());
    }
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    let behind = partitions
        .filter(|partition| partition.replicas.contains(&broker) && !partition.in_sync.contains(&broker))
        .count();
    (behind > 0).then(|| format!("the broker has {behind} replicas that are not in sync yet"))
}

#[cfg(test)]
mod tests;
