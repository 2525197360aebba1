//! The decisions of an upgrade one by one: plans as text, the tasks of each stage, and what is refused.
//! `tests/sim/upgrade.rs` runs them together.

mod choices;
mod outside;
mod releases;
mod rest;
mod setup;

use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::model::{Awaited, MigrationPhase, NodeName, Release, Role, RollVerb, StepResult, WorkKind};
use kafka_node_core::plan::inter_broker::{BrokerProtocol, InterBroker};
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::refusal::Refusal;
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::stages::stage::{MigrationPath, Stage, oldest_return, target};
use kafka_node_core::upgrade::stages::step::{Change, Proof, Task};
use kafka_node_core::upgrade::work::planning::{Known, Question, Request, Unplanned, plan, start};
use kafka_node_core::upgrade::work::tasks::Work;

const CAREFUL: MigrationPath<'_> =
    MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "MkU3OEVBNTcwNTJENDM2Qg", fast: false };

fn release(kafka: &str, protocol: &str) -> Release {
    Release { kafka: kafka.to_owned(), protocol: Some(protocol.to_owned()), migration: None }
}

/// The work of the only node.
fn work(kind: WorkKind, upgrade: &Upgrade) -> Work {
    Work { kind, node: NodeName::new("n1"), upgrade: upgrade.clone(), roll: None }
}

/// The tasks of each stage as text, and the upgrade before each stage.
fn walk(mut upgrade: Upgrade) -> (String, Vec<Upgrade>) {
    let (mut text, mut all, nodes) = (String::new(), Vec::new(), [NodeName::new("n1")]);
    while let Some(stage) = upgrade.stages.get(upgrade.done).cloned() {
        all.push(upgrade.clone());
        let tasks = |kind| work(kind, &upgrade).tasks(&nodes);
        text += &format!("{stage}\n  begin: {:?}\n", tasks(WorkKind::Begin));
        if upgrade.must_rewrite() {
            text += &format!("  each node: {:?}\n", tasks(WorkKind::Withdraw));
        }
        if let Some((_, next)) = upgrade.steps(&nodes).pop() {
            text += &format!("  complete: {:?}\n", tasks(WorkKind::Complete));
            upgrade.nodes[0].runs = next;
        }
        upgrade.done += 1;
    }
    (text, all)
}

fn migration() -> Upgrade {
    Upgrade { through: true, ..Upgrade::migrate(CAREFUL, vec![("n1".to_owned(), release("2.6.0", "2.5"))], 3600) }
}

/// The way back from the moment at which the broker uses the controllers.
fn way_back() -> Upgrade {
    let last = walk(migration()).1.into_iter().find(|it| it.stages[it.done] == Stage::Documents).expect("a stage");
    Upgrade::withdraw(last.from, vec![("n1".to_owned(), last.nodes[0].runs.clone())], 0).expect("a way back")
}

#[test]
fn each_stage_has_its_tasks_and_its_proof() {
    insta::assert_snapshot!(format!("{}\nback:\n{}", walk(migration()).0, walk(way_back()).0));
}

#[test]
fn a_start_is_refused_if_the_stored_upgrade_has_changed_since_the_plan() {
    let (last, back) = (migration().started("a", "", ""), way_back().started("b", "", ""));
    let doc = |upgrade: &Upgrade| UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) };
    assert_eq!(start(&doc(&last), Some(&last), &back), Ok(doc(&back)));
    assert_eq!(start(&doc(&back), Some(&last), &back), Ok(doc(&back)), "the reply was lost");
    assert_eq!(start(&doc(&last), None, &back), Err(Refusal::Overtaken));
    let left = Upgrade { leaves_zookeeper: true, ..last.clone() };
    assert_eq!(start(&doc(&left), Some(&last), &back), Err(Refusal::NoWayBack));
}

