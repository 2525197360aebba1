//! Reads the topics from ZooKeeper and elects preferred leaders through it, for nodes that can log in only to their own
//! broker.
//!
//! That broker may be cut off from the controller, so its metadata proves nothing. It is asked only for
//! `min.insync.replicas`, which it reads from ZooKeeper for each request. Whatever cannot be read is an error, so the
//! safety check refuses. Before a takeover kafka-node can log in to no broker, and works that setting out itself.
//!
//! Effects: reads and writes ZooKeeper, and sends requests to the broker of this node; the clock for time limits.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::sleep;
use zookeeper_client::{Client, CreateMode};

use crate::client::kafka::bootstrap::connect_to_any;
use crate::client::kafka::requests::{ClusterMetadata, Topic};
use crate::client::kafka::settings::Resource;
use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{DELETIONS, TOPICS, created, read, read_all};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, PartitionSeen, Role};

use super::election::{ELECTED_AT_ONCE, NEW_LEADER_LIMIT};
use super::snapshot::{MIN_INSYNC, min_insync};
use super::verdict::{ClusterSnapshot, TopicSeen};

/// The controller elects the preferred leaders of the partitions in this znode, and then deletes it.
const ELECTION: &str = "/admin/preferred_replica_election";
/// The pause between two checks whether an election is complete. It also gives the new leaders time before the next
/// election.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);

/// `/brokers/topics/NAME`: replicas by partition.
#[derive(Deserialize)]
struct Assignment {
    partitions: BTreeMap<i32, Vec<i32>>,
    #[serde(default)]
    adding_replicas: BTreeMap<i32, Vec<i32>>,
    #[serde(default)]
    removing_replicas: BTreeMap<i32, Vec<i32>>,
}

#[derive(Deserialize)]
struct State {
    leader: i32,
    isr: Vec<i32>,
}

#[derive(Deserialize)]
struct Controller {
    brokerid: i32,
}

/// Adds the topics and the controller to `snapshot`.
pub(crate) async fn read_topics(config: &Config, deadline: Deadline, view: &mut ClusterSnapshot) -> Result<(), String> {
    let session = ZooKeeperSession::of(config);
    let seen = session.ask(deadline.left(), metadata).await;
    let stored = match &seen {
        Ok(seen) if !config.this_node().has_loopback_login() => {
            Some(session.ask(deadline.left(), |client| stored_min_insync(client, config, seen)).await)
        }
        Ok(_) | Err(_) => None,
    };
    session.close().await;
    let seen = seen.map_err(|error| format!("the topics in ZooKeeper are unknown: {error}"))?;
    view.controller = seen.controller;
    let mut numbers = match stored {
        Some(stored) => stored.map_err(|error| format!("{MIN_INSYNC} cannot be read from ZooKeeper: {error}"))?,
        None => {
            let broker = connect_to_any(config, deadline, |node| node.name == config.this_node().name).await?;
            let numbers = min_insync(&broker, &seen, deadline).await.into_iter();
            numbers.map(|(name, number)| (name, number.map_err(|error| error.to_string()))).collect()
        }
    };
    for (name, topic) in seen.topics {
        let number = numbers
            .remove(&name)
            .ok_or_else(|| format!("the broker did not return the settings of the topic {name}; try again"))?;
        let min_insync =
            number.map_err(|error| format!("min.insync.replicas of the topic {name} is unknown: {error}"))?;
        view.topics.push(TopicSeen { name, min_insync, partitions: topic.partitions });
    }
    Ok(())
}

/// `min.insync.replicas` of each topic: its own, or else the highest of all brokers, because any may become its leader.
/// A broker has its stored value, the cluster's, or that of its properties, in this order (`DynamicBrokerConfig`).
async fn stored_min_insync(
    client: Client,
    config: &Config,
    seen: &ClusterMetadata,
) -> Result<BTreeMap<String, Result<u32, String>>, ZooKeeperError> {
    let topics = seen.topics.keys().map(|name| Resource::Topic(name.clone()));
    let of_topics = stored_values(&client, topics.collect()).await?;
    let brokers = config.nodes_with(Role::Kafka).map(|node| Resource::Broker(node.broker));
    let mut of_brokers = stored_values(&client, brokers.chain([Resource::Cluster]).collect()).await?;
    let of_cluster = of_brokers.pop().flatten();
    let number = |text: &str| text.trim().parse::<u32>().map_err(|_| "its value is not a number".to_owned());
    let highest = config.nodes_with(Role::Kafka).zip(&of_brokers).try_fold(1, |highest: u32, (node, stored)| {
        let configured = node.properties.iter().find(|it| it.key == MIN_INSYNC).map(|it| &it.value);
        let value = stored.as_ref().or(of_cluster.as_ref()).or(configured);
        value.map_or(Ok(1), |value| number(value)).map(|number| number.max(highest))
    });
    let numbers = of_topics.iter().map(|own| own.as_deref().map_or_else(|| highest.clone(), number));
    Ok(seen.topics.keys().cloned().zip(numbers).collect())
}

