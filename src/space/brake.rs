//! Reads the cluster for the watch over the disks, and changes the brake. Only for a child of the supervisor.
//!
//! Effects: asks this node's broker and the store; reads and writes quotas; the wall clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use kafka_node_core::space::look::{Limit, Look, QuotasSeen, Replica};
use kafka_node_core::space::quota_requests::{Brake, Changes, ends_batch};
use kafka_node_core::space::watch::Change;

use crate::cluster::documents::presence::OVERDUE;
use crate::cluster::store::Store;
use crate::cluster::store::topic_settings::MIN_IN_SYNC;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::{BrakeFacts, BrokerId};

use super::quota_store::{self, Via, own_broker};

/// A connection gets a quarter of the time that is left, and takes seconds on an overloaded broker.
pub(crate) const LIMIT: Duration = Duration::from_secs(36);
/// The saved quotas stay for longer after the brake is lifted.
pub(crate) const CHANGE_LIMIT: Duration = Duration::from_secs(19);
/// Thousands of quotas take minutes with ZooKeeper, and the next halving must not wait for them.
const ENOUGH: Duration = Duration::from_secs(2);
/// The store may wait for a broker that is dying, and the brake must not.
const PEERS_LIMIT: Duration = Duration::from_secs(8);
/// Kafka's default of `log.retention.check.interval.ms`.
const RETENTION_CHECK: Duration = Duration::from_secs(300);
const TOPIC_KEYS: [&str; 6] = [
    MIN_IN_SYNC,
    "retention.bytes",
    "segment.bytes",
    "file.delete.delay.ms",
    "cleanup.policy",
    "remote.storage.enable",
];

pub(crate) async fn look(config: &Config, store: &Store, with_replicas: bool) -> Look {
    let deadline = Deadline::after(LIMIT);
    let quotas = async {
        quota_store::read(config, Via::Broker, Deadline::after(LIMIT / 2)).await.map(|it| QuotasSeen::of(&it))
    };
    if !with_replicas {
        let quotas = quotas.await;
        let is_braked = quotas.as_ref().is_ok_and(|it| it.brake != Brake::Off);
        return Look { quotas, peers: if is_braked { peers(config, store).await } else { None }, replicas: None };
    }
    let (quotas, peers) = tokio::join!(quotas, peers(config, store));
    // Without ZooKeeper's quorum, each question about settings would block one of the broker's few threads.
    let may_ask = !config.uses_zookeeper() || peers.is_some() || quotas.is_ok();
    // The sizes come last, because they count as measured when the reply arrives.
    Look { quotas, peers, replicas: if may_ask { replicas(config, deadline).await } else { None } }
}

