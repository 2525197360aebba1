//! Which replicas the log directories of this node have, and what shows that they once had more.
//!
//! Effects: reads the names in the log directories, and their checkpoint files; changes the mark of a clean stop.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::checks::start_facts::METADATA_LOG;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::model::PartitionId;

use super::copies::{LogEnd, partition_of};
use super::evidence::Condition;
use super::start::{Suspicion, Traces};
use super::{segments, stamps};

/// Every start of Kafka creates this file in each log directory. Every 5 s the broker lists the high watermark of each
/// partition in it.
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
/// The same with other offsets, every minute and when a partition is deleted.
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const CLEAN_STOP: &str = ".kafka_cleanshutdown";

type Offsets = BTreeMap<PartitionId, i64>;

/// The log directories of a start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogDirectories {
    pub usable: Vec<PathBuf>,
    /// Another one has failed, or is not mounted. It may have any replica, and Kafka then creates none of those again.
    pub has_failed: bool,
    /// But this release does, empty, on another disk: KRaft before 3.7.
    pub recreates_failed: bool,
    /// The directories of the last start, if this broker has had replicas.
    pub used: Vec<PathBuf>,
}

impl LogDirectories {
    /// Whether one was taken out of the configuration. It may have been drained, or dead.
    pub(super) fn is_any_dropped(&self) -> bool {
        !self.has_failed && self.used.iter().any(|directory| !self.usable.contains(directory))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Inventory {
    replicas: BTreeMap<PartitionId, Replica>,
    /// The last checkpoint of each partition.
    high_watermarks: Offsets,
    has_failed: bool,
    pub suspicion: Suspicion,
}

#[derive(Debug)]
struct Replica {
    path: PathBuf,
    /// Its log directory has returned to an earlier state.
    is_older: bool,
}

impl Inventory {
    /// Blocks.
    pub(crate) fn read(directories: &LogDirectories, state_dir: &Path) -> io::Result<Inventory> {
        let stamps = stamps::recorded(state_dir);
        let LogDirectories { has_failed, recreates_failed, .. } = *directories;
        let mut inventory = Inventory { has_failed: has_failed && !recreates_failed, ..Inventory::default() };
        if directories.is_any_dropped() || (has_failed && recreates_failed) {
            inventory.suspect(Suspicion::Blank);
        }
        let mut traces = Vec::new();
        for directory in &directories.usable {
            let is_older = stamps::is_older(directory, &stamps);
            let before = inventory.replicas.len();
            inventory.add_replicas(directory, is_older)?;
            let has_replicas = inventory.replicas.len() > before;
            let checkpoint = fs::read_to_string(directory.join(HIGH_WATERMARKS)).ok();
            let mut listed: Offsets = checkpoint.iter().flat_map(|text| offsets(text)).collect();
            if !has_replicas {
                // Kafka no longer writes the file when the last partition of a directory is deleted.
                let others = recovery_points(directory);
                listed.retain(|partition, _| others.contains_key(partition));
            }
            inventory.high_watermarks.extend(listed);
            let was_used = directories.used.contains(directory);
            traces.push(Traces { is_older, has_checkpoint: checkpoint.is_some(), has_replicas, was_used });
        }
        // A topic that was deleted in the last seconds of a run looks the same. The cluster tells them apart.
        let lacks_listed =
            inventory.high_watermarks.keys().any(|partition| !inventory.replicas.contains_key(partition));
        inventory.suspect(Suspicion::of(&traces, lacks_listed));
        Ok(inventory)
    }

    fn add_replicas(&mut self, directory: &Path, is_older: bool) -> io::Result<()> {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", directory.display()));
        for entry in fs::read_dir(directory).map_err(named)? {
            let entry = entry.map_err(named)?;
            let name = entry.file_name();
            let partition = name.to_str().filter(|name| *name != METADATA_LOG).and_then(partition_of);
            if let Some(partition) = partition.filter(|_| !entry.file_type().is_ok_and(|kind| kind.is_file())) {
                self.replicas.insert(partition, Replica { path: entry.path(), is_older });
            }
        }
        Ok(())
    }

    fn suspect(&mut self, suspicion: Suspicion) {
        self.suspicion = self.suspicion.max(suspicion);
    }

    /// All disks have returned to an earlier state.
    pub(super) fn mark_older(&mut self) {
        self.replicas.values_mut().for_each(|replica| replica.is_older = true);
        self.suspect(Suspicion::Proven);
    }

    pub(super) fn has_partitions(&self) -> bool {
        !self.replicas.is_empty()
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        let first = self.replicas.range((topic.to_owned(), 0)..).next();
        first.is_some_and(|((name, _), _)| name == topic)
    }

    pub(super) fn path(&self, partition: &PartitionId) -> Option<&Path> {
        self.replicas.get(partition).map(|replica| replica.path.as_path())
    }

    /// Up to this offset the replica's records were acknowledged.
    pub(super) fn high_watermark(&self, partition: &PartitionId) -> i64 {
        self.high_watermarks.get(partition).copied().unwrap_or(0)
    }

    /// With `looks_inside`, a directory without segments counts as gone. That takes an access to the disk. Blocks.
    pub(super) fn condition(&self, partition: &PartitionId, looks_inside: bool) -> Condition {
        match self.replicas.get(partition) {
            None if self.has_failed && !self.high_watermarks.contains_key(partition) => Condition::Kept,
            None => Condition::Gone,
            Some(replica) if looks_inside && segments::has_none(&replica.path) => Condition::Gone,
            Some(replica) if replica.is_older => Condition::Older,
            Some(_) => Condition::Kept,
        }
    }

    /// Where this broker's replica ends; `None` if that is unknown. Blocks.
    pub(crate) fn end(&self, partition: &PartitionId) -> Option<LogEnd> {
        match self.path(partition) {
            Some(path) => segments::log_end(path).ok(),
            None if self.condition(partition, false) == Condition::Gone => Some(LogEnd::EMPTY),
            None => None,
        }
    }
}

/// Up to which offset the records of each replica in this log directory were acknowledged. Blocks.
pub(crate) fn high_watermarks(directory: &Path) -> Offsets {
    checkpoint(&directory.join(HIGH_WATERMARKS))
}

/// The entries of any checkpoint of offsets; none if it cannot be read. Blocks.
pub(crate) fn checkpoint(file: &Path) -> Offsets {
    offsets(&fs::read_to_string(file).unwrap_or_default()).collect()
}

/// The entries of a checkpoint file. Its first two lines are its version and their number.
fn offsets(text: &str) -> impl Iterator<Item = (PartitionId, i64)> {
    text.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let partition = (words.next()?.to_owned(), words.next()?.parse().ok()?);
        Some((partition, words.next()?.parse().ok()?))
    })
}

