//! Reads the counters from which core's `resources` tells how busy and how slow the node is. The `sampler` joins those
//! of the `kernel`, of the JVM's `threads`, and of the `connections` to other nodes. Nothing here opens a data directory.

mod connections;
mod kernel;
pub(crate) mod sampler;
mod threads;

pub(crate) use kafka_node_core::resources::sample;
