//! Finds out whether the disk of a directory completes writes: a small synced write, from a thread that may block for
//! ever. `runtime::probes` calls it for the data directories of the running JVMs.
//!
//! A disk that is merely slow must not count as stalled, and on a busy one a sync can take many seconds. So the wait
//! counts only from the last write that the block device has completed, for any process.
//!
//! Absent on purpose: write errors. The JVM gets them too, and handles them itself.
//!
//! Effects: overwrites a file in each directory, on a thread of its own; reads `/sys`; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::OFlag;
use nix::sys::stat::{major, minor};

use super::deadline::Deadline;

/// Kafka and ZooKeeper ignore files that they do not know. This one is overwritten in place: a new file would make ext4
/// commit its journal, and with it the broker's unwritten data.
pub const PROBE_FILE: &str = ".kafka-node-probe";
const CONTENT: &[u8] = b"kafka-node overwrites this file to notice a stalled disk. It is safe to delete.\n";

/// A disk that struggles gets no further write for this multiple of the time that the last one took, as long as it
/// completes those of others. So the probes take no noticeable share from the JVM.
const REST_FACTOR: u32 = 20;
const LONGEST_REST: Duration = Duration::from_secs(60);

/// The writes in progress. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Disks(Arc<(Mutex<BTreeMap<PathBuf, Directory>>, Condvar)>);

#[derive(Debug, Default)]
struct Directory {
    /// The device of the directory, from an earlier write.
    device: Option<u64>,
    /// While a write is pending: since when the device has completed no write, and how many it had completed then.
    pending: Option<(Instant, Option<u64>)>,
    /// After a write: until when the disk may rest, and how many writes the device had completed at the last look.
    rest: Option<(Deadline, u64)>,
}

impl Disks {
    /// Begins a write in each directory that has none pending, and waits up to `limit` for them. Returns the
    /// directories whose write is still pending, each with the time since its device last completed one. Blocks.
    pub fn probe(&self, paths: &[PathBuf], limit: Duration) -> Vec<(PathBuf, Duration)> {
        self.probe_by(paths, limit, write, completed_writes)
    }

    /// Waits up to `limit` for all writes. The error is a directory whose write is still pending: its thread would
    /// block an `exec` or the exit of this process. Blocks.
    pub fn finish(&self, limit: Duration) -> Result<(), PathBuf> {
        let all = self.wait(limit, |_| true);
        all.iter().find(|(_, directory)| directory.pending.is_some()).map_or(Ok(()), |(path, _)| Err(path.clone()))
    }

    fn probe_by(
        &self,
        paths: &[PathBuf],
        limit: Duration,
        write: fn(&Path) -> io::Result<u64>,
        completed_writes: fn(u64) -> Option<u64>,
    ) -> Vec<(PathBuf, Duration)> {
        for path in paths {
            let mut all = self.lock();
            let directory = all.entry(path.clone()).or_default();
            if directory.pending.is_some() {
                continue;
            }
            if let Some((until, before)) = directory.rest.take()
                && !until.is_over()
                && let Some(completed) = directory.device.and_then(completed_writes).filter(|now| *now != before)
            {
                directory.rest = Some((until, completed));
                continue;
            }
            let (disks, path, begun) = (self.clone(), path.clone(), Instant::now());
            let started = thread::Builder::new().name("disk".to_owned()).spawn(move || {
                let device = write(&path).ok();
                let until = Deadline::after((begun.elapsed() * REST_FACTOR).min(LONGEST_REST));
                let rest = device.and_then(completed_writes).map(|completed| (until, completed));
                disks.lock().insert(path, Directory { device, pending: None, rest });
                disks.0.1.notify_all();
            });
            directory.pending = started.ok().map(|_| (Instant::now(), directory.device.and_then(completed_writes)));
        }
        let mut all = self.wait(limit, |path| paths.contains(path));
        let pending = all.iter_mut().filter(|(path, _)| paths.contains(path)).filter_map(|(path, directory)| {
            let (since, before) = directory.pending.as_mut()?;
            let completed = directory.device.and_then(completed_writes);
            if completed != *before {
                (*since, *before) = (Instant::now(), completed);
            }
            Some((path.clone(), since.elapsed()))
        });
        pending.collect()
    }

