//! Reads the metadata log from the active controller, as a broker does. That works while no broker runs.
//!
//! The requests name no replica, so the controller neither counts them as progress nor lists an observer
//! (`LeaderState.updateReplicaState`). They need ClusterAction on the cluster, as fencing does.
//!
//! Effects: sends requests to a controller. Only for short-lived processes.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use kafka_protocol::messages::{self as api, ApiKey, fetch_response, vote_request};
use kafka_protocol::protocol::StrBytes;

use super::broker::{Api, BrokerClient, KafkaError};
use super::requests::topic_name;

/// The first version with the topic's id, which controllers require. All releases from 3.3 to 4.4 support it.
const FETCH: Api = (ApiKey::Fetch, 13, 13);
const FETCH_SNAPSHOT: Api = (ApiKey::FetchSnapshot, 0, 0);
const VOTE: Api = (ApiKey::Vote, 0, 0);
const TOPIC: &str = "__cluster_metadata";
/// `Uuid.METADATA_TOPIC_ID`.
const TOPIC_ID: &str = "00000000-0000-0000-0000-000000000001";
const NO_REPLICA: i32 = -1;
/// The size of the largest batch (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
const BYTES: i32 = 8 * 1024 * 1024;

/// The log of the leader of one epoch. All requests fail once that epoch has ended.
pub(crate) struct MetadataLog {
    pub client: BrokerClient,
    pub cluster_id: String,
    pub epoch: i32,
    /// The snapshot that was read last.
    pub snapshot: Option<SnapshotId>,
}

pub(crate) enum Fetched {
    /// From the batch with the offset on. The last one may be incomplete. Only those below `committed` are certain.
    Batches { bytes: Bytes, committed: i64 },
    /// The log begins later, and this snapshot has what came before. Newer releases also reply so at offset 0.
    Snapshot(SnapshotId),
    /// The log ends before the offset.
    Beyond,
}

impl MetadataLog {
    pub(crate) async fn fetch(&mut self, offset: i64, limit: Duration) -> Result<Fetched, KafkaError> {
        let result = self.request(offset, limit).await?;
        self.client.check_code(FETCH, result.error_code, None)?;
        if result.snapshot_id.end_offset >= 0 {
            let id = SnapshotId::default().with_end_offset(result.snapshot_id.end_offset);
            return Ok(Fetched::Snapshot(id.with_epoch(result.snapshot_id.epoch)));
        }
        if result.diverging_epoch.end_offset >= 0 {
            return Ok(Fetched::Beyond);
        }
        Ok(Fetched::Batches { bytes: result.records.unwrap_or_default(), committed: result.high_watermark })
    }

    /// Whether the controller, which need not lead, is in this epoch.
    pub(crate) async fn is_in_epoch(&mut self, limit: Duration) -> Result<bool, KafkaError> {
        Ok(self.request(0, limit).await?.current_leader.leader_epoch == self.epoch)
    }

    /// Ends the controller's epoch if it takes `former` for the leader, which has lost its log.
    ///
    /// From Kafka 4.0 on, a voter without a majority keeps its epoch and that leader. It tells the empty controller that
    /// it leads, and that one exits at every start (`KafkaRaftClient.hasConsistentLeader`). So this asks for a vote in the
    /// next epoch, as an empty controller of Kafka 3 does. The voter refuses, because it has a log, but enters that epoch.
    pub(crate) async fn forget_leader(&mut self, former: i32, limit: Duration) -> Result<(), KafkaError> {
        let result = self.request(0, limit).await?;
        if result.current_leader.leader_id.0 != former {
            return Ok(());
        }
        let candidate = vote_request::PartitionData::default()
            .with_replica_id(former.into())
            .with_replica_epoch(result.current_leader.leader_epoch.saturating_add(1));
        let topic = vote_request::TopicData::default().with_topic_name(topic_name(TOPIC));
        let request = api::VoteRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(self.cluster_id.clone())))
            .with_topics(vec![topic.with_partitions(vec![candidate])]);
        let answer: api::VoteResponse = self.client.call(VOTE, limit, &request).await?;
        self.client.check_code(VOTE, answer.error_code, None)
    }

    /// The reply names the leader even if it is an error.
    async fn request(&mut self, offset: i64, limit: Duration) -> Result<fetch_response::PartitionData, KafkaError> {
        // With the leader's own epoch as that of the last fetch, every offset up to its end is valid. But the log may
        // begin at a snapshot, and then needs that one's epoch (`ReplicatedLog.validateOffsetAndEpoch`).
        let last_epoch = match &self.snapshot {
            Some(snapshot) if snapshot.end_offset == offset => snapshot.epoch,
            Some(_) | None if offset == 0 => 0,
            Some(_) | None => self.epoch,
        };
        let wanted = FetchPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_last_fetched_epoch(last_epoch)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(BYTES);
        let topic = FetchTopic::default().with_topic_id(TOPIC_ID.parse().unwrap_or_default());
        let request = api::FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from_string(self.cluster_id.clone())))
            .with_replica_id(NO_REPLICA.into())
            .with_max_bytes(BYTES)
            .with_topics(vec![topic.with_partitions(vec![wanted])]);
        let answer: api::FetchResponse = self.client.call(FETCH, limit, &request).await?;
        self.client.check_code(FETCH, answer.error_code, None)?;
        let result = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        result.ok_or_else(|| self.client.missing(FETCH, TOPIC))
    }

    /// The whole content of a snapshot. Each request has `limit`.
    pub(crate) async fn snapshot(&mut self, id: &SnapshotId, limit: Duration) -> Result<Bytes, KafkaError> {
        self.snapshot = Some(id.clone());
        let mut content = Vec::new();
        loop {
            let wanted = PartitionSnapshot::default()
                .with_current_leader_epoch(self.epoch)
                .with_snapshot_id(id.clone())
                .with_position(content.len() as i64);
            let topic = TopicSnapshot::default().with_name(topic_name(TOPIC)).with_partitions(vec![wanted]);
            let request = api::FetchSnapshotRequest::default()
                .with_replica_id(NO_REPLICA.into())
                .with_max_bytes(BYTES)
                .with_topics(vec![topic]);
            let answer: api::FetchSnapshotResponse = self.client.call(FETCH_SNAPSHOT, limit, &request).await?;
            self.client.check_code(FETCH_SNAPSHOT, answer.error_code, None)?;
            let part = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let part = part.ok_or_else(|| self.client.missing(FETCH_SNAPSHOT, TOPIC))?;
            self.client.check_code(FETCH_SNAPSHOT, part.error_code, None)?;
            content.extend_from_slice(&part.unaligned_records);
            if content.len() as i64 >= part.size {
                return Ok(content.into());
            }
            if part.unaligned_records.is_empty() {
                return Err(self.client.missing(FETCH_SNAPSHOT, "the rest of the snapshot"));
            }
        }
    }
}
