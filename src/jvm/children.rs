//! The JVMs of this node. `runtime::event_loop` uses [`Children`] to start and signal them, to adopt those
//! of an earlier supervisor, and to hand them over at a reload. Each run (one JVM process) has a task of its own
//! (`run_task`). [`find_runs`] checks which recorded runs are still alive. That can block on a process that hangs in
//! the kernel, so it must not run on the loop.
//!
//! Effects: a task per run; reads `/proc`, and syncs ZooKeeper's snapshots.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use crate::logs::audit_records;
use crate::logs::entries::Journal;
use crate::logs::{Losses, ReportedTrouble, Step};
use crate::machine::capped;
use crate::machine::host::uptime;
use crate::machine::proc::ProcessId;
use crate::model::{Automatic, Moment, Priority, Progress, Role, Roles, RunId, SessionId};
use crate::plan::log4j::ACCEPTORS;
use crate::plan::{Plan, ServiceSpec};
use crate::supervisor::{Event, FoundRun, FoundRuns, Liveness, RunFact};

use super::acceptor::AcceptorLog;
use super::archive::Archive;
use super::former::Record;
use super::reader::Watches;
use super::run_file::RunWriter;
use super::run_task::RunTask;
use super::sweep::{SweepResult, SweptRun, end};
use super::{RunOrder, RunRecord, RunStore, find_process, renewal};

/// Delay before a process is checked again if its state could not be determined. Waiting is better than starting a
/// second JVM beside a running one.
const CHECK_AGAIN: Duration = Duration::from_millis(500);
/// Maximum number of checks. After that the run counts as running, and the task that adopts it notices its exit.
const CHECKS: u32 = 20;
/// When a node has been healthy for this long, it creates missing class data archives. Most classes are loaded by then,
/// and the other nodes have finished their start. A broker that is killed earlier has no archive, and needs twice as
/// long to start.
const HEALTHY_FOR: Duration = Duration::from_secs(30);
/// Maximum wait for an entry in the run file when another step depends on it: the disk may hang.
const RECORD_LIMIT: Duration = Duration::from_secs(2);
/// Clock ticks per second of the start times in `/proc/PID/stat`: USER_HZ.
const TICKS: f64 = 100.0;

/// ZooKeeper 3.5.8 does not sync its snapshots. A power cut within the first half minute then leaves an empty file. A
/// server that had received all its data from the leader then starts without that data, or not at all (both seen in the
/// test bed).
fn sync_snapshots(data: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b"snapshot.") {
            File::open(entry.path())?.sync_all()?;
        }
    }
    File::open(data)?.sync_all()
}

/// The processes of the node, at most one per role.
#[derive(Debug)]
pub struct Children {
    plan: Arc<Plan>,
    journal: Journal,
    losses: Losses,
    writer: RunWriter,
    events: mpsc::Sender<Event>,
    runs: BTreeMap<Role, RunHandle>,
    secrets: Arc<[Vec<u8>]>,
    pub acceptor: Arc<AcceptorLog>,
    /// `archived_for` is the value of `healthy_since` when missing class data archives were last checked. `archiving`
    /// is the task that creates them until `unhealthy` is set.
    archived_for: Option<Moment>,
    archiving: Option<JoinHandle<()>>,
    unhealthy: Arc<AtomicBool>,
}

/// Handle that the loop keeps for one run.
#[derive(Debug)]
struct RunHandle {
    run: RunId,
    orders: mpsc::UnboundedSender<RunOrder>,
    watches: Watches,
    /// `Some` while the process is running.
    pid: watch::Receiver<Option<i32>>,
    task: JoinHandle<()>,
}

impl Children {
    /// Contains no processes yet. The events of later ones go to `events`. Requires a tokio runtime.
    pub fn new(
        plan: Arc<Plan>,
        journal: Journal,
        losses: Losses,
        runs: Arc<RunStore>,
        events: mpsc::Sender<Event>,
    ) -> Children {
        let writer = RunWriter::new(runs, journal.clone());
        let secrets = plan.config.secret_values().into_iter().map(String::into_bytes).collect();
        Children {
            acceptor: Arc::new(AcceptorLog::new(plan.config.security.closing_ports.clone())),
            plan,
            journal,
            losses,
            writer,
            events,
            runs: BTreeMap::new(),
            secrets,
            archived_for: None,
            archiving: None,
            unhealthy: Arc::default(),
        }
    }

