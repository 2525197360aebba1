//! The file in `state_dir` that says that this node's controller keeps `User:ANONYMOUS` as a super user (`config::kept`).
//! Each supervisor renews it from the controller's last ready run; it is for commands, which may not read that record.
//!
//! Effects: looks for the file, and creates or removes it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::path::PathBuf;

use crate::config::Config;

use super::atomic_write::{Durability, remove_whole, write_whole};

fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("controller-open")
}

pub(super) fn apply(config: Config) -> Config {
    if file(&config).exists() { config.keeping_anonymous() } else { config }
}

/// Blocks.
pub(crate) fn store(config: &Config, is_kept: bool) -> io::Result<()> {
    let path = file(config);
    match (path.exists(), is_kept) {
        (false, true) => write_whole(&path, b"", 0o644, Durability::PowerCut),
        (true, false) => remove_whole(&path),
        (false, false) | (true, true) => Ok(()),
    }
}
