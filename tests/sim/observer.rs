//! Records what a supervisor was told and what it did. The invariants use only these records, not the supervisor's own
//! state.
//!
//! Each supervisor process has its own observer. It contains only numbers and flags, so that it costs almost nothing.

use std::time::Duration;

use kafka_node_core::config::Gate;
use kafka_node_core::model::{
    BrokerOutcome, ExitCause, ExitStatus, HangKind, Moment, NodeState, Notice, PreflightOutcome, Progress,
    QuorumAnswer, ReadinessLevel, RegistrationOutcome, Role, Roles, RunId, SignalReason, SystemOutcome, WaitReason,
};
use kafka_node_core::supervisor::{Event, FoundRuns, Liveness, Policy, Probe, policy};

use crate::clock::{MS, SEC, Time, to_time};
use crate::health::HANG_AFTER;
use crate::slot;

/// One run of a service, from the start command to the exit.
#[derive(Clone, Debug)]
pub struct ObservedRun {
    pub run: RunId,
    pub ordered: Time,
    pub spawned: Option<Time>,
    pub terminated: Option<Time>,
    pub killed: Option<Time>,
    /// The reason of the health restart that ends this run.
    pub health: Option<HangKind>,
    /// A previous supervisor started this run.
    pub adopted: bool,
    /// Since when the run is known to have been ready.
    pub served_at: Option<Time>,
    /// The broker has logged a session id.
    pub logged_session: bool,
    /// The broker's listener has responded.
    pub answered: bool,
    /// The last probe got no response.
    pub unanswered: bool,
    /// When a probe last showed certain progress since the start, or since SIGTERM.
    pub progressed: Option<Time>,
    /// The supervisor has announced that the stop goes on without this run.
    pub abandoned: bool,
    /// The supervisor was told that the process is gone.
    died: bool,
    /// Combined: its controller responded to the last probe.
    controller_responds: bool,
    /// Combined: its controller has been in a quorum.
    had_quorum: bool,
    /// A probe has shown log recovery.
    recovered: bool,
    /// Combined: it only waited for its first quorum when it got SIGTERM.
    only_waited: bool,
    looked: Option<(Time, Progress)>,
}

/// The records of one service.
#[derive(Clone, Debug, Default)]
pub struct ObservedService {
    pub current: Option<ObservedRun>,
    pub last_run: Option<RunId>,
    /// When the last run ended, and for how long it was running and ready by the world's clock.
    pub ended: Option<(Time, Time, Time)>,
    pub not_before: Time,
    pub short_runs: usize,
    /// When the last check before the start passed; `None` after a check with findings.
    pub clear: Option<Time>,
}

/// The last current reply about the registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedRegistration {
    pub ask: u64,
    /// The registration was read since the broker's last run ended.
    pub read: bool,
    /// When the registration was last read. The end of the broker's last run and the start of the supervisor count too.
    pub read_at: Time,
    /// The last successful read returned `Held`.
    pub held: bool,
}

