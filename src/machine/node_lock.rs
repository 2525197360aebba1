//! What the supervisor (`kafka-node run`) acquires before anything else: its directories and the lock of this node. The
//! kernel releases the lock when the supervisor exits or crashes. This module also owns the flag of an intended stop,
//! an empty file in `state_dir`.
//!
//! After the supervisor has exited, the flag tells `kafka-node sweep` whether the JVMs that are still running should
//! stop too: systemd 219 runs ExecStopPost= after a crash and after a stop alike, and does not say which it was.
//!
//! Absent on purpose: data directories, which are never created here, and the maintenance lock of the whole cluster
//! (`cluster`).
//!
//! Effects: creates directories, the lock file and the flag of an intended stop.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above
#![allow(missing_docs)] // the comment of each variant explains its fields

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::config::Config;

use super::owner;

/// The name of the flag's file in `state_dir`.
const STOP_FLAG: &str = "stop-intended";

pub(crate) const READ_ONLY_HELP: &str = "if journalctl -k shows that the kernel has made the file system read-only, repair it \
                                         and mount it read-write; systemd then starts the service";

const DENIED_HELP: &str = "if the file belongs to another user, give it to the service (as root: chown -h kafka: FILE); \
                           sudo kafka-node check lists such files";

/// Why this process cannot run the node.
#[derive(Debug)]
pub enum StartError {
    /// A directory of `[paths]` does not exist and cannot be created.
    Directory { key: &'static str, path: PathBuf, error: io::Error },
    /// Another supervisor runs this node. `pid` is known if it could be read; `how` says which lock that supervisor
    /// holds.
    AlreadyRunning { pid: Option<i32>, how: String },
    /// The operating system refused a required operation.
    System { what: String, error: io::Error },
}

impl StartError {
    /// Whether another supervisor runs this node. Then a retry may succeed, and the configuration is not at fault.
    pub fn is_already_running(&self) -> bool {
        matches!(self, StartError::AlreadyRunning { .. })
    }

    /// Whether a later start may succeed with the same configuration.
    pub fn may_pass(&self) -> bool {
        use Errno::{EAGAIN, EDQUOT, EIO, EMFILE, ENFILE, ENOMEM, ENOSPC, EROFS};
        match self {
            StartError::AlreadyRunning { .. } => true,
            StartError::Directory { error, .. } | StartError::System { error, .. } => {
                let errno = error.raw_os_error().map(Errno::from_raw);
                matches!(errno, Some(EAGAIN | EDQUOT | EIO | EMFILE | ENFILE | ENOMEM | ENOSPC | EROFS))
            }
        }
    }
}

/// Records that the node is stopping on request.
pub(crate) fn mark_stop(state_dir: &Path) -> io::Result<()> {
    // The truncation sets the time of a flag that exists.
    owner::open(&state_dir.join(STOP_FLAG), OpenOptions::new().write(true).create(true).truncate(false))?.set_len(0)
}

/// Removes the flag of an earlier supervisor's stop, because this supervisor is starting.
pub(crate) fn unmark_stop(state_dir: &Path) -> io::Result<()> {
    remove_file(&state_dir.join(STOP_FLAG))
}

/// Removes a file if it exists.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// How long ago [`mark_stop`] was called; zero if that is unknown.
pub(crate) fn time_since_stop(state_dir: &Path) -> Duration {
    let marked = fs::metadata(state_dir.join(STOP_FLAG)).and_then(|flag| flag.modified());
    marked.ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
}

/// Whether the last supervisor was asked to stop.
pub fn stop_was_intended(state_dir: &Path) -> bool {
    state_dir.join(STOP_FLAG).exists()
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Directory { key, path, error } => write!(
                f,
                "cannot create [paths] {key} {}: {error}\n  help: create it for the user of kafka-node (as root: install -d -o kafka DIRECTORY)",
                path.display()
            ),
            StartError::AlreadyRunning { pid, how } => {
                let pid = pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default();
                write!(f, "another kafka-node{pid} already runs this node: {how}\n  help: ")?;
                f.write_str("kafka-node status shows it, systemctl stop kafka-node stops it")
            }
            StartError::System { what, error } if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                write!(f, "cannot {what}: {error}\n  help: {READ_ONLY_HELP}")
            }
            StartError::System { what, error } if error.kind() == io::ErrorKind::PermissionDenied => {
                write!(f, "cannot {what}: {error}\n  help: {DENIED_HELP}")
            }
            StartError::System { what, error } => write!(f, "cannot {what}: {error}"),
        }
    }
}

