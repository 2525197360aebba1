//! Lost disks: the disasters that were tried on real JVMs, and the limits of the guard.

use kafka_node_core::start_guard::start::{Aftermath, ClusterView, Start, decide};

use crate::clock::{MIN, SEC};
use crate::nodes::families::lost_disks::{cluster, trickle};
use crate::nodes::program::guard::{Decisions, REAL};
use crate::nodes::reach::Ending;
use crate::nodes::schedule::Damage::{Delete, Empty, Restore};
use crate::nodes::schedule::Halt::{Clean, PowerCut};
use crate::nodes::schedule::Step::{
    CreatePartition, Damage, Dies, Down, Heal, Lags, Pass, Sees, SlowRecovery, Snapshot,
};
use crate::nodes::schedule::{Cluster, Disks, Kind, NewPartition, Release, Schedule, Sight, Step};
use crate::nodes::world::World;
use crate::scaled;

use super::flaws::{FIRST_REPLICA, LAST_COPY, NO_GUARD, NO_RESIGNATION, is_caught};

/// Three topics with three replicas on the first three nodes, each with another leader.
fn story(kind: Kind, nodes: usize, steps: &[Step]) -> Schedule {
    let partitions = [[0, 1, 2], [1, 2, 0], [2, 0, 1]].iter().map(|replicas| topic(replicas)).collect();
    let cluster = Cluster { partitions, ..cluster(kind, nodes) };
    Schedule { cluster, steps: [&[trickle(), Pass(15 * SEC)], steps, &[Heal]].concat() }
}

fn topic(replicas: &[usize]) -> NewPartition {
    NewPartition { min_in_sync: 2, syncs: true, ..NewPartition::new("t", replicas) }
}

/// Runs the schedule with several timings. None may lose a record, not even with an excuse.
fn expect_ending(schedule: &Schedule, ending: Ending) -> Vec<World> {
    let run = |seed| {
        let mut world = World::new(&schedule.cluster, seed);
        assert_eq!(world.run(&schedule.steps), Ok(ending), "{world}");
        let has_written = world.clients.producers[0].tally.acknowledged > 0;
        assert!(has_written && world.counts.excused.is_empty(), "seed {seed}: {:?}", world.counts);
        world
    };
    (0..scaled(5)).map(run).collect()
}

fn expect_caught(schedule: &Schedule, flaw: Decisions, invariant: &str) {
    let breaks = |seed| is_caught(schedule, seed, flaw, invariant);
    assert!((0..50).any(breaks), "`{invariant}` held in {schedule:?}");
}

#[test]
fn a_power_cut_kills_a_disk_and_its_node_is_up_first() {
    let steps = [
        Down(0, PowerCut, 3 * SEC),
        Down(1, PowerCut, 3 * SEC),
        Down(2, PowerCut, SEC),
        Damage(2, Empty(Disks::Data)),
        SlowRecovery(0, 40 * SEC),
        SlowRecovery(1, 40 * SEC),
    ];
    for kind in Kind::tried() {
        let mut schedule = story(kind, 3, &steps);
        expect_ending(&schedule, Ending::Healthy);
        // With the write-back and KRaft, a node with a whole disk stays the last one in sync.
        schedule.cluster.settings = "disks.write_back = 'off'";
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.holds > 0));
        expect_caught(&schedule, NO_GUARD, LAST_COPY);
    }
}

#[test]
fn the_last_broker_in_sync_gets_an_empty_directory() {
    let steps = [
        Down(0, PowerCut, 70 * SEC),
        Pass(25 * SEC),
        Down(1, PowerCut, 45 * SEC),
        Pass(25 * SEC),
        Down(2, Clean, SEC),
        Damage(2, Empty(Disks::Data)),
    ];
    for kind in Kind::tried() {
        let schedule = story(kind, 5, &steps);
        let worlds = expect_ending(&schedule, Ending::Healthy);
        assert!(worlds.iter().all(|world| world.counts.elections > 0 && world.counts.overrides == 0));
        expect_caught(&schedule, NO_GUARD, LAST_COPY);
    }
}

/// The first node is down for `downtime`.
fn two_new_machines(kind: Kind, downtime: u64) -> Schedule {
    let replace = |node| [Down(node, PowerCut, 5 * SEC), Damage(node, Empty(Disks::Machine))];
    story(kind, 3, &[&[Down(0, PowerCut, downtime)][..], &replace(1), &replace(2)].concat())
}

