//! The "documents" (small JSON texts) that all nodes share: maintenance lock, rolling restart, upgrade, cluster stop,
//! restart token and switch of the watchdog. `runtime::shared_documents` and the commands read and change them through a
//! [`Store`]; `lock`, `roll` and `document` define what they contain.
//!
//! They are stored in ZooKeeper (`znodes`), or in a Kafka topic if the cluster has no ZooKeeper (`topic`). Both have
//! the same three operations:
//! - `change`: read one document, and write a new one if no other node has changed it since. This is a compare-and-swap
//!   with retries.
//! - `announce`: publish this node's state (its "presence"), and read the documents that a supervisor follows.
//! - `registered`: read which supervisors and brokers are online.
//!
//! `stale_read` reads without a write, and without waiting for a slow broker.
//!
//! A document that gives orders needs a signature. `signer` adds it to each write and examines each read, and
//! `admission` says what counts without one.
//!
//! A document that cannot be parsed disables only what depends on it, until an operator replaces it (`repair`).
//! Documents are persistent: they survive sessions, reboots and the node that wrote them. Only the restart token
//! expires.
//!
//! Effects: reads and writes ZooKeeper or the topic; the clock for the time in a document.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod admission;
mod adoption;
pub(crate) mod challenge;
mod exchange;
pub(crate) mod handover;
mod notifications;
pub mod repair;
pub(crate) mod signer;
pub(crate) mod stale_read;
pub(crate) mod stop_order;
pub(crate) mod topic;
pub(crate) mod watchdog;
pub(crate) mod znodes;

pub use kafka_node_core::cluster::store::{
    REQUEST_TIMEOUT, claims, last_known, origin, presences, readers, succession, tail, topic_settings, turns,
};

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::client::zookeeper::session::{StepError, ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{LOCK, ROLL};
use crate::config::{ClusterKind, Config};
use crate::machine::background::{Boxed, unboxed};
use crate::model::{
    ActionMode, BrokerId, LOCK_FOR_POWER_OFF, MarkOutcome, NodeName, StepNote, StepResult, TOKEN_WITHHELD, TokenOutcome,
};

use super::documents::error::DocumentError;
use super::documents::json::{MAX_SIZE, ParseError};
use super::documents::lock::{Holder, LockDoc};
pub use super::documents::procedure::Procedure;
use super::documents::roll::RollDoc;
use super::documents::signature::{Doubt, Place};
use crate::cluster::documents::identity::{NodeIdentity, wall_clock};
use crate::cluster::documents::presence::OnlineNode;
pub use admission::Trust;
use exchange::FollowedDocuments;
use repair::remedy;
pub use signer::Signer;
use signer::{Warrant, is_signed};
use topic::Topic;

/// The order to stop all nodes. It remains until it is withdrawn, also while nodes reboot. A node obeys each order
/// once, by its number, so an old order does not prevent a node from starting again.
pub(crate) const CLUSTER_STOP: &str = "/kafka-node/power-down";
/// The restart token: a node acquires it before it restarts an unhealthy service, so that only one node at a time does
/// so.
pub(crate) const TOKEN: &str = "/kafka-node/restart";
/// Timeout of a query of the whole cluster; 10,000 partitions take 2 s.
pub const CLUSTER_TIMEOUT: Duration = Duration::from_secs(20);
/// Shown instead of the holder's name if the token has no name, because another program wrote it.
const UNNAMED: &str = "an unnamed node";
/// The value of `by` in the lock if the node itself acquired it, and not a person.
const BY: &str = "kafka-node";

/// A document as it was read.
#[derive(Clone, Debug)]
pub(crate) struct Document {
    pub text: Vec<u8>,
    /// A document that replaces another one at the same path has a higher number. `None` if there is no document.
    pub number: Option<i64>,
    place: Place,
    /// That of its signature, once `signer` has found one that holds.
    pub serial: Result<u64, Doubt>,
}

impl Document {
    /// It has no signature, although this node has a key.
    fn is_doubtful(&self) -> bool {
        self.serial.is_err_and(|doubt| doubt != Doubt::NoKey)
    }
}

impl Default for Document {
    fn default() -> Document {
        Document { text: Vec::new(), number: None, place: Place::default(), serial: Err(Doubt::NoSignature) }
    }
}

/// The new text of a document, and the result for the caller.
type Edited = Result<(Option<String>, Boxed), StoreError>;

/// What brokers and supervisors have registered.
pub(crate) struct Registered {
    pub brokers: Vec<BrokerId>,
    /// The supervisors that are online, sorted by node name. The error says that an entry cannot be parsed.
    pub online: Vec<(NodeName, Result<OnlineNode, String>)>,
    pub lock: Document,
    pub cluster_stop: Document,
}

/// Why a document could not be read or changed. The change may have been made, unless the error [is a
/// refusal](StoreError::is_refusal).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    /// The znode or its parent does not exist.
    #[error("no such znode")]
    NoNode,
    /// Another client changed the document in the meantime. The caller must read it again.
    #[error("another node or command changed the same data at the same time; try again")]
    Conflict,
    /// The ZooKeeper session has expired or was closed; the text says why. The request may succeed on a new session.
    #[error("the ZooKeeper session was closed: {0}")]
    SessionClosed(String),
    /// No server received the request, so nothing was written.
    #[error("{0}")]
    NotSent(String),
    /// No server responds, or the request failed for another reason.
    #[error("{0}")]
    Failed(String),
    /// Nothing was written: the shared documents are in the topic.
    #[error(
        "the migration to KRaft has moved the maintenance lock from ZooKeeper to a Kafka topic; try again on a node that has migrated"
    )]
    Moved,
    /// Nothing was written: a node is moving the shared documents to the topic, or has crashed meanwhile.
    #[error(
        "the maintenance lock and the plan of the upgrade are being moved from ZooKeeper to a Kafka topic; try again"
    )]
    Moving,
    /// The document at this path cannot be parsed, or has no signature. Only an operator can replace it.
    #[error("{}: {}{}", .0, .1, remedy(.0, .1))]
    Invalid(&'static str, ParseError),
    /// The current document does not allow the change; the text says why.
    #[error("{0}")]
    Refused(String),
}

