//! The log thread: takes records of both JVMs and of kafka-node itself from a bounded queue and writes them to the
//! journal or to stderr. `runtime::begin` starts it; all other code logs through [`Journal`].
//!
//! A thread that logs never waits for the log thread, and the log thread sleeps until there is something to write. The
//! queue uses a lock and a condition variable instead of a channel, because folding (one entry for many records, see
//! `flow`), the limits and the exact position of dropped records need both ends of the queue at once. The lock is held
//! only while a record is folded or queued, or a batch is taken out, never during I/O.
//!
//! Effects: the log thread and both clocks; looks for journald's socket.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant, SystemTime};

use crate::config::JournalChoice;
use crate::model::{BrokerId, Moment, Priority, RunId};

use super::journal::{self, Stderr};
use super::{Counts, Entry, Flow, FlowConfig, LONG, LogRecord, Origin, lock, wait};

/// After the journal has refused a record, it is tried again after this long.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The socket of systemd's journal.
const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
/// Entries taken out at a time. This limits how many entries are neither in the queue nor in the journal.
const BATCH: usize = 256;
/// After a wake-up, the writer waits this long before it takes entries. Records that arrive meanwhile are written in
/// the same batch and need no further wake-up. Each record of a JVM reaches the journal this much later.
const GATHER: Duration = Duration::from_millis(2);
/// The writer sleeps at least this long, so that rounding does not keep it awake.
const SHORTEST: Duration = Duration::from_millis(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// KAFKA_BROKER_ID of every entry in the journal.
    pub broker: Option<BrokerId>,
    /// The setting `[log] fold_after`.
    pub fold_after: u32,
}

/// Sends entries to the log thread, from any thread. Cheap to clone. The module `entries` adds more methods.
#[derive(Clone, Debug)]
pub struct Journal {
    queue: Arc<LogQueue>,
}

#[derive(Debug)]
struct LogQueue {
    state: Mutex<LogState>,
    /// Signalled when there is something to write, or when no more records will come.
    filled: Condvar,
    /// Signalled when everything was written.
    emptied: Condvar,
    /// The origin of the `Moment`s that `Flow` receives.
    created: Instant,
}

#[derive(Debug)]
struct LogState {
    flow: Flow,
    /// The writer sleeps and must be woken. Each wake-up is a system call, and a flood of records would otherwise cause
    /// a million of them.
    asleep: bool,
    /// When the writer wakes up without a signal.
    until: Option<Moment>,
    closed: bool,
    /// The writer knows that no more records will come.
    ended: bool,
}

/// Starts the log thread. `journald_since` returns when the running journald was started, if that is known.
pub fn start(
    choice: JournalChoice,
    source: Source,
    journald_since: fn() -> Option<SystemTime>,
) -> std::io::Result<Journal> {
    let to_journal =
        chooses_journal(choice, std::env::var_os("NOTIFY_SOCKET").is_some(), Path::new(JOURNAL_SOCKET).exists());
    let (limit, warnings) =
        if to_journal { journal::limit(Path::new("/"), journald_since) } else { (None, Vec::new()) };
    let send = move |entry: &Entry| journal::send(entry, source.broker);
    let writer = Writer { stderr: Stderr::open()?, journal: to_journal.then_some(send), refused_at: None };
    let journal = start_with(writer, FlowConfig { fold_after: source.fold_after, limit })?;
    warnings.into_iter().for_each(|warning| journal.say(Priority::Warning, warning));
    Ok(journal)
}

/// Under systemd, NOTIFY_SOCKET is set. JOURNAL_STREAM cannot be used for this, because systemd 219 does not set it
/// (`docs/development/facts.md`).
fn chooses_journal(choice: JournalChoice, notified: bool, socket: bool) -> bool {
    match choice {
        JournalChoice::Journal => true,
        JournalChoice::Auto => notified && socket,
        JournalChoice::Stderr => false,
    }
}

fn start_with<Journald>(mut writer: Writer<Journald>, config: FlowConfig) -> std::io::Result<Journal>
where
    Journald: FnMut(&Entry) -> Result<(), String> + Send + 'static,
{
    let state = LogState { flow: Flow::new(config), asleep: false, until: None, closed: false, ended: false };
    let (filled, emptied) = (Condvar::new(), Condvar::new());
    let queue = Arc::new(LogQueue { state: Mutex::new(state), filled, emptied, created: Instant::now() });
    let journal = Journal { queue: Arc::clone(&queue) };
    std::thread::Builder::new().name("log".to_owned()).spawn(move || {
        let mut batch = Vec::new();
        while queue.next(&mut batch) {
            writer.write(&batch);
            let now = queue.now();
            lock(&queue.state).flow.written(now, &batch);
            batch.clear();
        }
    })?;
    Ok(journal)
}

