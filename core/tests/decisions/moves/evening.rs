//! Copies that even out the disks of a broker, or empty one: their end, their turns, a crash, and what stops them.

use kafka_node_core::membership::placement::{BrokerDisks, Disk, Job};

use super::*;

const ONE: BrokerId = BrokerId(1);

impl World {
    /// Broker 1 has 8 of the 24 partitions, all in `/a`. `/b` is new.
    fn with_new_disk() -> World {
        let mut world = World::new(24, 200 * MIB).with_removed_directory();
        world.broker(1).directories[0].partitions = (0..24).step_by(3).collect();
        let disks = ["/a", "/b"].map(|it| Disk { paths: vec![it.to_owned()], capacity: 9000 * MIB, is_tight: false });
        let disks = vec![BrokerDisks { broker: ONE, disks: disks.to_vec() }];
        world.goal = Goal { job: Some(Job::Balance), disks, ..Goal::default() };
        world
    }

    /// The same broker loses `/a` instead.
    fn with_removed_disk(self) -> World {
        let directories = Vec::from_iter(self.goal.disks.iter().map(|it| (it.broker, "/a".to_owned())));
        World { goal: Goal { directories, ..Goal::default() }, ..self }
    }

    /// Three brokers have the same eight partitions in `/a`, and a new `/b`.
    fn with_three_new_disks() -> World {
        let mut world = World::with_new_disk();
        world.cluster.layout.partitions.truncate(8);
        for it in &mut world.cluster.layout.partitions {
            (it.replicas, it.in_sync, it.leader) = (ids(&[1, 2, 3]), ids(&[1, 2, 3]), Some(ONE));
        }
        world.broker(1).directories[0].partitions = (0..8).collect();
        for id in [2, 3] {
            let directories = world.broker(1).directories.clone();
            world.broker(id).directories = directories;
            let disks = world.goal.disks[0].disks.clone();
            world.goal.disks.push(BrokerDisks { broker: BrokerId(id), disks });
        }
        world
    }

