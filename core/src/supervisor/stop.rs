//! The stop of the node: first Kafka (delayed while it starts or recovers), then ZooKeeper, then the supervisor exits.
//! The node waits for other nodes only if all of them stop (`cluster_stop`).
//! `node` passes the stop request in; the gate (the safety check in `down_request`) may delay it. This file also stops
//! single JVMs: SIGTERM, a grace period that is extended while the stop progresses (`kill_timer`), then SIGKILL, which
//! is repeated. A JVM that survives SIGKILL is abandoned: it stays in the record of runs, so the next supervisor adopts
//! it and starts no second one.
//!
//! A broker that stops without a quorum hangs until it is killed, or until something on the client port of a ZooKeeper
//! server tells it that its session has expired (ADR 11). In that case ZooKeeper stops first, and kafka-node responds
//! in its place.

use std::time::Duration;

use crate::config::{Gate, SHUTDOWN_LIMIT};
use crate::model::{
    Automatic, Drain, HangKind, InSyncOutcome, Moment, NodeState, Notice, Progress, Role, RunId, SignalReason,
    StopCause, WaitReason,
};

use super::down_request::{DownRequest, Phase, Purpose};
use super::event::{Action, Probe, RunFact};
use super::kill_timer::{DiskState, KillTimer, KillVerdict};
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::{DEFER_PATIENCE, FENCE_AT_STOP, KILL_AGAIN, PROGRESS_INTERVAL, QUORUMLESS, STOP_QUORUMLESS};
use super::poll_timer::{Poll, PollTimer, earliest};
use super::running::LiveRun;
use super::service::{Context, Run, Service, State};

/// What follows when both services have stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum After {
    /// The supervisor exits, because a stop was requested for this cause.
    Exit(StopCause),
    /// The program restarts in place, and starts the services again. If this names roles, only their JVMs stop, and
    /// the next supervisor adopts the others.
    Restart(Vec<Role>),
}

/// A stop in progress.
#[derive(Debug)]
pub(super) struct Stop {
    pub(super) after: After,
    /// When it was first requested.
    pub(super) since: Moment,
    /// A second stop request arrived: skip all waits.
    pub(super) no_waits: bool,
    /// `kafka-node recover` has requested the restart.
    is_recovery: bool,
    /// The delay of Kafka's stop was announced.
    delay_announced: bool,
    pub(super) quorum: Quorum,
    /// Set once both services have stopped: whether cleanly.
    pub(super) finished: Option<bool>,
}

/// Whether the stopping broker has the quorum that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// There is one, as far as the supervisor knows, or nothing needs it.
    There,
    /// There has been none since this moment, and a broker is stopping.
    Missing(Moment),
    /// The supervisor no longer waits for a quorum: this node's ZooKeeper stops and stays down. `expires_session` is
    /// set once kafka-node listens in its place, and tells the broker that its session has expired.
    GivenUp { expires_session: bool },
}

impl Supervisor {
    /// Handles a stop request. The second request skips the gate and all waits; further requests change nothing.
    pub(super) fn handle_stop(&mut self, now: Moment, cause: StopCause) {
        let first = self.stop_cause();
        if first.is_none() {
            self.out.say(Notice::StopBegins { cause });
            self.out.act(Action::Stopping);
            self.shutdown.requested = Some(now);
        } else if self.leaving.stop().is_none_or(|stop| !stop.no_waits) {
            self.out.say(Notice::StopAgain { cause });
        }
        match (self.leaving.stop_mut(), first) {
            (Some(stop), None) => stop.after = After::Exit(cause), // the restart in place already passed the gate
            (Some(stop), Some(_)) => stop.no_waits = true,
            // This node's step in a rolling restart can wait.
            (None, None) => match self.first_check(cause) {
                Some(phase) => {
                    let mut request = DownRequest::new(now, Purpose::Stop(cause));
                    (request.until, request.phase) = (Some(now + self.out.policy.gate_limit), phase);
                    request.reboots_for = self.leaving.step().and_then(|step| step.ordered_reboot());
                    self.leaving = Leaving::Asking(request);
                    self.shutdown.timer.schedule(now);
                }
                None => self.begin_stop(now, After::Exit(cause)),
            },
            (None, Some(first)) => {
                self.begin_stop(now, After::Exit(first));
                if let Some(stop) = self.leaving.stop_mut() {
                    stop.no_waits = cause != StopCause::ClusterStop;
                }
            }
        }
    }

