//! This node's step in a rolling restart, and reboots that a user requested: what the node checks and records before it
//! goes down, and after it is back. A step is one node's restart, reload or reboot. `cluster_sync` calls this file with
//! the shared plan of the rolling restart. The gate is the safety check that `down_request` runs.
//!
//! # States and events of a step
//! ```text
//! Rest --Begin--> Check --usable--> DownRequest --allowed--> Record(Began) --Marked--> Ordered --> the next supervisor, or the next boot
//!   ^               |                                              |                   |
//!   |               '--unusable--> Record(Failed) <----------------+-- still running --'
//!   '--- Record(Done) <--- healthy under load ----- Finish, read by the next supervisor or after the boot
//! ```
//! # Invariants
//! - If the beginning of a step could not be recorded, the node asks the gate again, because the gate's earlier
//!   permission is outdated.
//! - A step is recorded as begun before the node goes down, and as done only after the node has been healthy under
//!   load afterwards (`settling`).
//! - Until the rolling restart is over, a step that is done still fails if a JVM crashes with its change, or goes back to
//!   its former settings.
//! - If a step was begun but the node did not go down, whatever crashed in between, the node repeats it once, and only
//!   once.
//! - A step that has happened is not repeated, however often the supervisor is replaced afterwards.

use std::time::Duration;

use crate::model::{
    Automatic, Binds, Denial, MarkOutcome, Moment, Notice, ProcessState, Progress, ReadinessLevel, Role, Roles,
    RollTask, RollVerb, RunId, SafetyOutcome, StepNote, StepResult,
};

use super::down_request::{DownRequest, Purpose};
use super::event::{Action, Probe};
use super::fallback::restarts;
use super::jvms::Jvms;
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::{LOCK_AGAIN, PROGRESS_BYTES, REBOOT_PATIENCE, RETURN_LIMIT};
use super::poll_timer::PollTimer;
use super::service::Service;
use super::stop::After;

/// The time for the check before a step, in which Java judges the settings.
const CHECK_LIMIT: Duration = Duration::from_secs(60);

/// This node's step, as far as this supervisor is working on it. While the node asks the gate, the step is the purpose
/// of a [`DownRequest`].
#[derive(Debug)]
pub(super) struct RollStep {
    /// The id of the rolling restart; empty for a reboot that a user requested.
    pub(super) id: String,
    pub(super) verb: RollVerb,
    /// The roles whose JVMs a restart stops; empty for all JVMs.
    pub(super) services: Vec<Role>,
    pub(super) stage: Stage,
    /// The safety check has denied it for long, or the node has failed after it was done.
    pub(super) had_trouble: bool,
}

#[derive(Debug)]
pub(super) enum Stage {
    /// Checking whether the next program and configuration can be used.
    Check(PollTimer),
    /// Recording a result of the step.
    Record(StepResult, PollTimer),
    /// The restart or reboot was ordered, and will end this supervisor.
    Ordered { since: Moment },
}

impl RollStep {
    /// The id of the rolling restart, if this step has ordered a reboot for it.
    pub(super) fn ordered_reboot(&self) -> Option<String> {
        let is_ordered = self.verb == RollVerb::Reboot && matches!(self.stage, Stage::Ordered { .. });
        (is_ordered && !self.id.is_empty()).then(|| self.id.clone())
    }

    /// When there is next something to do by time alone.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        match &self.stage {
            Stage::Check(timer) | Stage::Record(_, timer) => timer.wakeup(),
            Stage::Ordered { since } => Some(*since + REBOOT_PATIENCE),
        }
    }
}

/// The roles of the JVMs that a restart of `services` stops.
pub(super) fn restarted_roles(jvms: &Jvms, services: &[Role]) -> Vec<Role> {
    let has_role = |role: &Role| jvms.iter().any(|jvm| jvm.roles.has(*role) && restarts(services, jvm));
    Role::ALL.into_iter().filter(has_role).collect()
}

/// The progress of the broker's log recovery and catch-up, which does not count against [`RETURN_LIMIT`].
#[derive(Debug)]
pub(super) struct Comeback {
    /// When progress was last seen; initially the start of this supervisor.
    progressed: Moment,
    last_poll: Option<(Moment, Progress)>,
    /// The lowest number of partitions so far whose ISR lacks this broker.
    fewest_behind: u32,
}

impl Comeback {
    pub(super) fn begin(now: Moment) -> Comeback {
        Comeback { progressed: now, last_poll: None, fewest_behind: u32::MAX }
    }

