//! Stores the shared documents (maintenance lock and others) and the state that each supervisor publishes (its
//! "presence") as znodes under `/kafka-node`. `store` calls the functions of [`ZooKeeperSession`] in this file.
//!
//! - Lock, roll, upgrade, apply and watchdog are persistent znodes, written on the version that was read. Each is first
//!   created empty, so its version 0 never has content. If a person deletes the znode and it is created again,
//!   ZooKeeper therefore refuses a write that is based on a version from before the deletion.
//! - The order to stop all nodes is a new znode each time, because the number of an order is the transaction that
//!   created the znode (`czxid`). Its signature covers that number, so it is written a second time.
//! - The restart token is an ephemeral znode: if its holder crashes, the token expires with the session.
//! - A presence is an ephemeral znode at `/kafka-node/nodes/NAME`. It is written only when it changes, so the age of
//!   the znode shows how long the state has been the same. If an earlier session of the same node left a presence, it
//!   is replaced and its age starts again, because it is unknown whether the node was healthy in between.
//! - The facts of a presence are a second ephemeral znode, `/kafka-node/nodes/.facts-NAME`, so that they do not reset
//!   that age. All releases skip names with a dot when they list the nodes.
//! - No transaction of several operations creates a znode. While an ensemble is being upgraded, a server of ZooKeeper
//!   3.5 skips such a transaction without an error if a newer leader has logged it, and from then on its data differs
//!   from that of the other servers.
//!
//! Effects: reads and writes ZooKeeper.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use kafka_node_core::space::quota_requests::MARKER;
use zookeeper_client::{Client, CreateMode, Error, Stat};

use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::session::{IDS, ZooKeeperSession};
use crate::client::zookeeper::znode::{APPLY, HOME, LOCK, NODES, ROLL, UPGRADE, WATCHDOG, Znode, created, make, read};
use crate::cluster::documents::identity::{self, NodeIdentity};
use crate::cluster::documents::json;
use crate::cluster::documents::presence::{self, OnlineNode, age};
use crate::cluster::documents::signature::{Place, Signature};
use crate::machine::clock::unix_millis;
use crate::model::{BrokerId, NodeFacts, NodeName, Presence, Witness};

use super::handover::has_moved;
use super::last_known::LastPresences;
use super::stale_read::StaleRead;
use super::{CLUSTER_STOP, Document, FollowedDocuments, Registered, StoreError, TOKEN};

/// How often a change is tried, each time with a new read, if other nodes change the same znode at the same time.
const TRIES: usize = 5;

impl From<Znode> for Document {
    fn from(Znode { data, stat }: Znode) -> Document {
        let place = |stat: Stat| Place { origin: stat.czxid.to_string(), version: stat.version.cast_unsigned().into() };
        let (number, place) = (stat.map(|stat| stat.czxid), stat.map(place).unwrap_or_default());
        Document { text: data, number, place, ..Document::default() }
    }
}

impl ZooKeeperSession {
    pub(crate) async fn change<T>(
        &self,
        limit: Duration,
        path: &'static str,
        edit: impl Fn(&Document) -> Result<(Option<String>, T), StoreError>,
    ) -> Result<T, StoreError> {
        let edit = &edit;
        let changed = self.retry(limit, path, |client| async move {
            // All requests are sent at once. Without `sync`, a server that lags behind would return an old document, or
            // none.
            let (synced, home, current) = (client.sync(path), client.check_stat(HOME), read(&client, path));
            let moved = has_moved(&client); // must be read after the document, see `handover`
            synced.await?;
            let (home, current) = (home.await?, current.await?);
            let edited = edit(&current.clone().into());
            let deletes = matches!(&edited, Ok((Some(text), _)) if text.is_empty());
            if !deletes {
                self.check_moved(moved.await)?;
            }
            let (text, answer) = edited?;
            if let Some(text) = text {
                write(&client, path, home, current, text.as_bytes(), self.protects()).await?;
            }
            Ok(answer)
        });
        changed.await
    }

