//! A node that has left the cluster stays down.

use std::fs;

use kafka_node::config::{Source, load};
use kafka_node::membership::left;

use crate::node::Node;

#[test]
fn a_node_that_has_left_stays_down_until_its_mark_is_removed() {
    let mut node = Node::new(217, "");
    let path = node.path("kafka-node.toml");
    let alone = fs::read_to_string(&path).expect("the configuration");
    let other = "[[node]]\nname = 'other'\naddress = '127.0.34.218'\nid = 218\nroles = ['zookeeper']\n";
    fs::write(&path, alone.replace("id = 217\n", "id = 217\nleaves = true\n") + other).expect("written");
    let config = load(&Source { path: path.clone(), node: Some("n217".to_owned()), host_names: Vec::new() });
    fs::create_dir_all(node.path("state")).expect("a directory");
    left::mark(&config.expect("valid")).expect("a record");
    node.run();
    assert_eq!(node.end(), 3);
    assert!(node.log().contains("this node has left the cluster"), "{}", node.log());

    fs::write(&path, alone).expect("written");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    assert!(!node.path("state/left").exists());
}
