//! The run file lists the runs (JVM processes) of this node. `children` and `run_task` write it. If a supervisor dies,
//! the next one finds its JVMs with this file.
//!
//! It is one small text file in `state_dir`, with one line per run. Every fact is on disk before the action that
//! depends on it: the intended start before the process starts, the exit before the supervisor reacts to it, a session
//! before it is needed. So the file is sufficient after a supervisor crash or power cut at any step.
//!
//! Effects: reads and writes the run file; a task and threads for writes in the background; the wall clock for the time
//! of a start.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

use crate::logs::entries::Journal;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::spawn_blocking;
use crate::machine::capped;
use crate::machine::proc::{ProcessId, ProcessTag, boot_id};
use crate::model::{Priority, Role, RunFact, RunId, SessionId};

use super::files::PLAIN_MODE;
use super::pipes::remove_pipes;
use super::run_process::is_child;

const FILE: &str = "runs";
/// An invalid file is renamed to this when a new one is written.
const SET_ASIDE: &str = "runs.unreadable";
/// First line. The number is the version of the format; an additional field in a line does not change it.
const HEADER: &str = "kafka-node runs 1";
/// Number of exited runs to keep. Of older ones, nothing is left to clean up.
const EXITED_KEPT: usize = 8;

/// One run of a service, from the intention to start it until nothing is left to clean up. Optional fields that the
/// file lacks are `None`, empty or `false` here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunRecord {
    pub role: Role,
    pub run: RunId,
    /// `None`: the start was intended, but the file does not say whether the process was started.
    pub process: Option<ProcessId>,
    /// The boot during which the process runs. Together with `process` it identifies the process permanently.
    pub boot: String,
    /// Its ZooKeeper sessions, at most [`SessionId::KEPT`]. The last one has the broker's registration, as far as is
    /// known.
    pub sessions: Vec<SessionId>,
    pub served: bool,
    /// See [`RunFact::ShutdownAnnounced`].
    pub shutdown_announced: bool,
    /// See [`RunFact::PassedWatch`].
    pub passed_watch: bool,
    /// Wall clock time of the intended start, in milliseconds since 1970. Only for display.
    pub born: Option<u64>,
    /// The process has certainly exited. The run is kept because its registration may still exist in the cluster.
    pub exited: bool,
}

/// The content of the run file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunFile {
    /// The supervisor that wrote the file, and the boot during which it ran.
    pub supervisor: Option<(ProcessId, String)>,
    pub runs: Vec<RunRecord>,
}

#[derive(Debug, Error)]
pub enum RunFileError {
    #[error("read the list of running JVMs {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
    /// Path, line number (from 1) and text of the line.
    #[error("parse the list of running JVMs {path}, line {1}: {2:?} (damaged, or written by another version)", path = .0.display())]
    Invalid(PathBuf, usize, String),
}

/// Finds the process of `record`, a run of the node with this `state_dir`. An exited child of this process that is not
/// reaped yet counts as found, so that its adoption returns the exit status. `None` proves that the process does not
/// exist; an error proves nothing.
///
/// For a record without a process this searches `/proc`, which can block on a process that hangs in the kernel. Do not
/// call it on the loop.
pub fn find_process(state_dir: &Path, record: &RunRecord) -> io::Result<Option<ProcessId>> {
    // In a container, the sandbox of the unit shows the host's boot id, and other processes see the container's.
    let has_tag = || record.process.is_some_and(|it| record.tag(state_dir).is_tag_of(it.pid).unwrap_or(false));
    if record.exited || boot_id()? != record.boot && !has_tag() {
        return Ok(None);
    }
    let found = match record.process {
        Some(process) => Some(process),
        None => record.tag(state_dir).find()?,
    };
    let Some(found) = found else { return Ok(None) };
    let exists = found.stat()?.is_some_and(|stat| stat.lives() || is_child(found.pid));
    Ok(exists.then_some(found))
}

