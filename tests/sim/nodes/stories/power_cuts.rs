//! A power cut of all nodes, of which some know that they are behind. No story here needs an operator.

use kafka_node_core::start_guard::start::{Danger, PATIENCE};

use crate::clock::{MIN, MS, SEC, Time, to_time};
use crate::nodes::families::emergencies::{EVENTS, two_topics};
use crate::nodes::schedule::Step::{Dies, Down, Heal, Lags, Pass, Produce};
use crate::nodes::schedule::{Client, Cluster, Halt, Kind, Release, Schedule};
use crate::nodes::world::World;

const ZOOKEEPER: Kind = Kind::ALL[0];
const OUTAGE: Time = 20 * SEC;

/// Waits until the first node has records of `events` that were not written for so long.
pub fn wait_until_unwritten(world: &mut World, time: Time) {
    let oldest = |world: &World| world.hosts[0].machine.log(3).and_then(|log| log.dirty_since).unwrap_or(world.now);
    let limit = world.now + MIN;
    while world.now - oldest(world) < time {
        assert!(world.now < limit, "its records are synced; {world}");
        world.wait(250 * MS);
    }
}

pub fn lost_seconds(world: &World) -> f64 {
    world.lost_bytes() as f64 / EVENTS as f64
}

fn running(Schedule { cluster, steps }: Schedule, seed: u64) -> World {
    let mut world = World::started(&cluster, seed);
    world.go(&steps);
    world
}

/// Makes the mark of each node so old. The power must fail before the next round of the write-back.
fn age_marks(world: &mut World, ages: &[Time]) {
    for (node, age) in ages.iter().enumerate().filter(|(_, age)| **age > 0) {
        let mark = world.wall_clock(node, world.now - age);
        world.hosts[node].machine.directories[0].synced_before = Some(mark);
    }
}

/// Cuts the power, and boots each node so much later than the first. Returns for how long each broker was held back.
fn cut(world: &mut World, delays: &[Time]) -> Vec<Time> {
    let steps = delays.iter().enumerate().map(|(node, delay)| Down(node, Halt::PowerCut, OUTAGE + delay));
    world.go(&Vec::from_iter(steps));
    held_times(world)
}

fn held_times(world: &mut World) -> Vec<Time> {
    let mut held = vec![0; world.hosts.len()];
    for _ in 0..100 {
        world.wait(SEC);
        for (time, host) in held.iter_mut().zip(&world.hosts) {
            if matches!(host.guard.danger, Some(Danger::Behind(_))) {
                *time += SEC;
            }
        }
    }
    held
}

fn heal_unaided(world: &mut World) {
    world.go(&[Heal]);
    assert_eq!((world.counts.elections, world.counts.overrides), (0, 0), "{world}");
}

#[test]
fn a_replica_that_is_behind_does_not_lead_whenever_its_node_boots() {
    for kind in Kind::tried() {
        for (seed, delays) in [[0, 0, 0], [0, 12, 12], [0, 3, 20], [3, 0, 0], [40, 0, 2]].into_iter().enumerate() {
            let mut world = running(two_topics(kind), seed as u64);
            world.hosts[0].process.as_mut().expect("a supervisor").writer = None;
            wait_until_unwritten(&mut world, 25 * SEC);
            cut(&mut world, &delays.map(|seconds| seconds * SEC));
            heal_unaided(&mut world);
            assert!(lost_seconds(&world) <= 1.5, "{delays:?}: {} s lost; {world}", lost_seconds(&world));
        }
    }
}

fn with_unclean_elections(kind: Kind) -> Schedule {
    let mut schedule = two_topics(kind);
    schedule.cluster.partitions.iter_mut().for_each(|partition| partition.elects_unclean = true);
    schedule
}

#[test]
fn a_replica_that_is_behind_wins_no_unclean_election() {
    for kind in Kind::ALL {
        for (seed, delays) in [[0, 0, 0], [0, 12, 12], [0, 3, 20], [0, 50, 50]].into_iter().enumerate() {
            let mut world = running(with_unclean_elections(kind), seed as u64);
            world.hosts[0].process.as_mut().expect("a supervisor").writer = None;
            wait_until_unwritten(&mut world, 25 * SEC);
            cut(&mut world, &delays.map(|seconds| seconds * SEC));
            heal_unaided(&mut world);
            assert!(lost_seconds(&world) <= 1.5, "{kind:?}, {delays:?}: {} s lost; {world}", lost_seconds(&world));
        }
    }
}

/// The first node's write-back is late, and the second one has left the ISR. Together they are a quorum.
#[test]
fn a_replica_that_has_left_the_isr_wins_no_unclean_election_while_another_one_waits() {
    for kind in Kind::ALL {
        for delay in [0, 7 * SEC, 20 * SEC] {
            let mut world = running(with_unclean_elections(kind), 0);
            world.go(&[Lags(1, 10 * MIN), Pass(2 * MIN)]);
            world.hosts[0].process.as_mut().expect("a supervisor").writer = None;
            wait_until_unwritten(&mut world, 25 * SEC);
            world.go(&[Lags(1, OUTAGE)]);
            cut(&mut world, &[0, 0, delay]);
            heal_unaided(&mut world);
            assert!(lost_seconds(&world) <= 1.5, "{kind:?}: {} s lost; {world}", lost_seconds(&world));
        }
    }
}

