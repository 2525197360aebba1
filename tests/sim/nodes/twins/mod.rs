//! The check of the promise that kafka-node is never worse than plain Kafka. Each schedule runs again with the same
//! cluster, load and faults, but with actions that only report: all of them, or one of those that have acted. `score` has
//! the rules of the comparison. `cargo test` takes only the first kind of twin.
//!
//! `cargo xtask twins` runs the test below with `KAFKA_NODE_SIM_TWINS` set to the seconds that it may take.
//! `KAFKA_NODE_SIM_FAMILY` chooses one family. With `KAFKA_NODE_SIM_FIRST` the seeds begin there, and are not the test's.

mod score;
mod table;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_node_core::model::Automatic;

use crate::clock::{SEC, Time};
use crate::invariants::Broken;
use crate::{from_environment, percent};

use self::score::{Comparison, Outcome};
use super::families::{FAMILIES, Family, WEEK};
use super::reach::Ending;
use super::schedule::Step;
use super::world::World;

/// The time in which a cluster that has just healed takes the records that have waited.
const DRAIN: Time = 20 * SEC;

/// By the index of the family, and the action that only reports in the twin; `None` for all.
type Comparisons = BTreeMap<(usize, Option<Automatic>), Comparison>;

/// All that have a switch. A node then still restarts and fences a broker that has exited, and protects the last copy.
fn all_actions() -> Vec<Automatic> {
    Automatic::ALL.into_iter().filter(|action| action.can_only_report()).collect()
}

/// Also returns the actions that have acted.
fn run(family: &Family, seed: u64, reporting: Vec<Automatic>) -> (Outcome, Vec<Automatic>) {
    let schedule = (family.schedule)(seed);
    let mut world = World::new(&schedule.cluster, seed);
    if world.is_traced {
        println!("\n===== {}, seed {seed}; these actions only report: {reporting:?}", family.name);
    }
    world.reporting = reporting;
    let mut ending = world.run(&schedule.steps);
    if ending == Ok(Ending::Healthy) && matches!(schedule.steps.last(), Some(Step::Heal)) {
        ending = world.pass(DRAIN).map(|()| Ending::Healthy);
    }
    match ending {
        Ok(ending) => (Outcome::of(&world, ending), world.counts.acted.into_iter().collect()),
        Err(Broken { invariant, seen }) => {
            panic!("broke `{invariant}`: {seen}\nreplay: cargo xtask twins --family {} --seed {seed}", family.name)
        }
    }
}

fn compare(comparisons: &mut Comparisons, index: usize, seed: u64, by_action: bool) {
    let family = &FAMILIES[index];
    let (ours, acted) = run(family, seed, Vec::new());
    let single = if by_action { acted } else { Vec::new() };
    for action in [None].into_iter().chain(single.into_iter().map(Some)) {
        let (twin, _) = run(family, seed, action.map_or_else(all_actions, |action| vec![action]));
        comparisons.entry((index, action)).or_default().add(seed, &ours, &twin);
    }
}

/// Gives each of the families about the same time, but at least one seed.
fn compare_for(time: Duration, families: &[usize], first: u64) -> Comparisons {
    println!("twins: the seeds begin with {first}");
    let mut comparisons = Comparisons::new();
    let mut spent = Vec::from_iter(families.iter().map(|index| (Duration::ZERO, *index, first)));
    let began = Instant::now();
    while let Some((took, index, seed)) = spent.iter_mut().min() {
        if *seed == first {
            println!("twins: {} begins", FAMILIES[*index].name);
        } else if began.elapsed() >= time {
            break;
        }
        let before = Instant::now();
        compare(&mut comparisons, *index, *seed, true);
        *took += before.elapsed();
        *seed += 1;
    }
    comparisons
}

/// A week has a twin for each action only with fresh seeds, because each of them takes long.
fn compare_usual_seeds(families: &[usize], by_action: bool) -> Comparisons {
    let mut comparisons = Comparisons::new();
    for index in families.iter().copied() {
        let Family { name, seeds, .. } = FAMILIES[index];
        let began = Instant::now();
        (0..seeds).for_each(|seed| compare(&mut comparisons, index, seed, by_action && name != WEEK));
        println!("twins: {name} took {:.1} s", began.elapsed().as_secs_f64());
    }
    comparisons
}

/// The rows that lose: the family, the action that the twin lacks, and in what.
fn losing(comparisons: &Comparisons) -> Vec<(&'static str, &'static str, String)> {
    let rows = comparisons
        .iter()
        .map(|((index, action), it)| (FAMILIES[*index].name, name_of(*action), it.defeats().join(", ")));
    rows.filter(|(.., defeats)| !defeats.is_empty()).collect()
}

fn name_of(action: Option<Automatic>) -> &'static str {
    action.map_or("all", |action| action.describe().name)
}

#[test]
fn no_family_loses_against_its_twin() {
    let seconds = from_environment("KAFKA_NODE_SIM_TWINS");
    let is_thorough = seconds.is_some() || percent() >= 100;
    let chosen = std::env::var("KAFKA_NODE_SIM_FAMILY").ok();
    let is_chosen = |name: &str| chosen.as_ref().map_or(name != WEEK || is_thorough, |chosen| name == chosen);
    let families = Vec::from_iter((0..FAMILIES.len()).filter(|index| is_chosen(FAMILIES[*index].name)));
    assert!(!families.is_empty(), "the families are {:?}", FAMILIES.map(|it| it.name));

    if let Some((seconds, first)) = seconds.zip(from_environment("KAFKA_NODE_SIM_FIRST")) {
        let mut comparisons = compare_for(Duration::from_secs(seconds), &families, first);
        println!("{}", table::render(&comparisons));
        // Fewer pairs than the test has can lose by luck.
        comparisons.retain(|(index, _), it| seconds > 0 && it.pairs >= FAMILIES[*index].seeds);
        expect_no_defeat(&comparisons);
        return;
    }
    let comparisons = compare_usual_seeds(&families, is_thorough);
    println!("{}", table::render(&comparisons));
    expect_no_defeat(&comparisons);
}

fn expect_no_defeat(comparisons: &Comparisons) {
    let rows = losing(comparisons);
    assert!(rows.is_empty(), "these lose: {rows:#?}");
}
