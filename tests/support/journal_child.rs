//! The two processes that tests/system/journald.rs runs in its own mount namespace: `send` logs with the production
//! code, and `hold` starts journald as systemd does.
//!
//! Both read commands from stdin, answer each with one line on stdout, and exit at the end of stdin. Commands of
//! `send`: `full` (an entry with every field), `own` (an entry of kafka-node itself), `text PRIORITY BYTES TAG`,
//! `stream N PACE_US TAG` (N numbered INFO entries; the answer is the longest time for which one of them blocked the
//! caller), `flush MS`. Commands of `hold`: `start JOURNALD` (answers with the pid), `reap` (waits until journald
//! exits).

use std::io::{BufRead, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use kafka_node::config::JournalChoice;
use kafka_node::logs::entries::Journal;
use kafka_node::logs::log::{self, Source};
use kafka_node::logs::{Entry, LogRecord, Origin};
use kafka_node::model::{BrokerId, EventId, Priority, RunId};
use nix::sys::socket::{setsockopt, sockopt};

/// `hold` creates this file whenever it starts a journald.
const STARTED: &str = "/run/journald-started";
/// The path of the native socket, which systemd creates.
const SOCKET: &str = "/run/systemd/journal/socket";

/// Answers a command.
type Answers = dyn FnMut(&str) -> std::io::Result<String>;

fn main() -> std::io::Result<()> {
    let mode = std::env::args().nth(1).unwrap_or_default();
    let mut answers: Box<Answers> = match mode.as_str() {
        "send" => {
            let mut sender = Sender::start()?;
            Box::new(move |word| sender.answer(word))
        }
        "hold" | "bare" => {
            let mut holder = Holder::new(mode == "hold")?;
            Box::new(move |word| holder.answer(word))
        }
        _ => return Err(std::io::Error::other("journal-child send|hold|bare")),
    };
    for line in std::io::stdin().lock().lines() {
        let answer = answers(&line?)?;
        let mut stdout = std::io::stdout().lock();
        writeln!(stdout, "{answer}")?;
    }
    Ok(())
}

/// The log thread and its input.
struct Sender {
    journal: Journal,
}

/// The start time of journald, which systemd reports in production.
fn journald_since() -> Option<SystemTime> {
    let marked = std::fs::metadata(STARTED).and_then(|mark| mark.modified());
    Some(marked.unwrap_or_else(|_| SystemTime::now()))
}

impl Sender {
    fn start() -> std::io::Result<Sender> {
        let source = Source { broker: Some(BrokerId(2)), fold_after: 200 };
        let journal = log::start(JournalChoice::Journal, source, journald_since)?;
        Ok(Sender { journal })
    }

    fn answer(&mut self, line: &str) -> std::io::Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |index: usize| words.get(index).and_then(|word| word.parse::<u64>().ok()).unwrap_or_default();
        let word = |index: usize| words.get(index).copied().unwrap_or_default();
        match word(0) {
            "full" => self.journal.send(full()),
            "own" => {
                let text = "kafka ended after 2.5 s\n  its last lines:\n  | one";
                let entry = Entry::own(Priority::Info, text);
                self.journal.send(Entry { run: Some(RunId(0xab)), event: Some(EventId::ENDED_AGAIN), ..entry });
            }
            "text" => {
                let priority = match word(1) {
                    "critical" => Priority::Critical,
                    "error" => Priority::Error,
                    "warning" => Priority::Warning,
                    "debug" => Priority::Debug,
                    _ => Priority::Info,
                };
                self.journal.send(kafka(priority, text(word(3), number(2))));
            }
            "stream" => {
                let mut longest = Duration::ZERO;
                for n in 0..number(1) {
                    let entry = kafka(Priority::Info, format!("{} {n}", word(3)));
                    let begun = Instant::now();
                    self.journal.send(entry);
                    longest = longest.max(begun.elapsed());
                    if number(2) > 0 {
                        std::thread::sleep(Duration::from_micros(number(2)));
                    }
                }
                return Ok(longest.as_micros().to_string());
            }
            // Log it like the output of a JVM, which is folded when journald would drop it.
            "flood" => (0..number(1)).for_each(|n| self.said(Priority::Info, &format!("{} {n}", word(2)))),
            "cry" => self.said(Priority::Error, word(1)),
            "flush" => {
                let left = self.journal.close(Duration::from_millis(number(1)));
                return Ok(format!("left {left} dropped {}", self.journal.counts().lost()));
            }
            _ => return Ok("what?".to_owned()),
        }
        Ok("ok".to_owned())
    }
}

