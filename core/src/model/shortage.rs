//! What runs out on a node, as its supervisor tells people and the other nodes.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::Code;

/// The released JSON of a warning that blocks no restart. `Warning::of_shortage` adds the level. Only a slow disk changes
/// an exit code. Its sentence does not name the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Shortage {
    pub code: Code,
    pub text: String,
    pub remedy: String,
}

impl Shortage {
    pub fn is_slowdown(&self) -> bool {
        self.code.is_slowdown()
    }

    pub fn new(code: Code, text: impl Into<String>, remedy: impl Into<String>) -> Shortage {
        Shortage { code, text: text.into(), remedy: remedy.into() }
    }
}

/// One file system with data of a broker or a quorum member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskUse {
    /// The data directories on it. The first one names the disk.
    pub paths: Vec<String>,
    pub size: u64,
    /// Without the reserve. A presence rounds it down to a hundredth of the size.
    pub free: u64,
    /// `None` if the file system has no such limit.
    pub free_inodes_percent: Option<u8>,
    /// Until space or inodes run out; `None` if the disk does not fill.
    pub seconds_left: Option<u64>,
    pub reserve: Reserve,
    /// What grows is not the topics. That is only measured in danger.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub other_files_grow: bool,
}

/// How much of a disk is free; `None` if its size is unknown. It is rounded down as by `df`, and in the steps of a
/// presence, so that a node and its peers get the same figure.
pub fn free_percent(free: u64, size: u64) -> Option<u8> {
    let percent = if size >= 100 { free / (size / 100) } else { free.saturating_mul(100).checked_div(size)? };
    Some(percent.min(100) as u8)
}

impl DiskUse {
    pub fn has(&self, directory: &Path) -> bool {
        self.paths.iter().any(|it| Path::new(it) == directory)
    }

    /// The [`free_percent`] of the fullest of these disks.
    pub fn least_free_percent(disks: &[DiskUse]) -> Option<u8> {
        disks.iter().filter_map(|disk| free_percent(disk.free, disk.size)).min()
    }
}

/// The file that keeps room for a start on a full disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "state", content = "bytes")]
pub enum Reserve {
    /// It is switched off, or the disk has never had the room.
    #[default]
    Missing,
    Kept(u64),
    /// An operator has released it. It returns when twice as much is free.
    Released(u64),
}

/// A node's part in the brake for producers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrakeFacts {
    /// The cluster must not count on this node's replicas: one of its disks may soon be full.
    pub is_tight: bool,
    /// The highest quota that its disks bear, in bytes a second.
    pub demand: Option<u64>,
    /// The quota that it has last seen in force.
    pub quota: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeFacts;

    #[test]
    fn the_free_share_is_rounded_down_once() {
        let percent = |free| DiskUse::least_free_percent(&[DiskUse { size: 1_000_050, free, ..DiskUse::default() }]);
        assert_eq!(percent(737_000), Some(73));
        assert_eq!(percent(730_000), Some(73), "as a presence has it");
        assert_eq!(percent(1_000_050), Some(100));
    }

    #[test]
    fn a_presence_has_the_percentage_of_its_fullest_data_directory() {
        let disk = |path: &str, free| DiskUse { paths: vec![path.to_owned()], size: 1000, free, ..DiskUse::default() };
        let mut facts = NodeFacts { disks: vec![disk("/a/", 420), disk("/metadata", 70)], ..NodeFacts::default() };
        facts.add_free_percent(&["/a".into()]);
        assert_eq!(facts.disk_free_percent, Some(42));
        facts.add_free_percent(&["/a".into(), "/metadata".into()]);
        assert_eq!(facts.disk_free_percent, Some(7));
    }
}