/// The first broker is behind, and is the only one that returns from a power cut.
fn serves_alone_after_its_wait(mut schedule: Schedule) -> World {
    schedule.cluster.voters = 1;
    let mut world = running(schedule, 0);
    age_marks(&mut world, &[25 * SEC]);
    world.go(&[0, 1, 2].map(|node| Down(node, Halt::PowerCut, OUTAGE)));
    world.go(&[Dies(1), Dies(2)]);
    let held = held_times(&mut world);
    assert!(held[0].abs_diff(to_time(PATIENCE)) <= 2 * SEC && world.serves(0), "{held:?}; {world}");
    world
}

#[test]
fn a_broker_that_is_behind_wins_an_unclean_election_if_no_fuller_one_returns() {
    serves_alone_after_its_wait(with_unclean_elections(Kind::separate(Release::Kraft3)));
}

#[test]
fn a_broker_that_has_outlived_the_cut_and_was_stopped_cleanly_leads() {
    for kind in Kind::tried().filter(|kind| *kind != ZOOKEEPER) {
        for (seed, delay) in [0, 1, 2].into_iter().enumerate() {
            let mut world = running(two_topics(kind), seed as u64);
            wait_until_unwritten(&mut world, 500 * MS);
            world.go(&[Down(0, Halt::PowerCut, 5 * MIN), Down(1, Halt::PowerCut, 5 * MIN), Pass(30 * SEC)]);
            world.go(&[Down(2, Halt::Clean, (270 + delay) * SEC), Pass(6 * MIN)]);
            heal_unaided(&mut world);
            assert_eq!(world.lost_bytes(), 0, "{delay}: {world}");
        }
    }
}

/// Two machines that share their storage fall behind together.
#[test]
fn two_replicas_that_are_equally_behind_wait_for_the_third() {
    let mut world = running(two_topics(ZOOKEEPER), 0);
    [0, 1].into_iter().for_each(|node| world.hosts[node].process.as_mut().expect("a supervisor").writer = None);
    wait_until_unwritten(&mut world, 25 * SEC);
    cut(&mut world, &[0, 0, 12 * SEC]);
    heal_unaided(&mut world);
    assert!(lost_seconds(&world) <= 1.5, "{} s lost; {world}", lost_seconds(&world));
}

/// The second case is a period that a budget of writes has stretched on all nodes.
#[test]
fn brokers_that_are_all_behind_do_not_wait_for_each_other() {
    for kind in Kind::tried() {
        for ages in [[25, 25, 25], [8, 11, 9], [50, 30, 10]] {
            let mut world = running(two_topics(kind), 0);
            age_marks(&mut world, &ages.map(|seconds| seconds * SEC));
            let held = cut(&mut world, &[0; 3]);
            assert!(held.contains(&0), "{ages:?}: {held:?}; {world}");
            assert!(held.iter().all(|time| *time <= 12 * SEC), "{ages:?}: {held:?}; {world}");
            heal_unaided(&mut world);
        }
    }
}

#[test]
fn a_broker_that_is_behind_starts_if_the_others_do_not_return() {
    let mut world = serves_alone_after_its_wait(two_topics(ZOOKEEPER));
    heal_unaided(&mut world);
}

#[test]
fn the_partitions_get_leaders_without_a_node_that_never_returns() {
    for kind in Kind::tried() {
        let mut world = running(two_topics(kind), 0);
        world.go(&[0, 1, 2].map(|node| Down(node, Halt::PowerCut, OUTAGE)));
        world.go(&[Dies(0), Pass(OUTAGE)]);
        heal_unaided(&mut world);
    }
}

#[test]
fn a_broker_without_other_replicas_is_not_held() {
    for kind in Kind::tried() {
        for nodes in [1, 3] {
            let cluster = Cluster::new(kind, nodes).with_topic("events", 1, |it| it.min_in_sync = 1);
            let steps = vec![Produce(Client::java("app", "events", EVENTS)), Pass(MIN)];
            let mut world = running(Schedule { cluster, steps }, 0);
            age_marks(&mut world, &[25 * SEC]);
            assert_eq!(cut(&mut world, &[0, 12 * SEC, 12 * SEC][..nodes]), vec![0; nodes], "{world}");
            heal_unaided(&mut world);
        }
    }
}

#[test]
fn without_the_write_back_no_broker_is_held() {
    let mut schedule = two_topics(ZOOKEEPER);
    schedule.cluster.settings = "disks.write_back = 'off'";
    let mut world = running(schedule, 0);
    age_marks(&mut world, &[50 * SEC]);
    assert_eq!(cut(&mut world, &[0, 0, 12 * SEC]), [0; 3], "{world}");
    heal_unaided(&mut world);
}
