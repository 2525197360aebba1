//! One supervised service: its states, its runs (one for each JVM process), and the backoff between them. All services
//! in `jvms` have the same states.
//!
//! ```text
//!            +----------------------------- backoff over ------------------------------+
//!            v                                                                         |
//! Down -> Waiting -> Running (Starting <-> Up <-> Ready) --(exited unexpectedly)--> Backoff
//!            |          |
//!            |          +-- stop, hang --> Stopping (SIGTERM, then SIGKILL) --(exited)--> Down, or Backoff
//!            +--- stop --> Down
//! ```
//! Timers are fields of the state that armed them, so leaving the state clears them. `waiting.rs`, `running.rs` and
//! `stop.rs` implement the states Waiting, Running and Stopping.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{
    Evidence, ExitCause, ExitStatus, HangKind, Moment, Notice, Rng, Role, Roles, RunId, ServiceState, SessionId,
    SpawnFailure,
};

use super::combined::SharedController;
use super::event::{Action, FoundRuns, Probe};
use super::fallback::Fallback;
use super::policy::{EAGER_INTERVAL, ELECTION_PAUSE, Policy};
use super::poll_timer::{Backoff, earliest};
use super::running::LiveRun;
use super::stop::StoppingRun;
use super::waiting::Wait;
use super::watchdog::health::CollectionClock;

#[derive(Debug)]
pub(super) enum State {
    /// Not running, and not to be started.
    Down,
    /// To be started, but still waiting for something.
    Waiting(Wait),
    /// The process is being created or is running, and is not stopping.
    Running(Box<LiveRun>),
    /// SIGTERM or SIGKILL was sent.
    Stopping(Box<StoppingRun>),
    /// The run exited for `cause`; the service starts again at `until`.
    Backoff { until: Moment, cause: ExitCause },
}

/// The readiness of a running service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// It has not responded yet.
    Starting,
    /// It responded, but is not serving.
    Up,
    /// It is serving.
    Ready,
}

/// One run of a service, from the order to start it to the report of its exit.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) id: RunId,
    /// Set by `Event::Spawned`.
    pub(super) pid: Option<i32>,
    /// When the supervisor requested its start.
    pub(super) born: Moment,
    /// When ZooKeeper first responded, or the broker was first ready. Before that, the run never counts as hung, and a
    /// SIGTERM does not lead to a controlled shutdown.
    pub(super) served: Option<Moment>,
    /// The ZooKeeper sessions that certainly belong to this broker; see `FoundRun::sessions`.
    pub(super) sessions: Vec<SessionId>,
    /// The session that held the broker's registration when it was last read. Closing another session moves no
    /// leaderships: an authorizer has a session too.
    registered: Option<SessionId>,
    /// The broker logs its sessions. Then no other evidence counts: another broker with the same id could have taken
    /// over the registration.
    pub(super) logs_sessions: bool,
    /// The controllers were told that this broker shuts down, or may have been told. They keep this run out of every
    /// ISR from then on.
    pub(super) shutdown_announced: bool,
    /// The process is gone, but it is not known yet how it exited.
    pub(super) dead: bool,
    pub(super) collection: CollectionClock,
}

impl Run {
    /// The broker logged this session. Returns `true` if the session is new: a client logs its session again each time
    /// it reconnects.
    pub(super) fn name_session(&mut self, session: SessionId) -> bool {
        self.logs_sessions = true;
        let new = !self.sessions.contains(&session);
        if new {
            session.put_last(&mut self.sessions);
        }
        new
    }

    /// This session holds the registration of the broker's id. If the broker logs its sessions, the session belongs to
    /// this run only if it was logged; otherwise `proof` decides. Returns the session that held the registration
    /// before, and whether the list has changed; `None` if the session does not belong to this run.
    pub(super) fn register(&mut self, session: SessionId, proof: bool) -> Option<(Option<SessionId>, bool)> {
        let belongs_to_run = if self.logs_sessions { self.sessions.contains(&session) } else { proof };
        belongs_to_run.then(|| {
            let moved = self.sessions.last() != Some(&session);
            session.put_last(&mut self.sessions);
            (self.registered.replace(session), moved)
        })
    }

    /// The session to close so that other brokers take over the partitions that this one leads.
    pub(super) fn session(&self) -> Option<SessionId> {
        self.registered.or(self.sessions.last().copied())
    }

    /// Whether exit code 143 of a KRaft broker is a clean stop only if its log or its disks say so. A broker that gets
    /// SIGTERM during its startup exits with 143 as well, but leaves its logs open (`BrokerServer.shutdown` does
    /// nothing unless STARTED, Kafka 4.3.1). A broker that was ready, and whose log4j file hides such lines, needs no
    /// proof.
    fn must_log_stop(&self) -> bool {
        self.logs_sessions || self.served.is_none()
    }

