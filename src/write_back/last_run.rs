//! The file in `state_dir` by which a start knows whether the broker's last run ended in a power cut.
//!
//! Effects: reads and writes that file; reads the log directories and `/sys`; the wall clock. All functions block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::logs::lock;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::clock::unix_millis;
use crate::machine::disks::stamp_of;
use crate::model::Gap;
use crate::start_guard::disks::CLEAN_STOP;

use super::cut::{self, Traces};
use super::{kernel, mark};

const FILE: &str = "last-run";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LastRun {
    /// When the broker was ready, in milliseconds since 1970.
    began: u64,
    /// The log directories that may have unwritten records, each with its [`kernel::page_cache`].
    caches: BTreeMap<PathBuf, String>,
    pub gap: Option<Gap>,
    /// `gap` began with a power cut, and that has not been compared with the other nodes yet.
    pub is_unjudged: bool,
}

/// Call it before the next probe of the disks, which overwrites the last sign of life.
pub(crate) fn note_start(state_dir: &Path, log_dirs: &[PathBuf]) {
    change(state_dir, |run| match &mut run.gap {
        Some(gap) if gap.until.is_none() || run.is_unjudged => gap.until = None,
        _ if run.began == 0 => {}
        _ => {
            let traces = log_dirs.iter().map(|directory| Traces {
                is_cut: run.caches.get(directory).is_some_and(|cache| *cache != kernel::page_cache(directory))
                    && !directory.join(CLEAN_STOP).exists(),
                probed: stamp_of(directory),
                synced: mark::read(directory),
            });
            let gap = cut::gap(&Vec::from_iter(traces), run.began, kernel::own_delay());
            (run.gap, run.is_unjudged) = (Some(gap), gap.unwritten_since.is_some());
        }
    });
}

/// The broker is ready, or was adopted. A power cut can take records from the directories `at_risk`.
pub(crate) fn note_ready(state_dir: &Path, at_risk: &[PathBuf]) -> LastRun {
    let caches = at_risk.iter().map(|directory| (directory.clone(), kernel::page_cache(directory))).collect();
    change(state_dir, |run| {
        (run.began, run.caches) = (unix_millis().unsigned_abs(), caches);
        if let Some(gap) = &mut run.gap {
            gap.until.get_or_insert(run.began);
        }
    })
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
            change(state_dir, |run| run.caches.values_mut().for_each(|cache| *cache = "an earlier boot".into()));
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
