//! Controllers with TLS and SASL: what is rendered for them and for the brokers, and what is refused.

use std::collections::BTreeMap;

use kafka_node::config::{self, Config, ConfigError};
use kafka_node::model::Role;
use kafka_node::plan::make;
use kafka_node::plan::properties::parse;

use crate::builder::facts;

const CLUSTER: &str = r#"
cluster.id = "MkU3OEVBNTcwNTJENDM2Qg"
[[node]]
name = "a"
id = 1
properties = { "ssl.keystore.location" = "/a.p12", "broker.rack" = "r" }
[kafka.properties]
"ssl.key.password" = "secret"
"ssl.truststore.location" = "/trust.jks"
"sasl.enabled.mechanisms" = "SCRAM-SHA-512"
"listener.name.quorum.plain.sasl.jaas.config" = "login"
"authorizer.class.name" = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
"super.users" = "User:broker"
"#;
const SASL: &str = "controller.listener = 'QUORUM:SASL_SSL'\n";
const TLS: &str = "controller.listener = 'CONTROLLER:SSL'\n";

fn read(main: &str, more: &str) -> Result<Config, ConfigError> {
    config::read(&[("kafka-node.toml".to_owned(), main), ("more.toml".to_owned(), more)], Some("a"), &[])
}

fn rendered(role: Role, more: &str) -> BTreeMap<String, String> {
    let plan = make(read(CLUSTER, more).unwrap_or_else(|error| panic!("{error}")), facts("17.0.15"));
    parse(plan.service(role).expect("the service").files[0].text.as_bytes()).into_iter().collect()
}

#[test]
fn a_secured_controller_gets_the_stores_and_the_login_of_its_broker() {
    for role in [Role::Controller, Role::Kafka] {
        let file = rendered(role, SASL);
        assert_eq!(file["controller.listener.names"], "QUORUM");
        assert!(file["listener.security.protocol.map"].ends_with(",QUORUM:SASL_SSL"), "{file:?}");
        assert_eq!(file["sasl.mechanism.controller.protocol"], "PLAIN");
        assert_eq!(file["listener.name.quorum.plain.sasl.jaas.config"], "login");
        assert_eq!(file["ssl.keystore.location"], "/a.p12");
        assert_eq!(file["sasl.enabled.mechanisms"], if role == Role::Kafka { "SCRAM-SHA-512" } else { "PLAIN" });
        assert_eq!(file.contains_key("broker.rack"), role == Role::Kafka);
    }
    let plain = rendered(Role::Controller, "");
    assert!(!plain.keys().any(|key| key.contains("ssl.") || key.contains("sasl.")), "{plain:?}");
}

#[test]
fn a_controller_with_its_own_key_store_gets_no_tls_setting_of_the_broker() {
    let own = "[controller.properties]\n'ssl.keystore.location' = '/{id}.p12'\n'ssl.truststore.location' = '/c.jks'";
    let file = rendered(Role::Controller, &format!("{TLS}{own}"));
    assert_eq!((file["ssl.keystore.location"].as_str(), file.get("ssl.key.password")), ("/1001.p12", None));
}

#[test]
fn no_controller_gets_anonymous_as_a_super_user() {
    for more in ["", TLS, SASL] {
        assert_eq!(rendered(Role::Controller, more)["super.users"], "User:broker", "{more}");
        let warnings = read(CLUSTER, more).expect("valid").warnings;
        assert_eq!(warnings.iter().any(|it| it.text.contains("as User:ANONYMOUS")), more != SASL, "{warnings:?}");
    }
}

#[test]
fn a_controller_that_had_anonymous_keeps_it_until_the_operator_decides() {
    let own_list = |users: &str| format!("controller.properties.'super.users' = '{users}'");
    for (more, users, is_kept) in [
        (String::new(), "User:broker;User:ANONYMOUS", true),
        (TLS.to_owned(), "User:broker;User:ANONYMOUS", true),
        (format!("{SASL}controller.second_listener = 'CONTROLLER:PLAINTEXT'"), "User:broker;User:ANONYMOUS", true),
        (SASL.to_owned(), "User:broker", false),
        (format!("{TLS}controller.properties.'ssl.client.auth' = 'required'"), "User:broker", false),
        (own_list("User:ANONYMOUS"), "User:ANONYMOUS", false),
        (own_list("User:me"), "User:me", false),
    ] {
        let config = read(CLUSTER, &more).expect("valid").keeping_anonymous();
        assert_eq!(config.open_controller().is_some(), is_kept, "{more}");
        assert_eq!(config.origin.config().expect("valid"), config, "a child has the same");
        let plan = make(config, facts("17.0.15"));
        let of = |role| BTreeMap::from_iter(parse(plan.service(role).expect("a JVM").files[0].text.as_bytes()));
        assert_eq!(
            (of(Role::Controller)["super.users"].as_str(), of(Role::Kafka)["super.users"].as_str()),
            (users, "User:broker")
        );
    }
}

#[test]
fn a_second_listener_is_open_but_not_used() {
    let file = rendered(Role::Controller, "controller.second_listener = 'QUORUM:SASL_SSL'");
    assert_eq!(file["listeners"], "CONTROLLER://a:9093,QUORUM://a:9095");
    assert_eq!(file["controller.listener.names"], "CONTROLLER,QUORUM");
    assert_eq!(file["controller.quorum.voters"], "1001@a:9093");
}

#[test]
fn listeners_that_cannot_work_are_refused() {
    let mechanism = format!("{SASL}kafka.properties.'sasl.mechanism.controller.protocol'");
    for (without, more, expected) in [
        ("#", format!("{mechanism} = 'SCRAM-SHA-512'"), "only after they have elected a leader"),
        ("#", format!("{mechanism} = 'GSSAPI'"), "cannot log in to the controllers"),
        ("#", "controller.listener = 'SASL_SSL'".to_owned(), "expected a name and a security protocol"),
        ("#", "controller.listener = 'PLAINTEXT:PLAINTEXT'".to_owned(), "both have a listener PLAINTEXT"),
        ("#", "controller.second_listener = 'CONTROLLER:SSL'".to_owned(), "have the same name"),
        ("#", "controller.second_listener = 'B:SSL'\ncontroller.port = 9095".to_owned(), "both use port 9095"),
        (
            "#",
            format!(
                "{TLS}kafka.properties.'listener.security.protocol.map' = 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT'"
            ),
            "two settings disagree: [controller] has the listener CONTROLLER:SSL",
        ),
        ("keystore", TLS.to_owned(), "has no key store"),
        ("truststore", TLS.to_owned(), "has no trust store"),
        ("jaas", SASL.to_owned(), "has no login"),
    ] {
        let main: Vec<&str> = CLUSTER.lines().filter(|line| !line.contains(without)).collect();
        let error = read(&main.join("\n"), &more).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
