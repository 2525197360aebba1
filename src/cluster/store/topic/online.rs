//! Writes and reads the presences in their two logs. `cluster::store::presences` says why there are two, and decides
//! which of them counts.
//!
//! Effects: reads and writes Kafka topics; the clock.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::client::connection::dial;
use crate::cluster::documents::identity::{self, NodeIdentity};
use crate::cluster::documents::presence::{self, OnlineNode, age};
use crate::cluster::store::StoreError;
use crate::cluster::store::last_known::{LastPresences, since};
use crate::cluster::store::presences::{Copies, LASTS, Presences, TIME, align, copy, latest, previous};
use crate::cluster::store::tail::Fold;
use crate::config::{Config, Node};
use crate::logs::lock;
use crate::machine::clock::unix_millis;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Code, Moment, NodeName, Presence};

use super::log::{Log, LogError};
use super::route::Leaders;
use super::{NOW, PRESENCE_TOPIC, TOPIC};

pub(super) const FALLBACK: i32 = 1;
/// A first read goes back this many records for each node: more than it writes until a presence expires.
const RECENT_PER_NODE: i64 = 16;
/// Commands write records too.
const LEAST_RECENT: i64 = 500;
/// How long a topic on which a right is missing is left alone. A broker logs each denial.
const DENIAL_LASTS: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Online {
    own: Log<Presences>,
    fallback: Log<Presences>,
    origin: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    copies: Copies,
    /// Whether the last presence went only to the fallback partition; `None` before the first.
    fell_back: Option<bool>,
    /// The last presence, and when it expires. A log that cannot be read must not reset its age.
    written: Option<(String, Deadline)>,
    denied_until: Option<Deadline>,
}

impl Online {
    pub(super) fn new(config: &Config) -> Online {
        let recent = Some(LEAST_RECENT.max(RECENT_PER_NODE * config.nodes.len() as i64));
        let (own, fallback) = (Log::new(PRESENCE_TOPIC, 0, recent), Log::new(TOPIC, FALLBACK, recent));
        Online { own, fallback, origin: Instant::now(), state: Mutex::default() }
    }

    /// Publishes the presence of this node, and since when it has been the same. Returns those of the other nodes.
    pub(super) async fn publish(
        &self,
        leaders: &Leaders<'_>,
        me: &NodeIdentity,
        presence: &Presence,
    ) -> Result<Vec<(NodeName, Vec<u8>)>, StoreError> {
        let (own, writes_own) = match self.has_own(leaders) {
            true => match self.own.read(leaders, patience(leaders)).await {
                Ok(own) => (Some(own), true),
                Err(failed) => (None, self.note(failed).is_late && would_sync_on_slow_broker(leaders).await),
            },
            false => (None, false),
        };
        let fallback = match writes_own {
            true => self.fallback.read(leaders, patience(leaders)).await.ok(),
            false => Some(self.fallback.read(leaders, leaders.deadline).await?),
        };
        let (has_own, has_fallback) = (own.is_some(), fallback.is_some());
        let (mut own, mut fallback) = (own.unwrap_or_default(), fallback.unwrap_or_default());
        let usable = self.has_own(leaders).then_some(&own);
        let record = {
            let state = lock(&self.state);
            let previous = previous(usable, &fallback, state.fell_back, &me.node).map(|it| (it.value.as_str(), it.at));
            let remembered = state.written.as_ref().filter(|(_, expires)| !has_own && !expires.is_over());
            let remembered = remembered.and_then(|(record, _)| Some((record.as_str(), since(record)?)));
            identity::presence_record(me, presence, previous.or(remembered))
        };
        let (key, nodes) = (me.node.as_str(), &leaders.route.config.nodes);
        let detour = detour(leaders);
        let deadline = if detour.is_some() { patience(leaders) } else { leaders.deadline };
        let has_slow_disk = |node: &Node| {
            let entry = latest(&own, &fallback, &node.name).map(|(entry, _)| &entry.value);
            let text = if node.name == me.node { Some(&record) } else { entry };
            let online = text.and_then(|it| presence::parse(node.name.clone(), it.as_bytes(), Duration::ZERO).ok());
            online.is_some_and(|it| it.facts.shortages.iter().any(|it| it.code == Code::DiskSlow))
        };
        let spares_slow_disks =
            |brokers: &[BrokerId]| !nodes.iter().any(|node| brokers.contains(&node.broker) && has_slow_disk(node));
        let written = match writes_own {
            true => match self.own.write(leaders, deadline, &[(key, &record)]).await {
                // The leader appends it nevertheless, and `stale_read` finds it. A fallback would sync a slow disk.
                Err(failed) if failed.is_late && !detour.is_some_and(spares_slow_disks) => return Err(failed.into()),
                written => Some(written.map_err(|failed| self.note(failed))),
            },
            false => None,
        };
        let is_written = matches!(written, Some(Ok(_)));
        if !is_written && let Err(failed) = self.fallback.write(leaders, leaders.deadline, &[(key, &record)]).await {
            return Err(written.and_then(Result::err).unwrap_or(failed).into());
        }
        let is_copied = {
            let (mut state, now) = (lock(&self.state), Moment::from_origin(self.origin.elapsed()));
            (state.fell_back, state.written) = (Some(!is_written), Some((record.clone(), Deadline::after(LASTS))));
            let readers = nodes.iter().filter(|node| !node.leaves).map(|node| &node.name);
            is_written && has_own && has_fallback && state.copies.are_needed(now, readers, &own, &fallback)
        };
        // If the partition takes no write, the nodes that need the copy cannot decide anything either.
        let lacks_copy =
            is_copied && self.fallback.write(leaders, leaders.deadline, &[(key, &copy(&record))]).await.is_err();
        if lacks_copy || !has_fallback || (!is_written && self.has_own(leaders)) {
            // The leader may only be missing on the listener of the kept connections.
            leaders.route.forget();
        }
        align(&mut own, &mut fallback, is_written);
        let others = nodes.iter().filter(|node| node.name != me.node).filter_map(|node| {
            Some((node.name.clone(), latest(&own, &fallback, &node.name)?.0.value.clone().into_bytes()))
        });
        Ok(others.collect())
    }

