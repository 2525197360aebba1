//! What a node finds out before it starts a JVM, or stops one that has to return: whether the start would lose data,
//! whether the JVM would accept its key stores and logins, and in which phase of securing it begins.

pub(crate) mod empty_member;
pub mod key_stores;
mod left_out;
pub mod logins;
mod pace;
pub mod questions;
pub mod removed_directories;
pub mod security_phase;
pub mod unlisted;
