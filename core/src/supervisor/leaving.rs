//! The state of a node that goes down for a stop, a reboot, or its step in a rolling restart. `roll_step` implements
//! the state `Step`, `down_request` the state `Asking` (may this node go down?), and `stop` the state `Stopping`.
//!
//! ```text
//! Staying --its step in a rolling restart--> Step --its next program can run--> Asking --allowed--> Step, which records the beginning,
//!                                                                                                   then Stopping, or a reboot
//! Staying --a user's reboot--> Asking --allowed--> Step, until the machine reboots
//! Staying, Step --a stop--> Asking --allowed, or the time limit is over--> Stopping
//! any --a second stop request, or a stop that needs no safety check--> Stopping
//! Step, Asking --recorded, cancelled, or denied--> Staying
//! ```
//! `Stopping` is final: the supervisor exits or restarts in place.

use crate::model::StopCause;

use super::down_request::{DownRequest, Purpose};
use super::node::Supervisor;
use super::roll_step::RollStep;
use super::stop::{After, Stop};

#[derive(Debug, Default)]
pub(super) enum Leaving {
    /// The node is not about to go down.
    #[default]
    Staying,
    /// The node works on its step in a rolling restart, or the reboot of its machine was ordered.
    Step(RollStep),
    /// The node asks whether it may go down.
    Asking(DownRequest),
    /// The services are stopping, or have stopped.
    Stopping(Stop),
}

impl Leaving {
    pub(super) fn step(&self) -> Option<&RollStep> {
        if let Leaving::Step(step) = self { Some(step) } else { None }
    }

    pub(super) fn step_mut(&mut self) -> Option<&mut RollStep> {
        if let Leaving::Step(step) = self { Some(step) } else { None }
    }

    pub(super) fn request(&self) -> Option<&DownRequest> {
        if let Leaving::Asking(request) = self { Some(request) } else { None }
    }

    pub(super) fn request_mut(&mut self) -> Option<&mut DownRequest> {
        if let Leaving::Asking(request) = self { Some(request) } else { None }
    }

    pub(super) fn stop(&self) -> Option<&Stop> {
        if let Leaving::Stopping(stop) = self { Some(stop) } else { None }
    }

    pub(super) fn stop_mut(&mut self) -> Option<&mut Stop> {
        if let Leaving::Stopping(stop) = self { Some(stop) } else { None }
    }
}

impl Supervisor {
    /// A stop was requested, or is in progress.
    pub fn is_stopping(&self) -> bool {
        self.stop_cause().is_some() || self.leaving.stop().is_some()
    }

    /// The node asks whether it may go down.
    pub fn waits_to_stop(&self) -> bool {
        self.leaving.request().is_some()
    }

    /// Both services have stopped, and this supervisor will not start them again.
    pub fn has_stopped(&self) -> bool {
        self.leaving.stop().is_some_and(|stop| stop.finished.is_some())
    }

    /// The cause of the stop after which this supervisor exits; `None` before a stop is requested.
    pub fn stop_cause(&self) -> Option<StopCause> {
        match &self.leaving {
            Leaving::Asking(DownRequest { purpose: Purpose::Stop(cause), .. })
            | Leaving::Stopping(Stop { after: After::Exit(cause), .. }) => Some(*cause),
            Leaving::Staying | Leaving::Step(_) | Leaving::Asking(_) | Leaving::Stopping(_) => None,
        }
    }
}
