//! Reads one output pipe of a JVM; `run_task` starts one reader for stdout and one for stderr. A reader always drains
//! the pipe, sends complete log records to the journal, and passes every line to the watches, which search for known
//! messages.
//!
//! Effects: reads a pipe.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use tokio::net::unix::pipe;
use tokio::sync::{Notify, mpsc, watch};

use crate::cluster::store::topic_settings::PRESENCE_TOPIC;
use crate::logs::entries::Journal;
use crate::logs::{
    EmptiedWatch, EvidenceWatch, Framer, Lines, LogRecord, Losses, QUIET, RecordHandler, ReportedTrouble, StartupWatch,
    Step, TruncationWatch, lock, session_of,
};
use crate::machine::proc::ProcessTag;
use crate::model::{Evidence, LossKind, Priority, Progress, Role, RunId, SessionId};

use super::acceptor::AcceptorLog;
use super::{
    ByteHandler, DRAIN_LIMIT, Drained, Stream, drain, keep_over_exec, save_unfinished_output, take_unfinished_output,
};

/// The code in `signatures.toml` for a broker that keeps running, but can no longer change its in-sync replicas.
const ISR_FROZEN: &str = "isr-frozen";
/// The code for a JVM whose requests a controller of another cluster rejects.
const CLUSTER_ID_REJECTED: &str = "cluster-id-rejected";

/// The watches that analyse the output of a run. Both pipes share them.
#[derive(Clone, Debug)]
pub struct Watches(Arc<Mutex<WatchState>>);

#[derive(Debug)]
struct WatchState {
    startup: StartupWatch,
    evidence: EvidenceWatch,
    /// Steps that [`Watches::take_steps`] has not returned yet.
    steps: Vec<(Step, SystemTime)>,
    /// The output has named a ZooKeeper session or a registration with the controllers.
    has_session: bool,
}

/// The state of a run, for the readers of its pipes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The process is running, as far as is known.
    Running,
    /// The process has exited: read the rest of the pipe, then stop.
    Exited,
    /// Another program version replaces this one. Reading stops at a byte boundary, so nothing is lost.
    HandedOver,
}

/// The reader of one pipe of a run.
pub struct Reader {
    pub role: Role,
    pub run: RunId,
    pub tag: ProcessTag,
    pub stream: Stream,
    pub framer: Framer,
    pub journal: Journal,
    pub watches: Watches,
    pub truncations: TruncationWatch,
    pub emptied: EmptiedWatch,
    pub losses: Losses,
    /// Takes the records about new connections, if the JVM logs them for kafka-node.
    pub acceptor: Option<Arc<AcceptorLog>>,
    /// Receives the ZooKeeper sessions that the output names.
    pub sessions: mpsc::UnboundedSender<SessionId>,
    /// See [`RunProcess::check_now`](super::RunProcess::check_now).
    pub check_now: Arc<Notify>,
}

impl Watches {
    /// For a new run, without output so far.
    pub fn new(role: Role) -> Watches {
        Watches::of(StartupWatch::new(role), EvidenceWatch::new(role))
    }

    /// For an adopted run, whose earlier output went to an earlier supervisor.
    pub fn adopted(role: Role) -> Watches {
        Watches::of(StartupWatch::adopted(role), EvidenceWatch::adopted(role))
    }

    fn of(startup: StartupWatch, evidence: EvidenceWatch) -> Watches {
        Watches(Arc::new(Mutex::new(WatchState { startup, evidence, steps: Vec::new(), has_session: false })))
    }

