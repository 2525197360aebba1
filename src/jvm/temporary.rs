//! The record of the temporary settings of the running broker (`plan::temporary`), for comparisons that ask no broker.
//! It counts only for its own run, so nothing has to remove it. Without it, the supervisor deletes those settings.
//!
//! Effects: reads the run file and `/proc`; reads and writes a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::machine::atomic_write::{Durability, write_whole};
use crate::model::settings::{Levels, Settings};
use crate::model::{Role, RunId};

use super::files::PLAIN_MODE;
use super::{RunFile, alive};

pub fn file(state_dir: &Path) -> PathBuf {
    state_dir.join("temporary-settings")
}

/// Blocks.
pub fn broker_run(state_dir: &Path) -> Option<RunId> {
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    runs.iter().rfind(|record| record.role == Role::Kafka && alive(state_dir, record)).map(|record| record.run)
}

/// `None` unless `apply` has begun to store settings for the broker that runs now. Blocks.
pub fn read(state_dir: &Path) -> Option<Settings> {
    let (run, settings): (u64, Settings) = serde_json::from_slice(&fs::read(file(state_dir)).ok()?).ok()?;
    (broker_run(state_dir) == Some(RunId(run))).then_some(settings)
}

/// Records what the broker of `run` has reported. Blocks.
pub fn write(state_dir: &Path, run: RunId, levels: &Levels) -> Result<(), String> {
    let settings = Settings::from_iter(levels.temporary.iter().map(|(key, value)| (key.clone(), value.to_string())));
    if read(state_dir).as_ref() == Some(&settings) {
        return Ok(());
    }
    let text = serde_json::to_vec(&(run.0, settings)).unwrap_or_default();
    let path = file(state_dir);
    write_whole(&path, &text, PLAIN_MODE, Durability::Process)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
