//! The id of the directory with a controller's metadata, and the first voters of a new dynamic quorum.
//!
//! Effects: reads and writes files in that directory; reads random bytes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io;

use crate::checks::start_facts::METADATA_LOG;
use crate::config::Config;
use crate::jvm::files::{PLAIN_MODE, make_directory, random, write_identity};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::capped;
use crate::model::{DirectoryId, Role};
use crate::plan::records::{FIRST_SNAPSHOT, Voter, first_snapshot};
use crate::plan::{Plan, properties};

const META: &str = "meta.properties";
const KEY: &str = "directory.id";

/// The id of this node's directory; `None` if it has none yet. Blocks.
pub(crate) fn read(config: &Config) -> Option<DirectoryId> {
    let meta = properties::parse(&capped::read(config.controller.data_dir.join(META), capped::SHORT).ok()?);
    DirectoryId::parse(&meta.iter().rfind(|(key, _)| key == KEY)?.1)
}

/// Formats the directory of a controller without data, and returns its id. Kafka would choose one only at its start,
/// but the members of a new cluster must know each other's ids before that. Blocks.
pub(crate) fn format(plan: &Plan) -> Result<DirectoryId, String> {
    format_as(plan, DirectoryId::from_random(random().map_err(|failure| failure.to_string())?))
}

/// The same with this `id`, unless the directory has one. Blocks.
pub(crate) fn format_as(plan: &Plan, id: DirectoryId) -> Result<DirectoryId, String> {
    if let Some(id) = read(&plan.config) {
        return Ok(id);
    }
    identify(plan)?;
    let path = plan.config.controller.data_dir.join(META);
    let append = |text: Vec<u8>| [text.trim_ascii_end(), format!("\n{KEY}={id}\n").as_bytes()].concat();
    let written = capped::read(&path, capped::SHORT)
        .and_then(|text| write_whole(&path, &append(text), PLAIN_MODE, Durability::PowerCut));
    written.map(|()| id).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Writes the ids of the cluster and the node into the controller's directory, unless it has them. Blocks.
pub(crate) fn identify(plan: &Plan) -> Result<(), String> {
    let mut files = plan.service(Role::Controller).map(|service| service.identity.clone()).unwrap_or_default();
    files.retain(|file| file.path.parent() == Some(&plan.config.controller.data_dir));
    write_identity(&files).map_err(|failure| failure.to_string())
}

/// Writes the first voters: each controller of the configuration, with the id at the same index. Blocks.
pub(crate) fn write_first_voters(config: &Config, directories: &[DirectoryId]) -> Result<(), String> {
    let each = config.nodes_with(Role::Controller).zip(directories);
    let voters: Vec<Voter> = each.map(|(node, directory)| Voter::of(config, node, *directory)).collect();
    // The directory must not exist without the snapshot, also after a power cut: it would count as having data. Kafka
    // refuses an unknown directory among its partitions, but deletes one whose name ends like this.
    let (data, log) = (&config.controller.data_dir, config.controller.data_dir.join(METADATA_LOG));
    let draft = data.join(format!("__kafka_node-0.{}-delete", "0".repeat(32)));
    make_directory(&draft).map_err(|failure| failure.to_string())?;
    let write = || -> io::Result<()> {
        write_whole(&draft.join(FIRST_SNAPSHOT), &first_snapshot(&voters), PLAIN_MODE, Durability::PowerCut)?;
        fs::rename(&draft, &log)?;
        fs::File::open(data)?.sync_all()
    };
    write().map_err(|error| format!("cannot write {}: {error}", log.display()))
}
