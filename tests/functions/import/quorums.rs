//! The four kinds of KRaft cluster: broker and controller in one JVM or in two, with a static or a dynamic quorum.

use kafka_node::config;
use kafka_node::machine::host::HostRoot;
use kafka_node::model::Role;
use kafka_node::takeover::switch::old_services;

use super::kraft::{imported, joined, planned, property, to_check};
use super::moves::Systemd;
use super::tree::{Ended, Tree, metadata_log};

const COMBINED_STATIC: &str = include_str!("layouts/combined-static.txt");
const COMBINED_DYNAMIC: &str = include_str!("layouts/combined-dynamic.txt");
const SEPARATE_STATIC: &str = include_str!("layouts/separate-static.txt");
const SEPARATE_DYNAMIC: &str = include_str!("layouts/separate-dynamic.txt");
const SERVER: &str = "etc/kafka/server.properties";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const ALL: &str = "k1:9093,k2:9093,k3:9093";

/// The machine `k{number}` of the cluster whose first machine is `layout`.
fn machine(layout: &str, number: u32) -> Tree {
    let line = |line: &str| match line.strip_prefix("node.id=") {
        Some(id) => format!("node.id={}\n", id.parse::<u32>().expect("an id") + number - 1),
        None if line == "k1" => format!("k{number}\n"),
        None => line.replace("://k1:", &format!("://k{number}:")) + "\n",
    };
    Tree::unpacked(&layout.lines().map(line).collect::<String>())
}

/// A stopped machine with one unit for each of these properties files.
fn stopped(name: &str, files: &[&str]) -> Tree {
    let tree = Tree::empty();
    tree.write("etc/hostname", name);
    for (at, text) in files.iter().enumerate() {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).expect("the key");
        let meta = format!("node.id={}\ncluster.id=orders\n", value("node.id="));
        tree.write(&format!("{}/meta.properties", value("log.dirs=/")), meta);
        tree.write(&format!("etc/{at}.properties"), text);
        let unit =
            format!("[Service]\nUser=kafka\nExecStart=/opt/kafka/bin/kafka-server-start.sh /etc/{at}.properties\n");
        tree.write(&format!("etc/systemd/system/kafka{at}.service"), unit);
    }
    tree
}

/// The properties of a JVM on the machine `name`. `more` has at least the line that names the controllers.
fn file(name: &str, roles: &str, id: u32, more: &str) -> String {
    let listener = |role| if role == "broker" { "PLAINTEXT://HOST:9092" } else { "CONTROLLER://HOST:9093" };
    let listeners = roles.split(',').map(listener).collect::<Vec<_>>().join(",").replace("HOST", name);
    format!(
        "process.roles={roles}\nnode.id={id}\nlisteners={listeners}\ncontroller.listener.names=CONTROLLER\nlog.dirs=/data/{}\n{more}\n",
        roles.replace(',', "-")
    )
}

/// Checks the planned properties of a JVM. An empty value means that the property is not set.
#[track_caller]
fn assert_planned(ended: &Ended, node: &str, role: Role, expected: &[(&str, &str)]) {
    let spec = planned(ended, node, role);
    for (key, value) in expected {
        assert_eq!(property(&spec, key).unwrap_or_default(), *value, "{key} of {role} on {node}:\n{}", ended.shown());
    }
}

/// The joined file of three machines, and the file of the second one alone.
fn cluster(layout: &str) -> [Ended; 2] {
    let machines = [1, 2, 3].map(|number| machine(layout, number));
    [joined(&machines), imported(&machines[1])]
}

#[test]
fn a_combined_cluster_with_a_static_quorum_runs_as_before() {
    for ended in cluster(COMBINED_STATIC) {
        let expected = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            (VOTERS, "0@k1:19093,1@k2:19093,2@k3:19093"),
            (BOOTSTRAP, ""),
            ("listeners", "PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:19093"),
            ("log.dirs", "/data/2,/data/1"),
            ("metadata.log.dir", "/data/metadata"),
            ("controller.quorum.election.timeout.ms", "2000"),
            ("delete.topic.enable", "false"),
        ];
        assert_planned(&ended, "k2", Role::Controller, &expected);
        assert!(
            !ended.out.contains("controller_id") && !to_check(&ended).contains("delete.topic"),
            "{}",
            ended.shown()
        );
    }
}

