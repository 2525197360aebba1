//! Requests of the supervisor to the shared documents: maintenance lock, restart token (the permission to restart a
//! hung service), rolling restart, cluster stop and presence (a node's status for the other nodes). `probes` calls this
//! module. With ZooKeeper the supervisor sends the requests through its own session. In a cluster without ZooKeeper it
//! keeps connections to the topic for the regular exchange. The rare changes run in a child process (`child`), which
//! finds the leaders afresh.
//!
//! Effects: queries ZooKeeper or brokers; starts a process and waits for it; writes the release that an upgrade has
//! chosen; reads the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kafka_node_core::supervisor::limits;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::apply::document::ApplyDoc;
use crate::apply::execute::refusal_of_step;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::preconditions::questions::OTHER_REPLY;
use crate::cluster::safety::failover::needs_no_turn;
use crate::cluster::store::turns::{FENCINGS, LastHolder, by_clock, next_request};
use crate::cluster::store::{Signer, Store, StoreError};
use crate::cluster::watch::controllers::Controllers;
use crate::config::Config;
use crate::machine::background::spawn_blocking;
use crate::machine::node_release::{chosen_file, chosen_release};
use crate::model::ChangeSeen;
use crate::model::UpgradeSeen;
use crate::model::{MarkOutcome, Presence, Remedy, SharedOutcome, StepNote, StepResult, TokenOutcome};
use crate::plan::Plan;
use crate::supervisor::policy::TOKEN_FRESH;
use crate::supervisor::{Event, PROBE_LIMIT, Probe};
use crate::upgrade::kraft::logins;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::work::choose::{choose, may_enter};

use super::child::Child;
use super::event_loop::{Before, SuccessorCheck};
use super::facts::restarts_unchanged;
use super::follower::Follower;

/// The time limit of the supervisor's exchange with the topic. It is short, because the leader's machine may be dead.
/// An exchange after one that took half of it has more: with new connections it needs some twelve round trips.
const EXCHANGE_LIMIT: Duration = Duration::from_secs(4);
/// How long an exchange may overrun its limit.
const MARGIN: Duration = Duration::from_secs(1);
/// The maximum number of attempts to send a notification from a child, and the delay between them.
const NOTIFY_TRIES: u32 = 10;
const NOTIFY_PAUSE: Duration = Duration::from_secs(3);

/// A request to the shared documents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedRequest {
    #[serde(rename = "Council")]
    Exchange(Presence),
    Lock {
        reason: String,
        roll: String,
        batch: String,
    },
    Unlock,
    #[serde(rename = "Mark")]
    RecordStep {
        id: String,
        mark: StepResult,
        note: StepNote,
    },
    Token {
        reason: String,
    },
    #[serde(rename = "Tell")]
    Notify(Notification),
}

#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "one exists at a time, and almost always the large one")]
pub enum SharedReply {
    State(SharedOutcome),
    /// For the lock and for the restart token.
    Taken(TokenOutcome),
    Recorded(MarkOutcome),
    Done(Result<(), String>),
}

/// A change whose result the supervisor does not need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notification {
    ReleaseToken,
    #[serde(rename = "OrderPowerDown")]
    OrderClusterStop {
        by: String,
        because: String,
    },
    #[serde(rename = "WithdrawPowerDown")]
    WithdrawClusterStop,
}

/// The supervisor's access to the shared documents.
#[derive(Clone)]
pub(super) struct SharedDocuments {
    pub plan: Arc<Plan>,
    /// The session that holds this node's presence and the restart token; `None` if the cluster has no ZooKeeper.
    pub session: Option<Arc<ZooKeeperSession>>,
    /// The store of a cluster without ZooKeeper, with its connections and what it has read.
    pub topic: Option<Arc<Store>>,
    /// For the requests through `session`.
    pub signer: Arc<Signer>,
    pub controllers: Option<Arc<Controllers>>,
    /// The identity of this node, or the reason why it is unknown.
    pub identity: Result<Arc<NodeIdentity>, String>,
    pub child: Child,
    pub check: SuccessorCheck,
    pub upgrade: Arc<Follower<UpgradeSeen>>,
    pub change: Arc<Follower<ChangeSeen>>,
    /// Set while this node waits for its turn by the clock to fence its broker: until when that turn is expected.
    pub awaited_turn: Arc<Mutex<Option<Instant>>>,
    /// Whether the last exchange with the topic was slow, with or without success.
    pub was_exchange_slow: Arc<AtomicBool>,
    pub last_holder: Arc<Mutex<LastHolder>>,
}

