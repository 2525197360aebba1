//! Everything that concerns the other nodes: the safety check before a node goes down, the maintenance lock, rolling restarts, the storage of such shared data
//! (in ZooKeeper, or in a Kafka topic), probes of ZooKeeper servers and controllers, the sessions of crashed brokers, and the Kafka client. `runtime` and `cli`
//! are the main callers.
//!
//! The files `judge`, `lock`, `roll`, `upgrade`, `stage`, `claims`, `document`, `window` and `fingerprint` make decisions and have no effects; the others read
//! and write.
//! Absent on purpose: what this node does with a result (`supervisor`).

pub mod access;
pub mod bootstrap;
pub mod broker;
pub mod certificates;
pub mod challenge;
pub mod claims;
pub mod connector;
pub mod controller_client;
pub mod controllers;
pub mod dial;
pub mod document;
pub mod election;
pub mod entities;
pub mod failover;
pub mod features;
pub mod fence;
pub mod file;
pub mod fingerprint;
pub mod handover;
pub mod hidden;
pub mod identity;
pub mod inventory;
pub mod isr;
pub mod jaas;
pub mod judge;
pub mod kafka;
pub mod kafka_topics;
pub mod liveness;
pub mod lock;
pub mod migration;
pub mod next_start;
pub mod parallel;
pub mod peer_machine;
pub mod permission;
pub mod protocol;
pub mod providers;
pub mod quorum;
pub mod release_check;
pub mod repair;
pub mod resolver;
pub mod rights;
pub mod roll;
pub mod sasl;
pub mod shared;
pub mod srvr;
pub mod stage;
pub mod stop_order;
pub mod store_cache;
pub mod stores;
pub mod tls;
pub mod topic;
pub mod upgrade;
pub mod view;
pub mod watchdog;
pub mod window;
pub mod wire;
pub mod znode;
pub mod znodes;
pub mod zookeeper;
pub mod zookeeper_tls;
pub mod zookeeper_topics;

#[cfg(test)]
mod mutation_tests;
