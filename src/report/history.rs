//! The history of starts, exits, kills and similar events. It is stored in `state_dir`, so that it remains available
//! after the supervisor has exited. `runtime` adds the entries; `kafka-node history`, `timeline` and the web page read
//! them.
//!
//! The history has two files, `history` and the older `history.1`: a header line, then one line of JSON per entry,
//! oldest first; at most 512 KiB in total. `kafka-node history --json` and the field `history` of
//! `kafka-node status --json` have the same fields and values. Fields are added, never renamed. A separate thread
//! writes each entry in one append and syncs it, so that entries survive a power failure. If the power fails during a
//! write, only that line is lost. Entries that cannot be written wait; the problem is reported once and blocks nothing.
//! Any process may read the files at any time.
//!
//! Effects: writes the history, on a thread of its own.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::logs::log::cut;
use crate::logs::{LONG, lock, wait};
use crate::machine::owner;
use crate::machine::proc::boot_id;
use crate::model::{ActionMode, DownKind, Notice, Priority, Role};

use super::actions::LastAuditRecords;

const CURRENT: &str = "history";
const OLDER: &str = "history.1";
/// Largest size of one file, in bytes: about 1,000 entries.
pub const ROTATE_AT: u64 = 256 * 1024;
/// kafka-node never writes a larger file. If a file is larger, only this many bytes of it are read.
const READ_LIMIT: u64 = 4 * ROTATE_AT;
/// First line of each file, followed by the format's version. A field added to an entry does not change the version.
const HEAD: &str = "kafka-node history ";
const VERSION: u32 = 1;
/// The group may read the files, because they contain no secrets.
const MODE: u32 = 0o640;
/// Most entries that may wait for the disk. An entry has about 250 bytes, and a node writes a handful per hour.
const MAX_QUEUED: usize = 256;
/// Entries kept in memory for `status`.
const RECENT: usize = 10;
/// Delay before a failed write is retried.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Characters of the kernel's boot ID that an entry contains: enough to distinguish one boot from the next.
const BOOT_CHARS: usize = 8;

/// Longest text of an entry, in bytes. A notice may list any number of brokers or quote a path.
const TEXT_CAP: usize = 2048;
pub(super) const LOSS: &str = "loss";
pub(crate) const ORDER: &str = "order";
const STOP: &str = "stop";
const STEP: &str = "step";
const SUPERVISOR_START: &str = "supervisor-start";
const SUPERVISOR_END: &str = "supervisor-end";

/// Accepts entries from any thread; cheap to clone.
#[derive(Clone, Debug)]
pub struct History {
    shared: Arc<HistoryQueue>,
}

#[derive(Debug)]
struct HistoryQueue {
    state: Mutex<HistoryState>,
    changed: Condvar,
    boot: Option<String>,
    /// The last entry about an earlier supervisor.
    before: Option<Entry>,
    /// The node has stopped since that entry.
    has_stopped: bool,
}

#[derive(Debug, Default)]
struct HistoryState {
    /// Entries that are not on disk yet, oldest first.
    lines: VecDeque<String>,
    /// The latest entries, written or not, oldest first.
    recent: VecDeque<Entry>,
    /// The losses that earlier supervisors have recorded, until they are taken.
    losses: Vec<Entry>,
    last_audit_records: LastAuditRecords,
    /// Entries that were dropped because too many waited, since this number was last reported.
    lost: u64,
    /// `finish` was called: no more entries are accepted.
    closed: bool,
    /// The writing thread has made its last attempt.
    finished: bool,
}

