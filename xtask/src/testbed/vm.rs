//! The emulated node of a bed with `--vm`: its disks, logins, console and power button. It has what a container lacks:
//! a kernel, a clock, block devices, sshd and logind. `vm.sh` runs qemu, without KVM, so that any machine can run it.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::bed::{NODES, Node};
use crate::fetch::Program;
use crate::{files, process};

/// The packages that the root file system needs to boot.
pub const INCLUDE: &str = "linux-image-cloud-amd64,openssh-server,libpam-systemd,ifupdown";
pub const PROGRAMS: [Program; 3] = [
    ("qemu-system-x86_64", "qemu-system-x86", "qemu-system-x86"),
    ("mkfs.ext4", "e2fsprogs", "e2fsprogs"),
    ("ssh", "openssh-client", "openssh-clients"),
];
/// How far its clock is behind that of the other nodes.
pub const CLOCK_LAG: Duration = Duration::from_secs(150);
/// Its time limits are so many times those of a container.
const SLOWER: u32 = 8;
/// Its own settings, for its table in the configuration: the second disk, and a JVM that does less work.
pub const NODE_SETTINGS: &str = r#"kafka.log_dirs = ["/data/kafka", "/data2/kafka"]
kafka.jvm_options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xverify:none"]
"#;
/// For the whole cluster. The metadata loader would log ten lines a second during the minutes of its start.
pub const LOG_LEVELS: &str = r#"
[log.levels]
"org.apache.kafka.image.loader" = "warn"
"#;
/// For the whole cluster. With the usual timeouts its controller loses the quorum again and again.
pub const PROPERTIES: &str = "\
broker.heartbeat.interval.ms = 5000
broker.session.timeout.ms = 30000
controller.quorum.fetch.timeout.ms = 15000
controller.quorum.request.timeout.ms = 10000
controller.socket.timeout.ms = 10000
";
/// `nofail` is usual in clouds. With it, a mount is not ordered before `local-fs.target`, and so before no service.
const FSTAB: &str = "\
LABEL=data /data xfs nofail,x-systemd.device-timeout=10min 0 0
LABEL=data2 /data2 xfs nofail,x-systemd.device-timeout=10min 0 0
";

impl Node<'_> {
    /// Whether this is the emulated node.
    pub fn is_vm(&self) -> bool {
        self.bed.settings.vm && self.number == NODES
    }

    /// A time limit for this node, from that for a container. It is not stretched beyond the end of the scenario.
    pub fn stretched(&self, limit: Duration) -> Duration {
        if self.is_vm() { (limit * SLOWER).min(self.bed.left()).max(limit) } else { limit }
    }

    /// Gives a shell the arguments with which it runs a command in a new login of this user.
    pub fn login(&self, shell: &mut Command, user: &str, words: &[&str]) {
        let quoted: Vec<String> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
        shell.arg(self.bed.script("login.sh")).arg(self.bed.switch()).arg(self.dir().join("key"));
        shell.arg(format!("{user}@{}", self.address())).arg(quoted.join(" "));
    }

    /// Replaces its `/mnt/share` with a copy of the shared directory. Debian's kernel for clouds cannot mount it.
    pub fn copy_share(&self) -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-c", r#"tar -C "$0" -c . | sh "$@""#]).arg(self.bed.share());
        self.login(&mut command, "root", &["sh", "-ec", "rm -rf /mnt/share; mkdir /mnt/share; tar -C /mnt/share -x"]);
        process::run_logged(&mut command, &self.dir().join("machine.log"))
    }

    /// What its serial console has shown since the last boot began.
    pub fn console(&self) -> Result<String> {
        let all = files::read(self.dir().join("console.log"))?;
        Ok(all.rsplit(" power on\n").next().unwrap_or_default().to_owned())
    }

    /// Presses the power button briefly. The kernel gets an ACPI event, and logind decides what follows.
    pub fn press_power_button(&self) -> Result<()> {
        let press = || {
            let mut monitor = UnixStream::connect(self.dir().join("monitor"))?;
            monitor.set_read_timeout(Some(Duration::from_secs(60)))?;
            monitor.write_all(b"system_powerdown\n")?;
            monitor.shutdown(std::net::Shutdown::Write)?;
            // qemu closes the connection after it has read the command.
            monitor.read_to_end(&mut Vec::new())
        };
        press().map(drop).with_context(|| format!("press the power button of {self}"))
    }

    /// Formats `image` with a copy of the root file system, and creates the two data disks, all of this size.
    pub(super) fn format_vm_disks(&self, image: &Path, size: u64) -> Result<()> {
        let log = self.dir().join("disk.log");
        for label in ["data", "data2"] {
            let disk = self.dir().join(format!("{label}.img"));
            files::create(&disk)?.set_len(size)?;
            process::run_logged(Command::new("mkfs.xfs").args(["-q", "-f", "-L", label]).arg(disk), &log)?;
        }
        let mut command = Command::new("mkfs.ext4");
        process::run_logged(command.args(["-q", "-L", "root", "-d"]).arg(self.bed.root()).arg(image), &log)
    }

    /// Writes the mounts, the address, and a key with which every user can log in.
    pub(super) fn configure_vm(&self, etc: &Path) -> Result<()> {
        let key = self.dir().join("key");
        files::remove(&key)?;
        process::output(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
        files::copy(key.with_extension("pub"), etc.join("ssh/bed.pub"))?;
        files::write(etc.join("ssh/sshd_config.d/bed.conf"), "AuthorizedKeysFile /etc/ssh/bed.pub\n")?;
        files::write(etc.join("fstab"), FSTAB)?;
        // As on a real machine, a getty runs on the console. It gives the device to the group tty.
        files::remove(etc.join("systemd/system/getty.target"))?;
        let interface = format!("auto eth0\niface eth0 inet static\n  address {}/24\n", self.address());
        files::write(etc.join("network/interfaces.d/eth0"), interface)
    }
}
