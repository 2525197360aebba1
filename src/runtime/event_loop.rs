//! The loop: it waits for what happens, passes that to the pure `Node`, and executes the outputs of the node.
//!
//! `begin` creates and runs it. It makes no decisions. A panic in the loop leaves both JVMs running (`begin`). A panic
//! in a probe, in a job or in the parser of a log line is logged, and loses only that answer or line.
//!
//! Effects: everything that the loop does.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod actions;
mod control;
mod outputs;
mod status;

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kafka_node_core::node::{Input, JobKind, Node, Now, Output, Past, Reading};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep_until, timeout};

use crate::jvm::children::{Children, find_runs};
use crate::jvm::{deleting_edit, remove_stale_pipes, started};
use crate::machine::background::{Blocking, spawn_blocking};
use crate::machine::clock::Clock;
use crate::machine::node_lock::{StartError, unmark_stop};
use crate::model::{Priority, Rng, RollVerb, RunId, SafetyOutcome, SharedOutcome, Shortage, StopCause};
use crate::plan::Plan;
use crate::report::ask::ControlRequest;
use crate::report::figures::Measure;
use crate::supervisor::{Action, Event, Policy};
use crate::write_back::standing;

use super::adoption::{adopt, controller_is_of_earlier_phase};
use super::applied::AppliedFile;
use super::facts::Facts;
use super::former::FormerSettings;
use super::jobs::{JobResult, Jobs, Kind};
use super::old_port::OldPortWatch;
use super::probes::Probes;
use super::reporter::Reporter;
use super::safety_metric::SafetyMetric;
use super::signal::SignalRequest;
use super::systemd;
use super::voters::VoterFaults;
use super::watchdog::WatchdogFiles;
use super::write_back::WriterChild;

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

/// The node, and everything that has effects for it.
pub(super) struct EventLoop {
    plan: Arc<Plan>,
    node: Node,
    reporter: Reporter,
    children: Children,
    settings: FormerSettings,
    probes: Probes,
    jobs: Jobs,
    /// The last writer, also after its order has ended: the exit waits for its last syncs.
    writer: Option<WriterChild>,
    applied: AppliedFile,
    watchdog: WatchdogFiles,
    events: mpsc::Receiver<Event>,
    check: SuccessorCheck,
    /// The check of a requested reload. Java takes seconds for it, and a crashed JVM must not wait that long.
    reload: Option<Blocking<Result<(), String>>>,
    /// The client that requested a reboot of the machine and is waiting for the answer.
    reboot: Option<oneshot::Sender<SafetyOutcome>>,
    /// The node has requested a new status line. It is made once, after all other outputs.
    is_status_outdated: bool,
    measure: Measure,
    facts: Facts,
    /// The request for the status that waits for a look at the files of the JVMs.
    awaits_look: Option<oneshot::Sender<Vec<Shortage>>>,
    voters: VoterFaults,
    old_port: Option<OldPortWatch>,
    safety: SafetyMetric,
    /// This supervisor has seen a replica on its broker.
    had_replicas: bool,
}

/// What woke the loop.
#[expect(clippy::large_enum_variant, reason = "few exist at a time, and none is stored")]
enum Wakeup {
    Event(Event),
    Signal(SignalRequest),
    ReloadChecked(Result<(), String>),
    Request(ControlRequest),
    /// Long work has changed the shared documents.
    Advanced,
    Jobs(Vec<JobResult>),
    /// A timeout that the node requested.
    Time,
    /// The regular heartbeat, on which systemd's watchdog depends.
    Tick,
}