impl Journal {
    /// Queues an entry of kafka-node itself. Never blocks: if there is no room, the entry is dropped and counted.
    pub fn send(&self, entry: Entry) {
        self.queue.change(|flow, now| flow.entry(now, entry));
    }

    /// Queues a record that a JVM printed. Never blocks: if there are too many records, it is folded, or dropped and
    /// counted.
    pub fn record(&self, origin: impl Into<Origin>, run: RunId, record: &LogRecord<'_>) {
        self.queue.change(|flow, now| flow.record(now, origin.into(), run, record));
    }

    /// How many records there were, and how many of them were folded or dropped.
    pub fn counts(&self) -> Counts {
        lock(&self.queue.state).flow.counts()
    }

    /// Accepts no more records and waits until all are written, but at most for `limit`: a stderr whose reader does not
    /// read must not delay the node's shutdown. Returns how many entries are not written.
    pub fn close(&self, limit: Duration) -> usize {
        let begun = Instant::now();
        let now = self.queue.now();
        let mut state = lock(&self.queue.state);
        if !state.closed {
            state.closed = true;
            state.flow.close(now);
        }
        self.queue.filled.notify_all();
        loop {
            let time = limit.saturating_sub(begun.elapsed());
            if state.ended || time.is_zero() {
                return state.flow.left();
            }
            state = wait(&self.queue.emptied, state, time);
        }
    }
}

impl LogQueue {
    fn change(&self, change: impl FnOnce(&mut Flow, Moment)) {
        let now = self.now();
        let mut state = lock(&self.state);
        change(&mut state.flow, now);
        let sooner = state.flow.due().is_some_and(|due| state.until.is_none_or(|until| due < until));
        if state.asleep && (sooner || state.flow.waiting() > 0) {
            state.asleep = false;
            drop(state);
            self.filled.notify_one();
        }
    }

    /// Waits for entries and moves some of them into `batch`, oldest first. Returns false if no more entries will come.
    fn next(&self, batch: &mut Vec<Entry>) -> bool {
        let mut state = lock(&self.state);
        loop {
            let now = self.now();
            state.flow.take(now, batch, BATCH);
            if !batch.is_empty() {
                return true;
            }
            if state.closed {
                state.ended = true;
                self.emptied.notify_all();
                return false;
            }
            (state.asleep, state.until) = (true, state.flow.due());
            let rest = state.until.map_or(LONG, |due| due.since(now).max(SHORTEST));
            state = wait(&self.filled, state, rest);
            state.asleep = false;
            if !state.closed {
                drop(state);
                std::thread::sleep(GATHER);
                state = lock(&self.state);
            }
        }
    }

    fn now(&self) -> Moment {
        Moment::from_origin(self.created.elapsed())
    }
}

/// The part that only the log thread uses: where it writes a batch.
struct Writer<Journald> {
    stderr: Stderr,
    /// `None` if everything goes to stderr.
    journal: Option<Journald>,
    /// When the journal last refused a record; `None` while it accepts them.
    refused_at: Option<Instant>,
}

impl<Journald: FnMut(&Entry) -> Result<(), String>> Writer<Journald> {
    fn write(&mut self, batch: &[Entry]) {
        batch.iter().for_each(|entry| self.put(entry));
        self.stderr.flush();
    }

    fn put(&mut self, entry: &Entry) {
        let paused = self.refused_at.is_some_and(|at| at.elapsed() < RETRY_AFTER);
        let Some(send) = self.journal.as_mut().filter(|_| !paused) else { return self.stderr.put(entry) };
        // Problems of the journal are reported on stderr, because that is where the records go meanwhile.
        match send(entry) {
            Ok(()) => {
                if self.refused_at.take().is_some() {
                    self.stderr.put(&Entry::own(Priority::Info, "journald accepts log records again"));
                }
            }
            Err(error) => {
                if self.refused_at.replace(Instant::now()).is_none() {
                    let text = format!(
                        "journald does not accept log records, so they go to stderr: {error}; check systemctl status systemd-journald"
                    );
                    self.stderr.put(&Entry::own(Priority::Warning, text));
                }
                self.stderr.put(entry);
            }
        }
    }
}

