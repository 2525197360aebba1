//! The record that this node's broker has had replicas. If such a broker is empty, an operator has emptied it, so
//! `apply` does not take it for a new one.
//!
//! Effects: writes, reads and removes a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::{Path, PathBuf};

use crate::jvm::files::PLAIN_MODE;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};

const FILE: &str = "had-replicas";

pub fn mark(state_dir: &Path) -> Result<(), String> {
    let (path, text) = (state_dir.join(FILE), b"kafka-node apply fills this broker only with --fill.\n");
    let written = if path.exists() { Ok(()) } else { write_whole(&path, text, PLAIN_MODE, Durability::PowerCut) };
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

pub fn is_marked(state_dir: &Path) -> bool {
    state_dir.join(FILE).exists()
}

/// The directories among those of the `last` start that may have had replicas.
pub fn directories(state_dir: &Path, last: &[PathBuf]) -> Vec<PathBuf> {
    if is_marked(state_dir) { last.to_vec() } else { Vec::new() }
}

/// A node that has left is new when it joins again.
pub fn unmark(state_dir: &Path) -> Result<(), String> {
    let path = state_dir.join(FILE);
    let removed = if path.exists() { remove_whole(&path) } else { Ok(()) };
    removed.map_err(|error| format!("cannot remove {}: {error}", path.display()))
}
