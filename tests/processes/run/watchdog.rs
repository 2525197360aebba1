//! `kafka-node watchdog` on its own node: without a supervisor, a quorum, a valid configuration or a working disk.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::node::{Node, kill};

#[track_caller]
fn check(node: &Node, args: &[&str], code: i32, expected: &str) {
    let (out, err, exit) = node.cli(args);
    assert!(exit == code && (out.contains(expected) || err.contains(expected)), "{args:?}: {exit}\n{out}{err}");
}

/// Waits until the node is ready with this reason for a watchdog that is off; with `None`, until it is on.
fn off_because(node: &Node, because: Option<&str>) -> Value {
    node.status_with(&format!("watchdog off because {because:?}"), |status| {
        status["node"]["ready"] == true && status["watchdog"]["off"]["because"].as_str() == because
    })
}

fn reload(node: &Node) {
    let first_event = |status: &Value| status["events"][0]["at"].as_str().map(str::to_owned);
    let before = first_event(&node.status());
    kill(node.pid(), "HUP");
    node.status_with("the next supervisor", |status| first_event(status) > before);
}

#[test]
fn the_switch_works_without_a_supervisor_and_survives_reload_and_crash() {
    let mut node = Node::new(171, "");
    check(&node, &["watchdog", "off", "--because", "heap \"dump\""], 0, "does not run on this node");
    node.run();
    let status = off_because(&node, Some("heap \"dump\""));
    check(&node, &["status"], 0, "the watchdog is off on this node since");
    check(&node, &["why"], 0, "heap \"dump\"");
    let mut http = TcpStream::connect((node.address(), 9645)).expect("the server");
    let mut metrics = String::new();
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").and_then(|()| http.read_to_string(&mut metrics)).expect("metrics");
    assert!(
        metrics.contains("kafka_node_watchdog_off 1") && metrics.contains(r#"because="heap \"dump\"""#),
        "{metrics}"
    );
    reload(&node);
    assert_eq!(node.status()["watchdog"], status["watchdog"]);
    // A crashed JVM is still restarted.
    kill(node.jvm(&status), "KILL");
    node.status_with("a restart", |status| status["services"]["zookeeper"]["restarts"] == 1);
    check(&node, &["watchdog", "off", "--because", "peak"], 0, "peak");
    off_because(&node, Some("peak"));
    node.crash();
    node.run();
    off_because(&node, Some("peak"));
    check(&node, &["watchdog", "on"], 0, "watchdog: on");
    assert!(!node.path("state/watchdog-off").exists());
    check(&node, &["watchdog", "off", "--for", "2s", "--because", "short"], 0, " until ");
    off_because(&node, None);
}

#[test]
fn the_switch_works_with_a_typing_error_and_the_key_is_a_switch_of_its_own() {
    let mut node = Node::new(172, "");
    node.run();
    off_because(&node, None);
    let file = node.path("kafka-node.toml");
    let good = fs::read_to_string(&file).expect("the configuration");
    fs::write(&file, format!("{good}[oops\n")).expect("written");
    check(&node, &["watchdog", "off", "--cluster", "--because", "peak"], 78, "the watchdog is off on this node");
    off_because(&node, Some("peak"));
    node.crash();
    check(&node, &["watchdog", "off", "--because", "no supervisor"], 0, "does not run on this node");
    fs::write(&file, &good).expect("written");
    node.run();
    off_because(&node, Some("no supervisor"));
    fs::write(&file, good.replace("[watchdog]\n", "[watchdog]\nenabled = false\n")).expect("written");
    reload(&node);
    check(&node, &["watchdog", "on"], 1, "set [watchdog] enabled = true");
    off_because(&node, Some("[watchdog] enabled = false"));
    fs::write(&file, &good).expect("written");
    reload(&node);
    off_because(&node, None);
}

#[test]
fn damaged_files_and_a_failing_disk_stop_neither_the_node_nor_the_switch() {
    let mut node = Node::new(173, "");
    fs::create_dir(node.path("state")).expect("made");
    for file in ["state/watchdog-off", "state/interventions"] {
        fs::write(node.path(file), b"\xff{").expect("written");
    }
    node.run();
    let status = node.status_with("ready", |status| status["node"]["ready"] == true);
    assert!(status["events"].to_string().contains("interventions is not JSON"), "{status}");
    check(&node, &["watchdog", "status"], 0, "watchdog-off is not JSON");
    check(&node, &["watchdog", "on"], 0, "watchdog: on");
    // A directory in the place of the temporary file makes each write fail.
    let obstacle = node.path("state/.watchdog-off.new");
    fs::create_dir(&obstacle).expect("made");
    check(&node, &["watchdog", "off", "--because", "peak"], 1, "in effect, but could not be stored");
    assert!(off_because(&node, Some("peak"))["watchdog"]["unsaved"].is_string());
    fs::remove_dir(obstacle).expect("removed");
    node.status_with("stored", |status| {
        status["watchdog"]["off"].is_object() && status["watchdog"]["unsaved"].is_null()
    });
    assert!(node.path("state/watchdog-off").exists());
}

#[test]
fn a_write_back_that_only_reports_does_not_blame_its_key() {
    let mut node = super::access::kraft_node(197, "['kafka', 'controller']", "combined = true");
    fs::write(node.path("run/start-empty"), "").expect("written");
    check(&node, &["actions", "report", "write-back", "--because", "an import"], 0, "only report on this node");
    node.run();
    let status = node.status_with("a broker", |status| status["figures"]["write_back"].is_object());
    assert!(status["figures"]["write_back"]["reason"].to_string().contains("write-back only reports"), "{status}");
}

#[test]
fn invalid_arguments_switch_nothing() {
    let node = Node::new(174, "");
    let long = "x".repeat(501);
    for args in [
        &["--for", "2h"][..],
        &["--because", " \n"],
        &["--because", &long],
        &["--because", "x", "--for", "2"],
        &["--because", "x", "--for", "0s"],
        &["--because", "x", "--for", "infinity"],
    ] {
        check(&node, &[&["watchdog", "off"], args].concat(), 2, "error: ");
    }
    check(&node, &["watchdog", "--json", "off", "--because", "peak"], 2, "--json is only for watchdog status");
    check(&node, &["watchdog", "--json"], 0, "\"off\": null");
    check(&node, &["watchdog"], 0, "watchdog: on");
}

#[test]
fn single_actions_report_by_the_file_and_by_a_command_and_the_history_has_the_order() {
    let mode = |status: &Value, name: &str| {
        let all = status["actions"].as_array().expect("the actions");
        all.iter().find(|it| it["name"] == name).expect("an action")["mode"].clone()
    };
    let mut node = Node::new(229, "");
    check(&node, &["actions", "report", "restart-exited", "--because", "x"], 2, "cannot be set to report");
    check(&node, &["actions", "report", "all", "--because", &"x".repeat(500)], 0, "does not run on this node");
    check(&node, &["actions"], 0, "only reporting: kafka-node actions report by ");
    node.run();
    let status = off_because(&node, None);
    assert_eq!(["brake", "restart-exited"].map(|name| mode(&status, name)), ["reports", "acts"]);
    check(&node, &["status"], 0, "automatic actions only report");
    check(&node, &["actions", "report", "all", "--because", &"\"".repeat(500)], 0, "only report on this node");
    check(&node, &["actions", "act", "all"], 0, "act on this node");
    assert!(!node.path("state/watchdog-off").exists());
    check(&node, &["actions", "act", "brake"], 0, "nothing was changed");
    check(&node, &["actions", "report", "brake", "--for", "1h", "--because", "a peak"], 0, "--cluster switches all");
    check(&node, &["actions", "report", "brake", "--for", "1s", "--because", "an import"], 0, "shortens the switch");
    node.status_with("the end of the switch", |status| mode(status, "brake") == "acts");
    node.status_with("the order in the history", |_| node.cli(&["history"]).0.contains(": an import"));
    node.status_with("its end in the history", |_| node.cli(&["history"]).0.contains("is over for: brake"));

    let file = node.path("kafka-node.toml");
    let text = fs::read_to_string(&file).expect("the configuration");
    fs::write(&file, text + "\n[actions]\ntake-out = 'report'\n").expect("written");
    reload(&node);
    let reloaded = off_because(&node, None);
    assert_eq!(["take-out", "restart-hung"].map(|name| mode(&reloaded, name)), ["reports", "acts"]);
    assert_eq!(node.jvm(&reloaded), node.jvm(&status));
    check(&node, &["actions", "act", "take-out"], 1, "still only reporting: [actions] take-out");
    check(&node, &["actions", "act", "take-out"], 1, "help: change that in kafka-node.toml");

    kill(node.jvm(&status), "KILL");
    node.status_with("its record", |_| node.cli(&["actions", "--since", "1h"]).0.contains("restart-exited  acted"));
}
