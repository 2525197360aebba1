//! The decisions of an upgrade one by one: plans as text, the tasks of each stage, and what is refused.
//! `tests/sim/upgrade.rs` runs them together.

use kafka_node::cluster::documents::roll::RollState;
use kafka_node::model::{MigrationPhase, NodeName, Release, UpgradeWork};
use kafka_node::plan::inter_broker::{BrokerProtocol, InterBroker};
use kafka_node::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node::upgrade::stages::refusal::Refusal;
use kafka_node::upgrade::stages::stage::{MigrationPath, Stage, oldest_return, target};
use kafka_node::upgrade::work::planning::start;
use kafka_node::upgrade::work::tasks::Work;

const CAREFUL: MigrationPath<'_> =
    MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "MkU3OEVBNTcwNTJENDM2Qg", fast: false };

fn release(kafka: &str, protocol: &str) -> Release {
    Release { kafka: kafka.to_owned(), protocol: Some(protocol.to_owned()), migration: None }
}

/// The work of the only node.
fn work(kind: UpgradeWork, upgrade: &Upgrade) -> Work {
    Work { kind, node: NodeName::new("n1"), upgrade: upgrade.clone(), roll: None }
}

/// The tasks of each stage as text, and the upgrade before each stage.
fn walk(mut upgrade: Upgrade) -> (String, Vec<Upgrade>) {
    let (mut text, mut all, nodes) = (String::new(), Vec::new(), [NodeName::new("n1")]);
    while let Some(stage) = upgrade.stages.get(upgrade.done).cloned() {
        all.push(upgrade.clone());
        let tasks = |kind| work(kind, &upgrade).tasks(&nodes);
        text += &format!("{stage}\n  begin: {:?}\n", tasks(UpgradeWork::Begin));
        if let Some((_, next)) = upgrade.steps(&nodes).pop() {
            text += &format!("  complete: {:?}\n", tasks(UpgradeWork::Complete));
            upgrade.nodes[0].runs = next;
        }
        upgrade.done += 1;
    }
    (text, all)
}

fn migration() -> Upgrade {
    Upgrade::migrate(CAREFUL, vec![("n1".to_owned(), release("2.6.0", "2.5"))], 3600)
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
    let (last, back) = (Upgrade { id: "a".into(), ..migration() }, Upgrade { id: "b".into(), ..way_back() });
    let doc = |upgrade: &Upgrade| UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) };
    assert_eq!(start(&doc(&last), Some(&last), &back), Ok(doc(&back)));
    assert_eq!(start(&doc(&back), Some(&last), &back), Ok(doc(&back)), "the reply was lost");
    assert_eq!(start(&doc(&last), None, &back), Err(Refusal::Overtaken));
    let left = Upgrade { leaves_zookeeper: true, ..last.clone() };
    assert_eq!(start(&doc(&left), Some(&last), &back), Err(Refusal::NoWayBack));
}

#[test]
fn a_broker_with_another_release_stops_the_upgrade_and_a_silent_one_delays_it() {
    let work = work(UpgradeWork::Complete, &migration());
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
