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
