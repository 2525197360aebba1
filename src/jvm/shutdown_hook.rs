//! Notices that a KRaft broker has begun to shut down, whoever has sent the signal. If its own controlled shutdown is
//! off (`plan::shutdown`), it stays leader and in sync until it is fenced, so `run_task` reports this at once.
//!
//! The proof is the thread of Kafka's shutdown hook, which no log level hides. Java names its threads since 8u222; with
//! an older one the broker is fenced when it has exited.
//!
//! Effects: reads `/proc` and the broker's properties; connects to the broker.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::future::pending;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;

use crate::client::connection::dial;
use crate::machine::background::spawn_blocking;
use crate::plan::ServiceSpec;
use crate::plan::shutdown::stops_unannounced;

/// The 15 bytes that the kernel keeps of "kafka-shutdown-hook" (`Kafka.main`, 2.6 to 4.4).
const HOOK: &[u8] = b"kafka-shutdown-";
/// Time between two looks at the number of threads. On average, writes wait half of it.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// A broker closes its port within milliseconds, unless it is paused or starved.
const CLOSE_INTERVAL: Duration = Duration::from_millis(20);

/// Returns once the JVM `pid`, which runs with `spec`, shuts down without telling the controllers. Never returns for
/// another kind of JVM.
pub(super) async fn begins_unannounced(spec: &ServiceSpec, pid: i32) {
    let properties = PathBuf::from(spec.properties_path().unwrap_or_default());
    let is_watched = spawn_blocking(move || fs::read(properties).is_ok_and(|text| stops_unannounced(&text)));
    if !is_watched.await.unwrap_or_default() {
        return pending().await;
    }
    hook_runs(Path::new(&format!("/proc/{pid}/task"))).await;
    // A heartbeat would unfence the broker again. It stops them before it closes its port (`BrokerServer.shutdown`).
    while dial::connect(&spec.probe_address).await.is_ok() {
        sleep(CLOSE_INTERVAL).await;
    }
}

/// The link count of `threads` follows their number, so a look at rest is one system call. The names are read twice
/// after each change, because a thread gets its name a moment after its start.
async fn hook_runs(threads: &Path) {
    let mut before = [None; 2];
    loop {
        let count = fs::metadata(threads).ok().map(|it| it.nlink());
        if before != [count; 2] && has_hook(threads) {
            return;
        }
        before = [before[1], count];
        sleep(LOOK_INTERVAL).await;
    }
}

fn has_hook(threads: &Path) -> bool {
    let mut each = fs::read_dir(threads).into_iter().flatten().flatten();
    each.any(|thread| fs::read(thread.path().join("comm")).is_ok_and(|name| name.starts_with(HOOK)))
}
