//! Decides what a new `kafka-node apply` may do about the last change. Automation runs the command again and again, so
//! it must neither undo an operator's order nor repeat a failure, and it leaves a job alone.

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::membership::placement::Job;
use crate::model::ObjectionCode;
use crate::workflow::{CommandError, LongWork};

use super::begin::refused;
use super::document::ApplyDoc;
use super::stage::Stage;

#[derive(Debug, PartialEq, Eq)]
pub enum Succession {
    /// A new change may follow, or replace the last one.
    Plans,
    /// The last change is that to these files: watch it.
    Joins,
    /// It is a job, and these files were applied before it began: compare, because the fingerprint hides secrets and
    /// Java, but change nothing.
    Yields,
    /// It has failed with this fingerprint, which hides secrets: replace it only if a node's files have changed.
    IfCorrected,
    /// It was aborted: fail like this, unless nothing is left to do.
    IfEmpty(CommandError),
    Refused(CommandError),
}

/// `job` is what the command requests, if anything. `retries`: a person wants to repeat a change that has failed or was aborted.
pub fn succession(
    doc: &ApplyDoc,
    roll: Option<&RollDoc>,
    fingerprint: &str,
    job: Option<&Job>,
    retries: bool,
) -> Succession {
    let Some(last) = &doc.change else { return Succession::Plans };
    let is_same = last.fingerprint == fingerprint && last.job() == job;
    let yields = last.fingerprint == fingerprint && last.job().is_some() && job.is_none();
    let restarts = matches!(last.flow.stage(), Some(Stage::Restart { first: None, .. }));
    let state = last.flow.current_state(roll);
    match state {
        // Work that is still tentative was withdrawn by kafka-node.
        RollState::Aborted { by } if is_same && !retries && !last.flow.is_tentative => {
            let what = match job {
                Some(_) => "this job: to run it again, add --retry",
                None => "the change to this configuration: undo the edit, or run kafka-node apply --retry",
            };
            Succession::IfEmpty(refused(
                job,
                vec![ObjectionCode::ChangeAborted.because(format!("{by} has aborted {what}"))],
            ))
        }
        RollState::Done | RollState::Aborted { .. } => Succession::Plans,
        RollState::Running | RollState::Paused { .. } if yields => Succession::Yields,
        RollState::Stopped { .. } if yields && !retries => Succession::Yields,
        RollState::Stopped { .. } if is_same && !retries && !state.is_outdated() => Succession::IfCorrected,
        RollState::Stopped { .. } => Succession::Plans,
        RollState::Running | RollState::Paused { .. } if is_same => Succession::Joins,
        // Clients may need weeks to move. The new change ends with the same stages.
        RollState::Paused { .. } if job.is_none() && last.awaits_clients() => Succession::Plans,
        // The operator has corrected what the first node has shown. The new change keeps the pause.
        RollState::Paused { .. }
            if job.is_none() && last.flow.own_roll(roll).is_some_and(|it| it.awaited().is_some()) =>
        {
            Succession::Plans
        }
        // With these files it would stop at its next node, and the present node may need them to return.
        RollState::Running if job.is_none() && restarts && last.flow.roll_in_progress(roll).is_some() => {
            Succession::Plans
        }
        RollState::Running | RollState::Paused { .. } => {
            Succession::Refused(refused(job, vec![ApplyDoc::in_progress()]))
        }
    }
}

/// What a command says that [yields](Succession::Yields).
pub fn behind_job(job: &Job, state: &RollState) -> String {
    format!("the job \"{job}\" is not finished ({state}): see kafka-node apply status")
}
