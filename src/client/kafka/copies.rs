//! The requests that look into one broker's copy of a partition. All but the last also work while it has no leader.
//!
//! Effects: sends requests to a broker. Only for short-lived processes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{self as api, ApiKey};

use crate::model::PartitionId;

use super::broker::{Api, BrokerClient, KafkaError, KafkaErrorKind};
use super::requests::{CONSUMER, EARLIEST, LATEST, LIST_OFFSETS, UP_TO_LOG_END, topic_name};

/// Version 10 can have records in zstd. From 11 on, the broker would look for a preferred replica to read from.
const FETCH: Api = (ApiKey::Fetch, 10, 10);
const EPOCH_ENDS: Api = (ApiKey::OffsetForLeaderEpoch, 3, 3);
/// Version 8 (Kafka 3.5) is the first with [`EARLIEST_LOCAL`]. Earlier releases have no tiered storage.
const LOCAL_OFFSETS: Api = (ApiKey::ListOffsets, 8, 8);
/// ListOffsets: the first offset on the broker's own disk.
const EARLIEST_LOCAL: i64 = -4;
/// With this replica id any replica answers ListOffsets, with the end of its log (`DEBUGGING_REPLICA_ID`).
pub(super) const ANY_REPLICA: i32 = -2;

impl BrokerClient {
    /// The offset after the last record of each of this broker's replicas.
    pub(crate) async fn log_ends(
        &mut self,
        partitions: &[PartitionId],
        limit: Duration,
    ) -> Result<BTreeMap<PartitionId, Result<i64, KafkaError>>, KafkaError> {
        self.own_offsets(LIST_OFFSETS, partitions, LATEST, limit).await
    }

    /// The first offset that a consumer can get from this broker's replica. It may be only in tiered storage.
    pub(crate) async fn log_start(&mut self, partition: &PartitionId, limit: Duration) -> Result<i64, KafkaError> {
        let mut offsets = self.own_offsets(LIST_OFFSETS, std::slice::from_ref(partition), EARLIEST, limit).await?;
        offsets.remove(partition).ok_or_else(|| self.missing(LIST_OFFSETS, &partition.0))?
    }

    /// The first offset that [`BrokerClient::read_replica`] can read.
    pub(crate) async fn local_start(&mut self, partition: &PartitionId, limit: Duration) -> Result<i64, KafkaError> {
        match self.own_offsets(LOCAL_OFFSETS, std::slice::from_ref(partition), EARLIEST_LOCAL, limit).await {
            Err(KafkaError { kind: KafkaErrorKind::Version(_), .. }) => self.log_start(partition, limit).await,
            offsets => offsets?.remove(partition).ok_or_else(|| self.missing(LOCAL_OFFSETS, &partition.0))?,
        }
    }

    /// The first offset that a consumer can get of each replica.
    pub(crate) async fn log_starts(
        &mut self,
        partitions: &[PartitionId],
        limit: Duration,
    ) -> Result<BTreeMap<PartitionId, Result<i64, KafkaError>>, KafkaError> {
        self.own_offsets(LIST_OFFSETS, partitions, EARLIEST, limit).await
    }

    async fn own_offsets(
        &mut self,
        versions: Api,
        partitions: &[PartitionId],
        time: i64,
        limit: Duration,
    ) -> Result<BTreeMap<PartitionId, Result<i64, KafkaError>>, KafkaError> {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (topic, index) in partitions {
            let wanted = ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(time);
            topics.entry(topic).or_default().push(wanted);
        }
        let topic = |(name, list)| ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(list);
        let request = api::ListOffsetsRequest::default()
            .with_replica_id(ANY_REPLICA.into())
            .with_topics(topics.into_iter().map(topic).collect());
        let answer: api::ListOffsetsResponse = self.call(versions, limit, &request).await?;
        let mut ends = BTreeMap::new();
        for topic in &answer.topics {
            for result in &topic.partitions {
                let end = self.check_code(versions, result.error_code, None).map(|()| result.offset);
                ends.insert((topic.name.as_str().to_owned(), result.partition_index), end);
            }
        }
        Ok(ends)
    }

    /// The batches of this broker's replica from the one with `offset` on, as they are on its disk. The first one is
    /// whole, even if it has more than `bytes`; the last one may be cut. An offset that only tiered storage has is
    /// refused with `OffsetMovedToTieredStorage`.
    pub(crate) async fn read_replica(
        &mut self,
        (topic, index): &PartitionId,
        offset: i64,
        bytes: i32,
        limit: Duration,
    ) -> Result<Bytes, KafkaError> {
        let wanted = FetchPartition::default().with_partition(*index).with_fetch_offset(offset);
        let wanted = vec![wanted.with_partition_max_bytes(bytes)];
        let request = api::FetchRequest::default()
            .with_replica_id(UP_TO_LOG_END.into())
            .with_max_bytes(bytes)
            .with_topics(vec![FetchTopic::default().with_topic(topic_name(topic)).with_partitions(wanted)]);
        let answer: api::FetchResponse = self.call(FETCH, limit, &request).await?;
        self.check_code(FETCH, answer.error_code, None)?;
        let result = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let result = result.ok_or_else(|| self.missing(FETCH, topic))?;
        self.check_code(FETCH, result.error_code, None)?;
        Ok(result.records.unwrap_or_default())
    }

    /// For partitions that this broker leads, each with an epoch: its latest epoch up to that one, and the offset at
    /// which that ends. A partition with an error, or without such an epoch, is left out.
    pub(crate) async fn epoch_ends(
        &mut self,
        partitions: &[(PartitionId, i32)],
        limit: Duration,
    ) -> Result<BTreeMap<PartitionId, (i32, i64)>, KafkaError> {
        let mut topics: BTreeMap<&str, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
        for ((topic, index), epoch) in partitions {
            let wanted = OffsetForLeaderPartition::default().with_partition(*index).with_leader_epoch(*epoch);
            topics.entry(topic).or_default().push(wanted);
        }
        let topic = |(name, list)| OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(list);
        let request = api::OffsetForLeaderEpochRequest::default()
            .with_replica_id(CONSUMER.into())
            .with_topics(topics.into_iter().map(topic).collect());
        let answer: api::OffsetForLeaderEpochResponse = self.call(EPOCH_ENDS, limit, &request).await?;
        let mut ends = BTreeMap::new();
        for topic in &answer.topics {
            for result in topic.partitions.iter().filter(|it| it.error_code == 0 && it.end_offset >= 0) {
                let partition = (topic.topic.as_str().to_owned(), result.partition);
                ends.insert(partition, (result.leader_epoch, result.end_offset));
            }
        }
        Ok(ends)
    }
}
