//! The supervisor of one node: its services, the quorum that they depend on, the stop, and the node's own state.
//!
//! `node::Node` and the simulation in `tests/sim` call it. It has no side effects: it receives events and the time,
//! and returns actions, so that a test can simulate thousands of starts and crashes per second.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{
    EnsembleView, Evidence, ExitCause, ExitStatus, FencedBroker, Moment, NodeState, Notice, PeerView, QuorumAnswer,
    RegistrationOutcome, Rng, Role, RunId, ServiceState, SessionId, SpawnFailure, TokenOutcome, WaitReason,
};

use super::cluster_sync::ClusterSync;
use super::event::{Action, Event, FoundRuns, PROBE_LIMIT, Probe, RunFact};
use super::fencing::Fencing;
use super::fetches::Fetches;
use super::jvms::Jvms;
use super::leaving::Leaving;
use super::machines::Machines;
use super::policy::{ENSEMBLE_INTERVAL, LATE_TOLERANCE, LOCAL_QUORUM_PATIENCE, Policy};
use super::poll_timer::{Poll, PollTimer, earliest};
use super::roll_step::Comeback;
use super::service::{Context, Level, Run, Service, State};
use super::settling::Settling;
use super::shutdown::Shutdown;
use super::stop::Quorum;
use super::vote::Vote;
use super::watchdog::Watchdog;
use super::watchdog::disks::Disks;
use super::watchdog::election::Election;
use super::watchdog::permit::FailoverCheck;
use super::watchdog::slow_disk::Episode;
use super::watchdog::suspicion::Suspicion;
use super::watchdog::taken_out::{Returns, TakenOut};
use super::watchdog::token::Token;

/// What is known of the other quorum members is valid for this long: three polls and one lost answer.
const ENSEMBLE_VALID: Duration = Duration::from_secs(3 * ENSEMBLE_INTERVAL.as_secs() + 2 * PROBE_LIMIT.as_secs());
/// The other quorum members are polled only after this node's own server has had this long to start serving: it usually
/// needs less.
const ENSEMBLE_DELAY: Duration = Duration::from_secs(1);

/// Decides everything about the JVMs of one node.
#[derive(Debug)]
pub struct Supervisor {
    pub(super) out: Context,
    pub(super) jvms: Jvms,
    /// Closes the sessions that a dead broker run left in ZooKeeper.
    pub(super) fencing: Fencing,
    /// The off switch and the budget of automatic actions.
    pub(super) watchdog: Watchdog,
    /// The cluster's restart token, which lets one node at a time restart a hung JVM.
    pub(super) token: Token,
    pub(super) failover: FailoverCheck,
    pub(super) disks: Disks,
    pub(super) vote: Vote,
    pub(super) election: Election,
    /// Set while the broker does not respond or its disk is stalled: the supervisor may then fence it.
    pub(super) suspicion: Option<Suspicion>,
    /// Set while the broker keeps waiting for a slow disk.
    pub(super) episode: Option<Episode>,
    /// Set from the stop of that broker until it may start.
    pub(super) taken_out: Option<TakenOut>,
    pub(super) returns: Returns,
    /// Whether the machines of the other nodes respond.
    pub(super) machines: Machines,
    /// With KRaft: whether the broker of a silent machine still reaches the active controller.
    pub(super) fetches: Fetches,
    /// When the supervisor last checked for hung services.
    pub(super) last_advance: Moment,
    /// The exchange with the other nodes.
    pub(super) cluster: ClusterSync,
    pub(super) settling: Settling,
    /// Whether this node is about to go down, and in which phase.
    pub(super) leaving: Leaving,
    /// Whether the machine goes down.
    pub(super) shutdown: Shutdown,
    /// Whether the broker is on its way to being in sync after this supervisor started.
    pub(super) comeback: Comeback,
    /// Polls the other quorum members; idle while this node's own server is serving.
    pub(super) ensemble: PollTimer,
    /// The last result of `ensemble`.
    pub(super) others: Option<(Moment, EnsembleView)>,
    /// The missing quorum members as last announced.
    pub(super) missing: Option<WaitReason>,
    /// Since when another quorum member is serving, while this node's own server is not.
    pub(super) others_serve: Option<Moment>,
    /// Since when the replies of the members neither prove a quorum nor rule one out.
    pub(super) undecided: Option<Moment>,
    /// Since when this node's own server is not serving; `None` while it is.
    pub(super) local_unready: Option<Moment>,
    /// The last round of decisions found nothing in the quorum that keeps the broker from starting.
    pub(super) admits_broker: bool,
    /// `Action::Ready` was sent.
    pub(super) was_ready: bool,
    pub(super) state: NodeState,
    pub(super) state_since: Moment,
}

