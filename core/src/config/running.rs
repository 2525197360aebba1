//! The configuration as the JVMs of this node run with it: their addresses, listeners and logins replace those of the
//! files, which may have changed since the JVMs were started. Whatever connects to a JVM uses this configuration;
//! whatever starts one does not. `jvm::started` finds out what runs.
//!
//! A node knows only its own JVMs. It assumes that those of the other nodes are like them, and keeps every other
//! address at which their brokers may be in [`Config::bootstrap`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::{BrokerId, Role};

use super::combined;
use super::controller_listeners::ControllerListener;
use super::endpoints::{self, Endpoint, Ensemble, Listener, Server};
use super::kind::ClusterKind;
use super::loopback::{self, LOGIN_KEY};
use super::migration::is_for_zookeeper;
use super::valid::{Config, JvmOption, KafkaClient, Node, Property, value};

/// Prefix for the path of a log directory that cannot be used. Nothing can be created under `/dev/null`, so Kafka
/// counts the directory as offline. With the original path Kafka would create a missing directory, and without the
/// entry it would copy all partitions to the other disks (`LogManager`, 2.6 to 4.4).
pub const OFFLINE: &str = "/dev/null";
/// The place of a property or option that is not from the files.
const PLACE: &str = "the running JVM";

/// What is known about the processes that run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// The JVMs of this node.
    pub jvms: Vec<StartedWith>,
    /// `host:port` at which each broker of a KRaft cluster was last seen, by its id.
    pub brokers: BTreeMap<i32, String>,
}

/// What one JVM was started with. It contains secrets, so `Debug` shows only the role.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedWith {
    pub role: Role,
    pub properties: Vec<(String, String)>,
    /// The system properties on its command line, such as `-Dkey=value`.
    pub options: Vec<String>,
}

impl fmt::Debug for StartedWith {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StartedWith({})", self.role)
    }
}

impl Running {
    pub fn jvm(&self, role: Role) -> Option<&StartedWith> {
        self.jvms.iter().find(|jvm| jvm.role == role)
    }
}

impl StartedWith {
    /// The last value of a key counts.
    fn properties(&self) -> Vec<Property> {
        let by_key: BTreeMap<_, _> = self.properties.iter().cloned().collect();
        by_key.into_iter().map(|(key, value)| Property { key, value, place: PLACE.to_owned() }).collect()
    }

    fn options(&self) -> Vec<JvmOption> {
        self.options.iter().map(|text| JvmOption { text: text.clone(), place: PLACE.to_owned() }).collect()
    }
}

impl Config {
    /// This configuration, which must be that of the files, with what `running` says. A JVM that runs counts as a role
    /// of this node.
    pub fn as_running(&self, running: &Running) -> Config {
        let mut config = self.clone();
        config.origin.running = running.clone();
        if let Some(other) = config.other_mut() {
            *other = other.as_running(running);
        }
        let seen = running.brokers.iter().map(|(id, address)| (BrokerId(*id), address.clone()));
        let configured = self.nodes.iter().flat_map(|node| {
            let listeners = node.listeners_for_nodes();
            listeners.map(move |listener| (node.broker, listener.advertised.to_string()))
        });
        config.bootstrap = seen.chain(configured).collect();
        // The broker names the quorum too, but a member knows best where it listens.
        if let Some(broker) = running.jvm(Role::Kafka) {
            config.follow_broker(broker);
        }
        match running.jvm(config.quorum()) {
            Some(member) if member.role == Role::ZooKeeper => config.follow_zookeeper(member, running),
            Some(member) => config.follow_controller(member),
            None => {}
        }
        config
    }

