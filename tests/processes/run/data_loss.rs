//! Starts and stops that could lose data: a quorum member with an empty disk, a removed log directory, a stop that the
//! cluster cannot afford.

use std::fs;

use serde_json::Value;

use crate::node::Node;
use crate::pseudo_terminal::on_terminal;

/// A ZooKeeper server that runs, but finds no quorum.
pub const NO_QUORUM: &str = "serve follower 600000";

/// The node `number` of a cluster of the nodes `all`.
pub fn member(number: u8, all: [u8; 3], script: &str) -> Node {
    let node = Node::new(number, script);
    let others = all.into_iter().filter(|other| *other != number).map(|other| {
        format!(
            "[[node]]\nname = \"n{other}\"\naddress = \"127.0.34.{other}\"\nid = {other}\nroles = [\"zookeeper\"]\n"
        )
    });
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text + &others.collect::<String>()).expect("written");
    node
}

pub fn with_data(node: Node) -> Node {
    fs::create_dir(node.path("data/version-2")).expect("made");
    fs::write(node.path("data/version-2/snapshot.0"), "").expect("written");
    node
}

pub fn runs(status: &Value) -> bool {
    status["services"]["zookeeper"]["pid"].is_i64()
}

pub fn waits_for(status: &Value, text: &str) -> bool {
    status["waiting_for"].to_string().contains(text)
}

#[test]
fn a_replaced_member_starts_only_when_the_others_have_a_quorum() {
    let all = [90, 91, 92];
    let (mut stale, mut replaced) = (with_data(member(90, all, NO_QUORUM)), member(91, all, "serve follower 0"));
    replaced.run();
    let alone = replaced.status_with("alone", |status| waits_for(status, "no response from n90, n92"));
    assert!(!runs(&alone), "{alone:#}");
    stale.run();
    stale.status_with("a member with data to start at once", runs);
    let waiting = replaced.status_with("waiting", |status| waits_for(status, "may exist only on n92;"));
    assert!(!runs(&waiting), "{waiting:#}");
    let (words, _, _) = replaced.cli(&["check"]);
    assert!(words.contains("would wait: zookeeper: quorum-member-empty") && !words.contains("port-held"), "{words}");
    assert!(!words.contains("can start"), "{words}");
    let mut current = with_data(member(92, all, "serve leader 0"));
    current.run();
    current.status_with("started", runs);
    replaced.status_with("started", runs);
}

#[test]
fn a_new_cluster_needs_each_member_once() {
    let mut nodes = [94, 93, 95].map(|number| member(number, [93, 94, 95], NO_QUORUM));
    nodes[..2].iter_mut().for_each(Node::run);
    for node in &nodes[..2] {
        let status = node.status_with("a decision", |status| runs(status) || waits_for(status, "no response from n95"));
        assert!(!runs(&status) && status["waiting_for"][0]["code"] == "quorum", "{status:#}");
        let (words, _, _) = node.cli(&["why"]);
        let touch = format!("touch {}", node.path("run/start-empty").display());
        assert!(words.contains("start n95") && words.contains(&touch), "{words}");
    }
    nodes[2].run();
    nodes.iter().for_each(|node| drop(node.status_with("started", runs)));
}

#[test]
fn members_that_lost_their_disks_form_no_cluster_until_an_operator_says_so() {
    let mut nodes = [96, 97].map(|number| member(number, [96, 97, 98], NO_QUORUM));
    fs::create_dir_all(nodes[0].path("state/zookeeper")).expect("made");
    fs::write(nodes[0].path("state/zookeeper/voters"), "96\n97\n98\n").expect("an earlier start");
    nodes.iter_mut().for_each(Node::run);
    for node in &nodes {
        assert!(!runs(&node.status_with("waiting", |status| waits_for(status, "may exist only on n98;"))));
    }
    fs::write(nodes[0].path("run/start-empty"), "").expect("written");
    nodes[0].status_with("started", runs);
    assert!(!nodes[0].path("run/start-empty").exists(), "it allows one start");
}

/// Gives the node a broker, whose last start had the directory `old` beside `new`.
fn remove_a_directory_with_a_duplicate(node: &Node) {
    let (old, new) = (node.path("old"), node.path("new"));
    // With the duplicate, the directory cannot stay in `log.dirs`.
    let partitions = [old.join("orders-0"), old.join("copied-0"), new.join("copied-0")];
    partitions.iter().for_each(|path| fs::create_dir_all(path).expect("made"));
    fs::write(node.path("run/server.properties"), format!("log.dirs={},{}\n", new.display(), old.display()))
        .expect("written");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let broker = format!("[kafka]\nheap = \"256m\"\nbind = \"address\"\nlog_dirs = [\"{}\"]\n", new.display());
    let text = text.replace("roles = [\"zookeeper\"]\n", "").replace("[kafka]\n", &broker);
    fs::write(node.path("kafka-node.toml"), text).expect("written");
}

#[test]
fn a_broker_does_not_start_without_the_directory_that_has_its_only_copy() {
    let mut node = with_data(Node::new(99, ""));
    remove_a_directory_with_a_duplicate(&node);
    node.run();
    node.status_with("refusing", |status| waits_for(status, "has the only copy of orders-0"));
    fs::rename(node.path("old/orders-0"), node.path("new/orders-0")).expect("moved");
    node.status_with("the next step of a start", |status| waits_for(status, "metadata-unread"));
}

