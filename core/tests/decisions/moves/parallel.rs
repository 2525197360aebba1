//! Moves that join the batch, start and end while others run.

use kafka_node_core::membership::moves::{RoundTiming, Scope};

use super::*;

fn at(second: u64) -> Moment {
    Moment::from_origin(Duration::from_secs(second))
}

impl World {
    fn hurries(&self) -> bool {
        decide(&self.cluster, &self.values, &self.goal, self.throttle, Mode::Run, &self.moving).hurries
    }

    /// Completes the first reassignment, and returns its position.
    fn copy_one(&mut self) -> usize {
        let (id, to) = self.cluster.reassignments.pop_first().expect("a reassignment");
        let at = self.position(&id);
        let it = &mut self.cluster.layout.partitions[at];
        (it.leader, it.replicas, it.in_sync) = (Some(to[0]), to.clone(), to);
        at
    }
}

#[test]
fn a_move_that_ends_is_replaced_while_another_one_runs_unless_that_is_behind() {
    for (behind, moves) in [(vec![], 2), (ids(&[1, 2, 3]), 1)] {
        let mut world = World::new(6, 1000 * MIB);
        world.start();
        world.copy_one();
        let other = world.cluster.reassignments.keys().next().cloned().expect("a second move");
        world.cluster.behind = behind.into_iter().collect();
        (0..3).for_each(|_| drop(world.round(Mode::Run)));
        assert!(world.cluster.reassignments.len() == moves && world.cluster.reassignments.contains_key(&other));
        let progress = world.moving.progress.map(|it| (it.partitions_left, it.bytes_left));
        assert_eq!((world.moving.batch.len(), progress), (moves, Some((5, 5000 * MIB))));
    }
}

#[test]
fn of_two_moves_that_are_behind_the_one_that_has_copied_less_is_cancelled() {
    let before = World::new(2, 1000 * MIB).with_zookeeper();
    for (kept, cancelled) in [(0, 1), (1, 0)] {
        let mut world = before.clone();
        world.start();
        let id = ("t".to_owned(), kept);
        world.cluster.sizes = (1..=3).map(|it| ((id.clone(), BrokerId(it)), MIB)).collect();
        world.cluster.behind = ids(&[1, 2, 3]).into_iter().collect();
        (0..40).for_each(|_| drop(world.round(Mode::Run)));
        world.cluster.behind.clear();
        world.stuck(Mode::Run);
        assert_eq!(Vec::from_iter(world.cluster.reassignments.keys()), [&id]);
        assert_eq!(world.replicas()[cancelled], before.replicas()[cancelled]);
        assert_eq!(world.moving.progress.as_ref().map(|it| it.partitions_left), Some(2));
        assert_eq!(world.settle(Mode::Run), Round::Done);
    }
}

#[test]
fn a_copy_that_is_far_advanced_or_in_sync_is_not_cancelled_for_being_behind() {
    for is_in_sync in [false, true] {
        let mut world = World::new(2, 1000 * MIB).with_zookeeper();
        world.start();
        for (id, to) in world.cluster.reassignments.clone() {
            match is_in_sync {
                true => world.cluster.layout.partitions[id.1 as usize].in_sync.extend(to),
                false => world.cluster.sizes.extend(to.iter().map(|it| ((id.clone(), *it), world.throttle * 301))),
            }
        }
        world.cluster.behind = ids(&[1, 2, 3]).into_iter().collect();
        (0..40).for_each(|_| drop(world.round(Mode::Run)));
        assert_eq!(world.cluster.reassignments.len(), 2, "in sync: {is_in_sync}");
    }
}

#[test]
fn only_the_next_portion_is_throttled_in_advance_and_no_round_hurries_while_it_cannot_start() {
    let mut world = World::new(600, MIB / 2);
    world.stuck(Mode::Run);
    let listed = world.get(&topic(), Key::Followers).expect("a list").split(',').count();
    assert_eq!((world.cluster.reassignments.len(), listed, world.hurries()), (100, 200, false));
}

#[test]
fn a_few_rounds_hurry_for_the_last_small_moves() {
    let mut world = World::new(2, 0);
    world.start();
    assert!(world.hurries());
    (0..20).for_each(|_| drop(world.round(Mode::Run)));
    assert!(!world.hurries());
}

#[test]
fn a_move_that_ends_loses_its_throttle_before_an_election_and_before_the_next_plan() {
    for is_displaced in [false, true] {
        let mut world = World::new(1, 1000 * MIB);
        world.start();
        if is_displaced {
            world.copy()
        } else {
            _ = world.copy_one()
        }
        let leader = world.cluster.layout.partitions[0].leader;
        world.cluster.scope = Scope::StartOnly;
        world.stuck(Mode::Run);
        assert!(world.hurries() && world.cluster.layout.partitions[0].leader == leader);
        world.cluster.scope = Scope::Batch;
        world.round(Mode::Run);
        assert_eq!(world.get(&topic(), Key::Followers), None);
    }
}

