//! How many more bytes the log directories of a broker can take. Space that a move frees is not counted, because Kafka
//! deletes the old replica later.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::layout::{Broker, Directory, Layout};
use crate::model::MIB;

/// The part of a file system that stays free, in percent.
pub const KEEP_FREE: u64 = 15;

/// Two readings of the free space of one busy file system differ by less than this.
const SAME_FREE: u64 = 32 * MIB;

#[derive(Clone)]
pub struct Room<'a> {
    places: Vec<Place<'a>>,
    /// The bytes that may still be written. Directories on one file system use the entry of the first one.
    left: Vec<u64>,
    /// The directory to which a partition is being copied, and whether the rest of it fits there.
    arriving: BTreeMap<usize, (&'a str, bool)>,
    /// A replica leaves at an unknown time, so any directory may have the fewest partitions when the next one arrives.
    pub loses_replica: bool,
}

#[derive(Clone)]
struct Place<'a> {
    path: &'a str,
    is_removed: bool,
    is_cordoned: bool,
    partitions: usize,
    /// An index into [`Room::left`].
    disk: usize,
}

impl Directory {
    /// The bytes that moves may write here. Unknown space counts as room.
    pub(crate) fn room(&self) -> u64 {
        self.space.map_or(u64::MAX, |it| it.free.saturating_sub(it.total / 100 * KEEP_FREE))
    }
}

impl<'a> Room<'a> {
    pub fn new(layout: &Layout, broker: &'a Broker, is_removed: impl Fn(&str) -> bool) -> Self {
        let all = &broker.directories;
        let bytes = |it: &Directory| it.partitions.iter().map(|&at| layout.partitions[at].bytes).sum();
        let held: Vec<u64> = all.iter().map(bytes).collect();
        // Kafka does not name file systems. Equal figures mean one file system, unless it uses too little to have the
        // replicas of both directories. Empty disks of one model have equal figures too, so they count as separate
        // until the first moves show the difference.
        let is_shared = |a: usize, b: usize| {
            all[a].space.zip(all[b].space).is_some_and(|(one, other)| {
                let (both, used) = (held[a] + held[b], one.total.saturating_sub(one.free));
                let is_equal = one.total == other.total && one.free.abs_diff(other.free) < SAME_FREE;
                is_equal && both > SAME_FREE && used > both / 4 * 3
            })
        };
        let mut room = Room { places: Vec::new(), left: Vec::new(), arriving: BTreeMap::new(), loses_replica: false };
        for (at, Directory { path, partitions, arriving, .. }) in all.iter().enumerate() {
            let disk = (0..at).find(|&other| is_shared(at, other)).map_or(at, |other| room.places[other].disk);
            let (is_removed, is_cordoned) = (is_removed(path), broker.cordoned.contains(path));
            room.places.push(Place { path, is_removed, is_cordoned, partitions: partitions.len(), disk });
            room.left.push(all[at].room());
            for &(partition, arrived) in arriving.iter().filter(|_| !is_removed) {
                let rest = layout.partitions[partition].bytes.saturating_sub(arrived);
                room.arriving.insert(partition, (path, rest <= room.left[disk]));
                room.left[disk] = room.left[disk].saturating_sub(rest);
            }
        }
        room
    }

    /// Whether a new replica fits. A broker that does not list its directories has unknown space, which counts as room.
    pub fn fits(&self, bytes: u64) -> bool {
        let fits = |at: usize| self.left[self.places[at].disk] >= bytes;
        if self.loses_replica {
            return (0..self.places.len()).all(fits);
        }
        self.places.is_empty() || self.next(false).is_some_and(fits) && self.next(true).is_some_and(fits)
    }

    pub fn add(&mut self, bytes: u64) {
        if self.loses_replica {
            return self.left.iter_mut().for_each(|left| *left = left.saturating_sub(bytes));
        }
        let (first, last) = (self.next(true), self.next(false));
        for at in first.into_iter().chain(last.filter(|_| last != first)) {
            let place = &mut self.places[at];
            place.partitions += 1;
            self.left[place.disk] = self.left[place.disk].saturating_sub(bytes);
        }
    }

    /// The directory to which this partition is being copied, and whether it fits. Its room is taken already.
    pub fn arriving(&self, partition: usize) -> Option<(&'a str, bool)> {
        self.arriving.get(&partition).copied()
    }

    /// Takes room for a replica of a removed directory, in the open directory that has the most.
    pub fn relocate(&mut self, bytes: u64) -> Option<&'a str> {
        let kept = self.places.iter().filter(|place| !place.is_removed);
        let place = kept.min_by_key(|place| (place.is_cordoned, Reverse(self.left[place.disk])))?;
        self.left[place.disk] = self.left[place.disk].checked_sub(bytes)?;
        Some(place.path)
    }

    /// Kafka creates a replica in the directory with the fewest partitions, however full it is, and even if it is being
    /// removed, but in a cordoned one only if all are. Of several such directories, assume the fullest.
    fn next(&self, with_removed: bool) -> Option<usize> {
        let places = self.places.iter().enumerate().filter(|(_, place)| with_removed || !place.is_removed);
        places.min_by_key(|(_, place)| (place.is_cordoned, place.partitions, self.left[place.disk])).map(|(at, _)| at)
    }
}
