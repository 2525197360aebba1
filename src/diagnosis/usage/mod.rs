//! What fills the disks of the cluster, for `kafka-node disks`. This file asks the sources, `nodes` and `topics` join
//! their replies, and `advice` chooses a shorter retention. Each source has its own time limit, and may fail.
//!
//! Effects: through `client`, `cluster::store` and `directories`, asks the cluster and reads the disks.

pub(crate) mod advice;
mod directories;
pub(crate) mod nodes;
#[cfg(test)]
mod tests;
pub(crate) mod topics;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::connect_to_any;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::safety::plain::{self, Supervision};
use crate::cluster::store::Store;
use crate::config::{Config, Node};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::model::settings::Settings;
use crate::model::{BrakeFacts, BrokerId, NodeFacts, Role, SafetyRemark};
use crate::report::ask;

use advice::Advice;
use directories::Listing;
use nodes::NodeUse;
use topics::{Replicas, TopicUse};

/// For one request, or one look at the disks.
const LIMIT: Duration = Duration::from_secs(3);
/// Between the two samples of a broker.
const INTERVAL: Duration = Duration::from_secs(3);
/// Topics in one request for their settings.
const BATCH: usize = 1000;
const LATE: &str = "no response in time";

pub(crate) struct Usage {
    pub nodes: Vec<NodeUse>,
    /// The quota of the brake, in bytes a second.
    pub brake: Option<u64>,
    /// The largest first.
    pub topics: Vec<TopicUse>,
    /// Paths in this node's data directories with their sizes, the largest first.
    pub foreign: Vec<(String, u64)>,
    /// A sentence for each source that failed.
    pub unread: Vec<String>,
    /// `None` without a shortage.
    pub advice: Option<Advice>,
    /// `host:port` of a broker that has responded.
    pub bootstrap: Option<String>,
    /// `None` unless this node awaits its takeover.
    pub not_taken_over: Option<SafetyRemark>,
}

#[derive(Default)]
struct Brokers {
    address: Option<String>,
    replicas: BTreeMap<BrokerId, Result<Replicas, String>>,
    settings: BTreeMap<String, Settings>,
    error: Option<String>,
}

/// Blocks for some seconds.
pub(crate) fn read(config: &Config) -> Usage {
    let supervision = super::supervision::find(config);
    let runtime_dir = config.paths.runtime_dir.clone();
    let supervisor = spawn(move || ask::status(&runtime_dir).ok());
    let supervisor_deadline = Deadline::after(LIMIT);
    let (online, mut brokers) = ask_cluster(config.clone(), supervision);
    let mut unread = Vec::from_iter(brokers.error.take());
    unread.extend(online.as_ref().err().map(|error| format!("what the other nodes report: {error}")));
    let mut facts: BTreeMap<_, _> = online.into_iter().flatten().map(|it| (it.node, it.facts)).collect();
    let not_taken_over =
        (supervision == Supervision::Plain).then(|| plain::remark(config, |name| facts.contains_key(name)));

    let own = config.this_node();
    if let Some(report) = supervisor.wait(supervisor_deadline).flatten() {
        let brake = Some(BrakeFacts { quota: report.figures.brake, ..BrakeFacts::default() });
        let current =
            NodeFacts { disks: report.figures.space, shortages: report.shortages, brake, ..NodeFacts::default() };
        facts.insert(own.name.clone(), current);
    }
    let needs_partitions = own.roles.kafka && !brokers.replicas.get(&own.broker).is_some_and(Result::is_ok);
    let Listing { disks, log_dirs, foreign, errors } = directories::list(config, needs_partitions, LIMIT);
    unread.extend(errors);
    nodes::add_measured(&mut facts.entry(own.name.clone()).or_default().disks, disks);
    if !log_dirs.is_empty() {
        brokers.replicas.insert(own.broker, Ok(Replicas { log_dirs, earlier: None }));
    }
    for node in config.nodes_with(Role::Kafka).filter(|_| brokers.address.is_some()) {
        match brokers.replicas.get(&node.broker) {
            Some(Ok(_)) => {}
            Some(Err(error)) => unread.push(format!("the topics on {}: {error}", node.name)),
            None => unread.push(format!("the topics on {}: its broker is not in the cluster", node.name)),
        }
    }

    let replicas_of = |node: &Node| brokers.replicas.get(&node.broker).filter(|_| node.roles.kafka)?.as_ref().ok();
    let join = |node: &Node| nodes::join(node.name.as_str(), facts.get(&node.name), replicas_of(node));
    let nodes = Vec::from_iter(config.nodes.iter().map(join));
    let short = Vec::from_iter(config.nodes.iter().zip(&nodes).filter(|(_, it)| it.is_short()));
    let on_short_disks = short.iter().filter_map(|(node, it)| Some(replicas_of(node)?.within(&it.tightest()?.paths)));
    let candidates = topics::rank(on_short_disks.flatten(), &brokers.settings);
    let advice = match &short[..] {
        [] => None,
        short if short.iter().all(|(_, it)| it.lacks_only_inodes()) => Some(Advice::Inodes),
        short => Some(advice::choose(short.iter().filter_map(|(_, it)| it.tightest()), &candidates)),
    };
    Usage {
        brake: facts.values().filter_map(|it| it.brake?.quota).min(),
        topics: topics::rank(brokers.replicas.values().flatten().flat_map(Replicas::all), &brokers.settings),
        bootstrap: brokers.address,
        nodes,
        foreign,
        unread,
        advice,
        not_taken_over,
    }
}