#[test]
fn a_broker_with_another_release_stops_the_upgrade_and_a_silent_one_delays_it() {
    let work = work(WorkKind::Complete, &migration());
    let judge = |broker| work.judge_releases(&[(NodeName::new("n1"), broker)]);
    assert_eq!(judge(Some(BrokerProtocol::new(11, 4, InterBroker::read("2.5")))), Ok(None));
    assert!(matches!(judge(Some(BrokerProtocol::new(17, 7, None))), Ok(Some(RollState::Stopped { .. }))));
    assert_eq!(judge(None), Err("the broker on n1 does not respond".to_owned()));
}

#[test]
fn the_plan_says_each_step_and_the_way_back() {
    let nodes: Vec<_> = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let runs: Vec<Release> = nodes.iter().map(|(_, runs)| runs.clone()).collect();
    insta::assert_snapshot!(Upgrade::plan(target("3.9.1", &runs), nodes.clone(), false, 86_400).plan_text());
    let quick = Upgrade::plan(target("3.9.1", &runs), nodes, false, 0);
    assert!(quick.plan_text().contains("inter-broker protocol 3.9: 2 restarts"), "{}", quick.plan_text());
    let raised = vec![("kafkanode1".to_owned(), release("3.9.1", "3.9"))];
    let back = Upgrade::plan(target("2.6.0", &[raised[0].1.clone()]), raised, false, 0);
    assert_eq!(back.stages, [Stage::Protocol("2.5".to_owned()), Stage::Release(release("2.6.0", "2.5"))]);
    let kraft = Release { kafka: "3.9.1".to_owned(), ..Release::default() };
    let upgrade = Upgrade::plan(target("4.4.0", std::slice::from_ref(&kraft)), vec![("a".to_owned(), kraft)], true, 0);
    assert_eq!(upgrade.stages.last(), Some(&Stage::Features("4.4.0".to_owned())));
    let roll = RollDoc::plan(&upgrade.roll_id(), RollVerb::Restart, "root", "", "", vec![NodeName::new("a")]);
    assert!(upgrade.way_back(Some(&roll)).starts_with("kafka-node upgrade --back"), "the features are not raised yet");
}

#[test]
fn the_plan_of_a_migration_says_where_there_is_no_way_back() {
    let nodes: Vec<_> = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let upgrade = Upgrade::migrate(CAREFUL, nodes.clone(), 0);
    insta::assert_snapshot!(upgrade.plan_text());
    assert_eq!(broker_restarts(&upgrade.plan_text()), 11);
    let runs = upgrade.stages.iter().rfind(|stage| stage.phase() == Some(MigrationPhase::Brokers));
    let Some(Stage::Migration(runs)) = runs else { panic!("{:?}", upgrade.stages) };
    let nodes = nodes.into_iter().map(|(node, _)| (node, runs.clone())).collect();
    let back = Upgrade::withdraw(release("2.6.0", "2.5"), nodes, 0).expect("a way back");
    insta::assert_snapshot!(back.plan_text());
}

#[test]
fn the_fast_migration_restarts_each_broker_once_less_and_says_what_kafka_does_not_test() {
    let nodes = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let text = Upgrade::migrate(MigrationPath { fast: true, ..CAREFUL }, nodes, 0).plan_text();
    assert_eq!(broker_restarts(&text), 8, "{text}");
    assert_eq!(text.matches("does not test this step").count(), 1, "{text}");
}

#[test]
fn no_way_back_leads_to_a_release_that_cannot_read_the_offsets_of_kafka_4() {
    let back = |from: Release, fast| {
        let upgrade = Upgrade::migrate(MigrationPath { fast, ..CAREFUL }, vec![("n1".to_owned(), from.clone())], 0);
        let runs = upgrade.stages.iter().find(|stage| stage.phase() == Some(MigrationPhase::Brokers));
        let Some(Stage::Migration(runs)) = runs else { panic!("{:?}", upgrade.stages) };
        (oldest_return(&from, [runs].into_iter()), upgrade.plan_text().contains("returns only to Kafka 3.9.1"))
    };
    assert_eq!(back(release("2.6.0", "2.5"), true), (Some(release("3.9.1", "3.9")), true));
    assert_eq!(back(release("2.6.0", "2.5"), false), (None, false));
    assert_eq!(back(release("3.5.0", "3.5"), true), (None, false));
}

