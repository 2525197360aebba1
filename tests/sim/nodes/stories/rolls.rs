//! How long a rolling restart watches each node under load.

use kafka_node_core::cluster::documents::roll::{RollState, StepState};
use kafka_node_core::model::{ExitStatus, Role, RollVerb};
use kafka_node_core::supervisor::Event;

use crate::clock::{MIN, SEC, Time};
use crate::nodes::schedule::Halt;
use crate::nodes::schedule::Step::{Down, KillBroker, Pass, Reboot, Reload, Roll, SlowRecovery};
use crate::nodes::world::World;

use super::maintenance::{clusters_with, longest_stand};

/// Clusters that have been healthy for long, and begin a roll.
fn rolling(settings: &'static str, verb: RollVerb) -> impl Iterator<Item = World> {
    clusters_with(settings).map(move |mut world| {
        world.go(&[Pass(2 * MIN), Roll(verb)]);
        world
    })
}

fn steps(world: &World) -> Vec<StepState> {
    world.documents.roll.iter().flat_map(|roll| &roll.steps).map(|step| step.state.clone()).collect()
}

fn time_until(world: &mut World, is_reached: impl Fn(&World) -> bool) -> Time {
    let began = world.now;
    while !is_reached(world) {
        assert!(world.now < began + 10 * MIN, "{:?}: {world}", world.documents.roll);
        world.wait(SEC);
    }
    world.now - began
}

fn time_until_done(world: &mut World, node: usize) -> Time {
    time_until(world, |world| matches!(steps(world)[node], StepState::Done { .. }))
}

/// Whether each step has taken a minute or more.
fn are_long(world: &mut World) -> [bool; 3] {
    [0, 1, 2].map(|node| time_until_done(world, node) >= MIN)
}

#[test]
fn unchanged_nodes_follow_each_other_in_seconds_and_stop_no_writes() {
    for verb in [RollVerb::Restart, RollVerb::Reload] {
        for mut world in rolling("", verb) {
            assert_eq!(are_long(&mut world), [false; 3], "{world}");
            assert!(longest_stand(&world) < 3 * SEC && world.lost_bytes() == 0, "{world}");
        }
    }
}

#[test]
fn a_reload_of_all_nodes_does_not_delay_the_first_step() {
    for mut world in clusters_with("") {
        world.go(&[Pass(2 * MIN), Reload(0), Reload(1), Reload(2), Pass(5 * SEC), Roll(RollVerb::Restart)]);
        assert_eq!(are_long(&mut world), [false; 3], "{world}");
    }
}

#[test]
fn a_reload_soon_after_a_roll_does_not_delay_the_next_one() {
    for mut world in rolling("", RollVerb::Restart) {
        time_until_done(&mut world, 2);
        world.go(&[Pass(2 * SEC), Reload(0), Reload(1), Reload(2), Pass(5 * SEC), Roll(RollVerb::Restart)]);
        assert_eq!(steps(&world)[2], StepState::Waiting, "{world}");
        assert_eq!(are_long(&mut world), [false; 3], "{world}");
    }
}

#[test]
fn only_the_first_node_with_changed_settings_is_watched_for_a_minute() {
    for mut world in rolling("", RollVerb::Restart) {
        world.changes_settings = true;
        assert_eq!(are_long(&mut world), [true, false, false], "{world}");
    }
}

#[test]
fn an_operators_own_time_applies_to_each_node() {
    for mut world in rolling("reboot.settle = '60s'", RollVerb::Restart) {
        assert_eq!(are_long(&mut world), [true; 3], "{world}");
    }
}

#[test]
fn a_setting_that_kills_the_first_broker_within_a_minute_reaches_no_second_one() {
    for mut world in rolling("", RollVerb::Restart) {
        world.changes_settings = true;
        time_until(&mut world, |world| steps(world)[0] != StepState::Waiting);
        for _ in 0..8 {
            world.go(&[Pass(55 * SEC), KillBroker(0)]);
        }
        assert_eq!(steps(&world)[1..], [StepState::Waiting, StepState::Waiting], "{world}");
    }
}

#[test]
fn one_crash_of_the_first_changed_broker_stops_the_roll_until_it_is_resumed() {
    for mut world in rolling("", RollVerb::Restart) {
        world.changes_settings = true;
        time_until(&mut world, |world| steps(world)[0] != StepState::Waiting);
        world.go(&[Pass(55 * SEC)]);
        world.end_broker(0, ExitStatus::Code(1));
        time_until(&mut world, |world| matches!(steps(world)[0], StepState::Failed { .. }));
        assert_eq!(steps(&world)[1..], [StepState::Waiting, StepState::Waiting], "{world}");
        world.documents.roll = world.documents.roll.as_ref().map(|roll| roll.resume().expect("resumed"));
        time_until_done(&mut world, 2);
    }
}

/// Waits until the node is in its step.
fn begins(world: &mut World, node: usize) {
    time_until(world, |world| matches!(steps(world)[node], StepState::Began { .. }));
}

/// The node at which the roll has stopped by the time at which it would otherwise be over.
fn stopped_at(world: &mut World) -> Option<usize> {
    world.go(&[Pass(6 * MIN)]);
    let RollState::Stopped { node, .. } = &world.documents.roll.as_ref()?.state else { return None };
    world.documents.roll.iter().flat_map(|roll| &roll.steps).position(|step| step.node == *node)
}

