//! Moves in a cluster in which something is broken, or which refuses a request.

use super::*;

#[test]
fn no_move_starts_that_keeps_a_replica_on_a_failed_disk() {
    let mut world = World::new(6, MIB).with_zookeeper();
    world.break_disk(2);
    let round = world.settle(Mode::Run);
    assert_waits(round, "t-1 waits for its replica on broker 2: the log directory /z is offline");
    let on = |id| world.replicas().iter().filter(|it| it.contains(&BrokerId(id))).count();
    assert_eq!((on(4), on(2)), (2, 2), "the others have moved, and none to the broker with that disk");
    assert!(world.moving.is_clean());
}

#[test]
fn a_kept_replica_must_be_in_sync_only_before_kafka_4_3() {
    let mut world = World::new(1, MIB);
    world.cluster.layout.partitions[0].in_sync = ids(&[4]);
    assert_waits(
        world.clone().with_zookeeper().stuck(Mode::Run),
        "t-0 waits for its replica on broker 1: it is not in sync",
    );
    assert_eq!(world.settle(Mode::Run), Round::Done);
}

#[test]
fn a_broker_with_a_failed_disk_creates_replicas_only_with_kraft() {
    let mut world = World::new(1, MIB);
    [2, 3].into_iter().for_each(|id| world.break_disk(id));
    assert_waits(world.clone().with_zookeeper().stuck(Mode::Run), "on broker 2: the log directory /z is offline");
    assert_eq!(world.settle(Mode::Run), Round::Done);

    let mut world = World::new(1, MIB).with_removed_directory();
    world.goal.drain.clear();
    world.break_disk(1);
    assert_waits(world.stuck(Mode::Run), "t-0 waits for its replica on broker 1: the log directory /z is offline");
}

#[test]
fn a_stuck_move_is_named_and_a_pause_cancels_it() {
    type Fault = fn(&mut World);
    let cases: [(Fault, &str); 5] = [
        (|it| it.break_disk(1), "broker 1: the log directory /z is offline"),
        (|it| it.break_disk(2), "broker 2: the log directory /z is offline"),
        (|it| it.set_up(2, false), "broker 2: the broker is down"),
        (|it| it.cluster.behind = [BrokerId(2)].into(), "broker 2: it does not catch up"),
        (|it| it.cluster.layout.partitions[0].leader = None, "broker 2: the partition has no leader"),
    ];
    for (fault, why) in cases {
        let before = World::new(1, MIB).with_zookeeper();
        let mut world = before.clone();
        world.start();
        fault(&mut world);
        assert_waits(world.stuck(Mode::Run), &format!("the move of t-0 waits for its replica on {why}"));
        assert_eq!(world.stuck(Mode::Pause), Round::Done, "{why}");
        assert!(!world.cluster.is_reassigning(), "{why}");
        assert_eq!((world.replicas(), &world.values[&topic()]), (before.replicas(), &before.values[&topic()]));
    }
}

#[test]
fn a_pause_names_the_copy_that_it_awaits_and_takes_no_silence_for_proof() {
    let mut world = World::new(1, MIB);
    world.start();
    assert_waits(world.stuck(Mode::Pause), "t-0 waits for its replica on broker 2: it is being copied");
    world.set_up(2, false);
    world.cluster.silent.insert(BrokerId(2));
    assert_waits(world.stuck(Mode::Pause), "t-0 waits for its replica on broker 2: the broker does not respond");
    world.cluster.behind.insert(BrokerId(2));
    assert_eq!(world.stuck(Mode::Pause), Round::Done);
}

#[test]
fn a_pause_and_a_later_change_keep_a_new_replica_that_stands_in_for_a_dead_one() {
    let mut world = World::new(1, MIB).with_zookeeper();
    world.start();
    let (of, from, to) = (("t".to_owned(), 0), ids(&[4, 1, 3]), ids(&[2, 1, 3]));
    world.cluster.reassignments.insert(of.clone(), to.clone());
    world.moving.batch = vec![Transfer::Replicas { of, from, to }];
    let it = &mut world.cluster.layout.partitions[0];
    (it.replicas, it.in_sync, it.leader) = (ids(&[2, 1, 3, 4]), ids(&[1, 2]), Some(BrokerId(1)));
    world.set_up(4, false);
    world.break_disk(3);
    assert_waits(world.stuck(Mode::Pause), "t-0 waits for its replica on broker 3: the log directory /z");
    world.moving.memory.is_inherited = true;
    assert_waits(world.stuck(Mode::Abort), "t-0 waits for its replica on broker 3: the log directory /z");
    assert!(world.cluster.is_reassigning());
}

#[test]
fn no_cancel_takes_the_last_reliable_replica_or_the_second_one() {
    let mut world = World::new(1, MIB).with_zookeeper();
    world.start();
    world.cluster.layout.partitions[0].in_sync = ids(&[4, 2]);
    world.set_up(1, false);
    assert_waits(world.stuck(Mode::Pause), "on broker 1: the broker is down");
    world.set_up(4, false);
    world.cluster.silent.insert(BrokerId(4));
    world.cluster.layout.partitions[0].in_sync = ids(&[4, 2]);
    assert_waits(world.stuck(Mode::Abort), "would lose records");
    assert!(world.cluster.is_reassigning());
}

#[test]
fn a_pause_cancels_a_stalled_copy_out_of_a_cordoned_directory() {
    let mut world = World::new(1, MIB).with_removed_directory();
    (world.goal.drain, world.cluster.can_cordon) = (Vec::new(), true);
    world.start();
    assert_eq!(world.get(&broker(1), Key::Cordon), Some("/a"));
    world.cluster.stalled.insert(BrokerId(1));
    assert_eq!(world.stuck(Mode::Pause), Round::Done);
    assert!(!world.cluster.is_reassigning());
}

