//! What a node does for an upgrade.

pub mod answer;
pub mod choose;
pub(crate) mod command;
pub mod execute;
pub mod features;
pub mod next_release;
pub mod planning;
pub mod tasks;
