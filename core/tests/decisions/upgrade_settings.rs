//! What an upgrade to Kafka 4 refuses, names and changes in the settings that a cluster stores.

use kafka_node_core::model::settings::{Alteration, Resource, Settings};
use kafka_node_core::model::{BrokerId, Release};
use kafka_node_core::upgrade::settings::carry::{min_insync, to_kafka_4};
use kafka_node_core::upgrade::settings::judge::{notes, obstacles};
use kafka_node_core::upgrade::settings::stored::{Broker, Stored};
use kafka_node_core::upgrade::stages::document::Upgrade;
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::stages::stage::{MigrationPath, target};
use kafka_node_core::upgrade::stages::step::{Proof, Task};
use kafka_node_core::upgrade::work::planning::{Known, Need, Request, Unplanned, Way, plan};

/// Short forms in the cases.
const WORDS: [(&str, &str); 4] = [
    ("DIFFERENCE", "message.timestamp.difference.max.ms"),
    ("BEFORE", "message.timestamp.before.max.ms"),
    ("AFTER", "message.timestamp.after.max.ms"),
    ("MAX", "9223372036854775807"),
];

/// Two brokers of Kafka 3.9, from words such as `topic:KEY=VALUE`. The other places are `cluster`, the brokers `1` and
/// `2`, and their files `file1` and `file2`.
fn cluster(words: &str) -> Stored {
    let brokers = [1, 2].map(|id| (BrokerId(id), Broker::default())).into();
    let mut stored = Stored { is_before_4: true, brokers, ..Stored::default() };
    for word in WORDS.iter().fold(words.to_owned(), |text, (short, long)| text.replace(short, long)).split_whitespace()
    {
        let (place, setting) = word.split_once(':').expect("a place");
        let (key, value) = setting.split_once('=').expect("a value");
        let settings = match (place, place.trim_start_matches("file").parse()) {
            ("cluster", _) => &mut stored.cluster,
            (_, Err(_)) => stored.topics.entry(place.to_owned()).or_default(),
            (_, Ok(id)) => {
                let broker = stored.brokers.get_mut(&BrokerId(id)).expect("a broker");
                if place.starts_with("file") { &mut broker.file } else { &mut broker.dynamic }
            }
        };
        settings.insert(key.to_owned(), value.to_owned());
    }
    stored
}

fn apply(stored: &mut Stored, Alteration { resource, values }: Alteration) {
    let settings: &mut Settings = match resource {
        Resource::Topic(name) => stored.topics.get_mut(&name).expect("a topic"),
        Resource::Broker(id) => &mut stored.brokers.get_mut(&id).expect("a broker").dynamic,
        Resource::Cluster => &mut stored.cluster,
    };
    for (key, value) in values {
        settings.remove(key);
        settings.extend(value.map(|value| (key.to_owned(), value)));
    }
}

#[test]
fn limits_for_timestamps_stay_as_they_were_wherever_the_work_is_interrupted() {
    for (before, after) in [
        ("", "cluster:log.AFTER=MAX"),
        ("t:DIFFERENCE=5", "t:BEFORE=5 t:AFTER=5 cluster:log.AFTER=MAX"),
        ("t:DIFFERENCE=5 t:AFTER=7 t:BEFORE=MAX", "t:BEFORE=5 t:AFTER=7 cluster:log.AFTER=MAX"),
        ("t:DIFFERENCE=5 cluster:log.AFTER=7", "t:BEFORE=5 cluster:log.AFTER=7"),
        (
            "t:DIFFERENCE=MAX 1:log.DIFFERENCE=6 cluster:log.DIFFERENCE=7",
            "t:BEFORE=MAX t:AFTER=MAX 1:log.BEFORE=6 1:log.AFTER=6 cluster:log.BEFORE=7 cluster:log.AFTER=7",
        ),
        ("file1:log.AFTER=7 file2:log.AFTER=7", "file1:log.AFTER=7 file2:log.AFTER=7"),
        ("file1:log.AFTER=7", "file1:log.AFTER=7 2:log.AFTER=MAX"),
        (
            "t:message.format.version=2.6 t:retention.ms=1 cluster:log.message.downconversion.enable=false",
            "t:retention.ms=1 cluster:log.AFTER=MAX",
        ),
    ] {
        let changes = to_kafka_4(&cluster(before), false);
        for done in 0..=changes.len() {
            let mut stored = cluster(before);
            changes[..done].iter().for_each(|change| apply(&mut stored, change.clone()));
            to_kafka_4(&stored, false).into_iter().for_each(|change| apply(&mut stored, change));
            assert_eq!(stored, cluster(after), "{before}, repeated after {done} changes");
        }
    }
    let kept = to_kafka_4(&cluster("t:DIFFERENCE=5"), true);
    assert!(kept.len() == 2 && kept.iter().all(|change| change.values.values().all(Option::is_some)), "{kept:?}");
    assert_eq!(to_kafka_4(&Stored { is_before_4: false, ..cluster("") }, false), [], "Kafka 4 keeps its default");
}

