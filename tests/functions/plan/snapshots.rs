//! Whole plans as text, one file each in this directory. `UPDATE=1 cargo test --test functions plan` rewrites them;
//! review the diff like code.

use std::fs;
use std::path::Path;

use kafka_node::config::Config;
use kafka_node::plan::{ARGV_LIMIT, HostFacts, KafkaInstall, describe, make};

use crate::builder::{GIB, MIB, THREE_NODES, facts, read, three_nodes};

fn check(name: &str, config: Config, facts: HostFacts) {
    let plan = make(config, facts);
    for service in &plan.services {
        assert!(service.argv_length() < ARGV_LIMIT, "{name}: {} bytes", service.argv_length());
    }
    let text = describe(&plan);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/functions/plan").join(format!("{name}.txt"));
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &text).expect("the snapshot is written");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert!(text == expected, "{} differs; UPDATE=1 rewrites it. It would be:\n{text}", path.display());
}

#[test]
fn a_node_on_each_java() {
    check("java-8", three_nodes(), facts("1.8.0_412"));
    check("java-11", three_nodes(), facts("11.0.24"));
    check("java-17", three_nodes(), facts("17.0.15"));
    check("java-21", three_nodes(), facts("21.0.4"));
    check("java-25", three_nodes(), facts("25.0.3"));
}

#[test]
fn a_node_of_2_gb_shrinks_and_warns() {
    check("memory-2-gb", three_nodes(), HostFacts { memory: 1837 * MIB, ..facts("11.0.24") });
    check("memory-1-gb", three_nodes(), HostFacts { memory: 990 * MIB, ..facts("11.0.24") });
}

#[test]
fn a_cgroup_limit_is_the_memory_there_is() {
    let facts = HostFacts { memory: 64 * GIB, cgroup_memory: Some(16 * GIB), cores: 8, ..facts("17.0.15") };
    check("cgroup-limited", three_nodes(), facts);
}

#[test]
fn a_broker_alone() {
    let text = format!("{THREE_NODES}[[node]]\nname = \"kafkanode4\"\nid = 4\nroles = [\"kafka\"]\n");
    let facts = HostFacts { memory: 64 * GIB, cores: 16, ..facts("11.0.24") };
    check("only-kafka", read("kafkanode4", &text), facts);
}

#[test]
fn a_zookeeper_alone_and_its_only_member() {
    let text = "node = [{ name = \"zoo\", id = 7, roles = [\"zookeeper\"] }, { name = \"kafkanode1\", id = 1, roles = [\"kafka\"] }]\n";
    check("only-zookeeper", read("zoo", text), facts("11.0.24"));
}

#[test]
fn the_operator_wins_over_defaults() {
    check("operator-overrides", read("kafkanode1.example", include_str!("operator-overrides.toml")), facts("11.0.24"));
}

#[test]
fn a_cluster_as_it_lives() {
    check("as-they-live", read("kafka-d", include_str!("as-they-live.toml")), facts("11.0.24"));
}

#[test]
fn a_zookeeper_of_its_own_release() {
    let text = "zookeeper = { home = \"/opt/zookeeper\", class_path = [\"/opt/agent.jar\"] }\nlog.files = true\n\
                node = [{ name = \"zoo\", id = 1, roles = [\"zookeeper\"] }, { name = \"broker\", id = 1, roles = [\"kafka\"] }]\n";
    let mut facts = facts("11.0.24");
    facts.kafka.zookeeper = Some("3.9.3".into());
    facts.kafka.zookeeper_jars = vec!["/opt/zookeeper/lib".into()];
    check("own-zookeeper", read("zoo", text), facts);
}

#[test]
fn a_controller_and_a_broker_of_kafka_4() {
    let text = include_str!("../../../tests/support/three-nodes-kraft.toml");
    let more = "[kafka.properties]\n\"num.partitions\" = 6\n[log]\nfiles = true\n";
    let mut facts = facts("17.0.15");
    facts.kafka = KafkaInstall { kafka: Some("4.4.0".into()), ..KafkaInstall::default() };
    check("kraft", read("kafkanode2", &format!("{text}{more}")), facts);
}

#[test]
fn logging_as_the_operator_wants_it() {
    let mut config = three_nodes();
    config.kafka.log4j = Some("/etc/kafka/our log4j.properties".into());
    config.log.files = true;
    check("logging", config, facts("11.0.24"));
}

#[test]
fn the_operators_log4j2_keeps_logging_during_a_stop() {
    for (kafka, is_log4j2) in [("3.9.1", false), ("4.4.0", true)] {
        let text = "[controller]\ncombined = true\n[cluster]\nid = 'MkU3OEVBNTcwNTJENDM2Qg'\n[kafka]\nlog4j = '/etc/kafka/log4j2.yaml'\n\
                    [[node]]\nname = 'a'\nid = 1\nroles = ['controller', 'kafka']\n";
        let mut facts = facts("17.0.15");
        facts.kafka = KafkaInstall { kafka: Some(kafka.into()), ..KafkaInstall::default() };
        let plan = describe(&make(read("a", text), facts));
        assert_eq!(plan.contains("-Dlog4j.shutdownHookEnabled=false"), is_log4j2, "{plan}");
    }
}
