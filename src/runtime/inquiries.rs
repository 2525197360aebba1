//! Answers `history --cluster` and `actions --cluster` of other nodes (`report::inquiry`).
//!
//! Effects: a task that waits for questions; through `child`, writes the answers.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use tokio::sync::watch;
use tokio::time::timeout;

use crate::machine::background::spawn_blocking;
use crate::report::inquiry::{PATIENCE, Question};

use super::child::{Child, Request};

/// Returns where to send each question. One child runs at a time, and answers the latest one. The task ends
/// with the sender.
pub(super) fn serve(child: Child) -> watch::Sender<Question> {
    let (sender, mut questions) = watch::channel(Question::default());
    tokio::spawn(async move {
        while questions.changed().await.is_ok() {
            loop {
                let question = *questions.borrow_and_update();
                tell(&child, Some(question)).await;
                if !matches!(timeout(PATIENCE, questions.changed()).await, Ok(Ok(()))) {
                    break;
                }
            }
            tell(&child, None).await;
        }
    });
    sender
}

async fn tell(child: &Child, question: Option<Question>) {
    let child = child.clone();
    if let Ok(Err(error)) = spawn_blocking(move || child.ask(|reply| Request::TellHistory(question, reply))).await {
        tracing::info!("cannot tell the history of this node to a command on another one: {error}");
    }
}