#[test]
fn an_abort_names_the_way_out_of_an_empty_isr() {
    let mut world = World::new(1, MIB);
    world.start();
    let partition = &mut world.cluster.layout.partitions[0];
    (partition.in_sync, partition.leader) = (Vec::new(), None);
    assert_waits(world.stuck(Mode::Abort), "none of its old replicas (brokers 4, 1) is in sync; start one");
    world.cluster.layout.partitions[0].in_sync = ids(&[1]);
    assert_eq!(world.stuck(Mode::Abort), Round::Done);
}

#[test]
fn an_abort_ends_although_kafka_refuses_to_change_a_setting() {
    for resource in [topic(), broker(1), broker(2)] {
        let before = World::new(6, MIB);
        let mut world = World { refuses: Some(resource), ..before.clone() };
        assert_eq!(world.stuck(Mode::Run), refused());
        assert_eq!(world.clone().stuck(Mode::Pause), Round::Done);
        assert_eq!(world.stuck(Mode::Abort), Round::Done);
        assert!(world.moving.is_clean() && world.values == before.values);
    }
}

#[test]
fn a_setting_that_cannot_be_restored_is_reported_and_blocks_no_other() {
    let mut world = World::new(6, MIB);
    world.start();
    world.refuses = Some(broker(1));
    assert_eq!(world.stuck(Mode::Abort), refused());
    assert!(!world.cluster.is_reassigning() && world.values[&broker(2)].is_empty());
    world.refuses = None;
    assert_eq!(world.stuck(Mode::Abort), Round::Done);
    assert_eq!(world.values, World::new(6, MIB).values);
}

#[test]
fn a_silent_broker_keeps_its_records_even_if_it_leaves() {
    let mut world = World::new(6, MIB);
    world.start();
    world.set_up(4, false);
    world.cluster.silent.insert(BrokerId(4));
    assert_waits(world.stuck(Mode::Abort), "broker 4 does not respond, so its settings cannot be restored yet");
    assert!(!world.cluster.is_reassigning());
}

#[test]
fn a_cordon_of_the_operator_blocks_only_the_moves_that_need_its_broker() {
    let mut world = World::new(6, MIB);
    world.broker(2).cordoned = vec!["/a".to_owned()];
    world.set(broker(2), Key::Cordon, "*");
    assert_waits(world.settle(Mode::Run), "t-1 waits for its replica on broker 2: cordoned.log.dirs");
    assert_eq!(world.replicas().iter().filter(|it| it.contains(&BrokerId(4))).count(), 2);
}

#[test]
fn the_cordon_of_an_earlier_change_ends_if_its_broker_now_stays() {
    let mut world = World::new(6, MIB);
    assert_eq!(world.settle(Mode::Run), Round::Done);
    world.goal = Goal { fill: ids(&[4]), ..Goal::default() };
    world.broker(4).cordoned = vec!["/a".to_owned()];
    world.stuck(Mode::Run);
    assert_eq!(world.get(&broker(4), Key::Cordon), None);
}

/// Each partition becomes a topic whose two lists have this many items.
fn with_long_lists(mut world: World, items: usize) -> World {
    let list = Vec::from_iter((0..items).map(|item| format!("{item}:1001"))).join(",");
    for at in 0..world.cluster.layout.partitions.len() {
        let name = format!("t{at:02}");
        [Key::Leaders, Key::Followers].into_iter().for_each(|key| world.set(Resource::Topic(name.clone()), key, &list));
        let partition = &mut world.cluster.layout.partitions[at];
        (partition.topic, partition.index) = (name, 0);
    }
    world
}

#[test]
fn a_batch_has_only_as_many_topics_as_the_document_has_room_for() {
    let before = with_long_lists(World::new(20, MIB), 3000).with_zookeeper();
    let mut world = before.clone();
    world.start();
    assert_eq!(world.moving.progress.as_ref().map(|it| (it.partitions_left, it.bytes_left)), Some((20, 20 * MIB)));
    assert_eq!(world.settle(Mode::Run), Round::Done);
    assert!(world.values == before.values && world.replicas().iter().all(|it| !it.contains(&BrokerId(4))));

    let mut world = with_long_lists(World::new(1, MIB), 30_000);
    let mut rounds = (0..4).map(|_| world.round(Mode::Run));
    assert_waits(rounds.nth(3).expect("a round"), "the throttled replicas of topic t00 do not fit");
    assert_eq!(world.stuck(Mode::Abort), Round::Done);
}

#[test]
fn a_drain_waits_while_a_copy_would_block_a_partition_unless_its_broker_is_dead() {
    let mut world = World::new(2, MIB);
    world.cluster.layout.min_insync.is_capped = true;
    world.cluster.layout.min_insync.topics.insert("t".to_owned(), 3);
    let mut dead = world.clone();
    assert_waits(world.stuck(Mode::Run), "t-0, t-1 cannot move: the topic has fewer replicas");
    assert!(!world.cluster.is_reassigning());
    world.cluster.layout.min_insync.topics.insert("t".to_owned(), 2);
    assert_eq!(world.settle(Mode::Run), Round::Done);

    dead.set_up(4, false);
    for it in &mut dead.cluster.layout.partitions {
        (it.leader, it.in_sync) = (Some(it.replicas[1]), vec![it.replicas[1]]);
    }
    assert_eq!(dead.settle(Mode::Run), Round::Done);
}
