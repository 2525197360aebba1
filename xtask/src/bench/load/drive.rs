//! A disk in memory that can be slow for every write that reaches it.
//!
//! `Disk::slow_down` is not enough for that. A cgroup does not delay the journal, whose writes are marked as metadata, and
//! with cgroup v1 the kernel's threads do the writes of `syncfs` in the root cgroup. So the file system is on one loop
//! device, which passes its writes on to a second as ordinary ones. The root cgroup limits only that second device.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use nix::sys::statvfs::statvfs;

use crate::bench::disk::Disk;
use crate::files;
use crate::process;

/// On a disk, each sync would wait for the writes of the whole machine.
const MEMORY: &str = "/dev/shm";
/// The image is sparse. This bounds its memory.
const SIZE: u64 = 14 << 30;
/// No window begins with less free space, in the image or around it.
const ROOM: u64 = 2 << 30;
/// A hard disk, or a small volume in a cloud. A flush counts as a write.
const WRITES_A_SECOND: &str = "150";
const BYTES_A_SECOND: &str = "100000000";
const ROOT_CGROUP: &str = "/sys/fs/cgroup/blkio";
/// Limits a device until stdin is closed. The kernel closes it even if the benchmark is killed, so the next user of the
/// loop device inherits no limit.
const THROTTLE: &str = r#"trap '' HUP INT TERM PIPE; cd "$0" || exit
limit() { echo "$1 $2" >blkio.throttle.write_iops_device && echo "$1 $3" >blkio.throttle.write_bps_device; }
limit "$1" "$2" "$3" && echo limited && cat; limit "$1" 0 0"#;

pub struct Drive {
    pub disk: Disk,
    /// The directory of the second device in sysfs.
    lower: PathBuf,
}

/// The drive is slow until this is dropped.
pub struct Throttle(Child);

impl Drive {
    /// Fails if [`Drive::throttle`] would have no effect.
    pub fn check_throttle() -> Result<()> {
        let is_in_root = files::read("/proc/self/cgroup")?.lines().any(|line| line.ends_with(":blkio:/"));
        ensure!(is_in_root, "a slow disk needs a process in {ROOT_CGROUP} of cgroup v1; --disks fast does not");
        Ok(())
    }

    pub fn create(dir: &Path) -> Result<Self> {
        let image = Path::new(MEMORY).join(format!("kafka-node-drive-{}", std::process::id()));
        files::create(&image)?.set_len(SIZE)?;
        let lower = Loop::attach(&image, "off");
        // The kernel frees the memory with the loop device.
        files::remove(&image)?;
        let lower = lower?;
        let upper = Loop::attach(&lower.0, "on")?;
        let disk = Disk::create_on(upper.0.clone(), dir)?;
        // Without direct I/O, the second device would get its writes from a page cache.
        ensure!(files::read(disk.device()?.join("loop/dio"))?.trim() == "1", "the loop device has no direct I/O");
        Ok(Self { disk, lower: Path::new("/sys/block").join(lower.0.file_name().unwrap_or_default()) })
    }

    pub fn throttle(&self) -> Result<Throttle> {
        let device = files::read(self.lower.join("dev"))?;
        let mut command = Command::new("sh");
        command.args(["-c", THROTTLE, ROOT_CGROUP, device.trim(), WRITES_A_SECOND, BYTES_A_SECOND]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut throttle = Throttle(command.spawn().context("run sh")?);
        let said = throttle.0.stdout.take().and_then(|out| BufReader::new(out).lines().next()).transpose()?;
        ensure!(said.is_some(), "limit the writes to {}", self.lower.display());
        Ok(throttle)
    }

    /// The writes and flushes that the drive has completed.
    pub fn writes(&self) -> Result<u64> {
        Ok(files::read(self.lower.join("stat"))?.split_whitespace().nth(4).context("find the writes")?.parse()?)
    }

    pub fn check_room(&self) -> Result<()> {
        for path in [Path::new(MEMORY), &self.disk.log_dir()] {
            let space = statvfs(path)?;
            let free = space.blocks_available() * space.fragment_size();
            ensure!(free >= ROOM, "only {} MB are free at {}; measure fewer windows", free >> 20, path.display());
        }
        Ok(())
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.0.wait();
    }
}

/// A loop device. After the drop, the kernel frees it with its last user.
struct Loop(PathBuf);

impl Loop {
    fn attach(file: &Path, direct: &str) -> Result<Self> {
        let mut losetup = Command::new("losetup");
        losetup.args(["--find", "--show", &format!("--direct-io={direct}")]).arg(file);
        Ok(Self(process::output(&mut losetup)?.trim().into()))
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        if let Err(failure) = process::output(Command::new("losetup").arg("--detach").arg(&self.0)) {
            eprintln!("xtask: {failure:#}");
        }
    }
}
