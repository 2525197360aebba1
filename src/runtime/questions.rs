//! Lets this node answer a question of `apply` or `upgrade` as soon as it is asked, and learn of its turn in long work at
//! once. If the notification is lost, the regular read of the shared documents finds it some seconds later. It also
//! passes on `inquiries`.
//!
//! Effects: a task that listens to the store, and a timer for each question.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::apply::document::ApplyDoc;
use crate::client::zookeeper::znode::{INQUIRY, ROLL};
use crate::cluster::store::{Procedure, Store};
use crate::config::Config;
use crate::model::WorkKind;
use crate::report::inquiry::{Question, question_in};
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::LongWork;

use super::follower::{Followed, Follower};
use super::inquiries;
use super::shared_documents::SharedDocuments;

/// Each node begins this long after the one before it. All answers go into one document, where they would collide.
const STAGGER: Duration = Duration::from_millis(80);

/// Dropping it closes its connection to the topic.
#[derive(Default)]
pub(super) struct QuestionWatch {
    listener: JoinSet<()>,
    inquiries: Option<watch::Sender<Question>>,
}

impl QuestionWatch {
    /// Begins to listen, unless it still does. Call it after the documents were read, so that it never adds requests to
    /// a store that fails.
    pub(super) fn renew(&mut self, documents: SharedDocuments) {
        self.listener.try_join_next();
        if !self.listener.is_empty() {
            return;
        }
        let SharedDocuments { plan, session, topic, signer, upgrade, change, child, .. } = documents;
        let inquiries = self.inquiries.get_or_insert_with(|| inquiries::serve(child)).clone();
        let store = match (topic, session) {
            (Some(topic), _) => topic,
            (None, Some(session)) if !session.is_left() => Arc::new(Store::in_session(session, signer)),
            (None, _) => return,
        };
        let listener = Arc::new(move |path: &str, text: &[u8]| match path {
            ApplyDoc::PATH => notice::<ApplyDoc>(&plan.config, text, &change),
            ROLL => change.advanced.notify_one(),
            UpgradeDoc::PATH => notice::<UpgradeDoc>(&plan.config, text, &upgrade),
            _ => question_in(text).into_iter().for_each(|question| _ = inquiries.send(question)),
        });
        let paths = [ApplyDoc::PATH, UpgradeDoc::PATH, ROLL, INQUIRY];
        self.listener.spawn(async move { store.listen(&paths, listener).await });
    }
}

fn notice<W: LongWork<Seen: Followed>>(config: &Config, text: &[u8], follower: &Arc<Follower<W::Seen>>) {
    let name = &config.this_node().name;
    let Some(question) = W::parse(text).ok().and_then(|doc| doc.task(name, None)) else { return };
    if question.work != WorkKind::Check {
        // Any other task needs a regular read, which checks the signature.
        return follower.advanced.notify_one();
    }
    let earlier_nodes = config.nodes.iter().take_while(|node| node.name != *name);
    let delay = earlier_nodes.map(|_| STAGGER).sum();
    let follower = Arc::clone(follower);
    tokio::spawn(async move {
        sleep(delay).await;
        follower.answer(question);
    });
}
