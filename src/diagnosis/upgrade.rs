//! Names what is left of an upgrade although its document does not say so (`upgrade::stages::outside`).
//!
//! Effects: through `machine::node_release` and `upgrade::work::features`, reads a file and asks a broker.

use std::collections::BTreeMap;

use crate::checks::{Finding, Weight};
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::RollDoc;
use crate::config::Config;
use crate::machine::node_release::chosen_release;
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::outside::{Running, unfinished};
use crate::upgrade::work::features::{VIEW_LIMIT, of_cluster};

pub(crate) async fn findings(
    config: &Config,
    doc: &UpgradeDoc,
    roll: Option<&RollDoc>,
    online: &[OnlineNode],
) -> Vec<Finding> {
    let running = |it: &OnlineNode| Some(Running { node: it.node.clone(), kafka: it.facts.kafka_release.clone()? });
    // A ZooKeeper server may come from a release of its own.
    let runs_kafka = |it: &&OnlineNode| {
        config.nodes.iter().any(|node| node.name == it.node && (node.roles.kafka || node.roles.controller))
    };
    let running = Vec::from_iter(online.iter().filter(runs_kafka).filter_map(running));
    match &doc.upgrade {
        Some(upgrade) => upgrade.nodes_behind(&running, roll).into_iter().map(|it| behind(upgrade, it)).collect(),
        None => Vec::from_iter(without_document(config, &running).await),
    }
}

fn behind(upgrade: &Upgrade, Running { node, kafka }: &Running) -> Finding {
    let text = format!("{node} has joined with Kafka {kafka}, unlike the other nodes, so the upgrade cannot continue");
    let remedy = format!("run kafka-node upgrade abort, and then kafka-node upgrade --to {}", upgrade.to.kafka);
    Finding::new(Weight::Warn, "release-differs", text, remedy)
}

async fn without_document(config: &Config, running: &[Running]) -> Option<Finding> {
    let chosen = chosen_release(config);
    let features = if chosen.is_some() && config.uses_controllers() {
        of_cluster(config, VIEW_LIMIT).await.unwrap_or_default()
    } else {
        BTreeMap::new()
    };
    let to = unfinished(running, chosen.as_ref(), &features)?;
    let text = format!("the change to Kafka {to} is not finished, and no upgrade is stored that would finish it");
    let remedy = format!("to finish it: kafka-node upgrade --to {to}; to go back, name the former version instead");
    Some(Finding::new(Weight::Advise, "upgrade-unfinished", text, remedy))
}
