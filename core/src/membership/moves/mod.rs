//! Decides how the moves that `placement` plans are carried out: on all brokers at once, under a throttle.
//!
//! The work is a series of rounds. In each, the program reads the cluster, `decision` decides, and the program performs
//! the effects. A round may be interrupted after any effect, and another node may do the next one.

mod batch;
mod blocker;
mod congestion;
mod decision;
mod evening;
mod feasibility;
pub mod lag;
mod portion;
mod progress;
mod round_timing;
mod selection;
mod stalls;
mod state;
mod throttles;

pub use batch::{Transfer, running};
pub use blocker::Cause;
pub use decision::{Decision, Effect, Mode, decide};
pub use evening::Evening;
pub(crate) use feasibility::named;
pub use feasibility::{Facts, Feasibility, judge, trial_throttles};
pub use progress::Meter;
pub use round_timing::{PlanLimit, RoundTiming, Scope, WHOLE_CLUSTER};
pub use stalls::Stalls;
pub use state::{Memory, Moving, Observed};
pub use throttles::{DEFAULT_THROTTLE, Key, Saved, Values, requests};

pub use crate::model::PartitionId;
pub use crate::workflow::Round;
