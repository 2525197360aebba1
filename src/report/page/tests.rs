//! What the page says about clusters in different states, and that no text becomes markup.

mod resources;

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::model::OffScope;
use crate::report::cluster::ClusterReport;
use crate::report::progress::WorkProgress;
use crate::report::progress::tests::migration;

const NOW: &str = "2026-01-01T03:00:00Z";

/// The report of a node that has been ready for an hour.
fn report(name: &str) -> Value {
    json!({
        "node": {"name": name, "id": 1, "state": "ready", "ready": true, "status": "serving; in sync",
                 "since": "2026-01-01T02:00:00Z", "supervisor_pid": 7, "version": "0.2.0", "config": "f00d",
                 "kafka_release": "2.6.0"},
        "services": {
            "zookeeper": {"state": "ready", "pid": 8, "run": "a", "since": "2026-01-01T02:00:00Z", "restarts": 0, "role": "follower", "last_exit": null},
            "kafka": {"state": "ready", "pid": 9, "run": "b", "since": "2026-01-01T02:00:00Z", "restarts": 0, "readiness": "in-sync", "last_exit": null}},
        "waiting_for": [],
        "events": [{"at": "2026-01-01T02:00:00Z", "severity": "info", "service": "kafka", "text": "kafka is in sync"}],
        "figures": {"at": NOW, "disks": [{"path": "/data/kafka", "size": 1000, "free": 420}],
                    "peers": [{"node": "kafkanode2", "answers": true}, {"node": "kafkanode3", "answers": false}]}
    })
}

/// Three healthy nodes, as kafkanode1 reads them.
fn cluster() -> Value {
    let node = |name: &str, role: &str| {
        json!({
            "name": name, "http": format!("{name}:9645"), "zookeeper": role, "controller": role == "leader", "registered": true,
            "out_of_sync": 0, "report": report(name),
            "presence": {"well": true, "words": "", "for_seconds": 3600, "version": "0.2.0"}
        })
    };
    json!({
        "cluster": "orders", "problems": [],
        "nodes": [node("kafkanode1", "follower"), node("kafkanode2", "follower"), node("kafkanode3", "leader")],
        "partitions": {"all": 12, "under_replicated": 0, "offline": 0},
        "lock": {"v": 1, "slots": 1, "holders": []}, "roll": null
    })
}

fn page(own: Value, cluster: Option<Result<Value, &str>>) -> String {
    let own: StatusReport = serde_json::from_value(own).expect("a report");
    let read = cluster.map(|read| ClusterRead {
        age: Duration::from_secs(2),
        report: read
            .map(|report| Arc::new(serde_json::from_value::<ClusterReport>(report).expect("a report")))
            .map_err(str::to_owned),
    });
    render(&own, read.as_ref(), None, &LastHour::default())
}

/// The text that a browser shows above the part about this node contains each of `expected`.
#[track_caller]
fn check(cluster: Option<Result<Value, &str>>, expected: &[&str]) {
    let page = page(report("kafkanode1"), cluster);
    let overview = page.split_once("<header").and_then(|(_, rest)| rest.split_once("<h2>This node")).expect("a page").0;
    let mut text = String::new();
    for part in overview.split('<').skip(1) {
        let (tag, content) = part.split_once('>').expect("a whole tag");
        let tag = tag.split(' ').next().unwrap_or_default();
        text.push_str(match tag {
            "h1" | "h2" | "tr" | "dt" | "p" | "li" => "\n",
            "td" | "dd" => " | ",
            _ => "",
        });
        text.push_str(content.trim_end_matches('\n'));
    }
    for words in expected {
        assert!(text.contains(words), "{words:?} is not in\n{text}");
    }
}

#[test]
fn a_healthy_cluster_fits_into_one_line() {
    check(
        Some(Ok(cluster())),
        &[
            "✓ All 3 nodes are healthy",
            "✓ healthy for 1h 0m",
            " | leader | registered, controller | 0 | 58 % | 2.6.0 | 0.2.0",
            "Partitions | 12, all in sync",
            "Maintenance lock | free",
            "Rolling restart | none",
            "Other nodes as of 2 s ago.",
        ],
    );
}

#[test]
fn without_http_a_node_shows_the_release_and_the_disk_space_that_it_has_published() {
    let mut seen = cluster();
    (seen["nodes"][1]["report"], seen["nodes"][2]["report"]) = (Value::Null, Value::Null);
    let node = &mut seen["nodes"][1];
    (node["kafka_release"], node["disk_free_percent"]) = (json!("3.9.1"), json!(7));
    node["presence"]["version"] = json!("0.3.0");
    check(Some(Ok(seen)), &[" | 0 | 93 %, nearly full | 3.9.1 | 0.3.0", " | 0 | unknown | unknown | 0.2.0"]);
}

