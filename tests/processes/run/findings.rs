//! `kafka-node check` reports what its parts find about plugins, logins and passwords.

use std::fs;

use serde_json::Value;

use crate::node::Node;

/// A zip file without files.
const EMPTY_JAR: &[u8] = b"PK\x05\x06\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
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
    for jar in fs::read_dir(node.path("kafka/libs")).expect("the jars").flatten() {
        fs::write(jar.path(), EMPTY_JAR).expect("written");
    }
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
