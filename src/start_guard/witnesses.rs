//! Asks the nodes with a broker whether a quorum that is about to form would lack something that they have.
//! `cluster::preconditions::empty_member` calls it, and `members` decides.
//!
//! Effects: through `survey`, reads this node's disks and asks the other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::model::{BrokerId, NodeName, Role};
use crate::plan::Plan;

use super::copies::NodeInventory;
use super::members::{Witness, seed};
use super::patience::Patience;
use super::peers::{self, Peer};
use super::survey::{Inquire, Inquiry, Report, Site};

/// The time for a machine that is down.
const PEER_LIMIT: Duration = Duration::from_secs(2);

/// What one node has shown.
#[derive(Debug, Serialize, Deserialize)]
pub struct Testimony {
    pub(super) node: NodeName,
    #[serde(rename = "holdings")]
    pub(super) inventory: NodeInventory,
}

/// The nodes whose brokers have more than a quorum of the members `with_data` would. The brokers in `new` are known to
/// have nothing. A node that cannot be asked proves nothing. Blocks.
pub(crate) fn contradicting(
    plan: &Plan,
    with_data: &[NodeName],
    new: Vec<BrokerId>,
    inquire: Inquire,
    patience: &mut Patience,
) -> Vec<NodeName> {
    let config = &plan.config;
    let site = Site::of(plan, &[], Vec::new());
    let inquiry =
        Inquiry::Witnesses { site, new, asks_running: with_data.is_empty(), patience: patience.deadline.left() };
    let (all, skipped) = match inquire(config, inquiry) {
        Ok(Report::Witnesses { all, skipped }) => (all, skipped),
        Ok(Report::Start(_) | Report::Resigned) => return Vec::new(),
        Err(error) => (Vec::new(), vec![format!("the brokers were not asked what they have: {error}")]),
    };
    patience.skipped.extend(skipped);
    let log_end = |member: &NodeName| all.iter().find(|it| it.node == *member)?.inventory.controller;
    let Some(seed) = seed(&with_data.iter().map(log_end).collect::<Vec<_>>()) else { return Vec::new() };
    let contradicts = |Testimony { inventory, .. }: &Testimony| {
        Witness { has_partitions: inventory.has_partitions, committed: inventory.committed }.contradicts(seed)
    };
    all.into_iter().filter(contradicts).map(|testimony| testimony.node).collect()
}

/// The testimony of each other node that responds.
pub(super) async fn ask_others(
    config: &Config,
    new: &[BrokerId],
    asks_running: bool,
    patience: &mut Patience,
) -> Vec<Testimony> {
    let this = config.this_node();
    let others = || config.nodes_with(Role::Kafka).filter(|node| node.name != this.name && !new.contains(&node.broker));
    let brokers = BTreeSet::from_iter(others().map(|node| node.broker));
    let mut peers = peers::ask_patiently(config, &brokers, PEER_LIMIT, patience).await;
    let mut all = Vec::new();
    for node in others() {
        let inventory = match peers.remove(&node.broker) {
            Some(Peer::Waiting(inventory)) => inventory,
            // A broker keeps running without a quorum, with the metadata that it had.
            Some(Peer::Running(mut client)) if asks_running => {
                let Ok(cluster) = client.metadata(None, patience.deadline.left().max(PEER_LIMIT * 2)).await else {
                    patience.skip(peers::late(node));
                    continue;
                };
                let is_ours = config.cluster_id().is_none_or(|id| cluster.id.as_deref() == Some(id));
                NodeInventory { has_partitions: is_ours && !cluster.topics.is_empty(), ..NodeInventory::default() }
            }
            Some(Peer::Running(_) | Peer::Closed(_) | Peer::Silent(_)) | None => continue,
        };
        all.push(Testimony { node: node.name.clone(), inventory });
    }
    all
}