/// The roles of the JVMs that an earlier supervisor has recorded in `state_dir`, and that still run.
pub fn running_roles(state_dir: &Path) -> Vec<Role> {
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    runs.iter().filter(|record| alive(state_dir, record)).map(|record| record.role).collect()
}

/// Whether the process of `record` exists. Also `true` if that is unknown; a caller that needs proof of its exit uses
/// [`find_process`].
pub fn alive(state_dir: &Path, record: &RunRecord) -> bool {
    !matches!(find_process(state_dir, record), Ok(None))
}

impl RunRecord {
    /// A run whose process will be started during `boot`. Nothing else is known about it yet.
    pub fn intended(role: Role, run: RunId, boot: String) -> RunRecord {
        RunRecord {
            role,
            run,
            process: None,
            boot,
            sessions: Vec::new(),
            served: false,
            shutdown_announced: false,
            passed_watch: false,
            born: None,
            exited: false,
        }
    }

    pub fn tag(&self, state_dir: &Path) -> ProcessTag {
        ProcessTag { state_dir: state_dir.to_owned(), role: self.role, run: self.run }
    }

    fn is(&self, role: Role, run: RunId) -> bool {
        (self.role, self.run) == (role, run)
    }

    fn add(&mut self, fact: RunFact) {
        match fact {
            RunFact::Session(session) => session.put_last(&mut self.sessions),
            RunFact::Served => self.served = true,
            RunFact::ShutdownAnnounced => self.shutdown_announced = true,
            RunFact::PassedWatch => self.passed_watch = true,
        }
    }

    fn line(&self) -> String {
        let sessions: Vec<String> = self.sessions.iter().map(SessionId::to_string).collect();
        let set = |flag: bool| flag.then(|| "1".to_owned());
        let fields = [
            ("role", Some(self.role.to_string())),
            ("run", Some(self.run.to_string())),
            ("pid", self.process.map(|process| process.pid.to_string())),
            ("start", self.process.map(|process| process.start_time.to_string())),
            ("boot", Some(self.boot.clone())),
            ("born", self.born.map(|born| born.to_string())),
            ("session", (!sessions.is_empty()).then(|| sessions.join(","))),
            ("served", set(self.served)),
            ("retired", set(self.shutdown_announced)),
            ("watched", set(self.passed_watch)),
            ("ended", set(self.exited)),
        ];
        let fields = fields.into_iter().filter_map(|(name, value)| Some(format!(" {name}={}", value?)));
        format!("run{}\n", fields.collect::<String>())
    }
}

impl RunFile {
    pub fn path(state_dir: &Path) -> PathBuf {
        state_dir.join(FILE)
    }

    /// Reads the file in `state_dir`; a missing file means no runs. Changes nothing on disk.
    pub fn read(state_dir: &Path) -> Result<RunFile, RunFileError> {
        let path = RunFile::path(state_dir);
        let bytes = match capped::read(&path, capped::LONG) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(RunFile::default()),
            Err(error) => return Err(RunFileError::Unreadable(path, error)),
        };
        parse(&String::from_utf8_lossy(&bytes)).map_err(|(line, text)| RunFileError::Invalid(path, line, text))
    }

    /// Pid of the supervisor that wrote the file, if it is still running and is not this process.
    pub fn running_supervisor(&self) -> Option<i32> {
        let (process, boot) = self.supervisor.as_ref()?;
        let is_this_process = u32::try_from(process.pid).is_ok_and(|pid| pid == std::process::id());
        let lives = || boot_id().is_ok_and(|now| now == *boot) && process.lives().unwrap_or(false);
        (!is_this_process && lives()).then_some(process.pid)
    }

    /// Keeps eight exited runs. Runs without a session are dropped first, because they have no registration left to
    /// remove.
    fn forget_oldest(&mut self) {
        while self.runs.iter().filter(|record| record.exited).count() > EXITED_KEPT {
            let without_session = self.runs.iter().position(|record| record.exited && record.sessions.is_empty());
            let Some(index) = without_session.or_else(|| self.runs.iter().position(|record| record.exited)) else {
                break;
            };
            self.runs.remove(index);
        }
    }

    /// Replaces the file in `state_dir`. A file that cannot be parsed is first renamed to the first free of ten names;
    /// if all are taken, the unnumbered one is overwritten.
    fn write(&self, state_dir: &Path) -> io::Result<()> {
        let path = RunFile::path(state_dir);
        if matches!(RunFile::read(state_dir), Err(RunFileError::Invalid(..))) {
            let name = |n: u32| state_dir.join(if n == 0 { SET_ASIDE.to_owned() } else { format!("{SET_ASIDE}.{n}") });
            let free = (0..10).map(name).find(|path| fs::symlink_metadata(path).is_err());
            fs::rename(&path, free.unwrap_or_else(|| name(0)))?;
        }
        write_whole(&path, self.text().as_bytes(), PLAIN_MODE, Durability::PowerCut)
    }

    fn text(&self) -> String {
        let supervisor = self.supervisor.iter().map(|(ProcessId { pid, start_time }, boot)| {
            format!("supervisor pid={pid} start={start_time} boot={boot}\n")
        });
        let lines: String = supervisor.chain(self.runs.iter().map(RunRecord::line)).collect();
        format!("{HEADER}\n{lines}")
    }
}

