//! The structs of the configuration: what a file may contain, and the validated result. Later folders rely on it and do
//! not validate it again.
//!
//! Defaults are only in the default file (`defaults`), the parsers of values in `notation`, and the rules between keys
//! in `rules`.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use crate::model::{BrokerId, MyId, NodeName, ReadinessLevel, Role, Roles};

use super::actions::ActionsConfig;
use super::controller_listeners::ControllerListener;
use super::endpoints::{Endpoint, Ensemble, Listener};
use super::kind::ClusterKind;
use super::notation::{self, HOUR, MINUTE};
use super::origin::Origin;
use super::secret_files::Secrets;
use super::security::SecurityConfig;

/// The tables of a file, merged with the defaults.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Tables {
    pub cluster: Cluster,
    #[serde(default)]
    pub node: Vec<NodeTable>,
    pub java: Java,
    pub zookeeper: ZooKeeperConfig,
    pub controller: ControllerConfig,
    pub kafka: KafkaConfig,
    pub security: SecurityConfig,
    pub readiness: Readiness,
    pub actions: ActionsConfig,
    pub watchdog: WatchdogConfig,
    pub disks: DisksConfig,
    pub stop: StopConfig,
    pub reboot: RebootConfig,
    pub setup: SetupConfig,
    pub log: LogConfig,
    pub http: HttpConfig,
    pub paths: Paths,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cluster {
    #[serde(deserialize_with = "notation::label")]
    pub name: String,
    #[serde(deserialize_with = "notation::cluster_id")]
    pub id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Java {
    #[serde(deserialize_with = "notation::auto_path")]
    pub home: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Readiness {
    #[serde(deserialize_with = "notation::word")]
    pub level: ReadinessLevel,
}

/// One `[[node]]` as it is written. It may still be incomplete, because a later file may replace the whole list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeTable {
    #[serde(default, deserialize_with = "notation::node_name")]
    pub name: Option<String>,
    #[serde(default, deserialize_with = "notation::remote_host")]
    pub address: Option<String>,
    #[serde(default, deserialize_with = "notation::id")]
    pub id: Option<i32>,
    #[serde(default, deserialize_with = "notation::id")]
    pub broker_id: Option<i32>,
    #[serde(default, deserialize_with = "notation::id")]
    pub controller_id: Option<i32>,
    #[serde(default)]
    pub observer: bool,
    #[serde(default)]
    pub leaves: bool,
    /// Empty means: a quorum member and a broker.
    #[serde(default, deserialize_with = "notation::roles")]
    pub roles: Vec<Role>,
    #[serde(default, deserialize_with = "notation::bind")]
    pub bind: Option<String>,
    #[serde(default, deserialize_with = "notation::remote_host")]
    pub advertised: Option<String>,
    #[serde(default, deserialize_with = "notation::properties")]
    pub properties: Vec<Property>,
    /// This table and the next three have the keys of `node_keys`. Their values are read like those of a drop-in.
    #[serde(default)]
    java: toml::Table,
    #[serde(default)]
    zookeeper: toml::Table,
    #[serde(default)]
    controller: toml::Table,
    #[serde(default)]
    kafka: toml::Table,
}

impl NodeTable {
    pub fn own_keys(&self) -> Vec<String> {
        let tables = [
            ("java", &self.java),
            ("zookeeper", &self.zookeeper),
            ("controller", &self.controller),
            ("kafka", &self.kafka),
        ];
        tables.into_iter().flat_map(|(name, table)| table.keys().map(move |key| format!("{name}.{key}"))).collect()
    }
}

/// The whole configuration of a cluster, from the point of view of one node.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// `[cluster] name`: a label for people; Kafka never sees it.
    pub cluster: String,
    pub kind: ClusterKind,
    /// Every `[[node]]`, in the order of the file; never empty.
    pub nodes: Vec<Node>,
    /// The index of this machine in `nodes`.
    pub this: usize,
    /// The quorum that the brokers use: `[zookeeper] connect`, else the ZooKeeper servers or controllers among `nodes`.
    pub ensemble: Ensemble,
    pub java: JavaHome,
    pub zookeeper: ZooKeeperConfig,
    pub controller: ControllerConfig,
    pub kafka: KafkaConfig,
    pub security: SecurityConfig,
    /// `[readiness] level`.
    pub readiness: ReadinessLevel,
    pub actions: ActionsConfig,
    pub watchdog: WatchdogConfig,
    pub disks: DisksConfig,
    pub stop: StopConfig,
    pub reboot: RebootConfig,
    pub setup: SetupConfig,
    pub log: LogConfig,
    pub http: HttpConfig,
    /// `{node}` is already replaced.
    pub paths: Paths,
    pub secrets: Secrets,
    /// Settings that work but are not advisable. Shown by `check`, and once at start.
    pub warnings: Vec<ConfigWarning>,
    /// A hash of the files. Nodes with the same fingerprint have the same configuration.
    pub fingerprint: String,
    pub origin: Origin,
    /// Further addresses (`host:port`) at which brokers may respond while a rolling restart changes their listeners.
    pub bootstrap: Vec<(BrokerId, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: NodeName,
    /// The host that other nodes connect to; the node's name by default. An IPv6 address is in brackets.
    pub address: String,
    pub roles: Roles,
    /// The number that people use for the node: `id`, or the broker's id if the node has no quorum member (ZooKeeper
    /// server or controller).
    pub id: i32,
    /// `id` if the node has a ZooKeeper server; else 0.
    pub my_id: MyId,
    /// The `node.id` of its controller: `controller_id`, else `id` plus [`CONTROLLERS`], because controllers and
    /// brokers must have different ids. On a combined node it is the broker's id.
    pub controller: i32,
    /// The node has a quorum member with a vote, so not an observer.
    pub votes: bool,
    /// `leaves`: `kafka-node apply` removes the node from the cluster, or has done so.
    pub leaves: bool,
    /// `broker_id`, else `id`.
    pub broker: BrokerId,
    /// The listeners of its broker; empty without a broker.
    pub listeners: Vec<Listener>,
    /// The operator's properties for its broker: its own `properties` merged over `[kafka.properties]`, sorted by key.
    pub properties: Vec<Property>,
    /// The operator's properties for its quorum member: `[zookeeper.properties]` or `[controller.properties]`. On a
    /// combined node they equal `properties`.
    pub member_properties: Vec<Property>,
    /// The keys of other tables that its `[[node]]` overrides, such as `kafka.heap`.
    pub(super) own_keys: Vec<String>,
}

impl Node {
    /// Whether its broker and its controller share one JVM. Two JVMs never have the same id.
    pub fn is_combined(&self) -> bool {
        self.roles.controller && self.roles.kafka && self.controller == self.broker.0
    }

    /// The roles of the JVM that has `role`.
    pub fn jvm_with(&self, role: Role) -> Roles {
        if self.is_combined() && role != Role::ZooKeeper { Roles::COMBINED } else { Roles::only(role) }
    }

    /// The role after which each of its JVMs is named, in start order.
    pub fn jvms(&self) -> impl Iterator<Item = Role> {
        self.roles.iter().filter(|role| self.jvm_with(*role).name() == *role)
    }

    /// Whether its `[[node]]` overrides this key of the table of `role`.
    pub fn overrides(&self, role: Role, key: &str) -> bool {
        self.own_keys.contains(&format!("{role}.{key}"))
    }
}

/// Default difference between the `node.id` of a node's controller and the node's `id`.
pub const CONTROLLERS: i32 = 1000;

/// `[java] home`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JavaHome {
    /// `"auto"`: JAVA_HOME, or the Java version that the release of Kafka was tested with most.
    Auto,
    /// Only this directory.
    Path(PathBuf),
}

