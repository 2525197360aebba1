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

/// The most batches of a round.
pub fn batches_in(period: Duration) -> usize {
    ((period * SYNCS_A_SECOND).as_secs() as usize).div_ceil(BATCH).max(1)
}

impl Pace {
    /// The pause after a batch.
    pub fn after_batch(&mut self, began: Moment, now: Moment) -> Duration {
        self.paid_at = self.paid_at.max(began) + now.since(began).min(LONGEST_BATCH) * PARTS;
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

    /// The time of 100 rounds, and the part of it in which the disk worked.
    fn rounds(batches: u32, each: Duration) -> (Duration, f64) {
        let mut pace = Pace::default();
        let mut now = Moment::ZERO;
        for _ in 0..100 {
            let began = now;
            for _ in 0..batches {
                now = now + each + pace.after_batch(now, now + each);
            }
            now = now + pace.after_round(now.since(began), SECOND, batches as usize * BATCH);
        }
        (now.since_origin(), (each * batches * 100).div_duration_f64(now.since_origin()))
    }

    #[test]
    fn a_disk_that_keeps_up_gets_a_round_in_each_period() {
        assert_eq!(rounds(2, SECOND / 100).0, SECOND * 100);
        assert_eq!(rounds(4, SECOND / 20).0, SECOND * 100);
    }

    #[test]
    fn a_slow_disk_keeps_two_thirds_of_its_time() {
        for (batches, each) in [(4, SECOND / 2), (2, SECOND), (1, SECOND * 9)] {
            assert!((0.33..0.34).contains(&rounds(batches, each).1));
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