fn parse(text: &str) -> Result<RunFile, (usize, String)> {
    let mut file = RunFile::default();
    for (index, line) in text.lines().enumerate() {
        let parsed = match line.split_once(' ') {
            _ if index == 0 => (line == HEADER).then_some(()),
            Some(("supervisor", fields)) => supervisor(fields).map(|found| file.supervisor = Some(found)),
            Some(("run", fields)) => run(fields).map(|record| file.runs.push(record)),
            _ => line.is_empty().then_some(()),
        };
        parsed.ok_or_else(|| (index + 1, line.chars().take(200).collect()))?;
    }
    // An empty file does not mean "no runs": the supervisor never writes one, so another program did.
    if text.is_empty() { Err((1, String::new())) } else { Ok(file) }
}

fn supervisor(fields: &str) -> Option<(ProcessId, String)> {
    let fields = parse_fields(fields)?;
    Some((process(&fields)?, (*fields.get("boot")?).to_owned()))
}

fn process(fields: &BTreeMap<&str, &str>) -> Option<ProcessId> {
    Some(ProcessId { pid: fields.get("pid")?.parse().ok()?, start_time: fields.get("start")?.parse().ok()? })
}

/// The fields that identify a process must be valid. Any other invalid field is treated as missing: less is known then,
/// and an action that needs that fact waits.
fn run(fields: &str) -> Option<RunRecord> {
    let fields = parse_fields(fields)?;
    let role = Role::ALL.into_iter().find(|role| fields.get("role") == Some(&role.as_str()))?;
    let run = RunId(u64::from_str_radix(fields.get("run")?, 16).ok()?);
    let mut record = RunRecord::intended(role, run, (*fields.get("boot")?).to_owned());
    if fields.contains_key("pid") || fields.contains_key("start") {
        record.process = Some(process(&fields).filter(|process| process.pid > 1)?);
    }
    for id in fields.get("session").into_iter().flat_map(|list| list.split(',')) {
        let id = id.strip_prefix("0x").and_then(|id| u64::from_str_radix(id, 16).ok());
        id.into_iter().for_each(|id| record.add(RunFact::Session(SessionId(id.cast_signed()))));
    }
    record.served = fields.get("served") == Some(&"1");
    record.shutdown_announced = fields.get("retired") == Some(&"1");
    record.passed_watch = fields.get("watched") == Some(&"1");
    record.born = fields.get("born").and_then(|born| born.parse().ok());
    record.exited = fields.get("ended") == Some(&"1");
    Some(record)
}

fn parse_fields(fields: &str) -> Option<BTreeMap<&str, &str>> {
    fields.split_ascii_whitespace().map(|word| word.split_once('=')).collect()
}

