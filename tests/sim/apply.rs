//! `kafka-node apply` adds and removes brokers, controllers of a dynamic quorum and log directories, while workers
//! crash or stall between any two effects, replies are lost, machines go down, and topics are created. An operator
//! mistypes values and entries, edits again in the middle, pauses, resumes and aborts; automation runs `apply --yes`,
//! and a colleague starts upgrades. In `jobs` the operator also raises the replication factor, or evens out the brokers.
//!
//! Commands and workers are the real ones, from the question to the last effect: each is a `process` that the `schedule`
//! polls. Only `site` is a model, and `invariants/apply.rs` has the sentences that must hold.
//! `KAFKA_NODE_SIM_APPLY=n` sets the number of schedules, and `KAFKA_NODE_SIM_APPLY_SEED=n` prints the events of one.
//!
//! Not simulated: ZooKeeper; full disks; brokers whose metadata lags behind; a request that takes effect long after it
//! was sent; files that differ between the nodes. `securing` has a world of its own.

#[path = "apply/cluster.rs"]
mod cluster;
#[path = "apply/files.rs"]
mod files;
#[path = "apply/follower.rs"]
mod follower;
#[path = "apply/operator.rs"]
mod operator;
#[path = "apply/process.rs"]
pub mod process;
#[path = "apply/schedule.rs"]
mod schedule;
#[path = "apply/securing.rs"]
mod securing;
#[path = "apply/site.rs"]
mod site;
#[path = "apply/world.rs"]
mod world;

use std::time::Duration;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::plan;
use kafka_node_core::apply::stage::{Adjusts, Stage};
use kafka_node_core::apply::tasks::{Action, Task, of_duty};
use kafka_node_core::membership::moves::{Effect, decide};
use kafka_node_core::membership::placement::Job;
use kafka_node_core::membership::voters::step::next_request;
use kafka_node_core::supervisor::may_go_back;

use crate::coverage::Coverage;
use crate::invariants::Broken;
use crate::{from_environment, scaled};

use self::schedule::Schedule;
use self::world::{Counts, Decisions, World};

const REAL: Decisions = Decisions {
    plan,
    next_request,
    decide,
    tasks: of_duty,
    refusal_of_step: ApplyDoc::refusal_of_step,
    may_go_back,
    examines_directory: true,
    renews: true,
    looks_again: true,
};
/// The number of schedules within which a flaw must be caught.
const SEEDS: u64 = 300;

fn expect_holds(seed: u64, job: Option<&Job>) -> Counts {
    Schedule::new(World::new(seed, REAL)).run(job.cloned()).unwrap_or_else(|Broken { invariant, seen }| {
        let test = if job.is_some() { "jobs" } else { "schedules" };
        panic!(
            "seed {seed} broke `{invariant}`\n{seen}\n\
             replay: KAFKA_NODE_SIM_APPLY_SEED={seed} cargo test --test sim apply::{test} -- --nocapture"
        )
    })
}

/// `first` is the seed that caught the flaw last time, which saves the search.
fn expect_caught(flawed: Decisions, first: u64, invariant: &str) {
    let breaks =
        |seed: &u64| Schedule::new(World::new(*seed, flawed)).run(None).is_err_and(|it| it.invariant == invariant);
    let seed = (first..first + SEEDS).find(breaks);
    println!("seed {} breaks {invariant}", seed.unwrap_or_else(|| panic!("`{invariant}` held in {SEEDS} schedules")));
}

