//! Carries out the moves that `placement` plans, in batches and under a throttle.
//!
//! The work is a series of rounds. In each, `observe` reads the cluster, `decision` decides, and `mover` performs the
//! effects. A round may be interrupted after any effect, and another node may do the next one.

mod batch;
mod decision;
mod examination;
mod feasibility;
mod hindrance;
mod mover;
mod observe;
mod progress;
mod settings;
mod stalls;
mod state;

pub use batch::Transfer;
pub use decision::{Decision, Effect, Mode, decide};
pub use examination::examine;
pub use feasibility::{Facts, Feasibility, judge, trial_throttles};
pub use mover::{Mover, forget_broker};
pub use observe::observe;
pub use progress::Meter;
pub use settings::{Key, Saved, Values};
pub use stalls::Stalls;
pub use state::{Moving, Observed};

pub use crate::model::PartitionId;
pub use crate::workflow::Round;
