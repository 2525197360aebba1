//! Which listener gives a node its address, and at which one kafka-node reaches the brokers.

use kafka_node::model::Role;

use super::kraft::{imported, joined, planned, property, to_check};
use super::tree::{SERVER, Tree, ZOOKEEPER};
use crate::builder::read;

/// A stock node whose broker has these lines, and no other listeners.
fn with_listeners(node: u32, lines: &str) -> Tree {
    let tree = Tree::stock(node);
    tree.replace(SERVER, "advertised.listeners=", "#");
    tree.replace(SERVER, "listeners=PLAINTEXT://0.0.0.0:9092", lines);
    tree
}

/// The machine `b{node}`, whose broker has these lines and a ZooKeeper elsewhere.
fn broker_alone(node: u32, lines: &str) -> Tree {
    let tree = Tree::empty();
    tree.write("etc/hostname", format!("b{node}\n"));
    tree.write(
        "etc/b.properties",
        format!("broker.id={node}\nzookeeper.connect=zk:2181\nlog.dirs=/data/kafka\n{lines}"),
    );
    let unit = "[Service]\nExecStart=/opt/kafka/bin/kafka-server-start.sh /etc/b.properties\n";
    tree.write("etc/systemd/system/kafka.service", unit);
    tree
}

#[test]
fn brokers_with_kerberos_or_oauth_keep_their_listeners() {
    for more in [
        "sasl.mechanism.inter.broker.protocol=GSSAPI",
        "sasl.mechanism.inter.broker.protocol=OAUTHBEARER\nadvertised.listeners=SASL_PLAINTEXT://kafkanode1:9092",
        "sasl.kerberos.service.name=kafka\nlistener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT",
        // The name of the service is in the JAAS file.
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:kafka;User:admin;",
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=",
    ] {
        let lines = format!("listeners=SASL_PLAINTEXT://:9092\nsecurity.inter.broker.protocol=SASL_PLAINTEXT\n{more}");
        let ended = imported(&with_listeners(1, &lines));
        assert!(to_check(&ended).contains("adds the listener KAFKANODE"), "{}", ended.shown());
        assert!(!ended.out.contains("KAFKANODE"), "{}", ended.out);
        let listeners = property(&planned(&ended, "kafkanode1", Role::Kafka), "listeners");
        assert_eq!(listeners.as_deref(), Some("SASL_PLAINTEXT://:9092,KAFKANODE://127.0.0.1:9646"));
    }
}

#[test]
fn kerberos_is_found_by_the_protocol_of_a_listener_and_not_by_its_name() {
    let lines = "listeners=PLAINTEXT://:9093\nlistener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
    let ended = imported(&with_listeners(1, lines));
    assert!(to_check(&ended).contains("adds the listener KAFKANODE"), "{}", ended.shown());
}

#[test]
fn the_address_of_a_broker_is_that_of_the_listener_between_brokers() {
    for (name, choice) in [
        ("INTERNAL", "inter.broker.listener.name=internal"),
        ("PLAINTEXT", ""),
        ("SSL", "security.inter.broker.protocol=SSL"),
    ] {
        let brokers = [1, 2].map(|n| {
            let lines = format!(
                "{choice}\n\
                 listeners=EXTERNAL://:9094,{name}://:9092\n\
                 advertised.listeners=EXTERNAL://kafka.example.com:1909{n},{name}://10.0.1.{n}:9092\n\
                 listener.security.protocol.map=EXTERNAL:SSL,INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n"
            );
            broker_alone(n, &lines)
        });
        let config = read("b1", &joined(&brokers).out);
        let addresses: Vec<&str> = config.nodes.iter().map(|node| node.address.as_str()).collect();
        assert_eq!(addresses, ["10.0.1.1", "10.0.1.2"], "{name}");
    }
}

