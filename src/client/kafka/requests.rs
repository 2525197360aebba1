//! The requests that commands send to brokers through a `broker::BrokerClient`: cluster and topic metadata, creating
//! and deleting topics, records, reassignments, and the election of leaders.
//!
//! All brokers from Kafka 2.6 to 4.4 support one of the versions used here, except for UpdateFeatures, which only
//! clusters without ZooKeeper need.
//!
//! Effects: sends requests to brokers, and changes topics; the wall clock for the time of a record.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
pub use kafka_protocol::ResponseError as Reason;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{self as api, ApiKey, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record, RecordBatchDecoder,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, PartitionSeen, with_brackets};

use super::broker::{Api, BrokerClient, KafkaError, KafkaErrorKind};
use super::compression::Codec;
use super::copies::ANY_REPLICA;
use super::replicas::PartitionId;
use super::settings::{Alteration, Resource};
use super::shapes;

/// Since v4, a Metadata request can forbid the broker to create the topics it names.
const METADATA: Api = (ApiKey::Metadata, 4, 8);
/// Since v10 (Kafka 2.8), the reply has the ids of the topics.
const METADATA_WITH_IDS: Api = (ApiKey::Metadata, 10, 12);
const CREATE_TOPICS: Api = (ApiKey::CreateTopics, 2, 4);
const DELETE_TOPICS: Api = (ApiKey::DeleteTopics, 1, 3);
/// Since v3, the reply contains the finalized features of the cluster.
const API_VERSIONS: Api = (ApiKey::ApiVersions, 3, 3);
pub(crate) const DESCRIBE_CONFIGS: Api = (ApiKey::DescribeConfigs, 1, 2);
/// DescribeConfigs: the resource is a topic.
const TOPIC: i8 = 2;
/// Since Kafka 2.4.
const REASSIGNMENTS: Api = (ApiKey::ListPartitionReassignments, 0, 0);
/// Since v1 (Kafka 2.4), the request names the kind of election.
const ELECT_LEADERS: Api = (ApiKey::ElectLeaders, 1, 1);
/// ElectLeaders: elect the first replica in each partition's replica list, if it is in sync.
const PREFERRED: i8 = 0;
/// ElectLeaders: elect the first replica that runs, if the partition has no leader.
const UNCLEAN: i8 = 1;
/// Since v1 (Kafka 3.3), the request names the kind of change.
const UPDATE_FEATURES: Api = (ApiKey::UpdateFeatures, 1, 2);
/// UpdateFeatures: only raise the level.
const UPGRADE: i8 = 1;
const PRODUCE: Api = (ApiKey::Produce, 3, 7);
const ACKS_ALL: i16 = -1;
/// Only v11: the request then has a rack, so the broker treats kafka-node as a client that may read from a follower
/// (KIP-392). In Kafka 2.6, `fetchOnlyFromLeader` in ReplicaManager is false for a consumer with client metadata, and
/// KafkaApis creates that metadata since v11.
const FETCH: Api = (ApiKey::Fetch, 11, 11);
/// The replica id of a fetch request by a consumer.
pub(super) const CONSUMER: i32 = -1;
/// With this replica id any replica returns its records up to the end of its log (`FUTURE_LOCAL_REPLICA_ID`, see
/// `FetchIsolation.of`). It counts as no follower, so it needs only the right to read, and moves no high watermark.
pub(super) const UP_TO_LOG_END: i32 = -3;
/// The id and epoch of a fetch request without a fetch session.
const NO_SESSION: (i32, i32) = (0, -1);
const FETCH_BYTES: i32 = 1024 * 1024;
pub(super) const LIST_OFFSETS: Api = (ApiKey::ListOffsets, 1, 5);
/// ListOffsets: the offset after the last record that consumers can read.
pub(super) const LATEST: i64 = -1;
/// ListOffsets: the first offset that can be read.
pub(super) const EARLIEST: i64 = -2;

