//! Members without data in a secured cluster. The test plays a host that has none of the cluster's secrets.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::data_loss::{NO_QUORUM, member, runs, waits_for, with_data};
use crate::node::{Node, PATIENCE, until};

const PEER_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
const CLIENT_PORT: u16 = 2181;
const NEW: &[u8] = b"kafka-node: new\n";

fn login(user: &str, password: &str) -> String {
    format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"{password}\" \
         user_{user}=\"{password}\" user_admin=\"admin\";\n"
    )
}

/// The node `number` of a secured cluster of the nodes `first` to `first + 2`.
fn secured(number: u8, first: u8) -> Node {
    let node = member(number, [first, first + 1, first + 2], NO_QUORUM);
    fs::create_dir(node.path("bundle")).expect("made");
    fs::write(node.path("bundle/kafka.login"), login("kafka-node", "secret")).expect("written");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let learner = format!("{{ {module} username=\"kafka\" password=\"z\"; }};");
    let server = format!("{{ {module} user_kafka=\"z\"; }};");
    let jaas = format!("Server {server}\nClient {learner}\nQuorumServer {server}\nQuorumLearner {learner}\n");
    fs::write(node.path("bundle/zookeeper.jaas"), jaas).expect("written");
    fs::write(node.path("bundle/store.password"), "store\n").expect("written");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let key = format!("[security]\nenabled = true\nbundle = {:?}\n", node.path("bundle"));
    fs::write(node.path("kafka-node.toml"), text + &key).expect("written");
    node
}

/// Handles each connection to this port of the node `number`, until the tests end.
fn serve(number: u8, port: u16, handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) {
    let listener = TcpListener::bind((format!("127.0.34.{number}"), port)).expect("a port");
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(handle(stream))));
}

fn reply_always(number: u8, port: u16, reply: &'static [u8]) {
    serve(number, port, move |mut stream| stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(reply)));
}

fn send(node: &Node, message: &[u8], limit: Duration) -> Vec<u8> {
    let mut stream = TcpStream::connect((node.address(), PEER_PORT)).expect("the supervisor listens");
    stream.set_read_timeout(Some(limit)).expect("set");
    stream.write_all(message).and_then(|()| stream.shutdown(Shutdown::Write)).expect("sent");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("a reply in time");
    reply
}

#[track_caller]
fn assert_waits(node: &Node, text: &str) {
    let status = node.status_with(text, |status| runs(status) || waits_for(status, text));
    assert!(!runs(&status), "it has started: {status:#}");
}

#[test]
fn a_strangers_order_forms_no_cluster() {
    let mut node = secured(20, 20);
    node.run();
    assert_waits(&node, "no response from n21, n22");
    send(&node, b"kafka-node: form\n", PATIENCE);
    // Only a check that begins after the order can see this.
    reply_always(21, PEER_PORT, b"kafka-node: emptied\n");
    assert_waits(&node, "may exist only on n22");
}

#[test]
fn members_that_are_empty_without_a_proof_need_the_word_of_an_operator() {
    let mut node = secured(23, 23);
    [24, 25].into_iter().for_each(|number| reply_always(number, PEER_PORT, NEW));
    node.run();
    assert_waits(&node, "only if there is really no data on n24, n25: touch ");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.status_with("started", runs);
}

#[test]
fn the_reply_of_one_node_does_not_count_for_another() {
    let mut nodes = [26, 27].map(|number| secured(number, 26));
    for node in &nodes {
        fs::create_dir_all(node.path("state/zookeeper")).expect("made");
        fs::write(node.path("state/zookeeper/voters"), "26\n27\n28\n").expect("an earlier start");
    }
    serve(28, PEER_PORT, |mut asker| {
        let mut asked = TcpStream::connect(("127.0.34.27", PEER_PORT))?;
        let (mut from, mut to) = (asker.try_clone()?, asked.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)));
        io::copy(&mut asked, &mut asker).and_then(|_| asker.shutdown(Shutdown::Both))
    });
    nodes.iter_mut().for_each(Node::run);
    nodes.iter().for_each(|node| assert_waits(node, "really no data on n28:"));
}

