//! Measurements of this node and counts of its events: the part of the report that changes all the time.
//! `kafka-node status`, the web page and the metrics show the same values. `runtime::event_loop` and `reporter` fill
//! them in.
//!
//! Effects: reads `/proc`, the JVMs' counters in `/tmp`, and data directories, whose disks may hang. All of this
//! happens on a separate thread, one measurement at a time.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::jvm::hsperf;
use crate::machine::background::spawn_blocking;
use crate::machine::capacity::Capacity;
use crate::machine::process_counters::Stat;
use crate::model::{ChangeSeen, DiskUse, Partitions, ResourceUse, SafetyMessage, Shortage, UpgradeSeen, free_percent};
use crate::write_back::risk::WriteBackFigures;

/// How long an answer waits for the measurement.
const MEASURE_LIMIT: Duration = Duration::from_millis(500);
/// Upper bounds of the histogram's buckets for the response times of probes, in seconds. The last bucket has no bound.
pub const BOUNDS: [f64; 7] = [0.001, 0.005, 0.025, 0.1, 0.5, 1.0, 2.5];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    /// When the values were measured.
    pub at: String,
    /// The supervisor and both JVMs.
    pub processes: Vec<ProcessFigures>,
    /// The file system of each data directory.
    pub disks: Vec<DiskFigures>,
    /// The numbers that the broker last reported; null while the broker does not serve requests.
    pub partitions: Option<Partitions>,
    /// Every other node, and whether its machine responds.
    pub peers: Vec<PeerFigures>,
    pub log: LogFigures,
    /// Events of the history, counted since the supervisor started.
    pub happened: Vec<Tally>,
    /// How long the services took to respond, since the supervisor started.
    #[serde(rename = "answers")]
    pub response_times: Vec<ResponseTimes>,
    /// The result of the last safety check for the metrics: whether this node was safe to stop. Null before the first
    /// check.
    pub gate: Option<SafetyFigures>,
    /// Log records that name a known problem (`logs/signatures.toml`) of a running JVM, since the supervisor started.
    pub troubles: Vec<TroubleFigures>,
    /// The certificate of each listener with TLS.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateFigures>,
    /// The upgrade of Kafka that is in progress; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeSeen>,
    /// The change of `kafka-node apply` that is in progress; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeSeen>,
    /// Each file system once, with its forecast.
    pub space: Vec<DiskUse>,
    /// The quota of the brake for producers, in bytes a second; null while it is off.
    pub brake: Option<u64>,
    /// How busy and how slow the node is; absent before the first sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceUse>,
    /// What a power cut would lose now; absent while no broker runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_back: Option<WriteBackFigures>,
    /// How long ago `partitions` were counted, or in a large cluster confirmed by a sample.
    pub partitions_age_millis: u64,
    /// Each node with a broker, and whether this node's broker lists it; empty while that does not serve.
    pub brokers: Vec<BrokerFigures>,
    /// The last read of the shared documents has failed.
    pub shared_unread: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProcessFigures {
    /// `kafka-node`, `zookeeper` or `kafka`.
    pub name: String,
    /// Resident memory, in bytes.
    pub memory: u64,
    pub cpu_seconds: f64,
    pub threads: u32,
    /// Open file descriptors; null if the supervisor is not allowed to count them.
    pub files: Option<u64>,
    /// Null if the process is not a JVM, or if the JVM provides no performance counters.
    pub jvm: Option<JvmFigures>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JvmFigures {
    /// In bytes, usually as of the last garbage collection.
    pub heap_used: u64,
    pub heap_max: u64,
    pub collections: u64,
    /// Time in collections that stopped all threads.
    pub collecting_seconds: f64,
    /// Time in which all threads were stopped, for any reason.
    pub stopped_seconds: f64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFigures {
    /// The data directory.
    pub path: String,
    /// Without the blocks that only root can use.
    pub size: u64,
    /// Bytes that a user other than root can use.
    pub free: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerFigures {
    pub node: String,
    pub registered: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerFigures {
    pub node: String,
    #[serde(rename = "answers")]
    pub reachable: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFigures {
    /// All records. Each one became an entry of its own, was folded into another entry, or was dropped.
    #[serde(rename = "said")]
    pub records: u64,
    pub folded: u64,
    pub dropped: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// `kind`, `service` and `cause` of the counted entries in the history.
    pub kind: String,
    pub service: String,
    pub cause: String,
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TroubleFigures {
    pub service: String,
    /// The stable code of the known problem.
    pub code: String,
    pub records: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFigures {
    pub listener: String,
    /// The earliest end in the chain of the key store, or of the certificate that is still served, in seconds since
    /// 1970; null if the key store cannot be read.
    pub expires: Option<i64>,
    /// The code of the finding in `kafka-node check`; null if the certificate is valid and the broker serves it.
    pub problem: Option<String>,
    /// That finding, or the one about an end within 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<Shortage>,
}

/// How long one service took to respond to probes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ResponseTimes {
    pub service: String,
    /// Number of responses per bucket: those that took at most as long as this bound in [`BOUNDS`] and longer than the
    /// previous one. The last bucket counts those that took longer than all bounds.
    pub counts: [u64; BOUNDS.len() + 1],
    pub seconds: f64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SafetyFigures {
    /// When this was checked.
    pub at: String,
    /// Why this node was not safe to stop; empty if it was safe.
    pub denials: Vec<SafetyMessage>,
    /// Whether the configuration has changed since the JVMs were started; null if this cannot be determined.
    pub restart_needed: Option<bool>,
}

impl DiskFigures {
    /// How much of the disk is free, in percent.
    pub fn free_percent(&self) -> u8 {
        free_percent(self.free, self.size).unwrap_or(0)
    }
}

impl ResponseTimes {
    pub fn add(&mut self, took: Duration) {
        let took = took.as_secs_f64();
        let bucket = BOUNDS.iter().position(|bound| took <= *bound).unwrap_or(BOUNDS.len());
        self.counts.iter_mut().skip(bucket).take(1).for_each(|count| *count += 1);
        self.seconds += took;
    }
}

/// Runs one measurement at a time, so that a disk that hangs blocks only one thread.
#[derive(Clone, Debug, Default)]
pub struct Measure {
    under_way: Arc<AtomicBool>,
}

impl Measure {
    /// Measures these processes, by name and pid, and these directories. The result is empty if that takes too long, or
    /// if an earlier measurement is still running.
    pub async fn take(
        self,
        processes: Vec<(String, i32)>,
        directories: Vec<PathBuf>,
    ) -> (Vec<ProcessFigures>, Vec<DiskFigures>) {
        if self.under_way.swap(true, Ordering::AcqRel) {
            return Default::default();
        }
        let measurement = spawn_blocking(move || {
            let processes = processes.into_iter().filter_map(|(name, pid)| process(name, pid)).collect();
            let disks = directories.iter().filter_map(|path| disk(path)).collect();
            self.under_way.store(false, Ordering::Release);
            (processes, disks)
        });
        timeout(MEASURE_LIMIT, measurement).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}

fn process(name: String, pid: i32) -> Option<ProcessFigures> {
    let directory = PathBuf::from(format!("/proc/{pid}"));
    let stat = Stat::read(&directory).ok()?;
    let status = fs::read_to_string(directory.join("status")).ok()?;
    let resident =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.parse().ok());
    let jvm = hsperf::read(Path::new("/tmp"), pid).map(|counters| JvmFigures {
        heap_used: counters.heap_used,
        heap_max: counters.heap_max,
        collections: counters.collections,
        collecting_seconds: counters.collecting.as_secs_f64(),
        stopped_seconds: counters.stopped.as_secs_f64(),
    });
    Some(ProcessFigures {
        name,
        memory: resident.unwrap_or(0_u64) * 1024,
        cpu_seconds: stat.cpu.as_secs_f64(),
        threads: stat.threads,
        files: files(&directory.join("fd")),
        jvm,
    })
}

/// Since Linux 6.2 the size of `/proc/PID/fd` is the number of open files. On older kernels the files are counted.
fn files(directory: &Path) -> Option<u64> {
    match fs::metadata(directory).ok()?.len() {
        0 => u64::try_from(fs::read_dir(directory).ok()?.count()).ok(),
        count => Some(count),
    }
}

/// Blocks.
pub(crate) fn disk(path: &Path) -> Option<DiskFigures> {
    let Capacity { size, free, .. } = Capacity::of(path).ok()?;
    Some(DiskFigures { path: path.display().to_string(), size, free })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It can fail only on a file system that keeps blocks for root, as ext4 does.
    #[test]
    fn the_status_and_the_watch_over_the_space_have_the_percentage_of_df() {
        let df = std::process::Command::new("df").args(["--output=pcent", "/"]).output().expect("df");
        let df = String::from_utf8_lossy(&df.stdout).replace(|c: char| !c.is_ascii_digit(), "");
        let used = 100 - disk(Path::new("/")).expect("a disk").free_percent();
        assert!(used.abs_diff(df.parse().expect("a number")) <= 2, "{used} and {df}");
    }

    #[test]
    fn this_process_and_its_disk_are_measured() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let pid = i32::try_from(std::process::id()).expect("a pid");
        let look = Measure::default().take(vec![("kafka-node".into(), pid)], vec!["/".into(), "/no/such".into()]);
        let (processes, disks) = runtime.block_on(look);
        let [own] = processes.as_slice() else { panic!("{processes:?}") };
        assert!(own.memory > 1 << 20 && own.threads > 0 && own.files > Some(2) && own.jvm.is_none(), "{own:?}");
        let [disk] = disks.as_slice() else { panic!("{disks:?}") };
        assert!(disk.size >= disk.free && disk.size > 0, "{disk:?}");
    }

    #[test]
    fn while_a_measurement_hangs_no_other_one_starts() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let measure = Measure { under_way: Arc::new(AtomicBool::new(true)) };
        assert_eq!(runtime.block_on(measure.take(Vec::new(), vec!["/".into()])), Default::default());
    }

    #[test]
    fn each_response_time_is_counted_in_its_bucket() {
        let mut times = ResponseTimes::default();
        [0, 1, 2, 3000].map(Duration::from_millis).into_iter().for_each(|took| times.add(took));
        assert_eq!(times.counts, [2, 1, 0, 0, 0, 0, 0, 1]);
        assert!((times.seconds - 3.003).abs() < 1e-9);
    }
}