impl History {
    /// Reads the history in `state_dir` and starts the thread that appends to it. No other supervisor may run, so
    /// that only one process writes. `log_problem` receives problems with the files, now and later; it must not
    /// block. The node also runs without a history.
    pub fn open(state_dir: &Path, log_problem: impl Fn(Priority, &str) + Send + 'static) -> io::Result<History> {
        let mut stored = read(state_dir).unwrap_or_else(|error| {
            log_problem(Priority::Warning, &format!("failed to {error}; earlier entries of the history are not shown"));
            StoredHistory::default()
        });
        if let Some(problems) = stored.problems() {
            log_problem(Priority::Info, &format!("the history in {}: {problems}", state_dir.display()));
        }
        let before = stored.entries.iter().rfind(|entry| entry.is_of_supervisor()).cloned();
        let mut since = stored.entries.iter().rev().take_while(|entry| !entry.is_of_supervisor());
        let has_stopped = since.any(Entry::is_end_of_stop);
        stored.entries.retain(|entry| !entry.is_step());
        let losses = stored.entries.iter().filter(|entry| entry.kind == LOSS).cloned().collect();
        let skipped = stored.entries.len().saturating_sub(RECENT);
        let state = HistoryState {
            last_audit_records: LastAuditRecords::of(&stored.entries),
            recent: stored.entries.into_iter().skip(skipped).collect(),
            losses,
            ..HistoryState::default()
        };
        let boot = boot_id().ok().map(|id| id.chars().take(BOOT_CHARS).collect());
        let shared =
            Arc::new(HistoryQueue { state: Mutex::new(state), changed: Condvar::new(), boot, before, has_stopped });
        let (writer, state_dir) = (Arc::clone(&shared), state_dir.to_owned());
        std::thread::Builder::new().name("history".to_owned()).spawn(move || writer.write(&state_dir, log_problem))?;
        Ok(History { shared })
    }

    /// Adds an entry. Never blocks: if too many entries wait for the disk, this one is dropped and counted.
    pub fn note(&self, mut entry: Entry) {
        entry.boot = entry.boot.or_else(|| self.shared.boot.clone());
        let line = entry.line();
        let mut state = lock(&self.shared.state);
        state.last_audit_records.add(&entry);
        if !entry.is_step() {
            if state.recent.len() == RECENT {
                state.recent.pop_front();
            }
            state.recent.push_back(entry);
        }
        if state.closed || state.lines.len() >= MAX_QUEUED {
            state.lost += 1;
        } else {
            state.lines.push_back(line);
            self.shared.changed.notify_all();
        }
    }

    /// Records that this supervisor starts, and what is known about the exit of the previous supervisor.
    pub fn supervisor_starts(&self, at: &str) {
        let HistoryQueue { boot, before, has_stopped, .. } = &*self.shared;
        let mut before = before.clone();
        // That supervisor was gone before its machine went down, so a new boot says nothing about its exit.
        if *has_stopped && let Some(before) = &mut before {
            before.boot = None;
        }
        self.note(Entry::supervisor_start(at, own_pid(), boot.as_deref(), before.as_ref()));
    }

    /// Whether a supervisor has started in this boot, and neither its exit nor a stop is recorded.
    pub(crate) fn has_start_without_stop(&self) -> bool {
        let HistoryQueue { boot, before, has_stopped, .. } = &*self.shared;
        !has_stopped && before.as_ref().is_some_and(|it| it.kind == SUPERVISOR_START && it.boot == *boot)
    }

    /// Records that this supervisor exits: see [`Entry::supervisor_end`].
    pub fn supervisor_ends(&self, at: &str, cause: &str, text: &str) {
        self.note(Entry::supervisor_end(at, own_pid(), cause, text));
    }

    /// The entries about lost records that were stored when the history was opened, oldest first.
    pub(crate) fn take_losses(&self) -> Vec<Entry> {
        std::mem::take(&mut lock(&self.shared.state).losses)
    }

    pub(crate) fn last_audit_records(&self) -> LastAuditRecords {
        lock(&self.shared.state).last_audit_records.clone()
    }

    pub fn recent(&self) -> Vec<Entry> {
        lock(&self.shared.state).recent.iter().cloned().collect()
    }

    /// Accepts no more entries and waits until all are on disk, but at most for `limit`. Returns how many are not on
    /// disk.
    pub fn finish(&self, limit: Duration) -> usize {
        let begun = Instant::now();
        let mut state = lock(&self.shared.state);
        state.closed = true;
        self.shared.changed.notify_all();
        while !state.finished && begun.elapsed() < limit {
            state = wait(&self.shared.changed, state, limit.saturating_sub(begun.elapsed()));
        }
        state.lines.len()
    }
}

