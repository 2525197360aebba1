//! What an operator can choose for an upgrade.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_node_core::cluster::documents::json;
use kafka_node_core::cluster::documents::presence::{self, OnlineNode};
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::safety::verdict::{BrokerSeen, ClusterSnapshot};
use kafka_node_core::model::{
    ActionMode, Awaited, BrokerId, Migration, MigrationPhase, NodeFacts, NodeName, Release, StepNote, StepResult,
    WorkCommand, WorkKind,
};
use kafka_node_core::upgrade::settings::stored::{Broker, Stored};
use kafka_node_core::upgrade::stages::aborted::former_choice;
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::stages::step::{Change, Proof, Task};
use kafka_node_core::upgrade::work::planning::{Known, Need, Question, Request, Unplanned, Way, plan};
use kafka_node_core::upgrade::work::tasks::Work;

const NODES: [&str; 2] = ["n1", "n2"];
/// The facts of a node on which `finish-upgrade` acts, and of one on which it only reports.
pub const ACTS: &str = "{}";
const REPORTS: &str = r#"{"withholds_finish":true}"#;

pub fn online(node: &str, facts: &str) -> OnlineNode {
    let line = format!(
        r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"0.8.0","config":"","facts":{facts}}}"#
    );
    presence::parse(NodeName::new(node), line.as_bytes(), Duration::ZERO).expect("a presence")
}

/// Two nodes with KRaft and Kafka 3.9.1. The second one publishes these `facts`.
fn cluster(facts: &str) -> Known {
    let runs = Release { kafka: "3.9.1".to_owned(), ..Release::default() };
    let answers = NODES.map(|node| CheckAnswer { node: node.to_owned(), runs: runs.clone(), ..CheckAnswer::default() });
    Known {
        uses_controllers: true,
        answers: [(Question { kafka: "4.4.0".to_owned(), cluster: None }, answers.into())].into(),
        online: vec![online("n1", ACTS), online("n2", facts)],
        features: Some([("metadata.version".to_owned(), 21)].into()),
        settings: Some(Default::default()),
        ..Known::default()
    }
}

fn usual() -> Request {
    Request { to: Some("4.4.0".to_owned()), soak_seconds: 3600, ..Request::default() }
}

/// The started upgrade, whose nodes are prepared; or the refusal.
fn started(request: &Request, known: &Known) -> Result<Upgrade, String> {
    match plan(request, known) {
        Ok(mut planned) => {
            planned.upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
            Ok(planned.upgrade.started("u1", "root", ""))
        }
        Err(Unplanned::Refused(refusal)) => Err(refusal.to_string()),
        Err(Unplanned::Needs(need)) => panic!("needs {need:?}"),
    }
}

/// As another node reads it.
fn doc(upgrade: &Upgrade) -> UpgradeDoc {
    let text = UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) }.render();
    UpgradeDoc::parse(text.as_bytes()).expect("a document")
}

fn has_first_format(upgrade: &Upgrade) -> bool {
    json::parse::<UpgradeDoc>(doc(upgrade).render().as_bytes(), "").is_ok()
}

/// The next work of n1.
fn work(upgrade: &Upgrade, roll: Option<&RollDoc>) -> Option<Work> {
    let node = NodeName::new("n1");
    let task = doc(upgrade).seen_by(&node, roll)?.task?;
    Some(Work { kind: task.work, node, upgrade: upgrade.clone(), roll: roll.cloned() })
}

fn tasks(upgrade: &Upgrade) -> Vec<Task> {
    work(upgrade, None).map(|work| work.tasks(&NODES.map(NodeName::new))).unwrap_or_default()
}

fn first_roll(upgrade: &Upgrade) -> RollDoc {
    work(upgrade, None).expect("a task").new_roll(&NODES.map(NodeName::new), "")
}

fn after_step(roll: &RollDoc, node: &str, result: &StepResult) -> RollDoc {
    let record =
        |roll: &RollDoc, result| roll.record(&NodeName::new(node), &roll.id, result, "", "", "").expect("its turn");
    record(&record(roll, &StepResult::Began), result)
}