    /// What to check first before a stop for `cause`; `None` if the gate does not apply.
    fn first_check(&self, cause: StopCause) -> Option<Phase> {
        if !self.acts(Automatic::HoldStop) {
            return None;
        }
        match (cause, self.out.policy.gate) {
            (StopCause::ClusterStop | StopCause::Roll, _) | (_, Gate::Never) => None,
            (StopCause::Command { .. }, Gate::Shutdown) => None,
            (StopCause::Signal { .. }, Gate::Shutdown | Gate::Always) => Some(Phase::System),
            (StopCause::Command { .. }, Gate::Always) => Some(Phase::Safety),
        }
    }

    /// The cluster does not need this node now: no broker is running here, and no ZooKeeper server that is serving or
    /// was serving a moment ago. A server that has just started may be the one that the others need for their quorum.
    pub(super) fn serves_nothing(&self, now: Moment) -> bool {
        let lost = self.local_unready.is_some_and(|since| now.since(since) >= QUORUMLESS);
        self.jvms.broker().live().is_none_or(LiveRun::only_waits_for_quorum)
            && (lost || self.jvms.member().live().is_none())
    }

    /// Begins the stop itself, after all checks.
    pub(super) fn begin_stop(&mut self, now: Moment, after: After) {
        self.leaving = Leaving::Stopping(Stop {
            after,
            since: now,
            no_waits: false,
            is_recovery: false,
            delay_announced: false,
            quorum: Quorum::There,
            finished: None,
        });
        self.enter(now, NodeState::Stopping);
    }

    /// Advances the stop as far as possible now.
    pub(super) fn advance_stop(&mut self, now: Moment) {
        let Some(stop) = self.leaving.stop() else { return };
        // A restart needs the exit of the old process, so it waits, and the quorum member serves meanwhile.
        if matches!(stop.after, After::Exit(_)) {
            self.jvms.iter_mut().for_each(|service| service.abandon_if_unkillable(now, &mut self.out));
        }
        if !self.keeps(Role::Kafka) {
            self.stop_kafka(now);
            if !self.jvms.broker().is_over() {
                self.stop_without_quorum(now);
                return;
            }
        }
        // Kafka has stopped and does not need them, or it uses the members of the other nodes.
        let mut members = vec![self.jvms.quorum(), self.jvms.other_quorum()];
        members.retain(|role| !self.keeps(*role));
        members.iter().for_each(|role| self.jvms[*role].give_up_start(now));
        // Without a quorum the session of a dead broker cannot be closed.
        let given_up = self.leaving.stop().is_some_and(|stop| matches!(stop.quorum, Quorum::GivenUp { .. }))
            || ((self.jvms.quorum() == Role::Controller || !self.may_elect()) && !self.quorum(now));
        if !given_up && self.fencing.pending_since().is_some_and(|since| now.since(since) < FENCE_AT_STOP) {
            return; // close the dead broker's session while ZooKeeper is still running
        }
        if !self.awaited_by_server(now).is_empty() {
            return;
        }
        let (reason, grace) = (self.signal_reason(), self.out.policy.zookeeper_grace());
        members.iter().for_each(|role| self.jvms[*role].terminate(now, reason, grace, &mut self.out));
        if !self.jvms.iter().all(|service| service.is_over() || self.keeps(service.role())) {
            return;
        }
        let clean = self.jvms.iter().all(|service| service.clean);
        if reason == SignalReason::Stop {
            self.out.say(Notice::Stopped { clean });
        }
        if let Some(stop) = self.leaving.stop_mut() {
            stop.finished = Some(clean);
            self.out.act(match stop.after {
                After::Restart(_) => Action::RestartInPlace,
                After::Exit(_) => Action::Finish { clean },
            });
        }
    }