    fn state(&self) -> MutexGuard<'_, WatchState> {
        lock(&self.0)
    }

    /// The start-up steps since the last call, with their times.
    pub fn take_steps(&self) -> Vec<(Step, SystemTime)> {
        std::mem::take(&mut self.state().steps)
    }

    /// The progress of the run according to its output. The probe adds the kernel's counters.
    pub fn progress(&self) -> Progress {
        let state = self.state();
        let reports = |code| state.evidence.reported().iter().any(|trouble| trouble.signature.code == code);
        Progress {
            recovery_steps: state.startup.recovery_steps(),
            recovering: state.startup.recovering(),
            closed: state.evidence.closed(),
            isr_frozen: reports(ISR_FROZEN),
            // If only one controller has the wrong id, the broker registers with another one.
            rejected: reports(CLUSTER_ID_REJECTED) && !state.has_session,
            ..Progress::default()
        }
    }

    /// What the output says about the exit of the run.
    pub fn evidence(&self) -> Evidence {
        let state = self.state();
        Evidence { recovering: state.startup.recovering(), ..state.evidence.evidence() }
    }

    /// The known problems (`logs/signatures.toml`) that the output has reported so far.
    pub fn troubles(&self) -> Vec<ReportedTrouble> {
        self.state().evidence.reported()
    }

    fn line(&self, line: &[u8]) -> Option<SessionId> {
        let mut state = self.state();
        state.evidence.line(line);
        if let Some(step) = state.startup.line(line) {
            state.steps.push((step, SystemTime::now()));
        }
        let session = session_of(line);
        state.has_session |= session.is_some();
        session
    }
}

/// Splits the output into lines and records, and passes them to the reader.
struct OutputParser {
    lines: Lines,
    framer: Framer,
    reader: Reader,
}

impl RecordHandler for Reader {
    fn record(&mut self, record: &LogRecord<'_>) {
        // The presences are not synced, and the next one replaces a lost one.
        if let Some(partition) = self.truncations.record(record).filter(|(topic, _)| topic != PRESENCE_TOPIC) {
            self.losses.report(LossKind::Truncated, vec![partition]);
        }
        if let Some(partition) = self.emptied.record(record).filter(|(topic, _)| topic != PRESENCE_TOPIC) {
            self.losses.report(LossKind::Emptied, vec![partition]);
        }
        if record.priority != Priority::Debug || !self.notes_connection(record.message) {
            self.journal.record(self.role, self.run, record);
        }
    }

    fn line(&mut self, line: &[u8]) {
        if !self.notes_connection(line)
            && let Some(session) = self.watches.line(line)
        {
            // Sending fails only after the run has ended.
            let _ = self.sessions.send(session);
        }
    }
}

impl OutputParser {
    /// Catches panics in `parse`: a bug in the parser must not close the pipe of a running JVM.
    fn guarded(&mut self, parse: impl FnOnce(&mut OutputParser)) {
        if catch_unwind(AssertUnwindSafe(|| parse(self))).is_err() {
            self.lines = Lines::default();
            self.framer = self.reader.framer.clone();
        }
    }

    fn flush(&mut self) {
        let OutputParser { lines, framer, reader } = self;
        lines.flush(|line| framer.line(line, reader));
        framer.flush(reader);
    }

    /// Returns all bytes of the unfinished record.
    fn unfinished(&mut self) -> Vec<u8> {
        let mut unfinished = self.framer.unfinished();
        self.lines.flush(|line| unfinished.extend_from_slice(line));
        unfinished
    }
}

impl ByteHandler for OutputParser {
    fn bytes(&mut self, bytes: &[u8]) {
        self.guarded(|OutputParser { lines, framer, reader }| lines.push(bytes, |line| framer.line(line, reader)));
    }

    fn quiet_after(&self) -> Option<Duration> {
        self.framer.is_open().then_some(QUIET)
    }

    fn quiet(&mut self) {
        self.guarded(|OutputParser { framer, reader, .. }| framer.quiet(reader));
    }
}

impl Reader {
    fn notes_connection(&self, text: &[u8]) -> bool {
        self.acceptor.as_ref().is_some_and(|acceptor| acceptor.note(text))
    }