    /// The supervisors that are online. A write to each log proves that it is current, and tells its time.
    pub(super) async fn nodes(
        &self,
        leaders: &Leaders<'_>,
    ) -> Result<Vec<(NodeName, Result<OnlineNode, String>)>, StoreError> {
        let own = match self.has_own(leaders) {
            true => {
                Some(self.own.append(leaders, patience(leaders), TIME, "").await.map_err(|failed| self.note(failed)))
            }
            false => None,
        };
        let (marker, own, failed) = match own {
            Some(Ok((own, _))) => (TIME, own, None),
            Some(Err(failed)) if !failed.is_denied => (NOW, Presences::default(), Some(failed)),
            Some(Err(_)) | None => (NOW, Presences::default(), None),
        };
        let fallback = self.fallback.append(leaders, leaders.deadline, marker, "").await;
        let (nodes, mut online) = (&leaders.route.config.nodes, Vec::new());
        let is_up = |broker| leaders.metadata.brokers.contains_key(&broker);
        let is_complete = fallback.as_ref().is_ok_and(|(log, _)| log.is_complete(nodes, is_up));
        if let Some(failed) = failed.filter(|_| !is_complete) {
            return Err(failed.into());
        }
        let (fallback, _) = fallback?;
        for node in nodes {
            if let Some((entry, now)) = latest(&own, &fallback, &node.name) {
                let lasting = age(now, since(&entry.value).unwrap_or(entry.at));
                let parsed = presence::parse(node.name.clone(), entry.value.as_bytes(), lasting);
                online.push((node.name.clone(), parsed.map(|it| OnlineNode { stored_at: Some(entry.at), ..it })));
            }
        }
        Ok(online)
    }

    /// As [`Online::nodes`], without a write.
    pub(super) async fn stale_read(&self, leaders: &Leaders<'_>) -> Result<LastPresences, StoreError> {
        let config = &leaders.route.config;
        let own = async { if self.has_own(leaders) { Some(self.own.stale_read(leaders).await) } else { None } };
        let (own, fallback) = match tokio::join!(own, self.fallback.stale_read(leaders)) {
            (Some(Ok(own)), fallback) => (own, fallback.unwrap_or_default()),
            (Some(Err(failed)), Ok(fallback)) if !failed.is_denied => {
                let is_up = |broker| leaders.metadata.brokers.contains_key(&broker);
                if !Presences::of_all(&fallback).is_complete(&config.nodes, is_up) {
                    return Err(failed.into());
                }
                (Vec::new(), fallback)
            }
            (Some(Err(_)) | None, fallback) => (Vec::new(), fallback?),
        };
        let nodes = Vec::from_iter(config.nodes.iter().map(|node| node.name.clone()));
        Ok(LastPresences::of([&own, &fallback], &nodes, &config.this_node().name, unix_millis()))
    }

    /// Whether the topic of the presences exists, and this node may use it.
    fn has_own(&self, leaders: &Leaders<'_>) -> bool {
        leaders.has_presence_topic() && lock(&self.state).denied_until.is_none_or(Deadline::is_over)
    }

    fn note(&self, failed: LogError) -> LogError {
        if failed.is_denied {
            lock(&self.state).denied_until = Some(Deadline::after(DENIAL_LASTS));
        }
        failed
    }
}

/// One log is enough, so a broker that hangs must leave time for the other one.
fn patience(leaders: &Leaders<'_>) -> Deadline {
    Deadline::after(leaders.deadline.left() / 2)
}

/// The brokers of the fallback partition, unless they include all for which a write of a presence waits.
fn detour<'a>(leaders: &'a Leaders<'_>) -> Option<&'a [BrokerId]> {
    let brokers = &leaders.seen(TOPIC, FALLBACK)?.in_sync;
    leaders.seen(PRESENCE_TOPIC, 0)?.in_sync.iter().any(|it| !brokers.contains(it)).then_some(brokers)
}

/// After a late read of the presences' own topic: whether its leader also has the fallback partition, and is only slow.
/// If its kernel accepts no connection, this node may be cut off from it, and needs the fallback.
async fn would_sync_on_slow_broker(leaders: &Leaders<'_>) -> bool {
    let Some(leader) = leaders.seen(PRESENCE_TOPIC, 0).and_then(|it| it.leader) else { return false };
    let Some(address) = leaders.metadata.brokers.get(&leader) else { return false };
    let has_fallback = leaders.seen(TOPIC, FALLBACK).is_some_and(|it| it.replicas.contains(&leader));
    has_fallback && matches!(timeout(leaders.deadline.left() / 4, dial::connect(address)).await, Ok(Ok(_)))
}
