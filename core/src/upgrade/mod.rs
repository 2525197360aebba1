//! From one release of Kafka to another, and from ZooKeeper to KRaft: a stored list of `stages`, each with a task and
//! a proof, the `settings` that a cluster stores, and the `work` of planning and of a node.

pub mod kraft;
pub mod settings;
pub mod stages;
pub mod work;
