//! Decides whether a power cut may have lost acknowledged records, and from when.
//!
//! Each node publishes the last [`Gap`] in its broker's service. A node that has lost its page cache compares its own with
//! those of the other replicas: one that served during the cut has the records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{BrokerId, Gap, PartitionId};

/// The last signs of life of machines that fail together are at most this many milliseconds apart.
const TOGETHER: u64 = 15_000;
/// How long a busy disk may take after Linux has begun to write.
const BACKLOG: Duration = Duration::from_secs(120);

/// What a log directory shows of the broker's last run. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Traces {
    /// The page cache of that run is gone, and nothing proves that the disk had all of its records.
    pub is_cut: bool,
    /// The last probe of the disk.
    pub probed: Option<u64>,
    /// The write-back has synced all records from before this time.
    pub synced: Option<u64>,
    /// The write-back was off, so only an estimate can be more recent than `synced`.
    pub is_left_to_linux: bool,
}

/// What the cluster shows after the broker's return.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Aftermath {
    /// The partitions of clients that this broker has, each with its other replicas.
    pub partitions: Vec<(PartitionId, Vec<BrokerId>)>,
    /// The other brokers that run, each with the gap that its node publishes.
    pub running: Vec<(BrokerId, Option<Gap>)>,
    /// All other nodes are healthy, so none has a gap that it has not published yet.
    pub is_settled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Records that were acknowledged before this time are safe.
    pub since: u64,
    pub partitions: BTreeSet<PartitionId>,
}

/// The gap before a start. The last run was ready at `began`; `of_linux` is the time after which Linux writes a file back.
pub fn gap(directories: &[Traces], began: u64, of_linux: Duration) -> Gap {
    let from = directories.iter().flat_map(|it| it.probed.max(it.synced)).fold(began, u64::max);
    let by_linux = |time: u64| time.saturating_sub((of_linux + BACKLOG).as_millis() as u64);
    // The write-back falls behind when the disk is slow, and then Linux may have no limit either.
    let since = |it: &Traces| match it.synced {
        synced if it.is_left_to_linux => synced.unwrap_or_default().max(by_linux(from)),
        Some(synced) => synced,
        None => by_linux(began),
    };
    Gap { from, until: None, unwritten_since: directories.iter().filter(|it| it.is_cut).map(since).min() }
}

/// `None` if each partition has a replica that has survived the cut in `own`.
pub fn missing(own: Gap, aftermath: &Aftermath) -> Option<Missing> {
    let running = BTreeMap::from_iter(aftermath.running.iter().copied());
    let has_survived =
        |broker: &BrokerId| running.get(broker).is_some_and(|gap| !gap.is_some_and(|gap| overlaps(gap, own.from)));
    let mut missing = Missing { since: own.unwritten_since?, partitions: BTreeSet::new() };
    for (partition, others) in aftermath.partitions.iter().filter(|(_, others)| !others.iter().any(has_survived)) {
        // Any of the replicas that failed together may have become the leader.
        let together = others.iter().filter_map(|it| *running.get(it)?).filter(|gap| fails_at(*gap, own.from));
        missing.since = together.filter_map(|gap| gap.unwritten_since).fold(missing.since, u64::min);
        missing.partitions.insert(partition.clone());
    }
    Some(missing).filter(|it| !it.partitions.is_empty())
}

/// Whether the broker with this gap was down at the time `cut`, or lost its power too.
fn overlaps(gap: Gap, cut: u64) -> bool {
    fails_at(gap, cut) || (gap.from <= cut && gap.until.is_none_or(|until| until >= cut))
}

/// This does not depend on a clock after the boot, which may be wrong.
fn fails_at(gap: Gap, cut: u64) -> bool {
    gap.unwritten_since.is_some() && gap.from.abs_diff(cut) <= TOGETHER
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINUX: Duration = Duration::from_secs(35);

    fn down(from: u64, until: u64) -> Gap {
        Gap { from: from * 1000, until: Some(until * 1000), unwritten_since: None }
    }

    fn cut(at: u64, until: u64) -> Gap {
        Gap { unwritten_since: Some((at - 1) * 1000), ..down(at, until) }
    }

    /// Broker 1 was cut at 1000 s. `orders` is on all three brokers, `pairs` on 1 and 2.
    fn after(running: &[(i32, Option<Gap>)]) -> Option<String> {
        let on = |topic: &str, others: &[i32]| ((topic.to_owned(), 0), others.iter().copied().map(BrokerId).collect());
        let aftermath = Aftermath {
            partitions: vec![on("orders", &[2, 3]), on("pairs", &[2])],
            running: running.iter().map(|(id, gap)| (BrokerId(*id), *gap)).collect(),
            is_settled: true,
        };
        let Missing { since, partitions } = missing(cut(1000, 1100), &aftermath)?;
        Some(format!("{} {}", since / 1000, Vec::from_iter(partitions.into_iter().map(|it| it.0)).join(" ")))
    }

    #[test]
    fn a_cut_of_all_replicas_counts_from_the_earliest_mark() {
        assert_eq!(after(&[(2, Some(cut(998, 1090))), (3, Some(cut(1003, 1200)))]).unwrap(), "997 orders pairs");
        let wrong_clocks = [(2, Some(cut(1001, 5))), (3, Some(cut(1001, 5)))];
        assert_eq!(after(&wrong_clocks).unwrap(), "999 orders pairs");
    }

    #[test]
    fn a_replica_that_served_during_the_cut_has_the_records() {
        for gap in [None, Some(down(900, 990)), Some(down(1005, 1050)), Some(cut(500, 600)), Some(cut(1060, 1100))] {
            assert_eq!(after(&[(2, gap)]), None, "{gap:?}");
            assert_eq!(after(&[(2, Some(cut(1000, 1100))), (3, gap)]).unwrap(), "999 pairs", "{gap:?}");
        }
    }

    #[test]
    fn a_replica_that_was_down_or_has_not_returned_does_not_help() {
        assert_eq!(after(&[(2, Some(cut(500, 1100)))]).unwrap(), "999 orders pairs");
        assert_eq!(after(&[(2, Some(down(500, 1100))), (3, Some(cut(1000, 1100)))]).unwrap(), "999 orders pairs");
    }

    /// The run began at 160 s, and was cut at 2000 s.
    fn since(is_cut: bool, synced: Option<u64>, is_left_to_linux: bool) -> Option<u64> {
        gap(&[Traces { is_cut, probed: Some(2_000_000), synced, is_left_to_linux }], 160_000, LINUX).unwritten_since
    }

    #[test]
    fn the_mark_counts_however_old_it_is() {
        assert_eq!(since(true, Some(200_000), false), Some(200_000));
        assert_eq!(since(true, None, false), Some(5_000));
        assert_eq!(since(false, None, false), None);
    }

    #[test]
    fn without_the_write_back_linux_limits_the_loss() {
        assert_eq!(since(true, Some(1_901_000), true), Some(1_901_000));
        assert_eq!([since(true, Some(7), true), since(true, None, true)], [Some(1_845_000); 2]);
    }
}
