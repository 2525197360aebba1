//! Decisions read codes. Words count only in a stored roll that has none.

use kafka_node_core::apply::document::{ApplyDoc, EDITED};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::model::ObjectionCode::{JarsDiffer, PlanOutdated, StepFailed};
use kafka_node_core::model::{NodeName, Objection, RollVerb, StepResult};
use kafka_node_core::upgrade::stages::release_check::{CheckAnswer, obstacles};
use kafka_node_core::workflow::setup::NodeSetup;

fn roll(because: &str) -> RollDoc {
    RollDoc::plan("c1.1", RollVerb::Restart, "root", because, "", vec![NodeName::new("n1")])
}

#[test]
fn the_code_of_a_stop_counts_and_its_words_only_without_one() {
    let node = NodeName::new("n1");
    assert!(RollState::stopped(&node, PlanOutdated, "other words").is_outdated());
    assert!(!RollState::stopped(&node, StepFailed, EDITED).is_outdated());
    let of_old_node = |words: &str| {
        let text = format!(r#"{{"is":"stopped","node":"n1","words":"{words}"}}"#);
        serde_json::from_str::<RollState>(&text).expect("a state").is_outdated()
    };
    assert_eq!([of_old_node(EDITED), of_old_node("no quorum")], [true, false]);

    let after = |result| roll("").record(&node, "c1.1", &result, "", "", "").expect("its turn").state.is_outdated();
    assert_eq!([StepResult::Outdated, StepResult::Failed].map(|result| after(result("why".into()))), [true, false]);
}

#[test]
fn an_operators_reason_does_not_make_a_rolling_restart_a_stage_of_apply() {
    assert!(!ApplyDoc::is_own(&roll("apply, step 2 by hand")));
    assert!(ApplyDoc::is_own(&RollDoc { is_of_apply: Some(true), ..roll("other words") }));
    assert!(ApplyDoc::is_own(&RollDoc { is_of_apply: None, ..roll("apply, step 1 of 1") }));
}

#[test]
fn a_report_has_each_problem_as_a_line_and_as_a_code() {
    let mut report = NodeReport { node: "n2".to_owned(), ..NodeReport::default() };
    report.add_problem(Objection::new("of-a-later-release", "it will not start"));
    let sent = serde_json::to_value(&report).expect("JSON");
    assert_eq!(sent["problems"], serde_json::json!(["of-a-later-release: it will not start"]));
    let read: NodeReport = serde_json::from_value(sent).expect("a report");
    assert_eq!(read.objections(), [Objection::new("of-a-later-release", "it will not start").on("n2")]);
}

#[test]
fn the_code_of_a_problem_says_whether_setup_would_help() {
    let answer = |node: &str, code: &str| {
        let (node, files) = (node.to_owned(), node.to_owned());
        let mut answer = CheckAnswer { node, files, setup: NodeSetup::impossible("no unit"), ..CheckAnswer::default() };
        answer.add_problem(Objection::new(code, "other words"));
        answer
    };
    let found = obstacles(&[answer("n1", "kafka-home"), answer("n2", "java")]);
    assert_eq!([&found[0].text, &found[1].text], ["other words (not automatic: no unit)", "other words"]);
    assert!(found[2].is(JarsDiffer), "{found:?}");
}
