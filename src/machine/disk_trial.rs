//! Tries whether the disk of a stopped broker is still slow. An idle disk with a limit completes a single write at
//! once, so the trial is a burst. Only for a child of the supervisor.
//!
//! Effects: writes and syncs a file that is deleted at once; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use nix::fcntl::{Flock, FlockArg};

use crate::model::DiskTrial;
use crate::supervisor::TRIAL_TIME;

use super::deadline::Deadline;

/// A trial that takes longer has failed.
pub(crate) const LIMIT: Duration = Duration::from_secs(5);
const LOCK: &str = "disk-trial.lock";
const FILE: &str = ".kafka-node-trial";
const SMALL_WRITES: u32 = 20;
const LARGE_WRITES: u32 = 8;

/// Whether the small or the large writes take too long. Blocks.
pub(crate) fn is_slow(runtime_dir: &Path, trial: &DiskTrial) -> io::Result<bool> {
    // A trial on a hung disk survives SIGKILL. Such processes must not pile up.
    let Ok(_only_one) = Flock::lock(File::create(runtime_dir.join(LOCK))?, FlockArg::LockExclusiveNonblock) else {
        return Ok(true);
    };
    let path = Path::new(&trial.path).join(FILE);
    // A trial that was killed may have left it.
    let _ = fs::remove_file(&path);
    let file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    Ok(is_late(&file, SMALL_WRITES, 4096, trial.write_time * SMALL_WRITES)?
        || is_late(&file, LARGE_WRITES, trial.bytes / u64::from(LARGE_WRITES), TRIAL_TIME)?)
}

fn is_late(file: &File, writes: u32, size: u64, time: Duration) -> io::Result<bool> {
    let block = vec![b'x'; usize::try_from(size).unwrap_or_default()];
    let deadline = Deadline::after(time);
    for _ in 0..writes {
        file.write_all_at(&block, 0)?;
        file.sync_data()?;
        if deadline.is_over() {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_follows_no_link_and_leaves_no_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let segment = directory.path().join("0.log");
        fs::write(&segment, "records").expect("written");
        std::os::unix::fs::symlink(&segment, directory.path().join(FILE)).expect("a link");
        let runtime_dir = tempfile::tempdir().expect("a directory");
        let trial = DiskTrial { path: directory.path().display().to_string(), write_time: Duration::ZERO, bytes: 8 };
        assert!(is_slow(runtime_dir.path(), &trial).expect("a trial"));
        assert_eq!(fs::read_to_string(&segment).expect("read"), "records");
        assert_eq!(fs::read_dir(directory.path()).expect("listed").count(), 1);
    }
}
