//! Records the release that this node runs after its next restart.
//!
//! Effects: writes a file in `state_dir`; removes the controller's data of an abandoned migration.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io;

use tokio::task::spawn_blocking;

use crate::config::Config;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::last_broker::{chosen_file, chosen_release, release_text};
use crate::model::{MigrationPhase, Release};
use crate::upgrade::kraft::former_attempt;

const FILE_MODE: u32 = 0o640;

/// Writes the release that this node runs after its next restart; `None` stands for the one in `[kafka] home`.
pub async fn choose(config: &Config, release: Option<Release>) -> io::Result<()> {
    let (path, config) = (chosen_file(config), config.clone());
    let write = move || {
        let Some(release) = release else { return fs::remove_file(&path) };
        // Remove the data of a former migration only when the node first enters this phase: later, its controller has
        // data of the current attempt.
        let is_first_entry = chosen_release(&config).and_then(|chosen| chosen.phase()) < Some(MigrationPhase::Copying);
        if let Some(migration) =
            release.migration.as_ref().filter(|it| is_first_entry && it.phase == MigrationPhase::Copying)
        {
            former_attempt::remove(&config, &migration.cluster)?;
        }
        write_whole(&path, release_text(&release).as_bytes(), FILE_MODE, Durability::PowerCut)
    };
    spawn_blocking(write).await?
}
