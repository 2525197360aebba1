//! Members without data in a secured cluster. The test plays a host that has none of the cluster's secrets.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use kafka_node::model::DirectoryId;
use kafka_node::plan::records::FIRST_SNAPSHOT;
use serde_json::Value;

use super::access::kraft_node;
use super::data_loss::{NO_QUORUM, member, runs, waits_for, with_data};
use crate::node::{Node, PATIENCE, until};
use crate::quorums::lead_alone;

const PEER_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
const CLIENT_PORT: u16 = 2181;
const CONTROLLER_PORT: u16 = 9093;
const NEW: &[u8] = b"kafka-node: new\n";
const LEADER: &[u8] = b"Zookeeper version: 3.5.8\nMode: leader\n";
const NOT_SERVING: &[u8] = b"This ZooKeeper instance is not currently serving requests\n";
const CONFIG: &str = "kafka-node.toml";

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

pub fn edit(node: &Node, file: &str, from: &str, to: &str) {
    let text = fs::read_to_string(node.path(file)).expect("the file");
    assert!(text.contains(from), "{text}");
    fs::write(node.path(file), text.replace(from, to)).expect("written");
}

/// The node `number` of a secured cluster of the nodes 1 to 3, which has the addresses 127.0.`net`.x to itself.
fn secured_in(net: u8, number: u8) -> Node {
    let node = secured(number, 1);
    edit(&node, CONFIG, "127.0.34.", &format!("127.0.{net}."));
    node
}

/// A new machine that has found this `phase` on the ports of a broker, true or false.
fn in_phase(node: Node, phase: &str) -> Node {
    fs::create_dir(node.path("state")).expect("made");
    fs::write(node.path("state/security"), phase).expect("written");
    node
}

/// Makes `bundle/zookeeper.jaas` a file of the operator.
fn with_own_logins(node: Node) -> Node {
    let file = node.path("bundle/zookeeper.jaas");
    let option = format!("jvm_options = ['-Djava.security.auth.login.config={}']\n", file.display());
    edit(&node, CONFIG, "[zookeeper]\n", &format!("[zookeeper]\n{option}"));
    edit(&node, CONFIG, "[kafka]\n", &format!("[kafka]\n{option}properties.'zookeeper.set.acl' = 'true'\n"));
    node
}

fn with_kerberos(node: Node) -> Node {
    edit(
        &node,
        "bundle/zookeeper.jaas",
        "org.apache.zookeeper.server.auth.Digest",
        "com.sun.security.auth.module.Krb5",
    );
    with_own_logins(node)
}

/// The new controller n1 of three in the phase `open`, at 127.0.`net`.1.
fn new_controller(net: u8, quorum: &str, has_key: bool) -> Node {
    let node = kraft_node(1, "['controller']", &format!("quorum = '{quorum}'"));
    edit(&node, CONFIG, "127.0.34.", &format!("127.0.{net}."));
    let key = format!("[security]\nenabled = {has_key}\nbundle = {:?}\n", node.path("bundle"));
    edit(&node, CONFIG, "[cluster]\n", &format!("{key}[cluster]\n"));
    in_phase(node, "open")
}

fn controller_runs(status: &Value) -> bool {
    status["services"]["controller"]["pid"].is_i64()
}

fn serve(number: u8, port: u16, handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) {
    serve_in(34, number, port, handle);
}

/// Handles each connection to this port of the node `number`, until the tests end.
pub fn serve_in(net: u8, number: u8, port: u16, handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) {
    let listener = TcpListener::bind((format!("127.0.{net}.{number}"), port)).expect("a port");
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(handle(stream))));
}

fn reply_always(number: u8, port: u16, reply: &'static [u8]) {
    serve(number, port, always(reply));
}

pub fn always(reply: &'static [u8]) -> impl Fn(TcpStream) -> io::Result<()> {
    move |mut stream| stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(reply))
}

fn send(address: &str, message: &[u8], limit: Duration) -> Vec<u8> {
    send_to((address, PEER_PORT), message, limit)
}

fn send_to(address: (&str, u16), message: &[u8], limit: Duration) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("the supervisor listens");
    stream.set_read_timeout(Some(limit)).expect("set");
    stream.write_all(message).and_then(|()| stream.shutdown(Shutdown::Write)).expect("sent");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("a reply in time");
    reply
}

#[track_caller]
pub fn assert_waits(node: &Node, text: &str) {
    let has_started = |status: &Value| runs(status) || controller_runs(status);
    let status = node.status_with(text, |status| has_started(status) || waits_for(status, text));
    assert!(!has_started(&status), "it has started: {status:#}");
}

