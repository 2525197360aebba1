//! What people and scripts get from the commands that only look: colours, `--wait`, `--watch` and JSON.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::node::Node;
use crate::pseudo_terminal::on_terminal;

fn ready_node(number: u8) -> Node {
    let mut node = Node::new(number, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    node
}

fn json_of(node: &Node, args: &[&str]) -> (Value, i32) {
    let (out, err, code) = node.cli(args);
    (serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{err}")), code)
}

#[test]
fn states_have_colours_only_where_they_are_wanted() {
    let node = ready_node(201);
    let screen = |args: &[&str], variables: &[(&str, &str)]| {
        on_terminal(node.command(args).env("TERM", "xterm").envs(variables.iter().copied()), "").0
    };
    for (args, coloured) in [
        (&["status"][..], "zookeeper  \x1b[32mready\x1b[0m (standalone)  "),
        (&["why"], "is \x1b[32mready\x1b[0m"),
        (&["check"], "\x1b[36mnote\x1b[0m: running-already"),
        (&["verify", "--timeout", "1s"], "\x1b[31mFAIL\x1b[0m "),
    ] {
        let text = screen(args, &[]);
        assert!(text.contains(coloured), "{text:?}");
    }
    for variable in [("NO_COLOR", "1"), ("TERM", "dumb")] {
        let text = screen(&["status"], &[variable]);
        assert!(text.contains("is ready") && !text.contains('\x1b'), "{text:?}");
    }
    let has_colours = |args: &[&str], name: &str, value: &str| {
        node.command(args).env(name, value).output().expect("the binary runs").stdout.contains(&0x1b)
    };
    assert!(!has_colours(&["status"], "TERM", "xterm"), "a pipe");
    assert!(has_colours(&["status"], "CLICOLOR_FORCE", "1"));
    assert!(!has_colours(&["status", "--json"], "CLICOLOR_FORCE", "1"));
}

#[test]
fn a_wait_names_each_obstacle_and_ends_when_the_node_is_healthy() {
    let mut node = Node::new(202, "");
    let (out, err, code) = node.cli(&["status", "--wait", "0"]);
    assert!(
        out.is_empty() && code == 69 && err.contains("not healthy after 0 s: kafka-node does not"),
        "{code}: {err}"
    );
    let mut wait = node.spawn(&["status", "--json", "--wait", "1m"]);
    let mut remarks = BufReader::new(wait.stderr.take().expect("a pipe")).lines().map(|line| line.expect("text"));
    assert!(remarks.next().expect("a remark").starts_with("waiting: kafka-node does not respond"));

    let stranger = TcpListener::bind((node.address().as_str(), 2181)).expect("the port of this test");
    node.run();
    assert!(remarks.any(|line| line.starts_with("waiting: port-held: ")));
    let (out, err, code) = node.cli(&["status", "--wait", "2s"]);
    assert!(out.starts_with("n202 (id 202) is waiting") && code == 1, "{code}: {out}");
    assert_eq!(err.matches("waiting: port-held").count(), 1, "{err}");
    let (why, code) = json_of(&node, &["why", "--json"]);
    assert_eq!((&why["waiting_for"][0]["code"], &why["node"]["ready"], code), (&json!("port-held"), &json!(false), 1));

    drop(stranger);
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let output = wait.wait_with_output().expect("it exits");
    let report: Value = serde_json::from_slice(&output.stdout).expect("one report");
    assert_eq!((&report["node"]["ready"], output.status.code()), (&json!(true), Some(0)));
}

#[test]
fn the_plan_and_its_differences_are_json_without_secrets() {
    let node = ready_node(203);
    assert_eq!(
        json_of(&node, &["plan", "--diff", "--json"]),
        (json!({"differences": [], "new_defaults": [], "not_running": []}), 0)
    );
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text + "[zookeeper.properties]\n\"my.password\" = \"geheim\"\n")
        .expect("written");
    let difference =
        json!({"service": "zookeeper", "what": "my.password", "from": null, "to": "…", "update": "restart"});
    let (diff, code) = json_of(&node, &["plan", "--diff", "--json"]);
    assert_eq!((&diff["differences"], code), (&json!([difference]), 1));
    let (plan, code) = json_of(&node, &["plan", "--json"]);
    assert_eq!((&plan["services"][0]["service"], code), (&json!("zookeeper"), 0));
    assert!(plan.to_string().contains("my.password=…") && !plan.to_string().contains("geheim"), "{plan:#}");
}

#[test]
fn every_key_of_a_real_status_is_on_its_page() {
    let node = ready_node(204);
    let mut values = vec![node.status(), json_of(&node, &["status", "--cluster", "--json"]).0];
    while let Some(value) = values.pop() {
        match value {
            Value::Array(items) => values.extend(items),
            Value::Object(fields) => {
                for (key, value) in fields {
                    assert!(
                        include_str!("../../docs/reference/status-json.md").contains(&format!("`{key}`")),
                        "{key} is missing"
                    );
                    values.push(value);
                }
            }
            _ => {}
        }
    }
}
