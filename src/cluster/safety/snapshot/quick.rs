//! The snapshot for people. It writes nothing and does not wait for one slow node, so the safety check must not use it.
//!
//! What any broker can tell has the whole time limit, because it grows with the cluster. What only one process can tell
//! has a "patience", which grows with the time that the quickest broker needs for a small request.
//!
//! Effects: sends requests to brokers, ZooKeeper servers and controllers; the clock for time limits.

use std::time::Duration;

use tokio::time::timeout;

use crate::client::kafka::bootstrap::{HEAD_START, ask_either, quickest_metadata, with_fresh_broker};
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::requests::Reassigning;
use crate::client::zookeeper::znode::{APPLY, LOCK, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::safety::plain::Supervision;
use crate::cluster::safety::verdict::{ClusterSnapshot, MemberSeen};
use crate::cluster::safety::zookeeper_topics;
use crate::cluster::store::stale_read::StaleRead;
use crate::cluster::store::{CLUSTER_STOP, REQUEST_TIMEOUT, Registered, Store};
use crate::config::{Config, Node};
use crate::machine::deadline::Deadline;
use crate::model::BrokerId;

use super::{
    add_members, add_registered, add_store_error, add_topics, brokers, confirm_topics, deciding, hidden_topics,
    members, min_insync, reassigning, set_aside_left,
};

/// With this patience a command ends within 3 s.
const LEAST_PATIENCE: Duration = Duration::from_secs(2);
const MOST_PATIENCE: Duration = Duration::from_secs(5);
/// A process is slow if it takes so many times as long as the quickest broker.
const SLOWER: u32 = 6;
/// The time for a request that begins when the patience has ended.
const LAST_REQUEST: Duration = Duration::from_millis(300);
const LATE: &str = "a broker does not respond in time";

pub(crate) struct QuickSnapshot {
    pub view: ClusterSnapshot,
    /// If not, `view` counts all brokers as registered.
    pub knows_brokers: bool,
    /// With all documents but the restart token.
    pub shared: StaleRead,
}

/// What the quorum members and the brokers have replied, besides the topics.
struct Replies {
    members: Vec<MemberSeen>,
    /// The brokers in current metadata.
    live: Option<Vec<BrokerId>>,
    patience: Deadline,
}

pub(crate) async fn read(config: &Config, store: &Store, supervision: Supervision, limit: Duration) -> QuickSnapshot {
    let deadline = Deadline::after(limit);
    let mut view = ClusterSnapshot::default();
    let deciding = deciding(config).await;
    let (replies, shared) = tokio::join!(
        Box::pin(ask_nodes(config, deciding, deadline, &mut view)),
        Box::pin(store.stale_read(&[LOCK, ROLL, UPGRADE, APPLY, WATCHDOG, CLUSTER_STOP], limit.min(REQUEST_TIMEOUT)))
    );
    let shared = match supervision {
        Supervision::KafkaNode => shared,
        Supervision::Plain => shared.before_takeover(),
    };
    confirm_topics(config, deciding, store, shared.presences.is_ok(), deadline, &mut view).await;
    add_members(&mut view, deciding, replies.members, replies.patience.left().max(LAST_REQUEST)).await;
    add_shared(&mut view, config, supervision, &shared);
    let registered = match deciding.uses_controllers() {
        true => replies.live,
        false => shared.presences.is_ok().then(|| shared.brokers.clone()),
    };
    view.brokers = brokers(config, |broker| registered.as_ref().is_none_or(|all| all.contains(&broker)));
    set_aside_left(&mut view, config);
    QuickSnapshot { view, knows_brokers: registered.is_some(), shared }
}

pub(super) fn add_shared(view: &mut ClusterSnapshot, config: &Config, supervision: Supervision, shared: &StaleRead) {
    let registered = Registered {
        brokers: Vec::new(),
        online: shared.current().map(|it| it.nodes.clone()).unwrap_or_default(),
        lock: shared.document(LOCK).unwrap_or_default(),
        cluster_stop: shared.document(CLUSTER_STOP).unwrap_or_default(),
    };
    add_registered(view, config, registered);
    if let Err(error) = shared.current() {
        view.nodes.clear();
        if supervision == Supervision::Plain && config.uses_controllers() {
            // Their topic does not exist in most such clusters, so its name would mislead.
            view.unread.push(format!("it is unknown whether other nodes run kafka-node: {error}"));
        } else {
            add_store_error(view, config, &error);
        }
    } else if let Err(error) = shared.document(LOCK) {
        view.unread.push(format!("the maintenance lock and the other shared documents are unknown: {error}"));
    }
}

async fn ask_nodes(config: &Config, deciding: &Config, deadline: Deadline, view: &mut ClusterSnapshot) -> Replies {
    if deciding.this_node().loopback_listener().is_some() {
        let patience = Deadline::after(LEAST_PATIENCE);
        let (members, read) =
            tokio::join!(members(config, LEAST_PATIENCE), zookeeper_topics::read_topics(deciding, deadline, view));
        view.unread.extend(read.err());
        return Replies { members, live: None, patience };
    }
    let pace = pace(deciding, deadline.left().min(REQUEST_TIMEOUT)).await;
    let slow = pace.clone().unwrap_or_default() * SLOWER;
    let patience = Deadline::after(slow.clamp(LEAST_PATIENCE, MOST_PATIENCE)).min(deadline);
    let topics = async {
        let current = current_brokers(deciding, patience).await?;
        pace?;
        read_topics(deciding, current, patience, deadline, view).await
    };
    let (members, live) = tokio::join!(members(config, patience.left()), topics);
    view.unread.extend(live.clone().err());
    Replies { members, live: live.ok(), patience }
}

/// How long the quickest broker takes for a login and a small request.
async fn pace(config: &Config, limit: Duration) -> Result<Duration, String> {
    let deadline = Deadline::after(limit);
    quickest_metadata(config, Some(&[]), deadline).await.map_err(|error| error.to_string())?;
    Ok(limit.saturating_sub(deadline.left()))
}

/// Tells whether the broker of a node has current metadata.
async fn current_brokers(config: &Config, patience: Deadline) -> Result<impl Fn(&Node) -> bool, String> {
    let mut quorum = None;
    if config.uses_controllers() {
        let leader = quorum::leader(&Controller::all(config), patience.left()).await;
        if leader.is_none() && patience.is_over() {
            return Err("no controller is active, or it is slow, so the brokers and partitions are unknown; run kafka-node why on the nodes with a controller".to_owned());
        }
        quorum = Some(with_fresh_broker(config, leader.map(|(_, state)| state))?);
    }
    Ok(move |node: &Node| quorum.as_ref().is_none_or(|state| state.is_fresh(node.broker.0)))
}

/// Returns the brokers in the metadata.
async fn read_topics(
    config: &Config,
    wanted: impl Fn(&Node) -> bool,
    patience: Deadline,
    deadline: Deadline,
    view: &mut ClusterSnapshot,
) -> Result<Vec<BrokerId>, String> {
    let ask = |mut client: BrokerClient| async move {
        let before = deadline.left();
        let cluster = client.metadata(None, deadline.left()).await?;
        let min_insync = min_insync(&client, &cluster, deadline).await;
        Ok((client, cluster, min_insync, before.saturating_sub(deadline.left())))
    };
    let answer = ask_either(config, deadline, HEAD_START, wanted, ask).await;
    let (client, cluster, min_insync, took) = answer.map_err(|error| error.to_string())?;
    let limit = patience.left().max(took * 2).max(LAST_REQUEST);
    let (moves, hidden) = tokio::join!(
        timeout(limit, reassigning(client.connector(), &cluster, deadline)),
        timeout(limit, hidden_topics(client.connector(), &cluster, config.this_node().broker, deadline))
    );
    view.unread.extend(hidden.unwrap_or_else(|_| Some(format!("it is unknown whether topics are hidden: {LATE}"))));
    let moves = moves.unwrap_or_else(|_| Err(LATE.to_owned())).unwrap_or_else(|error| {
        view.unread.push(format!("the partition reassignments are unknown: {error}"));
        Reassigning::new()
    });
    if config.uses_zookeeper() {
        view.controller = cluster.controller;
    }
    let live = cluster.brokers.keys().copied().collect();
    add_topics(view, client, cluster, min_insync, &moves, deadline).await;
    Ok(live)
}
