//! `cargo xtask bench logs`: measures the path of a JVM's log line from its pipe to the journal: alone, in a flood, and
//! into a real journald compared with plain stdout and with bare native senders. Each figure is printed with its limit.
//! No JVM runs, because its own logging costs ten times what is measured here.
//!
//! The input resembles that of a busy broker: records of 100 to 250 bytes from 20 loggers (`xtask/logs/records.tsv`),
//! some with a stack trace. Each has a number, so that lost and duplicate records can be counted. The records go into a
//! pipe. At its other end runs kafka-node's own code from the pipe to the log thread, in a separate process
//! (`tests/support/log_pipeline.rs`).

mod journald;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use super::{Figures, line, sum_up};
use crate::cargo;
use crate::cluster::within;
use crate::process;
use crate::task::{Task, check_interrupt, wait};
use journald::Sender;

/// The read rate of the slow reader in bytes per second: 14,000 records, as measured with journald 219.
const SLOW: f64 = 14_000.0 * 200.0;
/// Logger, level, thread and message of each kind of record; `#` is replaced by a number.
const KINDS: &str = include_str!("../../logs/records.tsv");
/// If stack traces are requested, one record in this many has one.
const TRACE_EVERY: usize = 200;
/// The text before the number of a record, and the digits of the number.
const NUMBER_PREFIX: &str = "seq=";
const DIGITS: usize = 9;
const DATE: &str = "2026-11-22 10:11:12,345";
const FRAME: &str = "\tat org.apache.kafka.common.network.Selector.pollSelectionKeys(Selector.java:561)\n";
/// The size of the supervisor's own pipes.
const PIPE: i32 = 1 << 20;
/// The maximum time for the listener to write everything that it has read, after its pipe is closed.
const LIMIT: Duration = Duration::from_secs(120);
/// The interval at which a writer retries a full pipe, or checks the clock while no record is due.
const RETRY_INTERVAL: Duration = Duration::from_micros(500);

/// The parts of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// The supervisor's side alone, with /dev/null as its journal
    Pipeline,
    /// Records at a fixed rate: blocked writes, memory, exact counts
    Flood,
    /// Into a real journald, compared with other senders (needs root)
    Journald,
}

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Run only these parts (default: all)
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Records for the pipeline and for the flood; each sender to journald sends a fifth of them
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
    lines: u64,
    /// Records per second of the flood
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Runs of the pipeline, and of each sender to journald in turn
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// The build profile: release, fast or debug
    #[arg(long, default_value = "release", value_parser = ["release", "fast", "debug"])]
    profile: String,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let program = cargo::example(task, "log-pipeline", &options.profile)?;
    task.print(format!("logs: {} records of 100 to 250 bytes", options.lines));
    let asked = |part| options.only.is_empty() || options.only.contains(&part);
    within(task, "logs", false, |dir| {
        if asked(Part::Pipeline) {
            pipeline(task, &program, options).context("measure the pipeline alone")?;
        }
        if asked(Part::Flood) {
            flood(task, &program, options).context("measure a flood")?;
        }
        if asked(Part::Journald) {
            into_journald(task, dir, &program, options).context("measure into journald")?;
        }
        Ok(())
    })
}

fn pipeline(task: &Task, program: &Path, options: &Options) -> Result<()> {
    let records = Records::new(Form::Framed, true);
    // With `--paced` the listener reads no faster than its log thread writes, so that no record is folded and each
    // takes the whole path.
    for (how, argument) in [("every record written", Some("--paced")), ("as fast as it reads", None)] {
        let mut runs = Vec::new();
        for _ in 0..options.runs {
            let mut command = Command::new(program);
            command.args(argument);
            let feed = |pipe| write_fast(pipe, &records, options.lines);
            let ((), report) = run_listener(command, Stdio::null(), feed)?;
            let cpu = report.each("cpu_us");
            let figures = vec![
                ("CPU per record, us (limit 3)", cpu),
                ("of this reading, framing and watching, us", report.each("reading_us")),
                ("records per second and core (limit 500000)", 1e6 / cpu),
            ];
            task.print(format!("logs: pipeline, {how}: {}; {}", line(&figures), report.account(options.lines)));
            runs.push(figures);
        }
        sum_up(task, &format!("logs: {how}"), &runs);
    }
    Ok(())
}

