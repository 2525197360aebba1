//! Reads where the replicas are, which of them are moving, and the settings that the moves change.
//!
//! Whatever cannot be read is an error, because a plan for a part of the cluster would leave replicas behind. Only a
//! round that makes no plan continues without a broker that does not respond.
//!
//! Effects: sends requests to brokers and controllers, and reads ZooKeeper; the clock for time limits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use serde::Deserialize;

use crate::client::connection::connector::Connector;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::pool::{KeptClients, Lent};
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::replicas::LogDir;
use crate::client::kafka::requests::{ClusterMetadata, Reason};
use crate::client::kafka::settings::{Resource, Settings};
use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::session::ZooKeeperError;
use crate::client::zookeeper::znode::{DELETIONS, read_all};
use crate::cluster::preconditions::unlisted::check_listed;
use crate::cluster::safety::snapshot::{ask_controller, correct_isrs, hidden_topics, min_insync};
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::Deadline;
use crate::membership::placement::{Broker, Directory, MinInsync, Partition, Space};
use crate::model::{BrokerId, Role};

use super::{Key, Moving, Observed, Values};

/// The `metadata.version` 4.3-IV0.
const CORDONS_SINCE: i16 = 30;
/// The highest version of Produce in Kafka 3.7, which began to cap `min.insync.replicas`.
const CAPS_SINCE: i16 = 10;

/// Reads the whole cluster, within `limit`.
pub async fn observe(config: &Config, store: &Store, limit: Duration) -> Result<Observed, String> {
    Ok(read(config, store, &KeptClients::default(), None, Deadline::after(limit)).await?.1)
}

/// As [`observe`], with `min.insync.replicas` if a plan depends on it, or if it is `shown`.
pub async fn observe_for_plan(
    config: &Config,
    store: &Store,
    shown: bool,
    limit: Duration,
) -> Result<Observed, String> {
    Ok(read_for_plan(config, store, &KeptClients::default(), shown, Deadline::after(limit)).await?.1)
}

pub(super) async fn read_for_plan(
    config: &Config,
    store: &Store,
    kept: &KeptClients,
    shown: bool,
    deadline: Deadline,
) -> Result<(Cluster, Observed), String> {
    let (cluster, mut observed) = read(config, store, kept, None, deadline).await?;
    let caps = |_, mut client: Lent| async move {
        let request = ApiVersionsRequest::default();
        let answer: ApiVersionsResponse = client.call((ApiKey::ApiVersions, 0, 0), deadline.left(), &request).await?;
        Ok(answer.api_keys.iter().any(|it| it.api_key == ApiKey::Produce as i16 && it.max_version >= CAPS_SINCE))
    };
    let answers = cluster.ask_each(|id| observed.layout.brokers.contains_key(&id), caps).await?;
    let MinInsync { is_capped, topics } = &mut observed.layout.min_insync;
    *is_capped = answers.into_iter().any(|(_, caps)| caps.unwrap_or(true));
    if *is_capped || shown {
        for (topic, least) in min_insync(&cluster.client, &cluster.metadata, deadline).await {
            match least {
                Ok(least) => _ = topics.insert(topic, least as usize),
                // A topic that was deleted meanwhile must not hold up the plan.
                Err(error) if error.is(Reason::UnknownTopicOrPartition) => _ = topics.insert(topic, 1),
                Err(error) => tracing::debug!(%error, topic, "cannot read min.insync.replicas"),
            }
        }
    }
    Ok((cluster, observed))
}

/// A connection to one broker, and the addresses of the others.
pub(super) struct Cluster {
    pub client: BrokerClient,
    pub metadata: ClusterMetadata,
    pub kept: KeptClients,
}

