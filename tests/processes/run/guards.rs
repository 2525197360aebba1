//! What holds back a start: only the service that has the problem, and only until it is repaired or overridden.

use std::fs;

use serde_json::Value;

use crate::node::{Node, until};

fn configure(node: &Node, text: &str) {
    fs::create_dir_all(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/a.toml"), text.replace("ROOT/", &node.path("").display().to_string()))
        .expect("written");
}

fn is_ready(status: &Value) -> bool {
    status["node"]["ready"] == true
}

fn waits_for(node: &Node, text: &str) -> Value {
    node.status_with(text, |status| status["waiting_for"].to_string().contains(text))
}

fn stop(node: &mut Node) {
    node.terminate();
    assert_eq!(node.end(), 0, "{}", node.log());
}

#[test]
fn data_of_another_server_holds_the_start_until_it_is_corrected() {
    let mut node = Node::new(9, "");
    fs::write(node.path("data/myid"), "7\n").expect("written");
    node.run();
    waits_for(&node, "myid contains");
    assert_eq!(fs::read_to_string(node.path("data/myid")).expect("there"), "7\n");
    let (found, _, code) = node.cli(&["check"]);
    assert!(found.contains("refused: zookeeper: identity-myid") && code == 1, "{found}");
    fs::write(node.path("data/myid"), "9\n").expect("written");
    node.status_with("ready", is_ready);
    stop(&mut node);
}

#[test]
fn the_file_that_the_status_names_overrides_a_guard() {
    let mut node = Node::new(121, "");
    fs::create_dir(node.path("data/version-2")).expect("made");
    fs::write(node.path("data/version-2/log.1"), "").expect("written");
    node.run();
    let file = node.path("run/ignore-zookeeper-log-empty");
    waits_for(&node, &format!("to start anyway: touch {}", file.display()));
    fs::write(file, "").expect("written");
    node.status_with("ready", is_ready);
    until("a warning", || node.log().contains("overrides this check").then_some(()), || node.log());
    stop(&mut node);
}

#[test]
fn a_refused_option_is_an_invalid_configuration_only_until_the_node_was_ready() {
    let (mut node, refused) = (Node::new(122, ""), "zookeeper.jvm_options = ['-XX:+FakeRefuses']\n");
    configure(&node, refused);
    node.run();
    assert_eq!(node.end(), 78);
    configure(&node, "");
    node.run();
    node.status_with("ready", is_ready);
    stop(&mut node);
    // With another directory, the JVM cannot go back to its former settings.
    fs::create_dir(node.path("other")).expect("made");
    configure(&node, &format!("{refused}zookeeper.data_dir = 'ROOT/other'"));
    node.run();
    waits_for(&node, "backoff");
    stop(&mut node);
}

#[test]
fn a_service_starts_when_its_secret_arrives() {
    let mut node = Node::new(123, "");
    configure(&node, "zookeeper.properties.'x.password' = { credential = 'absent' }");
    node.run();
    assert_eq!(node.end(), 78, "systemd passes no credential later");
    configure(&node, "zookeeper.properties.'x.password' = { file = 'ROOT/password' }");
    node.run();
    waits_for(&node, "cannot read the value of x.password");
    assert!(!node.path("run/zookeeper.properties").exists());
    fs::write(node.path("new"), "from-a-file")
        .and_then(|()| fs::rename(node.path("new"), node.path("password")))
        .expect("written");
    node.status_with("ready", is_ready);
    assert!(
        fs::read_to_string(node.path("run/zookeeper.properties")).expect("read").contains("x.password=from-a-file")
    );
    stop(&mut node);
}

#[test]
fn zookeeper_is_supervised_while_the_broker_waits_for_a_secret() {
    let mut node = Node::new(124, "");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text.replace("[\"zookeeper\"]", "[\"zookeeper\", \"kafka\"]"))
        .expect("written");
    fs::create_dir(node.path("logs")).expect("made");
    let broker = "[kafka]\nheap = '256m'\nbind = 'address'\nadvertised = 'address'\nlog_dirs = ['ROOT/logs']\n";
    configure(&node, &format!("{broker}properties.'x.password' = {{ file = 'ROOT/password' }}"));
    let mut pids = Vec::new();
    for is_last in [false, true] {
        node.run();
        let status = node.status_with("ZooKeeper ready", |status| status["services"]["zookeeper"]["state"] == "ready");
        pids.push(node.jvm(&status));
        assert!(waits_for(&node, "cannot read the value of x.password")["services"]["kafka"]["pid"].is_null());
        if is_last { stop(&mut node) } else { node.crash() }
    }
    assert_eq!(pids[0], pids[1]);
}

#[test]
fn a_broker_waits_for_the_file_of_a_reference_in_a_secret() {
    let mut node = Node::new(226, "");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text.replace("[\"zookeeper\"]", "[\"zookeeper\", \"kafka\"]"))
        .expect("written");
    fs::create_dir(node.path("logs")).expect("made");
    configure(
        &node,
        "[kafka]\nheap = '256m'\nbind = 'address'\nadvertised = 'address'\nlog_dirs = ['ROOT/logs']\n[kafka.properties]\n\
         'config.providers' = 'f'\n'x.password' = '${f:ROOT/late:k}'\n\
         'config.providers.f.class' = 'org.apache.kafka.common.config.provider.FileConfigProvider'\n",
    );
    node.run();
    let is_held = |status: &Value| status["waiting_for"].to_string().contains("ignore-reference-unresolved");
    for (file, text) in [("late", "k=v\n"), ("run/ignore-reference-unresolved", "")] {
        node.status_with("held", |status| is_held(status) && status["services"]["zookeeper"]["state"] == "ready");
        fs::write(node.path(file), text).expect("written");
        node.status_with("released", |status| !is_held(status));
        stop(&mut node);
        fs::remove_file(node.path(file)).expect("removed");
        if file == "late" {
            node.run();
        }
    }
}

#[test]
fn a_node_starts_although_its_lock_file_takes_no_write() {
    let mut node = Node::new(251, "");
    fs::create_dir(node.path("state")).expect("made");
    std::os::unix::fs::symlink("/dev/full", node.path("state/supervisor.lock")).expect("linked");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    node.terminate();
    assert_eq!(node.end(), 0);
}
