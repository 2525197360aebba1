//! The supervisors of `kafka-node try`: starts them, reports what they do, and stops them.
//!
//! Absent on purpose: restarts. Each supervisor watches its JVMs, and a node that the user has stopped stays down.
//!
//! Effects: starts processes and sends signals to them; their control sockets and logs.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::{CommandExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use crate::config::Config;
use crate::jvm::{self, RunFile};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::proc::ProcessId;
use crate::report::ask;
use crate::report::status::{EventReport, StatusReport};
use crate::setup::own_program;

use super::{Trial, cannot};

/// If `try` itself runs in a service, a node must not speak for that service.
const SYSTEMD_VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];
/// A supervisor that has not stopped after this time is killed. Its JVMs then get [`GRACE`], and more while they write.
const STOP_LIMIT: Duration = Duration::from_secs(60);
const GRACE: Duration = Duration::from_secs(5);
/// The end of a log that is shown after a failure, in bytes and lines.
const TAIL: (u64, usize) = (8192, 12);

pub(crate) struct Nodes<'a> {
    trial: &'a Trial,
    pub all: Vec<Node<'a>>,
}

pub(crate) struct Node<'a> {
    pub config: &'a Config,
    /// `None` while no supervisor responds.
    pub status: Option<StatusReport>,
    /// `None` after its exit.
    child: Option<Child>,
    /// The events of the last status that there was.
    events: Vec<EventReport>,
    log: PathBuf,
    /// The size of the log before this run.
    log_begin: u64,
}

/// What has happened on a node.
pub(crate) enum NodeUpdate {
    Event(EventReport),
    /// The supervisor has exited, after these lines in its log.
    Exited(ExitStatus, String),
}

impl<'a> Nodes<'a> {
    pub(crate) fn of(trial: &'a Trial) -> Nodes<'a> {
        Nodes { trial, all: Vec::new() }
    }

    /// Starts each supervisor in its own process group, so that Ctrl-C reaches only this process. Must be called on the
    /// main thread: the kernel signals the supervisors when the calling thread exits.
    pub(crate) fn start(&mut self) -> Result<(), String> {
        for config in &self.trial.configs {
            let name = config.this_node().name.as_str();
            let log = log_file(&self.trial.main_file(), config);
            let open = || File::options().append(true).create(true).open(&log).map_err(cannot("create", &log));
            let log_begin = fs::metadata(&log).map_or(0, |meta| meta.len());
            let mut command = command(&self.trial.main_file(), name);
            command.args(["try-node", &std::process::id().to_string()]).process_group(0);
            command.stdin(Stdio::null()).stdout(open()?).stderr(open()?);
            for variable in SYSTEMD_VARIABLES {
                command.env_remove(variable);
            }
            let child = Some(command.spawn().map_err(cannot("start", &own_program()))?);
            self.all.push(Node { config, status: None, child, events: Vec::new(), log, log_begin });
        }
        Ok(())
    }

    /// The supervisors that run, also those that the user has started again.
    pub(crate) fn supervisors(&self) -> Supervisors {
        let children = self.all.iter().filter_map(|node| i32::try_from(node.child.as_ref()?.id()).ok());
        Supervisors::below(&self.trial.dir, children)
    }
}

impl Node<'_> {
    /// Queries the supervisor, and returns what is new.
    pub(crate) fn look(&mut self) -> Vec<NodeUpdate> {
        let mut updates = Vec::new();
        self.status = ask::status(&self.config.paths.runtime_dir).ok();
        if let Some(status) = &self.status {
            updates.extend(status.events.iter().filter(|it| !self.events.contains(it)).cloned().map(NodeUpdate::Event));
            self.events.clone_from(&status.events);
        }
        if let Some(Ok(Some(exit))) = self.child.as_mut().map(Child::try_wait) {
            self.child = None;
            updates.push(NodeUpdate::Exited(exit, self.end_of_log().unwrap_or_default()));
        }
        updates
    }

    pub(crate) fn runs(&self) -> bool {
        self.child.is_some() || supervisor_of(&self.config.paths.state_dir).is_some()
    }

