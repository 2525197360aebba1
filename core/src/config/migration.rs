//! A cluster on its way from ZooKeeper to KRaft has two configurations at the same time. Both are read from the same
//! files: one as the files say, with ZooKeeper, and one as if they already had a `[cluster] id`. So every rule of a
//! KRaft cluster also applies to the controllers of a migration. `machine::node_config` combines the two for the
//! present phase; `setup` rewrites the file afterwards.

use std::collections::BTreeSet;

use crate::model::{MigrationPhase, Role};

use super::cluster_id::{header, with_cluster_id};
use super::endpoints::Ensemble;
use super::kind::{ClusterKind, Migrating};
use super::valid::{Config, JvmOption, Node, Property, Tables};

/// Kafka's own authorizer with ZooKeeper, and with KRaft. Both give an ACL the same meaning.
pub(crate) const AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"];
/// Prefixes of the JVM options that a connection to ZooKeeper or to a broker may depend on.
const CONNECTION_OPTIONS: [&str; 6] = [
    "-Djava.security.auth.",
    "-Djava.security.krb5.",
    "-Djavax.net.ssl.",
    "-Djdk.security.",
    "-Djute.maxbuffer=",
    "-Dzookeeper.",
];

/// Whether a property of the broker applies only until the broker uses the controllers.
pub(super) fn is_for_zookeeper(key: &str) -> bool {
    ["zookeeper.", "password.encoder.", "authorizer.zookeeper."].iter().any(|prefix| key.starts_with(prefix))
}

fn is_old_authorizer(property: &Property) -> bool {
    property.key == "authorizer.class.name" && property.value.trim() == AUTHORIZERS[0]
}

/// Changes the tables to their state after the migration: sets the id of the cluster, and replaces ZooKeeper servers
/// with controllers.
pub(super) fn without_zookeeper(tables: &mut Tables, cluster: &str) {
    tables.cluster.id = Some(cluster.to_owned());
    // The chroot in ZooKeeper has no meaning any more. An external ensemble stays, and is refused.
    if !tables.zookeeper.connect.is_external {
        tables.zookeeper.connect = Ensemble::default();
    }
    for properties in tables.node.iter_mut().map(|node| &mut node.properties).chain([&mut tables.kafka.properties]) {
        properties.retain(|property| !is_for_zookeeper(&property.key));
        properties
            .iter_mut()
            .filter(|it| is_old_authorizer(it))
            .for_each(|it| AUTHORIZERS[1].clone_into(&mut it.value));
    }
    let roles = tables.node.iter_mut().flat_map(|node| &mut node.roles);
    roles.filter(|role| **role == Role::ZooKeeper).for_each(|role| *role = Role::Controller);
}

/// The text of a configuration file for the time after the migration: with the id of the cluster, and controllers in
/// place of ZooKeeper servers. Comments and everything else stay. `None` if the text is written in a way that only a
/// person can change.
pub fn rewritten(name: &str, text: &str, cluster: &str) -> Option<String> {
    let (mut table, mut new) = ("", String::new());
    for line in text.split_inclusive('\n') {
        table = header(line).unwrap_or(table);
        let key = line.split('=').next().unwrap_or_default().trim().trim_matches(['"', '\'']);
        let path = format!("{table}.{key}").replace(['"', '\''], "");
        let property = path.split_once(".properties.").map_or("", |(_, property)| property);
        new += &match (table, key) {
            ("node", "roles") => line.replace("\"zookeeper\"", "\"controller\""),
            ("zookeeper", "connect") => format!("#{line}"),
            _ if key.starts_with('#') => line.to_owned(),
            _ if is_for_zookeeper(property) => format!("#{line}"),
            _ => line.replace(AUTHORIZERS[0], AUTHORIZERS[1]),
        };
    }
    let new = with_cluster_id(name, &new, cluster)?;
    let file = super::written::<toml::Table>(name, new.as_bytes()).ok()?;
    let nodes = file.get("node").and_then(|nodes| nodes.as_array()).into_iter().flatten();
    let mut roles = nodes.filter_map(|node| node.get("roles")?.as_array()).flatten();
    roles.all(|role| role.as_str() != Some("zookeeper")).then_some(new)
}

