//! Finds what stands still in a running cluster, and will not move by waiting. Commands call it when they are asked, so
//! it costs nothing at rest. What cannot be read is no alarm.
//!
//! Effects: queries the brokers, and through `retention` reads the log directories.

mod own_topics;
mod replicas;
mod retention;
mod transactions;

use std::time::Duration;

use tokio::time::sleep;

use crate::checks::{Finding, Weight};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::{Unanswered, quickest_metadata};
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::requests::ClusterMetadata;
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Code, PartitionId, PartitionSeen, Role};

/// For all queries, and for the first answer of a broker.
pub(crate) const LIMIT: Duration = Duration::from_secs(6);
const FIRST_LIMIT: Duration = Duration::from_secs(2);
/// For all queries while a broker is slow, so that `why` and `status --cluster` end within 3 s.
const PATIENCE: Duration = Duration::from_millis(1900);
/// A broker that takes longer for a small request is slow.
const SILENT_AFTER: Duration = Duration::from_millis(1500);

/// What to look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Replicas that do not catch up, and so hold back a stop.
    Replicas,
    Transactions,
    /// Both, kafka-node's own topics, and partitions of this node that the retention cannot shorten.
    All,
    /// The same without kafka-node's own topics, for a cluster that it does not run yet.
    Kafka,
}

/// Blocks for up to [`LIMIT`].
pub(crate) fn find_blocking(config: &Config, scope: Scope) -> Vec<Finding> {
    let config = config.clone();
    block_on(Deadline::after(LIMIT * 2), async move || find(&config, scope).await).unwrap_or_default()
}

pub(crate) async fn find(config: &Config, scope: Scope) -> Vec<Finding> {
    let deadline = Deadline::after(LIMIT);
    let patience = Deadline::after(PATIENCE);
    let (client, metadata) = match quickest_metadata(config, None, deadline).await {
        Ok(answer) => answer,
        Err(Unanswered::Request(error)) if matches!(scope, Scope::All | Scope::Kafka) && error.is_timeout() => {
            return vec![not_known(&error.to_string(), "try again")];
        }
        Err(_) => return Vec::new(),
    };
    let cluster = &Cluster { config, client, metadata, deadline };
    match scope {
        Scope::Replicas => replicas::findings(cluster).await,
        Scope::Transactions => transactions::findings(cluster).await,
        Scope::All | Scope::Kafka => Box::pin(find_all(cluster, scope, patience)).await,
    }
}

/// If a broker is slow, this returns what is known when the `patience` ends.
async fn find_all(cluster: &Cluster<'_>, scope: Scope, patience: Deadline) -> Vec<Finding> {
    let mut found: [Vec<Finding>; 4] = Default::default();
    let [of_own_topics, of_replicas, of_transactions, of_retention] = &mut found;
    let search = async {
        tokio::join!(
            async {
                if scope == Scope::All {
                    *of_own_topics = own_topics::findings(cluster).await;
                }
            },
            async { *of_replicas = replicas::findings(cluster).await },
            async { *of_transactions = transactions::findings(cluster).await },
            async { *of_retention = retention::findings(cluster).await }
        )
    };
    let slow = tokio::select! {
        _ = search => None,
        Some(node) = slow_node(cluster, patience) => Some(node),
    };
    let note = slow.map(|node| not_known(&format!("the broker on {node} is slow"), "run kafka-node why on that node"));
    found.into_iter().flatten().chain(note).collect()
}

/// A node whose broker does not respond while another one does, or that reports a slow disk.
/// Returns when the `patience` has ended.
async fn slow_node(cluster: &Cluster<'_>, patience: Deadline) -> Option<String> {
    // Most searches have ended by then.
    sleep(patience.left().saturating_sub(SILENT_AFTER)).await;
    let pings = cluster.metadata.brokers.keys().filter_map(|&broker| {
        let mut client = cluster.client_of(broker)?;
        Some(async move { client.metadata(Some(&[]), SILENT_AFTER).await.err()?.is_timeout().then_some(broker) })
    });
    let pings = Vec::from_iter(pings);
    let asked = pings.len();
    let presences = async {
        let store = Store::of(cluster.config);
        let online = store.last_presences(SILENT_AFTER).await;
        store.close_quickly().await;
        online.unwrap_or_default()
    };
    let (silent, online, ()) = tokio::join!(in_parallel(pings.into_iter()), presences, sleep(patience.left()));
    let silent = Vec::from_iter(silent.into_iter().flatten().flatten());
    if let Some(broker) = silent.first()
        && silent.len() < asked.max(2)
    {
        return Some(cluster.name(*broker));
    }
    let sick = online.iter().find(|it| it.facts.shortages.iter().any(|it| it.code == Code::DiskSlow))?;
    Some(sick.node.to_string())
}

fn not_known(reason: &str, remedy: &str) -> Finding {
    let text = format!("cannot determine whether a partition stands still: {reason}");
    Finding::new(Weight::Note, "not-known", text, remedy)
}

struct Cluster<'a> {
    config: &'a Config,
    client: BrokerClient,
    metadata: ClusterMetadata,
    deadline: Deadline,
}

impl Cluster<'_> {
    /// `None` if the broker is down.
    fn client_of(&self, broker: BrokerId) -> Option<BrokerClient> {
        Some(self.client.connector().client(self.metadata.brokers.get(&broker)?.clone()))
    }

    /// For one request. A broker that is silent must leave time for the others.
    fn limit(&self) -> Duration {
        self.deadline.left().min(FIRST_LIMIT)
    }

    fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionSeen)> {
        let topics = self.metadata.topics.iter();
        topics.flat_map(|(name, topic)| topic.partitions.iter().map(|it| ((name.clone(), it.index), it)))
    }

    /// The name of a broker's node.
    fn name(&self, broker: BrokerId) -> String {
        let node = self.config.nodes_with(Role::Kafka).find(|node| node.broker == broker);
        node.map_or_else(|| format!("broker {broker}"), |node| node.name.to_string())
    }

    /// The start of a command with one of Kafka's tools.
    fn tool(&self, script: &str) -> String {
        super::tool(self.config, &self.client, script)
    }
}

/// The first of `count` partitions, and how many follow.
fn and_more((topic, index): &PartitionId, count: usize) -> String {
    match count {
        0 | 1 => format!("{topic}-{index}"),
        _ => format!("{topic}-{index} (and {} more)", count - 1),
    }
}
