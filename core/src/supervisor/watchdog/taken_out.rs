//! A broker that `slow_disk` has taken out: its start waits until the disk is fast again, or the cluster needs it.
//!
//! # Invariants
//! - The start is held back only while recent looks prove that the cluster does without the broker. Nothing is stored,
//!   so the next supervisor starts it.
//! - The disk gets no trial while the JVM runs.
//! - A broker that is behind for too long starts, however often it has returned meanwhile.
//! - Once the disk passes its trials, the broker starts, whatever happened before. The budget limits only the stops.

use std::time::Duration;

use crate::model::{
    Automatic, Code, DiskTrial, MIB, Moment, Need, Notice, OthersSeen, ReturnCause, Role, SignalReason, SlowDisk,
    WaitReason,
};
use crate::supervisor::event::{Action, Probe};
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::FAILOVER_AGAIN;
use crate::supervisor::poll_timer::{PollTimer, earliest};
use crate::supervisor::service::State;
use crate::supervisor::waiting::Wait;

use super::slow_disk::{FIGURES_FRESH, trouble_of};

/// How long a need that may pass must last: an election, and the presences after it.
const NEED_PATIENCE: Duration = Duration::from_secs(10);
/// The broker starts if no look has shown for this long that it is not needed. That outlasts one lost reply.
const PROOF_LASTS: Duration = Duration::from_secs(25);
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// The disk must pass this many trials in a row.
const TRIALS: u32 = 4;
/// A trial allows a write this long, or longer if the other disks need that. A spinning disk needs a third.
const FAST_WRITE: Duration = Duration::from_millis(50);
/// The time for the bytes of a trial.
pub const TRIAL_TIME: Duration = Duration::from_secs(2);
/// A quarter of the default of `delete.retention.ms`.
const LONGEST_ABSENCE: Duration = Duration::from_secs(6 * 3600);
/// With ZooKeeper, a broker that closes its logs can still win the election of a controller. It then resigns again.
const RESIGN_INTERVAL: Duration = Duration::from_secs(10);
/// How long a return counts for the next decision.
const REMEMBERED: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(in crate::supervisor) struct TakenOut {
    since: Moment,
    /// The broker has not been in sync since then, and may be behind for this long.
    behind_since: Moment,
    longest_absence: Duration,
    /// When the JVM last ran, or the last look found no need.
    spare_at: Moment,
    /// What the last look has found, and when the first look of this row found a need.
    need: Option<(Need, Moment)>,
    /// `None` with KRaft, and after the exit.
    resign_at: Option<Moment>,
    looks: PollTimer,
    trials: PollTimer,
    trial: DiskTrial,
    passed: u32,
}

/// How the broker has last returned.
#[derive(Debug, Default)]
pub(in crate::supervisor) struct Returns {
    last: Option<(Moment, ReturnCause)>,
    /// The first removal since the broker was last in sync.
    behind_since: Option<Moment>,
}

impl Returns {
    pub(super) fn note_in_sync(&mut self) {
        self.behind_since = None;
    }

    fn recent(&self, now: Moment) -> Option<&ReturnCause> {
        self.last.as_ref().filter(|(at, _)| now.since(*at) < REMEMBERED).map(|(_, cause)| cause)
    }

    /// The disk has not passed its trials, so catching up is no excuse.
    pub(super) fn is_still_slow(&self, now: Moment) -> bool {
        matches!(self.recent(now), Some(ReturnCause::Needed(_) | ReturnCause::WatchdogOff)) && !self.must_catch_up()
    }

    pub(super) fn must_catch_up(&self) -> bool {
        matches!(self.last, Some((_, ReturnCause::Needed(Need::CatchUp))))
    }

    pub(super) fn has_overloaded_others(&self, now: Moment) -> bool {
        matches!(self.recent(now), Some(ReturnCause::Needed(Need::Suffers { code, .. })) if *code != Code::PacketLoss)
    }
}

impl TakenOut {
    pub(in crate::supervisor) fn handle_others(&mut self, now: Moment, ask: u64, seen: OthersSeen) {
        if !self.looks.is_answer(ask) {
            return;
        }
        // A look reads all partitions, which takes seconds in a large cluster.
        let pause = self.looks.paced(now, FAILOVER_AGAIN).min(NEED_PATIENCE);
        self.looks.schedule(now + if seen.need.is_none() { pause } else { FAILOVER_AGAIN });
        self.longest_absence = self.longest_absence.min(seen.longest_absence.unwrap_or(LONGEST_ABSENCE));
        let brokers = seen.nodes.iter().filter(|it| it.has_broker);
        let fastest = brokers.filter_map(|it| it.condition.as_ref()?.usage.disk_write_micros).min();
        self.trial.write_time = (Duration::from_micros(fastest.unwrap_or(0)) * 2).clamp(FAST_WRITE, FAST_WRITE * 3);
        let silent = seen.nodes.iter().find(|it| it.condition.as_ref().is_none_or(|it| it.age > FIGURES_FRESH));
        let silence = silent.map(|it| Need::Unread(format!("{} has published no recent figures", it.name)));
        let needs = seen.need.into_iter().chain(seen.nodes.iter().filter_map(trouble_of)).chain(silence);
        let since = self.need.as_ref().map_or(now, |(_, since)| *since);
        self.need = needs.min_by_key(Need::may_pass).map(|need| (need, since));
        if self.need.is_none() {
            self.spare_at = now;
        }
    }

