//! Nodes whose quorum members reject kafka-node. The test plays those members.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::thread;

use serde_json::Value;

use crate::node::{Node, is_running, kill, until};

const NOT_LEADER: u8 = 6;
const DENIED: u8 = 31;

/// A node of Kafka 4 with these roles, in a cluster whose other two nodes are controllers.
pub fn kraft_node(number: u8, roles: &str, controller: &str) -> Node {
    let node = Node::new(number, "");
    fs::write(node.path("java/release"), "JAVA_VERSION=\"17.0.15\"\n").expect("written");
    fs::rename(node.path("kafka/libs/kafka_2.13-2.6.0.jar"), node.path("kafka/libs/kafka_2.13-4.4.0.jar"))
        .expect("moved");
    fs::create_dir(node.path("logs")).expect("made");
    let broker = format!(
        "[kafka]\nheap = '256m'\nbind = 'address'\nadvertised = 'address'\nlog_dirs = [{:?}]\n",
        node.path("logs")
    );
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let text = text.replace("[\"zookeeper\"]", roles).replace("[kafka]\n", &broker);
    let text = text.replace("[zookeeper]\n", &format!("[controller]\nport = 9093\n{controller}\n"));
    fs::write(node.path("kafka-node.toml"), text + &others(number, "controller") + "[cluster]\nid = 'orders'\n")
        .expect("written");
    node
}

fn others(number: u8, role: &str) -> String {
    let entry = |n| format!("[[node]]\nname = 'n{n}'\naddress = '127.0.34.{n}'\nid = {n}\nroles = ['{role}']\n");
    entry(number + 1) + &entry(number + 2)
}

/// Replies to every request with this error code of DescribeQuorum, until the tests end.
fn serve(number: u8, port: u16, code: u8) {
    let listener = TcpListener::bind((format!("127.0.34.{number}"), port)).expect("a port");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            if stream.read(&mut [0; 4096]).is_ok_and(|length| length > 0) {
                let _ = stream.write_all(&[0, 0, 0, 7, 0, 0, 0, 1, 0, 0, code]);
            }
        }
    });
}

fn stop(mut node: Node) {
    node.terminate();
    node.end();
}

fn runs(status: &Value, role: &str) -> bool {
    status["services"][role]["pid"].is_i64()
}

#[test]
fn an_empty_controller_joins_a_dynamic_quorum_that_rejects_kafka_node() {
    let mut node = kraft_node(148, "['controller']", "quorum = 'dynamic'");
    serve(149, 9093, DENIED);
    node.run();
    node.status_with("waiting", |status| status["waiting_for"].to_string().contains("may exist only on n150"));
    serve(150, 9093, DENIED);
    node.status_with("started", |status| runs(status, "controller"));
    stop(node);
}

#[test]
fn an_empty_controller_that_last_ran_in_a_static_quorum_waits_whatever_the_file_says() {
    let mut node = kraft_node(230, "['controller']", "quorum = 'dynamic'");
    let last = serde_json::json!([1, [["controller.quorum.voters", "230@127.0.34.230:9093"]]]);
    fs::create_dir_all(node.path("state")).expect("made");
    fs::write(node.path("state/controller.started"), last.to_string()).expect("written");
    [231, 232].into_iter().for_each(|number| serve(number, 9093, DENIED));
    node.run();
    let status = node.status_with("decided", |status| {
        runs(status, "controller") || status["waiting_for"].to_string().contains("can lose metadata")
    });
    assert!(!runs(&status, "controller"), "{status:#}");
    stop(node);
}

#[test]
fn a_controller_that_has_lost_only_its_log_still_has_a_vote_and_waits_for_a_leader() {
    let mut node = kraft_node(190, "['controller']", "quorum = 'dynamic'");
    node.run();
    let meta = || fs::read_to_string(node.path("data/meta.properties")).ok();
    until("formatted", || meta().filter(|text| text.contains("directory.id")), || node.log());
    node.terminate();
    node.end();
    // The next supervisor finds an id, and cannot know whether that is a voter's.
    [191, 192].into_iter().for_each(|number| serve(number, 9093, DENIED));
    node.run();
    let status = node.status_with("decided", |status| {
        runs(status, "controller") || status["waiting_for"].to_string().contains("can lose metadata")
    });
    assert!(!runs(&status, "controller"), "{status:#}");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.status_with("started", |status| runs(status, "controller"));
    stop(node);
}

