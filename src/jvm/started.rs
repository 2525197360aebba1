//! Finds out what the JVMs of this node were started with: from the command line of each, and from the properties file
//! that this names. Every release writes that file before a start and leaves it alone until the next one.
//!
//! Only its owner can read that file. So each run also has a record in `state_dir` with its addresses and listeners,
//! for other users and in case the file is lost. The record has no secrets: with it they come from the configuration.
//!
//! Also remembers where the brokers of a KRaft cluster were last seen, because controllers do not tell that.
//!
//! Effects: reads `/proc`, the run file and the rendered properties; reads and writes files in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::config::{Config, Running, StartedWith, pairs};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::capped;
use crate::machine::last_start;
use crate::machine::processes::{command_line, strings};
use crate::model::{Role, RunId};
use crate::plan::properties::parse;
use crate::plan::voter_only;

use super::files::PLAIN_MODE;
use super::{RunFile, RunRecord, find_process};

const BROKERS: &str = "brokers";

/// The properties that `config::running` and `config::rolling` read, except for logins.
const RECORDED: [&str; 25] = [
    "advertised.listeners",
    "broker.id",
    "client.portUnification",
    "clientPort",
    "clientPortAddress",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "dataDir",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "peerType",
    "portUnification",
    "process.roles",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "secureClientPort",
    "security.inter.broker.protocol",
    "sslQuorum",
    "zookeeper.connect",
    "zookeeper.ssl.client.enable",
];

type Properties = Vec<(String, String)>;

fn is_recorded(key: &str) -> bool {
    let is_server = key.strip_prefix("server.").is_some_and(|id| id.parse::<u32>().is_ok());
    RECORDED.contains(&key) || is_server || key.ends_with("sasl.enabled.mechanisms")
}

/// Records the addresses, listeners and directories among the `properties` of `run`. After a power cut only this record
/// has [`last_log_dirs`]. Blocks.
pub fn record(state_dir: &Path, role: Role, run: RunId, mut properties: Properties) -> io::Result<()> {
    properties.retain(|(key, _)| is_recorded(key));
    let text = serde_json::to_vec(&(run.0, properties))?;
    write_whole(&last_start::file(state_dir, role), &text, PLAIN_MODE, Durability::PowerCut)
}

/// The recorded properties of `record`, and the configured ones that are never recorded.
fn recorded(config: &Config, record: &RunRecord) -> Option<Properties> {
    let (run, recorded) = last_start::read(&config.paths.state_dir, record.role)?;
    let of_role = config.other_member().filter(|other| other.quorum() == record.role).unwrap_or(config).this_node();
    let mut properties =
        pairs(if record.role == Role::Kafka { &of_role.properties } else { &of_role.member_properties });
    properties.retain(|(key, _)| !is_recorded(key));
    (run == record.run.0).then(|| [properties, recorded].concat())
}

/// What runs on this node, as far as this user may read it. Blocks.
pub fn running(config: &Config) -> Running {
    let state_dir = &config.paths.state_dir;
    let records = RunFile::read(state_dir).unwrap_or_default().runs;
    let jvms = records.iter().rev().filter_map(|record| started_with(config, record).ok().flatten()).collect();
    let brokers =
        capped::read(state_dir.join(BROKERS), capped::LONG).ok().and_then(|text| serde_json::from_slice(&text).ok());
    Running { jvms, brokers: brokers.unwrap_or_default() }
}

/// Whether the combined JVM runs, but only its controller. Blocks.
pub fn runs_only_voter(config: &Config) -> bool {
    let state_dir = &config.paths.state_dir;
    let records = RunFile::read(state_dir).unwrap_or_default().runs;
    records.iter().filter(|record| record.role == Role::Kafka).any(|record| {
        let process = find_process(state_dir, record).ok().flatten();
        let line = process.and_then(|process| command_line(Path::new(&format!("/proc/{}", process.pid))).ok());
        line.and_then(|line| strings(&line).pop()).is_some_and(|last| last.ends_with(voter_only::PROPERTIES))
    })
}

/// The log directories of the broker's last start, whether it still runs or not. An offline one has its prefix. Blocks.
pub fn last_log_dirs(config: &Config) -> Vec<PathBuf> {
    let rendered = fs::read(config.paths.runtime_dir.join("server.properties")).ok().map(|text| parse(&text));
    let recorded = || last_start::read(&config.paths.state_dir, Role::Kafka).map(|(_, properties)| properties);
    let properties = rendered.or_else(recorded).unwrap_or_default();
    let list = properties.iter().rfind(|(key, _)| key == "log.dirs").into_iter().flat_map(|(_, list)| list.split(','));
    list.map(PathBuf::from).collect()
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
    let properties = match fs::read(named.unwrap_or_else(|| config.paths.runtime_dir.join(name))) {
        Ok(rendered) => parse(&rendered),
        Err(error) => recorded(config, record).ok_or(error)?,
    };
    let options = arguments.into_iter().filter(|argument| argument.starts_with("-D")).collect();
    Ok(Some(StartedWith { role: record.role, properties, options }))
}
