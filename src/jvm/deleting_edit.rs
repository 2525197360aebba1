//! The records by which a node knows whether a person has put an edit into effect that deletes records.
//! `plan::deleting_edit` decides.
//!
//! | file | has | lasts |
//! | --- | --- | --- |
//! | `runtime_dir/edit-allowed` | what the next supervisor may load | until the service stops, so its absence shows a start |
//! | `state_dir/edit-refused` | what `apply` has asked about, without a confirmation | until it is confirmed or changed |
//!
//! Effects: reads, writes and removes these files; reads the records of the broker's runs.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::{Config, StartedWith, pairs};
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::capped;
use crate::model::settings::Settings;
use crate::model::{Code, Role, Shortage};
use crate::plan::Plan;
use crate::plan::deleting_edit::{Beginning, Decided, DeletingEdit, is_of_limit};
use crate::plan::deletion::{file_of, is_retention, with_environment};

use super::files::PLAIN_MODE;
use super::former::Record;
use super::{RunFile, alive, renewal, started};

fn allowed_file(config: &Config) -> PathBuf {
    config.paths.runtime_dir.join("edit-allowed")
}

fn refused_file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("edit-refused")
}

/// An operator creates it to confirm the edit without a cluster.
fn consent_file(config: &Config) -> PathBuf {
    config.paths.runtime_dir.join(format!("ignore-{}", Code::RetentionKept))
}

/// The properties that decide what this node's broker deletes: those with which it is `running`, or else was last ready.
/// Blocks.
pub(crate) fn last_values(config: &Config, running: Option<&StartedWith>) -> Option<Settings> {
    let last_ready = Record::read(&config.paths.state_dir, Role::Kafka).and_then(|record| record.config(config));
    let of_last_ready = || last_ready.as_ref().map(|config| pairs(&config.this_node().properties));
    let properties = running.map(|broker| broker.properties.clone()).or_else(of_last_ready)?;
    let written = properties.into_iter().filter(|(key, _)| is_retention(key) || is_of_limit(key)).collect();
    // After a reload, `config` has the new variables already.
    Some(match &last_ready {
        Some(config) => with_environment(written, config),
        None => written,
    })
}

/// What the `files` delete beyond the broker's last run. A broker that has not served yet may be about to refuse its
/// values. Blocks.
fn edit_of(files: &Config) -> DeletingEdit {
    if !files.this_node().roles.kafka {
        return DeletingEdit::default();
    }
    let state_dir = &files.paths.state_dir;
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    let serves = runs.iter().any(|run| run.role == Role::Kafka && run.served && alive(state_dir, run));
    let running = serves.then(|| started::running(files));
    let last = last_values(files, running.as_ref().and_then(|running| running.jvm(Role::Kafka)));
    last.map(|last| DeletingEdit::between(&last, &file_of(files, files.this_node()))).unwrap_or_default()
}

/// The plan with which a new supervisor starts its JVMs, and the warning if that is not the `configured` one. `adopts`: it
/// has found a JVM that runs. Blocks.
pub(crate) fn begin(configured: Arc<Plan>, adopts: bool) -> (Arc<Plan>, Option<Shortage>) {
    let config = &configured.config;
    let edit = edit_of(config);
    let has_consent = consent_file(config).exists();
    let beginning = match read(&allowed_file(config)) {
        _ if has_consent => Beginning::ServiceStart,
        None if !adopts => Beginning::ServiceStart,
        allowed => Beginning::Succession(allowed.unwrap_or_default()),
    };
    let refused = if has_consent { Decided::default() } else { read(&refused_file(config)).unwrap_or_default() };
    let allowed = edit.allowed(&beginning, &refused);
    let withheld = edit.without(&allowed);
    // A successor without this record loads nothing while a JVM runs, and a refusal that stays only keeps records.
    let _ = write(&allowed_file(config), &allowed, Durability::Process);
    let _ = remove_whole(&consent_file(config));
    if withheld.is_empty() {
        let _ = remove_whole(&refused_file(config));
        return (configured, None);
    }
    let starting =
        renewal::remade(&configured, config.clone().keeping_properties(&withheld.kept()), configured.facts.clone());
    (Arc::new(starting), withheld.warning(&consent_file(config)))
}

/// The service has stopped, so the next supervisor begins with a start of it. Blocks.
pub(crate) fn note_stop(config: &Config) {
    let _ = remove_whole(&allowed_file(config));
}

/// A person has agreed to what the `files` delete, so the next supervisor loads them. Blocks.
pub(crate) fn confirm(files: &Config) -> Result<(), String> {
    let edit = edit_of(files);
    if edit.is_empty() {
        return Ok(());
    }
    let allowed = write(&allowed_file(files), &edit.as_decided(), Durability::Process);
    let confirmed = allowed.and_then(|()| remove_whole(&refused_file(files)));
    confirmed.map_err(|error| format!("cannot record that the edit which deletes records was confirmed: {error}"))
}

/// `apply` is about to ask for what the `files` delete. Only a confirmed step loads that now. Blocks.
pub(crate) fn refuse(files: &Config) -> Result<(), String> {
    let edit = edit_of(files);
    if edit.is_empty() {
        return Ok(());
    }
    let path = refused_file(files);
    write(&path, &edit.as_decided(), Durability::PowerCut).map_err(|error| {
        format!(
            "a reboot would load the edit that deletes records, because {} cannot be written: {error}",
            path.display()
        )
    })
}

/// The warning if the `files` have such an edit that is not about to be loaded. Blocks.
pub(crate) fn warning(files: &Config) -> Option<Shortage> {
    let edit = edit_of(files);
    let succession = Beginning::Succession(read(&allowed_file(files)).unwrap_or_default());
    let allowed = edit.allowed(&succession, &read(&refused_file(files)).unwrap_or_default());
    edit.without(&allowed).warning(&consent_file(files))
}

fn read(path: &Path) -> Option<Decided> {
    serde_json::from_slice(&capped::read(path, capped::SHORT).ok()?).ok()
}

fn write(path: &Path, decided: &Decided, durability: Durability) -> io::Result<()> {
    write_whole(path, &serde_json::to_vec(decided)?, PLAIN_MODE, durability)
}
