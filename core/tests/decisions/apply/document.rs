//! The shared document: which node does what, the takeover of the work, the orders of an operator, and its JSON.

use std::time::Duration;

use kafka_node_core::apply::document::{ApplyDoc, Change, Duty, Parts, Survey};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::cluster::documents::presence;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::documents::workflow::{OperatorOrder, Workflow};
use kafka_node_core::membership::moves::{Mode, Moving, Transfer};
use kafka_node_core::membership::placement::Goal;
use kafka_node_core::model::ObjectionCode;
use kafka_node_core::model::{BrokerId, NodeName, Role, RollVerb, WorkKind};
use kafka_node_core::workflow::LongWork;

const RESUME: OperatorOrder = OperatorOrder::Resume { agrees: false };

/// A change that n1, n2 and n3 carry out.
pub fn change(stages: &[Stage]) -> Change {
    let mut flow = Workflow::new(stages.to_vec());
    flow.start("c1", "root", "2026-12-01T10:00:00Z");
    let (fingerprint, moving, parts) = ("f1".to_owned(), Moving::default(), Parts::default());
    let workers = names(&["n1", "n2", "n3"]);
    Change { flow, fingerprint, throttle: 1000, workers, beat: 0, moving, rests: false, parts }
}

pub fn with_batch() -> Moving {
    let transfer = Transfer::Replicas { of: ("orders".to_owned(), 0), from: vec![BrokerId(4)], to: vec![BrokerId(1)] };
    Moving { batch: vec![transfer], is_begun: true, ..Moving::default() }
}

fn doc(change: Change) -> ApplyDoc {
    ApplyDoc { change: Some(change), ..ApplyDoc::default() }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn node(name: &str) -> NodeName {
    NodeName::new(name)
}

fn drain() -> Stage {
    Stage::Move { goal: Goal { drain: vec![BrokerId(4)], ..Goal::default() } }
}

fn remove() -> Stage {
    Stage::Remove { node: "n4".to_owned(), broker: Some(BrokerId(4)), controller: None }
}

fn restart() -> Stage {
    Stage::Restart { jvms: vec![("n1".to_owned(), vec![Role::Kafka])], first: None, drains: Vec::new() }
}

/// The rolling restart of the first stage.
fn roll(state: RollState) -> RollDoc {
    RollDoc { state, ..RollDoc::plan("c1.1", RollVerb::Restart, "root", "", "", vec![node("n1")]) }
}

fn ordered(change: Change, order: OperatorOrder) -> Change {
    doc(change).ordered(order, None, None, "root", "").unwrap().change.unwrap()
}

/// The duty of n1.
fn duty<'a>(change: &'a Change, roll: Option<&RollDoc>) -> Option<Duty<'a>> {
    change.duty(&node("n1"), roll).map(|(duty, _)| duty)
}

/// The seconds that n1 to n4 wait before their duty.
fn waits(change: &Change) -> [Option<u64>; 4] {
    ["n1", "n2", "n3", "n4"].map(|name| change.duty(&node(name), None).map(|(_, seconds)| seconds))
}

#[test]
fn a_node_has_the_question_as_its_task_until_it_has_answered() {
    let asked = ApplyDoc { survey: Some(Survey { id: "q1".to_owned(), ..Survey::default() }), ..ApplyDoc::default() };
    let report = NodeReport { node: "n1".to_owned(), ..NodeReport::default() };
    let task = |doc: &ApplyDoc, name| doc.seen_by(&node(name), None)?.task.map(|task| task.work);
    let answered = asked.with_answer("q1", &report);
    assert_eq!((task(&answered, "n1"), task(&answered, "n2")), (None, Some(WorkKind::Check)));
    assert_eq!(answered.with_answer("q1", &report), answered, "the reply was lost");
    assert_eq!(asked.with_answer("q0", &report), asked, "the answer to an earlier question");
}

#[test]
fn each_node_reloads_itself_and_the_last_one_completes_the_stage() {
    let mut change = change(&[Stage::Reload { nodes: names(&["n2", "n4"]), servers: None, adjusts: None }, drain()]);
    assert_eq!(waits(&change), [None, Some(0), None, Some(0)]);
    change.finish_part(&node("n4"), "");
    assert_eq!(waits(&change), [None, Some(0), None, None]);
    change.finish_part(&node("n2"), "");
    assert_eq!(duty(&change, None), Some(Duty::Work(&drain())));
}

