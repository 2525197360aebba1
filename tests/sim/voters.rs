//! Replaced disks in a dynamic quorum of three or five controllers, among crashes, partitions and unreliable requests.
//!
//! `world` runs the real supervisors and the real `next_step`; `invariants/voters.rs` has the sentences that must hold.
//! `KAFKA_NODE_SIM_VOTERS=n` sets the number of schedules, and `KAFKA_NODE_SIM_VOTERS_SEED=n` prints the events of one.
//!
//! Not simulated: the first quorum of a new cluster, and a machine that is replaced together with its `state_dir`
//! between the removal and the addition, after which an operator must add the controller.

#[path = "voters/quorum.rs"]
mod quorum;
#[path = "voters/world.rs"]
mod world;

use std::time::Duration;

use kafka_node_core::membership::voters::step::{Step, next_step};
use kafka_node_core::supervisor::{Action, Event, FoundRuns, Policy, Probe};

use crate::driver::{CORRECT, Flaw};
use crate::invariants::Broken;
use crate::{from_environment, scaled};

use self::world::{Decide, World};

/// The number of schedules within which a flaw must be caught.
const SEEDS: u64 = 2000;

fn expect_all_hold(seeds: impl IntoIterator<Item = u64>) -> u32 {
    let run = |seed| match World::new(seed, None, next_step).run() {
        Ok(additions) => additions,
        Err(Broken { invariant, seen }) => panic!(
            "seed {seed} broke `{invariant}`\n{seen}\nreplay: KAFKA_NODE_SIM_VOTERS_SEED={seed} cargo test --test sim voters::schedules -- --nocapture"
        ),
    };
    seeds.into_iter().map(run).sum()
}

fn expect_caught(flaw: Flaw, decide: Decide, invariant: &str) {
    let breaks = |seed: &u64| World::new(*seed, Some(flaw), decide).run().is_err_and(|it| it.invariant == invariant);
    let seed = (0..SEEDS).find(breaks).unwrap_or_else(|| panic!("`{invariant}` held in {SEEDS} schedules"));
    println!("seed {seed} breaks {invariant}");
}

#[test]
fn schedules() {
    if let Some(seed) = from_environment("KAFKA_NODE_SIM_VOTERS_SEED") {
        let mut world = World::new(seed, None, next_step);
        world.is_traced = true;
        world.run().unwrap();
        return;
    }
    let number = from_environment("KAFKA_NODE_SIM_VOTERS").unwrap_or(scaled(300));
    let additions = expect_all_hold(from_environment("KAFKA_NODE_SIM_FIRST").map_or(0..number, |at| at..at + number));
    println!("sim: {number} schedules with a dynamic quorum, {additions} voters added");
    assert!(u64::from(additions) >= number, "hardly any disk is replaced");
}

#[test]
fn regressions_stay_fixed() {
    // A second new disk between the removal and the addition left the node without a vote.
    expect_all_hold([3]);
    // The record outlived an addition that took effect unseen, so an operator's removal was undone.
    expect_all_hold([31, 56]);
}

#[test]
fn caught_adding_a_controller_that_an_operator_removed() {
    let drop_action = |action: &Action| *action == Action::ForgetReplacement;
    expect_caught(Flaw { drop_action, ..CORRECT }, next_step, "a_directory_id_is_never_reused");
}

#[test]
fn caught_removing_a_running_voter() {
    let decide: Decide = |quorum, id, own, has_begun| match next_step(quorum, id, own, has_begun) {
        Step::Remove(old) => Step::Remove(quorum.voters[0].directory.unwrap_or(old)),
        step => step,
    };
    expect_caught(CORRECT, decide, "only_a_dead_voter_is_removed");
}

#[test]
fn caught_trusting_a_leader_without_followers() {
    let decide: Decide = |quorum, id, own, has_begun| {
        let mut quorum = quorum.clone();
        let others = quorum.voters.iter_mut().filter(|voter| voter.id != id);
        others.for_each(|voter| voter.caught_up_ago = Some(Duration::ZERO));
        next_step(&quorum, id, own, has_begun)
    };
    expect_caught(CORRECT, decide, "the_voters_change_only_while_the_others_are_a_majority");
}

#[test]
fn caught_ignoring_the_off_switch() {
    let drop_event = |event: &Event| matches!(event, Event::Watchdog { .. });
    expect_caught(Flaw { drop_event, ..CORRECT }, next_step, "no_action_while_the_watchdog_is_off");
}

#[test]
fn caught_having_no_budget() {
    let start = |policy: &mut Policy, _: &mut FoundRuns| policy.budget = 100;
    expect_caught(Flaw { start, ..CORRECT }, next_step, "no_action_beyond_the_budget");
}

#[test]
fn caught_forgetting_the_removal() {
    let decide: Decide = |quorum, id, own, _| next_step(quorum, id, own, false);
    expect_caught(CORRECT, decide, "every_controller_votes_again_after_the_last_fault");
}

#[test]
fn caught_never_replacing_a_voter() {
    let drop_action = |action: &Action| matches!(action, Action::Probe(Probe::Vote { replace: true, .. }));
    expect_caught(Flaw { drop_action, ..CORRECT }, next_step, "every_controller_votes_again_after_the_last_fault");
}
