//! Chooses the topic and the settings that would free the disks that run out. The operator decides.

use super::nodes::Disk;
use super::topics::{POLICY, RETENTION_BYTES, RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS, TIERED, TopicUse};

/// Topics are compared by their size after so many seconds, so that a runaway producer outweighs a large quiet topic.
const HORIZON: u64 = 600;
/// The age of the records is unknown, and a disk can fill within minutes.
const SHORT_RETENTION_MS: u64 = 5 * 60_000;
const SHORT_SEGMENT_MS: u64 = 60_000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Advice {
    Shorten {
        topic: String,
        limit: Limit,
    },
    /// Its `cleanup.policy` lacks `delete`.
    Compacted(String),
    Internal(String),
    Tiered(String),
    OtherFiles,
    Inodes,
    /// No broker has reported the topics on these disks, or their settings.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// For each partition.
    Bytes(u64),
    /// Kafka deletes whole segments, and keeps one that is still written. So a partition with only one must begin new ones.
    Age { retention_ms: u64, segment_ms: u64 },
}

impl Limit {
    /// The value of `--add-config`.
    pub(crate) fn settings(self) -> String {
        match self {
            Limit::Bytes(bytes) => format!("{RETENTION_BYTES}={bytes}"),
            Limit::Age { retention_ms, segment_ms } => {
                format!("{RETENTION_MS}={retention_ms},{SEGMENT_MS}={segment_ms}")
            }
        }
    }
}

/// `topics` are those on the `disks`.
pub(super) fn choose<'a>(disks: impl IntoIterator<Item = &'a Disk>, topics: &[TopicUse]) -> Advice {
    let weight = |topic: &TopicUse| topic.bytes.saturating_add(topic.growth.unwrap_or(0).saturating_mul(HORIZON));
    let disks = Vec::from_iter(disks);
    let other = disks.iter().filter_map(|disk| disk.other_bytes).fold(0, u64::saturating_add);
    if disks.iter().any(|disk| disk.other_files_grow) || other > topics.iter().map(weight).fold(0, u64::saturating_add)
    {
        return Advice::OtherFiles;
    }
    let Some(top) = topics.iter().max_by_key(|topic| weight(topic)) else { return Advice::Unknown };
    let topic = top.name.clone();
    match top.settings.get(POLICY) {
        None => Advice::Unknown,
        Some(policy) if !policy.contains("delete") => Advice::Compacted(topic),
        Some(_) if topic.starts_with("__") => Advice::Internal(topic),
        Some(_) if top.settings.get(TIERED).is_some_and(|it| it == "true") => Advice::Tiered(topic),
        Some(_) => Advice::Shorten { topic, limit: shorter(top) },
    }
}

/// Never raises a limit.
fn shorter(topic: &TopicUse) -> Limit {
    // -1 is no limit.
    let current = |key| topic.number(key).and_then(|it| u64::try_from(it).ok()).unwrap_or(u64::MAX);
    // The oldest segment goes only if the others have at least the limit, also in a somewhat smaller partition.
    let others = topic.largest_replica.saturating_sub(current(SEGMENT_BYTES));
    if others >= current(SEGMENT_BYTES) / 10 {
        return Limit::Bytes((others / 4 * 3).min(topic.largest_replica.min(current(RETENTION_BYTES)) / 2));
    }
    Limit::Age {
        retention_ms: SHORT_RETENTION_MS.min(current(RETENTION_MS) / 2),
        segment_ms: SHORT_SEGMENT_MS.min(current(SEGMENT_MS)),
    }
}