/// The stored `min.insync.replicas` of each resource, whose znode need not exist.
async fn stored_values(client: &Client, resources: Vec<Resource>) -> Result<Vec<Option<String>>, ZooKeeperError> {
    let paths: Vec<String> = resources.iter().map(ConfigZnode::path).collect();
    let znodes = read_all(client, &paths).await?.into_iter().zip(&paths);
    znodes.map(|(znode, path)| Ok(ConfigZnode::parse(path, &znode.data)?.config.remove(MIN_INSYNC))).collect()
}

/// As `election::elect_preferred`.
pub(crate) async fn elect_preferred(config: &Config, deadline: Deadline) -> Result<usize, String> {
    let (session, own) = (&ZooKeeperSession::of(config), config.this_node().broker);
    let moved = session.ask(deadline.left(), |client| async move {
        let before = displaced(&metadata(client.clone()).await?, own);
        for batch in before.chunks(ELECTED_AT_ONCE).take_while(|_| deadline.left() > NEW_LEADER_LIMIT) {
            let partitions: Vec<_> =
                batch.iter().map(|(topic, index)| json!({"topic": topic, "partition": index})).collect();
            let text = json!({"version": 1, "partitions": partitions}).to_string();
            client.create(ELECTION, text.as_bytes(), &created(CreateMode::Persistent, session.protects())).await?;
            while read(&client, ELECTION).await?.stat.is_some() {
                sleep(ELECTION_PAUSE).await;
            }
        }
        Ok(before.len().saturating_sub(displaced(&metadata(client).await?, own).len()))
    });
    let moved = moved.await;
    session.close().await;
    moved.map_err(|error| format!("{ELECTION} in ZooKeeper: {error}"))
}

/// The partitions that `prober` should lead, and could.
fn displaced(seen: &ClusterMetadata, broker: BrokerId) -> Vec<(String, i32)> {
    let all = seen.topics.iter().flat_map(|(name, topic)| topic.partitions.iter().map(move |it| (name, it)));
    let found = all.filter(|(_, it)| it.is_displaced(broker));
    found.map(|(name, it)| (name.clone(), it.index)).collect()
}

/// The controller and all topics, except those that are being deleted.
async fn metadata(client: Client) -> Result<ClusterMetadata, ZooKeeperError> {
    client.sync(TOPICS).await?;
    let mut names = client.list_children(TOPICS).await?;
    let deleted = client.list_children(DELETIONS).await?;
    names.retain(|name| !deleted.contains(name));
    // Without a controller, the leaders in ZooKeeper are outdated.
    let controller = documents::<Controller>(&client, vec!["/controller".to_owned()]).await?.pop();
    let assignments: Vec<Assignment> =
        documents(&client, names.iter().map(|name| format!("{TOPICS}/{name}")).collect()).await?;
    let paths = names.iter().zip(&assignments).flat_map(|(name, it)| {
        it.partitions.keys().map(move |index| format!("{TOPICS}/{name}/partitions/{index}/state"))
    });
    let mut states = documents(&client, paths.collect()).await?.into_iter();
    let topics = names
        .into_iter()
        .zip(&assignments)
        .map(|(name, it)| (name, Topic { internal: false, partitions: partitions(it, &mut states) }));
    Ok(ClusterMetadata {
        controller: controller.map(|it| BrokerId(it.brokerid)),
        topics: topics.collect(),
        ..ClusterMetadata::default()
    })
}

/// Takes one of `states` for each partition.
fn partitions(assignment: &Assignment, states: &mut impl Iterator<Item = State>) -> Vec<PartitionSeen> {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let moving = [&assignment.adding_replicas, &assignment.removing_replicas];
    let each = assignment.partitions.iter().zip(states).map(|((index, replicas), state)| PartitionSeen {
        index: *index,
        leader: (state.leader >= 0).then_some(BrokerId(state.leader)),
        replicas: ids(replicas),
        in_sync: ids(&state.isr),
        reassigning: moving.iter().any(|it| it.get(index).is_some_and(|replicas| !replicas.is_empty())),
    });
    each.collect()
}

async fn documents<T: DeserializeOwned>(client: &Client, paths: Vec<String>) -> Result<Vec<T>, ZooKeeperError> {
    let invalid = |path| ZooKeeperError::Failed(format!("{path} is missing or invalid"));
    let znodes = read_all(client, &paths).await?.into_iter().zip(paths);
    znodes.map(|(znode, path)| serde_json::from_slice(&znode.data).map_err(|_| invalid(path))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reassignment_and_a_missing_leader_are_seen() {
        let text =
            r#"{"version":2,"partitions":{"10":[1,2],"2":[2,1]},"adding_replicas":{"10":[2]},"removing_replicas":{}}"#;
        let mut states = [-1, 1, 7].map(|leader| State { leader, isr: vec![1] }).into_iter();
        let seen = partitions(&serde_json::from_str(text).expect("an assignment"), &mut states);
        let seen: Vec<_> = seen.iter().map(|it| (it.index, it.leader, it.reassigning)).collect();
        assert_eq!(seen, [(2, None, false), (10, Some(BrokerId(1)), true)]);
        assert_eq!(states.len(), 1, "the state of the next topic is left");
    }
}
