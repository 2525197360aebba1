//! The properties of each service in each phase of the migration from ZooKeeper to KRaft, as one text.
//! `UPDATE=1 cargo test --test functions plan` rewrites it.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use kafka_node::config::{self, Config};
use kafka_node::model::{Migration, MigrationPhase, Release, Role};
use kafka_node::plan::properties::parse;
use kafka_node::plan::{HostFacts, KafkaInstall, make};

use crate::builder::{THREE_NODES, facts};

pub const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

fn in_phase(text: &str, phase: MigrationPhase) -> Config {
    let files = [("kafka-node.toml".to_owned(), text)];
    let with = config::read(&files, Some("kafkanode1"), &[]).expect("with ZooKeeper");
    let without = config::read_without_zookeeper(&files, Some("kafkanode1"), &[], CLUSTER).expect("without ZooKeeper");
    Config::in_migration(phase, with, without)
}

pub fn facts_in(phase: MigrationPhase) -> HostFacts {
    let kafka = if phase == MigrationPhase::Done { "4.4.0" } else { "3.9.1" }.to_owned();
    let protocol = (phase <= MigrationPhase::Copying).then(|| "3.9".to_owned());
    let migration = Some(Migration { phase, cluster: CLUSTER.to_owned(), bridge: None });
    let chosen = Some(Release { kafka: kafka.clone(), protocol, migration });
    let kafka = KafkaInstall { kafka: Some(kafka), zookeeper: Some("3.8.4".into()), chosen, ..KafkaInstall::default() };
    HostFacts { kafka, ..facts("17.0.15") }
}

#[test]
fn each_phase_has_the_services_and_properties_that_kafka_expects() {
    let mut text = String::new();
    for phase in MigrationPhase::ALL {
        let plan = make(in_phase(THREE_NODES, phase), facts_in(phase));
        for service in &plan.services {
            let _ = writeln!(text, "{phase}: {}", service.role());
            let rendered = service.files.iter().find(|file| file.path.to_str() == service.properties_path());
            // The servers of ZooKeeper do not change.
            let shown = rendered.filter(|_| service.role() != Role::ZooKeeper).map_or("", |file| &file.text);
            for (key, value) in parse(shown.as_bytes()) {
                let _ = writeln!(text, "    {key}={value}");
            }
            for file in
                service.identity.iter().filter(|file| service.role() == Role::Controller && !file.text.is_empty())
            {
                let _ = writeln!(text, "    {}: {}", file.path.display(), file.text.trim_end().replace('\n', " "));
            }
        }
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/functions/plan/migration.txt");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &text).expect("the snapshot is written");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert!(text == expected, "{} differs; UPDATE=1 rewrites it. It would be:\n{text}", path.display());
}

#[test]
fn the_file_of_the_operator_is_changed_only_where_the_migration_changes_it() {
    let old = "# Our cluster.\n[cluster]\nname = \"orders\" # since 2019\n\n[[node]]\nname = \"kafkanode1\"\nid = 1\n\
               roles = [\"zookeeper\", \"kafka\"]\n[zookeeper]\nconnect = \"/kafka\"\nheap = \"512m\"\n";
    let new = config::rewritten("kafka-node.toml", old, CLUSTER).expect("it can be changed");
    let expected = old.replace("[cluster]\n", &format!("[cluster]\nid = \"{CLUSTER}\"\n"));
    let expected = expected.replace("\"zookeeper\", ", "\"controller\", ").replace("connect =", "#connect =");
    assert_eq!(new, expected);
    assert_eq!(config::rewritten("kafka-node.toml", &new, CLUSTER), Some(new.clone()), "once is enough");
    let without = config::read_without_zookeeper(&[("a".to_owned(), old)], None, &["kafkanode1".to_owned()], CLUSTER);
    let read = config::read(&[("a".to_owned(), new)], None, &["kafkanode1".to_owned()]).expect("a configuration");
    assert_eq!((read.voters(), read.kind.clone()), without.map(|it| (it.voters(), it.kind)).expect("the same"));
    let inline = "node = [{ name = \"a\", id = 1, roles = [\"zookeeper\"] }]\n";
    assert_eq!(config::rewritten("kafka-node.toml", inline, CLUSTER), None, "only a person can change it");
}

#[test]
fn timeouts_for_zookeeper_apply_until_the_broker_uses_the_controllers() {
    let tuning = "\"zookeeper.session.timeout.ms\" = 30000\nzookeeper.connection.timeout.ms = 6000\n";
    let old = format!("[[node]]\nname = \"kafkanode1\"\nid = 1\n[kafka.properties]\n{tuning}\"num.io.threads\" = 4\n");
    let properties = |phase| in_phase(&old, phase).this_node().properties.len();
    assert_eq!([MigrationPhase::Copying, MigrationPhase::Brokers].map(properties), [3, 1]);
    let new = config::rewritten("kafka-node.toml", &old, CLUSTER).expect("it can be changed");
    let read = config::read(&[("a".to_owned(), new)], Some("kafkanode1"), &[]).expect("a configuration");
    assert_eq!(read.this_node().properties.len(), 1);
}

#[test]
fn the_secrets_of_both_quorum_members_are_hidden() {
    let text = "[[node]]\nname = \"kafkanode1\"\nid = 1\n[zookeeper.properties]\n\"my.secret\" = \"of-zookeeper\"\n\
                [controller.properties]\n\"my.secret\" = \"of-controller\"\n";
    for phase in [MigrationPhase::Copying, MigrationPhase::Brokers] {
        assert_eq!(in_phase(text, phase).secret_values(), ["of-controller", "of-zookeeper"]);
    }
}
