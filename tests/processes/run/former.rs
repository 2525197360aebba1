//! A JVM that does not start with changed settings goes back to its former ones.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kafka_node::supervisor::{Change, may_go_back};
use serde_json::Value;

use crate::node::{Node, kill, until};

/// Fails with the property `fails`, and is slow with `slow`.
const SCRIPT: &str = "if fails= then refuse\nif fails= then exit 2 50\n\
    if fails= then say [2026-01-01 10:00:00,000] ERROR Invalid config, exiting abnormally (QuorumPeerMain)\n\
    if fails= then say Caused by: java.lang.IllegalArgumentException: fails is not a number\n\
    if slow= then refuse\n";
const FAILS: &str = "zookeeper.properties.fails = 1\n";

fn edit(node: &Node, text: &str) {
    fs::create_dir_all(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/a.toml"), text.replace("ROOT/", &node.path("").display().to_string()))
        .expect("written");
}

fn says(status: &Value, code: &str) -> bool {
    status["waiting_for"].as_array().is_some_and(|all| all.iter().any(|it| it["code"] == code))
}

fn is_ready(status: &Value) -> bool {
    status["node"]["ready"] == true
}

fn is_back(status: &Value) -> bool {
    is_ready(status) && says(status, "former-settings")
}

/// A node that was ready with these settings.
fn proven(number: u8, settings: &str) -> Node {
    let mut node = Node::new(number, SCRIPT);
    fs::write(node.path("password"), "from-a-file").expect("written");
    edit(&node, settings);
    node.run();
    node.status_with("ready", is_ready);
    node
}

fn restart(node: &mut Node, settings: &str) {
    node.terminate();
    node.end();
    edit(node, settings);
    node.run();
}

fn failures(node: &Node) -> usize {
    node.log().matches("starts with its former ones now").count()
}

#[test]
fn a_crashed_jvm_goes_back_until_the_configuration_changes() {
    let mut node = proven(221, "zookeeper.properties.'x.password' = { file = 'ROOT/password' }");
    // The probes must find the JVM at its former port.
    let bad = format!("{FAILS}zookeeper.client_port = 2182");
    edit(&node, &bad);
    let reload = |node: &Node, count: usize| {
        kill(node.pid(), "HUP");
        until(
            "a reload",
            || (node.log().matches("took over the running").count() == count).then_some(()),
            || node.log(),
        );
    };
    reload(&node, 1);
    kill(node.jvm(&node.status_with("adopted", is_ready)), "KILL");
    node.status_with("back", is_back);
    let (why, ..) = node.cli(&["why"]);
    assert!(
        why.contains("former-settings") && why.contains("IllegalArgumentException: fails is not a number"),
        "{why}"
    );
    assert!(fs::read_to_string(node.path("run/zookeeper.properties")).expect("read").contains("from-a-file"));
    let record = node.path("state/zookeeper.ready");
    assert!(!fs::read_to_string(&record).expect("a record").contains("from-a-file"));
    assert_eq!(fs::metadata(&record).expect("a record").permissions().mode() & 0o777, 0o600);
    let get = |path: &str| {
        let mut stream = std::net::TcpStream::connect((node.address(), 9645)).expect("the page");
        let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", node.address());
        std::io::Write::write_all(&mut stream, request.as_bytes()).expect("sent");
        std::io::read_to_string(stream).expect("a response")
    };
    assert!(get("/metrics").contains("kafka_node_former_settings{service=\"zookeeper\"} 1"));
    assert!(get("/").contains("uses its former settings"));

    reload(&node, 2);
    node.status_with("back after a reload", is_back);
    restart(&mut node, &bad);
    node.status_with("back after a restart", is_back);
    assert_eq!(failures(&node), 1, "{}", node.log());

    restart(&mut node, "zookeeper.heap = '96m'");
    assert!(!says(&node.status_with("ready", is_ready), "former-settings"));
    // The budget of two does not count attempts that helped.
    for number in 2..=4 {
        restart(&mut node, &format!("zookeeper.properties.fails = {number}"));
        let jvm = node.jvm(&node.status_with("back again", is_back));
        assert!(fs::read_to_string(format!("/proc/{jvm}/cmdline")).expect("it runs").contains("-Xmx96m"));
    }
}

#[test]
fn an_adopted_jvm_has_former_settings_and_a_refused_option_does_not_stop_the_node() {
    let mut node = proven(222, "");
    let record = node.path("state/zookeeper.ready");
    until("a record", || record.exists().then_some(()), || node.log());
    node.crash();
    fs::remove_file(&record).expect("as an earlier release leaves it");
    node.run();
    node.status_with("adopted", is_ready);
    restart(&mut node, "zookeeper.jvm_options = ['-XX:+FakeRefuses']");
    let status = node.status_with("back", is_back);
    assert!(status["waiting_for"].to_string().contains("FakeRefuses"), "{status:#}");
}

#[test]
fn a_start_that_only_the_new_settings_block_goes_back() {
    let mut node = proven(229, "");
    let _taken = std::net::TcpListener::bind((node.address(), 2182)).expect("a port");
    restart(&mut node, "zookeeper.client_port = 2182");
    node.status_with("back", is_back);
    let (why, ..) = node.cli(&["why"]);
    assert!(why.contains("2182"), "{why}");
}

#[test]
fn a_jvm_goes_back_only_when_the_watchdog_is_on() {
    let mut node = proven(223, "");
    assert_eq!(node.cli(&["watchdog", "off", "--because", "a test"]).2, 0);
    restart(&mut node, FAILS);
    let status = node.status_with("withheld", |status| says(status, "withheld"));
    assert!(
        status["waiting_for"].to_string().contains("would start zookeeper with its former") && failures(&node) == 0
    );
    assert_eq!(node.cli(&["watchdog", "on"]).2, 0);
    node.status_with("back", is_back);
}

#[test]
fn a_slow_start_a_kill_and_a_change_of_directory_are_no_reason_to_go_back() {
    let mut node = proven(224, "");
    restart(&mut node, "zookeeper.properties.slow = 1");
    let pid = |status: &Value| status["services"]["zookeeper"]["pid"].as_i64();
    let first = node.status_with("starting", |status| pid(status).is_some());
    kill(node.jvm(&first), "KILL");
    node.status_with("starting again", |status| pid(status).is_some() && pid(status) != pid(&first));
    fs::create_dir(node.path("other")).expect("made");
    restart(&mut node, &format!("{FAILS}zookeeper.data_dir = 'ROOT/other'"));
    node.status_with("failed", |status| says(status, "backoff"));
    assert_eq!(failures(&node), 0, "{}", node.log());
}

#[test]
fn a_jvm_does_not_go_back_to_settings_that_admit_more_clients() {
    let mut node = proven(220, "zookeeper.properties.superUser = 'intern'");
    restart(&mut node, FAILS);
    node.status_with("withheld", |status| says(status, "withheld"));
    let (why, ..) = node.cli(&["why"]);
    assert!(why.contains("fails is not a number") && why.contains("but with those superUser changes"), "{why}");
    assert_eq!(failures(&node), 0, "{}", node.log());
}

#[test]
fn a_failure_that_the_former_settings_share_ends_with_the_configured_ones() {
    let mut node = proven(225, "");
    fs::write(node.path("run/script-zookeeper"), "refuse\nexit 1 20").expect("written");
    restart(&mut node, "zookeeper.heap = '96m'");
    node.status_with("out of budget", |status| says(status, "budget-exhausted"));
    fs::write(node.path("run/script-zookeeper"), "").expect("written");
    let status = node.status_with("ready", is_ready);
    assert!(!says(&status, "former-settings") && failures(&node) == 2, "{}", node.log());
    assert_eq!(node.cli(&["plan", "--diff"]).2, 0);
}

#[test]
fn only_settings_may_differ() {
    for (key, former, configured, may) in [
        ("num.io.threads", "8", "", true),
        ("zookeeper.connect", "a:1,b:1/k", "b:1,c:1/k", true),
        ("zookeeper.connect", "a:1/k", "a:1/other", false),
        ("controller.quorum.bootstrap.servers", "", "a:1", false),
        ("server.4", "", "d:2888:3888", false),
        ("node.id", "1", "2", false),
        ("log.dirs", "/a", "/a,/b", false),
        ("inter.broker.protocol.version", "2.5", "2.6", false),
    ] {
        assert_eq!(may_go_back(&[Change::Setting, Change::of_property(key, former, configured)]), may, "{key}");
    }
    assert!(!may_go_back(&[]));
}
