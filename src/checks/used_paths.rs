//! Every path that a node uses according to its configuration: which key names it, and whether the node writes to it.
//! `sandbox` compares them with the unit's restrictions.

use std::path::{Path, PathBuf};

use crate::config::{Config, JavaHome, JvmOption, Property};
use crate::model::Role;

use super::data_directories;

/// A path of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedPath {
    /// The config key that names the path, e.g. `[kafka] log_dirs`.
    pub key: String,
    /// The path as configured.
    pub path: PathBuf,
    /// Whether the node writes to it, and does not only read it.
    pub written: bool,
    /// Whether the service needs it to start.
    pub required: bool,
}

/// Properties with directories that ZooKeeper and Kafka need to start.
const DATA: [&str; 4] = ["dataLogDir", "log.dir", "log.dirs", "metadata.log.dir"];
/// The prefix of a remote storage plugin's settings, unless the next property sets another one (Kafka 3.6,
/// `RemoteLogManagerConfig`).
const STORAGE_PLUGIN: &str = "rsm.config.";
const STORAGE_PLUGIN_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
/// Suffixes of keys whose directories are written: `dir` for Kafka's LocalTieredStorage, the others for Aiven's plugin.
const WRITTEN: [&str; 6] = ["dir", "dirs", "directory", "directories", "storage.root", "cache.path"];
/// Options with a path that the JVM needs to start: log files, which it writes, and agents.
const LOGS: [&str; 2] = ["-Xlog", "-XX:LogFile="];
const AGENTS: [&str; 2] = ["-javaagent:", "-agentpath:"];
/// Options with a path that the JVM writes, but does not need to start.
const DUMPS: [&str; 6] = [
    "-XX:HeapDumpPath=",
    "-XX:ErrorFile=",
    "-XX:StartFlightRecording",
    "-XX:FlightRecorderOptions",
    "-XX:ArchiveClassesAtExit=",
    "-Djava.io.tmpdir=",
];

/// Every path of this node, in the order of the configuration's tables.
pub fn used_paths(config: &Config) -> Vec<UsedPath> {
    let (node, paths) = (config.this_node(), &config.paths);
    let mut used = Vec::new();
    let mut add = |key: &str, path: &Path, written, required| {
        used.push(UsedPath { key: key.to_owned(), path: path.to_owned(), written, required });
    };
    if let JavaHome::Path(home) = &config.java {
        add("[java] home", home, false, true);
    }
    for role in node.jvms() {
        data_directories(config, role).iter().for_each(|(key, path)| add(key, path, true, true));
        let (home, class_path, options) = match role {
            Role::ZooKeeper => (
                config.zookeeper.home.as_ref().unwrap_or(&config.kafka.home),
                &config.zookeeper.class_path,
                &config.zookeeper.jvm_options,
            ),
            Role::Controller => (&config.kafka.home, &config.kafka.class_path, &config.controller.jvm_options),
            Role::Kafka => (&config.kafka.home, &config.kafka.class_path, &config.kafka.jvm_options),
        };
        let table = if role == Role::ZooKeeper && config.zookeeper.home.is_some() { role } else { Role::Kafka };
        add(&format!("[{table}] home"), home, false, true);
        let table = if role == Role::Controller { Role::Kafka } else { role };
        class_path.iter().for_each(|path| add(&format!("[{table}] class_path"), path, false, false));
        config.log4j(role).into_iter().for_each(|path| add(&format!("[{role}] log4j"), path, false, false));
        let properties = if role == Role::Kafka { &node.properties } else { &node.member_properties };
        let prefix = properties.iter().rev().find(|property| property.key == STORAGE_PLUGIN_PREFIX);
        let prefix = prefix.map_or(STORAGE_PLUGIN, |property| property.value.as_str());
        for property in properties {
            let (written, required) = of_property(property, prefix);
            let key = format!("[{role}.properties] {}", property.key);
            in_text(property.unless_secret()).for_each(|path| add(&key, path, written, required));
        }
        for option in options {
            let (written, required) = of_option(option);
            // The stock log4j files of Kafka write there.
            let written = written || (config.log4j(role).is_some() && option.text.starts_with("-Dkafka.logs.dir="));
            let key = format!("[{role}] jvm_options");
            for path in in_text(&option.unless_secret()) {
                // The path of a log or a dump, such as gc.log. The file need not exist yet, but its directory must be
                // writable.
                let directory = path.parent().filter(|_| written && path.extension().is_some());
                add(&key, directory.unwrap_or(path), written, required);
            }
        }
    }
    add("[paths] runtime_dir", &paths.runtime_dir, true, true);
    add("[paths] state_dir", &paths.state_dir, true, true);
    add("[paths] cache_dir", &paths.cache_dir, true, false);
    if config.log.files {
        add("[paths] log_dir", &paths.log_dir, true, false);
    }
    used
}

/// Whether the property's path is written, and whether it is required. For example, `ssl.keystore.location` is read and
/// required.
fn of_property(property: &Property, storage_plugin: &str) -> (bool, bool) {
    let key = property.key.as_str();
    let written = DATA.contains(&key) || WRITTEN.iter().any(|end| key.to_ascii_lowercase().ends_with(end));
    let of_plugin = key.starts_with(storage_plugin);
    (written, DATA.contains(&key) || of_plugin || key.to_ascii_lowercase().ends_with("store.location"))
}

fn of_option(option: &JvmOption) -> (bool, bool) {
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| option.text.starts_with(prefix));
    (starts(&LOGS) || starts(&DUMPS), starts(&LOGS) || starts(&AGENTS))
}

/// The absolute paths in a value or an option, such as `/a,/b`, `-Xlog:gc*:file=/a:time` or `file:/a`.
fn in_text(text: &str) -> impl Iterator<Item = &Path> {
    let words = text.split(|c: char| c.is_whitespace() || ",;:='\"".contains(c));
    words.filter(|word| word.starts_with('/') && !word.starts_with("//") && word.len() > 1).map(Path::new)
}
