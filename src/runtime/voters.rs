//! Looks for faults of a KRaft quorum that a controller's own replies do not show: other controllers that form a
//! separate quorum, and voters in the metadata log that cannot elect a leader. The loop logs them, and adds them to the
//! status. No decision depends on them.
//!
//! Effects: jobs that ask the controllers, read the metadata log and resolve names; the clock.

use std::sync::Arc;
use std::time::Duration;

use crate::client::kafka::quorum;
use crate::machine::deadline::Deadline;
use crate::membership::voters::in_metadata_log;
use crate::model::{Role, RunId, WaitReason};
use crate::plan::Plan;
use crate::supervisor::{NodeView, PROBE_LIMIT, Waiting};

use super::jobs::{JobResult, Jobs, Kind};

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
    /// The result that has arrived since the last refresh.
    look: Option<Look>,
    found: Vec<WaitReason>,
}

#[derive(Debug)]
pub(super) struct Look {
    /// The state in which the look has started.
    state: (RunId, bool),
    found: Vec<WaitReason>,
}

impl VoterFaults {
    /// Takes the result of the last look, and starts the next one if it is due. Returns the lines to log.
    pub(super) fn refresh(&mut self, jobs: &mut Jobs, view: &NodeView, plan: Arc<Plan>) -> Vec<String> {
        let state = state(view);
        if state != self.state {
            let due = state.map(|(_, in_quorum)| Deadline::after(if in_quorum { Duration::ZERO } else { ELECTION }));
            *self = VoterFaults { state, due, pause: PAUSES.0, look: None, found: Vec::new() };
        }
        let mut lines = Vec::new();
        if let Some(Look { found, .. }) = self.look.take() {
            let new = found.iter().filter(|reason| !self.found.contains(reason));
            lines.extend(new.map(|reason| format!("{}: {reason}", reason.code())));
            self.found = found;
        }
        if let Some(state @ (_, in_quorum)) = state
            && self.due.is_some_and(Deadline::is_over)
            && start_look(jobs, plan, state)
        {
            self.due = in_quorum.then(|| Deadline::after(self.pause));
            self.pause = (self.pause * 2).min(PAUSES.1);
        }
        lines
    }

    /// A look for an earlier state must not replace one for the present state.
    pub(super) fn note(&mut self, look: Look) {
        if Some(look.state) == self.state {
            self.look = Some(look);
        }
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
    (in_quorum || view.waiting_for.iter().any(is_quorum)).then_some((controller.run?, in_quorum))
}

/// Returns whether a look has started. The two kinds are separate, so that a hung disk hides no other quorum.
fn start_look(jobs: &mut Jobs, plan: Arc<Plan>, state: (RunId, bool)) -> bool {
    let (_, in_quorum) = state;
    let kind = if in_quorum { Kind::OtherQuorums } else { Kind::StoredVoters };
    if jobs.is_running(kind) {
        return false;
    }
    let result = move |found| JobResult::Voters(Look { state, found });
    if in_quorum {
        jobs.run_task(kind, async move {
            Some(result(Vec::from_iter(quorum::separate(plan.config_of(Role::Controller), PROBE_LIMIT).await)))
        });
    } else {
        jobs.run(kind, move |results| {
            results.add(result(in_metadata_log::obstacles(plan.config_of(Role::Controller))))
        });
    }
    true
}
