//! Finds the partitions of which a log recovery empties a segment, in the log records of one JVM. `jvm::reader` passes the
//! records in. Pure.
//!
//! `LogLoader.recoverLog` first says that it empties a segment, and only if that had records, that it has truncated it.
//! The second record alone follows a torn last batch, which is usual after a power cut.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::model::{PartitionId, Priority};

use super::LogRecord;
use super::evidence::SearchText;
use super::truncation::{METADATA_TOPIC, SEARCHED};

/// "[LogLoader partition=t-0, dir=/d] Found invalid offset during recovery. Deleting the corrupt segment and .."
static EMPTIES: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("Deleting the corrupt segment"));
/// "[LogLoader partition=t-0, dir=/d] Corruption found in segment 0, truncating to offset 0"
static TRUNCATED: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("] Corruption found in segment "));

#[derive(Debug)]
pub struct EmptiedWatch {
    /// A broker fetches its copy of the metadata again, so only a controller's log counts.
    has_controller: bool,
    /// The partitions between the two records.
    announced: BTreeSet<PartitionId>,
}

impl EmptiedWatch {
    pub fn new(has_controller: bool) -> EmptiedWatch {
        EmptiedWatch { has_controller, announced: BTreeSet::new() }
    }

    /// The partition, if this record proves that it has lost the records of a segment.
    pub fn record(&mut self, record: &LogRecord<'_>) -> Option<PartitionId> {
        // With an operator's own layout the level may be unknown, as the thread is.
        if record.priority != Priority::Warning && !record.thread.is_empty() {
            return None;
        }
        let message = record.message.get(..SEARCHED).unwrap_or(record.message);
        if EMPTIES.is_in(message) {
            let counts = |(topic, _): &PartitionId| self.has_controller || topic != METADATA_TOPIC;
            self.announced.extend(partition(message).filter(counts));
        } else if !self.announced.is_empty() && TRUNCATED.is_in(message) {
            return self.announced.take(&partition(message)?);
        }
        None
    }
}

fn partition(message: &[u8]) -> Option<PartitionId> {
    let message = String::from_utf8_lossy(message);
    let (topic, index) = message.split_once(" partition=")?.1.split_once(", dir=")?.0.rsplit_once('-')?;
    Some((topic.to_owned(), index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTIES: &str = "[LogLoader partition=a-b-7, dir=/d] Found invalid offset during recovery. Deleting the corrupt segment and creating an empty one with starting offset 0";
    const TRUNCATED: &str = "[LogLoader partition=a-b-7, dir=/d] Corruption found in segment 0, truncating to offset 0";

    fn found(has_controller: bool, messages: &[impl AsRef<str>]) -> Vec<PartitionId> {
        let mut watch = EmptiedWatch::new(has_controller);
        let record = |message: &str| {
            watch.record(&LogRecord {
                thread: b"log-recovery-0",
                ..LogRecord::plain(Priority::Warning, message.as_bytes())
            })
        };
        messages.iter().map(AsRef::as_ref).filter_map(record).collect()
    }

    #[test]
    fn a_segment_that_had_records_is_a_loss_and_a_torn_batch_is_none() {
        assert_eq!(found(false, &[EMPTIES, TRUNCATED, TRUNCATED]), [("a-b".to_owned(), 7)]);
        assert_eq!(found(false, &[TRUNCATED]), []);
        assert_eq!(found(false, &[EMPTIES, &TRUNCATED.replace("a-b-7", "a-b-8")]), []);
    }

    #[test]
    fn the_metadata_counts_only_on_a_controller() {
        let messages = [EMPTIES, TRUNCATED].map(|it| it.replace("a-b-7", "__cluster_metadata-0"));
        assert_eq!([false, true].map(|has_controller| found(has_controller, &messages).len()), [0, 1]);
    }
}
