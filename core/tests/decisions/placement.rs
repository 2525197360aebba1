//! The planner of replica moves: examples here, random clusters in `properties`.

mod cluster;
mod disks;
mod jobs;
mod properties;

use cluster::{Cluster, GB, drain, fill};
use kafka_node_core::membership::placement::{Goal, Move, Placement};
use kafka_node_core::model::BrokerId;

fn to(partition: usize, ids: &[i32]) -> Move {
    Move::Replicas { partition, to: ids.iter().copied().map(BrokerId).collect() }
}

fn refusal(cluster: &Cluster, goal: &Goal) -> String {
    let placement = cluster.plan(goal);
    assert_eq!(placement.moves, []);
    placement.unplaced.join("\n")
}

fn without(broker: i32, path: &str) -> Goal {
    Goal { directories: vec![(BrokerId(broker), path.to_owned())], ..Goal::default() }
}

#[test]
fn nothing_moves_without_a_goal() {
    let cluster = Cluster::new(3).with(GB, &[1]).with(GB, &[1]).with(GB, &[1]);
    assert_eq!(cluster.plan(&Goal::default()), Placement::default());
    assert_eq!(Cluster::new(0).plan(&fill(&[1])), Placement::default());
}

#[test]
fn a_drain_moves_the_largest_replica_first_to_the_emptiest_broker() {
    let cluster = Cluster::new(4).with(GB, &[1, 4]).with(5 * GB, &[1, 4]).with(2 * GB, &[2]);
    let moves = vec![to(1, &[1, 3]), to(0, &[1, 2])];
    assert_eq!(cluster.plan(&drain(&[4])), Placement { moves, bytes: 6 * GB, unplaced: vec![] });
}

#[test]
fn all_leaving_replicas_of_a_partition_go_in_one_move() {
    let cluster = Cluster::new(5).with(GB, &[1, 2, 3]).stop(3);
    assert_eq!(cluster.plan(&drain(&[2, 3])).moves, [to(0, &[1, 4, 5])]);
}

#[test]
fn a_new_broker_inherits_from_the_one_that_it_replaces() {
    let cluster = Cluster::new(4).with(GB, &[1, 2]).with(GB, &[2, 3]).with(GB, &[3, 1]);
    let goal = Goal { fill: vec![BrokerId(4)], ..drain(&[3]) };
    assert_eq!(cluster.plan(&goal).moves, [to(1, &[2, 4]), to(2, &[4, 1])]);
}

#[test]
fn a_drain_keeps_the_preferred_leaders_even() {
    let mut cluster = Cluster::new(4).topic(24, GB, 3, 4);
    cluster.finish(&drain(&[4]));
    assert_eq!([1, 2, 3, 4].map(|id| cluster.leaders(id)), [8, 8, 8, 0]);
}

#[test]
fn the_replica_of_a_dead_broker_goes_to_a_rack_without_one() {
    let cluster = Cluster::new(5).racks("abcac").with(GB, &[1, 2, 3]).with(9 * GB, &[5]).stop(3);
    assert_eq!(cluster.plan(&drain(&[3])).moves, [to(0, &[1, 2, 5])]);
}

#[test]
fn what_cannot_move_is_named_with_a_remedy() {
    assert_eq!(
        refusal(&Cluster::new(3).topic(5, GB, 3, 3), &drain(&[3])),
        "t0-0, t0-1, t0-2 and 2 more cannot move: the replication factor is 3, but the cluster would have only 2 \
         brokers; add a broker, or lower the replication factor"
    );
    assert_eq!(
        refusal(&Cluster::new(3).with(GB, &[1, 2]).stop(3), &drain(&[2])),
        "t0-0 cannot move: broker 3 is needed, but is not running; start it"
    );
    assert_eq!(
        refusal(&Cluster::new(3).racks("aba").with(GB, &[1, 2]), &drain(&[2])),
        "t0-0 cannot move: the replicas are in 2 racks, but the running brokers that stay are in fewer; add a broker \
         in another rack"
    );
    assert_eq!(
        refusal(&Cluster::new(2).disks(2, &[100]).with(86 * GB, &[1]), &drain(&[1])),
        "t0-0 cannot move: no suitable broker would keep 15% of its disk free; add a broker or a disk, or delete data"
    );
    assert_eq!(
        refusal(&Cluster::new(2).with(GB, &[1]).stop(1), &drain(&[1])),
        "t0-0 cannot move: there is no leader to copy from; start or replace the broker that had the last in-sync \
         replica, or delete the topic; with ZooKeeper, a deletion waits for that broker too"
    );
    assert_eq!(
        refusal(&Cluster::new(1).disks(1, &[100]).with(9 * GB, &[1]).disks(1, &[10]), &without(1, "/d0")),
        "t0-0 cannot move: no other log directory of broker 1 would keep 15% of its disk free; add a disk, or delete \
         data"
    );
    assert_eq!(
        refusal(&Cluster::new(2).with(GB, &[1, 2]).stop(2), &without(2, "/d0")),
        "t0-0 cannot move: broker 2 is needed, but is not running; start it"
    );
}

