//! The secrets in an operator's settings: written to the files of the JVMs, never printed, and known to the code that
//! masks logs.

use std::fmt::Write;

use kafka_node::config::Config;
use kafka_node::plan::{describe, describe_json, make};

use crate::builder::{facts, option, property, three_nodes};

/// Each secret contains `geheim`, which appears nowhere else.
fn confident() -> Config {
    let mut config = three_nodes();
    config.nodes[0].properties = vec![
        property("ssl.keystore.password", "geheim-1", 31),
        property("ssl.keystore.key", "-----BEGIN geheim-2", 32),
        property(
            "listener.name.sasl_ssl.plain.sasl.jaas.config",
            "x.PlainLoginModule required username=\"admin\" password=\"geheim-3\" user_admin=\"geheim-4\";",
            33,
        ),
        property("password.encoder.secret", "geheim-5", 34),
        property("password.encoder.iterations", "8192", 35),
        property("metric.reporters.url", "https://me:geheim-6@metrics/", 36),
    ];
    config.kafka.jvm_options = vec![
        option("-Djavax.net.ssl.trustStorePassword=geheim-7", 41),
        option("-javaagent:/opt/agent.jar=port=1,apiKey=geheim-8", 42),
    ];
    config.nodes[0].member_properties = vec![property("ssl.quorum.keyStore.password", "geheim-9", 51)];
    config.zookeeper.jvm_options =
        vec![option("-Dzookeeper.DigestAuthenticationProvider.superDigest=super:geheim-0", 52)];
    config
}

#[test]
fn a_plan_shows_no_secret_and_writes_each() {
    let plan = make(confident(), facts("11.0.24"));
    let mut shown = describe(&plan);
    write!(shown, "{plan:?}{}", describe_json(&plan)).expect("text");
    let leak = shown.find("geheim").map(|at| &shown[at.saturating_sub(80)..(at + 20).min(shown.len())]);
    assert_eq!(leak, None);
    assert!(shown.contains("ssl.keystore.password=…"));
    let written: String =
        plan.services.iter().flat_map(|service| &service.files).map(|file| file.text.as_str()).collect();
    let given: String = plan.services.iter().flat_map(|service| &service.args).map(|arg| arg.text.as_str()).collect();
    for number in 0..10 {
        assert!(format!("{written}{given}").contains(&format!("geheim-{number}")), "geheim-{number} reaches no JVM");
    }
}

#[test]
fn a_plan_shows_only_values_that_are_known_to_be_harmless() {
    let mut config = three_nodes();
    config.nodes[0].properties = vec![property("plugin.zugang", "geheim", 31), property("plugin.region", "west", 32)];
    config.kafka.jvm_options = vec![option("-Dagent.tenant=geheim", 41)];
    config.kafka.environment =
        vec![property("any_name", "geheim", 51), property("B", "/geheim", 52), property("MALLOC_ARENA_MAX", "4", 53)];
    let plan = make(config, facts("11.0.24"));
    for shown in [describe(&plan), describe_json(&plan).to_string()] {
        assert!(!shown.contains("geheim") && shown.contains("region=west") && shown.contains("ARENA_MAX=4"), "{shown}");
    }
}

#[test]
fn the_values_that_a_log_must_not_show_are_known() {
    let values = confident().secret_values();
    for number in (0..10).filter(|number| *number != 6) {
        let secret = format!("geheim-{number}");
        assert!(values.iter().any(|value| value.contains(&secret)), "{secret}: {values:?}");
    }
    for alone in ["geheim-3", "geheim-4", "geheim-8"] {
        assert!(values.iter().any(|value| value == alone), "{alone}: {values:?}");
    }
    assert!(
        !values.iter().any(|value| ["admin", "8192", "x.PlainLoginModule"].contains(&value.as_str())),
        "{values:?}"
    );
    assert!(values.windows(2).all(|two| two[0].len() >= two[1].len()), "the longest goes first: {values:?}");
}