impl HistoryQueue {
    /// Runs on the history's own thread.
    fn write(&self, state_dir: &Path, log_problem: impl Fn(Priority, &str)) {
        let mut failed_at: Option<Instant> = None;
        let mut state = lock(&self.state);
        while !state.finished {
            let delay = failed_at.map_or(Duration::ZERO, |at| RETRY_AFTER.saturating_sub(at.elapsed()));
            if !state.closed && (state.lines.is_empty() || !delay.is_zero()) {
                state = wait(&self.changed, state, if delay.is_zero() { LONG } else { delay });
                continue;
            }
            // Entries stay in the queue until they are written. If the disk refuses them during the shutdown, they are
            // lost.
            let (lines, closed) = (state.lines.clone(), state.closed);
            drop(state);
            let (count, result) = append(state_dir, &lines);
            state = lock(&self.state);
            state.lines.drain(..count);
            let lost = if count == 0 { 0 } else { std::mem::take(&mut state.lost) };
            let missing = if lost == 0 { String::new() } else { format!("; {lost} entries are missing") };
            match result {
                Ok(()) if failed_at.take().is_some() => {
                    log_problem(Priority::Info, &format!("the history can be written again{missing}"));
                }
                Ok(()) if lost > 0 => {
                    log_problem(
                        Priority::Warning,
                        &format!("the disk was too slow for the history of events (kafka-node history){missing}"),
                    );
                }
                Ok(()) => {}
                Err(error) => {
                    if failed_at.replace(Instant::now()).is_none() {
                        let path = state_dir.join(CURRENT);
                        let text =
                            format!("the history {} cannot be written: {error}; Kafka is not affected", path.display());
                        log_problem(Priority::Warning, &text);
                    }
                }
            }
            state.finished = closed;
        }
        self.changed.notify_all();
    }
}

fn own_pid() -> i32 {
    i32::try_from(std::process::id()).unwrap_or_default()
}

/// Appends lines and syncs them. Returns how many are in the file, even if the system refused the next one.
fn append(state_dir: &Path, lines: &VecDeque<String>) -> (usize, io::Result<()>) {
    let mut count = 0;
    if lines.is_empty() {
        return (0, Ok(()));
    }
    let mut add = || {
        // Open the file each time: it may have been removed, or another disk may have been mounted.
        let mut file = open_to_write(state_dir)?;
        for line in lines {
            if file.metadata()?.len() + line.len() as u64 + 1 > ROTATE_AT {
                file.sync_data()?;
                fs::rename(state_dir.join(CURRENT), state_dir.join(OLDER))?;
                file = open_to_write(state_dir)?;
            }
            // The kernel writes a single write completely unless the disk is full, so no reader sees half a line.
            file.write_all(format!("{line}\n").as_bytes())?;
            count += 1;
        }
        file.sync_data()
    };
    let result = add();
    (count, result)
}

/// Opens the current file for appending. Adds the header to a new file, and ends a line that a power failure or a full
/// disk left incomplete.
fn open_to_write(state_dir: &Path) -> io::Result<File> {
    let path = state_dir.join(CURRENT);
    let mut file = owner::open(&path, OpenOptions::new().read(true).append(true).create(true).mode(MODE))?;
    if file.metadata()?.len() == 0 {
        file.write_all(format!("{HEAD}{VERSION}\n").as_bytes())?;
        // The name of a new file is on disk only after its directory was synced.
        File::open(state_dir)?.sync_all()?;
        return Ok(file);
    }
    let mut last = [0];
    file.seek(SeekFrom::End(-1))?;
    file.read_exact(&mut last)?;
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }
    Ok(file)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredHistory {
    pub entries: Vec<Entry>,
    /// Lines that are incomplete, or that kafka-node did not write.
    pub not_understood: u32,
    /// The highest version in a header, if it is later than ours. Entries may then contain more than was read.
    pub later: Option<u32>,
}

