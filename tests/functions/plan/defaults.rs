//! Defaults that must suit large nodes as well as small ones.

use std::collections::BTreeSet;

use kafka_node::model::Role;
use kafka_node::plan::diff::{Difference, Started, differences};
use kafka_node::plan::tuning::is_lacking;
use kafka_node::plan::{HostFacts, make};

use crate::builder::{GIB, THREE_NODES, facts, read};

const KRAFT: &str = include_str!("../../../tests/support/three-nodes-kraft.toml");
const HEARTBEAT: &str = "broker.heartbeat.interval.ms";
const SESSION: &str = "broker.session.timeout.ms";
const RECEIVE: &str = "socket.receive.buffer.bytes";
const REQUEST: &str = "controller.quorum.request.timeout.ms";
const SOCKET: &str = "controller.socket.timeout.ms";

/// The value of `key` in the files of `role` on kafkanode1.
fn value(text: &str, facts: HostFacts, role: Role, key: &str) -> Option<String> {
    let plan = make(read("kafkanode1", text), facts);
    let mut lines = plan.service(role).expect("the service").files.iter().flat_map(|file| file.text.lines());
    lines.find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
}

fn machine(gigabytes: u64, cores: u32) -> HostFacts {
    HostFacts { memory: gigabytes * GIB, cores, ..facts("17.0.12") }
}

#[test]
fn a_quorum_survives_a_pause_as_with_the_sample_configuration() {
    assert_eq!(value(THREE_NODES, machine(8, 2), Role::ZooKeeper, "syncLimit").as_deref(), Some("5"));
}

/// The nodes with separate controllers, and with combined ones.
fn both_layouts(settings: &str) -> [String; 2] {
    ["", "controller.combined = true"].map(|layout| format!("{layout}\n{settings}\n{KRAFT}"))
}

/// What `plan --diff` lists on kafkanode1, if its JVMs were started with these values: the keys that need a restart,
/// and those that wait for the next one.
fn after_update(text: &str, started_with: &[(&str, &str)]) -> [Vec<String>; 2] {
    let plan = make(read("kafkanode1", text), machine(8, 2));
    let more = String::from_iter(started_with.iter().map(|(key, value)| format!("\n{key}={value}")));
    let mut all = Vec::new();
    for spec in plan.services.iter().filter(|spec| spec.role() != Role::ZooKeeper) {
        let options = spec.args.iter().map(|arg| arg.text.clone());
        let argv = [spec.program.display().to_string()].into_iter().chain(options).collect();
        let files = spec.files.iter().map(|file| {
            let own = if spec.properties_path() == file.path.to_str() { more.as_str() } else { "" };
            Some(format!("{}{own}", file.text).into_bytes())
        });
        all.extend(differences(spec, &Started { argv, cut: false, files: files.collect() }));
    }
    let (waits, restarts): (Vec<Difference>, Vec<Difference>) =
        all.into_iter().partition(|it| is_lacking(&plan.config, it));
    [restarts, waits].map(|list| Vec::from_iter(BTreeSet::from_iter(list.into_iter().map(|it| it.what))))
}

#[test]
fn brokers_and_controllers_wait_for_each_other_as_long_as_with_plain_kafka() {
    for (text, gigabytes) in both_layouts("").iter().flat_map(|text| [(text, 2), (text, 64)]) {
        let plan = make(read("kafkanode1", text), machine(gigabytes, 2));
        let lines = plan.services.iter().flat_map(|spec| &spec.files).flat_map(|file| file.text.lines());
        let of_quorum = lines.filter(|line| line.starts_with("broker.") || line.starts_with("controller."));
        assert_eq!(Vec::from_iter(of_quorum.filter(|line| line.contains(".ms="))), [""; 0]);
    }
}

#[test]
fn the_heartbeat_is_shortened_only_to_fit_twice_into_the_session_of_an_operator() {
    for table in ["kafka", "controller"] {
        for (session, heartbeat) in [(2000, Some("1000")), (3998, Some("1999")), (4000, None), (30_000, None)] {
            for text in both_layouts(&format!("{table}.properties.'{SESSION}' = {session}")) {
                assert_eq!(value(&text, machine(8, 2), Role::Kafka, HEARTBEAT).as_deref(), heartbeat, "{text}");
            }
        }
    }
}

#[test]
fn the_timeouts_of_the_last_release_are_no_reason_for_a_restart() {
    let former = [(HEARTBEAT, "500"), (SESSION, "5000"), (REQUEST, "1000"), (SOCKET, "2000")];
    for text in both_layouts("") {
        assert_eq!(after_update(&text, &former), [vec![], vec![HEARTBEAT, SESSION, REQUEST, SOCKET]]);
        assert_eq!(after_update(&text, &[(SOCKET, "9000")]), [vec![SOCKET], vec![]], "the operator has removed it");
    }
    let [_, combined] = both_layouts(&format!("kafka.properties.'{SESSION}' = 3000"));
    assert_eq!(after_update(&combined, &[(HEARTBEAT, "500")]), [vec![], vec![HEARTBEAT]]);
}

