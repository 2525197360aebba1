//! Starts a child that writes to the data disks, and talks to it in lines of JSON. The supervisor does not write there
//! itself, because a process can neither exit nor `exec` while one of its threads waits for a disk.
//!
//! Effects: starts a process; reads and writes its socket.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::Serialize;

/// Runs a hidden `command` of this program, with `connection` as its stdin and stdout.
pub(crate) fn start(name: &str, command: &str, connection: UnixStream) -> io::Result<Child> {
    let mut child = Command::new("/proc/self/exe");
    child.arg0(name).arg(command).env_remove("NOTIFY_SOCKET").stderr(Stdio::null());
    child.stdin(OwnedFd::from(connection.try_clone()?)).stdout(OwnedFd::from(connection)).spawn()
}

/// Writes one line at once, so that the lines of two threads do not mix.
pub(crate) fn send(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

/// Returns when there is something to read, or after an error.
pub(crate) fn wait_for_input(from: impl AsFd) {
    let _ = poll(&mut [PollFd::new(from.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE);
}

/// One end of the connection. A thread that waits in `read` of a Unix socket also wakes up whenever the other end reads.
pub(crate) struct Polled<F>(pub F);

impl<F: AsFd> Read for Polled<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait_for_input(&self.0);
        Ok(nix::unistd::read(&self.0, buffer)?)
    }
}
