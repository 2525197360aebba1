//! The child process that writes the records back. It reads one [`WriteBackOrder`] from stdin, prints the [`Progress`]
//! of each log directory, and exits after the next line or the end of stdin. It never abandons a sync, whose error
//! would be lost.
//!
//! Effects: threads, the clock, stdin and stdout; through `backlog` and `mark`, the log directories; through
//! `write_errors` and `last_run`, files in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::machine::clock::{Clock, unix_millis};
use crate::machine::deadline::Deadline;
use crate::machine::disk_child::{Polled, send};
use crate::machine::processes::set_own_name;
use crate::model::Moment;
use crate::start_guard::disks::CLEAN_STOP;

use super::backlog::{Backlog, Time};
use super::pace::{self, Batch, Pace};
use super::partition::Unsynced;
use super::risk::Progress;
use super::{kernel, last_run, mark, write_errors};

/// After a cut the oldest mark is the time that `why` names, and says whether the broker is behind. So that of an idle
/// directory moves too, within the tolerance of `start_guard::marks`.
const IDLE_MARK_EVERY: Duration = Duration::from_secs(4);
/// For the syncs after a broker's unclean exit, which are outside of the budget. The supervisor waits a second.
const LAST_SYNCS_WITHIN: Duration = Duration::from_millis(700);
/// A broker that was killed together with the supervisor needs some time to exit.
const BROKER_EXITS_WITHIN: Duration = Duration::from_secs(2);
const POLL_FOR_EXIT: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WriteBackOrder {
    pub period: Duration,
    pub log_dirs: Vec<String>,
    pub state_dir: PathBuf,
}

/// Tells the writers that the order has ended.
struct End {
    /// It has input from then on.
    signal: UnixStream,
    has_lost_supervisor: AtomicBool,
}

/// The writer of one log directory.
struct Writer<'a> {
    order: &'a WriteBackOrder,
    log_dir: &'a str,
    end: &'a End,
    clock: Clock,
    pace: Pace,
    /// The last report was [`Progress::Complete`].
    is_complete: bool,
    mark_due: Moment,
}

/// Why no further round follows at once.
enum Stop {
    Ended,
    /// It is in `write_errors`.
    WriteError(String),
    Failed(io::Error),
}

/// The main function of the child.
pub(crate) fn serve() {
    set_own_name(c"kafka-node-sync");
    // The broker has the same hard limit, and opens more files for each partition.
    let _ = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    let mut lines = BufReader::new(Polled(io::stdin())).lines().map_while(Result::ok);
    let Some(order) = lines.next().and_then(|line| serde_json::from_str::<WriteBackOrder>(&line).ok()) else { return };
    let Ok((running, signal)) = UnixStream::pair() else { return };
    let end = End { signal, has_lost_supervisor: AtomicBool::new(false) };
    thread::scope(|scope| {
        let start = |log_dir| {
            let writer = Writer::new(&order, log_dir, &end);
            thread::Builder::new().spawn_scoped(scope, move || writer.run()).is_ok()
        };
        // If a thread is missing, the supervisor starts another child.
        if order.log_dirs.iter().map(String::as_str).all(start) {
            end.has_lost_supervisor.store(lines.next().is_none(), Ordering::SeqCst);
        }
        drop(running);
    });
}