#[test]
fn an_unsafe_stop_needs_a_confirmation_at_a_terminal_and_yes_in_a_script() {
    let mut node = with_data(member(100, [100, 101, 102], "serve leader 0"));
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let (words, code) = on_terminal(&node.command(&["stop"]), "n\n");
    assert!(words.contains("n100 is not safe to stop now") && code == 1, "{words}");
    let refused = node.spawn(&["stop"]).wait_with_output().expect("it exits");
    assert_eq!(refused.status.code(), Some(75));
    assert_eq!(node.status()["node"]["ready"], true);
    let script = node.spawn(&["stop", "--yes"]);
    assert_eq!(node.end(), 3);
    assert!(script.wait_with_output().expect("it exits").status.success());
}

#[test]
fn a_node_that_is_not_ready_stops_unasked_only_if_it_serves_nothing() {
    let mut node = member(103, [103, 101, 102], "serve leader 0");
    let stop = |node: &Node| node.spawn(&["stop"]).wait_with_output().expect("it exits").status.code();
    node.run();
    node.status_with("waiting", |status| waits_for(status, "no response from n101, n102"));
    let script = node.spawn(&["stop"]);
    assert_eq!(node.end(), 3);
    assert!(script.wait_with_output().expect("it exits").status.success());

    let mut node = with_data(node);
    remove_a_directory_with_a_duplicate(&node);
    node.run();
    let votes = node.status_with("a vote", |status| status["services"]["zookeeper"]["role"] == "leader");
    assert_eq!(votes["node"]["ready"], false);
    assert_eq!(stop(&node), Some(75));
}

/// Gives the node Java 17, and Kafka 4.4.0 in the directory `home`.
fn install_kafka_4(node: &Node, home: &str) {
    fs::write(node.path("java/release"), "JAVA_VERSION=\"17.0.15\"\n").expect("written");
    fs::create_dir_all(node.path(home).join("libs")).expect("made");
    fs::write(node.path(home).join("libs/kafka_2.13-4.4.0.jar"), "").expect("written");
}

#[test]
fn a_controller_without_data_does_not_start_alone() {
    let mut node = member(105, [105, 106, 107], "");
    install_kafka_4(&node, "kafka");
    fs::remove_file(node.path("kafka/libs/kafka_2.13-2.6.0.jar")).expect("removed");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    fs::write(node.path("kafka-node.toml"), text.replace("zookeeper", "controller") + "[cluster]\nid = \"orders\"\n")
        .expect("written");
    node.run();
    let has_run = |status: &Value| status["services"]["controller"]["pid"].is_i64();
    let status = node.status_with("a decision", |status| has_run(status) || waits_for(status, "from n106, n107"));
    node.terminate();
    node.end();
    assert!(!has_run(&status), "{status:#}");
}

#[test]
fn a_kraft_broker_waits_while_the_cluster_cannot_say_who_has_the_partitions_of_a_removed_directory() {
    let mut node = Node::new(109, "");
    install_kafka_4(&node, "kafka");
    fs::remove_file(node.path("kafka/libs/kafka_2.13-2.6.0.jar")).expect("removed");
    remove_a_directory_with_a_duplicate(&node);
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let other = "[[node]]\nname = \"n110\"\naddress = \"127.0.34.110\"\nid = 110\n[cluster]\nid = \"orders\"\n";
    let text = text.replace("id = 109\n", "id = 109\nroles = [\"kafka\"]\n").replace("[zookeeper]", "[controller]");
    fs::write(node.path("kafka-node.toml"), text + other).expect("written");
    node.run();
    // The reason comes from the child process, which has tried to find a broker. A slow child is killed, and repeated.
    let status = node.status_with("waiting", |status| waits_for(status, "no controller is active"));
    assert!(waits_for(&status, "may have the only copy of orders-0"), "{status:#}");
}

#[test]
fn a_migrated_node_that_lost_its_release_learns_it_from_its_data() {
    const RELEASE: &str = "kafka=4.4.0\nmigration.phase=done\ncluster.id=orders\n";
    let mut node = Node::new(108, "");
    install_kafka_4(&node, "kafka-4.4.0");
    fs::write(node.path("data/.kafka-node-release"), RELEASE).expect("written");
    let text = fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let broker = format!(
        "[kafka]\nheap = \"256m\"\nbind = \"address\"\nadvertised = \"address\"\nlog_dirs = [{:?}]\n",
        node.path("data")
    );
    let text = text.replace("roles = [\"zookeeper\"]\n", "").replace("/data\"", "/zookeeper\"");
    let controller = format!("[controller]\nheap = \"64m\"\ndata_dir = {:?}\n", node.path("controller"));
    fs::write(node.path("kafka-node.toml"), text.replace("[kafka]\n", &broker) + &controller).expect("written");
    ["zookeeper", "controller"].iter().for_each(|name| fs::create_dir(node.path(name)).expect("made"));
    node.run();
    let status = node.status_with("a status", |status| status["services"].is_object());
    node.terminate();
    node.end();
    assert!(status["services"]["controller"].is_object() && status["services"]["zookeeper"].is_null(), "{status:#}");
    assert!(fs::read_to_string(node.path("state/release")).is_ok_and(|text| text.ends_with(RELEASE)));
}