    /// Lets 2 s pass, completes the copies between directories, and returns their number.
    fn complete_copies(&mut self) -> usize {
        let copies = std::mem::take(&mut self.cluster.future_logs);
        self.cluster.now = Moment::from_origin(self.cluster.now.since_origin() + Duration::from_secs(2));
        for ((of, id), (to, _)) in &copies {
            let at = self.position(of);
            assert!(self.get(&broker(id.0), Key::DirectoryRate).is_some(), "a copy without a throttle");
            for directory in &mut self.broker(id.0).directories {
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
        let mut world = World { crash_after, ..World::with_new_disk() };
        assert_eq!(world.even_out(|_| {}), 4, "{crash_after:?}");
        assert_eq!(world.values, World::with_new_disk().values);
        assert!(world.moving.is_clean());
    }
}

#[test]
fn the_copies_end_although_the_disk_never_becomes_even() {
    let undo = |world: &mut World| {
        if !world.moving.has_batch() {
            world.broker(1).directories = World::with_new_disk().broker(1).directories.clone();
        }
    };
    let mut world = World::with_new_disk();
    let copies = world.even_out(undo);
    assert!((8..12).contains(&copies), "{copies}");
    world.moving = world.moving.clone().inherited();
    assert_eq!(world.even_out(|_| {}), 4, "the next job begins afresh");
}

#[test]
fn the_replicas_of_a_partition_take_turns_also_if_the_worker_changes() {
    let jobs = [(World::with_three_new_disks(), 12), (World::with_three_new_disks().with_removed_disk(), 24)];
    for ((mut world, expected), takeover) in jobs.iter().flat_map(|job| (0..60).map(|it| (job.clone(), it))) {
        let mut ended = BTreeMap::<PartitionId, Moment>::new();
        let mut copies = 0;
        let mut has_waited = false;
        for number in 0.. {
            assert!(number < 300, "the copies do not end: {:?}", world.moving);
            if number == takeover {
                world.moving = serde_json::from_str(&world.stored).expect("a document");
            }
            let round = world.round(Mode::Run);
            if round == Round::Done {
                break;
            }
            has_waited |= matches!(&round, Round::Waits(why) if why.contains("until Linux has written"));
            let now = world.cluster.now;
            for (of, _) in world.cluster.future_logs.keys() {
                let last = ended.insert(of.clone(), now);
                assert!(last.is_none_or(|at| now.since(at) >= Duration::from_secs(35)), "{of:?}, {takeover}");
            }
            copies += world.complete_copies();
        }
        assert_eq!((copies, has_waited), (expected, true), "{takeover}");
    }
}

#[test]
fn a_copy_that_does_not_catch_up_is_named_and_a_pause_or_an_abort_cancels_it() {
    for mode in [Mode::Pause, Mode::Abort] {
        let mut world = World::with_new_disk();
        world.start();
        let healthy = world.clone();
        world.cluster.behind.insert(ONE);
        assert_waits(world.stuck(Mode::Run), "broker 1: it does not catch up; raise the throttle");
        for mut world in [world, healthy] {
            assert_eq!((world.settle(mode), world.complete_copies()), (Round::Done, 0));
            assert_eq!(world.values, World::with_new_disk().values);
        }
    }
}

#[test]
fn the_job_stops_before_a_copy_fills_a_disk() {
    // The two copies that run lack 400 MB.
    for (directory, enough, too_little, cause) in
        [(0, 200, 199, "/a of broker 1 is about to fill up"), (1, 900, 899, "no longer fits into /b of broker 1")]
    {
        let mut world = World::with_new_disk();
        world.start();
        world.broker(1).directories[directory].space = Some(Space { total: 10_000 * MIB, free: enough * MIB });
        assert_eq!(world.round(Mode::Run), Round::Continues);
        world.broker(1).directories[directory].space = Some(Space { total: 10_000 * MIB, free: too_little * MIB });
        let round = world.round(Mode::Run);
        assert!(matches!(&round, Round::Outdated(why) if why.contains(cause)), "{round:?}");
        // The duty of a job that has stopped.
        assert_eq!((world.settle(Mode::Pause), world.complete_copies()), (Round::Done, 0));
    }
}

#[test]
fn a_removal_cancels_its_copies_before_they_fill_a_disk_and_continues_when_there_is_room() {
    let space = |free| Some(Space { total: 10_000 * MIB, free: free * MIB });
    for (can_cordon, is_paused) in [(false, false), (true, false), (true, true)] {
        let mut world = World::with_new_disk().with_removed_disk();
        world.cluster.can_cordon = can_cordon;
        world.start();
        // The two copies that run lack 400 MB.
        world.broker(1).directories[1].space = space(900);
        assert_eq!(world.round(Mode::Run), Round::Continues);
        assert_waits(world.clone().stuck(Mode::Pause), "it is being copied");
        world.broker(1).directories[1].space = space(899);
        if !is_paused {
            let round = world.round(Mode::Run);
            assert!(matches!(&round, Round::Outdated(why) if why.contains("no longer fits into /b")), "{round:?}");
        }
        assert_eq!((world.stuck(Mode::Pause), world.complete_copies()), (Round::Done, 0));
        assert_waits(world.stuck(Mode::Run), "no other log directory of broker 1 would keep 15% of its disk free");
        world.broker(1).directories[1].space = space(9000);
        assert_eq!(world.even_out(|_| {}), 8);
    }
}

#[test]
fn a_removal_ends_with_single_replicas_with_a_full_source_and_with_empty_replicas_on_a_full_target() {
    const FULL: Option<Space> = Some(Space { total: 10_000 * MIB, free: MIB });
    let mut world = World::with_new_disk().with_removed_disk();
    for it in &mut world.cluster.layout.partitions {
        (it.replicas, it.in_sync, it.leader) = (vec![ONE], vec![ONE], Some(ONE));
    }
    world.broker(1).directories[0].space = FULL;
    assert_eq!(world.even_out(|_| {}), 8);

    let mut world = World::with_three_new_disks().with_removed_disk();
    world.cluster.layout.partitions.iter_mut().for_each(|it| it.bytes = 0);
    world.broker(1).directories[1].space = FULL;
    world.start();
    assert_eq!(world.round(Mode::Run), Round::Continues);
    assert_eq!(world.even_out(|_| {}), 24);
    assert!(world.cluster.now.since_origin() < Duration::from_secs(35), "empty replicas need no turns");
}

#[test]
fn a_directory_that_fails_between_two_batches_stops_the_job() {
    let mut world = World::with_new_disk();
    world.start();
    world.complete_copies();
    world.round(Mode::Run);
    assert!(!world.moving.has_batch());
    world.broker(1).offline.push("/z".to_owned());
    let round = world.round(Mode::Run);
    assert!(matches!(&round, Round::Outdated(why) if why.contains("/z of broker 1 is offline")), "{round:?}");
}

#[test]
fn a_copy_is_behind_if_its_partition_grows_faster() {
    let (mut world, mut stalls) = (World::with_new_disk(), Stalls::default());
    world.cluster.future_logs.insert((("t".to_owned(), 0), ONE), ("/b".to_owned(), 0));
    let mut is_behind = |second, bytes: u64, copied: u64| {
        world.cluster.layout.partitions[0].bytes = bytes;
        world.cluster.future_logs.values_mut().for_each(|it| it.1 = copied);
        stalls.behind(Moment::from_origin(Duration::from_secs(second)), &world.cluster).contains(&ONE)
    };
    assert_eq!([is_behind(0, 100, 0), is_behind(50, 100, 10), is_behind(90, 200, 60)], [false, false, true]);
}
