//! Stores the shared documents (maintenance lock and others) for `store` in a cluster without ZooKeeper, in a compacted
//! topic. Its first partition is the log of changes that `cluster::store::claims` evaluates. The state that each
//! supervisor publishes (its "presence") is in a second topic, or else in the second partition (`online`).
//!
//! The first node that does not find the topic creates it (`upkeep`). All in-sync replicas, which are a majority, write
//! each record to disk. So a written record is permanent, and a former leader that does not know about its successor
//! cannot confirm a write. All ages are by the clock of the partition leader.
//!
//! A [`Topic`] keeps its connections (`route`) and what it has read (`log`). The supervisor has one in its own process,
//! so it may send only requests whose replies `client::kafka::shapes` checks.
//!
//! Effects: reads and writes Kafka topics; the clock for time limits; random pauses.

mod log;
mod online;
mod resign;
mod route;
mod upkeep;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::sleep;

use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::requests::Reason;
use crate::client::zookeeper::znode::{APPLY, LOCK, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::documents::identity::{self, NodeIdentity};
use crate::cluster::documents::presence::{age, tells_of_brake, witness};
use crate::cluster::documents::signature::Place;
use crate::config::Config;
use crate::logs::lock;
use crate::machine::clock::unix_millis;
use crate::machine::deadline::{Deadline, poll};
use crate::model::{ActionMode, Presence};

use super::claims::{Claimed, Claims};
use super::origin::signed_nonce;
use super::stale_read::StaleRead;
use super::tail::Fold;
pub(crate) use super::topic_settings::TOPIC;
use super::topic_settings::{PRESENCE_TOPIC, wanted_replicas};
use super::{CLUSTER_STOP, Document, FollowedDocuments, Registered, StoreError, TOKEN};
use log::Log;
use online::Online;
use route::{Leaders, Route};

pub(super) const DOCUMENTS: i32 = 0;
/// The key of a record that is written only to read the log up to it and to learn the current time. No node or document
/// has this name.
const NOW: &str = ".now";
/// The pause between two tries: leaders move, and a new topic is not available at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause doubles up to this, because each try that loses against another node has written a whole document.
const LONGEST_PAUSE: Duration = Duration::from_millis(800);
/// A try with less than the time limit divided by this number may fail only because its time is short.
const RUSHED_DIVISOR: u32 = 4;
/// So many tombstones are much smaller than a segment.
const MOST_TOMBSTONES: usize = 1000;
/// A restart token that is older has expired: its holder renews it every few minutes, so the holder must have crashed.
const TOKEN_LASTS: Duration = Duration::from_secs(660);

/// The shared topics of one cluster.
#[derive(Debug)]
pub struct Topic {
    route: Box<Route>,
    documents: Box<Log<Claims>>,
    online: Box<Online>,
    /// When [`Topic::maintain`] next has to look, and whether the watchdog was off at the last look.
    upkeep: Mutex<Option<(Deadline, ActionMode)>>,
}

/// The current version of the document at `path`, in the cluster with this id.
pub(crate) fn document(claims: &Claims, path: &str, cluster: Option<&str>) -> Document {
    let Claimed { version, text, .. } = claims.current(path);
    let number = (!text.is_empty()).then_some(i64::try_from(version).unwrap_or(i64::MAX));
    let place = Place { origin: cluster.unwrap_or_default().to_owned(), version };
    Document { text: text.into_bytes(), number, place, ..Document::default() }
}

impl From<KafkaError> for StoreError {
    fn from(error: KafkaError) -> StoreError {
        StoreError::Failed(error.to_string())
    }
}

impl Topic {
    pub fn of(config: &Config) -> Topic {
        Topic {
            route: Box::new(Route::new(config)),
            documents: Box::new(Log::new(TOPIC, DOCUMENTS, None)),
            online: Box::new(Online::new(config)),
            upkeep: Mutex::default(),
        }
    }

    pub(crate) fn brokers(&self) -> BTreeMap<i32, String> {
        self.route.brokers()
    }

    /// A connection that no other request uses afterwards.
    pub(super) async fn leader_of_documents(&self, limit: Duration) -> Result<BrokerClient, StoreError> {
        self.route.leaders(Deadline::after(limit)).await?.of(TOPIC, DOCUMENTS)
    }

    /// After a lost connection or a conflict, this function tries again until `limit`, because leaders move.
    pub(crate) async fn change<T>(
        &self,
        limit: Duration,
        path: &str,
        edit: impl Fn(&Document) -> Result<(Option<String>, T), StoreError>,
    ) -> Result<T, StoreError> {
        let deadline = Deadline::after(limit);
        let mut pause = RETRY_PAUSE;
        let mut failure: Option<String> = None;
        let mut earlier = None;
        loop {
            let is_rushed = deadline.left() < limit / RUSHED_DIVISOR;
            let mut answer = self.try_to_change(deadline, path, &edit).await;
            if !is_rushed {
                earlier = answer.as_ref().err().cloned();
            } else if let Some(earlier) = &earlier {
                answer = answer.map_err(|error| with_reason_of(earlier, error));
            }
            if matches!(answer, Err(StoreError::Failed(_))) {
                self.route.forget();
            }
            match answer {
                Err(error @ (StoreError::Conflict | StoreError::NotSent(_) | StoreError::Failed(_)))
                    if deadline.left() > RETRY_PAUSE =>
                {
                    if let StoreError::Failed(reason) = error {
                        failure = Some(reason);
                    }
                    sleep(scattered(pause.min(deadline.left() / 2))).await;
                    pause = LONGEST_PAUSE.min(pause * 2);
                }
                // An earlier try may have written something, and this try may be refused for that reason.
                Err(StoreError::Refused(reason)) if failure.is_some() => return Err(StoreError::Failed(reason)),
                // The last try may have too little time to connect, so an earlier failure says more.
                Err(error @ StoreError::NotSent(_)) => return Err(failure.map_or(error, StoreError::Failed)),
                answer => return answer,
            }
        }
    }

    async fn try_to_change<T>(
        &self,
        deadline: Deadline,
        path: &str,
        edit: impl Fn(&Document) -> Result<(Option<String>, T), StoreError>,
    ) -> Result<T, StoreError> {
        let leaders = self.find(deadline).await?;
        // Without that partition no node sees the others, so this work would wait forever.
        if [APPLY, UPGRADE].contains(&path) {
            leaders.require(TOPIC, online::FALLBACK)?;
        }
        // A former leader would return an old document, but it cannot confirm this write.
        let (claims, now) = self.documents.append(&leaders, deadline, NOW, "").await?;
        // Kafka has no sessions with which the restart token could expire, so it expires by its age.
        let expired = path == TOKEN && age(now, claims.current(path).at) >= TOKEN_LASTS;
        let (text, answer) =
            edit(&if expired { Document::default() } else { document(&claims, path, leaders.cluster()) })?;
        let Some(text) = text else { return Ok(answer) };
        let nonce = signed_nonce(&identity::nonce().map_err(StoreError::Failed)?, leaders.cluster());
        let Some((key, value)) = claims.next(path, &nonce, &text) else {
            return Err(StoreError::Failed(format!(
                "another program has written {path} with the highest possible version; delete the topic {TOPIC}, \
                 which kafka-node creates again without its locks and unfinished work"
            )));
        };
        let (claims, _) = self.documents.append(&leaders, deadline, &key, &value).await?;
        if !claims.is_current(&key) {
            return Err(StoreError::Conflict);
        }
        let superseded: Vec<_> = claims.superseded().take(MOST_TOMBSTONES).map(|key| (key, "")).collect();
        if !superseded.is_empty() {
            // If this fails, the next node that changes a document removes these records.
            let _ = self.documents.write(&leaders, deadline, &superseded).await;
        }
        Ok(answer)
    }

    /// Reads the documents without writing a record first, so they may be old. That is sufficient here: a node that
    /// bases a decision on them writes first.
    pub(crate) async fn announce(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        limit: Duration,
    ) -> Result<FollowedDocuments, StoreError> {
        let (deadline, was_kept) = (Deadline::after(limit), self.route.is_proven());
        match self.try_to_announce(me, presence, deadline).await {
            // A kept connection may have been closed long ago.
            Err(StoreError::Failed(_)) if was_kept && deadline.left() > limit / 2 => {
                self.try_to_announce(me, presence, deadline).await
            }
            answer => answer,
        }
    }

    async fn try_to_announce(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        deadline: Deadline,
    ) -> Result<FollowedDocuments, StoreError> {
        let leaders = self.find(deadline).await?;
        // A slow leader of the documents must not hold back the presence.
        let (claims, others) =
            tokio::join!(self.documents.read(&leaders, deadline), self.online.publish(&leaders, me, presence));
        let claims = claims.inspect_err(|_| self.route.forget())?;
        let [lock, roll, cluster_stop, upgrade, apply, watchdog] =
            [LOCK, ROLL, CLUSTER_STOP, UPGRADE, APPLY, WATCHDOG].map(|path| document(&claims, path, leaders.cluster()));
        let others = match others.inspect_err(|_| self.route.forget()) {
            // This node must see the order to stop all nodes even if brokers that already stopped for it make the write
            // fail.
            Err(_) if cluster_stop.number.is_some() => Vec::new(),
            others => others?,
        };
        let is_braked = others.iter().any(|(_, presence)| tells_of_brake(presence));
        let others = others.into_iter().map(|(node, presence)| witness(node, &presence)).collect();
        Ok(FollowedDocuments { lock, roll, cluster_stop, upgrade, apply, watchdog, others, is_braked })
    }

    /// The restart token, unless it has expired by this machine's clock. It may be outdated.
    pub(crate) async fn last_token(&self, limit: Duration) -> Option<String> {
        let deadline = Deadline::after(limit);
        let token = self.documents.read(&self.find(deadline).await.ok()?, deadline).await.ok()?.current(TOKEN);
        (!token.text.is_empty() && age(unix_millis(), token.at) < TOKEN_LASTS).then_some(token.text)
    }

    /// Before the first takeover the topic does not exist. If this call creates it, it waits for the leaders.
    pub(crate) async fn registered(&self, limit: Duration) -> Result<Registered, StoreError> {
        let (deadline, was_kept) = (Deadline::after(limit), self.route.is_proven());
        let attempt = async || self.try_registered(deadline).await.inspect_err(|_| self.route.forget());
        match attempt().await {
            Err(StoreError::Conflict) => poll(deadline, RETRY_PAUSE, attempt).await,
            Err(StoreError::Failed(_)) if was_kept && deadline.left() > limit / 2 => attempt().await,
            answer => answer,
        }
    }

    async fn try_registered(&self, deadline: Deadline) -> Result<Registered, StoreError> {
        let leaders = self.find(deadline).await?;
        let claims = self.documents.read(&leaders, deadline).await?;
        let [lock, cluster_stop] = [LOCK, CLUSTER_STOP].map(|path| document(&claims, path, leaders.cluster()));
        let online = match self.online.nodes(&leaders).await {
            // With an order to stop all nodes the other supervisors do not matter, and too few brokers may be left for
            // a write.
            Err(_) if cluster_stop.number.is_some() => Vec::new(),
            online => online?,
        };
        Ok(Registered { brokers: leaders.metadata.brokers.into_keys().collect(), online, lock, cluster_stop })
    }

    /// A topic that does not exist has no documents. The nodes may run all the same.
    pub(super) async fn stale_read(&self, paths: &[&'static str], limit: Duration) -> Result<StaleRead, StoreError> {
        let leaders = self.route.replicas(Deadline::after(limit)).await?;
        if !has_topic(&leaders)? {
            let brokers = wanted_replicas(&self.route.config);
            let reason = format!("the topic {TOPIC} does not exist yet; it is created when {brokers} brokers run");
            return Ok(StaleRead {
                brokers: Vec::new(),
                presences: Err(StoreError::Failed(reason)),
                documents: Ok(BTreeMap::new()),
                lacks_topic: true,
            });
        }
        let documents = async {
            if paths.is_empty() {
                return Ok(BTreeMap::new());
            }
            let claims = Claims::of_all(&self.documents.stale_read(&leaders).await?);
            Ok(paths.iter().map(|path| (*path, document(&claims, path, leaders.cluster()))).collect())
        };
        let (presences, documents) = tokio::join!(self.online.stale_read(&leaders), documents);
        Ok(StaleRead { brokers: Vec::new(), presences, documents, lacks_topic: false })
    }

    pub(crate) async fn maintain(&self, mode: ActionMode, limit: Duration) {
        {
            let mut due = lock(&self.upkeep);
            if due.is_some_and(|(next, last_mode)| !next.is_over() && last_mode == mode) {
                return;
            }
            *due = Some((Deadline::after(upkeep::SOON), mode));
        }
        if let Ok(leaders) = self.find(Deadline::after(limit)).await
            && let Ok(next) = upkeep::maintain(&leaders, mode).await
        {
            *lock(&self.upkeep) = Some((Deadline::after(next), mode));
        }
    }

    /// Finds the topic. If it does not exist, this function creates it, and the next try finds it.
    async fn find(&self, deadline: Deadline) -> Result<Leaders<'_>, StoreError> {
        let leaders = self.route.leaders(deadline).await?;
        if has_topic(&leaders).inspect_err(|_| self.route.forget())? {
            return Ok(leaders);
        }
        self.route.forget();
        Err(upkeep::create_documents(&leaders).await)
    }
}

/// Whether the topic of the documents exists; an error if the broker refuses to tell.
fn has_topic(leaders: &Leaders<'_>) -> Result<bool, StoreError> {
    match leaders.metadata.refused.iter().find(|(topic, _)| topic == TOPIC) {
        Some((_, error)) if !error.is(Reason::UnknownTopicOrPartition) => Err(error.clone().into()),
        Some(_) | None => Ok(leaders.metadata.topics.contains_key(TOPIC)),
    }
}

/// The `error` of a try that had little time, with the reason of an `earlier` one. Its kind stays, because that says
/// whether something may have been written.
fn with_reason_of(earlier: &StoreError, error: StoreError) -> StoreError {
    match error {
        StoreError::Failed(_) => StoreError::Failed(earlier.to_string()),
        StoreError::NotSent(_) => StoreError::NotSent(earlier.to_string()),
        other => other, // a lack of time causes no other error
    }
}

/// Between half of `pause` and all of it, so that two nodes that have collided do not collide again.
fn scattered(pause: Duration) -> Duration {
    pause * (500 + (RandomState::new().hash_one(()) % 500) as u32) / 1000
}
