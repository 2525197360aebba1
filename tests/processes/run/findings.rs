//! `kafka-node check` reports what its parts find about jars, plugins, logins and passwords.

use std::fs;

use serde_json::Value;

use crate::node::{Node, until};

const BROKER: &str = r#"
[[node]]
name = "n104"
address = "127.0.34.104"
id = 1
[kafka]
bind = "address"
advertised = "address"
jvm_options = ["-Djava.io.tmpdir=/nowhere", "-Djava.security.auth.login.config=/nowhere/jaas.conf"]
[kafka.properties]
"metric.reporters" = "com.example.Reporter"
"ssl.key.password" = "kafka"
"#;

#[test]
fn check_reports_plugins_libraries_logins_and_passwords() {
    let node = Node::new(104, "");
    fs::create_dir(node.path("conf.d")).and_then(|()| fs::write(node.path("conf.d/a.toml"), BROKER)).expect("written");
    let (out, errors, _) = node.cli(&["check", "--json"]);
    let report: Value = serde_json::from_str(&out).expect(&errors);
    for (code, weight) in [
        ("plugin-class-missing", "refuse"),
        ("login-invalid", "refuse"),
        ("tmp-noexec", "warn"),
        ("secret-guessable", "warn"),
    ] {
        let found = report["findings"].as_array().expect("a list").iter().find(|finding| finding["code"] == code);
        assert_eq!(found.and_then(|finding| finding["weight"].as_str()), Some(weight), "{code}: {out}");
    }
}

#[test]
fn a_damaged_jar_is_named_by_check_and_after_the_exit_that_it_causes() {
    let mut node = Node::new(159, "say-stderr Error: Could not find or load main class a.B\nexit 1 0");
    let jar = node.path("kafka/libs/zookeeper-3.5.8.jar");
    fs::write(&jar, "PK").expect("written");
    let words = format!("a jar is damaged: {}: it is truncated at 2 bytes", jar.display());
    let checked = node.cli(&["check"]).0;
    assert!(checked.contains(&format!("warning: jar-damaged: {words}")), "{checked}");
    node.run();
    let status = node.status_with("an exit", |status| status["services"]["zookeeper"]["last_exit"].is_object());
    assert_eq!(status["services"]["zookeeper"]["last_exit"]["cause"], "jar-damaged", "{status}");
    for text in [&|| node.cli(&["status"]).0, &|| node.cli(&["why"]).0, &|| node.log()] as [&dyn Fn() -> String; 3] {
        until("the jar", || text().contains(&words).then_some(()), text);
    }
}
