//! The findings about settings: the verdict of a release with its places, unknown properties, settings that cannot
//! work, and which findings of a start forbid a change.

use std::collections::BTreeSet;
use std::path::Path;

use kafka_node::checks::settings::{
    LogBeside, forbids, misplaced_metadata, refused_setting, several_directories, unknown_properties, unworkable,
};
use kafka_node::checks::{Finding, Guard, Weight};
use kafka_node::jvm::rehearsal::{Verdict, documented};
use kafka_node::machine::programs::ProgramOutput;
use kafka_node::model::Role;
use kafka_node::plan::{Plan, make};

use crate::builder::{THREE_NODES, facts, read};

/// The codes with a case here, or in the tests of the commands.
pub const CODES: [&str; 11] = [
    "configuration-unreadable",
    "credentials-unusable",
    "directories-unsupported",
    "heap-too-small",
    "keystore-unset",
    "metadata-log-moved",
    "property-unknown",
    "replicas-too-many",
    "setting-refused",
    "settings-unchecked",
    "zookeeper-data-moved",
];
const KRAFT: &str = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n";

/// `lines` begin in the first line of the file.
fn plan(lines: &str) -> Plan {
    make(read("kafkanode1", &format!("{lines}\n{THREE_NODES}")), facts("17.0.15"))
}

#[test]
fn names_are_read_from_the_documentation_of_each_release() {
    let old = "<h4><a id=\"zookeeper.connect\" href=\"#zookeeper.connect\">zookeeper.connect</a></h4>";
    let new = "<h4><a id=\"port\"></a><a id=\"brokerconfigs_port\" href=\"#brokerconfigs_port\">port</a></h4>";
    assert!(documented(old).into_iter().eq(["zookeeper.connect"]));
    assert!(documented(new).into_iter().eq(["port"]));
}

#[test]
fn an_error_about_a_value_is_told_from_the_expected_end_and_from_a_failure() {
    let verdict = |out: &str| Verdict::read(&ProgramOutput { code: Some(1), out: out.into(), err: String::new() });
    let of_zookeeper = "QuorumPeerConfig$ConfigException: Error processing /dev/stdin\nCaused by: java.lang.";
    for end in [
        "java.lang.NumberFormatException: For input string: \"nowhere\"",
        "java.lang.RuntimeException: No readable meta.properties files found.",
        &format!("{of_zookeeper}IllegalArgumentException: myid file is missing"),
    ] {
        assert_eq!(verdict(end), Verdict::Accepted, "{end}");
    }
    for (before, sentence) in [
        ("Exiting Kafka\norg.apache.kafka.common.config.ConfigException: ", "Invalid value 4 for configuration a"),
        ("java.lang.IllegalArgumentException: requirement failed: ", "a should always be at least b"),
        ("java.lang.", "ClassNotFoundException: com.example.Reporter"),
        (&format!("{of_zookeeper}NumberFormatException: "), "For input string: \"2s\""),
    ] {
        assert_eq!(verdict(&format!("{before}{sentence}\n\tat x")), Verdict::Refused(sentence.into()));
    }
    let of_provider = "ConfigException: Could not read properties from file a\n\tat x.ConfigTransformer.transform";
    for other in ["java.lang.OutOfMemoryError: Java heap space", "", of_provider] {
        assert!(matches!(verdict(other), Verdict::Unknown(_)), "{other}");
    }
}

