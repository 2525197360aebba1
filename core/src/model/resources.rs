//! How busy and how slow a node is, as its supervisor tells people and the other nodes.

use serde::{Deserialize, Serialize};

/// Means of about the last ten seconds. A figure that cannot be measured is `None`. "The JVM" is the broker, or the
/// quorum member on a node without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResourceUse {
    /// The node's own clock at the sample, in milliseconds since 1970.
    pub at: i64,
    /// Bytes a second on the machine's network interfaces: clients, replication and other programs.
    #[serde(rename = "network_in_bytes_per_second")]
    pub network_in: Option<u64>,
    #[serde(rename = "network_out_bytes_per_second")]
    pub network_out: Option<u64>,
    /// Bytes a second that the JVM reads from disks, without those from the page cache, and that it writes to them.
    #[serde(rename = "disk_read_bytes_per_second")]
    pub disk_read: Option<u64>,
    #[serde(rename = "disk_written_bytes_per_second")]
    pub disk_written: Option<u64>,
    /// The time of a write on the JVM's slowest disk: that of the last probe, or the device's mean if that is longer.
    pub disk_write_micros: Option<u64>,
    /// The share of the time in which a request handler or replica fetcher waits for a disk. Only measured while a
    /// disk is slow.
    pub disk_wait_percent: Option<u8>,
    /// The share of the machine's cores that is in use, by any program.
    pub cpu_percent: Option<u8>,
    pub heap_percent: Option<u8>,
    /// The share of the time in which garbage collections stop the JVM.
    pub paused_percent: Option<u8>,
    /// Of the fullest data disk.
    pub disk_free_percent: Option<u8>,
}

/// A disk for which the broker has waited most of the last seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowDisk {
    /// A log directory on it.
    pub path: String,
    pub usage: ResourceUse,
    /// It bears more than each other disk of this broker.
    pub is_busiest: bool,
    /// The files that the broker needs for its next start are known to be usable.
    pub can_restart: bool,
}

/// Bytes a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskLoad {
    pub read: u64,
    pub written: u64,
}

impl ResourceUse {
    pub(crate) fn disk_load(&self) -> Option<DiskLoad> {
        Some(DiskLoad { read: self.disk_read?, written: self.disk_written? })
    }
}

impl DiskLoad {
    /// Fewer further bytes a second overload no disk.
    pub(crate) const NOISE: u64 = 128 * 1024;
    /// A read of old records makes the disk seek, so it counts as this many bytes that are appended.
    const READ_WEIGHT: u64 = 4;

    pub(crate) fn highest_of(self, other: DiskLoad) -> DiskLoad {
        DiskLoad { read: self.read.max(other.read), written: self.written.max(other.written) }
    }

    /// Whether over a quarter of this load is more than `other`.
    pub(crate) fn exceeds(self, other: DiskLoad) -> bool {
        let excess = DiskLoad {
            read: self.read.saturating_sub(other.read),
            written: self.written.saturating_sub(other.written),
        };
        excess.weight() > DiskLoad::NOISE.max(self.weight() / 4)
    }

    fn weight(self) -> u64 {
        self.read.saturating_mul(DiskLoad::READ_WEIGHT).saturating_add(self.written)
    }
}
