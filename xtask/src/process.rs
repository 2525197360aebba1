//! Processes on this machine: runs commands, reads `/proc`, and stops everything that a task started.
//!
//! A task makes itself the reaper of orphaned descendants (prctl(2), PR_SET_CHILD_SUBREAPER; Linux 3.4). When a
//! supervisor dies, its JVMs become children of the task, so the task can find and stop them.

use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::time::{ClockId, clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;

use crate::files;
use crate::task::{POLL, check_interrupt};

/// The time between SIGTERM and SIGKILL: the controlled shutdown of a broker takes seconds.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of log lines shown when a child process fails.
const TAIL: usize = 20;

/// The output and exit status of a command.
#[derive(Debug, Clone)]
pub struct CommandOutput {
    /// `timeout` exits with 124 after the time limit.
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    /// Both streams in one line, shortened for messages.
    pub fn summary(&self) -> String {
        let text = format!("{} {}", self.out, self.err).split_whitespace().collect::<Vec<_>>().join(" ");
        text.chars().take(600).collect()
    }
}

/// Runs a command and appends its output to `log`. If the exit code is not 0, the error shows the end of the log.
pub fn run_logged(command: &mut Command, log: &Path) -> Result<()> {
    let mut out = files::append(log)?;
    let from = out.metadata().map(|meta| meta.len()).unwrap_or(0);
    writeln!(out, "$ {command:?}").with_context(|| format!("write {}", log.display()))?;
    let status = wait(&mut spawn_into(command, out)?)?;
    if !status.success() {
        bail!("{command:?} exited ({status}); the end of {}:\n{}", log.display(), last_lines(log, from, TAIL));
    }
    Ok(())
}

/// Runs a command that must succeed. Its output goes directly to the terminal.
pub fn run(command: &mut Command) -> Result<()> {
    let status = wait(&mut spawn(command)?)?;
    ensure!(status.success(), "{command:?} exited ({status})");
    Ok(())
}

/// Runs a command and returns its output. The caller checks the exit status.
pub fn capture(command: &mut Command) -> Result<CommandOutput> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("run {command:?}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(CommandOutput { status: output.status, out: text(&output.stdout), err: text(&output.stderr) })
}

/// Runs a command that must succeed, and returns its stdout.
pub fn output(command: &mut Command) -> Result<String> {
    let answer = capture(command)?;
    ensure!(answer.status.success(), "{command:?} exited ({}): {}", answer.status, answer.err.trim());
    Ok(answer.out)
}

/// Starts a child without stdin in its own process group, so that Ctrl-C reaches only the task.
pub fn spawn(command: &mut Command) -> Result<Child> {
    command.stdin(Stdio::null()).process_group(0).spawn().with_context(|| format!("run {command:?}"))
}

/// Like [`spawn`], but writes all output to a file.
pub fn spawn_into(command: &mut Command, out: fs::File) -> Result<Child> {
    let err = out.try_clone()?;
    spawn(command.stdout(out).stderr(err))
}

/// Waits until a child exits. An interrupt stops its process group.
pub fn wait(child: &mut Child) -> Result<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if let Err(interrupted) = check_interrupt() {
            stop(child);
            return Err(interrupted);
        }
        std::thread::sleep(POLL);
    }
}

/// Stops a child and its process group: SIGTERM, then SIGKILL after the timeout.
pub fn stop(child: &mut Child) {
    let group = Pid::from_raw(i32::try_from(child.id()).unwrap_or(i32::MAX));
    let begun = Instant::now();
    let mut signal = Signal::SIGTERM;
    while matches!(child.try_wait(), Ok(None)) {
        if signal == Signal::SIGTERM || begun.elapsed() > TIMEOUT {
            // An error means that the process group no longer exists.
            let _ = killpg(group, signal);
            signal = Signal::SIGKILL;
        }
        std::thread::sleep(POLL);
    }
}

/// Sends a signal to one process. Returns `false` if the process does not exist.
pub fn signal(pid: u32, signal: Signal) -> bool {
    i32::try_from(pid).is_ok_and(|pid| kill(Pid::from_raw(pid), signal).is_ok())
}

/// The last lines of a file, starting at a byte offset. Empty if the file cannot be read.
pub fn last_lines(path: &Path, from: u64, count: usize) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(bytes.get(usize::try_from(from).unwrap_or(0)..).unwrap_or_default());
    let lines: Vec<&str> = text.lines().collect();
    lines.iter().skip(lines.len().saturating_sub(count)).map(|line| format!("    {line}\n")).collect()
}

/// The path of a program in PATH.
pub fn on_path(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(program)).find(|path| path.is_file())
}

