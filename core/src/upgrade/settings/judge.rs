//! What in the stored settings blocks an upgrade to Kafka 4, and what the operator should know before it. Each text
//! says what to do.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::settings::{Resource, Settings};
use crate::model::{BrokerId, Counted, Release, Version};

use super::carry::{ELIGIBLE_LEADERS, UNLIMITED, has_eligible_leaders, min_insync, to_kafka_4};
use super::stored::{AFTER, BEFORE, DIFFERENCE, DROPPED, MIN_INSYNC, SEGMENT_BYTES, Stored, number};

/// After 4.0.0 a broker does not start if any topic has smaller segments (KAFKA-19080).
const SMALLEST_SEGMENT: i64 = 1024 * 1024;
/// How the names of the dynamic settings of the type password end. ZooKeeper has them encrypted, but the metadata log
/// of every node would have them in clear text.
const PASSWORDS: [&str; 5] = [
    "password",
    "sasl.jaas.config",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.truststore.certificates",
];
/// A KRaft broker refuses these if they differ from its file, and then ignores its other dynamic settings too
/// (`DynamicListenerConfig.validateReconfiguration` of 3.9).
const LISTENERS: [&str; 3] = ["listeners", "advertised.listeners", "listener.security.protocol.map"];
const REPORTERS: &str = "metric.reporters";

/// What the operator must change before the cluster can run Kafka `to` without the `skipped` features. `releases` has
/// what each node runs.
pub fn obstacles(stored: &Stored, to: &str, skipped: &BTreeSet<String>, releases: &[(String, Release)]) -> Vec<String> {
    // These remedies change a default for logs.
    let forgetful = stored.forgetful(releases);
    let restart_first = |what: &str| {
        format!(
            "{what}, and a change of that now would make the brokers on {} forget the retention or roll time of their file \
             (KAFKA-17584): first run kafka-node roll restart, and then this command again",
            counted(&forgetful)
        )
    };
    let mut found = Vec::new();
    let small = having(stored, |resource, settings| {
        let key = SEGMENT_BYTES.of(resource);
        let is_checked = key == SEGMENT_BYTES.1 || Version::of(to) > Version::new(&[4, 0, 0]);
        let bytes = number(settings, key).filter(|bytes| is_checked && *bytes < SMALLEST_SEGMENT);
        bytes.map(|bytes| format!("{key}={bytes}")).into_iter().collect()
    });
    let has_small_default =
        stored.dynamic().any(|(_, it)| number(it, SEGMENT_BYTES.1).is_some_and(|it| it < SMALLEST_SEGMENT));
    found.extend(small.map(|(all, first)| {
        if has_small_default && !forgetful.is_empty() {
            return restart_first(&format!("Kafka {to} refuses segments below 1 MiB ({all})"));
        }
        format!(
            "Kafka {to} refuses segments below 1 MiB ({all}): raise each value, such as with kafka-configs.sh --alter {} --add-config {}={SMALLEST_SEGMENT}",
            first.options(),
            SEGMENT_BYTES.of(&first)
        )
    }));
    if stored.is_in_zookeeper {
        found.extend(not_copied(stored));
    }
    if has_eligible_leaders(to)
        && !skipped.contains(ELIGIBLE_LEADERS)
        && let Err(remedy) = min_insync(stored)
    {
        found.push(if forgetful.is_empty() {
            remedy
        } else {
            restart_first(&format!("the brokers differ in {MIN_INSYNC}"))
        });
    }
    found
}

/// What keeps the controllers from copying the metadata, or the brokers from using the copy.
fn not_copied(stored: &Stored) -> Vec<String> {
    // The controllers wait for every broker that has a replica.
    let stray = stored.stray_replicas.iter().map(|(id, topics)| {
        format!(
            "broker {} is not in the configuration, but has replicas of these topics: {}; move the replicas to other brokers with kafka-reassign-partitions.sh, or delete the topics",
            id.0,
            counted(topics)
        )
    });
    let dynamic = |what: &str, is_one: fn(&str) -> bool| {
        let (all, first) = having(stored, |resource, settings| match resource {
            Resource::Topic(_) => Vec::new(),
            Resource::Broker(_) | Resource::Cluster => settings.keys().filter(|key| is_one(key)).cloned().collect(),
        })?;
        Some(format!(
            "{what} that were set with kafka-configs.sh cannot be migrated ({all}): set them in kafka-node.toml, run kafka-node roll restart, \
             and delete each dynamic setting, such as with kafka-configs.sh --alter {} --delete-config KEY",
            first.options()
        ))
    };
    let passwords = dynamic("passwords and keys", |key| PASSWORDS.iter().any(|end| key.ends_with(end)));
    stray.chain(passwords).chain(dynamic("listeners", |key| LISTENERS.contains(&key))).collect()
}