    fn follow_broker(&mut self, broker: &StartedWith) {
        let (mut properties, configured) = (broker.properties(), self.this_node().clone());
        let is_combined = value(&properties, "process.roles").is_some_and(combined::has_both_roles);
        let of_broker = without_controller_listeners(&properties);
        let Some(listeners) = listeners(&of_broker, &configured, &self.kafka.client, self.nodes.len() == 1) else {
            return;
        };
        for (index, other) in self.nodes.iter_mut().enumerate() {
            if index != self.this && other.roles.kafka {
                other.listeners = listeners.iter().map(|own| like(own, &configured, other)).collect();
            }
        }
        if let Some(list) = value(&properties, "log.dirs") {
            let path = |path: &str| PathBuf::from(path.strip_prefix(OFFLINE).unwrap_or(path));
            self.kafka.log_dirs = list.split(',').map(path).collect();
        }
        match self.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
                let ensemble = value(&properties, "zookeeper.connect").and_then(Ensemble::parse);
                if let Some(ensemble) = ensemble.filter(|ensemble| !ensemble.servers.is_empty()) {
                    self.follow_connect(ensemble, &properties);
                }
            }
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => self.follow_voters(&properties),
        }
        let id = value(&properties, "node.id").or(value(&properties, "broker.id")).and_then(|id| id.parse().ok());
        if self.uses_zookeeper() && value(&properties, "process.roles").is_some() {
            // In a migration kafka-node needs the login and the stores for ZooKeeper longer than the broker does.
            properties.extend(configured.properties.into_iter().filter(|it| is_for_zookeeper(&it.key)));
        } else {
            self.kafka.jvm_options = broker.options();
        }
        self.kafka.properties.clone_from(&properties);
        let node = &mut self.nodes[self.this];
        node.broker = id.map_or(node.broker, BrokerId);
        (node.roles.kafka, node.listeners, node.properties) = (true, listeners, properties);
        if is_combined {
            self.follow_controller(broker);
            self.controller.data_dir = combined::metadata_dir(&self.kafka.properties, &self.kafka.log_dirs);
        }
    }

    /// Takes the servers from the broker's `zookeeper.connect`.
    fn follow_connect(&mut self, mut used: Ensemble, properties: &[Property]) {
        used.servers.dedup();
        if self.ensemble.is_external {
            self.ensemble = used;
            return;
        }
        let Some(port) = used.servers.first().map(|server| server.at.port) else { return };
        self.ensemble.chroot = used.chroot;
        self.ensemble.servers.iter_mut().for_each(|server| server.at.port = port);
        let has_tls =
            value(properties, "zookeeper.ssl.client.enable").is_some_and(|on| on.eq_ignore_ascii_case("true"));
        let zookeeper = &mut self.zookeeper;
        if has_tls {
            let (key, place) = ("secureClientPort".to_owned(), PLACE.to_owned());
            zookeeper.properties.retain(|property| property.key != key);
            zookeeper.properties.push(Property { key, value: port.to_string(), place });
        } else {
            zookeeper.client_port = port;
        }
    }

    fn follow_zookeeper(&mut self, server: &StartedWith, running: &Running) {
        let properties = server.properties();
        let Some(port) = value(&properties, "clientPort").and_then(|port| port.parse().ok()) else { return };
        // `server.N=host:peer_port:election_port`, with `:observer` for a server without a vote.
        let lines = properties.iter().filter(|property| property.key.starts_with("server."));
        let mut ports = lines.filter_map(|line| {
            let mut parts = line.value.trim_end_matches(":observer").rsplit(':').map(|part| part.parse().ok());
            parts.next()?.zip(parts.next()?)
        });
        let zookeeper = &mut self.zookeeper;
        if let Some((election, peer)) = ports.next() {
            (zookeeper.peer_port, zookeeper.election_port) = (peer, election);
        }
        if let Some(directory) = value(&properties, "dataDir") {
            zookeeper.data_dir = directory.into();
        }
        (zookeeper.client_port, zookeeper.jvm_options, zookeeper.properties) =
            (port, server.options(), properties.clone());
        let node = &mut self.nodes[self.this];
        node.votes = value(&properties, "peerType") != Some("observer");
        (node.roles.zookeeper, node.member_properties) = (true, properties);
        let (node, port) = (self.this_node(), self.zookeeper_network_port());
        let host = if self.zookeeper_tls_port().is_some() { node.address.clone() } else { self.own_zookeeper_host() };
        let own = Server { name: node.name.clone(), at: Endpoint { host, port }, votes: node.votes };
        let is_outside = self.is_outside_ensemble();
        let servers = &mut self.ensemble.servers;
        if self.ensemble.is_external {
            return;
        }
        if running.jvm(Role::Kafka).is_none() {
            servers.iter_mut().for_each(|server| server.at.port = port);
        }
        match servers.iter_mut().find(|server| server.name == own.name) {
            Some(server) => *server = own,
            None if is_outside => {}
            None => servers.push(own),
        }
    }

    /// The address of this node, unless its ZooKeeper server listens on one other address.
    fn own_zookeeper_host(&self) -> String {
        let bound = self.zookeeper_plain(self.this_node());
        let is_any = ["0.0.0.0", "::", "[::]"].contains(&bound.host.as_str());
        if is_any { self.this_node().address.clone() } else { bound.host }
    }

    fn follow_controller(&mut self, controller: &StartedWith) {
        let properties = controller.properties();
        let node = &mut self.nodes[self.this];
        node.controller = value(&properties, "node.id").and_then(|id| id.parse().ok()).unwrap_or(node.controller);
        (node.roles.controller, node.votes, node.member_properties) = (true, true, properties.clone());
        if !self.ensemble.servers.iter().any(|server| server.name == node.name) {
            let at = Endpoint { host: node.address.clone(), port: self.controller.port };
            self.ensemble.servers.push(Server { name: node.name.clone(), at, votes: true });
        }
        self.follow_voters(&properties);
        let map = value(&properties, MAP).unwrap_or_default();
        let listener = |index| {
            let name = value(&properties, CONTROLLER_NAMES)?.split(',').nth(index)?;
            let mut all = value(&properties, "listeners")?.split(',').filter_map(endpoints::parse_listener);
            all.find(|(found, _)| found == name)
        };
        if let Some((_, at)) = listener(0).filter(|(_, at)| *at != self.controller_bind(at.port)) {
            self.controller.bind = Some(at.host);
        }
        let second = listener(1);
        self.controller.second_listener = second.as_ref().and_then(|(name, _)| ControllerListener::in_map(map, name));
        self.controller.second_port = second.map_or(self.controller.second_port, |(_, at)| at.port);
        self.controller.jvm_options = controller.options();
        if let Some(directory) = value(&properties, "log.dirs") {
            self.controller.data_dir = directory.into();
        }
    }

    /// Takes the addresses and the listener of the controllers from the properties of a broker or controller.
    fn follow_voters(&mut self, properties: &[Property]) {
        for voter in value(properties, "controller.quorum.voters").unwrap_or_default().split(',') {
            let Some((id, at)) = voter.split_once('@').and_then(|(id, at)| Some((id, Endpoint::parse(at)?))) else {
                continue;
            };
            self.controller.port = at.port;
            let is_voter = |node: &&mut Node| node.roles.controller && id.parse() == Ok(node.controller);
            self.nodes.iter_mut().filter(is_voter).for_each(|node| node.address.clone_from(&at.host));
        }
        let servers = value(properties, "controller.quorum.bootstrap.servers").unwrap_or_default();
        self.controller.port = servers.split(',').find_map(Endpoint::parse).map_or(self.controller.port, |at| at.port);
        self.ensemble.servers.iter_mut().for_each(|server| server.at.port = self.controller.port);
        let name = value(properties, CONTROLLER_NAMES).and_then(|names| names.split(',').next());
        let listener = name.zip(value(properties, MAP)).and_then(|(name, map)| ControllerListener::in_map(map, name));
        if let Some(listener) = listener {
            self.controller.listener = listener;
        }
    }
}

