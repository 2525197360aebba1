//! Decides how much of a disk the write-back may use. A round syncs each changed partition once, in batches.
//! Many partitions on a fast disk get one sync of their file system instead, which spares a flush of the disk for each.

use std::time::Duration;

use crate::model::Moment;

/// The partitions of a batch share a commit of the file system's journal. Other writes queue behind no more than these.
pub const BATCH: usize = 8;
/// By then Linux has begun to write the rest.
pub const LONGEST_ROUND: Duration = Duration::from_secs(30);

/// The syncs take one of so many parts of the time.
const PARTS: u32 = 3;
/// What they may take at once, so that one slow batch delays no other.
const CREDIT: Duration = Duration::from_millis(500);
/// Fewer batches than these are not worth a sync of the file system, which also writes the files of other programs.
const MANY_BATCHES: u32 = 3;
/// That sync cannot pause, and the quorum's writes queue behind it. It needs less than half the time of the batches.
const LONGEST_BATCHES: Duration = Duration::from_secs(3);
const LONGEST_WHOLE: Duration = Duration::from_millis(1500);
/// A volume with a limit for each second passes a batch quickly, so only a sync of the whole shows that it is slow.
const SLOW_WHOLE_LASTS: Duration = Duration::from_secs(600);
const FIRST_REST: Duration = Duration::from_secs(60);
const LONGEST_REST: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Default)]
pub struct Pace {
    /// When the past batches will be within their share.
    paid_at: Moment,
    last_rest: Duration,
    no_whole_until: Moment,
}

impl Pace {
    /// The pause after a batch.
    pub fn after_batch(&mut self, began: Moment, now: Moment) -> Duration {
        self.paid_at = self.paid_at.max(began) + now.since(began).min(LONGEST_ROUND) * PARTS;
        self.paid_at.since(now + CREDIT * (PARTS - 1))
    }

    /// Whether to sync the whole file system, if one batch `took` so long, and so many are `left`.
    pub fn prefers_whole(&self, now: Moment, took: Duration, left: u32) -> bool {
        left >= MANY_BATCHES && took * left <= LONGEST_BATCHES && now >= self.no_whole_until
    }

    /// The pause after a sync of the whole file system.
    pub fn after_whole(&mut self, began: Moment, now: Moment) -> Duration {
        if now.since(began) > LONGEST_WHOLE {
            self.no_whole_until = now + SLOW_WHOLE_LASTS;
        }
        self.after_batch(began, now)
    }

    /// The pause after a complete round.
    pub fn after_round(&mut self, took: Duration, period: Duration) -> Duration {
        self.last_rest = Duration::ZERO;
        period.saturating_sub(took)
    }

    /// The pause after a round that has failed, or was too long to help.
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
            now = now + pace.after_round(now.since(began), SECOND);
        }
        (now.since_origin(), (each * batches * 100).div_duration_f64(now.since_origin()))
    }

    #[test]
    fn a_disk_that_keeps_up_gets_a_round_in_each_period() {
        assert_eq!(rounds(2, SECOND / 100).0, SECOND * 100);
        assert_eq!(rounds(30, SECOND / 100).0, SECOND * 100);
    }

    #[test]
    fn a_slow_disk_keeps_two_thirds_of_its_time() {
        for (batches, each) in [(250, SECOND / 100), (2, SECOND), (1, SECOND * 9)] {
            assert!((0.33..0.34).contains(&rounds(batches, each).1));
        }
    }

    #[test]
    fn only_many_partitions_on_a_fast_disk_are_synced_at_once() {
        let mut pace = Pace::default();
        let now = Moment::ZERO;
        let cases = [(SECOND / 200, 250), (SECOND / 200, 1), (SECOND / 20, 250)];
        assert_eq!(cases.map(|(took, left)| pace.prefers_whole(now, took, left)), [true, false, false]);
        pace.after_whole(now, now + SECOND * 2);
        assert_eq!([60, 700].map(|later| pace.prefers_whole(now + SECOND * later, SECOND / 200, 250)), [false, true]);
    }

    #[test]
    fn rests_grow_until_a_round_is_complete() {
        let mut pace = Pace::default();
        assert_eq!([(); 7].map(|()| pace.after_failure().as_secs() / 60), [1, 2, 4, 8, 16, 30, 30]);
        pace.after_round(SECOND, SECOND);
        assert_eq!(pace.after_failure(), FIRST_REST);
    }
}
