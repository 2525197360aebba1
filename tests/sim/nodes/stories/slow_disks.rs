//! Slow disks: when a broker is taken out and returns, and the cases in which it must stay. The first node has the trouble.

use kafka_node_core::model::{
    Code, Doubt, GIB, Intervention, MIB, Need, PreflightOutcome, Remedy, Restraint, ReturnCause, Role, RollVerb,
    WaitReason,
};
use kafka_node_core::supervisor::Event;

use crate::clock::{MIN, MS, SEC};
use crate::nodes::families::ordinary::snapshot;
use crate::nodes::families::slow_disks::{self as family, TAKES_OUT, orders, with_further_faults};
use crate::nodes::schedule::Condition::{Slow, SlowUnderLoad, Sound, Stalled, Weak};
use crate::nodes::schedule::Step::{Disk, Down, Heal, KillBroker, Pass, Repair, Update};
use crate::nodes::schedule::{Cluster, Halt, Kind, NewPartition, Quirk, Schedule, Step};
use crate::nodes::world::World;
use crate::{broker_id, from_environment, name, scaled};

const COMBINED: Kind = Kind::MAIN[2];

fn cluster(kind: Kind, nodes: usize) -> Cluster {
    Cluster { settings: TAKES_OUT, ..family::cluster(kind, nodes) }
}

/// A healthy cluster under load. With ZooKeeper the other nodes learn of that load only after a minute.
fn busy(cluster: &Cluster, seed: u64) -> World {
    let mut world = World::started(cluster, seed);
    world.go(&[orders(cluster), Pass(75 * SEC)]);
    world
}

/// One of each main kind.
fn edited_clusters(nodes: usize, edit: impl Fn(Cluster) -> Cluster) -> impl Iterator<Item = World> {
    Kind::MAIN.into_iter().zip(0..).map(move |(kind, seed)| busy(&edit(cluster(kind, nodes)), seed))
}

fn clusters(nodes: usize) -> impl Iterator<Item = World> {
    edited_clusters(nodes, |cluster| cluster)
}

fn take_out(mut world: World) -> World {
    world.go(&[Disk(0, Slow), Pass(30 * SEC)]);
    assert!(world.hosts[0].removal.out_since.is_some(), "{world}");
    world.wait(15 * SEC);
    world
}

fn removals(world: &World) -> usize {
    world.hosts.iter().map(|it| it.removal.times.len()).sum()
}

fn returns(world: &World) -> &[ReturnCause] {
    &world.hosts[0].removal.returns
}

fn is_controller(world: &World) -> bool {
    world.image().expect("metadata").controller == world.hosts[0].broker.as_ref().map(|broker| broker.session)
}

fn make_controller(world: &mut World) {
    world.change(|image| image.controller = image.sessions[0]);
}

/// Why the first broker is not taken out.
fn withheld(world: &World) -> Option<Restraint> {
    world.view(0).expect("a supervisor").waiting_for.into_iter().find_map(|it| match it.reason {
        WaitReason::Withheld { remedy: Remedy::TakeOut { .. }, why } => Some(why),
        _ => None,
    })
}

/// No broker is taken out in the next minutes, and `why` gives this reason.
#[track_caller]
fn expect_stay(world: &mut World, doubt: Doubt) {
    let before = removals(world);
    world.wait(2 * MIN);
    assert!(withheld(world) == Some(Restraint::Doubt(doubt)) && removals(world) == before, "{world}");
}

#[test]
fn schedules() {
    let number = scaled(3000).max(63);
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    let mut returns = Vec::new();
    for seed in first..first + number {
        let Schedule { cluster, steps } = with_further_faults(seed);
        let mut world = World::started(&Cluster { settings: TAKES_OUT, ..cluster }, seed);
        world.go(&steps);
        returns.extend(world.hosts.into_iter().flat_map(|it| it.removal.returns));
    }
    let needed = returns.iter().filter(|it| matches!(it, ReturnCause::Needed(_))).count() as u64;
    println!("sim: {number} schedules with a slow disk, {} returns, {needed} of them for a need", returns.len());
    assert!(needed > number / 10, "the further faults hardly ever meet a removal");
}