/// One supervisor process.
#[derive(Clone, Debug)]
pub struct Observer {
    /// The service that forms the quorum: ZooKeeper or the controller.
    pub quorum: Role,
    pub roles: Roles,
    /// Both roles have the same records.
    pub combined: bool,
    /// The supervisor knows that its controller has died, and has not told the other voters.
    pub epoch_is_open: bool,
    pub level: ReadinessLevel,
    pub grace: Time,
    pub zookeeper_grace: Time,
    /// When the supervisor was first told that the machine goes down.
    pub shutdown: Option<Time>,
    /// When a probe last showed certain progress of a JVM that got SIGTERM.
    pub stop_progressed: Time,
    services: [ObservedService; 2],
    /// A stop may wait for the safety check.
    gated: bool,
    /// The number of stop requests.
    pub stops: u32,
    /// The stop itself has begun, and when.
    pub stopping: bool,
    pub stop_at: Time,
    /// The JVM that keeps running in this node's step of a rolling restart.
    pub kept: Option<Role>,
    /// A SIGKILL of the supervisor ended a run. It does not count if the run had already ended.
    pub killed_any: bool,
    /// The supervisor stopped ZooKeeper before Kafka, because Kafka had no quorum to stop with.
    quorum_given_up: bool,
    pub unclean_end: bool,
    pub watchdog_off: bool,
    pub finished: Option<bool>,
    pub ready_sent: u32,
    pub stopping_sent: u32,
    /// The last response of the current ZooKeeper run. A missing response does not change it.
    pub zookeeper: Option<QuorumAnswer>,
    /// When that run last reported that it was ready.
    pub zookeeper_served: Time,
    /// At the last check, another quorum member was ready.
    pub peers_serve: bool,
    /// When another quorum member was first ready since this node's ZooKeeper was last ready.
    pub peers_serve_since: Option<Time>,
    /// When a probe of a quorum member last failed on the supervisor's side.
    pub blind_at: Option<Time>,
    /// The last check before the start of this node's member held it back.
    pub member_held: bool,
    pub registration: ObservedRegistration,
    /// The supervisor announced that it started the broker without reading the registration.
    pub started_unread: bool,
    awaited: [Option<(u64, Time)>; KINDS],
    /// For each kind of request: the start of the current window and the requests in it. `most_asked` is the highest
    /// number within a second.
    asked: [(Time, u32); KINDS],
    pub most_asked: u32,
    /// A description of a probe that was sent too early.
    pub overlapped: Option<String>,
    /// Timeouts since the start of the window.
    pub timeouts: u32,
    pub window: Time,
}

const KINDS: usize = 26;

fn kind(probe: &Probe) -> (usize, u64) {
    match *probe {
        Probe::Preflight { role: Role::ZooKeeper | Role::Controller } => (0, 0),
        Probe::Preflight { role: Role::Kafka } => (1, 0),
        Probe::QuorumMember { run, .. } => (2, run.0),
        Probe::Ensemble => (3, 0),
        // A request with a new number is allowed when the reply to the old one no longer counts.
        Probe::Registration { ask } => (4, ask),
        Probe::Broker { run } => (5, run.0),
        Probe::InSync { run } => (6, run.0),
        Probe::Progress { role: Role::ZooKeeper | Role::Controller, run } => (7, run.0),
        Probe::Progress { role: Role::Kafka, run } => (8, run.0),
        Probe::Fence { ask, .. } | Probe::Renew { ask, .. } => (9, ask),
        Probe::Failover { ask } => (22, ask),
        Probe::Vote { ask, .. } => (23, ask),
        Probe::Fetches { ask } => (24, ask),
        Probe::Takeover { ask, .. } => (25, ask),
        Probe::Disks => (21, 0),
        Probe::Others { .. } | Probe::DiskTrial { .. } => unreachable!("only `sick` reports slow disks"),
        Probe::Token { ask, .. } => (10, ask),
        Probe::SharedState { ask, .. } => (11, ask),
        Probe::Safety { ask, .. } => (12, ask),
        Probe::Machines { ask, .. } => (13, ask),
        Probe::Challenge { ask, .. } => (20, ask),
        Probe::Lock { ask, .. } => (14, ask),
        Probe::Unlock { ask, .. } => (15, ask),
        Probe::RecordStep { ask, .. } => (16, ask),
        Probe::System { ask, .. } => (17, ask),
        Probe::Successor { ask, .. } => (18, ask),
        Probe::Elect { ask, .. } => (19, ask),
    }
}

