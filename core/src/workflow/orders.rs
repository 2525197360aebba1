//! Passes an operator's pause, resume or abort on to long work and to its rolling restart.
//!
//! Effects: through `Documents`.

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::{OperatorOrder, Workflow};
use crate::model::Objection;

use super::error::edit_unless_objected;
use super::{CommandError, Documents, LongWork};

type ChangeRoll<'a, S> = dyn Fn(&Workflow<S>, &RollDoc) -> RollDoc + Sync + 'a;

/// `change` returns the document after the order. It is stored first: a worker writes a rolling restart first and then
/// reads the document, so one of them sees what the other has written.
pub async fn give<W: LongWork>(
    documents: &impl Documents,
    order: OperatorOrder,
    by: &str,
    change: impl Fn(&W) -> Result<W, Objection>,
) -> Result<(), CommandError> {
    pass_on(documents, order, &change, &|flow, roll| order.change_roll(flow, roll, by)).await
}

/// Ends a pause that a command has made for its own purpose. Meanwhile a step of the rolling restart may have failed, or
/// it may have reached the pause after its first node. Only a person continues it then.
pub async fn withdraw_pause<W: LongWork>(
    documents: &impl Documents,
    by: &str,
    change: impl Fn(&W) -> Result<W, Objection>,
) -> Result<(), CommandError> {
    let order = OperatorOrder::Resume { agrees: false };
    let change_roll = |flow: &Workflow<W::Stage>, roll: &RollDoc| {
        let needs_person = roll.awaited().is_some() || roll.stopped().is_some();
        if needs_person { roll.clone() } else { order.change_roll(flow, roll, by) }
    };
    pass_on(documents, order, &change, &change_roll).await
}

async fn pass_on<W: LongWork>(
    documents: &impl Documents,
    order: OperatorOrder,
    change: &dyn Fn(&W) -> Result<W, Objection>,
    change_roll: &ChangeRoll<'_, W::Stage>,
) -> Result<(), CommandError> {
    let done = "the order was stored";
    let unknown = |error| CommandError::of_edit::<W>(done, &error);
    let doc = edit_unless_objected(documents, done, change).await?;
    let (_, roll) = documents.read_with_roll::<W>().await.map_err(unknown)?;
    let Some(flow) = doc.flow().filter(|flow| flow.roll_in_progress(roll.as_ref()).is_some()) else { return Ok(()) };
    // The document has not taken the order, so its rolling restart must not either.
    if order == OperatorOrder::Abort && flow.state == RollState::Running {
        return Ok(());
    }
    let follow = |roll: Option<&RollDoc>| Ok(change_roll(flow, roll.ok_or("there is no rolling restart")?));
    documents.edit_roll(follow).await.map_err(unknown)
}
