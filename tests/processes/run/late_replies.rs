//! The checks before a start, and the requests of a stop, beside nodes that accept a connection at once and reply late. The test plays those nodes.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kafka_node::client::kafka::quorum::{Controller, ControllerOutcome, announce_shutdown, probe};
use kafka_node::model::{BrokerId, DirectoryId};
use kafka_node::plan::records::FIRST_SNAPSHOT;
use kafka_node_core::supervisor::limits;
use serde_json::Value;

use super::access::kraft_node;
use super::data_loss::{NO_QUORUM, member, waits_for, with_data};
use super::strangers::{always, assert_waits, edit, serve_in};
use crate::node::{Node, PATIENCE, until};
use crate::quorums::{follow, lead_alone};
use crate::slow_node::{after, late};

const CONFIG: &str = "kafka-node.toml";
/// Less than the time for a slow reply, and much more than a member waits whose vote the others need.
const FROZEN: Duration = Duration::from_secs(20);

/// A supervisor whose broker has partitions. It replies only to a connection without a byte.
fn stand_in(mut stream: TcpStream) -> io::Result<()> {
    match stream.read(&mut [0; 4096])? {
        0 => stream.write_all(b"kafka-node: broker 2 waits\n{\"has_partitions\":true,\"ends\":{}}"),
        _ => Ok(()),
    }
}

/// Answers DescribeQuorum as the leader, and closes the connection at any other request.
fn lead_without_a_log(stream: TcpStream) -> io::Result<()> {
    let mut head = [0; 6];
    stream.peek(&mut head)?;
    if head[4..] == [0, 55] { lead_alone(stream, 1003) } else { Ok(()) }
}

fn broker_runs(status: &Value) -> bool {
    status["services"]["kafka"]["pid"].is_i64()
}

/// The only broker, whose JVM also has one of three controllers. The others are at 127.0.`net`.2 and 3.
fn combined_node(net: u8) -> Node {
    let node = kraft_node(1, "['kafka', 'controller']", "combined = true");
    edit(&node, CONFIG, "127.0.34.", &format!("127.0.{net}."));
    fs::write(node.path("run/start-empty"), "").expect("written");
    node
}

fn await_record_of_a_skipped_check(node: &Node, why: &str) {
    let tells = |text: &str| text.lines().any(|line| line.contains("without a check") && line.contains(why));
    let is_recorded = || (tells(&node.log()) && tells(&node.cli(&["history"]).0)).then_some(());
    until("a record in the log and in the history", is_recorded, || node.log());
}

#[test]
fn a_broker_waits_for_a_late_controller_and_a_start_without_its_metadata_is_recorded() {
    serve_in(24, 3, 9093, late(lead_without_a_log));
    let mut node = combined_node(24);
    node.run();
    let status = node.status_with("a decision", |status| broker_runs(status) || waits_for(status, "metadata-unread"));
    assert!(!broker_runs(&status), "{status:#}");
    fs::write(node.path("run/ignore-replicas-lost"), "").expect("written");
    node.status_with("started", broker_runs);
    await_record_of_a_skipped_check(&node, "the operator has overridden");
}

#[test]
fn a_cold_start_waits_for_no_controller_that_is_down() {
    let mut node = combined_node(25);
    node.run();
    node.status_with("started", broker_runs);
    assert!(!node.log().contains("metadata-unread"), "{}", node.log());
}

#[test]
fn a_frozen_controller_does_not_keep_out_the_vote_that_the_third_one_needs() {
    serve_in(28, 2, 9093, after(Duration::ZERO, follow));
    serve_in(28, 3, 9093, after(FROZEN, lead_without_a_log));
    let mut node = combined_node(28);
    node.run();
    let status = node.status_with("a decision", |status| broker_runs(status) || waits_for(status, "metadata-unread"));
    assert!(broker_runs(&status), "{status:#}");
    await_record_of_a_skipped_check(&node, "no active one has replied");
}

#[test]
fn a_frozen_server_does_not_keep_out_the_vote_that_the_third_one_needs() {
    let mut node = with_data(member(1, [1, 2, 3], NO_QUORUM));
    edit(&node, CONFIG, "127.0.34.", "127.0.29.");
    fs::write(node.path("data/version-2/currentEpoch"), "3").expect("written");
    const LEADER: &[u8] = b"Zookeeper version: 3.5.8\nZxid: 0x300000001\nMode: leader\n";
    serve_in(29, 2, 2181, always(b"This ZooKeeper instance is not currently serving requests\n"));
    serve_in(29, 3, 2181, after(FROZEN, |stream| always(LEADER)(stream)));
    node.run();
    node.status_with("started", |status| status["services"]["zookeeper"]["pid"].is_i64());
    await_record_of_a_skipped_check(&node, "has not told in time");
}

#[test]
fn the_only_member_waits_for_a_late_broker_that_has_partitions() {
    let mut node = Node::new(1, NO_QUORUM);
    let broker = "[[node]]\nname = 'n2'\naddress = '127.0.34.2'\nid = 2\nroles = ['kafka']\n";
    edit(&node, CONFIG, "[kafka]\n", &format!("{broker}[kafka]\nadvertised = 'address'\n"));
    edit(&node, CONFIG, "127.0.34.", "127.0.26.");
    serve_in(26, 2, 9092, late(stand_in));
    node.run();
    assert_waits(&node, "the broker on n2 has some");
}

