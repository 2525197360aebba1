//! Connects the engine of long work (`kafka_node_core::workflow`) to a real cluster.

mod store;

pub use kafka_node_core::workflow::*;