/// The fields of `/proc/PID/stat` that xtask uses (proc(5)).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stat {
    pub id: ProcessId,
    /// The process name, which the kernel cuts at 15 bytes.
    pub comm: String,
    /// `Z` and `X` mean dead.
    pub state: char,
    pub parent: u32,
    /// CPU time of the children that the process has waited for.
    pub reaped: Duration,
}

/// A process, identified by pid and start time, so that a reused pid is not mistaken for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    pub pid: u32,
    /// The start time in clock ticks since boot.
    pub start: u64,
}

impl ProcessId {
    /// The process that has this pid now.
    pub fn of(pid: u32) -> Option<Self> {
        stat(pid).map(|stat| stat.id)
    }

    /// Returns `true` while exactly this process is running.
    pub fn alive(self) -> bool {
        stat(self.pid).is_some_and(|stat| stat.id == self && !matches!(stat.state, 'Z' | 'X'))
    }

    /// Sends a signal. Returns `false` if the process no longer exists.
    pub fn signal(self, which: Signal) -> bool {
        self.alive() && signal(self.pid, which)
    }
}

pub fn stat(pid: u32) -> Option<Stat> {
    parse_stat(&String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
}

pub fn all() -> Vec<Stat> {
    let entries = files::entries("/proc").unwrap_or_default();
    entries.iter().filter_map(|entry| stat(entry.file_name()?.to_str()?.parse().ok()?)).collect()
}

pub fn command_line(pid: u32) -> String {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).replace('\0', " ")
}

/// All descendants of a process, without the process itself, and without `spared` and their descendants.
fn descendants(root: u32, spared: &[ProcessId]) -> Vec<Stat> {
    let (all, mut found, mut parents) = (all(), Vec::new(), vec![root]);
    while let Some(parent) = parents.pop() {
        let children = all.iter().filter(|stat| stat.parent == parent && !spared.contains(&stat.id));
        parents.extend(children.clone().map(|stat| stat.id.pid));
        found.extend(children.cloned());
    }
    found
}

/// The time since a process started, with the precision of a clock tick (10 ms).
pub fn age(pid: u32) -> Option<Duration> {
    let now = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME).ok()?);
    stat(pid).map(|stat| now.saturating_sub(ticks(stat.id.start)))
}

/// The CPU time of a running process with all its threads, including exited ones, plus that of the children that it has
/// waited for. The clock of the process is exact; `stat` counts in ticks of 10 ms.
pub fn cpu_time(pid: u32) -> Duration {
    let clock = i32::try_from(pid).ok().and_then(|pid| clock_getcpuclockid(Pid::from_raw(pid)).ok());
    let own = clock.and_then(|clock: ClockId| clock_gettime(clock).ok()).map_or(Duration::ZERO, Duration::from);
    own + stat(pid).map_or(Duration::ZERO, |stat| stat.reaped)
}

/// A size in `/proc/PID/status`, such as `VmRSS`, in MB.
pub fn memory(pid: u32, field: &str) -> Option<f64> {
    let status = files::read(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    line.split_whitespace().next()?.parse::<f64>().ok().map(|kb| kb / 1000.0)
}

/// A process and all its descendants.
pub fn tree(root: u32) -> Vec<u32> {
    [vec![root], descendants(root, &[]).iter().map(|stat| stat.id.pid).collect()].concat()
}

/// The CPU time of a process and all its descendants, counted like [`cpu_time`].
pub fn cpu_time_of_tree(root: u32) -> Duration {
    tree(root).into_iter().map(cpu_time).sum()
}

/// USER_HZ is 100 on every architecture that Kafka runs on.
fn ticks(count: u64) -> Duration {
    Duration::from_millis(count.saturating_mul(10))
}

/// Parses `/proc/PID/stat`. The name is in parentheses and may contain spaces and parentheses, so the last `)` ends it.
fn parse_stat(text: &str) -> Option<Stat> {
    let (head, rest) = text.rsplit_once(')')?;
    let (pid, comm) = head.split_once('(')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    // `rest` starts at field 3 of proc(5), so field N is at index N - 3.
    let number = |field: usize| fields.get(field - 3).and_then(|word| word.parse::<u64>().ok());
    Some(Stat {
        id: ProcessId { pid: pid.trim().parse().ok()?, start: number(22)? },
        comm: comm.to_owned(),
        state: fields.first()?.chars().next()?,
        parent: u32::try_from(number(4)?).ok()?,
        reaped: ticks(number(16)?.checked_add(number(17)?)?),
    })
}

/// From now on, orphaned descendants become children of this task.
pub fn adopt_orphans() -> Result<()> {
    nix::sys::prctl::set_child_subreaper(true).context("become the reaper of orphans")
}

/// The descendants of this task that are still running. The function also reaps dead children other than `spared`, so
/// call it only after waiting for every child whose exit status is needed.
fn live_descendants(spared: &[ProcessId]) -> Vec<Stat> {
    let (dead, live): (Vec<Stat>, _) =
        descendants(std::process::id(), spared).into_iter().partition(|stat| stat.state == 'Z');
    for pid in dead.iter().filter_map(|stat| i32::try_from(stat.id.pid).ok()) {
        // An error means that it is the child of another process.
        let _ = waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG));
    }
    live
}

