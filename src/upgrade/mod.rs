//! From one release of Kafka to another, and from ZooKeeper to KRaft.
//!
//! An upgrade is a stored list of stages, each with a task and a proof (`stages::step`). `work::command` begins it,
//! `work::planning` decides the list, and `work::tasks` what a node does next. All three are in core, and the simulation
//! runs them. `work::site` and `work::execute` have their effects.

pub mod kraft;
pub mod settings;
pub mod work;

pub use kafka_node_core::upgrade::stages;