#[test]
fn a_controller_whose_log_is_elsewhere_names_the_missing_access_too() {
    let mut node = kraft_node(210, "['controller']", "quorum = 'dynamic'");
    fs::create_dir_all(node.path("old/__cluster_metadata-0")).expect("made");
    fs::write(node.path("old/__cluster_metadata-0/00000000000000000000.log"), "").expect("written");
    let last = serde_json::json!([1, [["process.roles", "controller"], ["log.dirs", node.path("old")]]]);
    fs::create_dir_all(node.path("state")).expect("made");
    fs::write(node.path("state/controller.started"), last.to_string()).expect("written");
    [211, 212].into_iter().for_each(|number| serve(number, 9093, DENIED));
    node.run();
    let status =
        node.status_with("held", |status| status["waiting_for"].to_string().contains("the metadata log is in"));
    assert!(status["waiting_for"].to_string().contains("cannot tell whether the others have a quorum"), "{status:#}");
    stop(node);
}

#[test]
fn check_names_a_moved_log_once_and_takes_no_link_for_a_second_one() {
    let node = kraft_node(213, "['kafka', 'controller']", "quorum = 'dynamic'\ncombined = true");
    [214, 215].into_iter().for_each(|number| serve(number, 9093, DENIED));
    let add_log = |directory: &str| {
        fs::create_dir_all(node.path(directory).join("__cluster_metadata-0")).expect("made");
        fs::write(node.path(directory).join("__cluster_metadata-0/00000000000000000000.log"), "").expect("written");
    };
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let text = Vec::from_iter(text.lines().filter(|line| !line.starts_with("data_dir"))).join("\n");
    let check = |name: &str| {
        let moved = format!("\n[kafka.properties]\n'metadata.log.dir' = {:?}\n", node.path(name));
        fs::write(node.path("kafka-node.toml"), text.clone() + &moved).expect("written");
        let (out, err, _) = node.cli(&["check"]);
        out + &err
    };
    add_log("logs");
    fs::create_dir(node.path("new")).expect("made");
    let said = check("new");
    assert_eq!(said.matches("the metadata log is in").count(), 1, "{said}");
    add_log("new");
    let said = check("new");
    assert!(said.contains("have a metadata log"), "{said}");
    std::os::unix::fs::symlink(node.path("logs"), node.path("link")).expect("linked");
    let said = check("link");
    assert!(said.contains("is another name of") && !said.contains("mv "), "{said}");
}

#[test]
fn an_empty_controller_of_a_static_quorum_names_the_missing_access_and_the_risk() {
    let mut node = kraft_node(151, "['controller']", "");
    [152, 153].into_iter().for_each(|number| serve(number, 9093, DENIED));
    node.run();
    let status = node.status_with("waiting", |status| status["waiting_for"].to_string().contains("super.users"));
    let why = status["waiting_for"].to_string();
    assert!(!runs(&status, "controller") && why.contains("only if") && why.contains("can lose metadata"), "{why}");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.status_with("started", |status| runs(status, "controller"));
    stop(node);
}

#[test]
fn an_empty_server_joins_an_elected_leader_without_a_handshake() {
    let mut node = Node::new(154, "serve follower 0");
    let tls = format!(
        "[[node]]\nname = 'n157'\naddress = '127.0.34.157'\nid = 157\nroles = ['kafka']\n\
         [zookeeper.properties]\nsecureClientPort = 2182\nsecureClientPortAddress = '{{address}}'\n\
         serverCnxnFactory = 'org.apache.zookeeper.server.NettyServerCnxnFactory'\n\
         [kafka.properties]\nzookeeper.ssl.client.enable = true\n\
         zookeeper.clientCnxnSocket = 'org.apache.zookeeper.ClientCnxnSocketNetty'\n\
         zookeeper.ssl.truststore.location = '{}/tests/stores/own.pem'\n",
        env!("CARGO_MANIFEST_DIR")
    );
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text + &others(154, "zookeeper") + &tls).expect("written");
    for port in [2182, 3888] {
        [155, 156].into_iter().for_each(|number| serve(number, port, DENIED));
    }
    // A forwarded port accepts connections although no server is behind it.
    let forwarded = TcpListener::bind("127.0.34.155:2888").expect("a port");
    thread::spawn(move || forwarded.incoming().for_each(drop));
    node.run();
    let status = node.status_with("decided", |status| {
        runs(status, "zookeeper") || status["waiting_for"].to_string().contains("cannot tell")
    });
    assert!(!runs(&status, "zookeeper"), "{status:#}");
    serve(156, 2888, DENIED);
    node.status_with("started", |status| runs(status, "zookeeper"));
    stop(node);
}

