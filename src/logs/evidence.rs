//! Reads the output of one run (one JVM process) line by line, as `jvm::reader` passes it in, and finds: the trouble
//! that explains its exit, its last lines, whether the broker completed its shutdown, the troubles that a running JVM
//! reports, and the ZooKeeper session that it names. Pure.
//!
//! A trouble is a known problem from `signatures.toml`, which is parsed once. Of all troubles that a run names, the one
//! with the highest weight explains the exit, under these rules:
//! - Fewer than [`NEAR`] lines below WARN may follow it: the run has survived an older trouble. Warnings and errors do
//!   not count as lines, because one trouble can cause thousands of them before the exit. A trouble that no run can
//!   survive counts, no matter how much is printed after it.
//! - When Kafka logs "[KafkaServer id=N] started", the run has survived all earlier troubles. From then on, troubles of
//!   the startup no longer explain an exit.
//! - A log4j record below ERROR does not explain an exit, nor does the stack trace under it: Kafka and ZooKeeper warn
//!   about many problems that resolve themselves. Exceptions are the few texts that count at any level. But a warning
//!   may name the cause of an error that follows it.
//! - Output that belongs to no record, above all that of the JVM itself, counts like an ERROR.
//! - If weights are equal, the first trouble counts, because the others usually follow from it.
//!
//! While a JVM runs, every record at WARN or above counts if it names a trouble that has `running` in the table. Any other
//! error goes to `repeats`.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::Deserialize;

use crate::model::{Evidence, Priority, Role, SessionId, Signature};

use super::repeats::Repeats;
use super::{head, java};

/// How many lines before the exit can still explain it. A broker that gives up prints about 100 lines during its
/// shutdown, and four for each of the 50 partitions of its two coordinators.
pub const NEAR: u64 = 500;
pub const LAST_LINES: usize = 20;
/// Bytes that are kept of each last line.
pub const LAST_LINE_CAP: usize = 400;
/// So many partitions of a trouble are named.
const NAMED: usize = 3;
/// Bytes of a line that are searched. The texts appear near its beginning.
const SEARCHED: usize = 2048;

/// How output of the JVM itself or of the `java` launcher begins. It belongs to no record, and the lines after it
/// belong to it.
const JVM_OUTPUT: [&[u8]; 5] = [
    b"Exception in thread ",
    b"Exception: ",
    b"Error: ",
    b"Error occurred during initialization ",
    b"Terminating due to ",
];
/// How the JVM begins a single line of its own, which may appear in the middle of a stack trace that log4j prints.
const JVM_LINE: [&[u8]; 3] = [b"OpenJDK ", b"Java HotSpot", b"#"];
/// Kafka's last line of a startup and of a shutdown, around the broker's ID: "[KafkaServer id=1] started"; for a broker
/// with KRaft "[KafkaRaftServer nodeId=1] Kafka Server started". "Transition from STARTING to STARTED" proves nothing:
/// `BrokerServer` logs it before the error of a failed startup too.
static SERVER: LazyLock<[SearchText; 3]> =
    LazyLock::new(|| ["[KafkaServer id=", "[BrokerServer id=", "[KafkaRaftServer nodeId="].map(SearchText::new));
const STARTED: [&[u8]; 2] = [b"] started", b"] Kafka Server started"];
const STOPPED: &[u8] = b"] shut down completed";
/// "Shutdown complete. (kafka.log.LogManager)". Since Kafka 4 LogManager is in another package.
static CLOSED: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("Shutdown complete."));
static EXCEPTION: LazyLock<[SearchText; 2]> = LazyLock::new(|| ["Exception: ", "Error: "].map(SearchText::new));
const BY_LOG_MANAGER: &[u8] = b"log.LogManager)";

