//! Notices that a KRaft broker has begun to shut down, after a signal from any process. If its own controlled shutdown is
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
/// The same since Java 26, which keeps the first 7 and the last 6 bytes of a long name (JDK-8368124).
const SHORTENED_HOOK: &[u8] = b"kafka-s..n-hook";
/// Time between two looks at the number of threads. On average, writes wait half of it.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// Once a second, a look also lists the threads.
const LOOKS_PER_LISTING: u8 = 5;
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

/// The link count of `threads` follows their number, so most looks are one system call. The names are read twice
/// after each change, because a thread gets its name a moment after its start.
async fn hook_runs(threads: &Path) {
    let (mut before, mut sum_of_ids) = ([None; 2], 0);
    for look in (0..LOOKS_PER_LISTING).cycle() {
        // A shutdown starts some threads and ends others, so their number may be the same again.
        if look == 0 {
            let ids = fs::read_dir(threads).into_iter().flatten().flatten();
            sum_of_ids = ids.filter_map(|it| it.file_name().to_str()?.parse::<u64>().ok()).sum();
        }
        let seen = fs::metadata(threads).ok().map(|it| (it.nlink(), sum_of_ids));
        if before != [seen; 2] && has_hook(threads) {
            return;
        }
        before = [before[1], seen];
        sleep(LOOK_INTERVAL).await;
    }
}

fn has_hook(threads: &Path) -> bool {
    let mut each = fs::read_dir(threads).into_iter().flatten().flatten();
    let is_hook = |name: Vec<u8>| name.starts_with(HOOK) || name.starts_with(SHORTENED_HOOK);
    each.any(|thread| fs::read(thread.path().join("comm")).is_ok_and(is_hook))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn the_hook_is_found_although_another_thread_has_ended_in_its_place() {
        let threads = tempfile::tempdir().expect("a directory");
        let [ended, hook] = ["11", "12"].map(|id| threads.path().join(id));
        fs::create_dir(&ended).and_then(|()| fs::write(ended.join("comm"), "data-plane-kafk\n")).expect("a thread");
        let mut found = pin!(hook_runs(threads.path()));
        assert!(timeout(LOOK_INTERVAL * 3, &mut found).await.is_err(), "there is no hook yet");
        fs::write(ended.join("comm"), HOOK).and_then(|()| fs::rename(&ended, hook)).expect("replaced");
        timeout(Duration::from_secs(60), found).await.expect("the hook is found");
    }

    #[test]
    fn the_hook_is_found_by_the_name_that_java_26_gives_it() {
        let threads = tempfile::tempdir().expect("a directory");
        let hook = threads.path().join("12");
        fs::create_dir(&hook).and_then(|()| fs::write(hook.join("comm"), "kafka-s..n-hook\n")).expect("a thread");
        assert!(has_hook(threads.path()));
    }
}