#[derive(Clone, Debug, Default)]
pub struct ClusterMetadata {
    /// The live brokers and their addresses (`host:port`).
    pub brokers: BTreeMap<BrokerId, String>,
    /// The racks of those live brokers that have one.
    pub racks: BTreeMap<BrokerId, String>,
    pub controller: Option<BrokerId>,
    /// The id of the cluster, if a broker has reported it.
    pub id: Option<String>,
    /// The requested topics, if they exist.
    pub topics: BTreeMap<String, Topic>,
    /// Topics for which the broker returned only this error.
    pub refused: Vec<(String, KafkaError)>,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub internal: bool,
    /// The partitions, sorted by index. `reassigning` is false for all of them, because Metadata does not contain it.
    pub partitions: Vec<PartitionSeen>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: i32,
    pub replicas: i16,
    pub configs: &'a [(&'static str, &'a str)],
}

/// Without this setting, the partition leader compresses each batch with the broker's own `compression.type`, and
/// kafka-node cannot read compressed records.
pub const UNCOMPRESSED: (&str, &str) = ("compression.type", "uncompressed");

/// The replicas that each partition will have after its reassignment.
pub type Reassigning = BTreeMap<PartitionId, Vec<BrokerId>>;

/// Key and value. An empty value is written as null, which deletes the key from a compacted topic.
pub type KeyValue = (Vec<u8>, Vec<u8>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The high watermark that the queried broker knows.
    pub high_watermark: i64,
    /// Offset, key and value of each record, in the order of the partition.
    pub records: Vec<(i64, KeyValue)>,
    /// The timestamp of each record, in milliseconds since 1970. With LogAppendTime it is from the leader's clock.
    pub times: Vec<i64>,
    /// The offset after all batches read, including compressed batches, whose records are skipped.
    pub next: i64,
}

impl ClusterMetadata {
    pub fn controller_address(&self) -> Option<String> {
        self.brokers.get(&self.controller?).cloned()
    }
}

