//! Decides whether a JVM's heap stays nearly full after collections.
//!
//! A JVM's counters do not say what a collection has left. The use at one moment includes garbage, so only the lowest
//! use across several collections of old objects says what is alive. The old generation alone says too little: with the
//! serial and the parallel collector it is full at two thirds of the heap, and the JVM runs on.

use std::time::Duration;

use crate::model::{Code, Moment, Role, Shortage, size};

/// The parallel collector runs out of memory at about 90 %, because it keeps a survivor space empty.
const FULL_PERCENT: u64 = 85;
/// The warning ends below this.
const RELIEVED_PERCENT: u64 = 80;
/// Long enough that some sample comes soon after a collection.
const LASTING: Duration = Duration::from_secs(60);
/// So many samples must follow a collection of old objects. One concurrent cycle counts for each of its pauses, and
/// ZGC has three.
const COLLECTIONS: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeapSample {
    /// In bytes, with garbage.
    pub used: u64,
    /// 0 if it is unknown.
    pub max: u64,
    /// Full collections, and the pauses of concurrent cycles.
    pub old_collections: u64,
}

/// Follows the heap of one run of a JVM.
#[derive(Debug, Default)]
pub struct HeapWatch(Option<Streak>);

/// The samples since the heap last had room.
#[derive(Debug)]
struct Streak {
    since: Moment,
    lowest: u64,
    old_collections: u64,
    samples_after_collection: u32,
    is_reported: bool,
}

impl HeapWatch {
    /// `role` is the one whose `heap` setting the JVM has.
    pub fn add(&mut self, now: Moment, role: Role, sample: HeapSample) -> Option<Shortage> {
        let HeapSample { used, max, old_collections } = sample;
        let is_reported = self.0.as_ref().is_some_and(|streak| streak.is_reported);
        let percent = if is_reported { RELIEVED_PERCENT } else { FULL_PERCENT };
        if max == 0 || used < max / 100 * percent {
            self.0 = None;
            return None;
        }
        let first = Streak { since: now, lowest: used, old_collections, samples_after_collection: 0, is_reported };
        let streak = self.0.get_or_insert(first);
        streak.lowest = streak.lowest.min(used);
        streak.samples_after_collection += u32::from(old_collections > streak.old_collections);
        streak.old_collections = old_collections;
        streak.is_reported = streak.samples_after_collection >= COLLECTIONS && now.since(streak.since) >= LASTING;
        streak.is_reported.then(|| warning(role, streak.lowest, max))
    }
}

fn warning(role: Role, used: u64, max: u64) -> Shortage {
    let used = size(used);
    let max = size(max);
    Shortage::new(
        Code::HeapFull,
        format!("the heap of {role} stays nearly full after garbage collections: at least {used} of {max}"),
        format!("raise [{role}] heap, and run kafka-node apply"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MIB;

    /// Which of 100 samples, 4 s apart, warn. `at` gives the megabytes in use, and the collections of old objects.
    fn warnings(max: u64, at: fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut watch = HeapWatch::default();
        Vec::from_iter((0..100).filter(|n| {
            let (used, old_collections) = at(*n);
            let sample = HeapSample { used: used * MIB, max: max * MIB, old_collections };
            watch.add(Moment::from_origin(Duration::from_secs(4 * n)), Role::Kafka, sample).is_some()
        }))
    }

    #[test]
    fn a_full_heap_is_named_after_a_minute_and_until_it_clearly_has_room() {
        assert_eq!(warnings(256, |n| ([230, 210, 200, 210][n as usize / 25], n)), Vec::from_iter(15..50));
    }

    #[test]
    fn a_heap_with_room_or_garbage_is_no_alarm() {
        assert!(warnings(256, |n| (175 + n % 8 * 10, n)).is_empty(), "a large cleaner buffer, and young garbage");
        assert!(warnings(256, |_| (245, 7)).is_empty(), "old garbage awaits a collection");
        assert!(warnings(256, |n| (245, n.min(3))).is_empty(), "one concurrent cycle has only marked it");
        assert!(warnings(0, |n| (245, n)).is_empty(), "the size is unknown");
    }
}
