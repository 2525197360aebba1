//! The state of the cluster for the web page: what `kafka-node status --cluster --json` prints, read at most once for
//! all viewers.
//!
//! `http` requests it. A child process does the read, because querying every node takes much memory, which is returned
//! only when the process exits. The child runs only while the page is open somewhere, and never in the supervisor's
//! loop.
//!
//! Effects: the clock, a thread for each read.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::assessment::READ_LASTS;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::roll::RollDoc;
use crate::model::{NodeFacts, SafetyMessage, WatchdogOff};

use super::progress::WorkProgress;
use super::status::StatusReport;

/// Shortest pause between two reads. After a slow read the pause is as long as that read, so that reading takes at most
/// half of the time.
const PAUSE: Duration = Duration::from_secs(3);
/// A result that is too old to prove anything is shown only if no new one arrives within this time. A healthy cluster is
/// read in 0.3 s, and one with a dead node in 3 s.
const WAIT: Duration = Duration::from_millis(3500);

/// Returns what `kafka-node status --cluster --json` prints, or the reason why there is none. Blocks.
pub type ReadCluster = Box<dyn Fn() -> Result<String, String> + Send + Sync>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ClusterReport {
    /// `[cluster] name`.
    pub cluster: String,
    pub nodes: Vec<NodeSeen>,
    pub partitions: PartitionCounts,
    /// `None` if it could not be read.
    pub lock: Option<LockDoc>,
    pub roll: Option<RollDoc>,
    /// The long work that is not over.
    pub progress: Vec<WorkProgress>,
    /// Why the cluster is not healthy, as the safety check sees it.
    pub problems: Vec<SafetyMessage>,
    /// A sentence for each node whose clock differs.
    pub clocks: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct NodeSeen {
    pub name: String,
    /// It has left the cluster.
    pub left: bool,
    /// The state of its ZooKeeper server; `None` if it has none.
    pub zookeeper: Option<String>,
    /// The state of its KRaft controller. With ZooKeeper: whether its broker is the active controller.
    pub controller: Value,
    /// `None` if the node has no broker, or if this could not be read.
    pub registered: Option<bool>,
    /// Replicas on its broker that are out of sync.
    pub out_of_sync: usize,
    #[serde(flatten)]
    pub facts: NodeFacts,
    pub presence: Option<PresenceReport>,
    /// `host:port` of its HTTP server, if other machines can reach it.
    pub http: Option<String>,
    /// What its supervisor reports over HTTP.
    pub report: Option<StatusReport>,
}

/// What the supervisor of a node publishes for the other nodes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct PresenceReport {
    #[serde(rename = "well")]
    pub healthy: bool,
    #[serde(rename = "words")]
    pub status: String,
    pub for_seconds: u64,
    /// How long ago it was published.
    pub age_seconds: u64,
    pub version: String,
    /// The switch that turns the watchdog off on that node alone.
    pub watchdog_off: Option<WatchdogOff>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct PartitionCounts {
    pub all: usize,
    pub under_replicated: usize,
    pub under_min_isr: usize,
    pub under_min_isr_topics: String,
    pub under_min_isr_complete: bool,
    pub offline: usize,
}

/// The result of one read.
#[derive(Clone, Debug)]
pub struct ClusterRead {
    /// How long ago the read was complete.
    pub age: Duration,
    pub report: Result<Arc<ClusterReport>, String>,
}

/// Reads the cluster for all viewers together.
pub struct ClusterReader {
    read: ReadCluster,
    latest: watch::Sender<Option<(Instant, ClusterRead)>>,
    /// When the next read may start; `None` during a read.
    due: Mutex<Option<Instant>>,
}

impl ClusterReader {
    pub fn new(read: ReadCluster) -> Arc<ClusterReader> {
        Arc::new(ClusterReader { read, latest: watch::Sender::new(None), due: Mutex::new(Some(Instant::now())) })
    }

    /// The latest result, `None` before the first one. Starts the next read if it is due.
    pub async fn latest(self: &Arc<ClusterReader>) -> Option<ClusterRead> {
        let mut latest = self.latest.subscribe();
        let is_due = self.due.lock().unwrap_or_else(PoisonError::into_inner).take_if(|due| *due <= Instant::now());
        if is_due.is_some() {
            // Not a thread of the runtime: the supervisor would wait for it when it exits.
            let reader = Arc::clone(self);
            if thread::Builder::new().name("cluster".to_owned()).spawn(move || reader.read()).is_err() {
                self.pause(PAUSE);
            }
        }
        let is_recent = latest.borrow().as_ref().is_some_and(|(at, _)| at.elapsed() < READ_LASTS - PAUSE);
        if !is_recent {
            let _ = timeout(WAIT, latest.changed()).await;
        }
        let latest = latest.borrow();
        latest.as_ref().map(|(at, read)| ClusterRead { age: at.elapsed(), ..read.clone() })
    }

    fn read(&self) {
        let begun = Instant::now();
        let report = (self.read)().and_then(|text| {
            serde_json::from_slice(text.as_bytes())
                .map(Arc::new)
                .map_err(|error| format!("kafka-node status --cluster printed an invalid report: {error}"))
        });
        let read = ClusterRead { age: Duration::ZERO, report };
        self.latest.send_replace(Some((Instant::now(), read)));
        self.pause(begun.elapsed().max(PAUSE));
    }

    fn pause(&self, pause: Duration) {
        *self.due.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + pause);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    static READS: AtomicUsize = AtomicUsize::new(0);

    fn read() -> Result<String, String> {
        let count = READS.fetch_add(1, Ordering::SeqCst);
        Ok(format!("{{\"cluster\":\"read {count}\"}}"))
    }

    #[test]
    fn one_read_serves_all_viewers_and_without_viewers_there_is_none() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let reader = ClusterReader::new(Box::new(read));
            let name = |seen: Option<ClusterRead>| seen.expect("a result").report.expect("a report").cluster.clone();
            assert_eq!(READS.load(Ordering::SeqCst), 0);
            let (first, second, third) = tokio::join!(reader.latest(), reader.latest(), reader.latest());
            assert_eq!([first, second, third].map(name), ["read 0", "read 0", "read 0"]);
            assert_eq!(name(reader.latest().await), "read 0", "the pause is not over");
            reader.pause(Duration::ZERO);
            while name(reader.latest().await) != "read 1" {
                tokio::task::yield_now().await;
            }
        });
    }

    #[test]
    fn an_answer_that_is_no_report_is_an_error() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        for (read, expected) in [
            (Box::new(|| Err("no process".to_owned())) as ReadCluster, "no process"),
            (Box::new(|| Ok("{".to_owned())), "kafka-node status --cluster printed an invalid report"),
        ] {
            let seen = runtime.block_on(async { ClusterReader::new(read).latest().await }).expect("a result");
            let error = seen.report.expect_err("no report");
            assert!(error.contains(expected), "{error}");
        }
    }
}
