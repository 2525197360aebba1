//! Keeps orphans running: JVMs of an earlier supervisor, while no supervisor can start, usually because the
//! configuration is invalid. Their output must be read. A pipe without a reader fills up, and then the JVM blocks in
//! the middle of a log call: a typo in a configuration file would take down a healthy broker.
//!
//! `cli::run` calls this module, which reads the output, reports the problem, and waits until the configuration is
//! valid. It starts no JVM and makes no decisions about them. After a SIGTERM, `unsupervised` stops them.
//!
//! Effects: runs its own loop, reads pipes and `/proc`, writes to stderr; asks systemd about a shutdown.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::config::{Config, Source, secret_values};
use crate::jvm::{RunFile, RunProcess, adopt, alive, former};
use crate::logs::{Framer, Lines, LogRecord, QUIET, RecordHandler, readable};
use crate::machine::background::spawn_blocking;
use crate::machine::node_lock::{NodeLock, mark_stop, unmark_stop};
use crate::machine::proc::tagged_state_dirs;
use crate::machine::processes::command_line;
use crate::machine::reboot::await_going_down;
use crate::model::{Role, SystemOutcome};
use crate::plan::properties::parse;

use super::event_loop::{Before, SuccessorCheck};
use super::signal::{SignalRequest, Signals};
use super::systemd;
use super::unsupervised::{UnsupervisedStop, holds_stops};

/// Interval between two checks of the configuration.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between two starts that fail for a reason which only a start can check. Each one adds two entries to the
/// history.
const START_INTERVAL: Duration = Duration::from_secs(300);
/// Bytes per read.
const CHUNK: usize = 16 * 1024;

/// Why the supervisor cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Configuration,
    /// The operating system refused something, such as the control socket.
    Machine,
}

/// Why [`keep_orphans_running`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrphansEnd {
    /// No JVM without a supervisor is running.
    NoOrphans,
    /// The configuration is valid now: start the program again.
    ConfigValid,
    /// A stop was requested, and all JVMs have exited. `true` if all of them stopped cleanly.
    Stopped(bool),
}

/// A `state_dir` of this node with running JVMs but without a supervisor. A node can have several, because the setting
/// may have changed.
struct Orphans {
    state_dir: PathBuf,
    _lock: NodeLock,
}

/// Keeps reading the output of the running JVMs of the node `node_tag`, until `check` reports that the next supervisor
/// can start, or until a stop is requested.
pub fn keep_orphans_running(source: &Source, node_tag: &str, obstacle: Obstacle, check: &SuccessorCheck) -> OrphansEnd {
    let orphans: Vec<Orphans> = tagged_state_dirs(node_tag).into_iter().filter_map(find_orphans).collect();
    if orphans.is_empty() {
        return OrphansEnd::NoOrphans;
    }
    let config = former::for_stop(source, node_tag).ok();
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(wait_for_config(&orphans, config.as_ref(), obstacle, check)),
        Err(_) => OrphansEnd::NoOrphans, // the process exits as if no JVM were running
    }
}

/// Locks the node of `state_dir` if it has running JVMs and no supervisor.
fn find_orphans(state_dir: PathBuf) -> Option<Orphans> {
    let records = RunFile::read(&state_dir).ok()?;
    let has_running_jvm = records.runs.iter().any(|record| alive(&state_dir, record));
    let lock = if has_running_jvm { NodeLock::acquire(&state_dir).ok()? } else { return None };
    Some(Orphans { state_dir, _lock: lock })
}

async fn wait_for_config(
    orphans: &[Orphans],
    config: Option<&Config>,
    obstacle: Obstacle,
    check: &SuccessorCheck,
) -> OrphansEnd {
    let Ok(mut signals) = Signals::listen() else { return OrphansEnd::NoOrphans };
    let (until, status, interval) = match obstacle {
        Obstacle::Configuration => (
            "until the configuration is valid; their output is still logged. Correct the configuration; supervision then resumes automatically",
            "invalid configuration (see the journal): the JVMs run unsupervised until you correct it",
            CHECK_INTERVAL,
        ),
        Obstacle::Machine => (
            "until kafka-node can start; their output is still logged. Fix the error above; kafka-node tries again every 5 minutes",
            "kafka-node cannot start (see the journal): the JVMs run unsupervised; it tries again every 5 minutes",
            START_INTERVAL,
        ),
    };
    print_stderr(&format!("kafka-node: the JVMs of this node keep running, unsupervised, {until}"));
    let heartbeat = Arc::new(AtomicU64::new(0));
    let notifier = systemd::start(Arc::clone(&heartbeat));
    // systemd's watchdog applies here too, also during a long stop.
    tokio::spawn(async move {
        loop {
            heartbeat.fetch_add(1, Ordering::Relaxed);
            sleep(CHECK_INTERVAL).await;
        }
    });
    if let Ok(notifier) = &notifier {
        notifier.status(status);
    }
    let _running: Vec<RunProcess> = orphans.iter().flat_map(keep_reading).collect();
    let mut last_error = None;
    loop {
        tokio::select! {
            request = signals.next() => if let SignalRequest::Stop(cause) = request {
                print_stderr(&format!("kafka-node: stop requested by {cause}"));
                return OrphansEnd::Stopped(stop(orphans, config).await);
            },
            () = sleep(interval) => {
                let check = Arc::clone(check);
                let Ok(checked) = spawn_blocking(move || check(Before::HandOver)).await else { continue };
                let Err(error) = checked else { return OrphansEnd::ConfigValid };
                if last_error.replace(error.clone()).is_none_or(|last| last != error) {
                    print_stderr(&format!("kafka-node: the JVMs still run unsupervised: {error}"));
                }
            }
        }
    }
}

