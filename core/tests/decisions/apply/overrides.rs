//! Which properties of the files a dynamic setting overrides, and the command that ends that.

use kafka_node_core::apply::forgotten;
use kafka_node_core::apply::overrides::{
    CHANGES_ACCESS, CHANGES_DURABILITY, DELETES_RECORDS, FORGETS_TIMES, OTHER_BROKERS, Override, RESTART_FIRST,
    RETURNS_IF_DELETED, StoredSettings, expose_leftovers, find, unread,
};
use kafka_node_core::config::Config;
use kafka_node_core::model::BrokerId;
use kafka_node_core::model::settings::{Levels, Resource, Settings};

use crate::builder::read;

const NODES: &str = "[[node]]\nname = 'n1'\nid = 1\n[[node]]\nname = 'n2'\nid = 2\n[[node]]\nname = 'n3'\nid = 3\n";
/// In place of a value that Kafka does not return.
const HIDDEN: &str = "?";

fn settings(text: &str) -> Settings {
    text.split(';').filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

fn config(file: &str) -> Config {
    let lines: String = settings(file).iter().map(|(key, value)| format!("'{key}' = '{value}'\n")).collect();
    read("n1", &format!("[kafka.properties]\n{lines}{NODES}"))
}

/// All brokers have started with `file`. Only broker 2 has settings of its own.
fn stored(file: &str, of_second: &str, cluster: &str) -> StoredSettings {
    let levels = |id| {
        let broker = settings(if id == 2 { of_second } else { "" });
        let mut levels = Levels { broker, cluster: settings(cluster), file: settings(file), ..Levels::default() };
        for (key, value) in levels.broker.iter_mut().filter(|(_, value)| *value == HIDDEN) {
            levels.hidden.insert(key.clone());
            value.clear();
        }
        (BrokerId(id), levels)
    };
    StoredSettings { brokers: (1..=3).map(levels).collect(), ..StoredSettings::default() }
}

fn found(file: &str, of_second: &str, cluster: &str) -> Vec<Override> {
    find(&config(file), &stored(file, of_second, cluster))
}

fn options(it: &Override) -> &str {
    it.options.as_deref().expect("a command")
}

fn with_release(stored: StoredSettings, release: &str) -> StoredSettings {
    StoredSettings { releases: (1..=3).map(|id| (BrokerId(id), release.to_owned())).collect(), ..stored }
}

#[track_caller]
fn only(found: Vec<Override>) -> Override {
    assert_eq!(found.len(), 1, "{found:#?}");
    found[0].clone()
}

#[test]
fn a_stored_retention_is_named_once_for_all_nodes_under_each_of_its_names() {
    for file in ["log.retention.ms=2592000000", "log.retention.minutes=43200", "log.retention.hours=720"] {
        let it = only(found(file, "", "log.retention.ms=86400000"));
        assert!(it.differs && it.cautions.is_empty() && it.text.ends_with("86400000 takes precedence"), "{it:?}");
        assert_eq!(options(&it), "--alter --entity-type brokers --entity-default --delete-config log.retention.ms");
        assert_eq!(it.nodes, ["n1", "n2", "n3"]);
    }
    let both = only(found("log.retention.hours=24;log.retention.minutes=9999", "", "log.retention.ms=86400000"));
    assert_eq!(both.property, "log.retention.minutes");
}

#[test]
fn equal_values_that_are_written_differently_are_in_effect() {
    for (file, stored) in [
        ("log.retention.hours=24", "log.retention.ms=86400000"),
        ("log.retention.hours=-1", "log.retention.ms=-1"),
        ("log.retention.hours=1;log.retention.ms=5", "log.retention.ms=5"),
        ("log.roll.hours=1", "log.roll.ms= 3600000"),
        ("num.io.threads=08", "num.io.threads=+8"),
        ("log.cleaner.min.cleanable.ratio=0.50", "log.cleaner.min.cleanable.ratio=.5"),
        ("log.preallocate=true", "log.preallocate=TRUE"),
        ("log.cleanup.policy=compact,delete", "log.cleanup.policy=delete, compact"),
        ("metric.reporters=", "metric.reporters="),
        ("ssl.keystore.location=/a/b.p12", "listener.name.ssl.ssl.keystore.location=/a//b.p12"),
        ("max.connections=100", "listener.name.plaintext.max.connections=5"),
        ("listener.name.plaintext.max.connections=5", "max.connections=100"),
        ("num.io.threads=8", "num.network.threads=9"),
    ] {
        assert_eq!(found(file, stored, ""), [], "{file}");
        assert_eq!(found(file, "", stored), [], "{file}");
    }
}

#[test]
fn values_that_only_look_alike_differ() {
    for (file, stored) in [
        ("log.retention.hours=24", "log.retention.ms=24"),
        ("log.roll.jitter.hours=1", "log.roll.jitter.ms=1"),
        ("log.flush.interval.messages=9223372036854775807", "log.flush.interval.messages=9223372036854775806"),
        ("metric.reporters=org.example.Reporter", "metric.reporters="),
        ("ssl.cipher.suites=A,B", "listener.name.ssl.ssl.cipher.suites=B,A"),
        ("ssl.keystore.location=/a/b.p12", "listener.name.ssl.ssl.keystore.location=/a/B.p12"),
        ("connections.max.reauth.ms=1", "listener.name.sasl.plain.connections.max.reauth.ms=2"),
    ] {
        assert!(only(found(file, stored, "")).differs, "{file}");
    }
}

#[test]
fn both_levels_are_named_unless_the_brokers_own_has_the_value_of_the_file() {
    let levels = |own, cluster| {
        let found = found("num.io.threads=12", own, cluster);
        Vec::from_iter(found.into_iter().map(|it| (it.on, it.nodes.join(" "))))
    };
    let (own, cluster) =
        ((Resource::Broker(BrokerId(2)), "n2".to_owned()), |it: &str| (Resource::Cluster, it.to_owned()));
    assert_eq!(levels("num.io.threads=6", "num.io.threads=12"), std::slice::from_ref(&own));
    assert_eq!(levels("num.io.threads=6", "num.io.threads=7"), [cluster("n1 n2 n3"), own]);
    assert_eq!(levels("num.io.threads=12", "num.io.threads=7"), [cluster("n1 n3")]);
}

#[test]
fn a_secret_is_neither_compared_nor_printed_and_goes_with_its_store() {
    let file = "ssl.keystore.location=/a/new.p12;ssl.keystore.password=hunter2-hunter2";
    let keys = ["location", "password"].map(|it| format!("listener.name.ssl.ssl.keystore.{it}"));
    let all = found(file, &format!("{}=/a/old.p12;{}={HIDDEN}", keys[0], keys[1]), "");
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.differs)), [true, false]);
    assert!(all.iter().all(|it| options(it).ends_with(&format!("--entity-name 2 --delete-config {}", keys.join(",")))));
    assert!(!format!("{all:?}").contains("hunter2"), "{all:?}");
    assert!(!only(found("num.io.threads=${env:THREADS}", "num.io.threads=6", "")).differs);
}

