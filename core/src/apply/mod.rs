//! `kafka-node apply`: makes a cluster follow its configuration. The `conversation` with the operator leads through it.
//! `begin` asks all nodes what differs, `planning` turns that into a list of `stage`s, `document` says which node has
//! which duty, `tasks` lists what that means, and `worker` carries the list out. `command` and `execute` have the effects
//! on a real cluster.

pub mod begin;
pub mod cluster_facts;
pub mod contradiction;
pub mod conversation;
pub mod document;
pub mod forgotten;
pub mod irreversible;
pub mod overridden;
pub mod overrides;
pub mod paused_cleaning;
pub mod planning;
pub mod report;
pub mod securing;
pub mod setup;
pub mod side_effects;
pub mod stage;
pub mod succession;
pub mod tasks;
pub mod unchecked;
pub mod watch;
pub mod worker;
