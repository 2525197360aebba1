//! Finds partitions that would be lost because their directory was removed from `[kafka] log_dirs`: Kafka would create
//! them again, empty. `check`, a step of a rolling restart and each start of the broker ask.
//!
//! A directory that cannot be read does not count, so that a failed disk can be removed.
//!
//! Effects: reads the log directories; asks ZooKeeper or a broker.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use crate::checks::preflight::left_behind;
use crate::checks::{Finding, removed_directory};
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::requests::Reason;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode::read_all;
use crate::config::Config;
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::model::Role;

/// The time limits for a directory and for the cluster. Together they are below the limit of a supervisor's probe.
const DISK_LIMIT: Duration = Duration::from_millis(1500);
const CLUSTER_LIMIT: Duration = Duration::from_secs(3);

/// Topic and index.
type Partition = (String, i32);

/// The finding about the first of the broker's `last` log directories that must not be removed. Blocks.
pub fn finding(config: &Config, last: Vec<PathBuf>) -> Option<Finding> {
    let removed = last.into_iter().filter(|path| !config.kafka.log_dirs.contains(path));
    removed.filter(|_| config.this_node().roles.kafka).find_map(|path| {
        let (moved, directory) = (config.clone(), path.clone());
        let left = spawn(move || left_behind(&moved, &directory)).wait(Deadline::after(DISK_LIMIT));
        let left = left.filter(|left| !left.is_empty())?;
        let (moved, asked) = (config.clone(), left.clone());
        let replicas = block_on(Deadline::after(CLUSTER_LIMIT), async move || in_sync(&moved, &asked).await);
        match replicas.unwrap_or_else(|| Err("the cluster did not respond in time".to_owned())) {
            Ok(replicas) => removed_directory(&path, &only_copies(left, replicas, config.this_node().broker.0), None),
            Err(_) if config.nodes_with(Role::Kafka).count() == 1 => removed_directory(&path, &left, None),
            Err(reason) => removed_directory(&path, &left, Some(&reason)),
        }
    })
}

fn only_copies(partitions: Vec<Partition>, in_sync: Vec<Option<Vec<i32>>>, own: i32) -> Vec<Partition> {
    let is_alone = |replicas: &Vec<i32>| replicas.iter().all(|broker| *broker == own);
    let each = partitions.into_iter().zip(in_sync).filter(|(_, replicas)| replicas.as_ref().is_some_and(is_alone));
    each.map(|(partition, _)| partition).collect()
}

/// The in-sync replicas of each partition; `None` for one that no longer exists.
async fn in_sync(config: &Config, partitions: &[Partition]) -> Result<Vec<Option<Vec<i32>>>, String> {
    if config.uses_zookeeper() {
        return in_zookeeper(config, partitions).await;
    }
    let deadline = Deadline::after(CLUSTER_LIMIT);
    let mut topics: Vec<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
    topics.dedup();
    let cluster = connect(config, deadline).await?.metadata(Some(&topics), deadline.left()).await;
    let cluster = cluster.map_err(|error| error.to_string())?;
    if let Some((_, error)) = cluster.refused.iter().find(|(_, error)| !error.is(Reason::UnknownTopicOrPartition)) {
        return Err(error.to_string());
    }
    let replicas = |(topic, index): &Partition| {
        let partition = cluster.topics.get(topic)?.partitions.iter().find(|partition| partition.index == *index)?;
        Some(partition.in_sync.iter().map(|broker| broker.0).collect())
    };
    Ok(partitions.iter().map(replicas).collect())
}

async fn in_zookeeper(config: &Config, partitions: &[Partition]) -> Result<Vec<Option<Vec<i32>>>, String> {
    #[derive(Default, Deserialize)]
    struct State {
        isr: Vec<i32>,
    }
    let paths = partitions.iter().map(|(topic, index)| format!("/brokers/topics/{topic}/partitions/{index}/state"));
    let (paths, session) = (&paths.collect::<Vec<_>>(), ZooKeeperSession::of(config));
    let znodes = session.ask(CLUSTER_LIMIT, |client| async move { Ok(read_all(&client, paths).await?) }).await;
    session.close().await;
    let znodes = znodes.map_err(|error| format!("cannot read ZooKeeper: {error}"))?;
    let replicas = |data: &[u8]| serde_json::from_slice::<State>(data).unwrap_or_default().isr;
    Ok(znodes.iter().map(|znode| znode.stat.is_some().then(|| replicas(&znode.data))).collect())
}
