//! The `command` of an operator begins an upgrade, `planning` decides its stages, and `tasks` what a node does next.

pub mod command;
pub mod planning;
pub mod tasks;