fn answered_kind(event: &Event) -> Option<(usize, u64)> {
    Some(match *event {
        Event::Preflight { role: Role::ZooKeeper | Role::Controller, .. } => (0, 0),
        Event::Preflight { role: Role::Kafka, .. } => (1, 0),
        Event::QuorumMember { run, .. } => (2, run.0),
        Event::Ensemble { .. } => (3, 0),
        Event::Registration { ask, .. } => (4, ask),
        Event::Broker { run, .. } => (5, run.0),
        Event::InSync { run, .. } => (6, run.0),
        Event::Progress { role: Role::ZooKeeper | Role::Controller, run, .. } => (7, run.0),
        Event::Progress { role: Role::Kafka, run, .. } => (8, run.0),
        Event::Fence { ask, .. } => (9, ask),
        Event::Failover { ask, .. } => (22, ask),
        Event::Vote { ask, .. } => (23, ask),
        Event::Fetches { ask, .. } => (24, ask),
        Event::Takeover { ask, .. } => (25, ask),
        Event::Disks { .. } => (21, 0),
        Event::SlowDisk(_) | Event::Others { .. } | Event::DiskTrial { .. } => {
            unreachable!("only `sick` reports slow disks")
        }
        Event::Token { ask, .. } => (10, ask),
        Event::SharedState { ask, .. } => (11, ask),
        Event::Safety { ask, .. } => (12, ask),
        Event::Machines { ask, .. } => (13, ask),
        Event::Challenge { ask, .. } => (20, ask),
        Event::Lock { ask, .. } => (14, ask),
        Event::Unlock { ask, .. } => (15, ask),
        Event::StepRecorded { ask, .. } => (16, ask),
        Event::System { ask, .. } => (17, ask),
        Event::Successor { ask, .. } => (18, ask),
        Event::Elect { ask, .. } => (19, ask),
        _ => return None,
    })
}

impl Observer {
    pub fn new(policy: &Policy, found: &FoundRuns, now: Time) -> Observer {
        let mut observer = Observer::empty(policy, now);
        for run in &found.runs {
            if let Liveness::Alive { age, .. } = run.liveness {
                observer.note_spawn(now - to_time(age), run.role, run.run);
                if let Some(current) = &mut observer.service_mut(run.role).current {
                    current.spawned = Some(now);
                    current.adopted = true;
                    current.logged_session = !run.sessions.is_empty();
                    current.answered = run.served;
                    current.served_at = run.served.then_some(now);
                    current.progressed = Some(now); // this supervisor counts from its own start
                }
                observer.service_mut(run.role).last_run = None;
            }
        }
        let has_run = found.runs.iter().any(|run| observer.has_controller(run.role));
        observer.epoch_is_open = has_run && observer.run(Role::Controller).is_none();
        observer
    }

    fn empty(policy: &Policy, now: Time) -> Observer {
        Observer {
            quorum: policy.quorum,
            roles: policy.roles,
            combined: policy.combined,
            epoch_is_open: false,
            level: policy.level,
            grace: to_time(policy.grace),
            zookeeper_grace: to_time(policy.zookeeper_grace()),
            shutdown: None,
            stop_progressed: 0,
            services: [ObservedService::default(), ObservedService::default()],
            gated: policy.gate != Gate::Never,
            stops: 0,
            stopping: false,
            stop_at: 0,
            kept: None,
            killed_any: false,
            quorum_given_up: false,
            unclean_end: false,
            watchdog_off: false,
            finished: None,
            ready_sent: 0,
            stopping_sent: 0,
            zookeeper: None,
            zookeeper_served: 0,
            peers_serve: false,
            peers_serve_since: None,
            blind_at: None,
            member_held: false,
            registration: ObservedRegistration { ask: 0, read: false, read_at: now, held: false },
            started_unread: false,
            awaited: [None; KINDS],
            asked: [(now, 0); KINDS],
            most_asked: 0,
            overlapped: None,
            timeouts: 0,
            window: now,
        }
    }

    pub fn service(&self, role: Role) -> &ObservedService {
        &self.services[self.slot(role)]
    }

    pub fn service_mut(&mut self, role: Role) -> &mut ObservedService {
        &mut self.services[self.slot(role)]
    }

    fn slot(&self, role: Role) -> usize {
        slot(if self.combined { Role::Kafka } else { role })
    }

    /// Whether the JVM that is named after `role` has a controller.
    fn has_controller(&self, role: Role) -> bool {
        self.combined || role == Role::Controller
    }

