//! Disks that fill.

pub(crate) mod quota_store;

pub use kafka_node_core::space::quotas;
