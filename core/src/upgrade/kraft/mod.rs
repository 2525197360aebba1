//! What is special about the migration from ZooKeeper to KRaft.

pub mod secured;
