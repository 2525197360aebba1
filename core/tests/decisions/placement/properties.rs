//! Random clusters, with fixed seeds. [`Cluster`] checks the rules of every single move.

use kafka_node_core::membership::placement::{Goal, Move};
use kafka_node_core::model::{BrokerId, Rng};

use super::cluster::{Cluster, GB, drain, fill};

pub fn between(rng: &mut Rng, least: i32, most: i32) -> i32 {
    least + rng.below((most - least + 1) as u64) as i32
}

/// Runs `test` with each seed. The output of a failed test ends with its seed.
pub fn seeds(count: u64, test: impl Fn(&mut Rng)) {
    for seed in 0..count {
        println!("seed {seed}");
        test(&mut Rng::new(seed));
    }
}

/// Adds topics on the first `old` brokers. A quarter of them is empty, and the sizes of the others differ widely.
pub fn add_topics(rng: &mut Rng, cluster: &mut Cluster, topics: i32, old: i32) {
    for _ in 0..topics {
        let (topic, factor) = (format!("t{}", cluster.layout.partitions.len()), between(rng, 1, 3.min(old)));
        let (size, start) = (if rng.chance(25) { 0 } else { (GB / 1000) << rng.below(6) }, between(rng, 0, old));
        for index in 0..between(rng, 1, 2 * old) {
            let replicas: Vec<i32> = (0..factor).map(|n| (start + index + n) % old + 1).collect();
            cluster.add(&topic, index, size * (50 + rng.below(100)), &replicas);
        }
    }
}

/// A cluster with any mix of racks, small disks, stopped brokers and goals.
pub fn troubled(rng: &mut Rng) -> (Cluster, Goal) {
    let (old, new, racks) = (between(rng, 2, 7), between(rng, 0, 3), rng.below(4));
    let letters: String =
        (0..old + new).filter(|_| racks > 0).map(|_| char::from(b'a' + rng.below(racks) as u8)).collect();
    let (mut cluster, mut goal) = (Cluster::new(old + new).racks(&letters), Goal::default());
    for id in 1..=old + new {
        let sizes: Vec<u64> = (0..rng.below(4)).map(|_| 5 + rng.below(60)).collect();
        cluster = cluster.disks(id, &sizes);
        if id > old {
            goal.fill.push(BrokerId(id));
        } else if rng.chance(20) {
            goal.drain.push(BrokerId(id));
        } else if sizes.len() > 1 && rng.chance(25) {
            goal.directories.push((BrokerId(id), "/d0".to_owned()));
        }
    }
    let topics = between(rng, 1, 10);
    add_topics(rng, &mut cluster, topics, old);
    ((1..=old + new).filter(|_| rng.chance(10)).fold(cluster, Cluster::stop), goal)
}

/// A cluster with room and many partitions, and the numbers of its old and of all brokers.
pub fn healthy(rng: &mut Rng) -> (Cluster, i32, i32) {
    let old = between(rng, 3, 9);
    let all = old + between(rng, 1, 3);
    let mut cluster = Cluster::new(all);
    add_topics(rng, &mut cluster, 40, old);
    (cluster, old, all)
}

/// Changes every size by a percentage in this range.
pub fn drift(rng: &mut Rng, cluster: &mut Cluster, least: i32, most: i32) {
    for partition in &mut cluster.layout.partitions {
        partition.bytes = partition.bytes * (100 + between(rng, least, most)) as u64 / 100;
    }
}

pub fn assert_near(what: &str, value: u64, aim: u64, percent: u64) {
    assert!(value.abs_diff(aim) * 100 <= aim * percent, "{what}: {value} is not within {percent}% of {aim}");
}

#[test]
fn everything_that_must_move_does_or_is_named() {
    seeds(400, |rng| {
        let (mut cluster, goal) = troubled(rng);
        cluster.finish(&goal);
        let brokers = &cluster.layout.brokers;
        let in_directory = goal.directories.iter().any(|(id, _)| match brokers[id].directories.first() {
            Some(directory) => !directory.partitions.is_empty(),
            None => cluster.replicas(id.0) > 0,
        });
        let is_left = in_directory || goal.drain.iter().any(|id| cluster.replicas(id.0) > 0);
        assert_eq!(is_left, !cluster.plan(&goal).unplaced.is_empty());
    });
}

