//! Secures a running cluster: the `stages` from phase to phase, the `phases` of one node, who still uses an
//! `old_port`, and its `closing`. `config::security` says what each phase means.

pub mod closing;
pub mod old_port;
pub(super) mod passwords;
pub mod phases;
pub mod stages;