#[test]
fn a_full_directory_that_is_cordoned_holds_up_no_move() {
    let mut world = World::new(1, 100 * MIB);
    world.cluster.layout.brokers.remove(&BrokerId(3));
    world.values.remove(&broker(3));
    let directory = |path: &str, free| Directory {
        path: path.to_owned(),
        space: Some(Space { total: 0, free }),
        ..Directory::default()
    };
    world.broker(2).directories = vec![directory("/a", MIB), directory("/b", 500 * MIB)];
    world.broker(2).cordoned = vec!["/a".to_owned()];
    assert_eq!(world.settle(Mode::Run), Round::Done);
}

#[test]
fn a_crash_while_the_batch_grows_leaves_nothing_that_an_abort_misses() {
    let before = World::new(6, 1000 * MIB);
    for (rounds, effects) in (1..5).flat_map(|rounds| (1..8).map(move |effects| (rounds, effects))) {
        let mut world = before.clone();
        world.start();
        let mut expected = before.replicas();
        let ended = world.copy_one();
        (expected[ended], world.crash_after) = (world.replicas()[ended].clone(), Some(effects));
        (0..rounds).for_each(|_| drop(world.round(Mode::Run)));
        world.moving = serde_json::from_str(&world.stored).expect("a document");
        assert_eq!(world.settle(Mode::Abort), Round::Done);
        assert_eq!((world.replicas(), &world.values), (expected, &before.values), "{rounds} {effects}");
    }
}

#[test]
fn a_broker_takes_part_in_a_hundred_moves_and_inherits_fifty_leaders_at_a_time() {
    let mut world = World::new(600, 0);
    world.stuck(Mode::Run);
    assert_eq!((world.cluster.reassignments.len(), world.moving.batch.len()), (100, 400));
    let mut world = World::new(600, 0).with_zookeeper();
    world.stuck(Mode::Run);
    assert_eq!(world.cluster.reassignments.len(), 50);

    let mut world = World::new(600, 0);
    world.cluster.layout.brokers.remove(&BrokerId(3));
    world.cluster.layout.partitions.iter_mut().for_each(|it| (it.replicas, it.in_sync) = (ids(&[4, 1]), ids(&[4, 1])));
    world.values.remove(&broker(3));
    world.stuck(Mode::Run);
    let heirs = |id| world.cluster.reassignments.values().filter(|to| to[0] == BrokerId(id)).count();
    assert_eq!(heirs(1).max(heirs(2)), 50);
}

#[test]
fn rounds_between_writes_start_a_whole_batch_of_empty_partitions_without_a_write_or_a_setting() {
    let mut world = World::new(400, 0);
    world.start();
    let (saves, values) = (world.saves, world.values.clone());
    world.cluster.scope = Scope::StartOnly;
    for _ in 0..8 {
        world.copy();
        world.round(Mode::Run);
    }
    assert_eq!(world.replicas().iter().filter(|it| it.contains(&BrokerId(4))).count(), 0);
    assert_eq!((world.saves, &world.values), (saves, &values));
}

#[test]
fn a_part_of_the_topics_proves_no_goal() {
    let mut world = World::new(0, 0);
    world.cluster.scope = Scope::Batch;
    assert_eq!(world.stuck(Mode::Run), Round::Continues);
}

#[test]
fn metadata_that_goes_back_to_before_the_end_of_a_move_makes_no_plan() {
    let mut world = World::new(6, 1000 * MIB);
    world.start();
    let old = world.cluster.layout.clone();
    world.copy();
    world.cluster.scope = Scope::Batch;
    world.stuck(Mode::Run);
    (world.cluster.layout, world.cluster.scope) = (old, Scope::Whole);
    assert_waits(world.stuck(Mode::Run), "Kafka has not shown yet how the move has ended");
    assert!(!world.moving.has_batch());
}

#[test]
fn a_value_that_the_brokers_show_late_is_not_taken_for_the_operators() {
    let mut world = World::new(6, MIB);
    world.start();
    let first = world.values.clone();
    let mut written = Vec::new();
    for throttle in [5, 6, 7] {
        (world.throttle, world.values) = (throttle, first.clone());
        world.round(Mode::Run);
        written.push(world.values.clone());
    }
    world.values = written.swap_remove(0);
    assert_eq!(world.settle(Mode::Abort), Round::Done);
    assert_eq!(world.values, World::new(6, MIB).values);
}

