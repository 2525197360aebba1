//! Rolling restarts with `--together`, on six nodes in three racks. Node `n` is in the rack `n % 3`.

use kafka_node_core::cluster::documents::lock::Holder;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node_core::model::{Automatic, Rng, RollVerb};

use crate::clock::{MIN, MS, SEC, Time};
use crate::invariants::Broken;
use crate::nodes::families::slow_disks::orders;
use crate::nodes::schedule::Step::{self, *};
use crate::nodes::schedule::{Cluster, Halt, Kind, NewPartition, Quirk};
use crate::nodes::world::World;
use crate::schedule::between;
use crate::{name, scaled};

use super::maintenance::longest_stand;

const NODES: usize = 6;

/// Each partition has a replica in each rack, and any two brokers of different racks share one.
fn racks(kind: Kind, voters: usize) -> Cluster {
    let replicas = [[0, 1, 2], [4, 5, 0], [5, 3, 1], [3, 2, 4], [1, 2, 3], [2, 4, 0]];
    let partitions = replicas.iter().map(|it| NewPartition::new("orders", it)).collect();
    Cluster { voters, partitions, ..Cluster::new(kind, NODES) }
}

fn under_load(cluster: &Cluster, seed: u64) -> World {
    let mut world = World::started(cluster, seed);
    world.go(&[orders(cluster), Pass(2 * MIN)]);
    world
}

fn clusters() -> impl Iterator<Item = World> {
    Kind::MAIN.into_iter().zip(0..).map(|(kind, seed)| under_load(&racks(kind, 3), seed))
}

fn roll(world: &World) -> &RollDoc {
    world.documents.roll.as_ref().expect("a rolling restart")
}

fn node_of_step(world: &World, step: usize) -> usize {
    world.all().find(|node| name(*node).as_str() == roll(world).steps[step].node).expect("a node")
}

/// The steps of the first batch with two nodes.
fn first_pair(world: &World) -> [usize; 2] {
    let second = roll(world).steps.iter().position(|step| step.is_with_previous).expect("a batch");
    [second - 1, second]
}

fn restarting(world: &World) -> usize {
    roll(world).steps.iter().filter(|step| matches!(step.state, StepState::Began { .. })).count()
}

/// Returns how long that took, and the most nodes that were in their steps at once.
fn wait_until(world: &mut World, is_reached: impl Fn(&World) -> bool) -> (Time, usize) {
    let began = world.now;
    let mut most = 0;
    while !is_reached(world) {
        assert!(world.now < began + 30 * MIN, "{:?} {:?}: {world}", roll(world), world.documents.lock);
        world.wait(100 * MS);
        most = most.max(restarting(world));
    }
    (world.now - began, most)
}

fn finish(world: &mut World) -> (Time, usize) {
    wait_until(world, |world| roll(world).state == RollState::Done && world.documents.lock.holders.is_empty())
}

fn until_pair_is_down(world: &mut World) -> [usize; 2] {
    wait_until(world, |world| restarting(world) == 2 && world.all().filter(|it| !world.serves(*it)).count() == 2);
    let steps = roll(world).steps.iter().enumerate().filter(|(_, it)| matches!(it.state, StepState::Began { .. }));
    let nodes = Vec::from_iter(steps.map(|(step, _)| node_of_step(world, step)));
    [nodes[0], nodes[1]]
}

fn order(world: &mut World, change: impl Fn(&RollDoc) -> Result<RollDoc, String>) {
    world.documents.roll = Some(change(roll(world)).expect("an order that fits"));
}

#[test]
fn three_racks_take_fewer_turns_and_stop_no_writes() {
    for (mut world, mut single) in clusters().zip(clusters()) {
        single.go(&[Roll(RollVerb::Restart)]);
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let (alone, _) = finish(&mut single);
        let (time, most) = finish(&mut world);
        // With ZooKeeper, two more nodes may go alone.
        let turns = roll(&world).steps.iter().filter(|step| !step.is_with_previous).count() as Time;
        assert!(turns == 4 || (turns == 5 && !world.cluster.kind.is_kraft()), "{:?}", roll(&world));
        // A batch takes as long as its slower member.
        assert!(most == 2 && time < alone * (turns + 1) / 6, "{} s, alone {} s: {world}", time / SEC, alone / SEC);
        assert!(!roll(&world).has_had_trouble && longest_stand(&world) < 3 * SEC && world.lost_bytes() == 0, "{world}");
    }
}

