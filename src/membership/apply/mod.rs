//! `kafka-node apply`: makes a cluster follow its configuration. `command` asks all nodes what differs, `planning`
//! turns that into a list of `stage`s, `document` says which node does what next, and `execute` does it.

#[cfg(feature = "program")]
pub mod command;
pub mod document;
mod entries;
#[cfg(feature = "program")]
pub mod execute;
pub mod planning;
pub mod seen;
mod server_changes;
#[cfg(feature = "program")]
mod servers;
pub mod stage;
