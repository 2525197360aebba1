//! What commands know about a stop without a supervisor (`runtime::unsupervised`), which has no control socket: one file
//! in `runtime_dir` says what the stop waits for, and another one ends that wait.
//!
//! Effects: reads, writes and removes these files; looks up a process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::capped;
use crate::machine::proc::ProcessId;

const RECORD: &str = "unsupervised-stop";
const REQUEST: &str = "unsupervised-stop.now";

/// A stop that is in progress.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StopRecord {
    /// The process that stops the JVMs. It may have been killed, and have left its record.
    pid: i32,
    start_time: u64,
    /// Why the stop waits for the safety check, without its code; `None` once the JVMs are stopping.
    pub waits: Option<String>,
}

impl StopRecord {
    pub(crate) fn read(runtime_dir: &Path) -> Option<StopRecord> {
        let bytes = capped::read(runtime_dir.join(RECORD), capped::SHORT).ok()?;
        let record: StopRecord = serde_json::from_slice(&bytes).ok()?;
        ProcessId { pid: record.pid, start_time: record.start_time }.lives().ok()?.then_some(record)
    }
}

/// Lets the stop go ahead without the safety check.
pub(crate) fn end_wait(runtime_dir: &Path) -> io::Result<()> {
    write_whole(&runtime_dir.join(REQUEST), b"", 0o640, Durability::Process)
}

/// The record of this process's stop; dropping it removes the files. The stop does not depend on them, so errors are
/// ignored.
pub(crate) struct OwnRecord {
    runtime_dir: PathBuf,
}

impl OwnRecord {
    pub(crate) fn new(runtime_dir: &Path) -> OwnRecord {
        // That request was meant for an earlier stop.
        let _ = remove_whole(&runtime_dir.join(REQUEST));
        OwnRecord { runtime_dir: runtime_dir.to_owned() }
    }

    pub(crate) fn write(&self, waits: Option<String>) {
        let Ok(ProcessId { pid, start_time }) = ProcessId::of(std::process::id().cast_signed()) else { return };
        let text = serde_json::to_vec(&StopRecord { pid, start_time, waits }).unwrap_or_default();
        // The group may read it, like the status of a supervisor.
        let _ = write_whole(&self.runtime_dir.join(RECORD), &text, 0o640, Durability::Process);
    }

    pub(crate) fn is_wait_ended(&self) -> bool {
        self.runtime_dir.join(REQUEST).exists()
    }
}

impl Drop for OwnRecord {
    fn drop(&mut self) {
        for name in [RECORD, REQUEST] {
            let _ = remove_whole(&self.runtime_dir.join(name));
        }
    }
}