#[test]
fn a_load_balancer_between_the_brokers_stays_in_the_listeners_and_is_the_address_of_no_node() {
    for host in ["kafka.example.com", "192.0.2.7", "[2001:db8::7]"] {
        let advertised = |n| format!("PLAINTEXT://{host}:1909{n}");
        let lines = |n| format!("listeners=PLAINTEXT://:9092\nadvertised.listeners={}\n", advertised(n));
        // The files of such a node have no other address for its ZooKeeper server.
        let with_server = |n| {
            let tree = with_listeners(n, &lines(n));
            tree.append(SERVER, "\nzookeeper.connect=localhost:2181\n");
            tree.replace(ZOOKEEPER, &format!("=kafkanode{n}:"), "=0.0.0.0:");
            tree
        };
        let alone = [1, 2, 3].map(|n| broker_alone(n, &lines(n)));
        for (trees, prefix) in [(alone, "b"), ([1, 2, 3].map(with_server), "kafkanode")] {
            let ended = joined(&trees);
            assert!(to_check(&ended).contains("as behind a load balancer"), "{}", ended.shown());
            for n in 1..=3 {
                let name = format!("{prefix}{n}");
                assert_eq!(read(&name, &ended.out).this_node().address, name);
                assert_eq!(property(&planned(&ended, &name, Role::Kafka), "advertised.listeners"), Some(advertised(n)));
            }
        }
    }
}

#[test]
fn an_empty_list_of_advertised_listeners_is_refused_as_by_kafka() {
    let ended = broker_alone(1, "listeners=PLAINTEXT://b1:9092\nadvertised.listeners= \n").import(&[]);
    let shown = ended.shown();
    assert!(ended.code == 1 && shown.contains("the broker cannot start: remove this line"), "{shown}");
}

#[test]
fn kafka_node_prefers_a_plain_listener_only_if_other_nodes_reach_it() {
    let chosen = |nodes: u32, cluster: &str, mechanism: &str, binds: &str, advertises: &str| {
        let nodes: String = (1..=nodes).map(|n| format!("[[node]]\nname = 'k{n}'\nid = {n}\n")).collect();
        let text = format!(
            "{cluster}\n{nodes}[kafka.properties]\nlisteners = 'SASL_SSL://:9094,PLAINTEXT://{binds}:9092'\n\
             'advertised.listeners' = 'SASL_SSL://{{name}}:9094{advertises}'\n\
             'security.inter.broker.protocol' = 'SASL_SSL'\n'sasl.mechanism.inter.broker.protocol' = '{mechanism}'\n\
             'ssl.truststore.location' = '/etc/kafka/trust.p12'\n"
        );
        read("k1", &text).this_node().client_listener().expect("a listener").name.clone()
    };
    let (kraft, local, named) = ("cluster.id = 'a'", ",PLAINTEXT://localhost:9092", ",PLAINTEXT://{name}:9092");
    for (binds, advertises) in [("localhost", local), ("", local), ("127.0.0.1", named), ("[::1]", named), ("", "")] {
        assert_eq!(chosen(3, kraft, "PLAIN", binds, advertises), "SASL_SSL", "{binds} {advertises}");
    }
    assert_eq!(chosen(3, kraft, "PLAIN", "ip6-localhost", named), "SASL_SSL");
    assert_eq!(chosen(3, kraft, "PLAIN", "", named), "PLAINTEXT");
    assert_eq!(chosen(1, kraft, "PLAIN", "localhost", local), "PLAINTEXT");
    assert_eq!(chosen(3, "", "GSSAPI", "localhost", ""), "KAFKANODE");
    assert_eq!(chosen(3, kraft, "GSSAPI", "localhost", local), "PLAINTEXT", "the configuration stays valid");
}

#[test]
fn a_plain_listener_on_localhost_is_kept_with_a_warning_if_the_other_has_no_trust_store() {
    for (more, expected) in [
        ("", "PLAINTEXT"),
        ("'listener.name.other.ssl.truststore.location' = '/a.p12'", "PLAINTEXT"),
        ("'listener.name.ssl.ssl.truststore.location' = '/a.p12'", "SSL"),
        ("[kafka.client]\nproperties_file = '/a.properties'", "SSL"),
    ] {
        let nodes: String = (1..=3).map(|n| format!("[[node]]\nname = 'k{n}'\nid = {n}\n")).collect();
        let text = format!(
            "{nodes}[kafka.properties]\nlisteners = 'SSL://:9094,PLAINTEXT://localhost:9092'\n\
             'security.inter.broker.protocol' = 'SSL'\n{more}\n"
        );
        let config = read("k1", &text);
        assert_eq!(config.this_node().client_listener().expect("a listener").name, expected, "{more}");
        let warns = config.warnings.iter().any(|warning| warning.text.contains("[kafka] client.listener"));
        assert_eq!(warns, expected == "PLAINTEXT", "{more}");
    }
}