impl BrokerClient {
    /// Reads the metadata of the cluster and of these topics, or of all topics if `topics` is `None`. Creates no topic,
    /// except that old releases of Kafka create their internal topics when these are named.
    pub async fn metadata(&mut self, topics: Option<&[&str]>, limit: Duration) -> Result<ClusterMetadata, KafkaError> {
        let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = api::MetadataRequest::default()
            .with_topics(topics.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        let answer: api::MetadataResponse = self.call(METADATA, limit, &request).await?;
        let address = |host: &StrBytes, port: i32| format!("{}:{port}", with_brackets(host.as_str()));
        let brokers = answer.brokers.iter().map(|b| (BrokerId(b.node_id.0), address(&b.host, b.port))).collect();
        let racks = answer.brokers.iter().filter_map(|b| Some((BrokerId(b.node_id.0), b.rack.as_ref()?.to_string())));
        let controller = some_broker(answer.controller_id.0);
        let id = answer.cluster_id.as_ref().map(|id| id.as_str().to_owned());
        let mut cluster =
            ClusterMetadata { brokers, racks: racks.collect(), controller, id, ..ClusterMetadata::default() };
        for topic in answer.topics {
            let name = topic.name.as_ref().map(|name| name.as_str().to_owned()).unwrap_or_default();
            match self.check_code(METADATA, topic.error_code, None) {
                Ok(()) => {
                    let mut partitions: Vec<_> = topic.partitions.iter().map(partition).collect();
                    partitions.sort_unstable_by_key(|partition| partition.index);
                    cluster.topics.insert(name, Topic { internal: topic.is_internal, partitions });
                }
                // The topic was deleted while the broker prepared the reply.
                Err(error) if topics.is_none() && error.is(Reason::UnknownTopicOrPartition) => {}
                Err(error) => cluster.refused.push((name, error)),
            }
        }
        Ok(cluster)
    }

    /// The id of each topic that has one. Only for short-lived processes.
    pub(crate) async fn topic_ids(&mut self, limit: Duration) -> Result<BTreeMap<String, String>, KafkaError> {
        let request = api::MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
        let answer: api::MetadataResponse = match self.call(METADATA_WITH_IDS, limit, &request).await {
            Err(error) if matches!(error.kind, KafkaErrorKind::Version(_)) => return Ok(BTreeMap::new()),
            answer => answer?,
        };
        let with_id = answer.topics.into_iter().filter(|topic| !topic.topic_id.is_nil());
        Ok(with_id.filter_map(|topic| Some((topic.name?.as_str().to_owned(), topic.topic_id.to_string()))).collect())
    }

    /// The leader epoch and the in-sync replicas of each partition that this broker knows.
    pub(crate) async fn leader_epochs(
        &mut self,
        limit: Duration,
    ) -> Result<BTreeMap<PartitionId, (i32, Vec<BrokerId>)>, KafkaError> {
        let request = api::MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
        let answer: api::MetadataResponse = self.call(METADATA, limit, &request).await?;
        let mut epochs = BTreeMap::new();
        for topic in &answer.topics {
            let Some(name) = &topic.name else { continue };
            epochs.extend(
                topic.partitions.iter().map(|it| {
                    ((name.as_str().to_owned(), it.partition_index), (it.leader_epoch, partition(it).in_sync))
                }),
            );
        }
        Ok(epochs)
    }

    pub async fn partitions(&mut self, topic: &str, limit: Duration) -> Result<Option<Vec<PartitionSeen>>, KafkaError> {
        let mut cluster = self.metadata(Some(&[topic]), limit).await?;
        match cluster.refused.pop() {
            Some((_, error)) if error.is(Reason::UnknownTopicOrPartition) => Ok(None),
            Some((_, error)) => Err(error),
            None => {
                cluster.topics.remove(topic).map(|it| Some(it.partitions)).ok_or_else(|| self.missing(METADATA, topic))
            }
        }
    }

    pub async fn create_topic(&mut self, topic: &NewTopic<'_>, limit: Duration) -> Result<(), KafkaError> {
        self.request_topic(topic, false, limit).await
    }

    /// Whether Kafka would create the topic.
    pub(crate) async fn judge_topic(&mut self, topic: &NewTopic<'_>, limit: Duration) -> Result<(), KafkaError> {
        self.request_topic(topic, true, limit).await
    }

    async fn request_topic(
        &mut self,
        topic: &NewTopic<'_>,
        only_judge: bool,
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let configs = topic.configs.iter().map(|(name, value)| {
            let value = Some(StrBytes::from_string((*value).to_owned()));
            CreatableTopicConfig::default().with_name(StrBytes::from_static_str(name)).with_value(value)
        });
        let creatable = CreatableTopic::default()
            .with_name(topic_name(topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(topic.replicas)
            .with_configs(configs.collect());
        let request = api::CreateTopicsRequest::default().with_topics(vec![creatable]).with_timeout_ms(millis(limit));
        let request = request.with_validate_only(only_judge);
        let answer: api::CreateTopicsResponse = self.call(CREATE_TOPICS, limit, &request).await?;
        let result = answer.topics.first().ok_or_else(|| self.missing(CREATE_TOPICS, topic.name))?;
        self.check_code(CREATE_TOPICS, result.error_code, result.error_message.as_ref())
    }

    pub async fn delete_topic(&mut self, name: &str, limit: Duration) -> Result<(), KafkaError> {
        let request = api::DeleteTopicsRequest::default();
        let request = request.with_topic_names(vec![topic_name(name)]).with_timeout_ms(millis(limit));
        let answer: api::DeleteTopicsResponse = self.call(DELETE_TOPICS, limit, &request).await?;
        let result = answer.responses.first().ok_or_else(|| self.missing(DELETE_TOPICS, name))?;
        self.check_code(DELETE_TOPICS, result.error_code, None)
    }

    /// Reads some configuration keys of these topics. If a topic does not set a key, the value is the broker's default.
    /// Topics that the broker omits are omitted.
    pub async fn topic_configs(
        &mut self,
        topics: &[String],
        keys: &[&str],
        limit: Duration,
    ) -> Result<BTreeMap<String, Result<BTreeMap<String, String>, KafkaError>>, KafkaError> {
        let resource = |topic: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name(StrBytes::from_string(topic.clone()))
                .with_configuration_keys(Some(
                    keys.iter().map(|key| StrBytes::from_string((*key).to_owned())).collect(),
                ))
        };
        let request = api::DescribeConfigsRequest::default().with_resources(topics.iter().map(resource).collect());
        let answer: api::DescribeConfigsResponse = self.call(DESCRIBE_CONFIGS, limit, &request).await?;
        let of_topic = answer.results.iter().map(|result| {
            let accepted = self.check_code(DESCRIBE_CONFIGS, result.error_code, result.error_message.as_ref());
            let values = result.configs.iter().filter_map(|config| {
                let value = config.value.as_ref()?;
                Some((config.name.as_str().to_owned(), value.as_str().to_owned()))
            });
            (result.resource_name.as_str().to_owned(), accepted.map(|()| values.collect()))
        });
        Ok(of_topic.collect())
    }

    /// Configures the topic so that brokers store its records as produced, without compressing them.
    pub async fn leave_uncompressed(&mut self, topic: &str, limit: Duration) -> Result<(), KafkaError> {
        let (key, value) = UNCOMPRESSED;
        let values = [(key, Some(value.to_owned()))].into();
        self.alter(&[Alteration { resource: Resource::Topic(topic.to_owned()), values }], limit).await
    }

    /// Reads the finalized features of a KRaft cluster and their levels. A feature that is missing has level 0.
    pub async fn features(&mut self, limit: Duration) -> Result<BTreeMap<String, i16>, KafkaError> {
        let answer = self.api_versions(limit).await?;
        let features = answer.finalized_features.iter();
        Ok(features.map(|feature| (feature.name.as_str().to_owned(), feature.max_version_level)).collect())
    }

    /// Whether this broker or controller takes part in a migration from ZooKeeper to KRaft. A broker without ZooKeeper
    /// does not.
    pub async fn is_migrating(&mut self, limit: Duration) -> Result<bool, KafkaError> {
        Ok(self.api_versions(limit).await?.zk_migration_ready)
    }

    async fn api_versions(&mut self, limit: Duration) -> Result<api::ApiVersionsResponse, KafkaError> {
        let request = api::ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("kafka-node"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let answer: api::ApiVersionsResponse = self.call(API_VERSIONS, limit, &request).await?;
        self.check_code(API_VERSIONS, answer.error_code, None).map(|()| answer)
    }

    /// Raises features of a KRaft cluster to these levels, all or none.
    pub async fn raise_features(&mut self, levels: &[(&'static str, i16)], limit: Duration) -> Result<(), KafkaError> {
        let update = |(name, level): &(&'static str, i16)| {
            let feature = StrBytes::from_static_str(name);
            FeatureUpdateKey::default().with_feature(feature).with_max_version_level(*level).with_upgrade_type(UPGRADE)
        };
        let request = api::UpdateFeaturesRequest::default()
            .with_timeout_ms(millis(limit))
            .with_feature_updates(levels.iter().map(update).collect());
        let answer: api::UpdateFeaturesResponse = self.call(UPDATE_FEATURES, limit, &request).await?;
        self.check_code(UPDATE_FEATURES, answer.error_code, answer.error_message.as_ref())?;
        let mut results = answer.results.iter();
        results
            .try_for_each(|result| self.check_code(UPDATE_FEATURES, result.error_code, result.error_message.as_ref()))
    }

    /// The partitions that are being reassigned. Only the controller can answer this.
    pub async fn reassigning(&mut self, limit: Duration) -> Result<Reassigning, KafkaError> {
        let request = api::ListPartitionReassignmentsRequest::default();
        let request = request.with_timeout_ms(millis(limit)).with_topics(None);
        let answer: api::ListPartitionReassignmentsResponse = self.call(REASSIGNMENTS, limit, &request).await?;
        self.check_code(REASSIGNMENTS, answer.error_code, answer.error_message.as_ref())?;
        let each = answer.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let targets = each.map(|(topic, it)| {
            let target = it.replicas.iter().filter(|id| !it.removing_replicas.contains(id));
            ((topic.name.as_str().to_owned(), it.partition_index), target.map(|id| BrokerId(id.0)).collect())
        });
        Ok(targets.collect())
    }

    /// Elects the preferred replicas of these partitions as leaders; only the controller can do this. Returns how many
    /// of them lead, or the error if none does.
    pub async fn elect_preferred(&mut self, partitions: &[(&str, i32)], limit: Duration) -> Result<usize, KafkaError> {
        self.elect(PREFERRED, partitions, limit).await
    }

    /// As [`BrokerClient::elect_preferred`], but elects a replica that is not in sync, which can lose records.
    pub async fn elect_unclean(&mut self, partitions: &[(&str, i32)], limit: Duration) -> Result<usize, KafkaError> {
        self.elect(UNCLEAN, partitions, limit).await
    }

    async fn elect(&mut self, kind: i8, partitions: &[(&str, i32)], limit: Duration) -> Result<usize, KafkaError> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        partitions.iter().for_each(|(topic, index)| topics.entry(topic).or_default().push(*index));
        let topics = topics.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(partitions)
        });
        // The broker gets less time than this function waits, so that its own error message arrives if the election
        // takes too long.
        let request = api::ElectLeadersRequest::default()
            .with_election_type(kind)
            .with_topic_partitions(Some(topics.collect()))
            .with_timeout_ms(millis(limit.mul_f64(0.8)));
        let answer: api::ElectLeadersResponse = self.call(ELECT_LEADERS, limit, &request).await?;
        self.check_code(ELECT_LEADERS, answer.error_code, None)?;
        let results = answer.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        let results =
            results.map(|result| self.check_code(ELECT_LEADERS, result.error_code, result.error_message.as_ref()));
        // The preferred replica may already lead, because another node has elected it.
        let (led, refused): (Vec<_>, Vec<_>) = results.partition(|result| match result {
            Ok(()) => true,
            Err(error) => error.is(Reason::ElectionNotNeeded),
        });
        match refused.into_iter().next() {
            Some(Err(error)) if led.is_empty() => Err(error),
            Some(_) | None => Ok(led.len()),
        }
    }

    /// Writes records to a partition that this broker leads. All in-sync replicas must acknowledge them. Returns the
    /// offset of the first record.
    pub async fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        records: &[KeyValue],
        limit: Duration,
    ) -> Result<i64, KafkaError> {
        self.produce_with(None, topic, partition, records, limit).await
    }

    /// As [`BrokerClient::produce`], in the format of `codec` if there is one.
    pub(crate) async fn produce_with(
        &mut self,
        codec: Option<Codec>,
        topic: &str,
        partition: i32,
        records: &[KeyValue],
        limit: Duration,
    ) -> Result<i64, KafkaError> {
        let batch = batch(records).and_then(|plain| match codec {
            Some(codec) => compressed(&plain, codec).ok_or_else(|| format!("the records are too large for {codec}")),
            None => Ok(plain),
        });
        let batch = batch.map_err(|error| self.error(PRODUCE, KafkaErrorKind::Invalid(error)))?;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
        let request = api::ProduceRequest::default();
        let request = request.with_acks(ACKS_ALL).with_timeout_ms(millis(limit)).with_topic_data(vec![data]);
        let answer: api::ProduceResponse = self.call(PRODUCE, limit, &request).await?;
        self.note_throttle(answer.throttle_time_ms);
        let result = answer.responses.first().and_then(|topic| topic.partition_responses.first());
        let result = result.ok_or_else(|| self.missing(PRODUCE, topic))?;
        self.check_code(PRODUCE, result.error_code, result.error_message.as_ref())?;
        Ok(result.base_offset)
    }

    /// Reads from a partition of which this broker has a replica, as leader or follower, beginning at `offset`. If
    /// there is no record yet, the broker waits up to `wait` for one.
    pub async fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        wait: Duration,
        limit: Duration,
    ) -> Result<Fetched, KafkaError> {
        self.fetch_as(CONSUMER, topic, partition, offset, wait, limit).await
    }

