//! The files in `state_dir` by which a start knows whether the broker's last run ended in a power cut.
//!
//! Effects: reads and writes those files; reads the log directories and `/sys`; the wall clock. All functions block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kafka_node_core::write_back::last_run::LastRun;

use crate::machine::clock::unix_millis;
use crate::machine::disks::stamp_of;
use crate::start_guard::disks::CLEAN_STOP;

use super::cut::Traces;
use super::{kernel, mark, state_file, write_errors};

const FILE: &str = "last-run";
/// By log directory, the run of the broker after whose exit the writer has synced all records. It is not a part of
/// [`FILE`], because another process writes it.
const SYNCED_RUNS: &str = "synced-runs";

type SyncedRuns = BTreeMap<PathBuf, u64>;

/// Call it before the next probe of the disks, which overwrites the last sign of life.
pub(crate) fn note_start(state_dir: &Path, log_dirs: &[PathBuf]) {
    let read_traces = |run: &LastRun| log_dirs.iter().map(|directory| traces(state_dir, run, directory)).collect();
    change(state_dir, |run| run.note_start(read_traces, kernel::own_delay()));
}

pub(crate) fn read(state_dir: &Path) -> LastRun {
    state_file::read(&state_dir.join(FILE))
}

/// What `directory` shows of `run`.
pub(super) fn traces(state_dir: &Path, run: &LastRun, directory: &Path) -> Traces {
    let synced_runs: SyncedRuns = state_file::read(&state_dir.join(SYNCED_RUNS));
    let cache = run.cache_of(directory);
    let has_error = cache.is_some_and(|it| write_errors::has_met(state_dir, &directory.to_string_lossy(), it));
    let is_synced = directory.join(CLEAN_STOP).exists() || synced_runs.get(directory) == Some(&run.id());
    Traces {
        is_cut: cache.is_some_and(|cache| cache != kernel::page_cache(directory)) && (has_error || !is_synced),
        probed: stamp_of(directory),
        synced: mark::read(directory),
        is_left_to_linux: run.is_left_to_linux && !has_error,
    }
}

/// The broker is ready, or was adopted. A power cut can take records from the directories `at_risk`.
pub(crate) fn note_ready(state_dir: &Path, at_risk: &[PathBuf], is_left_to_linux: bool) -> LastRun {
    let caches = at_risk.iter().map(|directory| (directory.clone(), kernel::page_cache(directory))).collect();
    change(state_dir, |run| {
        run.note_ready(unix_millis().unsigned_abs(), caches);
        run.is_left_to_linux = is_left_to_linux;
    })
}

/// Identifies the run of the broker that was ready last.
pub(super) fn id(state_dir: &Path) -> u64 {
    read(state_dir).id()
}

/// The broker's `run` is over, and all of its records in `log_dir` are on the disk.
pub(super) fn note_synced(state_dir: &Path, log_dir: &Path, run: u64) {
    state_file::change(&state_dir.join(SYNCED_RUNS), |all: &mut SyncedRuns| {
        all.insert(log_dir.to_owned(), run);
    });
}

pub(crate) fn note_judged(state_dir: &Path) {
    change(state_dir, |run| run.is_unjudged = false);
}

fn change(state_dir: &Path, edit: impl FnOnce(&mut LastRun)) -> LastRun {
    // Without the file, a power cut is not reported.
    state_file::change(&state_dir.join(FILE), edit)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// What the next run knows, if the machine `reboots` before it.
    fn after(reboots: bool, stops_cleanly: bool) -> LastRun {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        let log_dirs = [dir.path().to_owned()];
        note_start(state_dir, &log_dirs);
        assert_eq!(note_ready(state_dir, &log_dirs, false).gap, None);
        if reboots {
            let caches = [(dir.path().to_owned(), "an earlier boot".to_owned())].into();
            change(state_dir, |run| run.note_ready(unix_millis().unsigned_abs(), caches));
        }
        if stops_cleanly {
            fs::write(dir.path().join(CLEAN_STOP), "").unwrap();
        }
        note_start(state_dir, &log_dirs);
        // A crash before the cut is judged does not hide it.
        note_ready(state_dir, &log_dirs, false);
        note_start(state_dir, &log_dirs);
        note_ready(state_dir, &log_dirs, false)
    }

    #[test]
    fn neither_a_kill_nor_a_reboot_is_a_power_cut() {
        let runs = [after(true, false), after(false, false), after(true, true)];
        assert_eq!(runs.each_ref().map(|run| run.is_unjudged), [true, false, false]);
        assert_eq!(runs.map(|run| run.gap.unwrap().unwritten_since.is_some()), [true, false, false]);
    }

    /// From when records may be missing after a reboot. `before` adds to the files of the last run.
    fn missing_since(before: impl FnOnce(&Path)) -> Option<u64> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        let run = format!(r#"{{"began":900000,"caches":{{{path:?}:"old"}},"gap":null,"is_unjudged":false}}"#);
        fs::write(path.join(FILE), run).unwrap();
        mark::write(path, 1000).unwrap();
        before(path);
        note_start(path, &[path.to_owned()]);
        note_ready(path, &[], false).gap.unwrap().unwritten_since
    }

    #[test]
    fn a_reboot_loses_nothing_of_a_run_that_was_synced_after_its_kill() {
        assert_eq!(missing_since(|path| note_synced(path, path, id(path))), None);
        assert_eq!(missing_since(|path| note_synced(path, path, id(path) - 1)), Some(1000));
    }

    #[test]
    fn a_write_error_outlasts_a_clean_stop_and_the_reboot() {
        let after_error_in = |cache: &str| {
            missing_since(|path| {
                let errors = format!(r#"{{{path:?}:{{"page_cache":"{cache}","text":"a-0"}}}}"#);
                fs::write(path.join("write-errors"), errors).unwrap();
                fs::write(path.join(CLEAN_STOP), "").unwrap();
                change(path, |run| run.is_left_to_linux = true);
            })
        };
        assert_eq!(["old", "older"].map(after_error_in), [Some(1000), None]);
    }
}