fn raises(upgrade: &Upgrade) -> bool {
    tasks(upgrade).contains(&Task::RaiseFeatures("4.4.0".to_owned()))
}

#[test]
fn an_upgrade_waits_after_its_first_node_and_before_its_last_step() {
    let request = Request { pause_after_first: true, pause_before_finish: true, ..usual() };
    let upgrade = started(&request, &cluster(ACTS)).expect("a plan");
    assert!(upgrade.plan_text().contains(" 2. after the command kafka-node upgrade resume: raise"));
    let paused = after_step(&first_roll(&upgrade), "n1", &StepResult::Done);
    assert_eq!(upgrade.awaited(Some(&paused)), Some(Awaited::AfterFirstNode(WorkCommand::Upgrade)));
    assert!(
        upgrade.lines(Some(&paused), "")[1].ends_with("1 of 2 done; waiting for the command kafka-node upgrade resume")
    );
    assert!(work(&upgrade, Some(&paused)).is_none());

    let done = after_step(&paused.resume().expect("resumed"), "n2", &StepResult::Done);
    assert_eq!(work(&upgrade, Some(&done)).map(|work| work.kind), Some(WorkKind::Complete));
    let waits = upgrade.resume(true).complete(Some(&done), "");
    assert_eq!(doc(&waits).awaited(None), Some(Awaited::BeforeFinish), "the first resume agrees to nothing");
    assert_eq!(waits.progress(None, None, "").awaits.as_deref(), Some("kafka-node upgrade resume"));
    assert!(tasks(&waits).is_empty() && tasks(&waits.resume(false)).is_empty());
    assert!(tasks(&waits.pause("ada").resume(true)).is_empty(), "that only ends the pause");
    assert!(raises(&waits.resume(true)));
    assert!(!has_first_format(&waits) && has_first_format(&waits.abort("ada")));
}

#[test]
fn no_timer_finishes_an_upgrade_while_another_node_only_reports() {
    let soaks = started(&usual(), &cluster(ACTS)).expect("a plan").complete(None, "");
    let with = |doc: &UpgradeDoc, withholds_finish| {
        doc.with_facts(&NodeName::new("n2"), &NodeFacts { withholds_finish, ..NodeFacts::default() }, None)
    };
    assert_eq!(with(&doc(&soaks), false), None);
    let held = with(&doc(&soaks), true).expect("a change");
    assert_eq!(with(&held, false), Some(doc(&soaks)), "a mode for a time leaves nothing behind");
    assert!(raises(&soaks) && work(&soaks, None).expect("a task").confirm_running(&held).is_err());

    let reported = held.upgrade.as_ref().expect("an upgrade");
    assert!(!has_first_format(reported));
    assert_eq!(tasks(reported), [Task::Record(Change::Withheld)]);
    let waits = work(reported, None).expect("a task").record(Change::Withheld, &held, "").expect("it runs");
    assert_eq!(waits.awaited(None), Some(Awaited::FinishWithheld));
    assert_eq!(with(&waits, false), None, "from now on only a person finishes it");
    let agreed = waits.upgrade.expect("an upgrade").resume(true);
    assert!(raises(&agreed) && work(&agreed, None).expect("a task").confirm_running(&doc(&agreed)).is_ok());

    let at_once = started(&Request { soak_seconds: 0, ..usual() }, &cluster(REPORTS)).expect("a plan");
    assert_eq!(at_once.complete(None, "").awaited(None), Some(Awaited::FinishWithheld));
}

fn levels(levels: &[(&str, i16)]) -> BTreeMap<String, i16> {
    levels.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect()
}

fn skipping(names: &[&str]) -> Request {
    Request { skipped_features: names.iter().map(|name| (*name).to_owned()).collect(), ..usual() }
}