/// Reads the cluster, or `only` the topics of these moves.
pub(super) async fn read(
    config: &Config,
    store: &Store,
    kept: &KeptClients,
    only: Option<&Moving>,
    deadline: Deadline,
) -> Result<(Cluster, Observed), String> {
    let topics = only.map(|moving| Vec::from_iter(moving.topics()));
    let topics = topics.as_deref();
    if config.this_node().loopback_listener().is_some() {
        return Err("kafka-node can log in only to the broker of its own node, so it cannot move replicas; give it a login for a listener that all nodes can reach".to_owned());
    }
    let mut client = connect(config, deadline).await?;
    let (connector, text) = (client.connector().clone(), |error: KafkaError| error.to_string());
    let controller = client.metadata(Some(&[]), deadline.left()).await.map_err(text)?.controller_address();
    let list = async |client: &mut BrokerClient, limit| client.reassigning(limit).await;
    // Listed before and after the metadata, which has the old and the new replicas of a reassignment that ends or
    // begins meanwhile.
    let mut reassignments = ask_kept_controller(kept, &connector, controller.clone(), deadline, list).await?;
    let mut metadata = client.metadata(topics, deadline.left()).await.map_err(text)?;
    // A broker that the controller cannot reach keeps answering with old replicas.
    let mut assigned = assignments(store, Some(metadata.topics.keys().cloned().collect()), deadline).await?;
    let mut absent = Vec::new();
    for (name, topic) in &mut metadata.topics {
        let mut replicas = assigned.remove(name).unwrap_or_default();
        topic
            .partitions
            .iter_mut()
            .for_each(|it| it.replicas = replicas.remove(&it.index).unwrap_or(it.replicas.clone()));
        absent.extend(replicas.into_keys().map(|index| (name.clone(), index)));
    }
    reassignments.extend(ask_kept_controller(kept, &connector, controller, deadline, list).await?);
    if let Some((topic, error)) = metadata.refused.iter().find(|(_, it)| !it.is(Reason::UnknownTopicOrPartition)) {
        return Err(format!("the metadata of the topic {topic} could not be read: {error}"));
    }
    // No broker has this id, so that of this node is asked too.
    if topics.is_none()
        && let Some(reason) = hidden_topics(&connector, &metadata, BrokerId(-1), deadline).await
    {
        return Err(reason);
    }
    if let Some(session) = store.zookeeper() {
        check_listed(session, &metadata, topics, &absent, deadline.left()).await?;
    }
    let each = metadata.topics.iter_mut().map(|(name, topic)| (name.as_str(), &mut topic.partitions));
    correct_isrs(store, each.flat_map(|(name, list)| list.iter_mut().map(move |it| (name, it))), deadline).await?;
    let features = match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => Ok(BTreeMap::new()),
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => client.features(deadline.left()).await,
    };
    let level = features.map_err(text)?.get("metadata.version").copied().unwrap_or(0);
    let can_cordon = level >= CORDONS_SINCE;

    let uses_zookeeper = config.uses_zookeeper();
    let mut observed = Observed { reassignments, uses_zookeeper, can_cordon, ..Observed::default() };
    for (name, topic) in &mut metadata.topics {
        observed.layout.partitions.extend(std::mem::take(&mut topic.partitions).into_iter().map(|it| Partition {
            topic: name.clone(),
            index: it.index,
            bytes: 0,
            replicas: it.replicas,
            in_sync: it.in_sync,
            leader: it.leader,
        }));
    }
    observed.layout.brokers = config.nodes_with(Role::Kafka).map(|node| (node.broker, Broker::default())).collect();
    let cluster = Cluster { client, metadata, kept: kept.clone() };
    let limit = if topics.is_some() { deadline.left() / 2 } else { deadline.left() };
    let describe = |id, mut client: Lent| async move {
        let (deadline, own) = (Deadline::after(limit), [Resource::Broker(id)]);
        let directories = client.log_dirs(limit).await?;
        let keys = [Key::Cordon.name()];
        let levels = if can_cordon { client.settings(&own, &keys, deadline.left()).await?.pop() } else { None };
        Ok((directories, levels.and_then(|mut it| it.broker.remove(keys[0]).or(it.file.remove(keys[0])))))
    };
    // Only a plan is limited to the brokers of the configuration. A pause or an abort also runs on a node that has
    // booted with a wrong file, and must not take a broker for down that the file lacks.
    let is_wanted = |id| only.is_some_and(|moving| moving.involves(id)) || observed.layout.brokers.contains_key(&id);
    for (id, answer) in cluster.ask_each(is_wanted, describe).await? {
        match answer {
            Ok((directories, cordon)) => {
                let broker = add_broker(&mut observed, id, directories, &cordon.unwrap_or_default());
                observed.layout.brokers.insert(id, Broker { rack: cluster.metadata.racks.get(&id).cloned(), ..broker });
            }
            Err(error) if topics.is_some() && !error.answered() => _ = observed.silent.insert(id),
            Err(error) => return Err(text(error)),
        }
    }
    // Without a plan, the space is needed only to start a copy between directories. An abort must work without it.
    let brokers = observed.layout.brokers.values().filter(|it| topics.is_none() || it.directories.len() > 1);
    if brokers.flat_map(|it| &it.directories).any(|directory| directory.space.is_none()) {
        let limit = if topics.is_some() { deadline.left() / 2 } else { deadline.left() };
        let added = add_space(config, store, &mut observed, Deadline::after(limit)).await;
        topics.map_or(added, |_| Ok(()))?;
    }
    Ok((cluster, observed))
}

