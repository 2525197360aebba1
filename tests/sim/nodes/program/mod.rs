//! The effects of kafka-node, against the models. `process` runs a `Node`, as `src/runtime` does.

mod commands;
mod delays;
pub mod documents;
pub mod guard;
mod jobs;
mod probes;
pub mod process;
mod sources;
mod space;
pub mod writer;