#[test]
fn a_default_that_kafka_keeps_is_set_and_not_deleted() {
    let file = "min.insync.replicas=2";
    let mut stored = stored(file, "", "min.insync.replicas=1");
    assert!(options(&only(find(&config(file), &stored))).ends_with("--delete-config min.insync.replicas"));
    stored.keeps_min_insync = true;
    assert!(
        options(&only(find(&config(file), &stored))).ends_with("--entity-default --add-config min.insync.replicas=2")
    );
    assert_eq!(find(&config(""), &stored), [], "the files do not have it");
}

#[test]
fn the_harm_of_the_command_is_named() {
    assert_eq!(only(found("log.retention.hours=1", "", "log.retention.ms=-1")).cautions, [DELETES_RECORDS]);
    let started_before_the_edit = stored("log.retention.hours=1", "", "log.retention.ms=86400000");
    assert_eq!(
        only(find(&config("log.retention.hours=720"), &started_before_the_edit)).cautions,
        [DELETES_RECORDS, RESTART_FIRST]
    );
    let started_with_the_default = stored("", "", "log.retention.ms=86400000");
    assert_eq!(only(find(&config("log.retention.hours=720"), &started_with_the_default)).cautions, [RESTART_FIRST]);
    assert_eq!(only(found("log.retention.ms=${env:MS}", "", "log.retention.ms=9")).cautions, [DELETES_RECORDS]);
    let rotated = found("ssl.keystore.location=/old.p12", "listener.name.ssl.ssl.keystore.location=/new.p12", "");
    assert_eq!(only(rotated).cautions, [CHANGES_ACCESS]);
    assert_eq!(only(found("min.insync.replicas=2", "", "min.insync.replicas=1")).cautions, [CHANGES_DURABILITY]);
    let only_third = read("n1", &format!("{NODES}properties.'log.retention.ms' = -1\n"));
    let it = only(find(&only_third, &stored("log.retention.ms=-1", "", "log.retention.ms=2592000000")));
    assert_eq!(it.cautions, [DELETES_RECORDS, OTHER_BROKERS]);
}

