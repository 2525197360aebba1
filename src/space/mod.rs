//! Disks that fill.

pub(crate) mod quota_store;
pub(crate) mod rescue;
pub(crate) mod reserve;

pub use kafka_node_core::space::quotas;
