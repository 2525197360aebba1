//! The child process that writes the records back. It reads one [`Order`] from stdin, prints the [`Progress`] of each log
//! directory, and exits at the end of stdin.
//!
//! Effects: threads, the clock, stdin and stdout; through `changes`, `partition` and `mark`, the log directories;
//! through `write_errors`, a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::thread::{self, sleep};
use std::time::Duration;

use nix::errno::Errno;
use nix::unistd::syncfs;
use serde::{Deserialize, Serialize};

use crate::machine::background::Worker;
use crate::machine::clock::{Clock, unix_millis};
use crate::machine::deadline::Deadline;
use crate::machine::disk_child::{Polled, send};
use crate::machine::processes::set_own_name;

use super::changes::Changes;
use super::pace::{BATCH, LONGEST_ROUND, Pace};
use super::partition::{self, End};
use super::risk::Progress;
use super::{kernel, mark, write_errors};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    pub period: Duration,
    pub log_dirs: Vec<String>,
    pub state_dir: PathBuf,
}

/// The writer of one log directory.
struct Writer {
    log_dir: String,
    state_dir: PathBuf,
    period: Duration,
    most_watches: usize,
    may_sync_whole: bool,
    clock: Clock,
    pace: Pace,
    workers: [Worker; BATCH],
    /// By the name of the partition.
    synced: BTreeMap<String, End>,
    /// The last report was [`Progress::Complete`].
    is_complete: bool,
}

enum Failure {
    /// With the name of the partition.
    Write(String, io::Error),
    Other(io::Error),
}

impl Failure {
    fn of_sync(partition: &str, error: io::Error) -> Failure {
        match error.raw_os_error().map(Errno::from_raw) {
            Some(Errno::EIO | Errno::ENOSPC) => Failure::Write(partition.to_owned(), error),
            _ => Failure::Other(error),
        }
    }
}

/// The main function of the child.
pub(crate) fn serve() {
    set_own_name(c"kafka-node-sync");
    let mut lines = BufReader::new(Polled(io::stdin())).lines().map_while(Result::ok);
    let Some(Order { period, log_dirs, state_dir }) = lines.next().and_then(|line| serde_json::from_str(&line).ok())
    else {
        return;
    };
    let most_watches = kernel::watches() / log_dirs.len().max(1);
    for log_dir in log_dirs {
        let writer = Writer {
            log_dir,
            state_dir: state_dir.clone(),
            period,
            most_watches,
            may_sync_whole: kernel::syncfs_keeps_errors(),
            clock: Clock::start(),
            pace: Pace::default(),
            workers: Default::default(),
            synced: BTreeMap::new(),
            is_complete: false,
        };
        if thread::Builder::new().spawn(move || writer.run()).is_err() {
            return; // the supervisor starts another child
        }
    }
    lines.for_each(drop);
}

impl Writer {
    fn run(mut self) {
        if let Some(text) = write_errors::earlier(&self.state_dir, &self.log_dir) {
            return self.report(Progress::WriteError(text));
        }
        loop {
            let mut changes = Changes::new(Path::new(&self.log_dir), self.most_watches);
            let error = loop {
                if let Err(error) = self.round(&mut changes) {
                    break error;
                }
            };
            drop(changes);
            match error {
                Failure::Write(partition, error) => {
                    let text = format!("{partition}: {error}");
                    // The supervisor ends this process after the report.
                    write_errors::note(&self.state_dir, &self.log_dir, &text);
                    return self.report(Progress::WriteError(text));
                }
                Failure::Other(error) => self.report(Progress::Failed(error.to_string())),
            }
            sleep(self.pace.after_failure());
        }
    }

    /// Syncs all that has changed, and waits until the next round is due.
    fn round(&mut self, changes: &mut Changes) -> Result<(), Failure> {
        let began = self.clock.now();
        let millis = unix_millis().unsigned_abs();
        let changed = changes.take().map_err(Failure::Other)?;
        if changed.is_empty() {
            if !self.is_complete {
                self.report(Progress::Complete);
            }
            if !changes.wait() {
                sleep(self.period);
            }
            return Ok(());
        }
        if self.is_complete {
            self.report(Progress::Behind(Duration::ZERO));
        }
        let deadline = Deadline::after(LONGEST_ROUND);
        let mut has_news = false;
        let mut pause = Duration::ZERO;
        let mut batches = changed.chunks(BATCH);
        while let Some(batch) = batches.next() {
            sleep(pause);
            let batch_began = self.clock.now();
            batch.iter().for_each(|name| changes.watch(name));
            let has_synced = self.sync(batch, deadline)?;
            has_news |= has_synced;
            let now = self.clock.now();
            pause = self.pace.after_batch(batch_began, now);
            let left = u32::try_from(batches.len()).unwrap_or(u32::MAX);
            if has_synced && self.may_sync_whole && self.pace.prefers_whole(now, now.since(batch_began), left) {
                batches.by_ref().flatten().for_each(|name| changes.watch(name));
                pause = self.sync_whole(deadline)?;
            }
        }
        if has_news {
            // An older mark is still true.
            let _ = mark::write(Path::new(&self.log_dir), millis);
        }
        let took = self.clock.now().since(began);
        self.report(Progress::Behind(took));
        sleep(pause.max(self.pace.after_round(took, self.period)));
        Ok(())
    }

    /// Returns whether one of the partitions had changed.
    fn sync(&mut self, batch: &[String], deadline: Deadline) -> Result<bool, Failure> {
        let mut results = Vec::new();
        for (name, worker) in batch.iter().zip(&mut self.workers) {
            let directory = Path::new(&self.log_dir).join(name);
            let synced = self.synced.get(name).cloned();
            results.push((name, worker.spawn(move || partition::sync(&directory, synced.as_ref()))));
        }
        let mut has_news = false;
        for (name, result) in results {
            let end = result.wait(deadline).unwrap_or_else(too_busy);
            let end = end.map_err(|error| Failure::of_sync(name, error))?;
            has_news |= self.synced.remove(name) != end;
            self.synced.extend(end.map(|end| (name.clone(), end)));
        }
        Ok(has_news)
    }

    /// Returns the pause after it.
    fn sync_whole(&mut self, deadline: Deadline) -> Result<Duration, Failure> {
        let began = self.clock.now();
        let log_dir = self.log_dir.clone();
        let result = self.workers[0].spawn(move || Ok(syncfs(File::open(log_dir)?)?));
        let result = result.wait(deadline).unwrap_or_else(too_busy);
        let pause = self.pace.after_whole(began, self.clock.now());
        // Kafka still learns of an error in its own files, and this one may be about another program's.
        result.map(|()| pause).map_err(Failure::Other)
    }

    fn report(&mut self, progress: Progress) {
        self.is_complete = progress == Progress::Complete;
        let _ = send(&mut io::stdout().lock(), &(&self.log_dir, progress));
    }
}

fn too_busy<T>() -> io::Result<T> {
    Err(io::Error::other("its disk is too busy"))
}