/// The size of a heap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heap {
    /// `"auto"`: kafka-node chooses the size from the machine's memory.
    Auto,
    /// Set by the operator, in bytes.
    Bytes(u64),
}

/// An operator's property, and where it is written. `Debug` does not show secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Property {
    /// The key as the service knows it.
    pub key: String,
    /// The value as the rendered file will contain it. TOML's numbers and booleans are converted to text.
    pub value: String,
    /// `file:line`, for the reason column of `plan`.
    pub place: String,
}

/// The value of the property `key`, without spaces around it.
pub(super) fn value<'a>(properties: &'a [Property], key: &str) -> Option<&'a str> {
    properties.iter().find(|property| property.key == key).map(|property| property.value.trim())
}

/// Key and value of each property.
pub fn pairs(properties: &[Property]) -> Vec<(String, String)> {
    properties.iter().map(|property| (property.key.clone(), property.value.clone())).collect()
}

/// An operator's JVM option, and where it is written. `Debug` does not show secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct JvmOption {
    /// One argument of the JVM, e.g. `-XX:+AlwaysPreTouch`.
    pub text: String,
    /// `file:line`.
    pub place: String,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ZooKeeperConfig {
    /// Only the value of `connect`. [`Config::ensemble`] also contains the servers of the nodes.
    #[serde(deserialize_with = "notation::connect")]
    pub(super) connect: Ensemble,
    /// `None` for "auto": use the ZooKeeper in Kafka's home directory.
    #[serde(deserialize_with = "notation::auto_path")]
    pub home: Option<PathBuf>,
    /// Additional jars, after those in `home`.
    #[serde(deserialize_with = "notation::class_path")]
    pub class_path: Vec<PathBuf>,
    #[serde(deserialize_with = "notation::path")]
    pub data_dir: PathBuf,
    #[serde(deserialize_with = "notation::port")]
    pub client_port: u16,
    #[serde(deserialize_with = "notation::port")]
    pub peer_port: u16,
    #[serde(deserialize_with = "notation::port")]
    pub election_port: u16,
    #[serde(deserialize_with = "notation::heap")]
    pub heap: Heap,
    /// In the order of the file. They are the last options on the command line.
    #[serde(deserialize_with = "notation::options")]
    pub jvm_options: Vec<JvmOption>,
    /// The operator's own log4j file; `None` for "auto".
    #[serde(deserialize_with = "notation::auto_path")]
    pub log4j: Option<PathBuf>,
    /// Sorted by key.
    #[serde(default, deserialize_with = "notation::properties")]
    pub environment: Vec<Property>,
    /// `[zookeeper.properties]` as written. `Node::member_properties` has the values for each node.
    #[serde(default, deserialize_with = "notation::properties")]
    pub(super) properties: Vec<Property>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerConfig {
    /// [`Node::is_combined`] has the result for each node.
    pub(super) combined: bool,
    #[serde(deserialize_with = "notation::word")]
    pub quorum: QuorumKind,
    /// [`Config::controller_bind`] has the host.
    #[serde(deserialize_with = "notation::bind")]
    pub(super) bind: Option<String>,
    #[serde(deserialize_with = "notation::port")]
    pub port: u16,
    #[serde(deserialize_with = "notation::controller_listener")]
    pub listener: ControllerListener,
    #[serde(deserialize_with = "notation::port")]
    pub(super) second_port: u16,
    #[serde(deserialize_with = "notation::second_listener")]
    pub(super) second_listener: Option<ControllerListener>,
    /// On a combined node: the broker's directory that has the metadata log.
    #[serde(deserialize_with = "notation::path")]
    pub data_dir: PathBuf,
    #[serde(deserialize_with = "notation::heap")]
    pub heap: Heap,
    /// In the order of the file. They are the last options on the command line.
    #[serde(deserialize_with = "notation::options")]
    pub jvm_options: Vec<JvmOption>,
    /// The operator's own log4j file; `None` for "auto".
    #[serde(deserialize_with = "notation::auto_path")]
    pub log4j: Option<PathBuf>,
    /// Sorted by key.
    #[serde(default, deserialize_with = "notation::properties")]
    pub environment: Vec<Property>,
    /// `[controller.properties]` as written. `Node::member_properties` has the values for each node.
    #[serde(default, deserialize_with = "notation::properties")]
    pub properties: Vec<Property>,
}

/// `[controller] quorum`: how a node finds the controllers. Only DescribeQuorum tells what the running quorum is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum QuorumKind {
    /// The voters are in the properties of each node.
    Static,
    /// The voters are in the metadata log, each as a node id and a directory id.
    Dynamic,
}

