//! What a new `kafka-node apply` does about the last change, and which tasks a duty has.

use kafka_node_core::apply::document::{ApplyDoc, Change, Duty, EDITED};
use kafka_node_core::apply::planning::{Planned, Request};
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::succession::{Succession, succession};
use kafka_node_core::apply::tasks::{Action, Task, kept_directory, of_duty};
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::membership::moves::Mode;
use kafka_node_core::membership::placement::{Broker, Directory, Goal, Job, Layout};
use kafka_node_core::model::{BrokerId, NodeName, ObjectionCode, Role, RollVerb, StepResult, WorkCommand};
use kafka_node_core::workflow::Round;

use super::document::{change, with_batch};

fn restart(drains: &[&str]) -> Stage {
    let drains = drains.iter().map(|path| (BrokerId(1), (*path).to_owned())).collect();
    Stage::Restart { jvms: vec![("n1".to_owned(), vec![Role::Kafka])], first: None, drains }
}

fn roll(state: RollState) -> RollDoc {
    let roll = RollDoc::plan("c1.1", RollVerb::Restart, "root", "apply, step 1 of 1", "", vec![NodeName::new("n1")]);
    RollDoc { state, is_of_apply: Some(true), ..roll }
}

/// As kafka-node 0.4.0 writes it.
fn stopped(reason: &str) -> RollState {
    RollState::Stopped { node: "n1".to_owned(), reason: reason.to_owned(), code: None }
}

/// What follows `last`: for `--yes` with the same files, for `--retry` with them, and for `--yes` with other files.
fn successions(last: Change, roll: Option<RollDoc>) -> [&'static str; 3] {
    let doc = ApplyDoc { change: Some(last), ..ApplyDoc::default() };
    [("f1", false), ("f1", true), ("f2", false)].map(|(files, retries)| {
        match succession(&doc, roll.as_ref(), files, None, retries) {
            Succession::Plans => "plans",
            Succession::Joins => "joins",
            Succession::Yields => "yields",
            Succession::IfCorrected => "if corrected",
            Succession::IfEmpty(_) => "if empty",
            Succession::Refused(_) => "refused",
        }
    })
}

#[test]
fn automation_repeats_no_failure_and_undoes_no_order() {
    let of_roll = |state| successions(change(&[restart(&[])]), Some(roll(state)));
    assert_eq!(of_roll(stopped("it does not start")), ["if corrected", "plans", "plans"]);
    assert_eq!(of_roll(OperatorOrder::Abort.state("root")), ["if empty", "plans", "plans"]);
    assert_eq!(of_roll(OperatorOrder::Pause.state("root")), ["joins", "joins", "refused"]);
    assert_eq!(of_roll(RollState::Running), ["joins", "joins", "plans"]);
    assert_eq!(successions(change(&[Stage::Move { goal: Goal::default() }]), None), ["joins", "joins", "refused"]);
}

#[test]
fn a_change_that_has_stopped_for_an_edit_is_planned_again() {
    let mut last = change(&[restart(&[])]);
    let (doc, running) = (ApplyDoc { change: Some(last.clone()), ..ApplyDoc::default() }, roll(RollState::Running));
    assert_eq!(doc.refusal_of_step(&running, "f1"), None);
    let refusal = doc.refusal_of_step(&running, "f2").expect("the files differ");
    assert!(doc.refusal_of_step(&RollDoc { id: "c0.1".to_owned(), ..running }, "f1").is_some(), "it was replaced");
    assert_eq!(successions(last.clone(), Some(roll(stopped(&refusal)))), ["plans"; 3]);
    last.stop(&NodeName::new("n1"), ObjectionCode::PlanOutdated, "other words");
    assert_eq!(successions(last, None), ["plans"; 3]);
}

