//! Finds out what the JVMs of this node were started with. The record of a run is its command line and the properties
//! file that this names: kafka-node writes that file before the start and leaves it alone until the next one, as every
//! earlier release did.
//!
//! Also remembers where the brokers of a KRaft cluster were last seen, because controllers do not tell that.
//!
//! Effects: reads `/proc`, the run file and the rendered properties; reads and writes a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::config::{Config, Running, StartedWith};
use crate::machine::processes::{command_line, strings};
use crate::model::Role;
use crate::plan::properties::parse;

use super::files::{Durability, PLAIN_MODE, write_whole};
use super::{RunFile, RunRecord, find_process};

const BROKERS: &str = "brokers";

/// What runs on this node, as far as this user may read it. Blocks.
pub fn running(config: &Config) -> Running {
    let state_dir = &config.paths.state_dir;
    let records = RunFile::read(state_dir).unwrap_or_default().runs;
    let jvms = records.iter().rev().filter_map(|record| started_with(config, record).ok().flatten()).collect();
    let brokers = fs::read(state_dir.join(BROKERS)).ok().and_then(|text| serde_json::from_slice(&text).ok());
    Running { jvms, brokers: brokers.unwrap_or_default() }
}

/// Saves [`Running::brokers`] for commands and later supervisors. Blocks.
pub fn save_brokers(state_dir: &Path, brokers: &BTreeMap<i32, String>) -> io::Result<()> {
    write_whole(&state_dir.join(BROKERS), &serde_json::to_vec(brokers)?, PLAIN_MODE, Durability::Process)
}

/// `None` if the process has exited.
fn started_with(config: &Config, record: &RunRecord) -> io::Result<Option<StartedWith>> {
    let Some(process) = find_process(&config.paths.state_dir, record)? else { return Ok(None) };
    let arguments = strings(&command_line(Path::new(&format!("/proc/{}", process.pid)))?);
    let name = if record.role == Role::Kafka { "server" } else { record.role.as_str() };
    let name = format!("{name}.properties");
    // Old kernels show only the beginning of a long command line.
    let named = arguments.last().map(PathBuf::from).filter(|path| path.ends_with(&name));
    let properties = parse(&fs::read(named.unwrap_or_else(|| config.paths.runtime_dir.join(name)))?);
    let options = arguments.into_iter().filter(|argument| argument.starts_with("-D")).collect();
    Ok(Some(StartedWith { role: record.role, properties, options }))
}
