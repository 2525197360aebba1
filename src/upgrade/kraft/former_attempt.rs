//! Moves aside the controller's data that an abandoned migration from ZooKeeper to KRaft left. `work::choose` calls it
//! before the next attempt copies the metadata. Controllers of a new attempt must start on empty disks: with old data
//! they delete topics that they do not know (`upgrade::kraft::proofs`).
//!
//! The data stays in a subdirectory, which Kafka ignores. A rename needs neither time nor room.
//!
//! Effects: renames files of the controller; reads which JVMs run; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::checks::is_blank;
use crate::checks::start_facts::METADATA_LOG;
use crate::config::Config;
use crate::jvm::running_roles;
use crate::machine::capped;
use crate::machine::clock::unix_millis;
use crate::model::Role;
use crate::plan::features;
use crate::plan::properties::parse;

const META: &str = "meta.properties";

/// Moves the data of this node's controller if it belongs to `cluster`. Data of another cluster stays, and prevents the
/// start.
pub fn move_aside(config: &Config, cluster: &str) -> io::Result<()> {
    if !config.with_controllers().is_some_and(|config| config.this_node().roles.controller) {
        return Ok(());
    }
    if running_roles(&config.paths.state_dir).contains(&Role::Controller) {
        return Err(io::Error::other("the controller of an earlier attempt to migrate still runs"));
    }
    if !config.controller.data_dir.is_dir() {
        let place = config.controller.data_dir.display();
        return Err(io::Error::new(ErrorKind::NotFound, format!("[controller] data_dir {place} does not exist")));
    }
    let (data, directory) = (&config.controller.data_dir, config.paths.state_dir.join(Role::Controller.as_str()));
    let copy = directory.join(META);
    for file in [&data.join(META), &copy] {
        let meta = match capped::read(file, capped::SHORT) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            meta => meta?,
        };
        // A power failure can leave an empty file. The next start would write it again, beside the old metadata.
        if !is_blank(&meta) && !parse(&meta).iter().any(|(key, value)| key == "cluster.id" && value == cluster) {
            return Ok(());
        }
    }
    // The copy goes first and meta.properties last, so that an interrupted move is repeated.
    ignore_not_found(fs::remove_file(&copy))?;
    let aside = data.join(format!("former.{}", unix_millis()));
    for name in [features::FILE, METADATA_LOG, META].into_iter().filter(|name| data.join(name).exists()) {
        fs::create_dir_all(&aside)?;
        fs::rename(data.join(name), aside.join(name))?;
    }
    ignore_not_found(sync(&aside))?;
    // Sync, so that a power failure cannot bring the old metadata back. If only the copy in `state_dir` came back,
    // `start_facts` would report a lost disk.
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
