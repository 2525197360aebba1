//! Reads for a command who still uses the ports that `apply resume` would close.
//!
//! Effects: through `cluster::store`, which reads the presences; through `machine::clock`.

use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::clock::unix_seconds;
use crate::model::{NodeName, Role};

pub use kafka_node_core::apply::securing::old_port::OldPort;

/// If the presences cannot be read, all nodes are [`OldPort::unreported`].
pub async fn read(config: &Config, store: &Store) -> OldPort {
    let online = store.presences(REQUEST_TIMEOUT).await.unwrap_or_default();
    let report = |name: &NodeName| online.iter().flatten().find(|it| it.node == *name)?.facts.old_port.as_ref();
    let nodes: Vec<_> = config
        .nodes_with(Role::Kafka)
        .filter(|node| !node.leaves)
        .map(|node| (&node.name, report(&node.name)))
        .collect();
    OldPort::new(&nodes, unix_seconds())
}