#[test]
fn a_quorum_that_does_not_know_the_password_is_not_joined() {
    let mut node = secured(37, 37);
    reply_always(38, CLIENT_PORT, b"Zookeeper version: 3.5.8\nMode: leader\n");
    // It opens a session, and accepts the login with an empty token.
    serve(39, CLIENT_PORT, |mut stream| {
        let mut request = [0; 4096];
        while stream.read(&mut request)? > 0 {
            if request.starts_with(b"srvr") {
                return stream.write_all(b"Zookeeper version: 3.5.8\nMode: follower\n");
            }
            stream.write_all(&[&[0, 0, 0, 20], &request[4..8], &[0; 12], &[0xff; 4]].concat())?;
        }
        Ok(())
    });
    node.run();
    assert_waits(&node, "cannot log in to it");
}

#[test]
fn idle_connections_do_not_silence_a_waiting_member() {
    let mut node = secured(40, 40);
    node.run();
    assert_waits(&node, "no response from n41, n42");
    // One after the other, they would take 20 s.
    let idle = Vec::from_iter((0..100).map(|_| TcpStream::connect((node.address(), PEER_PORT)).expect("connected")));
    assert_eq!(send(&node, b"", Duration::from_secs(10)), NEW);
    drop(idle);
}

#[test]
fn two_new_members_form_a_cluster_while_one_has_the_next_passwords_too() {
    let mut nodes = [43, 44].map(|number| secured(number, 43));
    fs::create_dir(nodes[0].path("state")).expect("made");
    fs::rename(nodes[0].path("bundle/kafka.login"), nodes[0].path("state/kafka.login")).expect("moved");
    fs::write(nodes[0].path("bundle/kafka.login"), login("kafka-node-2", "next")).expect("written");
    nodes.iter_mut().for_each(Node::run);
    nodes.iter().for_each(|node| drop(node.status_with("started", runs)));
}

#[test]
fn members_with_different_passwords_start_when_the_bundle_is_corrected() {
    let (mut survivor, mut nodes) = (with_data(secured(48, 46)), [46, 47].map(|number| secured(number, 46)));
    fs::write(nodes[1].path("bundle/kafka.login"), login("kafka-node", "another")).expect("written");
    survivor.run();
    survivor.status_with("started", runs);
    // The fake JVM does not listen there.
    serve(48, ELECTION_PORT, |_| Ok(()));
    nodes.iter_mut().for_each(Node::run);
    assert_waits(&nodes[0], "really no data on n47:");
    assert_waits(&nodes[1], "really no data on n46:");
    fs::write(nodes[1].path("bundle/kafka.login"), login("kafka-node", "secret")).expect("written");
    // Each is the first node in its own file, so either may start.
    let has_started = |node: &Node| runs(&node.status_with("a status", Value::is_object));
    until("started", || nodes.iter().any(has_started).then_some(()), || nodes[0].log());
    for mut node in nodes {
        node.terminate();
        node.end();
    }
}

#[test]
fn a_member_gives_its_turn_to_one_of_an_earlier_version() {
    let (mut survivor, mut node) = (with_data(secured(49, 49)), secured(50, 49));
    let (order, orders) = mpsc::channel();
    // As kafka-node 0.6.0 does.
    serve(51, PEER_PORT, move |mut stream| {
        let mut message = [0; 64];
        let length = stream.read(&mut message)?;
        if message.starts_with(b"kafka-node: form\n") {
            let _ = order.send(());
        }
        stream.write_all(if length == 0 { NEW } else { b"" })
    });
    survivor.run();
    survivor.status_with("started", runs);
    serve(49, ELECTION_PORT, |_| Ok(()));
    node.run();
    orders.recv_timeout(PATIENCE).expect("the order to start");
    assert_waits(&node, "really no data on n51:");
}