    fn note_death(&mut self, role: Role) {
        let Some(current) = &mut self.service_mut(role).current else { return };
        let is_first_report = !std::mem::replace(&mut current.died, true);
        self.epoch_is_open |= is_first_report && self.has_controller(role);
    }

    pub fn run(&self, role: Role) -> Option<&ObservedRun> {
        self.service(role).current.as_ref()
    }

    /// The current run, unless it was abandoned.
    pub fn awaited_run(&self, role: Role) -> Option<&ObservedRun> {
        self.run(role).filter(|current| !current.abandoned)
    }

    /// The record of this run, if it is the current one.
    pub fn run_with_id(&self, role: Role, run: RunId) -> Option<&ObservedRun> {
        self.run(role).filter(|current| current.run == run)
    }

    /// Returns `true` for a message that must not change anything: about an ended run, or a reply to an earlier
    /// request.
    pub fn is_old(&self, event: &Event) -> bool {
        let (role, run) = match *event {
            Event::Registration { ask, .. } => return ask != self.registration.ask,
            Event::Spawned { role, run, .. }
            | Event::SpawnFailed { role, run, .. }
            | Event::Died { role, run }
            | Event::Exited { role, run, .. }
            | Event::Progress { role, run, .. } => (role, run),
            Event::QuorumMember { run, .. } => (Role::ZooKeeper, run),
            Event::Broker { run, .. } | Event::InSync { run, .. } | Event::Session { run, .. } => (Role::Kafka, run),
            _ => return false,
        };
        self.run_with_id(role, run).is_none()
    }

