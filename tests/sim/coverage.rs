//! Checks that the schedules of a world really meet its faults, because an invariant holds trivially without them.
//!
//! Many schedules must meet an event often. The few of a plain `cargo test` may miss it, so each event also names a seed
//! that has it.

use std::collections::BTreeMap;
use std::fmt::Debug;

/// After a change to a model, the same seed gives another schedule. The event is then searched in this number of seeds.
const SEARCHED_SEEDS: u64 = 100;

/// The events of the schedules that have run.
pub struct Coverage<'a, Event> {
    /// Runs the schedule of a seed, checks its invariants, and counts its events.
    run: &'a dyn Fn(u64) -> BTreeMap<Event, u64>,
    by_seed: BTreeMap<u64, BTreeMap<Event, u64>>,
    /// The schedules that were not chosen for an event, and the sum of their events.
    schedules: u64,
    totals: BTreeMap<Event, u64>,
}

impl<'a, Event: Copy + Debug + Ord> Coverage<'a, Event> {
    pub fn new(by_seed: BTreeMap<u64, BTreeMap<Event, u64>>, run: &'a dyn Fn(u64) -> BTreeMap<Event, u64>) -> Self {
        let mut totals = BTreeMap::new();
        for (event, count) in by_seed.values().flatten() {
            *totals.entry(*event).or_default() += count;
        }
        Coverage { run, schedules: by_seed.len() as u64, by_seed, totals }
    }

    pub fn totals(&self) -> &BTreeMap<Event, u64> {
        &self.totals
    }

    /// Expects the event once for each `one_in` schedules. If fewer have run, expects it in the schedule of `seed`.
    pub fn expect(&mut self, event: Event, one_in: u64, seed: u64) {
        if self.schedules >= one_in {
            let count = self.totals.get(&event).copied().unwrap_or_default();
            let least = self.schedules / one_in;
            assert!(count >= least, "{event:?} happened {count} times in {} schedules, not {least}", self.schedules);
            return;
        }
        let found = (seed..seed + SEARCHED_SEEDS).find(|seed| self.has(*seed, event));
        let found =
            found.unwrap_or_else(|| panic!("none of {SEARCHED_SEEDS} schedules from seed {seed} has {event:?}"));
        if found != seed {
            println!("sim: name seed {found} for {event:?}, which saves the search");
        }
    }

    fn has(&mut self, seed: u64, event: Event) -> bool {
        self.by_seed.entry(seed).or_insert_with(|| (self.run)(seed)).contains_key(&event)
    }
}

/// The schedules before `first_abort` never abort.
fn aborting_from(first_abort: u64, schedules: u64) {
    let run = |seed| BTreeMap::from([(if seed < first_abort { "pause" } else { "abort" }, 1)]);
    let by_seed = BTreeMap::from_iter((0..schedules).map(|seed| (seed, run(seed))));
    Coverage::new(by_seed, &run).expect("abort", 20, 30);
}

#[test]
fn an_event_that_has_moved_to_a_later_seed_is_found() {
    aborting_from(50, 6);
    aborting_from(38, 40);
}

#[test]
#[should_panic(expected = "none of 100 schedules from seed 30 has \"abort\"")]
fn a_few_schedules_that_never_abort_fail() {
    aborting_from(u64::MAX, 6);
}

#[test]
#[should_panic(expected = "\"abort\" happened 1 times in 40 schedules, not 2")]
fn many_schedules_that_hardly_abort_fail() {
    aborting_from(39, 40);
}
