//! The requests that move replicas between brokers and log directories, and unregister a broker. `membership::moves`
//! calls them.
//!
//! Absent on purpose: whether a move is safe, which Kafka does not check either.
//!
//! Effects: sends requests to brokers and controllers, and moves replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{self as api, ApiKey};
use kafka_protocol::protocol::StrBytes;

use crate::model::BrokerId;
pub use crate::model::PartitionId;

use super::broker::{Api, BrokerClient, KafkaError};
use super::requests::{Reason, millis, topic_name};

const REASSIGN: Api = (ApiKey::AlterPartitionReassignments, 0, 0);
/// Since v4 (Kafka 3.3), the reply has the space of each file system.
const LOG_DIRS: Api = (ApiKey::DescribeLogDirs, 1, 4);
const ALTER_LOG_DIRS: Api = (ApiKey::AlterReplicaLogDirs, 1, 1);
const UNREGISTER: Api = (ApiKey::UnregisterBroker, 0, 0);

#[derive(Debug)]
pub(crate) struct LogDir {
    pub path: String,
    pub is_offline: bool,
    /// The total and the free bytes of its file system.
    pub space: Option<(u64, u64)>,
    pub logs: Vec<Log>,
}

#[derive(Debug)]
pub(crate) struct Log {
    pub partition: PartitionId,
    pub bytes: u64,
    /// The broker is still copying this log from another of its directories.
    pub is_future: bool,
}

impl BrokerClient {
    /// The log directories of this broker.
    pub(crate) async fn log_dirs(&mut self, limit: Duration) -> Result<Vec<LogDir>, KafkaError> {
        let request = api::DescribeLogDirsRequest::default().with_topics(None);
        let answer: api::DescribeLogDirsResponse = self.call(LOG_DIRS, limit, &request).await?;
        self.check_code(LOG_DIRS, answer.error_code, None)?;
        // Before v3, a broker refuses a client without the right by an empty list.
        if answer.results.is_empty() {
            self.check_code(LOG_DIRS, Reason::ClusterAuthorizationFailed.code(), None)?;
        }
        let is_offline = |code| code == Reason::KafkaStorageError.code();
        let known = answer.results.iter().filter(|it| it.error_code == 0 || is_offline(it.error_code));
        let directories = known.map(|directory| {
            let logs = directory.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|log| Log {
                    partition: (topic.name.as_str().to_owned(), log.partition_index),
                    bytes: u64::try_from(log.partition_size).unwrap_or(0),
                    is_future: log.is_future_key,
                })
            });
            let space = u64::try_from(directory.total_bytes).ok().zip(u64::try_from(directory.usable_bytes).ok());
            LogDir {
                path: directory.log_dir.as_str().to_owned(),
                is_offline: is_offline(directory.error_code),
                space,
                logs: logs.collect(),
            }
        });
        Ok(directories.collect())
    }

    /// Gives partitions new replicas, or cancels their reassignment (`None`). Only the controller can do this. Kafka
    /// decides for each partition, so others may have changed after an error.
    pub async fn reassign(
        &mut self,
        targets: &[(PartitionId, Option<Vec<BrokerId>>)],
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, index), replicas) in targets {
            let replicas = replicas.as_ref().map(|replicas| replicas.iter().map(|id| id.0.into()).collect());
            let partition = ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas);
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, list)| ReassignableTopic::default().with_name(topic_name(name)).with_partitions(list);
        let request = api::AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(millis(limit))
            .with_topics(topics.into_iter().map(topic).collect());
        let answer: api::AlterPartitionReassignmentsResponse = self.call(REASSIGN, limit, &request).await?;
        self.check_code(REASSIGN, answer.error_code, answer.error_message.as_ref())?;
        let obsolete = [Reason::NoReassignmentInProgress.code(), Reason::UnknownTopicOrPartition.code()];
        let results = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let mut results = results.filter(|result| !obsolete.contains(&result.error_code));
        results.try_for_each(|result| self.check_code(REASSIGN, result.error_code, result.error_message.as_ref()))
    }

    /// Moves a replica of this broker to its log directory `path`. If the replica is there, that cancels its move.
    pub(crate) async fn move_log(&mut self, of: &PartitionId, path: &str, limit: Duration) -> Result<(), KafkaError> {
        let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(&of.0)).with_partitions(vec![of.1]);
        let directory = AlterReplicaLogDir::default().with_path(StrBytes::from_string(path.to_owned()));
        let request = api::AlterReplicaLogDirsRequest::default().with_dirs(vec![directory.with_topics(vec![topic])]);
        let answer: api::AlterReplicaLogDirsResponse = self.call(ALTER_LOG_DIRS, limit, &request).await?;
        let mut results = answer.results.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|result| self.check_code(ALTER_LOG_DIRS, result.error_code, None))
    }

    /// Removes a broker from a KRaft cluster, even one that runs or has replicas. Succeeds if it is not registered.
    pub(crate) async fn unregister(&mut self, broker: BrokerId, limit: Duration) -> Result<(), KafkaError> {
        let request = api::UnregisterBrokerRequest::default().with_broker_id(broker.0.into());
        let answer: api::UnregisterBrokerResponse = self.call(UNREGISTER, limit, &request).await?;
        match self.check_code(UNREGISTER, answer.error_code, answer.error_message.as_ref()) {
            Err(error) if error.is(Reason::BrokerIdNotRegistered) => Ok(()),
            result => result,
        }
    }
}
