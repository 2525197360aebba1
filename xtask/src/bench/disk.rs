//! The disk of a broker: ext4 on a loop device, which can stall, be slow, be full or lose its power.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::fcntl::posix_fallocate;
use nix::sys::stat::{major, minor};
use nix::sys::statvfs::statvfs;
use nix::unistd::syncfs;

use crate::files;
use crate::process::{self, ProcessId};

/// The default of `vm.dirty_expire_centisecs`. A machine may have another value, so the benchmarks that depend on it
/// call [`Disk::sync`] with this period.
pub const LINUX_WRITE_BACK: Duration = Duration::from_secs(30);
/// The image is sparse.
const SIZE: u64 = 8 << 30;
/// Keeps a file system frozen until stdin is closed. The kernel closes it even if the benchmark is killed. The time
/// limit frees a benchmark that is blocked itself: reading the command line of a process can wait for its disk.
const FREEZE: &str = r#"trap '' HUP INT TERM PIPE; fsfreeze -f "$0" || exit; echo frozen
timeout -s KILL 180 cat; ended=$?; fsfreeze -u "$0" && exit $ended"#;

/// A mounted disk. Drop it after the processes that use it have exited.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
    /// The process that keeps the file system frozen.
    freezer: Option<Child>,
    /// The cgroup that limits the writes, once the disk has been slow.
    cgroup: Option<PathBuf>,
}

impl Disk {
    /// Creates a disk and mounts it at `dir/disk`. The kernel frees the loop device with the mount.
    pub fn create(dir: &Path) -> Result<Self> {
        let image = dir.join("disk.img");
        files::make_dir(dir)?;
        files::create(&image)?.set_len(SIZE)?;
        Self::create_on(image, dir)
    }

    /// The same with an image or a block device that the benchmark has created.
    pub fn create_on(image: PathBuf, dir: &Path) -> Result<Self> {
        let mount = dir.join("disk");
        files::make_dir(&mount)?;
        let lazy = "lazy_itable_init=1,lazy_journal_init=1,nodiscard";
        // The JVMs run as root, and must not have reserved blocks beyond the free space.
        process::output(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0", "-E", lazy]).arg(&image))?;
        mount_image(&image, &mount)?;
        let disk = Self { image, mount, freezer: None, cgroup: None };
        files::make_dir(disk.log_dir()).map(|()| disk)
    }

    /// The broker's log directory.
    pub fn log_dir(&self) -> PathBuf {
        self.mount.join("kafka")
    }

    /// Writes all changes of the file system back.
    pub fn sync(&self) -> Result<()> {
        syncfs(fs::File::open(&self.mount)?).with_context(|| format!("sync {}", self.mount.display()))
    }

    /// Loses all that is not written back: the file system stops without a flush of its data or its journal.
    pub fn cut_power(&self) -> Result<()> {
        // Without its mount, the path would be on a file system of the machine.
        let image = files::read(self.device()?.join("loop/backing_file"))?;
        ensure!(Path::new(image.trim_end()) == self.image, "{} is not on its loop device", self.mount.display());
        process::output(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&self.mount))?;
        // xfs_io exits with 0 after some failures.
        ensure!(files::create(self.mount.join("probe")).is_err(), "{} still accepts writes", self.mount.display());
        Ok(())
    }

    /// Mounts the disk again after [`Disk::cut_power`], when no process uses it any more.
    pub fn restore_power(&self) -> Result<()> {
        process::output(Command::new("umount").arg(&self.mount))?;
        mount_image(&self.image, &self.mount)
    }

    /// The directory of the mounted device in sysfs.
    pub fn device(&self) -> Result<PathBuf> {
        let device = fs::metadata(&self.mount)?.dev();
        Ok(format!("/sys/dev/block/{}:{}", major(device), minor(device)).into())
    }

    /// Leaves this many bytes free, until the returned file is removed. The image does not grow.
    pub fn fill(&self, free: u64) -> Result<PathBuf> {
        let (filler, space) = (self.mount.join("filler"), statvfs(&self.mount)?);
        let size = (space.blocks_available() * space.fragment_size()).saturating_sub(free);
        posix_fallocate(files::create(&filler)?, 0, i64::try_from(size)?).context("fill the disk")?;
        Ok(filler)
    }

    /// Blocks every write until [`Disk::heal`].
    pub fn stall(&mut self) -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-c", FREEZE]).arg(&self.mount).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let out = self.freezer.insert(command.spawn().context("run sh")?).stdout.take();
        let said = out.and_then(|out| BufReader::new(out).lines().next()).transpose()?;
        ensure!(said.is_some(), "fsfreeze failed for {}", self.mount.display());
        Ok(())
    }

    /// Allows these processes and their future children this many writes a second, until [`Disk::heal`].
    pub fn slow_down(&mut self, processes: &[ProcessId], writes: u32) -> Result<()> {
        let top = ["/sys/fs/cgroup/blkio", "/sys/fs/cgroup"].map(Path::new);
        let top = top.iter().find(|top| top.join("cgroup.procs").exists()).context("find the cgroups for block I/O")?;
        // Only cgroup v2 has this file.
        let controllers = top.join("cgroup.subtree_control");
        if controllers.exists() {
            let has_io = files::read(&controllers)?.split_whitespace().any(|name| name == "io");
            ensure!(has_io, "a slow disk needs the controller io: echo +io >{}", controllers.display());
        }
        let name = format!("kafka-node-stress-{}-{}", std::process::id(), fs::metadata(&self.mount)?.dev());
        let cgroup = self.cgroup.insert(top.join(name));
        files::make_dir(&cgroup)?;
        for process in processes {
            let added = files::write(cgroup.join("cgroup.procs"), process.pid.to_string());
            // A short child may have exited.
            if process.alive() {
                added?;
            }
        }
        self.limit(Some(writes))
    }

    /// Lets the disk work at full speed.
    pub fn heal(&mut self) -> Result<()> {
        if let Some(mut freezer) = self.freezer.take() {
            // `wait` closes stdin first.
            ensure!(freezer.wait()?.success(), "{} did not stay frozen, or cannot be thawed", self.mount.display());
        }
        self.limit(None)
    }

    fn limit(&self, writes: Option<u32>) -> Result<()> {
        let Some(cgroup) = &self.cgroup else { return Ok(()) };
        let device = fs::metadata(&self.mount)?.dev();
        let device = format!("{}:{}", major(device), minor(device));
        let version_1 = cgroup.join("blkio.throttle.write_iops_device");
        if version_1.exists() {
            return files::write(version_1, format!("{device} {}", writes.unwrap_or(0)));
        }
        let writes = writes.map_or_else(|| "max".to_owned(), |writes| writes.to_string());
        files::write(cgroup.join("io.max"), format!("{device} wiops={writes}"))
    }
}

fn mount_image(image: &Path, mount: &Path) -> Result<()> {
    let options = if image.is_file() { "loop,noinit_itable" } else { "noinit_itable" };
    process::output(Command::new("mount").args(["-o", options]).arg(image).arg(mount)).map(|_| ())
}

impl Drop for Disk {
    fn drop(&mut self) {
        let healed = self.heal();
        let unmounted = process::output(Command::new("umount").arg("--lazy").arg(&self.mount)).map(|_| ());
        let remove = |cgroup: &PathBuf| fs::remove_dir(cgroup).with_context(|| format!("remove {}", cgroup.display()));
        if let Err(failure) = healed.and(unmounted).and(self.cgroup.as_ref().map_or(Ok(()), remove)) {
            eprintln!("xtask: {failure:#}");
        }
    }
}
