//! What the probes of a directory and the kernel tell about the speed of its disk.

use std::time::Duration;

/// The times of the small synced writes to a directory.
#[derive(Clone, Debug, Default)]
pub struct ProbeTimes {
    /// The last few, oldest first.
    pub ended: Vec<Duration>,
    /// Since the last one ended. A slow disk gets no probe for up to a minute.
    pub age: Duration,
    /// Zero if none is pending.
    pub pending: Duration,
}

/// The requests of a block device. A disk counts them when they end, but a volume may do so when they begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceRequests {
    /// Of the device.
    pub number: u64,
    pub reads: u64,
    pub writes: u64,
    pub write_millis: u64,
    pub bytes_read: u64,
    pub bytes_written: u64,
}