/// Runs the schedules, and expects each of the `events` in a twentieth of them. Each names a seed that has it.
fn run_schedules(number: u64, job: Option<&Job>, events: &[(&'static str, u64)]) {
    if let Some(seed) = from_environment("KAFKA_NODE_SIM_APPLY_SEED") {
        let mut world = World::new(seed, REAL);
        world.is_traced = true;
        Schedule::new(world).run(job.cloned()).unwrap();
        return;
    }
    let number = from_environment("KAFKA_NODE_SIM_APPLY").unwrap_or(scaled(number));
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    let run = |seed| expect_holds(seed, job);
    let mut coverage = Coverage::new((first..first + number).map(|seed| (seed, run(seed))).collect(), &run);
    println!("sim: {number} schedules of apply: {:?}", coverage.totals());
    for (event, seed) in events {
        coverage.expect(event, 20, *seed);
    }
}

#[test]
fn schedules() {
    let events = [
        ("wrong value", 5),
        ("wrong entry", 3),
        ("second edit", 0),
        ("failed step", 0),
        ("reassignment", 1),
        ("directory move", 2),
        ("change of the voters", 1),
        ("removal", 1),
        ("takeover", 6),
        ("pause", 0),
        ("abort", 0),
    ];
    run_schedules(1000, None, &events);
}

#[test]
fn jobs() {
    let raise = Job::Raise { factor: 3, topics: Vec::new() };
    run_schedules(600, Some(&raise), &[("job", 0), ("power cut in a job", 0), ("abort in a job", 0)]);
    run_schedules(600, Some(&Job::Balance), &[("job", 0), ("power cut in a job", 8), ("abort in a job", 3)]);
}

#[test]
fn new_machines_join_behind_closed_firewalls_whatever_fails() {
    let sets_up = |seed: &u64| match Schedule::new(World::new(*seed, REAL).with_firewalls()).run(None) {
        Ok(counts) => counts.contains_key("setup"),
        Err(Broken { invariant, seen }) => panic!("seed {seed} broke `{invariant}`\n{seen}"),
    };
    let number = scaled(200).max(10);
    assert!((0..number).filter(sets_up).count() as u64 > number / 3);
}

fn pausing(seed: u64) -> World {
    let mut world = World::new(seed, REAL);
    world.pauses = true;
    world
}

#[test]
fn a_change_waits_after_its_first_node_whatever_fails() {
    let has_paused = |seed: &u64| match Schedule::new(pausing(*seed)).run(None) {
        Ok(counts) => counts.contains_key("planned pause"),
        Err(Broken { invariant, seen }) => panic!("seed {seed} broke `{invariant}`\n{seen}"),
    };
    let number = scaled(100).max(20);
    assert!((0..number).filter(has_paused).count() as u64 > number / 4);
}

#[test]
fn a_change_that_was_planned_without_restarts_is_completed_by_the_next_apply() {
    for adjusts in [Adjusts::First, Adjusts::Others] {
        Schedule::new(World::new(0, REAL)).continue_without_restarts(adjusts).unwrap();
    }
}

#[test]
fn automation_keeps_the_pause_of_the_change_that_it_replaces() {
    assert!(Schedule::new(World::new(0, REAL)).correct_before_the_pause().unwrap().is_some());
}

#[test]
fn a_difference_is_found_during_a_job() {
    let [same, other] = Schedule::new(World::new(0, REAL)).apply_during_a_job().unwrap();
    assert_eq!(same, Ok(false));
    assert!(other.as_ref().is_err_and(|it| it.contains("on node2\" is needed, but the job")), "{other:?}");
}

#[test]
fn caught_stopping_a_node_before_its_vote_is_removed() {
    let mut flawed = REAL;
    flawed.plan = |config, request, known| {
        let mut planned = plan(config, request, known)?;
        planned.stages.sort_by_key(|(stage, _)| matches!(stage, Stage::RemoveVoter { .. }));
        Ok(planned)
    };
    expect_caught(flawed, 1, "a_node_stops_only_without_replicas_and_vote");
}

#[test]
fn caught_taking_all_voters_for_alive() {
    let mut flawed = REAL;
    flawed.next_request = |quorum, id, adds| {
        let mut quorum = quorum.clone();
        quorum.voters.iter_mut().for_each(|voter| voter.caught_up_ago = Some(Duration::ZERO));
        next_request(&quorum, id, adds)
    };
    expect_caught(flawed, 191, "the_voters_change_by_one_and_keep_a_running_majority");
}

#[test]
fn caught_ignoring_racks() {
    let mut flawed = REAL;
    flawed.decide = |observed, values, goal, throttle, mode, moving| {
        let mut observed = observed.clone();
        observed.layout.brokers.values_mut().for_each(|broker| broker.rack = None);
        decide(&observed, values, goal, throttle, mode, moving)
    };
    expect_caught(flawed, 2, "no_partition_loses_a_replica_or_a_rack");
}

#[test]
fn caught_changing_a_setting_before_it_is_recorded() {
    let mut flawed = REAL;
    flawed.decide = |observed, values, goal, throttle, mode, moving| {
        let mut decision = decide(observed, values, goal, throttle, mode, moving);
        decision.effects.sort_by_key(|effect| matches!(effect, Effect::Save(_)));
        decision
    };
    expect_caught(flawed, 13, "only_the_settings_of_the_operator_are_left");
}

#[test]
fn caught_finishing_a_round_after_a_takeover() {
    expect_caught(Decisions { renews: false, ..REAL }, 362, "a_move_that_copies_has_its_throttle");
}

/// The real tasks, with the first one for which `is_moved` holds at the front.
fn moved_to_front(mut tasks: Vec<Task>, is_moved: fn(&Task) -> bool) -> Vec<Task> {
    tasks.sort_by_key(|task| !is_moved(task));
    tasks
}

#[test]
fn caught_stopping_a_node_before_it_is_marked() {
    let mut flawed = REAL;
    flawed.tasks = |change, duty, roll, leaving| {
        moved_to_front(of_duty(change, duty, roll, leaving), |task| *task == Task::Do(Action::Stop))
    };
    expect_caught(flawed, 1, "the_cluster_follows_the_files_after_the_last_fault");
}

#[test]
fn caught_completing_a_stage_before_its_effect() {
    let mut flawed = REAL;
    flawed.tasks = |change, duty, roll, leaving| {
        moved_to_front(of_duty(change, duty, roll, leaving), |task| *task == Task::Complete)
    };
    expect_caught(flawed, 0, "a_second_plan_is_empty");
}

#[test]
fn caught_admitting_work_without_a_second_look() {
    expect_caught(Decisions { looks_again: false, ..REAL }, 49, "a_change_and_an_upgrade_never_run_together");
}

#[test]
fn commands_on_all_nodes_at_once_make_one_change_and_all_succeed() {
    for seed in 0..scaled(1000) {
        for world in [World::new(seed, REAL), World::new(seed, REAL).with_firewalls()] {
            let (changes, results) = Schedule::new(world).apply_everywhere().unwrap();
            assert!(changes <= 1 && results.iter().all(Result::is_ok), "seed {seed}: {changes} changes, {results:#?}");
        }
    }
}

#[test]
fn caught_dropping_a_directory_that_has_replicas() {
    expect_caught(Decisions { examines_directory: false, ..REAL }, 3, "no_acknowledged_record_is_lost");
}

#[test]
fn caught_staying_with_settings_that_fail() {
    let flawed = Decisions { may_go_back: |_| false, ..REAL };
    expect_caught(flawed, 8, "a_broker_that_ran_before_a_failed_change_runs_after_it");
}

#[test]
fn caught_restarting_with_files_that_were_edited_since_the_plan() {
    let flawed = Decisions { refusal_of_step: |_, _, _| None, ..REAL };
    expect_caught(flawed, 161, "no_jvm_stops_for_files_that_a_survey_refuses");
}

#[test]
fn later_commands_do_not_keep_one_waiting_for_a_dead_node() {
    let mut worlds = (0..).map(|seed| World::new(seed, REAL));
    let world = worlds.find(|world| world.machines.iter().all(|machine| !machine.is_dead)).unwrap();
    let refusal = Schedule::new(world).ask_a_dead_node().unwrap();
    assert!(refusal.contains("does not answer on node2"), "{refusal}");
}
