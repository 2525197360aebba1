//! The shared topics of a cluster without ZooKeeper: which of several writes counts, what a reader remembers, and the
//! settings that keep the topics small.

pub mod claims;
pub mod last_known;
pub mod origin;
pub mod presences;
pub mod readers;
pub mod succession;
pub mod tail;
pub mod topic_settings;
pub mod turns;

use std::time::Duration;

/// Timeout of one request to the store of shared documents.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