    /// Reads until the end of the pipe, whatever the output contains: if the pipe is not read, the JVM blocks.
    pub async fn read(self, mut pipe: pipe::Receiver, mut stage: watch::Receiver<Stage>) {
        let (role, run, journal) = (self.role, self.run, self.journal.clone());
        let unfinished = take_unfinished_output(&self.tag, self.stream);
        let mut parser = OutputParser { lines: Lines::default(), framer: self.framer.clone(), reader: self };
        match unfinished {
            Ok(unfinished) => parser.bytes(&unfinished),
            Err(error) => {
                let text = format!("kafka-node lost the beginning of a log record of {role}: {error}");
                journal.say(Priority::Warning, text);
            }
        }
        let mut handed_over = stage.clone();
        let exited = async move {
            // An error means that the sender was dropped, which happens only after the run has ended.
            let _ = stage.wait_for(|stage| *stage == Stage::Exited).await;
        };
        let handed_over = async move {
            if handed_over.wait_for(|stage| *stage == Stage::HandedOver).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let drained = tokio::select! {
            drained = drain(&mut pipe, exited, DRAIN_LIMIT, &mut parser) => drained,
            // `drain` is dropped only while it waits for bytes, so no byte that was read is lost.
            () = handed_over => return hand_over(pipe, &mut parser),
        };
        parser.reader.check_now.notify_one();
        parser.guarded(OutputParser::flush);
        if let Drained::Failed(error) = drained {
            let text = format!(
                "cannot read the output of {role} (run {run}) any more: {error}; run systemctl restart kafka-node, because {role} hangs when its output pipe is full"
            );
            journal.say(Priority::Warning, text);
        }
    }
}

/// Keeps the pipe open and saves the unfinished record, for the program version that replaces this one.
fn hand_over(pipe: pipe::Receiver, parser: &mut OutputParser) {
    let unfinished = parser.unfinished();
    let Reader { role, tag, stream, journal, .. } = &parser.reader;
    let saved = if unfinished.is_empty() { Ok(()) } else { save_unfinished_output(tag, *stream, &unfinished) };
    if let Err(error) = saved.and_then(|()| keep_over_exec(&pipe, true)) {
        let text = format!("log lines of {role} may be lost during this reload: {error}");
        journal.say(Priority::Warning, text);
    }
    // Dropping the pipe would close it before the exec, and lose the last output of a JVM that exits in between.
    std::mem::forget(pipe);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::JournalChoice;
    use crate::logs::log::{Source, start};

    #[test]
    fn new_connections_reach_the_journal_only_if_kafka_node_has_not_asked_for_them() {
        let log = Arc::new(AcceptorLog::new(vec![9092]));
        for (acceptor, records, clients) in [(Some(Arc::clone(&log)), 1, 1), (None, 2, 0)] {
            let journal = start(JournalChoice::Stderr, Source { broker: None, fold_after: 9 }, || None).expect("a log");
            let (role, run) = (Role::Kafka, RunId(1));
            let reader = Reader {
                role,
                run,
                tag: ProcessTag { state_dir: "/none".into(), role, run },
                stream: Stream::Out,
                framer: Framer::stdout(),
                journal: journal.clone(),
                watches: Watches::new(role),
                truncations: TruncationWatch::default(),
                emptied: EmptiedWatch::new(false),
                losses: Losses::default(),
                acceptor,
                sessions: mpsc::unbounded_channel().0,
                check_now: Arc::default(),
            };
            let mut parser = OutputParser { lines: Lines::default(), framer: Framer::stdout(), reader };
            let accepted = "Accepted connection from /10.0.0.7:4 on /10.0.0.1:9092 and assigned it to processor 1";
            for (level, message) in [("DEBUG", accepted), ("INFO", "Awaiting socket connections")] {
                let fields = [level, "2026-12-26 09:30:00,000", "kafka.network.Acceptor", "main", message, ""];
                parser.bytes(format!("\x1e{}\x1e\n", fields.join("\x1f")).as_bytes());
            }
            assert_eq!((journal.counts().received, log.take().last.len()), (records, clients));
        }
    }

    #[test]
    fn a_broker_is_rejected_until_it_registers() {
        let watches = Watches::new(Role::Kafka);
        assert!(!watches.progress().rejected);
        watches
            .line(b"[2026-12-26 09:30:00,000] ERROR Unexpected error INCONSISTENT_CLUSTER_ID in FETCH response: x (y)");
        assert!(watches.progress().rejected);
        watches.line(b"[2026-12-26 09:30:01,000] INFO Successfully registered broker 1 with broker epoch 27 (y)");
        assert!(!watches.progress().rejected);
    }
}
