//! The proof that kafka-node is never worse than plain Kafka. Each schedule runs again with the same cluster, load and
//! faults, but with actions that only report. `score` has the rules of the comparison.
//!
//! `cargo xtask twins` runs the test below with `KAFKA_NODE_SIM_TWINS` set to the seconds that it may take, or to 0 for
//! the test's own seeds. It then also gives each action that has acted a twin of its own. `KAFKA_NODE_SIM_FAMILY` chooses
//! one family, and `KAFKA_NODE_SIM_FIRST` the first seed.

mod score;
mod table;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_node_core::model::Automatic;

use crate::invariants::Broken;
use crate::{from_environment, percent};

use self::score::{Comparison, Outcome};
use super::families::{FAMILIES, Family, WEEK};
use super::world::World;

/// The families in which kafka-node is known to be worse than its twin. Each is a fault, and its correction removes it here.
const LOSING: [&str; 7] = [
    "slow-disk",
    "all-at-once",
    "full-by-design",
    "forgotten-topic",
    "nightly-load",
    "reload-while-full",
    "hourly-snapshots",
];

/// By the index of the family, and the action that only reports in the twin; `None` for all.
type Comparisons = BTreeMap<(usize, Option<Automatic>), Comparison>;

/// With these only reporting, a node does what plain Kafka under systemd does, but still protects the last copy.
pub fn all_actions() -> Vec<Automatic> {
    Automatic::ALL.into_iter().filter(|action| action.can_only_report()).collect()
}

fn run(family: &Family, seed: u64, reporting: Vec<Automatic>) -> World {
    let schedule = (family.schedule)(seed);
    let mut world = World::new(&schedule.cluster, seed);
    if world.is_traced {
        println!("\n===== {}, seed {seed}; these actions only report: {reporting:?}", family.name);
    }
    world.reporting = reporting;
    if let Err(Broken { invariant, seen }) = world.run(&schedule.steps) {
        panic!("broke `{invariant}`: {seen}\nreplay: cargo xtask twins --family {} --seed {seed}", family.name);
    }
    world
}

fn compare(comparisons: &mut Comparisons, index: usize, seed: u64, by_action: bool) {
    let family = &FAMILIES[index];
    let world = run(family, seed, Vec::new());
    let ours = Outcome::of(&world);
    let single = world.counts.acted.iter().copied().map(Some).take(if by_action { usize::MAX } else { 0 });
    for action in [None].into_iter().chain(single) {
        let twin = run(family, seed, action.map_or_else(all_actions, |action| vec![action]));
        comparisons.entry((index, action)).or_default().add(seed, &ours, &Outcome::of(&twin));
    }
}

/// Gives each of the families about the same time, but at least one seed.
fn compare_for(time: Duration, families: &[usize], first: u64) -> Comparisons {
    let mut comparisons = Comparisons::new();
    let mut spent = Vec::from_iter(families.iter().map(|index| (Duration::ZERO, *index, first)));
    let began = Instant::now();
    while let Some((took, index, seed)) = spent.iter_mut().min() {
        if *seed != first && began.elapsed() >= time {
            break;
        }
        let before = Instant::now();
        compare(&mut comparisons, *index, *seed, true);
        *took += before.elapsed();
        *seed += 1;
    }
    comparisons
}

#[test]
fn the_families_that_lose_against_their_twin_are_the_known_ones() {
    let seconds = from_environment("KAFKA_NODE_SIM_TWINS");
    let chosen = std::env::var("KAFKA_NODE_SIM_FAMILY").ok();
    let is_chosen = |name: &str| match &chosen {
        Some(chosen) => name == chosen,
        None => name != WEEK || seconds.is_some() || percent() > 1,
    };
    let families = Vec::from_iter((0..FAMILIES.len()).filter(|index| is_chosen(FAMILIES[*index].name)));
    assert!(!families.is_empty(), "the families are {:?}", FAMILIES.map(|it| it.name));

    let fresh = seconds.zip(from_environment("KAFKA_NODE_SIM_FIRST"));
    let mut comparisons = Comparisons::new();
    match fresh {
        Some((seconds, first)) => {
            println!("twins: the seeds begin with {first}");
            comparisons = compare_for(Duration::from_secs(seconds), &families, first);
        }
        None => {
            for index in families.iter().copied() {
                (0..FAMILIES[index].seeds).for_each(|seed| compare(&mut comparisons, index, seed, seconds.is_some()));
            }
        }
    }
    println!("{}", table::render(&comparisons));

    let loses = |index: &usize| !comparisons[&(*index, None)].defeats().is_empty();
    let losing = Vec::from_iter(families.iter().copied().filter(loses).map(|index| FAMILIES[index].name));
    if fresh.is_some() {
        // Other seeds need not show each known fault.
        assert!(losing.iter().all(|name| LOSING.contains(name)), "these lose: {losing:?}; known: {LOSING:?}");
    } else {
        assert_eq!(losing, Vec::from_iter(LOSING.into_iter().filter(|name| is_chosen(name))));
    }
}
