//! The key with which the clusters of these tests sign their orders.

use std::fs;
use std::path::Path;

use kafka_node::config::{self, Config};
use kafka_node::security::cluster_key;

/// A configuration that has no file, but finds the key.
pub fn config(text: &str, node: &str) -> Config {
    let name = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/kafka-node.toml").to_owned();
    // Without this directory, each store keeps what it has seen to itself.
    let paths = ("paths.toml".to_owned(), "paths.state_dir = '/nonexistent/state'");
    config::read(&[(name, text), paths], Some(node), &[]).unwrap_or_else(|error| panic!("{error}"))
}

pub fn copy_key_beside(config_file: &Path) {
    fs::write(cluster_key::file(config_file), include_str!("cluster.key")).expect("the key");
}