#[test]
fn a_shortage_of_any_node_is_in_the_banner() {
    let mut seen = cluster();
    let node = &mut seen["nodes"][1];
    node["report"] = Value::Null;
    node["shortages"] = json!([{"code": "disk-fills", "text": "<a> fills", "remedy": "look"}]);
    node["disks"] = json!([{"size": 100, "free": 30, "seconds_left": 40}]);
    let banner = "▲ 1 of 3 nodes is at risk\ndisk-fills: kafkanode2: &lt;a&gt; fills. Help: look";
    check(Some(Ok(seen.clone())), &[banner, "▲ at risk | follower", "70 %, full in 40 s"]);
    seen["nodes"][2]["report"]["shortages"] = json!([{"code": "brake-on", "text": "slowed"}]);
    check(Some(Ok(seen)), &["✕ Producers are slowed; 1 of 3 nodes is at risk\nbrake-on: slowed\n"]);
}

#[test]
fn the_bar_of_a_disk_shows_what_is_used() {
    let page = page(report("kafkanode1"), None);
    assert!(page.contains("58 %</span><span class=\"meter good\"><span style=\"width:58%\">"), "{page}");
}

#[test]
fn pending_restarts_and_reloads_are_shown() {
    let mut seen = cluster();
    (seen["nodes"][0]["needs_restart"], seen["nodes"][2]["needs_reload"]) = (json!(["kafka"]), json!(true));
    check(
        Some(Ok(seen)),
        &[
            "All 3 nodes are healthy\npending: changes are not in effect on 2 of 3 nodes; run kafka-node apply",
            "pending: needs a restart of kafka | follower",
            "pending: needs a reload | leader",
        ],
    );
}

#[test]
fn a_ready_node_that_is_not_in_sync_is_not_healthy() {
    let mut seen = cluster();
    seen["nodes"][1]["report"]["services"]["kafka"]["readiness"] = json!("serving");
    check(
        Some(Ok(seen)),
        &["✕ 1 of 3 nodes is not healthy: kafkanode2", "✕ not healthy\nnode-unwell: it is not in sync yet | follower"],
    );
}

#[test]
fn a_node_that_is_down_is_named_first() {
    let mut seen = cluster();
    seen["problems"] = json!([{"code": "brokers-missing", "text": "brokers that are not registered: kafkanode3"},
                              {"code": "nodes-absent", "text": "kafka-node is down or unreachable on kafkanode3"}]);
    seen["partitions"]["under_replicated"] = json!(12);
    let node = &mut seen["nodes"][2];
    (node["registered"], node["zookeeper"], node["out_of_sync"]) = (json!(false), json!("silent"), json!(12));
    (node["presence"], node["report"]) = (Value::Null, Value::Null);
    check(
        Some(Ok(seen)),
        &[
            "✕ 1 of 3 nodes is not healthy: kafkanode3; 12 partitions are under-replicated",
            "✕ no response",
            "nodes-absent: the machine does not respond",
            " | no response | not registered | 12 | unknown | unknown | unknown",
            "Partitions | 12 of 12 under-replicated, 0 offline",
        ],
    );
}

#[test]
fn a_node_says_why_it_is_not_ready() {
    let mut seen = cluster();
    let node = &mut seen["nodes"][1];
    node["report"]["node"]["state"] = json!("degraded");
    node["report"]["node"]["ready"] = json!(false);
    node["report"]["waiting_for"] = json!([{"service": "kafka", "code": "broker-recovering", "text": "the broker is recovering logs", "since": NOW}]);
    node["report"]["figures"]["disks"][0]["free"] = json!(42);
    // The third node serves its page only locally.
    let node = &mut seen["nodes"][2];
    (node["http"], node["report"]) = (Value::Null, Value::Null);
    node["presence"] =
        json!({"well": false, "words": "zookeeper leader, kafka started", "for_seconds": 70, "version": "0.1.0"});
    check(
        Some(Ok(seen)),
        &[
            "✕ 2 of 3 nodes are not healthy: kafkanode2, kafkanode3",
            "✕ not healthy for 1h 0m",
            "broker-recovering: the broker is recovering logs",
            " | 96 %, nearly full",
            "✕ not healthy for 1m 10s",
            "node-unwell: zookeeper leader, kafka started",
            " | 0.1.0",
        ],
    );
}

#[test]
fn a_row_has_the_cause_and_the_next_step_that_its_node_has_published() {
    let mut seen = cluster();
    let node = &mut seen["nodes"][2];
    (node["http"], node["report"]) = (Value::Null, Value::Null);
    node["presence"] = json!({"well": false, "words": "zookeeper ready, kafka started", "version": "0.8.0"});
    node["reasons"] = json!([{"service": "kafka", "code": "backoff", "text": "exited", "remedy": "add memory"}]);
    check(Some(Ok(seen)), &["backoff: kafka: exited. Help: add memory | leader"]);
}

