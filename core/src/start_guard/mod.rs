//! What each disk has, and which copy wins. An empty or older copy never replaces a fuller one without an operator's
//! consent (ADR 33).
//!
//! Before a broker starts, `evidence` makes a survey, `start` decides, and `memory` links that to the earlier checks.
//! `members` decides whether a quorum member may start. `metadata_copy` reads KRaft's metadata for them.
//! `marks` compares brokers after a power cut.

pub mod copies;
pub mod evidence;
pub mod image;
pub mod marks;
pub mod members;
pub mod memory;
pub mod metadata_copy;
pub mod start;
