//! Finds the files of one partition that have new records. Kafka rebuilds the indexes and the epochs from them after a
//! power cut.
//!
//! Effects: lists the directory, and opens files in it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::start_guard::segments::{Segment, segments};

/// Linux has written a file back long before it is this old.
const OLD: Duration = Duration::from_secs(3600);
/// The time of a file is coarser than the clock.
const TICK: Duration = Duration::from_millis(20);

/// What needs a sync.
#[derive(Default)]
pub(super) struct Unsynced {
    /// Segments, and after a roll their directory.
    pub files: Vec<Arc<File>>,
    /// By how much the last segment has grown.
    pub bytes: u64,
}

pub(super) struct Partition {
    end: End,
    /// The last segment, once it was synced. Before Linux 6.12, each close of a file frees the space that XFS has
    /// preallocated behind it, so the segment would get an extent for each sync.
    open: Option<Arc<File>>,
}

/// The end of a partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct End {
    /// The first offset of the last segment.
    segment: i64,
    /// A truncation can replace a segment by one with the same name.
    inode: u64,
    length: u64,
    modified: SystemTime,
    /// A further append would change `modified`. With `log.preallocate` it changes nothing else.
    is_settled: bool,
}

impl Partition {
    /// The partition as it is now, or `None` without a record, and what has changed since it was `synced`.
    pub(super) fn look(directory: &Path, synced: Option<Partition>) -> io::Result<(Option<Partition>, Unsynced)> {
        let segments = unless_gone(segments(directory))?.unwrap_or_default();
        let Some(last) = segments.last() else { return Ok((None, Unsynced::default())) };
        let Some(file) = unless_gone(fs::metadata(&last.path))? else { return Ok((None, Unsynced::default())) };
        let modified = file.modified()?;
        let is_settled = modified.elapsed().is_ok_and(|age| age > TICK);
        let end = End { segment: last.first_offset, inode: file.ino(), length: file.len(), modified, is_settled };
        let before = synced.as_ref().map(|it| it.end);
        let open = synced.and_then(|it| it.open);
        let has_changed = match before {
            Some(before) => before != end || !before.is_settled,
            None if segments.len() == 1 && end.length == 0 => return Ok((None, Unsynced::default())),
            None => end.modified.elapsed().unwrap_or_default() < OLD,
        };
        if !has_changed {
            return Ok((Some(Partition { end, open }), Unsynced::default()));
        }
        let same_segment = before.filter(|it| (it.segment, it.inode) == (end.segment, end.inode));
        let is_same_segment = same_segment.is_some();
        let bytes = end.length.saturating_sub(same_segment.map_or(0, |it| it.length));
        if is_same_segment && let Some(file) = open {
            return Ok((Some(Partition { end, open: Some(file.clone()) }), Unsynced { files: vec![file], bytes }));
        }
        let mut files = Vec::new();
        let mut open = None;
        for segment in unsynced(&segments, before.map(|it| it.segment)) {
            open = unless_gone(File::open(&segment.path))?.map(Arc::new);
            files.extend(open.clone());
        }
        if !is_same_segment {
            files.extend(unless_gone(File::open(directory))?.map(Arc::new));
        }
        Ok((Some(Partition { end, open }), Unsynced { files, bytes }))
    }
}

/// Kafka syncs a full segment itself, but only after it has begun the next. A truncation makes an earlier one the last.
fn unsynced(segments: &[Segment], synced: Option<i64>) -> &[Segment] {
    let count = synced.map_or(2, |synced| segments.iter().filter(|it| it.first_offset >= synced).count().max(1));
    &segments[segments.len().saturating_sub(count)..]
}

/// Kafka deletes segments and partitions at any time.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_segment_since_the_last_sync_is_synced() {
        let segments = [1, 3, 5, 7].map(|first_offset| Segment { first_offset, path: "".into() });
        let after = |synced| Vec::from_iter(unsynced(&segments, synced).iter().map(|it| it.first_offset));
        assert_eq!(after(Some(7)), [7]);
        assert_eq!(after(Some(3)), [3, 5, 7]);
        assert_eq!(after(Some(9)), [7]);
        assert_eq!(after(None), [5, 7]);
    }

    #[test]
    fn the_end_is_in_the_last_segment_and_a_deleted_partition_is_no_error() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["00.log", "17.log", "17.index", "20.log.deleted", "dump.log"] {
            fs::write(dir.path().join(name), "record").unwrap();
        }
        let (partition, unsynced) = Partition::look(dir.path(), None).unwrap();
        assert_eq!((partition.as_ref().unwrap().end.segment, unsynced.files.len(), unsynced.bytes), (17, 3, 6));
        fs::write(dir.path().join("17.log"), "record, more").unwrap();
        let (partition, unsynced) = Partition::look(dir.path(), partition).unwrap();
        assert_eq!((unsynced.files.len(), unsynced.bytes), (1, 6));
        let (partition, unsynced) = Partition::look(&dir.path().join("gone-0"), partition).unwrap();
        assert!(partition.is_none() && unsynced.files.is_empty());
    }
}
