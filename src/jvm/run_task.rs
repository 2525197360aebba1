//! The task of one run (one JVM process). It starts the JVM or adopts it from an earlier supervisor, reads its output,
//! sends signals, and reports its exit to the event loop. `children` creates the task and sends it orders.
//!
//! Effects: a task per run, and threads for work that waits for a disk.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::checks::{spec_for_start, start_facts, tmpdir_option};
use crate::cluster::preconditions::removed_directories;
use crate::logs::entries::Journal;
use crate::logs::{EmptiedWatch, Framer, Losses, TruncationWatch};
use crate::machine::background::{self, spawn_blocking};
use crate::machine::deadline::Deadline;
use crate::machine::host::HostRoot;
use crate::machine::proc::ProcessTag;
use crate::model::{Evidence, ExitStatus, Priority, Role, RunId, SpawnFailure};
use crate::plan::shutdown::{is_left_to_kafka, left_to_kafka};
use crate::plan::{Plan, ServiceSpec, voter_only};
use crate::supervisor::Event;

use super::acceptor::AcceptorLog;
use super::archive::Archive;
use super::children::age;
use super::exit_evidence::Baseline;
use super::inputs::Inputs;
use super::reader::{Reader, Stage, Watches};
use super::run_file::{RunWriter, unwritten};
use super::{
    RunProcess, RunRecord, Stream, adopt, former, heap_dump, inter_broker, renewal, shutdown, shutdown_hook, started,
    stop_markers,
};

/// Maximum delay of the report of an exit, so that the last log lines come first. A pipe stays open longer only if
/// another process that the JVM started still holds it; then it is read for a while longer, but the report does not
/// wait for it.
const LAST_LINES_LIMIT: Duration = Duration::from_secs(1);
/// Maximum delay of the report of an exit while the kernel's evidence is read.
const KERNEL_LIMIT: Duration = Duration::from_millis(200);
/// Maximum delay of the report of an exit while the markers of a clean stop are read: a disk may hang.
const MARKERS_LIMIT: Duration = Duration::from_secs(2);
/// Interval for reading the kernel's kill counters of a running JVM, so that an old kill in its cgroup is not
/// attributed to its own exit.
const BASELINE_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before a failed adoption is retried.
const ADOPT_AGAIN: Duration = Duration::from_secs(1);

/// Orders from the loop to the task of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunOrder {
    Terminate,
    /// Does nothing while `Terminate` is deferred.
    TerminateAgain,
    Kill,
    Dump,
    HandOver,
}

/// The data of the task of one run.
pub struct RunTask {
    pub role: Role,
    pub run: RunId,
    pub plan: Arc<Plan>,
    pub spec: ServiceSpec,
    /// A combined JVM starts without its broker.
    pub only_votes: bool,
    /// The JVM runs on after an `OutOfMemoryError`.
    pub survives_full_heap: bool,
    /// The process id, while the process is running.
    pub pid: watch::Sender<Option<i32>>,
    pub events: mpsc::Sender<Event>,
    pub journal: Journal,
    pub writer: RunWriter,
    pub watches: Watches,
    pub losses: Losses,
    pub acceptor: Option<Arc<AcceptorLog>>,
    /// Secret values of the configuration, to be masked in the JVM's output.
    pub secrets: Arc<[Vec<u8>]>,
}

impl RunTask {
    /// Starts the process, and follows it until it exits.
    pub async fn start(mut self, orders: mpsc::UnboundedReceiver<RunOrder>) {
        let (role, run) = (self.role, self.run);
        self.renew_plan().await;
        match self.spawn().await {
            Ok((process, baseline)) => {
                let pid = process.id.pid;
                let _ = self.pid.send(Some(pid));
                self.report(Event::Spawned { role, run, pid }).await;
                self.follow(process, Some(baseline), orders).await;
            }
            Err(failure) => self.report(Event::SpawnFailed { role, run, failure }).await,
        }
    }