#[test]
fn the_plan_lists_each_feature_and_the_upgrade_raises_no_other() {
    // An operator has switched two features off.
    let mut present = levels(&[
        ("metadata.version", 33),
        ("transaction.version", 2),
        ("eligible.leader.replicas.version", 1),
        ("streams.version", 1),
    ]);
    let mut known = Known { features: Some(present.clone()), ..cluster(ACTS) };
    known.answers.values_mut().flatten().for_each(|answer| answer.runs.kafka = "4.4.0".to_owned());
    let all = started(&usual(), &known).expect("a plan").plan_text();
    assert!(all.contains("    group.version: off -> 1\n    share.version: off -> 2\n"), "{all}");
    assert!(all.contains("kafka-features.sh downgrade") && !all.contains("cannot lower"), "{all}");

    let upgrade = doc(&started(&skipping(&["share.version"]), &known).expect("a plan")).upgrade.expect("an upgrade");
    assert!(upgrade.plan_text().contains("share.version: stays as it is") && !has_first_format(&upgrade));
    present.remove("streams.version");
    assert_eq!(upgrade.features_to_raise(&present, "4.4.0"), [("group.version", 1)]);
    let of_old_node = Upgrade { features: Vec::new(), ..upgrade };
    assert_eq!(of_old_node.features_to_raise(&present, "4.4.0").len(), 3);
    let raises_none = started(&skipping(&["share.version", "group.version"]), &known).expect("a plan");
    assert_eq!(raises_none.stages, []);
    assert_eq!(raises_none.skipped_features.len(), 2);
}

#[test]
fn only_an_optional_feature_of_the_release_can_be_left_out() {
    for name in ["share", "metadata.version"] {
        let refusal = started(&skipping(&[name]), &cluster(ACTS)).expect_err("a refusal");
        assert!(refusal.contains("feature-not-optional") && refusal.contains("share.version"), "{refusal}");
    }
}

#[test]
fn no_way_back_is_promised_after_the_levels_were_raised_by_hand() {
    let soaks = started(&usual(), &cluster(ACTS)).expect("a plan").complete(None, "");
    let way_back = |level| soaks.with_levels(&levels(&[("metadata.version", level)])).way_back(None);
    assert_eq!(way_back(21), "kafka-node upgrade --back restarts each node with Kafka 3.9.1");
    assert!(way_back(25).starts_with("not possible") && way_back(25).ends_with("metadata.version 25"));
}

#[test]
fn after_an_abort_the_node_that_has_gone_back_keeps_its_former_release() {
    let upgrade = started(&usual(), &cluster(ACTS)).expect("a plan");
    let roll = first_roll(&upgrade);
    let failed = after_step(&roll, "n1", &StepResult::Failed("it uses its former settings".to_owned()));
    assert!(work(&upgrade, Some(&failed)).is_none(), "an operator may still resume");
    let aborted = upgrade.abort("ada");
    let former = &upgrade.nodes[0].runs;
    for roll in [failed.abort("ada"), failed.resume().and_then(|roll| roll.abort("ada"))] {
        let roll = roll.expect("aborted");
        let keeps = work(&aborted, Some(&roll)).expect("a task");
        assert_eq!(keeps.tasks(&[]), [Task::Keep(former.clone()), Task::Record(Change::Settled)]);
        assert_eq!(doc(&aborted).seen_by(&NodeName::new("n2"), Some(&roll)), None);
        assert_eq!(aborted.release_of(&keeps.node, Some(&roll)).as_ref(), Some(former));
        let settled = keeps.record(Change::Settled, &doc(&aborted), "").expect("recorded");
        assert_eq!(settled.seen_by(&keeps.node, Some(&roll)), None);
    }
    let began = roll.record(&NodeName::new("n1"), &roll.id, &StepResult::Began, "", "", "").expect("its turn");
    assert!(work(&aborted, began.abort("ada").ok().as_ref()).is_none(), "the step must end first");

    let returns = |chosen: &str, releases: &[&str]| {
        let chosen = Release { kafka: chosen.to_owned(), ..Release::default() };
        aborted.returns_to(former, Some(&chosen), &Vec::from_iter(releases.iter().map(ToString::to_string)))
    };
    assert!(returns("4.4.0", &["3.9.1"]) && returns("4.4.0", &["4.4.0", "3.9.1"]));
    assert!(!returns("4.4.0", &["4.4.0"]) && !returns("4.3.0", &["3.9.1"]));
}