    /// Starts the process of `run` as `plan` says.
    pub fn spawn(&mut self, plan: Arc<Plan>, role: Role, run: RunId) {
        let Some(spec) = plan.service(role).cloned() else { return };
        self.hide_secrets_of(&plan);
        self.start_task(plan, spec, run, Watches::new(role), |task, orders| tokio::spawn(task.start(orders)));
    }

    /// The same for a broker that runs on after an `OutOfMemoryError`.
    pub fn spawn_surviving(&mut self, plan: Arc<Plan>, run: RunId) {
        let Some(spec) = plan.service(Role::Kafka).cloned() else { return };
        self.hide_secrets_of(&plan);
        self.start_task(plan, spec, run, Watches::new(Role::Kafka), |task, orders| {
            tokio::spawn(RunTask { survives_full_heap: true, ..task }.start(orders))
        });
    }

    /// Starts the combined JVM of `plan` without its broker.
    pub fn spawn_voter(&mut self, plan: Arc<Plan>, run: RunId) {
        let Some(spec) = plan.service(Role::Kafka).cloned() else { return };
        self.hide_secrets_of(&plan);
        self.start_task(plan, spec, run, Watches::new(Role::Kafka), |task, orders| {
            tokio::spawn(RunTask { only_votes: true, ..task }.start(orders))
        });
    }

    /// Adopts the process of `record`, which an earlier supervisor started. `running` is the plan as the JVMs run with
    /// it.
    pub fn adopt(&mut self, record: RunRecord, running: &Plan) {
        let (role, run) = (record.role, record.run);
        // If nothing is known about the JVM, its output must still be read.
        let any = || running.services.first().map(|spec| ServiceSpec { roles: Roles::only(role), ..spec.clone() });
        let Some(spec) = running.service(role).cloned().or_else(any) else { return };
        self.hide_secrets_of(running);
        let plan = Arc::clone(&self.plan);
        // A broker logs its connections until it restarts, even if no port is closing any more.
        let mut rendered =
            spec.files.iter().skip(1).filter_map(|file| capped::read_to_string(&file.path, capped::LONG).ok());
        let acceptor = rendered.any(|text| text.contains(ACCEPTORS[0])).then(|| Arc::clone(&self.acceptor));
        self.start_task(plan, spec, run, Watches::adopted(role), |mut task, orders| {
            task.acceptor = task.acceptor.or(acceptor);
            tokio::spawn(task.adopt(record, orders))
        });
    }

    /// The files may no longer contain the secrets that a JVM with `plan` knows.
    fn hide_secrets_of(&mut self, plan: &Plan) {
        let known = plan.config.secret_values().into_iter().map(String::into_bytes);
        let mut secrets: Vec<Vec<u8>> = known.chain(self.secrets.iter().cloned()).collect();
        secrets.sort_by(|one, other| other.len().cmp(&one.len()).then_with(|| one.cmp(other)));
        secrets.dedup();
        self.secrets = secrets.into();
    }

    /// Stops the process of `record`, because this node does not have its service any more.
    pub fn retire(&self, mut record: RunRecord) {
        let (writer, journal, plan) = (self.writer.clone(), self.journal.clone(), Arc::clone(&self.plan));
        tokio::spawn(async move {
            // Nothing needs the data of a controller whose migration was given up. Without a quorum it would take
            // seconds to exit, and refuse requests.
            let grace = if record.role == Role::Controller { Duration::ZERO } else { plan.config.stop.grace };
            let result = end(&plan.config.paths.state_dir, &mut record, grace).await;
            // After a reload the process is a child of this one, and stays a zombie until it is reaped. For another
            // parent's child this fails at once.
            if let (SweepResult::Terminated(_) | SweepResult::Killed(_), Some(process)) = (&result, record.process) {
                spawn_blocking(move || waitpid(Pid::from_raw(process.pid), None));
            }
            let swept = SweptRun { record, result };
            journal.say(Priority::Info, format!("{swept}; the configuration no longer has this service on this node"));
            if swept.is_stopped() {
                writer.write(move |runs| runs.remove(swept.record.role, swept.record.run));
            }
        });
    }

