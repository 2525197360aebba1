//! Reads the stored settings of a cluster, and applies what `carry` has decided.
//!
//! Each `limit` is for one request, because their number grows with that of the topics.
//!
//! Effects: reads ZooKeeper and the configuration files, sends requests to brokers, and changes dynamic settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::requests::Reason;
use crate::client::kafka::settings::{Alteration, Resource};
use crate::config::{ClusterKind, Config, Node};
use crate::machine::deadline::Deadline;
use crate::machine::node_config::load_in_phase;
use crate::model::{BrokerId, Release, Role};
use crate::upgrade::kraft::inventory;
use crate::upgrade::kraft::proofs::with_session;
use crate::upgrade::stages::document::Upgrade;

use super::stored::{AFTER, BEFORE, Broker, DIFFERENCE, DROPPED, MIN_INSYNC, SEGMENT_BYTES, Stored};
use super::{carry, judge};

/// Topics in one request.
const BATCH: usize = 200;
/// The name of the cluster defaults below `/config/brokers`.
const DEFAULT: &str = "<default>";

/// The stored settings, with the brokers' files as their next start will have them.
pub async fn read(config: &Config, limit: Duration) -> Result<Stored, String> {
    let mut stored = match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            // ZooKeeper has the settings of a broker that is down too.
            let running = match Brokers::find(config, limit).await {
                Ok(mut brokers) => brokers.read(config).await?,
                Err(_) => without_brokers(config),
            };
            of_zookeeper(config, running, limit).await?
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => {
            let mut brokers = Brokers::find(config, limit).await?;
            let stored = brokers.read(config).await?;
            brokers.add_topics(config, stored).await?
        }
    };
    // Each restart of the upgrade reads the files. If they are invalid, the check of the node says so.
    let files = load_in_phase(&config.origin.source());
    for node in files.as_ref().unwrap_or(config).nodes_with(Role::Kafka) {
        let Some(broker) = stored.brokers.get_mut(&node.broker) else { continue };
        for property in node.properties.iter().filter(|it| [BEFORE.1, AFTER.1, MIN_INSYNC].contains(&it.key.as_str())) {
            // Only the running broker knows the value behind a reference to a config provider.
            if property.value.trim().parse::<i64>().is_ok() || !broker.file.contains_key(&property.key) {
                broker.file.insert(property.key.clone(), property.value.clone());
            }
        }
    }
    Ok(stored)
}

/// Fails with the obstacles if the cluster cannot run the release of `upgrade`.
pub async fn prove(config: &Config, upgrade: &Upgrade, limit: Duration) -> Result<(), String> {
    let stored = read(config, limit).await?;
    let obstacles = judge::obstacles(&stored, &upgrade.to.kafka, &upgrade.skipped_features, &releases(upgrade));
    if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("; also, ")) }
}

/// Applies [`carry::to_kafka_4`], unless a broker would forget a time. Returns one line for each change.
pub async fn carry_over(
    config: &Config,
    upgrade: &Upgrade,
    keeps_dropped: bool,
    limit: Duration,
) -> Result<Vec<String>, String> {
    let stored = read(config, limit).await?;
    if let Some(node) = carry::would_forget(&stored, &releases(upgrade)).first() {
        return Err(format!(
            "a stored default would make the broker on {node} forget the retention or roll time of its file (KAFKA-17584): \
             abort the upgrade, follow kafka-node check, and start the upgrade again"
        ));
    }
    Brokers::find(config, limit).await?.alter(&carry::to_kafka_4(&stored, keeps_dropped)).await
}

fn releases(upgrade: &Upgrade) -> Vec<(String, Release)> {
    upgrade.nodes.iter().map(|it| (it.node.clone(), it.runs.clone())).collect()
}

/// Applies [`carry::min_insync`] to the values with which the brokers run. Returns a line if that changes something.
pub async fn fix_min_insync(config: &Config, limit: Duration) -> Result<Vec<String>, String> {
    let mut brokers = Brokers::find(config, limit).await?;
    let stored = brokers.read(config).await?;
    if let Some((id, _)) = stored.brokers.iter().find(|(_, broker)| broker.is_down) {
        return Err(format!("broker {} is not running, so its {MIN_INSYNC} is unknown", id.0));
    }
    brokers.alter(carry::min_insync(&stored)?.as_slice()).await
}

/// The registered brokers that are not in the configuration, as far as `client` can tell.
pub async fn strangers(config: &Config, client: &mut BrokerClient, limit: Duration) -> BTreeSet<BrokerId> {
    let mut ids = client.registered_brokers(limit).await.unwrap_or_default();
    ids.retain(|id| config.nodes_with(Role::Kafka).all(|node| node.broker != *id));
    ids
}

fn without_brokers(config: &Config) -> Stored {
    let down = |node: &Node| Broker { node: node.name.to_string(), is_down: true, ..Broker::default() };
    Stored { brokers: config.nodes_with(Role::Kafka).map(|it| (it.broker, down(it))).collect(), ..Stored::default() }
}