    /// As [`BrokerClient::fetch`], but also returns the records above the high watermark, which may still be lost.
    pub(crate) async fn fetch_uncommitted(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        limit: Duration,
    ) -> Result<Fetched, KafkaError> {
        self.fetch_as(UP_TO_LOG_END, topic, partition, offset, Duration::ZERO, limit).await
    }

    async fn fetch_as(
        &mut self,
        replica: i32,
        topic: &str,
        partition: i32,
        offset: i64,
        wait: Duration,
        limit: Duration,
    ) -> Result<Fetched, KafkaError> {
        let wanted = FetchPartition::default().with_partition(partition).with_fetch_offset(offset);
        let wanted = vec![wanted.with_partition_max_bytes(FETCH_BYTES)];
        let request = api::FetchRequest::default()
            .with_replica_id(replica.into())
            .with_max_wait_ms(millis(wait))
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_session_id(NO_SESSION.0)
            .with_session_epoch(NO_SESSION.1)
            .with_topics(vec![FetchTopic::default().with_topic(topic_name(topic)).with_partitions(wanted)]);
        let deadline = Deadline::after(limit);
        let mut answer: api::FetchResponse = self.call(FETCH, limit, &request).await?;
        // Beyond a quota the broker replies without any topic, and then reads nothing from this connection for that time.
        while answer.responses.is_empty() && answer.throttle_time_ms > 0 {
            self.note_throttle(answer.throttle_time_ms);
            answer = self.call(FETCH, deadline.left(), &request).await?;
        }
        self.check_code(FETCH, answer.error_code, None)?;
        let result = answer.responses.first().and_then(|topic| topic.partitions.first());
        let result = result.ok_or_else(|| self.missing(FETCH, topic))?;
        self.check_code(FETCH, result.error_code, None)?;
        let content = |bytes: Option<Bytes>| bytes.map(|bytes| bytes.to_vec()).unwrap_or_default();
        let mut fetched =
            Fetched { high_watermark: result.high_watermark, records: Vec::new(), times: Vec::new(), next: offset };
        let mut batches = result.records.clone().unwrap_or_default();
        while let Some(mut batch) = first_batch(&mut batches) {
            fetched.next = fetched.next.max(next_offset(&batch).unwrap_or_default());
            if is_compressed(&batch) {
                continue;
            }
            shapes::check_batch(&batch).map_err(|why| self.error(FETCH, KafkaErrorKind::Invalid(why.to_owned())))?;
            let appended = batch.get(LATEST_TIME).and_then(|time| Some(i64::from_be_bytes(time.try_into().ok()?)));
            let set = RecordBatchDecoder::decode(&mut batch);
            for record in set.map_err(|error| self.error(FETCH, KafkaErrorKind::Invalid(error.to_string())))?.records {
                // With LogAppendTime the broker writes its time once per batch, and the decoder ignores that field.
                let appended = appended.filter(|_| record.timestamp_type == TimestampType::LogAppend);
                fetched.times.push(appended.unwrap_or(record.timestamp));
                fetched.records.push((record.offset, (content(record.key), content(record.value))));
            }
        }
        Ok(fetched)
    }

