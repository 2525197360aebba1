//! Who belongs to the cluster.

pub mod ensemble;
pub mod had_replicas;
pub mod left;
pub mod moves;
pub mod voters;

pub use kafka_node_core::membership::{placement, servers};
