//! For any old files, the rendered files of the imported configuration have the same settings, except for those that
//! the report mentions.

use std::collections::BTreeMap;

use kafka_node::config;
use kafka_node::model::Role;
use kafka_node::plan::{HostFacts, Java, KafkaInstall, make, properties};
use kafka_node::takeover::import::{Imported, NoteKind, import};
use kafka_node::takeover::running::jvms;
use proptest::prelude::*;

use super::tree::{SERVER, Tree, ZOOKEEPER};

fn facts() -> HostFacts {
    HostFacts {
        memory: 8 << 30,
        cgroup_memory: None,
        cores: 2,
        java: Java { home: "/java".into(), version: "11.0.24".into(), major: 11, found: "PATH".into() },
        kafka: KafkaInstall::default(),
        user: "kafka".into(),
        environment: vec![],
    }
}

type File = BTreeMap<String, String>;

fn text(file: &File) -> String {
    file.iter().map(|(key, value)| format!("{key} = {value}\n")).collect()
}

/// A common spelling for values with the same meaning.
fn plain(key: &str, value: &str) -> String {
    match key {
        "listeners" => value.replace("://:", "://0.0.0.0:"),
        "log.dirs" => value.replace(", ", ","),
        "zookeeper.connect" => {
            let mut servers: Vec<_> = value.split(',').collect();
            servers.dedup();
            servers.join(",")
        }
        _ => value.trim().to_owned(),
    }
}

fn rendered(outcome: &Imported, node: &str) -> BTreeMap<(Role, String), String> {
    let toml = outcome.toml.clone().expect("it was made");
    let config = config::read(&[("kafka-node.toml".into(), toml.clone())], Some(node), &[]);
    let plan = make(config.unwrap_or_else(|errors| panic!("{errors}\n{toml}")), facts());
    let files = plan.services.iter().map(|service| (service.role(), service.files.first().expect("properties")));
    files
        .flat_map(|(role, file)| properties::parse(file.text.as_bytes()).into_iter().map(move |(k, v)| ((role, k), v)))
        .collect()
}

/// Broker settings that operators use, with valid values.
fn broker_key() -> impl Strategy<Value = (String, String)> {
    let numbers = prop::sample::select(vec![
        "num.network.threads",
        "num.io.threads",
        "num.partitions",
        "num.recovery.threads.per.data.dir",
        "log.retention.hours",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "default.replication.factor",
        "min.insync.replicas",
        "message.max.bytes",
        "replica.fetch.wait.max.ms",
        "replica.fetch.backoff.ms",
        "group.initial.rebalance.delay.ms",
        "zookeeper.session.timeout.ms",
        "zookeeper.connection.timeout.ms",
        "reserved.broker.max.id",
        "num.replica.fetchers",
    ]);
    let values = prop::sample::select(vec!["0", "1", "2", "3", "8", "100", "168", "200", "18000", "6000", "1000"]);
    let flags = prop::sample::select(vec![
        "unclean.leader.election.enable",
        "auto.create.topics.enable",
        "delete.topic.enable",
        "log.cleaner.enable",
        "controlled.shutdown.enable",
        "auto.leader.rebalance.enable",
        "broker.id.generation.enable",
    ]);
    let texts = prop::sample::select(vec![
        "broker.rack",
        "ssl.keystore.password",
        "listener.name.x.sasl.jaas.config",
        "some.unknown-key",
    ]);
    prop_oneof![
        (numbers, values).prop_map(|(key, value)| (key.to_owned(), value.to_owned())),
        (flags, any::<bool>()).prop_map(|(key, value)| (key.to_owned(), value.to_string())),
        (texts, "[a-zA-Z0-9\"'=:;,.$ -]{1,30}").prop_map(|(key, value)| (key.to_owned(), value)),
    ]
}

fn zookeeper_key() -> impl Strategy<Value = (String, String)> {
    let keys = prop::sample::select(vec![
        "tickTime",
        "initLimit",
        "syncLimit",
        "maxClientCnxns",
        "autopurge.snapRetainCount",
        "autopurge.purgeInterval",
        "snapCount",
        "globalOutstandingLimit",
        "minSessionTimeout",
    ]);
    let values = prop::sample::select(vec!["0", "3", "5", "10", "24", "2000", "60"]);
    let words = prop::sample::select(vec!["*", "srvr", "stat, ruok", "srvr,mntr", "ruok"]);
    let flags = prop::sample::select(vec!["forceSync", "skipACL", "quorumListenOnAllIPs", "admin.enableServer"]);
    prop_oneof![
        (keys, values).prop_map(|(key, value)| (key.to_owned(), value.to_owned())),
        words.prop_map(|value| ("4lw.commands.whitelist".to_owned(), value.to_owned())),
        (flags, prop::sample::select(vec!["yes", "no", "true", "false"]))
            .prop_map(|(k, v)| (k.to_owned(), v.to_owned())),
    ]
}

