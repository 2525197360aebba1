//! The moves of replicas on a real cluster: `observe` reads it, and `mover` performs the effects that were decided.

mod examination;
mod mover;
mod observe;

pub use examination::examine;
pub use kafka_node_core::membership::moves::*;
pub use mover::{Mover, forget_broker, restore};
pub use observe::{observe, observe_for_plan};
