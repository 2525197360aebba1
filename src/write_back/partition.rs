//! Syncs the new records of one partition. Kafka rebuilds the indexes and the epochs from them after a power cut.
//!
//! Effects: lists the directory, and syncs files in it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::start_guard::segments::{Segment, segments};

/// Linux has written a file back long before it is this old.
const OLD: Duration = Duration::from_secs(3600);
/// The time of a file is coarser than the clock.
const TICK: Duration = Duration::from_millis(20);

/// The end of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct End {
    /// The first offset of the last segment.
    segment: i64,
    length: u64,
    modified: SystemTime,
    /// A further append would change `modified`. With `log.preallocate` it changes nothing else.
    is_settled: bool,
}

/// Syncs what was appended after `synced`, and returns the end that is now on the disk; `None` without a segment.
pub(super) fn sync(directory: &Path, synced: Option<&End>) -> io::Result<Option<End>> {
    let segments = unless_gone(segments(directory))?.unwrap_or_default();
    let Some(last) = segments.last() else { return Ok(None) };
    let Some(file) = unless_gone(fs::metadata(&last.path))? else { return Ok(None) };
    let modified = file.modified()?;
    let is_settled = modified.elapsed().is_ok_and(|age| age > TICK);
    let end = End { segment: last.first_offset, length: file.len(), modified, is_settled };
    let has_news = match synced {
        Some(synced) => *synced != end || !synced.is_settled,
        None if segments.len() == 1 && end.length == 0 => return Ok(None),
        None => end.modified.elapsed().unwrap_or_default() < OLD,
    };
    if has_news {
        for segment in unsynced(&segments, synced.map(|it| it.segment)) {
            unless_gone(File::open(&segment.path).and_then(|file| file.sync_data()))?;
        }
        if synced.is_none_or(|synced| synced.segment != end.segment) {
            unless_gone(File::open(directory).and_then(|names| names.sync_all()))?;
        }
    }
    Ok(Some(end))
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
        let end = sync(dir.path(), None).unwrap().unwrap();
        assert_eq!(end.segment, 17);
        assert_eq!(sync(&dir.path().join("gone-0"), Some(&end)).unwrap(), None);
    }
}
