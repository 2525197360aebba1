//! Finds the real disks below a file system, and reads their counters. `watch` judges them.
//!
//! The device of the file system is not enough. LVM, mdraid and dm-crypt count a write when it is submitted, so their
//! counter grows during a stall. On Linux 3.10, mdraid has neither times nor requests in flight.
//!
//! Nothing is remembered, because `pvmove` and `mdadm` change the disks of a mounted volume.
//!
//! Effects: reads `/sys`. None of these files waits for a disk.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod watch;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::stat::{major, makedev, minor};

use crate::model::DeviceRequests;

use super::mounts::Mount;

pub(super) use watch::Watch;

/// Fields of a block device's file `stat`. Linux 4.18 has added the discards, and 5.5 the flushes.
const READS: usize = 0;
const SECTORS_READ: usize = 2;
const WRITES: usize = 4;
const SECTORS_WRITTEN: usize = 6;
const WRITE_MILLIS: usize = 7;
const DISCARDS: usize = 11;
const FLUSHES: usize = 15;
/// The unit of that file, for any device.
const SECTOR: u64 = 512;

/// The block devices below one file system, at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stack {
    /// The partition, logical volume or array of the file system. `None` on a whole disk, or if it counts nothing.
    volume: Option<Counters>,
    /// Whole disks. Other volumes may share them.
    disks: Vec<Counters>,
    /// The uppermost devices that measure the time of a write. Lower ones have more requests of other volumes.
    timed: Vec<DeviceRequests>,
    /// The device mapper holds back the requests to one of the devices.
    is_suspended: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    requests: DeviceRequests,
    discards_and_flushes: u64,
    reads_in_flight: u64,
    writes_in_flight: u64,
}

/// The numbers of the disks below a mount; empty as for [`Stack::of`].
pub(crate) fn disks_below(mount: &Mount) -> Vec<u64> {
    let number = |(major, minor): (&str, &str)| Some(makedev(major.parse().ok()?, minor.parse().ok()?));
    let stack = mount.device.split_once(':').and_then(number).and_then(Stack::of).unwrap_or_default();
    stack.disks.iter().map(|it| it.requests.number).collect()
}

impl Stack {
    /// `None` without counters: on NFS, ZFS and btrfs, without sysfs, and on NVMe multipath of older kernels.
    pub(crate) fn of(device: u64) -> Option<Stack> {
        Stack::read(Path::new("/sys"), device)
    }

    pub(crate) fn disks(&self) -> Vec<DeviceRequests> {
        self.disks.iter().map(|it| it.requests).collect()
    }

    pub(crate) fn timed(&self) -> Vec<DeviceRequests> {
        self.timed.clone()
    }

    /// A whole disk that has completed `writes`.
    #[cfg(test)]
    pub(super) fn of_disk(writes: u64, writes_in_flight: u64) -> Stack {
        let requests = DeviceRequests { writes, ..DeviceRequests::default() };
        Stack { disks: vec![Counters { requests, writes_in_flight, ..Counters::default() }], ..Stack::default() }
    }

    fn read(sys: &Path, device: u64) -> Option<Stack> {
        let mut stack = Stack::default();
        // A thin pool reaches the same disk through its data and its metadata.
        let mut seen = BTreeSet::new();
        let mut open = vec![(sys.join(format!("dev/block/{}:{}", major(device), minor(device))), false)];
        while let Some((directory, is_timed_above)) = open.pop() {
            // The link to an unplugged disk leads nowhere.
            let Some(counters) = Counters::read(&directory) else { continue };
            if !seen.insert(counters.requests.number) {
                continue;
            }
            if counters.is_timed() && !is_timed_above {
                stack.timed.push(counters.requests);
            }
            stack.is_suspended |= text(&directory.join("dm/suspended")) == "1";
            let lower = lower_devices(&directory);
            if lower.is_empty() {
                // A tuning script has switched the counters off, so they stand still on a disk that works.
                if text(&directory.join("queue/iostats")) == "0" {
                    return None;
                }
                stack.disks.push(counters);
            } else if counters.requests.number == device && counters.requests.writes > 0 {
                stack.volume = Some(counters);
            }
            open.extend(lower.into_iter().map(|it| (it, is_timed_above || counters.is_timed())));
        }
        let has_counters = !stack.timed.is_empty() || stack.disks.iter().any(|it| it.requests.writes > 0);
        has_counters.then_some(stack)
    }
}

impl Counters {
    fn read(directory: &Path) -> Option<Counters> {
        let numbers = |file: &str| {
            Vec::from_iter(text(&directory.join(file)).split([' ', ':']).filter_map(|word| word.parse::<u64>().ok()))
        };
        let [major, minor] = numbers("dev")[..] else { return None };
        let stat = numbers("stat");
        let [reads_in_flight, writes_in_flight] = <[u64; 2]>::try_from(numbers("inflight")).unwrap_or_default();
        let field = |at: usize| stat.get(at).copied();
        let requests = DeviceRequests {
            number: makedev(major, minor),
            reads: field(READS)?,
            writes: field(WRITES)?,
            write_millis: field(WRITE_MILLIS)?,
            bytes_read: field(SECTORS_READ)?.saturating_mul(SECTOR),
            bytes_written: field(SECTORS_WRITTEN)?.saturating_mul(SECTOR),
        };
        let discards_and_flushes = field(DISCARDS).unwrap_or_default().wrapping_add(field(FLUSHES).unwrap_or_default());
        Some(Counters { requests, discards_and_flushes, reads_in_flight, writes_in_flight })
    }

    /// Whether the device sees its writes end.
    fn is_timed(&self) -> bool {
        self.requests.write_millis > 0
    }
}

/// The directories of the devices to which the device in `directory` passes its requests.
fn lower_devices(directory: &Path) -> Vec<PathBuf> {
    if directory.join("partition").exists() {
        return vec![directory.join("..")];
    }
    // Its slaves are paths to one disk, which works while one of them does.
    if text(&directory.join("dm/uuid")).starts_with("mpath-") {
        return Vec::new();
    }
    let slaves = fs::read_dir(directory.join("slaves")).into_iter().flatten().flatten();
    let used = slaves.filter(|it| !is_unused(&directory.join(format!("md/dev-{}", it.file_name().to_string_lossy()))));
    used.map(|it| it.path()).collect()
}

/// Whether an array works without this member. The state `spare` does not tell: a member has it during its rebuild too.
fn is_unused(member: &Path) -> bool {
    text(&member.join("slot")) == "none" || text(&member.join("state")).split(',').any(|flag| flag == "faulty")
}

/// Empty if the file cannot be read.
fn text(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests;