#[test]
fn a_sick_broker_is_out_within_30_seconds_and_returns_after_its_disk() {
    for mut world in clusters(3).chain(clusters(5)).map(take_out) {
        world.wait(12 * MIN);
        assert!(returns(&world).is_empty() && world.documents.token.is_none(), "{world}");
        world.go(&[Repair, Heal]);
        assert!(matches!(returns(&world), [ReturnCause::Healed(_)]), "{world}");
    }
}

#[test]
fn it_returns_when_another_machine_dies_even_if_no_reply_arrives() {
    for percent in [0, 100] {
        for mut world in clusters(3).map(take_out) {
            world.go(&[Step::Quirk(0, Quirk::BadReplies(percent)), Down(1, Halt::PowerCut, 60 * MIN), Pass(5 * MIN)]);
            assert!(world.readable().is_some() && world.behind(0) == 0, "{world}");
        }
    }
}

#[test]
fn it_returns_and_stays_if_the_others_get_slow_without_it() {
    for mut world in clusters(3).map(take_out) {
        world.go(&[Disk(1, Weak), Pass(20 * SEC)]);
        assert!(matches!(returns(&world), [ReturnCause::Needed(Need::Suffers { .. })]), "{world}");
        expect_stay(&mut world, Doubt::Overloaded);
    }
}

#[test]
fn only_the_budget_limits_the_stops_for_a_disk_that_passes_its_trials_but_not_its_load() {
    let mut world = busy(&cluster(COMBINED, 3), 0);
    world.go(&[Disk(0, SlowUnderLoad), Pass(50 * MIN)]);
    assert!(removals(&world) == 2 && world.serves(0), "{world}");
    assert!(matches!(withheld(&world), Some(Restraint::Budget { .. })), "{world}");
}

#[test]
fn after_each_of_many_short_pauses_all_brokers_are_in_sync() {
    for mut world in clusters(3) {
        for _ in 0..6 {
            world.go(&snapshot(20 * SEC, 90 * SEC));
            assert!(world.is_healthy(), "{world}");
        }
        assert!(removals(&world) <= 2, "{world}");
    }
}

#[test]
fn the_next_supervisor_starts_the_broker_and_keeps_the_budget() {
    for mut world in clusters(3).map(take_out) {
        world.go(&[Step::Reload(0), Pass(5 * MIN), Step::Reload(0), Pass(5 * MIN)]);
        assert!(removals(&world) == 2 && world.serves(0), "{world}");
    }
}

#[test]
fn a_late_check_of_an_earlier_start_changes_nothing() {
    let reasons = vec![WaitReason::Preflight];
    for mut world in clusters(3).map(take_out) {
        world.send(MS, 0, Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Blocked(reasons.clone()) });
        world.send(5 * SEC, 0, Event::BlockedBySettings { role: Role::Kafka, reasons: reasons.clone() });
        world.go(&[Repair, Heal]);
    }
}

#[test]
fn a_broker_with_more_writes_or_old_reads_stays_also_after_another_was_as_overloaded() {
    for load in [(250 * MIB, 0), (0, 60 * MIB)] {
        for mut world in clusters(3) {
            let set = |world: &mut World, node: usize, load| {
                let disk = &mut world.hosts[node].disks[0];
                (disk.extra_writes, disk.extra_reads) = load;
            };
            set(&mut world, 0, load);
            expect_stay(&mut world, Doubt::MoreLoad);
            set(&mut world, 1, load);
            world.wait(MIN);
            set(&mut world, 1, (0, 0));
            expect_stay(&mut world, Doubt::MoreLoad);
        }
    }
}

/// Its disk needs about half as long for that as the broker was down.
#[test]
fn a_broker_that_catches_up_stays_also_when_it_gets_in_sync() {
    for mut world in edited_clusters(3, |cluster| Cluster { disk_speed: 24 * MIB, ..cluster }) {
        for seconds in [20, 80, 1200] {
            world.go(&[Down(0, Halt::Crash, seconds * SEC), Pass(seconds * 3 / 2 * SEC + 2 * MIN)]);
        }
        let has_waited = world.counts.codes.contains(&Code::DiskSlow);
        assert!(has_waited && removals(&world) == 0 && world.behind(0) == 0, "{world}");
    }
}