/// `[kafka]`. Listeners and properties are different for each node, see [`Node`].
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KafkaConfig {
    /// The directory that contains Kafka's jars.
    #[serde(deserialize_with = "notation::path")]
    pub home: PathBuf,
    /// Where `setup` downloads releases. Never empty.
    #[serde(deserialize_with = "notation::mirrors")]
    pub mirrors: Vec<String>,
    /// By the version, the checksum that a download must have, in lower case.
    #[serde(default, deserialize_with = "notation::checksums")]
    pub sha512: std::collections::BTreeMap<String, String>,
    /// Additional jars, after those in `home`.
    #[serde(deserialize_with = "notation::class_path")]
    pub class_path: Vec<PathBuf>,
    /// Never empty.
    #[serde(deserialize_with = "notation::paths")]
    pub log_dirs: Vec<PathBuf>,
    #[serde(deserialize_with = "notation::port")]
    pub(super) port: u16,
    #[serde(deserialize_with = "notation::bind")]
    pub(super) bind: Option<String>,
    #[serde(deserialize_with = "notation::remote_host")]
    pub(super) advertised: Option<String>,
    pub client: KafkaClient,
    #[serde(deserialize_with = "notation::heap")]
    pub heap: Heap,
    /// In the order of the file. They are the last options on the command line.
    #[serde(deserialize_with = "notation::options")]
    pub jvm_options: Vec<JvmOption>,
    /// The operator's own log4j file; `None` for "auto".
    #[serde(deserialize_with = "notation::auto_path")]
    pub log4j: Option<PathBuf>,
    /// Sorted by key.
    #[serde(default, deserialize_with = "notation::properties")]
    pub environment: Vec<Property>,
    #[serde(default, deserialize_with = "notation::properties")]
    pub(super) properties: Vec<Property>,
}

