//! Gets a JVM's thread dump in the way of `jcmd`, which a Java without development tools lacks: a file and SIGQUIT make the
//! JVM listen on a socket.
//!
//! Effects: a file in the JVM's working directory; a signal to the JVM, which pauses for the dump; its socket.

use std::fs::{self, File};
use std::io::{Error, Read, Result, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use nix::unistd::Pid;

use crate::machine::background::block_on;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::processes::{HIDDEN_PROCESSES, hides_others};

const LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);
const MOST_BYTES: u64 = 8 * 1024 * 1024;

/// The service names the `pid`, so root touches only a Java of its `user`. Blocks.
pub(super) fn dump(pid: i32, user: u32) -> Result<String> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    if !process.join("comm").exists() && hides_others(Path::new("/proc")) {
        return Err(Error::other(HIDDEN_PROCESSES));
    }
    if fs::metadata(&process)?.uid() != user || fs::read_to_string(process.join("comm"))?.trim() != "java" {
        return Err(Error::other("the process is no Java of the service's user"));
    }
    // The service may have a /tmp of its own.
    let socket = process.join(format!("root/tmp/.java_pid{pid}"));
    if !socket.try_exists()? {
        wake(pid, &process, &socket)?;
    }
    let (mut stream, mut reply) = (UnixStream::connect(socket)?, Vec::new());
    if getsockopt(&stream, PeerCredentials)?.pid() != pid {
        return Err(Error::other("another process listens in the place of the JVM"));
    }
    stream.set_read_timeout(Some(LIMIT))?;
    // The version of the protocol, the command, and three empty arguments.
    stream.write_all(b"1\0threaddump\0\0\0\0")?;
    stream.take(MOST_BYTES).read_to_end(&mut reply)?;
    let dump = reply.strip_prefix(b"0\n").map(|dump| String::from_utf8_lossy(dump).into_owned());
    dump.ok_or_else(|| Error::other("the JVM has refused it; Java 8 answers only its own user"))
}

fn wake(pid: i32, process: &Path, socket: &Path) -> Result<()> {
    // SIGQUIT kills a process that does not catch it.
    let status = fs::read_to_string(process.join("status"))?;
    let caught = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:")?.trim(), 16).ok());
    if caught.is_none_or(|signals| signals & 1 << (Signal::SIGQUIT as u32 - 1) == 0) {
        return Err(Error::other("the JVM does not catch SIGQUIT"));
    }
    let (request, owner) = (process.join(format!("cwd/.attach_pid{pid}")), fs::metadata(process)?);
    let _ = fs::remove_file(&request);
    let asked = fchown(File::create_new(&request)?, Some(owner.uid()), Some(owner.gid()));
    let asked = asked.and_then(|()| Ok(kill(Pid::from_raw(pid), Signal::SIGQUIT)?));
    let socket = socket.to_owned();
    let listens =
        async move || poll(Deadline::after(LIMIT), PAUSE, async || socket.exists().then_some(()).ok_or(())).await;
    let listens = asked.map(|()| block_on(Deadline::after(LIMIT * 2), listens));
    let _ = fs::remove_file(&request);
    listens?.and_then(|it| it.ok()).ok_or_else(|| Error::other("the JVM does not respond; its log may have the dump"))
}
