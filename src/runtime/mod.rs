//! Connects the pure `node::Node` with the outside world: executes its outputs, and returns their results as inputs.
//!
//! Entry point: [`run`]. Start reading at `event_loop`. Not here: decisions (`node`, `supervisor`).

mod adoption;
mod applied;
mod before_start;
mod begin;
mod certificates;
pub(crate) mod child;
mod directories;
mod disks;
mod event_loop;
mod facts;
mod follower;
mod former;
mod inquiries;
mod jobs;
mod notices;
mod old_port;
mod orphans;
mod probes;
mod questions;
mod regular_backup;
mod reporter;
mod safety_metric;
mod saver;
mod shared_documents;
mod signal;
mod space;
mod start_files;
pub mod systemd;
pub(crate) mod unsupervised;
mod voters;
mod watchdog;
mod write_back;

pub(crate) use begin::{exec_successor, run};
pub use event_loop::{Before, NodeEnd, SuccessorCheck};
pub(crate) use orphans::keep_orphans_running;
pub use orphans::{Obstacle, OrphansEnd};
pub(crate) use shared_documents::fulfil;
pub(crate) use signal::{hold as hold_signals, release as release_signals};