impl SharedDocuments {
    /// Answers a probe that concerns the shared documents.
    pub(super) async fn answer(self, probe: Probe) -> Event {
        match probe {
            Probe::SharedState { ask, presence } => {
                let outcome = match self.send(SharedRequest::Exchange(presence)).await {
                    Ok(SharedReply::State(outcome)) => outcome,
                    other => SharedOutcome::Unread(failure(other)),
                };
                if let SharedOutcome::Seen(shared) = &outcome {
                    self.upgrade.follow(shared.upgrade.clone());
                    self.change.follow(shared.change.as_deref().cloned());
                    let config = &self.plan.config;
                    if let Some(session) = self.session.as_ref().filter(|_| config.uses_zookeeper()) {
                        session.answer_challenges(&config.this_node().name).await;
                    }
                    if let Some(session) = self.session.as_ref().filter(|_| config.other_member().is_some()) {
                        session.keep_credentials_hidden().await;
                    }
                }
                Event::SharedState { ask, outcome }
            }
            Probe::Lock { ask, reason, roll, batch } => {
                let request = SharedRequest::Lock { reason: reason.to_owned(), roll, batch };
                Event::Lock { ask, outcome: self.take(request).await }
            }
            Probe::Unlock { ask } => Event::Unlock { ask, outcome: self.change(SharedRequest::Unlock).await },
            Probe::RecordStep { ask, id, result: mark, mut note } => {
                let check = Arc::clone(&self.check);
                if mark == StepResult::Began
                    && let Ok(Err(reason)) = spawn_blocking(move || check(Before::Stop)).await
                {
                    return Event::StepRecorded { ask, outcome: MarkOutcome::Refused(reason) };
                }
                if mark == StepResult::Began {
                    let plan = Arc::clone(&self.plan);
                    note.is_unchanged =
                        matches!(spawn_blocking(move || restarts_unchanged(&plan.config)).await, Ok(true));
                }
                let outcome = match self.send(SharedRequest::RecordStep { id, mark, note }).await {
                    Ok(SharedReply::Recorded(outcome)) => outcome,
                    other => MarkOutcome::Unread(failure(other)),
                };
                Event::StepRecorded { ask, outcome }
            }
            Probe::Token { ask, remedy } => self.token(ask, &remedy).await,
            _ => pending().await, // no other probe comes here
        }
    }

    /// Requests the restart token from the store, or by the clock if the topic takes no writes.
    async fn token(&self, ask: u64, remedy: &Remedy) -> Event {
        let config = &self.plan.config;
        // A write would wait for the slow disk. No turn is needed either: all other nodes have said that they are healthy.
        if let (Remedy::TakeOut { .. }, Some(store)) = (remedy, &self.topic) {
            let holder = store.last_token_holder(TOKEN_FRESH / 2).await;
            let other = holder.filter(|holder| holder != config.this_node().name.as_str());
            return Event::Token { ask, outcome: other.map_or(TokenOutcome::Held, TokenOutcome::Taken) };
        }
        let since_1970 = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // The request in this node's turn must not wait for the topic again: the turn would be over by then.
        let await_turn = |until, wait| {
            *self.awaited_turn.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
            Event::TokenTurn { ask, holder: FENCINGS.holder(config, since_1970()), wait }
        };
        let awaited = self.awaited_turn.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(until) = awaited
            && Instant::now() < until
        {
            if FENCINGS.wait(config, since_1970()).is_zero() || self.needs_no_turn().await {
                return Event::Token { ask, outcome: TokenOutcome::Held };
            }
            // After a missed turn, the topic is tried again.
            let wait = FENCINGS.wait(config, since_1970());
            if matches!(remedy, Remedy::Fence(_)) && Instant::now() + wait < until {
                return await_turn(until, next_request(wait));
            }
        }
        let outcome = self.take(SharedRequest::Token { reason: remedy.to_string() }).await;
        if self.session.is_some() {
            return Event::Token { ask, outcome };
        }
        let now = since_1970();
        let outcome = self.last_holder.lock().unwrap_or_else(PoisonError::into_inner).complete(outcome, now);
        if !matches!(outcome, TokenOutcome::Unreadable(_)) {
            return Event::Token { ask, outcome };
        }
        match by_clock(config, remedy, now) {
            Some(outcome) => Event::Token { ask, outcome },
            // This request is too old to act on, so the next one follows at once.
            None => await_turn(Instant::now() + FENCINGS.wait(config, now) + PROBE_LIMIT, Duration::ZERO),
        }
    }