#[test]
fn a_former_timeout_needs_a_restart_if_the_operator_sets_another() {
    for (table, key, former) in [("kafka", HEARTBEAT, "500"), ("controller", SESSION, "5000")] {
        for text in both_layouts(&format!("{table}.properties.'{key}' = 7000")) {
            assert_eq!(after_update(&text, &[(key, former)])[0], [key]);
        }
    }
}

#[test]
fn the_former_session_needs_a_restart_beside_a_slow_heartbeat_of_any_broker() {
    for text in both_layouts("") {
        for (millis, restarts) in [(2000, vec![]), (6000, vec![SESSION])] {
            let text = text.replacen("\nid = 3\n", &format!("\nid = 3\nproperties.'{HEARTBEAT}' = {millis}\n"), 1);
            assert_eq!(after_update(&text, &[(SESSION, "5000")])[0], restarts);
        }
    }
}

#[test]
fn the_buffers_of_clients_are_bounded_within_the_limits_of_the_package() {
    let sysctl = include_str!("../../../config/kafka-node-maps.sysctl");
    for (key, limit) in [("socket.send.buffer.bytes", "net.core.wmem_max = "), (RECEIVE, "net.core.rmem_max = ")] {
        let limit: i64 = sysctl.lines().find_map(|line| line.strip_prefix(limit)?.parse().ok()).expect(limit);
        let bytes: i64 = value(KRAFT, machine(8, 2), Role::Kafka, key).and_then(|it| it.parse().ok()).expect(key);
        assert!((102_400..=limit).contains(&bytes), "{key}={bytes}");
    }
}

#[test]
fn an_unbounded_receive_buffer_needs_a_restart_only_if_the_operator_sets_another() {
    let unbounded = [(RECEIVE, "-1")];
    assert_eq!(after_update(THREE_NODES, &unbounded), [vec![], vec![RECEIVE]]);
    let edited = format!("kafka.properties.'{RECEIVE}' = 524288\n{THREE_NODES}");
    assert_eq!(after_update(&edited, &unbounded), [vec![RECEIVE], vec![]]);
}

#[test]
fn all_log_directories_together_get_about_one_recovery_thread_for_each_core() {
    for (cores, directories, threads) in [(64, 12, "6"), (2, 12, "1"), (8, 1, "8")] {
        let paths: Vec<String> = (0..directories).map(|disk| format!("/disk{disk}/kafka")).collect();
        let text = format!("kafka.log_dirs = {paths:?}\n{THREE_NODES}");
        let found = value(&text, machine(8, cores), Role::Kafka, "num.recovery.threads.per.data.dir");
        assert_eq!(found.as_deref(), Some(threads));
    }
}

#[test]
fn defaults_with_zookeeper_do_not_shorten_the_times_of_an_operator() {
    let beside = |property: &str, role, key| {
        value(&format!("kafka.properties = {{ {property} }}\n{THREE_NODES}"), machine(8, 2), role, key)
    };
    let longest =
        |millis| beside(&format!("'zookeeper.session.timeout.ms' = {millis}"), Role::ZooKeeper, "maxSessionTimeout");
    assert_eq!([40_000, 60_000].map(longest), [None, Some("60000".to_owned())]);
    let pause = |property| beside(property, Role::Kafka, "controlled.shutdown.retry.backoff.ms");
    assert_eq!(["", "'controlled.shutdown.max.retries' = 10"].map(pause), [Some("1000".to_owned()), None]);
}

#[test]
fn a_broker_without_the_tuning_lacks_only_defaults_unless_the_operator_asks_for_one() {
    let edits = |settings: &str, cut: bool| {
        let plan = make(read("kafkanode1", &format!("{settings}\n{KRAFT}")), machine(8, 2));
        let spec = plan.service(Role::Kafka).expect("a broker");
        let is_old = |text: &&str| !["buffer.bytes", "-Xlog:async"].iter().any(|it| text.contains(it));
        let options = spec.args.iter().map(|arg| arg.text.as_str()).filter(is_old).map(str::to_owned);
        let argv = [spec.program.display().to_string()].into_iter().chain(options).collect();
        let files =
            spec.files.iter().map(|file| Some(Vec::from_iter(file.text.lines().filter(is_old)).join("\n").into()));
        let all = differences(spec, &Started { argv, cut, files: files.collect() });
        assert!(all.len() >= 3, "{all:?}");
        all.iter().filter(|it| !is_lacking(&plan.config, it)).count()
    };
    assert_eq!([edits("", false), edits("", true)], [0, 0]);
    assert_eq!(edits("kafka.properties.'socket.receive.buffer.bytes' = -1", false), 1);
    assert_eq!(edits("kafka.jvm_options = ['-Xlog:async']", false), 1);
}