#[test]
fn a_broker_whose_disk_is_too_slow_to_catch_up_is_taken_out() {
    for mut world in clusters(3) {
        world.go(&[KillBroker(0), Disk(0, Slow), Pass(5 * MIN)]);
        assert!(world.hosts[0].removal.out_since.is_some(), "{world}");
    }
}

/// Five nodes, and two partitions that the first disk needs eleven minutes each to copy.
fn clusters_with_archives() -> impl Iterator<Item = World> {
    let archive = NewPartition { syncs: true, ..NewPartition::new("archive", &[1, 2, 3]) };
    let add = move |cluster: Cluster| Cluster {
        partitions: [cluster.partitions, vec![archive.clone(); 2]].concat(),
        ..cluster
    };
    edited_clusters(5, add).map(|mut world| {
        world.go(&[Step::Preload("archive", 230 * GIB, 0), Pass(MIN)]);
        world
    })
}

fn move_here(world: &mut World, partition: usize) {
    world.change(|image| {
        image.partitions[partition].state.replicas.push(broker_id(0));
        image.partitions[partition].is_moving = true;
    });
}

#[test]
fn a_broker_that_receives_moves_stays() {
    for mut world in clusters_with_archives() {
        for archive in [5, 6] {
            move_here(&mut world, archive);
            world.wait(8 * MIN);
            expect_stay(&mut world, Doubt::CatchesUp);
            world.go(&[Heal, Pass(20 * SEC)]);
        }
        assert_eq!(removals(&world), 0, "{world}");
    }
}

#[test]
fn a_broker_that_receives_moves_stays_although_another_replica_has_left_it() {
    for mut world in clusters_with_archives() {
        move_here(&mut world, 5);
        world.wait(MIN);
        world.change(|image| {
            let left = &mut image.partitions[4].state;
            left.replicas = [4, 1].map(broker_id).to_vec();
            left.in_sync = left.replicas.clone();
        });
        world.wait(5 * MIN);
        expect_stay(&mut world, Doubt::CatchesUp);
        assert_eq!(removals(&world), 0, "{world}");
    }
}

#[test]
fn all_stay_if_all_disks_are_slow() {
    for mut world in clusters(3) {
        world.go(&[Disk(0, Slow), Disk(1, Slow), Disk(2, Slow)]);
        expect_stay(&mut world, Doubt::Needed(Need::Suffers { node: name(1), code: Code::DiskSlow }));
        world.go(&[Repair, Heal, Pass(MIN)]);
        assert_eq!(removals(&world), 0, "{world}");
    }
}

#[test]
fn it_stays_beside_a_node_that_measures_nothing() {
    for mut world in clusters(3) {
        world.hosts[2].quirks.measures_nothing = true;
        world.hosts[2].presence = None;
        world.go(&[Disk(0, Slow)]);
        expect_stay(&mut world, Doubt::Unknown(name(2)));
    }
}

#[test]
fn it_stays_for_a_topic_with_one_or_two_replicas() {
    for copies in [1, 2] {
        for mut world in edited_clusters(3, |cluster| cluster.with_topic("few", copies, |_| {})) {
            world.go(&[Disk(0, Slow)]);
            expect_stay(&mut world, Doubt::Needed(Need::Partition("few-3".to_owned())));
        }
    }
}

#[test]
fn it_stays_while_it_might_not_start_again() {
    for mut world in clusters(3) {
        world.go(&[Update { node: 0, breaks: true }, Disk(0, Slow)]);
        expect_stay(&mut world, Doubt::MayNotRestart);
        assert!(world.counts.codes.contains(&Code::RestartFails), "{world}");
        // An update that goes on replaces the files one by one.
        for _ in 0..10 {
            world.go(&[Update { node: 0, breaks: false }, Pass(6 * SEC)]);
        }
        assert!(world.hosts[0].removal.times.is_empty() && world.is_healthy(), "{world}");
        take_out(world);
    }
}

