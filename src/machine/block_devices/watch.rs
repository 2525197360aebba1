//! Judges the block devices of a file system by their counters at successive looks.
//!
//! They are quiet while the volume makes no progress, or while one of its disks has requests and completes none. The
//! other disks of a mirror or a stripe go on for a long time, and must not hide that one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::Moment;

use super::{Counters, Stack};

/// A disk that completes nothing for less than this is only slow. In a large array, one of them does so at most looks.
const LONGEST_REQUEST: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(in crate::machine) struct Watch {
    last: Option<Stack>,
    /// The first look, or the last one that showed progress.
    progressed: Option<Moment>,
    /// By its number, since when a disk has had requests in flight and has completed none.
    waiting: BTreeMap<u64, Moment>,
    /// The devices when a synced write last ended.
    settled: Stack,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::machine) struct Verdict {
    /// The time without a sign of life. It proves a stall only if a write was pending all that time.
    pub quiet: Duration,
    /// There was progress since the last look, and no disk hangs.
    pub is_busy: bool,
    /// There are requests in flight, but the devices are not busy.
    pub hangs: bool,
}

impl Watch {
    /// A synced write has just ended with these counters. Kernels have leaked requests in flight, so on an idle disk the
    /// same number again proves nothing.
    pub(in crate::machine) fn after_write(settled: Stack) -> Watch {
        Watch { settled, ..Watch::default() }
    }

    pub(in crate::machine) fn look(&mut self, stack: Stack, now: Moment) -> Verdict {
        let has_progressed = self.last.as_ref().is_some_and(|before| stack.has_progressed(before));
        let progressed = if has_progressed { now } else { self.progressed.unwrap_or(now) };
        let has_new_requests = |disk: &&Counters| {
            let settled = self.settled.disk(disk.requests.number);
            disk.has_requests() && settled.is_none_or(|settled| settled.in_flight() != disk.in_flight())
        };
        let waiting = stack.disks.iter().filter(has_new_requests).map(|disk| {
            let number = disk.requests.number;
            let before = self.last.as_ref().and_then(|it| it.disk(number));
            let has_completed = before.is_none_or(|before| disk.completed() != before.completed());
            (number, if has_completed { now } else { self.waiting.get(&number).copied().unwrap_or(now) })
        });
        let waiting = BTreeMap::from_iter(waiting);
        let longest_wait = waiting.values().map(|since| now.since(*since)).max().unwrap_or_default();
        let is_busy = has_progressed && longest_wait < LONGEST_REQUEST;
        let hangs = !is_busy && stack.has_requests();
        (self.last, self.progressed, self.waiting) = (Some(stack), Some(progressed), waiting);
        Verdict { quiet: now.since(progressed).max(longest_wait), is_busy, hangs }
    }
}

impl Stack {
    /// Whether the volume has completed a write, or its writes wait for their turn at a disk that works.
    fn has_progressed(&self, before: &Stack) -> bool {
        if self.is_suspended {
            return false;
        }
        let any_disk = |test: fn(&Counters, &Counters) -> bool| {
            self.disks.iter().any(|disk| before.disk(disk.requests.number).is_some_and(|before| test(disk, before)))
        };
        let Some((volume, earlier)) = self.volume.zip(before.volume) else {
            return any_disk(Counters::has_counted_write);
        };
        // The writes of other volumes prove nothing by themselves: this file system may be frozen, or its pool full.
        let has_queue = any_disk(Counters::works_off_queue);
        if volume.is_timed() {
            volume.has_completed_write(&earlier) || (volume.writes_in_flight > 0 && has_queue)
        } else {
            (volume.has_counted_write(&earlier) && any_disk(Counters::has_counted_write)) || has_queue
        }
    }

    fn has_requests(&self) -> bool {
        match self.volume {
            _ if self.is_suspended => true,
            Some(volume) if volume.is_timed() => volume.has_requests(),
            _ => self.disks.iter().any(Counters::has_requests),
        }
    }

    fn disk(&self, number: u64) -> Option<&Counters> {
        self.disks.iter().find(|it| it.requests.number == number)
    }
}

impl Counters {
    /// A disk counts a write when it ends, but a volume may do so when it begins.
    fn has_counted_write(&self, before: &Counters) -> bool {
        self.requests.writes != before.requests.writes
    }

    /// The time of a write is always added at its end. But it is measured in ticks, so that of a fast one may be zero.
    fn has_completed_write(&self, before: &Counters) -> bool {
        let counted = self.requests.writes.abs_diff(before.requests.writes);
        let added_in_flight = self.writes_in_flight.saturating_sub(before.writes_in_flight);
        self.requests.write_millis != before.requests.write_millis || counted > added_in_flight
    }

    /// Reads count while no write has reached the disk: a check of an array and a snapshot make writes wait for them.
    fn works_off_queue(&self, before: &Counters) -> bool {
        if self.writes_in_flight > 0 {
            self.has_counted_write(before)
        } else {
            self.reads_in_flight > 0 && self.requests.reads != before.requests.reads
        }
    }

    fn has_requests(&self) -> bool {
        self.reads_in_flight > 0 || self.writes_in_flight > 0
    }

    fn in_flight(&self) -> [u64; 2] {
        [self.reads_in_flight, self.writes_in_flight]
    }

    fn completed(&self) -> [u64; 3] {
        [self.requests.reads, self.requests.writes, self.discards_and_flushes]
    }
}
