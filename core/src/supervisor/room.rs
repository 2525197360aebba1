//! What a supervisor does when a full disk gets room.

use crate::model::{Moment, SignalReason};

use super::node::Supervisor;
use super::service::State;
use super::waiting::Wait;

impl Supervisor {
    /// Ends each pause before a restart, whatever its cause: a JVM does not always name the full disk when it exits.
    /// A JVM that still runs may be exiting for that disk already.
    pub fn room_was_made(&mut self, now: Moment) {
        if self.has_stopped() {
            return;
        }
        for service in self.jvms.iter_mut() {
            service.room_made_at = service.run().map(|_| now);
            if let State::Backoff { until, .. } = &mut service.state {
                *until = now.min(*until);
            }
        }
        self.handle_timeout(now);
    }

    /// An operator has released the reserve of a broker's disk. A start that is under way was checked before that, so
    /// it would serve without the brake: it begins again. A broker that has served keeps running.
    pub fn reserve_was_released(&mut self, now: Moment) {
        if self.is_stopping() || self.has_stopped() || self.is_kept_out() {
            return;
        }
        let broker = self.jvms.broker_mut();
        match &mut broker.state {
            State::Waiting(wait) => *wait = Wait::new(now),
            State::Running(live) if live.held.is_none() && !live.served() => {
                broker.restarts_on_request = true;
                broker.is_on_trial = false;
                broker.terminate(now, SignalReason::Rescue, self.out.policy.zookeeper_grace(), &mut self.out);
            }
            State::Down | State::Running(_) | State::Stopping(_) | State::Backoff { .. } => {}
        }
        self.room_was_made(now);
    }
}