    /// As long as nothing changes, this costs one round trip with at most eleven requests and no write, except
    /// that the time in the facts is renewed every few minutes. The presence exists as long as this session.
    /// If this fails, the old presence may still be there.
    pub(crate) async fn announce(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        limit: Duration,
    ) -> Result<FollowedDocuments, StoreError> {
        let state = Presence { facts: None, ..presence.clone() };
        let (path, line) = (presence_path(&me.node), identity::presence_json(me, &state, None));
        let facts = &presence.facts.as_ref().map(|facts| (facts_path(&me.node), json::render(facts)));
        let needs_others = !presence.silent.is_empty() || presence.status == Presence::STOPPING;
        let (path, line) = (path.as_str(), line.as_str());
        let announced = self.retry(limit, path, |client| async move {
            // All requests are sent at once. `sync` makes a server that lags behind catch up before it reads.
            let synced = client.sync(LOCK);
            let (published, lock) = (read(&client, path), read(&client, LOCK));
            let (roll, upgrade, cluster_stop) =
                (read(&client, ROLL), read(&client, UPGRADE), read(&client, CLUSTER_STOP));
            let (apply, watchdog) = (read(&client, APPLY), read(&client, WATCHDOG));
            let facts = facts.as_ref().map(|(path, line)| (read(&client, path), path, line));
            let marker = format!("/config/clients/{MARKER}");
            let brake = read(&client, &marker);
            let moved = has_moved(&client);
            synced.await?;
            let (published, lock, roll, cluster_stop) =
                (published.await?, lock.await?, roll.await?, cluster_stop.await?);
            let (upgrade, apply, watchdog) = (upgrade.await?.into(), apply.await?.into(), watchdog.await?.into());
            self.check_moved(moved.await)?;
            let is_outdated = |znode: &Znode, line: &str| {
                owner(znode) != Some(client.session_id().0) || znode.data != line.as_bytes()
            };
            if is_outdated(&published, line) {
                write_presence(&client, path, published.stat, line, self.protects()).await?;
                // The presence is written. The next try reads the documents.
                return Err(StoreError::Conflict);
            }
            if let Some((published, path, line)) = facts
                && let Ok(published) = published.await
                && (owner(&published) != Some(client.session_id().0) || !has_facts(&published, presence))
            {
                // The documents matter more than the facts. The next exchange tries again.
                let _ = write_presence(&client, path, published.stat, line, self.protects()).await;
            }
            let others = match cluster_stop.stat {
                Some(_) => with_starts(&client, others(&client, &me.node).await?).await?,
                None if needs_others => others(&client, &me.node).await?,
                None => Vec::new(),
            };
            let brake = brake.await.ok().and_then(|znode| ConfigZnode::parse(&marker, &znode.data).ok());
            Ok(FollowedDocuments {
                is_braked: brake.is_some_and(|it| !it.config.is_empty()),
                lock: lock.into(),
                roll: roll.into(),
                cluster_stop: cluster_stop.into(),
                upgrade,
                apply,
                watchdog,
                others,
            })
        });
        announced.await
    }

    pub(crate) async fn registered(&self, limit: Duration) -> Result<Registered, StoreError> {
        let registered = self.ask_with(limit, |client| async move {
            client.sync(IDS).await?;
            let (names, order, lock) = (client.list_children(IDS), read(&client, CLUSTER_STOP), read(&client, LOCK));
            self.check_moved(has_moved(&client).await)?;
            let brokers = broker_ids(names.await)?;
            let (cluster_stop, lock) = (order.await?.into(), lock.await?.into());
            Ok(Registered { brokers, online: online_nodes(&client, Clock::OfLeader).await?, lock, cluster_stop })
        });
        registered.await
    }

