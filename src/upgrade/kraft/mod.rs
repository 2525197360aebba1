//! What is special about the migration from ZooKeeper to KRaft.

pub(crate) mod copies;
pub(crate) mod former_attempt;
pub mod inventory;
pub mod logins;
pub mod proofs;

pub use kafka_node_core::upgrade::kraft::secured;
