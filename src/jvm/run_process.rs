//! A running JVM, with one interface for three cases: started by this process, still a child of this process after it
//! executed a new program version, or adopted from an earlier supervisor. `run_task` and `sweep` use it to signal the
//! JVM and to wait for its exit.
//!
//! SIGCHLD reports the exit of a child, and `waitid(WNOWAIT)` reads it. The kernel does not reuse the pid and process
//! group of a child before the call that reaps it, and signals are sent only before that call. An adopted JVM that is
//! not a child is reaped by its own parent at any time, so its pid and start time are compared right before each
//! signal. Kernel 3.10 has no pidfd. Between that check and the signal, the JVM could exit and the pid counter could
//! wrap around within microseconds, and the signal would reach another process: that race remains.
//!
//! Effects: starts processes, waits for them, and sends signals.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::machine::proc::{ProcessId, ProcessTag};
use crate::model::{ExitStatus, SpawnFailure};
use crate::plan::ServiceSpec;

use super::files;
use super::pipes::{self, Stream};
use super::run_file::{RunRecord, find_process};

/// Longest interval between two checks of a child, in case SIGCHLD does not arrive: a parent that blocked the signal
/// passes the blocked mask on to the supervisor. Each check is one system call.
const CHILD_INTERVAL: Duration = Duration::from_secs(5);
/// Longest interval between two checks of a process that is not a child, if its pipes do not report its exit. Each
/// check reads one small file.
const ADOPTED_INTERVAL: Duration = Duration::from_millis(200);
/// A process closes its files a moment before it counts as exited. After a pipe has closed, checks start at this
/// interval and slow down.
const FIRST_INTERVAL: Duration = Duration::from_millis(1);

/// The process of a run, until it is reaped or no longer exists. Dropping this value does not stop the JVM.
#[derive(Debug)]
pub struct RunProcess {
    /// The pid is also the number of the process group. The start time of a child is 0 if `/proc` could not be read.
    pub id: ProcessId,
    /// Reading end of its stdout. The caller must take it and always drain it ([`super::drain`]). Also `None` for an
    /// adopted JVM whose output cannot be reached.
    pub stdout: Option<pipe::Receiver>,
    pub stderr: Option<pipe::Receiver>,
    /// Bytes that the smaller of its two pipes can hold without a reader; after that, the JVM blocks when it writes. 0
    /// without pipes.
    pub pipe_size: usize,
    /// Makes [`RunProcess::wait`] check at once. The reader of a pipe notifies it at the end of the pipe, so that the
    /// exit of an adopted JVM is noticed immediately.
    pub check_now: Arc<Notify>,
    tag: ProcessTag,
    interval: Duration,
    /// `None` if the process is not a child: the kernel reports its exit only to its own parent.
    sigchld: Option<tokio::signal::unix::Signal>,
    /// Set when the process was reaped or no longer exists. From then on the kernel may give its pid to another
    /// process.
    exited: Option<ExitStatus>,
}

/// Writes the files of `spec` (and `myid` if it is missing), then starts the process of the run `tag`. After an error
/// no process is running.
///
/// The child gets only the environment of the spec and its process tag, the working directory of the spec, stdin from
/// /dev/null, a named pipe each for stdout and stderr, no descriptor above 2 that the supervisor opened, an empty
/// signal mask and its own process group. Blocks while files are written and the program is executed. On a hung disk
/// that takes long, so the loop calls this function on a blocking thread of its runtime. The caller records the
/// intended start in the run file before this call, and the pid after it.
pub fn spawn(spec: &ServiceSpec, tag: ProcessTag) -> Result<RunProcess, SpawnFailure> {
    if tokio::runtime::Handle::try_current().is_err() {
        return Err(SpawnFailure::Other("the event loop is not running".to_owned()));
    }
    files::prepare(spec)?;
    make(spec, &tag).inspect_err(|_| {
        // Leftover pipes do no harm: the next start removes them.
        let _ = pipes::remove_pipes(&tag);
    })
}

fn make(spec: &ServiceSpec, tag: &ProcessTag) -> Result<RunProcess, SpawnFailure> {
    // Everything that can fail comes before the child exists: a child without a complete setup would not be drained or
    // reaped.
    let sigchld = signal(SignalKind::child()).map_err(|error| SpawnFailure::Resources(error.to_string()))?;
    let (stdout, jvm_stdout) = pipes::make(tag, Stream::Out)?;
    let (stderr, jvm_stderr) = pipes::make(tag, Stream::Err)?;
    let mut command = Command::new(&spec.program);
    command
        .args(spec.args.iter().map(|arg| &arg.text))
        .env_clear()
        .envs(spec.environment.iter().map(|(name, value)| (name, value)))
        .envs(tag.environment())
        .current_dir(&spec.directory)
        .stdin(Stdio::null())
        .stdout(jvm_stdout)
        .stderr(jvm_stderr)
        .process_group(0);
    let child = with_no_signal_blocked(|| command.spawn()).map_err(|error| spawn_failure(spec, &error))?;
    // Closes the supervisor's copies of the JVM's pipe ends, so that the pipes end when the child exits.
    drop(command);
    let pid = i32::try_from(child.id()).unwrap_or_default();
    let id = ProcessId::of(pid).unwrap_or(ProcessId { pid, start_time: 0 });
    Ok(RunProcess::new(id, tag.clone(), Some(sigchld), [Some(stdout), Some(stderr)]))
}

