//! Kafka and its clients.

pub mod brokers;
pub mod ledger;
pub mod metadata;
pub mod producers;
pub mod quorum;
pub mod quotas;
mod replication;
mod retention;
pub mod voters;
