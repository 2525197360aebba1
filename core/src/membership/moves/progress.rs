//! Derives the rate of the moves, the time left and the throttle that would finish from what is left.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{MIB, Moment};

use super::{Decision, Effect, Moving, Round, Transfer};

/// Kafka measures a throttle over 11 s and copies in bursts, so a shorter time proves nothing.
const WINDOW: Duration = Duration::from_secs(30);
const SHORTEST: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct Meter {
    throttle: u64,
    /// The partitions and bytes left, apart from what new plans have changed.
    samples: VecDeque<(Moment, (i128, i128))>,
}

impl Meter {
    /// Completes the progress after a round, also in what the round stores: small partitions leave no time for another
    /// write.
    pub fn complete(&mut self, now: Moment, throttle: u64, decision: &mut Decision) {
        self.measure(now, throttle, &decision.round, &mut decision.moving);
        for effect in &mut decision.effects {
            if let Effect::Save(saved) = effect {
                saved.progress.clone_from(&decision.moving.progress);
            }
        }
    }

    /// Completes the progress in `moving` after a round.
    pub fn measure(&mut self, now: Moment, throttle: u64, round: &Round, moving: &mut Moving) {
        let copies = match round {
            Round::Continues => true,
            Round::Waits(_) => moving.memory.waits_for_copy,
            Round::Done | Round::Outdated(_) => false,
        };
        if throttle != self.throttle || !copies {
            *self = Meter { throttle, ..Meter::default() };
        }
        let factor = |it: &Transfer| if let Transfer::Replicas { from, .. } = it { from.len() as u64 } else { 1 };
        let replicas = moving.batch.iter().map(factor).max().unwrap_or(1).max(1);
        let Some(progress) = &mut moving.progress else { return };
        let (partitions, revised) = (progress.partitions_left as u64, moving.memory.revised);
        let left = (i128::from(partitions) - revised.0, i128::from(progress.bytes_left) - revised.1);
        self.samples.push_back((now, left));
        while self.samples.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            self.samples.pop_front();
        }
        let (since, first) = self.samples.front().copied().unwrap_or((now, left));
        let (span, ended, fall) = (now.since(since), first.0 - left.0, first.1 - left.1);
        let speed = u64::try_from(fall.unsigned_abs() * 1000 / span.as_millis().max(1)).unwrap_or(u64::MAX);
        progress.rate = (span >= SHORTEST).then_some(if fall > 0 { speed } else { 0 });
        progress.seconds_left = progress.rate.and_then(|rate| progress.bytes_left.checked_div(rate));
        // Small partitions take their time by number. Large ones go first, so their number says nothing about the rest.
        let is_by_number = span >= SHORTEST && ended > 0 && progress.bytes_left / partitions.max(1) < MIB;
        if is_by_number {
            let seconds = (u128::from(partitions) * span.as_millis()).div_ceil(ended.unsigned_abs() * 1000);
            let by_bytes = progress.bytes_left / throttle.max(1);
            progress.seconds_left = u64::try_from(seconds).ok().map(|it| it.max(by_bytes));
        }
        // The leader counts what it sends to its followers in sync too (`KafkaApis.sizeOfThrottledPartitions`), so the
        // new replica gets `throttle - (replicas - 1) * written`, or nothing. It must gain as much as is written.
        let written = speed.max(throttle.saturating_add(speed) / replicas);
        let needed = written.saturating_mul(replicas + 1).div_ceil(MIB).saturating_mul(MIB);
        progress.needed_throttle = (span >= WINDOW && fall < 0 && !is_by_number).then_some(needed);
    }
}