impl Supervisor {
    /// A supervisor whose services begin to wait for their start at once. It adopts services that an earlier supervisor
    /// left running.
    pub fn new(policy: Policy, past: &FoundRuns, now: Moment, rng: Rng) -> Supervisor {
        let (actions, next_run, others) = (VecDeque::new(), policy.first_run, Machines::new(now, &policy.others));
        let mut out = Context { policy, actions, rng, next_run, asks: 0, late: Duration::ZERO };
        let jvms = Jvms::new(now, past, &mut out);
        let mut fencing = Fencing::default();
        for dead in past.dead(Role::Kafka) {
            fencing.note_end(now, dead.run, &dead.sessions, &mut out);
        }
        if let Some(span) = out.policy.renews_for
            && out.policy.quorum == Role::Controller
            && !out.policy.others.is_empty()
        {
            fencing.outlast_others(span);
        }
        let controller = jvms[Role::Controller].role();
        if past.dead(controller).next().is_some() && past.alive(controller).is_none() {
            out.act(Action::EndEpoch);
        }
        for role in [jvms.quorum(), jvms.other_quorum()] {
            for dead in past.dead(role) {
                out.act(Action::ForgetRun { role, run: dead.run });
            }
        }
        let cluster =
            ClusterSync::new(now, jvms.iter().filter_map(|service| Some((service.roles, service.run()?.id))).collect());
        let mut supervisor = Supervisor {
            jvms,
            fencing,
            watchdog: Watchdog::default(),
            token: Token::default(),
            failover: FailoverCheck::default(),
            disks: Disks::default(),
            vote: Vote::default(),
            election: Election::default(),
            suspicion: None,
            episode: None,
            taken_out: None,
            returns: Returns::default(),
            settling: Settling::new(now, past, out.policy.settle),
            machines: others,
            fetches: Fetches::default(),
            last_advance: now,
            cluster,
            leaving: Leaving::Staying,
            shutdown: Shutdown::default(),
            comeback: Comeback::begin(now),
            out,
            ensemble: PollTimer::default(),
            others: None,
            others_serve: None,
            missing: None,
            undecided: None,
            local_unready: Some(now),
            admits_broker: false,
            was_ready: false,
            state: NodeState::Starting,
            state_since: now,
        };
        supervisor.advance(now);
        supervisor
    }

    /// The configuration no longer has `role`. Its adopted run is supervised and stopped like any other, but it is not
    /// started again.
    pub fn remove_role(&mut self, role: Role) {
        self.service_mut(role).0.is_removed = true;
    }