fn broker_restarts(plan: &str) -> u32 {
    plan.lines().filter_map(|line| line.strip_suffix(" restarts")?.rsplit(' ').next()?.parse::<u32>().ok()).sum()
}

#[test]
fn the_status_shows_why_a_step_does_not_advance_until_it_does() {
    let (begin, at) = (work(WorkKind::Begin, &migration()), "2026-01-01T02:00:00Z");
    let report = |doc: &UpgradeDoc, node: &str, error, at| {
        let mut doc = doc.clone();
        doc.upgrade.as_mut().expect("an upgrade").report(&NodeName::new(node), error, true, at);
        doc
    };
    let lines =
        |doc: &UpgradeDoc| doc.upgrade.as_ref().expect("an upgrade").lines(None, "2026-01-01T02:05:00Z").join("\n");
    let failed = report(&UpgradeDoc { check: None, upgrade: Some(migration()) }, "n1", Some("no\nquorum"), at);
    assert!(lines(&failed).contains("(5m 0s ago), as n1 reports: no quorum"), "{}", lines(&failed));
    assert_eq!(report(&failed, "n2", Some("another reason"), "later"), failed, "the nodes do not take turns");
    assert_eq!(report(&failed, "n1", Some("no\nquorum"), "later"), failed, "the same error is written once");
    assert!(!lines(&report(&failed, "n2", None, at)).contains("reports"));
    assert!(!lines(&begin.record(Change::Complete, &failed, at).expect("it runs")).contains("reports"));
}

#[test]
fn the_dual_write_is_watched_while_the_upgrade_waits_for_an_operator() {
    let mut waits = walk(migration()).1.into_iter().find(|it| it.stages[it.done] == Stage::Documents).expect("a stage");
    (waits.through, waits.nodes[0].prepared) = (false, true);
    let (doc, node) = (UpgradeDoc { check: None, upgrade: Some(waits.clone()) }, NodeName::new("n1"));
    let task = doc.seen_by(&node, None).and_then(|seen| seen.task).expect("a task");
    assert!(task.only_watches() && task.after_seconds > 0, "{task:?}");
    assert_eq!(work(task.work, &waits).tasks(&[node]), [Proof::Storable, Proof::Written].map(Task::Prove));
}

#[test]
fn a_failed_comparison_before_the_last_way_back_is_repeated_without_an_election() {
    let mut upgrade =
        walk(migration()).1.into_iter().find(|it| it.stages[it.done] == Stage::Documents).expect("a stage");
    let nodes = [NodeName::new("n1")];
    upgrade.through = true;
    upgrade.report(&nodes[0], Some("only ZooKeeper has an ACL"), true, "");
    let tasks = work(WorkKind::Begin, &upgrade).tasks(&nodes);
    assert!(tasks.contains(&Task::Prove(Proof::SameMetadata)) && !tasks.contains(&Task::ChangeController));
}

#[test]
fn a_node_finds_its_release_in_the_documents_at_every_point_of_an_upgrade() {
    let (upgrade, node) = (migration(), NodeName::new("n1"));
    let roll = work(WorkKind::Begin, &upgrade).new_roll(std::slice::from_ref(&node), "");
    let begun = roll.record(&node, &roll.id, &StepResult::Began, "boot", "life", "").expect("its turn");
    let kafka = |upgrade: &Upgrade, node, roll| upgrade.release_of(&NodeName::new(node), roll).map(|it| it.kafka);
    assert_eq!(kafka(&upgrade, "n1", Some(&roll)).as_deref(), Some("2.6.0"));
    assert_eq!(kafka(&upgrade, "n1", Some(&begun)).as_deref(), Some("3.9.1"));
    assert_eq!(kafka(&upgrade, "new", None), None);
    assert_eq!(kafka(&upgrade.in_state(RollState::Done), "new", None).as_deref(), Some("4.4.0"));
}

