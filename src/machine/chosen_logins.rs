//! The file in `state_dir` with the logins that are in effect on this node. `config::node_logins` has its meaning.
//!
//! A secured supervisor keeps a copy of its bundle's logins there. If a later bundle has another user, the copy counts,
//! and `kafka-node apply` changes it step by step.
//!
//! Effects: reads the bundle; reads and writes the file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::config::node_logins::{InEffect, LoginStep, Logins};
use crate::config::security::{KAFKA_LOGIN, SecurityPhase};
use crate::config::{Config, ConfigError, Running, load_texts};

use super::atomic_write::{Durability, write_whole};
use super::capped;

pub(crate) fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join(KAFKA_LOGIN)
}

fn read(path: &Path) -> Option<Logins> {
    Logins::parse(&capped::read_to_string(path, capped::SHORT).ok()?)
}

/// `None` if the bundle is missing, or has logins of the operator's own. Blocks.
pub(crate) fn of_bundle(config: &Config) -> Option<Logins> {
    read(&config.security.bundle.join(KAFKA_LOGIN))
}

/// The stored logins, if they count instead of the `wanted` ones of the bundle. Until the nodes use their logins, a wrong
/// bundle is simply replaced. Blocks.
pub(crate) fn earlier(config: &Config, wanted: &Logins) -> Option<Logins> {
    if config.security.phase < SecurityPhase::Used {
        return None;
    }
    read(&file(config)).filter(|stored| stored.step_towards(&wanted.user) < LoginStep::Only)
}

/// `files` with the logins that are in effect.
pub(super) fn apply(mut files: Config) -> Result<Config, ConfigError> {
    if !files.security.enabled && files.security.phase == SecurityPhase::Open {
        return Ok(files);
    }
    let Some(wanted) = of_bundle(&files) else { return Ok(files) };
    let in_effect = match earlier(&files, &wanted) {
        Some(stored) => InEffect { file: Some(file(&files)), node_users: stored.node_users() },
        None => InEffect { file: None, node_users: wanted.node_users() },
    };
    if in_effect == files.origin.logins {
        return Ok(files);
    }
    files.origin.logins = in_effect;
    load_texts(&files.origin.texts(), &files.origin)
}

/// `config` with the logins that are in effect now, if they are others than when it was loaded. Blocks.
pub(crate) fn changed_since(config: &Config) -> Option<Config> {
    apply(config.clone()).ok().filter(|now| now.origin.logins != config.origin.logins)
}

/// Stores `step` on the way to the bundle's logins, for the next reload or start. A node that is further stays there, so
/// [`LoginStep::Former`] only brings the copy up to date. Blocks.
pub(crate) fn choose(config: &Config, step: LoginStep) -> Result<(), String> {
    if config.security.phase < SecurityPhase::Used {
        // After a way back.
        let _ = fs::remove_file(file(config));
        return Ok(());
    }
    let Some(wanted) = of_bundle(config) else { return Ok(()) };
    let logins = earlier(config, &wanted).map_or(wanted.clone(), |stored| stored.at(step, &wanted));
    store(config, &logins)
}

/// The logins with which the `running` JVMs were started.
pub(crate) fn of_jvms(running: &Running) -> impl Iterator<Item = Logins> {
    running.jvms.iter().flat_map(|jvm| &jvm.properties).filter_map(|(_, value)| Logins::parse(value))
}

/// kafka-node 0.4.0 kept no copy, and the bundle may have changed since it started the JVMs. Returns whether a copy was
/// made. Blocks.
pub(crate) fn adopt(config: &Config, running: impl FnOnce() -> Running) -> bool {
    if config.security.phase < SecurityPhase::Used || file(config).exists() {
        return false;
    }
    of_jvms(&running()).next().is_some_and(|logins| store(config, &logins).is_ok())
}

fn store(config: &Config, logins: &Logins) -> Result<(), String> {
    let path = file(config);
    if read(&path).as_ref() == Some(logins) {
        return Ok(());
    }
    write_whole(&path, logins.to_string().as_bytes(), 0o600, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