#[test]
fn two_of_three_combined_nodes_of_a_static_quorum_are_replaced() {
    for release in [Release::Kraft3, Release::Kraft4] {
        let schedule = two_new_machines(Kind::combined(release), SEC);
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.voter_only_runs > 0));
        expect_caught(&schedule, NO_GUARD, LAST_COPY);
    }
}

#[test]
fn two_new_machines_wait_for_a_third_that_is_down() {
    for kind in Kind::tried().filter(|kind| !kind.is_dynamic) {
        expect_ending(&two_new_machines(kind, 90 * SEC), Ending::Healthy);
    }
}

#[test]
fn the_only_controller_returns_to_a_snapshot() {
    let steps = [
        Snapshot,
        CreatePartition(topic(&[1, 2])),
        Pass(SEC),
        Down(0, PowerCut, SEC),
        Damage(0, Restore(Disks::Member)),
    ];
    let schedule = |kind| {
        let mut schedule = story(kind, 3, &steps);
        schedule.cluster.voters = 1;
        schedule
    };
    for kind in Kind::tried().filter(|kind| kind.is_kraft()) {
        for world in expect_ending(&schedule(kind), Ending::LostMetadata) {
            let has_topic = |node| world.broker_copy(node).is_some_and(|copy| copy.last.image.partitions.len() == 4);
            assert!(has_topic(1) && has_topic(2), "{kind:?}");
        }
    }
    let flaw = Decisions {
        start: |facts| {
            if facts.cluster == ClusterView::Older { Start::Go(Aftermath::default()) } else { decide(facts) }
        },
        ..REAL
    };
    expect_caught(&schedule(Kind::combined(Release::Kraft3)), flaw, "a_broker_keeps_its_newer_copy_of_the_metadata");
}

#[test]
fn the_replicas_in_sync_are_dead_and_the_fullest_survivor_leads() {
    let steps = [
        Down(0, Clean, 25 * SEC),
        Pass(10 * SEC),
        Down(1, Clean, 15 * SEC),
        Pass(10 * SEC),
        Down(2, PowerCut, SEC),
        Dies(2),
    ];
    for kind in Kind::tried() {
        let mut schedule = story(kind, 5, &steps);
        schedule.cluster.partitions.iter_mut().for_each(|topic| topic.min_in_sync = 1);
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.elections == 3));
        expect_caught(&schedule, FIRST_REPLICA, LAST_COPY);
    }
}

#[test]
fn an_eligible_replica_loses_its_directory_after_a_clean_stop() {
    let steps = [Down(0, Clean, 5 * SEC), Damage(0, Delete(0)), Pass(SEC), Down(1, Clean, 20 * SEC)];
    let mut schedule = story(Kind::separate(Release::Kraft4), 5, &steps);
    schedule.cluster.partitions = vec![topic(&[0, 1])];
    assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.resignations > 0));
    expect_caught(&schedule, NO_RESIGNATION, LAST_COPY);
}

#[test]
fn a_new_disk_in_a_healthy_cluster_starts_at_the_first_check() {
    for kind in Kind::tried() {
        let schedule = story(kind, 3, &[Down(1, Clean, 5 * SEC), Damage(1, Empty(Disks::DataAndMember))]);
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.holds == 0), "{kind:?}");
    }
}

/// The controller may still elect the dead broker, which makes it the last leader.
#[test]
fn an_eligible_replica_that_is_not_fenced_yet_loses_its_disk() {
    let steps = [
        Lags(3, MIN),
        Pass(20 * SEC),
        Down(4, PowerCut, 20 * SEC),
        Down(3, PowerCut, SEC),
        Damage(3, Empty(Disks::Machine)),
    ];
    let mut schedule = story(Kind::separate(Release::Kraft4), 5, &steps);
    (schedule.cluster.voters, schedule.cluster.partitions) = (3, vec![topic(&[4, 3])]);
    expect_ending(&schedule, Ending::Healthy);
    expect_caught(&schedule, NO_GUARD, LAST_COPY);
}