    /// Handles a poll of the counters of `run`. Only the broker's first run counts: one that keeps crashing repeats the
    /// same work. CPU time does not count, because a broker uses it whether it catches up or not.
    pub(super) fn look(&mut self, now: Moment, kafka: &Service, run: RunId, progress: Progress) {
        let Some(live) = kafka.live().filter(|live| live.run.id == run && kafka.starts == 1) else { return };
        let Some((at, before)) = self.last_poll.replace((now, progress)) else { return };
        let behind = live.partitions().map(|counts| counts.behind);
        let traffic = progress.storage_bytes.saturating_sub(before.storage_bytes);
        let works = traffic >= PROGRESS_BYTES * now.since(at).as_secs().max(1)
            || progress.recovery_steps > before.recovery_steps
            || progress.state == ProcessState::Uninterruptible;
        let has_work = !live.served() || behind.is_some_and(|behind| behind > 0);
        let behind = behind.unwrap_or(u32::MAX);
        if (works && has_work) || behind < self.fewest_behind {
            (self.progressed, self.fewest_behind) = (now, self.fewest_behind.min(behind));
        }
    }
}

impl Supervisor {
    /// Follows the rolling restart: begins or finishes this node's step.
    pub(super) fn follow_roll(&mut self, now: Moment) {
        self.advance_step(now);
        let (Leaving::Staying, Some(shared)) = (&self.leaving, &self.cluster.shared) else { return };
        // While there is an order to stop all nodes, the gate allows everything. An old order would let every node go
        // down at once.
        if shared.cluster_stop.as_ref().is_some_and(|order| order.binds == Binds::All) {
            return;
        }
        // A new supervisor does not know that the machine has crashed in the middle of its step.
        let had_trouble =
            matches!(shared.roll, RollTask::Finish { verb, this_boot: false, .. } if verb != RollVerb::Reboot);
        let (id, verb, services, result) = match shared.roll.clone() {
            RollTask::Rest => {
                let Some((verb, services)) = shared.roll_seen.done_step.clone() else { return };
                // The node need not be healthy again: the sooner the others know, the fewer get the change.
                let failure = self.failed_settings(verb, &services).or_else(|| self.crash_with_change(verb));
                let Some(failure) = failure else { return self.report_trouble(now) };
                (shared.roll_seen.id.clone(), verb, services, Some(StepResult::Failed(failure)))
            }
            RollTask::Begin { id, verb, services } => (id, verb, services, None),
            // This supervisor began the step but is not about to exit: a stop was cancelled, or the record is old.
            RollTask::Finish { id, verb, services, this_life: true, .. } => {
                let reason = format!(
                    "a {verb} was requested, but the node's shutdown was cancelled or never began; check journalctl -u kafka-node on the node"
                );
                (id, verb, services, Some(StepResult::Failed(reason)))
            }
            RollTask::Finish { id, verb, services, this_boot, tries, new_runs_from, caution, .. } => {
                let has_not_happened = match verb {
                    RollVerb::Restart => {
                        let is_old = |run: RunId| new_runs_from.is_none_or(|first| run.0 < first);
                        let must_restart = |roles: Roles| match services.is_empty() {
                            true => !roles.has(self.jvms.other_quorum()),
                            false => services.iter().any(|role| roles.has(*role)),
                        };
                        this_boot
                            && self.cluster.adopted.iter().any(|(roles, run)| must_restart(*roles) && is_old(*run))
                    }
                    RollVerb::Reboot => this_boot,
                    RollVerb::Reload => false,
                };
                let result = if has_not_happened && tries > 1 {
                    // A crash of the supervisor can explain one repetition. A node that goes down again and again is
                    // worse than a rolling restart that stops.
                    Some(StepResult::Failed(format!(
                        "the node tried {tries} times to {verb}, but kept running; check journalctl -u kafka-node on the node"
                    )))
                } else if has_not_happened {
                    None
                } else if let Some(failure) = self.failed_settings(verb, &services) {
                    Some(StepResult::Failed(failure))
                } else if self.has_passed_watch(now, caution) {
                    Some(self.crash_with_change(verb).map_or(StepResult::Done, StepResult::Failed))
                } else if now.since(self.comeback.progressed) >= RETURN_LIMIT && !self.reaches(ReadinessLevel::InSync) {
                    let minutes = RETURN_LIMIT.as_secs() / 60;
                    Some(StepResult::Failed(format!(
                        "the node is not healthy after the restart, and made no progress for {minutes} min; run kafka-node why on the node"
                    )))
                } else {
                    return;
                };
                (id, verb, services, result)
            }
        };
        let stage = match result {
            Some(result) => Stage::Record(result, PollTimer::due(now)),
            None if verb == RollVerb::Reboot && !self.acts(Automatic::OrderedReboot) => self.refuse_reboot(now, &id),
            None => {
                self.out.say(Notice::RollTurn { id: id.clone(), verb });
                Stage::Check(PollTimer::due(now))
            }
        };
        self.leaving = Leaving::Step(RollStep { id, verb, services, stage, had_trouble });
        self.advance_step(now);
    }

