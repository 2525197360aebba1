//! Gives this node's broker back the leadership of the partitions whose preferred replica it is. Runs in a short-lived
//! process.
//!
//! Effects: sends requests to brokers and ZooKeeper servers; the clock for time limits.

use std::time::Duration;

use tokio::time::sleep;

use crate::client::connection::connector::Connector;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::requests::ClusterMetadata;
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::deadline::Deadline;

use super::snapshot::{ask_controller, correct_isrs, hidden_topics};
use super::zookeeper_topics;

/// How many partitions get a new leader at a time. A broker needs 10 to 130 ms to become the leader of one partition,
/// and handles them one after the other. Until then, clients cannot write to these partitions.
pub(crate) const ELECTED_AT_ONCE: usize = 4;
/// If a new leader is not ready after this time, continue with the next partitions.
pub(crate) const NEW_LEADER_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two checks whether the new leader is ready.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// Makes this node's broker the leader of the partitions whose preferred replica it is, a few at a time, as far as
/// `limit` allows. A node does this after it was down. Returns how many partitions got a new leader: none if the
/// operator has forbidden that.
///
/// Partitions whose preferred replica is not in sync keep their leader. Returns an error only if partitions needed a
/// new leader and none got one.
pub async fn elect_preferred(config: &Config, limit: Duration) -> Result<usize, String> {
    if !config.rebalances_leaders() {
        return Ok(0);
    }
    let (deadline, own) = (Deadline::after(limit), config.this_node().broker);
    if config.this_node().loopback_listener().is_some() {
        return zookeeper_topics::elect_preferred(config, deadline).await;
    }
    let mut client = connect(config, deadline).await?;
    let mut cluster = client.metadata(None, deadline.left()).await.map_err(|error| error.to_string())?;
    let connector = client.connector();
    let store = Store::of(config);
    let each = cluster.topics.iter_mut().map(|(name, topic)| (name.as_str(), &mut topic.partitions));
    let partitions = each.flat_map(|(topic, list)| list.iter_mut().map(move |it| (topic, it)));
    let displaced = partitions.filter(|(_, it)| it.replicas.first() == Some(&own) && it.leader != Some(own));
    let corrected = correct_isrs(&store, displaced, deadline).await;
    store.close().await;
    corrected?;
    let displaced =
        cluster.topics.iter().flat_map(|(name, topic)| topic.partitions.iter().map(move |it| (name.as_str(), it)));
    let displaced = displaced.filter_map(|(topic, it)| {
        Some((cluster.brokers.get(&own).filter(|_| it.is_displaced(own))?, (topic, it.index)))
    });
    let displaced: Vec<_> = displaced.collect();
    let (moved, refused) = elect(connector, &cluster, &displaced, deadline).await;
    if moved > 0 {
        return Ok(moved);
    }
    let hidden_reason = hidden_topics(connector, &cluster, config.this_node().broker, deadline).await;
    refused.or(hidden_reason).map_or(Ok(0), |error| Err(format!("no preferred leader could be elected: {error}")))
}

/// Elects the preferred leaders of the `displaced` partitions, a few at a time, as far as `deadline` allows. Each has
/// the address of that leader. Returns how many got a new leader, and the first error.
pub(crate) async fn elect(
    connector: &Connector,
    cluster: &ClusterMetadata,
    displaced: &[(&String, (&str, i32))],
    deadline: Deadline,
) -> (usize, Option<String>) {
    let (mut moved, mut refused) = (0, None);
    for batch in displaced.chunks(ELECTED_AT_ONCE) {
        let partitions: Vec<_> = batch.iter().map(|(_, partition)| *partition).collect();
        let elect = async |client: &mut BrokerClient, limit| client.elect_preferred(&partitions, limit).await;
        match ask_controller(connector, cluster.controller_address(), deadline, elect).await {
            Ok(count) => {
                moved += count;
                await_leaders(connector, batch, deadline).await;
            }
            Err(error) => drop(refused.get_or_insert(error)),
        }
        if deadline.left() < NEW_LEADER_LIMIT {
            break;
        }
    }
    (moved, refused)
}

/// Waits until these brokers lead these partitions, or until [`NEW_LEADER_LIMIT`] has passed.
async fn await_leaders(connector: &Connector, partitions: &[(&String, (&str, i32))], deadline: Deadline) {
    let leads_by = deadline.min(Deadline::after(NEW_LEADER_LIMIT));
    for (leader, (topic, index)) in partitions {
        let mut leader = connector.client((*leader).clone());
        while leads_by.left() > CHECK_PAUSE && leader.end_offset(topic, *index, leads_by.left()).await.is_err() {
            sleep(CHECK_PAUSE).await;
        }
    }
}
