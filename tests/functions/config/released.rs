//! Later releases accept every configuration that an earlier release accepted. A warning says which value is used.

use kafka_node::config::Config;

use super::cases::{accepted, listening, read_text};

const NODE: &str = "[[node]]\nname = \"kafkanode1\"\nid = 1\n";

/// The warnings, without those that every small cluster gets.
fn warnings(config: &Config) -> Vec<String> {
    let texts = config.warnings.iter().map(|warning| format!("{}: {}", warning.place, warning.text));
    texts.filter(|text| !text.starts_with(": ")).collect()
}

#[test]
fn brokers_talk_through_another_listener_than_the_one_at_port() {
    let config = accepted("brokers-by-ssl.toml");
    let node = config.this_node();
    assert_eq!(listening(node), "PLAINTEXT://0.0.0.0:19092 as kafkanode1:19092, SSL://0.0.0.0:9093 as kafkanode1:9093");
    assert_eq!(node.client_listener().map(|listener| listener.bind.port), Some(19092));
    assert_eq!(warnings(&config), [""; 0]);
}

#[test]
fn a_file_of_one_machine_says_nothing_of_the_others() {
    let config = accepted("of-one-machine.toml");
    let [a, b, c] = &config.nodes[..] else { panic!("three nodes") };
    assert_eq!(
        [a, b, c].map(listening),
        [
            "PLAINTEXT://0.0.0.0:9092 as kafkanode1:9092",
            "PLAINTEXT://0.0.0.0:9092 as b2.example.com:9092",
            "PLAINTEXT://0.0.0.0:9092 as kafkanode3:9092"
        ]
    );
    let value = |key: &str| b.properties.iter().find(|property| property.key == key).map(|it| it.value.as_str());
    assert_eq!(value("ssl.keystore.password"), Some("a{name}b"), "a password is no template");
    assert_eq!(value("some.reporter.prefix"), Some("${name}.kafkanode2"), "a variable of another program stays");
    assert_eq!(b.member_properties, []);
    assert_eq!(config.http.listen, "", "the page gives way");
    let said = warnings(&config).join("\n");
    for words in [
        "the property \"peerType\" has no effect",
        "the property \"reconfigEnabled\" has no effect",
        "bind has no effect",
    ] {
        assert!(said.contains(words), "no {words} in\n{said}");
    }
}

#[test]
fn a_port_that_nobody_wrote_makes_no_file_invalid() {
    for (taken, served) in [
        ("[zookeeper]\nclient_port = 9645", ""),
        ("[kafka.properties]\nlisteners = \"PLAINTEXT://:9092,SSL://:9645\"", ""),
        ("[zookeeper]\nclient_port = 9645\n[http]\nlisten = \"9646\"", "127.0.0.1:9646"),
        ("[kafka]\nport = 9093", "127.0.0.1:9645"),
    ] {
        let config = read_text(&format!("{NODE}{taken}")).expect("accepted");
        assert_eq!(config.http.listen, served, "{taken}");
        let said = config.warnings.iter().any(|warning| warning.text.contains("page and the metrics are off"));
        assert_eq!(said, served.is_empty(), "{taken}: {:#?}", config.warnings);
    }
}

#[test]
fn listeners_that_kafka_refuses_are_warned_of() {
    for properties in [
        "listeners = \"PLAINTEXT://:9092,EXTERNAL://:9094\"",
        "\"security.inter.broker.protocol\" = \"SSL\"",
        "listeners = \"PLAINTEXT://:9092,9093\"",
        "\"listener.security.protocol.map\" = \"SSL:SSL\"",
    ] {
        let config = read_text(&format!("{NODE}[kafka.properties]\n{properties}\n")).expect("accepted");
        assert!(config.this_node().client_listener().is_some(), "{properties}");
        let said = config.warnings.iter().any(|warning| warning.text.contains("Kafka does not start"));
        assert!(said, "{properties}: {:#?}", config.warnings);
    }
}

#[test]
fn what_controllers_decide_is_said_to_them_too() {
    let cluster = "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n";
    let given = |properties: &str| {
        let config = read_text(&format!("{cluster}{NODE}{properties}")).expect("accepted");
        let given = config.this_node().member_properties.iter().map(|it| format!("{}={}", it.key, it.value));
        given.collect::<Vec<_>>()
    };
    let of_brokers = "[kafka.properties]\n\"delete.topic.enable\" = false\n\"num.io.threads\" = 16\n\"log.retention.hours\" = 24\n\
                      \"acme.limit\" = 3\n";
    assert_eq!(given(of_brokers), ["delete.topic.enable=false", "log.retention.hours=24"]);
    let policy = format!("{of_brokers}\"create.topic.policy.class.name\" = \"acme.Policy\"\n");
    assert_eq!(given(&policy)[0], "acme.limit=3", "a policy reads its own properties");
    let authorizer = format!(
        "{of_brokers}\"authorizer.class.name\" = \"org.apache.kafka.metadata.authorizer.StandardAuthorizer\"\n"
    );
    let users = |more: &str| given(&format!("{authorizer}{more}")).into_iter().find(|it| it.starts_with("super.users"));
    assert_eq!(users(""), None);
    assert_eq!(users("\"super.users\" = \"User:admin;\"").as_deref(), Some("super.users=User:admin;"));
    let own = "[controller.properties]\n\"super.users\" = \"User:me\"";
    assert_eq!(users(own).as_deref(), Some("super.users=User:me"), "what is said to controllers alone counts");
}

#[test]
fn a_host_that_a_config_provider_supplies_is_accepted() {
    for (properties, expected) in [
        ("listeners = \"PLAINTEXT://${env:HOST}:9092\"", "PLAINTEXT://0.0.0.0:9092 as kafkanode1:9092"),
        (
            "\"advertised.listeners\" = \"PLAINTEXT://${file:/etc/kafka/hosts:public}:9092\"",
            "PLAINTEXT://0.0.0.0:9092 as kafkanode1:9092",
        ),
    ] {
        let config = read_text(&format!("{NODE}[kafka.properties]\n{properties}\n")).expect("accepted");
        assert_eq!(listening(config.this_node()), expected, "{properties}");
        assert_eq!(warnings(&config), [""; 0], "{properties}");
    }
}
