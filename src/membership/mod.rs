//! Who belongs to the cluster.

pub mod ensemble;
pub mod left;
pub mod moves;
pub mod used;
pub mod voters;

pub use kafka_node_core::membership::{placement, servers};