impl StoreError {
    /// Describes the failed change of a shared document. If the reply was lost, the change (`done`) may have happened
    /// nevertheless.
    pub fn describe(&self, done: &str) -> String {
        DocumentError::from(self.clone()).describe(done)
    }

    pub fn is_unsigned(&self) -> bool {
        matches!(self, StoreError::Invalid(_, ParseError::Unsigned(_)))
    }

    /// True if nothing was written. After every other error the change may have been made.
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            StoreError::NotSent(_)
                | StoreError::Moved
                | StoreError::Moving
                | StoreError::Invalid(..)
                | StoreError::Refused(_)
        )
    }
}

impl From<StoreError> for DocumentError {
    fn from(error: StoreError) -> DocumentError {
        let reason = error.to_string();
        if error.is_refusal() { DocumentError::Refused(reason) } else { DocumentError::Failed(reason) }
    }
}

impl From<ZooKeeperError> for StoreError {
    fn from(error: ZooKeeperError) -> StoreError {
        match error {
            ZooKeeperError::NoNode => StoreError::NoNode,
            ZooKeeperError::Conflict => StoreError::Conflict,
            ZooKeeperError::SessionClosed(reason) => StoreError::SessionClosed(reason),
            ZooKeeperError::NotSent(reason) => StoreError::NotSent(reason),
            ZooKeeperError::Failed(reason) => StoreError::Failed(reason),
        }
    }
}

impl From<zookeeper_client::Error> for StoreError {
    fn from(error: zookeeper_client::Error) -> StoreError {
        ZooKeeperError::from(error).into()
    }
}

impl StepError for StoreError {
    fn is_session_closed(&self) -> bool {
        matches!(self, StoreError::SessionClosed(_))
    }

