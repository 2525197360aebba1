//! Finds partitions of this node whose oldest segment has a time in the future. The retention deletes segments in order, so
//! it deletes none of them. A broker could tell that too, but it would map the index of every segment for it.
//!
//! Effects: reads the end of one small file of each partition; queries a broker; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use crate::checks::data_files::{entries, name};
use crate::checks::{Finding, Weight};
use crate::machine::background::spawn_blocking;
use crate::machine::clock::unix_seconds;
use crate::machine::deadline::Deadline;
use crate::model::PartitionId;

use super::{Cluster, and_more};

/// In seconds. Less is a wrong clock or time zone, and passes.
const FAR: i64 = 24 * 3600;
/// An entry of a time index has a time and an offset.
const ENTRY: u64 = 12;
const READ_LIMIT: Duration = Duration::from_secs(2);

pub(super) async fn findings(cluster: &Cluster<'_>) -> Vec<Finding> {
    let node = cluster.config.this_node();
    let own = cluster.partitions().filter(|(_, it)| node.roles.kafka && it.replicas.contains(&node.broker));
    let (own, log_dirs) = (Vec::from_iter(own.map(|(of, _)| of)), cluster.config.kafka.log_dirs.clone());
    let read = timeout(READ_LIMIT * 2, spawn_blocking(move || in_the_future(own, &log_dirs))).await;
    let mut blocked = read.ok().and_then(Result::ok).unwrap_or_default();
    if blocked.is_empty() {
        return Vec::new();
    }
    let topics = Vec::from_iter(BTreeSet::from_iter(blocked.iter().map(|(of, _)| of.0.clone())));
    let mut client = cluster.client.connector().client(cluster.client.address().to_owned());
    let keys = ["cleanup.policy", "retention.ms", "retention.bytes"];
    let settings = client.topic_configs(&topics, &keys, cluster.limit()).await.unwrap_or_default();
    blocked.retain(|(of, _)| {
        let Some(Ok(settings)) = settings.get(&of.0) else { return false };
        let [policy, time, size] = keys.map(|key| settings.get(key).map_or("", String::as_str));
        policy.contains("delete") && time != "-1" && size == "-1"
    });
    let Some((of @ (topic, _), days)) = blocked.first() else { return Vec::new() };
    let text = format!(
        "the retention deletes nothing of {}, because its oldest segment has a time {days} days in the future",
        and_more(of, blocked.len())
    );
    let remedy = format!(
        "a shorter retention.ms does not help: set a size for each partition, which deletes its oldest records: {} --alter \
         --topic {topic} --add-config retention.bytes=BYTES, or use kafka-delete-records.sh; then correct the producer",
        cluster.tool("kafka-configs.sh")
    );
    vec![Finding::new(Weight::Warn, "retention-blocked", text, remedy)]
}

/// Each with the days until its time. Blocks.
fn in_the_future(partitions: Vec<PartitionId>, log_dirs: &[PathBuf]) -> Vec<(PartitionId, i64)> {
    let (deadline, now) = (Deadline::after(READ_LIMIT), unix_seconds().cast_signed());
    let examine = |of: PartitionId| {
        let time = log_dirs.iter().find_map(|it| time_of_oldest(&it.join(format!("{}-{}", of.0, of.1))))?;
        let ahead = time / 1000 - now;
        (ahead > FAR).then_some((of, ahead / FAR))
    };
    partitions.into_iter().take_while(|_| !deadline.is_over()).filter_map(examine).collect()
}

/// The latest time in the oldest segment. The index of the only segment ends with zeros.
fn time_of_oldest(partition: &Path) -> Option<i64> {
    let oldest = entries(partition).ok()?.into_iter().filter(|path| name(path).ends_with(".timeindex")).min()?;
    let (index, mut time) = (File::open(oldest).ok()?, [0; 8]);
    let last = (index.metadata().ok()?.len() / ENTRY).checked_sub(1)? * ENTRY;
    index.read_exact_at(&mut time, last).ok()?;
    Some(i64::from_be_bytes(time))
}
