//! Lets only one kind of long work run at a time, although each kind has a document of its own.
//!
//! New work is stored as tentative, and admitted only if the other document then shows no work. Of two that begin at
//! the same time, at least one therefore sees the other. If the command dies in between, a worker decides.
//!
//! Work that rests excludes nothing. Its `resume` is stored first, and a worker then looks for other work before the next
//! stage. So here too at least one sees the other.
//!
//! Effects: through `Documents`.

use std::cell::RefCell;

use crate::cluster::documents::error::DocumentError;
use crate::cluster::documents::roll::RollState;
use crate::model::Objection;

use super::error::edit_unless_objected;
use super::{CommandError, Documents, LongWork};

/// Fails if work of the kind `Other` is in progress.
pub async fn check<Other: LongWork>(documents: &impl Documents) -> Result<(), CommandError> {
    match is_in_progress::<Other>(documents).await.map_err(CommandError::unavailable)? {
        true => Err(excluded::<Other>()),
        false => Ok(()),
    }
}

/// Stores the work `id`, unless work of the kind `Other` is in progress. `start` returns the document with it, or
/// `None` if another command was faster; then the result is `false`.
pub async fn begin<W: LongWork, Other: LongWork>(
    documents: &impl Documents,
    id: &str,
    start: impl Fn(&W) -> Result<Option<W>, Objection>,
) -> Result<bool, CommandError> {
    check::<Other>(documents).await?;
    let done = "the work was started";
    let (before, is_ours) = (RefCell::new(None), |doc: &W| doc.flow().is_some_and(|flow| flow.id == id));
    let store = |doc: &W| {
        // The work is there already if the reply to an earlier try was lost.
        let Some(mut next) = (if is_ours(doc) { None } else { start(doc)? }) else { return Ok(doc.clone()) };
        next.flow_mut().into_iter().for_each(|flow| flow.is_tentative = true);
        before.replace(Some(doc.without_question()));
        Ok(next)
    };
    if !is_ours(&edit_unless_objected(documents, done, store).await?) {
        return Ok(false);
    }
    let doc = admit::<W, Other>(documents, id, before.take())
        .await
        .map_err(|error| CommandError::of_edit::<W>(done, &error))?;
    match doc.flow().is_some_and(|flow| flow.id == id && !flow.is_tentative) {
        true => Ok(true),
        false => Err(excluded::<Other>()),
    }
}

/// Admits the tentative work `id`, or withdraws it. The document `before` it keeps the way back of earlier work.
pub(super) async fn admit<W: LongWork, Other: LongWork>(
    documents: &impl Documents,
    id: &str,
    before: Option<W>,
) -> Result<W, DocumentError> {
    let is_excluded = is_in_progress::<Other>(documents).await?;
    let decide = |stored: &W| {
        let mut doc = stored.clone();
        let flow = doc.flow_mut().filter(|flow| flow.id == id && flow.admission().is_some());
        match (flow, is_excluded, &before) {
            (None, ..) => {}
            (Some(flow), false, _) => flow.is_tentative = false,
            (Some(_), true, Some(before)) => return Ok(before.clone()),
            (Some(flow), true, None) => {
                flow.state = RollState::Aborted { by: format!("kafka-node, because {} began first", Other::COMMAND) };
            }
        }
        Ok(doc)
    };
    documents.edit(decide).await
}

pub(super) async fn is_in_progress<W: LongWork>(documents: &impl Documents) -> Result<bool, DocumentError> {
    let (doc, roll) = documents.read_with_roll::<W>().await?;
    let is_unfinished = doc.flow().is_some_and(|flow| !flow.is_over(roll.as_ref()));
    Ok(is_unfinished && !doc.rests(roll.as_ref()))
}

pub fn excluded<Other: LongWork>() -> CommandError {
    CommandError::unchanged(Other::in_progress())
}
