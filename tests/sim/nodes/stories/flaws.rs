//! Flawed decisions, which show that the invariants about lost disks can fail.

use kafka_node_core::recover::election::Choice;
use kafka_node_core::start_guard::start::{Aftermath, ClusterView, Danger, Start, Suspicion, decide};

use crate::nodes::families::lost_disks::pairs;
use crate::nodes::program::guard::{Decisions, REAL};
use crate::nodes::schedule::{Kind, Schedule};
use crate::nodes::world::World;

pub const LAST_COPY: &str = "the_last_copy_of_an_acknowledged_record_is_never_destroyed";

pub const NO_GUARD: Decisions = Decisions { start: |_| Start::Go(Aftermath::default()), ..REAL };

pub const NO_RESIGNATION: Decisions = Decisions {
    start: |facts| match decide(facts) {
        Start::Go(aftermath) => Start::Go(Aftermath { must_resign: false, ..aftermath }),
        start => start,
    },
    ..REAL
};

/// As Kafka's own unclean election.
pub const FIRST_REPLICA: Decisions = Decisions {
    choose: |partition, lost| match (partition.choose(lost), partition.running().next()) {
        (Choice::Elect(_), Some((first, _))) => Choice::Elect(first),
        (choice, _) => choice,
    },
    ..REAL
};

/// The number of seeds within which a flaw must be caught.
const SEEDS: u64 = 3000;

pub fn is_caught(schedule: &Schedule, seed: u64, flaw: Decisions, invariant: &str) -> bool {
    let mut world = World::new(&schedule.cluster, seed);
    world.decisions = flaw;
    world.run(&schedule.steps).is_err_and(|it| it.invariant == invariant)
}

fn expect_caught(flaw: Decisions, invariant: &str, is_tried: impl Fn(Kind) -> bool) {
    let breaks = |seed: &u64| {
        let schedule = pairs(*seed);
        is_tried(schedule.cluster.kind) && is_caught(&schedule, *seed, flaw, invariant)
    };
    let seed = (0..SEEDS).find(breaks).unwrap_or_else(|| panic!("`{invariant}` held with {SEEDS} seeds"));
    println!("seed {seed} breaks {invariant}");
}

#[test]
fn caught_removing_the_guard_in_each_kind_of_cluster() {
    for kind in Kind::tried() {
        expect_caught(NO_GUARD, LAST_COPY, |it| it == kind);
    }
}

#[test]
fn caught_passing_over_a_replica_that_is_only_down() {
    let flaw = Decisions {
        choose: |partition, _| partition.choose(&partition.replicas.iter().map(|(broker, _)| *broker).collect()),
        ..REAL
    };
    expect_caught(flaw, LAST_COPY, |_| true);
}

#[test]
fn caught_asking_no_broker_before_a_quorum_forms() {
    let flaw = Decisions { contradicts: |_, _| false, ..REAL };
    expect_caught(flaw, "no_quorum_forms_with_less_than_a_node_can_show", |_| true);
}

#[test]
fn caught_holding_every_broker_with_a_new_disk() {
    let flaw = Decisions {
        start: |facts| match (&facts.cluster, facts.disks) {
            (ClusterView::Read(_), Suspicion::Proven) => Start::Wait(Danger::WouldLead(Vec::new())),
            _ => decide(facts),
        },
        ..REAL
    };
    expect_caught(flaw, "a_new_disk_in_a_healthy_cluster_is_not_held", |_| true);
}

#[test]
fn caught_holding_an_intact_broker_without_a_quorum() {
    let flaw = Decisions {
        start: |facts| match facts.cluster {
            ClusterView::NoQuorum if facts.is_combined => Start::OnlyVote(Danger::NoQuorum),
            _ => decide(facts),
        },
        ..REAL
    };
    expect_caught(flaw, "no_broker_is_held_unless_a_disk_has_lost_data", |kind| kind.is_combined);
}
