//! Dead machines and broken networks, in clusters of up to 30 nodes with an external ensemble; `kraft` has
//! those with controllers.
//!
//! `world` checks in every test: no machine with a living supervisor or a responding kernel is published as dead or
//! fenced; nothing is fenced by or on a node whose watchdog is off; connections, challenges and reads have an upper
//! rate.

#[path = "sites/controllers.rs"]
mod controllers;
#[path = "sites/kraft.rs"]
mod kraft;
#[path = "sites/world.rs"]
mod world;

use kafka_node_core::model::{NotFencedReason, Notice};

use crate::clock::{MIN, MS, SEC, Time};
use crate::schedule::between;

use self::world::{Link, World};

/// Clusters of each size; the seed shifts the timers of their nodes.
fn clusters(sizes: &[usize]) -> impl Iterator<Item = World> {
    let seeds = |size: usize| (0..if size < 10 { 8 } else { 2 }).map(move |seed| World::new(size, seed, |_| ()));
    sizes.iter().copied().flat_map(seeds)
}

fn reasons(world: &World, node: usize) -> Vec<&NotFencedReason> {
    let notices = world.nodes[node].notices.iter();
    notices.filter_map(|it| if let Notice::NotFenced { reason, .. } = it { Some(reason) } else { None }).collect()
}

fn since(times: &[Time], start: Time) -> usize {
    times.iter().filter(|at| **at > start).count()
}

#[test]
fn a_dead_machine_is_fenced_once_and_in_time() {
    for mut world in clusters(&[3, 5, 30]) {
        let (died, limit) = (world.now, if world.nodes.len() < 10 { 5500 * MS } else { 9 * SEC });
        world.power_off(1);
        world.run(20 * SEC);
        let [(at, 1)] = world.fenced[..] else { panic!("{:?}", world.fenced) };
        assert!(at - died <= limit, "{} nodes: after {} ms", world.nodes.len(), (at - died) / MS);
        assert_eq!(world.reported(0, 1), Some(false));

        let gone = world.now;
        world.run(20 * SEC);
        for it in &world.nodes {
            assert_eq!((since(&it.challenges, gone), since(&it.presences_read, gone)), (0, 0), "it is long gone");
        }
    }
}

/// A supervisor whose session was on the dead machine's ZooKeeper server needs up to 6 s to reconnect. Of three nodes,
/// the other survivor is no majority without it.
#[test]
fn a_supervisor_that_has_to_reconnect_delays_the_fencing() {
    for mut world in clusters(&[3]) {
        let reconnects = world.now + 6 * SEC;
        world.nodes[0].disconnected_until = reconnects;
        world.power_off(1);
        world.run(20 * SEC);
        let [(at, 1)] = world.fenced[..] else { panic!("{:?}", world.fenced) };
        // It must see the challenge unanswered for 3 s itself.
        let expected = reconnects + 3 * SEC..reconnects + 4 * SEC;
        assert!(expected.contains(&at), "{} ms after it has reconnected", (at - reconnects) / MS);
    }
}

/// The presence of the dead node expires after 10 s. Without it there is no challenge, and so no proof of the death.
#[test]
fn a_dead_machine_is_left_to_kafka_if_its_presence_expires_before_the_proof() {
    for mut world in clusters(&[3]) {
        world.nodes[0].disconnected_until = world.now + 9 * SEC;
        world.power_off(1);
        world.run(20 * SEC);
        assert_eq!((world.reported(0, 1), world.fenced), (Some(false), vec![]));
    }
}

#[test]
fn a_split_between_sites_fences_neither_side() {
    for link in [Link::Drops, Link::Fails] {
        for mut world in clusters(&[3, 4, 30]) {
            world.split(world.nodes.len() / 2, link);
            world.run(MIN);
            assert_eq!(world.fenced, []);
            let last = world.nodes.len() - 1;
            assert_eq!(world.reported(last, 0), (link == Link::Drops).then_some(false));
            assert_eq!(reasons(&world, last).contains(&&NotFencedReason::SupervisorAnswers), link == Link::Drops);
        }
    }
}

#[test]
fn a_supervisor_may_lose_its_zookeeper_server_in_the_split() {
    for mut world in clusters(&[3]) {
        world.split(1, Link::Drops);
        world.nodes[0].disconnected_until = world.now + 3200 * MS;
        world.run(MIN);
        assert_eq!(world.fenced, []);
    }
}

#[test]
fn a_crashed_or_frozen_supervisor_does_not_get_its_broker_fenced() {
    for mut world in clusters(&[3, 5]) {
        world.kill_supervisor(1);
        world.run(20 * SEC);
        world.start_supervisor(1);
        world.nodes[2].frozen_until = world.now + 20 * SEC;
        world.run(30 * SEC);
        assert_eq!(world.fenced, []);
    }
}

#[test]
fn a_firewall_that_always_drops_is_no_death() {
    let mut world = World::new(3, 0, |world| world.split(1, Link::Drops));
    world.kill_supervisor(0);
    world.run(30 * SEC);
    assert_eq!((world.reported(1, 0), world.fenced), (None, vec![]));
}