fn flood(task: &Task, program: &Path, options: &Options) -> Result<()> {
    let records = Records::new(Form::Framed, true);
    for (what, errors) in [("log to /dev/null", Stdio::null()), ("log read at 2.8 MB/s", slow_reader()?)] {
        let feed = |pipe| write_at_rate(pipe, &records, options.lines, options.rate);
        let (flood, report) = run_listener(Command::new(program), errors, feed)?;
        task.print(format!(
            "logs: flood, {what}: {flood:?} (blocked: limit 0); VmHWM {} kB (limit 12000), {:.2} us CPU per record; {}",
            report.of("hwm_kb"),
            report.each("cpu_us"),
            report.account(options.lines)
        ));
    }
    Ok(())
}

fn into_journald(task: &Task, dir: &Path, program: &Path, options: &Options) -> Result<()> {
    let mut runs = Vec::new();
    for run in 1..=options.runs {
        let mut figures = Figures::new();
        for (sender, rate, ratio) in [
            (Sender::Ours, "kafka-node, pipe to journal: records per second", ""),
            (Sender::Stdout, "plain stdout stream: records per second", "kafka-node / plain stdout stream (limit 0.9)"),
            (Sender::Bare, "bare native, 1 field: records per second", "kafka-node / bare native, 1 field (limit 0.9)"),
            (
                Sender::SameFields,
                "bare native, same fields: records per second",
                "kafka-node / same fields (limit 0.9)",
            ),
        ] {
            let (sent, note) = sender.send(dir, program, options.lines / 5).context(rate)?;
            task.print(format!("logs: journald, {run}, {rate} {sent:.0}; {note}"));
            figures.push((rate, sent));
            if sender != Sender::Ours {
                figures.push((ratio, figures[0].1 / sent));
            }
        }
        runs.push(figures);
    }
    sum_up(task, "logs: journald", &runs);
    Ok(())
}

/// A stderr that is read as slowly as journald 219 accepts records. The thread ends when the pipe is closed.
fn slow_reader() -> Result<Stdio> {
    let (mut near, far) = std::io::pipe()?;
    std::thread::spawn(move || {
        let mut piece = vec![0; 16 * 1024];
        while let Ok(n @ 1..) = near.read(&mut piece) {
            std::thread::sleep(Duration::from_secs_f64(n as f64 / SLOW));
        }
    });
    Ok(Stdio::from(OwnedFd::from(far)))
}

/// The format of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// As kafka-node's log4j file writes it: control characters between the fields, and a marker at the end.
    Framed,
    /// As Kafka's stock log4j file writes it: `[date] LEVEL message (logger)`.
    Stock,
    /// `MESSAGE=` and the message, as one datagram of journald's native protocol.
    Native,
    /// The same with the nine fields that kafka-node sends.
    Fields,
}

/// An endless sequence of records. Each entry is the text before and after the number; it is built once, because
/// formatting costs more than what is measured.
#[derive(Debug)]
struct Records(Vec<(String, String)>);

impl Records {
    /// Records in this format. All have one line, except for stack traces if `traces` is set.
    fn new(form: Form, traces: bool) -> Self {
        let kinds = KINDS.lines().cycle().zip(0..TRACE_EVERY).map(|(kind, index)| {
            let [logger, level, thread, shape] = std::array::from_fn(|n| kind.split('\t').nth(n).unwrap_or_default());
            // The message contains numbers of various lengths. The last one is the number of the record.
            let message = format!("{} {NUMBER_PREFIX}#", shape.replace('#', &(index * 7919 % 100_003).to_string()));
            // 14 lines, as log4j writes them: each ends with a newline.
            let trace = format!("java.io.IOException: Connection to node {index} failed\n{}", FRAME.repeat(13));
            let trace = if traces && index == TRACE_EVERY / 2 { trace } else { String::new() };
            let text = match form {
                Form::Framed => {
                    format!("\u{1e}{level}\u{1f}{DATE}\u{1f}{logger}\u{1f}{thread}\u{1f}{message}\u{1f}{trace}\u{1e}\n")
                }
                Form::Stock => format!("[{DATE}] {level} {message} ({logger})\n{trace}"),
                Form::Native => format!("MESSAGE={message}\n"),
                Form::Fields => format!(
                    "PRIORITY=6\nMESSAGE={message}\nSYSLOG_IDENTIFIER=kafka\nLOGGER={logger}\nTHREAD={thread}\n\
                     KAFKA_BROKER_ID=1\nKAFKA_NODE_RUN=1a2c\nSYSLOG_TIMESTAMP={DATE}\nCODE_FUNC=x\n"
                ),
            };
            text.split_once('#').map(|(before, after)| (before.to_owned(), after.to_owned())).unwrap_or_default()
        });
        Self(kinds.collect())
    }

