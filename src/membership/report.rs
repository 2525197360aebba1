//! What `kafka-node apply` has to know about one node: how its files differ from what runs, and what prevents a change.

use serde::{Deserialize, Serialize};

use crate::model::Role;

/// Other nodes read it, so it has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub node: String,
    /// Of the files on disk; empty if they are invalid, and then `problems` says why.
    pub fingerprint: String,
    /// The supervisor's configuration or its secrets are not those of the files.
    pub needs_reload: bool,
    /// The names of the nodes in the supervisor's configuration.
    pub known_nodes: Vec<String>,
    /// The roles of the JVMs that run. A combined JVM has two.
    pub runs: Vec<Role>,
    /// The release that runs, such as `4.4.0`.
    pub kafka: String,
    /// The version of ZooKeeper; empty without ZooKeeper.
    pub zookeeper: String,
    /// The ids of the servers that the running ZooKeeper server was started with; its own if it is standalone.
    pub servers: Vec<u8>,
    /// The JVMs that differ from the files, also one whose role is gone.
    pub restarts: Vec<Restart>,
    /// The log directories of the running broker that the files lack.
    pub removed_directories: Vec<String>,
    /// Why `kafka-node setup` must run on this node first.
    pub needs_setup: Vec<String>,
    /// The other nodes with a port that this node needs and that a firewall filters.
    pub blocked_by: Vec<String>,
    /// Why this node must not be reloaded or restarted with these files.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub role: Role,
    /// A few short lines, such as `-Xmx1g -> -Xmx2g`.
    pub reasons: Vec<String>,
}