    /// Whether the stop leaves the JVM with `role` alone. A broker that cannot stop for lack of a quorum needs the port
    /// of this node's ZooKeeper server, so then everything stops.
    pub(super) fn keeps(&self, role: Role) -> bool {
        let Some(Stop { after: After::Restart(only), quorum, .. }) = self.leaving.stop() else { return false };
        let is_named = only.is_empty() || only.iter().any(|named| self.jvms[role].roles.has(*named));
        !is_named && !matches!(quorum, Quorum::GivenUp { .. })
    }

    fn signal_reason(&self) -> SignalReason {
        if self.leaving.stop().is_some_and(|stop| stop.is_recovery && matches!(stop.after, After::Restart(_))) {
            return SignalReason::Recovery;
        }
        let keeps_one = self.jvms.iter().any(|service| !service.is_down() && self.keeps(service.role()));
        if keeps_one { SignalReason::Roll } else { SignalReason::Stop }
    }

    /// When a wait within the stop ends that began at `since`: after one grace period, or when the machine's shutdown
    /// leaves no more time. All waits of a power-off share one short limit: they also delay the sync of the file
    /// systems.
    pub(super) fn end_of_wait(&self, since: Moment) -> Moment {
        let mut end = since + self.out.policy.grace;
        if let Some(requested) = self.shutdown.requested.filter(|_| self.shutdown.powers_off) {
            end = end.min(requested + self.out.policy.power_off_limit);
        }
        self.shutdown.since.map_or(end, |began| end.min(began + SHUTDOWN_LIMIT))
    }

    fn stop_kafka(&mut self, now: Moment) {
        let waited = self.leaving.stop().is_some_and(|stop| now >= self.end_of_wait(stop.since));
        let has_no_quorum = self.no_other_serves(now) && !self.may_elect();
        let usual = self.signal_reason();
        let Some(stop) = self.leaving.stop_mut() else { return };
        self.jvms.broker_mut().give_up_start(now);
        let Some(live) = self.jvms.broker().live() else { return };
        let grace = self.out.policy.grace;
        let reason = if live.served() || live.held.is_some() {
            usual
        } else if has_no_quorum && live.only_waits_for_quorum() {
            SignalReason::NeverHadQuorum
        } else if stop.no_waits {
            SignalReason::SecondRequest
        } else if now.since(live.watch.last) >= DEFER_PATIENCE || live.watch.rejected() {
            SignalReason::StartMadeNoProgress
        } else if waited {
            SignalReason::StartTookTooLong
        } else {
            if !stop.delay_announced {
                stop.delay_announced = true;
                let recovering = live.watch.recovering();
                self.out.say(Notice::StopDeferred { recovering });
            }
            return;
        };
        self.jvms.broker_mut().terminate(now, reason, grace, &mut self.out);
    }

    /// Restarts the adopted controller, which was started for an earlier phase of a migration. The previous supervisor
    /// has acquired the maintenance lock.
    pub fn restart_controller(&mut self, now: Moment) {
        if self.jvms.quorum() == Role::Controller {
            let grace = self.out.policy.zookeeper_grace();
            self.jvms.member_mut().terminate(now, SignalReason::Migration, grace, &mut self.out);
        }
    }

    /// Restarts the running ZooKeeper server, unless the node stops. The broker keeps running.
    pub(super) fn restart_zookeeper(&mut self, now: Moment) {
        let (grace, server) = (self.out.policy.zookeeper_grace(), &mut self.jvms[Role::ZooKeeper]);
        if self.leaving.stop().is_none() && server.live().is_some() {
            server.restarts_on_request = true;
            server.terminate(now, SignalReason::Members, grace, &mut self.out);
        }
    }

    /// Stops the JVM with the quorum member and restarts the program, unless the node stops. There is no safety check,
    /// because there is no quorum. A broker in a JVM of its own keeps running.
    pub(super) fn restart_member(&mut self, now: Moment) {
        if self.is_stopping() {
            return;
        }
        self.begin_stop(now, After::Restart(vec![self.jvms.quorum()]));
        if let Some(stop) = self.leaving.stop_mut() {
            stop.is_recovery = true;
        }
    }

