//! Stores the shared documents (maintenance lock and others) for `store` in a cluster without ZooKeeper, in a compacted
//! topic. Its first partition is the log of changes that `cluster::store::claims` evaluates; its second partition
//! contains the state that each supervisor publishes (its "presence").
//!
//! The first node that does not find the topic creates it. All in-sync replicas, which are a majority, write each
//! record to disk. So a written record is permanent, and a former leader that does not know about its successor cannot
//! confirm a write. All ages are by the clock of the partition leader.
//!
//! Absent on purpose: a permanent connection. All of this runs in short-lived processes, like everything that uses
//! `broker`: a supervisor starts a child process for it.
//!
//! Effects: reads and writes a Kafka topic; the clock for time limits.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use tokio::time::sleep;

use crate::client::connection::connector::Connector;
use crate::client::kafka::bootstrap::{connect, connect_to_any};
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::quorum;
use crate::client::kafka::requests::{NewTopic, Reason, UNCOMPRESSED};
use crate::client::zookeeper::znode::{APPLY, LOCK, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::documents::identity::{self, NodeIdentity, TopicFields};
use crate::cluster::documents::json;
use crate::cluster::documents::presence::{self, OnlineNode, age};
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::model::{BrokerId, NodeName, PartitionSeen, Presence, Role};

use super::claims::{Claimed, Claims, Entry};
use super::{CLUSTER_STOP, Document, FollowedDocuments, Registered, StoreError, TOKEN};

pub(crate) const TOPIC: &str = "__kafka_node";
const DOCUMENTS: i32 = 0;
const PRESENCES: i32 = 1;
const MAX_REPLICAS: usize = 3;
/// The key of a record that is written only to read the log up to it and to learn the current time. No node or document
/// has this name.
const NOW: &str = ".now";
/// The pause between two tries: leaders move, and a new topic is not available at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A supervisor that has written nothing for this long is offline. This is three times the interval between two
/// presence records.
const PRESENCE_LASTS: Duration = Duration::from_secs(30);
/// How many records to read back when looking for presences: several times what the nodes of a large cluster write
/// within [`PRESENCE_LASTS`].
const RECENT: i64 = 500;
/// A restart token that is older has expired: its holder renews it every few minutes, so the holder must have crashed.
const TOKEN_LASTS: Duration = Duration::from_secs(660);

/// The shared topic of one cluster.
#[derive(Debug)]
pub struct Topic {
    config: Box<Config>,
    /// The addresses of the brokers in the last metadata.
    brokers: Mutex<BTreeMap<BrokerId, String>>,
}

/// The partitions of the topic and their leaders.
struct Leaders {
    partitions: Vec<PartitionSeen>,
    /// All brokers that are registered and not fenced.
    brokers: BTreeMap<BrokerId, String>,
    connector: Connector,
    deadline: Deadline,
}

/// One partition, with a connection to its leader.
struct PartitionLog {
    client: BrokerClient,
    partition: i32,
    deadline: Deadline,
}

impl From<Claimed> for Document {
    fn from(Claimed { version, text, .. }: Claimed) -> Document {
        let number = (!text.is_empty()).then_some(i64::try_from(version).unwrap_or(i64::MAX));
        Document { text: text.into_bytes(), number }
    }
}

impl From<KafkaError> for StoreError {
    fn from(error: KafkaError) -> StoreError {
        StoreError::Failed(error.to_string())
    }
}

impl Topic {
    pub fn of(config: &Config) -> Topic {
        Topic { config: Box::new(config.clone()), brokers: Mutex::default() }
    }

    /// The `host:port` of each broker that the last request has seen, by its id.
    pub fn brokers(&self) -> BTreeMap<i32, String> {
        let brokers = self.brokers.lock().unwrap_or_else(PoisonError::into_inner);
        brokers.iter().map(|(broker, address)| (broker.0, address.clone())).collect()
    }

    /// After a lost connection or a conflict, this function tries again until `limit`, because leaders move.
    pub(crate) async fn change<T>(
        &self,
        limit: Duration,
        path: &str,
        edit: impl Fn(&Document) -> Result<(Option<String>, T), StoreError>,
    ) -> Result<T, StoreError> {
        let (deadline, mut failed) = (Deadline::after(limit), false);
        loop {
            match self.try_to_change(deadline, path, &edit).await {
                Err(error @ (StoreError::Conflict | StoreError::NotSent(_) | StoreError::Failed(_)))
                    if deadline.left() > RETRY_PAUSE =>
                {
                    failed |= matches!(error, StoreError::Failed(_));
                    sleep(RETRY_PAUSE).await;
                }
                // An earlier try may have written something, and this try may be refused for that reason.
                Err(StoreError::Refused(reason) | StoreError::NotSent(reason)) if failed => {
                    return Err(StoreError::Failed(reason));
                }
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
        let mut log = self.find(deadline).await?.log(DOCUMENTS)?;
        // A former leader would return an old document, but it cannot confirm this write.
        let (entries, now) = log.append(NOW, "", 0).await?;
        let claims = Claims::fold(&entries);
        let current = claims.current(path);
        // Kafka has no sessions with which the restart token could expire, so it expires by its age.
        let expired = path == TOKEN && age(now, current.at) >= TOKEN_LASTS;
        let (text, answer) = edit(&if expired { Document::default() } else { current.into() })?;
        let Some(text) = text else { return Ok(answer) };
        let (key, value) = claims.next(path, &identity::nonce().map_err(StoreError::Failed)?, &text);
        let claims = Claims::fold(&log.append(&key, &value, 0).await?.0);
        if !claims.is_current(&key) {
            return Err(StoreError::Conflict);
        }
        let superseded: Vec<_> = claims.superseded().map(|key| (key.as_bytes().to_vec(), Vec::new())).collect();
        if !superseded.is_empty() {
            // If this fails, the next node that changes a document removes these records.
            let _ = log.client.produce(TOPIC, DOCUMENTS, &superseded, deadline.left()).await;
        }
        Ok(answer)
    }

    /// Reads the documents without writing a record first, so they may be old. That is sufficient here: a node that
    /// bases a decision on them writes first. The reports of other nodes about unreachable machines are not needed:
    /// controllers fence a silent broker themselves.
    pub(crate) async fn announce(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        limit: Duration,
    ) -> Result<FollowedDocuments, StoreError> {
        let leaders = self.find(Deadline::after(limit)).await?;
        let claims = Claims::fold(&leaders.log(DOCUMENTS)?.read(0, -1).await?);
        let [lock, roll, cluster_stop, upgrade, apply, watchdog] =
            [LOCK, ROLL, CLUSTER_STOP, UPGRADE, APPLY, WATCHDOG].map(|path| Document::from(claims.current(path)));
        match write_presence(&leaders, me, presence).await {
            // This node must see the order to stop all nodes even if brokers that already stopped for it make the write
            // fail.
            Err(error) if cluster_stop.number.is_none() => Err(error),
            Ok(()) | Err(_) => {
                Ok(FollowedDocuments { lock, roll, cluster_stop, upgrade, apply, watchdog, others: Vec::new() })
            }
        }
    }

    /// The restart token, unless it has expired by this machine's clock. It may be outdated.
    pub(crate) async fn last_token(&self, limit: Duration) -> Option<String> {
        let mut log = self.find(Deadline::after(limit)).await.ok()?.log(DOCUMENTS).ok()?;
        let token = Claims::fold(&log.read(0, -1).await.ok()?).current(TOKEN);
        let now = i64::try_from(UNIX_EPOCH.elapsed().ok()?.as_millis()).ok()?;
        (!token.text.is_empty() && age(now, token.at) < TOKEN_LASTS).then_some(token.text)
    }

    /// Before the first takeover the topic does not exist. If this call creates it, it waits for the leaders.
    pub(crate) async fn registered(&self, limit: Duration) -> Result<Registered, StoreError> {
        let deadline = Deadline::after(limit);
        match self.try_registered(deadline).await {
            Err(StoreError::Conflict) => {
                poll(deadline, RETRY_PAUSE, async || self.try_registered(deadline).await).await
            }
            answer => answer,
        }
    }

    async fn try_registered(&self, deadline: Deadline) -> Result<Registered, StoreError> {
        let leaders = self.find(deadline).await?;
        let claims = Claims::fold(&leaders.log(DOCUMENTS)?.read(0, -1).await?);
        let [lock, cluster_stop] = [LOCK, CLUSTER_STOP].map(|path| Document::from(claims.current(path)));
        let online = match self.online_nodes(&leaders).await {
            // With an order to stop all nodes the other supervisors do not matter, and too few brokers may be left for
            // a write.
            Err(_) if cluster_stop.number.is_some() => Vec::new(),
            online => online?,
        };
        Ok(Registered { brokers: leaders.brokers.into_keys().collect(), online, lock, cluster_stop })
    }

    async fn online_nodes(&self, leaders: &Leaders) -> Result<Vec<(NodeName, Result<OnlineNode, String>)>, StoreError> {
        let mut log = leaders.log(PRESENCES)?;
        let recent = log.recent().await?;
        let (entries, now) = log.append(NOW, "", recent).await?;
        let mut online = Vec::new();
        for node in &self.config.nodes {
            let latest = entries.iter().rev().find(|entry| entry.key == node.name.as_str());
            if let Some(entry) = latest.filter(|entry| age(now, entry.at) <= PRESENCE_LASTS) {
                let TopicFields { since, .. } = json::parse(entry.value.as_bytes(), "the presence").unwrap_or_default();
                let lasting = age(now, since.unwrap_or(entry.at));
                let parsed = presence::parse(node.name.clone(), entry.value.as_bytes(), lasting);
                online.push((node.name.clone(), parsed.map(|it| OnlineNode { stored_at: Some(entry.at), ..it })));
            }
        }
        Ok(online)
    }

    /// Finds the topic. If it does not exist, this function creates it, and the next try finds it.
    async fn find(&self, deadline: Deadline) -> Result<Leaders, StoreError> {
        let client = match connect(&self.config, deadline).await {
            Ok(client) => Ok(client),
            // Writing to the topic needs no controller, and a broker that does not lead the partition refuses the
            // write.
            Err(_) => connect_to_any(&self.config, deadline, |_| true).await,
        };
        let mut client = client.map_err(StoreError::NotSent)?;
        let mut metadata = client.metadata(Some(&[TOPIC]), deadline.left()).await?;
        self.brokers.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&metadata.brokers);
        match (metadata.topics.remove(TOPIC), metadata.refused.pop()) {
            (Some(topic), _) => {
                let connector = client.connector().clone();
                Ok(Leaders { partitions: topic.partitions, brokers: metadata.brokers, connector, deadline })
            }
            (None, Some((_, error))) if !error.is(Reason::UnknownTopicOrPartition) => Err(error.into()),
            (None, _) => self.create(&mut client, deadline).await,
        }
    }

    /// The replication factor follows from the configured brokers. While too few of them are up, Kafka refuses to
    /// create the topic.
    async fn create(&self, client: &mut BrokerClient, deadline: Deadline) -> Result<Leaders, StoreError> {
        let replicas = self.config.nodes_with(Role::Kafka).take(MAX_REPLICAS).count();
        let configs = [
            ("cleanup.policy", "compact"),
            ("min.insync.replicas", if replicas > 1 { "2" } else { "1" }),
            ("unclean.leader.election.enable", "false"),
            ("message.timestamp.type", "LogAppendTime"),
            UNCOMPRESSED,
            ("segment.ms", "86400000"),
            // Kafka acknowledges other records before they are on disk, so a power failure of all nodes would lose the
            // lock or the plan of an upgrade.
            ("flush.messages", "1"),
        ];
        let replicas = i16::try_from(replicas).unwrap_or(1);
        let topic = NewTopic { name: TOPIC, partitions: 2, replicas, configs: &configs };
        match client.create_topic(&topic, deadline.left()).await {
            Err(error) if error.is(Reason::InvalidReplicationFactor) => {
                Err(match quorum::separate(&self.config, deadline.left() / 2).await {
                    Some(reason) => StoreError::Failed(format!("{}: {reason}", reason.code())),
                    None => error.into(),
                })
            }
            Err(error) if !error.is(Reason::TopicAlreadyExists) => Err(error.into()),
            Ok(()) | Err(_) => Err(StoreError::Conflict),
        }
    }
}

/// Publishes the presence of this node, and since when it has been the same.
async fn write_presence(leaders: &Leaders, me: &NodeIdentity, presence: &Presence) -> Result<(), StoreError> {
    let mut log = leaders.log(PRESENCES)?;
    let recent = log.recent().await?;
    let entries = log.read(recent, -1).await?;
    let latest = entries.last().map_or(0, |entry| entry.at);
    let previous =
        entries.iter().rev().find(|entry| entry.key == me.node.as_str() && age(latest, entry.at) <= PRESENCE_LASTS);
    let previous = previous.map(|entry| (entry.value.as_str(), entry.at));
    log.write(me.node.as_str(), &identity::presence_record(me, presence, previous)).await?;
    Ok(())
}

impl Leaders {
    /// Connects to the leader of a partition.
    fn log(&self, partition: i32) -> Result<PartitionLog, StoreError> {
        let leader = self.partitions.iter().find(|it| it.index == partition).and_then(|it| it.leader);
        let address = leader.and_then(|leader| self.brokers.get(&leader)).cloned();
        let address =
            address.ok_or_else(|| StoreError::Failed(format!("partition {partition} of {TOPIC} has no leader")))?;
        Ok(PartitionLog { client: self.connector.client(address), partition, deadline: self.deadline })
    }
}

impl PartitionLog {
    /// The offset from which recent records are read.
    async fn recent(&mut self) -> Result<i64, KafkaError> {
        let end = self.client.end_offset(TOPIC, self.partition, self.deadline.left()).await?;
        Ok((end - RECENT).max(0))
    }

    /// Appends a record and returns its offset.
    async fn write(&mut self, key: &str, value: &str) -> Result<i64, KafkaError> {
        let record = (key.as_bytes().to_vec(), value.as_bytes().to_vec());
        self.client.produce(TOPIC, self.partition, &[record], self.deadline.left()).await
    }

    /// Appends a record and reads the log from offset `from` up to this record. Returns the records and the time at
    /// which the record was appended.
    async fn append(&mut self, key: &str, value: &str, from: i64) -> Result<(Vec<Entry>, i64), KafkaError> {
        let offset = self.write(key, value).await?;
        let entries = self.read(from, offset).await?;
        let now = entries.iter().rev().find(|entry| entry.key == key).map_or(0, |entry| entry.at);
        Ok((entries, now))
    }

    /// Reads from offset `from` to the end of the log, which must be after offset `last`.
    ///
    /// Compressed records are skipped. A topic that an earlier kafka-node created can contain them; that release could
    /// not read them either, so it never based a decision on them. If the record at `last` is compressed, this function
    /// changes the topic so that later records are not.
    async fn read(&mut self, from: i64, last: i64) -> Result<Vec<Entry>, KafkaError> {
        let (mut next, mut entries, mut has_last) = (from, Vec::new(), last < from);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        loop {
            let limit = self.deadline.left();
            let fetched = self.client.fetch(TOPIC, self.partition, next, Duration::ZERO, limit).await?;
            let before = next;
            for ((offset, (key, value)), at) in fetched.records.into_iter().zip(fetched.times) {
                // The broker always returns whole batches, so the first records may be before the requested offset.
                if offset >= next {
                    entries.push(Entry { key: text(key), value: text(value), at });
                    next = offset + 1;
                    has_last |= offset == last;
                }
            }
            next = next.max(fetched.next);
            // If a fetch returns nothing more, this is the end, whatever the high watermark is.
            if next >= fetched.high_watermark || next == before {
                if next > last && !has_last {
                    self.client.leave_uncompressed(TOPIC, self.deadline.left()).await?;
                }
                return if next > last && has_last { Ok(entries) } else { Err(self.client.ends_early(TOPIC)) };
            }
        }
    }
}
