//! The voters of a dynamic quorum: the id of a controller's `directory`, the first voters of a new cluster, and the
//! replacement of a voter that has lost its disk, and the `change` that an operator orders. `step` decides both.
//! `in_metadata_log` finds out why the voters that a controller has stored have no quorum.
//!
//! # Invariants
//! - A directory id is random, and is stored only in its own directory. So a wiped disk never gets its old id, with
//!   which it could vote for a controller that lacks committed metadata.
//! - Without `kafka-node apply`, a controller is added only in place of a voter with the same node id.

pub(crate) mod change;
pub(crate) mod directory;
pub(crate) mod in_metadata_log;
pub(crate) mod replace;

pub use kafka_node_core::membership::voters::step;
