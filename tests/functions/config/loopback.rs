//! When a broker gets kafka-node's own listener.

use super::cases::read_text;

const KERBEROS: &str = "[kafka.properties]\nlisteners = \"SASL_SSL://:9092\"\nsecurity.inter.broker.protocol = \"SASL_SSL\"\n\
    sasl.mechanism.inter.broker.protocol = \"GSSAPI\"\n[[node]]\nname = \"kafkanode1\"\nid = 1\n";

#[test]
fn the_listener_is_added_only_if_kafka_node_has_no_other() {
    let bind = |text: &str| read_text(text).expect(text).this_node().loopback_listener().map(|it| it.bind.to_string());
    assert_eq!(bind(KERBEROS).as_deref(), Some("127.0.0.1:9646"));
    assert_eq!(bind(&KERBEROS.replace("GSSAPI", "PLAIN")), None);
    assert_eq!(bind(&KERBEROS.replace(":9092", ":9094,PLAINTEXT://:9092")), None);
    assert_eq!(bind(&format!("{KERBEROS}[kafka.client]\nproperties_file = \"/a\"")), None);
}

#[test]
fn a_cluster_that_cannot_work_with_the_listener_is_refused() {
    for (more, expected) in [
        ("[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"", "cannot log in"),
        ("[[node]]\nname = \"b\"\nid = 2\nroles = [\"zookeeper\"]", "had a broker, but b has none: give it one"),
        (
            "roles = [\"kafka\"]\n[[node]]\nname = \"b\"\nid = 2\nroles = [\"zookeeper\"]",
            "b has none: leave the ZooKeeper servers out",
        ),
        ("[kafka.client]\nloopback_port = 9092", "client.loopback_port both use port 9092"),
    ] {
        let error = read_text(&format!("{KERBEROS}{more}")).expect_err(more).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