    /// Records a message just before the supervisor receives it.
    pub fn note_event(&mut self, now: Time, event: &Event) {
        if let Some((kind, key)) = answered_kind(event)
            && self.awaited[kind].is_some_and(|(awaited, _)| awaited == key)
        {
            self.awaited[kind] = None;
        }
        if matches!(event, Event::Stop { .. }) {
            (self.stops, self.kept) = (self.stops + 1, None);
            if self.stops == 1 && !self.gated {
                (self.stopping, self.stop_at) = (true, now);
            }
            return;
        }
        if self.is_old(event) {
            return;
        }
        match *event {
            Event::Spawned { role, .. } => {
                if let Some(current) = &mut self.service_mut(role).current {
                    current.spawned = Some(now);
                }
            }
            Event::SpawnFailed { role, .. } => {
                self.unclean_end |= self.stopping && !self.kafka_needs(role);
                self.note_exit(now, role);
            }
            Event::Died { role, .. } => self.note_death(role),
            Event::Exited { role, status, ref evidence, .. } => {
                self.note_death(role);
                let said = evidence.said_stopped;
                let asked =
                    self.run(role).is_some_and(|current| current.terminated.is_some() && current.health.is_none());
                // The exit status of an adopted run is unknown. A ZooKeeper server cannot stop uncleanly, and a broker
                // logs when its shutdown is complete.
                let clean = match status {
                    // A KRaft broker that is stopped during its startup exits with the same code as after a clean stop.
                    ExitStatus::Code(143) if role == Role::Kafka && self.quorum == Role::Controller => {
                        said || self
                            .run(role)
                            .is_some_and(|it| it.only_waited || (!it.logged_session && it.served_at.is_some()))
                    }
                    ExitStatus::Code(0 | 143) | ExitStatus::Signal(15) => true,
                    ExitStatus::Code(_) | ExitStatus::Signal(_) => false,
                    ExitStatus::Unseen if self.run(role).is_some_and(|current| current.killed.is_some()) => said,
                    ExitStatus::Unseen => role != Role::Kafka || said,
                };
                let counts = self.stopping && !self.kafka_needs(role);
                self.killed_any |= counts && self.run(role).is_some_and(|current| current.killed.is_some()) && !clean;
                self.unclean_end |= self.stopping && !self.kafka_needs(role) && !(asked && clean);
                self.note_exit(now, role);
            }
            Event::Preflight { role, ref outcome } => {
                if role != Role::Kafka {
                    self.member_held = *outcome != PreflightOutcome::Passed;
                }
                self.service_mut(role).clear = (*outcome == PreflightOutcome::Passed).then_some(now)
            }
            Event::QuorumMember { ref outcome, .. } => {
                let answered = matches!(outcome, QuorumAnswer::Serving(_) | QuorumAnswer::NotServing);
                if matches!(outcome, QuorumAnswer::Invalid(_) | QuorumAnswer::NoAccess(_)) {
                    self.blind_at = Some(now);
                }
                if answered {
                    self.zookeeper = Some(outcome.clone());
                }
                let combined = self.combined;
                match &mut self.service_mut(Role::ZooKeeper).current {
                    Some(current) if combined => {
                        current.controller_responds = answered;
                        current.had_quorum |= matches!(outcome, QuorumAnswer::Serving(_));
                    }
                    Some(current) => current.unanswered = !answered,
                    None => {}
                }
                if matches!(outcome, QuorumAnswer::Serving(_)) {
                    self.zookeeper_served = now;
                    self.peers_serve_since = None;
                }
            }
            Event::Ensemble { ref view } => {
                self.peers_serve = view.peers.iter().any(|peer| matches!(peer.answer, QuorumAnswer::Serving(_)));
                if view
                    .peers
                    .iter()
                    .any(|peer| matches!(peer.answer, QuorumAnswer::Invalid(_) | QuorumAnswer::NoAccess(_)))
                {
                    self.blind_at = Some(now);
                }
                if self.peers_serve {
                    self.peers_serve_since.get_or_insert(now);
                }
            }
            Event::Watchdog { ref off } => self.watchdog_off = off.is_some(),
            Event::Session { .. } => {
                if let Some(current) = &mut self.service_mut(Role::Kafka).current {
                    current.logged_session = true;
                }
            }
            Event::Registration {
                outcome: RegistrationOutcome::Unreadable(_) | RegistrationOutcome::NoAccess(_),
                ..
            } => {}
            Event::Registration { ask, ref outcome } => {
                let held = *outcome != RegistrationOutcome::Absent;
                self.registration = ObservedRegistration { ask, read: true, read_at: now, held };
            }
            Event::Broker { ref outcome, .. } => {
                if let Some(current) = &mut self.service_mut(Role::Kafka).current {
                    current.unanswered = !matches!(outcome, BrokerOutcome::Responds { .. });
                    current.answered |= !current.unanswered;
                }
            }
            Event::Progress { role, progress, .. } => {
                if let Some(current) = &mut self.service_mut(role).current {
                    current.note_progress(now, progress);
                    if current.terminated.is_some() && current.progressed == Some(now) {
                        self.stop_progressed = now;
                    }
                }
            }
            Event::System { outcome: SystemOutcome::GoingDown { .. }, .. } => {
                self.shutdown.get_or_insert(now);
            }
            _ => {}
        }
    }

    /// During a stop, a ZooKeeper that exits while Kafka is still running is started again, and its exit does not
    /// count.
    pub fn kafka_needs(&self, role: Role) -> bool {
        let is_stopped_later = role != Role::Kafka && self.awaited_run(Role::Kafka).is_some() && !self.quorum_given_up;
        self.kept.map_or(is_stopped_later, |kept| kept == role)
    }

    /// The broker stops without a quorum, so it no longer needs this node's ZooKeeper.
    pub fn gives_up_quorum(&mut self) {
        self.quorum_given_up = true;
    }

    /// Returns `true` if the broker was told to stop some time ago and the supervisor knows of no quorum.
    pub fn stops_without_quorum(&self, now: Time) -> bool {
        let patient = |current: &ObservedRun| {
            current.terminated.is_some_and(|at| now - at >= to_time(policy::STOP_QUORUMLESS))
                && current.health.is_none()
        };
        // A server counts as ready until it has been silent for `hang_after`.
        let serves =
            matches!(self.zookeeper, Some(QuorumAnswer::Serving(_))) && now - self.zookeeper_served < HANG_AFTER;
        self.run(Role::Kafka).is_some_and(patient) && !serves && !self.peers_serve
    }

