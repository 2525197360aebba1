//! Confluent's packages: each release is treated as the Kafka release that it contains.

use std::fs;

use kafka_node::config::Config;
use kafka_node::machine::host::{self, HostRoot};
use kafka_node::model::Role;
use kafka_node::plan::inter_broker::{has_roll_stall, planned};
use kafka_node::plan::{Plan, make};

use crate::builder::{THREE_NODES, facts, read};

const KRAFT: &str = "cluster.id = \"q7Zk3mB1TQeWc0yLr5uH8g\"\n";

fn plan(more: &str, release: &str) -> Plan {
    let mut facts = facts("17.0.15");
    facts.kafka.kafka = Some(release.to_owned());
    make(read("kafkanode1", &format!("{more}{THREE_NODES}")), facts)
}

#[test]
fn a_release_of_confluent_starts_like_its_kafka() {
    for (more, confluent, kafka) in [
        ("", "6.0.1-ccs", "2.6.1"),
        ("", "6.2.15-ccs", "2.8.2"),
        ("", "7.3.5-ccs", "3.3.2"),
        ("", "7.4.0-ccs", "3.4.0"),
        ("", "7.4.3-ccs", "3.4.1"),
        ("", "7.5.3-ccs", "3.5.2"),
        (KRAFT, "7.9.1-ccs", "3.9.1"),
        (KRAFT, "8.0.0-ccs", "4.0.0"),
        (KRAFT, "8.1.1-ce", "4.1.1"),
    ] {
        let [ours, theirs] = [confluent, kafka].map(|release| {
            let plan = plan(more, release);
            let lines = plan.services.iter().flat_map(|service| {
                let files = service.files.iter().flat_map(|file| file.text.lines());
                service.args.iter().map(|arg| arg.text.as_str()).chain(files).filter(|line| !line.starts_with('#'))
            });
            let lines: Vec<String> = lines.map(str::to_owned).collect();
            (planned(&plan).map(|run| run.protocol), has_roll_stall(release), lines)
        });
        assert_eq!(ours, theirs, "{confluent}");
    }
}

#[test]
fn a_new_cluster_gets_the_features_of_its_kafka() {
    for (release, level) in [("7.6.1-ccs", 14), ("7.9.1-ccs", 21), ("8.0.0-ccs", 25)] {
        let plan = plan(KRAFT, release);
        let features = &plan.service(Role::Controller).expect("a controller").identity[0].text;
        assert!(features.starts_with(&format!("metadata.version={level}\n")), "{release}: {features}");
    }
}

/// A machine with Java and these empty files, and a cluster with ZooKeeper whose Kafka is in `/usr`.
fn machine(files: &[&str]) -> (tempfile::TempDir, HostRoot, Config) {
    let directory = tempfile::tempdir().expect("a directory");
    let root = HostRoot { root: directory.path().to_owned(), environment: Vec::new() };
    let given = [
        ("proc/meminfo", "MemTotal: 8000000 kB\n"),
        ("usr/lib/jvm/jdk-17/bin/java", ""),
        ("usr/lib/jvm/jdk-17/release", "JAVA_VERSION=\"17.0.15\"\n"),
        ("usr/share/java/kafka/kafka.jar", ""),
        ("usr/share/java/kafka/kafka_2.13-7.5.3-ccs.jar", ""),
        ("usr/share/java/kafka/kafka_2.13-7.5.3-ccs-test.jar", ""),
        ("usr/share/java/kafka/zookeeper-3.8.3.jar", ""),
        ("state/x", ""),
    ];
    for (path, text) in given.into_iter().chain(files.iter().map(|file| (*file, ""))) {
        fs::create_dir_all(root.at(path).parent().expect("a parent")).expect("its directory");
        fs::write(root.at(path), text).expect("the file");
    }
    let mut config = read("kafkanode1", THREE_NODES);
    (config.kafka.home, config.paths.state_dir) = (root.at("usr"), root.at("state"));
    (directory, root, config)
}

#[test]
fn only_the_jars_of_the_package_are_on_the_class_path() {
    let (_directory, root, config) = machine(&["usr/lib/other.jar"]);
    let install = host::facts(&config, &root).expect("it supports ZooKeeper").kafka;
    assert_eq!((install.kafka.as_deref(), install.jars), (Some("7.5.3-ccs"), vec![root.at("usr/share/java/kafka")]));
}

#[test]
fn a_node_runs_the_release_of_its_last_upgrade_or_a_package_that_replaced_it() {
    let (_directory, root, config) =
        machine(&["opt/kafka-3.9.1/libs/kafka_2.13-3.9.1.jar", "opt/kafka-3.9.1/libs/zookeeper-3.8.4.jar"]);
    let runs = |chosen: &str| {
        fs::write(root.at("state/release"), format!("kafka={chosen}\n")).expect("written");
        host::facts(&config, &root).ok().and_then(|facts| facts.kafka.kafka)
    };
    assert_eq!(runs("3.9.1").as_deref(), Some("3.9.1"));
    assert_eq!(runs("7.5.1-ccs").as_deref(), Some("7.5.3-ccs"));
    assert_eq!(runs("7.5.4-ccs").as_deref(), Some("7.5.3-ccs"), "a patch was taken back");
    assert_eq!([runs("7.6.0-ccs"), runs("3.8.1")], [None, None], "an earlier release may not read the data");
}

#[test]
fn a_link_to_a_later_archive_of_confluent_replaces_the_chosen_release() {
    let jars = ["kafka_2.13-7.6.1-ccs.jar", "zookeeper-3.8.4.jar"].map(|jar| format!("opt/7.6/share/java/kafka/{jar}"));
    let (_directory, root, mut config) = machine(&jars.each_ref().map(String::as_str));
    config.kafka.home = root.at("opt/confluent");
    std::os::unix::fs::symlink("7.6", &config.kafka.home).expect("a link");
    fs::write(root.at("state/release"), "kafka=7.5.3-ccs\n").expect("written");
    assert_eq!(host::facts(&config, &root).expect("it can start").kafka.kafka.as_deref(), Some("7.6.1-ccs"));
}

#[test]
fn a_release_that_was_unpacked_beside_usr_is_still_found() {
    let (_directory, _root, config) = machine(&["opt/kafka-4.1.0/x", "kafka-3.9.1/x"]);
    assert_eq!(host::releases(&config), ["4.1.0", "3.9.1"]);
}