#[test]
fn a_refusal_has_the_line_of_each_key_that_it_is_about() {
    let plan = plan(
        "kafka.properties.'log.retention.hours' = 0\nkafka.properties.'replica.fetch.wait.max.ms' = 9\n\
         kafka.properties.'replica.socket.timeout.ms' = 5\nkafka.properties.'replica.fetch' = 1\n\
         zookeeper.properties.tickTime = '2s'\nzookeeper.properties.'metricsProvider.className' = 'a.B'",
    );
    let head = |role, sentence: &str, changed: &[&str]| {
        let finding = refused_setting(&plan, role, sentence, changed);
        assert_eq!((finding.weight, finding.code), (Weight::Refuse, "setting-refused"));
        finding.text.strip_suffix(sentence).expect("the sentence").replace("kafka-node.toml", "")
    };
    assert_eq!(
        head(Role::Kafka, "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms.", &[]),
        ":2, :3: Kafka 2.6.0 refuses replica.fetch.wait.max.ms and replica.socket.timeout.ms: "
    );
    let in_millis = head(Role::Kafka, "log.retention.ms must be unlimited (-1)", &["replica.fetch"]);
    assert_eq!(in_millis, ":1: Kafka 2.6.0 refuses log.retention.hours: ");
    assert_eq!(head(Role::ZooKeeper, "For input string: \"2s\"", &[]), ":5: ZooKeeper 3.5.8 refuses tickTime: ");
    let vague = "metrics provider class was not found";
    assert!(head(Role::ZooKeeper, vague, &["metricsProvider.className"]).starts_with(":6: "));
    assert_eq!(head(Role::ZooKeeper, vague, &[]), "ZooKeeper 3.5.8 refuses its properties: ");
}

#[test]
fn an_unknown_property_gets_the_nearest_name_unless_it_may_be_legal() {
    let known =
        "log.retention.hours log.retention.ms metric.reporters num.partitions ssl.protocol group.share.max.size";
    let known: BTreeSet<String> = known.split(' ').map(str::to_owned).collect();
    let remedy = |role: Role, key: &str, more: &str| {
        let found = unknown_properties(&plan(&format!("{role}.properties.'{key}' = 1\n{more}")), role, &known);
        assert!(found.iter().all(|it| it.weight == Weight::Warn && it.text.starts_with("kafka-node.toml:1: ")));
        found.first().map(|it| it.remedy.trim_start_matches("the nearest name is ").to_owned())
    };
    let plugin = "kafka.properties.'metric.reporters' = 'com.linkedin.Reporter'";
    for (role, key, more, expected) in [
        (Role::Kafka, "log.retension.hours", "", Some("log.retention.hours")),
        (Role::Kafka, "log.retension.hours", plugin, Some("log.retention.hours")),
        (Role::Kafka, "log.retention.days", plugin, Some("log.retention.ms")),
        (Role::Kafka, "retention.ms", plugin, Some("log.retention.ms")),
        (Role::Kafka, "partitions", "", Some("num.partitions")),
        (Role::Kafka, "group.share.max.sise", "", Some("group.share.max.size")),
        (Role::Kafka, "cruise.control.metrics.topic", plugin, None),
        (Role::Kafka, "listener.name.plaintext.max.connections", "", None),
        (Role::Kafka, "super.users", "", None),
        (Role::Kafka, "unstable.api.versions.enable", "", None),
        (Role::Kafka, "num.partitions", "", None),
        (Role::ZooKeeper, "num.partitions", "", Some("move it to [kafka.properties]")),
        (Role::ZooKeeper, "ticktime", "", Some("tickTime")),
        (Role::ZooKeeper, "snapCount", "", None),
        (Role::ZooKeeper, "ssl.protocol", "", None),
    ] {
        assert_eq!(remedy(role, key, more).as_deref(), expected, "{role} {key} {more}");
    }
}

