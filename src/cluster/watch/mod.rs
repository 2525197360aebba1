//! What a supervisor asks regularly: whether its JVMs respond and are in sync, whether other machines are alive, and
//! when certificates expire; and before a start, whether it would lose data.

pub mod certificates;
pub(crate) mod controllers;
pub(crate) mod empty_member;
pub(crate) mod isr;
pub mod key_stores;
pub mod liveness;
pub mod logins;
pub(crate) mod peer_machine;
pub mod questions;
pub mod removed_directories;
pub mod security_phase;
pub mod unlisted;