    /// Whether the active controller's report lets this node fence its broker at once.
    async fn needs_no_turn(&self) -> bool {
        let Some(controllers) = &self.controllers else { return false };
        controllers.report().await.is_some_and(|quorum| needs_no_turn(&self.plan.config, &quorum))
    }

    /// Sends a notification. Only a child process tries again: without a ZooKeeper session, a restart token that was
    /// not released would keep the other nodes from restarting a service for eleven minutes.
    pub(super) async fn notify(self, notification: Notification) {
        if matches!(notification, Notification::ReleaseToken) {
            *self.awaited_turn.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        let tries = if self.session.is_some() { 1 } else { NOTIFY_TRIES };
        for _ in 0..tries {
            if self.change(SharedRequest::Notify(notification.clone())).await.is_ok() {
                break;
            }
            sleep(NOTIFY_PAUSE).await;
        }
    }

    async fn take(&self, request: SharedRequest) -> TokenOutcome {
        match self.send(request).await {
            Ok(SharedReply::Taken(outcome)) => outcome,
            other => TokenOutcome::Unreadable(failure(other)),
        }
    }

    async fn change(&self, request: SharedRequest) -> Result<(), String> {
        match self.send(request).await {
            Ok(SharedReply::Done(outcome)) => outcome,
            other => Err(failure(other)),
        }
    }

    async fn send(&self, request: SharedRequest) -> Result<SharedReply, String> {
        if let Some(session) = self.session.as_ref().filter(|session| !session.is_left()) {
            let store = Store::in_session(Arc::clone(session), Arc::clone(&self.signer));
            let reply = request.clone().send(&store, &self.plan.config, self.identity.as_deref(), PROBE_LIMIT).await?;
            // If a migration has moved the documents out of ZooKeeper, nothing was written: they are in the topic, or a
            // child process completes their move.
            if !session.is_left() {
                return Ok(reply);
            }
        }
        if let (Some(store), SharedRequest::Exchange(_)) = (&self.topic, &request) {
            let begun = Instant::now();
            let limit =
                if self.was_exchange_slow.load(Ordering::Relaxed) { limits::SLOW_REQUEST } else { EXCHANGE_LIMIT };
            let reply =
                timeout(limit + MARGIN, request.send(store, &self.plan.config, self.identity.as_deref(), limit)).await;
            self.was_exchange_slow.store(begun.elapsed() >= EXCHANGE_LIMIT / 2, Ordering::Relaxed);
            self.child.remember(store.brokers());
            return reply.map_err(|_| "no response in time".to_owned())?;
        }
        let life = self.identity.as_ref().map(|identity| identity.life.clone()).unwrap_or_default();
        let child = self.child.clone();
        spawn_blocking(move || child.shared(life, request)).await.map_err(|error| error.to_string())?
    }
}

/// The value of [`SharedDocuments::topic`]. It connects at the first request.
pub(super) fn topic_of(config: &Config) -> Option<Arc<Store>> {
    config.with_live_zookeeper().is_none().then(|| Arc::new(Store::of(config)))
}

/// Why `reply` is not the one that was asked for.
fn failure(reply: Result<SharedReply, String>) -> String {
    reply.err().unwrap_or_else(|| OTHER_REPLY.to_owned())
}

impl SharedRequest {
    /// Sends the request to `store`. `me` is the identity of this node, or the reason why it is unknown.
    async fn send(
        self,
        store: &Store,
        config: &Config,
        me: Result<&NodeIdentity, &String>,
        limit: Duration,
    ) -> Result<SharedReply, String> {
        let node = &config.this_node().name;
        let done = |result: Result<(), StoreError>| SharedReply::Done(result.map_err(|error| error.to_string()));
        Ok(match self {
            SharedRequest::Exchange(presence) => {
                SharedReply::State(store.exchange::<UpgradeDoc, ApplyDoc>(me?, &presence, limit).await)
            }
            SharedRequest::Lock { reason, roll, batch } => {
                SharedReply::Taken(store.share_lock(me?, &reason, &roll, &batch, limit).await)
            }
            SharedRequest::Unlock => done(store.release_lock(me?, limit).await),
            SharedRequest::RecordStep { id, mark, note } => {
                SharedReply::Recorded(record_step(store, config, me?, &id, &mark, &note, limit).await)
            }
            SharedRequest::Token { reason } => {
                // A topic that is too slow for a write can still show that another node has the token.
                let (taken, holder) =
                    tokio::join!(store.take_token(node, &reason, limit), store.last_token_holder(limit));
                SharedReply::Taken(match (taken, holder.filter(|holder| holder != node.as_str())) {
                    (TokenOutcome::Unreadable(_), Some(holder)) => TokenOutcome::Taken(holder),
                    (taken, _) => taken,
                })
            }
            SharedRequest::Notify(Notification::ReleaseToken) => done(store.release_token(node, limit).await),
            SharedRequest::Notify(Notification::OrderClusterStop { by, because }) => {
                done(store.order_cluster_stop(&by, &because, limit).await.map(drop))
            }
            SharedRequest::Notify(Notification::WithdrawClusterStop) => {
                done(store.withdraw_cluster_stop(limit).await.map(drop))
            }
        })
    }
}

/// Records a result of this node's step in a rolling restart. If the step changes the release of this node, the new
/// release is on disk before the step counts as begun, so that the node also starts with it after a power failure.
async fn record_step(
    store: &Store,
    config: &Config,
    me: &NodeIdentity,
    id: &str,
    result: &StepResult,
    note: &StepNote,
    limit: Duration,
) -> MarkOutcome {
    if *result != StepResult::Began {
        return store.mark_roll(me, id, result, note, limit).await;
    }
    let roll = match store.read_roll(limit).await {
        Ok(Some(roll)) if roll.id == id => roll,
        Ok(_) => return store.mark_roll(me, id, result, note, limit).await,
        Err(error) => return MarkOutcome::Unread(error.to_string()),
    };
    match refusal_of_step(config, store, &roll).await {
        Ok(None) => {}
        Ok(Some(refusal)) => return refusal,
        Err(error) => return MarkOutcome::Unread(error.to_string()),
    }
    let Some(release) = roll.release_of(&me.node).cloned() else {
        return store.mark_roll(me, id, result, note, limit).await;
    };
    if let Some((config, migration)) = release.migration.clone().map(|migration| (config.clone(), migration))
        && let Ok(Err(reason)) = spawn_blocking(move || logins::check_step(&config, &migration)).await
    {
        return MarkOutcome::Refused(reason);
    }
    if let Err(reason) = may_enter(config, &release).await {
        return MarkOutcome::Refused(reason);
    }
    let before = chosen_release(config);
    if let Err(error) = choose(config, Some(release)).await {
        return MarkOutcome::Refused(format!("cannot write {}: {error}", chosen_file(config).display()));
    }
    let outcome = store.mark_roll(me, id, result, note, limit).await;
    if matches!(outcome, MarkOutcome::Refused(_)) {
        // If this fails too, the node uses the new release after its next restart, which does no harm.
        let _ = choose(config, before).await;
    }
    outcome
}

/// Runs in the child process: sends the request of the supervisor whose process `life` identifies.
pub async fn fulfil(
    config: &Config,
    store: &Store,
    life: String,
    request: SharedRequest,
    limit: Duration,
) -> Result<SharedReply, String> {
    request.send(store, config, NodeIdentity::here(config, life).as_ref(), limit).await
}
