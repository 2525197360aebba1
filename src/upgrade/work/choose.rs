//! Records the release that this node runs after its next restart.
//!
//! Effects: writes files in `state_dir` and in the log directories; moves aside the controller's data of an abandoned
//! migration.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::config::Config;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::background;
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::Deadline;
use crate::machine::host::has_release;
use crate::machine::node_release::{
    chosen_file, chosen_release, copies_in_data, offsets_file, read_release, release_text,
};
use crate::model::{MigrationPhase, Release};
use crate::plan::features::UNREADABLE_OFFSETS;
use crate::upgrade::kraft::former_attempt;
use crate::upgrade::stages::entry::Own;

/// How long a data directory may take for one small file.
const DATA_LIMIT: Duration = Duration::from_secs(3);
const FILE_MODE: u32 = 0o640;

/// Fails if this node's own files contradict an order to change to `release`.
pub async fn may_enter(config: &Config, release: &Release) -> Result<(), String> {
    let (config, next) = (config.clone(), release.clone());
    let refusal = move || {
        let mut versions = [Some(next.kafka.as_str()), next.bridge()].into_iter().flatten();
        own(&config, chosen_release(&config).as_ref()).refusal_of_step(&next).or_else(|| {
            let kafka = versions.find(|kafka| !has_release(&config, kafka))?;
            Some(format!("Kafka {kafka} is not installed here; as root, run kafka-node setup --kafka {kafka}"))
        })
    };
    let refusal = spawn_blocking(refusal).await.map_err(|error| error.to_string())?;
    refusal.map_or(Ok(()), |reason| Err(format!("this node does not change to {release}: {reason}")))
}

/// The state of a node that has `chosen` this release.
pub(super) fn own<'a>(config: &Config, chosen: Option<&'a Release>) -> Own<'a> {
    let files = config.origin.in_phase(None).config();
    Own { has_zookeeper: files.is_ok_and(|files| files.uses_zookeeper()), chosen }
}

/// Writes the release that this node runs after its next restart; `None` stands for the one in `[kafka] home`.
pub async fn choose(config: &Config, release: Option<Release>) -> io::Result<()> {
    let config = config.clone();
    let write = move || {
        let Some(release) = release else { return remove_whole(&chosen_file(&config)) };
        let chosen = chosen_release(&config);
        if let Some(migration) = &release.migration
            && own(&config, chosen.as_ref()).begins_attempt(&release)
        {
            former_attempt::move_aside(&config, &migration.cluster)?;
        }
        save(&config, &release)
    };
    spawn_blocking(write).await?
}

/// Writes the files that say what this node runs. Blocks.
pub fn save(config: &Config, release: &Release) -> io::Result<()> {
    if release.bridge().is_some() {
        let text = format!("# {UNREADABLE_OFFSETS}, so kafka-node refuses those releases.\n");
        write_whole(&offsets_file(config), text.as_bytes(), FILE_MODE, Durability::PowerCut)?;
    }
    write_whole(&chosen_file(config), release_text(release).as_bytes(), FILE_MODE, Durability::PowerCut)?;
    copy_to_data(config, release);
    Ok(())
}

/// Gives the data of a node that has migrated its copies of the release. A failed disk gets none, and does not delay
/// the caller for long.
pub fn copy_to_data(config: &Config, release: &Release) {
    let (text, deadline) = (release_text(release), Deadline::after(DATA_LIMIT));
    let write = |path: PathBuf| {
        let text = text.clone();
        background::spawn(move || {
            // A directory without this file may be a mount point without its disk.
            let is_due = path.with_file_name("meta.properties").exists()
                && fs::read_to_string(&path).ok().as_ref() != Some(&text);
            is_due.then(|| write_whole(&path, text.as_bytes(), FILE_MODE, Durability::PowerCut))
        })
    };
    let pending: Vec<_> =
        copies_in_data(config).filter(|_| release.phase() == Some(MigrationPhase::Done)).map(write).collect();
    pending.iter().for_each(|write| drop(write.wait(deadline)));
}

/// The release according to the data of this node, if the node has migrated.
pub fn read_from_data(config: &Config) -> Option<Release> {
    let deadline = Deadline::after(DATA_LIMIT);
    let read = |path: PathBuf| background::spawn(move || read_release(&fs::read(path).ok()?));
    let pending: Vec<_> = copies_in_data(config).map(read).collect();
    pending.iter().find_map(|read| read.wait(deadline).flatten())
}
