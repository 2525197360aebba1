//! The loop: it passes events to the supervisor and executes the actions that the supervisor returns.
//!
//! `begin` creates and runs it. It makes no decisions. A panic in the loop leaves both JVMs running (`begin`). A panic
//! in a probe or in the parser of a log line is logged, and loses only that answer or line.
//!
//! Effects: everything that the loop does.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod control;

use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kafka_node_core::space::reminders::Reminders;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep_until, timeout};

use crate::config::Gate;
use crate::jvm::children::{Children, find_runs};
use crate::jvm::{Order, remove_stale_pipes, started};
use crate::logs::oneshot::is_for_the_journal;
use crate::machine::background::{Blocking, spawn_blocking};
use crate::machine::clock::{rfc3339_millis, unix_millis};
use crate::machine::node_lock::{StartError, mark_stop, unmark_stop};
use crate::machine::reboot::{self, wall};
use crate::membership::had_replicas;
use crate::membership::voters::replace;
use crate::model::{
    DownKind, Moment, NodeFacts, Notice, Priority, Progress, Rng, Role, RollVerb, RunId, SafetyOutcome, ServiceState,
    SharedOutcome, Shortage, Span, StopCause, UpgradeSeen,
};
use crate::plan::{self, Plan};
use crate::report::ask::ControlRequest;
use crate::report::figures::{Measure, PeerFigures};
use crate::report::status::StatusReport;
use crate::start_guard::guard::is_alarm;
use crate::supervisor::{Action, Event, NodeView, Probe, Supervisor};
use crate::write_back::mode::Mode;

use super::adoption::{adopt, controller_is_of_earlier_phase};
use super::applied::AppliedFile;
use super::before_start::Preflight;
use super::damaged::DamagedDocuments;
use super::facts::{Facts, own_directories};
use super::former::FormerSettings;
use super::min_insync::LoweredMinimums;
use super::old_port::OldPortWatch;
use super::power_cut::PowerCutWatch;
use super::probes::Probes;
use super::reporter::Reporter;
use super::resources::ResourceWatch;
use super::restart_watch::{Jvm, RestartWatch};
use super::safety_metric::SafetyMetric;
use super::secrets;
use super::shortages;
use super::signal::SignalRequest;
use super::space::SpaceWatch;
use super::systemd;
use super::voters::VoterFaults;
use super::watchdog::WatchdogState;
use super::write_back::WriteBackWatch;

/// Maximum number of queued events of the JVMs. If the queue is full, the task of the JVM waits, not the loop.
const EVENT_QUEUE: usize = 64;

/// How long a reload waits for the probes of the disks, and an exit for the run file.
const WRITES_LIMIT: Duration = Duration::from_secs(5);

/// Checks whether the next program version can run with the present configuration. The error is the reason as text.
pub type SuccessorCheck = Arc<dyn Fn(Before) -> Result<(), String> + Send + Sync>;

/// What follows a [`SuccessorCheck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Before {
    /// Only the supervisor restarts.
    Reload,
    /// The last moment of a reload, or the return to JVMs without a supervisor. This check starts no Java.
    HandOver,
    /// This node's step in a rolling restart, in which the broker may restart too.
    RollStep(RollVerb),
    /// The same step begins, perhaps hours after its check. Only files that were edited since are judged again.
    Stop,
}

/// How a node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeEnd {
    /// Every service stopped cleanly.
    Clean,
    /// At least one service did not stop cleanly.
    Unclean,
    /// Every service stopped because an operator ordered it. The node must stay down.
    StayDown,
    /// The JVMs are still running, and wait for the program version that replaces this one.
    HandedOver,
    /// The supervisor itself failed. The JVMs are still running; the next supervisor adopts them.
    Failed,
    /// A JVM cannot start, because `runtime_dir` is gone and only the unit can create it. The other JVM still runs.
    LacksDirectory,
}