#[test]
fn after_an_abort_each_failed_member_of_a_batch_keeps_its_former_release() {
    let upgrade = started(&usual(), &cluster(ACTS)).expect("a plan");
    let roll = first_roll(&upgrade).in_batches(&[NODES.map(NodeName::new).to_vec()]);
    let aborted = upgrade.abort("ada");
    let failed = StepResult::Failed("it uses its former settings".to_owned());
    let record = |roll: &RollDoc, node: &str, result: &StepResult| {
        roll.record(&NodeName::new(node), &roll.id, result, "", "", "").expect("its turn")
    };
    let begun = record(&record(&roll, "n1", &StepResult::Began), "n2", &StepResult::Began);
    for (second, keeping) in [(StepResult::Done, &NODES[..1]), (failed.clone(), &NODES[..])] {
        let roll = record(&record(&begun, "n1", &failed), "n2", &second).abort("ada").expect("aborted");
        for node in NODES {
            let work = Work {
                kind: WorkKind::Keep,
                node: NodeName::new(node),
                upgrade: aborted.clone(),
                roll: Some(roll.clone()),
            };
            assert_eq!(!work.tasks(&[]).is_empty(), keeping.contains(&node), "{node}");
            assert_eq!(doc(&aborted).seen_by(&work.node, Some(&roll)).is_some(), keeping.contains(&node), "{node}");
        }
    }
}

#[test]
fn after_an_abort_a_node_keeps_its_former_release_although_an_earlier_one_has_failed_too() {
    let upgrade = started(&usual(), &cluster(ACTS)).expect("a plan");
    let failed = StepResult::Failed("it has crashed".to_owned());
    let mut roll = after_step(&first_roll(&upgrade), "n1", &StepResult::Done);
    for (node, result) in [("n2", &StepResult::Began), ("n1", &failed), ("n2", &failed)] {
        let node = NodeName::new(node);
        let recorded = roll.record(&node, &roll.id, result, "", "", "").expect("recorded");
        roll = recorded.with_note(&node, &StepNote::default());
    }
    assert_eq!(upgrade.abort("ada").unsettled_nodes(roll.abort("ada").ok().as_ref()).len(), 2);
}

/// The nodes run Kafka 4.4.0 already, so only the features are left.
fn restarted(facts: &str) -> Known {
    let mut known = cluster(facts);
    known.answers.values_mut().flatten().for_each(|answer| answer.runs.kafka = "4.4.0".to_owned());
    known
}

#[test]
fn a_first_step_that_cannot_be_undone_waits_while_a_node_only_reports() {
    let at_once = Request { soak_seconds: 0, ..usual() };
    let upgrade = started(&at_once, &restarted(REPORTS)).expect("a plan");
    assert_eq!(upgrade.awaited(None), Some(Awaited::FinishWithheld));
    assert!(tasks(&upgrade).is_empty() && raises(&upgrade.resume(true)));
    assert!(raises(&started(&at_once, &restarted(ACTS)).expect("a plan")));
    assert_eq!(tasks(&started(&usual(), &restarted(REPORTS)).expect("a plan")), [Task::Record(Change::Withheld)]);
}

/// The same cluster, after an abort in the soak time.
fn aborted_in_soak_time() -> Known {
    let soaks = started(&usual(), &cluster(ACTS)).expect("a plan").complete(None, "");
    Known { last: Some(soaks.abort("ada")), ..restarted(ACTS) }
}

#[test]
fn the_soak_time_also_comes_before_a_first_step() {
    for known in [aborted_in_soak_time(), restarted(ACTS)] {
        let upgrade = started(&usual(), &known).expect("a plan");
        let task = doc(&upgrade).seen_by(&NodeName::new("n1"), None).and_then(|seen| seen.task).expect("a task");
        assert_eq!(task.after_seconds, 3600);
        assert!(upgrade.soaks(None) && tasks(&upgrade).first() == Some(&Task::Prove(Proof::Healthy)));
    }
}