    /// The error for a partition that ends before the expected offset.
    pub(crate) fn ends_early(&self, topic: &str) -> KafkaError {
        self.missing(FETCH, &format!("the last records of {topic}"))
    }

    /// The offset after the last record of a partition that this broker leads.
    pub async fn end_offset(&mut self, topic: &str, partition: i32, limit: Duration) -> Result<i64, KafkaError> {
        self.offset(CONSUMER, topic, partition, LATEST, limit).await
    }

    /// The first offset of a partition that this broker leads.
    pub(crate) async fn start_offset(
        &mut self,
        topic: &str,
        partition: i32,
        limit: Duration,
    ) -> Result<i64, KafkaError> {
        self.offset(CONSUMER, topic, partition, EARLIEST, limit).await
    }

    /// The offsets in this broker's replica, as leader or follower. `limit` is for each of two requests.
    pub(crate) async fn replica_offsets(
        &mut self,
        topic: &str,
        partition: i32,
        limit: Duration,
    ) -> Result<Range<i64>, KafkaError> {
        let start = self.offset(ANY_REPLICA, topic, partition, EARLIEST, limit).await?;
        let end = self.offset(ANY_REPLICA, topic, partition, LATEST, limit).await?;
        Ok(start..end)
    }

    async fn offset(
        &mut self,
        replica: i32,
        topic: &str,
        partition: i32,
        which: i64,
        limit: Duration,
    ) -> Result<i64, KafkaError> {
        let wanted = vec![ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(which)];
        let request = api::ListOffsetsRequest::default()
            .with_replica_id(replica.into())
            .with_topics(vec![ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(wanted)]);
        let answer: api::ListOffsetsResponse = self.call(LIST_OFFSETS, limit, &request).await?;
        let result = answer.topics.first().and_then(|topic| topic.partitions.first());
        let result = result.ok_or_else(|| self.missing(LIST_OFFSETS, topic))?;
        self.check_code(LIST_OFFSETS, result.error_code, None)?;
        Ok(result.offset)
    }
}

