//! `Config` + `HostFacts` -> `Plan`: the command line of each JVM, the memory budget, the text of the rendered files,
//! the start order. Pure, and printable.
//!
//! [`make`] makes the plan, [`describe()`] returns it as text for operators, and `checks` compares it with the state of
//! the machine.

mod controller;
mod describe;
pub mod diff;
pub mod dynamic;
pub mod features;
pub mod firewall;
pub mod inter_broker;
pub(crate) mod java_flags;
mod kafka;
pub(crate) mod log4j;
pub mod log_dirs;
pub(crate) mod login;
mod make;
pub(crate) mod memory;
pub mod properties;
pub mod records;
pub(crate) mod removed;
pub(crate) mod spec;
mod zookeeper;

pub(crate) use crate::config::OFFLINE;
pub use describe::{describe, describe_json};
pub use make::{ARGV_LIMIT, as_running, make};
pub(crate) use make::{
    MIGRATION_KEY, OWN_TMPDIR, TMPDIR_OPTION, metadata_dir, separate_metadata_dir, without_directories,
};
pub use spec::{HostFacts, Java, KafkaInstall};
pub use spec::{MemoryBudget, MemoryShare, Plan, Reasoned, RenderedFile, ServiceSpec};