#[test]
fn settings_that_kafka_accepts_but_cannot_work_with_are_found() {
    let tls = "kafka.properties.listeners = 'PLAINTEXT://{name}:9092,SSL://{name}:9093'\n";
    let between_brokers = format!("{tls}kafka.properties.'inter.broker.listener.name' = 'SSL'\n");
    let store = format!("{between_brokers}kafka.properties.'listener.name.ssl.ssl.keystore.location' = '/a'");
    for (lines, expected) in [
        ("", None),
        ("kafka.heap = '128m'", Some((Weight::Refuse, "heap-too-small"))),
        ("kafka.jvm_options = ['-Xmx100m']", Some((Weight::Refuse, "heap-too-small"))),
        ("kafka.properties.'log.cleaner.dedupe.buffer.size' = 2147483647", Some((Weight::Refuse, "heap-too-small"))),
        ("kafka.heap = '128m'\nkafka.properties.'log.cleaner.dedupe.buffer.size' = 10000000", None),
        ("kafka.heap = '128m'\nkafka.properties.'log.cleaner.enable' = false", None),
        ("kafka.properties.'min.insync.replicas' = 4", Some((Weight::Refuse, "replicas-too-many"))),
        ("kafka.properties.'min.insync.replicas' = 3", None),
        ("kafka.properties.'default.replication.factor' = 4", Some((Weight::Warn, "replicas-too-many"))),
        (
            "zookeeper.connect = 'z:2181'\nkafka.properties.'min.insync.replicas' = 4",
            Some((Weight::Warn, "replicas-too-many")),
        ),
        (tls, Some((Weight::Warn, "keystore-unset"))),
        (&between_brokers, Some((Weight::Refuse, "keystore-unset"))),
        (&store, None),
        ("kafka.advertised = 'kafka.example.com'", Some((Weight::Refuse, "configuration"))),
        (
            "kafka.properties.'advertised.listeners' = 'PLAINTEXT://kafkanode2:9092'",
            Some((Weight::Refuse, "configuration")),
        ),
        // This machine may have a file of its own.
        ("kafka.properties.'advertised.listeners' = 'PLAINTEXT://kafkanode1:9092'", None),
    ] {
        let found: Vec<_> = unworkable(&plan(lines), false).iter().map(|(it, _)| (it.weight, it.code)).collect();
        assert_eq!(found, Vec::from_iter(expected), "{lines}");
    }
    let mut capped = plan("kafka.properties.'min.insync.replicas' = 4");
    capped.facts.kafka.kafka = Some("3.9.1".to_owned());
    assert_eq!(unworkable(&capped, false)[0].0.weight, Weight::Warn);
    assert_eq!(unworkable(&capped, true)[0].0.weight, Weight::Refuse, "the restarts would block all writes");
    capped.config.nodes[1..].iter_mut().for_each(|node| node.leaves = true);
    assert_eq!(unworkable(&capped, true)[0].0.weight, Weight::Refuse, "the others still have replicas");
    capped.config.nodes.truncate(1);
    assert_eq!(unworkable(&capped, true)[0].0.weight, Weight::Warn, "a single broker has no restarts in turn");
    let text = format!("kafka.properties.'min.insync.replicas' = 3\n{THREE_NODES}leaves = true");
    let found = unworkable(&make(read("kafkanode1", &text), facts("17.0.15")), false);
    assert!(found[0].0.text.ends_with("brokers (2)"), "a broker that leaves does not count: {found:?}");
}

#[test]
fn slow_disks_do_not_lift_the_refusal_of_a_moved_quorum_directory() {
    let found = |on_disk| {
        let all = kafka_node::checks::settings::moved_quorum_data(&[Role::ZooKeeper], on_disk);
        Vec::from_iter(all.into_iter().map(|it| (it.weight, it.code, it.remedy.starts_with("undo"))))
    };
    assert_eq!(found(Some(&[])), []);
    assert_eq!(found(Some(&[Role::ZooKeeper])), [(Weight::Refuse, "zookeeper-data-moved", true)]);
    assert_eq!(found(None), [(Weight::Refuse, "zookeeper-data-moved", false)]);
}

