//! What is special about the migration from ZooKeeper to KRaft.

pub mod copies;
pub mod former_attempt;
pub mod inventory;
pub mod proofs;
