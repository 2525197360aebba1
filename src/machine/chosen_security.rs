//! The file in `state_dir` with this node's phase on the way to a secured cluster. `config::security` has its meaning.
//!
//! A new node gets the file at its first start (`cluster::preconditions::security_phase`). One that has run without it stays open
//! until `kafka-node apply`, because the other nodes and the clients could not reach it.
//!
//! Effects: reads and writes the file; reads the secrets of the bundle.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::config::security::{SecurityPhase, StoredPhase};
use crate::config::{Config, ConfigError, load_texts};
use crate::model::Role;

use super::atomic_write::{Durability, write_whole};
use super::capped;
use super::{last_start, protections};

fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("security")
}

/// The phase in the file; if that is lost or damaged, the one in which a JVM was last ready (`jvm::former`).
fn chosen(config: &Config) -> Option<SecurityPhase> {
    let of_record = |role: Role| {
        let record = capped::read(config.paths.state_dir.join(format!("{role}.ready")), capped::LONG).ok()?;
        serde_json::from_value(serde_json::from_slice::<Value>(&record).ok()?.pointer("/texts/security")?.clone()).ok()
    };
    let chosen = capped::read_to_string(file(config), capped::SHORT)
        .ok()
        .and_then(|text| serde_json::from_value(text.trim().into()).ok());
    let chosen = chosen.or_else(|| Role::ALL.into_iter().filter_map(of_record).max());
    chosen.or_else(|| protections::is_secured(config).then_some(SecurityPhase::Closed))
}

fn stored(config: &Config) -> StoredPhase {
    let state_dir = &config.paths.state_dir;
    // kafka-node 0.1.0 has left only the file of `jvm::run_file`.
    let mut traces =
        Role::ALL.into_iter().map(|role| last_start::file(state_dir, role)).chain([state_dir.join("runs")]);
    StoredPhase { chosen: chosen(config), has_run: traces.any(|file| file.exists()) }
}

/// Whether the key is set on a node that has never started a JVM.
pub fn is_undecided(config: &Config) -> bool {
    stored(config).is_undecided(config.security.enabled)
}

/// `files` in the phase of this node.
pub(super) fn apply(mut files: Config) -> Result<Config, ConfigError> {
    let Some(phase) = stored(&files).for_loading(files.security.enabled) else { return Ok(files) };
    files.origin.security = Some(phase);
    if phase == files.security.phase { Ok(files) } else { in_phase(&files, phase) }
}

/// The configuration of the same files in another phase.
pub fn in_phase(config: &Config, phase: SecurityPhase) -> Result<Config, ConfigError> {
    let mut texts = config.origin.texts();
    texts.security = Some(phase);
    load_texts(&texts, &config.origin)
}

/// The file that says that the phase is only a guess, because no other broker had a port open.
pub(crate) fn guess_file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("security-guessed")
}

/// The stored phase is no guess any more. Blocks.
pub(crate) fn end_guess(config: &Config) {
    let _ = fs::remove_file(guess_file(config));
}

/// Stores the phase for the next reload or start. Blocks.
pub fn choose(config: &Config, phase: SecurityPhase) -> Result<(), String> {
    let (path, text) = (file(config), format!("{phase}\n"));
    write_whole(&path, text.as_bytes(), 0o644, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
