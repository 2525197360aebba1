//! Decides when a JVM that got SIGTERM gets SIGKILL. The supervisor (`stop`) and the sweep (`jvm::sweep`) both use it.
//!
//! # Invariants
//! - A JVM that moves data is never killed, unless the machine is known to go down, or it still serves requests
//!   after [`SERVING_PATIENCE`]. Kafka closes its listeners before its logs.
//! - Every other stop ends. CPU use, and a thread that sleeps in the kernel, count for [`DATALESS_GRACES`] grace periods.
//!   A flush counts for [`FLUSH_LIMIT`], unless a block device is stalled for a grace period.
//! - Only recent polls prove that a JVM makes no progress. Time without polls counts only towards [`FLUSH_LIMIT`].

use std::time::Duration;

use crate::config::SHUTDOWN_LIMIT;
use crate::model::{Moment, ProcessState, Progress, SignalReason};

use super::policy::{
    CLOSED_GRACE, DATALESS_GRACES, DISK_PATIENCE, FLUSH_LIMIT, PROGRESS_BYTES, PROGRESS_INTERVAL, PROLONG_BY,
    PROLONG_IF_WITHIN, SERVING_PATIENCE,
};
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
    /// The time of the last poll, and what it read.
    polled: Option<(Moment, Progress)>,
    /// The time since the last progress that polls have covered.
    idle: Duration,
    /// When the JVM last moved data; initially the time of the SIGTERM.
    moved: Moment,
    /// The time that polls have covered since the JVM last moved data or flushed.
    dataless: Duration,
    disks: DiskState,
    /// When the broker replied to a request, unless a later one has failed.
    served: Option<Moment>,
}

/// What the probes show of the block devices of a JVM.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskState {
    /// The longest stall; zero if there is none.
    pub(super) stalled: Duration,
    /// A device completes writes, but has so many that the probe waits too.
    pub(super) is_busy: bool,
}

/// What to do with a stopping JVM now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillVerdict {
    /// Nothing yet.
    Wait,
    /// Its time is over, but it makes progress and gets this much more. Repeat the SIGTERM: Java drops one for which
    /// it cannot start a thread.
    Prolong(Duration),
    /// Send SIGKILL.
    Kill(SignalReason),
}

impl KillTimer {
    /// The JVM got SIGTERM now. It has at least `grace` to exit.
    pub fn begin(now: Moment, grace: Duration) -> KillTimer {
        KillTimer {
            since: now,
            grace,
            until: now + grace,
            limit: None,
            closed: false,
            watch: ProgressWatch::begin(now),
            polled: None,
            idle: Duration::ZERO,
            moved: now,
            dataless: Duration::ZERO,
            disks: DiskState::default(),
            served: None,
        }
    }

    /// Handles a poll of the JVM's counters.
    pub fn look(&mut self, now: Moment, progress: Progress) {
        if progress.closed && !self.closed {
            (self.closed, self.until) = (true, self.until.min(now + CLOSED_GRACE));
        }
        // CPU time never decreases: the counters could not be read, or this reply is older than the last one.
        if self.polled.is_some_and(|(_, before)| progress.cpu < before.cpu) {
            return;
        }
        self.watch.look(now, progress);
        let covered = self.polled.map_or(Duration::ZERO, |(at, _)| now.since(at).min(POLL_COVERS));
        self.idle = if self.watch.last == now { Duration::ZERO } else { self.idle + covered };
        let Some((_, before)) = self.polled.replace((now, progress)) else { return };
        if progress.storage_bytes.saturating_sub(before.storage_bytes) >= PROGRESS_BYTES
            || progress.recovery_steps > before.recovery_steps
        {
            self.moved = now;
        }
        // The end of a wait is a wake-up too. A thread that waits for the journal of a file system sleeps throughout.
        let flushes = progress.disk_waits != before.disk_waits
            || (progress.state == ProcessState::Uninterruptible && self.disks.is_busy);
        let may_work = self.moved == now || flushes || progress.state == ProcessState::Unknown;
        self.dataless = if may_work { Duration::ZERO } else { self.dataless + covered };
    }

    pub(super) fn set_serving(&mut self, now: Moment, has_replied: bool) {
        self.served = has_replied.then_some(now);
    }

    pub(super) fn set_disks(&mut self, disks: DiskState) {
        self.disks = disks;
    }