fn partition(partition: &MetadataResponsePartition) -> PartitionSeen {
    let ids = |ids: &[api::BrokerId]| ids.iter().map(|id| BrokerId(id.0)).collect();
    PartitionSeen {
        index: partition.partition_index,
        leader: some_broker(partition.leader_id.0),
        replicas: ids(&partition.replica_nodes),
        in_sync: ids(&partition.isr_nodes),
        reassigning: false,
    }
}

/// Kafka uses -1 for "no broker".
fn some_broker(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

pub(super) fn topic_name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Byte positions in a record batch: the maximum timestamp, and the length, which counts the bytes after itself.
const LATEST_TIME: Range<usize> = 35..43;
const LENGTH: Range<usize> = 8..12;

/// Byte positions in a record batch: the base offset, the attributes (with the compression type), and the last offset
/// delta.
const FIRST_OFFSET: Range<usize> = 0..8;
const ATTRIBUTES: Range<usize> = 21..23;
const LAST_OFFSET_DELTA: Range<usize> = 23..27;

/// The offset after the last record of a batch.
fn next_offset(batch: &Bytes) -> Option<i64> {
    let first = i64::from_be_bytes(batch.get(FIRST_OFFSET)?.try_into().ok()?);
    let last = i32::from_be_bytes(batch.get(LAST_OFFSET_DELTA)?.try_into().ok()?);
    first.checked_add(i64::from(last))?.checked_add(1)
}

fn is_compressed(batch: &Bytes) -> bool {
    batch.get(ATTRIBUTES).is_some_and(|attributes| attributes[1] & 7 != 0)
}

/// Splits off the first batch. If a reply reaches its maximum size, its last batch is incomplete; the next fetch
/// returns that batch again.
fn first_batch(batches: &mut Bytes) -> Option<Bytes> {
    let length = u32::from_be_bytes(batches.get(LENGTH)?.try_into().ok()?);
    let end = usize::try_from(length).ok()?.checked_add(LENGTH.end)?;
    (end <= batches.len()).then(|| batches.split_to(end))
}

fn batch(records: &[KeyValue]) -> Result<Bytes, String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let record = |((key, value), offset): (&KeyValue, i32)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        // The encoder puts records into one batch only if their sequence numbers increase with their offsets; the batch
        // gets the sequence of its first record. Brokers refuse several batches in one request (InvalidRecord).
        sequence: NO_SEQUENCE.wrapping_add(offset),
        timestamp: now.as_millis() as i64,
        key: Some(Bytes::copy_from_slice(key)),
        value: (!value.is_empty()).then(|| Bytes::copy_from_slice(value)),
        headers: Default::default(),
    };
    let records: Vec<_> = records.iter().zip(0..).map(record).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &records, &options).map_err(|error| error.to_string())?;
    Ok(bytes.freeze())
}

