//! Finds out, once the broker is ready, whether a power cut before its start may have lost records.
//!
//! Effects: through `write_back::last_run`, reads and writes a file on a thread; after a cut, starts a child; the clock.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::cluster::documents::presence::OVERDUE;
use crate::logs::lock;
use crate::machine::background::{Pending, Worker};
use crate::machine::deadline::Deadline;
use crate::model::Gap;
use crate::write_back::cut::{self, Missing};
use crate::write_back::last_run;

use super::child::Child;

const INTERVAL: Duration = Duration::from_secs(10);
/// The same while the cluster cannot be read.
const RARELY: Duration = Duration::from_secs(120);
/// How long the other nodes have to return. After that, a broker that does not run has not survived.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct PowerCutWatch {
    /// The run of the broker that `found` is about.
    pid: Option<i32>,
    found: Arc<Mutex<Found>>,
    /// Not a thread of the runtime: the supervisor would wait for that when it exits.
    worker: Worker,
    work: Option<Pending<()>>,
}

#[derive(Debug, Default)]
struct Found {
    gap: Option<Gap>,
    inquiry: Option<Inquiry>,
    missing: Option<Missing>,
}

/// A cut that is not judged yet.
#[derive(Clone, Copy, Debug)]
struct Inquiry {
    due: Deadline,
    patience: Deadline,
}

impl PowerCutWatch {
    /// The broker `pid` is ready. A power cut can take records from the directories `at_risk`.
    pub(super) fn refresh(&mut self, pid: i32, state_dir: &Path, at_risk: &[PathBuf], child: &Child) {
        if self.work.as_ref().is_some_and(Pending::is_running) {
            return;
        }
        let found = Arc::clone(&self.found);
        let state_dir = state_dir.to_owned();
        let Found { gap, inquiry, .. } = *lock(&self.found);
        if self.pid.replace(pid) != Some(pid) {
            let at_risk = at_risk.to_vec();
            self.work = Some(self.worker.spawn(move || {
                let run = last_run::note_ready(&state_dir, &at_risk);
                // By then no presence from before the cut counts as current.
                let inquiry = Inquiry { due: Deadline::after(OVERDUE), patience: Deadline::after(PATIENCE) };
                let mut found = lock(&found);
                (found.gap, found.inquiry) = (run.gap, run.is_unjudged.then_some(inquiry));
            }));
        } else if let Some((gap, inquiry)) = gap.zip(inquiry).filter(|(_, inquiry)| inquiry.due.is_over()) {
            let child = child.clone();
            self.work = Some(self.worker.spawn(move || {
                let pause = match child.read_aftermath() {
                    Ok(aftermath) if aftermath.is_settled || inquiry.patience.is_over() => {
                        *lock(&found) = Found { gap: Some(gap), inquiry: None, missing: cut::missing(gap, &aftermath) };
                        return last_run::note_judged(&state_dir);
                    }
                    Err(error) if inquiry.patience.is_over() => {
                        tracing::warn!(
                            "cannot tell yet whether the power cut before this start has lost records: {error}"
                        );
                        RARELY
                    }
                    Ok(_) | Err(_) => INTERVAL,
                };
                lock(&found).inquiry = Some(Inquiry { due: Deadline::after(pause), ..inquiry });
            }));
        }
    }

    /// For the presence.
    pub(super) fn gap(&self) -> Option<Gap> {
        lock(&self.found).gap
    }

    pub(super) fn take_missing(&mut self) -> Option<Missing> {
        lock(&self.found).missing.take()
    }
}