    /// Appends the record with this number to `text`.
    fn put(&self, number: u64, text: &mut Vec<u8>) {
        let (before, after) = &self.0[usize::try_from(number).unwrap_or(0) % self.0.len()];
        text.extend(before.as_bytes());
        text.extend(format!("{number:0DIGITS$}").as_bytes());
        text.extend(after.as_bytes());
    }

    /// Passes this many records to `take`, one by one.
    fn each(&self, count: u64, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut text = Vec::new();
        for number in 0..count {
            check_interrupt()?;
            text.clear();
            self.put(number, &mut text);
            take(&text)?;
        }
        Ok(())
    }
}

/// The record number in a line.
fn number_in(line: &[u8]) -> Option<usize> {
    let at =
        line.windows(NUMBER_PREFIX.len()).position(|window| window == NUMBER_PREFIX.as_bytes())? + NUMBER_PREFIX.len();
    std::str::from_utf8(line.get(at..at + DIGITS)?).ok()?.parse().ok()
}

/// The counters that the listener prints when it exits: records read, entries, folded, dropped; times in microseconds,
/// memory in kB.
#[derive(Debug)]
struct Report(BTreeMap<String, u64>);

impl Report {
    fn read(text: &str) -> Self {
        let pair =
            |word: &str| word.split_once('=').and_then(|(key, value)| Some((key.to_owned(), value.parse().ok()?)));
        Self(text.split_whitespace().filter_map(pair).collect())
    }

    /// One of the counters.
    fn of(&self, key: &str) -> u64 {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// A counter divided by the number of records that the listener read.
    fn each(&self, key: &str) -> f64 {
        self.of(key) as f64 / self.of("said").max(1) as f64
    }

    /// Describes whether every record is accounted for.
    fn account(&self, written: u64) -> String {
        let [said, entries, folded, dropped] = ["said", "entries", "folded", "dropped"].map(|key| self.of(key));
        let exact = said == written && entries + folded + dropped == said;
        let verdict = if exact { "exact" } else { "NOT EXACT" };
        format!("written {written}, read {said} = {entries} entries + {folded} folded + {dropped} dropped: {verdict}")
    }
}

/// Runs the listener, writes to its pipe with `feed`, closes the pipe, and returns the listener's report.
fn run_listener<T>(mut command: Command, errors: Stdio, feed: impl FnOnce(File) -> Result<T>) -> Result<(T, Report)> {
    let (near, far) = std::io::pipe()?;
    fcntl(&far, FcntlArg::F_SETPIPE_SZ(PIPE)).with_context(|| format!("give a pipe {PIPE} bytes"))?;
    command.stdin(Stdio::from(OwnedFd::from(near))).stdout(Stdio::piped()).stderr(errors).process_group(0);
    let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
    // `command` still holds our copy of the read end of the pipe.
    drop(command);
    let fed = feed(File::from(OwnedFd::from(far)));
    let ended = fed.and_then(|fed| Ok((fed, wait(LIMIT, "the listener to exit", || Ok(child.try_wait()?))?)));
    process::stop(&mut child);
    let (fed, status) = ended?;
    let mut text = String::new();
    child.stdout.take().map_or(Ok(0), |mut out| out.read_to_string(&mut text))?;
    ensure!(status.success(), "the listener exited ({status}): {text}");
    Ok((fed, Report::read(&text)))
}

/// Writes this many records as fast as the pipe accepts them, many in one write. Closes the pipe.
fn write_fast(mut pipe: File, records: &Records, count: u64) -> Result<()> {
    let mut text = Vec::new();
    for number in 0..count {
        records.put(number, &mut text);
        if text.len() >= 1 << 20 || number + 1 == count {
            check_interrupt()?;
            pipe.write_all(&text).context("write records")?;
            text.clear();
        }
    }
    Ok(())
}

/// The result of a flood.
#[derive(Debug, Clone, Copy, Default)]
struct Flood {
    /// How often the pipe was full. A thread of the JVM would have blocked there.
    blocked: u64,
    /// The total time for which the pipe was full.
    waited: Duration,
    /// The largest delay of this writer itself, when it got no CPU.
    late: Duration,
    /// The time from the first record to the last.
    took: Duration,
}

/// Writes this many records at a rate per second, and counts every time the pipe is full. Closes the pipe.
fn write_at_rate(mut pipe: File, records: &Records, count: u64, rate: u64) -> Result<Flood> {
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).context("make a pipe non-blocking")?;
    let mut flood = Flood::default();
    let (begun, mut number) = (Instant::now(), 0.0);
    records.each(count, |record| {
        // After a wait, the writer continues at its normal rate. It does not catch up.
        let due = Duration::from_secs_f64(number / rate as f64) + flood.waited;
        number += 1.0;
        while begun.elapsed() < due {
            std::thread::sleep(RETRY_INTERVAL);
        }
        flood.late = flood.late.max(begun.elapsed().saturating_sub(due));
        put(&mut pipe, record, &mut flood)
    })?;
    flood.took = begun.elapsed();
    Ok(flood)
}

