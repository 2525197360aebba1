//! `kafka-node apply` on a real cluster: the `command`, its `inquiry`, and how a node has to `execute` its tasks.

pub mod command;
pub mod execute;
pub mod inquiry;
mod servers;

pub use kafka_node_core::membership::apply::*;