#[test]
fn refused_writes_are_in_the_banner() {
    let mut seen = cluster();
    seen["partitions"] = json!({"all": 12, "under_replicated": 9, "under_min_isr": 4, "under_min_isr_topics": "orders",
        "under_min_isr_complete": true});
    check(
        Some(Ok(seen)),
        &[
            "✕ 4 partitions refuse writes\nwrites-refused: 4 of 12 partitions are below min.insync.replicas",
            "topics: orders. Help: start or repair",
            "Partitions | 9 of 12 under-replicated, 4 below min.insync.replicas, 0 offline",
        ],
    );
}

#[test]
fn a_rolling_restart_shows_each_step() {
    let mut seen = cluster();
    seen["roll"] = json!({
        "v": 1, "id": "1", "verb": "restart", "by": "alice on kafkanode1", "because": "new heap", "since": "2026-01-01T02:58:00Z",
        "state": {"is": "paused", "by": "bob"},
        "steps": [{"node": "kafkanode1", "is": "done", "at": "2026-01-01T02:59:00Z", "began": "2026-01-01T02:58:00Z"},
                  {"node": "kafkanode2", "is": "began", "at": "2026-01-01T02:59:30Z", "boot": "b", "life": "l", "tries": 1},
                  {"node": "kafkanode3", "is": "waiting"}]
    });
    seen["problems"] = json!([{"code": "brokers-missing", "text": "brokers that are not registered: kafkanode2"}]);
    let node = &mut seen["nodes"][1];
    (node["registered"], node["presence"], node["report"]) = (json!(false), Value::Null, Value::Null);
    let roll = serde_json::from_value(seen["roll"].clone()).expect("a rolling restart");
    seen["progress"] = json!([WorkProgress::of_roll(&roll, None, NOW)]);
    seen["lock"]["holders"] =
        json!([{"machine": "m", "node": "kafkanode2", "reason": "restart", "since": "2026-01-01T02:59:30Z"}]);
    check(
        Some(Ok(seen)),
        &[
            "Rolling restart
1 of 3 nodes done",
            "Started by alice on kafkanode1 2m 0s ago: new heap",
            "Paused by bob",
            "✓ kafkanode1 done 1m 0s",
            "● kafkanode2 in progress 30 s",
            "○ kafkanode3 not started",
            "Maintenance lock | kafkanode2 for 30 s (restart)",
            "▲ Node kafkanode2 is restarting\nRolling restart",
        ],
    );
}

#[test]
fn an_upgrade_shows_its_steps_and_the_nodes_of_the_current_one() {
    let mut seen = cluster();
    seen["progress"] = json!([migration()]);
    check(
        Some(Ok(seen)),
        &[
            "Upgrade from Kafka 2.6.0 with ZooKeeper to 4.4.0 with KRaft\n3 of 8 steps done",
            "✓ Restart each node with Kafka 3.9.1 (inter-broker protocol 2.5) done 1m 10s",
            "4 Restart each broker, which then uses the controllers instead of ZooKeeper 1 of 3 done 35 s",
            "● kafkanode2 in progress 12 s\nzookeeper ready, kafka started",
            "8 Raise metadata.version and the other feature levels to those of Kafka 4.4.0 not started",
            "Way back: kafka-node upgrade --back",
        ],
    );
}

#[test]
fn what_could_not_be_read_is_unknown() {
    let mut seen = cluster();
    seen["problems"] = json!([{"code": "view-unread", "text": "no broker responds"}]);
    seen["partitions"] = json!({"all": 0, "under_replicated": 0, "offline": 0});
    seen["lock"] = Value::Null;
    for node in seen["nodes"].as_array_mut().expect("nodes") {
        (node["presence"], node["registered"], node["report"]) = (Value::Null, Value::Null, Value::Null);
    }
    check(
        Some(Ok(seen)),
        &[
            "? The state of 2 of 3 nodes is unknown",
            "view-unread: no broker responds",
            "✓ healthy",
            "? unknown",
            "Partitions | unknown",
            "Maintenance lock | unknown",
            "Rolling restart | unknown",
        ],
    );
}

#[test]
fn before_the_first_read_and_after_a_failed_one_this_node_is_known() {
    check(
        None,
        &[
            "✕ 1 of 3 nodes is not healthy: kafkanode3; the state of 1 of 3 nodes is unknown",
            "nodes-absent: the machine does not respond",
            "view-unread: the state of the other nodes is unknown: kafka-node is reading it now",
            "✓ healthy",
        ],
    );
    check(
        Some(Err("kafka-node did not exit in time and was killed")),
        &["view-unread: the state of the other nodes is unknown: kafka-node did not exit in time and was killed"],
    );
}

