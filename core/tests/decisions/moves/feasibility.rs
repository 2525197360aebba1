//! What `apply` refuses or mentions before it moves replicas.

use kafka_node_core::membership::moves::{Facts, Feasibility, judge};

use super::*;

/// The facts of a cluster without a list of throttled replicas.
fn facts(world: &World) -> Facts {
    let mut values = world.values.clone();
    values.insert(topic(), BTreeMap::new());
    Facts { observed: world.cluster.clone(), values, staying: ids(&[1, 2, 3]), ..Facts::default() }
}

/// The number of the refusals and of the notes, each of which has this text.
#[track_caller]
fn count(world: &World, facts: &Facts, text: &str) -> (usize, usize) {
    let Feasibility { refusals, notes } = judge(facts, &world.goal, world.throttle, &world.moving);
    assert!(refusals.iter().map(|it| &it.text).chain(&notes).all(|it| it.contains(text)), "{refusals:?} {notes:?}");
    (refusals.len(), notes.len())
}

#[test]
fn a_list_is_refused_if_the_moves_would_lower_the_rate_of_its_replicas() {
    // t-0 moves from the brokers 4 and 1 to 2 and 1. The topic u stays on 1 and 3.
    let mut world = World::new(1, MIB);
    let other = Partition { topic: "u".to_owned(), replicas: ids(&[1, 3]), bytes: 1, ..Partition::default() };
    world.cluster.layout.partitions.push(other);
    let (leaders, followers) = ((Key::Leaders, Key::LeaderRate), (Key::Followers, Key::FollowerRate));
    for ((list, key), items, rate, refusals) in [
        (followers, "*", None, 1),
        (leaders, "5:1, 0:1", None, 1),
        (leaders, "*", Some((broker(1), "2000000")), 1),
        (leaders, "*", Some((broker(1), "1000")), 0),
        (followers, "*", Some((Resource::Cluster, "1000")), 0),
        (followers, "0:3,0:2,1:1", None, 0),
        (followers, "", None, 0),
    ] {
        let mut facts = facts(&world);
        facts.values.insert(broker(1), BTreeMap::new());
        facts.values.insert(Resource::Topic("u".to_owned()), [(list.name().to_owned(), items.to_owned())].into());
        facts.values.extend(rate.clone().map(|(on, it)| (on, [(key.name().to_owned(), it.to_owned())].into())));
        assert_eq!(count(&world, &facts, "list as throttled: u; "), (refusals, 0), "{list:?} {items} {rate:?}");
        facts.observed.layout.partitions[1].bytes = 0;
        assert_eq!(count(&world, &facts, ""), (0, 0), "an empty topic has no traffic");
    }
}

#[test]
fn the_settings_that_an_earlier_change_has_left_refuse_nothing() {
    let mut world = World::new(6, MIB);
    world.start();
    let mut facts = Facts { values: world.values.clone(), ..facts(&World::new(6, MIB)) };
    facts.observed.layout.brokers.get_mut(&BrokerId(4)).expect("a broker").cordoned = vec!["/a".to_owned()];
    facts.observed.layout.partitions[0].replicas = ids(&[1, 2]);
    (world.goal, world.throttle) = (Goal { drain: ids(&[1]), ..Goal::default() }, 1000);
    assert_eq!(count(&world, &facts, ""), (0, 0));
    world.moving = Moving::default();
    assert_eq!(count(&world, &facts, ""), (2, 0));
}

#[test]
fn a_failed_disk_refuses_a_drain_unless_the_broker_that_leaves_is_dead() {
    let mut world = World::new(6, MIB).with_zookeeper();
    world.break_disk(2);
    let text = "t-1 waits for its replica on broker 2: the log directory /z is offline";
    assert_eq!(count(&world, &facts(&world), text), (1, 0));
    world.set_up(4, false);
    world.cluster.layout.partitions.iter_mut().for_each(|it| it.leader = it.replicas.last().copied());
    assert_eq!(count(&world, &facts(&world), text), (0, 1));
}

#[test]
fn a_replica_that_lags_is_only_mentioned() {
    let mut world = World::new(6, MIB).with_zookeeper();
    world.cluster.layout.partitions[0].in_sync = ids(&[4]);
    assert_eq!(count(&world, &facts(&world), "on broker 1: it is not in sync (such moves: 1)"), (0, 1));
}

#[test]
fn a_new_broker_gets_the_partitions_that_a_failed_disk_has_spared() {
    let mut world = World::new(12, MIB).with_zookeeper();
    world.goal = Goal { fill: ids(&[4]), ..Goal::default() };
    for it in &mut world.cluster.layout.partitions {
        it.replicas = ids(&[1 + it.index % 3, 1 + (it.index + 1) % 3]);
        (it.in_sync, it.leader) = (it.replicas.clone(), Some(it.replicas[0]));
    }
    world.break_disk(2);
    assert_eq!(count(&world, &facts(&world), ""), (0, 0));
    assert_eq!(world.settle(Mode::Run), Round::Done);
    assert!(world.replicas().iter().any(|it| it.contains(&BrokerId(4))));
}

#[test]
fn a_deletion_is_mentioned_if_it_waits_for_a_broker_that_will_not_return() {
    let mut world = World::new(0, MIB).with_zookeeper();
    let notes = |world: &World, brokers: &[i32]| {
        let deleted = [("gone".to_owned(), ids(brokers).into_iter().collect())].into();
        count(world, &Facts { deleted, ..facts(world) }, "their names stay taken: gone;")
    };
    assert_eq!([notes(&world, &[1, 4]), notes(&world, &[1, 9])], [(0, 0), (0, 1)]);
    [2, 4].into_iter().for_each(|id| world.set_up(id, false));
    assert_eq!([notes(&world, &[1, 4]), notes(&world, &[1, 2])], [(0, 1), (0, 0)]);
}

#[test]
fn a_cordon_refuses_no_copy_that_runs_already() {
    let mut world = World::new(1, MIB).with_removed_directory();
    world.goal.drain.clear();
    world.cluster.can_cordon = true;
    world.broker(1).cordoned = vec!["/b".to_owned()];
    assert_eq!(count(&world, &facts(&world), "cordoned.log.dirs"), (1, 0));
    world.broker(1).directories[1].arriving = vec![(0, 1000)];
    world.cluster.future_logs.insert((("t".to_owned(), 0), BrokerId(1)), ("/b".to_owned(), 1000));
    assert_eq!(count(&world, &facts(&world), ""), (0, 0));
}