    /// Handles something that happened.
    pub fn handle_event(&mut self, now: Moment, event: Event) {
        if self.has_stopped() {
            return;
        }
        self.note_lateness(now);
        match event {
            Event::Spawned { role, run, pid } => {
                let (service, out) = self.service_mut(role);
                service.handle_spawned(now, run, pid, out);
            }
            Event::SpawnFailed { role, run, failure } => self.handle_end(now, role, run, Err(failure)),
            Event::Died { role, run } => self.handle_death(now, role, run),
            Event::Exited { role, run, status, evidence } => self.handle_end(now, role, run, Ok((status, evidence))),
            Event::Session { run, session } => self.note_session(now, run, session),
            Event::ShutsDown { run } => self.handle_shutdown_begun(now, run),
            Event::Fence { ask, outcome } => {
                let quorum = self.quorum(now);
                self.fencing.handle(now, ask, outcome, quorum, &mut self.out);
            }
            Event::Machines { ask, answers } => self.handle_machines(now, ask, &answers),
            Event::Challenge { ask, outcome } => self.handle_challenge(now, ask, outcome),
            Event::Fetches { ask, report } => {
                self.fencing.handle_fetches(now, ask, report.as_ref(), &mut self.out);
                self.handle_fetches(now, ask, report);
            }
            Event::Takeover { ask, outcome } => self.fetches.handle_takeover(now, ask, outcome),
            Event::Token { ask, outcome } => self.token.handle(now, ask, outcome, None, &mut self.out),
            Event::TokenTurn { ask, holder, wait } => {
                self.token.handle(now, ask, TokenOutcome::Taken(holder), Some(wait), &mut self.out)
            }
            Event::Failover { ask, outcome } => self.failover.handle(now, ask, outcome),
            Event::Vote { ask, outcome } => self.handle_vote(now, ask, outcome),
            Event::Disks { pending } => self.disks.handle(now, pending, &mut self.out),
            Event::SlowDisk(disk) => self.note_slow_disk(now, disk),
            Event::Others { ask, seen } => match (&mut self.taken_out, &mut self.episode) {
                (Some(taken), _) => taken.handle_others(now, ask, seen),
                (None, Some(episode)) => episode.handle_others(now, ask, seen),
                (None, None) => {}
            },
            Event::DiskTrial { ask, is_slow } => {
                if let Some(taken) = &mut self.taken_out {
                    taken.handle_trial(now, ask, is_slow);
                }
            }
            // A late reply for an earlier start would arm a timer that nothing polls.
            Event::Preflight { role: Role::Kafka, .. } | Event::BlockedBySettings { role: Role::Kafka, .. }
                if self.is_kept_out() => {}
            Event::Preflight { role, outcome } => {
                let (service, out) = self.service_mut(role);
                service.handle_preflight(now, outcome, out);
            }
            Event::QuorumMember { run, outcome } => {
                // The service that does not have this run ignores the reply.
                for member in self.jvms.iter_mut().filter(|service| service.roles.member()) {
                    member.handle_srvr(now, run, &outcome, &mut self.out);
                }
            }
            Event::Ensemble { view } => {
                let serves = |peer: &PeerView| matches!(peer.answer, QuorumAnswer::Serving(_));
                let any_serves = view.session || view.peers.iter().any(serves);
                self.others_serve = any_serves.then(|| self.others_serve.unwrap_or(now));
                self.others = Some((now, view));
                self.ensemble.schedule(now + ENSEMBLE_INTERVAL);
                self.announce_quorum(now);
            }
            Event::Registration { ask, outcome } => {
                let waited = matches!(self.jvms.broker().state, State::Waiting(_));
                let outcome = match (outcome, self.missing_access().filter(|_| waited)) {
                    // The session meets the same obstacle as the polls of the members.
                    (RegistrationOutcome::Unreadable(_), Some(error)) => RegistrationOutcome::NoAccess(error),
                    (outcome, _) => outcome,
                };
                self.jvms.broker_mut().handle_registration(now, ask, outcome, &mut self.out);
                let started = waited && self.jvms.broker().live().is_some();
                if started
                    && self.out.policy.roles.member()
                    && !self.out.policy.combined
                    && self.local_unready.is_some()
                    && self.missing_access().is_none()
                {
                    self.out.say(Notice::StartsOnPeers { member: self.jvms.quorum() });
                }
            }
            Event::Broker { run, outcome } => self.jvms.broker_mut().handle_broker(now, run, outcome, &mut self.out),
            Event::InSync { run, outcome } => self.jvms.broker_mut().handle_in_sync(now, run, outcome, &mut self.out),
            Event::Progress { role, run, progress } => {
                self.comeback.look(now, self.jvms.broker(), run, progress);
                if role == Role::ZooKeeper {
                    self.election.look(now, progress);
                }
                let (service, out) = self.service_mut(role);
                service.handle_progress(now, run, progress, out.late);
            }
            Event::SharedState { ask, outcome } => self.handle_shared_state(now, ask, outcome),
            Event::Unlock { ask, outcome } => self.handle_unlock(now, ask, outcome),
            Event::Elect { ask, moved } => self.handle_elect(ask, moved),
            Event::StepRecorded { ask, outcome } => self.handle_step_recorded(now, ask, outcome),
            Event::Successor { ask, outcome } => self.handle_successor(now, ask, outcome),
            Event::System { ask, outcome } => self.handle_system(now, ask, &outcome),
            Event::Safety { ask, outcome } => {
                self.handle_safety(now, ask, outcome);
            }
            Event::Lock { ask, outcome } => self.handle_lock(now, ask, outcome),
            Event::Watchdog { off } => {
                if off.is_some() {
                    self.fencing.cancel_running(None);
                }
                self.watchdog.switch(off, &mut self.out);
            }
            Event::Modes(modes) => {
                self.watchdog.by_command = modes;
                self.fencing.cancel_unless(|whose| {
                    self.watchdog.acts(crate::model::Remedy::Fence(whose.clone()).action(), &self.out.policy)
                });
            }
            Event::Recalled { spent } => self.watchdog.recall(now, &spent, &self.out.policy),
            Event::BlockedBySettings { role, reasons } => self.handle_blocked_settings(now, role, reasons),
            Event::Former { role, failure, is_on_trial, lasts } => {
                self.handle_former(role, failure, is_on_trial, lasts)
            }
            Event::FormerIsHarmful { role, harm } => self.jvms[role].harm_of_way_back = Some(harm),
            Event::Outdated { role } => self.jvms[role].outdated = self.jvms[role].run().map(|run| run.id),
            Event::Reboot => self.handle_reboot(now),
            Event::RestartZooKeeper => self.restart_zookeeper(now),
            Event::RestartMember => self.restart_member(now),
            Event::Stop { cause } => self.handle_stop(now, cause),
        }
        self.advance(now);
    }

