//! The loop that connects the pure supervisor with the outside world: it executes the supervisor's actions, and returns
//! their results as events.
//!
//! Entry point: [`run`]. Not here: decisions (`supervisor`).

mod adoption;
mod applied;
mod before_start;
mod begin;
mod certificates;
pub(crate) mod child;
mod damaged;
mod directories;
mod disks;
mod facts;
mod follower;
mod former;
mod min_insync;
mod node;
mod notices;
mod old_port;
mod orphans;
mod power_cut;
mod probes;
mod questions;
mod reporter;
mod resources;
mod restart_watch;
mod safety_metric;
mod saver;
mod secrets;
mod shared_documents;
mod shortages;
mod signal;
mod space;
pub mod systemd;
mod turns;
mod voters;
mod watchdog;
mod write_back;

pub(crate) use begin::{exec_successor, run};
pub use node::{Before, NodeEnd, SuccessorCheck};
pub(crate) use orphans::keep_orphans_running;
pub use orphans::{Obstacle, OrphansEnd};
pub(crate) use shared_documents::fulfil;
pub(crate) use signal::{hold as hold_signals, release as release_signals};