#[test]
fn a_batch_that_0_3_0_has_only_chosen_is_stored_before_it_starts() {
    let mut world = World::new(2, MIB);
    let batch = r#"{"batch": [{"of": ["t", 0], "from": [4, 1], "to": [2, 1]}], "is_begun": false, "later": [1, 0]}"#;
    world.moving = serde_json::from_str(batch).expect("a document");
    world.round(Mode::Run);
    let stored: Moving = serde_json::from_str(&world.stored).expect("a document");
    assert!(stored.is_begun && stored.batch.len() == 1 && stored.later.0 == 1 && !world.cluster.is_reassigning());
    assert_eq!(world.settle(Mode::Run), Round::Done);
}

#[test]
fn moves_run_together_only_if_they_fit_into_each_directory_that_kafka_may_pick() {
    let mut world = World::new(3, 100 * MIB).with_zookeeper();
    world.cluster.layout.brokers.remove(&BrokerId(3));
    world.values.remove(&broker(3));
    for (it, replicas) in world.cluster.layout.partitions.iter_mut().zip([[4, 1], [4, 1], [1, 2]]) {
        (it.replicas, it.in_sync, it.leader) = (ids(&replicas), ids(&replicas), Some(BrokerId(replicas[0])));
    }
    // The plan has room for both, in its order. The moves of a batch may start in any.
    let directory = |path: &str, free, partitions| Directory {
        path: path.to_owned(),
        space: Some(Space { total: 0, free }),
        partitions,
        arriving: Vec::new(),
    };
    world.broker(2).directories = vec![directory("/a", 250 * MIB, vec![]), directory("/b", 150 * MIB, vec![2])];
    world.start();
    assert_eq!(world.cluster.reassignments.len(), 1);
}

#[test]
fn all_topics_are_read_at_once_for_an_idle_broker_but_never_most_of_the_time() {
    let (mut world, mut pace) = (World::new(6, 1000 * MIB), RoundTiming::default());
    let scope =
        |pace: &RoundTiming, world: &World, second| pace.scope(at(second), Some(at(0)), Mode::Run, &world.moving);
    assert_eq!(scope(&pace, &world, 0), Scope::Whole);
    world.start();
    pace.has_looked(Scope::Whole, at(0), at(1));
    world.cluster.scope = Scope::Batch;
    assert_eq!([1, 120, 121].map(|it| scope(&pace, &world, it)), [Scope::StartOnly, Scope::Batch, Scope::Whole]);
    world.copy_one();
    world.round(Mode::Run);
    assert_eq!([3, 4].map(|it| scope(&pace, &world, it)), [Scope::Batch, Scope::Whole]);
}

#[test]
fn a_broker_whose_move_was_replaced_is_not_behind() {
    let (mut world, mut stalls) = (World::new(2, MIB), Stalls::default());
    for (second, index, copied) in [(0, 0, MIB - 1), (2, 1, 0), (60, 1, 100)] {
        let id = ("t".to_owned(), index);
        world.cluster.sizes = [((id.clone(), BrokerId(3)), copied)].into();
        world.cluster.reassignments = [(id, ids(&[3]))].into();
        assert!(stalls.behind(at(second), &world.cluster).is_empty(), "{second}");
    }
}

#[test]
fn empty_partitions_have_a_time_left() {
    let (mut meter, mut moving) = (Meter::default(), Moving::default());
    for second in 0..=10 {
        moving.progress = Some(MoveProgress { partitions_left: 2500 - 50 * second, ..MoveProgress::default() });
        let effects = vec![Effect::Save(Box::new(moving.clone()))];
        let mut decision = Decision { effects, moving, round: Round::Continues, hurries: false };
        meter.complete(at(second as u64), MIB, &mut decision);
        moving = decision.moving;
        assert_eq!(decision.effects, [Effect::Save(Box::new(moving.clone()))], "commands read only what is stored");
    }
    assert_eq!(moving.progress.as_ref().and_then(|it| it.seconds_left), Some(40));
    let text = moving.progress.expect("the progress").to_string();
    assert!(text.contains("partitions: 2000, about 40"), "{text}");
}

#[test]
fn what_a_new_plan_finds_is_no_progress() {
    let (mut world, mut meter) = (World::new(6, 1000 * MIB), Meter::default());
    world.start();
    for second in [0, 30] {
        world.round(Mode::Run);
        meter.measure(at(second), MIB, &Round::Continues, &mut world.moving);
        world.cluster.layout.partitions[5].bytes /= 2;
    }
    assert_eq!(world.moving.progress.map(|it| (it.bytes_left, it.rate)), Some((5500 * MIB, Some(0))));
}

#[test]
fn one_read_of_all_topics_serves_hundreds_of_the_last_elections() {
    let mut world = World { goal: Goal { fill: ids(&[4]), ..Goal::default() }, ..World::new(500, 0) };
    world.cluster.layout.partitions.iter_mut().for_each(|it| it.leader = Some(it.replicas[1]));
    assert_eq!([world.round(Mode::Run), world.round(Mode::Run)], [Round::Continues, Round::Done]);
}