    fn note_exit(&mut self, now: Time, role: Role) {
        let service = self.service_mut(role);
        if let Some(current) = service.current.take() {
            service.ended = Some((now, now - current.ordered, current.served_at.map_or(0, |since| now - since)));
        }
        match role {
            Role::ZooKeeper | Role::Controller => self.zookeeper = None,
            Role::Kafka => {
                self.registration.read = false;
                self.registration.read_at = now;
            }
        }
    }

    /// Records a probe. Returns the time of an earlier identical probe that is still unanswered.
    pub fn note_probe(&mut self, now: Time, probe: &Probe) -> Option<Time> {
        let (kind, key) = kind(probe);
        if let Probe::Registration { ask } = *probe {
            self.registration.ask = ask;
        }
        let before = self.awaited[kind].replace((key, now));
        let (window, asked) = &mut self.asked[kind];
        if now - *window >= SEC {
            (*window, *asked) = (now, 0);
        }
        *asked += 1;
        self.most_asked = self.most_asked.max(*asked);
        before.filter(|(awaited, _)| *awaited == key).map(|(_, at)| at)
    }

    pub fn note_spawn(&mut self, now: Time, role: Role, run: RunId) {
        let service = self.service_mut(role);
        service.last_run = Some(run);
        service.current = Some(ObservedRun {
            run,
            ordered: now,
            spawned: None,
            terminated: None,
            killed: None,
            health: None,
            adopted: false,
            served_at: None,
            logged_session: false,
            answered: false,
            unanswered: false,
            progressed: None,
            abandoned: false,
            died: false,
            controller_responds: false,
            had_quorum: false,
            recovered: false,
            only_waited: false,
            looked: None,
        });
        if role != Role::Kafka || self.combined {
            self.zookeeper = None;
        }
    }

    /// Records SIGTERM. Returns `true` if it is part of a health restart.
    pub fn note_sigterm(&mut self, now: Time, role: Role) -> bool {
        // The request about progress belonged to the previous state, so it may be repeated now.
        self.awaited[7 + slot(role)] = None;
        let Some(current) = &mut self.service_mut(role).current else { return false };
        current.terminated = Some(now);
        current.only_waited = current.only_waits_for_quorum();
        current.looked = None;
        current.progressed = None;
        let health = current.health.is_some();
        self.quorum_given_up |= role != Role::Kafka && self.stopping && !health;
        health
    }

    /// Records SIGKILL. Returns `true` if it is the first signal of a health restart.
    pub fn note_sigkill(&mut self, now: Time, role: Role) -> bool {
        let Some(current) = &mut self.service_mut(role).current else { return false };
        current.killed.get_or_insert(now);
        current.health.is_some() && current.terminated.is_none()
    }

    /// Records that the current run has been ready.
    pub fn note_ready(&mut self, now: Time, run: RunId) {
        for current in
            self.services.iter_mut().filter_map(|service| service.current.as_mut()).filter(|current| current.run == run)
        {
            current.served_at.get_or_insert(now);
        }
    }

    /// Records a notice. If it announces a restart backoff, returns what the policy's table allows.
    pub fn note_notice(&mut self, now: Time, notice: &Notice) -> Option<Backoff> {
        match notice {
            Notice::StartsUnread { .. } => self.started_unread = true,
            Notice::StopBegins { .. } | Notice::Waits { reason: WaitReason::StopWithoutQuorum, .. } => self.kept = None,
            Notice::Terminates { role, run, reason: SignalReason::Health(kind) }
            | Notice::Kills { role, run, reason: SignalReason::Health(kind) } => {
                if let Some(current) = self.service_mut(*role).current.as_mut().filter(|current| current.run == *run) {
                    current.health.get_or_insert(*kind);
                }
            }
            Notice::Exited { role, cause, lived, again_in: Some(announced), .. } => {
                return Some(self.backoff(now, *role, cause, *lived, *announced));
            }
            _ => {}
        }
        None
    }

