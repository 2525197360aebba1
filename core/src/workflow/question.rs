//! A command's question to all nodes. Each supervisor adds its answer to the document (`worker`).
//!
//! Commands that run at the same time share one question: each replaces the open one, so that no answer is older than
//! the command, and accepts the answers to a later one.
//!
//! Effects: through `Documents`.

use std::cell::Cell;
use std::time::Duration;

use crate::model::ObjectionCode::{ClusterUnavailable, OtherCommand};

use super::{CommandError, Documents, LongWork};

/// The pause between two looks at the answers is a quarter of the time so far, within these bounds. Most answers come
/// at once, and each look writes to the topic.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The answers to a shared question stay this long, so that the other commands read them too.
const LINGER: Duration = Duration::from_secs(2);

/// Stores the question that `pose` adds under an id, and waits until `judge` has a result for the answers so far.
/// Until then its error says what is missing. The nodes have the time `limit`, and at most twice that if another
/// command asks again.
pub async fn ask<W: LongWork, T>(
    documents: &impl Documents,
    limit: Duration,
    pose: impl Fn(&W, &str) -> W,
    mut judge: impl AsyncFnMut(&W, &[W::Answer]) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let is_shared = Cell::new(false);
    let store = async || {
        let id = documents.new_id();
        let pose = |doc: &W| {
            is_shared.set(is_shared.get() || doc.question().is_some());
            Ok(pose(doc, &id))
        };
        let doc = documents.edit(pose).await.map_err(|error| {
            let help = "check that the cluster responds: kafka-node status --cluster; then run this command again";
            CommandError::Unavailable(format!("cannot ask the nodes: {error}\n  help: {help}"))
        })?;
        Ok::<_, CommandError>((id, doc.question().map(|question| question.subject).unwrap_or_default()))
    };
    let ((mut id, subject), mut deadline) = (store().await?, documents.now() + limit);
    // New questions must not keep a command waiting forever for a dead node.
    let end = deadline + limit;
    let asked = documents.now();
    let result = loop {
        // While a node restarts, the store may not respond for a moment.
        let doc = documents.read::<W>().await.map_err(|error| error.to_string());
        let missing = match doc.as_ref().map(|doc| (doc, doc.question())) {
            Err(error) => ClusterUnavailable.because(error).into(),
            Ok((_, None)) => {
                id = store().await?.0;
                OtherCommand
                    .because("another command has withdrawn the question to the nodes; run this one again")
                    .into()
            }
            Ok((_, Some(question))) if question.subject != subject => break Err(outdated::<W>()),
            Ok((doc, Some(question))) => {
                if question.id != id {
                    (id, deadline) = (question.id.to_owned(), end.min(documents.now() + limit));
                    is_shared.set(true);
                }
                match judge(doc, question.answers).await {
                    Ok(result) => break Ok(result),
                    Err(missing) => missing,
                }
            }
        };
        if documents.now() >= deadline {
            break Err(missing);
        }
        documents.pause((documents.now().since(asked) / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
    };
    if is_shared.get() {
        documents.pause(LINGER).await;
    }
    // Every node reads the document regularly, but only commands need the answers. The next question replaces them.
    let is_ours = |doc: &W| doc.question().is_some_and(|question| question.id == id);
    let _ = documents.edit(|doc: &W| Ok(if is_ours(doc) { doc.without_question() } else { doc.clone() })).await;
    result
}

/// The error of a command that cannot use the answers of the nodes, because of another command.
pub fn outdated<W: LongWork>() -> CommandError {
    OtherCommand.because(format!("another kafka-node {} ran at the same time; run this one again", W::COMMAND)).into()
}