#[test]
fn the_only_controller_stays() {
    let mut world = busy(&Cluster { voters: 1, ..cluster(COMBINED, 3) }, 0);
    world.go(&[Disk(0, Slow)]);
    expect_stay(&mut world, Doubt::Needed(Need::Vote));
}

#[test]
fn stops_for_a_slow_disk_leave_the_budget_for_a_stalled_one() {
    for mut world in clusters(3) {
        for _ in 0..2 {
            world.go(&[Disk(0, Slow), Pass(MIN), Repair, Heal, Pass(2 * MIN)]);
        }
        world.go(&[Disk(0, Stalled), Pass(MIN)]);
        let spent = Vec::from_iter(world.hosts[0].machine.state.spent.iter().map(|(action, _)| *action));
        assert_eq!(spent, [Intervention::TakeOut, Intervention::TakeOut, Intervention::Fence], "{world}");
    }
}

#[test]
fn a_stalled_broker_is_fenced_and_keeps_running() {
    let patient = edited_clusters(3, |cluster| Cluster {
        settings: "watchdog.stalled_after = '20s'\nactions.take-out = 'act'",
        ..cluster
    });
    for mut world in clusters(3).chain(patient) {
        world.go(&[Disk(0, Stalled), Pass(2 * MIN)]);
        let is_fenced = !world.image().expect("metadata").is_alive(broker_id(0));
        let spent = &world.hosts[0].machine.state.spent[..];
        assert!(world.serves(0) && is_fenced && matches!(spent, [(Intervention::Fence, _)]), "{world}");
        world.go(&[Repair, Heal, Pass(MIN)]);
        assert_eq!(removals(&world), 0, "{world}");
    }
}

/// A known limit: the broker returns, but cannot fetch from that leader, whose failover check waits for just that.
#[test]
fn a_leader_that_stalls_during_a_removal_keeps_its_partitions() {
    for mut world in clusters(3).map(take_out) {
        world.go(&[Disk(1, Stalled), Pass(3 * MIN)]);
        let leader = world.image().expect("metadata").partitions[1].state.leader;
        assert!(world.serves(0) && leader == Some(broker_id(1)), "{world}");
        world.go(&[Repair, Heal]);
    }
}

#[test]
fn the_broker_returns_and_stays_while_another_node_waits_to_stop() {
    for mut world in clusters(3).map(take_out) {
        world.go(&[Step::Reboot(1), Pass(5 * MIN)]);
        assert_eq!(returns(&world), [ReturnCause::Needed(Need::Stops(name(1)))], "{world}");
        assert!(world.serves(0) && world.serves(1) && removals(&world) == 1, "{world}");
    }
}

#[test]
fn during_a_rolling_restart_why_names_the_command_that_lets_the_broker_stop() {
    for mut world in clusters(3) {
        // The first node has its turn first, and is watched for a minute.
        world.changes_settings = true;
        world.go(&[Step::Roll(RollVerb::Restart), Pass(40 * SEC), Disk(0, Slow), Pass(25 * SEC)]);
        let mut reasons = world.view(0).expect("a supervisor").waiting_for.into_iter();
        assert!(reasons.any(|it| it.reason.to_string().ends_with("run kafka-node roll pause")), "{world}");
        assert_eq!(removals(&world), 0, "{world}");
        world.documents.roll = world.documents.roll.as_ref().map(|roll| roll.pause("root").expect("a running roll"));
        world.wait(2 * MIN);
        assert!(world.hosts[0].removal.out_since.is_some(), "{world}");
        world.documents.roll = world.documents.roll.as_ref().map(|roll| roll.resume().expect("a paused roll"));
        world.wait(20 * SEC);
        assert_eq!(returns(&world), [ReturnCause::Needed(Need::Roll)], "{world}");
    }
}

#[test]
fn a_broker_catches_up_after_six_hours() {
    let mut world = take_out(busy(&cluster(Kind::MAIN[0], 3), 0));
    world.wait(359 * MIN);
    assert!(!world.serves(0) && removals(&world) == 1, "{world}");
    world.wait(10 * MIN);
    assert!(world.serves(0) || removals(&world) == 2, "{world}");
}