    /// Call this at [`Supervisor::poll_timeout`] or later; an earlier call does no harm.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.note_lateness(now);
        self.advance(now);
    }

    /// The next action; `None` if there is none left.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.out.actions.pop_front()
    }

    /// Whether `probe` may be answered cheaply: the progress of a JVM without the states of its threads, and the
    /// partitions by a sample. No decision needs more while the JVM serves well and is not about to stop.
    pub fn is_routine(&self, now: Moment, probe: &Probe) -> bool {
        let serving = |role| {
            let live = self.jvms[role].live().filter(|_| !self.is_stopping() && !self.disks.any_stalled());
            live.filter(|live| live.level == Level::Ready && live.responds(now, self.out.late))
        };
        if let Probe::Progress { role, .. } = *probe {
            return serving(role).is_some_and(|live| role != Role::Kafka || live.is_in_sync());
        }
        matches!(probe, Probe::InSync { .. }) && serving(Role::Kafka).is_some()
    }

    /// Whether the broker waits for a quorum anyway. Its preflight check then need not ask the cluster yet.
    pub fn awaits_quorum(&self) -> bool {
        !self.admits_broker
    }

    /// When to call [`Supervisor::handle_timeout`]; `None` when only an event can change anything.
    pub fn poll_timeout(&self) -> Option<Moment> {
        if self.has_stopped() {
            return None;
        }
        earliest([
            self.jvms.iter().filter_map(Service::wakeup).min(),
            self.ensemble.wakeup(),
            self.machines.wakeup(),
            self.fetches.wakeup(),
            self.fencing.wakeup(),
            self.disks.wakeup(),
            self.wakeup_vote(),
            self.wakeup_watch(),
            self.wakeup_cluster(),
            self.wakeup_stop(),
            self.shutdown.timer.wakeup(),
        ])
    }

    pub(super) fn service_mut(&mut self, role: Role) -> (&mut Service, &mut Context) {
        (&mut self.jvms[role], &mut self.out)
    }

    /// A broker that shuts down serves no client any more, but stays leader and in sync until it is fenced. That takes
    /// the place of Kafka's controlled shutdown, so it needs no permission of the watchdog. In the supervisor's own
    /// stops the leaders have moved already.
    fn handle_shutdown_begun(&mut self, now: Moment, run: RunId) {
        let live = self.jvms.broker_mut().live_run(run);
        if let Some(session) = live.and_then(|live| live.run.session()) {
            self.fencing.add(now, FencedBroker::ShutsDown(run), session);
        }
    }

    /// The process of `run` is gone. The supervisor closes its sessions at once, so that other nodes take over.
    fn handle_death(&mut self, now: Moment, role: Role, run: RunId) {
        // A broker that was asked to stop closes its ZooKeeper session itself, and its last log lines say so. KRaft
        // controllers do not learn from the broker that it has exited.
        let is_orderly_stop =
            self.jvms[role].stopping_run().is_some_and(|stopping| stopping.killed.is_none() && stopping.hang.is_none());
        if role == Role::Kafka && is_orderly_stop && self.jvms.quorum() != Role::Controller {
            return;
        }
        let (service, out) = self.service_mut(role);
        let sessions = service.run_mut(run).and_then(Run::die);
        if sessions.is_some() && service.roles.controller {
            out.act(Action::EndEpoch);
        }
        match (role, sessions) {
            (_, None) => {}
            (Role::Kafka, Some(sessions)) => self.fencing.note_death(now, run, &sessions),
            (Role::ZooKeeper | Role::Controller, Some(_)) => out.act(Action::ForgetRun { role, run }),
        }
    }

    /// The process of `run` exited, or could not be created.
    fn handle_end(&mut self, now: Moment, role: Role, run: RunId, end: Result<(ExitStatus, Evidence), SpawnFailure>) {
        // A broker that did not log a complete stop may not have closed its session. If kafka-node told the broker that
        // its session had expired, the broker did not close it. KRaft controllers never learn from the broker that it
        // has exited.
        let expired = self.leaving.stop().is_some_and(|stop| stop.quorum == Quorum::GivenUp { expires_session: true });
        let uses_zookeeper = self.jvms.quorum() != Role::Controller;
        let closed = uses_zookeeper && !expired && matches!(&end, Ok((_, evidence)) if evidence.said_stopped);
        let wanted = self.wanted(role);
        let sentence = end.as_ref().ok().and_then(|(_, evidence)| evidence.sentence.clone());
        let (service, out) = self.service_mut(role);
        let Some(mut ended) = service.handle_end(now, run, end, wanted, out) else { return };
        let clean = closed && matches!(&service.last_exit, Some((_, ExitCause::Stopped)));
        if service.roles.controller && !ended.dead && ended.pid.is_some() {
            out.act(Action::EndEpoch);
        }
        match role {
            Role::ZooKeeper | Role::Controller if ended.die().is_some() => {
                self.out.act(Action::ForgetRun { role, run })
            }
            Role::ZooKeeper | Role::Controller => {}
            Role::Kafka => self.fencing.note_end(now, run, if clean { &[] } else { &ended.sessions }, &mut self.out),
        }
        if std::mem::take(&mut self.jvms[role].is_on_trial) {
            self.note_failed_start(now, role, sentence);
        }
        self.jvms[role].note_late_failure(now);
        self.note_crash(role);
    }

    /// The supervisor's own loop woke up too late. Responses that it missed meanwhile do not count as silence of a
    /// service.
    fn note_lateness(&mut self, now: Moment) {
        let late = self.poll_timeout().map_or(Duration::ZERO, |due| now.since(due));
        if late >= LATE_TOLERANCE {
            self.out.late += late;
        }
    }

    /// The ZooKeeper session that holds the registration of the running broker, as far as known.
    pub(super) fn session(&self) -> Option<SessionId> {
        self.jvms.broker().run()?.session()
    }

    /// The broker logged one of its sessions. The session is written to disk before anything depends on it.
    fn note_session(&mut self, now: Moment, run: RunId, session: SessionId) {
        if !self.jvms.broker_mut().run_mut(run).is_some_and(|current| current.name_session(session)) {
            return;
        }
        self.out.act(Action::RecordFact { role: Role::Kafka, run, fact: RunFact::Session(session) });
        if let Some(live) = self.jvms.broker_mut().live_run(run) {
            live.registration.bring_forward(now); // the new session may hold the registration now
        }
    }

    /// Records which of the broker's sessions holds its registration.
    fn note_registration(&mut self, now: Moment) {
        let Some((run, (session, proof))) =
            self.jvms.broker().live().and_then(|live| Some((live.run.id, live.holder(now)?)))
        else {
            return;
        };
        let Some((before, moved)) =
            self.jvms.broker_mut().run_mut(run).and_then(|current| current.register(session, proof))
        else {
            return;
        };
        if moved {
            self.out.act(Action::RecordFact { role: Role::Kafka, run, fact: RunFact::Session(session) });
        }
        if before.is_some_and(|before| before != session) && self.leaving.stop().is_none() {
            self.out.say(Notice::NewSession { run, session });
            // Other brokers led its partitions in the meantime: check again whether it is in sync.
            if let Some(live) = self.jvms.broker_mut().live_run(run) {
                live.sync = None;
                live.in_sync.bring_forward(now);
            }
        }
    }

    /// Whether to restart a service that exited. During a stop, the quorum member is restarted as long as Kafka needs
    /// it.
    fn wanted(&self, role: Role) -> bool {
        self.leaving.stop().is_none_or(|stop| {
            let is_needed = role != Role::Kafka && !self.jvms.broker().is_over() && !self.keeps(Role::Kafka);
            self.keeps(role) || (is_needed && !matches!(stop.quorum, Quorum::GivenUp { .. }))
        })
    }

    /// Does everything that the current state and time require.
    fn advance(&mut self, now: Moment) {
        if self.has_stopped() {
            return;
        }
        self.advance_stop(now);
        if !self.has_stopped() {
            self.watch_shutdown(now);
            self.watchdog.begin_round();
            self.keep_out(now);
            self.choose_settings(now);
            self.jvms.members_mut().for_each(|member| member.tick(now, true, false, &mut self.out));
            let serves = self.jvms.member().is_in_quorum();
            self.local_unready = if serves { None } else { self.local_unready.or(Some(now)) };
            let (quorum, is_fencing) = (self.quorum(now), self.fencing.pending_since().is_some());
            let unprovable = self.note_undecided(now) && matches!(self.jvms.broker().state, State::Waiting(_));
            self.admits_broker = quorum || unprovable || self.out.policy.combined;
            if !self.is_kept_out() {
                self.jvms.broker_mut().tick(now, self.admits_broker, is_fencing, &mut self.out);
            }
            self.note_registration(now);
            self.watch_machines(now);
            self.watch_fetches(now);
            let runs = self.jvms.iter().any(|service| service.run().is_some());
            self.disks.tick(now, runs, &mut self.out);
            if self.disks.stalled(Role::Kafka).is_some() {
                self.jvms.broker_mut().excuse_unregistered();
            }
            self.watch(now);
            self.regain_vote(now);
            self.fencing.tick(now, &mut self.out);
            self.sync_with_cluster(now);
            self.last_advance = now;
            self.tick_ensemble(now); // after the services: their states decide whether it is needed
        }
        self.update_node_state(now);
    }
}

