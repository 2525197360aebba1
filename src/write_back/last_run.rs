//! The file in `state_dir` by which a start knows whether the broker's last run ended in a power cut.
//!
//! Effects: reads and writes that file; reads the log directories and `/sys`; the wall clock. All functions block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use kafka_node_core::write_back::last_run::LastRun;

use crate::logs::lock;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::clock::unix_millis;
use crate::machine::disks::stamp_of;
use crate::start_guard::disks::CLEAN_STOP;

use super::cut::Traces;
use super::{kernel, mark};

const FILE: &str = "last-run";

/// Call it before the next probe of the disks, which overwrites the last sign of life.
pub(crate) fn note_start(state_dir: &Path, log_dirs: &[PathBuf]) {
    let traces = |run: &LastRun, directory: &PathBuf| Traces {
        is_cut: run.cache_of(directory).is_some_and(|cache| cache != kernel::page_cache(directory))
            && !directory.join(CLEAN_STOP).exists(),
        probed: stamp_of(directory),
        synced: mark::read(directory),
    };
    let read_traces = |run: &LastRun| log_dirs.iter().map(|directory| traces(run, directory)).collect();
    change(state_dir, |run| run.note_start(read_traces, kernel::own_delay()));
}

/// The broker is ready, or was adopted. A power cut can take records from the directories `at_risk`.
pub(crate) fn note_ready(state_dir: &Path, at_risk: &[PathBuf]) -> LastRun {
    let caches = at_risk.iter().map(|directory| (directory.clone(), kernel::page_cache(directory))).collect();
    change(state_dir, |run| run.note_ready(unix_millis().unsigned_abs(), caches))
}

pub(crate) fn note_judged(state_dir: &Path) {
    change(state_dir, |run| run.is_unjudged = false);
}

fn change(state_dir: &Path, edit: impl FnOnce(&mut LastRun)) -> LastRun {
    static WRITER: Mutex<()> = Mutex::new(());
    let _writer = lock(&WRITER);
    let file = state_dir.join(FILE);
    let before: LastRun = serde_json::from_slice(&fs::read(&file).unwrap_or_default()).unwrap_or_default();
    let mut run = before.clone();
    edit(&mut run);
    if run != before {
        // Without the file, a power cut is not reported.
        let _ = write_whole(&file, &serde_json::to_vec(&run).unwrap_or_default(), 0o640, Durability::PowerCut);
    }
    run
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the next run knows, if the machine `reboots` before it.
    fn after(reboots: bool, stops_cleanly: bool) -> LastRun {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        let log_dirs = [dir.path().to_owned()];
        note_start(state_dir, &log_dirs);
        assert_eq!(note_ready(state_dir, &log_dirs).gap, None);
        if reboots {
            let caches = [(dir.path().to_owned(), "an earlier boot".to_owned())].into();
            change(state_dir, |run| run.note_ready(unix_millis().unsigned_abs(), caches));
        }
        if stops_cleanly {
            fs::write(dir.path().join(CLEAN_STOP), "").unwrap();
        }
        note_start(state_dir, &log_dirs);
        // A crash before the cut is judged does not hide it.
        note_ready(state_dir, &log_dirs);
        note_start(state_dir, &log_dirs);
        note_ready(state_dir, &log_dirs)
    }

    #[test]
    fn neither_a_kill_nor_a_reboot_is_a_power_cut() {
        let runs = [after(true, false), after(false, false), after(true, true)];
        assert_eq!(runs.each_ref().map(|run| run.is_unjudged), [true, false, false]);
        assert_eq!(runs.map(|run| run.gap.unwrap().unwritten_since.is_some()), [true, false, false]);
    }
}