/// The run file of this supervisor. While the supervisor is running, only this type writes the file. The threads that
/// start and stop processes share it. Every call except the plain getters waits for the disk. An error means that the
/// file could not be written; the change is still in memory and is part of every later write.
#[derive(Debug)]
pub struct RunStore {
    state_dir: PathBuf,
    /// Held while the file is written: otherwise an older rename could replace a newer file.
    disk: Mutex<()>,
    /// Never held while the file is written, because the loop reads it, and a disk can hang.
    state: Mutex<StoreState>,
}

#[derive(Debug)]
struct StoreState {
    file: RunFile,
    /// The last write failed. The file on disk is older than `file`, so the next call writes it even without a change.
    unwritten: bool,
}

impl RunStore {
    /// Opens the run file in `state_dir`. Runs of an earlier supervisor stay in it until they are removed. An invalid
    /// file is not an error: the second part of the result reports it, and the first write renames it.
    pub fn open(state_dir: &Path) -> Result<(RunStore, Option<RunFileError>), RunFileError> {
        let (mut file, invalid) = match RunFile::read(state_dir) {
            Ok(file) => (file, None),
            Err(error @ RunFileError::Unreadable(..)) => return Err(error),
            Err(error) => (RunFile::default(), Some(error)),
        };
        let pid = i32::try_from(std::process::id()).unwrap_or_default();
        file.supervisor = ProcessId::of(pid).and_then(|process| Ok((process, boot_id()?))).ok();
        let state = Mutex::new(StoreState { file, unwritten: false });
        Ok((RunStore { state_dir: state_dir.to_owned(), disk: Mutex::default(), state }, invalid))
    }

    pub fn state_dir(&self) -> &Path {
        &self.state_dir
    }

    pub fn all(&self) -> Vec<RunRecord> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).file.runs.clone()
    }

    /// Records that a process will be started for `run`. Must return successfully before the start: if the supervisor
    /// died after starting a process that is not recorded, the next supervisor would not find it.
    pub fn intend(&self, role: Role, run: RunId) -> io::Result<()> {
        let mut record = RunRecord::intended(role, run, boot_id()?);
        let born = SystemTime::now().duration_since(UNIX_EPOCH).ok();
        record.born = born.and_then(|since| u64::try_from(since.as_millis()).ok());
        self.write(|runs| {
            runs.retain(|record| !record.is(role, run));
            runs.push(record);
        })
    }

    /// Records the process of `run`. Called right after its start, or after the adoption of a run without a recorded
    /// process. If its start time is 0 (it could not be read), the run stays "intended": its process tag identifies the
    /// process better than a pid without a start time.
    pub fn started(&self, role: Role, run: RunId, process: ProcessId) -> io::Result<()> {
        let boot = boot_id()?;
        self.write(|runs| {
            if !runs.iter().any(|record| record.is(role, run)) {
                runs.push(RunRecord::intended(role, run, boot));
            }
            if let Some(record) = runs.iter_mut().find(|record| record.is(role, run) && process.start_time != 0) {
                record.process = Some(process);
            }
        })
    }

    /// Records a new fact about `run`. Writes nothing if the fact was known before, or if the run is not in the file.
    pub fn add(&self, role: Role, run: RunId, fact: RunFact) -> io::Result<()> {
        self.write(|runs| runs.iter_mut().filter(|record| record.is(role, run)).for_each(|record| record.add(fact)))
    }

    /// Records that the process of `run` was reaped or no longer exists, which proves its exit. The line and its
    /// sessions stay until [`RunStore::remove`]; at most eight such lines are kept.
    pub fn exited(&self, role: Role, run: RunId) -> io::Result<()> {
        self.write(|runs| runs.iter_mut().filter(|record| record.is(role, run)).for_each(|record| record.exited = true))
    }

    /// Removes the line and the pipes of `run`, because nothing is left to clean up, or its process was never started.
    pub fn remove(&self, role: Role, run: RunId) -> io::Result<()> {
        // A process that is reading the pipes can continue to read. Pipes that cannot be removed now are removed at the
        // next start.
        let _ = remove_pipes(&ProcessTag { state_dir: self.state_dir.clone(), role, run });
        self.write(|runs| runs.retain(|record| !record.is(role, run)))
    }

    /// Whether the file on disk contains everything that is in memory.
    pub fn is_written(&self) -> bool {
        !self.state.lock().unwrap_or_else(PoisonError::into_inner).unwritten
    }

    /// Applies `change`, and writes the file if that changed a record.
    fn write(&self, change: impl FnOnce(&mut Vec<RunRecord>)) -> io::Result<()> {
        let _disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
        let state = || self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let file = {
            let mut state = state();
            let before = state.file.runs.clone();
            change(&mut state.file.runs);
            if state.file.runs == before && !state.unwritten {
                return Ok(());
            }
            state.file.forget_oldest();
            state.file.clone()
        };
        let written = file.write(&self.state_dir);
        state().unwritten = written.is_err();
        written
    }
}

