//! Gives this node's broker back the leadership of the partitions whose preferred replica it is. Runs in a short-lived
//! process.
//!
//! Effects: sends requests to brokers and ZooKeeper servers; the clock for time limits.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::client::connection::connector::Connector;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::requests::{ClusterMetadata, Reason};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::deadline::Deadline;

use super::snapshot::{ask_controller, correct_isrs, hidden_topics};
use super::zookeeper_topics;

/// How many partitions one broker gets to lead at first. A broker needs 10 to 130 ms to become the leader of one partition,
/// and handles them one after the other. Until then, clients cannot write to these partitions.
pub(crate) const ELECTED_AT_ONCE: usize = 4;
/// After a round that has changed all its leaders this quickly, the next has twice as many; otherwise half.
const QUICK_ROUND: Duration = Duration::from_millis(400);
/// The same while no round has been that quick. With a controller of Kafka 3.9 each takes half a second, however few
/// partitions it has (measured; KAFKA-14145).
const QUICK_DELAYED_ROUND: Duration = Duration::from_millis(650);
const MOST_AT_ONCE: usize = 64;
/// If a new leader is not ready after this time, continue with the next partitions.
pub(crate) const NEW_LEADER_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two checks whether the new leader is ready.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// The connection to a new leader, and the partitions that it gets.
type Queue<'a> = (BrokerClient, Vec<(&'a str, i32)>);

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

/// Elects the preferred leaders of the `displaced` partitions, a few at a time for each new leader, as far as `deadline`
/// allows. Each has the address of that leader. Returns how many got a new leader, and the first error.
pub(crate) async fn elect(
    connector: &Connector,
    cluster: &ClusterMetadata,
    displaced: &[(&String, (&str, i32))],
    deadline: Deadline,
) -> (usize, Option<String>) {
    let mut queues: BTreeMap<&String, Queue<'_>> = BTreeMap::new();
    for (leader, partition) in displaced {
        queues.entry(leader).or_insert_with(|| (connector.client((*leader).clone()), Vec::new())).1.push(*partition);
    }
    let mut controller = cluster.controller_address().map(|address| connector.client(address));
    let (mut moved, mut refused) = (0, None);
    let mut done = 0;
    let mut pace = Pace::default();
    loop {
        let at_once = pace.at_once;
        let left_before = deadline.left();
        let partitions = Vec::from_iter(queues.values().flat_map(|(_, all)| batch(all, done, at_once)).copied());
        if partitions.is_empty() {
            break;
        }
        let elected = request(connector, &mut controller, &partitions, deadline).await;
        let has_worked = elected == Ok(partitions.len());
        match elected {
            Ok(count) => {
                moved += count;
                let leads_by = deadline.min(Deadline::after(NEW_LEADER_LIMIT));
                for (leader, all) in queues.values_mut() {
                    await_leader(leader, batch(all, done, at_once), leads_by).await;
                }
            }
            Err(error) => drop(refused.get_or_insert(error)),
        }
        if deadline.left() < NEW_LEADER_LIMIT {
            break;
        }
        done += at_once;
        pace.note_round(has_worked.then(|| left_before.saturating_sub(deadline.left())));
    }
    (moved, refused)
}

/// How many partitions each new leader gets in the next round.
struct Pace {
    at_once: usize,
    quick: Duration,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { at_once: ELECTED_AT_ONCE, quick: QUICK_DELAYED_ROUND }
    }
}

impl Pace {
    /// `took` is `None` if not all leaders have changed.
    fn note_round(&mut self, took: Option<Duration>) {
        if took.is_some_and(|took| took < QUICK_ROUND) {
            self.quick = QUICK_ROUND;
        }
        let is_quick = took.is_some_and(|took| took < self.quick);
        let next = if is_quick { self.at_once * 2 } else { self.at_once / 2 };
        self.at_once = next.clamp(ELECTED_AT_ONCE, MOST_AT_ONCE);
    }
}

fn batch<T>(all: &[T], done: usize, at_once: usize) -> &[T] {
    all.get(done..all.len().min(done + at_once)).unwrap_or_default()
}

/// Asks for one election on the connection that is kept, or else at the controller that has taken over.
async fn request(
    connector: &Connector,
    controller: &mut Option<BrokerClient>,
    partitions: &[(&str, i32)],
    deadline: Deadline,
) -> Result<usize, String> {
    let client = controller.as_mut().ok_or("the broker knows no active controller")?;
    match client.elect_preferred(partitions, deadline.left()).await {
        Err(error) if error.is(Reason::NotController) => {
            let elect = async |client: &mut BrokerClient, limit| client.elect_preferred(partitions, limit).await;
            ask_controller(connector, Some(client.address().to_owned()), deadline, elect).await
        }
        elected => elected.map_err(|error| error.to_string()),
    }
}

/// Waits until this broker leads these partitions, or until `leads_by`.
async fn await_leader(leader: &mut BrokerClient, partitions: &[(&str, i32)], leads_by: Deadline) {
    for (topic, index) in partitions {
        while leads_by.left() > CHECK_PAUSE && leader.end_offset(topic, *index, leads_by.left()).await.is_err() {
            sleep(CHECK_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The largest of ten rounds, if each takes `delay` and `each` for a partition, in milliseconds.
    fn largest_round(delay: u64, each: u64) -> usize {
        let mut pace = Pace::default();
        let next = |_| {
            pace.note_round(Some(Duration::from_millis(delay + each * pace.at_once as u64)));
            pace.at_once
        };
        (0..10).map(next).max().expect("a round")
    }

    #[test]
    fn rounds_grow_in_spite_of_a_slow_controller_but_not_for_a_slow_broker() {
        assert_eq!([largest_round(10, 2), largest_round(500, 2), largest_round(10, 70)], [64, 64, 8]);
    }
}
