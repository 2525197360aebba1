//! Schedules by seed. Those of one family have the same story, with other sizes, times and kinds of cluster.

pub mod emergencies;
pub mod full_disks;
pub mod lost_disks;
pub mod ordinary;
pub mod slow_disks;

use super::schedule::Schedule;

pub struct Family {
    pub name: &'static str,
    pub schedule: fn(u64) -> Schedule,
    /// How many of its first seeds the test of the twins takes.
    pub seeds: u64,
}

/// It takes too long for `cargo test`.
pub const WEEK: &str = "ordinary-week";

pub const FAMILIES: [Family; 17] = [
    // Its failed records come from one pair in twenty, by which broker is the last in an ISR. So it needs many.
    Family { name: "lost-disks", schedule: lost_disks::pairs, seeds: 110 },
    Family { name: "hasty-recover", schedule: lost_disks::hasty, seeds: 18 },
    Family { name: "slow-disk", schedule: slow_disks::with_further_faults, seeds: 21 },
    Family { name: "runaway-producers", schedule: full_disks::runaway, seeds: 4 },
    Family { name: "silent-broker", schedule: emergencies::silent_broker, seeds: 12 },
    Family { name: "cut-off", schedule: emergencies::cut_off, seeds: 12 },
    Family { name: "cut-off-in-a-roll", schedule: emergencies::cut_off_in_a_roll, seeds: 3 },
    Family { name: "power-cut", schedule: emergencies::power_cut, seeds: 12 },
    Family { name: "all-at-once", schedule: emergencies::all_at_once, seeds: 3 },
    Family { name: "full-by-design", schedule: ordinary::full_by_design, seeds: 3 },
    Family { name: "forgotten-topic", schedule: ordinary::forgotten_topic, seeds: 3 },
    Family { name: "nightly-load", schedule: ordinary::nightly_load, seeds: 3 },
    Family { name: "burst", schedule: ordinary::burst, seeds: 3 },
    Family { name: "reload-while-full", schedule: ordinary::reload_while_full, seeds: 3 },
    Family { name: "hourly-snapshots", schedule: ordinary::hourly_snapshots, seeds: 1 },
    Family { name: "patch-day", schedule: ordinary::patch_day, seeds: 3 },
    Family { name: WEEK, schedule: ordinary::week, seeds: 1 },
];
