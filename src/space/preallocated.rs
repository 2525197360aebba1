//! Finds the space that XFS has allocated ahead of the segments that grow. `statvfs` counts it as used, in jumps of up to
//! a segment's size. But Kafka writes into it, and XFS takes it back before a write would fail.
//!
//! Effects: `statfs`, lists directories and `stat`, which block if a disk hangs.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use kafka_node_core::space::disk::Sample;
use nix::sys::statfs::{XFS_SUPER_MAGIC, statfs};

/// A new allocation shows in the free space. So the partitions are searched only when that has changed by one part in so
/// many.
const SEARCH_AFTER: u64 = 64;
/// Until then, a segment is followed only if it had one part in so many of the free space.
const FOLLOWED_FROM: u64 = 4096;

/// By the data directories of the disk.
static SEARCHES: Mutex<BTreeMap<Vec<String>, Search>> = Mutex::new(BTreeMap::new());

struct Search {
    free: u64,
    segments: Vec<PathBuf>,
}

/// 0 on other file systems.
pub(crate) fn on(disk: &Sample) -> u64 {
    let is_xfs = |path: &String| statfs(path.as_str()).is_ok_and(|it| it.filesystem_type() == XFS_SUPER_MAGIC);
    if !disk.paths.first().is_some_and(is_xfs) {
        return 0;
    }
    let mut searches = SEARCHES.lock().unwrap_or_else(PoisonError::into_inner);
    let last = searches.remove(&disk.paths).filter(|it| it.free.abs_diff(disk.free) <= it.free / SEARCH_AFTER);
    let search = last.unwrap_or_else(|| search(disk));
    let bytes = search.segments.iter().map(|segment| beyond_end(segment)).sum();
    searches.insert(disk.paths.clone(), search);
    bytes
}

fn search(disk: &Sample) -> Search {
    let partitions = disk.paths.iter().flat_map(|directory| entries(Path::new(directory)));
    let segments = partitions.flat_map(|partition| newest_segments(&partition));
    Search { free: disk.free, segments: segments.filter(|it| beyond_end(it) > disk.free / FOLLOWED_FROM).collect() }
}

/// The active one, and the one before it: that keeps its allocation for some minutes.
fn newest_segments(partition: &Path) -> Vec<PathBuf> {
    let mut segments = Vec::from_iter(entries(partition).filter(|it| it.extension().is_some_and(|it| it == "log")));
    segments.sort();
    segments.split_off(segments.len().saturating_sub(2))
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn beyond_end(segment: &Path) -> u64 {
    let beyond = |file: fs::Metadata| (file.blocks() * 512).saturating_sub(file.len().next_multiple_of(4096));
    fs::symlink_metadata(segment).map_or(0, beyond)
}

#[cfg(test)]
mod tests {
    use nix::fcntl::{FallocateFlags, fallocate};

    use super::*;
    use crate::model::{GIB, MIB};

    #[test]
    fn only_what_lies_beyond_the_end_of_the_newest_segments_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("t-0")).expect("a partition");
        for name in ["t-0/00.log", "t-0/17.log", "t-0/40.log", "t-0/40.index", ".kafka-node-reserve"] {
            let file = fs::File::create(dir.path().join(name)).expect("a file");
            file.set_len(MIB).expect("a length");
            fallocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, 3 << 20).expect("allocated");
        }
        let disk = Sample { paths: vec![dir.path().display().to_string()], free: GIB, ..Sample::default() };
        let found = Vec::from_iter(search(&disk).segments.iter().map(|segment| beyond_end(segment) / MIB));
        assert_eq!(found, [2, 2]);
    }
}
