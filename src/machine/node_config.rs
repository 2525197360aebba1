//! The configuration of this node: that of the files, with what an upgrade (`node_release`) and `apply`
//! (`chosen_members`, `chosen_security`, `chosen_logins`) have chosen for the node, and what its controller keeps
//! (`kept_anonymous`).
//!
//! Effects: through `loader` and those modules, which read the configuration files and `state_dir`.

use crate::config::{self, ClusterKind, Config, ConfigError, Source};
use crate::model::{Migration, MigrationPhase};

use super::node_release::chosen_release;
use super::{chosen_logins, chosen_members, chosen_security, kept_anonymous};

/// Loads the configuration of this node as it is in its phase of the migration from ZooKeeper to KRaft, and with the
/// present members of ZooKeeper's ensemble.
pub fn load_in_phase(source: &Source) -> Result<Config, ConfigError> {
    in_phase(config::load(source)?)
}

/// Puts `config`, which is in no phase yet, into the phase that an upgrade has chosen for this node.
pub fn in_phase(config: Config) -> Result<Config, ConfigError> {
    in_chosen_phase(config).map(kept_anonymous::apply)
}

fn in_chosen_phase(config: Config) -> Result<Config, ConfigError> {
    let config = chosen_members::apply(chosen_logins::apply(chosen_security::apply(config)?)?);
    let migration = chosen_release(&config).and_then(|release| release.migration);
    let Some(Migration { phase, cluster, .. }) = migration else { return Ok(config) };
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            config.origin.in_phase(Some((phase, cluster))).config()
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } if phase < MigrationPhase::Done => {
            Err(ConfigError::new(
                "[cluster] id is set, but the cluster has not finished its migration from ZooKeeper: remove [cluster] id; kafka-node setup adds it after the migration",
            ))
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => Ok(config),
    }
}