/// As [`ask_controller`], on a connection that is kept.
pub(super) async fn ask_kept_controller<T>(
    kept: &KeptClients,
    connector: &Connector,
    address: Option<String>,
    deadline: Deadline,
    ask: impl AsyncFn(&mut BrokerClient, Duration) -> Result<T, KafkaError>,
) -> Result<T, String> {
    if let Some(address) = &address {
        match ask(&mut kept.lend(connector, address), deadline.left()).await {
            Err(error) if error.is(Reason::NotController) => {}
            answer => return answer.map_err(|error| error.to_string()),
        }
    }
    ask_controller(connector, address, deadline, ask).await
}

/// The replicas of each partition of these `topics`, or else of those that are being deleted. Empty with KRaft.
pub(super) async fn assignments(
    store: &Store,
    topics: Option<Vec<String>>,
    deadline: Deadline,
) -> Result<BTreeMap<String, BTreeMap<i32, Vec<BrokerId>>>, String> {
    #[derive(Deserialize)]
    struct Assignment {
        partitions: BTreeMap<i32, Vec<BrokerId>>,
    }
    let (Some(session), topics) = (store.zookeeper(), &topics) else { return Ok(BTreeMap::new()) };
    let read = session.ask(deadline.left(), |client| async move {
        client.sync("/brokers/topics").await?;
        let names = if let Some(names) = topics { names.clone() } else { client.list_children(DELETIONS).await? };
        let znodes = read_all(&client, &Vec::from_iter(names.iter().map(|it| format!("/brokers/topics/{it}")))).await?;
        let parsed = znodes.iter().map(|znode| serde_json::from_slice::<Assignment>(&znode.data).ok());
        Ok(names.into_iter().zip(parsed).filter_map(|(name, it)| Some((name, it?.partitions))).collect())
    });
    match read.await {
        // No broker has started yet.
        Err(ZooKeeperError::NoNode) => Ok(BTreeMap::new()),
        read => read.map_err(|error| format!("the replicas in ZooKeeper are unknown: {error}")),
    }
}

/// Adds the logs of a broker, and returns it. `cordon` is its `cordoned.log.dirs`.
fn add_broker(observed: &mut Observed, id: BrokerId, directories: Vec<LogDir>, cordon: &str) -> Broker {
    let (offline, online): (Vec<_>, Vec<_>) = directories.into_iter().partition(|it| it.is_offline);
    // A copy whose source has failed never ends, and cannot be cancelled.
    let sources: BTreeSet<_> =
        online.iter().flat_map(|it| &it.logs).filter(|it| !it.is_future).map(|it| it.partition.clone()).collect();
    let mut directories: Vec<Directory> = online.into_iter().map(|it| add_logs(observed, id, it)).collect();
    observed.future_logs.retain(|(of, broker), _| *broker != id || offline.is_empty() || sources.contains(of));
    for directory in &mut directories {
        let copies =
            observed.future_logs.iter().filter(|((_, broker), (to, _))| *broker == id && *to == directory.path);
        directory.arriving =
            copies.filter_map(|((of, _), (_, bytes))| Some((observed.position(of)?, *bytes))).collect();
    }
    let is_cordoned = |path: &String| cordon.split(',').map(str::trim).any(|it| it == "*" || it == path);
    let cordoned = directories.iter().map(|it| it.path.clone()).filter(is_cordoned).collect();
    Broker { is_up: true, rack: None, directories, offline: offline.into_iter().map(|it| it.path).collect(), cordoned }
}

