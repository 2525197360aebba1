//! Whether the disks of the data directories complete writes. `suspicion` moves the leaders away from a broker whose
//! disk is stalled, and `permit` allows no restart of a service that uses one.
//!
//! # Invariants
//! - A directory is stalled only by two reports in a row, so that a pause of the whole machine is not taken for one.
//! - A report that was lost proves nothing.

use std::time::Duration;

use crate::model::{DeviceActivity, Moment, Notice, Role, StalledDirectory, WaitReason};
use crate::supervisor::event::Probe;
use crate::supervisor::kill_timer::DiskState;
use crate::supervisor::policy::DISK_AGAIN;
use crate::supervisor::poll_timer::{Poll, PollTimer, next_aligned};
use crate::supervisor::service::Context;

#[derive(Debug, Default)]
pub(in crate::supervisor) struct Disks {
    /// Idle while no JVM runs.
    timer: PollTimer,
    /// The last report.
    pending: Vec<StalledDirectory>,
    stalled: Vec<StalledDirectory>,
}

impl Disks {
    /// Polls the directories while they are `in_use`.
    pub(in crate::supervisor) fn tick(&mut self, now: Moment, in_use: bool, out: &mut Context) {
        if !in_use {
            self.timer.stop_after_reply(now);
            return self.forget();
        }
        self.timer.start(next_aligned(now, out.policy.probe_interval));
        match self.timer.poll(now) {
            Poll::NotDue => return,
            Poll::Due => {}
            Poll::TimedOut => self.forget(),
        }
        out.probe(Probe::Disks);
    }

    fn forget(&mut self) {
        (self.pending, self.stalled) = (Vec::new(), Vec::new());
    }

    pub(in crate::supervisor) fn handle(&mut self, now: Moment, pending: Vec<StalledDirectory>, out: &mut Context) {
        if self.timer.sent_at().is_none() {
            return;
        }
        self.timer.schedule(if pending.is_empty() {
            next_aligned(now, out.policy.probe_interval)
        } else {
            now + DISK_AGAIN
        });
        let has = |list: &[StalledDirectory], it: &StalledDirectory| list.iter().any(|other| other.path == it.path);
        let is_stalled = |it: &&StalledDirectory| it.since >= out.policy.stalled_after && has(&self.pending, it);
        let stalled: Vec<StalledDirectory> = pending.iter().filter(is_stalled).cloned().collect();
        for StalledDirectory { role, path, since, .. } in stalled.iter().filter(|it| !has(&self.stalled, it)).cloned() {
            out.say(Notice::DiskStalled { role, path, since });
        }
        for StalledDirectory { role, path, .. } in self.stalled.iter().filter(|it| !has(&stalled, it)).cloned() {
            out.say(Notice::DiskRecovered { role, path });
        }
        (self.pending, self.stalled) = (pending, stalled);
    }

    /// A stalled directory of this service.
    pub(in crate::supervisor) fn stalled(&self, role: Role) -> Option<&str> {
        self.stalled.iter().find(|it| it.role == role).map(|it| it.path.as_str())
    }

    /// Whether a directory of this service is stalled: by the counters of its device, or else for `patience`.
    pub(in crate::supervisor) fn is_proven_stalled(&self, role: Role, patience: Duration) -> bool {
        self.stalled.iter().any(|it| it.role == role && (it.device != DeviceActivity::Unknown || it.since >= patience))
    }

    /// Whether a directory of this service has completed no write for `time`, by the last report.
    pub(super) fn has_waited(&self, role: Role, time: Duration) -> bool {
        self.pending.iter().any(|it| it.role == role && it.since >= time)
    }

    /// What the block devices of this service prove about its stop.
    pub(in crate::supervisor) fn state(&self, role: Role) -> DiskState {
        let stalled = self.stalled.iter().filter(|it| it.role == role && it.device == DeviceActivity::Quiet);
        DiskState {
            stalled: stalled.map(|it| it.since).max().unwrap_or_default(),
            is_busy: self.pending.iter().any(|it| it.role == role && it.device == DeviceActivity::Busy),
        }
    }

    pub(in crate::supervisor) fn any_stalled(&self) -> bool {
        !self.stalled.is_empty()
    }

    pub(in crate::supervisor) fn reasons(&self, role: Role) -> impl Iterator<Item = WaitReason> {
        let stalled = self.stalled.iter().filter(move |it| it.role == role);
        stalled.map(|it| WaitReason::DiskStalled { path: it.path.clone(), since: it.since })
    }

    pub(in crate::supervisor) fn wakeup(&self) -> Option<Moment> {
        self.timer.wakeup()
    }
}