impl EventLoop {
    /// Adopts the JVMs of an earlier supervisor, then creates the loop.
    pub(super) async fn begin(
        plan: Arc<Plan>,
        mut reporter: Reporter,
        check: SuccessorCheck,
    ) -> Result<EventLoop, StartError> {
        let state_dir = plan.config.paths.state_dir.clone();
        unmark_stop(&state_dir).map_err(|error| StartError::System {
            what: "delete the file stop-intended in [paths] state_dir".into(),
            error,
        })?;
        let runs = Arc::new(reporter.open_record(&state_dir)?);
        let ((found, running), started, settings, withheld, runs_only_voter, renews_for) = {
            let (runs, plan) = (Arc::clone(&runs), Arc::clone(&plan));
            let found = spawn_blocking(move || {
                let started = started::running(&plan.config);
                let runs_only_voter = started::runs_only_voter(&plan.config);
                let (found, running) = find_runs(&runs);
                // A supervisor that adopts a JVM must not wait for a disk, and has not seen a power cut.
                let has_only_dead_runs = running.is_empty() && !found.runs.is_empty();
                let renews_for = if has_only_dead_runs { standing::renews_for(&plan.config) } else { None };
                let (starting, withheld) = deleting_edit::begin(plan, !running.is_empty());
                ((found, running), started, FormerSettings::load(starting), withheld, runs_only_voter, renews_for)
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
        let (watchdog, switches) = WatchdogFiles::load(&state_dir, &mut reporter).await;
        let applied = AppliedFile::load(&state_dir, reporter.journal.clone()).await;
        let kept = Vec::from_iter(withheld.into_iter().chain(plan.config.open_controller()));
        for Shortage { code, text, remedy } in &kept {
            reporter.log(Priority::Warning, None, format!("{code}: {text}; help: {remedy}"));
        }
        let past = Past {
            kept,
            runs: found,
            removed: adopted.removed.clone(),
            is_applied: applied.is_applied,
            switches,
            events: [watchdog.recall()].into_iter().chain(settings.events()).collect(),
            runs_only_voter,
            has_outdated_controller: controller_is_of_earlier_phase(&plan),
            lacks_secret: plan.config.require_secrets().is_err(),
        };
        let policy = Policy { renews_for, ..adopted.policy(first_run) };
        let node = Node::new(&adopted.plan.config, policy, past, now(reporter.clock), rng);
        let mut probes = Probes::new(
            Arc::clone(&plan),
            reporter.child.clone(),
            Arc::clone(&check),
            reporter.journal.clone(),
            first_run.to_string(),
        );
        probes.follow(adopted.plan);
        Ok(EventLoop {
            old_port: OldPortWatch::new(&plan.config, Arc::clone(&children.acceptor), reporter.journal.clone()),
            plan,
            node,
            reporter,
            children,
            settings,
            probes,
            jobs: Jobs::new(),
            writer: None,
            applied,
            watchdog,
            events,
            check,
            reload: None,
            reboot: None,
            is_status_outdated: false,
            measure: Measure::default(),
            facts: Facts::default(),
            awaits_look: None,
            voters: VoterFaults::default(),
            safety: SafetyMetric::default(),
            had_replicas: false,
        })
    }

    /// Runs the loop until every service has stopped, or until another program version replaces this one.
    pub(super) async fn run(&mut self) -> NodeEnd {
        loop {
            self.reporter.beat();
            while let Some(output) = self.node.poll_output() {
                if let Output::Action(action) = &output
                    && let Some(end) = self.end_by(action).await
                {
                    return end;
                }
                self.execute(output);
            }
            if std::mem::take(&mut self.is_status_outdated) {
                self.show();
            }
            let wakeup = self.next().await;
            self.pass_what_probes_know();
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
                Wakeup::Advanced => self.pass(Input::DocumentsChanged),
                Wakeup::Jobs(results) => results.into_iter().for_each(|result| self.handle_result(result)),
                Wakeup::Time => self.pass(Input::Timeout),
                Wakeup::Tick => self.tick(),
            }
        }
    }

    /// Reports the last losses, and closes the ZooKeeper session.
    pub(super) async fn close(mut self) {
        self.reporter.announce_pending();
        if let Some(writer) = self.writer {
            writer.close();
        }
        let old_port = async {
            if let Some(watch) = self.old_port {
                watch.close().await;
            }
        };
        tokio::join!(self.watchdog.close(), self.probes.close(), old_port);
    }

    async fn next(&mut self) -> Wakeup {
        let due = self.node.poll_timeout().map(|moment| self.reporter.clock.instant(moment));
        let advanced = self.probes.advanced();
        tokio::select! {
            () = advanced => Wakeup::Advanced,
            results = self.jobs.next() => Wakeup::Jobs(results),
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

    fn pass(&mut self, input: Input) {
        self.node.handle(now(self.reporter.clock), input);
    }

    /// The tasks of the probes change these values without waking the loop, so the node gets them after each wake-up.
    /// With any input it also notices an expired switch, which a request for the status must not show.
    fn pass_what_probes_know(&mut self) {
        self.pass(Input::Reading(Reading::Offline(self.probes.directories.offline())));
        self.pass(Input::Reading(Reading::LeadsPresences(self.probes.leads_presences())));
    }

    fn handle_event(&mut self, event: Event) {
        if let Event::SharedState { outcome: SharedOutcome::Seen(shared), .. } = &event {
            self.probes.watch_questions();
            if self.applied.is_applied != shared.is_applied {
                self.facts.expire();
            }
            self.applied.follow(shared.is_applied);
        }
        let is_slow_probe = matches!(event, Event::Disks { .. })
            && self.probes.disks.timings().iter().any(|it| it.probes.are_suspect());
        self.pass(Input::Event(event));
        if is_slow_probe {
            self.pass(Input::Reading(Reading::SlowProbe));
        }
    }

    fn handle_result(&mut self, result: JobResult) {
        match result {
            JobResult::Node(reading) => self.pass(Input::Reading(reading)),
            JobResult::Facts(measured) => self.facts.note(measured),
            JobResult::Voters(look) => self.voters.note(look),
            JobResult::SafetyMetric(figures) => self.safety.note(figures),
            JobResult::OldPort(look) => {
                if let Some(watch) = &mut self.old_port {
                    watch.note(look);
                }
            }
            JobResult::Ended(Kind::Node(kind)) => {
                self.pass(Input::Ended(kind));
                if let Some(request) = self.awaits_look.take_if(|_| kind == JobKind::StartFiles) {
                    let _ = request.send(self.node.shortages(self.reporter.clock.now()));
                }
            }
            JobResult::Ended(_) => {} // the other watches ask `Jobs::is_running`
        }
    }

    fn tick(&mut self) {
        self.refresh_facts();
        self.refresh_voters();
        self.add_to_last_hour();
        self.pass(Input::Tick);
        self.reporter.announce_pending();
        self.reporter.update_troubles(self.children.troubles());
    }

    /// A start that has failed has tried to create the directory, which is in memory.
    fn needs_new_start_of_unit(&self) -> bool {
        systemd::runs_this_process()
            && !self.node.supervisor().is_stopping()
            && !self.plan.config.paths.runtime_dir.exists()
    }

    /// Releases the JVMs if `action` ends the loop, and returns how the node ended.
    async fn end_by(&mut self, action: &Action) -> Option<NodeEnd> {
        match action {
            Action::Finish { .. } | Action::RestartInPlace if self.node.supervisor().has_stopped() => {
                self.show();
                // An abandoned run may be stuck in its start, and `state_dir` may be on the disk that hangs.
                match action {
                    Action::Finish { .. } => drop(timeout(WRITES_LIMIT, self.children.hand_over()).await),
                    _ => self.children.hand_over().await,
                }
                Some(self.end(action))
            }
            Action::RestartInPlace if self.may_hand_over(Ok(())).await => {
                self.children.hand_over().await;
                Some(NodeEnd::HandedOver)
            }
            _ => None, // `perform` has every other action
        }
    }

    /// How the node ended, after all its services have stopped.
    fn end(&self, last: &Action) -> NodeEnd {
        match (last, self.node.supervisor().stop_cause()) {
            (Action::RestartInPlace, _) => NodeEnd::HandedOver,
            (_, Some(StopCause::Command { .. } | StopCause::ClusterStop)) => NodeEnd::StayDown,
            (Action::Finish { clean: true }, _) => NodeEnd::Clean,
            _ => NodeEnd::Unclean,
        }
    }

    /// Checks whether the next program version can run with the present configuration.
    async fn may_hand_over(&mut self, settings: Result<(), String>) -> bool {
        if self.node.supervisor().is_stopping() {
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
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due.into()).await,
        None => pending().await,
    }
}

fn now(clock: Clock) -> Now {
    Now { moment: clock.now(), since_1970: since_epoch() }
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
