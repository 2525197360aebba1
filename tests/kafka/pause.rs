//! The only sleeps of more than 50 ms that `tests/functions/tidy.rs` allows. None of them hopes for a fact.

use std::thread::sleep;
use std::time::Duration;

/// Between two looks at a cluster, so that the test does not use the CPU that the nodes need.
pub fn pause() {
    sleep(Duration::from_millis(100));
}

/// Between two looks that each start a process.
pub fn pause_between_commands() {
    sleep(Duration::from_millis(400));
}

/// For a distance between two events that is the subject of the test, or on which no result depends.
pub fn let_pass(span: Duration) {
    sleep(span);
}
