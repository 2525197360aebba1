//! Starts and ends the child of `write_back::writer`, and passes its progress to the loop.
//!
//! Effects: a child process, and a thread that reads from it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use kafka_node_core::node::{Reading, WriterOrder};

use crate::machine::background::{Pending, spawn};
use crate::machine::deadline::Deadline;
use crate::machine::disk_child::{self, Polled, send};
use crate::write_back::risk::Progress;
use crate::write_back::writer::WriteBackOrder;

use super::jobs::Jobs;

/// A child that waits for a disk cannot exit.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// Dropping it ends the child, without a wait.
pub(super) struct WriterChild {
    connection: UnixStream,
    end: Pending<()>,
}

impl WriterChild {
    /// [`Reading::WriterExited`] follows in any case. Each child has its own thread, and is no job, because the next
    /// child must not wait for one that cannot exit.
    pub(super) fn start(order: WriterOrder, state_dir: &Path, jobs: &Jobs) -> io::Result<WriterChild> {
        let WriterOrder { number: writer, period, log_dirs } = order;
        let mut results = jobs.results_until(Reading::WriterExited { writer }.into());
        let (mut connection, theirs) = UnixStream::pair()?;
        send(&mut connection, &WriteBackOrder { period, log_dirs, state_dir: state_dir.to_owned() })?;
        let replies = BufReader::new(Polled(connection.try_clone()?));
        let end = spawn(move || {
            let Ok(mut child) = disk_child::start("kafka-node-sync", "write-back", theirs) else { return };
            for line in replies.lines().map_while(Result::ok) {
                if let Ok((path, progress)) = serde_json::from_str::<(String, Progress)>(&line) {
                    results.add(Reading::Synced { writer, path, progress });
                    results.flush();
                }
            }
            // A kill would lose the error of a sync that is under way.
            let _ = child.wait();
        });
        Ok(WriterChild { connection, end })
    }

    /// Blocks until the child has exited, so that a reload leaves no zombie.
    pub(super) fn close(self) {
        self.disconnect();
        self.end.wait(Deadline::after(CLOSE_LIMIT));
    }

    /// Ends the child, without a wait.
    pub(super) fn disconnect(&self) {
        // Without this line, the child takes the supervisor for dead.
        let _ = (&self.connection).write_all(b"\n");
        let _ = self.connection.shutdown(Shutdown::Both);
    }
}

impl Drop for WriterChild {
    fn drop(&mut self) {
        self.disconnect();
    }
}