#[test]
fn a_broker_keeps_its_own_controlled_shutdown_unless_kafka_node_has_access() {
    const AUTHORIZER: &str =
        "[kafka.properties]\nauthorizer.class.name = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'\n";
    // Without a reply, a combined JVM starts before its controller, and only its files can tell.
    for (number, roles, reply, more, stays_on) in [
        (158, "['kafka']", Some(DENIED), "", true),
        (161, "['kafka', 'controller']", Some(NOT_LEADER), AUTHORIZER, false),
        (164, "['kafka', 'controller']", None, AUTHORIZER, true),
        (167, "['kafka', 'controller']", None, "", false),
        (247, "['kafka', 'controller']", Some(NOT_LEADER), "kafka.log4j = '/etc/passwd'\n", true),
    ] {
        let mut node = kraft_node(number, roles, "combined = true");
        fs::create_dir(node.path("conf.d")).expect("made");
        fs::write(node.path("conf.d/more.toml"), more).expect("written");
        if let Some(code) = reply {
            (1..=2).for_each(|offset| serve(number + offset, 9093, code));
        }
        fs::write(node.path("run/start-empty"), "").expect("written");
        node.run();
        node.status_with("started", |status| runs(status, "kafka"));
        let read = || fs::read_to_string(node.path("run/server.properties")).ok();
        let (rendered, (differences, _, _)) = (until("properties", read, || node.log()), node.cli(&["plan", "--diff"]));
        let log = node.log();
        stop(node);
        assert!(rendered.contains(&format!("\ncontrolled.shutdown.enable={stays_on}\n")), "{number}: {log}");
        assert_eq!(log.contains("own controlled shutdown stays on"), stays_on, "{log}");
        assert!(!differences.contains("controlled.shutdown"), "{differences}");
    }
}

fn sweep(node: &mut Node) {
    let (said, errors, code) = node.cli(&["sweep", "--now"]);
    assert!(code == 0 && !said.contains("before other brokers"), "{said}{errors}");
}

/// Breaks the file of a node whose broker was ready with it.
fn mistype(node: &Node) {
    let file = node.path("kafka-node.toml");
    let text = fs::read_to_string(&file).expect("the configuration");
    let record = serde_json::json!({ "texts": { "files": [[file, text]] }, "release": "4.4.0" });
    fs::write(node.path("state/kafka.ready"), record.to_string()).expect("written");
    fs::write(file, text + "[oops").expect("written");
}

#[test]
fn the_sweep_moves_the_leaders_before_it_stops_a_broker() {
    assert_leaders_move_first(244, sweep);
}

#[test]
fn a_stop_with_an_invalid_file_moves_the_leaders_too() {
    assert_leaders_move_first(238, |node| {
        mistype(node);
        node.run();
        until("the orphans", || node.log().contains("unsupervised").then_some(()), || node.log());
        node.terminate();
        assert_eq!(node.end(), 0, "{}", node.log());
    });
    assert_leaders_move_first(241, |node| {
        mistype(node);
        sweep(node);
    });
}

/// `stop` ends a broker whose supervisor has crashed.
fn assert_leaders_move_first(number: u8, stop: fn(&mut Node)) {
    const EPOCH: i64 = 0x1a;
    let mut node = kraft_node(number, "['kafka', 'controller']", "combined = true");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.run();
    let status = node.status_with("started", |status| runs(status, "kafka"));
    let pid = status["services"]["kafka"]["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()).expect("a pid");
    let file = node.path("state/runs");
    until(
        "the record",
        || fs::read_to_string(&file).ok().filter(|it| it.contains(&format!("pid={pid}"))),
        || node.log(),
    );
    node.crash();
    let record = fs::read_to_string(&file).expect("the record");
    fs::write(&file, record.replace("role=kafka", &format!("role=kafka session={EPOCH:#x}"))).expect("written");

    let heartbeats = lead(&node, number + 1, pid);
    stop(&mut node);
    assert!(!is_running(pid));
    let (request, is_recorded, ran) = heartbeats.try_recv().expect("a heartbeat");
    let wants_shutdown = [&EPOCH.to_be_bytes()[..], &[0; 8], &[0, 1, 0]].concat();
    assert!(request.ends_with(&wants_shutdown) && is_recorded && ran, "{request:?} {is_recorded} {ran}");
}

/// Plays the active controller. Passes on each heartbeat, with whether the shutdown of the broker `pid` was recorded by
/// then, and whether it still ran.
fn lead(node: &Node, number: u8, pid: i32) -> mpsc::Receiver<(Vec<u8>, bool, bool)> {
    let file = node.path("state/runs");
    let (listener, (sender, heartbeats)) =
        (TcpListener::bind(format!("127.0.34.{number}:9093")).expect("a port"), mpsc::channel());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let length = stream.read(&mut request).unwrap_or_default();
            let body = if request[5] == 63 {
                let is_recorded = fs::read_to_string(&file).is_ok_and(|it| it.contains("retired=1"));
                let _ = sender.send((request[..length].to_vec(), is_recorded, is_running(pid)));
                vec![0, 0, 0, 0, 0, 0, 1, 1, 1, 0] // the broker may shut down
            } else {
                [&[0, 0, 2, 1, 2][..], &[0; 22], &[1, 1, 0, 0, 0]].concat() // this controller leads
            };
            let head = [0, 0, 0, u8::try_from(body.len() + 5).expect("short"), 0, 0, 0, 1, 0];
            let _ = stream.write_all(&[&head[..], &body].concat());
        }
    });
    heartbeats
}

