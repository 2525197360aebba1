//! Nodes without ZooKeeper: what must stay as it was, what is reported, and what is not supported.

use kafka_node::config;
use kafka_node::model::Role;
use kafka_node::plan::properties::parse;
use kafka_node::plan::{ServiceSpec, make};

use super::tree::{Ended, Tree};
use crate::builder::facts;

const BROKER: &str = "etc/broker.properties";
const CONTROLLER: &str = "etc/controller.properties";
const BOTH: &[&str] = &["broker", "controller"];

/// The machine `k{number}` with stopped services. The controllers are on k1 to k3.
fn node(number: u32, services: &[&str]) -> Tree {
    let tree = Tree::empty();
    tree.write("etc/hostname", format!("k{number}\n"));
    for service in services {
        let (id, listeners) = match *service {
            "broker" => (number + 10, format!("PLAINTEXT://k{number}:9092")),
            _ => (number, format!("CONTROLLER://k{number}:9093")),
        };
        let properties = format!(
            "process.roles={service}\nnode.id={id}\nlisteners={listeners}\nlog.dirs=/data/{service}\n\
             controller.quorum.voters=1@k1:9093,2@k2:9093,3@k3:9093\ncontroller.listener.names=CONTROLLER\n"
        );
        tree.write(&format!("etc/{service}.properties"), properties);
        tree.write(&format!("data/{service}/meta.properties"), format!("node.id={id}\ncluster.id=orders-prod\n"));
        let start = format!("/opt/kafka/bin/kafka-server-start.sh /etc/{service}.properties");
        tree.write(
            &format!("etc/systemd/system/{service}.service"),
            format!("[Service]\nUser=kafka\nExecStart={start}\n"),
        );
    }
    tree
}

fn export(tree: &Tree, service: &str, variable: &str) {
    tree.append(&format!("etc/systemd/system/{service}.service"), &format!("Environment=\"{variable}\"\n"));
}

pub fn imported(tree: &Tree) -> Ended {
    let ended = tree.import(&[]);
    assert_eq!(ended.code, 0, "{}", ended.shown());
    ended
}