#[test]
fn another_node_takes_the_work_over_after_a_minute_of_silence() {
    let mut change = change(&[drain()]);
    assert_eq!(waits(&change), [Some(0), Some(60), Some(70), None]);
    assert!(change.work(&node("n2"), 0, &Moving::default()));
    assert_eq!(waits(&change), [Some(70), Some(0), Some(60), None]);
    assert!(!change.work(&node("n1"), 0, &with_batch()), "the old worker wakes up");
    assert!(!change.work(&node("n4"), 1, &with_batch()), "a node that leaves");
    assert_eq!((change.beat, change.moving), (1, Moving::default()));
}

#[test]
fn each_write_of_the_worker_lets_the_others_wait_again() {
    let task = |change: &Change| doc(change.clone()).seen_by(&node("n2"), None).unwrap().task.unwrap();
    let mut change = change(&[drain()]);
    let due = task(&change);
    assert!(task(&change).may_begin(&due));
    assert!(change.work(&node("n1"), 0, &Moving::default()));
    assert!(!task(&change).may_begin(&due));
}

#[test]
fn a_node_that_leaves_stops_itself_and_is_recorded_once() {
    let (known, stage) = (change(&[remove(), restart()]), remove());
    assert_eq!(known.duty(&node("n4"), None), Some((Duty::Own(&stage), 0)));
    assert_eq!(duty(&known, None), Some(Duty::Work(&stage)));
    let complete = |change: &mut Change| {
        change.complete("");
        true
    };
    let after = doc(known.clone()).with_change(&known, complete).unwrap();
    assert_eq!(after.left, ["n4"]);
    assert!(after.with_change(&known, complete).is_err(), "a late write must not complete the next stage");
}

#[test]
fn a_pause_lets_the_batch_end_and_a_resume_can_change_the_throttle() {
    let mut paused = ordered(change(&[drain()]), OperatorOrder::Pause);
    assert_eq!(duty(&paused, None), Some(Duty::Halt(Mode::Pause)));
    paused.rests = true;
    assert_eq!(waits(&paused), [None; 4]);
    let resumed = doc(paused).ordered(RESUME, Some(5000), None, "root", "").unwrap().change.unwrap();
    assert_eq!((duty(&resumed, None), resumed.throttle), (Some(Duty::Work(&drain())), 5000));
    assert_eq!(duty(&ordered(resumed, OperatorOrder::Pause), None), Some(Duty::Halt(Mode::Pause)));
}

#[test]
fn an_aborted_change_has_work_until_nothing_of_its_moves_is_left() {
    let mut aborted = ordered(Change { moving: with_batch(), ..change(&[drain()]) }, OperatorOrder::Abort);
    assert_eq!(duty(&aborted, None), Some(Duty::Halt(Mode::Abort)));
    aborted.moving = Moving::default();
    assert_eq!(doc(aborted.clone()).seen_by(&node("n1"), None), None);
    assert_eq!(
        doc(aborted.clone()).ordered(RESUME, None, None, "root", ""),
        Err(ObjectionCode::NothingInProgress.because("no change is in progress"))
    );
    aborted.complete("");
    assert_eq!(aborted.flow.state, OperatorOrder::Abort.state("root"), "a late worker does not make it done");
}

#[test]
fn a_change_and_its_rolling_restart_follow_each_other() {
    let (change, running) = (change(&[restart()]), roll(RollState::Running));
    assert_eq!(duty(&change, Some(&running)), None);
    assert_eq!(duty(&change, Some(&roll(RollState::Done))), Some(Duty::Work(&restart())));
    assert_eq!(duty(&change, Some(&roll(OperatorOrder::Abort.state("root")))), Some(Duty::FollowOperator));
    assert_eq!(duty(&ordered(change.clone(), OperatorOrder::Pause), Some(&running)), Some(Duty::FollowOperator));
    let resume = |throttle| doc(change.clone()).ordered(RESUME, throttle, Some(&running), "root", "").map(drop);
    assert_eq!(
        (resume(None), resume(Some(5000))),
        (Err(ObjectionCode::OrderImpossible.because("the rolling restart is already running")), Ok(()))
    );
}