type Write = Box<dyn FnOnce(&RunStore) -> io::Result<()> + Send>;

/// Writes to a [`RunStore`] in the background, in the order of the calls. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RunWriter {
    pub runs: Arc<RunStore>,
    queue: mpsc::UnboundedSender<Write>,
}

impl RunWriter {
    /// Requires a tokio runtime.
    pub fn new(runs: Arc<RunStore>, journal: Journal) -> RunWriter {
        let (queue, mut writes) = mpsc::unbounded_channel::<Write>();
        let store = Arc::clone(&runs);
        tokio::spawn(async move {
            while let Some(write) = writes.recv().await {
                let store = Arc::clone(&store);
                if let Ok(Err(error)) = spawn_blocking(move || write(&store)).await {
                    journal.say(Priority::Warning, unwritten(&error));
                }
            }
        });
        RunWriter { runs, queue }
    }

    /// Queues `write` after all earlier writes. Never blocks.
    pub fn write(&self, write: impl FnOnce(&RunStore) -> io::Result<()> + Send + 'static) {
        // The task ends with the runtime; after that only the next supervisor reads the file.
        let _ = self.queue.send(Box::new(write));
    }

    /// Waits until all queued writes are done.
    pub async fn flush(&self) {
        let (done, written) = oneshot::channel();
        self.write(move |_| {
            let _ = done.send(());
            Ok(())
        });
        let _ = written.await;
    }
}

/// The message about a failed write of the run file.
pub(super) fn unwritten(error: &io::Error) -> String {
    format!(
        "failed to write the list of running JVMs in [paths] state_dir: {error}; check the disk, because kafka-node needs this list to find its \
         JVMs after a crash"
    )
}

/// Records [`RunFact::ShutdownAnnounced`] for a broker, without registering this process as its supervisor.
pub(super) fn record_shutdown(state_dir: &Path, run: RunId) -> io::Result<()> {
    let mut file = RunFile::read(state_dir).map_err(io::Error::other)?;
    let records = file.runs.iter_mut().filter(|record| record.is(Role::Kafka, run));
    records.for_each(|record| record.add(RunFact::ShutdownAnnounced));
    file.write(state_dir)
}

