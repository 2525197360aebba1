//! Decides how much of a disk the write-back may use: a budget of writes, and a share of the time. A round syncs the
//! partitions that have waited longest, in batches. Those beyond the budget wait for a later round.
//!
//! There is no sync of a whole file system: it cannot be held to a budget, and its errors name no file.

use std::time::Duration;

use crate::model::Moment;

/// The partitions of a batch share a commit of the file system's journal. Other writes queue behind no more than these.
pub const BATCH: usize = 8;

/// For each log directory. A sync costs two or three writes with ext4 and XFS, so these stay below 100 writes a second:
/// the baseline of the smallest cloud volumes.
const SYNCS_A_SECOND: u32 = 32;
/// The syncs take one of so many parts of the time.
const PARTS: u32 = 3;
/// Linux would have merged small syncs into fewer writes, so they get less of the time. A cloud's HDD volume, which Linux
/// takes for an SSD, charges each write like one of 1 MB, and earns credits for only 15 % of its speed.
const PARTS_IF_SMALL: u32 = 8;
/// A sync of fewer bytes spends most of its writes on the journal and on a block that is not full.
const SMALL_SYNC: u64 = 2 << 20;
/// The smallest of those volumes takes this long for a small batch. Any further time has another cause.
const LONGEST_SMALL_BATCH: Duration = Duration::from_secs(1);
/// What they may take at once, so that one slow batch delays no other.
const CREDIT: Duration = Duration::from_millis(500);
/// A batch that takes longer has met a stall, and says nothing about the speed of the disk after it.
const LONGEST_BATCH: Duration = Duration::from_secs(30);
const FIRST_REST: Duration = Duration::from_secs(60);
const LONGEST_REST: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Default)]
pub struct Pace {
    /// When the past batches will be within their share.
    paid_at: Moment,
    last_rest: Duration,
}

/// What a batch has synced.
#[derive(Clone, Copy, Debug, Default)]
pub struct Batch {
    pub partitions: usize,
    /// The new records of all of them.
    pub bytes: u64,
}

/// The most batches of a round.
pub fn batches_in(period: Duration) -> usize {
    ((period * SYNCS_A_SECOND).as_secs() as usize).div_ceil(BATCH).max(1)
}

impl Pace {
    /// The pause after a batch.
    pub fn after_batch(&mut self, batch: Batch, began: Moment, now: Moment) -> Duration {
        let took = now.since(began);
        self.paid_at = self.paid_at.max(began) + took.min(LONGEST_BATCH) * PARTS;
        if batch.bytes < SMALL_SYNC * batch.partitions as u64 {
            self.paid_at = self.paid_at + took.min(LONGEST_SMALL_BATCH) * (PARTS_IF_SMALL - PARTS);
        }
        self.paid_at.since(now + CREDIT * (PARTS - 1))
    }

    /// The pause after a round with so many `syncs`: one for each partition, and one for the mark.
    pub fn after_round(&mut self, took: Duration, period: Duration, syncs: usize) -> Duration {
        self.last_rest = Duration::ZERO;
        let by_budget = Duration::from_secs(syncs as u64) / SYNCS_A_SECOND;
        period.max(by_budget).saturating_sub(took)
    }

    /// The pause after a round that has failed.
    pub fn after_failure(&mut self) -> Duration {
        self.last_rest = (self.last_rest * 2).clamp(FIRST_REST, LONGEST_REST);
        self.last_rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    const SMALL: Batch = Batch { partitions: BATCH, bytes: 100_000 };
    const LARGE: Batch = Batch { partitions: BATCH, bytes: 100_000_000 };

    /// The time of 100 rounds, and the part of it in which the disk worked.
    fn rounds(batch: Batch, batches: u32, each: Duration) -> (Duration, f64) {
        let mut pace = Pace::default();
        let mut now = Moment::ZERO;
        for _ in 0..100 {
            let began = now;
            for _ in 0..batches {
                now = now + each + pace.after_batch(batch, now, now + each);
            }
            now = now + pace.after_round(now.since(began), SECOND, batches as usize * BATCH);
        }
        (now.since_origin(), (each * batches * 100).div_duration_f64(now.since_origin()))
    }

    #[test]
    fn a_disk_that_keeps_up_gets_a_round_in_each_period() {
        assert_eq!(rounds(SMALL, 4, SECOND / 40).0, SECOND * 100);
        assert_eq!(rounds(LARGE, 4, SECOND / 20).0, SECOND * 100);
    }

    #[test]
    fn a_slow_disk_keeps_two_thirds_of_its_time() {
        for (batches, each) in [(4, SECOND / 2), (2, SECOND), (1, SECOND * 9)] {
            assert!((0.33..0.34).contains(&rounds(LARGE, batches, each).1));
        }
    }

    #[test]
    fn small_syncs_spend_fewer_credits_than_an_hdd_volume_earns() {
        // The writes a second that it bears in a burst, and for ever: st1 with 125 GB, 1 TB and 2 TB, and sc1 with 1 TB.
        for (burst, baseline) in [(31, 5.0), (250, 40.0), (500, 80.0), (80, 12.0)] {
            let (_, share) = rounds(SMALL, 4, SECOND * 3 * BATCH as u32 / burst);
            assert!(share * f64::from(burst) < baseline, "{share} of {burst}");
        }
    }

    #[test]
    fn full_rounds_spend_the_same_budget_with_each_period() {
        for period in [SECOND / 10, SECOND, SECOND * 13 / 10, SECOND * 30] {
            let syncs = batches_in(period) * BATCH;
            let pause = Pace::default().after_round(Duration::ZERO, period, syncs);
            assert_eq!(pause * 32, SECOND * syncs as u32, "{period:?}");
        }
    }

    #[test]
    fn rests_grow_until_a_round_is_complete() {
        let mut pace = Pace::default();
        assert_eq!([(); 7].map(|()| pace.after_failure().as_secs() / 60), [1, 2, 4, 8, 16, 30, 30]);
        pace.after_round(SECOND, SECOND, 1);
        assert_eq!(pace.after_failure(), FIRST_REST);
    }
}
