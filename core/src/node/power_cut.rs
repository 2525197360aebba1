//! Finds out, once the broker is ready, whether a power cut before its start may have lost records.

use std::time::Duration;

use crate::cluster::documents::presence::OVERDUE;
use crate::model::{Gap, Moment, Priority, RunId};
use crate::write_back::cut::{self, Aftermath};
use crate::write_back::last_run::LastRun;
use crate::write_back::mode::Mode;

use super::messages::{Job, JobKind, Output};
use super::wiring::Node;

/// The time between two looks at the other replicas.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while the cluster cannot be read.
const INTERVAL_WHILE_UNREADABLE: Duration = Duration::from_secs(120);
/// How long the other nodes have to return. After that, a broker that does not run has not survived.
const OTHERS_RETURN_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct PowerCut {
    /// The run of the broker that the other fields are about.
    run: Option<RunId>,
    /// For the presence.
    pub(super) gap: Option<Gap>,
    inquiry: Option<Inquiry>,
    /// The cut was judged, but `state_dir` does not have that yet.
    has_unstored_judgement: bool,
}

/// A cut that is not judged yet.
#[derive(Clone, Copy, Debug)]
struct Inquiry {
    due: Moment,
    waits_for_others_until: Moment,
}

impl PowerCut {
    pub(super) fn note_last_run(&mut self, now: Moment, run: &LastRun) {
        // By then no presence from before the cut counts as current.
        let inquiry = Inquiry { due: now + OVERDUE, waits_for_others_until: now + OTHERS_RETURN_WITHIN };
        self.gap = run.gap;
        self.inquiry = run.is_unjudged.then_some(inquiry);
    }

    pub(super) fn judge(&mut self, now: Moment, aftermath: Result<Aftermath, String>) -> Option<Output> {
        let gap = self.gap?;
        let inquiry = self.inquiry.as_mut()?;
        let has_waited = now >= inquiry.waits_for_others_until;
        match aftermath {
            Ok(aftermath) if aftermath.is_settled || has_waited => {
                self.inquiry = None;
                self.has_unstored_judgement = true;
                cut::missing(gap, &aftermath).map(Output::Unwritten)
            }
            Err(error) if has_waited => {
                inquiry.due = now + INTERVAL_WHILE_UNREADABLE;
                let text = format!("cannot tell yet whether the power cut before this start has lost records: {error}");
                Some(Output::Log(Priority::Warning, text))
            }
            Ok(_) | Err(_) => {
                inquiry.due = now + INTERVAL;
                None
            }
        }
    }
}

impl Node {
    /// The broker of `run` is ready.
    pub(super) fn follow_power_cut(&mut self, now: Moment, run: RunId) {
        if self.is_running(JobKind::PowerCut) {
            return;
        }
        if self.power_cut.run.replace(run) != Some(run) {
            let at_risk = if self.storage.mode == Mode::Always { Vec::new() } else { self.storage.log_dirs.clone() };
            let is_left_to_linux = !matches!(self.write_back_mode(), Mode::Every(_));
            self.run(Job::NoteReady { at_risk, is_left_to_linux });
        } else if self.power_cut.gap.is_some() && self.power_cut.inquiry.is_some_and(|it| it.due <= now) {
            self.run(Job::ReadAftermath);
        }
    }

    pub(super) fn store_judgement(&mut self) {
        if std::mem::take(&mut self.power_cut.has_unstored_judgement) {
            self.run(Job::NoteJudged);
        }
    }
}
