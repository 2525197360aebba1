//! A higher replication factor and an even cluster: examples, and random clusters with fixed seeds.

use std::collections::BTreeSet;

use kafka_node_core::membership::placement::{Goal, Job, uneven};
use kafka_node_core::model::{BrokerId, Rng};

use super::cluster::{Cluster, GB, fill};
use super::properties::{add_topics, assert_near, between, drift, healthy, seeds, troubled};
use super::{refusal, to};

fn raise(factor: usize, topics: &[&str]) -> Goal {
    let topics = topics.iter().map(|it| (*it).to_owned()).collect();
    Goal { job: Some(Job::Raise { factor, topics }), ..Goal::default() }
}

fn balance(cluster: &Cluster) -> Option<Goal> {
    uneven(&cluster.measured(), Goal { job: Some(Job::Balance), ..Goal::default() })
}

fn cordon(mut cluster: Cluster, id: i32) -> Cluster {
    cluster = cluster.disks(id, &[100]);
    cluster.layout.brokers.get_mut(&BrokerId(id)).unwrap().cordoned = vec!["/d0".to_owned()];
    cluster
}

#[test]
fn only_named_topics_with_too_few_replicas_grow_and_on_the_emptiest_brokers() {
    let cluster = Cluster::new(4).with(GB, &[2]).with(5 * GB, &[1]).with(GB, &[3, 2, 1]);
    assert_eq!(cluster.plan(&raise(2, &["t0", "t2"])).moves, [to(0, &[2, 4])]);
    assert_eq!(cluster.plan(&raise(2, &[])).moves, [to(1, &[1, 4]), to(0, &[2, 3])]);
    assert_eq!(cluster.plan(&Goal { spared: vec![BrokerId(4)], ..raise(2, &["t0"]) }).moves, [to(0, &[2, 3])]);
    assert_eq!(cordon(cluster, 4).plan(&raise(2, &["t0"])).moves, [to(0, &[2, 3])]);
}

#[test]
fn a_partition_that_cannot_grow_is_named() {
    let full_rack = Cluster::new(3).racks("aab").disks(3, &[1]).with(GB, &[1]);
    assert!(refusal(&full_rack, &raise(2, &[])).starts_with("t0-0 cannot move: no suitable broker would keep 15%"));
    assert!(refusal(&cordon(Cluster::new(2), 2).with(GB, &[1]), &raise(2, &[])).contains("fewer than 2 brokers"));
    assert!(refusal(&Cluster::new(3).with(GB, &[1]).stop(1), &raise(2, &[])).contains("no leader"));
}

#[test]
fn each_partition_reaches_the_factor_in_the_most_racks_or_is_named() {
    seeds(400, |rng| {
        let (before, factor) = (troubled(rng).0, between(rng, 2, 4) as usize);
        let (mut cluster, goal) = (before.clone(), raise(factor, &[]));
        let copied = cluster.finish_in_batches(&goal, |_, _| 1 + rng.below(20) as usize);
        let brokers = &cluster.layout.brokers;
        let racks = |ids: &[BrokerId]| BTreeSet::from_iter(ids.iter().filter_map(|id| brokers[id].rack.clone())).len();
        let (all, mut needed) = (racks(&Vec::from_iter(brokers.keys().copied())), 0);
        for (old, new) in before.layout.partitions.iter().zip(&cluster.layout.partitions) {
            let added = new.replicas.len() - old.replicas.len();
            assert!(new.replicas.starts_with(&old.replicas) && (added == 0 || new.replicas.len() == factor));
            assert_eq!(racks(&new.replicas), all.min(racks(&old.replicas) + added), "{old:?} to {new:?}");
            needed += added as u64 * old.bytes;
        }
        assert_eq!(copied, needed);
        let is_left = cluster.layout.partitions.iter().any(|it| it.replicas.len() < factor);
        assert_eq!(is_left, !cluster.plan(&goal).unplaced.is_empty());
    });
}

#[test]
fn an_even_cluster_needs_nothing_and_uneven_leaders_need_no_copy() {
    let mut cluster = Cluster::new(3).topic(60, GB, 3, 3);
    assert_eq!(balance(&cluster), None);
    assert_eq!(balance(&cluster.clone().with(GB, &[1])), None, "broker 1 has 1 % more than its share");
    cluster.layout.partitions.iter_mut().for_each(|it| it.replicas.sort());
    let goal = balance(&cluster).unwrap();
    assert_eq!(cluster.plan(&goal).moves.len(), 40);
    assert_eq!((cluster.finish(&goal), [1, 2, 3].map(|id| cluster.leaders(id))), (0, [20; 3]));
}

