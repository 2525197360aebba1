//! `[http] listen`: the responses to monitoring and to a browser, with real requests, and to malicious clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use kafka_node::report::metrics::{METRICS, RESPONSE_TIMES};

use crate::node::{Node, PATIENCE, until};

fn connect(node: &Node) -> TcpStream {
    let stream = until(
        "something listens",
        || TcpStream::connect((node.address(), 9645)).ok(),
        || format!("{}\nits log:\n{}", node.status(), node.log()),
    );
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    stream
}

/// All bytes that the server sends after `bytes`. It may close the connection before it has read them all.
fn exchange(node: &Node, bytes: &[u8]) -> String {
    let mut stream = connect(node);
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

fn get(node: &Node, path: &str) -> (u16, String) {
    let answer = exchange(node, format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes());
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer to {path}: {answer:?}"));
    (head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code"), body.to_owned())
}

#[test]
fn a_ready_node_says_so_to_everybody() {
    let mut node = Node::new(60, "");
    node.run();
    let ready = node.status_with("ready", |status| status["node"]["ready"] == true);
    assert_eq!(get(&node, "/livez"), (200, "ok\n".to_owned()));
    assert_eq!(get(&node, "/readyz"), (200, "ok\n".to_owned()));
    assert_eq!(get(&node, "/readyz?verbose"), (200, format!("{}\n", ready["node"]["status"].as_str().expect("words"))));
    let (code, metrics) = get(&node, "/metrics");
    assert_eq!(code, 200);
    for line in [
        "kafka_node_ready 1.0",
        "kafka_node_state{state=\"ready\"} 1.0",
        "kafka_node_hangs_total{service=\"zookeeper\"} 0.0",
        "kafka_node_service_up{service=\"zookeeper\"} 1.0",
        "kafka_node_events_total{kind=\"start\",service=\"zookeeper\",cause=\"\"} 1.0",
        "kafka_node_answer_seconds_bucket{le=\"+Inf\",service=\"zookeeper\"}",
        "# TYPE kafka_node_process_cpu_seconds counter",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
    assert!(metrics.ends_with("# EOF\n") && metrics.len() < 60_000, "{metrics}");
    let (code, page) = get(&node, "/");
    assert!(code == 200 && page.contains("</span> healthy</span>") && page.contains("Last start"), "{page}");
    let (code, script) = get(&node, "/page.js");
    assert!(code == 200 && page.contains("<script src=\"page.js\"") && script.contains("fetch("), "{script}");
    let (code, status) = get(&node, "/status");
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert!(code == 200 && status["node"] == ready["node"] && status["services"] == ready["services"], "{status}");
    for (request, expected) in [
        ("POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi", "HTTP/1.1 405"),
        ("GET /etc/passwd HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 404"),
        ("HEAD /livez HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200"),
    ] {
        let answer = exchange(&node, request.as_bytes());
        assert!(answer.starts_with(expected), "{request}: {answer}");
    }
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn whoever_waits_is_not_ready_and_says_why() {
    let mut node = Node::new(61, "hang\n");
    node.run();
    node.status_with("a JVM that answers nobody", |status| status["services"]["zookeeper"]["pid"].is_i64());
    let (code, words) = get(&node, "/readyz");
    assert!(code == 503 && words.contains("zookeeper: zookeeper-starting: "), "{words}");
    let (_, metrics) = get(&node, "/metrics");
    assert!(
        metrics.contains("kafka_node_waiting_seconds{service=\"zookeeper\",reason=\"zookeeper-starting\"}"),
        "{metrics}"
    );
    let page = get(&node, "/").1;
    assert!(page.contains("<code>zookeeper-starting:</code> ZooKeeper is starting"), "{page}");
}

/// `status --cluster --json` contains the report of each node, and the page shows it.
#[test]
fn the_page_shows_what_the_cluster_status_reads() {
    let mut node = Node::new(63, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let text = node.cli(&["status", "--cluster", "--json"]).0;
    let cluster: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let seen = &cluster["nodes"][0];
    assert_eq!(
        (&seen["http"], &seen["report"]["node"]["state"]),
        (&"127.0.34.63:9645".into(), &"ready".into()),
        "{text}"
    );
    assert!(seen["report"]["figures"]["disks"][0]["free"].is_u64(), "{text}");
    until(
        "a read of the cluster",
        || get(&node, "/").1.contains("Other nodes as of ").then_some(()),
        || get(&node, "/").1,
    );
}

#[test]
fn abuse_costs_a_place_for_a_while_and_nothing_else() {
    let mut node = Node::new(62, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let huge = format!("GET / HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(1 << 20));
    // If the kernel resets the connection first, there is no response. Any response must be an error.
    let answer = exchange(&node, huge.as_bytes());
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer:.200}");
    let garbage = exchange(&node, &[b"\0\xff nonsense \r\n\r\n".as_slice(); 200].concat());
    assert!(garbage.is_empty() || garbage.starts_with("HTTP/1.1 400"), "{garbage:.200}");
    for _ in 0..10_000 {
        drop(connect(&node));
    }
    // More connections than the server allows, each with the start of a request that never continues.
    let slow: Vec<TcpStream> = (0..100).map(|_| connect(&node)).collect();
    slow.iter().for_each(|mut stream| drop(stream.write_all(b"GET / HTTP/1.1\r\nX: ")));
    let begun = Instant::now();
    assert_eq!(node.status()["node"]["ready"], true, "the control socket hears no less");
    assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
    until(
        "places are free again",
        || exchange(&node, b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").contains("200").then_some(()),
        || node.log(),
    );
    let status = node.status();
    let own = status["figures"]["processes"].as_array().expect("a list").iter().find(|it| it["name"] == "kafka-node");
    let memory = own.and_then(|own| own["memory"].as_u64()).expect("bytes");
    assert!(memory < 64 << 20, "{memory}");
    assert_eq!(status["services"]["zookeeper"]["restarts"], 0);
    println!("memory {memory}; answers of ZooKeeper meanwhile: {}", status["figures"]["answers"][0]);
}

#[test]
fn the_page_of_metrics_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md");
    let present = std::fs::read_to_string(path).expect("docs/reference/metrics.md");
    let head = present.split("\n## Metrics\n").next().expect("a page");
    let mut page = format!(
        "{head}\n## Metrics\n\nA metric that does not apply is absent. Counters start with kafka-node, those of a process or JVM with that process.\n\n| metric | what |\n| --- | --- |\n"
    );
    for metric in &METRICS {
        let total = if metric.counts { "_total" } else { "" };
        page.push_str(&format!("| `{}{total}` | {} |\n", metric.name, metric.help));
    }
    page.push_str(&format!("| `{}` (histogram) | {} |\n", RESPONSE_TIMES.0, RESPONSE_TIMES.1));
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).expect("docs/reference/metrics.md");
        return;
    }
    assert!(present == page, "stale: UPDATE=1 cargo test --test processes http");
}
