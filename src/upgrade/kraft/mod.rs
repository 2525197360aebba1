//! What is special about the migration from ZooKeeper to KRaft.

pub mod former_attempt;
pub mod inventory;
pub mod proofs;