prop_compose! {
    /// Both files of node 2 of three.
    fn files()(
        broker in prop::collection::vec(broker_key(), 0..10),
        member in prop::collection::vec(zookeeper_key(), 0..8),
        (client, peer, election, port) in (2000u16..2100, 2800u16..2900, 3800u16..3900, 9000u16..9100),
        listens in prop::sample::select(vec!["", "0.0.0.0", "n2", "10.0.2.5", "127.0.0.1"]),
        advertises in prop::option::of(prop::sample::select(vec!["n2", "broker2.example.com", "10.0.2.5", "localhost"])),
        dirs in prop::sample::select(vec!["/data/kafka", "/data/a, /data/b/", "/tmp/kafka-logs", "/data/n2/kafka", "/a,/b,/c"]),
        (data, address, ssl) in (
            prop::sample::select(vec!["/data/zookeeper", "/data/n2/zk/", "/tmp/zk"]),
            prop::option::of(prop::sample::select(vec!["n2", "0.0.0.0", "10.0.2.5"])),
            any::<bool>(),
        ),
    ) -> (File, File) {
        let mut server: File = broker.into_iter().collect();
        let mut zookeeper: File = member.into_iter().collect();
        let mut server_set = |key: &str, value: String| drop(server.insert(key.to_owned(), value));
        server_set("broker.id", "2".into());
        server_set("zookeeper.connect", [1, 2, 3].map(|n| format!("n{n}:{client}")).join(","));
        server_set("log.dirs", dirs.into());
        let more = if ssl { format!(",SSL://{listens}:9999") } else { String::new() };
        server_set("listeners", format!("PLAINTEXT://{listens}:{port}{more}"));
        if let Some(host) = advertises {
            let more = if ssl { format!(",SSL://{host}:9999") } else { String::new() };
            server_set("advertised.listeners", format!("PLAINTEXT://{host}:{port}{more}"));
        }
        let mut set = |key: String, value: String| drop(zookeeper.insert(key, value));
        set("dataDir".into(), data.into());
        set("clientPort".into(), client.to_string());
        if let Some(address) = address {
            set("clientPortAddress".into(), address.into());
        }
        for node in 1..=3 {
            set(format!("server.{node}"), format!("n{node}:{peer}:{election}"));
        }
        (server, zookeeper)
    }
}

