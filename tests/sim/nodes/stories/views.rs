//! What the views of one node say about the faults of others. The invariants of words judge all times in between.

use kafka_node_core::assessment::Warning;
use kafka_node_core::model::{Code, RollVerb};

use crate::clock::{MIN, SEC};
use crate::nodes::schedule::Step::{Freeze, KillBroker, Lags, Pass, Roll, SlowRecovery, WatchdogOff};
use crate::nodes::world::World;

use super::maintenance::clusters_with;

/// The warnings of each view on the first node, without `status`, which asks no other node.
fn warnings_of_reads(world: &World) -> Vec<Vec<Warning>> {
    world.views(0).into_iter().skip(1).map(|(_, said)| said.warnings).collect()
}

#[track_caller]
fn assert_reads_say(world: &World, is_expected: impl Fn(&Warning) -> bool) {
    let views = warnings_of_reads(world);
    assert!(views.len() == 2 && views.iter().all(|view| view.iter().any(&is_expected)), "{views:#?}: {world}");
}

#[test]
fn the_other_nodes_name_the_exit_of_a_broker_that_starts_again() {
    for mut world in clusters_with("") {
        world.go(&[Pass(MIN), SlowRecovery(1, MIN), KillBroker(1), Pass(20 * SEC)]);
        assert_reads_say(&world, |it| {
            it.nodes == ["node2"] && it.remedy.contains("SIGKILL that kafka-node did not send")
        });
    }
}

#[test]
fn the_other_nodes_name_a_broker_that_is_frozen() {
    for mut world in clusters_with("") {
        world.go(&[Pass(MIN), WatchdogOff(1), Freeze(1), Pass(40 * SEC)]);
        assert_reads_say(&world, |it| it.nodes == ["node2"] && it.service.is_some() && it.code != Code::NodeUnwell);
    }
}

#[test]
fn all_views_say_that_writes_fail_while_two_replicas_lag() {
    for mut world in clusters_with("") {
        world.go(&[Pass(MIN), Lags(1, 3 * MIN), Lags(2, 3 * MIN), Pass(2 * MIN)]);
        let views = world.views(0);
        assert!(views.iter().all(|(_, said)| said.headline.contains("refuse")), "{views:#?}: {world}");
        world.go(&[Pass(4 * MIN)]);
        assert!(world.views(0).iter().all(|(_, said)| said.warnings.is_empty()), "{world}");
    }
}

#[test]
fn all_views_say_that_a_rolling_restart_has_stopped_until_it_is_aborted() {
    for mut world in clusters_with("actions.ordered-reboot = 'report'") {
        world.go(&[Pass(2 * MIN), Roll(RollVerb::Reboot), Pass(MIN)]);
        let views = Vec::from_iter(world.all().flat_map(|node| world.views(node)));
        assert!(views.iter().all(|(_, said)| said.headline == "planned work has stopped"), "{views:#?}: {world}");
        world.documents.roll = world.documents.roll.as_ref().map(|roll| roll.abort("root").expect("aborted"));
        world.go(&[Pass(20 * SEC)]);
        assert!(world.views(0).iter().all(|(_, said)| said.warnings.is_empty()), "{world}");
    }
}
