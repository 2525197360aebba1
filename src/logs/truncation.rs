//! Finds the partitions whose acknowledged records a follower truncates, in the log records of one broker process.
//! `jvm::reader` passes the records in. Pure.
//!
//! Records below the high watermark were on all in-sync replicas, so only a loss makes a follower truncate there.
//! Kafka has a warning for that, but 2.6 to 3.9 never log it: they compare after the truncation has lowered the
//! watermark. The checkpoint file is no substitute, because the broker may overwrite it at any moment. But a truncation
//! follows a change of the leader epoch, at which each release logs the watermark. So this file compares two records.
//!
//! After an unclean stop the watermark is that of the last checkpoint, up to 5 s old. The truncation of younger records
//! looks like that of unacknowledged ones, and is not found.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

use crate::model::PartitionId;

use super::LogRecord;
use super::evidence::SearchText;

/// `Partition.makeFollower`: "[Broker id=1] Follower t-0 starts at leader epoch 2 from offset 9 with high watermark 9."
static FOLLOWER: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("] Follower "));
const FOLLOWER_LOGGER: &[u8] = b"state.change.logger";
/// `Log.truncateTo`, later `UnifiedLog`: "[Log partition=t-0, dir=/d] Truncating to offset 5", and in 4.3 before it
/// "[..] Truncating t-0 to offset 5 below high watermark 9". `truncateFullyAndStartAt` logs neither.
static TRUNCATING: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("] Truncating "));
/// Other threads truncate future logs and the metadata log.
const FETCHER_THREAD: &[u8] = b"ReplicaFetcherThread";
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";
/// Bytes of a message that are searched: enough for the longest topic name twice, and a directory.
pub(super) const SEARCHED: usize = 2048;
/// The watermarks of at least this many partitions are kept, and of at most twice as many: deleted topics must not add
/// up. Each takes about 30 bytes.
const GENERATION: usize = 100_000;

#[derive(Debug, Default)]
pub struct TruncationWatch {
    /// The high watermark with which each partition last became a follower, by the hash of its name.
    newer: BTreeMap<u64, u64>,
    older: BTreeMap<u64, u64>,
}

impl TruncationWatch {
    /// The partition, if this record proves that it loses acknowledged records.
    pub fn record(&mut self, record: &LogRecord<'_>) -> Option<PartitionId> {
        // With an operator's own layout the thread is unknown, and each record is searched.
        let is_unknown = record.thread.is_empty();
        let message = record.message.get(..SEARCHED).unwrap_or(record.message);
        if (is_unknown || record.logger == FOLLOWER_LOGGER)
            && let Some(rest) = FOLLOWER.after(message)
        {
            self.follow(&String::from_utf8_lossy(rest));
        } else if (is_unknown || record.thread.starts_with(FETCHER_THREAD)) && TRUNCATING.is_in(message) {
            return self.truncate(&String::from_utf8_lossy(message));
        }
        None
    }

    fn follow(&mut self, text: &str) {
        let Some((name, rest)) = text.split_once(" starts at leader epoch ") else { return };
        self.forget(name);
        // An empty log has nothing to lose.
        if let Some(watermark @ 1..) = rest.split_once(" high watermark ").and_then(|(_, rest)| number(rest)) {
            if self.newer.len() == GENERATION {
                self.older = std::mem::take(&mut self.newer);
            }
            self.newer.insert(key(name), watermark);
        }
    }

    fn truncate(&mut self, message: &str) -> Option<PartitionId> {
        let (log, rest) = message.split_once("] Truncating ")?;
        let name = log.split_once("Log partition=")?.1.split_once(", dir=")?.0;
        let is_loss = match rest.strip_prefix("to offset ") {
            Some(offset) => number(offset)? < *self.newer.get(&key(name)).or_else(|| self.older.get(&key(name)))?,
            // The warning about a future log has "future" before the name.
            None => rest.strip_prefix(name)?.strip_prefix(" to offset ")?.contains(" below high watermark "),
        };
        let (topic, index) = name.rsplit_once('-')?;
        if !is_loss || topic == METADATA_TOPIC {
            return None;
        }
        // A follower may truncate in several steps, one for each leader epoch.
        self.forget(name);
        Some((topic.to_owned(), index.parse().ok()?))
    }

    fn forget(&mut self, name: &str) {
        self.newer.remove(&key(name));
        self.older.remove(&key(name));
    }
}

fn key(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(name.as_bytes());
    hasher.finish()
}

