//! What a supervisor knows of one of its file systems, and how many bytes a second that bears.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::model::{DiskUse, GIB, MIB, Moment, Reserve};

use super::growth::{Cause, Growth};
use super::trend::Trend;

/// The room that the brake leaves to the producers must last this many seconds. Halving a quota ten times takes that long.
const APPROACH: f64 = 40.0;
/// The brake keeps half as much again for what leaks through a quota, and at least a 400th of the disk, within these limits.
/// A few producers leak the lower one in half an hour.
const LAST_ROOM: RangeInclusive<u64> = 128 * MIB..=256 * MIB;
/// But never more than the producers write in this many seconds: Kafka checks its retention twice meanwhile.
const LAST_CALL: f64 = 900.0;
/// However large a reserve is, it stays while this much is free.
const HIGHEST_LEVEL: u64 = 2 * GIB;
/// Under the brake that room should last this many seconds, so that an operator has time.
pub(super) const HOLD: f64 = 6.0 * 3600.0;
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
    /// What XFS has allocated ahead of the segments. It is not in `free`, but Kafka can write there.
    pub preallocated: u64,
    /// 0 if the file system has no such limit.
    pub inodes: u64,
    pub free_inodes: u64,
    pub reserve: Reserve,
    /// The size of a reserve that has not shrunk.
    pub whole_reserve: u64,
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
    /// XFS derives its number of inodes from the free space, so the forecast counts the used ones against the highest.
    most_inodes: u64,
    /// How many samples have shown a dangerous fall since it is about to be full. A replica catches up in bursts.
    steep_falls: u8,
    /// How fast it filled when the brake came on; `None` without a brake.
    unbraked_rate: Option<f64>,
}

impl Sample {
    /// What Kafka can still write.
    pub(super) fn room(&self) -> u64 {
        self.free.saturating_add(self.preallocated)
    }

    pub(super) fn kept_reserve(&self) -> u64 {
        match self.reserve {
            Reserve::Kept(bytes) => bytes,
            Reserve::Released(_) | Reserve::Missing => 0,
        }
    }

    /// Without a forecast.
    pub fn usage(&self) -> DiskUse {
        let Sample { paths, size, free, inodes, free_inodes, reserve, .. } = self.clone();
        let percent = (u128::from(free_inodes) * 100).checked_div(inodes.into());
        let free_inodes_percent = percent.map(|percent| u8::try_from(percent).unwrap_or(100));
        DiskUse { paths, size, free, free_inodes_percent, reserve, ..DiskUse::default() }
    }
}

/// The room below which a disk of this `size` gets a warning.
pub(super) fn nearly_full_below(size: u64) -> u64 {
    (size / 20).min(100 * GIB).max(size / 50)
}

/// The most that the brake keeps free on a disk of this `size`.
pub(super) fn last_room(size: u64) -> u64 {
    (size / 400).clamp(*LAST_ROOM.start(), *LAST_ROOM.end()).min(size / 20)
}

impl Disk {
    pub(super) fn new() -> Disk {
        Disk {
            sample: Sample::default(),
            bytes: Trend::new(MIB / 2),
            inodes: Trend::new(3),
            growth: Growth::default(),
            most_inodes: 0,
            steep_falls: 0,
            unbraked_rate: None,
        }
    }

    pub(super) fn add(&mut self, now: Moment, sample: Sample, is_braked: bool) {
        self.bytes.add(now, sample.room());
        self.most_inodes = self.most_inodes.max(sample.inodes);
        self.inodes.add(now, self.most_inodes - sample.inodes.saturating_sub(sample.free_inodes));
        self.sample = sample;
        if self.is_endangered_by(self.bytes.lasting_rate()) {
            self.steep_falls = self.steep_falls.saturating_add(1);
        } else if !self.is_endangered_by(self.bytes.rate()) {
            self.steep_falls = 0;
        }
        self.unbraked_rate = is_braked.then(|| self.unbraked_rate.unwrap_or(self.bytes.rate()));
    }

    pub(super) fn name(&self) -> &str {
        self.sample.paths.first().map_or("", String::as_str)
    }

    pub(super) fn is_nearly_full(&self) -> bool {
        self.sample.room() < nearly_full_below(self.sample.size)
    }

    pub(super) fn has_few_inodes(&self) -> bool {
        self.sample.free_inodes < self.sample.inodes / 20
    }

    pub(super) fn is_released(&self) -> bool {
        matches!(self.sample.reserve, Reserve::Released(_))
    }

    /// Whether it was rescued, and has little more room than its released reserve.
    pub(super) fn awaits_room(&self) -> bool {
        matches!(self.sample.reserve, Reserve::Released(bytes) if self.sample.free / 2 < bytes)
    }

