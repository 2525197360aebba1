//! Renders `controller.properties`, each value with its reason; the properties that brokers and controllers share; and
//! `meta.properties`, by which Kafka recognizes the cluster and node that a data directory belongs to. `make` and
//! `kafka` call it.
//!
//! The three lines of `meta.properties` are enough to format a directory. A controller's directory also needs the
//! features of the cluster. The only other thing that `kafka-storage.sh format` writes is the directory's id, and Kafka
//! creates that at its first start.

use std::path::Path;

use crate::config::{
    CONTROLLER_MECHANISM, CONTROLLERS, Config, ControllerListener, DEFAULT_PROTOCOLS, Node, QuorumKind,
};
use crate::model::{Role, Version};

use super::properties::{Properties, escape_value};
use super::{MIGRATION_KEY, RenderedFile, features};

/// `zookeeper` is the configuration with ZooKeeper while the cluster migrates from it. `release` is the version of
/// the controller's Kafka.
pub(super) fn properties(config: &Config, zookeeper: Option<&Config>, release: Option<&str>) -> Properties {
    let node = config.this_node();
    let brokers = config.nodes_with(Role::Kafka).count();
    let mut file = Properties::default();
    file.own(
        "process.roles",
        "controller",
        "from [[node]] roles; the controller has a JVM of its own, so it keeps voting if the broker crashes",
    );
    let id_reason = match node.controller - node.id {
        CONTROLLERS => "1000 plus [[node]] id, because a controller and a broker cannot have the same node.id",
        _ => "[[node]] controller_id",
    };
    file.own("node.id", node.controller.to_string(), id_reason);
    let broker = zookeeper.and_then(Config::own_or_first_broker);
    quorum(&mut file, config, broker.map_or("", protocols));
    listeners(&mut file, config, release);
    if config.controller.has_sasl() {
        file.set_default(
            "sasl.enabled.mechanisms",
            "PLAIN",
            "the SASL mechanism with which brokers and other controllers log in to this controller",
        );
    }
    file.own("log.dirs", config.controller.data_dir.display().to_string(), "[controller] data_dir");
    let replication_reason = format!(
        "the smaller of 3 and the number of brokers ({brokers}), for topics created without a replication factor: the controller applies this default"
    );
    file.set_default("default.replication.factor", brokers.clamp(1, 3).to_string(), replication_reason);
    if let Some(zookeeper) = zookeeper {
        migration(&mut file);
        let why = "the controllers copy the metadata from this ZooKeeper ensemble, and write each change back to it until the migration to KRaft ends. This node's own ZooKeeper server is listed several times, so that the controller usually connects to it";
        file.own("zookeeper.connect", zookeeper.zookeeper_connect(), why);
        let between = broker.and_then(|node| node.listeners.iter().find(|listener| listener.between_brokers));
        let why = "the controllers use this listener to send metadata to brokers that are still in ZooKeeper mode";
        file.own("inter.broker.listener.name", between.map_or("PLAINTEXT", |listener| &listener.name), why);
    }
    for property in &node.member_properties {
        file.pass_through(&property.key, &property.value, &property.place);
    }
    file
}

fn listeners(file: &mut Properties, config: &Config, release: Option<&str>) {
    let (bound, advertised) = endpoints(config, release);
    let is_address = config.controller_bind(config.controller.port).host == config.this_node().address;
    let host = if is_address { "this node's address" } else { "[controller] bind" };
    let why = format!("{host} with [controller] port; only brokers and other controllers connect to this listener");
    file.own("listeners", bound, why);
    if let Some(advertised) = advertised {
        file.own("advertised.listeners", advertised, "this node's address, as in controller.quorum.voters");
    }
}

/// The controller's part of `listeners`, and of `advertised.listeners` if it needs one.
fn endpoints(config: &Config, release: Option<&str>) -> (String, Option<String>) {
    let at = |host: &str| {
        let each = config.controller.listeners().map(|(listener, port)| format!("{}://{host}:{port}", listener.name));
        each.collect::<Vec<_>>().join(",")
    };
    let (address, bind) = (&config.this_node().address, config.controller_bind(config.controller.port).host);
    // Before 3.9 Kafka refuses to advertise a controller; 3.9.0 refuses 0.0.0.0 without that (`KafkaConfig`).
    let advertises = bind != *address && release.is_none_or(|release| Version::of(release).line() >= Some((3, 9)));
    (at(&bind), advertises.then(|| at(address)))
}

/// Adds the controller to the finished properties of a broker whose JVM has both roles.
pub(super) fn combine(file: &mut Properties, config: &Config, release: Option<&str>) {
    let (bound, advertised) = endpoints(config, release);
    file.append("listeners", &bound, "then the controller's, from [controller] port and bind");
    if let Some(advertised) = advertised {
        file.append("advertised.listeners", &advertised, "then the controller's, with this node's address");
    }
}

/// Turns the migration on, for a controller or for a broker with ZooKeeper.
pub(super) fn migration(file: &mut Properties) {
    let why = "kafka-node upgrade migrates this cluster from ZooKeeper to KRaft (docs/zookeeper/zookeeper-to-kraft.md)";
    file.own(MIGRATION_KEY, "true", why);
}

/// The operator's `listener.security.protocol.map` for a broker; empty if not set.
pub(super) fn protocols(node: &Node) -> &str {
    let protocols = node.properties.iter().find(|property| property.key == "listener.security.protocol.map");
    protocols.map_or("", |protocols| &protocols.value)
}

/// Sets where the controllers are. `protocols` is the operator's `listener.security.protocol.map` for the broker; empty
/// if not set.
pub(super) fn quorum(file: &mut Properties, config: &Config, protocols: &str) {
    let why = "every [[node]] with the role controller; the same on all nodes";
    match config.controller.quorum {
        QuorumKind::Static => file.own("controller.quorum.voters", config.voters(), why),
        QuorumKind::Dynamic => file.own("controller.quorum.bootstrap.servers", config.bootstrap_controllers(), why),
    }
    file.own("controller.listener.names", config.controller.listener_names(), "name of the controllers' listener");
    // Kafka drops its default as soon as the property is set.
    let protocols = if protocols.is_empty() { DEFAULT_PROTOCOLS } else { protocols };
    let unmapped =
        config.controller.listeners().filter(|(it, _)| ControllerListener::in_map(protocols, &it.name).is_none());
    let map = unmapped.fold(protocols.to_owned(), |map, (listener, _)| format!("{map},{listener}"));
    if config.controller.has_sasl() {
        let why = "instead of the default GSSAPI, which needs Kerberos; SCRAM is no alternative, because it works only after the controllers have elected a leader";
        file.set_default(CONTROLLER_MECHANISM, "PLAIN", why);
    }
    file.own(
        "listener.security.protocol.map",
        map,
        "Kafka's default or [kafka.properties], plus the controllers' listener",
    );
}

/// The `meta.properties` that marks `directory` as the data of `node` in this cluster.
pub(super) fn meta(directory: &Path, cluster: &str, node: i32) -> RenderedFile {
    let text = format!("version=1\ncluster.id={}\nnode.id={node}\n", escape_value(cluster));
    RenderedFile { path: directory.join("meta.properties"), text }
}

/// The file with the features that a new cluster of this release starts with, for the data `directory` of a controller.
pub(super) fn bootstrap(directory: &Path, release: &str) -> Option<RenderedFile> {
    let text = features::text(release);
    (!text.is_empty()).then(|| RenderedFile { path: directory.join(features::FILE), text })
}