/// The quorum as this node sees it: from its own server, and from polls of the other members if its own server cannot
/// tell.
impl Supervisor {
    /// Polls the other quorum members while this node's own server is not serving. A node without a server polls them
    /// while it waits for a quorum, while it stops, and while its broker does not respond.
    pub(super) fn tick_ensemble(&mut self, now: Moment) {
        let has_member = self.out.policy.roles.member();
        let service = if has_member { self.jvms.member() } else { self.jvms.broker() };
        let needed = match (&service.state, has_member) {
            // The broker's trouble is the controller's too, and its stop takes the controller along.
            _ if service.is_combined() => {
                !service.is_in_quorum()
                    || service.hang().is_some()
                    || self.suspicion.is_some()
                    || service.tries_settings()
            }
            (State::Waiting(_), _) | (State::Stopping(_), false) | (State::Backoff { .. }, true) => true,
            (State::Running(live), true) => live.hang.is_some() || live.level != Level::Ready,
            (State::Running(live), false) => {
                live.hang.is_some() || self.suspicion.is_some() || service.tries_settings()
            }
            (State::Down, _) | (State::Stopping(_), true) | (State::Backoff { .. }, false) => false,
        };
        if !needed || self.out.policy.peers.is_empty() {
            self.ensemble.stop_after_reply(now);
            self.others = None;
            self.others_serve = None;
            self.missing = None;
            return;
        }
        let is_starting =
            has_member && (!service.is_combined() || service.run().is_none_or(|run| run.served.is_none()));
        let delay = if is_starting { ENSEMBLE_DELAY } else { Duration::ZERO };
        self.ensemble.start(now + delay);
        if self.ensemble.poll(now) != Poll::NotDue {
            self.out.probe(Probe::Ensemble);
        }
    }

