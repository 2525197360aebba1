//! A configuration that has changed since the JVMs were started: what kafka-node connects to, and which changes a
//! rolling restart refuses.

use kafka_node::config::{self, Config, Running, StartedWith};
use kafka_node::model::{BrokerId, Role};
use kafka_node::plan::properties::parse;
use kafka_node::plan::{Plan, as_running, make};

use crate::builder::facts;

const NODES: &str = "[[node]]\nname = \"a\"\nid = 1\n[[node]]\nname = \"b\"\nid = 2\n[[node]]\nname = \"c\"\nid = 3\n";
const KRAFT: &str = "cluster.id = \"MkU3OEVBNTcwNTJENDM2Qg\"\n";
const BOTH: &str = "PLAINTEXT://:9092,SASL_PLAINTEXT://:9094";

fn read(keys: &str, nodes: &str) -> Config {
    let files = [("keys.toml".to_owned(), keys), ("nodes.toml".to_owned(), nodes)];
    config::read(&files, Some("a"), &[]).unwrap_or_else(|error| panic!("{error}"))
}

fn plan(keys: &str) -> Plan {
    make(read(keys, NODES), facts("17.0.15"))
}

fn started(plan: &Plan) -> Running {
    let jvms = plan.services.iter().map(|spec| StartedWith {
        role: spec.role(),
        properties: parse(spec.files[0].text.as_bytes()),
        options: spec.args.iter().map(|arg| arg.text.clone()).filter(|arg| arg.starts_with("-D")).collect(),
    });
    Running { jvms: jvms.collect(), ..Running::default() }
}

/// Brokers with these listeners, which use `between` among themselves and accept SASL logins with `mechanisms`.
fn listeners(list: &str, between: &str, mechanisms: &str) -> String {
    let first = mechanisms.split(',').next().unwrap_or_default();
    format!(
        "[kafka.properties]\nlisteners = \"{list}\"\n\"security.inter.broker.protocol\" = \"{between}\"\n\
         \"sasl.enabled.mechanisms\" = \"{mechanisms}\"\n\"sasl.mechanism.inter.broker.protocol\" = \"{first}\"\n"
    )
}

/// Everything that decides where and how kafka-node connects.
fn connections(plan: &Plan) -> String {
    let config = &plan.config;
    let probes: Vec<_> = plan.services.iter().map(|spec| (spec.role(), &spec.probe_address)).collect();
    let listeners = config.nodes.iter().map(|node| node.client_listener().map(|it| (&it.protocol, &it.advertised)));
    let listeners: Vec<_> = listeners.collect();
    let quorum = (&config.ensemble, config.voters(), &config.controller.listener, config.zookeeper_tls_port());
    let login = config.this_node().properties.iter().find(|it| it.key.ends_with("jaas.config")).map(|it| &it.value);
    format!("{probes:#?} {listeners:#?} {quorum:#?} {login:?} {:?}", config.kafka.log_dirs)
}

#[test]
fn kafka_node_connects_to_what_the_jvms_were_started_with() {
    let sasl = |password: &str| {
        let login =
            format!("\"listener.name.sasl_plaintext.plain.sasl.jaas.config\" = \"x required password={password};\"\n");
        listeners("SASL_PLAINTEXT://:9094", "SASL_PLAINTEXT", "PLAIN") + &login
    };
    let zookeeper_tls = "zookeeper.properties.secureClientPort = 2182\n\
                         zookeeper.properties.serverCnxnFactory = \"org.apache.zookeeper.server.NettyServerCnxnFactory\"\n\
                         kafka.properties.\"zookeeper.clientCnxnSocket\" = \"org.apache.zookeeper.ClientCnxnSocketNetty\"\n\
                         kafka.properties.\"zookeeper.ssl.client.enable\" = true\n";
    let common = [
        String::new(),
        "kafka.port = 9192\n".to_owned(),
        "kafka.bind = \"0.0.0.0\"\nkafka.log_dirs = [\"/a\", \"/b\"]\n".to_owned(),
        sasl("one"),
        sasl("two"),
    ];
    let of_zookeeper = ["zookeeper.client_port = 2281\n", "zookeeper.connect = \"/kafka\"\n", zookeeper_tls];
    for (kind, own) in
        [("", &of_zookeeper[..]), (KRAFT, &["controller.port = 9193\n", "controller.bind = \"0.0.0.0\"\n"])]
    {
        let all = common.iter().map(String::as_str).chain(own.iter().copied());
        let plans: Vec<_> = all.map(|keys| (keys, plan(&format!("{kind}{keys}")))).collect();
        for ((from, old), (to, new)) in plans.iter().flat_map(|old| plans.iter().map(move |new| (old, new))) {
            assert_eq!(connections(&as_running(new, &started(old))), connections(old), "from {from} to {to}");
        }
    }
}

