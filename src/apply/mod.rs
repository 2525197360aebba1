//! `kafka-node apply` on a real cluster: the `command`, its `inquiry`, a node's `answer`, and how a node has to
//! `execute` its tasks.

pub mod answer;
pub mod command;
mod disks;
pub mod execute;
pub mod inquiry;
pub mod securing;
mod servers;
pub mod temporary;

pub use kafka_node_core::apply::*;