    fn wait(&self, limit: Duration, wanted: impl Fn(&PathBuf) -> bool) -> MutexGuard<'_, BTreeMap<PathBuf, Directory>> {
        let any_pending =
            |all: &mut BTreeMap<PathBuf, Directory>| all.iter().any(|(path, it)| it.pending.is_some() && wanted(path));
        self.0.1.wait_timeout_while(self.lock(), limit, any_pending).unwrap_or_else(PoisonError::into_inner).0
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Directory>> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes and syncs the file in `directory`, and returns its device.
fn write(directory: &Path) -> io::Result<u64> {
    // A link or a named pipe of this name is an error, not a place to write to or to wait at.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o640).custom_flags(flags.bits());
    let mut file = options.open(directory.join(PROBE_FILE))?;
    file.write_all(CONTENT)?;
    file.sync_data()?;
    Ok(file.metadata()?.dev())
}

/// How many writes a block device has completed; `None` for NFS, ZFS and others that have no single device.
fn completed_writes(device: u64) -> Option<u64> {
    let stat = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    stat.split_whitespace().nth(4)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const AMPLE: Duration = Duration::from_secs(60);
    const SHORT: Duration = Duration::from_millis(20);

    #[test]
    fn a_working_disk_and_a_missing_directory_are_not_stalled() {
        let (dir, disks) = (tempfile::tempdir().unwrap(), Disks::default());
        assert_eq!(disks.probe(&[dir.path().to_owned(), dir.path().join("missing")], AMPLE), []);
        assert_eq!(fs::read(dir.path().join(PROBE_FILE)).unwrap(), CONTENT);
        assert_eq!(disks.finish(SHORT), Ok(()));
    }

    #[test]
    fn a_slow_disk_gets_no_write_while_it_completes_those_of_others() {
        static WRITES: AtomicU64 = AtomicU64::new(0);
        static COMPLETED: AtomicU64 = AtomicU64::new(0);
        let slow = |_: &Path| {
            if WRITES.fetch_add(1, Ordering::SeqCst) == 0 {
                (0..25).for_each(|_| thread::sleep(SHORT));
            }
            Ok(7)
        };
        let (disks, paths) = (Disks::default(), [PathBuf::from("/data")]);
        let writes_after = |others| {
            COMPLETED.fetch_add(others, Ordering::SeqCst);
            assert_eq!(disks.probe_by(&paths, AMPLE, slow, |_| Some(COMPLETED.load(Ordering::SeqCst))), []);
            WRITES.load(Ordering::SeqCst)
        };
        assert_eq!([0, 3, 1, 0].map(writes_after), [1, 1, 1, 2]);
    }

    #[test]
    fn a_blocked_write_costs_one_thread_and_counts_only_while_the_device_completes_nothing() {
        static BLOCKED: AtomicU64 = AtomicU64::new(0);
        static COMPLETED: AtomicU64 = AtomicU64::new(0);
        let blocks = |_: &Path| {
            BLOCKED.fetch_add(1, Ordering::SeqCst);
            loop {
                thread::park();
            }
        };
        let completed = |_| Some(COMPLETED.load(Ordering::SeqCst));
        let (disks, paths) = (Disks::default(), [PathBuf::from("/data")]);
        assert_eq!(disks.probe_by(&paths, AMPLE, |_| Ok(7), completed), []);
        let waited: Vec<Duration> = (0..5).map(|_| disks.probe_by(&paths, SHORT, blocks, completed)[0].1).collect();
        assert!(waited[4] >= SHORT * 5 && BLOCKED.load(Ordering::SeqCst) <= 1, "{waited:?}");
        assert_eq!(disks.finish(SHORT), Err(paths[0].clone()));

        COMPLETED.fetch_add(1, Ordering::SeqCst);
        let before = Instant::now();
        assert!(disks.probe_by(&paths, SHORT, blocks, completed)[0].1 < before.elapsed(), "the disk is only slow");
    }
}
