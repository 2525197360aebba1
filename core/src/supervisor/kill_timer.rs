//! Decides when a JVM that got SIGTERM gets SIGKILL. The supervisor (`stop`) and the sweep (`jvm::sweep`) both use it.
//!
//! # Invariants
//! - A JVM that makes progress is never killed, unless the machine is known to go down.
//! - Only recent polls prove that a JVM makes no progress. Time without polls proves nothing.

use std::time::Duration;

use crate::config::SHUTDOWN_LIMIT;
use crate::model::{Moment, Progress, SignalReason};

use super::policy::{CLOSED_GRACE, PROGRESS_INTERVAL, PROLONG_BY, PROLONG_IF_WITHIN};
use super::watchdog::health::ProgressWatch;

/// A poll tells about the present for this long, and proves at most this much time without progress.
const POLL_COVERS: Duration = PROGRESS_INTERVAL.saturating_mul(3);

/// The time that a stopping JVM has; see the head of this file.
#[derive(Debug)]
pub struct KillTimer {
    /// The time of the SIGTERM.
    since: Moment,
    grace: Duration,
    /// When the grace period or its extension ends.
    until: Moment,
    /// When the JVM is killed even if it makes progress; `None` unless the machine goes down.
    limit: Option<Moment>,
    /// The broker has closed its logs.
    closed: bool,
    watch: ProgressWatch,
    /// The time of the last poll, and the CPU time that it read.
    polled: Option<(Moment, Duration)>,
    /// The time since the last progress that polls have covered.
    idle: Duration,
}

/// What to do with a stopping JVM now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillVerdict {
    /// Nothing yet.
    Wait,
    /// Its time is over, but it makes progress and gets this much more.
    Prolong(Duration),
    /// Send SIGKILL.
    Kill(SignalReason),
}

impl KillTimer {
    /// The JVM got SIGTERM now. It has at least `grace` to exit.
    pub fn begin(now: Moment, grace: Duration) -> KillTimer {
        let (watch, idle) = (ProgressWatch::begin(now), Duration::ZERO);
        KillTimer { since: now, grace, until: now + grace, limit: None, closed: false, watch, polled: None, idle }
    }

    /// Handles a poll of the JVM's counters.
    pub fn look(&mut self, now: Moment, progress: Progress) {
        if progress.closed && !self.closed {
            (self.closed, self.until) = (true, self.until.min(now + CLOSED_GRACE));
        }
        // CPU time never decreases: the counters could not be read, or this reply is older than the last one.
        if self.polled.is_some_and(|(_, cpu)| progress.cpu < cpu) {
            return;
        }
        self.watch.look(now, progress);
        let covered = self.polled.map_or(Duration::ZERO, |(at, _)| now.since(at).min(POLL_COVERS));
        self.idle = if self.watch.last == now { Duration::ZERO } else { self.idle + covered };
        self.polled = Some((now, progress.cpu));
    }

    /// Sets since when the machine is known to go down; `None` if it is not. The JVM then has two grace periods, and a
    /// broker no more than systemd leaves it. A quorum member stops after the broker and has a short grace period.
    pub fn set_shutdown(&mut self, shutdown: Option<Moment>) {
        self.limit = shutdown.map(|began| {
            let last = (began + SHUTDOWN_LIMIT).max(self.since + PROLONG_BY);
            (began.max(self.since) + self.grace * 2).min(last)
        });
    }

    /// Whether to kill the JVM now. If not, [`KillTimer::wakeup`] is later than `now` afterwards.
    pub fn judge(&mut self, now: Moment) -> KillVerdict {
        if now < self.wakeup() {
            return KillVerdict::Wait;
        }
        let (within, more) = if self.closed { (POLL_COVERS, CLOSED_GRACE) } else { (PROLONG_IF_WITHIN, PROLONG_BY) };
        let progresses = self.watch.last > self.since && now.since(self.watch.last) <= within;
        let is_polled = self.polled.is_some_and(|(at, _)| now.since(at) <= POLL_COVERS);
        let is_idle = !progresses && is_polled && self.idle >= within.min(self.grace) / 2;
        if is_idle || self.grace.is_zero() || self.limit.is_some_and(|limit| limit <= now) {
            return KillVerdict::Kill(match (self.closed, is_idle) {
                (true, _) => SignalReason::LogsClosed,
                (false, true) => SignalReason::GraceOver,
                (false, false) => SignalReason::StopTookTooLong,
            });
        }
        self.until = now + if progresses { more } else { PROGRESS_INTERVAL };
        if progresses && !self.closed { KillVerdict::Prolong(self.wakeup().since(now)) } else { KillVerdict::Wait }
    }

    /// When [`KillTimer::judge`] next has something to decide.
    pub fn wakeup(&self) -> Moment {
        self.limit.map_or(self.until, |limit| limit.min(self.until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(300);

    fn at(second: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(second))
    }

    /// The counters of a JVM that has written to its disk for this many seconds.
    fn worked(seconds: u64) -> Progress {
        Progress { cpu: Duration::from_millis(seconds), storage_bytes: seconds << 20, ..Progress::default() }
    }

    /// The second and the reason of the SIGKILL within three hours. `shutdown`: from this second on the machine goes
    /// down.
    fn killed(grace: Duration, shutdown: u64, poll: fn(u64) -> Option<Progress>) -> Option<(u64, SignalReason)> {
        let mut timer = KillTimer::begin(at(0), grace);
        (0..3 * 3600).find_map(|second| {
            timer.set_shutdown((second >= shutdown).then(|| at(shutdown)));
            poll(second).into_iter().for_each(|progress| timer.look(at(second), progress));
            if let KillVerdict::Kill(reason) = timer.judge(at(second)) { Some((second, reason)) } else { None }
        })
    }

    #[test]
    fn a_stop_is_killed_only_after_its_progress_has_ended() {
        assert_eq!(killed(GRACE, u64::MAX, |second| Some(worked(second))), None);
        assert_eq!(killed(GRACE, u64::MAX, |_| Some(worked(0))), Some((300, SignalReason::GraceOver)));
        let an_hour = |second: u64| Some(worked(second.min(3600)));
        assert_eq!(killed(GRACE, u64::MAX, an_hour), Some((3630, SignalReason::GraceOver)));
        let closed = |second: u64| Some(Progress { closed: true, ..worked(second.min(60)) });
        assert_eq!(killed(GRACE, u64::MAX, closed), Some((65, SignalReason::LogsClosed)));
    }

    #[test]
    fn missing_or_unreadable_counters_prove_nothing() {
        assert_eq!(killed(GRACE, u64::MAX, |_| None), None);
        assert_eq!(killed(GRACE, u64::MAX, |second| (second < 100).then(|| worked(0))), None);
        assert_eq!(killed(GRACE, u64::MAX, |second| Some(worked(if second < 100 { second } else { 0 }))), None);
    }

    #[test]
    fn a_shutdown_of_the_machine_limits_the_stop_from_then_on() {
        let works = |second| Some(worked(second));
        assert_eq!(killed(GRACE, 0, works), Some((600, SignalReason::StopTookTooLong)));
        assert_eq!(killed(GRACE, 3600, works), Some((4200, SignalReason::StopTookTooLong)));
        let in_time = Some((SHUTDOWN_LIMIT.as_secs(), SignalReason::StopTookTooLong));
        assert_eq!(killed(Duration::from_secs(3600), 0, works), in_time);
    }
}
