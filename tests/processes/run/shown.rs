//! What systemd, the journal, `why` and `status` show of a node with a shortage and a watchdog that is off.

use std::fs;
use std::os::unix::net::UnixDatagram;

use serde_json::{Value, json};

use crate::node::{Node, PATIENCE, until};

const CODE: &str = "restart-fails";

/// Without the node's directory, and with `#` for each number.
fn masked(node: &Node, text: &str) -> String {
    let text = text.replace(&node.path("").display().to_string(), "DIR/");
    let mut masked = Vec::from_iter(text.chars().map(|it| if it.is_ascii_digit() { '#' } else { it }));
    masked.dedup_by(|one, other| *one == '#' && *other == '#');
    String::from_iter(masked)
}

/// A busy machine or a full disk adds other shortages and events.
fn is_of_test(text: &str) -> bool {
    text.contains(CODE) || text.contains("watchdog")
}

fn those_of_test(list: &Value) -> Vec<&Value> {
    list.as_array().into_iter().flatten().filter(|it| is_of_test(&it.to_string())).collect()
}

/// The next status line that names the shortage, without the codes of other shortages.
fn status_line(systemd: &UnixDatagram) -> String {
    loop {
        let mut buffer = [0; 4096];
        let length = systemd.recv(&mut buffer).expect("a status line with the shortage");
        let message = String::from_utf8_lossy(&buffer[..length]);
        if let Some(line) = message.lines().find(|line| line.contains(CODE)) {
            let (state, shortages) = line.rsplit_once("; ").expect("a state before the shortages");
            return format!("{state}; {CODE}: {}", shortages.split_once(": ").expect("a remedy").1);
        }
    }
}

#[test]
fn a_shortage_and_the_switch_of_the_watchdog_are_shown_everywhere() {
    let mut node = Node::new(145, "");
    let systemd = UnixDatagram::bind(node.path("notify.sock")).expect("a socket");
    systemd.set_read_timeout(Some(PATIENCE)).expect("a limit");
    node.environment("NOTIFY_SOCKET", &node.path("notify.sock").display().to_string());
    fs::create_dir(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/off.toml"), "watchdog.enabled = false").expect("written");
    node.run();
    node.status_with("ready, with its disk and its resources measured", |status| {
        let figures = &status["figures"];
        status["node"]["ready"] == true && figures["space"][0].is_object() && figures["resources"].is_object()
    });
    fs::rename(node.path("java"), node.path("away")).expect("renamed");
    node.status_with("the shortage", |status| !those_of_test(&status["shortages"]).is_empty());
    let line = status_line(&systemd);
    until("the shortage in the journal", || node.log().contains(CODE).then_some(()), || node.log());

    let status = node.status();
    let why: Value = serde_json::from_str(&node.cli(&["why", "--json"]).0).expect("JSON");
    // The journal repeats a shortage, so only the first lines count.
    let log = node.log();
    let journal = ["watchdog", CODE].map(|word| log.lines().find(|line| line.contains(word)));
    let events = ["watchdog", CODE]
        .map(|word| those_of_test(&status["events"]).into_iter().find(|it| it.to_string().contains(word)));
    let shown = json!({
        "systemd": line,
        "journal": journal,
        "status": {
            "node": status["node"]["state"],
            "events": events,
            "shortages": those_of_test(&status["shortages"]),
            "watchdog": status["watchdog"],
            "space": status["figures"]["space"][0]["paths"],
            "write_back": status["figures"]["write_back"],
        },
        "why": {
            "keys": Vec::from_iter(why.as_object().expect("an object").keys()),
            "shortages": those_of_test(&why["shortages"]),
            "waiting_for": why["waiting_for"],
        },
    });
    insta::assert_snapshot!(masked(&node, &format!("{shown:#}")));

    fs::rename(node.path("away"), node.path("java")).expect("renamed");
    node.status_with("no shortage", |status| status.is_object() && those_of_test(&status["shortages"]).is_empty());
    node.terminate();
    assert_eq!(node.end(), 0);
}
