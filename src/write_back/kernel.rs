//! What Linux tells about its page cache, its write-back and its locks.
//!
//! Effects: reads `/proc/sys` and `/sys`; opens the lock file of a log directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_UNLCK, F_WRLCK, flock};
use nix::sys::stat::{major, minor};

use crate::machine::proc::boot_id;

/// Identifies the page cache of `directory`. That ends with the boot, or earlier if its disk fails and is mounted again.
pub(super) fn page_cache(directory: &Path) -> String {
    format!("{} {}", boot_id().unwrap_or_default(), mount_number(directory).unwrap_or_default())
}

/// XFS and ext4 get a new directory in `/sys/fs` when their device is mounted, but not for another view of that mount.
fn mount_number(directory: &Path) -> Option<u64> {
    let device = fs::metadata(directory).ok()?.dev();
    let link = fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
    let name = link.file_name()?;
    ["/sys/fs/xfs", "/sys/fs/ext4"].iter().find_map(|all| Some(fs::metadata(Path::new(all).join(name)).ok()?.ino()))
}

/// The time after which Linux writes a changed file back, if its disk keeps up.
pub(crate) fn own_delay() -> Duration {
    let age = setting("vm/dirty_expire_centisecs").unwrap_or(3000);
    let period = setting("vm/dirty_writeback_centisecs").unwrap_or(500);
    Duration::from_millis((u64::from(age) + u64::from(period)) * 10)
}

/// How many directories kafka-node may watch. The JVMs share the limit, so a part is left to them.
pub(super) fn watches() -> usize {
    setting("fs/inotify/max_user_watches").unwrap_or_default() as usize / 8 * 7
}

/// Whether a broker runs in `log_dir`, by the lock that Kafka holds there. `None` if that cannot be seen.
pub(super) fn is_locked(log_dir: &Path) -> Option<bool> {
    let file = File::open(log_dir.join(".lock")).ok()?;
    let mut lock = flock { l_type: F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(&file, FcntlArg::F_GETLK(&mut lock)).ok()?;
    Some(i32::from(lock.l_type) != F_UNLCK)
}

fn setting(name: &str) -> Option<u32> {
    fs::read_to_string(format!("/proc/sys/{name}")).ok()?.trim().parse().ok()
}