#[test]
fn a_new_change_first_ends_the_rolling_restart_of_the_one_that_it_replaces() {
    let mut new = change(&[Stage::Reload { nodes: vec!["n1".to_owned()], servers: None, adjusts: None }]);
    new.flow.id = "c2".to_owned();
    let (old, n1) = (roll(stopped("it does not start")), NodeName::new("n1"));
    assert_eq!(new.duty(&n1, Some(&old)), Some((Duty::FollowOperator, 0)));
    assert_eq!(of_duty(&new, &Duty::FollowOperator, Some(&old), &[]), [Task::OrderRoll]);
    let of_operator = RollDoc { is_of_apply: Some(false), because: "new kernel".to_owned(), ..old };
    assert!(matches!(new.duty(&n1, Some(&of_operator)), Some((Duty::Own(_), 0))));
}

#[test]
fn a_removed_directory_is_drained_again_before_the_restart_and_is_gone_after_it() {
    let (stage, directories) = (restart(&["/b"]), vec![(BrokerId(1), "/b".to_owned())]);
    let tasks = |roll| of_duty(&change(std::slice::from_ref(&stage)), &Duty::Work(&stage), roll, &[]);
    let drain = Task::Moves(Goal { directories: directories.clone(), ..Goal::default() }, Mode::Run);
    assert_eq!(tasks(None)[..3], [Task::Require(Action::SameFiles), Task::Require(Action::SameLoaded), drain]);
    let done = roll(RollState::Done);
    assert_eq!(tasks(Some(&done)), [Task::Require(Action::AwaitDropped(directories)), Task::Complete]);
}

#[test]
fn a_stray_partition_does_not_make_automation_restart_its_broker_again() {
    let after = |partitions| {
        let directories = vec![Directory { path: "/b".to_owned(), partitions, ..Directory::default() }];
        let brokers = [(BrokerId(1), Broker { is_up: true, directories, ..Broker::default() })].into();
        let reason = kept_directory(&Layout { brokers, ..Layout::default() }, &[(BrokerId(1), "/b".to_owned())]);
        let mut last = change(&[restart(&["/b"])]);
        match reason.expect("it runs") {
            Round::Waits(reason) => last.stop(&NodeName::new("n1"), ObjectionCode::StepFailed, &reason),
            Round::Outdated(reason) => last.flow.state = stopped(&reason),
            other => panic!("the directory is kept: {other:?}"),
        }
        successions(last, None)[0]
    };
    assert_eq!([after(vec![]), after(vec![0])], ["if corrected", "plans"]);
}

#[test]
fn unfinished_moves_keep_their_throttle() {
    let mut doc = ApplyDoc { change: Some(change(&[Stage::Move { goal: Goal::default() }])), ..ApplyDoc::default() };
    assert_eq!(Request::default().throttle_after(&doc), 1000);
    assert_eq!(Request { throttle: Some(5), ..Request::default() }.throttle_after(&doc), 5);
    doc.change.iter_mut().for_each(|last| last.complete(""));
    assert_eq!(Request::default().throttle_after(&doc), 50 << 20);
}

#[test]
fn inherited_moves_are_cancelled_in_every_stage_that_does_not_continue_them() {
    let tasks = |stage: Stage, state, roll: Option<RollDoc>| {
        let mut change = Change { moving: with_batch(), ..change(&[stage]) };
        change.flow.state = state;
        let (duty, _) = change.duty(&NodeName::new("n1"), roll.as_ref()).expect("a duty");
        of_duty(&change, &duty, roll.as_ref(), &[])
    };
    let reload = |node: &str| Stage::Reload { nodes: vec![node.to_owned()], servers: None, adjusts: None };
    let (cancel, tend) = ([Task::Moves(Goal::default(), Mode::Abort), Task::Save], Task::Tend(Goal::default()));
    assert_eq!(tasks(restart(&[]), RollState::Running, Some(roll(RollState::Running))), cancel);
    assert_eq!(tasks(reload("n2"), RollState::Running, None), cancel);
    assert_eq!(tasks(reload("n1"), stopped(EDITED), None)[0], cancel[0]);
    assert!(tasks(reload("n1"), RollState::Running, None).contains(&Task::FinishPart), "its own part comes first");
    assert!(tasks(Stage::DynamicQuorum, RollState::Running, None).contains(&tend));
    assert!(!tasks(Stage::Move { goal: Goal::default() }, RollState::Running, None).contains(&tend));
}