/// The node and all its parts.
pub(super) struct Node {
    plan: Arc<Plan>,
    reporter: Reporter,
    supervisor: Supervisor,
    children: Children,
    settings: FormerSettings,
    probes: Probes,
    applied: AppliedFile,
    damaged: DamagedDocuments,
    voters: VoterFaults,
    watchdog: WatchdogState,
    events: mpsc::Receiver<Event>,
    check: SuccessorCheck,
    /// The check of a requested reload. Java takes seconds for it, and a crashed JVM must not wait that long.
    reload: Option<Blocking<Result<(), String>>>,
    /// The client that requested a reboot of the machine and is waiting for the answer.
    reboot: Option<oneshot::Sender<SafetyOutcome>>,
    measure: Measure,
    facts: Facts,
    minimums: LoweredMinimums,
    space: SpaceWatch,
    resources: ResourceWatch,
    write_back: WriteBackWatch,
    power_cut: PowerCutWatch,
    restart: RestartWatch,
    reminders: Reminders,
    old_port: Option<OldPortWatch>,
    safety: SafetyMetric,
    /// This supervisor has seen a replica on its broker.
    had_replicas: bool,
    /// The last run of the combined JVM has only its controller, also while it stops.
    runs_only_voter: bool,
}

/// What woke the loop.
enum Wakeup {
    Event(Event),
    Signal(SignalRequest),
    ReloadChecked(Result<(), String>),
    Request(ControlRequest),
    /// A task of long work has changed the shared documents.
    Advanced,
    /// The watch over the disks has news.
    Space,
    /// The watch over the resources has news.
    Resources,
    /// A timeout that the supervisor requested.
    Time,
    /// The regular heartbeat, on which systemd's watchdog depends.
    Tick,
}

impl Node {
    /// Adopts the JVMs of an earlier supervisor, then creates the loop.
    pub(super) async fn begin(
        plan: Arc<Plan>,
        mut reporter: Reporter,
        check: SuccessorCheck,
    ) -> Result<Node, StartError> {
        let state_dir = plan.config.paths.state_dir.clone();
        unmark_stop(&state_dir).map_err(|error| StartError::System {
            what: "delete the file stop-intended in [paths] state_dir".into(),
            error,
        })?;
        let runs = Arc::new(reporter.open_record(&state_dir)?);
        let ((found, running), started, settings, runs_only_voter) = {
            let (runs, plan) = (Arc::clone(&runs), Arc::clone(&plan));
            let found = spawn_blocking(move || {
                let started = started::running(&plan.config);
                let runs_only_voter = started::runs_only_voter(&plan.config);
                (find_runs(&runs), started, FormerSettings::load(plan), runs_only_voter)
            })
            .await;
            found.map_err(|error| StartError::System {
                what: "start, because the search for running JVMs failed (a bug in kafka-node; report it)".into(),
                error: error.into(),
            })?
        };
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let seed = since_epoch();
        // A run is one JVM from its start to its exit. Run ids start at the present time in milliseconds, but always
        // after the last recorded run. So they are unique across supervisors, even if the clock was set back.
        let last_run = found.runs.iter().map(|past| past.run.next()).max().unwrap_or(RunId(0));
        let first_run = RunId(u64::try_from(seed.as_millis()).unwrap_or_default()).max(last_run);
        let rng = Rng::new(u64::try_from(seed.as_nanos()).unwrap_or_default() ^ u64::from(std::process::id()));
        let mut children =
            Children::new(Arc::clone(&plan), reporter.journal.clone(), reporter.losses.clone(), runs, sender);
        let keep: Vec<_> = running.iter().map(|record| (record.role, record.run)).collect();
        let adopted = adopt(&plan, running, started, &mut children, &mut reporter);
        if let Err(error) = remove_stale_pipes(&state_dir, &keep) {
            reporter.log(
                Priority::Warning,
                None,
                format!(
                    "cannot remove the output pipes of exited JVMs below {}: {error}; Kafka is not affected",
                    state_dir.display()
                ),
            );
        }
        let mut watchdog = WatchdogState::load(&plan.config, &mut reporter).await;
        let applied = AppliedFile::load(&state_dir, reporter.journal.clone()).await;
        let policy = adopted.policy(first_run);
        let mut supervisor = Supervisor::new(policy, &found, reporter.clock.now(), rng);
        adopted.mark_removed(&mut supervisor);
        supervisor.recall_applied(applied.is_applied);
        for event in watchdog.poll().into_iter().chain([watchdog.recall()]).chain(settings.events()) {
            supervisor.handle_event(reporter.clock.now(), event);
        }
        if runs_only_voter {
            supervisor.recall_voter_only(reporter.clock.now());
        }
        if controller_is_of_earlier_phase(&plan) {
            supervisor.restart_controller(reporter.clock.now());
        }
        let mut probes = Probes::new(
            Arc::clone(&plan),
            reporter.child.clone(),
            Arc::clone(&check),
            reporter.journal.clone(),
            first_run.to_string(),
        );
        probes.follow(adopted.plan);
        tokio::spawn(secrets::reload_on_arrival(Arc::clone(&plan)));
        Ok(Node {
            space: SpaceWatch::new(Arc::clone(&plan), reporter.child.clone(), reporter.clock),
            resources: ResourceWatch::new(Arc::clone(&plan), reporter.clock, probes.disks.clone()),
            write_back: WriteBackWatch::new(reporter.clock),
            power_cut: PowerCutWatch::default(),
            restart: RestartWatch::default(),
            reminders: Reminders::default(),
            old_port: OldPortWatch::new(&plan.config, Arc::clone(&children.acceptor), reporter.journal.clone()),
            supervisor,
            children,
            settings,
            probes,
            plan,
            reporter,
            events,
            check,
            reload: None,
            applied,
            damaged: DamagedDocuments::default(),
            voters: VoterFaults::default(),
            watchdog,
            reboot: None,
            measure: Measure::default(),
            facts: Facts::default(),
            minimums: LoweredMinimums::default(),
            safety: SafetyMetric::default(),
            had_replicas: false,
            runs_only_voter,
        })
    }

