//! Connects the engine of long work (`kafka_node_core::workflow`) to a real cluster.

pub mod setup;
mod store;

pub use kafka_node_core::workflow::*;