#[test]
fn the_addresses_in_the_files_are_tried_too() {
    let config = plan("kafka.port = 9192\n").config.as_running(&started(&plan("")));
    assert!(config.bootstrap.contains(&(BrokerId(2), "b:9192".to_owned())), "{:?}", config.bootstrap);
}

#[test]
fn a_jvm_whose_role_was_removed_is_still_a_service() {
    for (kind, kept) in [("", "zookeeper"), ("", "kafka"), (KRAFT, "controller"), (KRAFT, "kafka")] {
        let nodes = NODES.replace("id = 1\n", &format!("id = 1\nroles = [\"{kept}\"]\n"));
        let (old, new) = (plan(kind), make(read(kind, &nodes), facts("17.0.15")));
        let running = as_running(&new, &started(&old));
        assert_eq!(running.config.this_node().roles, old.config.this_node().roles);
        assert_eq!(running.config.ensemble.servers.len(), 3);
        for role in Role::ALL {
            let address = |plan: &Plan| plan.service(role).map(|spec| spec.probe_address.clone());
            assert_eq!(address(&running), address(&old), "{role}, if only {kept} is kept");
        }
        assert_eq!(new.config.check_rolling(&started(&old)), Ok(()));
    }
}

#[test]
fn a_rolling_restart_refuses_what_would_split_the_cluster() {
    let (plain, sasl) = ("PLAINTEXT", "SASL_PLAINTEXT");
    let only_sasl = |mechanisms| listeners("SASL_PLAINTEXT://:9094", sasl, mechanisms);
    let kraft = |keys: &str| format!("{KRAFT}{keys}\n");
    let second = kraft("controller.second_listener = \"NEW:PLAINTEXT\"\ncontroller.second_port = 9095");
    let swapped = kraft(
        "[controller]\nlistener = \"NEW:PLAINTEXT\"\nport = 9095\nsecond_listener = \"CONTROLLER:PLAINTEXT\"\nsecond_port = 9093",
    );
    let (none, text) = (String::new, str::to_owned);
    for (one, other, refusal) in [
        (none(), text("kafka.port = 9192"), ""),
        (kraft(""), kraft("kafka.port = 9192"), ""),
        (none(), listeners(BOTH, plain, "PLAIN"), ""),
        (listeners(BOTH, plain, "PLAIN"), listeners(BOTH, sasl, "PLAIN"), ""),
        (listeners(BOTH, sasl, "PLAIN"), only_sasl("PLAIN"), ""),
        (only_sasl("PLAIN,SCRAM-SHA-512"), only_sasl("SCRAM-SHA-512,PLAIN"), ""),
        (kraft(""), second.clone(), ""),
        (second, swapped.clone(), ""),
        (none(), only_sasl("PLAIN"), "the listener between brokers"),
        (none(), listeners(BOTH, sasl, "PLAIN"), "the listener between brokers"),
        (only_sasl("PLAIN"), only_sasl("SCRAM-SHA-512"), "the SASL mechanism"),
        (none(), text("zookeeper.client_port = 2281"), "ZooKeeper's client port"),
        (none(), text("zookeeper.peer_port = 2889"), "peer_port"),
        (none(), text("zookeeper.election_port = 3889"), "election_port"),
        (none(), text("zookeeper.connect = \"/kafka\""), "the path in [zookeeper] connect"),
        (none(), text("zookeeper.properties.sslQuorum = true"), "sslQuorum"),
        (kraft(""), kraft("controller.port = 9193"), "the listener of the controllers"),
        (kraft(""), swapped, "the listener of the controllers"),
        (none(), kraft(""), "ZooKeeper or KRaft"),
    ] {
        for (from, to) in [(&one, &other), (&other, &one)] {
            let answer = plan(to).config.check_rolling(&started(&plan(from))).err().unwrap_or_default();
            assert!(answer.contains(refusal) && answer.is_empty() == refusal.is_empty(), "{from} to {to}: {answer}");
        }
    }
}

#[test]
fn a_rolling_restart_adds_no_server_to_a_zookeeper_that_could_then_refuse_writes() {
    let running = started(&plan(""));
    let with = |more: &str| read("", &format!("{NODES}[[node]]\nname = \"d\"\nid = 4\n{more}"));
    for (version, is_refused) in [("3.5.8", true), ("3.5.9", false), ("3.6.1", true), ("3.8.4", false)] {
        assert_eq!(with("").check_added_server(&running, version).is_err(), is_refused, "{version}");
    }
    let four = started(&make(with("observer = true\n"), facts("17.0.15")));
    for changed in ["", "observer = true\naddress = \"192.0.2.4\"\n"] {
        assert!(with(changed).check_added_server(&four, "3.5.8").unwrap_err().contains("address or vote of"));
        assert_eq!(with(changed).check_added_server(&four, "3.8.4"), Ok(()));
    }
    for harmless in [read("", NODES), with("roles = [\"kafka\"]\n"), with("observer = true\n")] {
        assert_eq!(harmless.check_added_server(&running, "3.5.8"), Ok(()));
    }
}