/// Watches the output of one run, both stdout and stderr.
#[derive(Clone, Debug)]
pub struct EvidenceWatch {
    role: Role,
    /// Lines below WARN, without the frames of stack traces.
    info_lines: u64,
    /// Lines that begin a record.
    records: u64,
    /// Level of the current record. Output that belongs to no record counts like an ERROR.
    level: Priority,
    /// First line of the current record, if that is an error.
    head: Vec<u8>,
    started: bool,
    said_stopped: bool,
    closed: bool,
    suspects: Vec<Suspect>,
    /// Each trouble with the number of the last record that named it.
    reported: Vec<(ReportedTrouble, u64)>,
    repeats: Repeats,
    last: VecDeque<Vec<u8>>,
}

/// A trouble that may explain the exit of the run.
#[derive(Clone, Debug)]
struct Suspect {
    row: &'static Row,
    /// The class that the first line about the trouble names, or the explanation that it gives.
    class: Option<String>,
    /// See [`Evidence::sentence`], and the number of its record.
    sentence: (String, u64),
    /// Value of `info_lines` when the trouble was last named.
    last: u64,
    /// Only warnings name this trouble.
    warned: bool,
}

/// A trouble that the JVM reports while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedTrouble {
    pub signature: &'static Signature,
    /// The JVM reports this trouble only once, and has it until its next start.
    pub until_restart: bool,
    /// A few records mean nothing.
    pub must_repeat: bool,
    /// How many records of this run name this trouble.
    pub records: u64,
    /// Tells unknown errors apart; 0 for a known trouble.
    pub kind: u64,
    /// The partitions that the records name, or the first line of an unknown error.
    pub detail: String,
}

impl EvidenceWatch {
    pub fn new(role: Role) -> EvidenceWatch {
        EvidenceWatch {
            role,
            info_lines: 0,
            records: 0,
            level: Priority::Error,
            head: Vec::new(),
            started: false,
            said_stopped: false,
            closed: false,
            suspects: Vec::new(),
            reported: Vec::new(),
            repeats: Repeats::default(),
            last: VecDeque::new(),
        }
    }

    /// A watch for an adopted run. Its earlier output is unknown, so the run counts as started, and troubles of the
    /// startup are ignored.
    pub fn adopted(role: Role) -> EvidenceWatch {
        // The first line may be the rest of a warning.
        EvidenceWatch { level: Priority::Info, started: true, ..EvidenceWatch::new(role) }
    }

    pub fn line(&mut self, line: &[u8]) {
        let whole = line;
        let line = line.get(..SEARCHED).unwrap_or(line);
        // A frame of a stack trace names classes; only a few known troubles are recognised by them.
        if java::is_frame(line) {
            self.keep_last_line(whole, self.level);
            if self.level <= Priority::Error {
                self.search(line, &TABLE.frames, Priority::Error);
            }
            return;
        }
        let begins = |texts: &[&[u8]]| texts.iter().any(|text| line.starts_with(text));
        let is_jvm_line = begins(&JVM_LINE);
        let level =
            if begins(&JVM_OUTPUT) { Some(Priority::Error) } else { head::stated_level(line).filter(|_| !is_jvm_line) };
        self.records = self.records.saturating_add(u64::from(is_jvm_line || level.is_some()));
        if let Some(level) = level {
            self.level = level;
            self.head.clear();
            self.head.extend_from_slice(if level <= Priority::Error { line } else { &[] });
            self.repeats.begin((level <= Priority::Error).then_some(line));
        }
        self.repeats.line(line);
        let level = if is_jvm_line { Priority::Error } else { self.level };
        self.keep_last_line(whole, level);
        self.info_lines = self.info_lines.saturating_add(u64::from(level > Priority::Warning));
        if level > Priority::Error && self.role == Role::Kafka {
            self.follow_progress(line);
        }
        self.search(line, &TABLE.at_any_level, level);
        if level <= Priority::Warning {
            self.search(line, &TABLE.others, level);
            let of_record = self.suspects.iter_mut().filter(|suspect| suspect.sentence.1 == self.records);
            of_record
                .filter(|_| EXCEPTION.iter().any(|it| it.is_in(line)))
                .for_each(|it| it.sentence.0 = sentence(line));
        }
    }