/// What the upgrade to Kafka `to` will change without the `skipped` features, and what the check cannot decide.
pub fn notes(stored: &Stored, to: &str, skipped: &BTreeSet<String>) -> Vec<String> {
    let mut notes = if stored.is_before_4 { changes(stored) } else { Vec::new() };
    let raises_eligible_leaders = has_eligible_leaders(to) && !skipped.contains(ELIGIBLE_LEADERS);
    if raises_eligible_leaders && min_insync(stored).is_ok_and(|change| change.is_some()) {
        notes.push(format!(
            "the last step stores the brokers' {MIN_INSYNC} as a cluster default, which Kafka {to} requires; afterwards only kafka-configs.sh changes it, not kafka-node.toml"
        ));
    }
    let reporters = having(stored, |_, settings| {
        let classes = settings.get(REPORTERS).filter(|classes| !classes.trim().is_empty());
        classes.map(|classes| format!("{REPORTERS}={classes}")).into_iter().collect()
    });
    notes.extend(reporters.map(|(all, _)| {
        format!("classes that were set with kafka-configs.sh were not checked ({all}): their jars must be in [kafka] class_path on every node")
    }));
    let down = stored.brokers.iter().filter(|(_, broker)| broker.is_down).map(|(id, _)| id.0);
    notes.extend(Some(counted(down)).filter(|down| !down.is_empty()).map(|down| {
        format!("these brokers are not running, so their own settings were not checked: {down}; start them first")
    }));
    notes.extend(strangers(&stored.strangers));
    notes
}

/// The note about the stage in which the brokers of these `nodes` only restart.
pub fn restarts_first(nodes: &BTreeSet<String>) -> String {
    format!(
        "step 1 restarts the brokers on {} with their present release, so that they have their retention and roll times in \
         milliseconds: otherwise the stored default would make them forget those (KAFKA-17584)",
        counted(nodes)
    )
}

/// The changes of `carry`, one line for each setting.
fn changes(stored: &Stored) -> Vec<String> {
    let (mut deleted, mut unlimited) = (BTreeMap::<&str, Counted>::new(), None);
    for change in to_kafka_4(stored, false) {
        for key in DROPPED.iter().filter(|key| change.values.contains_key(key.of(&change.resource))) {
            deleted.entry(key.0).or_default().add(&change.resource);
        }
        if change.values.get(AFTER.1) == Some(&Some(UNLIMITED.to_string())) {
            unlimited = Some(change.resource);
        }
    }
    let dropped = deleted.into_iter().map(|(key, all)| match key == DIFFERENCE.0 {
        true => format!("Kafka 4 has no {key} ({all}): the upgrade moves the value to {} and {}", BEFORE.0, AFTER.0),
        false => format!("Kafka 4 has no {key} ({all}): the upgrade deletes it, because Kafka 4 writes and serves only the present record format"),
    });
    let default = unlimited.map(|resource| {
        format!(
            "by default Kafka 4 rejects records whose timestamp is more than 1 hour in the future; the upgrade keeps accepting them, with a dynamic {key} \
             without limit. For another limit, set {key} in [kafka.properties] now, or later run kafka-configs.sh --alter {} --delete-config {key}",
            resource.options(),
            key = AFTER.1
        )
    });
    dropped.chain(default).collect()
}

/// The controllers raise a feature only if every registered broker supports it, running or not.
pub fn strangers(ids: &BTreeSet<BrokerId>) -> Option<String> {
    let first = ids.first()?.0;
    Some(format!(
        "these brokers are registered, but not in the configuration: {}; the features cannot be raised while one of them last ran an older release. \
         Remove each broker that is gone, such as with kafka-cluster.sh unregister --bootstrap-server BROKER --id {first}",
        counted(ids.iter().map(|id| id.0))
    ))
}

/// What `find` names in all dynamic settings, each with its resource, and the first of these resources.
fn having(stored: &Stored, find: impl Fn(&Resource, &Settings) -> Vec<String>) -> Option<(Counted, Resource)> {
    let (mut all, mut first) = (Counted::default(), None);
    for (resource, settings) in stored.dynamic() {
        for name in find(&resource, settings) {
            all.add(format!("{name} of {resource}"));
            first.get_or_insert_with(|| resource.clone());
        }
    }
    first.map(|first| (all, first))
}

fn counted(things: impl IntoIterator<Item = impl std::fmt::Display>) -> Counted {
    let mut all = Counted::default();
    things.into_iter().for_each(|thing| all.add(thing));
    all
}