/// A child inherits the signal mask of the thread that starts it, and std does not clear the mask. A JVM started while
/// SIGTERM is blocked (by the supervisor or its parent) would never react to a stop. Ignored signals are inherited too,
/// except SIGPIPE, which std resets. `runtime` handles the signals that stop a JVM, and exec resets handled signals to
/// their default.
fn with_no_signal_blocked<T>(start_child: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let before = SigSet::empty().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let started = start_child();
    // This call fails only for an unknown `how`; an error here must not lose the child.
    let _ = before.thread_set_mask();
    started
}

fn spawn_failure(spec: &ServiceSpec, error: &io::Error) -> SpawnFailure {
    let program = spec.program.display().to_string();
    let reachable = |path: &Path| path.metadata().is_ok();
    match error.raw_os_error().map(Errno::from_raw) {
        // ENOENT can mean the program, its loader or the working directory.
        Some(Errno::ENOENT | Errno::ENOTDIR) if !reachable(&spec.program) => SpawnFailure::Missing(program),
        Some(Errno::ENOENT | Errno::ENOTDIR) if reachable(&spec.directory) => {
            SpawnFailure::Other(format!("{program}: its loader or interpreter is missing ({error})"))
        }
        Some(Errno::EACCES | Errno::EPERM) if spec.directory.read_dir().is_ok() => SpawnFailure::NotAllowed(program),
        Some(Errno::ENOENT | Errno::ENOTDIR | Errno::EACCES | Errno::EPERM) => {
            SpawnFailure::Files(format!("{}: {error}", spec.directory.display()))
        }
        Some(Errno::EAGAIN | Errno::ENOMEM | Errno::EMFILE | Errno::ENFILE) => {
            SpawnFailure::Resources(error.to_string())
        }
        _ => SpawnFailure::Other(format!("{program}: {error}")),
    }
}

/// Adopts the process of `record`. If the record had no process, the caller records the one that was found
/// ([`super::RunStore::started`]). The pipes contain what the JVM wrote since the last reader. Finds the process like
/// [`find_process`].
///
/// # Errors
/// [`io::ErrorKind::NotFound`]: the process does not exist (any more). Other errors: its state is unknown, or there is
/// no runtime.
pub fn adopt(state_dir: &Path, record: &RunRecord) -> io::Result<RunProcess> {
    if tokio::runtime::Handle::try_current().is_err() {
        return Err(io::Error::other("the event loop is not running"));
    }
    let Some(id) = find_process(state_dir, record)? else {
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("{} (run {}) has exited", record.role, record.run),
        ));
    };
    // Register for SIGCHLD before checking the parent; otherwise an exit in between would be missed.
    let sigchld = signal(SignalKind::child())?;
    let sigchld = is_child(id.pid).then_some(sigchld);
    let tag = record.tag(state_dir);
    let output = Stream::ALL.map(|stream| pipes::open(&tag, stream, id.pid));
    // Close the inherited ends only after the new ones are open: the last output of a dead JVM is lost when the last
    // end of its pipe closes.
    Stream::ALL.iter().for_each(|stream| pipes::close_inherited(&tag, *stream));
    Ok(RunProcess::new(id, tag, sigchld, output))
}

/// Whether `pid` is a child of this process that has not been reaped.
pub(super) fn is_child(pid: i32) -> bool {
    // Any error other than ECHILD is about how the process exited.
    pid > 1 && !matches!(waitid(Id::Pid(Pid::from_raw(pid)), without_reaping()), Err(Errno::ECHILD))
}

fn without_reaping() -> WaitPidFlag {
    WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT
}

impl RunProcess {
    /// `sigchld` must be registered before the child can exit unnoticed. It is `None` if the process is not a child.
    pub(super) fn new(
        id: ProcessId,
        tag: ProcessTag,
        sigchld: Option<tokio::signal::unix::Signal>,
        output: [Option<pipe::Receiver>; 2],
    ) -> RunProcess {
        let pipe_size = output.iter().flatten().map(pipes::size).min().unwrap_or_default();
        let [stdout, stderr] = output;
        let (check_now, interval, exited) = (Arc::default(), ADOPTED_INTERVAL, None);
        RunProcess { id, stdout, stderr, pipe_size, check_now, tag, interval, sigchld, exited }
    }