    fn of_second_try(self) -> StoreError {
        match self {
            // The second try may be refused because of what the first one wrote.
            StoreError::Refused(reason) | StoreError::NotSent(reason) => StoreError::Failed(reason),
            error => error,
        }
    }
}

/// The shared documents of a cluster.
#[derive(Debug)]
pub struct Store {
    backend: Backend,
    signer: Arc<Signer>,
    trust: Trust,
}

/// Where they are.
#[derive(Clone, Debug)]
enum Backend {
    ZooKeeper(Arc<ZooKeeperSession>),
    Topic(Arc<Topic>),
    /// In ZooKeeper until one node has moved the documents to the topic (`handover`). Only for short-lived processes.
    Moving(Arc<ZooKeeperSession>, Arc<Topic>),
}

impl Store {
    /// The store of the cluster in `config`. It connects at the first request.
    pub fn of(config: &Config) -> Store {
        let session = |config| Arc::new(ZooKeeperSession::of(config));
        let topic = || Arc::new(Topic::of(config));
        let backend = match config.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => Backend::ZooKeeper(session(config)),
            ClusterKind::KraftInMigration(_) => match config.with_live_zookeeper() {
                Some(zookeeper) => Backend::Moving(session(zookeeper), topic()),
                None => Backend::Topic(topic()),
            },
            ClusterKind::Kraft { .. } => Backend::Topic(topic()),
        };
        Store { backend, signer: Signer::of(config), trust: Trust::Signed }
    }

    /// The store behind a session that exists already.
    pub fn in_session(session: Arc<ZooKeeperSession>, signer: Arc<Signer>) -> Store {
        Store { backend: Backend::ZooKeeper(session), signer, trust: Trust::Signed }
    }

    /// The same store and connections, for a reader who takes other documents than the signed ones too.
    pub fn trusting(&self, trust: Trust) -> Store {
        Store { backend: self.backend.clone(), signer: Arc::clone(&self.signer), trust }
    }

    /// The session, if the brokers keep their metadata in ZooKeeper.
    pub(crate) fn zookeeper(&self) -> Option<&ZooKeeperSession> {
        if let Backend::ZooKeeper(session) = &self.backend { Some(session) } else { None }
    }

    /// Whether this node's broker leads the topic of the presences, as last read.
    pub(crate) fn leads_presences(&self) -> bool {
        matches!(&self.backend, Backend::Topic(topic) if topic.leads_presences())
    }

    pub async fn close(&self) {
        match &self.backend {
            Backend::ZooKeeper(session) | Backend::Moving(session, _) => session.close().await,
            Backend::Topic(_) => {}
        }
    }

    /// Corrects the settings of the topic and creates the one for presences, within `limit`, if it is time to look at
    /// them again. Only a supervisor does this. If `mode` only reports, it logs what it would do.
    pub async fn maintain(&self, mode: ActionMode, limit: Duration) {
        if let Backend::Topic(topic) = &self.backend {
            topic.maintain(mode, limit).await;
        }
    }

    /// The `host:port` of each broker that the last request to the topic has seen, by its id.
    pub fn brokers(&self) -> BTreeMap<i32, String> {
        if let Backend::Topic(topic) = &self.backend { topic.brokers() } else { BTreeMap::new() }
    }

    /// Whether the documents are in the topic, as far as earlier requests have found out.
    pub fn has_moved(&self) -> bool {
        match &self.backend {
            Backend::ZooKeeper(session) | Backend::Moving(session, _) => session.has_moved(),
            Backend::Topic(_) => true,
        }
    }

    /// Acquires the lock for this node, within `limit`. `reason` is a text for people, `roll` is the id of the rolling
    /// restart (empty for none). If the same node on the same machine already holds the lock, the entry is updated.
    ///
    /// After [`TokenOutcome::Unreadable`] the node may hold the lock, and a lock does not expire. The caller must try
    /// again or release it.
    pub async fn take_lock(&self, identity: &NodeIdentity, reason: &str, roll: &str, limit: Duration) -> TokenOutcome {
        self.share_lock(identity, reason, roll, "", limit).await
    }

    /// [`Store::take_lock`] for a member of the batch with this id; empty for none.
    pub(crate) async fn share_lock(
        &self,
        identity: &NodeIdentity,
        reason: &str,
        roll: &str,
        batch: &str,
        limit: Duration,
    ) -> TokenOutcome {
        let holder = Holder {
            machine: identity.machine.clone(),
            node: identity.node.as_str().to_owned(),
            boot: identity.boot.clone(),
            reason: reason.to_owned(),
            roll: roll.to_owned(),
            batch: batch.to_owned(),
            since: wall_clock(),
            by: BY.to_owned(),
        };
        let taken = self.change_lock(limit, |doc| match doc.take(&holder) {
            Ok(fresh) => Ok((fresh.map(|doc| doc.render()), TokenOutcome::Held)),
            Err(others) => Ok((None, TokenOutcome::Taken(others))),
        });
        taken.await.unwrap_or_else(|error| TokenOutcome::Unreadable(error.to_string()))
    }

    /// Releases the lock, within `limit`, if this node on this machine holds it. Otherwise it does nothing.
    pub async fn release_lock(&self, identity: &NodeIdentity, limit: Duration) -> Result<(), StoreError> {
        let release =
            |doc: &LockDoc| Ok((doc.release(Some(&identity.machine), &identity.node).map(|(doc, _)| doc.render()), ()));
        self.change_lock(limit, release).await
    }

    pub async fn read_lock(&self, limit: Duration) -> Result<LockDoc, StoreError> {
        self.change_lock(limit, |doc| Ok((None, doc.clone()))).await
    }

    /// Removes the lock of `node`, on whatever machine, within `limit`: for a machine that will not return. Returns the
    /// previous holder. The person who does this (`by`) must give a reason (`because`); both are logged.
    pub async fn force_release(
        &self,
        node: &NodeName,
        by: &str,
        because: &str,
        limit: Duration,
    ) -> Result<Holder, StoreError> {
        if because.trim().is_empty() {
            return Err(StoreError::Refused(
                "a reason is required to release the maintenance lock of another node".to_owned(),
            ));
        }
        let released = self.change_lock(limit, |doc| match doc.release(None, node) {
            Some((doc, holder)) => Ok((Some(doc.render()), holder)),
            None => Err(StoreError::Refused(format!("{node} does not have the maintenance lock"))),
        });
        let holder = released.await?;
        tracing::warn!(holder = %holder, by, because, "an operator released the maintenance lock of another node");
        Ok(holder)
    }

    /// Records the result of this node's step in the roll `id`, within `limit`. Succeeds if the result is already
    /// recorded.
    pub async fn mark_roll(
        &self,
        identity: &NodeIdentity,
        id: &str,
        mark: &StepResult,
        note: &StepNote,
        limit: Duration,
    ) -> MarkOutcome {
        let at = wall_clock();
        let marked = self.with_roll(limit, |doc| {
            let doc = doc.ok_or("there is no rolling restart")?;
            let recorded = doc.record(&identity.node, id, mark, &identity.boot, &identity.life, &at)?;
            Ok(recorded.with_note(&identity.node, note))
        });
        match marked.await {
            Ok(_) => MarkOutcome::Marked,
            Err(StoreError::Refused(reason)) => MarkOutcome::Refused(reason),
            Err(error) => MarkOutcome::Unread(error.to_string()),
        }
    }

    /// Reads the latest roll, finished or not, within `limit`; `None` if there has never been one.
    pub async fn read_roll(&self, limit: Duration) -> Result<Option<RollDoc>, StoreError> {
        self.change_parsed(limit, ROLL, |it| self.trust.roll(it), |doc| Ok((None, doc.clone()))).await
    }

    /// Starts a roll, within `limit`, unless another one is in progress. After any error except a refusal, the roll may
    /// have started: compare its id with the result of [`Store::read_roll`].
    pub async fn begin_roll(&self, roll: RollDoc, limit: Duration) -> Result<(), StoreError> {
        self.with_roll(limit, |last| roll.begin_after(last)).await.map(drop)
    }

    /// Replaces the roll by the result of `change`, within `limit`, and returns it. If another node writes at the same
    /// time, `change` is called again with the new document.
    pub async fn change_roll(
        &self,
        limit: Duration,
        change: impl Fn(&RollDoc) -> Result<RollDoc, String> + Sync,
    ) -> Result<RollDoc, StoreError> {
        self.with_roll(limit, |doc| change(doc.ok_or("there is no rolling restart")?)).await
    }

    /// `edit` returns the new document, or the reason why nothing may be written.
    pub(crate) async fn with_roll(
        &self,
        limit: Duration,
        edit: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String> + Sync,
    ) -> Result<RollDoc, StoreError> {
        let edit = |doc: &Option<RollDoc>| {
            let changed = edit(doc.as_ref()).map_err(StoreError::Refused)?;
            Ok(((doc.as_ref() != Some(&changed)).then(|| changed.render()), changed))
        };
        self.change_parsed(limit, ROLL, |it| self.trust.roll(it), edit).await
    }

    /// Reads the document of a procedure, within `limit`.
    pub async fn read<P: Procedure>(&self, limit: Duration) -> Result<P, StoreError> {
        self.change_parsed(limit, P::PATH, |it| self.trust.work::<P>(it), |doc| Ok((None, doc.clone()))).await
    }

    /// The same, with the last rolling restart.
    pub async fn read_with_roll<P: Procedure>(&self, limit: Duration) -> Result<(P, Option<RollDoc>), StoreError> {
        let replay_guard = self.signer.warrant().await.replay_guard;
        let (work, roll) = tokio::try_join!(self.read::<P>(limit), self.stored(limit, ROLL))?;
        let roll = self.trust.roll_of(&work, &roll, &replay_guard).map_err(|why| StoreError::Invalid(ROLL, why))?;
        Ok((work, roll))
    }

    /// Replaces the document of a procedure by the result of `change`, within `limit`, and returns it. If another node
    /// writes at the same time, `change` is called again with the new document.
    pub async fn edit<P: Procedure>(
        &self,
        limit: Duration,
        change: impl Fn(&P) -> Result<P, String>,
    ) -> Result<P, StoreError> {
        // `change` need not be `Sync`, so it cannot take the way of `Store::change`.
        let edit = |current: &Document| {
            let doc: P = self.trust.work(current).map_err(|why| StoreError::Invalid(P::PATH, why))?;
            let changed = change(&doc).map_err(StoreError::Refused)?;
            Ok(((doc != changed).then(|| changed.render()), Box::new(changed) as Boxed))
        };
        self.change_boxed(limit, P::PATH, &edit as &dyn Fn(&Document) -> Edited).await.map(unboxed)
    }

    /// Acquires the restart token for `holder`, within `limit`. No node gets it while the watchdog is off on all nodes.
    ///
    /// A token of the same node is replaced: only one supervisor runs a node, so that token belongs to this supervisor,
    /// to an earlier one or to a lost session. After [`TokenOutcome::Unreadable`] the node may hold the token, until it
    /// expires, or until it is acquired again or released.
    pub async fn take_token(&self, holder: &NodeName, reason: &str, limit: Duration) -> TokenOutcome {
        let line = render_token(holder, reason);
        let take = |current: &Document| {
            let other = token_holder(&current.text);
            Ok(match current.number.is_some() && other != holder.as_str() {
                true => (None, TokenOutcome::Taken(other)),
                false => (Some(line.clone()), TokenOutcome::Held),
            })
        };
        // Both requests are sent at once, because the token is only of use within seconds.
        match tokio::join!(self.read_watchdog(limit), self.change(limit, TOKEN, take)) {
            (Ok(Some(_)), taken) => {
                if taken == Ok(TokenOutcome::Held) {
                    let _ = self.release_token(holder, limit).await; // otherwise it expires
                }
                TokenOutcome::Taken(TOKEN_WITHHELD.to_owned())
            }
            (Ok(None), Ok(outcome)) | (Err(_), Ok(outcome @ TokenOutcome::Taken(_))) => outcome,
            (Err(error), _) | (_, Err(error)) => TokenOutcome::Unreadable(error.to_string()),
        }
    }

    /// The node that has the restart token in the topic, by a read without a write, within `limit`. `None` if there is
    /// none, if that is unknown, and with ZooKeeper.
    pub async fn last_token_holder(&self, limit: Duration) -> Option<String> {
        let Backend::Topic(topic) = &self.backend else { return None };
        Some(token_holder(topic.last_token(limit).await?.as_bytes()))
    }

    /// Releases the restart token, within `limit`, if `holder` has it. If this fails, the token expires.
    pub async fn release_token(&self, holder: &NodeName, limit: Duration) -> Result<(), StoreError> {
        let release = |current: &Document| {
            let is_ours = current.number.is_some() && token_holder(&current.text) == holder.as_str();
            Ok((is_ours.then(String::new), ()))
        };
        self.change(limit, TOKEN, release).await
    }

    /// Whether the documents are in the topic, after a request to ZooKeeper has failed with `error`. Completes the move
    /// if it has begun: the node that began it may have crashed, and no document can be read before.
    async fn is_in_topic(&self, error: &StoreError, limit: Duration) -> Result<bool, StoreError> {
        if *error == StoreError::Moving {
            self.move_to_topic(limit).await?;
        }
        Ok(matches!(error, StoreError::Moved | StoreError::Moving))
    }

    /// The supervisors that are online, sorted by node name, within `limit`. If the entry of a supervisor cannot be
    /// parsed, its place has the error text.
    pub async fn presences(&self, limit: Duration) -> Result<Vec<Result<OnlineNode, String>>, StoreError> {
        let registered = self.registered(limit).await?;
        Ok(registered.online.into_iter().map(|(_, node)| node).collect())
    }

    pub(crate) async fn registered(&self, limit: Duration) -> Result<Registered, StoreError> {
        let registered = match &self.backend {
            Backend::ZooKeeper(session) => session.registered(limit).await,
            Backend::Topic(topic) => topic.registered(limit).await,
            Backend::Moving(session, topic) => match session.unless_moved(session.registered(limit)).await {
                Err(error) if self.is_in_topic(&error, limit).await? => topic.registered(limit).await,
                read => read,
            },
        }?;
        Ok(Registered { cluster_stop: self.examined_stop(registered.cluster_stop).await, ..registered })
    }

    async fn stored(&self, limit: Duration, path: &'static str) -> Result<Document, StoreError> {
        self.change(limit, path, |found| Ok((None, found.clone()))).await
    }

    async fn change_lock<T: Send + 'static>(
        &self,
        limit: Duration,
        edit: impl Fn(&LockDoc) -> Result<(Option<String>, T), StoreError> + Sync,
    ) -> Result<T, StoreError> {
        self.change_parsed(limit, LOCK, |stored| LockDoc::parse(&stored.text), edit).await
    }

    /// As [`Store::change`], for a document that `parse` reads.
    async fn change_parsed<D, T: Send + 'static>(
        &self,
        limit: Duration,
        path: &'static str,
        parse: impl Fn(&Document) -> Result<D, ParseError> + Sync,
        edit: impl Fn(&D) -> Result<(Option<String>, T), StoreError> + Sync,
    ) -> Result<T, StoreError> {
        let edit = |current: &Document| edit(&parse(current).map_err(|why| StoreError::Invalid(path, why))?);
        self.change(limit, path, edit).await
    }

    /// Changes the document at `path`, within `limit`. `edit` receives the current document and returns the new text
    /// (`None`: no change; empty: no document) and the result of this call. If another node writes at the same time,
    /// `edit` is called again with the new document.
    pub(crate) async fn change<T: Send + 'static>(
        &self,
        limit: Duration,
        path: &'static str,
        edit: impl Fn(&Document) -> Result<(Option<String>, T), StoreError> + Sync,
    ) -> Result<T, StoreError> {
        // Boxing the result and the edit lets all callers share one copy of the code for both stores.
        let edit = |current: &Document| edit(current).map(|(text, result)| (text, Box::new(result) as Boxed));
        self.change_boxed(limit, path, &edit as &(dyn Fn(&Document) -> Edited + Sync)).await.map(unboxed)
    }

    async fn change_boxed(
        &self,
        limit: Duration,
        path: &'static str,
        edit: impl Fn(&Document) -> Edited,
    ) -> Result<Boxed, StoreError> {
        let warrant = if is_signed(path) { Some(self.signer.warrant().await) } else { None };
        let edit = |stored: &Document| {
            let (text, answer) = match &warrant {
                Some(warrant) => self.edit_order(warrant, path, stored, &edit)?,
                None => edit(stored)?,
            };
            // No node could read a larger document again, and so none could repair it without a loss.
            if text.as_ref().is_some_and(|text| text.len() > MAX_SIZE) {
                return Err(StoreError::Refused(format!("{path} would be larger than {} KiB", MAX_SIZE / 1024)));
            }
            Ok((text, answer))
        };
        self.change_as_stored(limit, path, edit).await
    }

    async fn change_as_stored(
        &self,
        limit: Duration,
        path: &'static str,
        edit: impl Fn(&Document) -> Edited,
    ) -> Result<Boxed, StoreError> {
        match &self.backend {
            Backend::ZooKeeper(session) => session.change(limit, path, &edit).await,
            Backend::Topic(topic) => topic.change(limit, path, edit).await,
            Backend::Moving(session, topic) => match session.unless_moved(session.change(limit, path, &edit)).await {
                Err(error) if self.is_in_topic(&error, limit).await? => topic.change(limit, path, edit).await,
                changed => changed,
            },
        }
    }

    /// Lets `edit` see the verdict on the document's signature, and signs its result.
    fn edit_order(
        &self,
        warrant: &Warrant,
        path: &str,
        stored: &Document,
        edit: &dyn Fn(&Document) -> Edited,
    ) -> Edited {
        let current = warrant.examine(path, stored.clone());
        let (text, answer) = edit(&current)?;
        // Such a reader may have kept a stranger's text.
        let may_be_forged = self.trust == Trust::Any && current.serial.is_err();
        Ok((text.map(|text| if may_be_forged { text } else { warrant.sign(path, &current, &text) }), answer))
    }
}

