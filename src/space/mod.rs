//! Disks that fill: their `sample`, the `brake` for producers, the `reserve`, and the `rescue` of a full node.

pub(crate) mod brake;
pub(crate) mod catch_up;
pub(crate) mod preallocated;
pub mod quota_store;
pub(crate) mod recovery;
pub(crate) mod rescue;
pub(crate) mod reserve;
pub(crate) mod sample;

pub use kafka_node_core::space::quota_requests;