    fn start_task(
        &mut self,
        plan: Arc<Plan>,
        spec: ServiceSpec,
        run: RunId,
        watches: Watches,
        start: impl FnOnce(RunTask, mpsc::UnboundedReceiver<RunOrder>) -> JoinHandle<()>,
    ) {
        let role = spec.role();
        let (orders, receiver) = mpsc::unbounded_channel();
        let (sender, pid) = watch::channel(None);
        let is_watched = role == Role::Kafka && !plan.config.security.closing_ports.is_empty();
        let task = RunTask {
            role,
            run,
            plan,
            spec,
            only_votes: false,
            survives_full_heap: false,
            pid: sender,
            events: self.events.clone(),
            journal: self.journal.clone(),
            writer: self.writer.clone(),
            watches: watches.clone(),
            losses: self.losses.clone(),
            acceptor: is_watched.then(|| Arc::clone(&self.acceptor)),
            secrets: Arc::clone(&self.secrets),
        };
        let task = start(task, receiver);
        self.runs.insert(role, RunHandle { run, orders, watches, pid, task });
    }

    fn handle(&self, role: Role, run: RunId) -> Option<&RunHandle> {
        self.runs.get(&role).filter(|handle| handle.run == run)
    }

    /// Sends an order to `run`, which executes it as soon as its process exists.
    pub fn order(&self, role: Role, run: RunId, order: RunOrder) {
        self.deferred_order(role, run, order)();
    }