    fn end_of_log(&self) -> io::Result<String> {
        let (mut file, mut bytes) = (File::open(&self.log)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL.0).max(self.log_begin)))?;
        file.read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        Ok(Vec::from_iter(text.lines().skip(text.lines().count().saturating_sub(TAIL.1))).join("\n"))
    }
}

impl Drop for Node<'_> {
    /// Reaps the supervisor: in a container, the first process may never do that.
    fn drop(&mut self) {
        let _ = self.child.as_mut().map(Child::try_wait);
    }
}

/// Where a node logs: beside the main file of the configuration.
pub(crate) fn log_file(main_file: &Path, config: &Config) -> PathBuf {
    main_file.with_file_name(format!("{}.log", config.this_node().name))
}

/// Replaces this process by a supervisor that gets SIGTERM when `parent` exits, even if that is killed.
pub(crate) fn become_node(file: &Path, name: &str, parent: u32) -> io::Error {
    match set_pdeathsig(Signal::SIGTERM) {
        Ok(()) if parent_id() == parent => command(file, name).arg("run").exec(),
        Ok(()) => io::Error::other("kafka-node try has exited"),
        Err(errno) => errno.into(),
    }
}

fn command(file: &Path, name: &str) -> Command {
    let mut command = Command::new(own_program());
    command.arg("--config").arg(file).args(["--node", name]);
    command
}

/// The supervisors of one cluster.
pub(crate) struct Supervisors {
    processes: Vec<ProcessId>,
    dir: PathBuf,
}

impl Supervisors {
    /// Those that have recorded themselves below `dir`, and the `known` ones, which may not have yet.
    fn below(dir: &Path, known: impl IntoIterator<Item = i32>) -> Supervisors {
        let pids: BTreeSet<i32> = state_dirs(dir).filter_map(|it| supervisor_of(&it)).chain(known).collect();
        Supervisors { processes: pids.into_iter().flat_map(ProcessId::of).collect(), dir: dir.to_owned() }
    }

    /// Stops all nodes cleanly, until `impatience` completes. Then stops the JVMs that have lost their supervisor.
    pub(crate) async fn stop(&self, impatience: impl Future) -> Result<(), String> {
        self.signal(Signal::SIGTERM);
        tokio::select! {
            () = self.exited(STOP_LIMIT) => {}
            _ = impatience => {}
        }
        self.signal(Signal::SIGKILL);
        self.exited(GRACE).await;
        let mut left = Vec::new();
        for state_dir in state_dirs(&self.dir) {
            let swept = jvm::sweep(&state_dir, GRACE).await;
            if swept.supervisor.is_some() || !jvm::running_roles(&state_dir).is_empty() {
                left.push(format!("a process of {} still runs: {swept}", state_dir.display()));
            }
        }
        if left.is_empty() { Ok(()) } else { Err(left.join("\n")) }
    }

    fn living(&self) -> impl Iterator<Item = Pid> {
        self.processes.iter().filter(|it| it.lives().unwrap_or(false)).map(|it| Pid::from_raw(it.pid))
    }

    fn signal(&self, signal: Signal) {
        for pid in self.living() {
            if signal == Signal::SIGKILL {
                // Its helpers are in its group, if it leads one. Its JVMs have their own.
                let _ = killpg(pid, signal);
            }
            let _ = kill(pid, signal); // it may have exited just now
        }
    }

    async fn exited(&self, limit: Duration) {
        let none_lives = async || self.living().next().map_or(Ok(()), Err);
        let _ = poll(Deadline::after(limit), Duration::from_millis(50), none_lives).await;
    }
}

/// Stops what an earlier run has left in `dir`.
pub(super) async fn stop_leftovers(dir: &Path) -> Result<(), String> {
    Supervisors::below(dir, []).stop(std::future::pending::<()>()).await
}

/// Found without the configuration, which the user may have made invalid.
fn state_dirs(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path().join("state")).filter(|path| path.is_dir())
}

fn supervisor_of(state_dir: &Path) -> Option<i32> {
    RunFile::read(state_dir).ok()?.running_supervisor()
}
