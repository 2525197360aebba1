//! What each disk has, which copy wins, and the effects that bring it back.
//!
//! Before a start, `survey` collects the facts and `guard` acts on the decision. `recover` gives partitions a leader.
//! Nothing here uses the shared documents, because they need the cluster that is broken.

pub(crate) mod disks;
pub(crate) mod findings;
pub(crate) mod guard;
pub(crate) mod metadata;
#[cfg(test)]
pub(crate) mod mutation_tests;
pub(crate) mod patience;
pub(crate) mod peers;
pub(crate) mod segments;
pub(crate) mod stamps;
pub(crate) mod stand_in;
pub mod survey;
pub(crate) mod tails;
pub(crate) mod witnesses;
mod zookeeper;

pub use kafka_node_core::start_guard::{copies, evidence, image, marks, members, memory, metadata_copy, start};