    /// Whether a released reserve is all its room, and enough of that is left for a start.
    pub(super) fn lives_on_reserve(&self) -> bool {
        let Reserve::Released(bytes) = self.sample.reserve else { return false };
        self.awaits_room() && self.sample.free >= bytes.min(*LAST_ROOM.start()) / 4 && !self.sample.is_overruled
    }

    pub(super) fn room(&self) -> f64 {
        self.sample.room() as f64
    }

    fn last_room(&self) -> f64 {
        last_room(self.sample.size) as f64
    }

    pub(super) fn is_in_last_room(&self) -> bool {
        self.room() < self.last_room()
    }

    /// The bytes that the brake keeps free, if the producers write `rate` without it.
    pub(super) fn keep(&self, rate: f64) -> f64 {
        (rate * APPROACH / 2.0).max(self.last_room().min(rate * LAST_CALL))
    }

    /// The same for a supervisor that finds the brake on.
    pub(super) fn keep_for_unknown_producers(&self) -> f64 {
        match self.sample.reserve {
            Reserve::Released(bytes) => bytes as f64 * 2.0,
            Reserve::Kept(_) | Reserve::Missing => {
                (self.room() / 2.0).min(self.sample.size as f64 * 0.15).min(GIB as f64).max(self.last_room())
            }
        }
    }

    /// The bytes a second that the producers may write, if they must leave `keep`.
    pub(super) fn bears(&self, keep: f64) -> f64 {
        ((self.room() - keep) / APPROACH).max(self.room() / HOLD)
    }

    /// The room at which the brake must begin for producers that write `rate`.
    pub(super) fn last_chance(&self, rate: f64) -> f64 {
        self.keep(rate) + rate * APPROACH
    }

    /// Whether the disk is about to be full at `rate`.
    pub(super) fn is_endangered_by(&self, rate: f64) -> bool {
        self.room() < self.last_chance(rate)
    }

    /// Whether it fills so fast that a decision may be needed soon.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_endangered_by(self.bytes.rate() * FORESIGHT)
    }

    /// Whether the cluster must not count on it. A disk that only the brake keeps from filling stays tight.
    pub(super) fn is_tight(&self) -> bool {
        let is_held = self.unbraked_rate.is_some_and(|rate| self.is_endangered_by(rate * FORESIGHT));
        self.is_urgent() || self.is_in_last_room() || self.awaits_room() || self.has_few_inodes() || is_held
    }

    /// Whether nothing speaks for a brake, even to a supervisor that has just started.
    pub(super) fn has_ample_room(&self) -> bool {
        self.sample.room() > self.sample.size / 2 && !self.is_tight()
    }

    /// Whether the brake may be what keeps it from filling. A supervisor that has restarted cannot know.
    pub(super) fn may_be_held(&self) -> bool {
        self.is_tight() || self.room() < self.sample.size as f64 * 0.15
    }

    /// The size to which the reserve shrinks before it would end the broker or cause a brake. That much lies within the room
    /// that the brake keeps anyway.
    pub(super) fn smaller_reserve(&self) -> Option<u64> {
        let rest = (self.last_room() / 2.0) as u64;
        (self.sample.kept_reserve() > rest / 8 * 9).then_some(rest)
    }

    /// Whether the reserve must give way. It does so by the level, because a burst can be over between two samples, and
    /// earlier if the disk is about to be full by more than one large file.
    pub(super) fn needs_its_reserve(&self) -> bool {
        self.sample.room() < self.sample.kept_reserve().min(HIGHEST_LEVEL) || self.steep_falls >= 2
    }

    /// The rates and forecasts continue as if that room had always been free.
    pub(super) fn note_smaller_reserve(&mut self, bytes: u64) {
        let freed = self.sample.kept_reserve().saturating_sub(bytes);
        self.sample.reserve = Reserve::Kept(bytes);
        self.sample.free += freed;
        self.bytes.raise(freed);
    }

    /// What the producers add in a second, less what retention deletes.
    pub(super) fn inflow(&self) -> f64 {
        self.growth.of_producers(super::trend::WINDOW).min(self.bytes.rate())
    }

    pub(super) fn lasts_at(&self, rate: f64) -> Duration {
        Duration::try_from_secs_f64(self.room() / rate).unwrap_or(Duration::MAX)
    }

    pub(super) fn usage(&self) -> DiskUse {
        let left = [self.bytes.time_left(), self.inodes.time_left()].into_iter().flatten().min();
        let other_files_grow = self.growth.cause() == Cause::OtherFiles;
        DiskUse { seconds_left: left.map(|left| left.as_secs()), other_files_grow, ..self.sample.usage() }
    }
}