    /// Marks the process as gone. Returns the sessions that it left open, which the supervisor must close; `None` if
    /// its death was already known.
    pub(super) fn die(&mut self) -> Option<Vec<SessionId>> {
        self.registered = None;
        let is_new = !std::mem::replace(&mut self.dead, true);
        is_new.then(|| std::mem::take(&mut self.sessions))
    }
}

/// One JVM of the node, through all its runs.
#[derive(Debug)]
pub(super) struct Service {
    pub(super) roles: Roles,
    pub(super) state: State,
    /// When the state that `word` returns last changed.
    pub(super) since: Moment,
    /// Runs so far, including an adopted one.
    pub(super) starts: u32,
    pub(super) last_exit: Option<(Moment, ExitCause)>,
    /// Every stop that the supervisor requested was clean.
    pub(super) clean: bool,
    /// The configuration no longer has this service, so its present run is the last.
    pub(super) is_removed: bool,
    /// The next start follows a requested stop, so it has no backoff, and does not count in `starts`.
    pub(super) restarts_on_request: bool,
    /// The present run is being taken out, so its exit announces no restart.
    pub(super) stays_out: bool,
    /// When a full disk last got room during the present run.
    pub(super) room_made_at: Option<Moment>,
    /// How many runs in a row have ended with a full heap, soon after their start.
    pub(super) full_heaps: u32,
    pub(super) fallback: Fallback,
    /// The present run was not ready yet, and this supervisor knows its settings.
    pub(super) is_on_trial: bool,
    /// It may go back for a while after it was ready.
    pub(super) way_back_lasts: bool,
    /// Why it must not go back.
    pub(super) harm_of_way_back: Option<String>,
    /// The adopted run, if its settings are not the configured ones.
    pub(super) outdated: Option<RunId>,
    backoff: Backoff,
}

/// A restart has helped a broker whose heap lasts this long.
const HEAP_FILLS_SOON: Duration = Duration::from_secs(600);
/// The longest time from a write that fails on a full disk to the exit of the JVM.
const EXIT_FOR_FULL_DISK: Duration = Duration::from_secs(20);

/// What all parts of a supervisor share: the policy, the supervisor's own delay, and the queue of actions.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) policy: Policy,
    pub(super) actions: VecDeque<Action>,
    pub(super) rng: Rng,
    pub(super) next_run: RunId,
    /// The last request number that `PollTimer::ask` has assigned.
    pub(super) asks: u64,
    /// Total delay of the supervisor's own loop.
    pub(super) late: Duration,
}

impl Context {
    pub(super) fn act(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    pub(super) fn say(&mut self, notice: Notice) {
        self.act(Action::Announce(notice));
    }

    pub(super) fn probe(&mut self, probe: Probe) {
        self.act(Action::Probe(probe));
    }
}

impl Service {
    /// A service that waits for its start, or that adopts the run of an earlier supervisor. A service that this node
    /// does not have is permanently down.
    pub(super) fn new(roles: Roles, now: Moment, past: &FoundRuns, out: &mut Context) -> Service {
        let role = roles.name();
        let mut service = Service {
            roles,
            state: State::Waiting(Wait::new(now)),
            since: now,
            starts: 0,
            last_exit: None,
            clean: true,
            is_removed: false,
            restarts_on_request: false,
            stays_out: false,
            room_made_at: None,
            full_heaps: 0,
            fallback: Fallback::Impossible,
            is_on_trial: false,
            way_back_lasts: false,
            harm_of_way_back: None,
            outdated: None,
            backoff: Backoff::default(),
        };
        if !out.policy.roles.has(role) && out.policy.other_member != Some(role) {
            service.state = State::Down;
        } else if let Some((past, pid, lived)) = past.alive(role) {
            let sessions = past.sessions.clone();
            let logs_sessions = !sessions.is_empty();
            let served = past.served.then_some(now);
            let (id, born, registered) = (past.run, now - lived, None);
            let (shutdown_announced, dead, collection) = (past.shutdown_announced, false, CollectionClock::default());
            let run = Run {
                id,
                pid: Some(pid),
                born,
                served,
                sessions,
                registered,
                logs_sessions,
                shutdown_announced,
                dead,
                collection,
            };
            let mut live = LiveRun::new(now, run, out.late);
            live.controller = service.is_combined().then(|| SharedController::new(now, past.served));
            live.begin_probing(now, now);
            (service.state, service.starts) = (State::Running(Box::new(live)), 1);
            out.say(Notice::Adopted { role, run: past.run, pid, lived });
        }
        service
    }