#[test]
fn a_server_that_a_recovery_has_left_out_waits_for_the_late_reply_of_the_new_ensemble() {
    let mut node = with_data(member(1, [1, 2, 3], NO_QUORUM));
    edit(&node, CONFIG, "127.0.34.", "127.0.27.");
    fs::write(node.path("data/version-2/currentEpoch"), "3").expect("written");
    const RECOVERED: &[u8] = b"Zookeeper version: 3.5.8\nZxid: 0x7000000000000001\nMode: standalone\n";
    serve_in(27, 2, 2181, late(|stream| always(RECOVERED)(stream)));
    node.run();
    assert_waits(&node, "has begun a new ensemble on n2");
}

#[test]
fn a_new_ensemble_forms_although_each_reply_is_late() {
    let mut node = member(1, [1, 2, 3], NO_QUORUM);
    edit(&node, CONFIG, "127.0.34.", "127.0.21.");
    for other in [2, 3] {
        serve_in(21, other, 2888, after(Duration::from_secs(2), |stream| always(b"kafka-node: new\n")(stream)));
    }
    node.run();
    node.status_with("started", |status| status["services"]["zookeeper"]["pid"].is_i64());
}

#[test]
fn a_broker_starts_beside_controllers_that_kafka_would_not_give_up_on() {
    let mut node = kraft_node(1, "['kafka']", "");
    edit(&node, CONFIG, "127.0.34.", "127.0.22.");
    // A new connection and a request, each with a round trip of 0.6 s.
    serve_in(22, 3, 9093, after(Duration::from_millis(1200), lead_without_a_log));
    fs::write(node.path("run/ignore-replicas-lost"), "").expect("written");
    node.run();
    node.status_with("started", broker_runs);
}

/// A controller without them exits if it hears of a leader before it has copied them, as on a slow machine.
#[test]
fn each_controller_of_a_new_dynamic_quorum_starts_with_the_first_voters() {
    let mut nodes = [1, 2, 3].map(|number| {
        let node = kraft_node(number, "['controller']", "quorum = 'dynamic'");
        // Its file names the two nodes after it.
        for beyond in 4..number + 3 {
            let entry = |n| format!("name = 'n{n}'\naddress = '127.0.34.{n}'\nid = {n}\n");
            edit(&node, CONFIG, &entry(beyond), &entry(beyond - 3));
        }
        edit(&node, CONFIG, "127.0.34.", "127.0.23.");
        node
    });
    nodes.iter_mut().for_each(|node| node.run());
    for node in &nodes {
        node.status_with("started", |status| status["services"]["controller"]["pid"].is_i64());
        let snapshot = fs::read(node.path("data/__cluster_metadata-0").join(FIRST_SNAPSHOT)).expect("the first voters");
        for other in &nodes {
            let meta = fs::read_to_string(other.path("data/meta.properties")).expect("formatted");
            let id = meta.lines().find_map(|line| DirectoryId::parse(line.strip_prefix("directory.id=")?));
            assert!(snapshot.array_windows().any(|bytes| Some(DirectoryId(*bytes)) == id), "{meta}");
        }
    }
}

#[tokio::test]
async fn a_caller_with_time_gets_the_late_reply_of_a_controller() {
    serve_in(58, 1, 9093, after(limits::CONTROLLER_TURN + Duration::from_secs(1), lead_without_a_log));
    let outcome = probe(&Controller::plain(1003, "127.0.58.1:9093".to_owned()), PATIENCE).await;
    assert!(matches!(outcome, ControllerOutcome::Leads(_)), "{outcome:?}");
}

/// The active controller refuses the first heartbeat, and lets the broker stop at the second.
fn refuse_one_heartbeat(mut stream: TcpStream) -> io::Result<()> {
    const LEADS: &[u8] = include_bytes!("../probes/quorum-leader-4.4.0.bin");
    const NOT_CONTROLLER: u8 = 41;
    // The length, the correlation id, no tags, the throttle time, the error, and whether the broker may stop.
    let heartbeat = |error| [&[0, 0, 0, 15][..], &[0, 0, 0, 1], &[0; 5], &[0, error], &[0, 0, 1], &[0]].concat();
    for reply in [LEADS, &heartbeat(NOT_CONTROLLER), LEADS, &heartbeat(0)] {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])?;
        stream.write_all(reply)?;
    }
    Ok(())
}

#[tokio::test]
async fn a_stop_asks_again_after_one_try_has_outlasted_its_patience() {
    let patience = Duration::from_millis(100);
    serve_in(58, 2, 9093, after(patience * 2, refuse_one_heartbeat));
    let controllers = [Controller::plain(2, "127.0.58.2:9093".to_owned())];
    assert_eq!(announce_shutdown(&controllers, BrokerId(1), 7, patience, PATIENCE).await, Ok(()));
}
