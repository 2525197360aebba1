//! Checks from outside whether ZooKeeper and Kafka are ready: ZooKeeper's `srvr` must show a mode, and the broker must
//! answer a Metadata request and list itself. kafka-node's own probes are not used, so that the benchmarks measure
//! kafka-node and the stock command lines in the same way.

pub mod configs;
pub mod quorum;
pub mod requests;

use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// The time limit of each network operation.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A `Metadata` request, version 1: the first version whose response lists the brokers when no topic is requested.
/// After the version come the correlation id and the client's name.
const METADATA: &[u8] = b"\0\x03\0\x01\0\0\0\x07\0\x05bench";
/// A `CreateTopics` request, version 2: the oldest version that Kafka 4 accepts.
const CREATE_TOPICS: &[u8] = b"\0\x13\0\x02\0\0\0\x07\0\x05bench";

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
    let mut request = METADATA.to_vec();
    request.extend(i32::from(topic.is_some()).to_be_bytes()); // number of topics
    if let Some(topic) = topic {
        request.extend(string(topic));
    }
    read(&mut send_request(address, &request).ok()?).ok()
}

/// A request for the metadata of all topics. Unlike a request that names a topic, it never creates one.
pub fn all_topics() -> Vec<u8> {
    [METADATA, &(-1_i32).to_be_bytes()].concat()
}

/// Requests the metadata of all topics from the broker at this address.
pub fn all_metadata(address: Ipv4Addr) -> io::Result<Metadata> {
    read(&mut send_request(address, &all_topics())?)
}

/// Creates a topic with one partition. The controller must acknowledge this change of metadata.
pub fn create_topic(address: Ipv4Addr, name: &str) -> io::Result<bool> {
    let mut request = CREATE_TOPICS.to_vec();
    request.extend(1_i32.to_be_bytes()); // number of topics
    request.extend(string(name));
    request.extend(1_i32.to_be_bytes()); // partitions
    request.extend(1_i16.to_be_bytes()); // replicas
    request.extend([0; 8]); // no replica assignment, no topic configuration
    request.extend(1000_i32.to_be_bytes()); // timeout in milliseconds
    request.push(0); // not validate-only
    let mut answer = send_request(address, &request)?;
    bytes::<12>(&mut answer)?; // correlation id, throttle time, number of topics
    skip_string(&mut answer)?; // topic name
    bytes(&mut answer).map(|error| error == [0; 2])
}

/// Sends a request, and returns the response after its length field.
fn send_request(address: Ipv4Addr, request: &[u8]) -> io::Result<impl Read + use<>> {
    let mut stream = connect(address, 9092)?;
    stream.write_all(&u32::try_from(request.len()).map_err(io::Error::other)?.to_be_bytes())?;
    stream.write_all(request)?;
    let mut answer = BufReader::new(stream);
    number(&mut answer).map(|_| answer)
}

/// Encodes a string with a length of two bytes.
fn string(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).unwrap_or_default().to_be_bytes(), text.as_bytes()].concat()
}

/// Opens a connection with a time limit for each operation.
pub fn connect(address: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&SocketAddr::from((address, port)), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Parses a Metadata response of version 1, after its length field.
pub fn read(answer: &mut impl Read) -> io::Result<Metadata> {
    let mut metadata = Metadata::default();
    number(answer)?; // correlation id
    for _ in 0..number(answer)? {
        metadata.brokers.push(number(answer)?);
        skip_string(answer)?; // host
        number(answer)?; // port
        skip_string(answer)?; // rack
    }
    metadata.controller = number(answer)?;
    for _ in 0..number(answer)? {
        bytes::<2>(answer)?; // error
        let topic = text(answer)?;
        bytes::<1>(answer)?; // internal?
        for _ in 0..number(answer)? {
            bytes::<2>(answer)?; // error
            let id = usize::try_from(number(answer)?).map_err(io::Error::other)?;
            let leader = number(answer)?;
            let (replicas, isr) = (numbers(answer)?, numbers(answer)?);
            metadata.partitions.push(Partition { topic: topic.clone(), id, leader, replicas, isr });
        }
    }
    metadata.brokers.sort_unstable();
    metadata.partitions.sort_by_key(|partition| partition.id);
    Ok(metadata)
}

fn bytes<const N: usize>(answer: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    answer.read_exact(&mut bytes).map(|()| bytes)
}

fn number(answer: &mut impl Read) -> io::Result<i32> {
    bytes(answer).map(i32::from_be_bytes)
}

fn numbers(answer: &mut impl Read) -> io::Result<Vec<i32>> {
    (0..number(answer)?).map(|_| number(answer)).collect()
}

/// Reads a string with a length of two bytes. Null, with the length -1, reads as empty.
fn text(answer: &mut impl Read) -> io::Result<String> {
    let mut text = vec![0; usize::try_from(i16::from_be_bytes(bytes(answer)?)).unwrap_or(0)];
    answer.read_exact(&mut text).map(|()| String::from_utf8_lossy(&text).into_owned())
}

fn skip_string(answer: &mut impl Read) -> io::Result<()> {
    text(answer).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(read(&mut &bytes[..]).ok(), Some(expected));
        for end in 0..bytes.len() {
            assert!(read(&mut &bytes[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn an_address_without_servers_is_not_ready() {
        let here = Ipv4Addr::new(127, 0, 20, 8);
        assert!(!zookeeper_serves(here) && !broker_serves(here, 1));
    }
}
