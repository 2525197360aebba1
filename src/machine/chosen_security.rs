//! The file in `state_dir` with this node's phase on the way to a secured cluster. `config::security` has its meaning.
//!
//! Without the file, `[security] enabled` secures a new node at once. A node that has run before stays open until
//! `kafka-node apply`, because the other nodes and the clients could not reach it.
//!
//! Effects: reads and writes the file; reads the secrets of the bundle.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::config::security::SecurityPhase;
use crate::config::{Config, ConfigError, load_texts};
use crate::model::Role;

use super::atomic_write::{Durability, write_whole};
use super::last_start;

fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("security")
}

/// `files` in the phase of this node.
pub(super) fn apply(mut files: Config) -> Result<Config, ConfigError> {
    let state_dir = &files.paths.state_dir;
    // Every supervisor that has started a JVM has left the file of `jvm::run_file`.
    let has_run = |role: Role| last_start::file(state_dir, role).exists() || state_dir.join("runs").exists();
    let phase = match fs::read(file(&files)) {
        Ok(text) => serde_json::from_slice(&text).unwrap_or(files.security.phase),
        Err(_) if !files.security.enabled => return Ok(files),
        Err(error) if error.kind() == ErrorKind::NotFound && Role::ALL.into_iter().any(has_run) => SecurityPhase::Open,
        Err(_) => SecurityPhase::Closed,
    };
    files.origin.security = Some(phase);
    if phase == files.security.phase { Ok(files) } else { in_phase(&files, phase) }
}

/// The configuration of the same files in another phase.
pub fn in_phase(config: &Config, phase: SecurityPhase) -> Result<Config, ConfigError> {
    let mut texts = config.origin.texts();
    texts.security = Some(phase);
    load_texts(&texts, &config.origin)
}

/// The configuration with all ports that this node needs until it is secured.
pub fn with_all_ports(config: &Config) -> Config {
    let is_due = config.security.enabled && config.security.phase == SecurityPhase::Open;
    is_due.then(|| in_phase(config, SecurityPhase::Offered).ok()).flatten().unwrap_or_else(|| config.clone())
}

/// Stores the phase for the next reload or start. Blocks.
pub fn choose(config: &Config, phase: SecurityPhase) -> Result<(), String> {
    let (path, text) = (file(config), serde_json::to_vec(&phase).unwrap_or_default());
    let is_stored = fs::read(&path).is_ok_and(|stored| stored == text);
    let written = if is_stored { Ok(()) } else { write_whole(&path, &text, 0o644, Durability::PowerCut) };
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Records that a new node is secured. After its first start it would count as one that has run before. Blocks.
pub fn record_new_node(config: &Config) -> Result<(), String> {
    match config.security.phase {
        phase @ SecurityPhase::Closed if !file(config).exists() => choose(config, phase),
        _ => Ok(()),
    }
}