#[test]
fn a_brokers_retention_above_a_shorter_cluster_default_goes_last_and_with_a_caution() {
    let mut stored = stored("log.retention.hours=2160", "", "log.retention.ms=86400000");
    stored.brokers.entry(BrokerId(1)).and_modify(|it| it.broker = settings("log.retention.ms=2592000000"));
    let found =
        Vec::from_iter(find(&config("log.retention.hours=2160"), &stored).into_iter().map(|it| (it.on, it.cautions)));
    assert_eq!(found, [(Resource::Cluster, vec![]), (Resource::Broker(BrokerId(1)), vec![DELETES_RECORDS])]);
}

#[test]
fn a_stored_key_that_a_shell_would_execute_reaches_no_command() {
    assert_eq!(found("num.io.threads=8", "listener.name.x$(reboot).num.io.threads=9", ""), []);
}

#[test]
fn a_key_store_and_a_trust_store_have_separate_commands() {
    let file = "ssl.keystore.location=/a;ssl.truststore.location=/b";
    let all =
        found(file, "listener.name.ssl.ssl.keystore.location=/c;listener.name.ssl.ssl.truststore.location=/d", "");
    assert!(all.len() == 2 && all.iter().all(|it| !options(it).contains(',')), "{all:?}");
}

#[test]
fn a_broker_that_is_down_has_the_cluster_defaults_and_is_named() {
    let (config, mut stored) = (config("num.io.threads=12"), stored("num.io.threads=12", "", "num.io.threads=6"));
    stored.brokers.remove(&BrokerId(1));
    assert_eq!(only(find(&config, &stored)).nodes, ["n1", "n2", "n3"]);
    assert_eq!(unread(&config, &stored), ["n1"]);
}

#[test]
fn a_cluster_default_overrides_the_properties_of_a_controller_too() {
    let text = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.properties.'num.io.threads' = 4\n";
    let it = only(find(&read("n1", &format!("{text}{NODES}")), &stored("", "num.io.threads=5", "num.io.threads=6")));
    assert_eq!(it.on, Resource::Cluster);
}

#[test]
fn no_default_for_logs_is_touched_while_a_broker_would_forget_its_retention() {
    let file = "log.retention.hours=720;message.max.bytes=9;num.io.threads=4";
    let with_millis = format!("{file};log.retention.ms=2592000000");
    for (release, running, setting, is_advised) in [
        ("2.6.0", file, "log.retention.ms=1209600000", false),
        ("3.8.0", file, "message.max.bytes=8", false),
        ("2.6.0", file, "num.io.threads=8", true),
        ("2.6.0", with_millis.as_str(), "log.retention.ms=1209600000", true),
        ("3.7.2", file, "log.retention.ms=1209600000", true),
    ] {
        for stored in [stored(running, setting, ""), stored(running, "", setting)] {
            let it = only(find(&config(file), &with_release(stored, release)));
            assert_eq!(
                (it.options.is_some(), it.cautions != [FORGETS_TIMES]),
                (is_advised, is_advised),
                "{release} {it:?}"
            );
        }
    }
    let mut one_is_silent = with_release(stored(&with_millis, "", "message.max.bytes=8"), "2.6.0");
    one_is_silent.brokers.remove(&BrokerId(3));
    assert_eq!(only(find(&config(file), &one_is_silent)).options, None);
}

