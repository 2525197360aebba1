//! The guard that keeps a log recovery off a disk without room, on the releases that would then empty segments.
//!
//! Kafka recovers the partitions of a directory without the marker of a clean stop. It recovers the metadata log at every
//! start, so a controller is in the same danger after a clean stop too.
//!
//! Effects: measures the disks, on threads; lists the partitions of one that is nearly full; removes the override; the
//! clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;

use kafka_node_core::space::recovery::{Lack, Looks, Need, Segment, TREND_NEEDS, is_tight};

use crate::checks::start_facts::METADATA_LOG;
use crate::checks::{Finding, Guard, data_directories};
use crate::config::Config;
use crate::machine::clock::Clock;
use crate::machine::host::versions_in;
use crate::model::{KafkaFault, MIB, Role, WaitReason, size};
use crate::plan::Plan;
use crate::plan::renewal::Jars;
use crate::start_guard::copies::partition_of;
use crate::start_guard::disks::{CLEAN_STOP, recovery_points};
use crate::start_guard::segments::segments;

use super::rescue::{Disk, disks};
use super::{reserve, sample};

/// Which logs of a JVM are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Logs {
    /// The metadata log of its controller.
    OfController,
    All,
}

/// The start of one JVM.
#[derive(Clone, Copy)]
pub(crate) struct Start<'a> {
    pub plan: &'a Plan,
    pub role: Role,
    /// The log directories that it does without.
    pub failed: &'a [PathBuf],
}

/// What a supervisor remembers between the checks before one start.
#[derive(Default)]
pub(crate) struct RecoveryGuard {
    /// By one directory of each disk: the controller's, or else the first.
    looks: BTreeMap<PathBuf, Looks>,
    clock: Option<Clock>,
    /// The override has let the start pass.
    is_overridden: bool,
}

impl RecoveryGuard {
    /// The finding if the recovery of `logs` must wait. Blocks, for a second if a disk is nearly full.
    pub(crate) fn judge(&mut self, start: Start<'_>, logs: Logs) -> Option<Finding> {
        let clock = *self.clock.get_or_insert_with(Clock::start);
        let finding = start.tight_disks(logs).into_iter().find_map(|(disk, need)| {
            // Both kinds of `Logs` know the controller's directory, so they share the second that a trend takes.
            let of_controller = start.controller_directory().filter(|it| disk.directories.contains(it));
            let directory = of_controller.or(disk.directories.first())?;
            let looks = self.looks.entry(directory.clone()).or_default();
            looks.note(clock.now(), disk.room);
            if looks.lack(need).is_none() && !looks.show_trend() {
                sleep(TREND_NEEDS);
                looks.note(clock.now(), reserve::room_of(directory).ok()?);
            }
            Some(start.finding(logs, &disk, looks.lack(need)?))
        })?;
        self.is_overridden = override_file(&start.plan.config).exists();
        (!self.is_overridden).then_some(finding)
    }

    /// The JVM starts. An override counts only for one start. Blocks.
    pub(crate) fn note_start(&mut self, config: &Config) {
        if self.is_overridden {
            let _ = fs::remove_file(override_file(config));
        }
        *self = RecoveryGuard::default();
    }
}

/// For each JVM of `plan`, the finding if it would wait after a crash now. Blocks.
pub(crate) fn findings(plan: &Plan) -> Vec<Finding> {
    let of_jvm = |role: Role| {
        let start = Start { plan, role, failed: &[] };
        [Logs::OfController, Logs::All].into_iter().find_map(|logs| {
            let mut tight = start.tight_disks(logs).into_iter();
            tight.find_map(|(disk, need)| Some(start.finding(logs, &disk, need.lack_in(disk.room)?)))
        })
    };
    plan.services.iter().filter_map(|service| of_jvm(service.role())).collect()
}

/// What `disk` lacks for the next start of the JVMs that use it. Blocks.
pub(crate) fn lack_of(plan: &Plan, disk: &Disk) -> Option<String> {
    let starts = plan.services.iter().map(|service| Start { plan, role: service.role(), failed: &[] });
    let need: Need = starts.filter(Start::has_fault).map(|start| start.need(Logs::All, disk)).sum();
    need.lack_in(disk.room).map(describe)
}

fn override_file(config: &Config) -> PathBuf {
    config.paths.runtime_dir.join(Guard::RecoveryNoRoom.ignore_file().unwrap_or_default())
}

