//! Replaced disks in a dynamic quorum of three or five controllers, among crashes, partitions and unreliable requests.
//!
//! A schedule has three parts: the faults, the recovery until every controller votes, and the removal of one voter by
//! an operator, which no supervisor may undo. `KAFKA_NODE_SIM_VOTERS=n` sets the number of schedules.
//!
//! Not simulated: a machine that is replaced together with its `state_dir` between the removal and the addition, after
//! which an operator must add the controller.

use std::time::Duration;

use kafka_node_core::membership::voters::step::{Step as Request, next_step};
use kafka_node_core::model::ExitStatus;
use kafka_node_core::node::Input;
use kafka_node_core::supervisor::{Action, Probe};

use crate::clock::{MIN, MS, SEC};
use crate::invariants::{Broken, hold};
use crate::nodes::kafka::voters::ADDED_UNSEEN;
use crate::nodes::program::guard::{Decisions, REAL};
use crate::nodes::schedule::{Cluster, Damage, Disks, Halt, Kind, Step};
use crate::nodes::world::World;
use crate::schedule::{between, pick};
use crate::{from_environment, scaled};

/// The number of schedules within which a flaw must be caught, or a case reached.
const SEEDS: u64 = 2000;
const SECOND_DISK: &str = "replaced a disk between the removal and the addition";

fn run(seed: u64, decisions: Decisions) -> (World, Result<(), Broken>) {
    let kinds = Vec::from_iter(Kind::ALL.into_iter().filter(|kind| kind.is_dynamic));
    let cluster = Cluster::new(kinds[seed as usize % kinds.len()], [3, 3, 5][seed as usize % 3]);
    let mut world = World::new(&Cluster { settings: "watchdog.budget_period = '3m'", ..cluster }, seed);
    world.decisions = decisions;
    let result = world.replace_voters();
    (world, result)
}

impl World {
    fn replace_voters(&mut self) -> Result<(), Broken> {
        self.voters().has_faults = true;
        self.run(&[Step::Pass(15 * SEC)])?;
        for fault in 0..between(&mut self.rng, 2, 30) {
            let node = self.rng.below(self.hosts.len() as u64) as usize;
            match if fault == 0 { 0 } else { self.rng.below(12) } {
                0..3 => self.replace_member_disk(node),
                3 => self.kill_member(node),
                4 => self.kill_supervisor(node),
                5..7 => _ = self.take(Step::CutOff(node, 60 * MIN))?,
                7..10 => self.reconnect_and_switch_on()?,
                10 if self.hosts[node].process.is_some() => {
                    self.voters().switched_off.insert(node);
                    self.take(Step::WatchdogOff(node))?;
                }
                _ => self.go_down(node, Halt::Crash, 5 * SEC),
            }
            let most = pick(&mut self.rng, &[SEC, 8 * SEC, 8 * SEC, 30 * SEC]);
            let pause = between(&mut self.rng, MS, most);
            self.pass(pause)?;
        }
        self.voters().has_faults = false;
        // The last backoff, then the budget, then the pause after a failure.
        let limit = self.now + 6 * MIN;
        while self.now < limit && !self.without_vote().is_empty() {
            self.reconnect_and_switch_on()?;
            self.pass(SEC)?;
        }
        hold!(every_controller_votes_again_after_the_last_fault(&self.without_vote()));
        self.pass(20 * SEC)?;
        let node = self.voters().added.last().copied().unwrap_or(0);
        self.change_voter(node, Some(self.hosts[node].machine.member.id), None, false);
        self.pass(20 * SEC)
    }

    /// Replaces the disk with the metadata, unless the remaining disks could never form a quorum again.
    fn replace_member_disk(&mut self, node: usize) {
        let voters = self.voter_list();
        let remaining = voters.iter().filter(|(it, _)| *it != node && self.votes(*it, self.image())).count();
        // An addition that is still on its way may count this disk too.
        let is_removed = voters.iter().all(|(it, _)| *it != node);
        if remaining * 2 <= voters.len() + usize::from(is_removed) {
            return;
        }
        self.log(node, || "== gets a new disk".into());
        self.counts.reached.extend(is_removed.then_some(SECOND_DISK));
        if self.rng.chance(20) {
            let (old, until) = (self.hosts[node].machine.member.id, self.now + between(&mut self.rng, SEC, 30 * SEC));
            self.voters().moved.insert((node, old), until);
        }
        self.kill_member(node);
        self.damage(node, Damage::Empty(Disks::Member));
    }

