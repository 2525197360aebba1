//! `Config` + `HostFacts` -> `Plan`: the command line of each JVM, the memory budget, the text of the rendered files,
//! the start order. Pure, and printable.
//!
//! [`make`] makes the plan, [`describe()`] returns it as text for operators, and `checks` compares it with the state of
//! the machine.

mod controller;
pub mod deleting_edit;
pub mod deletion;
mod describe;
pub mod diff;
pub mod dynamic;
pub mod environment_file;
pub mod features;
pub mod firewall;
pub mod heap_dump;
mod heartbeat;
pub mod inter_broker;
pub mod java_flags;
mod kafka;
pub mod log4j;
pub mod log_dirs;
pub mod log_times;
pub mod login;
mod make;
pub mod memory;
mod oauth;
pub mod properties;
pub mod records;
pub mod release_faults;
pub mod removed;
pub mod renewal;
pub mod rollback;
pub mod shutdown;
pub mod spec;
pub mod temporary;
pub mod tuning;
pub mod unit_file;
pub mod voter_only;
mod zookeeper;

pub use crate::config::OFFLINE;
pub use describe::{describe, describe_json};
pub use make::{
    ARGV_LIMIT, MIGRATION_KEY, OWN_TMPDIR, TMPDIR_OPTION, as_running, make, metadata_dir, separate_metadata_dir,
    without_directories,
};
pub use spec::{HostFacts, Java, KafkaInstall, MemoryBudget, MemoryShare, Plan, Reasoned, RenderedFile, ServiceSpec};