#[test]
fn machines_reboot_together_and_none_is_taken_for_dead() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Reboot, 2)]);
        until_pair_is_down(&mut world);
        finish(&mut world);
        assert!(!world.counts.acted.contains(&Automatic::FenceDeadMachine) && world.counts.holds == 0, "{world}");
        assert!(world.hosts.iter().all(|host| host.boots == 1) && longest_stand(&world) < 3 * SEC, "{world}");
    }
}

#[test]
fn a_topic_that_is_created_after_the_plan_lets_its_batch_go_one_at_a_time() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let pair = first_pair(&world);
        let [one, other] = pair.map(|step| node_of_step(&world, step));
        world.go(&[CreatePartition(NewPartition::new("late", &[one, other, (one + 1) % NODES]))]);
        let are_done =
            |world: &World| pair.iter().all(|it| matches!(roll(world).steps[*it].state, StepState::Done { .. }));
        assert_eq!(wait_until(&mut world, are_done).1, 1, "{world}");
        finish(&mut world);
    }
}

#[test]
fn after_a_fault_outside_the_batch_its_members_return_and_no_further_node_begins() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let pair = until_pair_is_down(&mut world);
        // It has no vote, so the quorum remains.
        let victim = (3..NODES).find(|node| !pair.contains(node)).expect("a node");
        let waiting = |world: &World| roll(world).steps.iter().filter(|it| it.state == StepState::Waiting).count();
        let before = waiting(&world);
        world.go(&[Down(victim, Halt::PowerCut, 4 * MIN), Pass(4 * MIN)]);
        assert!(before > 0 && waiting(&world) == before && pair.iter().all(|it| world.serves(*it)), "{world}");
        finish(&mut world);
    }
}

#[test]
fn a_member_whose_supervisor_is_down_before_its_turn_holds_the_other_one_back() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let [one, other] = first_pair(&world);
        wait_until(&mut world, |world| roll(world).steps[one - 1].state != StepState::Waiting);
        order(&mut world, |roll| roll.pause("root"));
        wait_until(&mut world, |world| roll(world).has_turn(one));
        world.go(&[Down(node_of_step(&world, other), Halt::Clean, 3 * MIN), Pass(20 * SEC)]);
        order(&mut world, RollDoc::resume);
        world.wait(2 * MIN);
        assert_eq!(roll(&world).steps[one].state, StepState::Waiting, "{world}");
        finish(&mut world);
    }
}

#[test]
fn a_reboot_outside_the_batch_waits_for_it() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let pair = until_pair_is_down(&mut world);
        let outsider = world.all().find(|node| !pair.contains(node)).expect("a node");
        world.go(&[Reboot(outsider)]);
        wait_until(&mut world, |world| !world.serves(outsider));
        assert!(pair.iter().all(|it| world.serves(*it)), "{world}");
        finish(&mut world);
    }
}

#[test]
fn a_batch_that_is_paused_or_aborted_returns_and_releases_the_lock() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let is_quiet = |world: &World| restarting(world) == 0 && world.documents.lock.holders.is_empty();
        until_pair_is_down(&mut world);
        order(&mut world, |roll| roll.pause("root"));
        wait_until(&mut world, is_quiet);
        let done = roll(&world).done();
        world.wait(MIN);
        assert!(is_quiet(&world) && roll(&world).done() == done, "{world}");
        // The roll may have had only one batch.
        if !roll(&world).is_over() {
            order(&mut world, RollDoc::resume);
        }
        finish(&mut world);
        world.go(&[Pass(MIN), RollTogether(RollVerb::Restart, 2)]);
        until_pair_is_down(&mut world);
        let done = roll(&world).done();
        order(&mut world, |roll| roll.abort("root"));
        wait_until(&mut world, is_quiet);
        assert!(roll(&world).done() == done + 2 && world.is_healthy(), "{world}");
    }
}