/// `[kafka] client`: how kafka-node itself connects to brokers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KafkaClient {
    /// `None` for "auto".
    #[serde(deserialize_with = "notation::listener")]
    pub listener: Option<String>,
    /// A file with Kafka's properties for clients. `None` for "auto": the properties of the broker.
    #[serde(deserialize_with = "notation::auto_path")]
    pub properties_file: Option<PathBuf>,
    #[serde(deserialize_with = "notation::port")]
    pub loopback_port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchdogConfig {
    pub enabled: bool,
    #[serde(deserialize_with = "notation::span::<100, MINUTE, _>")]
    pub probe_interval: Duration,
    #[serde(deserialize_with = "notation::span::<1_000, HOUR, _>")]
    pub hang_after: Duration,
    #[serde(deserialize_with = "notation::span::<1_000, HOUR, _>")]
    pub slow_after: Duration,
    #[serde(deserialize_with = "notation::span::<2_000, HOUR, _>")]
    pub fence_after: Duration,
    #[serde(deserialize_with = "notation::span::<2_000, HOUR, _>")]
    pub stalled_after: Duration,
    #[serde(deserialize_with = "notation::number::<1, 100, _>")]
    pub budget: u32,
    #[serde(deserialize_with = "notation::span::<MINUTE, { 24 * HOUR }, _>")]
    pub budget_period: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DisksConfig {
    pub brake: bool,
    #[serde(deserialize_with = "notation::reserve")]
    pub reserve: ReserveSize,
    #[serde(deserialize_with = "notation::write_back")]
    pub write_back: WriteBack,
}

/// `[disks] write_back`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteBack {
    Off,
    Every(Duration),
    Always,
}

/// `[disks] reserve`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReserveSize {
    Auto,
    Off,
    Bytes(u64),
}