const MAP: &str = "listener.security.protocol.map";
const CONTROLLER_NAMES: &str = "controller.listener.names";

/// The properties of a JVM, with only the broker's listeners.
fn without_controller_listeners(properties: &[Property]) -> Vec<Property> {
    let names = value(properties, CONTROLLER_NAMES).unwrap_or_default();
    let is_brokers = |listener: &&str| !names.split(',').any(|name| listener.split("://").next() == Some(name));
    let mut properties = properties.to_vec();
    for list in properties.iter_mut().filter(|it| ["listeners", "advertised.listeners"].contains(&it.key.as_str())) {
        list.value = list.value.split(',').filter(is_brokers).collect::<Vec<_>>().join(",");
    }
    properties
}

/// The listeners of a running broker. kafka-node uses the one that `client` selects, if the broker has it.
fn listeners(
    properties: &[Property],
    configured: &Node,
    client: &KafkaClient,
    is_alone: bool,
) -> Option<Vec<Listener>> {
    value(properties, "listeners")?;
    let host = host_for_brokers(configured).unwrap_or(configured.name.as_str());
    let unused = Endpoint { host: String::new(), port: 1 };
    let with = |listener: Option<&str>, properties_file: Option<PathBuf>| {
        let client = KafkaClient { listener: listener.map(str::to_owned), properties_file, ..client.clone() };
        endpoints::listeners(properties, &unused, host, &client, None, is_alone).ok().map(|(listeners, _)| listeners)
    };
    // With a file of client properties, the broker's own SASL mechanism is no obstacle.
    let any_login = || Some(PathBuf::new());
    if value(properties, LOGIN_KEY).is_some() {
        let mut listeners = with(Some(loopback::NAME), any_login())?;
        listeners.iter_mut().for_each(|listener| listener.is_loopback = listener.for_kafka_node);
        return Some(listeners);
    }
    with(client.listener.as_deref(), client.properties_file.clone()).or_else(|| with(None, any_login()))
}

/// The host at which other brokers reach the broker of `node`.
fn host_for_brokers(node: &Node) -> Option<&str> {
    let listener = node.listeners.iter().min_by_key(|listener| !listener.between_brokers)?;
    Some(&listener.advertised.host)
}

/// The listener of `other` that corresponds to `own`, a listener of the running broker of the node `configured`.
fn like(own: &Listener, configured: &Node, other: &Node) -> Listener {
    let named = |node: &'_ Node| node.listeners.iter().find(|listener| listener.name == own.name).cloned();
    let Some(theirs) = named(other) else {
        let host = host_for_brokers(other).unwrap_or(&other.address);
        let at = |port| Endpoint { host: host.to_owned(), port };
        return Listener { bind: at(own.bind.port), advertised: at(own.advertised.port), ..own.clone() };
    };
    // A port that differs between the nodes in the files says nothing about the other node.
    let mine = named(configured);
    let place = |of: fn(&Listener) -> &Endpoint| match mine.as_ref().map(|mine| of(mine).port) {
        Some(port) if port != of(&theirs).port => of(&theirs).clone(),
        Some(_) | None => Endpoint { host: of(&theirs).host.clone(), port: of(own).port },
    };
    Listener { bind: place(|it| &it.bind), advertised: place(|it| &it.advertised), ..own.clone() }
}
