//! Finds out for `run_task` whether a broker that has exited had closed its logs, by the marker that Kafka writes into
//! each log directory. The broker's last log line proves that too, but a log level can hide it.
//!
//! Effects: reads the broker's properties, and the times of files in its log directories.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::OFFLINE;
use crate::start_guard::disks::CLEAN_STOP;

/// Whether each of `directories` has a marker that is younger than the run, which started `age` ago. An older one is
/// that of an earlier run: Kafka deletes it only when it loads the logs. Blocks.
pub(super) fn all_written(directories: &[PathBuf], age: Duration) -> bool {
    let is_marked = |directory: &Path| {
        let written = fs::metadata(directory.join(CLEAN_STOP)).and_then(|marker| marker.modified());
        // The clock of a file server may be ahead.
        written.is_ok_and(|at| at.elapsed().unwrap_or_default() < age)
    };
    let mut used = directories.iter().filter(|directory| !directory.starts_with(OFFLINE)).peekable();
    used.peek().is_some() && used.all(|directory| is_marked(directory))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn each_directory_of_the_run_needs_a_marker_of_that_run() {
        const AGE: Duration = Duration::from_secs(3600);
        let root = tempfile::tempdir().unwrap();
        let [new, old, none] = ["new", "old", "none"].map(|name| root.path().join(name));
        for (directory, age) in [(&new, Duration::ZERO), (&old, AGE * 2)] {
            fs::create_dir(directory).unwrap();
            fs::File::create(directory.join(CLEAN_STOP)).unwrap().set_modified(SystemTime::now() - age).unwrap();
        }
        let offline = PathBuf::from(format!("{OFFLINE}{}", none.display()));
        assert!(all_written(&[new.clone(), offline.clone()], AGE));
        for directories in [vec![new.clone(), old], vec![new, none], vec![offline], vec![]] {
            assert!(!all_written(&directories, AGE), "{directories:?}");
        }
    }
}