#[test]
fn the_cluster_default_becomes_the_min_insync_replicas_of_the_brokers() {
    let default = |words: &str| {
        let change = min_insync(&cluster(&words.replace('=', ":min.insync.replicas=")));
        change.map(|change| change.and_then(|change| change.values["min.insync.replicas"].clone()))
    };
    for (words, value) in [("", "1"), ("file1=2 file2=2", "2"), ("1=2 file2=2", "2"), ("cluster=1 1=3 2=3", "3")] {
        assert_eq!(default(words), Ok(Some(value.to_owned())), "{words}");
    }
    assert_eq!(default("cluster=2 file1=1"), Ok(None));
    assert!(default("1=2").is_err_and(|text| text.contains("is 2 on broker 1, 1 on broker 2")));
}

#[test]
fn each_obstacle_and_each_change_is_named_with_what_to_do() {
    let mut stored = cluster(
        "small:segment.bytes=1048575 fine:segment.bytes=1048576 2:log.segment.bytes=14 day:DIFFERENCE=86400000 \
         old:message.format.version=2.6 1:listeners=A://:1 1:advertised.listeners=A://a:1 \
         2:listener.security.protocol.map=A:SSL 1:listener.name.a.ssl.key.password=x 1:listener.name.a.ssl.keystore.key=x \
         2:listener.name.a.ssl.keystore.certificate.chain=x 2:listener.name.a.ssl.truststore.certificates=x \
         2:listener.name.a.ssl.keystore.location=/a cluster:metric.reporters=com.example.Reporter file1:min.insync.replicas=2",
    );
    stored.strangers.insert(BrokerId(7));
    assert_eq!(obstacles(&stored, "4.0.0", &[].into(), &[]).len(), 1, "only the segments of the broker");
    stored.is_in_zookeeper = true;
    stored.stray_replicas.insert(BrokerId(8), ["day".to_owned()].into());
    let notes = |stored, to| notes(stored, to, &[].into());
    insta::assert_snapshot!(
        [obstacles(&stored, "4.4.0", &[].into(), &[]).join("\n"), notes(&stored, "4.4.0").join("\n")].join("\n\n")
    );
}

fn runs(kafka: &str) -> Release {
    Release { kafka: kafka.to_owned(), protocol: None, migration: None }
}

#[test]
fn only_the_plan_of_an_upgrade_to_kafka_4_depends_on_the_settings() {
    for (has_zookeeper, from, to, is_refused) in [
        (true, "2.6.0", "4.4.0", true),
        (false, "3.9.1", "4.4.0", true),
        (false, "4.0.0", "4.1.0", true),
        (true, "2.6.0", "3.9.1", false),
        (false, "4.4.0", "4.1.0", false),
    ] {
        let request = Request { to: Some(to.to_owned()), ..Request::default() };
        let mut known = Known { has_zookeeper, uses_controllers: !has_zookeeper, ..Known::default() };
        known.way = Some(Way { bridge: "3.9.1".to_owned(), cluster: "id".to_owned() });
        known.features = Some([].into());
        let refusal = loop {
            match plan(&request, &known) {
                Ok(_) => break String::new(),
                Err(Unplanned::Refused(refusal)) => break refusal.to_string(),
                Err(Unplanned::Needs(Need::Answers(question))) => {
                    known.answers.insert(question, vec![CheckAnswer { runs: runs(from), ..CheckAnswer::default() }]);
                }
                Err(Unplanned::Needs(need)) => {
                    assert_eq!(need, Need::Settings);
                    known.settings = Some(cluster("small:segment.bytes=14"));
                }
            }
        };
        assert_eq!(refusal.contains("of topic small"), is_refused, "{from} to {to}: {refusal}");
    }
}

#[test]
fn settings_are_checked_and_carried_over_before_the_first_broker_of_kafka_4() {
    let (check, carry) = (Task::Prove(Proof::Settings), |keeps_dropped| Task::CarrySettings { keeps_dropped });
    let nodes = |from: &str| vec![("n1".to_owned(), runs(from))];
    let before = |from: &str, to: &str| Upgrade::plan(target(to, &[runs(from)]), nodes(from), false, 0).step().before;
    assert_eq!(before("3.9.1", "4.4.0"), [check.clone(), carry(false)]);
    assert_eq!(before("4.0.0", "4.4.0"), [check]);
    assert_eq!([before("4.4.0", "4.1.0"), before("4.4.0", "3.9.1")], [[], []]);

    let path = MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "id", fast: true };
    let fast = Upgrade::migrate(path, nodes("2.6.0"), 0);
    let last = |done| {
        let mut upgrade = fast.clone();
        upgrade.done = done;
        upgrade.step().before.pop()
    };
    assert_eq!([last(3), last(6)], [Some(carry(true)), Some(carry(false))], "steps 4 and 7");
}

#[test]
fn no_remedy_changes_a_default_while_a_broker_would_forget_its_retention() {
    let stored = cluster("file1:log.retention.hours=720 cluster:log.segment.bytes=14 2:min.insync.replicas=2");
    for (release, advises) in [("3.8.0", false), ("3.8.1", true)] {
        let found = obstacles(&stored, "4.4.0", &[].into(), &[(String::new(), runs(release))]);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.contains("kafka-configs.sh"))), [advises; 2], "{found:?}");
    }
}

#[test]
fn brokers_may_differ_in_their_minimum_if_the_feature_that_forbids_it_is_skipped() {
    let stored = cluster("file1:min.insync.replicas=2");
    assert_eq!(obstacles(&stored, "4.4.0", &[].into(), &[]).len(), 1);
    let skipped = ["eligible.leader.replicas.version".to_owned()].into();
    assert!(obstacles(&stored, "4.4.0", &skipped, &[]).is_empty());
}
