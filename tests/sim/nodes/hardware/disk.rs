//! A disk with one log directory: its size, its speed, and the counters by which kafka-node judges it.

use std::time::Duration;

use kafka_node_core::model::{DeviceRequests, MIB, ProbeTimes};
use kafka_node_core::space::reserve::Found;

use crate::clock::{MS, SEC, Time, to_duration};
use crate::nodes::schedule::Condition;

/// Each synced write costs as much time as this many bytes: 5 ms on a disk that writes 200 MB a second.
pub const SEEK: u64 = MIB;
/// Of a disk that is sick, or pauses for a snapshot. A small write then takes half a second.
const SLOW_SPEED: u64 = 2 * MIB;
/// What a cloud's volume saves up while it is idle, and writes at its full speed.
const CREDITS: u64 = 64 * MIB;
/// The longest time that a write waits behind others.
const LONGEST_QUEUE: Time = 500 * MS;
const KEPT_PROBES: usize = 3;

#[derive(Clone)]
pub struct Disk {
    pub size: u64,
    /// Bytes a second while it is sound.
    full_speed: u64,
    /// Bytes a second at present.
    pub speed: u64,
    pub condition: Condition,
    condition_since: Time,
    credits: u64,
    /// When it was last slower than a sound disk, or would have been under load.
    pub bad_at: Option<Time>,

    pub other_files: u64,
    /// Deleted segments, each with the time at which Kafka removes its file.
    pub deleted: Vec<(Time, u64)>,
    pub reserve: Found,
    pub reserve_changed: Time,

    /// What the broker writes and reads for other purposes than the records of the model, in bytes a second.
    pub extra_writes: u64,
    pub extra_reads: u64,
    /// The dirty pages of the broker's other files. Its stop waits for them.
    pub other_dirty: u64,

    /// The bytes that waited at the end of the last tick.
    pub queue: u64,
    /// A bit for each of the last ticks in which a thread of the broker waited for this disk.
    pub waits: u8,
    pub requests: DeviceRequests,
    probes: Vec<Duration>,
    probed: Time,
}

impl Disk {
    pub fn new(number: usize, size: u64, speed: u64) -> Disk {
        Disk {
            size,
            full_speed: speed,
            speed,
            condition: Condition::Sound,
            condition_since: 0,
            credits: 0,
            bad_at: None,
            other_files: 0,
            deleted: Vec::new(),
            reserve: Found::Nothing,
            reserve_changed: 0,
            extra_writes: 0,
            extra_reads: 0,
            other_dirty: 0,
            queue: 0,
            waits: 0,
            requests: DeviceRequests { number: number as u64, ..DeviceRequests::default() },
            probes: Vec::new(),
            probed: 0,
        }
    }

    pub fn set_condition(&mut self, now: Time, condition: Condition) {
        self.condition = condition;
        self.condition_since = now;
        self.credits = 0;
    }

    /// Sets the speed for the next tick.
    pub fn adjust_speed(&mut self, now: Time, has_broker: bool, is_another_broker_out: bool) {
        if !has_broker {
            self.credits = CREDITS;
        }
        self.speed = match self.condition {
            Condition::Sound => self.full_speed,
            Condition::SlowUnderLoad if self.credits > 0 => self.full_speed,
            Condition::Weak if !is_another_broker_out => self.full_speed,
            Condition::Slow | Condition::SlowUnderLoad | Condition::Weak => SLOW_SPEED,
            Condition::Stalled => 0,
        };
        if self.speed < self.full_speed {
            self.bad_at = Some(now);
        }
    }

    /// For how long it has completed no write.
    pub fn stalled_for(&self, now: Time) -> Option<Time> {
        (self.condition == Condition::Stalled).then(|| now - self.condition_since)
    }

    /// The time of a small synced write, unless the disk is stalled.
    pub fn write_time(&self) -> Time {
        let time_for = |bytes: u64| (bytes as f64 / self.speed.max(1) as f64 * SEC as f64) as Time;
        time_for(SEEK) + time_for(self.queue).min(LONGEST_QUEUE)
    }

    /// The disk has `worked` as long as that many bytes take.
    pub fn count(&mut self, worked: u64, written: u64, read: u64) {
        let writes = worked.div_ceil(128 * 1024);
        self.credits = self.credits.saturating_sub(worked);
        self.requests.writes += writes;
        self.requests.write_millis += writes * (self.write_time() / MS);
        self.requests.bytes_written += written;
        self.requests.bytes_read += read;
    }

    /// kafka-node makes its small synced write.
    pub fn probe(&mut self, now: Time) {
        if self.stalled_for(now).is_none() {
            self.probes.push(to_duration(self.write_time()));
            self.probes.drain(..self.probes.len().saturating_sub(KEPT_PROBES));
            self.probed = now;
        }
    }

    pub fn probe_times(&self, now: Time) -> ProbeTimes {
        ProbeTimes {
            ended: self.probes.clone(),
            age: to_duration(now - self.probed),
            pending: to_duration(self.stalled_for(now).unwrap_or(0)),
        }
    }

    /// What its files take besides the logs.
    pub fn taken(&self) -> u64 {
        let reserve = if let Found::Kept(bytes) = self.reserve { bytes } else { 0 };
        self.other_files + reserve + self.deleted.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }
}