    pub(super) async fn stale_read(&self, paths: &[&'static str], limit: Duration) -> Result<StaleRead, StoreError> {
        let stale_read = self.ask_with(limit, |client| async move {
            // All requests are sent at once.
            let synced = client.sync(IDS);
            let names = client.list_children(IDS);
            let znodes: Vec<_> = paths.iter().map(|path| (*path, read(&client, path))).collect();
            self.check_moved(has_moved(&client).await)?;
            synced.await?;
            let mut documents = BTreeMap::new();
            for (path, znode) in znodes {
                documents.insert(path, znode.await?.into());
            }
            let presences = LastPresences { nodes: online_nodes(&client, Clock::Own).await?, silence: None };
            Ok(StaleRead {
                brokers: broker_ids(names.await)?,
                presences: Ok(presences),
                documents: Ok(documents),
                lacks_topic: false,
            })
        });
        stale_read.await
    }

    /// Runs `attempt` within `limit`. It reads the znode at `path` and writes on the version that it read. If another
    /// node was faster, it runs again.
    async fn retry<T, F>(&self, limit: Duration, path: &str, attempt: impl Fn(Client) -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let attempt = &attempt;
        let answer = self.ask_with(limit, |client| async move {
            for _ in 0..TRIES {
                match attempt(client.clone()).await {
                    Err(StoreError::NoNode | StoreError::Conflict) => {}
                    answer => return answer,
                }
            }
            Err(StoreError::Failed(format!(
                "another client changed {path} during each of {TRIES} attempts to write it; try again"
            )))
        });
        answer.await
    }
}

/// Writes the document if no other node has changed it since it was read. `current` is its znode and `home` is
/// [`HOME`], read before it.
async fn write(
    client: &Client,
    path: &str,
    home: Option<Stat>,
    Znode { data, stat: current }: Znode,
    text: &[u8],
    protects: bool,
) -> Result<(), StoreError> {
    let [before, after] = [&data, text].map(|text| Signature::detach(text).map(|(text, _)| text));
    let is_only_new_signature = after.is_some() && before == after && current.is_some_and(|stat| stat.version == 0);
    let mode = match path {
        TOKEN => CreateMode::Ephemeral,
        CLUSTER_STOP if !is_only_new_signature => CreateMode::Persistent,
        _ => {
            let Some(stat) = current else {
                make(client, HOME, protects).await?;
                make(client, path, protects).await?;
                // The znode now exists. The next try reads its version and writes the document.
                return Err(StoreError::Conflict);
            };
            client.set_data(path, text, Some(stat.version)).await?;
            return Ok(());
        }
    };
    let Some(home) = home else {
        make(client, HOME, protects).await?;
        return Err(StoreError::Conflict);
    };
    // Each new znode starts at version 0, so its version does not show whether it was replaced. Every change therefore
    // first writes HOME, on the version that was read before the znode.
    if let Some(stat) = current {
        let mut writer = client.new_multi_writer();
        writer.add_set_data(HOME, b"", Some(home.version))?;
        writer.add_delete(path, Some(stat.version))?;
        writer.commit().await.map_err(Error::from)?;
        // The next try creates the new znode.
        return if text.is_empty() { Ok(()) } else { Err(StoreError::Conflict) };
    }
    if !text.is_empty() {
        client.set_data(HOME, b"", Some(home.version)).await?;
        // Both requests are sent at once, and executed in this order.
        let mode = created(mode, protects);
        let (created, moved) = (client.create(path, text, &mode), has_moved(client));
        created.await?;
        if !matches!(moved.await, Ok(false)) {
            // The documents have been moved since they were read. The next try finds that out, too.
            client.delete(path, None).await?;
            return Err(StoreError::Conflict);
        }
    }
    // The next try knows the place that the signature must cover.
    if after.is_some() { Err(StoreError::Conflict) } else { Ok(()) }
}

async fn write_presence(
    client: &Client,
    path: &str,
    current: Option<Stat>,
    line: &str,
    protects: bool,
) -> Result<(), Error> {
    let mode = created(CreateMode::Ephemeral, protects);
    let Some(stat) = current else {
        return match client.create(path, line.as_bytes(), &mode).await {
            Err(Error::NoNode) => {
                make(client, HOME, protects).await?;
                make(client, NODES, protects).await?;
                // The next try creates the presence.
                Err(Error::NoNode)
            }
            answer => answer.map(drop),
        };
    };
    if stat.ephemeral_owner == client.session_id().0 {
        return client.set_data(path, line.as_bytes(), Some(stat.version)).await.map(drop);
    }
    // Both requests are sent at once, so that other nodes do not notice the gap.
    let (removed, created) = (client.delete(path, Some(stat.version)), client.create(path, line.as_bytes(), &mode));
    removed.await?;
    created.await.map(drop)
}

/// The presences of all other nodes.
async fn others(client: &Client, me: &NodeName) -> Result<Vec<Witness>, StoreError> {
    let znodes = presences(client).await?;
    let others = znodes.into_iter().filter(|(node, _)| node != me);
    Ok(others.map(|(node, znode)| presence::witness(node, &znode.data)).collect())
}

/// Adds after which order to stop all nodes each of the `others` has started. That is among its facts, which have a znode
/// of their own.
async fn with_starts(client: &Client, mut others: Vec<Witness>) -> Result<Vec<Witness>, StoreError> {
    // All requests are sent at once.
    let reads: Vec<_> = others.iter().map(|other| read(client, &facts_path(&other.node))).collect();
    for (other, znode) in others.iter_mut().zip(reads) {
        let facts: NodeFacts = json::parse(&znode.await?.data, "the facts").unwrap_or_default();
        other.started_after_stop = facts.started_after_stop;
    }
    Ok(others)
}

fn broker_ids(names: Result<Vec<String>, Error>) -> Result<Vec<BrokerId>, Error> {
    match names {
        Err(Error::NoNode) => Ok(Vec::new()), // no broker has ever registered in this cluster
        names => Ok(names?.iter().filter_map(|name| name.parse().ok()).map(BrokerId).collect()),
    }
}

/// The clock that tells the age of a znode.
enum Clock {
    /// Exact, but it costs a write.
    OfLeader,
    Own,
}

/// The supervisors that are online, with the age of their state.
async fn online_nodes(
    client: &Client,
    clock: Clock,
) -> Result<Vec<(NodeName, Result<OnlineNode, String>)>, StoreError> {
    let znodes = presences(client).await?;
    if znodes.is_empty() {
        return Ok(Vec::new());
    }
    let facts: Vec<_> = znodes.iter().map(|(node, _)| read(client, &facts_path(node))).collect();
    // The time is read last, so no znode that was read can be newer.
    let now = match clock {
        Clock::OfLeader => now(client).await?,
        Clock::Own => unix_millis(),
    };
    let age = |znode: &Znode| age(now, znode.stat.map_or(now, |stat| stat.mtime));
    let mut online = Vec::new();
    for ((node, presence), facts) in znodes.into_iter().zip(facts) {
        // Those of another session were left by an earlier supervisor.
        let facts = facts.await.ok().filter(|facts| owner(facts) == owner(&presence));
        let stored_at = facts.as_ref().and_then(|facts| Some(facts.stat?.mtime));
        let facts = facts.and_then(|facts| json::parse(&facts.data, "the facts").ok()).unwrap_or_default();
        let parsed = presence::parse(node.clone(), &presence.data, age(&presence));
        online.push((node, parsed.map(|parsed| OnlineNode { facts, stored_at, ..parsed })));
    }
    Ok(online)
}

/// Whether the facts in `znode` are as good as those of `presence`.
fn has_facts(znode: &Znode, presence: &Presence) -> bool {
    let stored = json::parse(&znode.data, "the facts").ok();
    presence.facts.as_ref().zip(stored).is_some_and(|(facts, stored)| facts.is_like(&stored))
}

/// The session that has created an ephemeral znode.
fn owner(znode: &Znode) -> Option<i64> {
    znode.stat.map(|stat| stat.ephemeral_owner)
}

/// The znodes of all presences, sorted by node name.
async fn presences(client: &Client) -> Result<Vec<(NodeName, Znode)>, StoreError> {
    let mut names = match client.list_children(NODES).await {
        Err(Error::NoNode) => Vec::new(), // no supervisor has ever been online in this cluster
        names => names?,
    };
    // Skip the facts, the znodes of `now`, and everything else that is not the name of a node.
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    // All requests are sent at once.
    let nodes: Vec<_> =
        names.into_iter().map(NodeName::new).map(|node| (read(client, &presence_path(&node)), node)).collect();
    let mut existing = Vec::new();
    for (znode, node) in nodes {
        let znode = znode.await?;
        // A znode without `stat` was deleted after the list was read.
        if znode.stat.is_some() {
            existing.push((node, znode));
        }
    }
    Ok(existing)
}

/// The current time by the clock of ZooKeeper's leader, in milliseconds since 1970. Decisions use ages by this
/// clock. [`NODES`] must exist.
async fn now(client: &Client) -> Result<i64, Error> {
    let clock = format!("{NODES}/.clock-{:x}", client.session_id().0);
    // All requests are sent at once. Only a write returns the leader's time, whichever server receives it.
    let mode = created(CreateMode::Ephemeral, false);
    let made = client.create(&clock, b"", &mode);
    let (written, removed) = (client.set_data(&clock, b"", None), client.delete(&clock, None));
    made.await?;
    let written = written.await?;
    removed.await.map(|()| written.mtime)
}

pub(crate) fn presence_path(node: &NodeName) -> String {
    format!("{NODES}/{node}")
}

fn facts_path(node: &NodeName) -> String {
    format!("{NODES}/.facts-{node}")
}