    /// The role after which the JVM is named.
    pub(super) fn role(&self) -> Role {
        self.roles.name()
    }

    /// The state as `status --json` shows it.
    pub(super) fn word(&self) -> ServiceState {
        match &self.state {
            State::Down => ServiceState::Down,
            State::Waiting(_) => ServiceState::Waiting,
            State::Running(live) if live.held.is_some() => ServiceState::Waiting,
            State::Running(live) => match live.level {
                Level::Starting => ServiceState::Starting,
                Level::Up => ServiceState::Up,
                Level::Ready => ServiceState::Ready,
            },
            State::Stopping(stopping) if stopping.killed.is_none() => ServiceState::Terminating,
            State::Stopping(_) => ServiceState::Killing,
            State::Backoff { cause, .. } if cause.restart_may_help() => ServiceState::Backoff,
            State::Backoff { .. } => ServiceState::Failed,
        }
    }

    /// The current run, unless it is stopping.
    pub(super) fn live(&self) -> Option<&LiveRun> {
        if let State::Running(live) = &self.state { Some(live) } else { None }
    }

    /// The current run, if it is `run` and not stopping. Events of earlier runs are outdated.
    pub(super) fn live_run(&mut self, run: RunId) -> Option<&mut LiveRun> {
        if let State::Running(live) = &mut self.state {
            Some(&mut **live).filter(|live| live.run.id == run)
        } else {
            None
        }
    }

    /// The current run, if it is ready.
    pub(super) fn ready(&self) -> Option<&LiveRun> {
        self.live().filter(|live| live.level == Level::Ready)
    }

    /// The current run, if it is stopping.
    pub(super) fn stopping_run(&self) -> Option<&StoppingRun> {
        if let State::Stopping(stopping) = &self.state { Some(stopping) } else { None }
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(self.state, State::Down)
    }

    /// The current run, stopping or not.
    pub(super) fn run(&self) -> Option<&Run> {
        match &self.state {
            State::Running(live) => Some(&live.run),
            State::Stopping(stopping) => Some(&stopping.run),
            State::Down | State::Waiting(_) | State::Backoff { .. } => None,
        }
    }

    /// The current run, stopping or not, if it is `run`. Events of earlier runs are outdated.
    pub(super) fn run_mut(&mut self, run: RunId) -> Option<&mut Run> {
        let current = match &mut self.state {
            State::Running(live) => &mut live.run,
            State::Stopping(stopping) => &mut stopping.run,
            State::Down | State::Waiting(_) | State::Backoff { .. } => return None,
        };
        (current.id == run).then_some(current)
    }

    /// Changes the state and records the time.
    pub(super) fn enter(&mut self, now: Moment, state: State) {
        self.state = state;
        self.since = now;
    }

    /// Starts a new run. `previous_session` is a session that held the broker's registration before, so it cannot
    /// belong to this run.
    pub(super) fn spawn(&mut self, now: Moment, previous_session: Option<SessionId>, out: &mut Context) {
        let role = self.role();
        let run = self.begin_run(now, previous_session, out);
        out.say(Notice::Starts { role, run });
        out.act(Action::Spawn { role, run });
    }

    /// Enters the state `Running`. The caller orders the process.
    pub(super) fn begin_run(&mut self, now: Moment, previous_session: Option<SessionId>, out: &mut Context) -> RunId {
        let run = out.next_run;
        out.next_run = run.next();
        self.is_on_trial = true;
        self.starts = self.starts.saturating_add(u32::from(!std::mem::take(&mut self.restarts_on_request)));
        let new_run = Run {
            id: run,
            pid: None,
            born: now,
            served: None,
            sessions: Vec::new(),
            registered: None,
            logs_sessions: false,
            shutdown_announced: false,
            dead: false,
            collection: CollectionClock::default(),
        };
        let mut live = LiveRun::new(now, new_run, out.late);
        live.previous_session = previous_session;
        live.controller = self.is_combined().then(|| SharedController::new(now, false));
        self.enter(now, State::Running(Box::new(live)));
        run
    }

    /// The process of `run` exists.
    pub(super) fn handle_spawned(&mut self, now: Moment, run: RunId, pid: i32, out: &mut Context) {
        let role = self.role();
        let Some(current) = self.run_mut(run).filter(|current| current.pid.is_none()) else { return };
        current.pid = Some(pid);
        // Otherwise the run is already stopping: the stop overtook this event, and the signal was already ordered for
        // this run.
        if let Some(live) = self.live_run(run) {
            live.begin_probing(now, now + EAGER_INTERVAL);
            out.say(Notice::Spawned { role, run, pid });
        }
    }

