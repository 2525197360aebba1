//! Pairs of faults that destroy data, over many seeds. The tests fail unless their schedules reach the rare cases.
//!
//! `KAFKA_NODE_SIM_DISKS=n` sets the number of schedules, and `KAFKA_NODE_SIM_FIRST=n` skips the first n.

use std::collections::BTreeMap;

use crate::invariants::Broken;
use crate::nodes::families::lost_disks::{hasty, pairs};
use crate::nodes::schedule::Schedule;
use crate::nodes::world::World;
use crate::{from_environment, scaled};

#[test]
fn schedules() {
    let cases = [
        "held a broker",
        "held a broker beside a lone leader",
        "started a broker unchecked",
        "had an election within a survey",
    ];
    run_schedules("schedules", pairs, scaled(1400).max(100), &cases);
}

#[test]
fn hasty_schedules() {
    let cases = [
        "had an election within a command",
        "ran recover beside a lone leader",
        "took back --lost",
        "saw a lost node only once",
        "let backup wait for an election",
        "began a new quorum",
        "replaced the machines of a static quorum",
    ];
    run_schedules("hasty_schedules", hasty, scaled(600).max(100), &cases);
}

/// Each of `cases` must be reached, and the first one by a tenth of the schedules.
fn run_schedules(test: &str, schedule: fn(u64) -> Schedule, number: u64, cases: &[&str]) {
    let number = from_environment("KAFKA_NODE_SIM_DISKS").unwrap_or(number);
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    let mut seen = BTreeMap::<String, Vec<u64>>::new();
    let mut failure = None;
    for seed in first..first + number {
        let Schedule { cluster, steps } = schedule(seed);
        let mut world = World::new(&cluster, seed);
        let ending = match world.run(&steps) {
            Ok(ending) => format!("{ending:?}"),
            Err(broken) => {
                let invariant = broken.invariant;
                failure.get_or_insert((seed, broken));
                format!("BROKEN {invariant}")
            }
        };
        for what in world.counts.named().into_iter().chain([ending]) {
            seen.entry(what).or_default().push(seed);
        }
    }
    println!("sim: {number} {test} with damaged disks");
    for (what, seeds) in &seen {
        println!("{:>6} {what}, such as {:?}", seeds.len(), &seeds[..seeds.len().min(8)]);
    }
    if let Some((seed, Broken { invariant, seen })) = failure {
        panic!(
            "seed {seed} broke `{invariant}`\n{seen}\n\
             replay: KAFKA_NODE_SIM_FIRST={seed} KAFKA_NODE_SIM_DISKS=1 KAFKA_NODE_SIM_TRACE={seed} \
             cargo test --test sim lost_disk_schedules::{test}"
        );
    }
    for case in cases {
        assert!(seen.contains_key(*case), "no schedule {case}");
    }
    let count = |what: &str| seen.get(what).map_or(0, Vec::len) as u64;
    assert!(count("Healthy") * 4 >= number * 3, "an exception of `reach` covers too many schedules");
    assert!(count(cases[0]) * 10 >= number, "hardly any schedule {}", cases[0]);
}

#[test]
fn the_same_seed_has_the_same_result() {
    let run = |seed| {
        let Schedule { cluster, steps } = pairs(seed);
        let mut world = World::new(&cluster, seed);
        (world.run(&steps), world.now, world.counts)
    };
    for seed in 0..3 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}