    /// What the output shows, so far or after the exit. Fields that the output does not determine keep their defaults.
    pub fn evidence(&self) -> Evidence {
        let near: Vec<&Suspect> = self.suspects.iter().filter(|suspect| self.is_near(suspect)).collect();
        // If weights are equal, `min_by_key` returns the first.
        let weightiest = near.iter().min_by_key(|suspect| Reverse(suspect.row.weight));
        let weightiest = weightiest.filter(|_| near.iter().any(|suspect| !suspect.warned));
        Evidence {
            signature: weightiest.map(|suspect| &suspect.row.signature),
            class: weightiest.and_then(|suspect| suspect.class.clone()),
            sentence: weightiest.map(|suspect| suspect.sentence.0.clone()),
            said_stopped: self.said_stopped,
            last_lines: self.last.iter().map(|line| text(line)).collect(),
            ..Evidence::default()
        }
    }

    /// The troubles that this run has reported so far.
    pub fn reported(&self) -> Vec<ReportedTrouble> {
        self.reported.iter().map(|(trouble, _)| trouble).chain(self.repeats.reported()).cloned().collect()
    }

    /// Whether the broker has logged that it closed its logs.
    pub fn closed(&self) -> bool {
        self.closed
    }

    /// A record below INFO can contain a client's request.
    fn keep_last_line(&mut self, line: &[u8], level: Priority) {
        let line = line.trim_ascii_end();
        if line.is_empty() || level > Priority::Info {
            return;
        }
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line.get(..LAST_LINE_CAP).unwrap_or(line).to_vec());
    }

    fn follow_progress(&mut self, line: &[u8]) {
        self.closed |= line.trim_ascii_end().ends_with(BY_LOG_MANAGER) && CLOSED.is_in(line);
        let Some(server) = SERVER.iter().find_map(|server| server.after(line)) else { return };
        let digits = server.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let behind = server.get(digits..).unwrap_or_default();
        if STARTED.iter().any(|started| behind.starts_with(started)) {
            self.started = true;
            self.suspects.clear();
        } else if behind.starts_with(STOPPED) {
            self.said_stopped = true;
            // The broker completed its shutdown, so SIGTERM does not explain a failure, no matter who sent it.
            self.suspects.retain(|suspect| suspect.row.signature.code != Signature::SIGTERM);
        }
    }

    /// Searches a line at `level` for the troubles of `rows`.
    fn search(&mut self, line: &[u8], rows: &'static [Row], level: Priority) {
        let role = self.role;
        for row in rows.iter().filter(|row| row.counts_at(level) && row.is_of(role) && row.is_in(line)) {
            if !row.in_records.is_empty() && !row.in_records.iter().any(|pattern| pattern.fits(&self.head)) {
                continue;
            }
            self.report(row, line);
            let outlived = row.weight.is_none() || (row.reach == Reach::Start && self.started);
            if !outlived {
                self.suspect(row, line, level > Priority::Error && !row.at_any_level);
            }
        }
    }

    fn report(&mut self, row: &'static Row, line: &[u8]) {
        let Some(running) = row.running else { return };
        self.repeats.is_known();
        let at =
            self.reported.iter().position(|(trouble, _)| trouble.signature == &row.signature).unwrap_or_else(|| {
                let (signature, until_restart) = (&row.signature, running == Running::UntilRestart);
                let trouble = ReportedTrouble {
                    signature,
                    until_restart,
                    must_repeat: running == Running::WhileRepeated,
                    records: 1,
                    kind: 0,
                    detail: String::new(),
                };
                self.reported.push((trouble, self.records));
                self.reported.len() - 1
            });
        let Some((trouble, last)) = self.reported.get_mut(at) else { return };
        trouble.records += u64::from(*last != self.records);
        *last = self.records;
        let named = Vec::from_iter(trouble.detail.split_terminator(", "));
        if let Some(partition) = row.partition_in(&self.head).or_else(|| row.partition_in(line))
            && named.len() < NAMED
            && !named.contains(&partition.as_str())
        {
            trouble.detail = [named, vec![&partition]].concat().join(", ");
        }
    }

    fn suspect(&mut self, row: &'static Row, line: &[u8], warned: bool) {
        let mut suspects = std::mem::take(&mut self.suspects);
        suspects.retain(|suspect| self.is_near(suspect));
        match suspects.iter_mut().find(|suspect| suspect.row.signature == row.signature) {
            Some(suspect) => (suspect.last, suspect.warned) = (self.info_lines, suspect.warned && warned),
            None => {
                let sentence = (sentence(line), self.records);
                suspects.push(Suspect { row, class: row.class_in(line), sentence, last: self.info_lines, warned })
            }
        }
        self.suspects = suspects;
    }

    fn is_near(&self, suspect: &Suspect) -> bool {
        suspect.row.reach == Reach::Fatal || self.info_lines.saturating_sub(suspect.last) < NEAR
    }
}

