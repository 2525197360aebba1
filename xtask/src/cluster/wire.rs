//! Checks from outside whether ZooKeeper and Kafka are ready: ZooKeeper's `srvr` must show a mode, and the broker must
//! answer a Metadata request and list itself. kafka-node's own probes are not used, so that the benchmarks measure
//! kafka-node and the stock command lines in the same way.
//!
//! Unless it says otherwise, each request has the oldest version that Kafka 4 accepts. Kafka 2.6 has these too.

pub mod configs;
pub mod quorum;
pub mod requests;

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, BrokerId, MetadataRequest, MetadataResponse, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};

/// The time limit of each network operation.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns `true` if the ZooKeeper server at this address is ready.
pub fn zookeeper_serves(address: Ipv4Addr) -> bool {
    zookeeper_mode(address).is_some()
}

/// The mode of a ready ZooKeeper server, such as `leader`.
pub fn zookeeper_mode(address: Ipv4Addr) -> Option<String> {
    // Send no newline: ZooKeeper 3.5 closes a connection that has unread bytes, and then the response may be lost.
    let answer = connect(address, 2181).and_then(|mut stream| {
        stream.write_all(b"srvr")?;
        io::read_to_string(stream)
    });
    answer.ok()?.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
}

/// Returns `true` if the broker with this id is ready at this address.
pub fn broker_serves(address: Ipv4Addr, id: i32) -> bool {
    metadata(address, None).is_some_and(|metadata| metadata.brokers.contains(&id))
}

/// A broker's metadata of the cluster, and of one topic if requested.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Metadata {
    pub brokers: Vec<i32>,
    /// The id of the controller, or -1 if there is none.
    pub controller: i32,
    pub partitions: Vec<Partition>,
}

/// A partition in the broker's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    pub topic: String,
    pub id: usize,
    /// The id of the leader, or -1 if there is none.
    pub leader: i32,
    pub replicas: Vec<i32>,
    /// The replicas that are in sync.
    pub isr: Vec<i32>,
}

impl Metadata {
    /// Returns `true` if every partition of the topic has a leader and all its replicas are in sync.
    pub fn all_in_sync(&self) -> bool {
        let whole = |partition: &Partition| partition.leader >= 0 && partition.isr.len() == partition.replicas.len();
        !self.partitions.is_empty() && self.partitions.iter().all(whole)
    }

    /// The partitions whose leader is this broker.
    pub fn led_by(&self, id: i32) -> Vec<usize> {
        self.partitions.iter().filter(|partition| partition.leader == id).map(|partition| partition.id).collect()
    }
}

/// Requests metadata from the broker at this address.
pub fn metadata(address: Ipv4Addr, topic: Option<&str>) -> Option<Metadata> {
    let topic = topic.map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    read_metadata(&address, Some(Vec::from_iter(topic))).ok()
}

/// Requests the metadata of all topics. Unlike a request that names a topic, it never creates one.
pub fn all_metadata(broker: &dyn Broker) -> Result<Metadata> {
    read_metadata(broker, None)
}

fn read_metadata(broker: &dyn Broker, topics: Option<Vec<MetadataRequestTopic>>) -> Result<Metadata> {
    // Version 0 takes an empty list for all topics.
    let response: MetadataResponse =
        call(broker, ApiKey::Metadata, 1, &MetadataRequest::default().with_topics(topics))?;
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let mut partitions = Vec::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            partitions.push(Partition {
                topic: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
                id: partition.partition_index.try_into()?,
                leader: partition.leader_id.0,
                replicas: ids(&partition.replica_nodes),
                isr: ids(&partition.isr_nodes),
            });
        }
    }
    partitions.sort_by_key(|partition| partition.id);
    let mut brokers = Vec::from_iter(response.brokers.iter().map(|broker| broker.node_id.0));
    brokers.sort_unstable();
    Ok(Metadata { brokers, controller: response.controller_id.0, partitions })
}

/// A way to reach a broker.
pub trait Broker {
    /// Sends a request with its length field, and returns the response after its length field.
    fn exchange(&self, frame: &[u8]) -> Result<Vec<u8>>;
}

impl Broker for Ipv4Addr {
    fn exchange(&self, frame: &[u8]) -> Result<Vec<u8>> {
        connect(*self, 9092)?.exchange(frame)
    }
}

impl Broker for TcpStream {
    fn exchange(&self, frame: &[u8]) -> Result<Vec<u8>> {
        let (mut stream, mut length, mut response) = (self, [0; 4], Vec::new());
        stream.write_all(frame)?;
        stream.read_exact(&mut length)?;
        stream.take(u32::from_be_bytes(length).into()).read_to_end(&mut response)?;
        Ok(response)
    }
}

fn call<R, A>(broker: &dyn Broker, key: ApiKey, version: i16, request: &R) -> Result<A>
where
    R: Encodable + HeaderVersion,
    A: Decodable + HeaderVersion,
{
    let header = RequestHeader::default().with_request_api_key(key as i16).with_request_api_version(version);
    let mut frame = Vec::new();
    header.with_client_id(Some(text("bench"))).encode(&mut frame, R::header_version(version))?;
    request.encode(&mut frame, version)?;
    let response = broker.exchange(&[&u32::try_from(frame.len())?.to_be_bytes()[..], &frame].concat())?;
    let mut response = bytes::Bytes::from(response);
    ResponseHeader::decode(&mut response, A::header_version(version))?;
    A::decode(&mut response, version)
}

fn ensure_no_error(code: i16, message: Option<&StrBytes>) -> Result<()> {
    ensure!(code == 0, "error {code}: {}", message.map_or("", StrBytes::as_str));
    Ok(())
}

fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

fn topic_name(name: &str) -> TopicName {
    text(name).into()
}

/// Opens a connection with a time limit for each operation.
pub fn connect(address: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&SocketAddr::from((address, port)), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker that always gives this response.
    impl Broker for &[u8] {
        fn exchange(&self, _: &[u8]) -> Result<Vec<u8>> {
            Ok(self.to_vec())
        }
    }

    #[test]
    fn a_complete_response_is_parsed_and_a_truncated_one_fails() {
        let mut bytes = vec![0, 0, 0, 7, 0, 0, 0, 2];
        for id in [2, 1] {
            bytes.extend([0, 0, 0, id, 0, 1, b'h', 0, 0, 0x23, 0x84, 0xff, 0xff]);
        }
        bytes.extend([0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1, b't', 0, 0, 0, 0, 1]);
        bytes.extend([0, 0, 0, 0, 0, 4, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1]);
        let partition = Partition { topic: "t".into(), id: 4, leader: 1, replicas: vec![1, 2], isr: vec![1] };
        let expected = Metadata { brokers: vec![1, 2], controller: 2, partitions: vec![partition] };
        assert!(!expected.all_in_sync() && expected.led_by(1) == [4]);
        assert_eq!(all_metadata(&&bytes[..]).ok(), Some(expected));
        for end in 0..bytes.len() {
            assert!(all_metadata(&&bytes[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn an_address_without_servers_is_not_ready() {
        let here = Ipv4Addr::new(127, 0, 20, 8);
        assert!(!zookeeper_serves(here) && !broker_serves(here, 1));
    }
}
