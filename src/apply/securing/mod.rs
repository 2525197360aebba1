//! Secures a running cluster: the part of each `node`, and who still uses an `old_port`.

pub(super) mod node;
pub mod old_port;
pub(crate) mod users;

pub use kafka_node_core::apply::securing::{closing, phases, stages};
