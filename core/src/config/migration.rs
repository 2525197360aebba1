//! A cluster on its way from ZooKeeper to KRaft has two configurations at the same time. Both are read from the same
//! files: one as the files say, with ZooKeeper, and one as if they already had a `[cluster] id`. So every rule of a
//! KRaft cluster also applies to the controllers of a migration. `machine::node_config` combines the two for the
//! present phase; `setup` rewrites the file afterwards.

use crate::model::{MigrationPhase, Role};

use super::cluster_id::{header, with_cluster_id};
use super::endpoints::Ensemble;
use super::kind::{ClusterKind, Migrating};
use super::valid::{Config, Tables};

/// The broker's properties that tune its connection to ZooKeeper. They apply until the broker uses the controllers.
/// Other `zookeeper.*` properties are about logins and TLS, with which the migration is refused.
const ZOOKEEPER_TUNING: [&str; 4] = [
    "zookeeper.connection.timeout.ms",
    "zookeeper.max.in.flight.requests",
    "zookeeper.session.timeout.ms",
    "zookeeper.sync.time.ms",
];

/// Changes the tables to their state after the migration: sets the id of the cluster, and replaces ZooKeeper servers
/// with controllers.
pub(super) fn without_zookeeper(tables: &mut Tables, cluster: &str) {
    tables.cluster.id = Some(cluster.to_owned());
    // The chroot in ZooKeeper has no meaning any more. An external ensemble stays, and is refused.
    if !tables.zookeeper.connect.is_external {
        tables.zookeeper.connect = Ensemble::default();
    }
    for properties in tables.node.iter_mut().map(|node| &mut node.properties).chain([&mut tables.kafka.properties]) {
        properties.retain(|property| !ZOOKEEPER_TUNING.contains(&property.key.as_str()));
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
        new += &match (table, key) {
            ("node", "roles") => line.replace("\"zookeeper\"", "\"controller\""),
            ("zookeeper", "connect") => format!("#{line}"),
            _ if table.ends_with(".properties") && ZOOKEEPER_TUNING.contains(&key) => format!("#{line}"),
            _ => line.to_owned(),
        };
    }
    let new = with_cluster_id(name, &new, cluster)?;
    let file = super::written::<toml::Table>(name, new.as_bytes()).ok()?;
    let nodes = file.get("node").and_then(|nodes| nodes.as_array()).into_iter().flatten();
    let mut roles = nodes.filter_map(|node| node.get("roles")?.as_array()).flatten();
    roles.all(|role| role.as_str() != Some("zookeeper")).then_some(new)
}

impl Config {
    /// The configuration of a node in `phase`, from the one `with` ZooKeeper and the one `without` it.
    pub fn in_migration(phase: MigrationPhase, with: Config, without: Config) -> Config {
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

    /// The configuration for `kafka-node setup` before a migration: each node with a ZooKeeper server also gets the
    /// directory and port of a controller.
    pub fn with_room_for_controllers(mut self) -> Config {
        let nodes = self.nodes.iter_mut().filter(|node| node.roles.zookeeper);
        nodes.for_each(|node| node.roles.controller = true);
        self
    }
}
