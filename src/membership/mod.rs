//! Who belongs to the cluster.

pub mod apply;
pub mod ensemble;
pub mod examination;
pub mod left;
pub mod moves;
pub mod old_port;
mod securing;
pub mod used;
pub mod voters;

pub use kafka_node_core::membership::{placement, report, servers};