    /// Records the finished step again if the node has failed since. It may be healthy again before the next node asks
    /// the gate, which then notices nothing.
    fn report_trouble(&mut self, now: Moment) {
        let Some(seen) = self.cluster.shared.as_ref().map(|shared| &shared.roll_seen) else { return };
        if !seen.wants_trouble_reported || !self.settling.is_healthy() {
            return;
        }
        let has_lost_jvms = self.cluster.adopted.is_empty() && self.cluster.finished_roll.as_ref() != Some(&seen.id);
        if has_lost_jvms || self.has_had_trouble() {
            let id = seen.id.clone();
            self.cluster.finished_roll = Some(id.clone());
            let stage = Stage::Record(StepResult::Done, PollTimer::due(now));
            let step = RollStep { id, verb: RollVerb::Restart, services: Vec::new(), stage, had_trouble: true };
            self.leaving = Leaving::Step(step);
            self.advance_step(now);
        }
    }

    fn refuse_reboot(&mut self, now: Moment, id: &str) -> Stage {
        let would = format!("reboot this machine for the rolling restart {id}");
        let notice = Notice::WouldAct { action: Automatic::OrderedReboot, would };
        let reason = format!("{notice}; let it act (see kafka-node actions there), and run kafka-node roll resume");
        self.out.say(notice);
        Stage::Record(StepResult::Failed(reason), PollTimer::due(now))
    }

    fn advance_step(&mut self, now: Moment) {
        let has_had_trouble = self.has_had_trouble();
        let Some(RollStep { id, verb, services, stage, had_trouble }) = self.leaving.step_mut() else { return };
        match stage {
            Stage::Check(timer) => {
                if let Some(ask) = timer.ask(now, &mut self.out) {
                    timer.allow(CHECK_LIMIT);
                    self.out.probe(Probe::Successor { ask, verb: *verb });
                }
            }
            Stage::Record(result, timer) => {
                let lost = timer.sent_at().is_some();
                let Some(ask) = timer.ask(now, &mut self.out) else { return };
                if lost && *result == StepResult::Began {
                    return self.request_step(now + LOCK_AGAIN);
                }
                // Before its step, this supervisor may have run for months.
                let has_had_trouble = *had_trouble || (*result != StepResult::Began && has_had_trouble);
                let roles = restarted_roles(&self.jvms, services);
                let is_unhealthy = !self.settling.is_healthy();
                let note = StepNote { has_had_trouble, roles, is_unchanged: false, is_unhealthy };
                self.out.probe(Probe::RecordStep { ask, id: id.clone(), result: result.clone(), note });
            }
            Stage::Ordered { since } if now.since(*since) < REBOOT_PATIENCE => {}
            // The reboot that the user requested did not happen. The node releases the lock once it is healthy.
            Stage::Ordered { .. } if id.is_empty() => self.leaving = Leaving::Staying,
            Stage::Ordered { .. } => {
                let failure = match verb {
                    RollVerb::Reboot => {
                        "the reboot was requested but did not happen: check systemctl status kafka-node-reboot.path"
                    }
                    RollVerb::Restart | RollVerb::Reload => {
                        "a restart of kafka-node was requested, but did not happen; check journalctl -u kafka-node on the node"
                    }
                };
                *stage = Stage::Record(StepResult::Failed(failure.to_owned()), PollTimer::due(now));
            }
        }
    }

    /// Asks the gate from `at` on whether this node may begin its step. If the node asked before, the beginning of the
    /// step could not be recorded, or may not have been, and the gate's permission is outdated.
    fn request_step(&mut self, at: Moment) {
        let Some(RollStep { id, verb, services, .. }) = self.leaving.step() else { return };
        let purpose = Purpose::Step { roll: id.clone(), verb: *verb, services: services.clone() };
        self.leaving = Leaving::Asking(DownRequest::new(at, purpose));
    }