#[test]
fn the_metadata_log_stays_where_it_is() {
    let moves = |lines: &str| misplaced_metadata(&plan(lines), Path::new("/a"), |_, _| LogBeside::None).is_some();
    let (prepended, chosen) = ("kafka.log_dirs = ['/b', '/a']\n", "kafka.properties.'metadata.log.dir'");
    assert!(moves(&format!("{KRAFT}{prepended}")));
    assert!(moves(&format!("{KRAFT}{prepended}controller.combined = true")));
    assert!(moves(&format!("{KRAFT}kafka.log_dirs = ['/a']\n{chosen} = '/m'")));
    assert!(!moves(&format!("{KRAFT}kafka.log_dirs = ['/a', '/b']")));
    assert!(!moves(&format!("{KRAFT}{prepended}{chosen} = '/a/'")));
    assert!(!moves(&format!("{KRAFT}{prepended}{chosen} = '${{env:DIR}}'")), "only Kafka knows it");
    assert!(!moves(prepended), "with ZooKeeper");

    let combined = plan(&format!("{KRAFT}{prepended}controller.combined = true"));
    let second = misplaced_metadata(&combined, Path::new("/a"), |_, _| LogBeside::Other).expect("a finding");
    assert!(
        second.text.starts_with("both /a and /b have") && second.remedy.contains("its last start used"),
        "{second}"
    );
}

#[test]
fn a_second_directory_needs_the_metadata_version_of_3_7() {
    let refuses = |release: &str, level: Option<i16>| {
        let mut plan = plan(&format!("{KRAFT}kafka.log_dirs = ['/a', '/b']"));
        plan.facts.kafka.kafka = Some(release.to_owned());
        several_directories(&plan, &level.map(|it| ("metadata.version".to_owned(), it)).into_iter().collect()).is_some()
    };
    assert!(refuses("3.9.1", Some(14)) && refuses("4.4.0", Some(16)));
    assert!(!refuses("3.9.1", Some(17)) && !refuses("3.6.2", Some(14)) && !refuses("3.9.1", None));
}

#[test]
fn an_old_problem_forbids_only_a_restart() {
    // Old or new, first without a restart and then with one.
    let table = |finding: Finding| {
        [(false, false), (true, false), (false, true), (true, true)].map(|it| u8::from(forbids(&finding, it.0, it.1)))
    };
    let forbidden = |weight, code| {
        let guard = Guard::ALL.iter().find(|guard| guard.code() == code && weight >= Weight::Wait);
        table(guard.map_or(Finding::new(weight, code, "", ""), |guard| guard.holds(Role::Kafka, "", "")))
    };
    assert_eq!(forbidden(Weight::Warn, "address-unresolved"), [0; 4], "a slow resolver");
    assert_eq!(table(Finding { is_risky: true, ..Finding::new(Weight::Warn, "disk-full", "", "") }), [0, 1, 1, 1]);
    assert_eq!(forbidden(Weight::Wait, "address-not-up"), [0, 1, 1, 1]);
    assert_eq!(forbidden(Weight::Refuse, "identity-myid"), [1, 1, 1, 1]);
    assert_eq!(forbidden(Weight::Warn, "identity-broker"), [0, 1, 0, 1]);
    assert_eq!(forbidden(Weight::Refuse, "port-held"), [0, 1, 0, 1]);
    for (weight, code) in
        [(Weight::Warn, "directory-unmounted"), (Weight::Wait, "directory-slow"), (Weight::Refuse, "quorum-changed")]
    {
        assert_eq!(forbidden(weight, code), [0; 4], "{code}");
    }
}

#[test]
fn a_variable_of_the_start_scripts_is_said_to_have_no_effect() {
    let warnings = plan(
        "kafka.environment.KAFKA_HEAP_OPTS = '-Xmx1g'\nkafka.environment.JMX_PORT = '1'\nkafka.environment.TZ = 'UTC'",
    )
    .warnings;
    let found: Vec<_> = warnings.iter().map(|it| format!("{}: {}", it.place, it.text)).collect();
    assert_eq!(
        found,
        [
            "kafka-node.toml:1: KAFKA_HEAP_OPTS has no effect, because no start script runs: set [kafka] heap instead",
            "kafka-node.toml:2: JMX_PORT has no effect, because no start script runs: set [kafka] jvm_options instead",
        ]
    );
}
