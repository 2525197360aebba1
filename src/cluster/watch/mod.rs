//! What a supervisor asks regularly: whether its JVMs respond and are in sync, whether other machines are alive, and
//! when certificates expire.

pub mod certificates;
pub(crate) mod controllers;
pub(crate) mod isr;
pub mod liveness;
pub(crate) mod peer_machine;
