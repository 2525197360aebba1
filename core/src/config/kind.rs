//! The kind of cluster: whether ZooKeeper or KRaft controllers keep its metadata, or both during a migration. It is
//! chosen once, when the configuration is read.
//!
//! Code that chooses between behaviours matches on [`ClusterKind`] without a wildcard, so that the compiler lists the
//! places that a new kind affects. The functions here are for single facts, such as whether a setting exists.

use crate::model::{MigrationPhase, Role};

use super::valid::{Config, QuorumKind};

#[derive(Clone, Debug, PartialEq)]
pub enum ClusterKind {
    /// ZooKeeper also stores the id of the cluster.
    ZooKeeper,
    /// On the way to KRaft; this node's broker still uses ZooKeeper.
    ZooKeeperInMigration(Migrating),
    /// On the way from ZooKeeper; this node's broker already uses the controllers.
    KraftInMigration(Migrating),
    /// `id` is `[cluster] id`, or the id that ZooKeeper had before a migration.
    Kraft { id: String },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Migrating {
    pub(super) phase: MigrationPhase,
    pub(super) id: String,
    /// The configuration for the kind of quorum that the broker does not use in this phase.
    pub(super) other: Box<Config>,
}

impl Config {
    /// The role of the quorum members that the brokers use.
    pub fn quorum(&self) -> Role {
        match &self.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => Role::ZooKeeper,
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => Role::Controller,
        }
    }

    /// Whether the brokers use ZooKeeper.
    pub fn uses_zookeeper(&self) -> bool {
        self.quorum() == Role::ZooKeeper
    }

    /// Whether the brokers use KRaft controllers.
    pub fn uses_controllers(&self) -> bool {
        self.quorum() == Role::Controller
    }

    /// Whether the members with this role are configured as a dynamic quorum.
    pub fn is_dynamic(&self, role: Role) -> bool {
        role == Role::Controller && self.controller.quorum == QuorumKind::Dynamic
    }

    /// The id of the cluster, if its brokers use controllers.
    pub fn cluster_id(&self) -> Option<&str> {
        match &self.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => None,
            ClusterKind::KraftInMigration(Migrating { id, .. }) | ClusterKind::Kraft { id } => Some(id),
        }
    }

    /// The phase of the migration; `None` if the node takes part in none.
    pub fn phase(&self) -> Option<MigrationPhase> {
        match &self.kind {
            ClusterKind::ZooKeeperInMigration(it) | ClusterKind::KraftInMigration(it) => Some(it.phase),
            ClusterKind::ZooKeeper | ClusterKind::Kraft { .. } => None,
        }
    }

    /// During a migration a node runs both a ZooKeeper server and a controller. Returns the configuration of the one
    /// that the node's broker does not use.
    pub fn other_member(&self) -> Option<&Config> {
        self.other_quorum().filter(|other| other.this_node().roles.member())
    }

    /// As [`Config::other_member`], also on a node with only a broker.
    pub fn other_quorum(&self) -> Option<&Config> {
        self.other().filter(|_| self.phase() >= Some(MigrationPhase::Copying))
    }

    /// The configuration with ZooKeeper, if the cluster still has ZooKeeper.
    pub fn with_zookeeper(&self) -> Option<&Config> {
        match self.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => Some(self),
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => self.other(),
        }
    }

    /// The configuration with ZooKeeper, as long as controllers or brokers write to it.
    pub fn with_live_zookeeper(&self) -> Option<&Config> {
        self.with_zookeeper().filter(|_| self.phase() < Some(MigrationPhase::Finalized))
    }

    /// The configuration with controllers, if the cluster has them or will have them.
    pub fn with_controllers(&self) -> Option<&Config> {
        match self.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => self.other(),
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => Some(self),
        }
    }

    /// The configuration of the node before the migration and after its way back, if the cluster still has ZooKeeper.
    pub fn before_migration(&self) -> Option<Config> {
        Some(Config { kind: ClusterKind::ZooKeeper, ..self.with_zookeeper()?.clone() })
    }

    /// The configuration of the node after the migration, if the cluster has controllers or will have them.
    pub fn after_migration(&self) -> Option<Config> {
        let kraft = self.with_controllers()?;
        Some(Config { kind: ClusterKind::Kraft { id: kraft.cluster_id()?.to_owned() }, ..kraft.clone() })
    }

    fn other(&self) -> Option<&Config> {
        match &self.kind {
            ClusterKind::ZooKeeperInMigration(it) | ClusterKind::KraftInMigration(it) => Some(&it.other),
            ClusterKind::ZooKeeper | ClusterKind::Kraft { .. } => None,
        }
    }

    /// The second configuration of a migration.
    pub fn other_mut(&mut self) -> Option<&mut Config> {
        match &mut self.kind {
            ClusterKind::ZooKeeperInMigration(it) | ClusterKind::KraftInMigration(it) => Some(&mut it.other),
            ClusterKind::ZooKeeper | ClusterKind::Kraft { .. } => None,
        }
    }
}
