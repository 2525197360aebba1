//! Prints the messages of a short-lived command whose stderr is the journal, such as a refused start, or
//! `kafka-node sweep` after the unit has stopped. `cli::common` calls it.
//!
//! They are plain lines with a priority, not native journal records. If a process sends a native record just before it
//! exits, systemd 219 does not record its unit, and `journalctl -u` does not show the record
//! (`docs/development/facts.md`).
//!
//! Effects: writes to stderr and to journald, and waits for that with a time limit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use libsystemd::logging::connected_to_journal;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::sockopt::SndBuf;
use nix::sys::socket::{MsgFlags, send, setsockopt};

use crate::machine::deadline::Deadline;
use crate::model::Priority;

use super::{Entry, journal};

/// Peer address of stderr if systemd connected stderr to the journal.
const JOURNAL_STREAM_PEER: &str = "/run/systemd/journal/stdout";
/// The longest time that [`await_journald`] waits.
const PATIENCE: Duration = Duration::from_secs(2);

/// Whether the journal reads this process's stderr. systemd 231 and later set JOURNAL_STREAM; with older versions the
/// address of the socket's peer shows it.
pub fn is_for_the_journal() -> bool {
    let peer = || UnixStream::from(io::stderr().as_fd().try_clone_to_owned()?).peer_addr();
    connected_to_journal() || peer().is_ok_and(|peer| peer.as_pathname() == Some(Path::new(JOURNAL_STREAM_PEER)))
}

pub fn print(priority: Priority, text: &str) {
    let _ = io::stderr().lock().write_all(prefixed(priority, text).as_bytes());
}

/// Waits until journald has processed all messages, but at most for [`PATIENCE`]. systemd 219 looks up the sender of a
/// line when it reads the line. If the sender has exited by then, the line belongs to no unit, and `journalctl -u`
/// would not show why a start was refused.
///
/// The function sends empty lines, which journald ignores. The socket holds far fewer unread lines than are sent here,
/// so journald has read all earlier messages when the last empty line is sent.
pub fn await_journald() {
    push_through(io::stderr().as_fd());
}

fn push_through(socket: BorrowedFd<'_>) {
    const LINES: [u8; 1024] = [b'\n'; 1024];
    if setsockopt(&socket, SndBuf, &0).is_err() {
        return; // stderr is not a socket
    }
    let until = Deadline::after(PATIENCE);
    let mut left = 16 * LINES.len();
    while left > 0 && !until.is_over() {
        match send(socket.as_raw_fd(), &LINES, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL) {
            Ok(sent) => left = left.saturating_sub(sent),
            Err(Errno::EAGAIN) => {
                let mut room = [PollFd::new(socket, PollFlags::POLLOUT)];
                let _ = poll(&mut room, PollTimeout::from(100u8)); // an error is ignored, because the loop tries again
            }
            Err(_) => return,
        }
    }
}

/// Adds an entry to the journal for later, if there is a journal. The user at the terminal is informed separately.
pub fn record(priority: Priority, text: &str) {
    let _ = journal::send(&Entry::own(priority, text), None);
}

/// Adds a prefix to each line, from which the journal reads the line's priority.
fn prefixed(priority: Priority, text: &str) -> String {
    text.lines().map(|line| format!("<{}>{line}\n", priority.number())).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::net::UnixStream;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn journald_has_read_everything_before_the_process_exits() {
        let (mut ours, mut journald) = UnixStream::pair().expect("a pair");
        let lines = Arc::new(AtomicUsize::new(0));
        let understood = Arc::clone(&lines);
        let reader = std::thread::spawn(move || {
            let mut chunk = [0; 2048];
            while let Ok(read @ 1..) = journald.read(&mut chunk) {
                // Process each chunk before reading the next one, as journald does.
                std::thread::sleep(Duration::from_millis(5));
                understood.fetch_add(chunk[..read].iter().filter(|byte| **byte == b'.').count(), Ordering::SeqCst);
            }
        });
        ours.write_all(b"one.\ntwo.\n").expect("written");
        push_through(ours.as_fd());
        assert_eq!(lines.load(Ordering::SeqCst), 2);
        drop(ours);
        reader.join().expect("the reader ends");
    }

    #[test]
    fn each_line_has_its_priority() {
        assert_eq!(prefixed(Priority::Warning, "a\nb\n"), "<4>a\n<4>b\n");
    }
}