/// Reads the output of the node's running JVMs, with one task per pipe.
fn keep_reading(orphans: &Orphans) -> Vec<RunProcess> {
    let records = RunFile::read(&orphans.state_dir).unwrap_or_default();
    let adopted =
        records.runs.iter().filter_map(|record| adopt(&orphans.state_dir, record).ok().map(|run| (record.role, run)));
    adopted
        .map(|(role, mut running)| {
            let secrets = secrets_of(running.id.pid);
            if let Some(pipe) = running.stdout.take() {
                tokio::spawn(log_output(role, pipe, Framer::stdout().masking(secrets.clone())));
            }
            if let Some(pipe) = running.stderr.take() {
                tokio::spawn(log_output(role, pipe, Framer::stderr().masking(secrets)));
            }
            running
        })
        .collect()
}

/// The secrets that a JVM was started with: in its arguments, its environment, and the properties file that its last
/// argument names.
fn secrets_of(pid: i32) -> Vec<Vec<u8>> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let text = |bytes: io::Result<Vec<u8>>| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
    let (arguments, environment) = (text(command_line(&process)), text(fs::read(process.join("environ"))));
    let file = arguments.split_terminator('\0').next_back().and_then(|path| fs::read(path).ok());
    let options = arguments.split('\0').chain(environment.split('\0'));
    secret_values(&parse(&file.unwrap_or_default()), options).into_iter().map(String::into_bytes).collect()
}

async fn log_output(role: Role, mut pipe: pipe::Receiver, mut framer: Framer) {
    let mut lines = Lines::default();
    let mut chunk = vec![0; CHUNK];
    let mut out = OrphanOutput(role);
    loop {
        let read = match timeout(QUIET, pipe.read(&mut chunk)).await {
            Ok(Ok(0) | Err(_)) => break,
            Ok(Ok(read)) => read,
            Err(_) => {
                framer.quiet(&mut out);
                continue;
            }
        };
        lines.push(chunk.get(..read).unwrap_or_default(), |line| framer.line(line, &mut out));
        yield_now().await; // a JVM that floods its pipe must not keep the other tasks from running
    }
    lines.flush(|line| framer.line(line, &mut out));
    framer.flush(&mut out);
}

/// Writes the lines of a JVM's output to stderr.
struct OrphanOutput(Role);

impl RecordHandler for OrphanOutput {
    fn record(&mut self, _: &LogRecord<'_>) {}

    fn line(&mut self, line: &[u8]) {
        print_stderr(&format!("{}: {}", self.0, readable(line)));
    }
}

/// Stops the running JVMs, Kafka first. If this process is killed too, the stop flag lets the sweep of the systemd unit
/// continue the stop.
async fn stop(orphans: &[Orphans], config: Option<&Config>) -> bool {
    let mut clean = true;
    for Orphans { state_dir, .. } in orphans {
        let _ = mark_stop(state_dir);
        let config = config.filter(|config| config.paths.state_dir == *state_dir);
        let stop = UnsupervisedStop::begin(state_dir, config, |_, text| print_stderr(&format!("kafka-node: {text}")));
        if config.is_some_and(holds_stops)
            && let Ok(SystemOutcome::GoingDown { powers_off }) = spawn_blocking(await_going_down).await
        {
            stop.hold(powers_off).await;
        }
        let report = stop.finish().await;
        print_stderr(&report.to_string());
        clean &= report.is_clean();
        if report.is_clean() {
            let _ = unmark_stop(state_dir);
        }
    }
    clean
}

/// Writes to stderr, which systemd forwards to the journal. If stderr is closed, continue anyway.
fn print_stderr(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}
