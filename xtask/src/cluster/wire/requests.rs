//! Requests for which Kafka's own tools would start a JVM each. With ZooKeeper, changes of metadata must be sent to the
//! controller.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey, BrokerId, CreateTopicsRequest,
    CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse,
    ProduceRequest, ProduceResponse,
};
use kafka_protocol::records::{self, Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use super::{Broker, call, connect, text, topic_name};
use crate::task::now;

/// The milliseconds that a controller may take to accept thousands of moves.
const REASSIGN_WAIT: i32 = 120_000;
/// The milliseconds that a broker may wait for a change: less than the time limit of the connection.
const WAIT: i32 = 800;

/// Creates a topic with one partition. Returns `true` if the controller acknowledged this change of metadata.
pub fn create_topic(address: Ipv4Addr, name: &str) -> Result<bool> {
    let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
    Ok(create(&address, topic.with_name(topic_name(name)), 1000)? == 0)
}

/// Creates a topic with one partition on three brokers, of which two must have each record. Returns the error code.
pub fn create_replicated(broker: &dyn Broker, name: &str, wait: Duration) -> Result<i16> {
    let setting = CreatableTopicConfig::default().with_name(text("min.insync.replicas")).with_value(Some(text("2")));
    let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(3).with_configs(vec![setting]);
    create(broker, topic.with_name(topic_name(name)), wait.as_millis().try_into()?)
}

/// Asks for a topic with these replicas of each partition, and one setting. The metadata shows the result.
pub fn create_assigned(address: Ipv4Addr, name: &str, replicas: &[Vec<i32>], setting: (&str, &str)) -> Result<()> {
    let assignments = replicas.iter().zip(0..).map(|(brokers, index)| {
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(ids(brokers))
    });
    let setting = CreatableTopicConfig::default().with_name(text(setting.0)).with_value(Some(text(setting.1)));
    // The assignment gives the numbers of partitions and replicas.
    let topic = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
    let topic = topic.with_name(topic_name(name)).with_assignments(assignments.collect()).with_configs(vec![setting]);
    create(&address, topic, WAIT).map(drop)
}

fn create(broker: &dyn Broker, topic: CreatableTopic, wait: i32) -> Result<i16> {
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(wait);
    let response: CreateTopicsResponse = call(broker, ApiKey::CreateTopics, 2, &request)?;
    Ok(response.topics.first().context("find the topic in the response")?.error_code)
}

/// Asks for the deletion of a topic. The metadata shows the result.
pub fn delete_topic(address: Ipv4Addr, name: &str) -> Result<()> {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]).with_timeout_ms(WAIT);
    call::<_, DeleteTopicsResponse>(&address, ApiKey::DeleteTopics, 1, &request).map(drop)
}

/// Asks for the election of the preferred leaders of all partitions. The metadata shows the result.
pub fn elect_preferred(address: Ipv4Addr) -> Result<()> {
    let request = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(WAIT);
    call::<_, ElectLeadersResponse>(&address, ApiKey::ElectLeaders, 0, &request).map(drop)
}

/// The replicas of partitions, by topic and index.
pub type Layout = BTreeMap<(String, usize), Vec<i32>>;

/// Asks for these replicas in one request, as `kafka-reassign-partitions --execute` does. Returns the error code of the
/// whole request. The metadata shows the result.
pub fn reassign(address: Ipv4Addr, layout: &Layout) -> Result<i16> {
    let mut topics: BTreeMap<&str, ReassignableTopic> = BTreeMap::new();
    for ((name, index), replicas) in layout {
        let partition = ReassignablePartition::default().with_partition_index((*index).try_into()?);
        let topic = topics.entry(name).or_insert_with(|| ReassignableTopic::default().with_name(topic_name(name)));
        topic.partitions.push(partition.with_replicas(Some(ids(replicas))));
    }
    let request = AlterPartitionReassignmentsRequest::default().with_topics(topics.into_values().collect());
    let stream = connect(address, 9092)?;
    stream.set_read_timeout(Some(Duration::from_millis(REASSIGN_WAIT.try_into()?)))?;
    let response: AlterPartitionReassignmentsResponse =
        call(&stream, ApiKey::AlterPartitionReassignments, 0, &request.with_timeout_ms(REASSIGN_WAIT))?;
    Ok(response.error_code)
}

/// Writes a record of 1 kB to partition 0 with acks=1. Returns `true` if the broker acknowledged it.
pub fn produce(stream: &mut TcpStream, topic: &str) -> Result<bool> {
    send_record(stream, topic, ProduceRequest::default().with_acks(1).with_timeout_ms(WAIT))
}

/// The same with acks=all.
pub fn produce_to_all(broker: &dyn Broker, topic: &str, wait: Duration) -> Result<bool> {
    send_record(broker, topic, ProduceRequest::default().with_acks(-1).with_timeout_ms(wait.as_millis().try_into()?))
}

fn send_record(broker: &dyn Broker, topic: &str, request: ProduceRequest) -> Result<bool> {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
        producer_id: records::NO_PRODUCER_ID,
        producer_epoch: records::NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: records::NO_SEQUENCE,
        timestamp: now().try_into()?,
        key: None,
        value: Some(vec![b'x'; 1000].into()),
        headers: [].into(),
    };
    let (mut batch, options) = (Vec::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
    RecordBatchEncoder::encode(&mut batch, [&record], &options)?;
    let partition = PartitionProduceData::default().with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![partition]);
    let response: ProduceResponse = call(broker, ApiKey::Produce, 3, &request.with_topic_data(vec![topic]))?;
    Ok(response.responses.iter().flat_map(|topic| &topic.partition_responses).any(|it| it.error_code == 0))
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}