    /// Adopts the process of `record`, and follows it until it exits.
    pub async fn adopt(self, record: RunRecord, orders: mpsc::UnboundedReceiver<RunOrder>) {
        let (role, run) = (self.role, self.run);
        let mut logged = false;
        let process = loop {
            match adopt(self.writer.runs.state_dir(), &record) {
                Ok(process) => break process,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    self.writer.write(move |runs| runs.exited(role, run));
                    let evidence = Evidence::default();
                    return self.report(Event::Exited { role, run, status: ExitStatus::Unseen, evidence }).await;
                }
                Err(error) => {
                    if !std::mem::replace(&mut logged, true) {
                        let text =
                            format!("cannot resume supervising the running {role} (run {run}) yet, retrying: {error}");
                        self.journal.say(Priority::Error, text);
                    }
                    sleep(ADOPT_AGAIN).await;
                }
            }
        };
        let id = process.id;
        if record.process.is_none() {
            self.writer.write(move |runs| runs.started(role, run, id));
        }
        let _ = self.pid.send(Some(id.pid));
        let (spec, plan, journal) = (self.spec.clone(), Arc::clone(&self.plan), self.journal.clone());
        let baseline = spawn_blocking(move || {
            if role == Role::Kafka {
                log_unsaved_protocol(&journal, inter_broker::remember_adopted(&plan, id.pid));
            }
            Baseline::take(&HostRoot::machine(), &spec, id.pid)
        });
        let baseline = baseline.await.ok();
        self.follow(process, baseline, orders).await;
    }

    async fn follow(
        self,
        process: RunProcess,
        mut baseline: Option<Baseline>,
        orders: mpsc::UnboundedReceiver<RunOrder>,
    ) {
        let (role, run) = (self.role, self.run);
        let start_time = process.id.start_time;
        let Some(status) = self.wait_for_exit(process, &mut baseline, orders).await else { return };
        let mut evidence = self.evidence(baseline, status).await;
        evidence.marked_clean = !evidence.said_stopped && self.has_marked_clean_stop(status, start_time).await;
        // SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGSEGV: the JVM itself crashed.
        if matches!(status, ExitStatus::Signal(4 | 6 | 7 | 8 | 11)) {
            self.remove_archive();
        }
        self.report(Event::Exited { role, run, status, evidence }).await;
    }

    /// Takes the Java and the jars that the machine has now. If they have gone since the check that allowed this start,
    /// the planned ones are tried, and the next check names the cause.
    async fn renew_plan(&mut self) {
        let (plan, role) = (Arc::clone(&self.plan), self.role);
        let Ok(Ok(renewed)) = spawn_blocking(move || renewal::renewed(&plan, role)).await else { return };
        if let Some(text) = renewal::describe_change(&self.plan, &renewed, role) {
            self.journal.say(Priority::Info, text);
        }
        if let Some(spec) = renewed.service(role).cloned() {
            (self.plan, self.spec) = (renewed, spec);
        }
    }

    /// Starts the process and records it. Runs on a blocking thread, because both steps wait for disks.
    async fn spawn(&self) -> Result<(RunProcess, Baseline), SpawnFailure> {
        let (role, run, mut spec) = (self.role, self.run, self.spec.clone());
        let (mut plan, runs, journal) = (Arc::clone(&self.plan), Arc::clone(&self.writer.runs), self.journal.clone());
        let (only_votes, survives_full_heap) = (self.only_votes, self.survives_full_heap);
        let mut controllers = Vec::new();
        if role == Role::Kafka {
            controllers = shutdown::ask_controllers(&plan.config).await;
            plan = inter_broker::renewed(plan, &journal).await;
            spec.files = plan.service(role).map_or(spec.files, |broker| broker.files.clone());
        }
        let spawned = spawn_blocking(move || {
            if role == Role::Kafka
                && let Some(kept) = removed_directories::with_kept(&plan, &started::last_log_dirs(&plan.config))
                && let Some(broker) = kept.service(role)
            {
                removed_directories::remarks(&plan, &kept)
                    .into_iter()
                    .for_each(|it| journal.say(Priority::Warning, it));
                (spec.files, spec.identity) = (broker.files.clone(), broker.identity.clone());
                plan = Arc::new(kept);
            }
            // Check the directories again: a disk may have failed since the preflight check that allowed this start.
            spec = spec_for_start(&plan, spec, &start_facts::directories(&plan.config, role, |_| true));
            if role == Role::Kafka {
                log_unsaved_protocol(&journal, inter_broker::remember(&plan, &spec));
            }
            if let (Some(why), Some(file)) = (shutdown::obstacle(&plan, &controllers), spec.files.first_mut()) {
                file.text = left_to_kafka(&file.text);
                if is_left_to_kafka(file.text.as_bytes()) {
                    journal.say(Priority::Info, format!("Kafka's own controlled shutdown stays on: {why}"));
                }
            }
            spec.files.push(Inputs::read(&plan, &spec).record(&plan, role, run));
            // The class list of a JVM without a broker would make a poor archive.
            let archive = Archive::of(&plan, &spec).filter(|archive| !only_votes || archive.file.is_file());
            spec.args.splice(..0, archive.map(|archive| archive.option()));
            if role == Role::Kafka {
                spec.args.splice(..0, tmpdir_option(&plan.config));
            }
            let tag = ProcessTag { state_dir: runs.state_dir().to_owned(), role, run };
            let log_failed_write = |written: io::Result<()>| {
                written.unwrap_or_else(|error| journal.say(Priority::Warning, unwritten(&error)));
            };
            // Record the run before its process exists. If the supervisor died right after the start, the next one
            // would otherwise not search for the process.
            log_failed_write(runs.intend(role, run));
            // A disk that refuses this has refused the run file too, which was logged.
            let _ = started::record(runs.state_dir(), role, run, former::properties(&spec));
            if only_votes {
                voter_only::without_broker(&plan.config, &mut spec);
            }
            if survives_full_heap {
                spec.survive_full_heap();
            }
            if let Some(remark) = heap_dump::fit(&mut spec, &plan.memory) {
                journal.say(Priority::Info, remark);
            }
            let process = super::spawn(&spec, tag)?;
            log_failed_write(runs.started(role, run, process.id));
            let baseline = Baseline::take(&HostRoot::machine(), &spec, process.id.pid);
            Ok((process, baseline))
        });
        spawned.await.unwrap_or_else(|error| Err(SpawnFailure::Other(error.to_string())))
    }

    /// Reads the output of the JVM and sends it signals, until it has exited and its last lines are processed. Returns
    /// `None` if the next program version takes over the JVM before that.
    async fn wait_for_exit(
        &self,
        mut process: RunProcess,
        baseline: &mut Option<Baseline>,
        mut orders: mpsc::UnboundedReceiver<RunOrder>,
    ) -> Option<ExitStatus> {
        let (role, run) = (self.role, self.run);
        let (stage, stages) = watch::channel(Stage::Running);
        let (sender, mut sessions) = mpsc::unbounded_channel();
        let mut readers: Vec<JoinHandle<()>> = Vec::new();
        let pipes = [
            (process.stdout.take(), Stream::Out, Framer::stdout()),
            (process.stderr.take(), Stream::Err, Framer::stderr()),
        ];
        for (pipe, stream, framer) in pipes {
            let Some(pipe) = pipe else { continue };
            let reader = Reader {
                role,
                run,
                tag: process.tag().clone(),
                stream,
                framer: framer.masking(self.secrets.to_vec()),
                journal: self.journal.clone(),
                watches: self.watches.clone(),
                truncations: TruncationWatch::default(),
                emptied: EmptiedWatch::new(self.spec.roles.controller),
                losses: self.losses.clone(),
                acceptor: self.acceptor.clone(),
                sessions: sender.clone(),
                check_now: Arc::clone(&process.check_now),
            };
            readers.push(tokio::spawn(reader.read(pipe, stages.clone())));
        }
        drop(sender);
        let mut refresh = interval(BASELINE_INTERVAL);
        refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_terminated = false;
        let mut shutdown = pin!(shutdown_hook::begins_unannounced(&self.spec, process.id.pid));
        let mut is_watched = role == Role::Kafka;
        let status = loop {
            tokio::select! {
                status = process.wait() => break status,
                Some(order) = orders.recv() => match order {
                    RunOrder::TerminateAgain if !is_terminated => {}
                    RunOrder::Terminate | RunOrder::TerminateAgain => {
                        is_terminated = true;
                        process.terminate();
                    }
                    RunOrder::Kill => process.kill_group(),
                    RunOrder::Dump => process.dump(),
                    RunOrder::HandOver => {
                        let _ = stage.send(Stage::HandedOver);
                        for reader in readers {
                            let _ = reader.await;
                        }
                        return None;
                    }
                },
                Some(session) = sessions.recv() => self.report(Event::Session { run, session }).await,
                () = &mut shutdown, if is_watched && !is_terminated => {
                    is_watched = false;
                    self.report(Event::ShutsDown { run }).await;
                }
                _ = refresh.tick() => baseline.iter_mut().for_each(Baseline::refresh),
            }
        };
        let _ = self.pid.send(None);
        self.writer.write(move |runs| runs.exited(role, run));
        self.report(Event::Died { role, run }).await;
        let _ = stage.send(Stage::Exited);
        let _ = timeout(LAST_LINES_LIMIT, async {
            for reader in readers {
                let _ = reader.await;
            }
        })
        .await;
        while let Ok(session) = sessions.try_recv() {
            self.report(Event::Session { run, session }).await;
        }
        Some(status)
    }

    /// Removes the class data archive after a crash of the JVM, because a damaged archive may have caused it. The next
    /// start runs without an archive, and a new one is created later.
    fn remove_archive(&self) {
        let (plan, spec, journal) = (Arc::clone(&self.plan), self.spec.clone(), self.journal.clone());
        spawn_blocking(move || {
            let file = Archive::of(&plan, &spec).map(|archive| archive.file);
            if file.is_some_and(|file| std::fs::remove_file(file).is_ok()) {
                let text = format!(
                    "the JVM of {} crashed; kafka-node removed its class data archive, which may be damaged, and creates a new one later",
                    spec.role()
                );
                journal.say(Priority::Warning, text);
            }
        });
    }

    /// What is known about the exit besides its status: evidence from the output, and from the kernel if it is
    /// available quickly enough.
    async fn evidence(&self, baseline: Option<Baseline>, status: ExitStatus) -> Evidence {
        let evidence = super::installation::explain(self.watches.evidence(), &self.spec).await;
        let Some(baseline) = baseline else { return evidence };
        let from_kernel = timeout(KERNEL_LIMIT, spawn_blocking(move || baseline.compare(status)));
        let Ok(Ok((oom_killed, report))) = from_kernel.await else { return evidence };
        Evidence { oom_killed, hs_err: report.map(|path| path.display().to_string()), ..evidence }
    }

    /// See [`Evidence::marked_clean`]. The disks are read only if the markers can prove a clean stop: they tell nothing
    /// of a controller that was killed with the broker.
    async fn has_marked_clean_stop(&self, status: ExitStatus, start_time: u64) -> bool {
        let may_be_clean = match status {
            ExitStatus::Code(code) => code == 143,
            ExitStatus::Signal(_) => !self.spec.roles.controller,
            ExitStatus::Unseen => true,
        };
        if self.role != Role::Kafka || !may_be_clean {
            return false;
        }
        let plan = Arc::clone(&self.plan);
        let read = move || stop_markers::all_written(&started::last_log_dirs(&plan.config), age(start_time));
        let (read, deadline) = (background::spawn(read), Deadline::after(MARKERS_LIMIT));
        matches!(spawn_blocking(move || read.wait(deadline)).await, Ok(Some(true)))
    }

    /// Sends an event to the loop. The loop closes this channel only when the supervisor exits.
    async fn report(&self, event: Event) {
        let _ = self.events.send(event).await;
    }
}

/// Logs that the inter-broker protocol of the broker was not saved.
fn log_unsaved_protocol(journal: &Journal, saved: io::Result<()>) {
    if let Err(error) = saved {
        let text = format!(
            "failed to save the broker's inter-broker protocol version in [paths] state_dir: {error}; check that disk"
        );
        journal.say(Priority::Warning, text);
    }
}