    /// A quorum member can take a SIGTERM at any time, even during its startup.
    fn stop_member(&mut self, now: Moment) {
        self.jvms.member_mut().give_up_start(now);
        let grace = self.out.policy.zookeeper_grace();
        self.jvms.member_mut().terminate(now, SignalReason::Stop, grace, &mut self.out);
    }

    /// If a stopping broker has had no quorum for a while, helps it to exit. If the quorum returns first, the normal
    /// stop continues.
    fn stop_without_quorum(&mut self, now: Moment) {
        let (missing, patience) = (self.misses_quorum(now), self.quorum_patience());
        let (Some(stop), Some(run)) = (self.leaving.stop_mut(), self.jvms.broker().run().map(|run| run.id)) else {
            return;
        };
        stop.quorum = match stop.quorum {
            Quorum::There | Quorum::Missing(_) if !missing => Quorum::There,
            Quorum::There => Quorum::Missing(now),
            Quorum::Missing(since) if now.since(since) >= patience => {
                self.out.say(Notice::Waits { role: Role::Kafka, reason: WaitReason::StopWithoutQuorum });
                Quorum::GivenUp { expires_session: false }
            }
            quorum @ (Quorum::Missing(_) | Quorum::GivenUp { .. }) => quorum,
        };
        if stop.quorum != (Quorum::GivenUp { expires_session: false }) {
            return;
        }
        self.stop_member(now);
        if let (Some(stop), true) = (self.leaving.stop_mut(), self.jvms.member().is_down()) {
            stop.quorum = Quorum::GivenUp { expires_session: true };
            self.out.say(Notice::Waits { role: Role::Kafka, reason: WaitReason::SessionExpired });
            self.out.act(Action::AnswerAsZooKeeper { run });
        }
    }

    /// Whether a broker that got SIGTERM for this stop has no quorum: neither this node's ZooKeeper server is serving,
    /// nor another one.
    fn misses_quorum(&self, now: Moment) -> bool {
        let stops = self
            .jvms
            .broker()
            .stopping_run()
            .is_some_and(|stopping| stopping.killed.is_none() && stopping.hang.is_none());
        let service = self.jvms.member(); // if the server is stopping, wait for its exit
        let is_not_serving = service.role() == Role::ZooKeeper
            && service.ready().is_none()
            && service.stopping_run().is_none()
            && !service.is_down();
        stops && is_not_serving && self.no_other_serves(now)
    }

    /// How long to wait for a quorum: it may be electing its leader.
    fn quorum_patience(&self) -> Duration {
        if self.may_elect() { QUORUMLESS } else { STOP_QUORUMLESS }
    }

    /// When [`Supervisor::advance_stop`] next has something to do by time alone.
    pub(super) fn wakeup_stop(&self) -> Option<Moment> {
        let stop = self.leaving.stop()?;
        let service = self.jvms.broker();
        if let (Quorum::Missing(since), Some(StoppingRun { killed: None, .. })) = (stop.quorum, service.stopping_run())
        {
            return Some(since + self.quorum_patience());
        }
        if service.is_over() || self.keeps(Role::Kafka) {
            let fenced_by = self.fencing.pending_since().map(|since| since + FENCE_AT_STOP);
            let awaits_others = !self.awaited_by_server(self.last_advance).is_empty();
            let others_by = awaits_others.then(|| self.end_of_wait(stop.since));
            return earliest([fenced_by.filter(|at| *at > self.last_advance), others_by]);
        }
        let live = service.live()?;
        Some((live.watch.last + DEFER_PATIENCE).min(self.end_of_wait(stop.since)))
    }
}