#[test]
fn the_six_hours_count_across_relapses() {
    let mut world = busy(&cluster(COMBINED, 3), 0);
    world.go(&[Disk(0, SlowUnderLoad), Pass(400 * MIN)]);
    assert!(world.serves(0) && removals(&world) > 2, "{world}");
    assert_eq!(returns(&world).last(), Some(&ReturnCause::Needed(Need::CatchUp)));
}

#[test]
fn a_topic_that_drops_its_deletions_early_shortens_the_absence() {
    for mut world in clusters(3).take(1).map(take_out) {
        world.longest_absence = Some(15 * MIN);
        world.wait(16 * MIN);
        assert_eq!(returns(&world), [ReturnCause::Needed(Need::CatchUp)], "{world}");
    }
}

/// The other brokers have as much load, but spread over both of their disks.
#[test]
fn a_broker_stays_if_its_slow_disk_is_its_busiest() {
    for mut world in edited_clusters(3, |cluster| Cluster { directories: 2, ..cluster }) {
        world.hosts[1..].iter_mut().flat_map(|it| &mut it.disks).for_each(|disk| disk.extra_writes = 125 * MIB);
        world.hosts[0].disks[0].extra_writes = 250 * MIB;
        expect_stay(&mut world, Doubt::BusiestDisk);
    }
}

#[test]
fn a_broker_stays_beside_a_disk_that_is_about_to_be_full() {
    for mut world in clusters(3) {
        world.go(&[Step::Leave(1, 11 * GIB), Disk(0, Slow)]);
        expect_stay(&mut world, Doubt::Needed(Need::Fills(name(1))));
    }
}

#[test]
fn with_zookeeper_the_controller_stops_only_after_it_has_lost_that_role() {
    let mut world = busy(&cluster(Kind::MAIN[0], 3), 0);
    make_controller(&mut world);
    world.go(&[Disk(0, Slow), Pass(SEC), Step::Dirty(0, 480 * MIB)]);
    let mut world = take_out(world);
    assert!(world.hosts[0].broker.is_some() && !is_controller(&world), "{world}");
    // It wins a later election.
    make_controller(&mut world);
    world.wait(MIN);
    assert!(world.hosts[0].broker.is_some() && !is_controller(&world), "{world}");
}

#[test]
fn with_zookeeper_a_controller_stays_that_keeps_its_role() {
    let mut world = busy(&cluster(Kind::MAIN[0], 3), 0);
    make_controller(&mut world);
    world.hosts[0].quirks.cannot_resign = true;
    world.go(&[Disk(0, Slow)]);
    expect_stay(&mut world, Doubt::Controller);
}

/// The reports of harm lag by some seconds.
#[test]
fn a_broker_stays_if_its_disk_heals_just_as_the_need_for_it_ends() {
    let add = |cluster: Cluster| Cluster {
        partitions: [cluster.partitions, vec![NewPartition::new("few", &[0])]].concat(),
        ..cluster
    };
    for (mut world, seconds) in (0..4).flat_map(|_| edited_clusters(3, add)).zip(20..) {
        world.go(&[Disk(0, Slow), Pass(seconds * SEC)]);
        world.change(|image| {
            let state = &mut image.partitions[3].state;
            state.replicas = vec![broker_id(1)];
            state.in_sync = state.replicas.clone();
            state.leader = Some(broker_id(1));
        });
        world.go(&[Disk(0, Sound), Pass(MIN)]);
        assert_eq!(removals(&world), 0, "{world}");
    }
}

#[test]
fn by_default_the_broker_stays_and_the_node_names_its_disk_and_the_command() {
    for mut world in edited_clusters(3, |cluster| Cluster { settings: "", ..cluster }) {
        world.go(&[Disk(0, Slow), Pass(MIN)]);
        assert!(world.hosts[0].removal.out_since.is_none(), "{world}");
        let reasons = format!(
            "{:?}",
            world.view(0).expect("a supervisor").waiting_for.iter().map(|it| it.reason.to_string()).collect::<Vec<_>>()
        );
        assert!(reasons.contains("disk") && reasons.contains("can-reboot && kafka-node stop"), "{reasons}: {world}");
    }
}
