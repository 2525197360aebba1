//! Reads and changes what a cluster stores outside of the configuration files.

pub mod apply;

pub use kafka_node_core::upgrade::settings::*;
