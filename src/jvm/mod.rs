//! One JVM from its start to the cause of its exit: start, adoption after the death of a supervisor, output, counters,
//! record on disk. `runtime` uses it through `children`. A *run* is one JVM process. To *adopt* a run is to take over a
//! JVM that an earlier supervisor started. *The loop* is `runtime::event_loop`, which must never block.
//!
//! Absent on purpose: the decision when to start, stop or kill a JVM (`supervisor`), its heap size and other options
//! (`plan`), and the meaning of its log lines (`logs`).

pub(crate) mod acceptor;
pub mod archive;
pub(crate) mod children;
pub(crate) mod deleting_edit;
mod exit_evidence;
pub(crate) mod files;
pub(crate) mod former;
mod heap_dump;
pub(crate) mod home_paths;
pub mod hsperf;
pub(crate) mod inputs;
pub(crate) mod installation;
mod inter_broker;
pub(crate) mod orphan_leaders;
pub(crate) mod pending;
mod pipes;
mod reader;
pub mod rehearsal;
pub(crate) mod renewal;
mod run_file;
mod run_process;
mod run_task;
mod shutdown;
mod shutdown_hook;
pub(crate) mod started;
mod stop_markers;
mod sweep;
pub(crate) mod temporary;

pub use pipes::{
    ByteHandler, DRAIN_LIMIT, Drained, Stream, drain, keep_over_exec, remove_stale_pipes, save_unfinished_output,
    take_unfinished_output,
};
pub use run_file::{RunFile, RunFileError, RunRecord, RunStore, alive, find_process, running_roles};
pub use run_process::{RunProcess, adopt, spawn};
pub use run_task::RunOrder;
pub use sweep::{SweepReport, SweepResult, SweptRun, sweep};