#[test]
fn an_upgrade_that_continues_an_aborted_one_has_its_way_back_or_names_none() {
    let continued = started(&usual(), &aborted_in_soak_time()).expect("a plan");
    assert_eq!(continued.way_back(None), "kafka-node upgrade --back restarts each node with Kafka 3.9.1");
    let known = Known { last: Some(continued), ..restarted(ACTS) };
    assert_eq!(Request::default().version(&known), Ok("3.9.1"));

    let raised_by_hand = Known { features: Some(levels(&[("metadata.version", 25)])), ..aborted_in_soak_time() };
    for known in [raised_by_hand, restarted(ACTS)] {
        let plan = started(&usual(), &known).expect("a plan").plan_text();
        assert!(!plan.contains("--back"), "{plan}");
    }
}

#[test]
fn an_upgrade_that_continues_an_aborted_one_skips_the_same_features() {
    let request = Request { pause_before_finish: true, ..skipping(&["share.version"]) };
    let waits = started(&request, &cluster(ACTS)).expect("a plan").complete(None, "");
    let after = |last: Upgrade| started(&usual(), &Known { last: Some(last), ..restarted(ACTS) }).expect("a plan");
    let continued = after(waits.abort("ada"));
    assert!(continued.plan_text().contains("share.version: stays as it is"));

    let other = Release { kafka: "4.3.0".to_owned(), ..Release::default() };
    for last in [waits.complete(None, ""), Upgrade { to: other, ..waits.abort("ada") }] {
        let new = after(last);
        assert!(raises(&new) && new.skipped_features.is_empty());
    }
}

#[test]
fn the_timer_ends_the_way_back_only_on_a_healthy_cluster() {
    let due = started(&usual(), &cluster(ACTS)).expect("a plan").complete(None, "");
    assert!(raises(&due) && tasks(&due).first() == Some(&Task::Prove(Proof::Healthy)), "{:?}", tasks(&due));
    let fault = |registered| {
        let brokers = vec![BrokerSeen { node: NodeName::new("n2"), broker: BrokerId(2), registered }];
        ClusterSnapshot { brokers, ..ClusterSnapshot::default() }.first_fault()
    };
    assert_eq!([true, false].map(fault), [None, Some("the broker of n2 is not registered".to_owned())]);
}

#[test]
fn a_script_does_not_continue_an_aborted_upgrade() {
    let script = Request { is_unattended: true, ..usual() };
    let aborted = started(&script, &cluster(ACTS)).expect("a plan").abort("ada");
    let known = Known { last: Some(aborted), ..cluster(ACTS) };
    assert!(started(&script, &known).is_err_and(|it| it.contains("--retry")));
    assert!(started(&usual(), &known).is_ok());
}

#[test]
fn a_node_that_begins_to_report_holds_back_an_upgrade_without_a_soak_time() {
    let reported = |request: &Request, known: &Known| {
        let facts = NodeFacts { withholds_finish: true, ..NodeFacts::default() };
        doc(&started(request, known).expect("a plan")).with_facts(&NodeName::new("n2"), &facts, None)?.upgrade
    };
    let mut with_zookeeper = Known { has_zookeeper: true, uses_controllers: false, ..cluster(ACTS) };
    let runs = Release { kafka: "3.6.2".to_owned(), protocol: Some("3.6".to_owned()), migration: None };
    let answers = NODES.map(|node| CheckAnswer { node: node.to_owned(), runs: runs.clone(), ..CheckAnswer::default() });
    with_zookeeper.answers = [(Question { kafka: "3.9.1".to_owned(), cluster: None }, answers.into())].into();

    let at_once =
        |to: &str, pause_after_first| Request { to: Some(to.to_owned()), pause_after_first, ..Request::default() };
    for (request, known) in [
        (at_once("4.4.0", true), &cluster(ACTS)),
        (at_once("4.4.0", false), &cluster(ACTS)),
        (at_once("3.9.1", true), &with_zookeeper),
    ] {
        let due = reported(&request, known).expect("a change").complete(None, "");
        assert_eq!(tasks(&due), [Task::Record(Change::Withheld)], "{request:?}");
        assert_eq!(work(&due, None).expect("a task").finish_mode(), Some(ActionMode::Reports));
    }
    assert_eq!(reported(&at_once("3.9.1", false), &with_zookeeper), None, "the first roll raises the protocol");
}

