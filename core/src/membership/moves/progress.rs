//! Derives the rate of the moves, the time left and the throttle that would finish from the bytes that are left.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{MIB, Moment};

use super::hindrance::BEHIND;
use super::{Moving, Round, Transfer};

/// Kafka measures a throttle over 11 s and copies in bursts, so a shorter time proves nothing.
const WINDOW: Duration = Duration::from_secs(30);
const SHORTEST: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct Meter {
    throttle: u64,
    /// The bytes left in the last round, if it had a batch. A new plan changes them without any copying.
    last: Option<u64>,
    /// By how much the bytes left have fallen since the first round.
    samples: VecDeque<(Moment, i128)>,
}

impl Meter {
    /// Completes the progress in `moving` after a round.
    pub fn measure(&mut self, now: Moment, throttle: u64, round: &Round, moving: &mut Moving) {
        let copies = *round == Round::Continues || matches!(round, Round::Waits(reason) if reason.ends_with(BEHIND));
        if throttle != self.throttle || !copies {
            *self = Meter { throttle, ..Meter::default() };
        }
        let has_batch = moving.has_batch();
        let factor = |it: &Transfer| if let Transfer::Replicas { from, .. } = it { from.len() as u64 } else { 1 };
        let replicas = moving.batch.iter().map(factor).max().unwrap_or(1).max(1);
        let Some(progress) = &mut moving.progress else { return };
        let last = std::mem::replace(&mut self.last, has_batch.then_some(progress.bytes_left));
        let step = last.map_or(0, |last| i128::from(last) - i128::from(progress.bytes_left));
        let total = self.samples.back().map_or(0, |(_, total)| *total) + step;
        self.samples.push_back((now, total));
        while self.samples.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            self.samples.pop_front();
        }
        let (span, fall) = self.samples.front().map_or((Duration::ZERO, 0), |(at, it)| (now.since(*at), total - it));
        let speed = u64::try_from(fall.unsigned_abs() * 1000 / span.as_millis().max(1)).unwrap_or(u64::MAX);
        progress.rate = (span >= SHORTEST).then_some(if fall > 0 { speed } else { 0 });
        progress.seconds_left = progress.rate.and_then(|rate| progress.bytes_left.checked_div(rate));
        // The leader counts what it sends to its followers in sync too (`KafkaApis.sizeOfThrottledPartitions`), so the
        // new replica gets `throttle - (replicas - 1) * written`, or nothing. It must gain as much as is written.
        let written = speed.max(throttle.saturating_add(speed) / replicas);
        let needed = written.saturating_mul(replicas + 1).div_ceil(MIB).saturating_mul(MIB);
        progress.needed_throttle = (span >= WINDOW && fall < 0).then_some(needed);
    }
}