#[test]
fn a_broker_that_has_forgotten_its_retention_is_named() {
    let file = "log.retention.hours=720";
    let kraft = read(
        "n1",
        &format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\nkafka.properties.'log.retention.hours' = 720\n{NODES}"),
    );
    let said = |config: &Config, release, running, cluster| {
        let found = forgotten::find(config, &with_release(stored(running, "", cluster), release));
        found.first().map(|it| format!("{}; {}", it.text, it.remedy)).unwrap_or_default()
    };
    for (config, cluster, words) in [
        (
            &kraft,
            "min.insync.replicas=2",
            "n1 has forgotten log.retention.hours=720, because min.insync.replicas is stored",
        ),
        (&kraft, "num.io.threads=2", "may have happened since its start"),
        (&config(file), "min.insync.replicas=2", "may have happened since its start"),
        (&kraft, "log.retention.ms=5", "would forget log.retention.hours=720 if the stored value were deleted"),
    ] {
        let said = said(config, "3.8.0", file, cluster);
        assert!(said.contains(words) && said.ends_with("kafka-node roll restart"), "{said}");
    }
    assert!(
        said(&config("log.retention.hours=${env:H}"), "3.8.0", file, "").contains("write the time as log.retention.ms")
    );
    assert_eq!(said(&kraft, "3.8.1", file, "min.insync.replicas=2"), "");
    assert_eq!(
        said(&kraft, "3.8.0", "log.retention.hours=720;log.retention.ms=2592000000", "min.insync.replicas=2"),
        ""
    );
}

#[test]
fn a_retention_that_a_start_could_bring_back_is_replaced_and_not_deleted() {
    let file = "log.retention.hours=720;log.cleanup.policy=compact, delete;num.io.threads=4";
    for (release, own, cluster, change) in [
        ("4.4.0", "log.retention.ms=5", "", "--add-config log.retention.ms=2592000000"),
        ("4.4.0", "log.cleanup.policy=delete", "", "--add-config log.cleanup.policy='[compact,delete]'"),
        ("4.4.0", "num.io.threads=8", "", "--delete-config num.io.threads"),
        ("4.4.0", "", "log.retention.ms=5", "--delete-config log.retention.ms"),
        ("4.0.0", "log.retention.ms=5", "", "--delete-config log.retention.ms"),
    ] {
        let stored = StoredSettings { keeps_min_insync: true, ..with_release(stored(file, own, cluster), release) };
        let it = only(find(&config(file), &stored));
        assert!(options(&it).ends_with(change), "{it:?}");
        assert_eq!(it.cautions.contains(&RETURNS_IF_DELETED), change.starts_with("--add"), "{it:?}");
    }
}

#[test]
fn the_retention_of_one_node_is_never_stored_for_all() {
    let text = format!("kafka.properties.'log.retention.hours' = 720\n{NODES}properties.'log.retention.hours' = 24\n");
    let stored = with_release(stored("", "", "log.retention.ms=2592000000"), "4.1.0");
    assert!(
        options(&only(find(&read("n1", &text), &stored)))
            .ends_with("--entity-name 3 --add-config log.retention.ms=86400000")
    );
}

#[test]
fn a_temporary_setting_is_named_only_if_it_overrides_the_line_with_which_its_broker_has_started() {
    let named = |file: &str| {
        let mut stored = stored("num.io.threads=8", "", "");
        stored.brokers.get_mut(&BrokerId(2)).unwrap().temporary.insert("num.io.threads".to_owned(), 12);
        let leftovers = expose_leftovers(&config(file), &mut stored);
        let found = find(&config(file), &stored);
        assert_eq!(leftovers, Vec::from_iter(found.iter().map(|it| (it.on.clone(), it.property.clone()))));
        found
    };
    let it = only(named("num.io.threads=8"));
    assert!(it.differs && it.nodes == ["n2"] && options(&it).ends_with("--delete-config num.io.threads"), "{it:?}");
    // In effect, and a further edit that is pending.
    for file in ["num.io.threads=12", "num.io.threads=16"] {
        assert_eq!(named(file), [], "{file}");
    }
}
