//! `planning` decides the stages of an upgrade, and `tasks` what a node does next.

pub mod planning;
pub mod tasks;
