//! Disks that fill.

pub use kafka_node_core::space::quotas;
