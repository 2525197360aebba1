//! The hardware of a node: power (on, off, reboot, freeze, power cut) and disk. The disk is an XFS file system in a
//! sparse file. It contains `/data` and everything that the node wrote over the shared root. `machine.sh` mounts it in
//! its own mount namespace.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use nix::sys::signal::Signal;

use super::bed::{Bed, MOST_NODES, Node};
use super::{cgroup, network, vm};
use crate::files;
use crate::process;
use crate::task::{POLL, name, sleep, wait_until};

/// The maximum time of a boot, which takes a second on an idle machine.
const BOOT: Duration = Duration::from_secs(90);
/// The maximum time until a node accepts the command to shut down.
const COMMAND_LIMIT: Duration = Duration::from_secs(20);
/// The size of a disk in bytes. The file is sparse, so it uses only as much space as was written.
const SIZE: u64 = 8 << 30;
/// The maximum time for the kernel to release a disk.
const RELEASE: Duration = Duration::from_secs(20);
/// Units that only take time in a node without internet access, or that no test needs.
const MASKED: &str = "systemd-resolved.service systemd-networkd.service systemd-timesyncd.service \
                      apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer fstrim.timer \
                      dpkg-db-backup.timer e2scrub_reap.service getty.target console-getty.service nftables.service";

pub fn all_on(bed: &Bed<'_>) -> Result<()> {
    bed.on_all_nodes(|node| node.on())
}

