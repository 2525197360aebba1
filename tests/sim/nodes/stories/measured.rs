//! Situations that were first run on real JVMs, and what kafka-node must do in each.

use kafka_node_core::model::Code;

use crate::clock::{MIN, SEC};
use crate::nodes::families::emergencies::{cut_all, two_topics};
use crate::nodes::families::{ordinary, slow_disks};
use crate::nodes::kafka::producers::Tally;
use crate::nodes::schedule::Step::{Heal, KillBroker, Pass};
use crate::nodes::schedule::{Kind, Schedule};
use crate::nodes::world::World;

use super::power_cuts::{lost_seconds, wait_until_unwritten};

fn tally(world: &World, producer: usize) -> Tally {
    world.clients.producers[producer].tally
}

#[track_caller]
fn assert_unbraked(schedule: &Schedule) -> World {
    let mut world = World::new(&schedule.cluster, 0);
    assert!(world.run(&schedule.steps).is_ok(), "{world}");
    let is_served = |it: Tally| it.failed == 0 && it.without_writes == 0 && it.acknowledged > it.wanted / 100 * 99;
    assert!(world.counts.brakings == 0 && world.clients.producers.iter().all(|it| is_served(it.tally)), "{world}");
    world
}

/// A quota would keep the topic below the size at which its retention deletes a segment.
#[test]
fn the_brake_does_not_stop_the_retention_that_frees_the_disk() {
    assert_unbraked(&ordinary::full_by_design(0));
}

#[test]
fn one_old_record_with_one_replica_stops_no_producer() {
    let ours = assert_unbraked(&ordinary::forgotten_topic(0));
    assert!(ours.hosts[0].has_had_full_disk, "{ours}");
}

#[test]
fn a_load_that_fits_is_not_braked() {
    assert_unbraked(&ordinary::nightly_load(0));
}

/// A new supervisor has not seen the retention free the disk yet.
#[test]
fn a_reload_brakes_no_steady_disk() {
    assert_unbraked(&ordinary::reload_while_full(0));
}

/// A broker that stayed out after the pauses would be missing at the crash.
#[test]
fn after_two_short_pauses_a_crash_costs_no_more_than_before() {
    let cluster = slow_disks::cluster(Kind::of_seed(0), 3);
    let mut world = World::started(&cluster, 0);
    world.go(&[slow_disks::orders(&cluster), Pass(30 * SEC), KillBroker(1), Pass(SEC), Heal, Pass(MIN)]);
    assert_eq!(tally(&world, 0).without_writes, 0, "{world}");
    for _ in 0..2 {
        world.go(&ordinary::snapshot(20 * SEC, MIN));
        assert!(world.is_healthy(), "{world}");
        world.wait(100 * SEC);
    }
    let before = tally(&world, 0).without_writes;
    world.go(&[KillBroker(1), Pass(2 * MIN)]);
    assert_eq!(tally(&world, 0).without_writes, before, "{world}");
}

/// One disk is slow for a moment, and is last written 25 s before the cut. Its node boots 12 s after the others.
#[test]
fn after_a_power_cut_the_replica_that_knows_it_is_behind_does_not_lead() {
    for kind in Kind::ALL {
        let Schedule { cluster, steps } = two_topics(kind);
        let mut world = World::started(&cluster, 0);
        world.go(&steps);
        world.go(&ordinary::snapshot(12 * SEC, 2 * MIN));
        wait_until_unwritten(&mut world, 25 * SEC);
        let cut_at = world.wall_clock(0, world.now);
        world.go(&cut_all(12 * SEC));
        world.go(&[Heal, Pass(2 * MIN)]);
        let lost = lost_seconds(&world);
        let since = world.counts.unwritten.iter().map(|it| it.since).min().expect("a warning");
        assert!((cut_at - since) as f64 / 1000.0 >= lost - 0.5, "the warning names too little: {lost} s; {world}");
        assert!(world.counts.codes.contains(&Code::DiskSlow), "{world}");
        assert!(lost <= 1.5 && world.counts.elections == 0, "{lost} s lost; {world}");
    }
}
