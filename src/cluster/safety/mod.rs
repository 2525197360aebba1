//! Whether a node may stop: `snapshot` reads the cluster, `verdict` decides, and `permission` adds the maintenance
//! lock. `election` gives the leaders back afterwards.

pub(crate) mod dual_write;
pub mod election;
pub mod permission;
pub mod snapshot;
pub(crate) mod zookeeper_topics;

pub use kafka_node_core::cluster::safety::{absence, batches, failover, plain, roll_order, verdict};