/// Waits until all descendants of this task have exited, or the timeout is over. The children `spared` may continue.
pub fn wait_for_descendants(spared: &[ProcessId]) {
    wait_while(|| !live_descendants(spared).is_empty());
}

/// Polls until the timeout. Ctrl-C does not end this wait, because it is part of the cleanup.
fn wait_while(is_running: impl Fn() -> bool) {
    let limit = Instant::now() + TIMEOUT;
    while is_running() && Instant::now() < limit {
        std::thread::sleep(POLL);
    }
}

/// Stops all descendants of this task that are still running, except the children `spared` with their descendants.
/// Fails and names them if there were any.
pub fn stop_leftovers(spared: &[ProcessId]) -> Result<()> {
    let found = live_descendants(spared);
    let named = |stat: &Stat| {
        let line: String = command_line(stat.id.pid).chars().take(100).collect();
        format!("{} ({}) {}", stat.id.pid, stat.comm, line.trim_end())
    };
    let words: Vec<String> = found.iter().map(named).collect();
    stop_all(&found.iter().map(|stat| stat.id).collect::<Vec<_>>());
    live_descendants(spared);
    ensure!(words.is_empty(), "processes were still running and had to be stopped: {}", words.join("; "));
    Ok(())
}

/// Stops processes: SIGTERM, then SIGKILL after the timeout. Does not reap them, because the exit status belongs to the
/// code that started the child.
pub fn stop_all(identities: &[ProcessId]) {
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        for identity in identities {
            identity.signal(signal);
        }
        wait_while(|| identities.iter().any(|identity| identity.alive()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_hold_anything() {
        let text = "42 (a) b (c) S 7 42 42 0 -1 4194560 1 2 3 4 5 6 70 8 20 0 1 0 12345 0 0";
        let expected = Stat {
            id: ProcessId { pid: 42, start: 12345 },
            comm: "a) b (c".into(),
            state: 'S',
            parent: 7,
            reaped: Duration::from_millis(780),
        };
        assert_eq!(parse_stat(text), Some(expected));
        for broken in ["", "42", "42 (x)", "42 (x) S", "x (x) S 1 2 3"] {
            assert_eq!(parse_stat(broken), None, "{broken:?}");
        }
    }

    #[test]
    fn the_own_process_is_found() {
        let me = std::process::id();
        assert!(ProcessId::of(me).is_some_and(ProcessId::alive));
        assert!(!ProcessId { pid: me, start: 1 }.alive());
        let own = cpu_time(me);
        assert!(own > Duration::ZERO && cpu_time_of_tree(me) >= own);
        assert!(age(me).is_some_and(|age| age < Duration::from_secs(3600)), "{:?}", age(me));
    }

    #[test]
    fn a_spared_child_is_left_out_with_its_descendants() -> Result<()> {
        let mut child = spawn(Command::new("sh").args(["-c", "sleep 600 & wait"]))?;
        let family = crate::task::wait(Duration::from_secs(60), "a grandchild", || {
            Ok(Some(tree(child.id())).filter(|family| family.len() == 2))
        });
        let found = [None, ProcessId::of(child.id())].map(|spared| descendants(std::process::id(), spared.as_slice()));
        stop(&mut child);
        let family = family?;
        assert_eq!(found.map(|found| found.iter().filter(|stat| family.contains(&stat.id.pid)).count()), [2, 0]);
        Ok(())
    }

    #[test]
    fn a_failing_command_shows_the_end_of_its_own_output() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let log = dir.path().join("a.log");
        run_logged(Command::new("sh").args(["-c", "echo earlier"]), &log)?;
        let failure = run_logged(Command::new("sh").args(["-c", "echo first; echo last >&2; exit 3"]), &log);
        let failure = failure.unwrap_err().to_string();
        assert!(failure.contains("exit status: 3") && failure.contains("first\n") && failure.contains("last\n"));
        assert!(!failure.contains("earlier"), "{failure}");
        Ok(())
    }
}