impl Start<'_> {
    fn config(&self) -> &Config {
        self.plan.config_of(self.role)
    }

    fn release(&self) -> &str {
        let install = &self.plan.facts.kafka;
        install.bridge_of(self.role).unwrap_or(install).kafka.as_deref().unwrap_or_default()
    }

    fn has_fault(&self) -> bool {
        // A patch may have been unpacked over a release with the fault, whose classes can still be loaded.
        let unpacked = versions_in(&Jars::of(&self.plan.facts.kafka, self.role));
        let mut releases = unpacked.iter().map(String::as_str).chain([self.release()]);
        self.role != Role::ZooKeeper && releases.any(|release| KafkaFault::EmptiesSegments.is_in(release))
    }

    /// The directory with the metadata log of this JVM's controller.
    fn controller_directory(&self) -> Option<&PathBuf> {
        let config = self.config();
        config.this_node().jvm_with(self.role).controller.then_some(&config.controller.data_dir)
    }

    fn directories(&self, logs: Logs) -> Vec<PathBuf> {
        let mut directories = match logs {
            Logs::OfController => Vec::from_iter(self.controller_directory().cloned()),
            Logs::All => data_directories(self.config(), self.role).into_iter().map(|(_, path)| path).collect(),
        };
        directories.retain(|directory| !self.failed.contains(directory));
        directories
    }

    /// The disks on which the recovery of `logs` may not fit, each with what it needs there.
    fn tight_disks(&self, logs: Logs) -> Vec<(Disk, Need)> {
        let own = self.directories(logs);
        if !self.has_fault() || own.is_empty() {
            return Vec::new();
        }
        // A disk of another JVM may hang.
        let others = Vec::from_iter(sample::directories(self.config()).into_iter().filter(|it| !own.contains(it)));
        let (disks, _) = disks(self.config(), &others);
        let with_need = |disk: Disk| {
            let need = self.need(logs, &disk);
            (need.read > 0).then_some((disk, need))
        };
        disks.into_iter().filter(|disk| is_tight(disk.room)).filter_map(with_need).collect()
    }

    fn need(&self, logs: Logs, disk: &Disk) -> Need {
        let of_directory = |directory: PathBuf| {
            if logs == Logs::All && !directory.join(CLEAN_STOP).exists() {
                need_of_directory(&directory)
            } else if Some(&directory) == self.controller_directory() {
                need_of_log(&directory.join(METADATA_LOG), 0)
            } else {
                Need::default()
            }
        };
        self.directories(logs).into_iter().filter(|it| disk.directories.contains(it)).map(of_directory).sum()
    }

    fn finding(&self, logs: Logs, disk: &Disk, lack: Lack) -> Finding {
        let text = format!(
            "{} {}, and Kafka {} erases records if a write of its log recovery fails (KAFKA-21629)",
            disk.name(),
            describe(lack),
            self.release()
        );
        let at_stake = match logs {
            Logs::OfController if self.role == Role::Controller => "the cluster's metadata there",
            Logs::OfController => "the cluster's metadata and the newest records of each partition there",
            Logs::All => "the newest records of each partition there",
        };
        let remedy = format!(
            "stop whatever fills the disk, then free some space or run kafka-node disks rescue, and the start follows; \
             to start anyway, which can erase {at_stake}: touch {}",
            override_file(self.config()).display()
        );
        let reason = WaitReason::RecoveryNoRoom { text: format!("{text}; help: {remedy}") };
        Guard::RecoveryNoRoom.holds(self.role, text, remedy).waits_for(reason)
    }
}

/// Follows the name of a disk. It has no figure that changes while the JVM waits, because the journal gets each new reason.
fn describe(lack: Lack) -> String {
    match lack {
        Lack::Bytes(bytes) => format!("lacks the {} that a start needs", size(bytes.next_multiple_of(MIB))),
        Lack::Files(files) => format!("lacks the {files} free inodes that a start needs"),
        Lack::Time => "is filling so fast that it would be full during the start".to_owned(),
    }
}

/// What cannot be listed, Kafka cannot load either.
fn need_of_directory(directory: &Path) -> Need {
    let points = recovery_points(directory);
    let of_entry = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let point = match partition_of(&name) {
            Some(partition) => points.get(&partition).copied().unwrap_or(0),
            None if name.ends_with("-future") => 0,
            // Kafka recovers no log that it has deleted or set aside.
            None => return None,
        };
        Some(need_of_log(&entry.path(), point))
    };
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(of_entry).sum()
}

/// The recovery begins with the segment that has the recovery `point`.
fn need_of_log(log: &Path, point: i64) -> Need {
    let all = segments(log).unwrap_or_default();
    let first = all.iter().rposition(|segment| segment.first_offset <= point).unwrap_or(0);
    let mut snapshot = 0;
    let mut recovered = Vec::new();
    for segment in all.iter().skip(first) {
        let file = |extension: &str| fs::metadata(segment.path.with_extension(extension)).ok();
        let (index, of_first_offset) = (file("index"), file("snapshot"));
        snapshot = snapshot.max(of_first_offset.as_ref().map_or(0, fs::Metadata::len));
        recovered.push(Segment {
            bytes: file("log").map_or(0, |it| it.len()),
            missing_indexes: u64::from(index.is_none()) + u64::from(file("timeindex").is_none()),
            has_allocated_index: index.is_some_and(|it| it.blocks() > 0),
            has_snapshot: segment.first_offset == 0 || of_first_offset.is_some(),
        });
    }
    Need::of_log(&recovered, snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_segments_from_the_recovery_point_on_count() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, text)).unwrap();
        };
        write("recovery-point-offset-checkpoint", "0\n1\norders 0 15\n");
        for (offset, records) in [(0, "flushed"), (10, "ab"), (20, "c")] {
            for (extension, text) in [("log", records), ("index", "i"), ("timeindex", "t"), ("snapshot", "s")] {
                write(&format!("orders-0/{offset:020}.{extension}"), text);
            }
        }
        write("orders-1.0a-delete/00000000000000000000.log", "deleted");
        let found = || (need_of_directory(directory.path()).read, need_of_directory(directory.path()).files);
        assert_eq!(found(), (3, 2));
        write("orders-2.0a-future/00000000000000000005.log", "copy");
        assert_eq!(found(), (7, 6), "it lacks both indexes, and the snapshot of its first offset");
    }
}
