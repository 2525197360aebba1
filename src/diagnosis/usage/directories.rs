//! Measures this node's disks and data directories without a broker or a supervisor. Sizes are allocated blocks, because
//! the indexes of an active segment are sparse.
//!
//! Effects: reads directories and the sizes of file systems, on threads that may hang.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checks::data_files::{CHECKPOINTS, kafka_accepts, name};
use crate::client::kafka::replicas::{Log, LogDir};
use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::model::{DiskUse, Reserve};
use crate::space::reserve::{self, Found};
use crate::space::sample;
use crate::start_guard::copies::partition_of;

/// The unit of `st_blocks`.
const BLOCK: u64 = 512;
const METADATA_LOG: &str = "__cluster_metadata-0";
/// Of Kafka and ZooKeeper, besides partitions and checkpoints.
const KNOWN: [&str; 5] = [".lock", "meta.properties", "bootstrap.checkpoint", "myid", "version-2"];

#[derive(Default)]
pub(super) struct Listing {
    pub disks: Vec<DiskUse>,
    /// One that cannot be read counts as offline.
    pub log_dirs: Vec<LogDir>,
    /// The largest first.
    pub foreign: Vec<(String, u64)>,
    pub errors: Vec<String>,
}

/// Blocks for up to `limit`, or three times as long `with_partitions`.
pub(super) fn list(config: &Config, with_partitions: bool, limit: Duration) -> Listing {
    let deadline = Deadline::after(if with_partitions { limit * 3 } else { limit });
    let directories = sample::directories(config);
    let begin = |path: &PathBuf| {
        let [of_disk, of_logs, of_foreign] = [path; 3].map(PathBuf::clone);
        let all = directories.clone();
        let has_logs = with_partitions && config.kafka.log_dirs.contains(path);
        let logs = has_logs.then(|| spawn(move || partitions(&of_logs)));
        (spawn(move || file_system(&of_disk)), logs, spawn(move || foreign(&of_foreign, &all)))
    };
    let mut listing = Listing::default();
    let mut index_by_device = BTreeMap::new();
    for (path, (disk, logs, foreign)) in directories.iter().zip(Vec::from_iter(directories.iter().map(begin))) {
        let path = path.display().to_string();
        if let Some((device, disk)) = listing.accept(&path, disk.wait(deadline)) {
            let index = *index_by_device.entry(device).or_insert(listing.disks.len());
            match listing.disks.get_mut(index) {
                Some(known) => {
                    known.paths.extend(disk.paths);
                    if known.reserve == Reserve::Missing {
                        known.reserve = disk.reserve;
                    }
                }
                None => listing.disks.push(disk),
            }
        }
        let foreign = listing.accept(&path, foreign.wait(deadline));
        listing.foreign.extend(foreign.into_iter().flatten());
        if let Some(logs) = logs {
            let logs = listing.accept(&path, logs.wait(deadline));
            listing.log_dirs.push(LogDir {
                path,
                is_offline: logs.is_none(),
                space: None,
                logs: logs.unwrap_or_default(),
            });
        }
    }
    listing.errors.dedup();
    listing.foreign.sort_by_key(|(path, bytes)| (Reverse(*bytes), path.clone()));
    listing
}

impl Listing {
    /// Notes the error of a look at `path`. `None` is a look that has not finished.
    fn accept<T>(&mut self, path: &str, result: Option<io::Result<T>>) -> Option<T> {
        let result = result.unwrap_or_else(|| Err(ErrorKind::TimedOut.into()));
        if let Err(error) = &result {
            let help = if error.kind() == ErrorKind::PermissionDenied { "; run this command as root" } else { "" };
            self.errors.push(format!("{path}: {error}{help}"));
        }
        result.ok()
    }
}

/// The device, and its figures.
fn file_system(directory: &Path) -> io::Result<(u64, DiskUse)> {
    let (device, mut sample) = sample::measure(directory)?;
    sample.reserve = match reserve::find(&[directory.to_owned()]) {
        Found::Released => Reserve::Released(0),
        Found::Kept(bytes) => Reserve::Kept(bytes),
        Found::Nothing => Reserve::Missing,
    };
    Ok((device, sample.usage()))
}

fn partitions(directory: &Path) -> io::Result<Vec<Log>> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        // `topic-0.UNIQUEID-future` is the copy of a replica that moves here.
        let moving = name(&path).strip_suffix("-future").and_then(|rest| Some(rest.rsplit_once('.')?.0));
        if let Some(partition) = partition_of(moving.unwrap_or(name(&path)))
            && name(&path) != METADATA_LOG
            && path.is_dir()
        {
            logs.push(Log { partition, bytes: allocated(&path)?, is_future: moving.is_some() });
        }
    }
    Ok(logs)
}

/// The entries that belong to no service. Stray partitions count, because no retention deletes them.
fn foreign(directory: &Path, data_directories: &[PathBuf]) -> io::Result<Vec<(String, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = name(&path);
        let is_known = KNOWN.contains(&name) || CHECKPOINTS.contains(&name) || name.starts_with(".kafka");
        let is_replica = kafka_accepts(name) && !name.ends_with("-stray") && path.is_dir();
        if !is_known && !is_replica && !data_directories.iter().any(|it| it.starts_with(&path)) {
            found.push((path.display().to_string(), allocated(&path)?));
        }
    }
    Ok(found)
}

/// As `du -x`: follows no link, and stays on the file system of the parent.
fn allocated(path: &Path) -> io::Result<u64> {
    let device = fs::metadata(path.parent().unwrap_or(path))?.dev();
    let mut pending = vec![path.to_owned()];
    let mut bytes = 0_u64;
    while let Some(path) = pending.pop() {
        let visited = fs::symlink_metadata(&path).and_then(|metadata| {
            if metadata.is_dir() {
                if metadata.dev() != device {
                    return Ok(0);
                }
                pending.extend(fs::read_dir(&path)?.flatten().map(|entry| entry.path()));
            }
            Ok(metadata.blocks().saturating_mul(BLOCK))
        });
        match visited {
            Err(error) if error.kind() == ErrorKind::NotFound => {} // deleted meanwhile
            visited => bytes = bytes.saturating_add(visited?),
        }
    }
    Ok(bytes)
}