/// Byte positions in a record batch: the checksum of all bytes after it, and the first record.
const CHECKSUM: Range<usize> = 17..21;
pub(super) const FIRST_RECORD: usize = 61;

/// The uncompressed batch `plain` in the format of `codec`.
fn compressed(plain: &[u8], codec: Codec) -> Option<Bytes> {
    let (head, records) = plain.split_at_checked(FIRST_RECORD)?;
    let mut batch = [head, &codec.frame(records)?].concat();
    batch[ATTRIBUTES][1] |= codec as u8;
    let length = u32::try_from(batch.len() - LENGTH.end).ok()?;
    batch[LENGTH].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[CHECKSUM.end..]);
    batch[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
    Some(batch.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_in_another_format_has_its_own_length_and_checksum() {
        let plain = batch(&[(b"a".to_vec(), b"x".to_vec())]).expect("a batch");
        assert_eq!(plain[CHECKSUM], crc32c::crc32c(&plain[CHECKSUM.end..]).to_be_bytes(), "as the encoder does it");
        for codec in Codec::ALL {
            let mut rest = compressed(&plain, codec).expect("small");
            let whole = first_batch(&mut rest).expect("complete");
            assert!(rest.is_empty() && is_compressed(&whole), "{codec}");
            assert_eq!(whole[CHECKSUM], crc32c::crc32c(&whole[CHECKSUM.end..]).to_be_bytes());
        }
    }

    #[test]
    fn a_batch_that_announces_more_records_or_headers_than_it_has_is_refused() {
        let plain = batch(&[(b"a".to_vec(), vec![7; 300]), (b"b".to_vec(), Vec::new())]).expect("a batch").to_vec();
        assert_eq!(shapes::check_batch(&plain), Ok(()));
        for at in [FIRST_RECORD - 4, plain.len() - 1] {
            let mut lying = plain.clone();
            lying[at] = 0x7e;
            assert!(shapes::check_batch(&lying).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_compressed_batch_is_told_and_says_where_the_next_one_begins() {
        let record = |key: &[u8]| (key.to_vec(), b"x".to_vec());
        let plain = batch(&[record(b"a"), record(b"b"), record(b"c")]).expect("a batch");
        assert_eq!((is_compressed(&plain), next_offset(&plain)), (false, Some(3)));
        for kind in 1..=4 {
            let mut bytes = plain.to_vec();
            // As the leader writes it if compression.type is gzip, snappy, lz4 or zstd. The timestamp is the leader's.
            bytes[ATTRIBUTES][1] = 8 | kind;
            bytes[FIRST_OFFSET].copy_from_slice(&70_i64.to_be_bytes());
            assert_eq!((is_compressed(&bytes.clone().into()), next_offset(&bytes.into())), (true, Some(73)));
        }
    }
}