#[test]
fn a_strangers_order_forms_no_cluster() {
    let mut node = secured(20, 20);
    node.run();
    assert_waits(&node, "no response from n21, n22");
    send(&node.address(), b"kafka-node: form\n", PATIENCE);
    // Only a check that begins after the order can see this.
    reply_always(21, PEER_PORT, b"kafka-node: emptied\n");
    assert_waits(&node, "may exist only on n22");
}

/// Two replaced machines with that list would form a second quorum.
#[test]
fn a_controller_of_an_open_cluster_takes_no_first_voters_from_a_stranger() {
    let mut node = new_controller(57, "dynamic", false);
    node.run();
    assert_waits(&node, "no response from n2, n3");
    let address = ("127.0.57.1", CONTROLLER_PORT);
    let answer = send_to(address, b"", PATIENCE);
    let own = String::from_utf8_lossy(answer.strip_prefix(NEW).expect("a new member"));
    let [second, third] = [2, 3].map(|byte| DirectoryId([byte; 16]));
    send_to(address, format!("kafka-node: form\n1001 {own}\n1002 {second}\n1003 {third}\n").as_bytes(), PATIENCE);
    node.status_with("started", controller_runs);
    assert!(!node.path("data/__cluster_metadata-0").join(FIRST_SNAPSHOT).exists());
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
    reply_always(38, CLIENT_PORT, LEADER);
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
    assert_eq!(send(&node.address(), b"", Duration::from_secs(10)), NEW);
    drop(idle);
}