/// Each line is rendered as before, unless the report mentions it.
fn same(outcome: &Imported, files: [(Role, &File); 2]) -> Result<(), TestCaseError> {
    for node in ["n1", "n3"] {
        rendered(outcome, node);
    }
    let now = rendered(outcome, "n2");
    for (role, file) in files {
        for (key, value) in file {
            let about = if role == Role::Controller { format!("{key} (controller)") } else { key.clone() };
            let word = |kind: NoteKind| outcome.notes.iter().any(|note| note.key == about && note.kind == kind);
            if word(NoteKind::LeftOut) || word(NoteKind::Dangerous) {
                continue;
            }
            prop_assert!(word(NoteKind::Taken) || word(NoteKind::ByNode), "no word for {about}={value}");
            let now = now.get(&(role, key.clone())).map(|now| plain(key, now));
            let slashes = |text: String| text.trim_end_matches('/').replace("/,", ",");
            prop_assert_eq!(now.map(slashes), Some(slashes(plain(key, value))), "{}", about);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn every_value_is_the_same_or_reported((server, zookeeper) in files()) {
        let tree = Tree::empty();
        tree.write(SERVER, text(&server));
        tree.write(ZOOKEEPER, text(&zookeeper));
        tree.write(&format!("{}/myid", zookeeper["dataDir"].trim_matches('/')), "2\n");
        tree.write("etc/hostname", "n2\n");
        tree.write("etc/hosts", "10.0.2.5 n2\n");
        let outcome = import(&tree.at(""), None, None, &[], &[]).expect("both are properties");
        let refused: Vec<_> = outcome.notes.iter().filter(|note| note.kind == NoteKind::Refused).collect();
        // Kafka itself rejects SSL on all addresses without an advertised listener.
        if server.get("listeners").is_some_and(|text| text.contains("0.0.0.0") && text.contains("SSL")) && !server.contains_key("advertised.listeners") {
            return Ok(());
        }
        prop_assert!(refused.is_empty(), "{refused:?}");
        same(&outcome, [(Role::Kafka, &server), (Role::ZooKeeper, &zookeeper)])?;
    }

    #[test]
    fn every_value_is_the_same_or_reported_without_zookeeper((mut server, _) in files(), own in prop::collection::vec(broker_key(), 0..10), at in 3000i32..3100) {
        server.remove("broker.id");
        let mut controller: File = own.into_iter().collect();
        for (file, role, id, data) in [(&mut server, "broker", 2, ""), (&mut controller, "controller", at + 1, "/data/controller")] {
            let voters = format!("{at}@n1:9193,{}@n2:9193,{}@n3:9193", at + 1, at + 2);
            let lines = [("process.roles", role), ("node.id", &id.to_string()), ("controller.quorum.voters", &voters)];
            file.extend(lines.map(|(key, value)| (key.to_owned(), value.to_owned())));
            file.insert("controller.listener.names".to_owned(), "CONTROLLER".to_owned());
            file.entry("log.dirs".to_owned()).or_insert(data.to_owned());
        }
        controller.insert("listeners".to_owned(), "CONTROLLER://n2:9193".to_owned());
        let tree = Tree::empty();
        tree.write(SERVER, text(&server));
        tree.write("opt/kafka/config/controller.properties", text(&controller));
        let unit = "ExecStart=/opt/kafka/bin/kafka-server-start.sh /opt/kafka/config/controller.properties\n";
        tree.write("etc/systemd/system/controller.service", unit);
        tree.write("data/controller/meta.properties", format!("node.id={}\ncluster.id=5XqyXGUNQ1WTpVQ8Cq3ZmA\n", at + 1));
        tree.write("etc/hostname", "n2\n");
        tree.write("etc/hosts", "10.0.2.5 n2\n");
        let outcome = import(&tree.at(""), None, None, &[], &[]).expect("both are properties");
        let refused: Vec<_> = outcome.notes.iter().filter(|note| note.kind == NoteKind::Refused).collect();
        if server["listeners"].contains("0.0.0.0") && server["listeners"].contains("SSL") && !server.contains_key("advertised.listeners") {
            return Ok(());
        }
        prop_assert!(refused.is_empty(), "{refused:?}");
        same(&outcome, [(Role::Kafka, &server), (Role::Controller, &controller)])?;
    }

    /// The parsers of processes, units, variables, properties and numbers.
    #[test]
    fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), tail in "[a-z.=\n:/0-9,;-]{0,80}", words in WORDS) {
        let tree = Tree::stock(1);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        tree.write(SERVER, [b"broker.id=1\n", bytes.as_slice(), tail.as_bytes()].concat());
        tree.write(ZOOKEEPER, format!("dataDir=/x\nserver.1={tail}\nserver.2={words}\n"));
        tree.write("x/myid", &tail);
        tree.write("etc/systemd/system/kafka.service", format!("{text}\nExecStart={words}\nEnvironment={words}\nEnvironmentFile=/x/myid\n"));
        drop(import(&tree.at(""), None, None, &[], &[]));
        for (pid, command) in [(1, words.replace(' ', "\0")), (2, format!("java\0{words}\0kafka.Kafka\0{tail}"))] {
            tree.write(&format!("proc/{pid}/cmdline"), command);
            for file in ["environ", "status", "limits", "cgroup", "stat"] {
                tree.write(&format!("proc/{pid}/{file}"), if pid == 1 { bytes.clone() } else { words.clone().into_bytes() });
            }
        }
        prop_assert!(jvms(&tree.at("")).is_ok_and(|found| found.len() < 3));
        drop(import(&tree.at(""), None, None, &[], &[]));
    }
}

const WORDS: &str = "(java|/java|-cp|-Xmx1g|kafka.Kafka|kafka-server-start.sh|zkServer.sh|--override|PPid:|Uid:|x.service|[ /'\"=$.:\n\0-]|[a-z0-9]){0,20}";