#[test]
fn each_of_two_brokers_loses_another_partition() {
    let steps = [Down(0, PowerCut, SEC), Down(1, PowerCut, SEC), Damage(0, Delete(0)), Damage(1, Delete(1))];
    let mut schedule = story(Kind::separate(Release::ZooKeeper), 2, &steps);
    (schedule.cluster.voters, schedule.cluster.partitions) = (1, vec![topic(&[0, 1]), topic(&[1, 0])]);
    expect_ending(&schedule, Ending::EachHasWhatAnotherLost);
}

#[test]
fn a_power_cut_follows_the_creation_of_a_topic() {
    let steps =
        [CreatePartition(topic(&[0, 1, 2])), Down(0, PowerCut, SEC), Down(1, PowerCut, SEC), Down(2, PowerCut, SEC)];
    let mut schedule = story(Kind::separate(Release::ZooKeeper), 3, &steps);
    expect_ending(&schedule, Ending::Healthy);
    schedule.cluster.is_secured = true;
    expect_ending(&schedule, Ending::Healthy);
}

/// The replica that was in sync last has the records, and its machine returns to a snapshot with `state_dir`.
#[test]
fn a_quorum_shows_that_a_whole_machine_is_older() {
    let steps = [
        Snapshot,
        Pass(130 * SEC),
        Down(0, Clean, 15 * SEC),
        Pass(SEC),
        Down(1, Clean, 5 * SEC),
        Damage(1, Restore(Disks::Machine)),
    ];
    for kind in [Kind::separate(Release::Kraft3), Kind::combined(Release::Kraft3)] {
        let mut schedule = story(kind, 5, &steps);
        schedule.cluster.partitions = vec![topic(&[0, 1])];
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.elections == 1));
    }
}

/// The lone leader still has the broker as out of sync, while it has become the last one in sync.
#[test]
fn a_new_machine_reaches_only_a_lone_leader() {
    for sight in [Sight::LoneLeader, Sight::UnreadableLoneLeader] {
        let steps = [
            Lags(3, 20 * SEC),
            Pass(19 * SEC),
            Sees(3, sight, 80 * SEC),
            Pass(10 * SEC),
            Down(4, Clean, 60 * SEC),
            Down(3, Clean, SEC),
            Damage(3, Empty(Disks::Machine)),
        ];
        let mut schedule = story(Kind::separate(Release::Kraft3), 5, &steps);
        (schedule.cluster.voters, schedule.cluster.partitions) = (3, vec![topic(&[4, 3])]);
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.elections == 1));
    }
}

/// The machine has the last replica in sync, and nothing on it shows that.
#[test]
fn a_new_machine_gets_no_answer_for_minutes() {
    let steps = [
        Down(4, Clean, 30 * SEC),
        Pass(10 * SEC),
        Sees(3, Sight::Unreadable, 3 * MIN),
        Down(3, Clean, SEC),
        Damage(3, Empty(Disks::Machine)),
        Pass(4 * MIN),
    ];
    for kind in [Kind::ALL[0], Kind::separate(Release::Kraft3)] {
        let mut schedule = story(kind, 5, &steps);
        (schedule.cluster.voters, schedule.cluster.partitions) = (3, vec![topic(&[4, 3])]);
        assert!(expect_ending(&schedule, Ending::Healthy).iter().all(|world| world.counts.elections == 1));
    }
}

/// The topic allows unclean elections, so the broker is safe only while the leader runs.
#[test]
fn the_leader_stops_between_a_permit_and_the_start() {
    let is_held_again = |quarters: &u64| {
        let steps = [
            Down(1, Clean, SEC),
            Damage(1, Delete(0)),
            Sees(1, Sight::Unreadable, 8 * SEC),
            Pass(8 * SEC + quarters * SEC / 4),
            Down(0, Clean, 30 * SEC),
            Pass(8 * SEC),
            Sees(1, Sight::Unreadable, 15 * SEC),
        ];
        let mut schedule = story(Kind::combined(Release::Kraft3), 5, &steps);
        schedule.cluster.partitions = vec![NewPartition { elects_unclean: true, ..topic(&[0, 1]) }];
        let mut world = World::new(&schedule.cluster, *quarters);
        assert_eq!(world.run(&schedule.steps), Ok(Ending::Healthy), "after {quarters} quarters of a second");
        world.counts.voter_only_runs > 1
    };
    assert!((0..20).filter(is_held_again).count() > 0, "the leader never stopped in that moment");
}
