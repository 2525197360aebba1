//! ext4 on a loop device whose writes can be limited. Its image is in memory, so other tests do not slow it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::stat::{major, minor};

use super::cgroup::{self, Cgroup};
use super::run;

/// The image is sparse.
const SIZE: u64 = 8 << 30;
/// With more dirty pages, the page cache would hide a slow disk for minutes.
const DIRTY_BYTES: u64 = 4 << 20;

pub struct Disk {
    mount: PathBuf,
    /// `MAJOR:MINOR`
    device: String,
    /// Only with cgroup v2. Version 1 charges writeback to the root group, so that group gets this device's limit.
    cgroup: Option<Cgroup>,
}

impl Disk {
    /// The disk has the directory `kafka`. The kernel frees the device and its image with the mount.
    pub fn mount(mount: PathBuf) -> Disk {
        let cgroup = cgroup::is_version_2().then(|| Cgroup::create("io"));
        let image = tempfile::NamedTempFile::new_in("/dev/shm").expect("an image");
        image.as_file().set_len(SIZE).expect("a size");
        fs::create_dir(&mount).expect("a mount point");
        // Each block of a journal would count as a write, so a limit would nearly stall the disk.
        let options = "-q -F -m 0 -O ^has_journal -E lazy_itable_init=1,nodiscard";
        run(Command::new("mkfs.ext4").args(options.split(' ')).arg(image.path()));
        run(Command::new("mount").args(["-o", "loop,noinit_itable"]).arg(image.path()).arg(&mount));
        fs::create_dir(mount.join("kafka")).expect("a log directory");
        let device = fs::metadata(&mount).expect("a file system").dev();
        Disk { mount, device: format!("{}:{}", major(device), minor(device)), cgroup }
    }

    /// The limits apply to this process and its future children.
    pub fn add_writer(&self, pid: u32) {
        match &self.cgroup {
            Some(cgroup) => cgroup.add(pid),
            None => fs::write("/sys/fs/cgroup/blkio/cgroup.procs", pid.to_string()).expect("the root group"),
        }
    }

    pub fn limit_writes(&self, per_second: u64) {
        self.limit("iops", Some(per_second)).expect("a limit");
    }

    pub fn limit_bytes(&self, per_second: u64) {
        fs::write(self.cache_setting("strict_limit"), "1").expect("this test needs Linux 6.2");
        fs::write(self.cache_setting("max_bytes"), DIRTY_BYTES.to_string()).expect("a limit of dirty pages");
        self.limit("bps", Some(per_second)).expect("a limit");
    }

    pub fn heal(&self) -> io::Result<()> {
        self.limit("iops", None)?;
        self.limit("bps", None)?;
        if self.cache_setting("strict_limit").exists() {
            fs::write(self.cache_setting("strict_limit"), "0")?;
            fs::write(self.cache_setting("max_ratio"), "100")?;
        }
        Ok(())
    }

    /// A backlog from before the limit would stall the disk, and not only slow it.
    pub fn flush(&self) {
        run(Command::new("sync").arg("--file-system").arg(&self.mount));
    }

    fn limit(&self, unit: &str, rate: Option<u64>) -> io::Result<()> {
        let device = &self.device;
        match (&self.cgroup, rate) {
            (Some(cgroup), Some(rate)) => fs::write(cgroup.file("io.max"), format!("{device} w{unit}={rate}")),
            (Some(cgroup), None) => fs::write(cgroup.file("io.max"), format!("{device} w{unit}=max")),
            (None, _) => {
                let file = format!("/sys/fs/cgroup/blkio/blkio.throttle.write_{unit}_device");
                fs::write(file, format!("{device} {}", rate.unwrap_or(0)))
            }
        }
    }

    fn cache_setting(&self, name: &str) -> PathBuf {
        format!("/sys/class/bdi/{}/{name}", self.device).into()
    }
}

impl Drop for Disk {
    /// The next user of the loop device would inherit its limits.
    fn drop(&mut self) {
        let _ = self.heal();
        let _ = Command::new("umount").arg("--lazy").arg(&self.mount).status();
    }
}