/// Replaces every text by `hostile`, except for the words that select a variant.
fn poison(value: &mut Value, hostile: &str) {
    match value {
        Value::String(text) => hostile.clone_into(text),
        Value::Array(list) => list.iter_mut().for_each(|value| poison(value, hostile)),
        Value::Object(fields) => {
            let is_progress = fields.contains_key("seconds");
            fields
                .iter_mut()
                .filter(|(key, _)| !(["is", "verb"].contains(&key.as_str()) || (*key == "state" && is_progress)))
                .for_each(|(_, it)| poison(it, hostile));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[test]
fn no_text_becomes_markup() {
    let (own, mut seen) = (report("kafkanode1"), cluster());
    let report = &mut seen["nodes"][1]["report"];
    report["waiting_for"] = json!([{"service": "", "code": "", "text": "", "since": ""}]);
    report["troubles"] =
        json!([{"service": "", "code": "", "text": "", "remedy": "", "since": "", "last": "", "records": 1}]);
    seen["problems"] = json!([{"code": "", "text": ""}]);
    seen["lock"]["holders"] = json!([{"machine": "", "node": "", "reason": "", "since": ""}]);
    seen["roll"] = json!({"v": 1, "id": "", "verb": "restart", "by": "", "because": "", "since": "", "state": {"is": "paused", "by": ""},
                          "steps": [{"node": "", "is": "failed", "words": "", "at": ""}]});
    seen["progress"] = json!([migration()]);
    let count = |text: &str, hostile: &str| text.matches(hostile).count();
    let harmless = {
        let (mut own, mut seen) = (own.clone(), seen.clone());
        poison(&mut own, "x");
        own["node"]["name"] = json!("own");
        poison(&mut seen, "x");
        page(own, Some(Ok(seen)))
    };
    for hostile in [
        "<script>alert(1)</script>",
        "\"><img src=x onerror=alert(1)>",
        "' onload='",
        "</title></main>",
        "&lt;b&gt;<!--",
    ] {
        let (mut own, mut seen) = (own.clone(), seen.clone());
        poison(&mut own, hostile);
        own["node"]["name"] = json!("own");
        poison(&mut seen, hostile);
        let page = page(own, Some(Ok(seen)));
        assert!(!page.contains(hostile), "{page}");
        // The text is there, and it added neither a tag nor the end of an attribute.
        assert!(count(&page, &crate::report::timeline::escape(hostile)) > 20, "{page}");
        for sign in ["<", ">", "\"", "'"] {
            assert_eq!(count(&page, sign), count(&harmless, sign), "{sign} in {page}");
        }
    }
}

#[test]
fn the_page_says_where_the_watchdog_is_off_or_has_no_budget() {
    let off = |scope: OffScope| json!({"by": "ada", "because": "<b>dump", "since": "2026-01-01T02:00:00Z", "until": null, "scope": scope});
    let mut cluster = cluster();
    cluster["nodes"][1]["report"]["watchdog"] = json!({"switches": [off(OffScope::Cluster)], "exhausted": ["fence"]});
    cluster["nodes"][2]["report"] = Value::Null;
    cluster["nodes"][2]["presence"]["watchdog_off"] = off(OffScope::Node);
    check(
        Some(Ok(cluster)),
        &[
            "Watchdog | off in the whole cluster since 2026-01-01T02:00:00Z, by ada: &lt;b&gt;dump",
            "is exhausted on kafkanode2",
            "Watchdog | off on kafkanode3 since",
        ],
    );
}

#[test]
fn what_is_old_is_not_green() {
    let mut seen = cluster();
    seen["nodes"][1]["report"] = Value::Null;
    seen["nodes"][1]["presence"]["age_seconds"] = json!(25);
    check(
        Some(Ok(seen)),
        &["? The state of 1 of 3 nodes is unknown", "kafkanode2: kafka-node has last reported 27 s ago"],
    );
    let own: StatusReport = serde_json::from_value(report("kafkanode1")).expect("a report");
    let report = Ok(Arc::new(serde_json::from_value(cluster()).expect("a report")));
    let page = render(&own, Some(&ClusterRead { age: Duration::from_secs(16), report }), None, &LastHour::default());
    assert!(page.contains("<header role=\"status\" class=\"soft\">") && page.contains("as of 16 s ago"), "{page}");
    assert!(!page.contains("nodes are healthy") && !page.contains("registered"), "{page}");
}

#[test]
fn a_broker_that_has_died_since_the_read_is_shown() {
    let mut own = report("kafkanode1");
    let listed = |node: &str| json!({"node": node, "registered": node != "kafkanode2"});
    own["figures"]["brokers"] = json!(["kafkanode1", "kafkanode2", "kafkanode3"].map(listed));
    let page = page(own, Some(Ok(cluster())));
    assert!(page.contains("1 of 3 nodes is not healthy: kafkanode2") && page.contains("not registered"), "{page}");
}
