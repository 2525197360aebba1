//! The terms in which copies of a log are compared, and what the cluster's metadata says about a partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::model::{BrokerId, Counted, PartitionId};

/// Where a copy of a log ends. The greater one is the fuller one. The epoch counts first: a longer log of an earlier
/// epoch ends with records that a later leader did not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last batch.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

impl LogEnd {
    /// A log that has never had a record, or that is gone.
    pub const EMPTY: LogEnd = LogEnd { epoch: -1, offset: 0 };

    /// The end of the snapshot of a KRaft metadata log with this file name, `END-EPOCH.checkpoint`.
    pub fn of_snapshot(name: &str) -> Option<LogEnd> {
        let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        Some(LogEnd { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? })
    }

    /// A log whose records have all expired shows no epoch, so then the offsets decide.
    pub fn is_fuller_than(self, other: LogEnd) -> bool {
        let has_expired = |end: LogEnd| end.epoch == LogEnd::EMPTY.epoch && end.offset > 0;
        if has_expired(self) || has_expired(other) { self.offset > other.offset } else { self > other }
    }
}

/// The header of a record batch, in Kafka's record format 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchHeader {
    pub first_offset: i64,
    pub end: LogEnd,
    /// The size of the whole batch.
    pub bytes: u32,
    pub checksum: u32,
    /// The latest timestamp of its records, in milliseconds since 1970.
    pub time: i64,
}

impl BatchHeader {
    /// The bytes that [`BatchHeader::parse`] needs. No batch is shorter.
    pub const SIZE: usize = 61;

    /// `None` unless `bytes` begin with a header. A power cut can leave zeros, and Kafka before 0.11 another format.
    pub fn parse(bytes: &[u8]) -> Option<BatchHeader> {
        let int = |at: usize| Some(i32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let long = |at: usize| Some(i64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let size = u32::try_from(int(8)?).ok()?.checked_add(12)?;
        if bytes.len() < BatchHeader::SIZE || bytes.get(16) != Some(&2) || (size as usize) < BatchHeader::SIZE {
            return None;
        }
        let first_offset = long(0)?;
        let end = LogEnd { epoch: int(12)?, offset: first_offset.checked_add(i64::from(int(23)?) + 1)? };
        Some(BatchHeader { first_offset, end, bytes: size, checksum: int(17)?.cast_unsigned(), time: long(35)? })
    }
}

/// A partition as ZooKeeper or the controllers store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionState {
    pub id: PartitionId,
    pub replicas: Vec<BrokerId>,
    /// The broker may be down: only a running controller changes this.
    pub leader: Option<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    /// Kafka 4's eligible leader replicas. They are elected if no replica is in sync, unless their stop was unclean.
    pub eligible: Vec<BrokerId>,
    /// Those of them that the controllers have not fenced yet, and so would elect even if they are down.
    pub unfenced_eligible: Vec<BrokerId>,
    /// The broker that Kafka 4 elects if no replica is in sync or eligible, whatever its disk has.
    pub last_leader: Option<BrokerId>,
    /// `unclean.leader.election.enable`: without a leader, Kafka elects any replica that runs.
    pub elects_unclean: bool,
}

/// What a node's disks have. Its supervisor tells other nodes while the broker waits.
///
/// Nodes of all versions share the fields, so new ones must be optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInventory {
    /// A log directory has a partition.
    pub has_partitions: bool,
    /// The last change in the broker's copy of the KRaft metadata that a quorum has certainly committed.
    pub committed: Option<LogEnd>,
    /// The end of the metadata log of the node's controller.
    pub controller: Option<LogEnd>,
    /// Where replicas end, by topic and index: those that have lost records, and those without a leader.
    pub ends: BTreeMap<String, BTreeMap<i32, LogEnd>>,
    /// See [`super::marks::Standing::BehindSince`].
    pub behind_since: Option<u64>,
}

impl NodeInventory {
    pub fn note_end(&mut self, (topic, index): &PartitionId, end: LogEnd) {
        self.ends.entry(topic.clone()).or_default().insert(*index, end);
    }

    /// `None` if the node has not told.
    pub fn end_of(&self, (topic, index): &PartitionId) -> Option<LogEnd> {
        self.ends.get(topic)?.get(index).copied()
    }
}

/// The records of one replica that its leader does not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    pub partition: PartitionId,
    pub broker: BrokerId,
    pub offsets: Range<i64>,
    /// The replica's directory, if it is on this node.
    pub directory: Option<PathBuf>,
}

impl Tail {
    /// The directory of the copy.
    pub fn place(&self, state_dir: &Path) -> PathBuf {
        let Range { start, end } = self.offsets;
        state_dir.join("kept").join(format!("{}.broker-{}.{start}-{end}", partition_name(&self.partition), self.broker))
    }
}

/// The name of a partition in messages, and of its directory.
pub fn partition_name((topic, index): &PartitionId) -> String {
    format!("{topic}-{index}")
}

/// The partition whose directory has this name.
pub fn partition_of(name: &str) -> Option<PartitionId> {
    let (topic, index) = name.rsplit_once('-')?;
    Some((topic.to_owned(), index.parse().ok()?))
}

/// The names of partitions for a sentence. Those of the operator's topics come first.
pub fn named<'a>(partitions: impl IntoIterator<Item = &'a PartitionId>) -> Counted {
    let mut sorted: Vec<&PartitionId> = partitions.into_iter().collect();
    sorted.sort_by_key(|partition| (partition.0.starts_with("__"), *partition));
    let mut names = Counted::default();
    for partition in sorted {
        names.add(partition_name(partition));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::records::first_snapshot;

    #[test]
    fn a_header_is_read_and_zeros_are_none() {
        let bytes = first_snapshot(&[]);
        let first = BatchHeader::parse(&bytes).expect("a batch");
        let second = BatchHeader::parse(&bytes[first.bytes as usize..]).expect("the next batch");
        assert_eq!((second.first_offset, second.end), (1, LogEnd { epoch: 0, offset: 2 }));
        assert_eq!(BatchHeader::parse(&bytes[..BatchHeader::SIZE - 1]), None);
        assert_eq!(BatchHeader::parse(&[0; 100]), None);
    }

    #[test]
    fn a_later_epoch_outweighs_a_longer_log() {
        assert!(LogEnd { epoch: 4, offset: 100 } > LogEnd { epoch: 3, offset: 200 });
        assert!(LogEnd { epoch: 0, offset: 1 } > LogEnd::EMPTY);
        let (expired, behind) = (LogEnd { epoch: -1, offset: 500 }, LogEnd { epoch: 3, offset: 400 });
        assert!(expired.is_fuller_than(behind) && !behind.is_fuller_than(expired));
    }

    #[test]
    fn only_the_directory_of_a_partition_has_its_name() {
        assert_eq!(partition_of("a-b-12"), Some(("a-b".to_owned(), 12)));
        for name in ["a-0.17ab-delete", "a-0.17ab-future", "a-0.17ab-stray", "meta.properties"] {
            assert_eq!(partition_of(name), None, "{name}");
        }
    }
}