    /// Announces which members are missing for a quorum, each time that changes.
    pub(super) fn announce_quorum(&mut self, now: Moment) {
        let up = self.jvms.member().member_word() == ServiceState::Up;
        let missing = up.then(|| self.missing_quorum());
        if let Some(reason) = &missing
            && missing != self.missing
            && !self.quorum(now)
        {
            self.out.say(Notice::Waits { role: self.jvms.quorum(), reason: reason.clone() });
        }
        self.missing = missing;
    }

    /// Whether there is a quorum that a broker can start on. One of these is enough:
    /// - This node's own server is serving.
    /// - Another member is serving, and this node has no server in a JVM of its own, or a guard holds that back, or it
    ///   has not joined the others for [`LOCAL_QUORUM_PATIENCE`]. That time begins when the others start serving:
    ///   before that, there was no quorum to join.
    /// - This node has no server, and its broker is ready.
    pub(super) fn quorum(&self, now: Moment) -> bool {
        let fresh = self.ensemble_view_is_fresh(now);
        let patience = if self.out.policy.roles.member() && !self.out.policy.combined && !self.jvms.member().is_held() {
            LOCAL_QUORUM_PATIENCE
        } else {
            Duration::ZERO
        };
        let others = self.others_serve.is_some_and(|since| now.since(since) >= patience);
        let registered = !self.out.policy.roles.member() && self.jvms.broker().ready().is_some();
        self.local_unready.is_none() || registered || (fresh && others)
    }