impl Node<'_> {
    pub fn is_on(&self) -> bool {
        self.noted("machine.pid").is_some()
    }

    /// The PID 1 of the node, as this machine sees it; or the qemu of the emulated node. Each boot has another one.
    pub fn leader(&self) -> Result<u32> {
        if self.is_vm() {
            return self.noted("qemu.pid").map(|qemu| qemu.pid).with_context(|| format!("{self} is off"));
        }
        let nspawn = self.noted("nspawn.pid").map(|nspawn| nspawn.pid);
        let children = process::all().into_iter().filter(|stat| Some(stat.parent) == nspawn);
        let leader = children.map(|stat| stat.id.pid).find(|pid| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.lines().any(|line| line.starts_with("NSpid:") && line.split_whitespace().last() == Some("1"))
        });
        leader.with_context(|| format!("{self} is off"))
    }

    /// Boots a node and waits until its systemd accepts commands.
    pub fn on(self) -> Result<()> {
        self.boot("/first")
    }

    /// Boots a node in which system calls newer than Linux 3.10 fail with ENOSYS.
    pub fn on_with_old_kernel(self) -> Result<()> {
        ensure!(!self.is_vm(), "{self} has a kernel of its own");
        let filter = self.bed.dir.join("k310");
        let mut command = Command::new("cc");
        command.args(["-O2", "-static", "-o"]).arg(&filter).arg(self.bed.script("k310.c"));
        process::run_logged(&mut command, &self.bed.dir.join("k310.log"))?;
        self.boot(&format!("--bind-ro={}:/k310 /k310 /first", filter.display()))
    }

    /// Boots a node. `first` is the command line of its first process.
    fn boot(self, first: &str) -> Result<()> {
        if self.is_on() {
            return self.booted(BOOT);
        }
        // First remove the remains of a crashed run: two instances of a node would share one disk.
        cgroup::remove(self)?;
        cgroup::create(self)?;
        self.await_released_disk()?;
        network::plug(self, true)?;
        let (bed, dir) = (self.bed, self.dir());
        let script = bed.script(if self.is_vm() { "vm.sh" } else { "machine.sh" });
        let mut command = Command::new("setsid");
        command.args(["--fork", "unshare", "--mount", "--propagation", "slave", "sh"]).arg(script);
        command.env("BED_NODE", &dir).env("BED_ROOT", bed.root()).env("BED_SHARE", bed.share());
        command.env("BED_CGROUP", name(&bed.settings.cgroup)).env("BED_HOST", self.to_string());
        command.env("BED_SWITCH", bed.switch()).env("BED_PORT", self.port());
        command.env("BED_CLOCK_LAG", vm::CLOCK_LAG.as_secs().to_string());
        command.env("BED_NETNS", self.slug()).env("BED_FIRST", first).current_dir("/");
        process::wait(&mut process::spawn_into(&mut command, files::append(dir.join("machine.log"))?)?)?;
        self.booted(BOOT).map_err(|failure| anyhow!("{failure:#}\n{}", self.diagnostics()))
    }

    /// Shuts the node down with `systemctl poweroff`. Returns `false` if it did not finish in time and was killed.
    pub fn off(self, limit: Duration) -> Result<bool> {
        let Some(machine) = self.noted("machine.pid") else { return cgroup::remove(self) };
        cgroup::thaw(self);
        let until = Instant::now() + limit;
        if limit > Duration::ZERO {
            // nspawn would request the shutdown with a signal, but systemd sometimes ignored that signal soon after a
            // boot.
            let asked = self
                .booted(COMMAND_LIMIT)
                .and_then(|()| self.run_checked(COMMAND_LIMIT, &["systemctl", "--no-block", "poweroff"]));
            if asked.is_err() {
                return self.clean_up().map(|()| false);
            }
        }
        while machine.alive() && Instant::now() < until {
            std::thread::sleep(POLL);
        }
        let clean = !machine.alive();
        self.clean_up().map(|()| clean)
    }

    /// Shuts the node down. Fails if it had to be killed.
    pub fn off_cleanly(self) -> Result<()> {
        ensure!(self.off(self.bed.left())?, "{self} did not shut down in time");
        Ok(())
    }

    /// Runs `systemctl reboot`, which kafka-node may delay. Returns the PID 1 that will exit.
    pub fn begin_reboot(&self) -> Result<u32> {
        let before = self.leader()?;
        // The command may fail although the reboot has started, because the bus stops with the node.
        let _ = self.run(Duration::from_secs(20), &["systemctl", "reboot"])?;
        Ok(before)
    }

    /// Waits until the old PID 1 is gone and the next one accepts commands. Returns the start time of the new boot.
    pub fn rebooted(&self, before: u32) -> Result<Instant> {
        self.bed.wait(&format!("{self} to reboot"), || {
            ensure!(self.leader()? != before, "it has not shut down");
            Ok(())
        })?;
        let begun = Instant::now();
        self.booted(BOOT).map(|()| begun)
    }

    /// Freezes all processes of the node for this time. The network stays up.
    pub fn freeze(self, time: Duration) -> Result<()> {
        self.leader()?;
        let done = cgroup::freeze(self).and_then(|()| sleep(time));
        cgroup::thaw(self);
        done
    }

    /// Cuts the power: freezes all processes at the same instant, unplugs the network cable so that other nodes get no
    /// FIN or RST, shuts XFS down without flushing its log so that unsynced data is lost, and kills everything.
    pub fn cut(self) -> Result<()> {
        let machine = self.noted("machine.pid").with_context(|| format!("{self} is off"))?;
        // nspawn must not unmount anything cleanly, so it is in the freezer too.
        let frozen = cgroup::freeze(self);
        let dead = network::plug(self, false);
        let mut xfs = Command::new("nsenter");
        xfs.args(["--target", &machine.pid.to_string(), "--mount", "xfs_io", "-x", "-c", "shutdown"]);
        xfs.arg(self.dir().join("disk"));
        // The page cache of the emulated node ends with qemu.
        let lost = if self.is_vm() { Ok(()) } else { process::run_logged(&mut xfs, &self.dir().join("disk.log")) };
        for pid in cgroup::processes(self) {
            // The processes get SIGKILL while they are frozen, so none of them executes another instruction.
            process::signal(pid, Signal::SIGKILL);
        }
        self.clean_up()?;
        frozen.and(dead).and(lost)
    }

    /// Waits until systemd accepts commands. Units that wait for other nodes may still be starting.
    fn booted(&self, limit: Duration) -> Result<()> {
        wait_until(Instant::now() + self.stretched(limit), &format!("{self} to boot"), || {
            let answer = self.run(Duration::from_secs(10), &["systemctl", "is-active", "basic.target"])?;
            ensure!(answer.out.trim() == "active", "basic.target is {:?}", answer.summary());
            Ok(())
        })
    }

    /// The end of the node's console output and of the log of `machine.sh`.
    pub fn diagnostics(&self) -> String {
        let last = |file: &str, count| process::last_lines(&self.dir().join(file), 0, count);
        last("machine.log", 5) + &last("console.log", 10)
    }

    /// Kills the remaining processes and removes the pid files.
    fn clean_up(self) -> Result<()> {
        cgroup::remove(self)?;
        // The node may have removed these files when it stopped.
        ["machine.pid", "nspawn.pid", "qemu.pid"].iter().try_for_each(|file| files::remove(self.dir().join(file)))
    }

    /// Creates the disk with the files that differ between nodes. An existing disk stays as it is.
    pub fn make_disk(&self) -> Result<()> {
        let dir = self.dir();
        let (image, fresh, point, log) =
            (dir.join("disk.img"), dir.join("disk.img.new"), dir.join("disk"), dir.join("disk.log"));
        if image.exists() {
            return Ok(());
        }
        files::make_dir(&point)?;
        self.unmount_disk()?;
        files::create(&fresh)?.set_len(SIZE)?;
        if self.is_vm() {
            self.format_vm_disks(&fresh, SIZE)?;
        } else {
            process::run_logged(Command::new("mkfs.xfs").args(["-q", "-f"]).arg(&fresh), &log)?;
        }
        process::run_logged(Command::new("mount").args(["-o", "loop"]).arg(&fresh).arg(&point), &log)?;
        let filled = self.fill_disk(&point);
        process::run_logged(Command::new("umount").arg(&point), &log)?;
        filled?;
        Ok(fs::rename(&fresh, &image)?)
    }

    /// Unmounts a disk that a killed task left mounted in `make_disk`.
    pub fn unmount_disk(&self) -> Result<()> {
        let point = self.dir().join("disk");
        if process::output(Command::new("mountpoint").arg(&point)).is_ok() {
            process::run_logged(Command::new("umount").arg(&point), &self.dir().join("disk.log"))?;
        }
        Ok(())
    }

    /// Waits until no loop device uses the disk. The kernel releases it some time after a power cut, and mounting the
    /// file twice would destroy the file system.
    fn await_released_disk(&self) -> Result<()> {
        let image = self.dir().join("disk.img");
        wait_until(Instant::now() + RELEASE, &format!("the kernel to release the disk of {self}"), || {
            let held = process::output(Command::new("losetup").arg("--associated").arg(&image))?;
            ensure!(held.trim().is_empty(), held);
            Ok(())
        })
    }

    fn fill_disk(&self, disk: &Path) -> Result<()> {
        // A container has an overlay over the shared root, and the emulated node a copy of it.
        let up = if self.is_vm() { disk.to_owned() } else { disk.join("up") };
        let etc = up.join("etc");
        for dir in [etc.join("systemd/system"), up.join("var/log/journal"), disk.join("work"), disk.join("data")] {
            files::make_dir(dir)?;
        }
        let all = self.bed.with_nodes(MOST_NODES);
        let hosts = all.nodes().map(|node| format!("{} {node}\n", node.address()));
        let uuid = files::read("/proc/sys/kernel/random/uuid")?;
        files::write(etc.join("hosts"), format!("127.0.0.1 localhost\n{}", hosts.collect::<String>()))?;
        files::write(etc.join("hostname"), format!("{self}\n"))?;
        files::write(etc.join("machine-id"), uuid.replace('-', ""))?;
        files::write(etc.join("resolv.conf"), "")?;
        files::copy(self.bed.script("first.sh"), up.join("first"))?;
        for unit in MASKED.split(' ') {
            symlink("/dev/null", etc.join("systemd/system").join(unit)).with_context(|| format!("mask {unit}"))?;
        }
        if self.is_vm() { self.configure_vm(&etc) } else { Ok(()) }
    }
}
