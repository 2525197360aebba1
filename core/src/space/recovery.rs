//! Whether a disk can take the files that Kafka writes in a log recovery. A release with
//! [`KafkaFault::EmptiesSegments`](crate::model::KafkaFault::EmptiesSegments) empties each segment for which it cannot.
//!
//! A recovery begins seconds after the check, and may take minutes. So the room must have been there for a while, and
//! must outlast whatever fills the disk: that would take a released reserve too.

use std::collections::VecDeque;
use std::iter::Sum;
use std::time::Duration;

use crate::model::{GIB, MIB, Moment};

use super::reserve::Room;

/// The least time between two looks that shows whether a disk fills.
pub const TREND_NEEDS: Duration = Duration::from_secs(1);
/// A lack of room counts for this long, because a program that fills the disk may write in bursts.
const LACK_COUNTS_FOR: Duration = Duration::from_secs(10);
/// From the check until the JVM begins to recover, on a slow machine.
const UNTIL_RECOVERY: Duration = Duration::from_secs(60);
/// The bytes of segments that a recovery reads in a second, on a slow disk.
const READ_RATE: u64 = 100 * MIB;
const BLOCK: u64 = 4096;
/// For each `index.interval.bytes` of a segment, by default a block, the two indexes get entries of 8 and 12 bytes.
const INDEX_BYTES_PER_BLOCK: u64 = 20;
/// What any start writes besides: checkpoints, the JVM's own files, and the file system's metadata.
const OF_START: Need = Need { bytes: MIB, files: 16, read: 0 };
/// More files than the recovery of any broker creates.
const AMPLE_INODES: u64 = 100_000;

/// A segment from the recovery point on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Segment {
    pub bytes: u64,
    /// How many of its two index files do not exist.
    pub missing_indexes: u64,
    /// Its offset index has blocks on the disk, which the recovery uses again.
    pub has_allocated_index: bool,
    /// It is the first one of its partition, or has the producer snapshot of its first offset.
    pub has_snapshot: bool,
}

/// What a recovery writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Need {
    pub bytes: u64,
    pub files: u64,
    /// The bytes that it reads, which decide how long it takes.
    pub read: u64,
}

/// What a disk does not have for a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    Bytes(u64),
    Files(u64),
    /// The room is there, but would be gone before the recovery ends.
    Time,
}

/// The recent looks at one disk, oldest first.
#[derive(Debug, Default)]
pub struct Looks(VecDeque<(Moment, Room)>);

/// Whether a disk is so full that a recovery may not fit, now or while another program writes for a minute. Indexes have
/// at most half a percent of their segments' size.
pub fn is_tight(room: Room) -> bool {
    room.free < room.size / 50 + 8 * GIB || room.free_inodes.is_some_and(|free| free < AMPLE_INODES)
}

impl Need {
    /// For one partition (`LogLoader.recoverSegment`): a producer snapshot at the end of each segment, and the files
    /// that are missing. `snapshot` is the size of its largest one; the producers since then may have doubled that.
    pub fn of_log(segments: &[Segment], snapshot: u64) -> Need {
        let of_segment = |segment: &Segment| {
            let snapshots = u64::from(segment.bytes > 0) + u64::from(!segment.has_snapshot);
            let files = snapshots + segment.missing_indexes;
            let indexes = match segment.has_allocated_index || segment.bytes == 0 {
                true => 0,
                false => segment.bytes / BLOCK * INDEX_BYTES_PER_BLOCK + 2 * BLOCK,
            };
            // Each file ends in a block of its own, and an index that exists may grow by one.
            Need { bytes: snapshots * snapshot * 2 + indexes + files * 2 * BLOCK, files, read: segment.bytes }
        };
        segments.iter().map(of_segment).sum()
    }

    /// What a disk with this `room` lacks now. A start without a record to lose needs nothing.
    pub fn lack_in(self, room: Room) -> Option<Lack> {
        let all: Need = [self, OF_START].into_iter().sum();
        if self.read == 0 {
            None
        } else if room.free < all.bytes {
            Some(Lack::Bytes(all.bytes))
        } else if room.free_inodes.is_some_and(|free| free < all.files) {
            Some(Lack::Files(all.files))
        } else {
            None
        }
    }
}

impl Sum for Need {
    fn sum<I: Iterator<Item = Need>>(needs: I) -> Need {
        needs.fold(Need::default(), |sum, need| Need {
            bytes: sum.bytes.saturating_add(need.bytes),
            files: sum.files.saturating_add(need.files),
            read: sum.read.saturating_add(need.read),
        })
    }
}