fn put(pipe: &mut File, mut bytes: &[u8], flood: &mut Flood) -> Result<()> {
    let mut since = None;
    while !bytes.is_empty() {
        match pipe.write(bytes) {
            Ok(n) => bytes = bytes.get(n..).unwrap_or_default(),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if since.is_none() {
                    since = Some(Instant::now());
                    flood.blocked += 1;
                }
                check_interrupt()?;
                std::thread::sleep(RETRY_INTERVAL);
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error).context("write a record"),
        }
    }
    flood.waited += since.map_or(Duration::ZERO, |since| since.elapsed());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_as_long_as_kafkas_and_each_shows_its_number() {
        let (records, mut text) = (Records::new(Form::Stock, true), Vec::new());
        (7_000..7_400).for_each(|number| records.put(number, &mut text));
        let text = String::from_utf8_lossy(&text).into_owned();
        let heads: Vec<&str> = text.lines().filter(|line| line.starts_with('[')).collect();
        let numbers = heads.iter().filter_map(|line| number_in(line.as_bytes()));
        assert_eq!(numbers.collect::<Vec<_>>(), (7_000..7_400).collect::<Vec<_>>());
        for line in heads {
            assert!((100..=250).contains(&line.len()), "{} bytes: {line}", line.len());
        }
    }

    #[test]
    fn a_framed_record_has_six_fields_between_its_marks() -> Result<()> {
        let mut traces = 0;
        Records::new(Form::Framed, true).each(200, |record| {
            assert!(record.starts_with(b"\x1e") && record.ends_with(b"\x1e\n"), "{record:?}");
            assert_eq!(record.iter().filter(|byte| **byte == 0x1f).count(), 5);
            traces += usize::from(record.windows(4).any(|window| window == b"\tat "));
            Ok(())
        })?;
        assert_eq!(traces, 1);
        Ok(())
    }

    fn received(feed: impl FnOnce(File, &Records) + Send) -> Vec<usize> {
        let (mut near, far) = std::io::pipe().expect("a pipe");
        std::thread::scope(|scope| {
            scope.spawn(move || feed(File::from(OwnedFd::from(far)), &Records::new(Form::Stock, false)));
            let mut text = String::new();
            near.read_to_string(&mut text).expect("text");
            text.lines().filter_map(|line| number_in(line.as_bytes())).collect()
        })
    }

    #[test]
    fn every_record_is_written_once_and_in_order_either_way() {
        let expected: Vec<usize> = (0..25_000).collect();
        assert_eq!(received(|pipe, records| write_fast(pipe, records, 25_000).expect("written")), expected);
        let flooded = received(|pipe, records| {
            let flood = write_at_rate(pipe, records, 25_000, 1_000_000).expect("written");
            assert!(flood.took >= Duration::from_millis(24), "{flood:?}");
        });
        assert_eq!(flooded, expected);
    }

    #[test]
    fn a_pipe_that_is_full_is_counted() {
        let (mut near, far) = std::io::pipe().expect("a pipe");
        let reader = std::thread::spawn(move || {
            // The reader takes at most 4 MB per second, but the writer writes 3 MB at once.
            let mut piece = [0; 4096];
            let mut heard = 0;
            while let Ok(n @ 1..) = near.read(&mut piece) {
                heard += n;
                std::thread::sleep(Duration::from_millis(1));
            }
            heard
        });
        let records = Records::new(Form::Stock, false);
        let flood = write_at_rate(File::from(OwnedFd::from(far)), &records, 20_000, 100_000_000).expect("written");
        assert!(flood.blocked > 0 && flood.waited > Duration::ZERO, "{flood:?}");
        assert!(reader.join().expect("a reader") > 2_000_000);
    }

    #[test]
    fn a_report_is_read_by_name_and_accounts_for_every_record() {
        let text =
            "log-pipeline: said=10 entries=7 folded=2 dropped=1 cpu_us=20 reading_us=12 wall_us=30 hwm_kb=4000\n";
        let report = Report::read(text);
        assert_eq!((report.of("hwm_kb"), report.each("cpu_us")), (4000, 2.0));
        assert!(report.account(10).ends_with(": exact"), "{}", report.account(10));
        assert!(report.account(11).ends_with("NOT EXACT"), "one was not read");
        assert!(Report::read("said=10 entries=11").account(10).ends_with("NOT EXACT"), "one counts twice");
    }
}