#[test]
fn a_combined_cluster_with_a_dynamic_quorum_runs_as_before() {
    for ended in cluster(COMBINED_DYNAMIC) {
        let expected = [
            ("process.roles", "broker,controller"),
            ("node.id", "2"),
            (VOTERS, ""),
            (BOOTSTRAP, ALL),
            ("controller.quorum.auto.join.enable", ""),
            ("listeners", "BROKER://k2:9092,QUORUM://k2:9093"),
            ("listener.name.quorum.ssl.keystore.location", "/etc/kafka/quorum.p12"),
            ("listener.name.quorum.sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("super.users", "User:node"),
        ];
        assert_planned(&ended, "k2", Role::Kafka, &expected);
        assert_planned(&ended, "k3", Role::Kafka, &[("node.id", "3")]);
    }
}

#[test]
fn the_controller_of_a_combined_node_keeps_its_sasl_mechanisms() {
    let (tree, key) = (machine(COMBINED_DYNAMIC, 1), "listener.name.quorum.sasl.enabled.mechanisms");
    tree.replace(SERVER, &format!("{key}=PLAIN"), "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN");
    assert_planned(&imported(&tree), "k1", Role::Controller, &[(key, "SCRAM-SHA-512,PLAIN")]);
}

#[test]
fn separate_jvms_keep_their_kind_of_quorum() {
    for (layout, voters, bootstrap) in
        [(SEPARATE_STATIC, "1@k1:9093,2@k2:9093,3@k3:9093", ""), (SEPARATE_DYNAMIC, "", ALL)]
    {
        for ended in cluster(layout) {
            for (role, name, id) in [(Role::Controller, "controller", "2"), (Role::Kafka, "broker", "12")] {
                let expected = [("process.roles", name), ("node.id", id), (VOTERS, voters), (BOOTSTRAP, bootstrap)];
                assert_planned(&ended, "k2", role, &expected);
            }
        }
    }
}

#[test]
fn all_kinds_of_node_can_be_mixed() {
    for quorum in [format!("{VOTERS}=1@k1:9093,3@k3:9093,1012@k2:9093"), format!("{BOOTSTRAP}=k1:9093,k3:9093,k2:9093")]
    {
        let jvms: [(&str, &[(&str, u32)]); 4] = [
            ("k1", &[("broker,controller", 1)]),
            ("k2", &[("broker", 12), ("controller", 1012)]),
            ("k3", &[("controller", 3)]),
            ("k4", &[("broker", 4)]),
        ];
        let all = joined(&jvms.map(|(name, jvms)| {
            let files: Vec<String> = jvms.iter().map(|(roles, id)| file(name, roles, *id, &quorum)).collect();
            stopped(name, &files.iter().map(String::as_str).collect::<Vec<_>>())
        }));
        for (name, jvms) in jvms {
            for (roles, id) in jvms {
                let role = if *roles == "controller" { Role::Controller } else { Role::Kafka };
                let dirs = format!("/data/{}", roles.replace(',', "-"));
                let line = quorum.split_once('=').expect("a line");
                let expected = [("process.roles", *roles), ("node.id", &id.to_string()), ("log.dirs", &dirs), line];
                assert_planned(&all, name, role, &expected);
            }
        }
    }
}

#[test]
fn ids_that_no_file_shows_are_left_to_the_join() {
    let quorum = format!("{BOOTSTRAP}=10.0.0.1:9093,CONTROLLER://10.0.0.2:9093");
    // The third controller is not a bootstrap server.
    let machines = [(1, 7), (2, 0), (3, 5)].map(|(number, id)| {
        stopped(&format!("k{number}"), &[&file(&format!("10.0.0.{number}"), "broker,controller", id, &quorum)])
    });
    let first = imported(&machines[0]);
    assert!(to_check(&first).contains("the ids of the controllers on 10.0.0.2 are unknown"), "{}", first.shown());
    let error = config::read(&[("k1.toml".to_owned(), &first.out)], Some("k1"), &[]).expect_err("it is incomplete");
    assert!(error.to_string().contains("give it a name and an id"), "{error}");
    let all = joined(&machines);
    for (name, id) in [("k1", "7"), ("k2", "0"), ("k3", "5")] {
        let servers = "10.0.0.2:9093,10.0.0.3:9093,10.0.0.1:9093";
        assert_planned(&all, name, Role::Controller, &[("node.id", id), (BOOTSTRAP, servers)]);
    }
    machines[0].write("k1.toml", first.out);
    let alone = machines[0].run(&["--join", "TREE/k1.toml"]);
    assert!(alone.code == 1 && alone.err.contains("the file of node-10-0-0-2 is missing"), "{}", alone.shown());
}

#[test]
fn nodes_of_separate_quorums_are_not_joined() {
    let join = |voters: [&str; 3]| {
        let all = Tree::empty();
        for (id, voters) in (1..).zip(voters) {
            let name = format!("k{id}");
            let tree = stopped(&name, &[&file(&name, "broker,controller", id, &format!("{BOOTSTRAP}={ALL}"))]);
            let log = metadata_log(&format!("voters CONTROLLER {voters}\n"));
            tree.write("data/broker-controller/__cluster_metadata-0/00000000000000000000.log", log);
            all.write(&name, imported(&tree).out);
        }
        all.run(&["--join", "TREE/k1", "TREE/k2", "TREE/k3"])
    };
    let three = "1@k1:9093,2@k2:9093,3@k3:9093";
    assert_eq!(join([three; 3]).code, 0);
    for voters in [["1@k1:9093", "2@k2:9093", "3@k3:9093"], ["1@k1:9093", three, three]] {
        let ended = join(voters);
        assert!(ended.code == 1 && ended.err.contains("k1 and k2 are not in the same quorum"), "{}", ended.shown());
    }
}

#[test]
fn a_broker_with_only_bootstrap_servers_does_not_make_a_quorum_dynamic() {
    let voters = "1@k1:9093";
    let broker = stopped("k2", &[&file("k2", "broker", 2, &format!("{BOOTSTRAP}=k1:9093"))]);
    let machines = [stopped("k1", &[&file("k1", "controller", 1, &format!("{VOTERS}={voters}"))]), broker];
    assert_planned(&joined(&machines), "k2", Role::Kafka, &[(VOTERS, voters), (BOOTSTRAP, "")]);
    machines[1].write("data/broker/__cluster_metadata-0/00000000000000000000.log", "");
    assert!(!imported(&machines[1]).out.contains("dynamic"));
}

#[test]
fn the_latest_voters_of_the_metadata_log_count() {
    let tree = stopped("k1", &[&file("k1", "broker,controller", 0, &format!("{BOOTSTRAP}=k1:9093"))]);
    let write =
        |name: &str, bytes: &[u8]| tree.write(&format!("data/broker-controller/__cluster_metadata-0/{name}"), bytes);
    // Written by `kafka-storage.sh format --initial-controllers`.
    write("00000000000000000000-0000000000.checkpoint", include_bytes!("voters-of-3.9.1.checkpoint"));
    write("00000000000000000090.log", &metadata_log("data\n"));
    for (name, id) in [("k1", "0"), ("k2", "7"), ("k3", "2")] {
        assert_planned(&imported(&tree), name, Role::Controller, &[("node.id", id)]);
    }
    write("00000000000000000000.log", &metadata_log("voters CONTROLLER 0@k1:9093\n"));
    let log = metadata_log("data\nvoters CONTROLLER 0@k1:9093,4@k4:9093\ndata\nvoters CONTROLLER 4@k4:9093\n");
    write("00000000000000000050.log", &log[..log.len() - 1]);
    assert_planned(&imported(&tree), "k4", Role::Controller, &[("node.id", "4"), (BOOTSTRAP, "k1:9093,k4:9093")]);
    write("00000000000000000050.log", &log);
    let ended = tree.import(&[]);
    assert!(ended.code == 1 && ended.err.contains("not a voter of the dynamic quorum"), "{}", ended.shown());
}

#[test]
fn an_authorizer_gets_no_new_super_user() {
    for users in ["", "User:admin"] {
        let line = if users.is_empty() { String::new() } else { format!("super.users={users}") };
        let more = format!(
            "{VOTERS}=1@k1:9093\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true\n{line}"
        );
        let ended = imported(&stopped("k1", &[&file("k1", "broker,controller", 1, &more)]));
        assert_planned(&ended, "k1", Role::Kafka, &[("super.users", users)]);
    }
}

/// The keys and values of the examples that Kafka 3.9 and 4 ship.
#[test]
fn the_files_that_kafka_ships_are_imported() {
    const COMMON: &str = "controller.listener.names=CONTROLLER\nnum.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\n\
        socket.receive.buffer.bytes=102400\nsocket.request.max.bytes=104857600\nnum.partitions=1\noffsets.topic.replication.factor=1\n\
        transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\nlog.retention.hours=168\n\
        log.segment.bytes=1073741824\nlog.retention.check.interval.ms=300000\n";
    const OF_BROKER: &str = "inter.broker.listener.name=PLAINTEXT\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n";
    const OF_3: &str = "num.recovery.threads.per.data.dir=1\n";
    const OF_4: &str = "num.recovery.threads.per.data.dir=2\nshare.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n";
    let (by_voters, by_bootstrap) = ((VOTERS, "1@localhost:9093"), (BOOTSTRAP, "localhost:9093"));
    for (quorum, of_release) in [(by_voters, OF_3), (by_bootstrap, OF_3), (by_bootstrap, OF_4)] {
        let common = format!("{}={}\n{COMMON}{of_release}", quorum.0, quorum.1);
        let server = format!(
            "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
             advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\nlog.dirs=/tmp/kraft-combined-logs\n{OF_BROKER}{common}"
        );
        let broker = format!(
            "process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://localhost:9092\nadvertised.listeners=PLAINTEXT://localhost:9092\n\
             log.dirs=/tmp/kraft-broker-logs\n{OF_BROKER}{common}"
        );
        let controller = format!(
            "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://:9093\nadvertised.listeners=CONTROLLER://localhost:9093\n\
             log.dirs=/tmp/kraft-controller-logs\n{common}"
        );
        let combined = imported(&stopped("laptop", &[&server]));
        let listeners = ("listeners", "PLAINTEXT://:9092,CONTROLLER://0.0.0.0:9093");
        let advertised = ("advertised.listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093");
        assert_planned(&combined, "laptop", Role::Kafka, &[quorum, ("node.id", "1"), listeners, advertised]);
        assert!(to_check(&combined).contains("log.dirs=/tmp/kraft-combined-logs"), "{}", combined.shown());
        let separate = imported(&stopped("laptop", &[&broker, &controller]));
        assert_planned(&separate, "laptop", Role::Kafka, &[quorum, ("node.id", "2")]);
        for ended in [separate, imported(&stopped("laptop", &[&controller]))] {
            let expected = [quorum, ("node.id", "1"), ("listeners", "CONTROLLER://0.0.0.0:9093")];
            assert_planned(&ended, "laptop", Role::Controller, &expected);
        }
    }
}

#[test]
fn takeover_refuses_a_configuration_that_does_not_fit_the_metadata_log() {
    let refusal = |tree: &Tree, toml: &str| {
        let config = config::read(&[("k1.toml".to_owned(), toml)], Some("k1"), &[]).expect("it loads");
        let root = HostRoot { root: tree.at(""), environment: vec![] };
        old_services(&config, &root, &mut Systemd, "kafka").expect_err("a refusal")
    };
    let (combined, separate) = (machine(COMBINED_STATIC, 1), machine(SEPARATE_STATIC, 1));
    let (of_combined, of_separate) = (imported(&combined).out, imported(&separate).out);
    assert!(refusal(&combined, &of_separate).contains("in one JVM, but the configuration does not combine them"));
    assert!(refusal(&separate, &of_combined).contains("in separate JVMs, but the configuration does combine them"));
    let as_dynamic = of_combined.replace("[controller]\n", "[controller]\nquorum = \"dynamic\"\n");
    assert!(refusal(&combined, &as_dynamic).contains("shows a static quorum"));
    assert!(refusal(&machine(SEPARATE_DYNAMIC, 1), &of_separate).contains("shows a dynamic quorum"));
    for (tree, voters) in [(&combined, "{0, 1, 2}"), (&machine(COMBINED_DYNAMIC, 1), "{1, 2, 3}")] {
        let larger = imported(tree).out + "[[node]]\nname = \"k4\"\nid = 4\n";
        assert!(refusal(tree, &larger).contains(&format!("has the voters {voters}, but")));
    }
    combined.replace(SERVER, "metadata.log.dir=/data/metadata\n", "");
    let swapped = imported(&combined).out.replace("\"/data/2\", \"/data/1\"", "\"/data/1\", \"/data/2\"");
    assert!(refusal(&combined, &swapped).contains("is in /data/2, but the configuration has it in /data/1"));
}