#[test]
fn the_brokers_of_one_rack_become_even_although_both_lack_their_share() {
    let mut cluster = Cluster::new(4).racks("aabc");
    for index in 0..100 {
        let mut replicas = [if index < 70 { 1 } else { 2 }, 3, 4];
        replicas.rotate_left(if index < 50 { 0 } else { 1 + index as usize % 2 });
        cluster.add("t", index, GB, &replicas);
    }
    let goal = balance(&cluster).unwrap();
    assert_eq!((cluster.finish(&goal), [1, 2].map(|id| cluster.replicas(id))), (20 * GB, [50; 2]));
    assert!((1..=4).all(|id| cluster.leaders(id).abs_diff(25) <= 1));
}

#[test]
fn one_full_broker_among_many_is_relieved_and_a_cordoned_one_gets_nothing() {
    let mut cluster = cordon(Cluster::new(31), 31).topic(3000, GB, 1, 30).topic(90, GB, 1, 1);
    let goal = balance(&cluster).unwrap();
    assert!(cluster.finish(&goal) <= 87 * GB);
    assert!(cluster.replicas(1) <= 105 && cluster.replicas(31) == 0, "{}", cluster.replicas(1));
}

#[test]
fn a_balance_copies_only_the_surplus_and_stays_finished_when_sizes_drift() {
    seeds(60, |rng| {
        let (mut cluster, _, all) = healthy(rng);
        let (goal, share) =
            (balance(&cluster).unwrap(), (1..=all).map(|id| cluster.bytes(id)).sum::<u64>() / all as u64);
        let surplus: u64 = (1..=all).map(|id| cluster.bytes(id).saturating_sub(share)).sum();
        let copied = cluster.finish_in_batches(&goal, |_, _| 1 + rng.below(40) as usize);
        assert_near("copied", copied, surplus, 8);
        let leaders = cluster.layout.partitions.len() / all as usize;
        for it in &cluster.layout.partitions {
            let fewest = it.replicas.iter().map(|id| cluster.leaders(id.0)).min().unwrap();
            assert!(cluster.leaders(it.replicas[0].0) <= fewest + 1 + leaders / 100, "{it:?}");
        }
        for id in 1..=all {
            assert_near("bytes", cluster.bytes(id), share, 4);
            // A broker with the largest partitions can have too few for its share of the leaders.
            assert_near("leaders", cluster.leaders(id) as u64, leaders as u64, 35);
        }
        drift(rng, &mut cluster, -2, 2);
        assert_eq!(balance(&cluster), None);
    });
}

#[test]
fn a_balance_ends_while_partitions_grow_and_topics_appear() {
    seeds(150, |rng| {
        let mut cluster = troubled(rng).0;
        let Some(goal) = balance(&cluster) else { return };
        let (all, mut topics) = (cluster.layout.brokers.len() as i32, 0..3);
        cluster.finish_in_batches(&goal, |cluster, _| {
            drift(rng, cluster, 0, 10);
            if rng.chance(30) && topics.next().is_some() {
                add_topics(rng, cluster, 1, all);
            }
            1 + rng.below(3) as usize
        });
    });
}

/// A plan whose time grew with the square of the partitions would not end within the limit of the tests.
#[test]
fn both_jobs_are_planned_for_100_000_partitions_on_30_brokers() {
    let (mut cluster, mut rng) = (Cluster::new(30).racks(&"abc".repeat(10)), Rng::new(1));
    for at in 0..100_000 {
        let first = between(&mut rng, 0, 19);
        let bytes = if at / 50 % 4 == 0 { 0 } else { GB / 100 * (1 + rng.below(100)) };
        cluster.add(&format!("t{}", at / 50), at % 50, bytes, &[first + 1, first + 2]);
    }
    assert_eq!(cluster.plan(&raise(3, &[])).moves.len(), 100_000);
    assert!(cluster.plan(&balance(&cluster).unwrap()).moves.len() > 30_000);
}

#[test]
fn two_replicas_in_each_rack_do_not_become_three_and_one() {
    let before = Cluster::new(5).racks("aabbb").topic(40, GB, 4, 4);
    for goal in [balance(&before).unwrap(), fill(&[5])] {
        let mut cluster = before.clone();
        cluster.finish(&goal);
        assert_eq!([1, 2].map(|id| cluster.replicas(id)), [40; 2]);
        assert!(cluster.replicas(5) >= 25, "{}", cluster.replicas(5));
    }
}

#[test]
fn a_raise_gives_up_no_rack_whose_brokers_are_closed() {
    let cluster = || Cluster::new(4).racks("aabc").with(GB, &[1]);
    let mut failed = cluster();
    failed.layout.brokers.get_mut(&BrokerId(4)).unwrap().offline = vec!["/d1".to_owned()];
    for closed in [cordon(cluster(), 4), failed] {
        assert!(refusal(&closed, &raise(3, &[])).contains("the rack c needs a replica"));
        assert_eq!(closed.plan(&raise(2, &[])).moves, [to(0, &[1, 3])]);
    }
    assert_eq!(cluster().plan(&Goal { drain: vec![BrokerId(4)], ..raise(3, &[]) }).moves, [to(0, &[1, 3, 2])]);
}