impl<'a> Writer<'a> {
    fn new(order: &'a WriteBackOrder, log_dir: &'a str, end: &'a End) -> Writer<'a> {
        let clock = Clock::start();
        let mark_due = clock.now() + IDLE_MARK_EVERY;
        Writer { order, log_dir, end, clock, pace: Pace::default(), is_complete: false, mark_due }
    }

    fn run(mut self) {
        loop {
            match self.follow() {
                Ok(()) | Err(Stop::Ended) => return,
                Err(Stop::WriteError(text)) => return self.report(Progress::WriteError(text)),
                Err(Stop::Failed(error)) => self.report(Progress::Failed(error.to_string())),
            }
            if self.end.sleep(self.pace.after_failure()).is_err() {
                return;
            }
        }
    }

    /// No segment is open after it.
    fn follow(&mut self) -> Result<(), Stop> {
        self.check_errors()?;
        let mut backlog = Backlog::new(Path::new(self.log_dir), kernel::watches() / self.order.log_dirs.len());
        loop {
            match self.round(&mut backlog) {
                Ok(()) => {}
                Err(Stop::Ended) => return self.finish(&mut backlog),
                Err(stop) => return Err(stop),
            }
        }
    }

    /// Syncs what the budget allows, and waits until the next round is due.
    fn round(&mut self, backlog: &mut Backlog) -> Result<(), Stop> {
        let period = self.order.period;
        let began = self.now();
        backlog.look(began).map_err(Stop::Failed)?;
        if backlog.is_empty() {
            self.move_mark(backlog)?;
            if !self.is_complete {
                self.report(Progress::Complete);
            }
            let Some(events) = backlog.changes.events() else { return self.end.sleep(period) };
            self.end.wait(Some(events), self.mark_due.since(self.clock.now()))?;
            backlog.note_idle_until(self.clock.now());
            return Ok(());
        }
        if self.is_complete {
            self.report(Progress::Behind(Duration::ZERO));
        }
        let mut syncs = 0;
        let mut pause = Duration::ZERO;
        for _ in 0..pace::batches_in(period) {
            self.end.sleep(pause)?;
            let batch_began = self.clock.now();
            let batch = self.sync_batch(backlog)?;
            syncs += batch.partitions;
            pause = self.pace.after_batch(batch, batch_began, self.clock.now());
            if backlog.is_empty() {
                break;
            }
        }
        syncs += self.move_mark(backlog)?;
        let now = self.clock.now();
        let took = now.since(began.moment);
        if backlog.is_empty() {
            self.report(Progress::Behind(took));
        } else {
            self.report(Progress::OverBudget(backlog.synced_before().map(|it| now.since(it.moment))));
        }
        self.end.sleep(pause.max(self.pace.after_round(took, period, syncs)))
    }

    /// After an unclean exit of the broker, syncs its last records, so that a reboot does not count as a power cut.
    fn finish(&mut self, backlog: &mut Backlog) -> Result<(), Stop> {
        let log_dir = Path::new(self.log_dir);
        // Read before the lock is, it cannot be a run that began later.
        let run = last_run::id(&self.order.state_dir);
        if !self.has_broker_exited() || log_dir.join(CLEAN_STOP).exists() {
            return Ok(());
        }
        let deadline = Deadline::after(LAST_SYNCS_WITHIN);
        backlog.look(self.now()).map_err(Stop::Failed)?;
        while !backlog.is_empty() && !deadline.is_over() {
            self.sync_batch(backlog)?;
        }
        self.move_mark(backlog)?;
        if backlog.is_empty() {
            last_run::note_synced(&self.order.state_dir, log_dir, run);
        }
        Ok(())
    }

    fn has_broker_exited(&self) -> bool {
        let may_be_exiting = self.end.has_lost_supervisor.load(Ordering::SeqCst);
        let deadline = Deadline::after(BROKER_EXITS_WITHIN);
        loop {
            match kernel::is_locked(Path::new(self.log_dir)) {
                Some(true) if may_be_exiting && !deadline.is_over() => sleep(POLL_FOR_EXIT),
                Some(true) | None => return false,
                Some(false) => return true,
            }
        }
    }

    fn sync_batch(&mut self, backlog: &mut Backlog) -> Result<Batch, Stop> {
        let batch = backlog.next_batch().map_err(Stop::Failed)?;
        let results = thread::scope(|scope| {
            let threads = batch.iter().map(|(_, files)| thread::Builder::new().spawn_scoped(scope, || sync(files)));
            let join = |thread: io::Result<thread::ScopedJoinHandle<'_, _>>| {
                thread?.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
            };
            Vec::from_iter(Vec::from_iter(threads).into_iter().map(join))
        });
        self.judge(batch.iter().map(|(name, _)| name.as_str()).zip(results))?;
        if !batch.is_empty() {
            self.mark_due = Moment::ZERO;
        }
        Ok(Batch { partitions: batch.len(), bytes: batch.iter().map(|(_, unsynced)| unsynced.bytes).sum() })
    }