/// Starts a combined node whose broker logs its epoch, and then follows `script`. Returns its pid too.
fn registered_broker(number: u8, grace: &str, script: &str) -> (Node, i32) {
    let mut node = kraft_node(number, "['kafka', 'controller']", "combined = true");
    fs::create_dir(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/grace.toml"), format!("stop.grace = '{grace}'\n")).expect("written");
    let script = format!("say Successfully registered broker {number} with broker epoch 26\n{script}");
    fs::write(node.path("run/script-kafka"), script).expect("written");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.run();
    let status = node.status_with("started", |status| runs(status, "kafka"));
    let pid = status["services"]["kafka"]["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()).expect("a pid");
    let record = || fs::read_to_string(node.path("state/runs")).ok().filter(|it| it.contains("session=0x1a"));
    until("the epoch", record, || node.log());
    (node, pid)
}

fn adopt(node: &mut Node) {
    node.crash();
    node.run();
    node.status_with("adopted", |status| runs(status, "kafka"));
}

#[test]
fn a_broker_is_fenced_as_soon_as_a_signal_from_outside_begins_its_shutdown() {
    for (number, is_adopted) in [(129, false), (132, true)] {
        let (mut node, pid) = registered_broker(number, "1s", "refuse\nhook\nignore-term");
        assert_eq!(node.cli(&["watchdog", "off", "--because", "a test"]).2, 0);
        if is_adopted {
            adopt(&mut node);
        }
        let heartbeats = lead(&node, number + 1, pid);
        // A starved broker keeps its port for seconds, and would unfence itself meanwhile.
        let port = std::net::TcpListener::bind((node.address(), 9092)).expect("the broker's port");
        kill(pid, "TERM");
        port.set_nonblocking(true).expect("set");
        for _ in 0..100 {
            until("a look at the port", || port.accept().ok(), || node.log());
        }
        assert!(heartbeats.try_recv().is_err(), "fenced while its port is open");
        drop(port);
        let (request, _, ran) = until("a heartbeat", || heartbeats.try_recv().ok(), || node.log());
        let wants_fence = [&26_i64.to_be_bytes()[..], &[0; 8], &[1, 0, 0]].concat();
        assert!(request.ends_with(&wants_fence) && ran, "{request:?} {ran}");
        until("the notice", || node.log().contains("did not stop it").then_some(()), || node.log());
        stop(node);
    }
}

#[test]
fn a_broker_that_logs_nothing_stops_cleanly_if_it_marks_its_disks() {
    for (number, script, is_adopted, code) in
        [(135, "close-logs", false, 0), (138, "close-logs", true, 0), (194, "", false, 1)]
    {
        let (mut node, pid) = registered_broker(number, "1m", &format!("refuse\n{script}"));
        let earlier = fs::File::create(node.path("logs/.kafka_cleanshutdown")).expect("made");
        earlier.set_modified(std::time::UNIX_EPOCH).expect("the marker of an earlier run");
        if is_adopted {
            adopt(&mut node);
        }
        lead(&node, number + 1, pid);
        node.terminate();
        // The fake never serves, so only a second request stops it at once.
        until("the stop", || node.log().contains("stop-deferred").then_some(()), || node.log());
        node.terminate();
        assert_eq!(node.end(), code, "{script:?}, adopted: {is_adopted}\n{}", node.log());
    }
}
