//! The means to bring records to the disk, and a broker that switches between all of them without a restart.

use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use nix::sys::signal::Signal;

use crate::cluster::{Cluster, ClusterSpec, Status, Variant, wire};
use crate::fetch::Fetched;
use crate::files;
use crate::process;
use crate::task::{sleep, wait_until};

const HTTP_PORT: u16 = 9645;
/// The maximum time for a reload, and for the write-back to catch up.
const SWITCH_LIMIT: Duration = Duration::from_secs(90);
/// A supervisor has more work after a reload.
const AFTER_RELOAD: Duration = Duration::from_secs(1);
/// Nothing but the means may slow the producer, and the JVM must survive a disk that is overloaded on purpose. With the
/// JVM option kafka-node makes no class data archive in the middle of the measurement.
const SETTINGS: &str = r#"kafka.jvm_options = ["-Xshare:auto"]
watchdog.enabled = false
disks.brake = false
disks.reserve = "off"
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Means {
    /// Only Linux writes back, as with plain Kafka
    Off,
    /// The write-back of kafka-node with a period of 1 s
    #[value(name = "1s")]
    Child,
    /// Kafka syncs each record: flush.messages=1
    Always,
}

impl Means {
    pub fn topic_setting(self) -> Option<(&'static str, u32)> {
        match self {
            Means::Off | Means::Child => None,
            Means::Always => Some(("flush.messages", 1)),
        }
    }
}

/// One combined node.
pub struct Broker {
    pub cluster: Cluster,
    /// The file with `[disks] write_back`.
    switch: PathBuf,
    jvm: Option<u32>,
}

impl Broker {
    pub fn start(
        dir: &Path,
        binary: &Path,
        server: &Fetched,
        addresses: &[Ipv4Addr],
        heap: &str,
        log_dir: &Path,
    ) -> Result<Self> {
        Variant::COMBINED.write(dir)?;
        files::write(dir.join("conf.d/load.toml"), format!("{SETTINGS}kafka.log_dirs = [{log_dir:?}]\n"))?;
        let switch = dir.join("conf.d/write-back.toml");
        files::write(&switch, "disks.write_back = \"off\"\n")?;
        let properties = [("broker.session.timeout.ms", "120000")];
        let spec = ClusterSpec { addresses, heaps: (heap, heap), properties: &properties, more: "" };
        Ok(Self { cluster: Cluster::start(dir, binary, server, &spec)?, switch, jvm: None })
    }

    /// Switches kafka-node's write-back on or off, and waits until it has nothing left to do.
    pub fn set_write_back(&mut self, is_on: bool) -> Result<()> {
        let (value, state) = if is_on { ("1s", "on") } else { ("off", "off") };
        let status = self.await_status("the status", |_| true)?;
        // A reload also ends the rest of a write-back that has given way.
        if status.write_back()["state"] != state {
            files::write(&self.switch, format!("disks.write_back = \"{value}\"\n"))?;
            process::signal(self.cluster.nodes[0].pid(), Signal::SIGHUP);
            self.await_status("the reload", |new| new.first_event() != status.first_event())?;
            sleep(AFTER_RELOAD)?;
        }
        let status = self.await_status(&format!("the write-back to be {state} and idle"), |status| {
            let figures = status.write_back();
            if is_on { figures["unwritten_millis"] == 0 } else { figures["state"] == state }
        })?;
        let jvm = status.pid("kafka").context("find the JVM")?;
        ensure!(*self.jvm.get_or_insert(jvm) == jvm, "the broker was restarted: {}", status.line());
        Ok(())
    }

    /// Reads the status over HTTP. A process for each query would disturb the measurement.
    pub fn status(&self) -> Option<Status> {
        let address = self.cluster.nodes[0].address;
        let mut stream = wire::connect(address, HTTP_PORT).ok()?;
        stream.write_all(format!("GET /status HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        Status::read(response.split_once("\r\n\r\n")?.1)
    }

    fn await_status(&self, what: &str, is_so: impl Fn(&Status) -> bool) -> Result<Status> {
        wait_until(Instant::now() + SWITCH_LIMIT, what, || {
            let status = self.status().context("no response")?;
            ensure!(is_so(&status), "{}; write-back: {}", status.line(), status.write_back());
            Ok(status)
        })
    }
}

/// A clean stop would sync each of thousands of partitions, which takes up to a minute.
impl Drop for Broker {
    fn drop(&mut self) {
        // The supervisor is before its children, so it restarts nothing.
        for pid in process::tree(std::process::id()).into_iter().skip(1) {
            process::signal(pid, Signal::SIGKILL);
        }
        process::wait_for_descendants(&[]);
    }
}