    /// Handles the check of the next program and configuration.
    pub(super) fn handle_successor(&mut self, now: Moment, ask: u64, outcome: Result<(), String>) {
        let Some(RollStep { stage, .. }) = self.leaving.step_mut() else { return };
        if !matches!(stage, Stage::Check(timer) if timer.is_answer(ask)) {
            return;
        }
        match outcome {
            Ok(()) => self.request_step(now),
            Err(failure) => *stage = Stage::Record(StepResult::Failed(failure), PollTimer::due(now)),
        }
    }

    /// Handles the answer to a recorded result.
    pub(super) fn handle_step_recorded(&mut self, now: Moment, ask: u64, outcome: MarkOutcome) {
        let may_reboot = self.acts(Automatic::OrderedReboot);
        let Some(RollStep { id, verb, services, stage, .. }) = self.leaving.step_mut() else { return };
        let (id, verb, services) = (id.clone(), *verb, services.clone());
        let Stage::Record(result, timer) = stage else { return };
        if !timer.is_answer(ask) {
            return;
        }
        match (outcome, &*result) {
            (MarkOutcome::Unread(_), StepResult::Began) => return self.request_step(now + LOCK_AGAIN),
            (MarkOutcome::Unread(_), StepResult::Done | StepResult::Failed(_) | StepResult::Outdated(_)) => {
                return timer.schedule(now + LOCK_AGAIN);
            }
            // It was switched while the node waited for the safety check.
            (MarkOutcome::Marked, StepResult::Began) if verb == RollVerb::Reboot && !may_reboot => {
                let stage = self.refuse_reboot(now, &id);
                self.leaving = Leaving::Step(RollStep { id, verb, services, stage, had_trouble: false });
                return;
            }
            (MarkOutcome::Marked, StepResult::Began) => {
                *stage = Stage::Ordered { since: now };
                return match verb {
                    RollVerb::Restart => {
                        self.retry_settings(&services);
                        self.begin_stop(now, After::Restart(services))
                    }
                    RollVerb::Reload => self.out.act(Action::RestartInPlace),
                    RollVerb::Reboot => {
                        let text = format!("this machine reboots for the rolling restart {id}");
                        self.out.say(Notice::Acted { action: Automatic::OrderedReboot, text });
                        self.out.act(Action::Reboot)
                    }
                };
            }
            // The rolling restart was paused, ended or replaced in the meantime. The node releases the lock once it is
            // healthy. If an earlier supervisor began this step, it would be repeated forever, so it counts as failed.
            (MarkOutcome::Refused(failure), StepResult::Began) => {
                *stage = Stage::Record(StepResult::Failed(failure), PollTimer::due(now));
                return;
            }
            (MarkOutcome::Outdated(failure), StepResult::Began) => {
                *stage = Stage::Record(StepResult::Outdated(failure), PollTimer::due(now));
                return;
            }
            (MarkOutcome::Marked, StepResult::Done) => {
                if self.cluster.finished_roll.replace(id.clone()).as_ref() != Some(&id) {
                    self.out.say(Notice::RollDone { id });
                }
            }
            (MarkOutcome::Marked, StepResult::Failed(reason) | StepResult::Outdated(reason)) => {
                self.out.say(Notice::RollFails { id, reason: reason.clone() });
            }
            (
                MarkOutcome::Refused(_) | MarkOutcome::Outdated(_),
                StepResult::Done | StepResult::Failed(_) | StepResult::Outdated(_),
            ) => {}
        }
        // The step is over, and the rolling restart as last read is outdated.
        self.leaving = Leaving::Staying;
        if let Some(shared) = &mut self.cluster.shared {
            shared.roll = RollTask::Rest;
            shared.roll_seen.wants_trouble_reported = false;
            shared.roll_seen.done_step = None;
        }
        self.cluster.exchange.bring_forward(now);
    }

    /// A user requests a reboot of the machine, perhaps again because the first one did not happen.
    pub(super) fn handle_reboot(&mut self, now: Moment) {
        match &self.leaving {
            // An empty id means an earlier reboot request of a user, which may be repeated.
            Leaving::Step(RollStep { id, .. }) if id.is_empty() => {}
            Leaving::Staying => {}
            Leaving::Step(_) | Leaving::Asking(_) | Leaving::Stopping(_) => {
                let denials = vec![Denial::Leaving.message()];
                return self.out.act(Action::AnswerReboot(SafetyOutcome::Denied(denials)));
            }
        }
        self.leaving = Leaving::Asking(DownRequest::new(now, Purpose::Reboot));
    }
}
