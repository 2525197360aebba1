//! The release and the inter-broker protocol that this node's broker last ran with, and what an upgrade has chosen for
//! this node: the release, and the phase of the migration from ZooKeeper to KRaft. Both are files in `state_dir`, which
//! `host` and the commands read through this module.
//!
//! Effects: reads `/proc`, and files that the broker and an earlier start wrote.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::model::{Migration, MigrationPhase, Release};
use crate::plan::inter_broker::{KEY, LastRun};
use crate::plan::properties::parse;

use super::capped;
use super::kafka_jar;

/// The file that records what this node's broker last ran with.
pub fn memory(config: &Config) -> PathBuf {
    config.paths.state_dir.join("inter-broker-protocol")
}

/// What this node's broker last ran with. If an earlier version of kafka-node started it, this comes from the
/// `server.properties` of that run.
pub fn last_run(config: &Config) -> Option<LastRun> {
    let read = |path: PathBuf, most: u64| LastRun::read(&capped::read(path, most).ok()?);
    read(memory(config), capped::SHORT)
        .or_else(|| read(config.paths.runtime_dir.join("server.properties"), capped::LONG))
}

/// The file that records the release that an upgrade has chosen for this node. It takes precedence over the link
/// `[kafka] home`, which only root can change.
pub fn chosen_file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("release")
}

/// The release that an upgrade has chosen for this node; `None` if the node runs what is in `[kafka] home`.
pub fn chosen_release(config: &Config) -> Option<Release> {
    read_release(&capped::read(chosen_file(config), capped::SHORT).ok()?)
}

/// After a migration, a broker's data looks like that of a cluster with ZooKeeper. So each log directory has a copy of
/// [`chosen_file`]; Kafka ignores files there.
pub fn copies_in_data(config: &Config) -> impl Iterator<Item = PathBuf> {
    let directories = config.kafka.log_dirs.iter().filter(|_| config.this_node().roles.kafka);
    directories.map(|directory| directory.join(".kafka-node-release"))
}

/// The file that exists if this node's broker has run Kafka 4 before the end of a migration.
pub fn offsets_file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("ran-kafka-4")
}

const PHASE: &str = "migration.phase";
const BRIDGE: &str = "migration.bridge";
const CLUSTER: &str = "cluster.id";

/// Parses the file of [`chosen_release`].
pub fn read_release(text: &[u8]) -> Option<Release> {
    let lines = parse(text);
    let value = |key: &str| lines.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.clone());
    let phase = value(PHASE).and_then(|text| MigrationPhase::ALL.into_iter().find(|phase| phase.as_str() == text));
    let migration =
        phase.zip(value(CLUSTER)).map(|(phase, cluster)| Migration { phase, cluster, bridge: value(BRIDGE) });
    Some(Release { kafka: value("kafka").filter(|version| !version.is_empty())?, protocol: value(KEY), migration })
}

/// The text that [`read_release`] parses.
pub fn release_text(release: &Release) -> String {
    let head =
        "# The release that kafka-node upgrade has chosen for this node. kafka-node setup --use VERSION replaces it.";
    let protocol = release.protocol.as_ref().map(|protocol| format!("{KEY}={protocol}\n"));
    let migration = release.migration.as_ref().map(|it| format!("{PHASE}={}\n{CLUSTER}={}\n", it.phase, it.cluster));
    let bridge = release.bridge().map(|bridge| format!("{BRIDGE}={bridge}\n"));
    let optional: String = [protocol, migration, bridge].into_iter().flatten().collect();
    format!("{head}\nkafka={}\n{optional}", release.kafka)
}

/// Kafka's core jar that the JVM `pid` has open, with links resolved; `None` if it is not visible.
fn open_jar(pid: i32) -> Option<PathBuf> {
    let open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().filter_map(|fd| fs::read_link(fd.path()).ok());
    open.into_iter().find(|path| path.file_name().and_then(|name| kafka_jar(name.to_str()?)).is_some())
}

/// The Kafka release that the JVM `pid` runs.
pub fn release_of(pid: i32) -> Option<String> {
    open_jar(pid)?.file_name()?.to_str().and_then(kafka_jar).map(str::to_owned)
}

/// Whether a log directory of this node contains data of a broker.
pub fn has_data(config: &Config) -> bool {
    config.kafka.log_dirs.iter().any(|dir: &PathBuf| Path::new(dir).join("meta.properties").exists())
}