    /// Like [`Children::order`], but returns a function that sends the order later.
    pub fn deferred_order(&self, role: Role, run: RunId, order: RunOrder) -> impl FnOnce() + Send + 'static {
        let orders = self.handle(role, run).map(|handle| handle.orders.clone());
        move || {
            // The task ends only after the process has exited; then there is nothing left to signal.
            let _ = orders.map(|orders| orders.send(order));
        }
    }

    /// The session or broker epoch with which the broker of `run` is registered, as far as it is recorded.
    pub fn session(&self, run: RunId) -> Option<SessionId> {
        self.writer.runs.all().into_iter().find(|record| record.run == run)?.sessions.pop()
    }

    /// Waits until everything reported so far is in the run file on disk. Returns `false` if it cannot be written.
    pub fn recorded(&self) -> impl Future<Output = bool> + Send + use<> {
        let writer = self.writer.clone();
        async move { timeout(RECORD_LIMIT, writer.flush()).await.is_ok() && writer.runs.is_written() }
    }

    /// Records a fact about `run`.
    pub fn record_fact(&self, role: Role, run: RunId, fact: RunFact) {
        self.writer.write(move |runs| runs.add(role, run, fact));
    }

    /// Stores the former settings of `role`, in order with the writes of the run file.
    pub fn record_settings(&self, role: Role, record: Record) {
        let journal = self.journal.clone();
        self.writer.write(move |runs| {
            if Record::read(runs.state_dir(), role).as_ref() != Some(&record)
                && let Err(error) = record.write(runs.state_dir(), role)
            {
                let text =
                    format!("failed to save the settings of {role} in [paths] state_dir: {error}; check that disk");
                journal.say(Priority::Warning, text);
            }
            Ok(())
        });
    }

    /// Creates missing class data archives once the node has been healthy for a while. When the node becomes unhealthy,
    /// an archive in progress is abandoned.
    pub fn archive(&mut self, healthy_since: Option<Moment>, now: Moment) {
        self.unhealthy.store(healthy_since.is_none(), Ordering::Relaxed);
        if healthy_since == self.archived_for || healthy_since.is_none_or(|since| now.since(since) < HEALTHY_FOR) {
            return;
        }
        self.archived_for = healthy_since;
        let (plan, journal, unhealthy) = (Arc::clone(&self.plan), self.journal.clone(), Arc::clone(&self.unhealthy));
        self.archiving = Some(spawn_blocking(move || {
            for role in plan.services.iter().map(ServiceSpec::role) {
                let Ok(plan) = renewal::renewed(&plan, role) else { continue };
                let Some(service) = plan.service(role) else { continue };
                let Some(archive) = Archive::of(&plan, service).filter(Archive::is_due) else { continue };
                match archive.create_and_remove_outdated(service, || unhealthy.load(Ordering::Relaxed)) {
                    Ok(()) => audit_records::acted(
                        Automatic::ArchiveClasses,
                        format!("created a class data archive for {role}; its next start is faster"),
                    ),
                    Err(reason) => journal.say(
                        Priority::Info,
                        format!("could not create a class data archive for {role} (harmless: it only speeds up starts): {reason}"),
                    ),
                }
            }
        }));
    }

    /// Syncs ZooKeeper's snapshots on a separate thread.
    pub fn sync_snapshots(&self) {
        let (data, journal) = (self.plan.config.zookeeper.data_dir.join("version-2"), self.journal.clone());
        spawn_blocking(move || {
            if let Err(error) = sync_snapshots(&data) {
                let text =
                    format!("failed to fsync ZooKeeper's snapshots in {}: {error}; check that disk", data.display());
                journal.say(Priority::Warning, text);
            }
        });
    }

    /// Removes `run` from the run file: nothing is left to clean up for it.
    pub fn forget_run(&self, role: Role, run: RunId) {
        self.writer.write(move |runs| runs.remove(role, run));
    }

    /// The pid of `run`, if its process is running, and the progress that its output reports. The probe adds the
    /// kernel's counters.
    pub fn progress(&self, role: Role, run: RunId) -> (Option<i32>, Progress) {
        self.handle(role, run).map_or_else(Default::default, |handle| (*handle.pid.borrow(), handle.watches.progress()))
    }

    /// The start-up steps that the service has logged since the last call.
    pub fn take_steps(&self, role: Role) -> Vec<(Step, SystemTime)> {
        self.runs.get(&role).map_or_else(Vec::new, |handle| handle.watches.take_steps())
    }

    /// The known problems (`logs/signatures.toml`) that each running JVM has logged.
    pub fn troubles(&self) -> impl Iterator<Item = (Role, RunId, Vec<ReportedTrouble>)> {
        let running = self.runs.iter().filter(|(_, handle)| handle.pid.borrow().is_some());
        running.map(|(role, handle)| (*role, handle.run, handle.watches.troubles()))
    }

    /// The pid of a service, if it is running.
    pub fn pid(&self, role: Role) -> Option<i32> {
        self.runs.get(&role).and_then(|handle| *handle.pid.borrow())
    }

    /// Releases all processes and writes the run file, so that the program version that replaces this one can adopt
    /// them. Reading of their output stops at a byte boundary, so nothing is lost. If a process is being started at
    /// this moment, waits for it.
    pub async fn hand_over(&mut self) {
        self.unhealthy.store(true, Ordering::Relaxed);
        if let Some(archiving) = self.archiving.take() {
            let _ = archiving.await; // returns within a moment
        }
        for (_, handle) in std::mem::take(&mut self.runs) {
            let _ = handle.orders.send(RunOrder::HandOver);
            let _ = handle.task.await;
        }
        self.writer.flush().await;
    }
}

/// Checks the process of every recorded run. Returns all runs for the supervisor, and the records of those that are
/// running, to be adopted.
pub fn find_runs(runs: &RunStore) -> (FoundRuns, Vec<RunRecord>) {
    let (mut found, mut running) = (FoundRuns::default(), Vec::new());
    for record in runs.all() {
        let process = process_of(runs.state_dir(), &record);
        let liveness = process.map_or(Liveness::Dead, |id| Liveness::Alive { pid: id.pid, age: age(id.start_time) });
        if process.is_some() {
            running.push(record.clone());
        }
        let RunRecord { role, run, sessions, served, shutdown_announced, passed_watch, .. } = record;
        found.runs.push(FoundRun { role, run, liveness, sessions, served, shutdown_announced, passed_watch });
    }
    (found, running)
}

fn process_of(state_dir: &Path, record: &RunRecord) -> Option<ProcessId> {
    for _ in 0..CHECKS {
        if let Ok(found) = find_process(state_dir, record) {
            return found;
        }
        sleep(CHECK_AGAIN);
    }
    record.process
}

