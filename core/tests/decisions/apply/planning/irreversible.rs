//! What a plan says about the steps that cannot be undone.

use kafka_node_core::model::settings::{Levels, Settings};

use super::*;

fn settings(text: &str) -> Settings {
    text.split_whitespace().filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// All brokers run with `old`, and the files have `new`. Each topic has two partitions of 100 MiB.
fn case(old: &str, new: &str) -> Case {
    let properties: String = settings(new).iter().map(|(key, value)| format!("\"{key}\" = \"{value}\"\n")).collect();
    let topics = [
        ("orders", ""),
        ("kept", "retention.ms=-1 retention.bytes=-1 cleanup.policy=delete"),
        ("users", "cleanup.policy=compact"),
        ("tiered", "remote.storage.enable=true retention.ms=-1 retention.bytes=-1 cleanup.policy=delete"),
    ];
    let case = Case::new(&format!("{DYNAMIC}[kafka.properties]\n{properties}"), &[BOTH; 3], 3);
    case.all(|report| report.retention = Some(settings(old))).with(|known| {
        let partitions = &mut known.layout.as_mut().unwrap().partitions;
        partitions.truncate(8);
        partitions.iter_mut().enumerate().for_each(|(index, it)| it.topic = topics[index / 2].0.to_owned());
        known.seen.topics = Some(topics.iter().map(|(name, own)| ((*name).to_owned(), settings(own))).collect());
    })
}

fn said(case: &Case) -> String {
    case.planned().irreversible.join("\n")
}

#[test]
fn a_shorter_retention_or_another_policy_names_the_topics_and_the_bytes() {
    let edits = [
        ("", "log.retention.hours=1"),
        ("log.retention.hours=720", ""),
        ("log.retention.hours=720", "log.retention.hours=999 log.retention.minutes=5"),
        ("log.retention.ms=-1 log.retention.minutes=5", "log.retention.minutes=5"),
        ("", "log.retention.bytes=62914560"),
        ("", "log.local.retention.ms=60000"),
        ("log.local.retention.bytes=-2", "log.local.retention.bytes=94371840"),
        ("", "log.cleanup.policy=compact"),
        ("log.cleanup.policy=compact", ""),
        ("offsets.retention.minutes=43200", ""),
    ];
    let lines = edits.map(|(old, new)| format!("[{old}] to [{new}]\n  {}", said(&case(old, new))));
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn what_deletes_nothing_is_not_named() {
    for (old, new) in [
        ("", "log.retention.hours=168 log.retention.bytes=-1 log.cleanup.policy=delete log.local.retention.ms=-2"),
        ("log.retention.hours=1", ""),
        ("", "log.retention.ms=-1 log.retention.hours=1"),
        ("log.cleanup.policy=compact", "log.cleanup.policy=compact log.retention.hours=1"),
        ("log.cleanup.policy=compact,delete", "log.cleanup.policy=compact"),
    ] {
        assert_eq!(said(&case(old, new)), "", "{old} to {new}");
    }
}

fn with_levels(case: Case, levels: &Levels) -> Case {
    case.with(|known| known.seen.settings = (1..=3).map(|id| (BrokerId(id), levels.clone())).collect())
}

#[test]
fn a_dynamic_default_overrides_the_files() {
    let dynamic = Levels { cluster: settings("log.retention.ms=5"), ..Levels::default() };
    let overridden = || with_levels(case("", "log.retention.hours=1"), &dynamic);
    assert_eq!(said(&overridden()), "");
    let own = Levels { broker: settings("log.retention.ms=5"), ..Levels::default() };
    assert_eq!(said(&with_levels(case("", "log.retention.hours=1"), &own)), "");
    let only_one = case("", "log.retention.hours=1").with(|known| known.seen.settings.extend([(BrokerId(1), own)]));
    assert!(said(&only_one).ends_with("these topics: orders"));
}

#[test]
fn what_is_unknown_hides_no_loss() {
    let running = Levels { file: settings("log.retention.hours=720"), ..Levels::default() };
    let of_earlier_release = with_levels(case("", "").all(|report| report.retention = None), &running);
    assert_eq!(said(&of_earlier_release), said(&case("log.retention.hours=720", "")));
    let shorter = || case("", "log.retention.hours=1");
    assert!(said(&shorter().with(|known| known.seen.topics = None)).ends_with("which could not be listed"));
    let without_sizes = shorter().with(|known| known.layout = Err("no login".to_owned()));
    assert!(said(&without_sizes).ends_with("deletes records of these topics: orders"));
}

#[test]
fn a_dynamic_quorum_cannot_be_undone() {
    assert!(said(&three_nodes().with_static_quorum()).contains("can never become static again"));
}

#[test]
fn an_earlier_compaction_names_the_compacted_topics() {
    let said = said(&case("log.cleaner.min.compaction.lag.ms=86400000", "log.cleaner.delete.retention.ms=86400"));
    assert_eq!(said.lines().filter(|it| it.ends_with("of these topics: users")).count(), 2, "{said}");
}

#[test]
fn a_step_of_another_command_loads_a_shorter_retention_only_from_examined_files() {
    let running = settings("log.retention.hours=720 log.retention.ms=2592000000");
    let refusal = |new, is_examined: bool| {
        let files = case("", new).config;
        let examined = if is_examined { files.fingerprint.clone() } else { case("", "").config.fingerprint };
        kafka_node_core::apply::irreversible::refusal_of_step(&running, &files, Some(&examined))
    };
    assert!(refusal("log.retention.ms=604800", false).is_some_and(|it| it.contains("falls from 30d 0h to 10m")));
    for (new, is_examined) in [("log.retention.ms=604800", true), ("log.retention.hours=999", false)] {
        assert_eq!(refusal(new, is_examined), None, "{new}");
    }
}

#[test]
fn an_abort_names_the_broker_whose_cleaning_a_cancelled_copy_has_paused() {
    use kafka_node_core::apply::paused_cleaning::warning;
    use kafka_node_core::cluster::documents::roll::RollState;
    use kafka_node_core::membership::placement::Goal;
    use kafka_node_core::model::{MoveProgress, NodeName, ObjectionCode};

    let drains = vec![(BrokerId(2), "/a".to_owned())];
    let goal = Goal { directories: drains.clone(), ..Goal::default() };
    let restart = Stage::Restart { jvms: vec![("n2".to_owned(), vec![Role::Kafka])], first: None, drains };
    let mut change = change(&[Stage::Move { goal }, restart]);
    assert!(change.interrupted_drains(None).is_empty(), "it runs");
    change.stop(&NodeName::new("n1"), ObjectionCode::StepFailed, "it no longer fits");
    assert!(change.interrupted_drains(None).is_empty(), "no copy has begun");
    change.moving.progress = Some(MoveProgress::default());
    assert_eq!(change.interrupted_drains(None), [BrokerId(2)].into());
    change.flow.state = RollState::Aborted { by: "root".to_owned() };
    let said = |release: &str| {
        warning(&case("", "").config, &change.interrupted_drains(None), &[(BrokerId(2), release.to_owned())].into())
    };
    assert!(said("4.1.1").is_some_and(|it| it.contains("run on n2: ")) && said("4.2.0").is_none());
    change.flow.done = 2;
    assert!(change.interrupted_drains(None).is_empty(), "it has restarted");
}

#[test]
fn the_first_release_of_kraft_with_several_disks_removes_none() {
    let case = case("", "").on("n1", |report| {
        report.removed_directories = vec!["/a".to_owned()];
        report.kafka = "3.7.0".to_owned();
    });
    let refusal = plan(&case.config, &case.request, &case.known).expect_err("a refusal");
    assert!(refusal.iter().any(|it| it.code == "kafka-too-old"), "{refusal:?}");
}

#[test]
fn a_retention_from_a_config_provider_is_compared_where_it_is_known_and_else_only_if_it_is_new() {
    let with_variable = |running: &str, variable: &str| {
        let mut case = case("log.retention.ms=${env:KEEP}", "log.retention.ms=${env:KEEP}");
        case.config.kafka.environment.push(crate::builder::property("KEEP", variable, 1));
        let levels = Levels { file: settings(running), ..Levels::default() };
        case.known.seen.settings = (1..=3).map(|id| (BrokerId(id), levels.clone())).collect();
        said(&case)
    };
    assert!(with_variable("log.retention.ms=604800000", "604800").contains("falls from 7d 0h to 10m"));
    assert_eq!(with_variable("log.retention.ms=604800", "604800"), "");
    assert!(
        said(&case("log.retention.hours=1", "log.retention.hours=${file:/a:b}"))
            .contains("log.retention.hours may fall")
    );
    assert_eq!(said(&case("log.retention.hours=${file:/a:b}", "log.retention.hours=${file:/a:b}")), "");
}
