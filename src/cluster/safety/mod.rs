//! Whether a node may stop: `snapshot` reads the cluster, `verdict` decides, and `permission` adds the maintenance
//! lock. `election` gives the leaders back afterwards.

pub(crate) mod dual_write;
pub mod election;
pub(crate) mod failover;
pub(crate) mod permission;
pub mod snapshot;
pub mod verdict;
pub(crate) mod zookeeper_topics;