/// Replaces the dynamic settings of `running` by those in ZooKeeper. A broker omits a password that it cannot decrypt.
async fn of_zookeeper(config: &Config, running: Stored, limit: Duration) -> Result<Stored, String> {
    let (topics, mut of_topics, mut of_brokers) = with_session(config, async |session| {
        let settings = async |kind| inventory::settings(session, kind, limit).await;
        Ok((inventory::topics(session, limit).await?, settings("topics").await?, settings("brokers").await?))
    })
    .await?;
    let cluster = of_brokers.remove(DEFAULT).unwrap_or_default();
    let mut stored = Stored { is_in_zookeeper: true, is_before_4: true, cluster, ..running };
    for (id, broker) in &mut stored.brokers {
        broker.dynamic = of_brokers.remove(&id.0.to_string()).unwrap_or_default();
    }
    for (name, topic) in topics.into_iter().filter(|(_, topic)| !topic.is_deleted) {
        let ids = topic.partitions.values().flatten().map(|id| BrokerId(*id));
        for id in ids.filter(|id| !stored.brokers.contains_key(id)) {
            stored.stray_replicas.entry(id).or_default().insert(name.clone());
        }
        stored.topics.extend(of_topics.remove_entry(&name).filter(|(_, settings)| !settings.is_empty()));
    }
    Ok(stored)
}

/// The running brokers.
struct Brokers {
    any: BrokerClient,
    addresses: BTreeMap<BrokerId, String>,
    limit: Duration,
}

impl Brokers {
    async fn find(config: &Config, limit: Duration) -> Result<Brokers, String> {
        let mut any = connect(config, Deadline::after(limit)).await?;
        let addresses = any.metadata(Some(&[]), limit).await.map_err(|error| explain(&error))?.brokers;
        Ok(Brokers { any, addresses, limit })
    }

    fn client(&self, id: BrokerId) -> Option<BrokerClient> {
        self.addresses.get(&id).map(|address| self.any.connector().client(address.clone()))
    }

    /// The settings of the brokers and of the cluster.
    async fn read(&mut self, config: &Config) -> Result<Stored, String> {
        let (mut stored, mut old) = (without_brokers(config), None);
        for (id, broker) in &mut stored.brokers {
            let Some(mut client) = self.client(*id) else { continue };
            let levels = client.settings(&[Resource::Broker(*id)], &[], self.limit).await;
            let levels = levels.map_err(|error| explain(&error))?.pop().unwrap_or_default();
            if levels.built_in.contains_key(DIFFERENCE.1) {
                old = Some(client);
            }
            *broker = Broker { node: broker.node.clone(), is_down: false, dynamic: levels.broker, file: levels.file };
        }
        stored.is_before_4 = old.is_some();
        // Kafka 4 hides the settings that it does not know.
        if let Some(client) = old {
            self.any = client;
        }
        let levels = self.any.settings(&[Resource::Cluster], &[], self.limit).await;
        stored.cluster = levels.map_err(|error| explain(&error))?.pop().unwrap_or_default().cluster;
        Ok(stored)
    }

    async fn add_topics(&mut self, config: &Config, mut stored: Stored) -> Result<Stored, String> {
        let names = self.any.metadata(None, self.limit).await.map_err(|error| explain(&error))?.topics;
        let names: Vec<String> = names.into_keys().collect();
        let keys: Vec<&str> = [SEGMENT_BYTES, BEFORE, AFTER].iter().chain(&DROPPED).map(|key| key.0).collect();
        for batch in names.chunks(BATCH) {
            let resources: Vec<Resource> = batch.iter().cloned().map(Resource::Topic).collect();
            let levels = self.any.settings(&resources, &keys, self.limit).await.map_err(|error| explain(&error))?;
            let own = batch.iter().cloned().zip(levels.into_iter().map(|levels| levels.topic));
            stored.topics.extend(own.filter(|(_, settings)| !settings.is_empty()));
        }
        stored.strangers = strangers(config, &mut self.any, self.limit).await;
        Ok(stored)
    }

    /// Applies the changes in their order, except those of a broker that is down.
    async fn alter(&mut self, changes: &[Alteration]) -> Result<Vec<String>, String> {
        let is_topic = |change: &Alteration| matches!(change.resource, Resource::Topic(_));
        let mut lines = Vec::new();
        for batch in changes.chunk_by(|one, next| is_topic(one) && is_topic(next)).flat_map(|it| it.chunks(BATCH)) {
            let altered = match batch {
                [Alteration { resource: Resource::Broker(id), .. }] => {
                    let Some(mut client) = self.client(*id) else { continue };
                    client.alter(batch, self.limit).await
                }
                _ => self.any.alter(batch, self.limit).await,
            };
            altered.map_err(|error| explain(&error))?;
            lines.extend(batch.iter().map(line));
        }
        Ok(lines)
    }
}

fn line(Alteration { resource, values }: &Alteration) -> String {
    let each = values.iter().map(|(key, value)| match value {
        Some(value) => format!("set {key}={value}"),
        None => format!("deleted {key}"),
    });
    format!("changed {resource}: {}", each.collect::<Vec<_>>().join(", "))
}

/// An upgrade needs more rights than the advice in the error names.
fn explain(error: &KafkaError) -> String {
    if error.is(Reason::ClusterAuthorizationFailed) || error.is(Reason::TopicAuthorizationFailed) {
        let help = "add kafka-node's user to super.users, or grant that user DescribeConfigs and AlterConfigs on the cluster and on topic '*'";
        return format!("the authorizer denies a {:?} request, which an upgrade to Kafka 4 needs: {help}", error.api);
    }
    error.to_string()
}
