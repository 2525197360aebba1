//! Defaults that must suit large nodes as well as small ones.

use kafka_node::model::Role;
use kafka_node::plan::diff::{Difference, Started, differences};
use kafka_node::plan::dynamic::UpdateMode;
use kafka_node::plan::tuning::is_lacking;
use kafka_node::plan::{HostFacts, make};

use crate::builder::{GIB, THREE_NODES, facts, read};

const KRAFT: &str = include_str!("../../../tests/support/three-nodes-kraft.toml");
const SESSION: &str = "broker.session.timeout.ms";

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

#[test]
fn only_brokers_with_a_small_heap_get_a_short_session() {
    let is_short = |settings: &str, nodes: &str, gigabytes| {
        value(&format!("{settings}\n{nodes}"), machine(gigabytes, 2), Role::Controller, SESSION).is_some()
    };
    assert!(is_short("", KRAFT, 8));
    assert!(!is_short("", KRAFT, 16));
    assert!(is_short("kafka.heap = \"1G\"", KRAFT, 64));

    let apart = KRAFT.replacen("\nid = 1\n", "\nid = 1\nroles = [\"controller\"]\n", 1);
    assert!(!is_short("", &apart, 8), "the memory of the brokers is unknown");
    assert!(!is_short("kafka.jvm_options = [\"-XX:MaxRAMPercentage=10\"]", &apart, 8));
    assert!(is_short("kafka.jvm_options = [\"-Xmx1g\"]", &apart, 8));
}

#[test]
fn the_short_session_gives_way_to_a_slower_heartbeat_of_any_broker() {
    let session = |text: String| value(&text, machine(8, 2), Role::Controller, SESSION);
    let of_all = |millis| format!("kafka.properties.'broker.heartbeat.interval.ms' = {millis}\n{KRAFT}");
    assert_eq!([300, 6000].map(of_all).map(session), [Some("5000".to_owned()), None]);
    let of_another = KRAFT.replacen("\nid = 3\n", "\nid = 3\nproperties.'broker.heartbeat.interval.ms' = 6000\n", 1);
    assert_eq!(session(of_another), None);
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
fn the_short_timeouts_need_a_controller_that_can_take_over_soon() {
    let short = |text: &str| {
        let of_broker = ["controller.socket.timeout.ms", "controller.quorum.request.timeout.ms"];
        let [socket, request] = of_broker.map(|key| value(text, machine(8, 2), Role::Kafka, key).is_some());
        [socket, request, value(text, machine(8, 2), Role::Controller, SESSION).is_some()]
    };
    assert_eq!(short(KRAFT), [true; 3]);
    assert_eq!(
        short(&format!("controller.properties.'controller.quorum.fetch.timeout.ms' = 9000\n{KRAFT}")),
        [false; 3]
    );
    let only_broker =
        |text: String, id| text.replacen(&format!("\nid = {id}\n"), &format!("\nid = {id}\nroles = ['kafka']\n"), 1);
    assert_eq!(short(&[2, 3].into_iter().fold(KRAFT.to_owned(), only_broker)), [false, false, true]);
}

#[test]
fn a_broker_restarts_to_get_the_short_socket_timeout_but_not_to_lose_it() {
    let config = read("kafkanode1", KRAFT);
    let treatment = |from: Option<&str>, to: Option<&str>| {
        let (what, from, to) =
            ("controller.socket.timeout.ms".to_owned(), from.map(str::to_owned), to.map(str::to_owned));
        let difference = Difference { role: Role::Kafka, what, from, to, mode: UpdateMode::Restart };
        match (difference.can_wait(), is_lacking(&config, &difference)) {
            (true, _) => "hidden",
            (false, true) => "next restart",
            (false, false) => "restart",
        }
    };
    assert_eq!(treatment(None, Some("2000")), "restart");
    assert_eq!(treatment(Some("2000"), None), "next restart");
    assert_eq!(treatment(Some("9000"), None), "restart");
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