    fn kill_member(&mut self, node: usize) {
        if let Some(run) = self.hosts[node].member.as_ref().map(|member| member.run) {
            self.log(node, || "== the controller's JVM dies".into());
            self.only_victim = None;
            self.end_run(node, run, ExitStatus::Signal(9));
        }
    }

    fn reconnect_and_switch_on(&mut self) -> Result<(), Broken> {
        for node in self.all() {
            self.hosts[node].cut_off_until = 0;
            if self.hosts[node].process.is_some() && self.voters().switched_off.remove(&node) {
                self.take(Step::WatchdogOn(node))?;
            }
        }
        Ok(())
    }

    /// The nodes that have no vote or are not ready, with their status lines.
    fn without_vote(&self) -> Vec<String> {
        let is_ready = |node: usize| self.listens(node) && self.view(node).is_some_and(|view| view.ready);
        let missing = self.all().filter(|node| !is_ready(*node) || !self.votes(*node, self.readable()));
        missing.map(|node| format!("node{}: {:?}", node + 1, self.view(node).map(|view| view.status))).collect()
    }
}

fn expect_hold(seed: u64) -> World {
    match run(seed, REAL) {
        (world, Ok(())) => world,
        (world, Err(Broken { invariant, seen })) => panic!("broke `{invariant}`: {seen}; {world}"),
    }
}

fn expect_caught(flaw: Decisions, invariant: &str) {
    let breaks = |seed: &u64| run(*seed, flaw).1.is_err_and(|it| it.invariant == invariant);
    let seed = (0..SEEDS).find(breaks).unwrap_or_else(|| panic!("`{invariant}` held in {SEEDS} schedules"));
    println!("seed {seed} breaks {invariant}");
}

#[test]
fn schedules() {
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    let number = from_environment("KAFKA_NODE_SIM_VOTERS").unwrap_or(scaled(300));
    let additions: usize = (first..first + number).map(|seed| expect_hold(seed).voters().added.len()).sum();
    println!("sim: {number} schedules with a dynamic quorum, {additions} voters added");
    assert!(additions as u64 >= number, "hardly any disk is replaced");
}

#[test]
fn the_rare_cases_are_reached_and_hold() {
    for case in [SECOND_DISK, ADDED_UNSEEN] {
        assert!((0..SEEDS).any(|seed| expect_hold(seed).counts.reached.contains(case)), "no schedule {case}");
    }
}

#[test]
fn caught_adding_a_controller_that_an_operator_removed() {
    let flaw = Decisions { drop_action: |action| *action == Action::ForgetReplacement, ..REAL };
    expect_caught(flaw, "a_directory_id_is_never_reused");
}

#[test]
fn caught_removing_a_running_voter() {
    let flaw = Decisions {
        next_step: |quorum, id, own, has_begun| match next_step(quorum, id, own, has_begun) {
            Request::Remove(old) => Request::Remove(quorum.voters[0].directory.unwrap_or(old)),
            step => step,
        },
        ..REAL
    };
    expect_caught(flaw, "only_a_dead_voter_is_removed");
}

#[test]
fn caught_trusting_a_leader_without_followers() {
    let flaw = Decisions {
        next_step: |quorum, id, own, has_begun| {
            let mut quorum = quorum.clone();
            let others = quorum.voters.iter_mut().filter(|voter| voter.id != id);
            others.for_each(|voter| voter.caught_up_ago = Some(Duration::ZERO));
            next_step(&quorum, id, own, has_begun)
        },
        ..REAL
    };
    expect_caught(flaw, "the_voters_change_only_while_the_others_are_a_majority");
}

#[test]
fn caught_ignoring_the_off_switch() {
    let flaw = Decisions { drop_input: |input| matches!(input, Input::Switch(_)), ..REAL };
    expect_caught(flaw, "no_action_while_the_watchdog_is_off");
}

#[test]
fn caught_having_no_budget() {
    expect_caught(Decisions { change_policy: |policy| policy.budget = 100, ..REAL }, "no_action_beyond_the_budget");
}

#[test]
fn caught_forgetting_the_removal() {
    let flaw = Decisions { next_step: |quorum, id, own, _| next_step(quorum, id, own, false), ..REAL };
    expect_caught(flaw, "every_controller_votes_again_after_the_last_fault");
}

#[test]
fn caught_never_replacing_a_voter() {
    let drop_action = |action: &Action| matches!(action, Action::Probe(Probe::Vote { replace: true, .. }));
    expect_caught(Decisions { drop_action, ..REAL }, "every_controller_votes_again_after_the_last_fault");
}
