//! A timer for a repeated request: when the next one is due, whether a reply is pending, and which reply counts. The
//! timer is a field of the state that polls, and is dropped with that state. This file also computes the backoff before
//! `service` restarts a JVM.

use std::time::Duration;

use crate::model::{Moment, Rng};

use super::event::PROBE_LIMIT;
use super::policy::{BACKOFF, BACKOFF_CAP, BACKOFF_RESET, JITTER_PERCENT};
use super::service::Context;

/// A reply that has not arrived this long after its request counts as lost.
const LOST_AFTER: Duration = PROBE_LIMIT.saturating_mul(2);

/// The pause after a read of the whole cluster is this many times as long as the read, so that a node keeps the brokers
/// and ZooKeeper busy for at most a fifth of the time; but not longer than [`LONGEST_PAUSE`].
const PAUSE_PER_READ: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// A timer for a repeated request; see the head of this file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PollTimer {
    when: When,
    /// The number of the last request from [`PollTimer::ask`]: replies to earlier requests are outdated.
    number: u64,
    /// How much longer than usual the pending reply may take.
    extension: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
enum When {
    /// Not polling.
    #[default]
    Idle,
    /// The next request is due at this moment.
    Due(Moment),
    /// The last request was sent at this moment; its reply is pending.
    Sent(Moment),
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Poll {
    /// Nothing yet.
    NotDue,
    /// Send the request.
    Due,
    /// The reply was lost: treat that as silence, and send the request again.
    TimedOut,
}

impl PollTimer {
    /// A timer whose first request is due at `at`.
    pub(super) fn due(at: Moment) -> PollTimer {
        PollTimer { when: When::Due(at), ..PollTimer::default() }
    }

    /// Whether to send a request now. For requests without a number: the id of the run identifies their reply. After
    /// `Due` and `TimedOut` the request counts as sent.
    #[must_use]
    pub(super) fn poll(&mut self, now: Moment) -> Poll {
        let due = match self.when {
            When::Due(at) if at <= now => Poll::Due,
            When::Sent(at) if at + LOST_AFTER + self.extension <= now => Poll::TimedOut,
            When::Idle | When::Due(_) | When::Sent(_) => return Poll::NotDue,
        };
        (self.when, self.extension) = (When::Sent(now), Duration::ZERO);
        due
    }

    /// The reply to the request that was just sent may take `limit`.
    pub(super) fn allow(&mut self, limit: Duration) {
        self.extension = limit.saturating_sub(PROBE_LIMIT);
    }

    /// The pause after a read of the whole cluster whose reply has just arrived: `interval`, or longer after a slow
    /// read.
    pub(super) fn paced(&self, now: Moment, interval: Duration) -> Duration {
        let took = self.sent_at().map_or(Duration::ZERO, |at| now.since(at));
        interval.max((took * PAUSE_PER_READ).min(LONGEST_PAUSE))
    }

    /// The number for the request to send now; `None` if no request is due.
    #[must_use]
    pub(super) fn ask(&mut self, now: Moment, out: &mut Context) -> Option<u64> {
        if self.poll(now) == Poll::NotDue {
            return None;
        }
        out.asks += 1;
        self.number = out.asks;
        Some(self.number)
    }

    /// Whether this is the reply that is pending.
    pub(super) fn is_answer(&self, ask: u64) -> bool {
        self.number == ask && self.sent_at().is_some()
    }

    /// When the request was sent whose reply is pending.
    pub(super) fn sent_at(&self) -> Option<Moment> {
        match self.when {
            When::Sent(at) => Some(at),
            When::Idle | When::Due(_) => None,
        }
    }