    /// Of the `results` by partition, a write error counts before any other failure.
    fn judge<'n>(&self, results: impl Iterator<Item = (&'n str, io::Result<()>)>) -> Result<(), Stop> {
        let mut outcome = Ok(());
        for (partition, result) in results {
            let Err(error) = result else { continue };
            if let Some(Errno::EIO | Errno::ENOSPC | Errno::EDQUOT) = error.raw_os_error().map(Errno::from_raw) {
                let text = format!("{partition}: {error}");
                write_errors::note(&self.order.state_dir, self.log_dir, &text);
                return Err(Stop::WriteError(text));
            }
            outcome = Err(Stop::Failed(error));
        }
        outcome
    }

    /// Returns the number of syncs that this took.
    fn move_mark(&mut self, backlog: &Backlog) -> Result<usize, Stop> {
        // The last sync of an earlier child may have failed after this child began.
        self.check_errors()?;
        let now = self.clock.now();
        let Some(time) = backlog.synced_before() else { return Ok(0) };
        if now < self.mark_due {
            return Ok(0);
        }
        // An older mark is still true.
        let _ = mark::write(Path::new(self.log_dir), time.millis);
        if backlog.is_empty() {
            self.mark_due = now + IDLE_MARK_EVERY;
        }
        Ok(1)
    }

    fn check_errors(&self) -> Result<(), Stop> {
        write_errors::earlier(&self.order.state_dir, self.log_dir).map_or(Ok(()), |text| Err(Stop::WriteError(text)))
    }

    fn now(&self) -> Time {
        Time { moment: self.clock.now(), millis: unix_millis().unsigned_abs() }
    }

    fn report(&mut self, progress: Progress) {
        self.is_complete = progress == Progress::Complete;
        let _ = send(&mut io::stdout().lock(), &(self.log_dir, progress));
    }
}

impl End {
    fn sleep(&self, time: Duration) -> Result<(), Stop> {
        self.wait(None, time)
    }

    /// Blocks until there are `events`, the `limit` is over, or the order has ended.
    fn wait(&self, events: Option<BorrowedFd<'_>>, limit: Duration) -> Result<(), Stop> {
        let all = [Some(self.signal.as_fd()), events].into_iter().flatten();
        let mut all = Vec::from_iter(all.map(|it| PollFd::new(it, PollFlags::POLLIN)));
        let _ = poll(&mut all, PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX));
        if all[0].any() == Some(true) { Err(Stop::Ended) } else { Ok(()) }
    }
}

fn sync(unsynced: &Unsynced) -> io::Result<()> {
    unsynced.files.iter().try_for_each(|file| File::sync_data(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_failure_in_its_batch_hides_no_write_error() {
        let dir = tempfile::tempdir().unwrap();
        let order = WriteBackOrder { period: Duration::ZERO, log_dirs: Vec::new(), state_dir: dir.path().to_owned() };
        let end = End { signal: UnixStream::pair().unwrap().0, has_lost_supervisor: AtomicBool::new(false) };
        let results = [("a-0", Errno::EAGAIN), ("a-1", Errno::EIO), ("a-2", Errno::EAGAIN)];
        let outcome = Writer::new(&order, "/a", &end).judge(results.into_iter().map(|it| (it.0, Err(it.1.into()))));
        assert!(matches!(outcome, Err(Stop::WriteError(text)) if text.starts_with("a-1")));
        assert!(Writer::new(&order, "/a", &end).check_errors().is_err());
    }

    #[test]
    fn the_mark_of_an_idle_directory_moves_when_it_is_due() {
        let dir = tempfile::tempdir().unwrap();
        let log_dir = dir.path().to_str().unwrap();
        let order = WriteBackOrder { period: Duration::ZERO, log_dirs: Vec::new(), state_dir: dir.path().to_owned() };
        // The order has ended, so no round waits.
        let end = End { signal: UnixStream::pair().unwrap().0, has_lost_supervisor: AtomicBool::new(false) };
        let mut writer = Writer::new(&order, log_dir, &end);
        let mut backlog = Backlog::new(dir.path(), 10);
        let _ = writer.round(&mut backlog);
        assert_eq!(mark::read(dir.path()), None);
        writer.mark_due = writer.clock.now();
        let _ = writer.round(&mut backlog);
        assert!(mark::read(dir.path()).is_some());
    }
}