#[test]
fn a_node_without_a_presence_may_be_one_that_only_reports() {
    let known = Known { online: vec![online("n1", ACTS)], ..cluster(REPORTS) };
    assert_eq!(plan(&usual(), &known).err(), Some(Unplanned::Needs(Need::Presences(vec!["n2".to_owned()]))));
    let reversible = Known { uses_controllers: false, ..known };
    assert!(plan(&usual(), &reversible).is_ok_and(|it| it.upgrade.irreversible().next().is_none()));
}

#[test]
fn a_node_never_returns_to_a_choice_from_before_an_earlier_upgrade() {
    let of = |kafka: &str| Release { kafka: kafka.to_owned(), ..Release::default() };
    let exact = Release { protocol: Some("3.6".to_owned()), ..of("3.9.1") };
    assert_eq!(former_choice(&of("3.9.1"), Some(exact.clone()), Some("3.9.1")), Some(exact.clone()));
    assert_eq!(former_choice(&of("3.9.1"), Some(of("3.6.2")), Some("2.6.0")), Some(of("3.9.1")));
    assert_eq!(former_choice(&of("3.9.1"), Some(of("3.6.2")), Some("3.9.1")), None);
    let migration = Some(Migration { phase: MigrationPhase::Done, cluster: "id".to_owned(), bridge: None });
    let migrated = Release { migration, ..of("3.9.1") };
    assert_eq!(former_choice(&migrated, Some(exact), Some("3.9.1")), Some(migrated));
}

#[test]
fn no_note_announces_a_change_for_a_feature_that_is_left_out() {
    let mut known = cluster(ACTS);
    known.settings.iter_mut().for_each(|stored| stored.brokers = [(BrokerId(1), Default::default())].into());
    let has_note = |request| plan(&request, &known).expect("a plan").notes.concat().contains("min.insync.replicas");
    assert!(has_note(usual()) && !has_note(skipping(&["eligible.leader.replicas.version"])));
}

/// Both nodes run `release`, and the broker of n2 has started with its retention only in hours.
fn with_hours(release: &str) -> Known {
    let mut known = cluster(ACTS);
    known.answers.values_mut().flatten().for_each(|answer| answer.runs.kafka = release.to_owned());
    let file = [("log.retention.hours".to_owned(), "720".to_owned())].into();
    let brokers = [(BrokerId(2), Broker { node: "n2".to_owned(), file, ..Broker::default() })].into();
    Known { settings: Some(Stored { is_before_4: true, brokers, ..Stored::default() }), ..known }
}

#[test]
fn a_broker_that_would_forget_its_retention_restarts_before_a_default_is_stored() {
    let request = Request { pause_after_first: true, examined: Some("2-f".to_owned()), ..usual() };
    let upgrade = started(&request, &with_hours("3.8.0")).expect("a plan");
    assert!(
        upgrade.plan_text().contains(" 1. restart each node with Kafka 3.8.0: 1 restart"),
        "{}",
        upgrade.plan_text()
    );
    assert!(
        upgrade.plan_text().contains(" 2. restart each node with Kafka 4.4.0: 2 restarts"),
        "{}",
        upgrade.plan_text()
    );
    assert!(doc(&upgrade).render().contains("\"v\":3") && upgrade.next_release() == "4.4.0");
    let carries = |upgrade: &Upgrade| tasks(upgrade).contains(&Task::CarrySettings { keeps_dropped: false });
    assert!(!carries(&upgrade));

    let roll = first_roll(&upgrade);
    let steps = Vec::from_iter(roll.steps.iter().map(|it| (it.node.as_str(), it.release.is_some(), it.services.len())));
    assert_eq!((steps, roll.pause_after_first, roll.examined.as_deref()), (vec![("n2", false, 1)], None, Some("2-f")));
    let upgrade = upgrade.complete(Some(&after_step(&roll, "n2", &StepResult::Done)), "");
    assert!(carries(&upgrade));
    let roll = first_roll(&upgrade);
    assert_eq!((roll.steps.len(), roll.pause_after_first), (2, Some(WorkCommand::Upgrade)));

    assert!(carries(&started(&request, &with_hours("3.8.1")).expect("a plan")));
}

