//! Measures the file systems of a broker's log directories, for `apply balance`. Kafka does not say which directories
//! share one, nor what it is about to delete.
//!
//! Effects: reads the log directories, and the sizes of their file systems.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::machine::capacity::Capacity;

use super::report::DiskReport;

/// Kafka renames the source of a finished copy like this, and deletes it a minute later.
const DELETED: &str = "-delete";

/// Leaves out a directory that cannot be read. Blocks.
pub(super) fn measure(log_dirs: &[PathBuf]) -> Vec<DiskReport> {
    let mut disks = BTreeMap::<u64, DiskReport>::new();
    for path in log_dirs {
        let (Ok(directory), Ok(capacity)) = (fs::metadata(path), Capacity::of(path)) else { continue };
        let disk = disks.entry(directory.dev()).or_insert(DiskReport { paths: Vec::new(), free: capacity.free });
        disk.paths.push(path.display().to_string());
        disk.free = disk.free.saturating_add(deleted_bytes(path));
    }
    let mut disks = Vec::from_iter(disks.into_values());
    disks.sort_by(|a, b| a.paths.cmp(&b.paths));
    disks
}

fn deleted_bytes(log_dir: &Path) -> u64 {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let deleted = entries(log_dir).filter(|it| it.file_name().to_string_lossy().ends_with(DELETED));
    let files = deleted.flat_map(|it| entries(&it.path()));
    // An index is a sparse file.
    files.filter_map(|it| it.metadata().ok()).map(|it| it.len().min(it.blocks() * 512)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_on_one_file_system_are_one_disk_and_only_deleted_logs_count_as_free() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        let [a, b, missing] = ["a", "b", "missing"].map(|name| root.path().join(name));
        for log in [a.join("t-0.1f-delete"), a.join("t-1"), b.join("t-2.1f-future")] {
            fs::create_dir_all(&log)?;
            fs::write(log.join("0.log"), b"records")?;
        }
        assert_eq!([deleted_bytes(&a), deleted_bytes(&b)], [7, 0]);
        let paths = Vec::from_iter(measure(&[a.clone(), missing, b.clone()]).into_iter().map(|it| it.paths));
        assert_eq!(paths, [[a, b].map(|it| it.display().to_string())]);
        Ok(())
    }
}
