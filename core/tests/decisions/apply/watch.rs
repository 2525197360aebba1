//! When a command stops watching a change, and its last line.

use std::time::Duration;

use kafka_node_core::apply::document::Change;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::watch::Ending::{Failed, Succeeded, TryLater};
use kafka_node_core::apply::watch::{Conclusion, Ending, Watch};
use kafka_node_core::cluster::documents::presence;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::config::security::SecurityPhase;
use kafka_node_core::membership::placement::{Goal, Job};
use kafka_node_core::model::{Awaited, NodeName, RollVerb, WorkCommand};

use super::document::change;

const STARTER: Watch<'_> = Watch { id: Some("c1"), until_pause: false };
const JOINING_SCRIPT: Watch<'_> = Watch { id: Some("c1"), until_pause: true };
const STATUS: Watch<'_> = Watch { id: None, until_pause: false };

const PAUSED: &str =
    "root has paused the change\n  help: to continue: kafka-node apply resume; to end it: kafka-node apply abort";

fn in_state(stage: Stage, state: RollState) -> Change {
    let mut change = change(&[stage]);
    change.flow.state = state;
    change
}

fn ended(ending: Ending, text: &str) -> Option<Conclusion> {
    Some(Conclusion::Ended(ending, text.to_owned()))
}

#[test]
fn each_state_has_its_ending() {
    let remove = || Stage::Remove { node: "n4".to_owned(), broker: None, controller: None };
    let conclude = |watch: Watch<'_>, state| watch.conclude(&in_state(remove(), state), None, &[]);
    assert_eq!(conclude(JOINING_SCRIPT, RollState::Running), None);
    assert_eq!(conclude(STARTER, OperatorOrder::Pause.state("root")), None);
    assert_eq!(conclude(JOINING_SCRIPT, OperatorOrder::Pause.state("root")), ended(TryLater, PAUSED));
    let done = "the change is done\n\
                n4 has left the cluster: its [[node]] can be deleted on all nodes; then run kafka-node apply";
    assert_eq!(conclude(STARTER, RollState::Done), ended(Succeeded, done));
    let aborted = "the change was aborted; the completed steps stay\n  help: to continue: kafka-node apply --retry";
    assert_eq!(conclude(STATUS, OperatorOrder::Abort.state("root")), ended(Failed, aborted));
    let state = RollState::Stopped { node: "n2".to_owned(), reason: "no room".to_owned(), code: None };
    let stopped = "the change has stopped at n2: no room\n  the remaining steps have not begun\n  help: correct the \
                   configuration, and run kafka-node apply; after another fix: kafka-node apply resume";
    assert_eq!(conclude(STARTER, state), ended(Failed, stopped));
}

#[test]
fn an_aborted_job_and_the_way_back_from_securing_name_their_own_way_on() {
    let balance = Stage::Move { goal: Goal { job: Some(Job::Balance), ..Goal::default() } };
    let job = in_state(balance, OperatorOrder::Abort.state("root"));
    let text = "the job was aborted; the completed steps stay\n  help: to continue: run the same command with --retry";
    assert_eq!(STARTER.conclude(&job, None, &[]), ended(Failed, text));
    let mut back = in_state(Stage::Znodes { protects: false }, OperatorOrder::Abort.state("root"));
    back.flow.id = "c1-back".to_owned();
    back.flow.done = 1;
    let text = "the cluster is open again\n  help: remove [security] enabled, or secure it: kafka-node apply --retry";
    assert_eq!(STATUS.conclude(&back, None, &[]), ended(Failed, text));
    assert_eq!([STARTER, STATUS].map(|watch| watch.is_replaced_by(&back)), [true, false]);
    assert!(!STARTER.is_replaced_by(&job));
}

#[test]
fn the_planned_pause_is_a_success_only_for_the_command_that_expects_it() {
    let change = change(&[Stage::Restart { jvms: Vec::new(), first: None, drains: Vec::new() }]);
    let mut roll = RollDoc::plan("c1.1", RollVerb::Restart, "root", "", "", ["n1", "n2"].map(NodeName::new).into());
    roll.steps[0].state = StepState::Done { at: String::new(), began: String::new() };
    roll.state = OperatorOrder::Pause.state("root");
    roll.pause_after_first = Some(WorkCommand::Apply);
    let conclude = |watch: Watch<'_>| watch.conclude(&change, Some(&roll), &[]);
    assert_eq!(conclude(STARTER), Some(Conclusion::PlannedPause(Awaited::AfterFirstNode(WorkCommand::Apply))));
    assert_eq!(conclude(JOINING_SCRIPT), ended(TryLater, PAUSED));
    assert_eq!(conclude(STATUS), None);
}

#[test]
fn the_wait_for_the_clients_ends_every_watch() {
    let waiting = in_state(Stage::AwaitClients { from: SecurityPhase::Open }, OperatorOrder::Pause.state("kafka-node"));
    for watch in [STARTER, JOINING_SCRIPT, STATUS] {
        assert_eq!(watch.conclude(&waiting, None, &[]), Some(Conclusion::AwaitsClients));
    }
}

#[test]
fn a_change_that_is_done_has_failed_if_a_jvm_has_rolled_back() {
    let line = br#"{"v":1,"machine":"","boot":"","well":true,"words":"","version":"0.8.0","config":"",
        "facts":{"former_settings":["kafka"]}}"#;
    let online = [presence::parse(NodeName::new("n2"), line, Duration::ZERO).expect("a presence")];
    let text = "the change has failed on n2: kafka uses its former settings, because it did not start with the new \
                ones; see kafka-node why there\n  help: correct the configuration, and run kafka-node apply";
    assert_eq!(STARTER.conclude(&in_state(Stage::DynamicQuorum, RollState::Done), None, &online), ended(Failed, text));
    assert_eq!(STARTER.conclude(&in_state(Stage::DynamicQuorum, RollState::Running), None, &online), None);
}
