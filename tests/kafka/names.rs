//! What real releases say about a plan. Every property that kafka-node writes exists in the release that reads it:
//! Kafka ignores a property that it does not know, so a removed or misspelt one would silently lose its effect.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use kafka_node::config::JavaHome;
use kafka_node::jvm::rehearsal::property_names;
use kafka_node::machine::host::{HostRoot, facts};
use kafka_node::machine::jvm_options::check_jvm_options;
use kafka_node::model::Release;
use kafka_node::plan::{make, properties};
use kafka_node::upgrade::work::next_release::examine;

use crate::budget;
use crate::builder::read;

const KRAFT: &str = "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n";

fn provided(name: &str) -> PathBuf {
    crate::server_jvm::provided(name).into()
}

/// A KRaft node of 3.9.1 with the next release beside it.
#[test]
fn a_java_that_is_too_old_for_the_next_release_is_named_before_the_upgrade() {
    let problems = problems_of_upgrade(KRAFT, "4.4.0", "KAFKA_NODE_TEST_JAVA_11");
    assert!(problems.len() == 1 && problems[0].contains("Java 17"), "{problems:#?}");
}

/// A node of 2.6.0 with ZooKeeper. Its broker would load these classes only after it has connected to ZooKeeper.
#[test]
fn a_plugin_that_the_next_release_lacks_is_named_before_the_upgrade() {
    let text = r#"
        [kafka.properties]
        "authorizer.class.name" = "kafka.security.auth.SimpleAclAuthorizer"
        "replica.selector.class" = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    "#;
    let problems = problems_of_upgrade(text, "3.9.1", "KAFKA_NODE_TEST_JAVA_17");
    let plugins: Vec<&String> = problems.iter().filter(|it| it.contains("cannot load")).collect();
    assert!(plugins.len() == 1 && plugins[0].contains("replace it by kafka.security.authorizer."), "{problems:#?}");
}

#[test]
fn a_plugin_of_the_controller_is_named_too() {
    let text = format!("{KRAFT}[controller.properties]\n\"create.topic.policy.class.name\" = \"own.Policy\"");
    let problems = problems_of_upgrade(&text, "4.4.0", "KAFKA_NODE_TEST_JAVA_17");
    let plugins: Vec<&String> = problems.iter().filter(|it| it.contains("own.Policy")).collect();
    assert!(plugins.len() == 1 && plugins[0].starts_with("setting-refused: "), "{problems:#?}");
}

/// What a single node with these tables reports before an upgrade from 2.6.0 to 3.9.1, or from that to 4.4.0.
fn problems_of_upgrade(tables: &str, to: &str, java: &str) -> Vec<String> {
    budget::take(2, 10);
    let homes = ["KAFKA_NODE_TEST_KAFKA_HOME", "KAFKA_NODE_TEST_KAFKA_3_HOME", "KAFKA_NODE_TEST_KAFKA_4_HOME"];
    let machine = tempfile::tempdir().expect("a directory");
    for (name, home) in ["kafka", &format!("kafka-{to}")].into_iter().zip(&homes[usize::from(to == "4.4.0")..]) {
        symlink(provided(home), machine.path().join(name)).expect("a link");
    }
    let mut config =
        read("alone", &format!("{tables}\n[[node]]\nname = \"alone\"\nid = 1\naddress = \"127.0.31.9\"\n"));
    config.kafka.home = machine.path().join("kafka");
    config.paths.cache_dir = machine.path().join("cache");
    config.java = JavaHome::Path(provided(java));
    let found = examine(&config, &config, Release { kafka: to.to_owned(), protocol: None, migration: None });
    found.problems.iter().map(ToString::to_string).collect()
}

#[test]
fn each_release_has_every_property_that_is_written_for_it() {
    budget::take(2, 15);
    let cache = tempfile::tempdir().expect("a directory");
    for (release, cluster) in [
        ("KAFKA_NODE_TEST_KAFKA_HOME", ""),
        ("KAFKA_NODE_TEST_KAFKA_3_HOME", ""),
        ("KAFKA_NODE_TEST_KAFKA_3_HOME", KRAFT),
        ("KAFKA_NODE_TEST_KAFKA_4_HOME", KRAFT),
    ] {
        let text = format!("{cluster}[[node]]\nname = \"alone\"\nid = 1\naddress = \"127.0.31.9\"\n");
        let mut config = read("alone", &text);
        config.kafka.home = provided(release);
        config.java = JavaHome::Path(provided("KAFKA_NODE_TEST_JAVA_17"));
        config.paths.cache_dir = cache.path().to_owned();
        let facts = facts(&config, &HostRoot::machine()).expect("a release and a Java");
        let plan = make(config, facts);
        check_jvm_options(&plan).expect("valid options");
        let known = property_names(&plan, Duration::from_secs(60)).expect("the documentation of the release");
        assert!(known.contains("log.dirs") && known.len() > 150, "{known:?}");
        let files = plan.services.iter().filter(|it| it.role() != kafka_node::model::Role::ZooKeeper);
        let files = files.flat_map(|it| it.files.iter().filter(|file| it.properties_path() == file.path.to_str()));
        let written: Vec<String> =
            files.flat_map(|file| properties::parse(file.text.as_bytes())).map(|it| it.0).collect();
        let unknown: Vec<&String> = written.iter().filter(|key| !known.contains(*key)).collect();
        assert!(written.len() > 10 && unknown.is_empty(), "{release}{cluster}: {unknown:?}");
    }
}
