//! Shared code of the tests with real processes: wait for a condition, read the state of a process, and stop what a
//! failing test left running.

use std::fs;
use std::future::Future;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use kafka_node::jvm::RunProcess;
use kafka_node::model::ExitStatus;

/// A generous limit, because the machine is shared. A passing test never waits this long.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Kills the process group when the test ends, even if it fails.
pub struct Guard(pub RunProcess);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.kill_group();
    }
}

/// `cargo test` builds the examples next to the program.
pub fn example(name: &str) -> PathBuf {
    let path = std::path::Path::new(env!("CARGO_BIN_EXE_kafka-node")).with_file_name("examples").join(name);
    assert!(path.exists(), "{} is not built: cargo build --examples", path.display());
    path
}

pub fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(future)
}

pub async fn end_of(running: &mut Guard) -> ExitStatus {
    tokio::time::timeout(PATIENCE, running.0.wait()).await.expect("it never ended")
}

/// Polls a condition until it is true, with a generous limit.
pub async fn until(what: &str, mut look: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !look() {
        assert!(begun.elapsed() < PATIENCE, "waited {PATIENCE:?} for: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// State and process group, or `None` if the process does not exist.
pub fn state_of(pid: i32) -> Option<(char, i32)> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = text.rsplit_once(") ")?.1.split(' ');
    Some((fields.next()?.chars().next()?, fields.nth(1)?.parse().ok()?))
}

/// Returns `true` if the process is running. A zombie is not running.
pub fn is_running(pid: i32) -> bool {
    state_of(pid).is_some_and(|(state, _)| !matches!(state, 'Z' | 'X'))
}

/// The kernel function in which the process sleeps.
pub fn wait_channel(pid: i32) -> String {
    fs::read_to_string(format!("/proc/{pid}/wchan")).unwrap_or_default()
}
