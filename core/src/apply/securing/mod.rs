//! Secures a running cluster: the `stages` from phase to phase, and who still uses an `old_port`. `config::security`
//! says what each phase means.

pub mod old_port;
pub(super) mod stages;
