//! The watchdog, the reboot gate and rolling restarts under load, and several emergencies at once.

use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::model::{Automatic, RollVerb};

use crate::clock::{MIN, SEC};
use crate::nodes::families::emergencies::{all_at_once, cut_off_in_a_roll, two_topics};
use crate::nodes::families::slow_disks::TAKES_OUT;
use crate::nodes::schedule::Step::{CutOff, Down, Freeze, Heal, Pass, Reboot, Roll, Thaw, WatchdogOff};
use crate::nodes::schedule::{Cluster, Halt, Kind, Schedule};
use crate::nodes::world::World;

fn clusters() -> impl Iterator<Item = World> {
    clusters_with("")
}

pub(super) fn clusters_with(settings: &'static str) -> impl Iterator<Item = World> {
    Kind::MAIN.into_iter().zip(0..).map(move |(kind, seed)| {
        let Schedule { cluster, steps } = two_topics(kind);
        let mut world = World::started(&Cluster { settings, ..cluster }, seed);
        world.go(&steps);
        world
    })
}

pub(super) fn longest_stand(world: &World) -> u64 {
    world.clients.producers.iter().map(|it| it.tally.longest_stand).max().expect("a producer")
}

#[test]
fn a_slow_disk_filling_disks_and_a_power_cut_meet_the_real_guard() {
    for seed in 0..3 {
        let Schedule { cluster, steps } = all_at_once(seed);
        let mut world = World::started(&Cluster { settings: TAKES_OUT, ..cluster }, seed);
        world.go(&steps);
        let actions = [Automatic::TakeOut, Automatic::Brake, Automatic::Reserve, Automatic::WriteBack];
        assert!(actions.iter().all(|it| world.counts.acted.contains(it)), "{:?}: {world}", world.counts.acted);
        assert!(world.counts.holds > 0 && world.lost_bytes() == 0, "{:?}: {world}", world.counts);
        assert!(world.quotas.values().is_empty() && !world.hosts.iter().any(|it| it.has_had_full_disk), "{world}");
    }
}

#[test]
fn a_network_partition_meets_filling_disks_and_a_rolling_restart() {
    for seed in 0..6 {
        let Schedule { cluster, steps } = cut_off_in_a_roll(seed);
        let mut world = World::started(&cluster, seed);
        world.go(&steps);
        let roll = world.documents.roll.as_ref().expect("a rolling restart");
        assert!(roll.state == RollState::Done && world.documents.lock.holders.is_empty(), "{roll:?}: {world}");
        assert!(world.counts.brakings > 0 && world.quotas.values().is_empty(), "{world}");
        assert!(world.lost_bytes() == 0 && !world.hosts.iter().any(|it| it.has_had_full_disk), "{world}");
    }
}

#[test]
fn a_machine_that_is_cut_off_is_fenced_by_the_others_and_restarts_nothing() {
    for mut world in clusters() {
        let follower = world.all().find(|node| world.quorum.leader != Some(*node)).expect("a follower");
        let run = |world: &World| world.hosts[follower].broker.as_ref().map(|broker| broker.run);
        let before = run(&world);
        world.go(&[CutOff(follower, 3 * MIN), Pass(3 * MIN), Heal]);
        assert!(
            world.counts.acted.contains(&Automatic::FenceDeadMachine) && longest_stand(&world) < 8 * SEC,
            "{world}"
        );
        assert!(run(&world) == before && world.lost_bytes() == 0, "{world}");
    }
}

#[test]
fn a_node_on_which_ordered_reboots_only_report_stops_a_rolling_reboot() {
    for mut world in clusters_with("actions.ordered-reboot = 'report'") {
        world.go(&[Roll(RollVerb::Reboot), Pass(10 * MIN)]);
        let roll = world.documents.roll.as_ref().expect("a rolling restart");
        assert!(
            matches!(roll.state, RollState::Stopped { .. }) && world.hosts.iter().all(|it| it.boots == 0),
            "{world}"
        );
    }
}

#[test]
fn a_hung_broker_is_restarted_unless_that_action_only_reports() {
    for (settings, restarts) in [("actions.take-out = 'report'", true), ("actions.default = 'report'", false)] {
        for mut world in clusters_with(settings) {
            world.go(&[Freeze(0), Pass(3 * MIN)]);
            let acted = &world.counts.acted;
            assert_eq!(acted.contains(&Automatic::RestartHung), restarts, "{world}");
            assert!(restarts || !acted.iter().any(|it| it.follows_default()), "{acted:?}");
        }
    }
}

#[test]
fn a_rolling_reboot_stops_no_writes() {
    for mut world in clusters() {
        world.go(&[Roll(RollVerb::Reboot), Pass(10 * MIN), Heal]);
        let roll = world.documents.roll.as_ref().expect("a rolling restart");
        assert!(roll.state == RollState::Done && world.documents.lock.holders.is_empty(), "{world}");
        assert!(world.hosts.iter().all(|it| it.boots == 1) && longest_stand(&world) < 3 * SEC, "{world}");
    }
}

#[test]
fn three_reboots_at_once_take_turns() {
    for mut world in clusters() {
        world.go(&[Reboot(0), Reboot(1), Reboot(2), Pass(10 * MIN), Heal]);
        assert!(world.hosts.iter().all(|it| it.boots == 1) && longest_stand(&world) < 3 * SEC, "{world}");
        assert!(world.lost_bytes() == 0 && world.counts.unwritten.is_empty(), "{world}");
    }
}

#[test]
fn a_dead_machine_is_fenced_sooner_than_kafka_would() {
    for mut world in clusters() {
        let follower = world.all().find(|node| world.quorum.leader != Some(*node)).expect("a follower");
        world.go(&[Down(follower, Halt::PowerCut, MIN), Pass(MIN), Heal]);
        assert!(
            world.counts.acted.contains(&Automatic::FenceDeadMachine) && longest_stand(&world) < 8 * SEC,
            "{world}"
        );
    }
}

#[test]
fn a_frozen_broker_is_restarted_unless_the_watchdog_is_off() {
    for mut world in clusters() {
        world.go(&[WatchdogOff(0), Freeze(0), Pass(3 * MIN)]);
        assert!(world.is_frozen(0) && world.hosts[0].machine.state.spent.is_empty(), "{world}");
        world.go(&[Thaw(0), Heal, Freeze(1), Pass(3 * MIN)]);
        assert!(world.is_healthy() && world.counts.acted.contains(&Automatic::RestartHung), "{world}");
    }
}
