//! Whether the machine goes down while the node stops. Neither SIGTERM nor the unit's state tells, and a shutdown can
//! begin in the middle of a stop, so the supervisor asks systemd until it exits. Only in a shutdown does a JVM that
//! moves data have a time limit.

use crate::model::{Moment, SystemOutcome};

use super::event::Probe;
use super::node::Supervisor;
use super::policy::SHUTDOWN_INTERVAL;
use super::poll_timer::PollTimer;

/// What is known of a shutdown of the machine.
#[derive(Debug, Default)]
pub(super) struct Shutdown {
    /// Polls systemd; idle until the node stops.
    pub(super) timer: PollTimer,
    /// When the stop of the node was first requested.
    pub(super) requested: Option<Moment>,
    /// Since when the machine is known to go down.
    pub(super) since: Option<Moment>,
    /// The machine will not start again automatically.
    pub(super) powers_off: bool,
}

impl Supervisor {
    /// Asks systemd if that is due, and sets the time limit of every JVM that is stopping.
    pub(super) fn watch_shutdown(&mut self, now: Moment) {
        if !self.is_stopping() {
            return;
        }
        self.shutdown.timer.start(now + SHUTDOWN_INTERVAL);
        if let Some(ask) = self.shutdown.timer.ask(now, &mut self.out) {
            self.out.probe(Probe::System { ask });
        }
        for service in self.jvms.iter_mut() {
            service.limit_stop(self.shutdown.since, self.disks.state(service.role()));
        }
    }

    /// Handles the answer to whether the machine goes down.
    pub(super) fn handle_system(&mut self, now: Moment, ask: u64, outcome: &SystemOutcome) {
        let shutdown = &mut self.shutdown;
        if !shutdown.timer.is_answer(ask) {
            return;
        }
        shutdown.timer.schedule(now + SHUTDOWN_INTERVAL);
        match outcome {
            SystemOutcome::GoingDown { powers_off } => {
                shutdown.since.get_or_insert(now);
                shutdown.powers_off |= powers_off; // `false` can also mean that systemd's jobs could not be read
            }
            SystemOutcome::Staying => (shutdown.since, shutdown.powers_off) = (None, false),
            SystemOutcome::Unknown(_) => {}
        }
        self.adapt_request_to_system(now, *outcome == SystemOutcome::Staying);
    }
}
