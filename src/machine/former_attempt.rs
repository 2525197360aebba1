//! Removes the controller's data of a migration that was given up. Controllers of a new attempt must start on empty disks: with old data they delete
//! topics that they do not know (`cluster::migration`).
//!
//! Effects: deletes files of the controller.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::config::Config;
use crate::model::Role;
use crate::plan::properties::parse;

use super::checks::is_blank;

/// What a controller writes into its data directory.
const METADATA_LOG: &str = "__cluster_metadata-0";
const META: &str = "meta.properties";
const FEATURES: &str = "bootstrap.checkpoint";

/// Removes the data of this node's controller if it belongs to `cluster`. No controller of this node may run. Data of another cluster stays, and
/// prevents the start.
pub fn remove(config: &Config, cluster: &str) -> io::Result<()> {
    if !config.with_controllers().is_some_and(|config| config.this_node().roles.controller) {
        return Ok(());
    }
    if !config.controller.data_dir.is_dir() {
        let place = config.controller.data_dir.display();
        return Err(io::Error::new(ErrorKind::NotFound, format!("[controller] data_dir {place} does not exist")));
    }
    let (data, directory) = (&config.controller.data_dir, config.paths.state_dir.join(Role::Controller.as_str()));
    let copy = directory.join(META);
    for file in [&data.join(META), &copy] {
        let meta = match fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            meta => meta?,
        };
        // A power failure can leave an empty file. The next start would write it again, beside the old metadata.
        if !is_blank(&meta) && !parse(&meta).iter().any(|(key, value)| key == "cluster.id" && value == cluster) {
            return Ok(());
        }
    }
    // meta.properties goes last, so that an interrupted removal is repeated.
    ignore_not_found(fs::remove_file(data.join(FEATURES)))?;
    ignore_not_found(fs::remove_dir_all(data.join(METADATA_LOG)))?;
    ignore_not_found(fs::remove_file(&copy))?;
    ignore_not_found(fs::remove_file(data.join(META)))?;
    // After a power failure the old metadata must not be there again. With only the copy, the controller would count as one that has lost its disk.
    ignore_not_found(sync(&directory))?;
    ignore_not_found(sync(data))
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
