//! Brings back a quorum that has lost most of its members, and makes backups (ADR 34).
//!
//! `copy` reads a node's metadata, and `backup` carries it to another machine. `kafka-node recover` collects the facts
//! (`survey`), lets Kafka read the new log (`seed`), and leaves an `order`, which the next supervisor carries out
//! (`install`). Nothing here uses the shared documents, because they need the quorum.

pub(crate) mod backup;
pub(crate) mod bring_up;
pub(crate) mod copy;
pub(crate) mod install;
pub(crate) mod order;
pub(crate) mod seed;
pub(crate) mod survey;

pub use kafka_node_core::restore::{appendix, installation, quorum};