#[test]
fn brokers_that_meet_a_controller_before_3_9_restart_once_more_before_the_features() {
    let from = |release: &str, level| {
        let mut known = with_hours(release);
        known.features = Some([("metadata.version".to_owned(), level)].into());
        started(&usual(), &known).expect("a plan")
    };
    let upgrade = from("3.8.1", 20);
    assert!(
        upgrade.plan_text().contains(" 2. restart each node with Kafka 4.4.0: 1 restart"),
        "{}",
        upgrade.plan_text()
    );
    let roll = NODES.iter().fold(first_roll(&upgrade), |roll, node| after_step(&roll, node, &StepResult::Done));
    let upgrade = upgrade.complete(Some(&roll), "");
    let roll = first_roll(&upgrade);
    let steps = Vec::from_iter(roll.steps.iter().map(|it| (it.node.as_str(), it.release.is_some(), it.services.len())));
    assert_eq!(steps, [("n2", false, 1)]);
    let upgrade = upgrade.complete(Some(&after_step(&roll, "n2", &StepResult::Done)), "");
    let has_latest_format = |upgrade: &Upgrade| doc(upgrade).render().contains("\"v\":3");
    assert!(has_latest_format(&from("3.8.1", 20)) && !has_latest_format(&upgrade));

    let after_an_abort = from("4.4.0", 20);
    assert_eq!((after_an_abort.stages.len(), after_an_abort.restarts.len()), (2, 1));
    assert_eq!([from("3.9.1", 20), from("4.4.0", 21)].map(|it| it.stages.len()), [2, 1]);
}

#[test]
fn a_script_does_not_repeat_an_upgrade_that_was_undone() {
    let release = |kafka: &str| Release { kafka: kafka.to_owned(), ..Release::default() };
    let after = |from, to| {
        let last = Upgrade::plan(release(to), vec![("n1".to_owned(), release(from))], false, 0);
        Known { last: Some(last.in_state(RollState::Done)), ..cluster(ACTS) }
    };
    let script = Request { is_unattended: true, ..usual() };
    assert!(started(&script, &after("4.4.0", "3.9.1")).is_err_and(|it| it.contains("--retry")));
    assert!(started(&usual(), &after("4.4.0", "3.9.1")).is_ok());
    assert!(started(&script, &after("3.8.0", "3.9.1")).is_ok());
}

/// After `last`, all nodes run `runs`, and can run any of these `releases`.
fn following(last: &Upgrade, runs: &Release, releases: &[(&str, Option<&str>)]) -> Known {
    let answers = NODES.map(|node| CheckAnswer { node: node.to_owned(), runs: runs.clone(), ..CheckAnswer::default() });
    let question =
        |(kafka, id): &(&str, Option<&str>)| Question { kafka: (*kafka).to_owned(), cluster: id.map(str::to_owned) };
    Known {
        last: doc(last).upgrade,
        answers: releases.iter().map(|it| (question(it), answers.to_vec())).collect(),
        ..cluster(ACTS)
    }
}

