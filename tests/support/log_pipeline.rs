//! The supervisor's handling of one JVM's output, for `cargo xtask bench logs`: the program reads lines from a pipe on
//! stdin, frames them, passes them to the evidence watches and to the log thread, on the same runtime as the
//! supervisor.
//!
//! The log goes to stderr, or to journald with `--journal`. With `--paced` the program reads no faster than the log
//! thread writes, so that no entry is folded or dropped. Only the benchmark needs this; the supervisor never waits. At
//! the end of the pipe it prints one line of `key=number`: `said entries folded dropped` (records), `cpu_us` (all
//! threads), `reading_us` (this thread), `wall_us`, all measured from the first byte to the last entry, and `hwm_kb`
//! (VmHWM).

use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use kafka_node::config::JournalChoice;
use kafka_node::jvm::{ByteHandler, DRAIN_LIMIT, Drained, drain};
use kafka_node::logs::entries::Journal;
use kafka_node::logs::log::{self, Source};
use kafka_node::logs::{
    Counts, EvidenceWatch, Framer, Lines, LogRecord, Origin, QUIET, RecordHandler, StartupWatch, session_of,
};
use kafka_node::model::{BrokerId, Role, RunId};
use nix::sys::resource::{UsageWho, getrusage};
use tokio::net::unix::pipe;

/// With `--paced`, the maximum number of waiting entries: few enough that no queue starts to fold.
const WAITING: u64 = 1024;
/// The default of `[log] fold_after`.
const FOLD_AFTER: u32 = 200;
/// The maximum time to write the waiting entries after the pipe was closed.
const PATIENCE: Duration = Duration::from_secs(100);

fn main() -> io::Result<()> {
    let asked = |word: &str| std::env::args().any(|argument| argument == word);
    let choice = if asked("--journal") { JournalChoice::Journal } else { JournalChoice::Stderr };
    let paced = asked("--paced");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut way = Way::open(choice)?;
    way.paced = paced;
    let drained = runtime.block_on(async {
        let mut pipe = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
        Ok::<_, io::Error>(drain(&mut pipe, std::future::pending(), DRAIN_LIMIT, &mut way).await)
    })?;
    let begun = way.begun;
    if let Drained::Failed(error) = drained {
        return Err(error);
    }
    let reading = spent(UsageWho::RUSAGE_THREAD);
    let Counts { received: said, entries, folded, dropped, .. } = way.end()?;
    let (at, cpu_before, reading_before) =
        begun.unwrap_or_else(|| (Instant::now(), spent(UsageWho::RUSAGE_SELF), spent(UsageWho::RUSAGE_THREAD)));
    println!(
        "log-pipeline: said={said} entries={entries} folded={folded} dropped={dropped} cpu_us={} reading_us={} wall_us={} hwm_kb={}",
        spent(UsageWho::RUSAGE_SELF).saturating_sub(cpu_before).as_micros(),
        reading.saturating_sub(reading_before).as_micros(),
        at.elapsed().as_micros(),
        peak()?
    );
    Ok(())
}

/// The path of a line through the library.
struct Way {
    lines: Lines,
    framer: Framer,
    to: To,
    paced: bool,
    /// The time of the first bytes, and the CPU time used until then.
    begun: Option<(Instant, Duration, Duration)>,
}

impl ByteHandler for Way {
    fn bytes(&mut self, bytes: &[u8]) {
        self.begun
            .get_or_insert_with(|| (Instant::now(), spent(UsageWho::RUSAGE_SELF), spent(UsageWho::RUSAGE_THREAD)));
        let Way { lines, framer, to, .. } = self;
        lines.push(bytes, |line| framer.line(line, to));
        while self.paced && self.to.journal.counts().unwritten > WAITING {
            std::thread::sleep(Duration::from_micros(50));
        }
    }

    fn quiet_after(&self) -> Option<Duration> {
        self.framer.is_open().then_some(QUIET)
    }

    fn quiet(&mut self) {
        self.framer.quiet(&mut self.to);
    }
}

/// The receivers of framed records.
struct To {
    startup: StartupWatch,
    evidence: EvidenceWatch,
    journal: Journal,
}

impl RecordHandler for To {
    fn record(&mut self, said: &LogRecord<'_>) {
        self.journal.record(Origin::Kafka, RunId(0x1a2c), said);
    }

    fn line(&mut self, line: &[u8]) {
        self.startup.line(line);
        self.evidence.line(line);
        let _ = session_of(line);
    }
}

impl Way {
    fn open(choice: JournalChoice) -> io::Result<Way> {
        let journal = log::start(choice, Source { broker: Some(BrokerId(1)), fold_after: FOLD_AFTER }, || None)?;
        let to = To { startup: StartupWatch::new(Role::Kafka), evidence: EvidenceWatch::new(Role::Kafka), journal };
        Ok(Way { lines: Lines::default(), framer: Framer::stdout(), to, paced: false, begun: None })
    }

    fn end(self) -> io::Result<Counts> {
        let Way { mut lines, mut framer, mut to, .. } = self;
        lines.flush(|line| framer.line(line, &mut to));
        framer.flush(&mut to);
        match to.journal.close(PATIENCE) {
            0 => Ok(to.journal.counts()),
            left => Err(io::Error::other(format!("not all was written: {left} entries"))),
        }
    }
}

fn spent(who: UsageWho) -> Duration {
    let usage = getrusage(who).ok();
    let time = |time: nix::sys::time::TimeVal| {
        Duration::new(u64::try_from(time.tv_sec()).unwrap_or(0), u32::try_from(time.tv_usec()).unwrap_or(0) * 1000)
    };
    usage.map_or(Duration::ZERO, |usage| time(usage.user_time()) + time(usage.system_time()))
}

/// VmHWM in kB.
fn peak() -> io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let number = line.and_then(|line| line.split_whitespace().next()).and_then(|word| word.parse().ok());
    number.ok_or_else(|| io::Error::other("no VmHWM in /proc/self/status"))
}
