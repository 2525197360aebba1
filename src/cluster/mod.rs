//! Everything that concerns the other nodes: the safety check before a node goes down, the maintenance lock, rolling restarts, the storage of such shared data
//! (in ZooKeeper, or in a Kafka topic), probes of ZooKeeper servers and controllers, the sessions of crashed brokers, and the Kafka client. `runtime` and `cli`
//! are the main callers.
//!
//! The files `judge`, `lock`, `roll`, `upgrade`, `stage`, `claims`, `document`, `window` and `fingerprint` make decisions and have no effects; the others read
//! and write.
//! Absent on purpose: what this node does with a result (`supervisor`).

mod access;
mod bootstrap;
pub mod broker;
pub mod certificates;
mod challenge;
mod claims;
pub mod connector;
mod controller_client;
pub mod controllers;
pub mod dial;
pub mod document;
pub mod election;
mod entities;
mod failover;
pub mod features;
pub mod fence;
mod fingerprint;
mod handover;
pub mod hidden;
pub mod identity;
pub mod inventory;
pub mod isr;
mod jaas;
mod judge;
pub mod kafka;
pub mod kafka_topics;
pub mod liveness;
mod lock;
pub mod migration;
pub mod next_start;
pub mod parallel;
pub mod peer_machine;
pub mod permission;
pub mod protocol;
pub mod providers;
pub mod quorum;
mod release_check;
pub mod repair;
pub mod resolver;
pub mod rights;
mod roll;
mod sasl;
pub mod shared;
pub mod srvr;
mod stage;
mod stop_order;
mod store_cache;
mod stores;
mod tls;
mod topic;
mod upgrade;
pub mod view;
mod watchdog;
mod window;
mod wire;
mod znodes;
pub mod zookeeper;
mod zookeeper_tls;
mod zookeeper_topics;

pub use document::ParseError;
pub use fingerprint::is_same_configuration;
pub use identity::OnlineNode;
pub use judge::{
    BrokerSeen, ClusterView, GatePolicy, MemberSeen, MemberState, NodeSeen, PartitionSeen, PresenceSeen, TopicSeen,
    Verdict, judge, order, outcome_from_json,
};
pub use lock::{Holder, LockDoc};
pub use release_check::{CheckAnswer, ReleaseCheck};
pub use roll::{RollDoc, RollState, Step, StepState};
pub use stage::{MigrationPath, Stage, UNREADABLE_OFFSETS, oldest_return, target};
pub use upgrade::{NodeProgress, Upgrade, UpgradeDoc};
pub use window::Window;

#[cfg(test)]
mod mutation_tests;