pub(crate) async fn change(config: &Config, change: Change) -> Result<(), String> {
    let deadline = Deadline::after(CHANGE_LIMIT);
    let quotas = quota_store::read(config, Via::Broker, deadline).await?;
    let steps = change.steps(&quotas, UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let enough = Deadline::after(ENOUGH);
    let mut batches = 0;
    // The first batch has the default quotas. The next look finds the rest incomplete.
    let may_stop = |step: &Changes| {
        batches += usize::from(ends_batch(step));
        change.may_pause() && ends_batch(step) && batches >= 2 && enough.is_over()
    };
    quota_store::write(config, Via::Broker, &steps, deadline, may_stop).await
}

async fn peers(config: &Config, store: &Store) -> Option<BTreeMap<BrokerId, BrakeFacts>> {
    let online = store.last_presences(PEERS_LIMIT).await.ok()?;
    // The topic takes no writes, so the peers may have filled up since.
    if online.iter().all(|it| it.age > OVERDUE) && !online.is_empty() {
        return None;
    }
    let others = online.into_iter().filter(|it| it.node != config.this_node().name);
    let peers = others.filter_map(|online| {
        let node = config.nodes.iter().find(|node| node.name == online.node)?;
        let facts = online.facts.brake.unwrap_or_default();
        // Nor can the cluster count on a node whose quorum member is down, or that is about to stop.
        let is_tight = facts.is_tight || !online.seen.healthy;
        Some((node.broker, BrakeFacts { is_tight, ..facts }))
    });
    Some(peers.collect())
}

async fn replicas(config: &Config, deadline: Deadline) -> Option<Vec<Replica>> {
    let mut broker = own_broker(config, deadline).await.ok()?;
    let directories = broker.log_dirs(deadline.left()).await.ok()?;
    let names = BTreeSet::from_iter(directories.iter().flat_map(|it| &it.logs).map(|log| log.partition.0.clone()));
    let names = Vec::from_iter(names);
    let cluster =
        broker.metadata(Some(&Vec::from_iter(names.iter().map(String::as_str))), deadline.left()).await.ok()?;
    let settings = broker.topic_configs(&names, &TOPIC_KEYS, deadline.left() / 2).await.unwrap_or_default();
    let minimum = |topic: &str| settings.get(topic)?.as_ref().ok()?.get(MIN_IN_SYNC)?.trim().parse::<usize>().ok();
    let check = config.this_node().properties.iter().find(|it| it.key == "log.retention.check.interval.ms");
    let check = check.and_then(|it| it.value.trim().parse().ok()).map_or(RETENTION_CHECK, Duration::from_millis);

    let mut replicas = Vec::new();
    for directory in directories {
        // The configuration may write the same path in another way.
        let configured = config.kafka.log_dirs.iter().find(|path| *path == Path::new(&directory.path));
        let path = configured.map_or(directory.path, |path| path.display().to_string());
        for log in directory.logs {
            let (topic, index) = &log.partition;
            let partitions = cluster.topics.get(topic).map_or(&[][..], |topic| &topic.partitions);
            let seen = partitions.binary_search_by_key(index, |it| it.index).ok().and_then(|at| partitions.get(at));
            let (in_sync, needed): (Vec<BrokerId>, usize) = match seen {
                Some(seen) if !log.is_future && seen.replicas.contains(&config.this_node().broker) => {
                    // A dead broker may stay among the in-sync replicas for half a minute.
                    let live = seen.in_sync.iter().filter(|broker| cluster.brokers.contains_key(broker));
                    (live.copied().collect(), minimum(topic).unwrap_or(1).min(seen.replicas.len()))
                }
                Some(_) | None => (Vec::new(), 0),
            };
            replicas.push(Replica {
                limit: settings.get(topic).and_then(|it| limit(it.as_ref().ok()?, check)),
                is_in_sync: in_sync.contains(&config.this_node().broker),
                partition: log.partition,
                directory: path.clone(),
                bytes: log.bytes,
                in_sync,
                needed,
            });
        }
    }
    Some(replicas)
}

/// `check` is the interval at which the broker applies the retention of a topic with these `settings`.
fn limit(settings: &BTreeMap<String, String>, check: Duration) -> Option<Limit> {
    // No limit is -1, which is no u64.
    let number = |key: &str| settings.get(key)?.trim().parse::<u64>().ok();
    let deletes = settings.get("cleanup.policy")?.split(',').any(|policy| policy.trim() == "delete");
    // A tiered segment stays until its upload has worked.
    let is_tiered = settings.get("remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    let bytes = number("retention.bytes")?.checked_add(number("segment.bytes")?)?;
    let delay = Duration::from_millis(number("file.delete.delay.ms")?);
    (deletes && !is_tiered).then_some(Limit { bytes, check, delay })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retention_by_bytes_that_deletes_on_its_own_is_a_limit() {
        let with = |key: &str, value: &str| {
            let usual = [
                ("retention.bytes", "500"),
                ("segment.bytes", "100"),
                ("file.delete.delay.ms", "60000"),
                ("cleanup.policy", "compact,delete"),
                (key, value),
            ];
            limit(&usual.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(), RETENTION_CHECK)
        };
        assert_eq!(
            with("remote.storage.enable", "false"),
            Some(Limit { bytes: 600, check: RETENTION_CHECK, delay: Duration::from_secs(60) })
        );
        assert_eq!(
            [with("retention.bytes", "-1"), with("cleanup.policy", "compact"), with("remote.storage.enable", "true")],
            [None; 3]
        );
    }
}
