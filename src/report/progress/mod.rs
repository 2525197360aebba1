//! Shows the progress of long work: as a `table` on a terminal, or as `events` in a log.

pub mod events;
pub mod table;

pub use kafka_node_core::report::progress::*;

#[cfg(test)]
pub(super) mod tests;
