//! The default file, the example and the reference page match the code.

use std::path::Path;

use kafka_node::config::{Config, DEFAULT_FILE, reference};
use kafka_node::model::Roles;

use super::cases::{read_text, update};

fn in_repository(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// The default file with every key enabled: removes each `#` that is not followed by a space.
fn uncommented() -> String {
    let line = |line: &str| match line.strip_prefix('#') {
        Some(rest) if !rest.is_empty() && !rest.starts_with(' ') => format!("{rest}\n"),
        _ => format!("{line}\n"),
    };
    DEFAULT_FILE.lines().map(line).collect()
}

#[test]
fn the_commented_defaults_are_the_defaults_of_the_code() {
    let nodes = std::fs::read_to_string(in_repository("tests/support/three-nodes.toml")).expect("the example exists");
    let bare = read_text(&nodes).expect("the example is accepted");
    let default = uncommented();
    let mut full = read_text(&default).unwrap_or_else(|error| panic!("{error}"));
    assert!(std::mem::take(&mut full.reboot.is_settle_set), "its comment says what the line itself changes");
    // The keys of a [[node]] count as they are written.
    assert_eq!(full, Config { fingerprint: full.fingerprint.clone(), ..bare });
}

#[test]
fn the_default_file_as_installed_asks_for_nodes_and_for_nothing_else() {
    let error = read_text(DEFAULT_FILE).expect_err("it names no node");
    assert!(error.to_string().contains("no [[node]]"), "{error}");
}

#[test]
fn the_example_connects_by_host_names() {
    let text = std::fs::read_to_string(in_repository("config/three-nodes.toml")).expect("the example exists");
    let config = read_text(&text).expect("accepted");
    let nodes: Vec<(&str, &str, u8)> =
        config.nodes.iter().map(|node| (node.name.as_str(), node.address.as_str(), node.my_id.0)).collect();
    assert_eq!(
        nodes,
        [("kafkanode1", "kafkanode1", 1), ("kafkanode2", "kafkanode2", 2), ("kafkanode3", "kafkanode3", 3)]
    );
    assert_eq!(config.warnings, []);
}

#[test]
fn the_example_without_zookeeper_has_a_controller_beside_each_broker() {
    let text = std::fs::read_to_string(in_repository("config/three-nodes-kraft.toml")).expect("the example exists");
    let config = read_text(&text).expect("accepted");
    let roles = Roles { zookeeper: false, controller: true, kafka: true };
    let nodes: Vec<_> =
        config.nodes.iter().map(|node| (node.name.as_str(), node.roles, node.controller, node.broker.0)).collect();
    let expected =
        [1, 2, 3].map(|id| (["kafkanode1", "kafkanode2", "kafkanode3"][id - 1], roles, 1000 + id as i32, id as i32));
    assert_eq!(nodes, expected);
    assert_eq!(config.voters(), "1001@kafkanode1:9095,1002@kafkanode2:9095,1003@kafkanode3:9095");
    assert_eq!(config.warnings, []);
}

#[test]
fn the_reference_page_is_fresh() {
    let path = in_repository("docs/reference/configuration.md");
    if update() {
        std::fs::create_dir_all(in_repository("docs/reference")).expect("docs can be made");
        std::fs::write(&path, reference()).expect("the page can be written");
    }
    let page = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        page == reference(),
        "docs/reference/configuration.md is stale: UPDATE=1 cargo test --test functions config writes it again"
    );
}