#[test]
fn a_release_that_cannot_read_the_data_of_the_cluster_is_refused() {
    let planned = |to: Option<&str>, runs: &str, kraft: bool, ran_kafka_4, last| {
        let runs = Release { kafka: runs.to_owned(), ..Release::default() };
        let answers = vec![CheckAnswer { node: "n1".to_owned(), runs, ran_kafka_4, ..CheckAnswer::default() }];
        let question = Question { kafka: to.unwrap_or_default().to_owned(), cluster: None };
        let mut known = Known { last, has_zookeeper: !kraft, uses_controllers: kraft, ..Known::default() };
        known.online = vec![choices::online("n1", choices::ACTS)];
        (known.answers, known.features) = ([(question, answers)].into(), Some(Default::default()));
        match plan(&Request { to: to.map(str::to_owned), ..Request::default() }, &known) {
            Ok(_) => String::new(),
            Err(Unplanned::Refused(refusal)) => refusal.to_string(),
            Err(Unplanned::Needs(need)) => format!("needs {need:?}"),
        }
    };
    for to in ["3.0.2", "3.6.2", "3.8.1"] {
        assert!(planned(Some(to), "3.9.1", true, false, None).contains("cannot read the KRaft metadata"), "{to}");
    }
    assert_eq!(planned(Some("3.7.2"), "3.7.1", true, false, None), "", "a cluster that runs it may stay on its line");
    assert!(planned(Some("3.4.1"), "3.9.1", false, true, None).contains("cannot read the consumer offsets"));
    assert_eq!(planned(Some("3.5.2"), "3.9.1", false, true, None), "");
    assert_eq!(planned(Some("2.6.0"), "3.9.1", false, false, None), "");
    let migrated = Upgrade { from: release("3.6.2", "3.6"), leaves_zookeeper: true, ..migration() };
    assert_eq!(planned(None, "4.4.0", true, false, Some(migrated)), Refusal::NoWayBack.to_string());
}

#[test]
fn the_metadata_version_decides_between_releases_with_kraft() {
    let of = |kafka: &str| Release { kafka: kafka.to_owned(), ..Release::default() };
    let planned = |runs: &str, level: i16, to: &str, is_back: bool| {
        let answers = vec![CheckAnswer { node: "n1".to_owned(), runs: of(runs), ..CheckAnswer::default() }];
        let known = Known {
            last: is_back.then(|| Upgrade::plan(of("4.4.0"), vec![("n1".to_owned(), of(to))], true, 0)),
            uses_controllers: true,
            answers: [(Question { kafka: to.to_owned(), cluster: None }, answers)].into(),
            online: vec![choices::online("n1", choices::ACTS)],
            features: Some([("metadata.version".to_owned(), level)].into()),
            settings: Some(Default::default()),
            ..Known::default()
        };
        match plan(&Request { to: (!is_back).then(|| to.to_owned()), ..Request::default() }, &known) {
            Ok(planned) => Ok(planned.upgrade.flow.stages),
            Err(Unplanned::Refused(refusal)) => Err(refusal.to_string()),
            Err(Unplanned::Needs(need)) => panic!("needs {need:?}"),
        }
    };
    let (restart, raise) = (|to| Stage::Release(of(to)), |to: &str| Stage::Features(to.to_owned()));
    for to in ["3.7.2", "3.8.1", "3.9.1", "4.4.0"] {
        assert_eq!(planned("3.6.2", 14, to, false), Ok(vec![restart(to), raise(to)]));
        assert_eq!(planned(to, 14, "3.6.2", true), Ok(vec![restart("3.6.2")]), "from {to}");
        assert!(planned(to, 19, "3.6.2", true).is_err_and(|it| it.contains("levels were raised")), "from {to}");
    }
    assert_eq!(planned("3.9.0", 21, "3.9.1", false), Ok(vec![restart("3.9.1")]));
    assert_eq!(planned("7.9.5-ccs", 14, "3.9.1", false), Ok(vec![restart("3.9.1"), raise("3.9.1")]), "no downgrade");
    assert!(planned("3.9.1", 11, "3.5.2", false).is_err_and(|it| it.contains("cannot read the KRaft metadata")));
    // This cluster began with Kafka 3.2.
    assert!(planned("3.6.2", 1, "4.4.0", false).is_err_and(|it| it.contains("first: kafka-node upgrade --to 3.6.2")));
    assert_eq!(planned("3.6.2", 1, "3.6.2", false), Ok(vec![raise("3.6.2")]));
    assert_eq!(planned("3.6.2", 1, "3.6.2", true), Ok(vec![]), "the way back raises nothing");
}