fn sentence(line: &[u8]) -> String {
    text(line.strip_prefix(b"Caused by: ").unwrap_or(line).trim_ascii())
}

/// Each invalid UTF-8 byte, or half a character, becomes three bytes, so the text must be cut again.
pub(super) fn text(line: &[u8]) -> String {
    let mut text = String::from_utf8_lossy(line).into_owned();
    let cut = (0..=LAST_LINE_CAP).rev().find(|cut| text.is_char_boundary(*cut)).unwrap_or(0);
    text.truncate(cut);
    text
}

/// Text to search for in every line. It is prepared once, so that a search of 200 bytes takes only nanoseconds.
#[derive(Debug)]
pub struct SearchText(Finder<'static>);

impl SearchText {
    pub fn new(text: &'static str) -> SearchText {
        SearchText(Finder::new(text))
    }

    pub fn is_in(&self, line: &[u8]) -> bool {
        self.0.find(line).is_some()
    }

    /// The part of `line` after the first match.
    pub fn after<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        line.get(self.0.find(line)? + self.0.needle().len()..)
    }
}

/// One known trouble and how to recognise it. `signatures.toml` explains the fields.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
struct Row {
    #[serde(flatten)]
    signature: Signature,
    patterns: Vec<Pattern>,
    #[serde(default)]
    in_records: Vec<Pattern>,
    #[serde(default)]
    name_after: Vec<&'static str>,
    #[serde(default)]
    quote_after: Vec<&'static str>,
    #[serde(default)]
    partition_after: Vec<&'static str>,
    /// `None` if this trouble never ends a JVM.
    weight: Option<u8>,
    #[serde(default)]
    at_any_level: bool,
    #[serde(default)]
    in_frames: bool,
    #[serde(default)]
    reach: Reach,
    running: Option<Running>,
}

impl Row {
    fn is_of(&self, role: Role) -> bool {
        // A controller has the troubles of a broker, because it is the same program.
        let role = if role == Role::Controller { Role::Kafka } else { role };
        self.signature.role.is_none_or(|only_role| only_role == role)
    }

    /// Whether records of this level are searched for this trouble.
    fn counts_at(&self, level: Priority) -> bool {
        level <= Priority::Error || self.at_any_level || self.running.is_some()
    }

    fn is_in(&self, line: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| pattern.fits(line))
    }

    fn partition_in(&self, line: &[u8]) -> Option<String> {
        let rest = self.partition_after.iter().find_map(|before| SearchText::new(before).after(line))?;
        let word = rest.split(|byte| !byte.is_ascii_alphanumeric() && !b"._-:".contains(byte)).next()?;
        // Kafka 4 may put the id of the topic before it.
        word.split(|byte| *byte == b':').rfind(|part| !part.is_empty()).map(text)
    }

    fn class_in(&self, line: &[u8]) -> Option<String> {
        if let Some(quote) = self.quote_after.iter().find_map(|before| SearchText::new(before).after(line)) {
            return Some(text(quote.trim_ascii()).trim_end_matches('.').replace(char::is_control, " "));
        }
        let rest = self.name_after.iter().find_map(|before| SearchText::new(before).after(line))?;
        let name = rest.split(|byte| !byte.is_ascii_alphanumeric() && !b"._$".contains(byte)).next()?;
        (!name.is_empty()).then(|| text(name))
    }
}

