//! The loop of the child process that does a node's part of long work: it reads the documents, does the node's task,
//! and records what that task waits for. The supervisor repeats it after a failure.
//!
//! Effects: through `Documents` and the `Worker`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::workflow::Workflow;
use crate::model::{ActionMode, NodeName, WorkKind, WorkTask};

use super::{Documents, LongWork, exclusion};

/// A child works this long at most, and then leaves the rest to the next one. The supervisor allows it 15 minutes.
const SHIFT: Duration = Duration::from_secs(600);
/// The pause between two looks at the cluster.
const PAUSE: Duration = Duration::from_secs(2);
const SHORT_PAUSE: Duration = Duration::from_millis(200);

/// What a child tells its supervisor.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// What was done, for the journal.
    pub lines: Vec<String>,
    /// The supervisor has to reload.
    pub reloads: bool,
    /// The documents have changed, so the next task may be due at once.
    pub has_advanced: bool,
    /// The soak time of an upgrade has ended on this node, and this step was next.
    #[serde(default)]
    pub finish: Option<(ActionMode, String)>,
}

/// How a round has ended. A text says what the task waits for.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn {
    /// The next task follows at once.
    Done,
    /// The next round follows after a pause.
    Repeats(Option<String>),
    /// The next round follows after a short pause.
    Hurries,
    /// The next child continues, with what its supervisor then knows.
    HandsOver(Option<String>),
    /// Another process has taken the work over.
    Obsolete,
}

impl Turn {
    fn waits_for(&self) -> Option<&str> {
        match self {
            Turn::Repeats(reason) | Turn::HandsOver(reason) => reason.as_deref(),
            Turn::Done | Turn::Hurries | Turn::Obsolete => None,
        }
    }
}

/// One node's part of one kind of work.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Worker {
    type Doc: LongWork;

    async fn answer(&mut self, doc: &Self::Doc) -> Result<<Self::Doc as LongWork>::Answer, String>;
    /// Whether any node can do the task, so that the success of one ends the error of another.
    fn is_for_all(&self, doc: &Self::Doc, roll: Option<&RollDoc>, task: &WorkTask) -> bool;
    async fn round(
        &mut self,
        doc: &Self::Doc,
        roll: Option<&RollDoc>,
        task: &WorkTask,
        outcome: &mut Outcome,
    ) -> Result<Turn, String>;
}

/// Does what is due for `node`. `due` is the task for which the supervisor has waited, if any. Work of the kind `Other` excludes this one.
pub async fn work<W: Worker, Other: LongWork>(
    documents: &impl Documents,
    node: &NodeName,
    due: Option<&WorkTask>,
    worker: &mut W,
) -> Result<Outcome, String> {
    let mut outcome = Outcome::default();
    match shift::<W, Other>(documents, node, due, worker, &mut outcome).await {
        Ok(()) => Ok(outcome),
        // What was changed before the failure belongs in the journal too.
        Err(error) => Err([outcome.lines, vec![error]].concat().join("; ")),
    }
}

async fn shift<W: Worker, Other: LongWork>(
    documents: &impl Documents,
    node: &NodeName,
    due: Option<&WorkTask>,
    worker: &mut W,
    outcome: &mut Outcome,
) -> Result<(), String> {
    let end = documents.now() + SHIFT;
    while documents.now() < end && !outcome.reloads {
        let read = documents.read_with_roll::<W::Doc>().await.map_err(|error| error.to_string())?;
        let (doc, roll) = (&read.0, read.1.as_ref());
        let Some(task) = doc.task(node, roll).filter(|task| due.is_none_or(|due| task.may_begin(due))) else { break };
        if task.work == WorkKind::Check {
            let answer = worker.answer(doc).await?;
            let add = |doc: &W::Doc| Ok(doc.with_answer(&task.id, &answer));
            documents.edit(add).await.map_err(|error| error.to_string())?;
            continue;
        }
        let Some(flow) = doc.flow() else { break };
        if flow.admission().is_some() {
            exclusion::admit::<W::Doc, Other>(documents, &flow.id, None).await.map_err(|error| error.to_string())?;
            outcome.has_advanced = true;
            continue;
        }
        let is_excluded = doc.may_have_rested(roll)
            && exclusion::is_in_progress::<Other>(documents).await.map_err(|error| error.to_string())?;
        let turn = match is_excluded {
            true => Err(Other::in_progress().text),
            false => worker.round(doc, roll, &task, outcome).await,
        };
        let obstacle = match &turn {
            Ok(Turn::Obsolete) => break,
            Ok(turn) => turn.waits_for(),
            Err(error) => Some(error.as_str()),
        };
        report::<W::Doc>(documents, flow, node, obstacle, worker.is_for_all(doc, roll, &task)).await;
        match turn? {
            Turn::Done => outcome.has_advanced = true,
            Turn::Repeats(_) => documents.pause(PAUSE).await,
            Turn::Hurries => documents.pause(SHORT_PAUSE).await,
            // The next child may begin at once if this round, or another node, has changed the documents.
            Turn::HandsOver(None) if !outcome.reloads => {
                outcome.has_advanced |= !documents.read_with_roll::<W::Doc>().await.is_ok_and(|now| now == read);
                break;
            }
            Turn::HandsOver(_) | Turn::Obsolete => break,
        }
    }
    Ok(())
}

/// Stores what the task of `node` waits for, or that it no longer waits, unless `flow` says so already.
async fn report<Doc: LongWork>(
    documents: &impl Documents,
    flow: &Workflow<Doc::Stage>,
    node: &NodeName,
    obstacle: Option<&str>,
    is_for_all: bool,
) {
    if flow.obstacle.as_ref().map(|stored| stored.reason.as_str()) == obstacle {
        return;
    }
    let change = |stored: &Doc| {
        let mut stored = stored.clone();
        // Another stage may have begun since the round.
        if let Some(same) = stored.flow_mut().filter(|stored| stored.roll_id() == flow.roll_id()) {
            same.report(node, obstacle, is_for_all, &documents.wall_clock());
        }
        Ok(stored)
    };
    let _ = documents.edit(change).await; // the journal has errors too
}