/// A run that is stopping. `Service::since` is the time of the SIGTERM, or of the first SIGKILL.
#[derive(Debug)]
pub(super) struct StoppingRun {
    pub(super) run: Run,
    /// Why SIGKILL was sent; `None` before that.
    pub(super) killed: Option<SignalReason>,
    /// The process has survived SIGKILL, and the stop of the node no longer waits for it.
    is_abandoned: bool,
    /// Why the run counts as hung; `None` if the node stops.
    pub(super) hang: Option<HangKind>,
    /// A broker may have opened its logs, and must close them for a clean stop.
    pub(super) may_have_logs: bool,
    /// A combined JVM has run only its controller, and stops as one.
    pub(super) only_voted: bool,
    /// Decides when the first SIGKILL is sent.
    timer: KillTimer,
    /// When SIGKILL is repeated; `None` before the first one.
    kill_again: Option<Moment>,
    /// Polls the progress of the stop; idle after SIGKILL.
    progress: PollTimer,
    /// Polls the partitions that the broker still leads; idle for a quorum member, and after SIGKILL.
    leaders: PollTimer,
    /// The last result of `leaders`; `None` before the first one, and once the broker no longer responds.
    pub(super) drain: Option<Drain>,
}

impl StoppingRun {
    /// When [`Service::tick_stopping`] next has something to do.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        earliest([self.kill_again.or(Some(self.timer.wakeup())), self.progress.wakeup(), self.leaders.wakeup()])
    }
}

impl Service {
    /// Sends SIGTERM to the current run, if it is running. The run gets `grace` to exit, and more while it makes
    /// progress.
    pub(super) fn terminate(&mut self, now: Moment, reason: SignalReason, grace: Duration, out: &mut Context) {
        let hang = if let SignalReason::Health(kind) = reason { Some(kind) } else { None };
        let Some(run) = self.begin_stopping(now, hang, grace) else { return };
        if (self.role(), out.policy.quorum) == (Role::Kafka, Role::Controller) {
            out.act(Action::RecordFact { role: self.role(), run, fact: RunFact::ShutdownAnnounced });
        }
        out.say(Notice::Terminates { role: self.role(), run, reason });
        out.act(Action::Terminate { role: self.role(), run });
        self.poll_stopping(now, out);
    }

    /// Sends SIGKILL at once to a frozen run, which cannot handle SIGTERM.
    pub(super) fn kill_frozen(&mut self, now: Moment, kind: HangKind, out: &mut Context) {
        self.begin_stopping(now, Some(kind), Duration::ZERO);
        self.kill(now, SignalReason::Health(kind), out);
    }

    /// Tells a stopping run since when the machine is known to go down, and what its disks do.
    pub(super) fn limit_stop(&mut self, shutdown: Option<Moment>, disks: DiskState) {
        if let State::Stopping(stopping) = &mut self.state {
            stopping.timer.set_shutdown(shutdown);
            stopping.timer.set_disks(disks);
        }
    }

    fn begin_stopping(&mut self, now: Moment, hang: Option<HangKind>, grace: Duration) -> Option<RunId> {
        let live = self.live()?;
        let progress = PollTimer::due(now);
        let leaders = match self.role() {
            Role::Kafka if live.held.is_some() => PollTimer::default(),
            // The read of the ISRs shows the leaderships too: if one is in flight, do not send another.
            Role::Kafka if live.in_sync.sent_at().is_some() => live.in_sync,
            Role::Kafka => PollTimer::due(now),
            Role::ZooKeeper | Role::Controller => PollTimer::default(),
        };
        let (run, timer) = (live.run.clone(), KillTimer::begin(now, grace));
        let (id, may_have_logs) = (run.id, !live.only_waits_for_quorum());
        let stopping = StoppingRun {
            run,
            killed: None,
            is_abandoned: false,
            hang,
            may_have_logs,
            only_voted: live.held.is_some(),
            timer,
            kill_again: None,
            progress,
            leaders,
            drain: None,
        };
        self.enter(now, State::Stopping(Box::new(stopping)));
        Some(id)
    }

    /// Sends SIGKILL to the stopping run.
    fn kill(&mut self, now: Moment, reason: SignalReason, out: &mut Context) {
        let State::Stopping(stopping) = &mut self.state else { return };
        let run = stopping.run.id;
        stopping.kill_again = Some(now + KILL_AGAIN);
        if stopping.killed.is_none() {
            (stopping.killed, self.since) = (Some(reason), now);
            (stopping.progress, stopping.leaders, stopping.drain) = (PollTimer::default(), PollTimer::default(), None);
        }
        out.say(Notice::Kills { role: self.role(), run, reason });
        out.act(Action::Kill { role: self.role(), run });
    }