#[test]
fn batches_end_while_partitions_grow_and_topics_appear() {
    seeds(150, |rng| {
        let (mut cluster, goal) = troubled(rng);
        let (all, mut topics) = (cluster.layout.brokers.len() as i32, 0..3);
        cluster.finish_in_batches(&goal, |cluster, _| {
            drift(rng, cluster, 0, 1);
            if rng.chance(30) && topics.next().is_some() {
                add_topics(rng, cluster, 1, all);
            }
            1 + rng.below(10) as usize
        });
    });
}

#[test]
fn a_fill_copies_the_share_and_changes_only_the_leaders_that_it_takes() {
    seeds(60, |rng| {
        let (before, old, all) = healthy(rng);
        let (goal, mut cluster) = (fill(&(old + 1..=all).collect::<Vec<_>>()), before.clone());
        let share = (1..=all).map(|id| cluster.bytes(id)).sum::<u64>() / all as u64;
        let copied = cluster.finish(&goal);
        assert_eq!(copied, before.plan(&goal).bytes, "the first plan was not complete");
        assert_near("copied", copied, share * (all - old) as u64, 2);
        let partitions = &cluster.layout.partitions;
        let empty = || partitions.iter().filter(|it| it.bytes == 0).flat_map(|it| &it.replicas);
        for id in old + 1..=all {
            assert_near("bytes", cluster.bytes(id), share, 2);
            // Several new brokers compete for the leaders of the partitions that they share.
            let (has, share) = (cluster.leaders(id), partitions.len() / all as usize);
            assert!(if all == old + 1 { has + 1 >= share } else { has * 4 >= share * 3 }, "{has} of {share} leaders");
            assert!(empty().filter(|it| it.0 == id).count().abs_diff(empty().count() / all as usize) <= 1);
        }
        let changed = before.layout.partitions.iter().zip(partitions).filter(|(a, b)| a.replicas[0] != b.replicas[0]);
        let taken = partitions.len() / all as usize * (all - old) as usize;
        assert!(changed.count() <= taken);
    });
}

#[test]
fn a_drain_copies_only_what_leaves_largest_first() {
    seeds(60, |rng| {
        let (mut cluster, _, all) = healthy(rng);
        let goal = drain(&[1]);
        let sizes = cluster.plan(&goal).moves.into_iter().map(|it| match it {
            Move::Replicas { partition, .. } | Move::Directory { partition, .. } => {
                cluster.layout.partitions[partition].bytes
            }
        });
        assert!(sizes.rev().is_sorted());
        let (held, fullest) = (cluster.bytes(1), (2..=all).map(|id| cluster.bytes(id)).max());
        assert_eq!(cluster.finish(&goal), held);
        assert_eq!(cluster.replicas(1), 0);
        assert!((2..=all).map(|id| cluster.bytes(id)).max() <= fullest.max(Some(held)));
    });
}

#[test]
fn batches_copy_as_much_as_one_plan() {
    seeds(30, |rng| {
        let (mut cluster, old, all) = healthy(rng);
        if rng.chance(50) {
            cluster = cluster.racks(&"abc".repeat(4));
        }
        let goal =
            Goal { drain: vec![BrokerId(1); rng.below(2) as usize], ..fill(&(old + 1..=all).collect::<Vec<_>>()) };
        let planned = cluster.plan(&goal).bytes;
        let copied = cluster.finish_in_batches(&goal, |_, _| 1 + rng.below(40) as usize);
        assert_near("copied", copied, planned, 8);
    });
}

#[test]
fn a_finished_fill_stays_finished_when_sizes_drift() {
    seeds(200, |rng| {
        let (old, topics) = (between(rng, 1, 8), between(rng, 1, 20));
        let mut cluster = Cluster::new(old + 2).racks(&"abc".repeat(4 * rng.below(2) as usize));
        add_topics(rng, &mut cluster, topics, old);
        let goal = fill(&[old + 1, old + 2][..=rng.below(2) as usize]);
        cluster.finish(&goal);
        drift(rng, &mut cluster, -3, 3);
        assert_eq!(cluster.plan(&goal).moves, []);
    });
}