/// The number with which `text` begins.
fn number(text: &str) -> Option<u64> {
    text.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Priority;

    const FETCHER: &str = "ReplicaFetcherThread-0-2";
    /// The messages with which a follower of each release lost the offsets 10 to 19.
    const RELEASES: [&[&str]; 3] = [
        &[
            "[Broker id=1] Follower t-0 starts at leader epoch 3 from offset 20 with high watermark 20. Previous leader epoch was -1.",
            "[Log partition=t-0, dir=/data/kafka] Truncating to offset 10",
        ],
        &[
            "[Broker id=1] Follower t-0 starts at leader epoch 3 from offset 20 with partition epoch 4 and high watermark 20. Current leader is 2. Previous leader Some(2) and previous leader epoch was 3.",
            "[ReplicaFetcher replicaId=1, leaderId=2, fetcherId=0] Truncating partition t-0 with TruncationState(offset=10, completed=true) due to leader epoch and offset EpochEndOffset(errorCode=0, partition=0, leaderEpoch=0, endOffset=10)",
            "[UnifiedLog partition=t-0, dir=/data/kafka] Truncating to offset 10",
        ],
        &[
            "[Broker id=1] Follower t-0 starts at leader epoch 3 from offset 20 with partition epoch 4 and high watermark 20. Current leader is 2. Previous leader Optional[2] and previous leader epoch was 3.",
            "[UnifiedLog partition=t-0, dir=/data/kafka] Truncating t-0 to offset 10 below high watermark 20",
            "[UnifiedLog partition=t-0, dir=/data/kafka] Truncating to offset 10",
        ],
    ];
    const FOLLOWS: &str = RELEASES[0][0];
    const TRUNCATES: &str = RELEASES[0][1];
    const WARNS: &str = RELEASES[2][1];

    /// `thread` logs all messages except those of the state change logger.
    fn found(thread: &str, messages: &[impl AsRef<str>]) -> Vec<String> {
        let mut watch = TruncationWatch::default();
        let lost = messages.iter().map(AsRef::as_ref).filter_map(|message| {
            let (logger, thread) = match message.starts_with("[Broker ") {
                true => ("state.change.logger", "data-plane-kafka-request-handler-3"),
                false => ("kafka.log.Log", thread),
            };
            let record = LogRecord::plain(Priority::Info, message.as_bytes());
            watch.record(&LogRecord { logger: logger.as_bytes(), thread: thread.as_bytes(), ..record })
        });
        lost.map(|(topic, index)| format!("{topic} {index}")).collect()
    }

    #[test]
    fn a_truncation_below_the_high_watermark_is_found_once_in_each_release_and_layout() {
        for messages in RELEASES {
            assert_eq!(found(FETCHER, messages), ["t 0"], "{messages:?}");
            let stock = messages.iter().map(|message| format!("[2026-12-30 12:00:00,000] INFO {message} (logger)"));
            assert_eq!(found("", &stock.collect::<Vec<_>>()), ["t 0"], "{messages:?}");
        }
        assert_eq!(found(FETCHER, &[FOLLOWS, TRUNCATES, &TRUNCATES.replace("10", "5")]), ["t 0"]);
        assert_eq!(found(FETCHER, &[FOLLOWS, TRUNCATES].map(|it| it.replace("t-0", "a-1.b-12"))), ["a-1.b 12"]);
        assert_eq!(found(FETCHER, &[WARNS]), ["t 0"], "an earlier supervisor has read the watermark");
    }

    #[test]
    fn other_truncations_are_no_loss() {
        let none = |thread: &str, messages: &[&str]| assert_eq!(found(thread, messages), [""; 0], "{messages:?}");
        none(FETCHER, &[&FOLLOWS.replace("watermark 20", "watermark 10"), TRUNCATES]);
        none(FETCHER, &[&FOLLOWS.replace("t-0", "t-1"), TRUNCATES]);
        // The topic was deleted and created again.
        none(FETCHER, &[FOLLOWS, &FOLLOWS.replace("20", "0"), TRUNCATES]);
        none("ReplicaAlterLogDirsThread-0", &[FOLLOWS, TRUNCATES]);
        none("", &[&WARNS.replace("Truncating", "Truncating future")]);
        none("", &[&WARNS.replace("t-0", "__cluster_metadata-0")]);
        for message in [
            "[Log partition=t-0, dir=/d] Truncating to 0 has no effect as the largest offset in the log is -1",
            "[ReplicaFetcher replicaId=1, leaderId=2, fetcherId=0] Truncating partition t-0 to local high watermark 0",
            "[ReplicaFetcher replicaId=1, leaderId=2, fetcherId=0] Reset fetch offset for partition t-0 from 20 to current leader's start offset 90",
            "[Log partition=t-0, dir=/d] Truncating to offset ",
        ] {
            none(FETCHER, &[FOLLOWS, message]);
        }
    }

    #[test]
    fn only_the_oldest_watermarks_are_forgotten() {
        let mut watch = TruncationWatch::default();
        (0..=2 * GENERATION).for_each(|n| watch.follow(&format!("t-{n} starts at leader epoch 1 high watermark 20")));
        assert_eq!(watch.newer.len() + watch.older.len(), GENERATION + 1);
        assert_eq!(watch.truncate(TRUNCATES), None);
        assert!(watch.truncate(&TRUNCATES.replace("t-0", &format!("t-{GENERATION}"))).is_some());
    }
}