    /// Stops waiting for a run that has survived its SIGKILL for [`KILL_AGAIN`].
    fn abandon_if_unkillable(&mut self, now: Moment, out: &mut Context) {
        let (role, is_due) = (self.role(), now.since(self.since) >= KILL_AGAIN);
        let State::Stopping(stopping) = &mut self.state else { return };
        if is_due && stopping.killed.is_some() && !stopping.run.dead && !stopping.is_abandoned {
            (stopping.is_abandoned, self.clean) = (true, false);
            out.say(Notice::Abandoned { role, run: stopping.run.id });
        }
    }

    /// Whether a stop of the node has nothing more to do for this service.
    pub(super) fn is_over(&self) -> bool {
        self.is_down() || self.stopping_run().is_some_and(|stopping| stopping.is_abandoned)
    }

    /// Handles the progress of a stopping run. After SIGKILL progress no longer matters.
    pub(super) fn handle_stop_progress(&mut self, now: Moment, run: RunId, progress: Progress) {
        // After the broker has closed its logs, the controller in its JVM may wait 5 s for a successor.
        let progress = Progress { closed: progress.closed && !self.is_combined(), ..progress };
        if let Some(stopping) = self.terminating(run) {
            stopping.timer.look(now, progress);
            stopping.progress.schedule(now + PROGRESS_INTERVAL);
        }
    }

    /// Handles the number of partitions that a stopping broker still leads.
    pub(super) fn handle_drain(&mut self, now: Moment, run: RunId, outcome: &InSyncOutcome) {
        if let Some(stopping) = self.terminating(run) {
            stopping.drain = match outcome {
                InSyncOutcome::Seen(counts) => Some(Drain { leads: counts.leads, replicas: counts.replicas }),
                InSyncOutcome::Unreadable(_) => None,
            };
            stopping.timer.set_serving(now, stopping.drain.is_some());
            stopping.leaders.schedule(now + stopping.leaders.paced(now, PROGRESS_INTERVAL));
        }
    }

    /// The run, if it got SIGTERM but no SIGKILL.
    fn terminating(&mut self, run: RunId) -> Option<&mut StoppingRun> {
        let State::Stopping(stopping) = &mut self.state else { return None };
        (stopping.run.id == run && stopping.killed.is_none()).then_some(stopping)
    }

    /// Sends the probes of a stopping run that are due.
    fn poll_stopping(&mut self, now: Moment, out: &mut Context) {
        let role = self.role();
        let State::Stopping(stopping) = &mut self.state else { return };
        if stopping.progress.poll(now) != Poll::NotDue {
            out.probe(Probe::Progress { role, run: stopping.run.id });
        }
        if stopping.leaders.poll(now) != Poll::NotDue {
            out.probe(Probe::InSync { run: stopping.run.id });
        }
    }

    /// Polls a stopping run, and kills it if its grace period is over and it makes no progress.
    pub(super) fn tick_stopping(&mut self, now: Moment, quorum: bool, out: &mut Context) {
        self.poll_stopping(now, out);
        let role = self.role();
        let State::Stopping(stopping) = &mut self.state else { return };
        let verdict = match stopping.kill_again {
            Some(at) if now < at => KillVerdict::Wait,
            Some(_) => KillVerdict::Kill(SignalReason::StillThere),
            None => stopping.timer.judge(now),
        };
        // The controlled shutdown needs a controller, and the controller needs a quorum.
        let lacks_quorum = role == Role::Kafka && !quorum && out.policy.quorum == Role::ZooKeeper;
        let reason = match (verdict, stopping.hang) {
            (KillVerdict::Wait, _) => return,
            (KillVerdict::Prolong(by), _) => {
                out.act(Action::TerminateAgain { role, run: stopping.run.id });
                return out.say(Notice::GraceProlonged { role, by });
            }
            (KillVerdict::Kill(SignalReason::GraceOver), Some(kind)) => SignalReason::Health(kind),
            (KillVerdict::Kill(SignalReason::GraceOver), None) if lacks_quorum => SignalReason::QuorumGone,
            (KillVerdict::Kill(reason), _) => reason,
        };
        self.kill(now, reason, out);
    }
}
