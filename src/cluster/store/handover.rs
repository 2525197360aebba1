//! Moves the shared documents (maintenance lock, rolling restart, upgrade and watchdog, see `store`) from ZooKeeper to
//! a Kafka topic during a migration to KRaft. No document is lost, and no lock is held in both places. `upgrade::work`
//! begins the move, and `store` completes an interrupted one.
//!
//! # How
//! 1. A node creates the znode [`MOVED`]. From now on the documents in ZooKeeper may only be deleted.
//! 2. It writes each document again without a change, and copies what it has written to the topic, if the topic does
//!    not have the document yet.
//! 3. It writes [`DONE`] into [`MOVED`]. From now on the documents are in the topic.
//!
//! A node that changes a document reads first the document, then [`MOVED`], and writes on the version of the document
//! that it read. So if it saw no [`MOVED`], it read the document before step 1. Then its write either comes before step
//! 2 and is copied, or it fails, because step 2 changed the version. Several nodes can do these steps at the same time,
//! and repeat them: they copy the same text.
//!
//! The restart token and an order to stop all nodes are not copied: the move waits until there is none. Each of them is
//! a new znode, so there is no version to write on. A node that has created one therefore reads [`MOVED`] again, and
//! deletes the znode if the move has begun. So either that node sees [`MOVED`], or the node that moves the documents
//! sees the znode.
//!
//! Effects: reads and writes ZooKeeper and the topic.

use std::sync::atomic::Ordering;
use std::time::Duration;

use zookeeper_client::{Client, Error};

use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode::{APPLY, HOME, LOCK, ROLL, UPGRADE, WATCHDOG, make, read};

use super::signer::Warrant;
use super::{Backend, CLUSTER_STOP, Document, Store, StoreError, TOKEN};

/// This znode exists as soon as the documents are being moved.
const MOVED: &str = "/kafka-node/moved";
/// Its content once the topic has all documents.
const DONE: &[u8] = b"done";

/// Whether the documents are in the topic. An error while they are being moved.
pub(crate) fn has_moved(client: &Client) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
    let moved = read(client, MOVED);
    async move {
        let moved = moved.await?;
        match (moved.stat, moved.data == DONE) {
            (None, _) => Ok(false),
            (Some(_), true) => Ok(true),
            (Some(_), false) => Err(StoreError::Moving),
        }
    }
}

impl Store {
    /// Creates the topic to which the documents will move, within `limit`.
    pub async fn make_topic(&self, limit: Duration) -> Result<(), StoreError> {
        let Backend::Moving(_, topic) = &self.backend else { return Ok(()) };
        topic.change(limit, LOCK, |_| Ok((None, ()))).await
    }

    /// Moves the documents to the topic, within `limit`. Does nothing if they are there.
    pub async fn move_to_topic(&self, limit: Duration) -> Result<(), StoreError> {
        let Backend::Moving(session, topic) = &self.backend else { return Ok(()) };
        // If the topic cannot be created, the documents stay where they are.
        self.make_topic(limit).await?;
        if session.begin_move(limit).await? {
            return Ok(());
        }
        let warrant = self.signer.warrant().await;
        for path in [LOCK, ROLL, UPGRADE, APPLY, WATCHDOG] {
            let document = session.rewrite(path, &warrant, limit).await?;
            if !document.text.is_empty() {
                let copy = |found: &Document| {
                    Ok((found.number.is_none().then(|| warrant.copy(path, &document, &found.place.next())), ()))
                };
                topic.change(limit, path, copy).await?;
            }
        }
        session.ask_with(limit, |client| async move { Ok(client.set_data(MOVED, DONE, None).await.map(drop)?) }).await
    }
}

/// Fails if the restart token or an order to stop all nodes exists, because the move does not copy them.
async fn check_no_token_or_stop(client: &Client) -> Result<(), StoreError> {
    for (path, what) in [
        (TOKEN, "a node is restarting a hung service"),
        (
            CLUSTER_STOP,
            "a request to stop all nodes exists; to withdraw the request: kafka-node stop --cluster --withdraw",
        ),
    ] {
        if read(client, path).await?.stat.is_some() {
            return Err(StoreError::NotSent(format!(
                "kafka-node cannot move the maintenance lock and the upgrade plan to a Kafka topic while {what}"
            )));
        }
    }
    Ok(())
}

impl ZooKeeperSession {
    /// Sends the request, unless an earlier one has found out that the documents are in the topic: ZooKeeper may not
    /// run any more.
    pub(crate) async fn unless_moved<T>(
        &self,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        if self.has_moved() { Err(StoreError::Moved) } else { request.await }
    }

    /// Creates [`MOVED`]. Returns whether the documents are already in the topic.
    async fn begin_move(&self, limit: Duration) -> Result<bool, StoreError> {
        let begun = self.ask_with(limit, |client| async move {
            if read(&client, MOVED).await?.stat.is_none() {
                // As soon as the znode exists, no node can change a document until the move is complete.
                check_no_token_or_stop(&client).await?;
                make(&client, HOME, self.protects()).await?;
                make(&client, MOVED, self.protects()).await?;
            }
            if read(&client, MOVED).await?.data == DONE {
                return Ok(true);
            }
            check_no_token_or_stop(&client).await.map(|()| false)
        });
        begun.await
    }

    /// Writes a document again, with no other change than that of its signature, and returns it as examined.
    async fn rewrite(&self, path: &'static str, warrant: &Warrant, limit: Duration) -> Result<Document, StoreError> {
        let rewritten = self.ask_with(limit, |client| async move {
            loop {
                // Otherwise a server that lags behind returns an old version again and again.
                client.sync(path).await?;
                let present = read(&client, path).await?;
                let Some(stat) = present.stat else { return Ok(Document::default()) };
                let document = warrant.examine(path, present.into());
                let text = warrant.copy(path, &document, &document.place.next());
                match client.set_data(path, text.as_bytes(), Some(stat.version)).await {
                    Err(Error::BadVersion) => {} // a change that began before the move
                    written => {
                        written?;
                        return Ok(document);
                    }
                }
            }
        });
        rewritten.await
    }
}

impl ZooKeeperSession {
    /// Whether a request has found out that the shared documents are in the topic.
    pub fn has_moved(&self) -> bool {
        self.moved.load(Ordering::Relaxed)
    }

    /// Whether a request has found out that the shared documents are in the topic, or are being moved there.
    pub fn is_left(&self) -> bool {
        self.has_moved() || self.moving.load(Ordering::Relaxed)
    }

    /// Fails unless the shared documents are still in ZooKeeper. `moved` is the result of `handover::has_moved`.
    pub(crate) fn check_moved(&self, moved: Result<bool, StoreError>) -> Result<(), StoreError> {
        let error = match moved {
            Ok(false) => return Ok(()),
            Ok(true) => StoreError::Moved,
            Err(error) => error,
        };
        self.moved.fetch_or(error == StoreError::Moved, Ordering::Relaxed);
        self.moving.fetch_or(error == StoreError::Moving, Ordering::Relaxed);
        Err(error)
    }
}