/// Splits `text` after the last character that ends at or before `cap`.
pub(crate) fn cut(text: &str, cap: usize) -> (&str, &str) {
    // A character has at most four bytes, so one of these positions is a character boundary.
    (cap.saturating_sub(3)..=cap).rev().find_map(|at| text.split_at_checked(at)).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{PipeReader, Read};
    use std::os::fd::OwnedFd;
    use std::sync::mpsc;

    use super::*;

    fn info(text: &str) -> LogRecord<'_> {
        LogRecord::plain(Priority::Info, text.as_bytes())
    }

    /// A writer to this journal, and the pipe that its stderr goes to.
    fn writer<Journald>(journal: Journald, refused_at: Option<Instant>) -> (Writer<Journald>, PipeReader) {
        let (read, write) = std::io::pipe().expect("a pipe");
        let stderr = Stderr::to(File::from(OwnedFd::from(write)), true);
        (Writer { stderr, journal: Some(journal), refused_at }, read)
    }

    #[test]
    fn the_journal_is_chosen_only_under_systemd_unless_configured() {
        assert!(chooses_journal(JournalChoice::Auto, true, true));
        assert!(
            !chooses_journal(JournalChoice::Auto, true, false) && !chooses_journal(JournalChoice::Auto, false, true)
        );
        assert!(
            chooses_journal(JournalChoice::Journal, false, false)
                && !chooses_journal(JournalChoice::Stderr, true, true)
        );
    }

    #[test]
    fn a_refusing_journal_is_reported_once_and_its_records_go_to_stderr() {
        let (writer, mut read) = writer(|_: &Entry| Err("connection refused".to_owned()), None);
        let journal = start_with(writer, FlowConfig { fold_after: 200, limit: None }).expect("a thread");
        (0..3).for_each(|n| journal.record(Origin::Kafka, RunId(1), &info(&format!("line {n}"))));
        assert_eq!(journal.close(Duration::from_secs(10)), 0);
        let mut text = String::new();
        read.read_to_string(&mut text).expect("text");
        assert_eq!(
            text,
            "<4>kafka-node: WARN journald does not accept log records, so they go to stderr: connection refused; check systemctl status systemd-journald\n\
             <6>kafka: line 0\n<6>kafka: line 1\n<6>kafka: line 2\n"
        );
    }

    #[test]
    fn a_refusing_journal_is_tried_again_after_a_pause() {
        let (refuse, tried) = (std::cell::Cell::new(true), std::cell::Cell::new(0));
        let journal = |_: &Entry| {
            tried.set(tried.get() + 1);
            if refuse.get() { Err(String::new()) } else { Ok(()) }
        };
        let (mut writer, mut read) = writer(journal, Instant::now().checked_sub(RETRY_AFTER));
        let mut write = |text| writer.write(&[Entry::own(Priority::Info, text)]);
        write("refused again, and not reported again");
        refuse.set(false);
        write("too soon");
        assert_eq!(tried.get(), 1, "a journal that just refused was asked for every record");
        writer.refused_at = Instant::now().checked_sub(RETRY_AFTER);
        writer.write(&[Entry::own(Priority::Info, "after")]);
        assert_eq!((tried.get(), writer.refused_at), (2, None));
        drop(writer);
        let mut text = String::new();
        read.read_to_string(&mut text).expect("text");
        let lines = ["refused again, and not reported again", "too soon", "journald accepts log records again"];
        assert_eq!(text, lines.map(|line| format!("<6>kafka-node: INFO {line}\n")).concat());
    }

    #[test]
    fn a_fold_wakes_the_sleeping_writer_when_it_is_due() {
        let (sender, receiver) = mpsc::channel();
        let (writer, _read) =
            writer(move |entry: &Entry| sender.send(entry.clone()).map_err(|error| error.to_string()), None);
        let journal = start_with(writer, FlowConfig { fold_after: 1, limit: None }).expect("a thread");
        let next = || receiver.recv_timeout(Duration::from_secs(60)).expect("an entry");
        journal.record(Origin::Kafka, RunId(1), &info("again"));
        // No fold is open, so the writer sleeps until it is woken, or is about to.
        assert_eq!(next().text, "again");
        journal.record(Origin::Kafka, RunId(1), &info("again"));
        journal.record(Origin::Kafka, RunId(1), &info("again"));
        assert_eq!(next().folded, Some(2));
        assert_eq!(journal.close(Duration::from_secs(60)), 0);
    }

    #[test]
    fn a_text_is_cut_at_a_character() {
        assert_eq!(cut("short", 8), ("short", ""));
        assert_eq!(cut("xäää", 4), ("xä", "ää"));
    }
}
