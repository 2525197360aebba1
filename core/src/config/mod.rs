//! Reads configuration files, merges them with their drop-ins, and returns a validated [`Config`], or an error for the
//! person who wrote the file.
//!
//! The steps: `file` parses the text and knows its lines; `valid` has the structs that serde fills, and `notation`
//! parses their values; the result overrides the `defaults` and the files before it; `rules` checks keys against each
//! other; `properties` determines the properties that each node's services get. Everything except `loader` is pure.
//!
//! Absent on purpose: anything measured on the machine (`plan`, `machine`), and the exit code (`cli`).

mod actions;
mod cluster_id;
mod combined;
mod controller_listeners;
mod controller_properties;
mod defaults;
mod endpoints;
mod file;
mod fingerprint;
mod invisible;
mod kept;
mod kind;
mod limits;
pub mod locked_out;
pub mod loggers;
mod loopback;
mod members;
mod migration;
mod new_cluster;
mod node_keys;
pub mod node_logins;
mod notation;
mod origin;
mod passwords;
mod ports;
mod printable_values;
pub mod promises;
mod properties;
mod report_only;
mod rolling;
mod rules;
mod running;
mod secret;
mod secret_files;
pub mod security;
mod this_node;
mod trial;
mod valid;
mod zookeeper_ports;

pub use cluster_id::{lacks_id, with_cluster_id};
pub use combined::{METADATA_DIR, has_both_roles};
pub use controller_listeners::{CONTROLLER_MECHANISM, ControllerListener};
pub use controller_properties::{changes_controllers, former_value, is_shared, names_plugin};
pub use defaults::{DEFAULT_FILE, Key, keys, reference};
pub use endpoints::DEFAULT_PROTOCOLS;
pub use endpoints::{Endpoint, Ensemble, Listener, MECHANISMS, Server};
pub(crate) use endpoints::{inter_broker_listener, protocol_in};
pub use file::{ConfigError, LARGEST_FILE};
pub use kept::Kept;
pub use kind::{ClusterKind, Migrating};
pub use limits::{DROP_INS_MIB, MOST_DROP_INS};
pub use loopback::PLANNED_LOGIN;
pub(crate) use loopback::{LOGIN_KEY, PLANNED_USER, without_loopback};
pub(crate) use members::{INIT_TICKS, TICK_MILLIS};
pub(crate) use migration::AUTHORIZERS;
pub use migration::rewritten;
pub use new_cluster::{KRAFT_RELEASE, NewCluster, NewNode, ZOOKEEPER_RELEASE};
pub use node_keys::node_keys;
pub use notation::{WindowTimes, is_url, is_version, window_times};
pub use origin::{Origin, Source, Texts};
pub use report_only::{ChosenDefault, REPORT_ONLY};
pub use rolling::has_vote;
pub(crate) use rolling::keeps_stale_members;
pub use rules::{LOG4J_OPTIONS, SHUTDOWN_LIMIT};
pub use running::{OFFLINE, Running, StartedWith};
pub use secret::{
    HIDDEN, is_secret, masked, masked_command, masked_line, masked_variable, may_show, may_show_variable, secret_values,
};
pub(crate) use secret_files::FROM_FILE;
pub use secret_files::{Content, SecretFile, Secrets, fill as fill_secrets, unread, why_unread};
pub use this_node::local_addresses;
pub use trial::{TRIAL_DROP_IN, TrialCluster};
pub use valid::{
    CONTROLLERS, Config, ConfigWarning, ControllerConfig, DisksConfig, Gate, Heap, HttpConfig, JavaHome, JournalChoice,
    JvmOption, KafkaClient, KafkaConfig, LogConfig, Node, Paths, Property, QuorumKind, RebootConfig, ReserveSize,
    SetupConfig, StopConfig, WarningKind, WatchdogConfig, WriteBack, ZooKeeperConfig, pairs,
};

use file::{File, Files};

/// The names by which the configuration may refer to a host: its full name as the system reports it, then the part
/// before the first dot.
pub fn full_then_short(name: &str) -> Vec<String> {
    let full = name.trim();
    let mut names = vec![full.to_owned(), full.split('.').next().unwrap_or_default().to_owned()];
    names.retain(|name| !name.is_empty());
    names.dedup();
    names
}

/// The content of a single file, without defaults.
pub fn written<T: serde::de::DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, ConfigError> {
    File::parse(name, file::text(name, bytes)?)?.written()
}

/// Validates files, given as names and texts. The first is the main file; each later file overrides the ones before it.
///
/// `node` is the value of `--node` or `KAFKA_NODE_NAME`. Without it, the node is found by `host_names`: full, then
/// short, then perhaps the machine's IP addresses.
pub fn read<T: AsRef<[u8]>>(
    files: &[(String, T)],
    node: Option<&str>,
    host_names: &[String],
) -> Result<Config, ConfigError> {
    read_as(files, node, host_names, None, &|_| {})
}

/// As [`read`], but as if the cluster had already migrated from ZooKeeper to KRaft with the id `cluster`.
pub fn read_without_zookeeper<T: AsRef<[u8]>>(
    files: &[(String, T)],
    node: Option<&str>,
    host_names: &[String],
    cluster: &str,
) -> Result<Config, ConfigError> {
    read_as(files, node, host_names, None, &|tables| migration::without_zookeeper(tables, cluster))
}

fn read_as<T: AsRef<[u8]>>(
    files: &[(String, T)],
    node: Option<&str>,
    host_names: &[String],
    phase: Option<security::SecurityPhase>,
    edit: &dyn Fn(&mut valid::Tables),
) -> Result<Config, ConfigError> {
    let defaults = defaults::defaults();
    let defaults = File::parse("the defaults", &defaults)?;
    let mut all = Files(Vec::new());
    for (name, bytes) in files {
        let file = File::parse(name, file::text(name, bytes.as_ref())?)?;
        // First check each file alone, so that an error has the right file, line and column.
        file::tables([&defaults, &file])?;
        for of_node in file.of_nodes().iter().flatten() {
            file::tables([&defaults, of_node])?;
        }
        all.0.push(file);
    }
    let merged = |all: &Files<'_>| {
        let mut tables = file::tables(std::iter::once(&defaults).chain(&all.0))?;
        limits::check(&tables)?;
        edit(&mut tables);
        Ok::<_, ConfigError>(tables)
    };
    let mut tables = merged(&all)?;
    let this = rules::this_index(&all, &tables, node, host_names)?;
    let of_nodes = all.0.iter().map(File::of_nodes).rfind(|nodes| !nodes.is_empty());
    if let Some(own) = of_nodes.and_then(|nodes| nodes.into_iter().nth(this)?) {
        all.0.push(own);
        tables = merged(&all)?;
    }
    security::add(&all, &mut tables, this, phase)?;
    let mut config = rules::validate(&all, tables, this)?;
    config.fingerprint = fingerprint::fingerprint(&defaults, &all.0[..files.len()])?;
    let text = |bytes: &T| String::from_utf8_lossy(bytes.as_ref()).into_owned();
    config.origin.files = files.iter().map(|(name, bytes)| (name.clone(), text(bytes))).collect();
    config.origin.node = config.this_node().name.to_string();
    config.origin.security = phase;
    Ok(config)
}