#[test]
fn only_the_directory_that_kafka_would_choose_gives_room() {
    // The large disk has a partition already, so the next one goes to the small disk.
    let cluster = Cluster::new(2).disks(2, &[1000]).with(GB, &[2]).disks(2, &[10]).with(20 * GB, &[1]);
    assert!(refusal(&cluster, &drain(&[1])).contains("15%"));
    let cluster = Cluster::new(2).disks(2, &[10, 1000]).with(GB, &[2]).with(20 * GB, &[1]);
    assert_eq!(cluster.plan(&drain(&[1])).moves, [to(1, &[2])]);
    let goal = Goal { drain: vec![BrokerId(1)], ..without(2, "/d1") };
    assert!(refusal(&cluster, &goal).contains("15%"));
}

#[test]
fn directories_on_one_file_system_have_its_room_once() {
    let mut cluster = Cluster::new(2).disks(2, &[100, 100]).with(GB, &[2]).with(GB, &[2]).topic(2, 50 * GB, 1, 1);
    assert_eq!(cluster.plan(&drain(&[1])).moves.len(), 2);
    cluster.shared.insert(BrokerId(2));
    let placement = cluster.plan(&drain(&[1]));
    assert_eq!((placement.moves.len(), placement.unplaced.len()), (1, 1));
}

#[test]
fn a_removed_directory_is_spread_over_the_others_largest_first() {
    let mut cluster = Cluster::new(1).disks(1, &[100]).with(10 * GB, &[1]).with(40 * GB, &[1]).with(20 * GB, &[1]);
    cluster = cluster.disks(1, &[50, 60]);
    let inside = |partition, to: &str| Move::Directory { partition, broker: BrokerId(1), to: to.to_owned() };
    let moves = vec![inside(1, "/d2"), inside(2, "/d1"), inside(0, "/d1")];
    assert_eq!(cluster.plan(&without(1, "/d0")), Placement { moves, bytes: 70 * GB, unplaced: vec![] });
}

#[test]
fn a_fourth_broker_gets_a_quarter_of_equal_or_empty_partitions() {
    for bytes in [0, GB] {
        let mut cluster = Cluster::new(4).topic(12, bytes, 3, 3);
        let before = cluster.layout.partitions.clone();
        assert_eq!(cluster.plan(&fill(&[4])).moves.len(), 9);
        cluster.finish(&fill(&[4]));
        assert_eq!([1, 2, 3, 4].map(|id| (cluster.replicas(id), cluster.leaders(id))), [(9, 3); 4]);
        let changed = before.iter().zip(&cluster.layout.partitions).filter(|(a, b)| a.replicas[0] != b.replicas[0]);
        assert_eq!(changed.count(), 3);
    }
}

#[test]
fn a_new_broker_shares_with_its_rack_if_every_rack_needs_a_replica() {
    let mut cluster = Cluster::new(4).racks("abca").topic(12, GB, 3, 3);
    cluster.finish(&fill(&[4]));
    assert_eq!([1, 2, 3, 4].map(|id| cluster.replicas(id)), [6, 12, 12, 6]);
    assert_eq!(cluster.leaders(4), 3);
}

#[test]
fn a_fill_takes_from_the_fullest_broker() {
    let mut cluster = Cluster::new(3).topic(9, GB, 1, 1).with(GB, &[2]).with(GB, &[2]).with(GB, &[2]);
    cluster.finish(&fill(&[3]));
    assert_eq!([1, 2, 3].map(|id| cluster.replicas(id)), [5, 3, 4]);
}

#[test]
fn a_broker_with_its_bytes_gets_leaders_without_copying() {
    let cluster = Cluster::new(2).with(GB, &[1, 2]).with(GB, &[1, 2]);
    let placement = cluster.plan(&fill(&[2]));
    assert!(placement.moves == [to(0, &[2, 1])] || placement.moves == [to(1, &[2, 1])], "{placement:?}");
    assert_eq!(placement.bytes, 0);
}

#[test]
fn a_fill_leaves_partitions_of_a_stopped_broker_alone() {
    assert_eq!(Cluster::new(4).topic(12, GB, 3, 3).stop(2).plan(&fill(&[4])), Placement::default());
}
