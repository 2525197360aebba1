//! kafka-node: one binary per node that runs Kafka under systemd, with KRaft or ZooKeeper.
//!
//! This library exists only for `main` and for the tests. It is not published and has no stable interface. A module is
//! `pub(crate)` unless one of them needs it, so that the compiler finds dead code.
//!
//! It has the effects, and re-exports the decisions of `kafka_node_core` under the same folder names. Folders import
//! in one direction, which `tests/functions/tidy.rs` checks; `docs/development/ARCHITECTURE.md` is the map.

// No file may have effects, unless its head says which (`//! Effects: ..`) and allows them.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
// The futures of the safety check nest deeper than the default permits.
#![recursion_limit = "256"]
// A panic needs `#[expect(.., reason = "why it cannot happen")]`.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unreachable))]

pub mod apply;
pub(crate) mod cert;
pub mod checks;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod config;
pub mod diagnosis;
pub mod jvm;
pub mod logs;
pub mod machine;
pub mod membership;
#[cfg(test)]
mod mutation_tests;
pub mod preflight;
pub mod recover;
pub mod report;
pub(crate) mod resources;
pub mod runtime;
pub mod security;
pub mod setup;
pub mod space;
pub mod start_guard;
#[cfg(test)]
mod stored_tests;
pub mod takeover;
pub(crate) mod trial;
pub mod upgrade;
pub(crate) mod verify;
pub mod workflow;
pub(crate) mod write_back;

pub use kafka_node_core::{assessment, model, plan, supervisor};