fn add_logs(observed: &mut Observed, broker: BrokerId, directory: LogDir) -> Directory {
    let mut partitions = Vec::new();
    for log in directory.logs {
        // A broker may still have the log of a deleted topic, or of a replica that has moved away.
        let position = observed.position(&log.partition);
        let Some(position) = position.filter(|it| observed.layout.partitions[*it].replicas.contains(&broker)) else {
            observed.other_future_logs.extend(log.is_future.then_some(((log.partition, broker), log.bytes)));
            continue;
        };
        if log.is_future {
            observed.future_logs.insert((log.partition, broker), (directory.path.clone(), log.bytes));
            continue;
        }
        let partition = &mut observed.layout.partitions[position];
        partition.bytes = partition.bytes.max(log.bytes);
        partitions.push(position);
        if observed.reassignments.contains_key(&log.partition) {
            observed.sizes.insert((log.partition, broker), log.bytes);
        }
    }
    partitions.sort_unstable();
    Directory {
        path: directory.path,
        space: directory.space.map(|(total, free)| Space { total, free }),
        partitions,
        arriving: Vec::new(),
    }
}

/// Adds the space that the supervisors publish, for brokers that do not tell it.
async fn add_space(config: &Config, store: &Store, observed: &mut Observed, deadline: Deadline) -> Result<(), String> {
    let presences = store.presences(deadline.left()).await;
    for online in presences.map_err(|error| format!("the free disk space is unknown: {error}"))?.into_iter().flatten() {
        let node = config.nodes_with(Role::Kafka).find(|node| node.name == online.node);
        let Some(broker) = node.and_then(|node| observed.layout.brokers.get_mut(&node.broker)) else { continue };
        for directory in broker.directories.iter_mut().filter(|directory| directory.space.is_none()) {
            let disk = online.facts.disks.iter().find(|disk| disk.has(Path::new(&directory.path)));
            directory.space = disk.map(|it| Space { total: it.size, free: it.free });
        }
    }
    Ok(())
}

impl Cluster {
    /// The dynamic settings of the brokers that are up, and of these topics.
    pub async fn values(
        &self,
        config: &Config,
        store: &Store,
        observed: &Observed,
        topics: &BTreeSet<&str>,
        deadline: Deadline,
    ) -> Result<Values, String> {
        let topics: Vec<Resource> = topics.iter().map(|name| Resource::Topic((*name).to_owned())).collect();
        // Kafka 2.6 hides the values of the rates, as if they were passwords.
        if let Some(session) = store.zookeeper() {
            let up = observed.layout.brokers.keys().filter(|broker| observed.is_up(**broker));
            let resources: Vec<Resource> = up.map(|broker| Resource::Broker(*broker)).chain(topics).collect();
            let paths = &resources.iter().map(ConfigZnode::path).collect::<Vec<_>>();
            let read = session.ask(deadline.left(), |client| async move {
                client.sync("/config").await?;
                let each = paths.iter().zip(read_all(&client, paths).await?);
                each.map(|(path, znode)| Ok(ConfigZnode::parse(path, &znode.data)?.config)).collect()
            });
            let read: Result<Vec<Settings>, ZooKeeperError> = read.await;
            let settings = read.map_err(|error| format!("the settings in ZooKeeper are unknown: {error}"))?;
            return Ok(resources.into_iter().zip(settings).collect());
        }
        let describe = |id, mut client: Lent| {
            let resources = [&[Resource::Broker(id)], &topics[..]].concat();
            async move {
                let levels = client.settings(&resources, &Key::ALL.map(Key::name), deadline.left()).await?;
                Ok(resources.into_iter().zip(levels).collect::<Vec<_>>())
            }
        };
        let (mut values, mut disputed) = (Values::new(), Vec::new());
        let answers = self.ask_each(|id| observed.is_up(id), describe).await?.into_iter().map(|(_, answer)| answer);
        let answers = answers.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        for (resource, levels) in answers.into_iter().flatten() {
            let mut settings = if matches!(resource, Resource::Topic(_)) { levels.topic } else { levels.broker };
            // That is how the mover removes a cordon.
            settings.retain(|key, value| key != Key::Cordon.name() || !value.is_empty());
            // Each broker answers from its own copy, and an old value of kafka-node must not pass for the operator's.
            if *values.entry(resource.clone()).or_insert_with(|| settings.clone()) != settings
                && !disputed.contains(&resource)
            {
                disputed.push(resource);
            }
        }
        values.retain(|resource, _| !disputed.contains(resource));
        // A new broker of Kafka 4.4 permanently keeps the settings of a deleted topic with the same name. Controllers
        // answer from Kafka 3.7 on.
        if !disputed.is_empty()
            && let Ok(mut controller) = active_controller(config).await
            && let Ok(levels) = controller.settings(&disputed, &Key::ALL.map(Key::name), deadline.left()).await
        {
            values.extend(disputed.into_iter().zip(levels.into_iter().map(|levels| levels.topic)));
        }
        Ok(values)
    }

