//! `kafka-node import`: finds the services of a node that was set up by hand, and reads their files.

mod files;
mod installed;
mod starters;

use std::path::{Path, PathBuf};

pub(crate) use files::write;
pub(super) use installed::{boot_scripts, matching, may_start_a_service, started_by, stopped_units, text_of_unit};
pub use kafka_node_core::takeover::import::*;

/// Creates the configuration from the files below `root`, which is `/` or the root of another directory tree. The
/// caller can name the properties files, and the pids if several JVMs run. If the caller names units, they take
/// precedence over running JVMs.
///
/// # Errors
/// One line for each file or service that is unreadable, invalid or ambiguous.
pub fn import(
    root: &Path,
    server: Option<PathBuf>,
    zookeeper: Option<PathBuf>,
    units: &[PathBuf],
    pids: &[i32],
) -> Result<Imported, Vec<String>> {
    Ok(convert(&files::find(root, server, zookeeper, units, pids)?))
}

/// Merges the files of all nodes of a cluster into one.
///
/// # Errors
/// For each file that cannot be read or that import did not write, the reason.
pub fn join(paths: &[PathBuf]) -> Result<Imported, Vec<String>> {
    merge(&files::read(paths)?)
}
