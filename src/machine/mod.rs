//! Facts about this machine, its processes and its disks; the lock of this node; atomic writes, deadlines and the
//! reboot.
//!
//! Absent on purpose: whether the facts allow a start (`checks`), and whether the cluster can do without this node
//! (`cluster::safety`).

pub(crate) mod atomic_write;
pub(crate) mod background;
pub(crate) mod block_devices;
pub(crate) mod capacity;
pub(crate) mod capped;
pub(crate) mod cgroup;
pub(crate) mod chosen_logins;
pub(crate) mod chosen_members;
pub mod chosen_security;
pub mod clock;
pub mod deadline;
pub(crate) mod disk_child;
pub(crate) mod disk_trial;
pub(crate) mod disks;
pub mod host;
pub(crate) mod installed;
pub(crate) mod jars;
pub mod java;
pub mod jvm_options;
pub(crate) mod kept_anonymous;
pub(crate) mod last_start;
pub(crate) mod metadata_log;
pub mod mounts;
pub(crate) mod names;
pub mod node_config;
pub(crate) mod node_lock;
pub(crate) mod node_release;
pub(crate) mod own_directories;
pub mod owner;
pub mod proc;
pub(crate) mod process_counters;
pub(crate) mod processes;
pub mod programs;
pub(crate) mod protections;
pub(crate) mod reboot;
pub(crate) mod reboot_needed;
pub(crate) mod root_only;
pub(crate) mod scratch;
pub mod sockets;
pub(crate) mod time_file;
pub(crate) mod unit_environment;
pub(crate) mod window;

pub(crate) use host::kafka_jar;
pub(crate) use node_lock::stop_was_intended;
pub use node_lock::{NodeLock, StartError};

/// A fact, or the reason why it is not known.
pub type Fact<T> = Result<T, String>;
