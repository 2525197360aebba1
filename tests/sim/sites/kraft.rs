//! Dead machines in a KRaft cluster. `controllers` checks in every test that a fencing has two witnesses.

use kafka_node_core::model::NotFencedReason;

use super::controllers::Controllers;
use super::reasons;
use super::world::{Link, World};
use crate::clock::{MIN, MS, SEC};
use crate::schedule::between;

/// Clusters whose nodes have read each other's presences; the seed shifts their timers.
fn clusters(sizes: &[usize]) -> impl Iterator<Item = World> {
    let seeds = sizes.iter().flat_map(|size| (0..if *size < 10 { 8 } else { 2 }).map(|seed| (*size, seed)));
    seeds.map(|(size, seed)| {
        let mut world = World::new(size, seed, World::use_controllers);
        world.run(15 * SEC);
        world
    })
}

fn set_link(world: &mut World, one: usize, other: usize, link: Link) {
    (world.nodes[one].links[other], world.nodes[other].links[one]) = (link, link);
}

#[test]
fn a_dead_machine_is_fenced_once_and_before_kafka_would() {
    for (size, victim, limit) in
        [(3, 2, 4500 * MS), (3, 0, 4500 * MS), (5, 4, 4500 * MS), (5, 0, 8 * SEC), (30, 17, 8 * SEC)]
    {
        for mut world in clusters(&[size]) {
            let died = world.now;
            world.power_off(victim);
            world.run(MIN);
            let [(at, fenced)] = world.fenced[..] else { panic!("{size} nodes, node{victim}: {:?}", world.fenced) };
            assert_eq!(fenced, victim);
            assert!((2500 * MS..=limit).contains(&(at - died)), "{size} nodes, node{victim}: {} ms", (at - died) / MS);
        }
    }
}

#[test]
fn a_machine_that_dies_soon_after_the_start_of_the_cluster_is_fenced() {
    for seed in 0..8 {
        let mut world = World::new(3, seed, World::use_controllers);
        world.run(4 * SEC);
        world.power_off(2);
        world.run(5 * SEC);
        assert!(matches!(world.fenced[..], [(_, 2)]), "{:?}", reasons(&world, 1));
    }
}

#[test]
fn a_pause_or_one_broken_link_fences_nobody() {
    for mut world in clusters(&[3, 5]) {
        let size = world.nodes.len();
        for one in 0..size {
            world.nodes[one].paused_until = world.now + 8 * SEC;
            world.run(12 * SEC);
            for other in 0..one {
                set_link(&mut world, one, other, Link::Drops);
                world.run(15 * SEC);
                set_link(&mut world, one, other, Link::Works);
                world.run(6 * SEC);
            }
        }
        assert_eq!(world.fenced, []);
        assert!((0..3).any(|node| reasons(&world, node).contains(&&NotFencedReason::BrokerFetches)));
    }
}

#[test]
fn a_pause_behind_a_link_that_broke_before_fences_nobody() {
    for mut world in clusters(&[3]) {
        set_link(&mut world, 1, 2, Link::Drops);
        world.run(5 * SEC);
        world.nodes[2].paused_until = world.now + 8 * SEC;
        world.run(20 * SEC);
        assert_eq!(world.fenced, []);
    }
}

#[test]
fn a_node_that_is_cut_off_fences_nobody() {
    for cut_off in 0..3 {
        for mut world in clusters(&[3, 5]) {
            (0..world.nodes.len())
                .filter(|it| *it != cut_off)
                .for_each(|it| set_link(&mut world, cut_off, it, Link::Drops));
            world.run(MIN);
            assert!(world.fenced.iter().all(|(_, node)| *node == cut_off), "{:?}", world.fenced);
        }
    }
}

