//! Reads what the cluster shows after a power cut of this node. Only for a child of the supervisor.
//!
//! Effects: through `client` and `cluster::store`, asks a broker and reads the presences.

use std::time::Duration;

use crate::client::kafka::bootstrap::connect_to_any;
use crate::cluster::documents::presence::{OVERDUE, OnlineNode};
use crate::cluster::store::Store;
use crate::config::{Config, Node};
use crate::machine::deadline::Deadline;
use crate::model::Role;

use super::cut::Aftermath;

pub(crate) const LIMIT: Duration = Duration::from_secs(20);

pub(crate) async fn read(config: &Config, store: &Store) -> Result<Aftermath, String> {
    let deadline = Deadline::after(LIMIT);
    let own = config.this_node().broker;
    let mut broker = connect_to_any(config, deadline, |_| true).await.map_err(|error| error.to_string())?;
    let cluster = broker.metadata(None, deadline.left()).await.map_err(|error| error.to_string())?;
    let others = Vec::from_iter(config.nodes_with(Role::Kafka).filter(|node| node.broker != own));
    let mut presences: Vec<OnlineNode> = Vec::new();
    if !others.is_empty() {
        let all = store.presences(deadline.left()).await.map_err(|error| error.to_string())?;
        presences.extend(all.into_iter().flatten());
    }
    let presence = |node: &Node| presences.iter().find(|it| it.node == node.name);
    let gap = |id| presence(others.iter().find(|node| node.broker == id)?)?.facts.gap;
    let mut aftermath = Aftermath {
        partitions: Vec::new(),
        running: cluster.brokers.into_keys().filter(|id| *id != own).map(|id| (id, gap(id))).collect(),
        is_settled: others.iter().all(|node| presence(node).is_some_and(|it| it.seen.healthy && it.age <= OVERDUE)),
    };
    // A producer cannot send the records of an internal topic again.
    for (name, topic) in cluster.topics.into_iter().filter(|(name, _)| !name.starts_with("__")) {
        for mut partition in topic.partitions.into_iter().filter(|it| it.replicas.contains(&own)) {
            partition.replicas.retain(|replica| *replica != own);
            aftermath.partitions.push(((name.clone(), partition.index), partition.replicas));
        }
    }
    Ok(aftermath)
}