    /// For a caller without probes: whether a block device of the JVM has completed writes since the last poll.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.disks.is_busy = is_busy;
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
        let waits = self.polled.is_some_and(|(_, last)| last.state == ProcessState::Uninterruptible);
        let patience = (self.grace * DATALESS_GRACES).max(if waits { DISK_PATIENCE } else { Duration::ZERO });
        let is_dataless = is_polled && self.dataless >= patience;
        let unmoved = now.since(self.moved);
        let is_blocked = (is_dataless && waits)
            || unmoved.min(self.disks.stalled) >= self.grace.max(DISK_PATIENCE)
            || unmoved >= patience.max(FLUSH_LIMIT);
        let is_late = self.grace.is_zero() || self.limit.is_some_and(|limit| limit <= now);
        let is_ignored = now.since(self.since) >= patience.max(SERVING_PATIENCE)
            && self.served.is_some_and(|at| now.since(at) <= POLL_COVERS);
        let reasons = [
            (is_idle, SignalReason::GraceOver),
            (is_late, SignalReason::StopTookTooLong),
            (is_blocked, SignalReason::StopBlocked),
            (is_dataless, SignalReason::StopSpins),
            (is_ignored, SignalReason::StopIgnored),
        ];
        if let Some((_, reason)) = reasons.into_iter().find(|(applies, _)| *applies) {
            return KillVerdict::Kill(if self.closed { SignalReason::LogsClosed } else { reason });
        }
        let more = if progresses { more.min(patience.saturating_sub(self.dataless)) } else { Duration::ZERO };
        self.until = now + more.max(PROGRESS_INTERVAL);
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
    fn writes_do_not_excuse_a_broker_that_keeps_serving() {
        let serves_until = |last: u64| {
            let mut timer = KillTimer::begin(at(0), GRACE);
            (0..3600).find(|second| {
                timer.look(at(*second), worked(*second));
                if *second <= last {
                    timer.set_serving(at(*second), true);
                }
                timer.judge(at(*second)) == KillVerdict::Kill(SignalReason::StopIgnored)
            })
        };
        assert_eq!([serves_until(u64::MAX), serves_until(890)], [Some(900), None]);
    }

    #[test]
    fn missing_or_unreadable_counters_prove_nothing_for_an_hour() {
        let blocked = |second| Some((second, SignalReason::StopBlocked));
        assert_eq!(killed(GRACE, u64::MAX, |_| None), blocked(3600));
        assert_eq!(killed(GRACE, u64::MAX, |second| (second < 100).then(|| worked(0))), blocked(3600));
        assert_eq!(
            killed(GRACE, u64::MAX, |second| Some(worked(if second < 100 { second } else { 0 }))),
            blocked(3699)
        );
        assert_eq!(
            killed(GRACE, u64::MAX, |_| Some(Progress { state: ProcessState::Unknown, ..worked(0) })),
            blocked(3600)
        );
    }

    fn spinning(second: u64) -> Progress {
        Progress { cpu: Duration::from_secs(second), state: ProcessState::Running, ..Progress::default() }
    }

    fn waiting(disk_waits: u64) -> Progress {
        Progress { state: ProcessState::Uninterruptible, disk_waits, ..Progress::default() }
    }

    #[test]
    fn cpu_use_alone_counts_for_three_grace_periods_after_the_last_write() {
        assert_eq!(killed(GRACE, u64::MAX, |second| Some(spinning(second))), Some((900, SignalReason::StopSpins)));
        let writes_first = |second: u64| Some(Progress { storage_bytes: second.min(1000) << 20, ..spinning(second) });
        assert_eq!(killed(GRACE, u64::MAX, writes_first), Some((1900, SignalReason::StopSpins)));
    }

    #[test]
    fn a_thread_that_waits_for_a_disk_is_a_flush_only_if_it_wakes_up() {
        let (short, blocked) = (Duration::from_secs(5), |second| Some((second, SignalReason::StopBlocked)));
        assert_eq!(killed(GRACE, u64::MAX, |_| Some(waiting(7))), blocked(900));
        assert_eq!(killed(short, u64::MAX, |_| Some(waiting(7))), blocked(60));
        assert_eq!(killed(short, u64::MAX, |second| Some(waiting(second / 50))).map(|(at, _)| at / 60), Some(60));
        let file_by_file = |second: u64| Some(Progress { storage_bytes: (second / 3000) << 20, ..waiting(second) });
        assert_eq!(killed(short, u64::MAX, file_by_file), None);
    }

    #[test]
    fn the_end_of_a_long_wait_for_a_disk_is_no_spinning() {
        let goes_on = |second| Some(if second < 34 { waiting(7) } else { spinning(second) });
        assert_eq!(killed(Duration::from_secs(5), u64::MAX, goes_on), Some((49, SignalReason::StopSpins)));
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
