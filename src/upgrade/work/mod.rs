//! What a node does for an upgrade.

pub(crate) mod answer;
pub(crate) mod choose;
pub mod execute;
pub mod features;
mod keep;
pub mod next_release;
pub mod recall;
pub(crate) mod site;

pub use kafka_node_core::upgrade::work::{command, planning, tasks};