impl Looks {
    pub fn note(&mut self, now: Moment, room: Room) {
        self.0.retain(|(at, _)| now.since(*at) < LACK_COUNTS_FOR);
        self.0.push_back((now, room));
    }

    /// Whether the looks are far enough apart to show a disk that fills.
    pub fn show_trend(&self) -> bool {
        self.0.front().zip(self.0.back()).is_some_and(|((first, _), (last, _))| last.since(*first) >= TREND_NEEDS)
    }

    /// Why a recovery with this `need` must not begin after the last look.
    pub fn lack(&self, need: Need) -> Option<Lack> {
        if let Some(lack) = self.0.iter().rev().find_map(|(_, room)| need.lack_in(*room)) {
            return Some(lack);
        }
        let (now, room) = *self.0.back()?;
        let lasts = UNTIL_RECOVERY + Duration::from_secs(need.read / READ_RATE);
        let runs_out = |(at, before): &(Moment, Room)| {
            let passed = now.since(*at);
            passed >= TREND_NEEDS && need.lack_in(forecast(*before, room, lasts.div_duration_f64(passed))).is_some()
        };
        self.0.iter().any(runs_out).then_some(Lack::Time)
    }
}

/// The room after it has fallen `times` as much again as from `before` to `now`.
fn forecast(before: Room, now: Room, times: f64) -> Room {
    let left = |before: u64, now: u64| now.saturating_sub((before.saturating_sub(now) as f64 * times) as u64);
    let free_inodes = before.free_inodes.zip(now.free_inodes).map(|(before, now)| left(before, now));
    Room { size: now.size, free: left(before.free, now.free), free_inodes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::reserve::SPARE_INODES;

    const WHOLE: Segment =
        Segment { bytes: 500 * MIB, missing_indexes: 0, has_allocated_index: true, has_snapshot: true };

    fn room(megabytes: u64, inodes: u64) -> Room {
        Room { size: 1000 * GIB, free: megabytes * MIB, free_inodes: Some(inodes) }
    }

    fn partitions(count: usize, segment: Segment) -> Need {
        std::iter::repeat_n(Need::of_log(&[segment], 56), count).sum()
    }

    /// The verdict after each look, one a second.
    fn verdicts(need: Need, megabytes: &[u64]) -> Vec<Option<Lack>> {
        let mut looks = Looks::default();
        let after = |(second, free): (u64, &u64)| {
            looks.note(Moment::ZERO + Duration::from_secs(second), room(*free, 1_000_000));
            looks.lack(need)
        };
        (0..).zip(megabytes).map(after).collect()
    }

    #[test]
    fn a_recovery_needs_bytes_and_inodes_but_few_of_them() {
        let need = partitions(12, WHOLE);
        assert!(matches!(need.lack_in(room(0, 1000)), Some(Lack::Bytes(_))));
        assert_eq!(need.lack_in(room(500, 20)), Some(Lack::Files(28)));
        assert_eq!(need.lack_in(room(2, SPARE_INODES)), None);
        assert_eq!(need.lack_in(Room { free_inodes: None, ..room(2, 0) }), None);
    }

    #[test]
    fn the_smallest_reserve_of_a_large_disk_takes_the_recovery_of_thousands_of_partitions() {
        assert_eq!(partitions(10_000, WHOLE).lack_in(room(128, 1_000_000)), None);
    }

    #[test]
    fn indexes_that_a_power_cut_has_taken_count_in_full() {
        let need = partitions(100, Segment { missing_indexes: 2, has_allocated_index: false, ..WHOLE });
        assert_eq!((need.bytes / MIB, need.files), (247, 300));
    }

    #[test]
    fn a_broker_without_records_starts_on_any_disk() {
        assert_eq!(partitions(50, Segment { bytes: 0, ..WHOLE }).lack_in(room(0, 0)), None);
    }

    #[test]
    fn room_after_a_lack_must_last_ten_seconds() {
        let found = verdicts(partitions(1, WHOLE), &[[0].as_slice(), &[100; 11]].concat());
        assert_eq!(found.iter().position(Option::is_none), Some(10));
    }

    #[test]
    fn a_disk_that_fills_too_fast_has_no_room_and_a_steady_one_has() {
        let need = partitions(1, WHOLE);
        assert_eq!(verdicts(need, &[100, 98]), [None, Some(Lack::Time)]);
        assert_eq!(verdicts(need, &[3, 3, 3]), [None; 3]);
        assert_eq!(verdicts(need, &[1000, 998]), [None; 2]);
        assert_eq!(verdicts(partitions(100, WHOLE), &[1000, 998])[1], Some(Lack::Time), "it takes 500 s");
    }
}