pub fn joined(nodes: &[Tree]) -> Ended {
    let all = Tree::empty();
    let mut args = vec!["--join".to_owned()];
    for (at, node) in nodes.iter().enumerate() {
        all.write(&format!("{at}.toml"), imported(node).out);
        args.push(format!("TREE/{at}.toml"));
    }
    let ended = all.run(&args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(ended.code, 0, "{}", ended.shown());
    ended
}

pub fn planned(ended: &Ended, node: &str, role: Role) -> ServiceSpec {
    let config = config::read(&[("imported.toml".to_owned(), &ended.out)], Some(node), &[]);
    let mut facts = facts("17.0.15");
    facts.kafka.kafka = Some("4.1.1".to_owned());
    let plan = make(config.unwrap_or_else(|error| panic!("{error}")), facts);
    plan.service(role).expect("the service").clone()
}

pub fn property(spec: &ServiceSpec, key: &str) -> Option<String> {
    parse(spec.files[0].text.as_bytes()).into_iter().find(|(name, _)| name == key).map(|(_, value)| value)
}

fn has_argument(spec: &ServiceSpec, text: &str) -> bool {
    spec.args.iter().any(|arg| arg.text == text)
}

pub fn to_check(ended: &Ended) -> &str {
    ended.err.split_once("check these").map_or("", |(_, notes)| notes)
}

#[test]
fn a_cluster_keeps_any_id() {
    for id in ["orders-prod", "0b7e1c9a-52f3-4d0e-9a41-6f2d8c3e7b15", r"a\\b \u00FC"] {
        let tree = node(4, &["broker"]);
        tree.replace("data/broker/meta.properties", "orders-prod", id);
        let meta = &planned(&imported(&tree), "k4", Role::Kafka).identity[0].text;
        assert!(meta.contains(&format!("cluster.id={id}\n")), "{meta}");
    }
}

#[test]
fn a_controller_keeps_the_address_on_which_it_listens() {
    for (host, bind) in
        [("", "0.0.0.0"), ("0.0.0.0", "0.0.0.0"), ("[::]", "[::]"), ("10.0.0.1", "10.0.0.1"), ("k1", "k1")]
    {
        let nodes = [1, 2, 3].map(|number| node(number, BOTH));
        nodes[0].replace(CONTROLLER, "://k1:", &format!("://{host}:"));
        let all = joined(&nodes);
        for ended in [&imported(&nodes[0]), &all] {
            let controller = planned(ended, "k1", Role::Controller);
            assert_eq!(property(&controller, "listeners"), Some(format!("CONTROLLER://{bind}:9093")));
        }
        let other = planned(&all, "k2", Role::Controller);
        assert_eq!(property(&other, "listeners").as_deref(), Some("CONTROLLER://k2:9093"));
    }
}

#[test]
fn each_node_keeps_its_heaps_options_and_directories() {
    let nodes = [1, 2, 3].map(|number| {
        let tree = node(number, BOTH);
        export(&tree, "broker", &format!("KAFKA_HEAP_OPTS=-Xmx{}g", number + 1));
        export(&tree, "broker", &format!("KAFKA_OPTS=-Xss1m -Djava.rmi.server.hostname=k{number}"));
        export(&tree, "controller", &format!("KAFKA_OPTS=-Xss2m -Dzone=z{number}"));
        tree.append(BROKER, &format!("log.dirs=/data/broker,/disk{number}\nnum.partitions=1{number}\n"));
        tree.append(CONTROLLER, &format!("num.partitions=1{number}\n"));
        tree
    });
    let all = joined(&nodes);
    assert_eq!(all.out.matches("java.rmi.server.hostname").count(), 1, "{}", all.out);
    assert!(all.out.contains("[controller]\njvm_options = [\"-Xss2m\"]\n"), "{}", all.out);
    for number in 1..=3 {
        let [broker, controller] =
            [Role::Kafka, Role::Controller].map(|role| planned(&all, &format!("k{number}"), role));
        assert!(has_argument(&broker, &format!("-Xmx{}m", (number + 1) * 1024)), "{}", all.out);
        assert!(has_argument(&broker, &format!("-Djava.rmi.server.hostname=k{number}")), "{}", all.out);
        assert!(has_argument(&controller, &format!("-Dzone=z{number}")), "{}", all.out);
        assert_eq!(property(&broker, "log.dirs"), Some(format!("/data/broker,/disk{number}")));
        assert_eq!(property(&controller, "num.partitions"), Some(format!("1{number}")));
    }
}

#[test]
fn the_class_path_of_a_unit_is_kept() {
    for jars in ["/opt/reporter/*", "/opt/reporter/libs/*", "/opt/kafka/plugins/*", "/etc/config/policy.jar"] {
        for services in [&["broker"][..], &["controller"], BOTH] {
            let tree = node(if services == ["broker"] { 4 } else { 1 }, services);
            services.iter().for_each(|service| export(&tree, service, &format!("CLASSPATH=${{CLASSPATH}}:{jars}")));
            let ended = imported(&tree);
            assert!(ended.out.contains(&format!("[kafka]\nclass_path = [\"{jars}\"]\n")), "{}", ended.shown());
            assert!(!to_check(&ended).contains("jars"), "{}", ended.err);
        }
    }
}

#[test]
fn a_plugin_with_a_directory_libs_is_not_kafka() {
    let tree = node(4, &["broker"]);
    let jars = ["/opt/reporter/libs/reporter.jar", "/opt/kafka/libs/kafka_2.13-4.1.1.jar"];
    jars.iter().for_each(|jar| tree.write(&jar[1..], ""));
    tree.process("proc/7", &format!("unit broker.service\njava\n-cp\n{}\nkafka.Kafka\n/{BROKER}\n", jars.join(":")));
    let ended = imported(&tree);
    assert!(ended.out.contains(&format!("[kafka]\nclass_path = [\"{}\"]\n", jars[0])), "{}", ended.shown());
}

#[test]
fn a_controller_keeps_its_variables_and_its_log4j_file() {
    let tree = node(1, BOTH);
    export(&tree, "controller", "ZONE=a");
    export(&tree, "controller", "KAFKA_LOG4J_OPTS=-Dlog4j.configuration=file:/etc/controller-log4j.properties");
    let ended = imported(&tree);
    for role in [Role::Controller, Role::Kafka] {
        let spec = planned(&ended, "k1", role);
        let has_log4j = spec.args.iter().any(|arg| arg.text.ends_with("=file:/etc/controller-log4j.properties"));
        let has_variable = spec.environment.contains(&("ZONE".to_owned(), "a".to_owned()));
        assert_eq!([has_log4j, has_variable], [role == Role::Controller; 2], "{role}");
    }
}

#[test]
fn a_log4j_file_with_another_level_is_kept() {
    for (levels, is_own) in [
        (["INFO", "INFO", "WARN"], false),
        (["WARN", "INFO", "WARN"], true),
        (["INFO", "WARN", "WARN"], true),
        (["INFO", "INFO", "INFO"], true),
    ] {
        let ([root, kafka, requests], tree) = (levels, node(4, &["broker"]));
        let text = format!(
            "Configuration:\n  Loggers:\n    Root:\n      level: {root}\n    Logger:\n      - name: kafka\n        level: {kafka}\n      \
             - name: kafka.request.logger\n        level: {requests}\n"
        );
        tree.write("opt/kafka/config/log4j2.yaml", text);
        assert_eq!(imported(&tree).out.contains("log4j = \"/opt/kafka/config/log4j2.yaml\""), is_own, "{levels:?}");
    }
}

#[test]
fn separate_controllers_keep_their_former_values() {
    const UNCLEAN: &str = "unclean.leader.election.enable";
    let with_settings = |number, services: &[&str]| {
        let tree = node(number, services);
        if services.contains(&"broker") {
            tree.append(
                BROKER,
                "delete.topic.enable=false\nnum.partitions=12\nmin.insync.replicas=2\nlog.retention.hours=1\n",
            );
            tree.append(BROKER, &format!("{UNCLEAN}=true\ncreate.topic.policy.class.name=example.Policy\n"));
        }
        if services.contains(&"controller") {
            tree.append(CONTROLLER, "num.partitions=12\n");
        }
        tree
    };
    let apart =
        [1, 2, 3, 4].map(|number| with_settings(number, if number == 4 { &["broker"] } else { &["controller"] }));
    for ended in [imported(&with_settings(1, BOTH)), joined(&apart)] {
        let controller = planned(&ended, "k1", Role::Controller);
        let keys = [UNCLEAN, "delete.topic.enable", "num.partitions", "min.insync.replicas"];
        let values = keys.map(|key| property(&controller, key).unwrap_or_default());
        assert_eq!(values, ["false", "true", "12", "2"], "{}", ended.shown());
        assert!(ended.out.contains(&format!("\"{UNCLEAN}\" = \"true\"")), "the brokers keep theirs: {}", ended.out);
        assert_eq!(to_check(&ended).matches("did not have this line").count(), 1, "{}", ended.err);
        assert!(to_check(&ended).contains("create.topic.policy.class.name"), "{}", ended.err);
    }
}

#[test]
fn a_replication_factor_that_only_the_brokers_had_stays_theirs() {
    const FORMER: &str = "[controller.properties]\n\"default.replication.factor\" = \"1\"";
    let tree = node(1, BOTH);
    assert!(!imported(&tree).out.contains(FORMER), "no file has the line");
    tree.append(BROKER, "default.replication.factor=3\n");
    assert!(imported(&tree).out.contains(FORMER));
    tree.append(CONTROLLER, "default.replication.factor=3\n");
    assert!(!imported(&tree).out.contains(FORMER));
}

#[test]
fn a_metadata_directory_that_the_system_empties_is_reported() {
    for (dir, is_reported) in [("/tmp/meta", true), ("/tmp", true), ("/dev/shm/meta", true), ("/tmpdata", false)] {
        let tree = node(4, &["broker"]);
        tree.append(BROKER, &format!("metadata.log.dir={dir}\n"));
        assert_eq!(to_check(&imported(&tree)).contains(&format!("metadata.log.dir={dir}")), is_reported, "{dir}");
    }
}

#[test]
fn the_state_of_the_quorum_shows_whether_it_is_dynamic() {
    for version in [0, 1] {
        let tree = node(1, BOTH);
        let state = format!(r#"{{"leaderId":2,"data_version":{version}}}"#);
        tree.write("data/controller/__cluster_metadata-0/quorum-state", state);
        let ended = imported(&tree);
        assert_eq!(ended.out.contains("quorum = \"dynamic\""), version == 1, "{}", ended.shown());
        assert_eq!(to_check(&ended).contains("assumes that this line lists all controllers"), version == 1);
    }
}

#[test]
fn what_kafka_node_cannot_run_is_refused_plainly() {
    let cases: [(&str, super::Change); 3] = [
        ("two controllers on one machine", |tree| tree.append(BROKER, "process.roles=broker,controller\n")),
        ("listens on another port", |tree| tree.append(CONTROLLER, "listeners=CONTROLLER://:19093\n")),
        ("belong to different brokers or clusters", |tree| {
            tree.append(BROKER, "metadata.log.dir=/meta\n");
            tree.write("meta/meta.properties", "node.id=11\ncluster.id=another\n");
        }),
    ];
    for (words, change) in cases {
        let tree = node(1, BOTH);
        imported(&tree);
        change(&tree);
        let ended = tree.import(&[]);
        assert!(
            ended.code == 1 && ended.err.contains(words) && !ended.err.contains("add-controller"),
            "{}",
            ended.shown()
        );
    }
}
