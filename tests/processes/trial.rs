//! What `kafka-node try` refuses before it starts a node. `tests/kafka/cluster/trial.rs` runs it with Kafka.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::release::release;

/// Runs the command for a user whose home is `home`, and returns its error.
fn refusal(home: &Path, arguments: &[&str]) -> String {
    let java = home.join("java");
    fs::create_dir_all(java.join("bin")).expect("a directory");
    fs::write(java.join("bin/java"), "").expect("a file");
    fs::write(java.join("release"), "JAVA_VERSION=\"17.0.1\"").expect("a file");
    let mut command = Command::new("timeout");
    command.args(["60", env!("CARGO_BIN_EXE_kafka-node"), "try"]).args(arguments).current_dir(home);
    let output =
        command.env("HOME", home).env("JAVA_HOME", java).env_remove("XDG_CACHE_HOME").output().expect("it runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn each_port_in_use_is_named_with_its_process_before_kafka_is_unpacked() {
    let home = tempfile::tempdir().expect("a directory");
    let archive = release(home.path(), "4.4.0", |_| {}).display().to_string();
    // Below the ports that the kernel gives to other tests.
    for (port, taken) in [("29110", "127.0.0.1:29110"), ("29120", "127.0.0.2:29121"), ("29130", "127.0.0.3:29132")] {
        let _listener = TcpListener::bind(taken).expect("a port");
        let said = refusal(home.path(), &["--nodes", "3", "--port", port, "--kafka", &archive]);
        assert!(said.starts_with(&format!("error: {taken} is in use by ")), "{said}");
        assert!(said.contains("(pid ") && said.contains("--port"), "{said}");
    }
    assert!(!home.path().join(".cache/kafka-node/try/kafka-4.4.0").exists());
}

#[test]
fn an_unsuitable_directory_is_refused_and_stays_untouched() {
    let home = tempfile::tempdir().expect("a directory");
    fs::create_dir(home.path().join("mine")).expect("a directory");
    fs::write(home.path().join("mine/kafka-node.toml"), "mine").expect("a file");
    let said = refusal(home.path(), &["--dir", "mine", "--kafka", "none.tgz"]);
    assert!(said.contains("has files that are not of kafka-node try"), "{said}");
    assert_eq!(fs::read_dir(home.path().join("mine")).expect("a directory").count(), 1);
    let said = refusal(home.path(), &["--dir", ".cache/kafka-node/try/port-9092", "--kafka", "none.tgz"]);
    assert!(said.contains("choose another --dir"), "{said}");
    let archive = release(home.path(), "4.4.0", |_| {}).display().to_string();
    let said = refusal(home.path(), &["--dir", "12:30", "--port", "29180", "--kafka", &archive]);
    assert!(said.contains("choose a path without ':'"), "{said}");
}

#[test]
fn what_is_not_the_release_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    let archive = release(home.path(), "4.4.0", |_| {}).display().to_string();
    fs::write(home.path().join("page.tgz"), "<html>").expect("a file");
    for (port, kafka, expected) in [
        ("29140", "4.4", "there is no such file"),
        ("29150", "page.tgz", "it is a web page"),
        ("29160", "java", "it has no libs/kafka_*.jar"),
        ("29170", &archive, "its SHA-512 is"),
    ] {
        let said = refusal(home.path(), &["--port", port, "--kafka", kafka, "--sha512", &"0".repeat(128)]);
        assert!(said.contains(expected), "{said}");
    }
}