#[test]
fn a_supervisor_that_takes_no_challenges_yet_is_not_taken_for_dead() {
    let mut world = World::new(3, 0, |world| world.nodes[0].is_unprepared = true);
    world.split(1, Link::Drops);
    world.run(30 * SEC);
    assert_eq!(reasons(&world, 1), [&NotFencedReason::SupervisorUnsupported]);
    assert_eq!(world.fenced, []);
}

#[test]
fn machines_that_die_together_are_left_to_kafka_and_a_later_one_is_not() {
    for mut world in clusters(&[7, 30]) {
        world.power_off(1);
        world.power_off(5);
        world.run(30 * SEC);
        assert_eq!(world.fenced, []);
        assert!(matches!(reasons(&world, 0)[..], [NotFencedReason::Several(_), NotFencedReason::Several(_)]));
        world.power_off(2);
        world.run(10 * SEC);
        assert!(matches!(world.fenced[..], [(_, 2)]), "{:?}", world.fenced);
    }
}

#[test]
fn it_takes_a_majority_of_the_configured_nodes() {
    for (size, stopped, fenced) in [(2, 0, 0), (4, 1, 0), (5, 1, 1), (5, 2, 0)] {
        let mut world = World::new(size, 0, |_| ());
        (0..stopped).for_each(|node| world.kill_supervisor(node));
        world.run(20 * SEC);
        world.power_off(size - 1);
        world.run(20 * SEC);
        assert_eq!(world.fenced.len(), fenced, "{size} nodes, {stopped} without a supervisor");
    }
}

#[test]
fn a_flapping_machine_is_fenced_within_the_budget() {
    let mut world = World::new(3, 0, |_| ());
    let flap = |world: &mut World| {
        world.power_off(1);
        world.run(15 * SEC);
        world.boot(1);
        world.run(10 * SEC);
        world.fenced.len()
    };
    assert_eq!([(); 4].map(|()| flap(&mut world)), [1, 2, 2, 2]);
    assert!(matches!(reasons(&world, 0)[..], [NotFencedReason::Budget { times: 2, .. }, _]));
    world.run(60 * MIN);
    assert_eq!(flap(&mut world), 3);
}

#[test]
fn nothing_is_fenced_while_the_watchdog_is_off() {
    for off in [&[0, 1, 2][..], &[0, 2], &[1]] {
        let mut world = World::new(3, 0, |_| ());
        off.iter().for_each(|node| world.switch_watchdog(*node, true));
        world.run(SEC);
        world.power_off(1);
        world.run(20 * SEC);
        assert_eq!(world.fenced, []);
        let withheld = world.nodes[0].notices.iter().filter(|it| matches!(it, Notice::Withheld { .. }));
        assert_eq!(withheld.count(), usize::from(off.contains(&0)));
    }
}

#[test]
fn timeouts_that_a_starved_supervisor_reads_late_prove_nothing() {
    let mut world = World::new(3, 0, |_| ());
    world.nodes[0].links[1] = Link::Drops;
    for _ in 0..10 {
        world.nodes[0].frozen_until = world.now + 2 * SEC;
        world.run(2 * SEC + 1);
    }
    assert_eq!(world.reported(0, 1), None);
}

#[test]
fn three_nodes_open_two_connections_a_second_whatever_fails() {
    for (kraft, most) in [(false, 121), (true, 28)] {
        for link in [Link::Works, Link::Drops, Link::Fails] {
            let mut world = World::new(3, 0, if kraft { World::use_kraft } else { |_: &mut World| () });
            let began = world.now;
            world.nodes[0].links[2] = link;
            world.run(MIN);
            let connections = since(&world.nodes[0].connections, began);
            assert!((20..=most + 1).contains(&connections), "{link:?}: {connections} in a minute");
        }
    }
}

#[test]
fn random_faults_break_no_invariant() {
    for seed in 0..100 {
        println!("seed {seed}");
        let size = if seed == 0 { 30 } else { 3 + seed as usize % 5 };
        let mut world = World::new(size, seed, |_| ());
        for _ in 0..4 {
            (0..=world.rng.below(3)).for_each(|_| break_something(&mut world));
            (0..size).for_each(|site| world.split(site, Link::Works));
            for node in 0..size {
                let it = &mut world.nodes[node];
                (it.frozen_until, it.disconnected_until) = (0, 0);
                if it.powered { world.start_supervisor_if_gone(node) } else { world.boot(node) }
            }
            world.run(5 * SEC);
        }
    }
}

fn break_something(world: &mut World) {
    let node = world.rng.below(world.nodes.len() as u64) as usize;
    let until = world.now + between(&mut world.rng, SEC, 15 * SEC);
    match world.rng.below(7) {
        0 => world.power_off(node),
        1 => world.kill_supervisor(node),
        2 => world.nodes[node].frozen_until = until,
        3 => world.nodes[node].disconnected_until = until,
        4 => world.nodes[node].links.fill(Link::Fails),
        _ => world.split(node, Link::Drops),
    }
    let pause = between(&mut world.rng, MS, 9 * SEC);
    world.run(pause);
}
