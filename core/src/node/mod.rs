//! One whole node as a pure state machine: the `Supervisor`, the watches over its disks and resources, and what each of
//! them tells the others. `runtime` and the simulation both pass it [`Input`]s and execute its [`Output`]s.
//!
//! Start reading at `messages`, then `wiring`. Each other file has the state of one duty.
//!
//! # Invariants
//! - At most one job of each kind runs, and no job waits for another kind. So a hung disk blocks only its own job.
//! - Each automatic action asks `Supervisor::mode`.

mod brake_record;
mod certificates;
mod damaged;
mod messages;
mod min_insync;
mod power_cut;
mod presence;
mod resources;
mod restart;
mod secrets;
mod space;
mod switches;
mod temporary;
mod views;
mod wiring;
mod write_back;

pub use certificates::CertificateSeen;
pub use messages::{Input, Job, JobKind, Now, Output, Reading, Storage, WriterOrder};
pub use resources::RunningJvm;
pub use restart::{Obstacle, StartFiles, WatchedJvm};
pub use space::SpaceRound;
pub use temporary::Removal;
pub use wiring::{Node, Past, TICK};
