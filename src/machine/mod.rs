//! Facts about this machine, the checks before a start, the lock of this node, and the reboot.
//!
//! `preflight`, `survey` and the files that they use read the machine; `checks` judges the results without effects. Absent on purpose: whether it
//! is safe for the cluster that this node goes down (`cluster`).

pub mod atomic_write;
pub mod background;
pub mod cgroup;
pub mod checks;
mod data_files;
pub mod deadline;
mod directory_check;
pub mod disks;
pub mod firewall;
pub mod former_attempt;
pub mod host;
pub mod java;
pub mod jvm_options;
pub mod last_broker;
pub mod mounts;
pub mod node_lock;
pub mod preflight;
pub mod proc;
pub mod processes;
pub mod programs;
pub mod progress;
pub mod reboot;
pub mod reboot_needed;
pub mod sockets;
pub mod survey;

pub use host::kafka_jar;
pub use java::numbers;
pub use node_lock::{NodeLock, StartError, stop_was_intended};

/// A fact, or the reason why it is not known.
pub type Fact<T> = Result<T, String>;