    /// The process of `run` exited, or could not be created. `wanted`: start the service again. Returns the run; `None`
    /// if the event is outdated.
    pub(super) fn handle_end(
        &mut self,
        now: Moment,
        run: RunId,
        end: Result<(ExitStatus, Evidence), SpawnFailure>,
        wanted: bool,
        out: &mut Context,
    ) -> Option<Run> {
        let role = self.role();
        let ended = self.run_mut(run)?.clone();
        let stopping = self.stopping_run();
        let (cause, last_lines) = match (end, stopping.and_then(|stopping| stopping.hang)) {
            (Err(_), _) if ended.pid.is_some() => return None, // the process exists
            (Err(failure), _) => (ExitCause::NotSpawned(failure), Vec::new()),
            (Ok((_, evidence)), Some(kind)) => (ExitCause::Health(kind), evidence.last_lines),
            (Ok((status, evidence)), None) => {
                let killed = stopping.and_then(|stopping| stopping.killed);
                let role = if stopping.is_some_and(|stopping| stopping.only_voted) { Role::Controller } else { role };
                let must_log_stop = (role, out.policy.quorum) == (Role::Kafka, Role::Controller)
                    && ended.must_log_stop()
                    && stopping.is_none_or(|stopping| stopping.may_have_logs);
                let cause = ExitCause::classify(role, status, stopping.is_some(), killed, must_log_stop, &evidence);
                (cause, evidence.last_lines)
            }
        };
        let lived = now.since(ended.born);
        self.last_exit = Some((now, cause.clone()));
        let served = ended.served.map_or(Duration::ZERO, |since| now.since(since));
        let is_full_soon = cause.is_full_heap() && served < HEAP_FILLS_SOON;
        self.full_heaps = if is_full_soon { self.full_heaps.saturating_add(1) } else { 0 };
        let has_new_room = self.room_made_at.take().is_some_and(|at| now.since(at) < EXIT_FOR_FULL_DISK);
        let pause = (wanted && !self.is_removed).then(|| match self.restarts_on_request {
            _ if matches!(cause, ExitCause::Health(HangKind::NoLeader { .. })) => ELECTION_PAUSE,
            true => Duration::ZERO,
            false => self.backoff.after(served, has_new_room || cause.restart_may_help(), &mut out.rng),
        });
        let again_in = if std::mem::take(&mut self.stays_out) { None } else { pause };
        out.say(Notice::Exited { role, run, cause: cause.clone(), lived, again_in, last_lines });
        self.clean &= wanted || cause == ExitCause::Stopped;
        if self.is_removed {
            out.policy.roles = out.policy.roles.without(role);
            out.policy.other_member = out.policy.other_member.filter(|other| *other != role);
        }
        self.enter(now, pause.map_or(State::Down, |pause| State::Backoff { until: now + pause, cause }));
        Some(ended)
    }

    /// Cancels a start that is waiting or in backoff, because the service must stop.
    pub(super) fn give_up_start(&mut self, now: Moment) {
        if let State::Waiting(_) | State::Backoff { .. } = &self.state {
            self.enter(now, State::Down);
        }
    }

    /// Does what is due. `quorum`: there is a quorum, so a broker can start and stop. `is_fencing`: a session of the
    /// last run is being closed, which removes its registration.
    pub(super) fn tick(&mut self, now: Moment, quorum: bool, is_fencing: bool, out: &mut Context) {
        if matches!(&self.state, State::Backoff { until, .. } if *until <= now) {
            self.enter(now, State::Waiting(Wait::new(now)));
        }
        match &mut self.state {
            State::Waiting(wait) => wait.tick(now, self.roles.name(), quorum, is_fencing, out),
            State::Running(_) => self.tick_running(now, out),
            State::Stopping(_) => self.tick_stopping(now, quorum, out),
            State::Down | State::Backoff { .. } => {}
        }
    }

    /// When [`Service::tick`] next has something to do.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        match &self.state {
            State::Down => None,
            State::Waiting(wait) => earliest([wait.preflight.wakeup(), wait.registration.wakeup()]),
            State::Running(live) => {
                let timers = [&live.probe, &live.progress, &live.registration, &live.in_sync];
                let controller = live.controller.as_ref().and_then(|controller| controller.probe.wakeup());
                let held = live.held.as_ref().and_then(|held| held.preflight.wakeup());
                earliest([earliest(timers.map(|timer| timer.wakeup())), live.look_at, controller, held])
            }
            State::Stopping(stopping) => stopping.wakeup(),
            State::Backoff { until, .. } => Some(*until),
        }
    }
}
