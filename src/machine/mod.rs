//! Facts about this machine, its processes and its disks; the lock of this node; atomic writes, deadlines and the reboot.
//!
//! Absent on purpose: whether the facts allow a start (`checks`), and whether the cluster can do without this node (`cluster::safety`).

pub mod atomic_write;
pub mod background;
pub mod cgroup;
pub mod deadline;
pub mod disks;
pub mod host;
pub mod java;
pub mod jvm_options;
pub mod last_broker;
pub mod mounts;
pub mod node_lock;
pub mod proc;
pub mod processes;
pub mod programs;
pub mod progress;
pub mod reboot;
pub mod reboot_needed;
pub mod sockets;
pub mod window;

pub use host::kafka_jar;
pub use node_lock::{NodeLock, StartError, stop_was_intended};

/// A fact, or the reason why it is not known.
pub type Fact<T> = Result<T, String>;