#[test]
fn a_repeated_way_back_never_returns_to_the_release_that_it_has_left() {
    let (upgrade, script) = (waiting_for_resume(), Request { is_unattended: true, ..Request::default() });
    let after = |last: &Upgrade, runs| following(last, runs, &[("3.9.1", None), ("4.4.0", None)]);
    let back = started(&script, &after(&upgrade, &upgrade.to)).expect("a plan");
    let again = started(&script, &after(&back.in_state(RollState::Done), &upgrade.from)).expect("a plan");
    assert_eq!((again.to.kafka.as_str(), again.stages.len()), ("3.9.1", 0));
    assert!(script.replaces(&after(&back, &upgrade.to), None).is_err(), "it is in progress");
    assert!(back.way_back(None).ends_with("kafka-node upgrade --to 4.4.0"));

    let aborted = after(&back.abort("ada"), &upgrade.to);
    assert!(started(&script, &aborted).is_err_and(|it| it.contains("--retry")));
    let continued = started(&Request::default(), &aborted).expect("a plan");
    assert_eq!((&continued.to, continued.undoes.as_deref()), (&upgrade.from, Some("4.4.0")));
}

#[test]
fn a_script_does_not_repeat_a_migration_that_was_undone_at_its_first_wait() {
    let release = |kafka: &str| Release { kafka: kafka.to_owned(), protocol: Some("2.5".to_owned()), migration: None };
    let after = |last: &Upgrade, runs| Known {
        has_zookeeper: true,
        uses_controllers: false,
        way: Some(Way { bridge: "3.9.1".to_owned(), cluster: "id".to_owned() }),
        ..following(last, &release(runs), &[("2.6.0", None), ("3.9.1", None), ("4.4.0", Some("id"))])
    };
    let script = Request { is_unattended: true, ..usual() };
    let migration = started(&script, &Known { last: None, ..after(&waiting_for_resume(), "2.6.0") }).expect("a plan");
    let back = started(&Request::default(), &after(&migration, "3.9.1")).expect("a plan");
    let undone = after(&back.in_state(RollState::Done), "2.6.0");
    assert!(started(&script, &undone).is_err_and(|it| it.contains("--retry")));
    assert!(started(&usual(), &undone).is_ok());
}

/// The upgrade after all nodes have restarted with the new release.
fn with_new_release(request: &Request) -> Upgrade {
    let mut upgrade = started(request, &cluster(ACTS)).expect("a plan");
    assert!(!upgrade.rests(None) && !upgrade.pause("ada").rests(None));
    upgrade.nodes.iter_mut().for_each(|node| "4.4.0".clone_into(&mut node.runs.kafka));
    upgrade.complete(None, "")
}

pub fn waiting_for_resume() -> Upgrade {
    with_new_release(&Request { pause_before_finish: true, ..usual() })
}

#[test]
fn an_upgrade_rests_only_while_a_person_has_to_begin_its_last_step() {
    let waiting = waiting_for_resume();
    assert!(waiting.rests(None) && waiting.resume(false).rests(None));
    assert!(!waiting.resume(true).rests(None) && !waiting.abort("ada").rests(None));
    let soaking = with_new_release(&usual());
    assert!(!soaking.rests(None) && soaking.pause("ada").rests(None));
}

#[test]
fn an_upgrade_continues_with_the_nodes_that_the_cluster_has_after_its_rest() {
    let waiting = waiting_for_resume();
    let answers = |kafka: &str| {
        [("n2", "4.4.0"), ("n3", kafka)].map(|(node, kafka)| CheckAnswer {
            node: node.to_owned(),
            runs: Release { kafka: kafka.to_owned(), ..Release::default() },
            ..CheckAnswer::default()
        })
    };
    assert!(!waiting.has_nodes(&["n2", "n3"]) && !waiting.has_nodes(&["n2"]));
    assert!(waiting.of_present_nodes(&answers("4.4.0")).is_ok_and(|it| it.has_nodes(&["n2", "n3"]) && it.rests(None)));
    assert!(
        waiting.of_present_nodes(&answers("3.9.1")).is_err_and(|it| it.to_string().contains("n3 runs Kafka 3.9.1"))
    );
}
