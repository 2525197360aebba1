//! Brings the broker's records to their disk (ADR 39). The `writer` keeps a `backlog` of each `partition` that has
//! `changes`, syncs the oldest, leaves a `mark` of how far it has got, and keeps its `write_errors`. `last_run` notices a
//! power cut, and `aftermath` reads what the other replicas did meanwhile.

pub(crate) mod aftermath;
mod backlog;
mod changes;
pub(crate) mod kernel;
pub(crate) mod last_run;
mod mark;
mod partition;
pub(crate) mod standing;
mod state_file;
mod write_errors;
pub(crate) mod writer;

pub(crate) use kafka_node_core::write_back::{cut, pace, risk};
