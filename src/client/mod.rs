//! Requests to brokers, controllers and ZooKeeper. Absent on purpose: decisions, and what the nodes agree on
//! (`cluster`).

pub mod connection;
pub mod kafka;
pub mod zookeeper;
