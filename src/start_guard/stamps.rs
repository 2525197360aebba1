//! Notices a log directory that has returned to an earlier state, such as a snapshot of its disk.
//!
//! The probe of the disks writes the time into each directory of the running broker (`machine::disks`), and `state_dir`
//! keeps a copy. A directory with an earlier time than its copy is older than it once was.
//!
//! Effects: reads the probe files, and overwrites a file in `state_dir`, on one thread.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::machine::background::{Pending, Worker};
use crate::machine::capped;
use crate::machine::disks::stamp_of;

const FILE: &str = "disk-stamps";

type Stamps = BTreeMap<PathBuf, u64>;

/// The log directories of the last broker that ran, each with a time that its disk has certainly stored. Blocks.
pub(crate) fn recorded(state_dir: &Path) -> Stamps {
    serde_json::from_slice(&capped::read(state_dir.join(FILE), capped::SHORT).unwrap_or_default()).unwrap_or_default()
}

/// Whether `directory` has an earlier time than `recorded`. A copy without the probe file proves nothing. Blocks.
pub(super) fn is_older(directory: &Path, recorded: &Stamps) -> bool {
    stamp_of(directory).zip(recorded.get(directory)).is_some_and(|(found, recorded)| found < *recorded)
}

/// Keeps the copy up to date.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    worker: Worker,
    last: Option<Pending<()>>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// The last time that was read. It may be only in the page cache.
    read: Stamps,
    /// The time before that. The probe has synced it before it wrote the next one.
    synced: Stamps,
}

impl Recorder {
    /// Records the times of `directories`, unless the last call still waits for a disk.
    pub(crate) fn record(&mut self, state_dir: &Path, directories: Vec<PathBuf>) {
        if directories.is_empty() || self.last.as_ref().is_some_and(Pending::is_running) {
            return;
        }
        let file = state_dir.join(FILE);
        let known = Arc::clone(&self.known);
        self.last = Some(self.worker.spawn(move || {
            let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
            if known.update(directories) {
                // Without the record, a snapshot goes unnoticed.
                let _ = overwrite(&file, &known.synced);
            }
        }));
    }
}

impl Known {
    /// Returns whether `synced` has changed.
    fn update(&mut self, directories: Vec<PathBuf>) -> bool {
        let mut has_changed = false;
        for directory in directories {
            let Some(stamp) = stamp_of(&directory) else { continue };
            if let Some(before) = self.read.insert(directory.clone(), stamp).filter(|before| *before != stamp) {
                // The clock may have been set back.
                self.synced.insert(directory, before.min(stamp));
                has_changed = true;
            }
        }
        has_changed
    }
}

/// Writes in place and without a sync, so that this costs no commit of the file system's journal. A record that a power
/// cut has left older, or damaged, only proves less.
fn overwrite(file: &Path, stamps: &Stamps) -> io::Result<()> {
    let text = serde_json::to_vec(stamps)?;
    let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o640).open(file)?;
    file.write_all_at(&text, 0)?;
    if file.metadata()?.len() > text.len() as u64 { file.set_len(text.len() as u64) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::machine::disks::{PROBE, PROBE_FILE};

    #[test]
    fn only_a_time_before_one_that_was_synced_shows_an_older_disk() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = root.path().to_owned();
        let probe = |stamp| fs::write(directory.join(PROBE_FILE), PROBE.text(stamp)).expect("written");
        let mut known = Known::default();
        for stamp in [100, 200, 300, 300] {
            probe(stamp);
            known.update(vec![directory.clone()]);
        }
        overwrite(&directory.join(FILE), &[("/a/longer/record".repeat(9).into(), 1)].into()).expect("written");
        overwrite(&directory.join(FILE), &known.synced).expect("written");
        let is_older_with = |stamp| {
            probe(stamp);
            is_older(&directory, &recorded(&directory))
        };
        assert_eq!([100, 200, 300].map(is_older_with), [true, false, false]);
        fs::remove_file(directory.join(PROBE_FILE)).expect("removed");
        assert!(!is_older(&directory, &recorded(&directory)));
    }
}
