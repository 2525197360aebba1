//! Reads the record of a JVM's last start, which `jvm::started` writes.
//!
//! Effects: reads a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::model::Role;

pub(crate) fn file(state_dir: &Path, role: Role) -> PathBuf {
    state_dir.join(format!("{role}.started"))
}

/// The id of the run, and its recorded properties. Blocks.
pub(crate) fn read(state_dir: &Path, role: Role) -> Option<(u64, Vec<(String, String)>)> {
    serde_json::from_slice(&fs::read(file(state_dir, role)).ok()?).ok()
}
