//! Looks for faults of a KRaft quorum that a controller's own replies do not show: other controllers that form a
//! separate quorum, and voters in the metadata log that cannot elect a leader. `node` logs them, and adds them to the
//! status. No decision depends on them.
//!
//! Effects: a task that asks the controllers; a thread that reads the metadata log and resolves names; the clock.

use std::sync::Arc;
use std::time::Duration;

use crate::client::kafka::quorum;
use crate::machine::background::{Pending, spawn};
use crate::machine::deadline::Deadline;
use crate::membership::voters::in_metadata_log;
use crate::model::{Role, RunId, WaitReason};
use crate::plan::Plan;
use crate::supervisor::{NodeView, PROBE_LIMIT, Waiting};

/// The pause between two looks at the other controllers doubles from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// An election takes less. The log can be large, so it is read only after that time, and only once: without a quorum
/// its voters do not change.
const ELECTION: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct VoterFaults {
    /// The run of the controller, and whether it is in a quorum. All other fields are about this state.
    state: Option<(RunId, bool)>,
    due: Option<Deadline>,
    pause: Duration,
    look: Option<Pending<Vec<WaitReason>>>,
    found: Vec<WaitReason>,
}

impl VoterFaults {
    /// Takes the result of the last look, and starts the next one if it is due. Returns the lines to log.
    pub(super) fn refresh(&mut self, view: &NodeView, plan: Arc<Plan>) -> Vec<String> {
        let state = state(view);
        if state != self.state {
            let due = state.map(|(_, in_quorum)| Deadline::after(if in_quorum { Duration::ZERO } else { ELECTION }));
            *self = VoterFaults { state, due, pause: PAUSES.0, look: None, found: Vec::new() };
        }
        let mut lines = Vec::new();
        if let Some(found) = self.look.as_ref().and_then(|look| look.wait(Deadline::after(Duration::ZERO))) {
            let new = found.iter().filter(|reason| !self.found.contains(reason));
            lines.extend(new.map(|reason| format!("{}: {reason}", reason.code())));
            (self.found, self.look) = (found, None);
        }
        if let Some((_, in_quorum)) = state.filter(|_| self.due.is_some_and(Deadline::is_over)) {
            self.due = in_quorum.then(|| Deadline::after(self.pause));
            self.pause = (self.pause * 2).min(PAUSES.1);
            self.look = Some(look(plan, in_quorum));
        }
        lines
    }

    pub(super) fn add_to(&self, view: &mut NodeView) {
        if state(view) != self.state {
            return;
        }
        for reason in self.found.iter().cloned() {
            view.status += &format!("; {}: {reason}", reason.code());
            view.waiting_for.push(Waiting { role: Role::Controller, reason });
        }
    }
}

/// `None` unless the controller is in a quorum, or waits for one.
fn state(view: &NodeView) -> Option<(RunId, bool)> {
    let controller = view.services.iter().find(|service| service.role == Role::Controller)?;
    let is_quorum = |it: &Waiting| matches!(it.reason, WaitReason::Quorum { role: Role::Controller, .. });
    let in_quorum = controller.quorum_role.is_some();
    Some((controller.run?, in_quorum)).filter(|_| in_quorum || view.waiting_for.iter().any(is_quorum))
}

fn look(plan: Arc<Plan>, in_quorum: bool) -> Pending<Vec<WaitReason>> {
    if !in_quorum {
        return spawn(move || in_metadata_log::obstacles(plan.config_of(Role::Controller)));
    }
    Pending::of_task(
        async move { Vec::from_iter(quorum::separate(plan.config_of(Role::Controller), PROBE_LIMIT).await) },
    )
}
