//! Finds hanging transactions: open ones that are older than a coordinator allows, and that none of them knows.
//!
//! Effects: queries the brokers; the clock.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::checks::{Finding, Weight};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::broker::KafkaErrorKind;
use crate::client::kafka::requests::Reason;
use crate::client::kafka::settings::Resource;
use crate::client::kafka::transactions::OpenTransaction;
use crate::machine::clock::unix_seconds;
use crate::model::{BrokerId, PartitionId, Span};

use super::{Cluster, and_more};

const TIMEOUT_KEY: &str = "transaction.max.timeout.ms";
const DEFAULT_TIMEOUT: u64 = 900_000;
/// So many open transactions of each broker are read.
const READ: usize = 200;
/// A producer that replays records gives them old times. Before Kafka 3.0 only a second look tells its transactions.
const SECOND_LOOK: Duration = Duration::from_secs(1);

type Open = Vec<(PartitionId, BrokerId, OpenTransaction)>;

pub(super) async fn findings(cluster: &Cluster<'_>) -> Vec<Finding> {
    let mut led: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for (of, leader) in cluster.partitions().filter_map(|(of, partition)| Some((of, partition.leader?))) {
        led.entry(leader).or_default().push(of);
    }
    let mut old = Open::new();
    for (broker, unstable) in unstable(cluster, led).await {
        old.extend(older_than_allowed(cluster, broker, unstable).await.unwrap_or_default());
    }
    if old.is_empty() {
        return Vec::new();
    }
    let Some(is_proven) = drop_coordinated(cluster, &mut old).await else { return Vec::new() };
    if !is_proven {
        sleep(SECOND_LOOK).await;
    }
    // A transaction may have ended before its coordinator was asked.
    let mut led: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    old.iter().for_each(|(of, broker, _)| led.entry(*broker).or_default().push(of.clone()));
    let still: BTreeMap<PartitionId, i64> = unstable(cluster, led).await.into_iter().flat_map(|it| it.1).collect();
    old.retain(|(of, _, open)| still.get(of) == Some(&open.offset));
    Vec::from_iter(old.first().map(|first| finding(cluster, first, old.len(), is_proven)))
}

async fn unstable(
    cluster: &Cluster<'_>,
    led: BTreeMap<BrokerId, Vec<PartitionId>>,
) -> Vec<(BrokerId, BTreeMap<PartitionId, i64>)> {
    let limit = cluster.limit();
    let asks = led.into_iter().filter_map(|(broker, partitions)| {
        let mut client = cluster.client_of(broker)?;
        Some(async move { (broker, client.unstable(&partitions, limit).await.unwrap_or_default()) })
    });
    in_parallel(asks).await.into_iter().flatten().filter(|(_, found)| !found.is_empty()).collect()
}

async fn older_than_allowed(
    cluster: &Cluster<'_>,
    broker: BrokerId,
    unstable: BTreeMap<PartitionId, i64>,
) -> Option<Open> {
    let mut client = cluster.client_of(broker)?;
    let levels = client.settings(&[Resource::Broker(broker)], &[TIMEOUT_KEY], cluster.limit()).await;
    let set = levels.ok().and_then(|mut all| all.pop()?.file.remove(TIMEOUT_KEY)?.parse().ok());
    let mut old = Open::new();
    for (of, offset) in unstable.into_iter().take(READ) {
        let Ok(Some(open)) = client.transaction_at(&of, offset, cluster.limit()).await else { continue };
        if age(&open).as_millis() > set.unwrap_or(DEFAULT_TIMEOUT).into() {
            old.push((of, broker, open));
        }
    }
    Some(old)
}

/// A time in the future says as little as one in the past that the transaction is young.
fn age(open: &OpenTransaction) -> Duration {
    Duration::from_secs(unix_seconds().cast_signed().abs_diff(open.time / 1000))
}

/// Drops those that a coordinator will end. Returns whether the release and the rights let kafka-node know; `None` if a
/// coordinator is missing.
async fn drop_coordinated(cluster: &Cluster<'_>, old: &mut Open) -> Option<bool> {
    let states = cluster.metadata.topics.get("__transaction_state").into_iter().flat_map(|topic| &topic.partitions);
    states.map(|partition| partition.leader).collect::<Option<Vec<_>>>()?;
    let producers = Vec::from_iter(old.iter().map(|(_, _, open)| open.producer));
    for broker in cluster.metadata.brokers.keys() {
        match cluster.client_of(*broker)?.coordinated(&producers, cluster.limit()).await {
            Ok(known) => old.retain(|(of, _, open)| !known.contains(&(open.producer, of.clone()))),
            Err(error) if matches!(error.kind, KafkaErrorKind::Version(_)) => return Some(false),
            Err(error) if error.is(Reason::TransactionalIdAuthorizationFailed) => return Some(false),
            Err(_) => return None,
        }
    }
    Some(true)
}

fn finding(
    cluster: &Cluster<'_>,
    first: &(PartitionId, BrokerId, OpenTransaction),
    count: usize,
    is_proven: bool,
) -> Finding {
    let (of @ (topic, index), broker, open) = first;
    let text = format!(
        "a transaction {} in {} on {}, at offset {} from {} ago: consumers with read_committed stop there, and so does compaction",
        if is_proven { "hangs" } else { "may hang" },
        and_more(of, count),
        cluster.name(*broker),
        open.offset,
        Span(age(open))
    );
    let tool = cluster.tool("kafka-transactions.sh");
    let remedy = match is_proven {
        true => format!(
            "list them: {tool} find-hanging --broker-id {broker}; abort this one, whose records are then lost: {tool} abort \
             --topic {topic} --partition {index} --start-offset {}",
            open.offset
        ),
        false => format!(
            "that is the time which its producer {} has set; it hangs only if the offset is the same after {TIMEOUT_KEY}: then \
             see \"Consumers stand still\" in docs/guides/troubleshooting.md",
            open.producer
        ),
    };
    Finding::new(if is_proven { Weight::Warn } else { Weight::Advise }, "transaction-hanging", text, remedy)
}
