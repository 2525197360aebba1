//! Copies that even out the disks of a broker: their end, a crash, and an abort.

use kafka_node_core::membership::placement::{BrokerDisks, Disk, Job};

use super::*;

const ONE: BrokerId = BrokerId(1);

impl World {
    /// Broker 1 has 8 of the 24 partitions, all in `/a`. `/b` is new.
    fn with_new_disk(finishes_copies: bool) -> World {
        let mut world = World::new(24, 200 * MIB).with_removed_directory();
        world.broker(1).directories[0].partitions = (0..24).step_by(3).collect();
        let disks = ["/a", "/b"].map(|it| Disk { paths: vec![it.to_owned()], capacity: 9000 * MIB, is_tight: false });
        let disks = vec![BrokerDisks { broker: ONE, disks: disks.to_vec(), finishes_copies }];
        world.goal = Goal { job: Some(Job::Balance), disks, ..Goal::default() };
        world
    }

    /// Completes the copies between directories, and returns their number.
    fn complete_copies(&mut self) -> usize {
        let copies = std::mem::take(&mut self.cluster.future_logs);
        for ((of, _), (to, _)) in &copies {
            let at = self.position(of);
            assert!(self.get(&broker(1), Key::DirectoryRate).is_some(), "a copy without a throttle");
            for directory in &mut self.broker(1).directories {
                directory.partitions.retain(|it| *it != at);
                directory.partitions.extend((directory.path == *to).then_some(at));
                directory.partitions.sort_unstable();
            }
        }
        copies.len()
    }

    /// Returns the number of copies. `after_copies` may change the cluster.
    fn even_out(&mut self, after_copies: impl Fn(&mut World)) -> usize {
        let mut copies = 0;
        for _ in 0..200 {
            if self.round(Mode::Run) == Round::Done {
                return copies;
            }
            copies += self.complete_copies();
            after_copies(self);
        }
        panic!("the copies do not end: {:?}", self.moving);
    }
}

#[test]
fn half_of_the_replicas_move_once_despite_a_crash_after_any_effect() {
    for crash_after in (0..20).map(Some) {
        let mut world = World { crash_after, ..World::with_new_disk(true) };
        assert_eq!(world.even_out(|_| {}), 4, "{crash_after:?}");
        assert_eq!(world.values, World::with_new_disk(true).values);
        assert!(world.moving.is_clean() && world.moving.evening.warning().is_none());
    }
}

#[test]
fn the_copies_end_although_the_disk_never_becomes_even() {
    let undo = |world: &mut World| {
        if !world.moving.has_batch() {
            world.broker(1).directories = World::with_new_disk(true).broker(1).directories.clone();
        }
    };
    let mut world = World::with_new_disk(true);
    let copies = world.even_out(undo);
    assert!((8..12).contains(&copies), "{copies}");
    world.moving = world.moving.clone().inherited();
    assert_eq!(world.even_out(|_| {}), 4, "the next job begins afresh");
}

#[test]
fn an_abort_lets_the_copies_end_where_a_cancelled_one_would_pause_the_cleaning() {
    let mut fixed = World::with_new_disk(false);
    fixed.start();
    assert_eq!((fixed.settle(Mode::Abort), fixed.complete_copies()), (Round::Done, 0));
    assert_eq!(fixed.moving.evening.warning(), None);

    let mut world = World::with_new_disk(true);
    world.start();
    // Also if the next change inherits them.
    (world.goal, world.moving) = (Goal::default(), world.moving.clone().inherited());
    assert_waits(world.settle(Mode::Abort), "broker 1 completes its copy of t-");
    assert_eq!(world.complete_copies(), 2);
    assert_eq!((world.settle(Mode::Abort), world.complete_copies()), (Round::Done, 0));
    assert_eq!((&world.values, world.moving.evening.warning()), (&fixed.values, None));
}

#[test]
fn only_an_operator_cancels_a_stuck_copy_and_then_learns_of_the_restart() {
    let mut stalled = World::with_new_disk(true);
    stalled.start();
    let mut behind = stalled.clone();
    stalled.cluster.stalled.insert(ONE);
    behind.cluster.behind.insert(ONE);
    assert_waits(stalled.stuck(Mode::Run), "broker 1 has stopped copying");
    assert_eq!(stalled.cluster.future_logs.len(), 2);
    for (mut world, mode) in [(stalled.clone(), Mode::Pause), (stalled, Mode::Abort), (behind, Mode::Abort)] {
        world.crash_after = Some(1);
        assert_eq!((world.settle(mode), world.complete_copies()), (Round::Done, 0));
        let stored: Moving = serde_json::from_str(&world.stored).expect("a document");
        assert!(stored.evening.warning().is_some_and(|it| it.contains("on broker 1") && it.contains("roll restart")));
    }
}

#[test]
fn a_copy_is_behind_if_its_partition_grows_faster() {
    let (mut world, mut stalls) = (World::with_new_disk(true), Stalls::default());
    world.cluster.future_logs.insert((("t".to_owned(), 0), ONE), ("/b".to_owned(), 0));
    let mut is_behind = |second, bytes: u64, copied: u64| {
        world.cluster.layout.partitions[0].bytes = bytes;
        world.cluster.future_logs.values_mut().for_each(|it| it.1 = copied);
        stalls.behind(Moment::from_origin(Duration::from_secs(second)), &world.cluster).contains(&ONE)
    };
    assert_eq!([is_behind(0, 100, 0), is_behind(50, 100, 10), is_behind(90, 200, 60)], [false, false, true]);
}