/// Up to these offsets the partitions in the log `directory` were synced. Blocks.
pub(crate) fn recovery_points(directory: &Path) -> Offsets {
    offsets(&fs::read_to_string(directory.join(RECOVERY_POINTS)).unwrap_or_default()).collect()
}

/// Makes the broker register as after an unclean stop: it reports the epoch in this mark, and the controllers compare
/// that with its last one (`ClusterControlManager.registerBroker`). The mark stays, so no log is recovered. Blocks.
pub(super) fn forget_clean_stop(directories: &LogDirectories) -> io::Result<()> {
    for mark in directories.usable.iter().map(|directory| directory.join(CLEAN_STOP)).filter(|mark| mark.exists()) {
        write_whole(&mark, br#"{"version":0,"brokerEpoch":-1}"#, 0o640, Durability::PowerCut)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_shows_what_it_has_lost() {
        let root = tempfile::tempdir().expect("a directory");
        let [a, b] = ["a", "b"].map(|name| root.path().join(name));
        for path in [a.join("t-0"), a.join("t-1"), a.join(METADATA_LOG), a.join("t-2.ab-delete"), b.clone()] {
            fs::create_dir_all(path).expect("made");
        }
        fs::write(a.join("t-0/00000000000000000000.log"), "").expect("written");
        fs::write(a.join(HIGH_WATERMARKS), "0\n2\nt 0 5\nt 1 5\n").expect("written");
        let read = |usable: &[&PathBuf], used: &[&PathBuf], has_failed| {
            let owned = |paths: &[&PathBuf]| paths.iter().copied().cloned().collect();
            let directories =
                LogDirectories { usable: owned(usable), used: owned(used), has_failed, recreates_failed: false };
            Inventory::read(&directories, root.path()).expect("readable")
        };
        let t = |index| ("t".to_owned(), index);

        let whole = read(&[&a], &[&a], false);
        assert_eq!(whole.suspicion, Suspicion::None);
        assert_eq!(
            [0, 1, 2].map(|it| whole.condition(&t(it), true)),
            [Condition::Kept, Condition::Gone, Condition::Gone]
        );
        assert!(whole.has_topic("t") && !whole.has_topic("s") && !whole.has_topic("__cluster_metadata"));
        assert_eq!(read(&[&a, &b], &[&a], false).suspicion, Suspicion::Blank, "an added disk");
        assert_eq!(read(&[&a, &b], &[&a, &b], false).suspicion, Suspicion::Proven, "a replaced disk");
        assert_eq!(read(&[&a], &[&a, &b], false).suspicion, Suspicion::Blank, "a removed disk");
        let usable = vec![a.clone()];
        let old_kraft = LogDirectories { usable, has_failed: true, recreates_failed: true, used: Vec::new() };
        let old_kraft = Inventory::read(&old_kraft, root.path()).expect("readable");
        assert_eq!((old_kraft.suspicion, old_kraft.condition(&t(2), true)), (Suspicion::Blank, Condition::Gone));

        fs::write(b.join(HIGH_WATERMARKS), "0\n1\ndeleted 0 5\n").expect("written");
        assert_eq!(read(&[&a, &b], &[&a, &b], false).suspicion, Suspicion::None, "its last topic was deleted");
        fs::copy(b.join(HIGH_WATERMARKS), b.join(RECOVERY_POINTS)).expect("copied");
        assert_eq!(read(&[&a, &b], &[&a, &b], false).suspicion, Suspicion::Proven, "but not by Kafka");

        fs::remove_dir(a.join("t-1")).expect("removed");
        let with_failed_disk = read(&[&a], &[], true);
        assert_eq!(with_failed_disk.suspicion, Suspicion::Proven);
        assert_eq!([1, 2].map(|it| with_failed_disk.end(&t(it))), [Some(LogEnd::EMPTY), None]);
        fs::remove_file(a.join(HIGH_WATERMARKS)).expect("removed");
        assert_eq!(read(&[&a], &[&a], false).suspicion, Suspicion::Blank, "deleted with its checkpoint");
    }
}