#[test]
fn servers_restart_together_three_times_and_then_wait_for_an_operator() {
    let mut change = change(&[Stage::RestartServers { nodes: names(&["n1", "n2"]) }]);
    for _ in 0..3 {
        change.finish_part(&node("n1"), "");
        assert_eq!(waits(&change), [None, Some(0), None, None]);
        change.repeat_parts(&node("n2"), "it has other members");
    }
    assert_eq!(change.flow.state.to_string(), "stopped at n2: it has other members");
    assert_eq!(waits(&change), [None; 4]);
    let resumed = ordered(change, RESUME);
    assert_eq!((waits(&resumed), resumed.parts), ([Some(0), Some(0), None, None], Parts::default()));
}

#[test]
fn the_stored_format_stays() {
    let stored = serde_json::json!({
        "v": 1,
        "change": {
            "id": "c1", "by": "root", "since": "2026-12-01T10:00:00Z", "at": "2026-12-01T10:00:00Z",
            "state": {"is": "running"},
            "stages": [
                {"is": "move", "goal": {"fill": [], "drain": [4], "directories": []}},
                {"is": "remove", "node": "n4", "broker": 4, "controller": null},
                {"is": "restart", "jvms": [["n1", ["kafka"]]], "first": null},
            ],
            "done": 0, "fingerprint": "f1", "throttle": 1000, "workers": ["n1", "n2", "n3"], "beat": 0, "rests": false,
            "moving": {
                "batch": [{"of": ["orders", 0], "from": [4], "to": [1]}],
                "is_begun": true, "later": [0, 0], "progress": null, "restarts": 0, "saved": [],
            },
            "parts": {"done": [], "ready": [], "repeated": 0},
        },
        "left": [],
        "left_empty": [],
    });
    let doc = doc(Change { moving: with_batch(), ..change(&[drain(), remove(), restart()]) });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&doc.render()).unwrap(), stored);
    assert_eq!(ApplyDoc::parse(stored.to_string().as_bytes()), Ok(doc));
    assert_eq!(ApplyDoc::parse(b""), Ok(ApplyDoc::default()));
    assert!(ApplyDoc::parse(stored.to_string().replace("c1", "").as_bytes()).is_err());
}

#[test]
fn an_aborted_move_between_disks_asks_for_a_restart() {
    let disks = Stage::Move { goal: Goal { directories: vec![(BrokerId(1), "/a".to_owned())], ..Goal::default() } };
    let asks = |doc: ApplyDoc| doc.change.expect("a change").lines(None, "").concat().contains("roll restart");
    let aborted =
        |stage| doc(change(&[stage])).ordered(OperatorOrder::Abort, None, None, "root", "").expect("an order");
    assert_eq!([aborted(disks.clone()), aborted(drain()), doc(change(&[disks]))].map(asks), [true, false, false]);
}

#[test]
fn only_a_change_that_has_done_all_its_stages_is_complete() {
    let mut last = change(&[restart()]);
    assert!(!ApplyDoc::default().is_complete() && !doc(last.clone()).is_complete());
    let mut aborted = last.clone();
    aborted.flow.state = OperatorOrder::Abort.state("root");
    last.flow.advance("2026-12-01T10:05:00Z");
    assert!(doc(last).is_complete() && !doc(aborted).is_complete());
}

#[test]
fn a_change_is_not_done_while_a_node_that_stays_has_its_former_settings() {
    let online = |node: &str, facts: &str| {
        let line = format!(
            r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"0.8.0","config":"","facts":{facts}}}"#
        );
        presence::parse(NodeName::new(node), line.as_bytes(), Duration::ZERO).expect("a presence")
    };
    let gone_back = r#"{"former_settings":["kafka"]}"#;
    let done = change(&[]);
    assert_eq!(done.rollback(&[online("n1", "{}"), online("n4", gone_back)]), None);
    let rollback = done.rollback(&[online("n1", "{}"), online("n2", gone_back)]);
    assert!(rollback.is_some_and(|it| it.starts_with("n2: kafka uses its former settings")));
}