/// Texts that a line must contain in this order.
#[derive(Debug, Deserialize)]
#[serde(from = "&'static str", bound(deserialize = "'de: 'static"))]
pub struct Pattern(Vec<SearchText>);

impl From<&'static str> for Pattern {
    fn from(text: &'static str) -> Pattern {
        Pattern(text.split('*').filter(|part| !part.is_empty()).map(SearchText::new).collect())
    }
}

impl Pattern {
    pub fn fits(&self, line: &[u8]) -> bool {
        self.0.iter().try_fold(line, |rest, part| part.after(rest)).is_some()
    }
}

/// How long a trouble can explain an exit after it was logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Reach {
    /// Only near the exit.
    #[default]
    Near,
    /// Only near the exit of a run that has not completed its startup.
    Start,
    /// Always, because no run survives it.
    Fatal,
}

/// How long a running JVM has a trouble that it reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Running {
    /// As long as the JVM continues to report it.
    WhileReported,
    /// The same, once it keeps repeating: a change of the leader can cause a few such records.
    WhileRepeated,
    UntilRestart,
}

/// The rows of `signatures.toml`, grouped by the lines that are searched for them. Most lines are neither frames nor
/// warnings, and only a few rows apply to such lines.
struct Table {
    at_any_level: Vec<Row>,
    frames: Vec<Row>,
    others: Vec<Row>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    #[derive(Deserialize)]
    #[serde(bound(deserialize = "'de: 'static"))]
    struct File {
        signature: Vec<Row>,
    }
    #[expect(clippy::expect_used, reason = "the file is part of the program, and tests parse it")]
    let file: File = toml::from_str(include_str!("signatures.toml")).expect("the table of known problems");
    let (at_any_level, others): (Vec<Row>, Vec<Row>) =
        file.signature.into_iter().partition(|row: &Row| row.at_any_level);
    let (frames, others) = others.into_iter().partition(|row: &Row| row.in_frames);
    Table { at_any_level, frames, others }
});

pub fn signatures() -> impl Iterator<Item = &'static Signature> {
    let Table { at_any_level, frames, others } = &*TABLE;
    at_any_level.iter().chain(frames).chain(others).map(|row| &row.signature)
}

/// ClientCnxn.java, the ZooKeeper client that Kafka includes, logs this text before its session ID: "sessionid = 0x" up
/// to ZooKeeper 3.5, "session id = 0x" since 3.6 (Kafka 2.7 to 3.9).
static ESTABLISHED: LazyLock<SearchText> =
    LazyLock::new(|| SearchText::new("Session establishment complete on server "));
/// The text before the session ID, which distinguishes the ID from an address before it. The first letters are omitted,
/// so that both spellings match.
static NUMBER: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("id = 0x"));
/// BrokerLifecycleManager logs: "Successfully registered broker 1 with broker epoch 27".
static REGISTERED: LazyLock<SearchText> = LazyLock::new(|| SearchText::new("Successfully registered broker "));
static EPOCH: LazyLock<SearchText> = LazyLock::new(|| SearchText::new(" with broker epoch "));

/// The ZooKeeper session that an output line names, or the broker epoch of a KRaft registration. A run that loses its
/// session gets a new one, so the last one counts.
///
/// ZooKeeper prints the ID, a Java long, as the hexadecimal digits of its bits. The highest values of `myid` make it
/// negative.
pub fn session_of(line: &[u8]) -> Option<SessionId> {
    let Some(session) = ESTABLISHED.after(line) else { return epoch_of(line) };
    let number = NUMBER.after(session)?;
    // At the very end of a line the number may be truncated. In a complete line the negotiated timeout always follows.
    let digits = number.get(..number.iter().position(|byte| *byte == b',')?)?;
    let bits = u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
    Some(SessionId(bits.cast_signed()))
}