    /// No request is due, and no reply is pending.
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.when, When::Idle)
    }

    /// When there is next something to do.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        match self.when {
            When::Idle => None,
            When::Due(at) => Some(at),
            When::Sent(at) => Some(at + LOST_AFTER + self.extension),
        }
    }

    /// Makes the next request due at `at`. The last one was answered, or no longer matters.
    pub(super) fn schedule(&mut self, at: Moment) {
        self.when = When::Due(at);
    }

    /// Stops polling, and ignores a pending reply.
    pub(super) fn stop(&mut self) {
        self.when = When::Idle;
    }

    /// Stops polling, but accepts the reply that is still in flight, so that there are never two requests at a time.
    pub(super) fn stop_after_reply(&mut self, now: Moment) {
        if self.sent_at().is_none_or(|at| at + LOST_AFTER + self.extension <= now) {
            self.when = When::Idle;
        }
    }

    /// Makes a request due at `at` or sooner, unless a reply is pending.
    pub(super) fn schedule_by(&mut self, at: Moment) {
        self.start(at);
        self.bring_forward(at);
    }

    /// Moves the next request forward to `at`, if it was due later. Does nothing if the timer is idle or a reply is
    /// pending.
    pub(super) fn bring_forward(&mut self, at: Moment) {
        if let When::Due(later) = &mut self.when {
            *later = at.min(*later);
        }
    }

    /// Starts polling at `at`, if the timer is idle.
    pub(super) fn start(&mut self, at: Moment) {
        if self.is_idle() {
            self.when = When::Due(at);
        }
    }
}

/// The next time for a poll that repeats every `interval`. All polls with the same interval are due at the same
/// instant, so that an idle node wakes up once for all of them. The result is between half and one and a half intervals
/// away.
pub(super) fn next_aligned(now: Moment, interval: Duration) -> Moment {
    let nanos = interval.as_nanos().max(1);
    let elapsed = Duration::from_nanos(u64::try_from(now.since_origin().as_nanos() % nanos).unwrap_or(0));
    let next = now + (interval - elapsed);
    if interval - elapsed < interval / 2 { next + interval } else { next }
}

/// The earliest of several timers.
pub(super) fn earliest<const N: usize>(timers: [Option<Moment>; N]) -> Option<Moment> {
    timers.into_iter().flatten().min()
}

/// The number of short-lived runs in a row, which sets the backoff.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    short_runs: usize,
}

impl Backoff {
    /// The backoff after a run that was ready for `served`. It is the longest one unless a restart `may_help`.
    pub(super) fn after(&mut self, served: Duration, may_help: bool, rng: &mut Rng) -> Duration {
        if served >= BACKOFF_RESET {
            self.short_runs = 0;
        }
        let step = BACKOFF.get(self.short_runs).copied().unwrap_or(BACKOFF_CAP);
        self.short_runs = self.short_runs.saturating_add(1);
        let pause = if may_help { step } else { BACKOFF_CAP };
        jitter(pause, rng)
    }
}

/// `pause`, changed at random by up to [`JITTER_PERCENT`] either way.
fn jitter(pause: Duration, rng: &mut Rng) -> Duration {
    let nanos = u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX);
    let spread = nanos / 100 * JITTER_PERCENT;
    Duration::from_nanos(nanos - spread + rng.below(2 * spread + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ExitCause;

    fn pauses(lives: &[(u64, ExitCause)]) -> Vec<u64> {
        let (mut backoff, mut rng) = (Backoff::default(), Rng::new(1));
        lives
            .iter()
            .map(|(s, cause)| {
                backoff.after(Duration::from_secs(*s), cause.restart_may_help(), &mut rng).as_millis() as u64
            })
            .collect()
    }

    #[test]
    fn pauses_double_up_to_a_minute_within_the_jitter() {
        let got = pauses(&vec![(1, ExitCause::Signal(9)); 10]);
        for (pause, middle) in got.iter().zip([0, 1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000, 60000]) {
            assert!((middle * 9 / 10..=middle * 11 / 10).contains(pause), "{got:?}");
        }
    }

    #[test]
    fn a_useful_life_makes_the_next_pause_the_first_again() {
        let short = (1, ExitCause::Signal(9));
        let got = pauses(&[short.clone(), short.clone(), short.clone(), (10, ExitCause::Signal(9)), short]);
        assert_eq!(got[3], 0, "{got:?}");
        assert!((900..=1100).contains(&got[4]), "{got:?}");
    }

    #[test]
    fn a_cause_that_a_restart_cannot_cure_pauses_a_minute_at_once() {
        let cause = ExitCause::Code(crate::model::Role::ZooKeeper, 2);
        assert!(pauses(&[(1, cause)])[0] >= 54_000);
    }
}