    /// Runs the loop until every service has stopped, or until another program version replaces this one.
    pub(super) async fn run(&mut self) -> NodeEnd {
        let mut status_outdated = true;
        loop {
            self.reporter.beat();
            while let Some(action) = self.supervisor.poll_action() {
                match action {
                    Action::Finish { .. } | Action::RestartInPlace if self.supervisor.has_stopped() => {
                        self.show();
                        // An abandoned run may be stuck in its start, and `state_dir` may be on the disk that hangs.
                        match action {
                            Action::Finish { .. } => drop(timeout(WRITES_LIMIT, self.children.hand_over()).await),
                            _ => self.children.hand_over().await,
                        }
                        return self.end(&action);
                    }
                    Action::RestartInPlace if self.may_hand_over(Ok(())).await => {
                        self.children.hand_over().await;
                        return NodeEnd::HandedOver;
                    }
                    _ => {} // the code below performs every other action
                }
                // Every change of the state comes with a notice or another action. An idle node only sends probes; its
                // status line is updated at the next tick.
                status_outdated |= !matches!(action, Action::Probe(_));
                self.perform(action);
            }
            if std::mem::take(&mut status_outdated) {
                self.follow_write_back();
                self.show();
            }
            let wakeup = self.next().await;
            self.follow_switches();
            match wakeup {
                Wakeup::Event(Event::SpawnFailed { .. }) if self.needs_new_start_of_unit() => {
                    self.children.hand_over().await;
                    return NodeEnd::LacksDirectory;
                }
                Wakeup::Event(event) => self.handle_event(event),
                Wakeup::Signal(SignalRequest::Stop(cause)) => self.handle_event(Event::Stop { cause }),
                Wakeup::Signal(SignalRequest::Reload) => {
                    let check = Arc::clone(&self.check);
                    self.reload.get_or_insert_with(|| spawn_blocking(move || check(Before::Reload)));
                }
                Wakeup::ReloadChecked(checked) => {
                    self.reload = None;
                    if self.may_hand_over(checked).await {
                        self.children.hand_over().await;
                        return NodeEnd::HandedOver;
                    }
                }
                Wakeup::Request(request) => self.answer(request),
                Wakeup::Advanced => self.supervisor.read_documents(self.reporter.clock.now()),
                Wakeup::Space => {
                    self.follow_space();
                    self.supervisor.read_documents(self.reporter.clock.now());
                    status_outdated = true;
                }
                Wakeup::Resources => {
                    if let Some(disk) = self.resources.slow_disk() {
                        self.handle_event(Event::SlowDisk(disk));
                    }
                    if self.resources.take_new_codes() {
                        self.log_shortages();
                        self.supervisor.read_documents(self.reporter.clock.now());
                        status_outdated = true;
                    }
                }
                Wakeup::Time => self.supervisor.handle_timeout(self.reporter.clock.now()),
                Wakeup::Tick => {
                    self.refresh_facts();
                    self.refresh_voters();
                    self.refresh_watches();
                    self.follow_space();
                    self.minimums.refresh(
                        &self.plan.config.paths.state_dir,
                        &self.reporter.child,
                        self.watchdog.is_off(),
                    );
                    self.announce_losses();
                    self.reporter.update_troubles(self.children.troubles());
                    status_outdated = true;
                }
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        if let Event::SharedState { ask, outcome: SharedOutcome::Seen(shared) } = &event {
            // The supervisor must know the switch before it acts on the other documents.
            self.watchdog.follow(*ask, shared);
            self.follow_switches();
            self.probes.maintain_topics(self.watchdog.is_off());
            self.probes.watch_questions();
            self.applied.follow(shared.is_applied);
            self.space.hear_of_brake(shared.is_braked);
            for (severity, text) in self.damaged.update(&shared.damaged) {
                self.reporter.log(severity, None, text);
            }
        }
        if matches!(event, Event::Disks { .. }) {
            self.resources.follow_probe();
        }
        self.supervisor.handle_event(self.reporter.clock.now(), event);
    }

    /// A start that has failed has tried to create the directory, which is in memory.
    fn needs_new_start_of_unit(&self) -> bool {
        systemd::runs_this_process() && !self.supervisor.is_stopping() && !self.plan.config.paths.runtime_dir.exists()
    }

    /// Answers with the complete report: first collects the known facts, then measures the rest in a separate task.
    fn report(&mut self, view: NodeView, answer: oneshot::Sender<StatusReport>) {
        self.reporter.update_troubles(self.children.troubles());
        let mut report = self.reporter.report(&view);
        report.node.kafka_release = self.facts.current(self.main_jvm()).kafka_release;
        let peers =
            view.machines.iter().map(|(node, reachable)| PeerFigures { node: node.to_string(), reachable: *reachable });
        report.figures.at = rfc3339_millis(SystemTime::now());
        report.watchdog = self.watchdog.report(&view.watchdog.exhausted);
        report.figures.peers = peers.collect();
        report.figures.partitions = view.partitions;
        report.figures.certificates = self.probes.certificates.figures();
        report.figures.response_times = self.probes.response_times();
        report.figures.upgrade = self.probes.upgrade().filter(|upgrade| upgrade.stages > 0);
        report.figures.change = self.probes.change.seen().filter(|change| change.stages > 0);
        report.figures.gate = self.safety.last();
        self.space.add_to_report(&mut report);
        report.figures.resources = self.resources.current();
        report.figures.write_back = self.write_back.figures();
        report.shortages = self.shortages();
        report.shortages.retain(|it| it.code != Shortage::RESTART_FAILS);
        let restart = self.restart.ask(running_jvms(&self.children, &self.settings));
        report = report.with_slowdown_as_cause();
        let own_process = i32::try_from(report.node.supervisor_pid).ok().map(|pid| ("kafka-node".to_owned(), pid));
        let jvms = Role::ALL.into_iter().filter_map(|role| Some((role.to_string(), self.children.pid(role)?)));
        let measured =
            self.measure.clone().take(own_process.into_iter().chain(jvms).collect(), own_directories(&self.plan));
        tokio::spawn(async move {
            (report.figures.processes, report.figures.disks) = measured.await;
            report.shortages.extend(restart.await);
            let _ = answer.send(report);
        });
    }

    fn refresh_voters(&mut self) {
        if !self.plan.config.this_node().roles.controller && self.plan.config.other_member().is_none() {
            return;
        }
        let view = self.supervisor.view(self.reporter.clock.now());
        for text in self.voters.refresh(&view, self.probes.plan()) {
            self.reporter.log(Priority::Error, Some(Role::Controller), text);
        }
    }

    fn refresh_watches(&mut self) {
        let view = self.supervisor.view(self.reporter.clock.now());
        let may_brake = self.plan.config.disks.brake && !self.watchdog.is_off();
        self.space.refresh(&view, may_brake, self.watchdog.switched_off_at());
        self.resources.refresh(&view, self.space.free_percent());
        if let Some(usage) = self.resources.current() {
            self.reporter.hour.add(&usage);
        }
        let broker = view.services.iter().find(|it| it.role == Role::Kafka && it.state == ServiceState::Ready);
        if let Some(pid) = broker.and_then(|it| it.pid) {
            let config = &self.probes.plan().config;
            let at_risk = if Mode::of_broker(config) == Mode::Always { &[][..] } else { &config.kafka.log_dirs };
            self.power_cut.refresh(pid, &config.paths.state_dir, at_risk, &self.reporter.child);
        }
    }

    fn follow_space(&mut self) {
        self.log_shortages();
        if self.space.take_new_room() {
            self.supervisor.room_was_made(self.reporter.clock.now());
        }
    }

    fn follow_write_back(&mut self) {
        let running = self.probes.plan();
        let has_broker = self.children.pid(Role::Kafka).is_some() && !self.runs_only_voter;
        let has_slow_disk = self.resources.shortages().iter().any(|it| it.code == Shortage::DISK_SLOW);
        self.write_back.follow(
            has_broker.then_some(&running.config),
            &self.probes.directories.offline(),
            has_slow_disk,
        );
        if let Some((severity, text)) = self.write_back.take_news() {
            self.reporter.log(severity, None, text);
        }
    }

    fn announce_losses(&mut self) {
        self.reporter.announce_losses();
        if let Some(missing) = self.power_cut.take_missing() {
            self.reporter.announce_unwritten(&missing);
        }
    }

    fn log_shortages(&mut self) {
        for (severity, text) in self.reminders.lines(self.reporter.clock.now(), &self.shortages()) {
            self.reporter.log(severity, None, text);
        }
    }

    fn shortages(&self) -> Vec<Shortage> {
        let restart = self.restart.shortages(|role| self.children.pid(role).is_some());
        [self.space.shortages(), self.resources.shortages(), self.write_back.shortages(), restart].concat()
    }

    fn refresh_facts(&mut self) {
        self.facts.refresh(self.main_jvm(), Role::ALL.map(|role| self.children.pid(role)), &self.plan);
        self.restart.refresh(running_jvms(&self.children, &self.settings));
        if let Some(watch) = &mut self.old_port {
            watch.refresh(&self.probes.plan().config);
        }
    }

    /// The process of the broker, or of the quorum member on a node without a broker.
    fn main_jvm(&self) -> Option<i32> {
        self.children.pid(self.plan.config.this_node().roles.name())
    }

    /// How the node ended, after all its services have stopped.
    fn end(&self, last: &Action) -> NodeEnd {
        match (last, self.supervisor.stop_cause()) {
            (Action::RestartInPlace, _) => NodeEnd::HandedOver,
            (_, Some(StopCause::Command { .. } | StopCause::ClusterStop)) => NodeEnd::StayDown,
            (Action::Finish { clean: true }, _) => NodeEnd::Clean,
            _ => NodeEnd::Unclean,
        }
    }

    /// Checks whether the next program version can run with the present configuration.
    async fn may_hand_over(&mut self, settings: Result<(), String>) -> bool {
        if self.supervisor.is_stopping() {
            self.reporter.log(Priority::Warning, None, "reload failed: the node is stopping");
            return false;
        }
        let (check, disks) = (Arc::clone(&self.check), self.probes.disks.clone());
        // The next program may wait for that disk at its start, and nothing would read the output of the JVMs meanwhile.
        let is_stalled =
            |path: PathBuf| format!("a write to {} does not finish; reload when its disk works", path.display());
        let check = move || {
            settings
                .and_then(|()| check(Before::HandOver))
                .and_then(|()| disks.finish(WRITES_LIMIT).map_err(is_stalled))
        };
        let checked = spawn_blocking(check).await.unwrap_or_else(|error| Err(error.to_string()));
        let (severity, text) = match &checked {
            Ok(()) => {
                (Priority::Info, "reloading the configuration and the program; both JVMs keep running".to_owned())
            }
            Err(error) => {
                (Priority::Error, format!("reload failed; still running with the old configuration: {error}"))
            }
        };
        self.reporter.log(severity, None, text);
        checked.is_ok()
    }

    /// Reports the last losses, and closes the ZooKeeper session.
    pub(super) async fn close(mut self) {
        self.announce_losses();
        self.write_back.close();
        let old_port = async {
            if let Some(watch) = self.old_port {
                watch.close().await;
            }
        };
        tokio::join!(self.watchdog.close(), self.probes.close(), old_port);
    }

    async fn next(&mut self) -> Wakeup {
        let due = self.supervisor.poll_timeout().map(|moment| self.reporter.clock.instant(moment));
        let advanced = self.probes.advanced();
        tokio::select! {
            () = advanced => Wakeup::Advanced,
            () = self.space.news() => Wakeup::Space,
            () = self.resources.news() => Wakeup::Resources,
            Some(event) = self.events.recv() => Wakeup::Event(event),
            event = self.probes.next() => Wakeup::Event(event),
            asked = self.reporter.signals.next() => Wakeup::Signal(asked),
            Some(checked) = async { Some(self.reload.as_mut()?.await) } => {
                Wakeup::ReloadChecked(checked.unwrap_or_else(|error| Err(error.to_string())))
            }
            Some(request) = self.reporter.requests.recv() => Wakeup::Request(request),
            _ = self.reporter.tick.tick() => Wakeup::Tick,
            () = until(due) => Wakeup::Time,
        }
    }

    /// Writes a file in `state_dir` outside the loop, because a disk can hang. The program does not exit before the
    /// file is written.
    fn write(&self, work: impl FnOnce(&Path) -> Result<(), String> + Send + 'static) {
        let (state_dir, journal) = (self.plan.config.paths.state_dir.clone(), self.reporter.journal.clone());
        spawn_blocking(move || work(&state_dir).map_err(|error| journal.say(Priority::Error, error)));
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Spawn { role, run } => {
                if role == Role::Kafka {
                    self.runs_only_voter = false;
                    self.probes.note_broker_start(self.reporter.losses.clone());
                }
                self.follow_start(role);
                self.children.spawn(self.settings.plan(role), role, run);
            }
            Action::SpawnVoter { run } => {
                self.runs_only_voter = true;
                self.follow_start(Role::Kafka);
                self.children.spawn_voter(self.settings.plan(Role::Kafka), run);
            }
            Action::UseSettings { role, failure } => self.settings.choose(role, failure, &self.children),
            Action::Terminate { role, run } => {
                let epoch = self.children.session(run).filter(|_| role == Role::Kafka);
                let stop = self.children.deferred_order(role, run, Order::Terminate);
                match (self.probes.controllers(), epoch) {
                    (Some(controllers), Some(epoch)) => {
                        let (recorded, journal) = (self.children.recorded(), self.reporter.journal.clone());
                        tokio::spawn(controllers.stop_broker(self.probes.plan(), epoch, recorded, journal, stop));
                    }
                    _ => stop(),
                }
            }
            Action::TerminateAgain { role, run } => self.children.order(role, run, Order::TerminateAgain),
            Action::Kill { role, run } => self.children.order(role, run, Order::Kill),
            Action::Dump { role, run } => self.children.order(role, run, Order::Dump),
            Action::RecordIntervention(action) => self.watchdog.record(action),
            Action::KeepFenced { session } => {
                drop(self.probes.controllers().map(|it| tokio::spawn(it.keep_fenced(session))))
            }
            Action::ResignController => self.probes.resign_controller(),
            Action::SyncSnapshots => self.children.sync_snapshots(),
            Action::RecordFact { role, run, fact } => self.children.record_fact(role, run, fact),
            Action::ForgetRun { role, run } => self.children.forget_run(role, run),
            Action::EndEpoch => self.probes.end_epoch(),
            Action::ForgetReplacement => {
                let plan = self.probes.plan();
                spawn_blocking(move || replace::forget(&plan.config));
            }
            Action::ReleaseToken | Action::OrderClusterStop | Action::WithdrawClusterStop => {
                self.probes.notify_nodes(action)
            }
            Action::Probe(Probe::Preflight { role }) => {
                let (plan, former) = self.settings.for_preflight(role);
                let awaits_quorum = self.supervisor.awaits_quorum();
                let only_votes = role == Role::Kafka && self.supervisor.voter_only().is_some();
                self.probes.preflight(Preflight { role, plan, former, awaits_quorum, only_votes });
            }
            Action::Probe(Probe::Disks) => {
                // A probe would erase the sign that a held broker's directory is older (`start_guard::stamps`).
                let is_probed = |role: &Role| *role != Role::Kafka || !self.runs_only_voter;
                let running = Role::ALL.into_iter().filter(is_probed);
                self.probes.probe_disks(running.filter_map(|role| Some((role, self.children.pid(role)?))).collect());
            }
            Action::Probe(mut probe) => {
                self.watchdog.before_probe(&mut probe);
                if let Probe::SharedState { presence, .. } = &mut probe {
                    let facts = self.facts.current(self.main_jvm());

                    let old_port = self.old_port.as_ref().and_then(OldPortWatch::published);
                    let warning = self.probes.certificates.figures().into_iter().find_map(|it| it.warning);
                    let certificate = warning.map(|it| (it.code, format!("{}; help: {}", it.text, it.remedy)));
                    let mut facts = NodeFacts {
                        former_settings: self.settings.roles(),
                        old_port,
                        certificate,
                        trouble: self.reporter.trouble(),
                        shortages: self.shortages(),
                        waits_to_stop: self.supervisor.waits_to_stop(),
                        taken_out: self.supervisor.taken_out_for().map(str::to_owned),
                        resources: self.resources.current(),
                        sent_at: Some(unix_millis()),
                        gap: self.power_cut.gap(),
                        ..facts
                    };
                    self.space.add_to_facts(&mut facts);
                    presence.facts = Some(Box::new(facts));
                    self.probes.resign_if_slow(presence, self.watchdog.is_off(), self.reporter.clock.now());
                }
                let (pid, reported) = match &probe {
                    Probe::Progress { role, run } => self.children.progress(*role, *run),
                    _ => (None, Progress::default()), // no other probe reads a process
                };
                let is_routine = self.supervisor.is_routine(self.reporter.clock.now(), &probe);
                self.probes.start(probe, pid, reported, is_routine);
            }
            Action::AnswerAsZooKeeper { run } => {
                if let (Some(pid), _) = self.children.progress(Role::Kafka, run) {
                    self.probes.answer_as_zookeeper(pid);
                }
            }
            Action::Announce(notice) => {
                match notice {
                    // A combined JVM is ready with its broker.
                    Notice::MemberReady { member, .. } => self.settings.note_ready(member, &self.children),
                    Notice::BrokerReady { .. } => self.settings.note_ready(Role::Kafka, &self.children),
                    Notice::Exited { role: Role::Kafka, ref cause, .. } if is_alarm(cause) => self.probes.note_alarm(),
                    _ => {}
                }
                let steps = match notice {
                    Notice::MemberReady { .. } | Notice::BrokerReady { .. } | Notice::Exited { .. } => {
                        notice.role().map_or_else(Vec::new, |role| self.children.take_steps(role))
                    }
                    _ => Vec::new(), // other notices do not end a start
                };
                self.reporter.announce(&notice, steps);
                // A broker that has just become ready must not wait for the next tick to publish its release.
                self.refresh_facts();
                if matches!(notice, Notice::BrokerReady { .. } | Notice::Exited { .. }) {
                    self.refresh_watches();
                }
                self.wall(&notice);
            }
            Action::Reboot => {
                self.write(|state_dir| {
                    let ordered = reboot::order(state_dir, "rolling restart of the cluster");
                    ordered.map_err(|error| {
                        format!("cannot reboot: failed to write the reboot request to {}: {error}", state_dir.display())
                    })
                });
            }
            Action::AnswerReboot(outcome) => {
                // If the client has disconnected, the machine does not reboot, and the lock is released when the node
                // is healthy.
                let _ = self.reboot.take().map(|answer| answer.send(outcome));
            }
            Action::Ready => self.reporter.notifier.ready(),
            Action::Stopping => {
                self.reboot = None; // the client learns that the supervisor stops
                self.reporter.notifier.stopping();
                self.write(|state_dir| {
                    let marked = mark_stop(state_dir);
                    marked.map_err(|error| format!("cannot record the stop in {}: {error}", state_dir.display()))
                });
            }
            // `run` handles these. They arrive here only if the reload was refused.
            Action::Finish { .. } | Action::RestartInPlace => {}
        }
    }

    /// Lets the probes and the child processes connect to the JVM of `role` that starts now.
    fn follow_start(&mut self, role: Role) {
        // A JVM without an entry has the settings of the configuration.
        let running = self.reporter.child.change_running(|it| {
            it.jvms.retain(|jvm| jvm.role != role);
            it.jvms.extend(self.settings.start(role));
        });
        self.probes.follow(plan::as_running(&self.plan, &running));
    }

    /// Shows on the console and all terminals why a machine is not shutting down yet, because the operator who requested
    /// the shutdown looks there first.
    fn wall(&self, notice: &Notice) {
        let stop = &self.plan.config.stop;
        let text = match notice {
            Notice::GateWaits { kind: DownKind::Stop, .. } => format!(
                "kafka-node: {notice}; it waits at most {}; help: log in again and run kafka-node why; to end the wait: \
                 kafka-node stop --now",
                Span(stop.gate_limit)
            ),
            Notice::GateExpired { .. } => format!("kafka-node: {notice}"),
            _ => return, // no other notice delays a shutdown
        };
        if stop.gate == Gate::Shutdown {
            let journal = self.reporter.journal.clone();
            spawn_blocking(move || {
                // Outside of the unit, the machine's console is not ours.
                if is_for_the_journal() {
                    reboot::to_consoles(&text);
                }
                if let Err(error) = wall(&text) {
                    journal.say(Priority::Debug, format!("cannot write the message to the terminals: {error}"));
                }
            });
        }
    }

    fn view(&self, now: Moment) -> NodeView {
        let mut view = self.supervisor.view(now);
        self.probes.directories.add_to(&mut view);
        self.damaged.add_to(&mut view);
        self.voters.add_to(&mut view);
        view
    }

    fn show(&mut self) {
        let now = self.reporter.clock.now();
        let mut view = self.view(now);
        shortages::add_to_status_line(&self.shortages(), &mut view);
        self.reporter.show(&view);
        if view.partitions.is_some_and(|it| it.replicas > 0) && !std::mem::replace(&mut self.had_replicas, true) {
            self.write(had_replicas::mark);
        }
        // An upgrade creates the class data archives of the next release. Creating those of the current one would block
        // that work and replace its result.
        let soaks = |upgrade: UpgradeSeen| upgrade.task.is_some_and(|task| task.after_seconds > 0);
        self.children.archive(view.healthy_since().filter(|_| self.probes.upgrade().is_none_or(soaks)), now);
    }
}

/// Without those that the configuration no longer has.
fn running_jvms(children: &Children, settings: &FormerSettings) -> Vec<Jvm> {
    let jvm = |role| Some(Jvm { role, pid: children.pid(role)?, plan: settings.plan(role) });
    Role::ALL.into_iter().filter_map(jvm).filter(|jvm| jvm.plan.service(jvm.role).is_some()).collect()
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due.into()).await,
        None => pending().await,
    }
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