    /// Asks the registered brokers that are `wanted`, at the same time.
    async fn ask_each<T: Send + 'static, F: Future<Output = Result<T, KafkaError>> + Send + 'static>(
        &self,
        wanted: impl Fn(BrokerId) -> bool,
        ask: impl Fn(BrokerId, Lent) -> F,
    ) -> Result<Vec<(BrokerId, Result<T, KafkaError>)>, String> {
        let brokers = || self.metadata.brokers.iter().filter(|(id, _)| wanted(**id));
        let requests = brokers().map(|(id, address)| ask(*id, self.kept.lend(self.client.connector(), address)));
        let each = brokers().zip(in_parallel(requests).await).map(|((id, address), answer)| {
            Ok((*id, answer.ok_or_else(|| format!("the request to {address} failed"))?))
        });
        each.collect()
    }
}

pub(super) async fn active_controller(config: &Config) -> Result<BrokerClient, String> {
    Ok(quorum::leading(&Controller::all(config), REQUEST_TIMEOUT).await?.client())
}

#[cfg(test)]
mod tests {
    use crate::client::kafka::replicas::Log;
    use crate::membership::moves::Stalls;
    use crate::model::Moment;

    use super::*;

    /// A round that has read only the topic `ours`, whose copy to `/b` has 7 bytes.
    fn round(other_bytes: u64, is_source_offline: bool) -> (Observed, Broker) {
        let (mut observed, replicas) = (Observed::default(), vec![BrokerId(1)]);
        let (topic, in_sync) = ("ours".to_owned(), replicas.clone());
        observed.layout.partitions.push(Partition { topic, index: 0, bytes: 0, replicas, in_sync, leader: None });
        let copy = |topic: &str, bytes| Log { partition: (topic.to_owned(), 0), bytes, is_future: true };
        let logs = vec![copy("ours", 7), copy("other", other_bytes)];
        let target = LogDir { path: "/b".to_owned(), is_offline: false, space: None, logs };
        let source = LogDir { path: "/a".to_owned(), is_offline: is_source_offline, space: None, logs: Vec::new() };
        let broker = add_broker(&mut observed, BrokerId(1), vec![target, source], "");
        (observed, broker)
    }

    #[test]
    fn a_copy_that_waits_behind_one_of_a_topic_that_was_not_read_has_not_stalled() {
        let mut stalls = Stalls::default();
        let mut stalled_at = |second, bytes| {
            Vec::from_iter(stalls.notice(Moment::from_origin(Duration::from_secs(second)), &round(bytes, false).0))
        };
        assert_eq!([stalled_at(0, 10), stalled_at(30, 20)], [[], []]);
        assert_eq!(stalled_at(60, 20), [BrokerId(1)]);
    }

    #[test]
    fn a_copy_arrives_unless_its_source_has_failed() {
        assert_eq!(round(10, false).1.directories[0].arriving, [(0, 7)]);
        assert_eq!(round(10, true).1.directories[0].arriving, []);
    }
}
