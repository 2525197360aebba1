//! Flawed decisions, which show that each invariant of `securing` can fail.

use kafka_node_core::apply::planning::{Planned, plan};
use kafka_node_core::apply::securing::phases::{self, LastReady};
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::tasks::{Action, Task, of_duty};
use kafka_node_core::cluster::documents::roll::StepState;
use kafka_node_core::config::security::SecurityPhase::{Closed, Used};

use crate::name;

use super::jvm::Jvm;
use super::world::World;
use super::{Decisions, REAL, schedule};

const LOCK_OUT: &str = "each_jvm_can_log_in_at_each_peer";
/// The number of schedules within which a flaw must be caught.
const SEEDS: u64 = 1000;

/// `first` is the seed that caught the flaw last time, which saves the search.
fn expect_caught(flawed: Decisions, first: u64, invariant: &str) {
    let breaks = |seed: &u64| schedule::run(World::new(*seed, flawed)).is_err_and(|it| it.invariant == invariant);
    let seed = (first..first + SEEDS).find(breaks);
    println!("seed {} breaks {invariant}", seed.unwrap_or_else(|| panic!("`{invariant}` held in {SEEDS} schedules")));
}

/// The real decisions, but no plan has the stages that match the pattern.
macro_rules! without_stages {
    ($stage:pat) => {
        Decisions {
            plan: |config, request, known| {
                let mut planned = plan(config, request, known)?;
                planned.stages.retain(|(stage, _)| !matches!(stage, $stage));
                Ok(planned)
            },
            ..REAL
        }
    };
}

/// The real decisions, but no node carries out the tasks that match the pattern.
macro_rules! without_tasks {
    ($task:pat) => {
        Decisions {
            tasks: |change, duty, roll, leaving| {
                let mut tasks = of_duty(change, duty, roll, leaving);
                tasks.retain(|task| !matches!(task, $task));
                tasks
            },
            ..REAL
        }
    };
}

#[test]
fn caught_skipping_a_phase() {
    expect_caught(without_stages!(Stage::Secure { phase: Used, .. }), 0, LOCK_OUT);
}

#[test]
fn caught_skipping_the_proof_of_the_logins() {
    expect_caught(without_tasks!(Task::Require(Action::ProveLogins)), 1, LOCK_OUT);
}

#[test]
fn caught_going_back_while_users_are_hidden_in_zookeeper() {
    expect_caught(without_tasks!(Task::Do(Action::SetZnodeAcls { protects: false })), 0, LOCK_OUT);
}

#[test]
fn caught_closing_the_old_ports_without_a_pause() {
    let flawed = without_stages!(Stage::AwaitClients { .. });
    expect_caught(flawed, 0, "old_ports_close_only_after_an_operator_has_agreed");
}

#[test]
fn caught_leaving_the_znodes_unprotected() {
    let flawed = without_stages!(Stage::Znodes { protects: true });
    expect_caught(flawed, 6, "the_cluster_ends_secured_or_open_as_the_key_says");
}

#[test]
fn caught_protecting_the_znodes_before_the_nodes_log_in() {
    let mut flawed = REAL;
    flawed.plan = |config, request, known| {
        let mut planned = plan(config, request, known)?;
        let proof = planned.stages.iter().position(|(stage, _)| matches!(stage, Stage::ProveLogins { .. }));
        if let Some(proof) = proof.filter(|_| config.uses_zookeeper()) {
            planned.stages[proof + 1..].rotate_right(1);
        }
        Ok(planned)
    };
    expect_caught(flawed, 0, "no_supervisor_loses_the_shared_documents");
}

#[test]
fn caught_closing_the_old_ports_without_an_authorizer() {
    let mut flawed = REAL;
    flawed.jvm = |settings, role| match settings.phase {
        Closed => Jvm { super_users: None, ..settings.jvm(role) },
        _ => settings.jvm(role),
    };
    expect_caught(flawed, 1, "no_jvm_is_more_open_than_its_phase");
}

#[test]
fn caught_opening_a_secured_cluster_whose_key_is_lost() {
    let mut flawed = REAL;
    flawed.choice = |_, _| phases::Choice::Store;
    flawed.plan = |config, request, known| {
        let mut planned = plan(config, request, known);
        if planned.is_err() && known.reports.iter().all(|report| report.security == [Closed; 2]) {
            let nodes = known.reports.iter().map(|report| report.node.clone()).collect();
            let stages = vec![(Stage::Secure { phase: Used, back: false, nodes }, String::new())];
            planned = Ok(Planned { stages, ..Default::default() });
        }
        planned
    };
    expect_caught(flawed, 2, "a_closed_port_never_opens_again");
}

#[test]
fn caught_leaving_a_replaced_machine_with_its_old_ports() {
    let mut flawed = REAL;
    flawed.of_new_machine = |by_ports, doc| match (REAL.of_new_machine)(by_ports, doc) {
        Closed => by_ports,
        phase => phase,
    };
    expect_caught(flawed, 38, "no_jvm_is_behind_the_change");
}

#[test]
fn caught_choosing_the_phase_of_a_new_machine_by_the_ports_alone() {
    expect_caught(Decisions { of_new_machine: |by_ports, _| by_ports, ..REAL }, 85, LOCK_OUT);
}

#[test]
fn caught_overlooking_a_jvm_that_has_gone_back_and_is_down() {
    let mut flawed = REAL;
    flawed.reported = |chosen, jvms| {
        phases::reported(chosen, &Vec::from_iter(jvms.iter().map(|jvm| LastReady { has_gone_back: false, ..*jvm })))
    };
    let run = |seed, decisions| {
        let mut world = World::new(seed, decisions);
        world.last_fault = 0;
        schedule::run_with(world, last_broker_goes_back_and_crashes)
    };
    let seed = (0..20).find(|seed| run(*seed, flawed).is_err_and(|it| it.invariant == LOCK_OUT)).expect("a lock-out");
    assert_eq!(run(seed, REAL).map(|counts| counts[&("JVM crashes", Used)]), Ok(1));
}

/// The last broker of the second rolling restart fails in its new phase, and is down when the operator applies again.
/// Random faults hardly ever do both.
fn last_broker_goes_back_and_crashes(world: &mut World) {
    let Some(last) = world.roll.as_ref().and_then(|roll| roll.steps.last()).cloned() else { return };
    let node = (0..world.machines.len()).find(|node| name(*node).as_str() == last.node).expect("a node");
    if world.machines[node].stored.chosen != Some(Used) || world.counts.contains_key(&("JVM crashes", Used)) {
        return;
    }
    let broker = world.machines[node].services.last_mut().expect("a broker");
    match last.state {
        StepState::Began { .. } if broker.running.is_none() => broker.failed_with = Some(world.files),
        StepState::Failed { .. } => {
            broker.stop(world.now + 60);
            world.note("JVM crashes", |_| last.node);
        }
        StepState::Waiting | StepState::Began { .. } | StepState::Done { .. } => {}
    }
}