#[test]
fn a_pause_just_before_the_first_controller_stops_does_not_leave_the_cluster_without_one() {
    let copying = walk(migration()).1[3].nodes[0].runs.clone();
    let nodes = ["n1", "n2", "n3"].map(|node| (node.to_owned(), copying.clone())).into();
    let mut upgrade = Upgrade::withdraw(release("2.6.0", "2.5"), nodes, 0).expect("a way back");
    upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade.pause("root").enter(&NodeName::new("n1"))) };
    let task = doc.seen_by(&NodeName::new("n2"), None).and_then(|seen| seen.task);
    assert_eq!(task.map(|task| task.work), Some(WorkKind::Withdraw));
    assert!(OperatorOrder::Resume { agrees: false }.check(&doc, None, "root").is_ok());
}

#[test]
fn any_node_ends_the_rolling_restart_of_an_aborted_upgrade() {
    let nodes = [NodeName::new("n1")];
    let (roll, aborted) = (work(WorkKind::Begin, &migration()).new_roll(&nodes, ""), migration().abort("root"));
    let doc = UpgradeDoc { check: None, upgrade: Some(aborted.clone()) };
    let task = doc.seen_by(&nodes[0], Some(&roll)).and_then(|seen| seen.task).expect("a task");
    let work = Work { roll: Some(roll.clone()), ..work(task.work, &aborted) };
    assert_eq!(work.tasks(&nodes), [Task::FollowOperator]);
    assert!(work.follow_operator(&doc, &roll).is_ok_and(|roll| roll.is_over()));
}

#[test]
fn zookeeper_does_not_restart_while_the_controllers_write_to_it() {
    let services =
        |it: &Upgrade| work(WorkKind::Begin, it).new_roll(&[NodeName::new("n1")], "").steps.remove(0).services;
    let all = walk(migration()).1;
    let to_kraft = all.iter().find(|it| it.stages[it.done].phase() == Some(MigrationPhase::Brokers)).expect("a stage");
    assert_eq!([to_kraft, &way_back()].map(services), [[Role::Controller, Role::Kafka]; 2]);
    assert_eq!(services(&all[0]), [], "ZooKeeper needs the new release");
}

#[test]
fn the_wait_before_leaving_zookeeper_names_its_command_and_keeps_its_released_state() {
    let mut waits = Upgrade { through: false, ..migration() };
    waits.nodes.iter_mut().for_each(|node| node.prepared = true);
    waits.done = waits.stages.iter().position(|stage| *stage == Stage::Documents).expect("a migration");
    assert_eq!(waits.awaited(None), Some(Awaited::BeforeFinish));
    assert_eq!(waits.resume(true).awaited(None), None);
    let (progress, agreed) = (waits.progress(None, None, ""), waits.resume(true).progress(None, None, ""));
    assert_eq!(progress.awaits.as_deref(), Some("kafka-node upgrade resume"));
    assert_eq!((progress.state, progress.status), (agreed.state, agreed.status));
}