/// How long ago a process started whose start time is `start_time` ticks after the boot.
pub(super) fn age(start_time: u64) -> Duration {
    let started = Duration::try_from_secs_f64(start_time as f64 / TICKS).unwrap_or_default();
    uptime().and_then(|up| up.checked_sub(started)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::JournalChoice;
    use crate::logs::log;
    use crate::model::{ExitStatus, SpawnFailure};
    use crate::plan::{HostFacts, Java, KafkaInstall, Reasoned};

    /// Children that are shells running `script`, and the receiver of their events.
    fn shells(dir: &std::path::Path, zookeeper: &str, kafka: &str) -> (Children, mpsc::Receiver<Event>) {
        let text = "[[node]]\nname = \"n1\"\naddress = \"127.0.34.1\"\nid = 1\n".to_owned();
        let mut config = crate::config::read(&[("test".to_owned(), text)], Some("n1"), &[]).expect("a configuration");
        config.paths.state_dir = dir.to_owned();
        config.paths.runtime_dir = dir.join("run");
        config.paths.cache_dir = dir.join("cache");
        let java = Java { home: "/".into(), version: "11".into(), major: 11, found: "test".into() };
        let facts = HostFacts {
            memory: 8 << 30,
            cgroup_memory: None,
            cores: 2,
            java,
            kafka: KafkaInstall::default(),
            user: "kafka".into(),
            environment: Vec::new(),
        };
        let mut plan = crate::plan::make(config, facts);
        for service in &mut plan.services {
            let script = if service.role() == Role::Kafka { kafka } else { zookeeper };
            service.program = "/bin/sh".into();
            let arg = |text: &str| Reasoned { text: text.to_owned(), why: String::new() };
            service.args = vec![arg("-c"), arg(script)];
            service.directory = "/".into();
            service.files = Vec::new();
            service.identity.clear();
        }
        let journal = log::start(JournalChoice::Stderr, log::Source { broker: None, fold_after: 2 }, || None);
        let (runs, _) = RunStore::open(dir).expect("a record");
        let (events, receiver) = mpsc::channel(16);
        (
            Children::new(Arc::new(plan), journal.expect("a log thread"), Losses::default(), Arc::new(runs), events),
            receiver,
        )
    }

    fn on_a_loop<T>(test: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(test)
    }

    async fn next(events: &mut mpsc::Receiver<Event>) -> Event {
        timeout(Duration::from_secs(60), events.recv()).await.expect("an event in time").expect("an event")
    }

    /// Returns the event of a run's exit, after checking that `Died` precedes it.
    async fn end(events: &mut mpsc::Receiver<Event>) -> Event {
        let death = next(events).await;
        assert!(matches!(death, Event::Died { .. }), "{death:?}");
        next(events).await
    }

    const RUN: RunId = RunId(7);

    #[test]
    fn an_exit_is_reported_while_another_process_holds_the_pipe() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            // This process leaves the group, so it survives the service. It exits when the file is removed.
            let held = dir.path().join("held");
            std::fs::write(&held, "").expect("a file");
            let script =
                format!("setsid sh -c 'while [ -e {} ]; do sleep 0.02; done' & sleep 0.1; exit 3", held.display());
            let (mut children, mut events) = shells(dir.path(), "exit 0", &script);
            children.spawn(Arc::clone(&children.plan), Role::Kafka, RUN);
            assert!(matches!(next(&mut events).await, Event::Spawned { .. }));
            assert_eq!(next(&mut events).await, Event::Died { role: Role::Kafka, run: RUN });
            assert!(events.try_recv().is_err(), "it still waits for the last lines");
            std::fs::remove_file(&held).expect("removed");
            let end = next(&mut events).await;
            assert!(matches!(end, Event::Exited { run: RUN, status: ExitStatus::Code(3), .. }), "{end:?}");
        });
    }

    #[test]
    fn the_last_lines_of_a_run_are_counted_before_its_exit_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            let line =
                "[2020-08-06 10:11:12,345] INFO [Log partition=t-1, dir=/d] Loading producer state till offset 7";
            // As much as a pipe holds, written at once. The last line has no line feed: the JVM exited while writing
            // it.
            let lines = 60_000 / (line.len() + 1);
            let words = dir.path().join("words");
            std::fs::write(&words, vec![line; lines].join("\n")).expect("written");
            let script = format!("cat {}; exit 3", words.display());
            let (mut children, mut events) = shells(dir.path(), "exit 0", &script);
            // Whether the exit or the end of the output is noticed first is random, so the test runs twenty times.
            for run in (0..20).map(RunId) {
                children.spawn(Arc::clone(&children.plan), Role::Kafka, run);
                assert!(matches!(next(&mut events).await, Event::Spawned { role: Role::Kafka, .. }));
                let end = end(&mut events).await;
                let Event::Exited { run: ended, status, evidence, .. } = &end else { panic!("{end:?}") };
                assert_eq!((*ended, *status), (run, ExitStatus::Code(3)));
                assert_eq!(evidence.last_lines.last().map(String::as_str), Some(line));
                let (pid, progress) = children.progress(Role::Kafka, run);
                assert_eq!((pid, progress.recovery_steps), (None, lines as u64));
                assert_eq!(children.progress(Role::Kafka, RunId(99)), (None, Progress::default()));
            }
        });
    }

    #[test]
    fn a_start_is_recorded_before_the_process_exists() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            let path = dir.path().display();
            let (mut children, mut events) = shells(dir.path(), &format!("cp {path}/runs {path}/seen"), "exit 0");
            children.spawn(Arc::clone(&children.plan), Role::ZooKeeper, RUN);
            assert!(matches!(next(&mut events).await, Event::Spawned { .. }));
            assert!(matches!(end(&mut events).await, Event::Exited { .. }));
            let seen = std::fs::read_to_string(dir.path().join("seen")).expect("what the child saw");
            // Only `RunStore::intend` writes `born=`.
            assert!(seen.contains("run role=zookeeper run=7 ") && seen.contains(" born="), "{seen}");
        });
    }

    #[test]
    fn an_order_that_was_sent_before_the_start_reaches_the_process() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            let (mut children, mut events) = shells(dir.path(), "exec sleep 600", "exit 0");
            children.spawn(Arc::clone(&children.plan), Role::ZooKeeper, RUN);
            children.order(Role::ZooKeeper, RunId(6), RunOrder::Terminate); // an earlier run: the order has no effect
            children.order(Role::ZooKeeper, RUN, RunOrder::Terminate);
            assert!(matches!(next(&mut events).await, Event::Spawned { .. }));
            let end = end(&mut events).await;
            assert!(matches!(end, Event::Exited { run: RUN, status: ExitStatus::Signal(15), .. }), "{end:?}");
        });
    }

    #[test]
    fn a_hand_over_keeps_the_pipes_open() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            let (mut children, mut events) = shells(dir.path(), "exec sleep 600", "exit 0");
            children.spawn(Arc::clone(&children.plan), Role::ZooKeeper, RUN);
            assert!(matches!(next(&mut events).await, Event::Spawned { .. }));
            let record = children.writer.runs.all().pop().expect("a record");
            children.hand_over().await;
            let pipe = record.tag(dir.path()).pipe(crate::jvm::Stream::Out).canonicalize().expect("a pipe");
            let open = || {
                let entries = std::fs::read_dir("/proc/self/fd").expect("descriptors").flatten();
                entries.filter(|entry| std::fs::read_link(entry.path()).is_ok_and(|link| link == pipe)).count()
            };
            let kept = open();
            // The adopting process closes the inherited descriptor.
            let mut running = crate::jvm::adopt(dir.path(), &record).expect("adopted");
            let adopted = open();
            running.kill_group();
            assert_eq!(running.wait().await, ExitStatus::Signal(9));
            assert_eq!((kept, adopted), (1, 1), "reading ends before and after the adoption");
        });
    }

    #[test]
    fn a_missing_program_is_a_failed_start_and_not_an_exit() {
        let dir = tempfile::tempdir().expect("a directory");
        on_a_loop(async {
            let (mut children, mut events) = shells(dir.path(), "exit 0", "exit 0");
            let mut plan = (*children.plan).clone();
            plan.services.iter_mut().for_each(|service| service.program = "/nowhere/bin/java".into());
            children.plan = Arc::new(plan);
            children.spawn(Arc::clone(&children.plan), Role::Kafka, RUN);
            let failure = SpawnFailure::Missing("/nowhere/bin/java".to_owned());
            assert_eq!(next(&mut events).await, Event::SpawnFailed { role: Role::Kafka, run: RUN, failure });
        });
    }
}
