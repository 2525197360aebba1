//! The record that this node has left the cluster. It keeps the node down after a boot: its broker would register again
//! and get new partitions.
//!
//! Effects: writes, reads and removes a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::PathBuf;

use crate::config::Config;
use crate::jvm::files::PLAIN_MODE;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};

/// Why `kafka-node run` exits.
pub const HAS_LEFT: &str = "this node has left the cluster and stays down: run systemctl disable kafka-node; to join \
                            again, remove leaves from its [[node]] on all nodes, start it, and run kafka-node apply";

/// Records that this node has left.
pub fn mark(config: &Config) -> Result<(), String> {
    super::had_replicas::unmark(&config.paths.state_dir)?;
    let (path, text) = (file(config), b"kafka-node apply has removed this node from the cluster.\n");
    write_whole(&path, text, PLAIN_MODE, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Whether this node has left, and its `[[node]]` still has `leaves`. Without that key the record is removed, so that
/// it does not stop the node when it is marked again.
pub fn stays_down(config: &Config) -> Result<bool, String> {
    let path = file(config);
    if !config.this_node().leaves && path.exists() {
        remove_whole(&path).map_err(|error| format!("cannot remove {}: {error}", path.display()))?;
    }
    Ok(path.exists())
}

fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("left")
}