/// The name of the lock file in `state_dir`.
const LOCK_NAME: &str = "supervisor.lock";
/// The name of the only file in `state_dir` that must belong to root: the commands that start the services from before
/// a takeover.
pub const TAKEOVER_RECORD: &str = "takeover.json";

pub fn lock_file(state_dir: &Path) -> PathBuf {
    state_dir.join(LOCK_NAME)
}

/// Whether a supervisor has ever locked this node.
pub fn was_locked(state_dir: &Path) -> bool {
    lock_file(state_dir).exists()
}

/// The lock of this node; dropping this value releases it. The JVMs do not inherit it, because Rust opens every file
/// with close-on-exec.
#[derive(Debug)]
pub struct NodeLock {
    _file: Flock<File>,
}

impl NodeLock {
    /// Creates missing directories of `[paths]`, and locks the node.
    pub fn create(config: &Config) -> Result<NodeLock, StartError> {
        let paths = &config.paths;
        // Without a cache, starts are only slower.
        let _ = fs::create_dir_all(&paths.cache_dir);
        for (key, path) in [("runtime_dir", &paths.runtime_dir), ("state_dir", &paths.state_dir)] {
            fs::create_dir_all(path).map_err(|error| StartError::Directory { key, path: path.clone(), error })?;
        }
        // The owner of the lock file shows which user runs the node.
        NodeLock::lock(&paths.state_dir, |path, options| options.open(path))
    }

    /// Locks the node that uses this `state_dir`, in a command that any user may run.
    pub fn acquire(state_dir: &Path) -> Result<NodeLock, StartError> {
        NodeLock::lock(state_dir, owner::open)
    }

    /// Also writes the pid of this process to the file, so that a second supervisor can report it.
    fn lock(state_dir: &Path, open: fn(&Path, &OpenOptions) -> io::Result<File>) -> Result<NodeLock, StartError> {
        let path = lock_file(state_dir);
        let failed = |error| StartError::System { what: format!("lock {}", path.display()), error };
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o640);
        let file = open(&path, &options).map_err(failed)?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(mut file) => {
                let _ = write_pid(&mut file); // only a message needs it, and the disk may be full
                Ok(NodeLock { _file: file })
            }
            Err((_, Errno::EWOULDBLOCK)) => Err(StartError::AlreadyRunning {
                pid: read_pid(&path),
                how: format!("it has locked {}", path.display()),
            }),
            Err((_, errno)) => Err(failed(errno.into())),
        }
    }
}

fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

fn read_pid(path: &Path) -> Option<i32> {
    let mut text = String::new();
    fs::File::open(path).ok()?.take(32).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_supervisor_is_refused_by_the_pid_of_the_first_until_the_first_is_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = NodeLock::acquire(dir.path()).expect("free");
        let error = NodeLock::acquire(dir.path()).expect_err("taken").to_string();
        assert!(error.contains(&format!("(pid {}) already runs this node", std::process::id())), "{error}");
        drop(first);
        NodeLock::acquire(dir.path()).expect("free again");
    }

    #[test]
    fn a_full_disk_may_pass_but_a_missing_permission_does_not() {
        let may_pass = |errno: Errno| StartError::System { what: String::new(), error: errno.into() }.may_pass();
        assert_eq!([Errno::ENOSPC, Errno::EAGAIN, Errno::EACCES].map(may_pass), [true, true, false]);
    }

    #[test]
    fn a_state_dir_that_is_not_there_is_named() {
        let error = NodeLock::acquire(Path::new("/nowhere/at/all")).expect_err("missing").to_string();
        assert_eq!(error, "cannot lock /nowhere/at/all/supervisor.lock: No such file or directory (os error 2)");
    }
}