#[test]
fn members_that_still_share_the_lock_of_an_earlier_batch_release_it_once_they_are_healthy() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        let steps = first_pair(&world);
        wait_until(&mut world, |world| roll(world).has_turn(steps[0]));
        // Another machine keeps both asking, because a node that does not ask releases the lock anyway.
        let holder = |world: &World, node: usize| Holder {
            machine: world.identity(node)[0].clone(),
            node: name(node).to_string(),
            batch: "earlier/2".to_owned(),
            ..Holder::default()
        };
        world.documents.lock.holders =
            vec![Holder { machine: "another".to_owned(), ..holder(&world, node_of_step(&world, 0)) }];
        world.go(&[Pass(20 * SEC)]);
        assert_eq!(restarting(&world), 0, "{world}");
        world.documents.lock.holders = steps.map(|step| holder(&world, node_of_step(&world, step))).to_vec();
        finish(&mut world);
    }
}

#[test]
fn a_batch_survives_a_kill_of_all_nodes() {
    for mut world in clusters() {
        world.go(&[RollTogether(RollVerb::Restart, 2)]);
        until_pair_is_down(&mut world);
        world.go(&Vec::from_iter((0..NODES).map(|node| Down(node, Halt::Crash, 10 * SEC))));
        assert_eq!(finish(&mut world).1, 2, "{world}");
        assert_eq!(world.lost_bytes(), 0, "{world}");
    }
}

fn fault(rng: &mut Rng) -> Step {
    let node = rng.below(NODES as u64) as usize;
    let lasts = between(rng, SEC, MIN);
    match rng.below(9) {
        0 => KillBroker(node),
        1 => KillSupervisor(node),
        2 => Down(node, Halt::Crash, lasts),
        3 => CutOff(node, lasts),
        4 => Lags(node, lasts),
        5 => Reboot(node),
        6 => Quirk(node, Quirk::BadReplies(30)),
        _ => CreatePartition(NewPartition::new("late", &[node, (node + 3) % NODES, (node + 1) % NODES])),
    }
}

/// An operator resumes a roll that has stopped, once the faults are over.
fn with_faults(seed: u64) -> Result<(World, usize), Broken> {
    let rng = &mut Rng::new(seed);
    let cluster = racks(Kind::ALL[seed as usize % Kind::ALL.len()], if rng.chance(30) { 5 } else { 3 });
    let verb = if rng.chance(25) { RollVerb::Reboot } else { RollVerb::Restart };
    let mut world = World::started(&cluster, seed);
    let mut steps = vec![orders(&cluster), Pass(70 * SEC), RollTogether(verb, 2 + rng.below(3) as usize)];
    for _ in 0..=rng.below(3) {
        steps.extend([Pass(between(rng, 0, 40 * SEC)), fault(rng)]);
    }
    for step in steps.into_iter().chain([Pass(MIN), Repair]) {
        world.take(step)?;
    }
    let limit = world.now + 40 * MIN;
    let mut most = 0;
    while roll(&world).state != RollState::Done || !world.documents.lock.holders.is_empty() {
        assert!(world.now < limit, "{:?} {:?}: {world}", roll(&world), world.documents.lock);
        if matches!(roll(&world).state, RollState::Stopped { .. }) {
            order(&mut world, RollDoc::resume);
        }
        world.take(Pass(SEC))?;
        most = most.max(restarting(&world));
    }
    Ok((world, most))
}

#[test]
fn schedules() {
    let number = scaled(400).max(27);
    let mut with_batch = 0;
    let mut with_split = 0;
    for seed in 0..number {
        match with_faults(seed) {
            Ok((world, most)) => {
                with_batch += u64::from(most > 1);
                with_split += u64::from(world.counts.reached.contains("split a batch"));
            }
            Err(Broken { invariant, seen }) => panic!("seed {seed} broke `{invariant}`: {seen}"),
        }
    }
    assert!(with_batch > number / 3 && with_split > 0, "{with_batch} had a batch, {with_split} split one");
}