    /// Waits until the process exits, and reaps it if it is a child. The future may be dropped and called again.
    ///
    /// Other processes in its group are killed with it (SIGKILL): a leftover would keep the pipes open, and no
    /// supervisor would manage it. A JVM waits for the programs that `-XX:OnError` and similar options start, so no
    /// useful work is interrupted. Returns [`ExitStatus::Unseen`] if the process is not a child, or if another part of
    /// this process reaped it.
    pub async fn wait(&mut self) -> ExitStatus {
        let slowest = if self.is_child() { CHILD_INTERVAL } else { ADOPTED_INTERVAL };
        loop {
            if let Some(status) = self.poll_exit() {
                return status;
            }
            let sigchld = async {
                match &mut self.sigchld {
                    Some(signal) => drop(signal.recv().await),
                    None => std::future::pending().await,
                }
            };
            // Whichever branch ends the wait, the next check reads the state of the process.
            tokio::select! {
                () = self.check_now.notified() => self.interval = FIRST_INTERVAL,
                () = tokio::time::sleep(self.interval) => self.interval = (self.interval * 2).min(slowest),
                () = sigchld => {}
            }
        }
    }

    /// Whether this process is its parent, and therefore learns its exit status.
    pub fn is_child(&self) -> bool {
        self.sigchld.is_some()
    }

    pub fn tag(&self) -> &ProcessTag {
        &self.tag
    }

    /// Sends SIGTERM to the JVM only. Does nothing after it has exited.
    pub fn terminate(&self) {
        self.signal(Signal::SIGTERM);
    }

    /// Sends SIGQUIT to the JVM only, which then writes a thread dump to its stdout. Does nothing after it has exited.
    /// SIGQUIT kills a JVM in its first milliseconds, and any other program.
    pub fn dump(&self) {
        self.signal(Signal::SIGQUIT);
    }

    /// Sends SIGKILL to the JVM and its whole process group. Does nothing after it has exited.
    pub fn kill_group(&self) {
        if self.exists(|group| group == self.id.pid) {
            let _ = killpg(Pid::from_raw(self.id.pid), Signal::SIGKILL);
        }
        // In case the process left its own group, which no JVM does.
        self.signal(Signal::SIGKILL);
    }

    fn signal(&self, signal: Signal) {
        if self.exists(|_| true) {
            let _ = kill(Pid::from_raw(self.id.pid), signal);
        }
    }

    /// Whether the pid still belongs to this process and its group fulfils `group`. For a child this is true until it
    /// is reaped. Any other process is checked in `/proc`; if the check fails, it gets no signal.
    fn exists(&self, group: impl Fn(i32) -> bool) -> bool {
        let in_proc = || self.id.stat().ok().flatten().is_some_and(|stat| stat.lives() && group(stat.group));
        self.exited.is_none() && (self.is_child() || in_proc())
    }

    fn poll_exit(&mut self) -> Option<ExitStatus> {
        if self.exited.is_none() {
            self.exited = if self.is_child() { self.reap() } else { self.check_adopted() };
        }
        self.exited
    }

    fn reap(&self) -> Option<ExitStatus> {
        let pid = Pid::from_raw(self.id.pid);
        match waitid(Id::Pid(pid), without_reaping()) {
            Ok(WaitStatus::StillAlive) | Err(Errno::EINTR) => return None,
            Err(Errno::ECHILD) => return Some(ExitStatus::Unseen),
            // The child has exited but is not reaped, so its pid is still its own. (EINVAL: killed by a signal that nix
            // has no name for.)
            Ok(_) | Err(_) => {
                let _ = killpg(pid, Signal::SIGKILL);
            }
        }
        match waitpid(pid, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(_, code)) => Some(ExitStatus::Code(code)),
            Ok(WaitStatus::Signaled(_, signal, _)) => Some(ExitStatus::Signal(signal as i32)),
            // These results are not requested, or cannot follow the state that was just read; the next check decides.
            Ok(_) | Err(Errno::EINTR) => None,
            Err(_) => Some(ExitStatus::Unseen),
        }
    }

    fn check_adopted(&self) -> Option<ExitStatus> {
        // An error proves nothing, so the process is checked again.
        if self.id.lives().unwrap_or(true) {
            return None;
        }
        for pid in self.tag.leftovers(self.id.pid) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        Some(ExitStatus::Unseen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Role, RunId};

    /// The process is a child that any signal kills, but the test treats it like an adopted one.
    #[test]
    fn an_adopted_process_gets_signals_only_while_its_start_time_matches() {
        let mut child = Command::new("/bin/sleep").arg("600").process_group(0).spawn().expect("a process");
        let pid = i32::try_from(child.id()).expect("a pid");
        let id = ProcessId::of(pid).expect("its start time");
        let adopted = |start_time| {
            let tag = ProcessTag { state_dir: "/nowhere".into(), role: Role::Kafka, run: RunId(1) };
            RunProcess::new(ProcessId { pid, start_time }, tag, None, [None, None])
        };
        let mut foreign = adopted(id.start_time + 1);
        foreign.terminate();
        foreign.dump();
        foreign.kill_group();
        assert_eq!(foreign.poll_exit(), Some(ExitStatus::Unseen), "its pid belongs to another process");
        let mut own = adopted(id.start_time);
        let untouched = own.poll_exit();
        own.kill_group();
        let status = child.wait().expect("its end");
        assert_eq!(untouched, None, "the process that has the pid now received a signal");
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
        assert_eq!(own.poll_exit(), Some(ExitStatus::Unseen));
        assert!(!own.exists(|_| true));
    }
}