#[test]
fn machines_that_go_missing_together_are_left_to_kafka_and_a_later_one_is_not() {
    for mut world in clusters(&[7, 30]) {
        let last = world.nodes.len() - 1;
        [3, last].into_iter().for_each(|node| world.power_off(node));
        world.run(MIN);
        assert_eq!(world.fenced, []);
        assert!(matches!(reasons(&world, 1)[..], [NotFencedReason::Several(_), ..]), "{:?}", reasons(&world, 1));
        world.power_off(4);
        world.run(20 * SEC);
        assert!(matches!(world.fenced[..], [(_, 4)]), "{:?}", world.fenced);
    }
}

#[test]
fn a_broker_that_stopped_before_its_machine_is_left_alone() {
    for mut world in clusters(&[3]) {
        world.nodes[2].paused_until = world.now + MIN;
        world.run(4 * SEC);
        world.power_off(2);
        world.run(20 * SEC);
        assert_eq!((&world.fenced[..], &reasons(&world, 1)[..]), (&[][..], &[][..]));
    }
}

#[test]
fn the_last_replica_in_sync_is_left_to_kafka() {
    for mut world in clusters(&[3]) {
        world.nodes[2].has_last_copy = true;
        world.power_off(2);
        world.run(MIN);
        assert_eq!(world.fenced, []);
        assert!(matches!(reasons(&world, 1)[..], [NotFencedReason::NoFailover(_)]), "{:?}", reasons(&world, 1));
    }
}

#[test]
fn a_timeout_that_the_operator_has_raised_holds() {
    for (timeout, fenced) in [(9000, 1), (18000, 0)] {
        let line = format!("controller.properties.'broker.session.timeout.ms' = {timeout}");
        let mut world = World::new(3, 0, |world| world.controllers = Some(Controllers::new(3, &line)));
        world.run(15 * SEC);
        world.power_off(2);
        world.run(MIN);
        assert_eq!(world.fenced.len(), fenced, "{timeout}");
    }
}

#[test]
fn the_switch_of_either_node_and_the_budget_apply() {
    for mut world in clusters(&[3]) {
        let outage = |world: &mut World| {
            world.power_off(2);
            world.run(15 * SEC);
            world.boot(2);
            world.run(25 * SEC);
        };
        for node in [1, 2] {
            world.switch_watchdog(node, true);
            world.run(25 * SEC);
            outage(&mut world);
            world.switch_watchdog(node, false);
        }
        assert_eq!(world.fenced, []);
        world.run(25 * SEC);
        (0..4).for_each(|_| outage(&mut world));
        assert_eq!(world.fenced.len(), 2);
        assert!(
            matches!(reasons(&world, 1)[..], [NotFencedReason::EpochUnknown, NotFencedReason::Budget { .. }, ..]),
            "{:?}",
            reasons(&world, 1)
        );
    }
}

#[test]
fn random_faults_leave_every_fencing_two_witnesses() {
    let mut fenced = 0;
    for seed in 0..100 {
        println!("seed {seed}");
        let size = 3 + seed as usize % 4;
        let mut world = World::new(size, seed, World::use_controllers);
        for _ in 0..4 {
            for _ in 0..=world.rng.below(3) {
                let [one, other] = [(); 2].map(|()| world.rng.below(size as u64) as usize);
                match world.rng.below(4) {
                    0 => world.power_off(one),
                    1 => world.nodes[one].paused_until = world.now + MIN,
                    2 => world.nodes[one].frozen_until = world.now + between(&mut world.rng, SEC, 10 * SEC),
                    _ if one != other => set_link(&mut world, one, other, Link::Drops),
                    _ => {}
                }
                let pause = between(&mut world.rng, MS, 4 * SEC);
                world.run(pause);
            }
            world.run(45 * SEC);
            (0..size).for_each(|site| world.split(site, Link::Works));
            for node in 0..size {
                world.nodes[node].paused_until = 0;
                if !world.nodes[node].powered {
                    world.boot(node);
                }
            }
            world.run(25 * SEC);
        }
        fenced += world.fenced.len();
    }
    assert!(fenced > 30, "only {fenced} brokers were fenced");
}