impl StoredHistory {
    /// Which part of the history was not understood, as text for the reader; `None` if all was understood.
    pub fn problems(&self) -> Option<String> {
        let lines = match self.not_understood {
            0 => None,
            1 => Some("1 line was".to_owned()),
            count => Some(format!("{count} lines were")),
        };
        let lines = lines.map(|lines| {
            format!("{lines} unreadable (cut off by a power failure or a full disk, or not written by kafka-node)")
        });
        let later = self.later.map(|later| {
            format!("some entries may be shown incompletely: a newer kafka-node wrote them in format version {later}, but this one reads version {VERSION}; use the newer kafka-node to see them in full")
        });
        let problems: Vec<String> = lines.into_iter().chain(later).collect();
        (!problems.is_empty()).then(|| problems.join("; "))
    }

    /// A line ends with a line feed. Text after the last line feed may still be in the process of being written.
    fn parse(&mut self, bytes: &[u8]) {
        for (index, line) in bytes.split_inclusive(|byte| *byte == b'\n').enumerate() {
            let (line, ended) = line.strip_suffix(b"\n").map_or((line, false), |line| (line, true));
            let head = || std::str::from_utf8(line).ok()?.strip_prefix(HEAD)?.trim_end().parse().ok();
            if let Some(entry) = Entry::from_line(line) {
                self.entries.push(entry);
            } else if let Some(version) = head().filter(|_| index == 0) {
                self.later = self.later.max((version > VERSION).then_some(version));
            } else {
                self.not_understood += u32::from(ended && !line.is_empty());
            }
        }
    }
}

/// Reads the history in `state_dir`, even while a supervisor writes it. A missing file has no entries. The error names
/// the file, and its text fits after "failed to".
pub fn read(state_dir: &Path) -> io::Result<StoredHistory> {
    // Open the current file first. If it becomes the older one meanwhile, it is opened twice; in the other order it
    // would not be opened at all.
    let [new, old] = [CURRENT, OLDER].map(|name| open_to_read(state_dir.join(name)));
    let (new, old) = (new?, old?);
    let mut stored = StoredHistory::default();
    let inode = |file: &(PathBuf, File)| file.1.metadata().map(|file| file.ino()).ok();
    let is_new = |old: &(PathBuf, File)| new.as_ref().and_then(inode) == inode(old);
    for (path, file) in old.filter(|old| !is_new(old)).into_iter().chain(new) {
        let mut bytes = Vec::new();
        file.take(READ_LIMIT).read_to_end(&mut bytes).map_err(|error| read_error(&path, &error))?;
        stored.parse(&bytes);
    }
    Ok(stored)
}

fn open_to_read(path: PathBuf) -> io::Result<Option<(PathBuf, File)>> {
    match File::open(&path) {
        Ok(file) => Ok(Some((path, file))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(read_error(&path, &error)),
    }
}

fn read_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("read {}: {error}", path.display()))
}

/// An event in the history. A `kind` or `cause` that this version does not know is kept unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// When it happened, RFC 3339 in UTC to the millisecond, by the system clock at that time.
    pub at: String,
    /// What happened: `start` and `end` of a JVM, `terminate` and `kill` (SIGTERM and SIGKILL to a JVM), `adopt`,
    /// `health`, `fence`, `stop` of the node, `lock`, `roll`, `loss` of records, `supervisor-start`, `supervisor-end`,
    /// another `action`, an operator's `order`; and `step`, the progress of a JVM's startup.
    pub kind: String,
    /// The service that the entry is about; none if it is about the node or the supervisor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid: Option<i32>,
    /// The reason, as a stable code. For the exit of a JVM, it is the same as `last_exit.cause` in `status --json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    #[serde(default)]
    pub text: String,
    /// How long the JVM ran, in milliseconds; only for the exit of a JVM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lived_ms: Option<u64>,
    /// The boot in which it happened: the first eight characters of the kernel's boot ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
    /// Only for a loss: its first partitions as `TOPIC-INDEX`, and the number of all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_count: Option<usize>,
    /// Only for a power cut: records that were acknowledged after this time may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<String>,
    /// Only for a loss: a log recovery has caused it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_log_recovery: bool,
    /// The automatic action that this entry is the record of, and whether that only would have acted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_reported: bool,
}

