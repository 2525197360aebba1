//! From one release of Kafka to another, and from ZooKeeper to KRaft.

pub mod kraft;
pub mod stages;
pub mod work;