impl Sender {
    fn said(&self, priority: Priority, message: &str) {
        let record = LogRecord {
            time: b"2020-08-06 10:11:12,345",
            logger: b"kafka.log.Log",
            thread: b"main",
            ..LogRecord::plain(priority, message.as_bytes())
        };
        self.journal.record(Origin::Kafka, RunId(7), &record);
    }
}

fn kafka(priority: Priority, text: String) -> Entry {
    Entry { origin: Origin::Kafka, run: Some(RunId(7)), ..Entry::own(priority, text) }
}

/// A text of `bytes` bytes that starts with `tag`. Its lines have 100 bytes, each with its number, so that the test
/// finds lost and duplicate parts.
fn text(tag: &str, bytes: u64) -> String {
    let mut text = format!("{tag}\n");
    let mut line = 0;
    while (text.len() as u64) < bytes {
        line += 1;
        text.push_str(&format!("{line:0>99}\n"));
    }
    text.truncate(usize::try_from(bytes).unwrap_or_default());
    text
}

fn full() -> Entry {
    Entry {
        origin: Origin::Kafka,
        priority: Priority::Error,
        text: "Error while flushing log ü\njava.io.IOException: No space left on device\n\tat a.B.c(B.java:1)\n\
               Caused by: java.lang.IllegalStateException: x=1\n\t... 3 more"
            .to_owned(),
        logger: "kafka.log.LogManager".to_owned(),
        thread: "kafka-scheduler-1".to_owned(),
        exception: "java.lang.IllegalStateException".to_owned(),
        time: "2020-08-06 10:11:12,345".to_owned(),
        run: Some(RunId(0xab)),
        event: Some(EventId::ENDED_AGAIN),
        folded: Some(4211),
    }
}

/// The parent of journald. With a socket it acts like systemd, which keeps the socket open while journald is down.
/// Without one, journald creates its own.
struct Holder {
    socket: Option<UnixDatagram>,
    journald: Option<Child>,
}

impl Holder {
    fn new(held: bool) -> std::io::Result<Holder> {
        let socket = if held { Some(UnixDatagram::bind(SOCKET)?) } else { None };
        if let Some(socket) = &socket {
            // Like systemd's socket unit. With this option, messages that arrive before journald is up also contain the
            // sender's credentials.
            setsockopt(socket, sockopt::PassCred, &true)?;
        }
        Ok(Holder { socket, journald: None })
    }

    fn answer(&mut self, line: &str) -> std::io::Result<String> {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("start", program) => {
                std::fs::write(STARTED, "")?;
                let mut command = Command::new(program);
                if let Some(socket) = &self.socket {
                    // Passes the socket as descriptor 3, with the pid that journald expects.
                    const PASS: &str = "exec 3<&0 </dev/null; export LISTEN_FDS=1 LISTEN_PID=$$; exec \"$0\"";
                    command = Command::new("sh");
                    command.args(["-c", PASS, program]).stdin(Stdio::from(OwnedFd::from(socket.try_clone()?)));
                } else {
                    command.stdin(Stdio::null());
                }
                // journald writes to stderr only if it cannot continue.
                let child = command.stdout(Stdio::null()).spawn()?;
                let pid = child.id();
                self.journald = Some(child);
                Ok(pid.to_string())
            }
            ("reap", _) => {
                let status = self.journald.take().map(|mut child| child.wait());
                Ok(format!("{status:?}"))
            }
            _ => Ok("what?".to_owned()),
        }
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        if let Some(mut journald) = self.journald.take() {
            let _ = journald.kill();
            let _ = journald.wait();
        }
    }
}