    /// Handles a notice in its order among the actions: it may end a state, and then the requests of that state no
    /// longer count.
    pub fn note_notice_in_order(&mut self, now: Time, notice: &Notice) {
        match notice {
            // `history.rs` checks whether such a stop may begin.
            Notice::Node { state: NodeState::Stopping } if self.gated => (self.stopping, self.stop_at) = (true, now),
            Notice::Abandoned { role, .. } => {
                self.killed_any = true;
                self.service_mut(*role).current.iter_mut().for_each(|current| current.abandoned = true);
            }
            Notice::ClusterStop { .. } if self.gated => self.stops = self.stops.max(1),
            // A request belongs to the state that sent it. When the state ends, the next state may send the request
            // again.
            Notice::NotReady { role: Role::Kafka, .. } => self.awaited[6] = None,
            Notice::MemberReady { .. } | Notice::Starts { role: Role::Kafka, .. } => self.awaited[3] = None,
            Notice::Terminates { .. } | Notice::Kills { .. } | Notice::HangPassed { .. } => self.awaited[3] = None,
            _ => {}
        }
    }

    fn backoff(&mut self, now: Time, role: Role, cause: &ExitCause, said: Duration, announced: Duration) -> Backoff {
        let service = self.service_mut(role);
        let (_, lived, served) = service.ended.unwrap_or_default();
        if served >= to_time(policy::BACKOFF_RESET) {
            service.short_runs = 0;
        }
        let step = policy::BACKOFF.get(service.short_runs).copied().unwrap_or(policy::BACKOFF_CAP);
        service.short_runs += 1;
        let middle = to_time(if cause.restart_may_help() { step } else { policy::BACKOFF_CAP });
        service.not_before = now + to_time(announced);
        let spread = middle / 100 * policy::JITTER_PERCENT;
        Backoff {
            announced: to_time(announced),
            least: middle - spread,
            most: middle + spread,
            said: to_time(said),
            lived,
        }
    }

    /// Returns `true` if all started processes have exited.
    pub fn all_down(&self) -> bool {
        self.services.iter().all(|service| service.current.is_none())
    }
}

/// A restart backoff: the announced one, and the limits of the policy's table.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub announced: Time,
    pub least: Time,
    pub most: Time,
    /// How long the run was alive: as announced, and by the world's clock.
    pub said: Time,
    pub lived: Time,
}

impl ObservedRun {
    /// Nothing shows that this combined JVM has ever had a quorum, so its broker has not opened its logs.
    pub fn only_waits_for_quorum(&self) -> bool {
        self.controller_responds
            && !self.had_quorum
            && self.served_at.is_none()
            && !self.logged_session
            && !self.recovered
    }

    /// Records a progress reading. Only certain progress counts: four times what the policy requires.
    fn note_progress(&mut self, now: Time, seen: Progress) {
        self.recovered |= seen.recovering;
        // Counters never decrease. A smaller value comes from an older reply that arrived late.
        if self.looked.is_some_and(|(_, before)| seen.cpu < before.cpu) {
            return;
        }
        let Some((at, before)) = self.looked.replace((now, seen)) else { return };
        let moved = seen.storage_bytes.saturating_sub(before.storage_bytes) >= 4 * policy::PROGRESS_BYTES;
        let stepped = seen.recovery_steps > before.recovery_steps;
        let flushed = before.disk_waits > 0 && seen.disk_waits > before.disk_waits;
        if now - at >= 200 * MS && (moved || stepped || flushed) {
            self.progressed = Some(now);
        }
    }
}

/// Converts a time on a node's clock to world time.
pub fn world_time(moment: Moment, offset: Time) -> Time {
    to_time(moment.since_origin()).saturating_sub(offset)
}