/// `[stop] gate`: when a stop waits until it is safe for the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Gate {
    /// Only if the system reboots or powers off.
    Shutdown,
    /// At every stop.
    Always,
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StopConfig {
    #[serde(deserialize_with = "notation::span::<1_000, HOUR, _>")]
    pub grace: Duration,
    #[serde(deserialize_with = "notation::word")]
    pub gate: Gate,
    /// The longest time that a stop waits until it is safe for the cluster.
    #[serde(deserialize_with = "notation::span::<0, HOUR, _>")]
    pub gate_limit: Duration,
    /// The longest time that a stop waits before SIGTERM if the machine powers off.
    #[serde(deserialize_with = "notation::span::<0, HOUR, _>")]
    pub power_off_limit: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebootConfig {
    /// "any" or e.g. "Sat 02:00-05:00".
    #[serde(deserialize_with = "notation::window")]
    pub window: String,
    /// In-sync replicas that must remain in addition to those that a partition needs.
    #[serde(deserialize_with = "notation::number::<0, 100, _>")]
    pub headroom: u32,
    /// How long the cluster must be healthy before and after a reboot.
    #[serde(deserialize_with = "notation::span::<0, { 24 * HOUR }, _>")]
    pub settle: Duration,
    /// The operator has set `settle`, so it also applies to each step of a rolling restart.
    #[serde(skip)]
    pub is_settle_set: bool,
    /// Also deny a reboot if a partition or the quorum was set up without a spare replica or member.
    pub strict: bool,
}

/// `[log] journal`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JournalChoice {
    /// The journal under systemd, else plain text on stderr.
    Auto,
    Journal,
    /// Plain text.
    Stderr,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogConfig {
    #[serde(deserialize_with = "notation::word")]
    pub journal: JournalChoice,
    /// If more identical messages than this arrive within a second, they become one entry with a count.
    #[serde(deserialize_with = "notation::number::<1, 1_000_000, _>")]
    pub fold_after: u32,
    /// Also write the stock log files, under `log_dir`.
    pub files: bool,
    /// By the name of the logger, in capital letters.
    #[serde(default, deserialize_with = "super::loggers::levels")]
    pub levels: std::collections::BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetupConfig {
    /// The service may ask the root unit for steps of `kafka-node setup`.
    pub automatic: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpConfig {
    /// Empty if the status page is turned off.
    #[serde(deserialize_with = "notation::listen")]
    pub listen: String,
    /// The operator wants other machines to reach the page, so there is no warning about it.
    pub expose: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Paths {
    /// Rendered files and the control socket; lost at reboot.
    #[serde(deserialize_with = "notation::path")]
    pub runtime_dir: PathBuf,
    /// Files that must survive a restart of the supervisor.
    #[serde(deserialize_with = "notation::path")]
    pub state_dir: PathBuf,
    /// Files that can be created again.
    #[serde(deserialize_with = "notation::path")]
    pub cache_dir: PathBuf,
    /// For the stock log files, if they are turned on.
    #[serde(deserialize_with = "notation::path")]
    pub log_dir: PathBuf,
    /// Accept data directories under /tmp.
    pub allow_temporary: bool,
}

/// A setting that works but is not advisable, with its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigWarning {
    /// `file:line`; empty if the warning is about the whole configuration.
    pub place: String,
    /// One sentence: the problem, and why it matters.
    pub text: String,
    pub kind: WarningKind,
}

/// What decisions need to know about a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WarningKind {
    /// A key, an option or a file has no effect.
    Ineffective,
    /// Two brokers advertise this address.
    SharedAddress(Endpoint),
    /// The controllers' authorizer refuses the nodes, which have no login there.
    NodesRefused,
    Other,
}

impl ConfigWarning {
    pub fn of_kind(self, kind: WarningKind) -> ConfigWarning {
        ConfigWarning { kind, ..self }
    }

    /// A warning about the whole configuration.
    pub fn of_all(text: String) -> ConfigWarning {
        ConfigWarning { place: String::new(), text, kind: WarningKind::Other }
    }
}

impl Config {
    /// The heap and the operator's options of this service's JVM.
    pub fn jvm(&self, role: Role) -> (Heap, &[JvmOption]) {
        match self.this_node().jvm_with(role).name() {
            Role::ZooKeeper => (self.zookeeper.heap, &self.zookeeper.jvm_options),
            Role::Controller => (self.controller.heap, &self.controller.jvm_options),
            Role::Kafka => (self.kafka.heap, &self.kafka.jvm_options),
        }
    }

    /// The `[[node]]` that this machine is.
    pub fn this_node(&self) -> &Node {
        &self.nodes[self.this]
    }

    /// The operator's own log4j file for this service; `None` if not set.
    pub fn log4j(&self, role: Role) -> Option<&PathBuf> {
        match self.this_node().jvm_with(role).name() {
            Role::ZooKeeper => self.zookeeper.log4j.as_ref(),
            Role::Controller => self.controller.log4j.as_ref(),
            Role::Kafka => self.kafka.log4j.as_ref(),
        }
    }

    /// Whether leaders may move back to their preferred replicas automatically. Kafka follows the setting of the active
    /// controller, which may be on any node.
    pub fn rebalances_leaders(&self) -> bool {
        let all = self.nodes.iter().flat_map(|node| [&node.properties, &node.member_properties]);
        !all.filter_map(|properties| value(properties, "auto.leader.rebalance.enable"))
            .any(|it| it.eq_ignore_ascii_case("false"))
    }

    /// Nodes that have `role`, in the order of the file.
    pub fn nodes_with(&self, role: Role) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.roles.has(role))
    }

    /// The nodes with a broker, except those that leave.
    pub fn staying_brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes_with(Role::Kafka).filter(|node| !node.leaves)
    }

    pub fn has_broker_on(&self, node: &str) -> bool {
        self.nodes_with(Role::Kafka).any(|it| it.name.as_str() == node)
    }

    /// Every path that may contain `{node}`.
    pub fn own_paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let (zookeeper, kafka, paths) = (&mut self.zookeeper, &mut self.kafka, &mut self.paths);
        let java = match &mut self.java {
            JavaHome::Path(home) => Some(home),
            JavaHome::Auto => None,
        };
        let data = [&mut zookeeper.data_dir, &mut self.controller.data_dir];
        let single = data.into_iter().chain([&mut kafka.home, &mut paths.runtime_dir, &mut paths.state_dir]);
        let lists = [&mut kafka.log_dirs, &mut kafka.class_path, &mut zookeeper.class_path];
        let chosen = [&mut zookeeper.home, &mut zookeeper.log4j, &mut kafka.log4j, &mut kafka.client.properties_file];
        let chosen = chosen.into_iter().chain([&mut self.controller.log4j]).flatten();
        let all = single.chain([&mut paths.cache_dir, &mut paths.log_dir]).chain(chosen).chain(java);
        all.chain(lists.into_iter().flatten())
    }
}