/// The nodes that acquired this lock because their machine powered off.
pub(crate) fn powered_off(lock: &Document) -> Vec<NodeName> {
    // If the lock cannot be parsed, return no node. The code that reads the lock itself reports the error.
    let holders = LockDoc::parse(&lock.text).map(|lock| lock.holders).unwrap_or_default();
    let powered_off = holders.into_iter().filter(|holder| holder.reason == LOCK_FOR_POWER_OFF);
    powered_off.map(|holder| NodeName::new(&holder.node)).collect()
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Token {
    node: String,
    reason: String,
    /// Seconds since 1970 in UTC, by the holder's clock. Only shown to people, never used in a calculation.
    since: u64,
}

fn render_token(holder: &NodeName, reason: &str) -> String {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let token = Token { node: holder.to_string(), reason: reason.to_owned(), since };
    // Serializing strings and numbers cannot fail.
    serde_json::to_string(&token).unwrap_or_default()
}

/// The node that holds the token with this content.
fn token_holder(data: &[u8]) -> String {
    let Token { node, .. } = serde_json::from_slice(data).unwrap_or_default();
    if node.is_empty() { UNNAMED.to_owned() } else { node }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_token_names_its_holder() {
        let line = render_token(&NodeName::new("kafkanode\"1"), "it hangs\nfor 12 s");
        assert!(!line.contains('\n'), "{line}");
        assert_eq!(token_holder(line.as_bytes()), "kafkanode\"1");
        for without in ["", "{", "null", "[]", r#"{"node":7}"#, r#"{"node":""}"#, r#""kafkanode1""#] {
            assert_eq!(token_holder(without.as_bytes()), UNNAMED, "{without}");
        }
    }
}