#[test]
fn a_crash_of_a_changed_broker_after_its_step_stops_the_roll_until_it_is_resumed() {
    for (crashing, restarting) in [(0, 1), (0, 2), (1, 2)] {
        for mut world in rolling("", RollVerb::Restart) {
            world.changes_settings = true;
            begins(&mut world, restarting);
            world.end_broker(crashing, ExitStatus::Code(1));
            assert_eq!(stopped_at(&mut world), Some(crashing), "{world}");
            assert!(steps(&world)[restarting + 1..].iter().all(|step| *step == StepState::Waiting), "{world}");
            assert!(world.documents.lock.holders.is_empty() && world.all().all(|node| world.serves(node)), "{world}");
            world.documents.roll = world.documents.roll.as_ref().map(|roll| roll.resume().expect("resumed"));
            time_until(&mut world, |world| steps(world).iter().all(|it| matches!(it, StepState::Done { .. })));
        }
    }
}

#[test]
fn a_crash_of_a_changed_controller_or_zookeeper_server_after_its_step_stops_the_roll() {
    for mut world in rolling("", RollVerb::Restart) {
        world.changes_settings = true;
        begins(&mut world, 1);
        let run = world.hosts[0].member.as_ref().expect("a quorum member").run;
        world.end_run(0, run, ExitStatus::Code(1));
        assert_eq!(stopped_at(&mut world), Some(0), "{world}");
        assert_eq!(steps(&world)[2], StepState::Waiting, "{world}");
    }
}

#[test]
fn a_crash_of_the_second_changed_broker_in_its_step_stops_the_roll() {
    for mut world in rolling("reboot.settle = '60s'", RollVerb::Restart) {
        world.changes_settings = true;
        begins(&mut world, 1);
        world.go(&[Pass(55 * SEC)]);
        world.end_broker(1, ExitStatus::Code(1));
        assert_eq!(stopped_at(&mut world), Some(1), "{world}");
    }
}

#[test]
fn a_node_that_goes_back_to_its_former_settings_after_its_step_is_not_done() {
    for mut world in rolling("", RollVerb::Restart) {
        world.changes_settings = true;
        begins(&mut world, 1);
        let failure = Some("the agent has failed".to_owned());
        world.send(SEC, 0, Event::Former { role: Role::Kafka, failure, is_on_trial: false, lasts: true });
        world.go(&[Pass(20 * SEC)]);
        assert!(matches!(steps(&world)[0], StepState::Failed { .. }), "{world}");
    }
}

#[test]
fn a_crash_without_a_change_and_a_kill_after_a_step_do_not_stop_the_roll() {
    for (verb, changes_settings) in [(RollVerb::Restart, false), (RollVerb::Reboot, false), (RollVerb::Restart, true)] {
        for mut world in rolling("", verb) {
            world.changes_settings = changes_settings;
            begins(&mut world, 1);
            if changes_settings {
                world.go(&[KillBroker(0)]);
            } else {
                world.end_broker(0, ExitStatus::Code(1));
            }
            time_until(&mut world, |world| steps(world).iter().all(|it| matches!(it, StepState::Done { .. })));
        }
    }
}

#[test]
fn a_kill_of_the_first_changed_broker_does_not_stop_the_roll() {
    for fault in [KillBroker(0), Down(0, Halt::PowerCut, SEC)] {
        for mut world in rolling("", RollVerb::Restart) {
            world.changes_settings = true;
            time_until(&mut world, |world| steps(world)[0] != StepState::Waiting);
            world.go(&[Pass(55 * SEC), fault.clone()]);
            time_until_done(&mut world, 0);
            assert!(time_until_done(&mut world, 1) >= MIN, "{world}");
        }
    }
}

#[test]
fn after_a_crash_on_another_node_each_step_is_watched_for_a_minute() {
    for mut world in rolling("", RollVerb::Restart) {
        time_until_done(&mut world, 0);
        time_until(&mut world, |world| steps(world)[1] != StepState::Waiting);
        world.go(&[KillBroker(0)]);
        time_until(&mut world, |world| steps(world)[2] != StepState::Waiting);
        assert!(time_until_done(&mut world, 2) >= MIN, "{world}");
        assert_eq!(world.documents.roll.as_ref().map(|it| &it.state), Some(&RollState::Done));
    }
}

#[test]
fn a_crash_that_heals_during_a_slow_step_is_not_forgotten() {
    for fault in [KillBroker(0), Down(0, Halt::PowerCut, SEC)] {
        for mut world in rolling("", RollVerb::Restart) {
            world.go(&[SlowRecovery(1, 3 * MIN)]);
            time_until(&mut world, |world| steps(world)[1] != StepState::Waiting);
            world.go(&[Pass(20 * SEC), fault.clone()]);
            time_until(&mut world, |world| steps(world)[2] != StepState::Waiting);
            assert!(time_until_done(&mut world, 2) >= MIN, "{world}");
        }
    }
}

#[test]
fn a_reboot_after_a_roll_still_waits_for_a_minute() {
    for mut world in rolling("", RollVerb::Restart) {
        time_until_done(&mut world, 2);
        world.go(&[Reboot(0)]);
        assert!(time_until(&mut world, |world| !world.serves(0)) > 45 * SEC, "{world}");
    }
}