fn job(state: RollState) -> Change {
    let mut change = change(&[Stage::Move { goal: Goal { job: Some(Job::Balance), ..Goal::default() } }]);
    change.flow.state = state;
    change
}

#[test]
fn automation_leaves_a_job_alone_and_only_the_same_job_joins_it() {
    assert_eq!(successions(job(RollState::Running), None), ["yields", "yields", "refused"]);
    assert_eq!(successions(job(OperatorOrder::Pause.state("root")), None), ["yields", "yields", "refused"]);
    assert_eq!(successions(job(stopped(EDITED)), None), ["yields", "plans", "plans"]);
    assert_eq!(successions(job(OperatorOrder::Abort.state("root")), None), ["plans"; 3]);
    let after =
        |last, job| succession(&ApplyDoc { change: Some(last), ..ApplyDoc::default() }, None, "f1", Some(&job), false);
    assert_eq!(after(job(RollState::Running), Job::Balance), Succession::Joins);
    assert!(matches!(after(job(OperatorOrder::Abort.state("root")), Job::Balance), Succession::IfEmpty(_)));
    assert!(matches!(
        after(job(RollState::Running), Job::Raise { factor: 3, topics: Vec::new() }),
        Succession::Refused(_)
    ));
    assert!(matches!(after(change(&[restart(&[])]), Job::Balance), Succession::Refused(_)));
}

#[test]
fn the_step_of_an_aborted_change_may_have_begun() {
    let mut change = change(&[Stage::Move { goal: Goal::default() }]);
    change.flow.state = RollState::Aborted { by: "root".to_owned() };
    let lines = change.lines(None, "");
    assert!(lines[1].ends_with(": not completed"), "{lines:?}");
}

#[test]
fn a_pause_is_left_until_an_operator_resumes_or_aborts_it() {
    let mut flow = change(&[restart(&[]), restart(&[])]).flow;
    assert!(!flow.has_pause_left(None));
    flow.pause_after_first = Some(0);
    let pausing = |state| RollDoc { pause_after_first: Some(WorkCommand::Apply), ..roll(state) };
    assert!(flow.has_pause_left(None) && flow.has_pause_left(Some(&pausing(stopped("it does not start")))));
    assert!(!flow.has_pause_left(Some(&roll(RollState::Running))), "resumed");
    assert!(!flow.has_pause_left(Some(&pausing(OperatorOrder::Abort.state("root")))));
    flow.advance("");
    assert!(!flow.has_pause_left(None));
}

#[test]
fn the_pause_follows_the_first_node_with_new_settings() {
    let of = |role, first: Option<&str>| Stage::Restart {
        jvms: ["n1", "n2"].map(|node| (node.to_owned(), vec![role])).into(),
        first: first.map(str::to_owned),
        drains: Vec::new(),
    };
    let pause = |stages: &[Stage]| {
        let stages = stages.iter().map(|stage| (stage.clone(), String::new())).collect();
        let mut planned = Planned { stages, ..Planned::default() };
        planned.add_pause();
        planned.pause_after_first
    };
    assert_eq!(pause(&[of(Role::ZooKeeper, Some("n2")), of(Role::Kafka, None)]), Some(1));
    assert_eq!(pause(&[of(Role::ZooKeeper, Some("n2"))]), Some(0));
}

#[test]
fn other_files_replace_a_change_that_waits_at_its_planned_pause() {
    let mut last = change(&[restart(&[])]);
    last.flow.pause_after_first = Some(0);
    let mut waits = RollDoc { pause_after_first: Some(WorkCommand::Apply), ..roll(RollState::Running) };
    for result in [StepResult::Began, StepResult::Done] {
        waits = waits.record(&NodeName::new("n1"), "c1.1", &result, "", "", "").expect("its turn");
    }
    assert!(last.flow.has_pause_left(Some(&waits)));
    assert_eq!(waits.first_node_shown(), Some("n1"));
    assert_eq!(successions(last, Some(waits)), ["joins", "joins", "plans"]);
    let planned = Planned { stages: vec![(restart(&[]), String::new())], ..Planned::default() };
    assert_eq!(["n1", "n2"].map(|node| planned.passes_over(node)), [false, true]);
}