fn ask_cluster(config: Config, supervision: Supervision) -> (Result<Vec<OnlineNode>, String>, Brokers) {
    let both = async move || {
        let (online, brokers) = tokio::join!(presences(&config, supervision), ask_brokers(&config));
        let failed = |error| Brokers { error: Some(format!("the brokers: {error}")), ..Brokers::default() };
        (online, brokers.unwrap_or_else(failed))
    };
    block_on(Deadline::after(LIMIT * 10), both).unwrap_or_else(|| (Err(LATE.to_owned()), Brokers::default()))
}

async fn presences(config: &Config, supervision: Supervision) -> Result<Vec<OnlineNode>, String> {
    if config.nodes.len() == 1 {
        return Ok(Vec::new());
    }
    let store = Store::of(config);
    let online = match supervision {
        Supervision::KafkaNode => store.last_presences(LIMIT * 2).await,
        Supervision::Plain => store.stale_read(&[], LIMIT * 2).await.before_takeover().presences.map(|it| it.parsed()),
    };
    let _ = timeout(LIMIT / 3, store.close()).await;
    online.map_err(|error| error.to_string())
}

async fn ask_brokers(config: &Config) -> Result<Brokers, String> {
    // It gives each attempt a quarter of this time.
    let mut client = connect_to_any(config, Deadline::after(LIMIT * 3), |_| true).await?;
    let cluster = client.metadata(Some(&[]), LIMIT).await.map_err(|error| error.to_string())?;
    let samples = cluster.brokers.values().map(|address| sample(client.connector().client(address.clone())));
    let samples = cluster.brokers.keys().zip(in_parallel(samples).await);
    let replicas = samples.filter_map(|(id, it)| Some((*id, it?.map_err(|error| error.to_string())))).collect();
    let mut brokers = Brokers { address: Some(client.address().to_owned()), replicas, ..Brokers::default() };

    let ranked = topics::rank(brokers.replicas.values().flatten().flat_map(Replicas::all), &BTreeMap::new());
    let deadline = Deadline::after(LIMIT);
    for batch in Vec::from_iter(ranked.into_iter().map(|topic| topic.name)).chunks(BATCH) {
        let mut note = |error: KafkaError| brokers.error = Some(format!("the retention: {error}"));
        let Ok(found) = client.topic_configs(batch, &topics::KEYS, deadline.left()).await.map_err(&mut note) else {
            break;
        };
        brokers.settings.extend(found.into_iter().filter_map(|(name, it)| Some((name, it.map_err(&mut note).ok()?))));
    }
    Ok(brokers)
}

async fn sample(mut broker: BrokerClient) -> Result<Replicas, KafkaError> {
    let first = broker.log_dirs(LIMIT).await?;
    let begun = Instant::now();
    sleep_until(begun + INTERVAL).await;
    Ok(match broker.log_dirs(LIMIT).await {
        Ok(log_dirs) => Replicas { log_dirs, earlier: Some((first, begun.elapsed())) },
        Err(_) => Replicas { log_dirs: first, earlier: None },
    })
}