    pub(in crate::supervisor) fn handle_trial(&mut self, now: Moment, ask: u64, is_slow: bool) {
        if self.trials.is_answer(ask) {
            self.trials.schedule(now + TRIAL_INTERVAL);
            self.passed = if is_slow { 0 } else { self.passed.saturating_add(1) };
        }
    }

    fn lasting_need(&self, now: Moment) -> Option<Need> {
        if now.since(self.behind_since) >= self.longest_absence {
            return Some(Need::CatchUp);
        }
        let is_unproven = now.since(self.spare_at) >= PROOF_LASTS;
        match &self.need {
            Some((need, since)) if !need.may_pass() || now.since(*since) >= NEED_PATIENCE => Some(need.clone()),
            Some(_) | None => is_unproven.then(|| Need::Unread("no response in time".to_owned())),
        }
    }

    pub(in crate::supervisor) fn reason(&self, now: Moment, is_stopping: bool) -> WaitReason {
        WaitReason::TakenOut { path: self.trial.path.clone(), since: now.since(self.since), is_stopping }
    }

    pub(super) fn wakeup(&self) -> Option<Moment> {
        earliest([self.resign_at, self.looks.wakeup(), self.trials.wakeup()])
    }
}

impl Supervisor {
    pub(super) fn take_out(&mut self, now: Moment, disk: &SlowDisk) {
        // Half as much again as the disk has managed while it was slow, but no more than any sound disk writes.
        let managed = disk.usage.disk_written.unwrap_or(0).saturating_mul(TRIAL_TIME.as_secs());
        let bytes = managed.saturating_add(managed / 2).clamp(4 * MIB, 64 * MIB);
        self.taken_out = Some(TakenOut {
            since: now,
            behind_since: *self.returns.behind_since.get_or_insert(now),
            longest_absence: LONGEST_ABSENCE,
            spare_at: now,
            need: None,
            resign_at: (self.jvms.quorum() == Role::ZooKeeper).then_some(now + RESIGN_INTERVAL),
            looks: PollTimer::default(),
            trials: PollTimer::default(),
            trial: DiskTrial { path: disk.path.clone(), write_time: FAST_WRITE, bytes },
            passed: 0,
        });
        self.episode = None;
        self.end_suspicion(now);
        self.out.say(Notice::TakenOut { path: disk.path.clone() });
        let broker = self.jvms.broker_mut();
        broker.restarts_on_request = true;
        broker.stays_out = true;
        broker.is_on_trial = false;
        broker.terminate(now, SignalReason::SlowDisk, self.out.policy.grace, &mut self.out);
    }

    /// The log directory for whose disk the broker is taken out.
    pub fn taken_out_for(&self) -> Option<&str> {
        self.taken_out.as_ref().map(|it| it.trial.path.as_str())
    }

    /// Whether the broker has exited, and must not start.
    pub(in crate::supervisor) fn is_kept_out(&self) -> bool {
        self.taken_out.is_some() && self.jvms.broker().run().is_none()
    }

    /// Looks at the cluster and tries the disk, and lets the broker start if there is a cause.
    pub(in crate::supervisor) fn keep_out(&mut self, now: Moment) {
        if self.leaving.stop().is_some() && !self.keeps(Role::Kafka) {
            self.taken_out = None;
        }
        let acts = self.acts(Automatic::TakeOut);
        let Some(taken) = &mut self.taken_out else { return };
        if self.jvms.broker().run().is_some() {
            taken.spare_at = now;
            if taken.resign_at.is_some_and(|at| now >= at) {
                taken.resign_at = Some(now + RESIGN_INTERVAL);
                if acts {
                    self.out.act(Action::ResignController);
                }
            }
            return;
        }
        taken.resign_at = None;
        if matches!(self.jvms.broker().state, State::Backoff { .. }) {
            self.jvms.broker_mut().enter(now, State::Waiting(Wait::suspended()));
        }
        let cause = match taken.lasting_need(now) {
            _ if !acts => Some(ReturnCause::WatchdogOff),
            Some(need) => Some(ReturnCause::Needed(need)),
            None => (taken.passed >= TRIALS).then(|| ReturnCause::Healed(taken.trial.path.clone())),
        };
        if let Some(cause) = cause {
            self.taken_out = None;
            if let State::Waiting(wait) = &mut self.jvms.broker_mut().state {
                *wait = Wait::new(now);
            }
            self.returns.last = Some((now, cause.clone()));
            return self.out.say(Notice::Returns { cause });
        }
        taken.looks.start(now);
        if let Some(ask) = taken.looks.ask(now, &mut self.out) {
            self.out.probe(Probe::Others { ask });
        }
        taken.trials.start(now);
        if let Some(ask) = taken.trials.ask(now, &mut self.out) {
            self.out.probe(Probe::DiskTrial { ask, trial: taken.trial.clone() });
        }
    }
}