/// A truncated epoch belongs to no running broker, so a request to close that registration is refused.
fn epoch_of(line: &[u8]) -> Option<SessionId> {
    let number = EPOCH.after(REGISTERED.after(line)?)?;
    let digits = number.split(|byte| !byte.is_ascii_digit()).next()?;
    std::str::from_utf8(digits).ok()?.parse().ok().map(SessionId)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_log_manager_reports_that_the_logs_are_closed() {
        let closed = |line: &str| {
            let mut watch = EvidenceWatch::new(Role::Kafka);
            watch.line(line.as_bytes());
            watch.closed()
        };
        assert!(closed("[2026-12-22 17:56:04,406] INFO Shutdown complete. (kafka.log.LogManager)"));
        assert!(closed(
            "[2026-12-22 17:56:04,406] INFO Shutdown complete. (org.apache.kafka.storage.internals.log.LogManager)\n"
        ));
        assert!(!closed("[2026-12-22 17:56:04,364] INFO Shutting down. (kafka.log.LogManager)"));
        assert!(!closed("[2026-12-22 17:56:04,364] INFO Shutdown complete. (kafka.server.ReplicaManager)"));
    }

    #[test]
    fn texts_are_found_only_in_their_order() {
        let fits = |pattern: &'static str, line: &str| Pattern::from(pattern).fits(line.as_bytes());
        assert!(fits("id*match id*in", "id 1 doesn't match id 2 in it"));
        assert!(!fits("in it*id", "id 1 doesn't match id 2 in it"));
        assert!(!fits("aab*b", "aab") && fits("*aab*", "aaab!"));
        assert_eq!(SearchText::new("aab").after(b"aaab!"), Some(b"!".as_slice()));
    }

    fn check(line: &str, expected: Option<i64>) {
        assert_eq!(session_of(line.as_bytes()), expected.map(SessionId), "{line}");
    }

    #[test]
    fn both_spellings_name_their_session() {
        let layout = "[2020-08-06 10:11:12,345] INFO Session establishment complete on server";
        check(
            &format!(
                "{layout} localhost/127.0.0.1:2181, sessionid = 0x100019b71110000, negotiated timeout = 18000 (o.a.z.ClientCnxn)"
            ),
            Some(0x0100_019b_7111_0000),
        );
        check(
            &format!(
                "{layout} kafkanode2/10.0.2.5:2181, session id = 0x2000012345, negotiated timeout = 18000 (o.a.z.C)"
            ),
            Some(0x20_0001_2345),
        );
        check(
            "Session establishment complete on server a/1.2.3.4:1, sessionid = 0xff00000000000001, negotiated timeout = 6000",
            Some(-0x00ff_ffff_ffff_ffff),
        );
    }

    #[test]
    fn other_lines_name_no_session() {
        check(
            "[2020-08-06 10:11:12,345] INFO Session: 0x100019b71110000 closed (org.apache.zookeeper.ZooKeeper)",
            None,
        );
        check("Session establishment complete on server a/1.2.3.4:1, sessionid = 0x, negotiated timeout = 6000", None);
        check("Session establishment complete on server a/1.2.3.4:1, sessionid = 0x10000", None);
        check(
            "Session establishment complete on server a, sessionid = 0x10000000000000000, negotiated timeout = 1",
            None,
        );
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(head in proptest::collection::vec(any::<u8>(), 0..40), tail in proptest::collection::vec(any::<u8>(), 0..40)) {
            let mut line = head;
            line.extend_from_slice(b"Session establishment complete on server ");
            line.extend_from_slice(b"sessionid = 0x");
            line.extend_from_slice(&tail);
            let _ = session_of(&line);
        }
    }
}