#[test]
fn new_members_form_a_cluster_while_one_has_the_next_passwords_too() {
    let mut nodes = [43, 44, 45].map(|number| secured(number, 43));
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
fn a_missing_proof_does_not_hide_that_a_broker_has_partitions() {
    let mut node = secured_in(40, 1);
    let broker = "[[node]]\nname = 'n4'\naddress = '127.0.40.4'\nid = 4\nroles = ['kafka']\n";
    edit(&node, CONFIG, "[security]\n", &format!("{broker}[security]\nport = 9094\n"));
    edit(&node, CONFIG, "[kafka]\n", "[kafka]\nadvertised = 'address'\n");
    [2, 3].into_iter().for_each(|number| serve_in(40, number, PEER_PORT, always(NEW)));
    serve_in(40, 4, 9094, always(b"kafka-node: broker 4 waits\n{\"has_partitions\":true,\"ends\":{}}"));
    node.run();
    let status = node.status_with("an advice", |status| runs(status) || waits_for(status, "touch "));
    assert!(waits_for(&status, "the broker on n4 has some"), "{status:#}");
    let (words, _, _) = node.cli(&["check"]);
    assert!(words.contains("the broker on n4 has some"), "{words}");
}

#[test]
fn a_new_machine_that_has_seen_an_open_broker_still_needs_the_proof_of_a_supervisor() {
    for (net, phase) in [(41, "open"), (42, "used")] {
        let mut node = in_phase(secured_in(net, 1), phase);
        node.run();
        assert_waits(&node, "no response from n2, n3");
        send(&format!("127.0.{net}.1"), b"kafka-node: form\n", PATIENCE);
        [2, 3].into_iter().for_each(|number| serve_in(net, number, PEER_PORT, always(NEW)));
        assert_waits(&node, "really no data on n2, n3:");
    }
}

#[test]
fn new_machines_of_an_open_or_half_secured_cluster_form_a_quorum() {
    for (net, phases) in [(43, ["open", "open", "open"]), (44, ["offered", "closed", "used"])] {
        let mut nodes = [1, 2, 3].map(|it| in_phase(secured_in(net, it), phases[usize::from(it) - 1]));
        nodes.iter_mut().for_each(Node::run);
        nodes.iter().for_each(|node| drop(node.status_with("started", runs)));
    }
}

#[test]
fn a_new_machine_without_its_bundle_believes_no_supervisor() {
    let mut node = in_phase(secured_in(45, 1), "open");
    fs::remove_dir_all(node.path("bundle")).expect("removed");
    node.run();
    assert_waits(&node, "no response from n2, n3");
    send("127.0.45.1", b"kafka-node: form\n", PATIENCE);
    [2, 3].into_iter().for_each(|number| serve_in(45, number, PEER_PORT, always(NEW)));
    assert_waits(&node, "really no data on n2, n3:");
}

#[test]
fn one_leader_without_a_proof_starts_no_empty_server() {
    serve_in(51, 2, CLIENT_PORT, always(NOT_SERVING));
    serve_in(51, 3, CLIENT_PORT, always(LEADER));
    for phase in ["open", "used"] {
        let mut node = in_phase(secured_in(51, 1), phase);
        node.run();
        assert_waits(&node, "a quorum is reported only by n3,");
    }
}

#[test]
fn with_kerberos_one_leader_starts_no_empty_server() {
    serve_in(52, 2, CLIENT_PORT, always(NOT_SERVING));
    serve_in(52, 3, CLIENT_PORT, always(LEADER));
    let mut node = with_kerberos(secured_in(52, 1));
    node.run();
    assert_waits(&node, "a quorum is reported only by n3,");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.status_with("started", runs);
}

#[test]
fn one_server_without_a_quorum_starts_no_new_machine_that_has_seen_an_open_broker() {
    serve_in(53, 3, CLIENT_PORT, always(NOT_SERVING));
    serve_in(53, 3, ELECTION_PORT, |_| Ok(()));
    // Each is the first node in its own file, so each has the next turn.
    let mut nodes = [1, 2].map(|number| in_phase(secured_in(53, number), "open"));
    nodes.iter_mut().for_each(Node::run);
    let have_decided = || {
        let all = nodes.each_ref().map(|node| node.status_with("a status", Value::is_object));
        assert!(!all.iter().any(runs), "one has started: {all:#?}");
        all.iter().all(|status| waits_for(status, "a running zookeeper is reported only by n3,")).then_some(())
    };
    until("waiting", have_decided, || nodes[0].log());
}

/// The supervisor's probe keeps its connection, so each needs a thread.
fn lead_each(stream: TcpStream) -> io::Result<()> {
    thread::Builder::new().spawn(move || lead_alone(stream, 1003)).map(drop)
}

#[test]
fn one_leader_without_a_proof_starts_no_empty_controller_of_a_static_quorum() {
    serve_in(54, 3, CONTROLLER_PORT, lead_each);
    let mut node = new_controller(54, "static", true);
    node.run();
    assert_waits(&node, "a quorum is reported only by n3,");
}

#[test]
fn one_controller_is_enough_for_a_dynamic_quorum_that_grows_and_without_the_key() {
    serve_in(55, 3, CONTROLLER_PORT, lead_each);
    for (quorum, has_key) in [("dynamic", true), ("static", false)] {
        let mut node = new_controller(55, quorum, has_key);
        node.run();
        node.status_with(quorum, controller_runs);
    }
}

#[test]
fn a_second_server_joins_the_only_one_without_a_proof() {
    serve_in(56, 2, CLIENT_PORT, always(LEADER));
    for mut node in [in_phase(secured_in(56, 1), "open"), with_kerberos(secured_in(56, 1))] {
        edit(&node, CONFIG, "id = 3\nroles = [\"zookeeper\"]\n", "id = 3\nroles = [\"zookeeper\"]\nobserver = true\n");
        node.run();
        node.status_with("started", runs);
    }
}

#[test]
fn a_new_machine_joins_a_quorum_that_is_not_closed_yet() {
    [2, 3].into_iter().for_each(|number| serve_in(50, number, CLIENT_PORT, always(LEADER)));
    for phase in ["open", "offered", "used"] {
        let mut node = in_phase(secured_in(50, 1), phase);
        node.run();
        node.status_with("started", runs);
    }
}

#[test]
fn an_operators_own_login_proves_a_quorum() {
    let mut node = with_own_logins(secured_in(47, 1));
    [2, 3].into_iter().for_each(|number| serve_in(47, number, CLIENT_PORT, always(LEADER)));
    node.run();
    assert_waits(&node, "cannot log in to it");
}

#[test]
fn a_quorum_is_believed_if_the_operators_own_login_may_not_work() {
    [2, 3].into_iter().for_each(|number| serve_in(48, number, CLIENT_PORT, always(LEADER)));
    let jaas = "bundle/zookeeper.jaas";
    let kerberos = "user_kafka=\"z\"; com.sun.security.auth.module.Krb5LoginModule required;";
    let edits = [
        (jaas, "user_kafka=\"z\";", kerberos),
        (jaas, "user_kafka=\"z\"", "user_kafka=\"another\""),
        (jaas, "\"z\"", "\"${user.name}\""),
        (jaas, "Client ", "Tool "),
        (CONFIG, "jvm_options = [", "jvm_options = ['-Dzookeeper.sasl.serverconfig=QuorumServer', "),
    ];
    for (file, from, to) in edits {
        let mut node = with_own_logins(secured_in(48, 1));
        edit(&node, file, from, to);
        node.run();
        node.status_with(to, runs);
    }
}

#[test]
fn recover_asks_for_the_backups_of_members_that_are_empty_without_a_proof() {
    let node = secured_in(49, 1);
    [2, 3].into_iter().for_each(|number| serve_in(49, number, PEER_PORT, always(NEW)));
    let (_, error, _) = node.cli(&["recover"]);
    assert!(error.contains("no proof that the reply \"no data\" comes from n2, n3"), "{error}");
    assert!(error.contains("kafka-node recover --from n2.now.tar --from n3.now.tar"), "{error}");
}