    /// Whether another member reports that it is serving: there is a quorum without this node's own server.
    pub(super) fn others_serve(&self, now: Moment) -> bool {
        self.others_serve.is_some() && self.ensemble_view_is_fresh(now)
    }

    /// Whether the quorum survives without this node's member, by a recent poll. A lone member has no quorum to lose.
    pub(super) fn others_are_a_majority(&self, now: Moment) -> bool {
        let peers = self.others.iter().filter(|_| self.ensemble_view_is_fresh(now)).flat_map(|(_, view)| &view.peers);
        let serving = peers.filter(|peer| matches!(peer.answer, QuorumAnswer::Serving(_))).count();
        let others = self.out.policy.peers.len();
        others == 0 || serving * 2 > others + 1
    }

    /// Whether a majority of the members responds, this node's own included, by a recent poll.
    pub(super) fn enough_members_run(&self, now: Moment) -> bool {
        let peers = self.others.iter().filter(|_| self.ensemble_view_is_fresh(now)).flat_map(|(_, view)| &view.peers);
        let running = peers.filter(|peer| matches!(peer.answer, QuorumAnswer::Serving(_) | QuorumAnswer::NotServing));
        (running.count() + 1) * 2 > self.out.policy.peers.len() + 1
    }

    /// Whether no other member is serving, by a recent poll. Without a recent poll or without access this is unknown,
    /// and `false`.
    pub(super) fn no_other_serves(&self, now: Moment) -> bool {
        self.out.policy.peers.is_empty()
            || (self.ensemble_view_is_fresh(now) && self.others_serve.is_none() && self.missing_access().is_none())
    }

    /// Whether enough members respond to elect a leader, this node's own among them.
    pub(super) fn may_elect(&self) -> bool {
        let answers = |peer: &&PeerView| {
            matches!(peer.answer, QuorumAnswer::Serving(_) | QuorumAnswer::NotServing | QuorumAnswer::NoAccess(_))
        };
        let peers = self.others.iter().flat_map(|(_, view)| &view.peers);
        let members = self.out.policy.peers.len() + usize::from(self.out.policy.roles.member());
        peers.filter(|peer| !answers(peer)).count() * 2 < members
    }

    fn ensemble_view_is_fresh(&self, now: Moment) -> bool {
        self.others.as_ref().is_some_and(|(at, _)| now.since(*at) <= ENSEMBLE_VALID)
    }
}
