//! What a node does for an upgrade.

pub mod choose;
pub mod features;
pub mod next_release;
