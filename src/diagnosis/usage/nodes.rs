//! Joins what a node's supervisor and its broker report about its disks.

use serde::Serialize;

use crate::model::{Code, DiskUse, NodeFacts, Reserve, Shortage, free_percent};

use super::topics::{Replicas, has_path};

/// A disk with less free space or inodes counts as short even if no supervisor reports that.
const FULL_PERCENT: u64 = 2;

#[derive(Debug, Serialize)]
pub(crate) struct NodeUse {
    pub name: String,
    /// Empty if nothing is known.
    pub disks: Vec<Disk>,
    pub shortages: Vec<Shortage>,
}

/// The fields of [`DiskUse`], and what the disk contains. `None` is unknown.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Disk {
    pub paths: Vec<String>,
    pub size: u64,
    pub free: u64,
    pub free_inodes_percent: Option<u8>,
    pub seconds_left: Option<u64>,
    pub reserve: Option<Reserve>,
    pub topic_bytes: Option<u64>,
    /// Neither topics nor the reserve.
    pub other_bytes: Option<u64>,
    #[serde(skip)]
    pub other_files_grow: bool,
}

impl NodeUse {
    pub(super) fn is_short(&self) -> bool {
        let codes = [Code::DiskFills, Code::DiskFull, Code::DiskInodes, Code::ReserveReleased];
        self.shortages.iter().any(|it| codes.contains(&it.code)) || self.disks.iter().any(Disk::is_full)
    }

    pub(super) fn lacks_only_inodes(&self) -> bool {
        let has = |code| self.shortages.iter().any(|it| it.code == code);
        let has_room = self.disks.iter().all(|it| it.free_percent() >= FULL_PERCENT);
        let lacks_inodes = has(Code::DiskInodes) || self.disks.iter().any(Disk::is_full);
        lacks_inodes && has_room && !has(Code::DiskFills)
    }

    /// The disk that runs out first.
    pub(super) fn tightest(&self) -> Option<&Disk> {
        self.disks.iter().min_by_key(|it| (!it.is_full(), it.seconds_left.unwrap_or(u64::MAX), it.room_percent()))
    }
}

impl Disk {
    pub(crate) fn free_percent(&self) -> u64 {
        free_percent(self.free, self.size).map_or(100, u64::from)
    }

    fn room_percent(&self) -> u64 {
        self.free_percent().min(self.free_inodes_percent.map_or(100, u64::from))
    }

    fn is_full(&self) -> bool {
        self.room_percent() < FULL_PERCENT
    }
}

/// Updates the `reported` disks by those that were just `measured`. Only a supervisor has a forecast.
pub(super) fn add_measured(reported: &mut Vec<DiskUse>, measured: Vec<DiskUse>) {
    for disk in measured {
        match reported.iter_mut().find(|it| disk.paths.iter().any(|path| has_path(&it.paths, path))) {
            Some(known) => known.free = disk.free,
            None => reported.push(disk),
        }
    }
}

pub(super) fn join(name: &str, facts: Option<&NodeFacts>, replicas: Option<&Replicas>) -> NodeUse {
    let NodeFacts { disks, mut shortages, .. } = facts.cloned().unwrap_or_default();
    shortages.retain(|it| ![Code::HeapFull, Code::RestartFails].contains(&it.code) && !it.is_slowdown());
    let reported = disks.into_iter().map(
        |DiskUse { paths, size, free, free_inodes_percent, seconds_left, reserve, other_files_grow }| Disk {
            other_files_grow,
            paths,
            size,
            free,
            free_inodes_percent,
            seconds_left,
            reserve: Some(reserve),
            ..Disk::default()
        },
    );
    let mut disks = Vec::from_iter(reported);

    // Brokers report directories, and not which of them share a file system.
    let of_broker = replicas.iter().flat_map(|it| &it.log_dirs).filter_map(|it| Some((&it.path, it.space?)));
    let mut ungrouped_sizes = Vec::new();
    for (path, (size, free)) in of_broker {
        if !disks.iter().any(|disk| has_path(&disk.paths, path)) {
            disks.push(Disk { paths: vec![path.clone()], size, free, ..Disk::default() });
            ungrouped_sizes.push(size);
        }
    }
    if let Some(replicas) = replicas {
        for disk in &mut disks {
            add_content(disk, replicas);
            if ungrouped_sizes.iter().filter(|size| **size == disk.size).count() > 1 {
                disk.other_bytes = None;
            }
        }
    }
    NodeUse { name: name.to_owned(), disks, shortages }
}

fn add_content(disk: &mut Disk, replicas: &Replicas) {
    let log_dirs = Vec::from_iter(replicas.log_dirs.iter().filter(|it| has_path(&disk.paths, &it.path)));
    if log_dirs.iter().any(|it| it.is_offline) {
        return;
    }
    // This figure is exact, and as old as the sizes of the replicas.
    if let Some((_, free)) = log_dirs.iter().find_map(|it| it.space) {
        disk.free = free;
    }
    let topics = replicas.within(&disk.paths).iter().map(|it| it.bytes).fold(0, u64::saturating_add);
    let reserve = match disk.reserve {
        Some(Reserve::Kept(bytes)) => bytes,
        Some(Reserve::Missing | Reserve::Released(_)) | None => 0,
    };
    disk.topic_bytes = Some(topics);
    disk.other_bytes = Some([disk.free, topics, reserve].into_iter().fold(disk.size, u64::saturating_sub));
}
