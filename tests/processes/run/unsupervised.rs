//! The history of a node whose JVMs went down without a supervisor. The stop that holds a reboot needs a systemd that
//! says so: `tests/system/root_commands.rs` has one.

use std::fs;

use serde_json::Value;

use crate::node::{Node, is_running, kill, until};

#[test]
fn a_sweep_after_a_power_loss_does_not_hide_it() {
    let mut node = Node::new(205, "");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    let history = || fs::read_to_string(node.path("state/history")).unwrap_or_default();
    until("the entry of the start", || history().contains("supervisor-start").then_some(()), || node.log());
    let file = node.path("state/history");
    node.crash();
    kill(jvm, "KILL");
    until("the exit of the JVM", || (!is_running(jvm)).then_some(()), String::new);
    let before = fs::read_to_string(&file).expect("the history");
    fs::write(&file, before.replace("\"boot\":\"", "\"boot\":\"lost-")).expect("written");

    assert_eq!(node.cli(&["sweep", "--now"]).2, 0);
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let causes = || {
        let history = fs::read_to_string(&file).ok()?;
        let entries = history.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let entries = entries.filter(|entry| entry["kind"] == "stop" || entry["kind"] == "supervisor-start");
        let causes = Vec::from_iter(entries.map(|entry| entry["cause"].as_str().unwrap_or_default().to_owned()));
        causes.last()?.starts_with("after-").then_some(causes)
    };
    assert_eq!(until("the entry of the next start", causes, || node.log()), ["first", "after-power-loss"]);
}