/// Removes stopped runs from the file, without registering this process as the supervisor of the others. A run with a
/// ZooKeeper session stays, marked as exited, so that the next supervisor can remove its registration.
pub(super) fn remove_stopped(state_dir: &Path, stopped: &[(Role, RunId)]) -> io::Result<()> {
    let mut file = RunFile::read(state_dir).map_err(io::Error::other)?;
    let is_stopped = |record: &RunRecord| stopped.contains(&(record.role, record.run));
    file.runs.retain(|record| !is_stopped(record) || !record.sessions.is_empty());
    file.runs.iter_mut().filter(|record| is_stopped(record)).for_each(|record| record.exited = true);
    file.write(state_dir)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOOT: &str = "0e1f6a52-7b0c-4b7c-9d5d-1f2e3d4c5b6a";

    fn records() -> RunFile {
        let plain = |role, run, pid| {
            let record = RunRecord::intended(role, RunId(run), BOOT.to_owned());
            RunRecord { process: Some(ProcessId { pid, start_time: 987 }), ..record }
        };
        let full = RunRecord {
            // The first byte of a session id is the id of its ZooKeeper server; from 128 on the number is negative.
            sessions: vec![SessionId(0x1000_0421_9af0_0000), SessionId(-2)],
            served: true,
            shutdown_announced: true,
            passed_watch: true,
            born: Some(1_795_000_000_123),
            exited: true,
            ..plain(Role::Kafka, 0x1a2c, 78)
        };
        RunFile {
            supervisor: Some((ProcessId { pid: 70, start_time: 7 }, BOOT.to_owned())),
            runs: vec![
                plain(Role::ZooKeeper, 0x1a2b, 77),
                full,
                RunRecord::intended(Role::Kafka, RunId(0x1a2d), BOOT.to_owned()),
            ],
        }
    }

    #[test]
    fn a_written_file_is_read_and_unknown_fields_are_ignored() {
        assert_eq!(parse(&records().text()), Ok(records()));
        let later = records().text().replace("run role", "run fds=3,4 role");
        assert_eq!(parse(&later), Ok(records()));
        let line = "run role=kafka run=1a2c pid=78 start=987 boot=0e1f6a52-7b0c-4b7c-9d5d-1f2e3d4c5b6a born=1795000000123 \
                    session=0x100004219af00000,0xfffffffffffffffe served=1 retired=1 watched=1 ended=1";
        assert_eq!(records().text().lines().nth(3), Some(line));
    }

    #[test]
    fn a_file_of_an_earlier_release_is_read() {
        let text = format!(
            "{HEADER}\nsupervisor pid=70 start=7 boot={BOOT}\nrun role=kafka run=1a2c pid=78 start=988 boot={BOOT}\n"
        );
        let records = parse(&text).expect("records");
        let expected = RunRecord::intended(Role::Kafka, RunId(0x1a2c), BOOT.to_owned());
        assert_eq!(records.runs, [RunRecord { process: Some(ProcessId { pid: 78, start_time: 988 }), ..expected }]);
    }

    #[test]
    fn invalid_optional_fields_are_ignored_and_the_last_four_sessions_are_kept() {
        let line = |words: &str| run(&format!("role=kafka run=1 pid=7 start=8 boot=b {words}"));
        let bare = line("").expect("a record");
        assert_eq!(line("session=0x,zz born=soon served=yes ended=2"), Some(bare.clone()));
        let newest = RunRecord { sessions: [2, 3, 4, 5].map(SessionId).to_vec(), ..bare };
        assert_eq!(line("session=0x1,0x2,0x3,0x4,0x5"), Some(newest));
    }

    #[test]
    fn a_pid_that_means_several_processes_and_an_incomplete_process_are_invalid() {
        for pid in ["pid=0", "pid=-1", "pid=1", "pid=4294967297", "pid=", "pid=78 start=x", "start=987"] {
            let text = records().text().replace("pid=77 start=987", pid);
            assert_eq!(parse(&text).map_err(|(line, _)| line), Err(3), "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "(kafka-node runs 1\n)?(run |supervisor |role=kafka |pid=[0-9]{0,12} |start=1 |boot=x|session=[0-9a-fx,]{0,20} |short=[0-9]{0,12} |run=[0-9a-g]{0,20} |=|\n|.){0,12}") {
            let _ = parse(&text);
        }
    }

    const KAFKA: Role = Role::Kafka;
    const PROCESS: ProcessId = ProcessId { pid: 77, start_time: 987 };

    fn read(dir: &Path) -> Vec<RunRecord> {
        RunFile::read(dir).expect("records").runs
    }

    #[test]
    fn each_step_of_a_run_is_on_disk_when_the_call_returns() {
        let dir = tempfile::tempdir().expect("a directory");
        let runs = RunStore::open(dir.path()).expect("a record").0;
        let run = RunId(5);
        runs.intend(KAFKA, run).expect("written");
        let intended = read(dir.path()).remove(0);
        assert_eq!((intended.process, intended.exited), (None, false));
        assert!(intended.born.is_some());
        runs.started(KAFKA, run, PROCESS).expect("written");
        assert_eq!(read(dir.path()), [RunRecord { process: Some(PROCESS), ..intended.clone() }]);
        for session in [1, 2, 2, 1, 3] {
            runs.add(KAFKA, run, RunFact::Session(SessionId(session))).expect("written");
        }
        runs.add(KAFKA, run, RunFact::Served).expect("written");
        runs.exited(KAFKA, run).expect("written");
        let sessions = [2, 1, 3].map(SessionId).to_vec();
        let exited = RunRecord { sessions, served: true, exited: true, process: Some(PROCESS), ..intended };
        assert_eq!(read(dir.path()), [exited]);
        assert_eq!(runs.all(), read(dir.path()));
        runs.remove(KAFKA, run).expect("written");
        assert_eq!(read(dir.path()), []);
    }

    #[test]
    fn known_facts_and_unknown_runs_are_not_written() {
        let dir = tempfile::tempdir().expect("a directory");
        let runs = RunStore::open(dir.path()).expect("a record").0;
        runs.add(KAFKA, RunId(1), RunFact::Served).expect("nothing");
        runs.exited(KAFKA, RunId(1)).expect("nothing");
        runs.remove(KAFKA, RunId(1)).expect("nothing");
        assert_eq!(fs::read_dir(dir.path()).expect("entries").count(), 0);
        runs.started(KAFKA, RunId(1), ProcessId { start_time: 0, ..PROCESS }).expect("written");
        assert_eq!(read(dir.path())[0].process, None, "a pid without its start time proves nothing");
    }

    #[test]
    fn the_next_call_repeats_a_failed_write_even_without_a_change() {
        let dir = tempfile::tempdir().expect("a directory");
        let runs = RunStore::open(dir.path()).expect("a record").0;
        runs.intend(KAFKA, RunId(1)).expect("written");
        // A directory in place of the temporary file: no user, not even root, can remove it with unlink or overwrite
        // it.
        let blocker = dir.path().join(".runs.new");
        fs::create_dir(&blocker).expect("a directory");
        runs.add(KAFKA, RunId(1), RunFact::Served).expect_err("it cannot be written");
        assert!(!read(dir.path())[0].served && !runs.is_written());
        fs::remove_dir(&blocker).expect("removed");
        runs.add(KAFKA, RunId(1), RunFact::Served).expect("written");
        assert!(read(dir.path())[0].served && runs.is_written());
    }

    #[test]
    fn eight_exited_runs_are_kept_and_those_with_a_session_longest() {
        let dir = tempfile::tempdir().expect("a directory");
        let runs = RunStore::open(dir.path()).expect("a record").0;
        runs.started(KAFKA, RunId(100), PROCESS).expect("written");
        for run in (0..10).map(RunId) {
            runs.intend(KAFKA, run).expect("written");
            if run.0 == 1 {
                runs.add(KAFKA, run, RunFact::Session(SessionId(7))).expect("written");
            }
            runs.exited(KAFKA, run).expect("written");
        }
        let kept: Vec<u64> = read(dir.path()).iter().map(|record| record.run.0).collect();
        assert_eq!(kept, [100, 1, 3, 4, 5, 6, 7, 8, 9]);
        remove_stopped(dir.path(), &[(KAFKA, RunId(100)), (KAFKA, RunId(3)), (KAFKA, RunId(1))]).expect("written");
        let kept: Vec<u64> = read(dir.path()).iter().map(|record| record.run.0).collect();
        assert_eq!(kept, [1, 4, 5, 6, 7, 8, 9], "a stopped run that may still be registered stays");
    }
}
