//! Moves a node that was set up by hand to kafka-node, and back: `import` writes the configuration, `takeover` replaces
//! the running services.
//!
//! A file in this folder has no side effects, unless its first lines list them. The command line and exit codes are in
//! `cli`.

pub mod import;
pub(crate) mod lift;
mod owner;
pub mod running;
mod surroundings;
pub mod switch;
mod tree;

pub use kafka_node_core::takeover::{command, compare, irreversible, procedure, reporting, service, steps, ties};
