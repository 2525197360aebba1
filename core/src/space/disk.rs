//! What a supervisor knows of one of its file systems, and how many bytes a second that bears.

use std::time::Duration;

use crate::model::{DiskUse, GIB, MIB, Moment, Reserve};

use super::growth::{Cause, Growth};
use super::trend::Trend;

/// The room above the margin must last this many seconds. Halving a quota ten times takes that long.
pub(super) const APPROACH: f64 = 40.0;
/// Unless the disk is nearly full, the brake waits until this many seconds are left.
const LAST_MINUTE: f64 = 60.0;
/// Within the margin, the brake waits until this many seconds are left: Kafka checks its retention twice meanwhile.
const LAST_CALL: f64 = 900.0;
/// It does not wait that long if a forecast shows that the retention does not keep up.
const SINKING: Duration = Duration::from_secs(2 * 3600);
/// Under the brake the margin should last this many seconds, so that an operator has time.
const HOLD: f64 = 6.0 * 3600.0;
/// Not even a known saw-tooth may come closer to the end, in seconds.
const REACTION: f64 = 15.0;
/// A disk counts as tight at a rate this many times lower than the dangerous one. Replicas do not fill exactly alike.
const FORESIGHT: f64 = 3.0;

/// One `statvfs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// The data directories on this file system.
    pub paths: Vec<String>,
    /// Without the blocks that only root may use, as in the percentage of `df`.
    pub size: u64,
    pub free: u64,
    /// 0 if the file system has no such limit.
    pub inodes: u64,
    pub free_inodes: u64,
    pub reserve: Reserve,
    /// The watchdog was switched off after the release of the reserve.
    pub is_overruled: bool,
    /// The quorum member writes to it.
    pub has_vote: bool,
}

#[derive(Debug)]
pub(super) struct Disk {
    pub sample: Sample,
    pub bytes: Trend,
    pub inodes: Trend,
    pub growth: Growth,
    /// How fast it filled when the brake came on; `None` without a brake.
    unbraked_rate: Option<f64>,
}

impl Sample {
    /// Without a forecast.
    pub fn usage(&self) -> DiskUse {
        let Sample { paths, size, free, inodes, free_inodes, reserve, .. } = self.clone();
        let percent = (u128::from(free_inodes) * 100).checked_div(inodes.into());
        let free_inodes_percent = percent.map(|percent| u8::try_from(percent).unwrap_or(100));
        DiskUse { paths, size, free, free_inodes_percent, reserve, ..DiskUse::default() }
    }
}

impl Disk {
    pub(super) fn new() -> Disk {
        Disk {
            sample: Sample::default(),
            bytes: Trend::new(MIB / 2),
            inodes: Trend::new(3),
            growth: Growth::default(),
            unbraked_rate: None,
        }
    }

    pub(super) fn add(&mut self, now: Moment, sample: Sample, is_braked: bool) {
        self.bytes.add(now, sample.free);
        self.inodes.add(now, sample.free_inodes);
        self.sample = sample;
        self.unbraked_rate = is_braked.then(|| self.unbraked_rate.unwrap_or(self.bytes.rate()));
    }

    pub(super) fn name(&self) -> &str {
        self.sample.paths.first().map_or("", String::as_str)
    }

    pub(super) fn is_nearly_full(&self) -> bool {
        self.sample.free < (self.sample.size / 20).min(100 * GIB).max(self.sample.size / 50)
    }

    pub(super) fn has_few_inodes(&self) -> bool {
        self.sample.free_inodes < self.sample.inodes / 20
    }

    pub(super) fn is_released(&self) -> bool {
        matches!(self.sample.reserve, Reserve::Released(_))
    }

    /// Whether a released reserve is all its room, and enough of that is left for a start.
    pub(super) fn lives_on_reserve(&self) -> bool {
        let Reserve::Released(bytes) = self.sample.reserve else { return false };
        self.is_in_margin() && self.sample.free >= bytes / 4 && !self.sample.is_overruled
    }

    /// The bytes that the brake keeps free, because quotas leak. `rate` is that of the producers without a brake.
    fn margin(&self, rate: f64) -> f64 {
        let size = self.sample.size;
        let fixed = match self.sample.reserve {
            Reserve::Released(bytes) => bytes.saturating_mul(2),
            Reserve::Kept(_) | Reserve::Missing => 0,
        };
        let fixed = fixed.max((size / 50).clamp(self.last_room(), 10 * GIB));
        (rate * APPROACH / 2.0).min(self.widest_margin()).max(fixed as f64)
    }

    fn widest_margin(&self) -> f64 {
        self.sample.size as f64 * 0.15
    }

    /// Less would not cover what leaks through the lowest quota.
    pub(super) fn last_room(&self) -> u64 {
        (self.sample.size / 20).min(512 * MIB)
    }

    pub(super) fn is_in_margin(&self) -> bool {
        (self.sample.free as f64) < self.margin(0.0)
    }

    /// The bytes a second that the brake admits, if the producers would write `rate` without it.
    pub(super) fn bearable(&self, rate: f64) -> f64 {
        let free = self.sample.free as f64;
        if self.bytes.is_usual() && self.sample.free > self.last_room() / 2 {
            return free / REACTION;
        }
        if self.bytes.keeps_up() && !self.is_in_margin() {
            return free / (REACTION * 1.5);
        }
        ((free - self.margin(rate)) / APPROACH).max(free / HOLD)
    }

    /// Whether the disk is about to be full at `rate`.
    pub(super) fn is_endangered_by(&self, rate: f64) -> bool {
        let is_last_call = self.sample.free < self.last_room() || rate * LAST_CALL > self.sample.free as f64;
        let keeps_sinking = self.bytes.time_left().is_some_and(|left| left < SINKING);
        let is_close = self.is_in_margin() || self.is_nearly_full() || rate * LAST_MINUTE > self.sample.free as f64;
        rate > self.bearable(rate) && is_close && (is_last_call || keeps_sinking)
    }

    /// Whether it fills so fast that a decision may be needed soon.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_endangered_by(self.bytes.rate() * FORESIGHT)
    }

    /// Whether the cluster must not count on it. A disk that only the brake keeps from filling stays tight.
    pub(super) fn is_tight(&self) -> bool {
        let is_held = self.unbraked_rate.is_some_and(|rate| self.is_endangered_by(rate * FORESIGHT));
        self.is_urgent() || self.is_in_margin() || self.has_few_inodes() || is_held
    }

    /// Whether the brake may be what keeps it from filling. A supervisor that has restarted cannot know.
    pub(super) fn may_be_held(&self) -> bool {
        self.is_tight() || (self.sample.free as f64) < self.widest_margin()
    }

    /// What the producers add in a second, less what retention deletes.
    pub(super) fn inflow(&self) -> f64 {
        self.growth.of_producers(super::trend::WINDOW).min(self.bytes.rate())
    }

    pub(super) fn lasts_at(&self, rate: f64) -> Duration {
        Duration::try_from_secs_f64(self.sample.free as f64 / rate).unwrap_or(Duration::MAX)
    }

    pub(super) fn usage(&self) -> DiskUse {
        let left = [self.bytes.time_left(), self.inodes.time_left()].into_iter().flatten().min();
        let other_files_grow = self.growth.cause() == Cause::OtherFiles;
        DiskUse { seconds_left: left.map(|left| left.as_secs()), other_files_grow, ..self.sample.usage() }
    }
}