/// The history's entry for `notice`; `None` if only the journal keeps the notice. Only this function decides that, and
/// a new notice does not compile until it is listed here.
pub fn entry_of(at: &str, notice: &Notice) -> Option<Entry> {
    let (mut pid, mut lived_ms) = (None, None);
    let (kind, cause) = match notice {
        Notice::Spawned { pid: new, .. } => {
            pid = Some(*new);
            ("start", "")
        }
        Notice::Adopted { pid: old, .. } => {
            pid = Some(*old);
            ("adopt", "")
        }
        Notice::Exited { cause, lived, .. } => {
            lived_ms = u64::try_from(lived.as_millis()).ok();
            ("end", cause.code())
        }
        Notice::Terminates { reason, .. } => ("terminate", reason.code()),
        Notice::Kills { reason, .. } => ("kill", reason.code()),
        Notice::Abandoned { .. } => ("stop", "abandoned"),
        Notice::StopBegins { .. } => ("stop", "asked"),
        Notice::StopAgain { .. } => ("stop", "asked-again"),
        Notice::Stopped { clean: true } => ("stop", "clean"),
        Notice::Stopped { clean: false } => ("stop", "unclean"),
        Notice::GateExpired { .. } => ("stop", "gate-expired"),
        Notice::ClusterStop { .. } => ("stop", "power-down"),
        Notice::ClusterStopMissed { .. } => ("stop", "power-down-missed"),
        Notice::Fenced { .. } => ("fence", "ended"),
        Notice::FenceFailed { .. } => ("fence", "failed"),
        Notice::NotFenced { .. } => ("fence", "not-fenced"),
        Notice::NewSession { .. } => ("fence", "new-session"),
        Notice::Hangs { kind, .. } => ("health", kind.code()),
        Notice::HangPassed { .. } => ("health", "passed"),
        Notice::GoesBack { .. } => ("settings", "former"),
        Notice::FormerSettingsFail { .. } => ("settings", "configured"),
        Notice::Withheld { .. } | Notice::WouldAct { .. } => ("health", "withheld"),
        Notice::Acted { .. } => ("action", ""),
        Notice::CheckSkipped { .. } | Notice::StartsUnread { .. } => ("check", "skipped"),
        Notice::GateWaits { kind: DownKind::Stop, .. } => ("stop", "waits"),
        Notice::WatchdogOff { .. } => ("health", "watchdog-off"),
        Notice::WatchdogOn => ("health", "watchdog-on"),
        Notice::ReportExpired { .. } => ("health", "report-expired"),
        Notice::BudgetExhausted { .. } => ("health", "budget-exhausted"),
        Notice::DiskStalled { .. } => ("health", "disk-stalled"),
        Notice::DiskRecovered { .. } => ("health", "disk-recovered"),
        Notice::TakenOut { .. } => ("health", "taken-out"),
        Notice::Returns { .. } => ("health", "returned"),
        Notice::LockAcquired => ("lock", "taken"),
        Notice::LockReleased => ("lock", "returned"),
        Notice::RollTurn { .. } => ("roll", "turn"),
        Notice::RollDone { .. } => ("roll", "done"),
        Notice::RollFails { .. } => ("roll", "failed"),
        Notice::MemberReady { .. } | Notice::BrokerReady { .. } => (STEP, "serves"),
        Notice::BrokerInSync => (STEP, "in-sync"),
        // `Starts` is followed by `Spawned` or `Exited` a moment later. The other notices describe a state, not an
        // action or an event.
        Notice::Starts { .. }
        | Notice::Waits { .. }
        | Notice::StartsOnPeers { .. }
        | Notice::QuorumLost { .. }
        | Notice::BrokerBehind { .. }
        | Notice::NotReady { .. }
        | Notice::Node { .. }
        | Notice::StopDeferred { .. }
        | Notice::GraceProlonged { .. }
        | Notice::Dumps { .. }
        | Notice::TokenAcquired
        | Notice::TokenReleased
        | Notice::GateWaits { .. }
        | Notice::GateOpens { .. } => return None,
    };
    Some(Entry {
        service: notice.role().map(|role| role.to_string()),
        run: notice.run().map(|run| run.to_string()),
        pid,
        cause: Some(cause.to_owned()).filter(|cause| !cause.is_empty()),
        lived_ms,
        action: notice.audit_record().map(|(action, _)| action.describe().name.to_owned()),
        only_reported: notice.audit_record().is_some_and(|(_, mode)| mode == ActionMode::Reports),
        ..Entry::new(at, kind, &notice.to_string())
    })
}