/// The properties with which a controller connects to ZooKeeper and to brokers in the same way as `broker`. Those for
/// TLS and SASL get the prefix of the listener between brokers, so that they do not change the controller's listener.
fn for_connections(broker: &Node) -> Vec<Property> {
    let secured = broker.listeners.iter().find(|it| it.between_brokers && it.protocol != "PLAINTEXT");
    let prefix = secured.map(|listener| format!("listener.name.{}.", listener.name.to_ascii_lowercase()));
    let renamed = |key: &str| {
        if is_for_zookeeper(key) || key.starts_with("config.providers") || key == "security.providers" {
            return Some(key.to_owned());
        }
        let prefix = prefix.as_ref()?;
        if key.starts_with(prefix) || key == "sasl.mechanism.inter.broker.protocol" {
            return Some(key.to_owned());
        }
        let is_general = key.starts_with("ssl.") || key.starts_with("sasl.") && !key.starts_with("sasl.mechanism.");
        Some(format!("{prefix}{key}")).filter(|key| is_general && !broker.passes(key))
    };
    broker.properties.iter().filter_map(|it| Some(Property { key: renamed(&it.key)?, ..it.clone() })).collect()
}

impl Config {
    /// The configuration of a node in `phase`, from the one `with` ZooKeeper and the one `without` it.
    pub fn in_migration(phase: MigrationPhase, with: Config, mut without: Config) -> Config {
        if phase < MigrationPhase::Finalized && without.this_node().roles.controller {
            without.connect_controller_like_broker(&with);
        }
        let id = without.cluster_id().or(with.cluster_id()).unwrap_or_default().to_owned();
        let migrating = |other| Migrating { phase, id, other: Box::new(other) };
        match phase {
            MigrationPhase::Withdrawn | MigrationPhase::Enabled | MigrationPhase::Copying => {
                Config { kind: ClusterKind::ZooKeeperInMigration(migrating(without)), ..with }
            }
            MigrationPhase::Brokers | MigrationPhase::Finalized => {
                Config { kind: ClusterKind::KraftInMigration(migrating(with)), ..without }
            }
            MigrationPhase::Done => without,
        }
    }

    /// Until the migration ends, a controller is a client of ZooKeeper and of the brokers. Its own settings win.
    fn connect_controller_like_broker(&mut self, with: &Config) {
        let own = &mut self.nodes[self.this].member_properties;
        let mut copied = with.own_or_first_broker().map(for_connections).unwrap_or_default();
        let own_keys: BTreeSet<String> = own.iter().map(|it| it.key.clone()).collect();
        copied.retain(|property| !own_keys.contains(&property.key));
        own.extend(copied);
        let own = &mut self.controller.jvm_options;
        let is_needed = |option: &&JvmOption| {
            CONNECTION_OPTIONS.iter().any(|prefix| option.text.starts_with(prefix))
                && own.iter().all(|it| it.text.split('=').next() != option.text.split('=').next())
        };
        let copied: Vec<JvmOption> = with.kafka.jvm_options.iter().filter(is_needed).cloned().collect();
        own.extend(copied);
    }

    /// Whether a broker has a property that a migration removes or replaces.
    pub fn has_zookeeper_properties(&self) -> bool {
        let mut all = self.nodes.iter().flat_map(|node| &node.properties);
        all.any(|property| is_for_zookeeper(&property.key) || is_old_authorizer(property))
    }

    /// The configuration for `kafka-node setup` before a migration: each node with a ZooKeeper server also gets the
    /// directory and port of a controller.
    pub fn with_room_for_controllers(mut self) -> Config {
        let nodes = self.nodes.iter_mut().filter(|node| node.roles.zookeeper);
        nodes.for_each(|node| node.roles.controller = true);
        self
    }
}
