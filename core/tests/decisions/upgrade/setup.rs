//! The steps of `setup` before an upgrade, and the links after it.

use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::model::{NodeName, WorkKind};
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::upgrade::stages::link::Link;
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::work::planning::{Known, Need, Planned, Question, Request, Unplanned, Way, plan};
use kafka_node_core::workflow::setup::NodeSetup;

use super::{CAREFUL, release, work};

/// Plans for n1, which answers with `setup` and lacks each release that it would download, and for n2.
fn planned(to: &str, is_set_up: bool, setup: impl Fn(&str) -> NodeSetup) -> Result<Planned, Unplanned> {
    let way = Some(Way { bridge: CAREFUL.bridge.to_owned(), cluster: CAREFUL.cluster.to_owned() });
    let mut known =
        Known { has_zookeeper: true, is_set_up, way, settings: Some(Default::default()), ..Known::default() };
    known.online = ["n1", "n2"].map(|node| super::choices::online(node, super::choices::ACTS)).into();
    loop {
        let question = match plan(&Request { to: Some(to.to_owned()), ..Request::default() }, &known) {
            Err(Unplanned::Needs(Need::Answers(question))) => question,
            other => return other,
        };
        let answer =
            |node: &str| CheckAnswer { node: node.to_owned(), runs: release("2.6.0", "2.5"), ..Default::default() };
        let setup = setup(&question.kafka);
        let problems = setup.steps.iter().map(|_| "run kafka-node setup".to_owned()).collect();
        known.answers.insert(question, vec![CheckAnswer { setup, problems, ..answer("n1") }, answer("n2")]);
    }
}

#[test]
fn both_releases_of_a_migration_are_requested_together_and_only_once() {
    let download = |kafka: &str| NodeSetup { steps: vec![format!("download {kafka}")], ..NodeSetup::default() };
    let Err(Unplanned::Needs(Need::Setup(steps, questions))) = planned("4.4.0", false, download) else { panic!() };
    assert_eq!(steps.steps().collect::<Vec<_>>(), ["download 3.9.1 on n1", "download 4.4.0 on n1"]);
    assert_eq!(questions.iter().map(|Question { kafka, .. }| kafka).collect::<Vec<_>>(), ["3.9.1", "4.4.0"]);
    assert!(matches!(planned("3.9.1", false, download), Err(Unplanned::Needs(Need::Setup(..)))));
    assert!(matches!(planned("3.9.1", true, download), Err(Unplanned::Refused(_))));
}

#[test]
fn nothing_is_downloaded_while_a_node_cannot_get_the_release() {
    let question = Question { kafka: "3.9.1".to_owned(), cluster: None };
    let answer = |node: &str, setup| CheckAnswer {
        node: node.to_owned(),
        runs: release("2.6.0", "2.5"),
        problems: vec!["run kafka-node setup".to_owned()],
        codes: vec!["kafka-home".to_owned()],
        setup,
        ..CheckAnswer::default()
    };
    let download = NodeSetup { steps: vec!["download".to_owned()], ..NodeSetup::default() };
    let answers = vec![answer("n1", download), answer("n2", NodeSetup::impossible("it is off"))];
    let known = Known { has_zookeeper: true, answers: [(question, answers)].into(), ..Known::default() };
    let request = Request { to: Some("3.9.1".to_owned()), ..Request::default() };
    let Err(Unplanned::Refused(refusal)) = plan(&request, &known) else { panic!() };
    assert!(
        refusal.to_string().ends_with(":\n  n2: kafka-home: run kafka-node setup (not automatic: it is off)"),
        "{refusal}"
    );
}

#[test]
fn a_link_changes_only_after_the_end_and_is_tried_once() {
    for to in ["3.9.1", "4.4.0"] {
        let links = |_: &str| NodeSetup { links: true, ..NodeSetup::default() };
        let mut upgrade = planned(to, false, links).expect("a plan").upgrade.started("a", "", "");
        assert!(upgrade.plan_text().contains(&format!("afterwards: link [kafka] home to Kafka {to} on n1\n")));
        let stored = |upgrade: &_| UpgradeDoc { check: None, upgrade: Some(Clone::clone(upgrade)) };
        let task = |doc: &UpgradeDoc, node| {
            let doc = UpgradeDoc::parse(doc.render().as_bytes()).expect("valid");
            doc.seen_by(&NodeName::new(node), None).and_then(|seen| seen.task).map(|task| task.work)
        };
        assert_eq!(task(&stored(&upgrade.abort("root")), "n1"), None);
        while upgrade.stage().is_some() {
            assert_ne!(task(&stored(&upgrade), "n1"), Some(WorkKind::Link));
            upgrade.advance("");
        }
        let (doc, work) = (stored(&upgrade), work(WorkKind::Link, &upgrade));
        assert_eq!([task(&doc, "n1"), task(&doc, "n2")], [Some(WorkKind::Link), None]);
        for (link, left) in [(Link::Done, &["n2"][..]), (Link::Failed("why".to_owned()), &["n1", "n2"])] {
            let doc = work.linked(&doc, &link);
            assert_eq!(task(&doc, "n1"), None);
            assert_eq!(doc.upgrade.expect("an upgrade").unlinked(), left);
        }
    }
}

#[test]
fn the_end_says_why_a_node_was_not_linked() {
    let refuses = |_: &str| NodeSetup { link_obstacle: Some("it is a directory".to_owned()), ..NodeSetup::default() };
    let mut upgrade = planned("3.9.1", false, refuses).expect("a plan").upgrade.started("a", "", "");
    while upgrade.stage().is_some() {
        assert_eq!(upgrade.link_lines(), [""; 0]);
        upgrade.advance("");
    }
    assert_eq!(upgrade.link_lines(), ["n1 has left [kafka] home as it was: it is a directory"]);
}