impl Entry {
    /// An entry of `kind` without further fields. A text that is far too long is cut.
    pub fn new(at: &str, kind: &str, text: &str) -> Entry {
        let (head, rest) = cut(text, TEXT_CAP);
        let text = if rest.is_empty() { head.to_owned() } else { format!("{head} [{} more bytes]", rest.len()) };
        Entry { at: at.to_owned(), kind: kind.to_owned(), text, ..Entry::default() }
    }

    /// At `at`, the startup of a service reached this step.
    pub fn step(at: &str, role: Role, step: &str) -> Entry {
        let (service, cause) = (Some(role.to_string()), Some(step.to_owned()));
        Entry { service, cause, ..Entry::new(at, STEP, "") }
    }

    /// A step of a stop that has no notice, because no supervisor runs.
    pub fn stop(at: &str, cause: &str, text: &str) -> Entry {
        Entry { cause: Some(cause.to_owned()), ..Entry::new(at, STOP, text) }
    }

    fn is_end_of_stop(&self) -> bool {
        self.kind == STOP && matches!(self.cause.as_deref(), Some("clean" | "unclean"))
    }

    /// Whether the entry is only a step of a startup. Steps are for `kafka-node timeline` and are not events of their
    /// own.
    pub fn is_step(&self) -> bool {
        self.kind == STEP
    }

    /// The supervisor `pid` started in `boot`; `before` is the last entry about an earlier supervisor.
    pub fn supervisor_start(at: &str, pid: i32, boot: Option<&str>, before: Option<&Entry>) -> Entry {
        let earlier = before.and_then(|before| before.pid).map_or_else(String::new, |pid| format!(" (pid {pid})"));
        let (cause, suffix) = match before {
            None => ("first", ", for the first time on this node".to_owned()),
            Some(before) if before.kind == SUPERVISOR_END => ("after-end", String::new()),
            // If a boot ID is unknown, it does not prove that the machine was rebooted.
            Some(before) if before.boot.is_some() && boot.is_some() && before.boot.as_deref() != boot => (
                "after-power-loss",
                format!("; the machine went down while the previous kafka-node{earlier} was running"),
            ),
            Some(_) => ("after-death", format!("; the previous kafka-node{earlier} crashed or was killed")),
        };
        let text = format!("kafka-node {} starts (pid {pid}){suffix}", env!("CARGO_PKG_VERSION"));
        let entry = Entry::new(at, SUPERVISOR_START, &text);
        Entry { pid: Some(pid), cause: Some(cause.to_owned()), boot: boot.map(str::to_owned), ..entry }
    }

    /// The supervisor `pid` exits. `cause` is the reason as a stable code, `suffix` is the text after the supervisor's
    /// name.
    pub fn supervisor_end(at: &str, pid: i32, cause: &str, suffix: &str) -> Entry {
        let entry = Entry::new(at, SUPERVISOR_END, &format!("kafka-node exited (pid {pid}){suffix}"));
        Entry { pid: Some(pid), cause: Some(cause.to_owned()), ..entry }
    }

    pub fn is_of_supervisor(&self) -> bool {
        self.kind == SUPERVISOR_START || self.kind == SUPERVISOR_END
    }

    pub fn line(&self) -> String {
        // Text and numbers can always be written as JSON.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads a line; `None` if it is not an entry. Fields that a later version added are ignored.
    pub fn from_line(line: &[u8]) -> Option<Entry> {
        serde_json::from_slice(line).ok()
    }
}
