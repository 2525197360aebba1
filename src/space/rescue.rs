//! The steps of `kafka-node disks rescue`, and the guard that lets a rescued broker start only under the brake.
//!
//! Effects: reads and changes the data directories, on threads; through `quota_store` the quotas; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub(crate) use kafka_node_core::space::rescue::is_full;
use kafka_node_core::space::rescue::{Memory, brake_steps, needs_brake};

use crate::checks::{Finding, Guard, data_log_dir};
use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::machine::host::as_owner_of;
use crate::model::{Moment, Role, WaitReason};

use super::quota_store::{self, Via};
use super::reserve::{self, Found, Room};
use super::sample;

/// For reading and writing the quotas.
pub(crate) const BRAKE_LIMIT: Duration = Duration::from_secs(15);
const DISK_LIMIT: Duration = Duration::from_secs(5);

/// A file system with data directories of this node.
pub(crate) struct Disk {
    pub directories: Vec<PathBuf>,
    pub room: Room,
    pub reserve: Found,
}

/// Holds back a broker whose released reserve the producers would fill at once.
#[derive(Default)]
pub(crate) struct RescueGuard {
    memory: Memory,
    /// The origin of the moments in `memory`.
    origin: Option<Instant>,
}

impl Disk {
    pub(crate) fn name(&self) -> String {
        format!("the disk of {}", self.directories.first().map_or(Path::new(""), PathBuf::as_path).display())
    }

    pub(crate) fn has_partitions(&self, config: &Config) -> bool {
        config.this_node().roles.kafka && self.directories.iter().any(|it| config.kafka.log_dirs.contains(it))
    }

    /// Acts with the rights of the service, which could have replaced any part of a path by a link. Blocks.
    pub(crate) fn release(&mut self, config: &Config) -> io::Result<()> {
        as_owner_of(&config.paths.state_dir, || reserve::release(&self.directories))?;
        self.reserve = Found::Released;
        self.room = self.directories.iter().find_map(|it| reserve::room_of(it).ok()).unwrap_or(self.room);
        Ok(())
    }
}

impl RescueGuard {
    /// Sets the brake if the start needs it; the finding says why that has failed. The broker starts without its `failed`
    /// directories. Blocks.
    pub(crate) fn judge(
        &mut self,
        config: &Config,
        failed: &[PathBuf],
        only_votes: bool,
        set_brake: fn(&Config) -> Result<(), String>,
    ) -> Option<Finding> {
        let is_rescued =
            |it: &Disk| it.has_partitions(config) && needs_brake(config.disks.reserve, it.reserve, it.room);
        let disk = disks(config, failed).0.into_iter().find(is_rescued)?;
        let file = override_file(config);
        if file.exists() {
            return None;
        }
        let now = Moment::from_origin(self.origin.get_or_insert_with(Instant::now).elapsed());
        let error = self.memory.admit(now, only_votes, || set_brake(config)).err()?;
        let text = format!("producers would fill {} at once, and the brake is not set yet: {error}", disk.name());
        let remedy = format!(
            "if there is no quorum, run kafka-node disks rescue on the other full nodes; to start without the brake, stop \
             the producers, then: touch {}",
            file.display()
        );
        let reason = WaitReason::BrakeAwaited { text: format!("{text}; help: {remedy}") };
        Some(Guard::BrakeAwaited.holds(Role::Kafka, text, remedy).waits_for(reason))
    }

    /// The broker starts. An override counts only for one start. Blocks.
    pub(crate) fn note_start(&mut self, config: &Config) {
        let _ = fs::remove_file(override_file(config));
        *self = RescueGuard::default();
    }
}

fn override_file(config: &Config) -> PathBuf {
    config.paths.runtime_dir.join(Guard::BrakeAwaited.ignore_file().unwrap_or_default())
}

/// This node's disks without the `skipped` directories, and a sentence for each directory that cannot be read. Blocks.
pub(crate) fn disks(config: &Config, skipped: &[PathBuf]) -> (Vec<Disk>, Vec<String>) {
    let paths = sample::directories(config).into_iter();
    let look = |path: PathBuf| spawn(move || io::Result::Ok((fs::metadata(&path)?.dev(), reserve::room_of(&path)?)));
    let looks = Vec::from_iter(paths.filter(|it| !skipped.contains(it)).map(|it| (look(it.clone()), it)));
    let deadline = Deadline::after(DISK_LIMIT);
    let mut devices = BTreeMap::new();
    let mut unread = Vec::new();
    for (look, path) in looks {
        match look.wait(deadline).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            Ok((device, room)) => devices.entry(device).or_insert((Vec::new(), room)).0.push(path),
            Err(error) => unread.push(format!("cannot read {}: {error}", path.display())),
        }
    }
    let disk =
        |(directories, room): (Vec<PathBuf>, Room)| Disk { reserve: reserve::find(&directories), directories, room };
    (devices.into_values().map(disk).collect(), unread)
}

/// For children and commands only.
pub(crate) async fn set_brake(config: &Config, via: Via) -> Result<(), String> {
    let deadline = Deadline::after(BRAKE_LIMIT);
    let quotas = quota_store::read(config, via, deadline).await?;
    let steps = brake_steps(&quotas, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    if steps.is_empty() { Ok(()) } else { quota_store::write(config, via, &steps, deadline).await }
}

/// ZooKeeper's last transaction log on `disk`, if it is empty. ZooKeeper exits at it, or from 3.9.3 deletes it. Blocks.
pub(crate) fn empty_log(config: &Config, disk: &Disk) -> Option<PathBuf> {
    let directory = data_log_dir(config).map_or(config.zookeeper.data_dir.clone(), |(_, path)| path);
    if !disk.directories.contains(&directory) {
        return None;
    }
    let entries = fs::read_dir(directory.join("version-2")).into_iter().flatten().flatten();
    let zxid = |it: &fs::DirEntry| u64::from_str_radix(it.file_name().to_str()?.strip_prefix("log.")?, 16).ok();
    let (_, last) = entries.filter_map(|entry| Some((zxid(&entry)?, entry.path()))).max()?;
    is_empty(&last).then_some(last)
}

/// Removes the [`empty_log`]. Blocks.
pub(crate) fn remove_empty_log(config: &Config, path: &Path) -> io::Result<()> {
    as_owner_of(&config.paths.state_dir, || match is_empty(path) {
        true => fs::remove_file(path),
        false => Err(io::Error::other("it has changed")),
    })
}

fn is_empty(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|file| file.is_file() && file.len() == 0)
}
