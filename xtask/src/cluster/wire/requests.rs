//! Requests for which Kafka's own tools would start a JVM each. Every request has the oldest version that Kafka 4
//! accepts. With ZooKeeper, changes of metadata must be sent to the controller.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use super::{CREATE_TOPICS, bytes, connect, number, send_request, skip_string, string};
use crate::task::now;

/// The headers of the requests: key, version, correlation id and the client's name.
const PRODUCE: &[u8] = b"\0\0\0\x03\0\0\0\x07\0\x05bench";
const DELETE_TOPICS: &[u8] = b"\0\x14\0\x01\0\0\0\x07\0\x05bench";
const ELECT_LEADERS: &[u8] = b"\0\x2b\0\0\0\0\0\x07\0\x05bench";
/// This header ends with the number of its tagged fields.
const REASSIGN: &[u8] = b"\0\x2d\0\0\0\0\0\x07\0\x05bench\0";
/// The milliseconds that a controller may take to accept thousands of moves.
const REASSIGN_WAIT: u32 = 120_000;
/// The length of an array with one element.
const ONE: [u8; 4] = 1_i32.to_be_bytes();
/// The milliseconds that a broker may wait for a change: less than the time limit of the connection.
const WAIT: [u8; 4] = 800_i32.to_be_bytes();

/// Asks for a topic with these replicas of each partition, and one setting. The metadata shows the result.
pub fn create_assigned(address: Ipv4Addr, name: &str, replicas: &[Vec<i32>], setting: (&str, &str)) -> io::Result<()> {
    // The numbers of partitions and replicas are -1, because the assignment gives them.
    let mut request = [CREATE_TOPICS, &ONE, &string(name), &[0xff; 6], &length(replicas)].concat();
    for (brokers, partition) in replicas.iter().zip(0_i32..) {
        request.extend([partition.to_be_bytes(), length(brokers)].concat());
        request.extend(brokers.iter().flat_map(|id| id.to_be_bytes()));
    }
    request.extend([&ONE[..], &string(setting.0), &string(setting.1), &WAIT, &[0]].concat());
    send_request(address, &request).map(|_| ())
}

/// Asks for the deletion of a topic. The metadata shows the result.
pub fn delete_topic(address: Ipv4Addr, name: &str) -> io::Result<()> {
    send_request(address, &[DELETE_TOPICS, &ONE, &string(name), &WAIT].concat()).map(|_| ())
}

/// Asks for the election of the preferred leaders of all partitions. The metadata shows the result.
pub fn elect_preferred(address: Ipv4Addr) -> io::Result<()> {
    send_request(address, &[ELECT_LEADERS, &[0xff; 4], &WAIT].concat()).map(|_| ())
}

/// The replicas of partitions, by topic and index.
pub type Layout = BTreeMap<(String, usize), Vec<i32>>;

/// Asks for these replicas in one request, as `kafka-reassign-partitions --execute` does. Returns the error code of the
/// whole request. The metadata shows the result.
pub fn reassign(address: Ipv4Addr, layout: &Layout) -> io::Result<i16> {
    let (request, mut stream) = (reassignment(layout), connect(address, 9092)?);
    stream.set_read_timeout(Some(Duration::from_millis(REASSIGN_WAIT.into())))?;
    stream.write_all(&[&length(&request)[..], &request].concat())?;
    bytes::<13>(&mut stream)?; // length, correlation id, tagged fields, throttle time
    bytes(&mut stream).map(i16::from_be_bytes)
}

fn reassignment(layout: &Layout) -> Vec<u8> {
    let mut topics: BTreeMap<&str, Vec<Vec<u8>>> = BTreeMap::new();
    // Each structure ends with the number of its tagged fields.
    for ((topic, index), replicas) in layout {
        let mut partition = i32::try_from(*index).unwrap_or(i32::MAX).to_be_bytes().to_vec();
        partition.extend(compact(replicas.len()));
        partition.extend(replicas.iter().flat_map(|id| id.to_be_bytes()).chain([0]));
        topics.entry(topic).or_default().push(partition);
    }
    let mut request = [REASSIGN, &REASSIGN_WAIT.to_be_bytes(), &compact(topics.len())].concat();
    for (topic, partitions) in topics {
        request.extend([&compact(topic.len())[..], topic.as_bytes(), &compact(partitions.len())].concat());
        request.extend(partitions.into_iter().flatten().chain([0]));
    }
    request.push(0);
    request
}

/// The length of a compact string or array: one more, as an unsigned varint.
fn compact(length: usize) -> Vec<u8> {
    let (mut rest, mut encoded) = (length + 1, Vec::new());
    while rest > 0 {
        encoded.push(rest.to_le_bytes()[0] & 0x7f | if rest > 0x7f { 0x80 } else { 0 });
        rest >>= 7;
    }
    encoded
}

/// Writes a record of 1 kB to partition 0 with acks=1. Returns `true` if the broker acknowledged it.
pub fn produce(stream: &mut TcpStream, topic: &str) -> io::Result<bool> {
    let batch = batch(now());
    // No transaction, acks, timeout, one topic with partition 0.
    let request = [PRODUCE, &[0xff, 0xff, 0, 1], &WAIT, &ONE, &string(topic), &ONE, &[0; 4], &length(&batch), &batch];
    let request = request.concat();
    stream.write_all(&[&length(&request)[..], &request].concat())?;
    let mut answer = Vec::new();
    let size = u64::try_from(number(stream)?).map_err(io::Error::other)?;
    stream.take(size).read_to_end(&mut answer)?;
    let answer = &mut &answer[..];
    bytes::<8>(answer)?; // correlation id, number of topics
    skip_string(answer)?; // topic name
    bytes::<8>(answer)?; // number of partitions, partition
    bytes(answer).map(|error| error == [0; 2])
}

/// A record batch of format 2 with one record that has no key and a value of 1000 bytes.
fn batch(time: u64) -> Vec<u8> {
    // The lengths 1007 of the record, -1 of the key and 1000 of the value are zigzag varints.
    let record = [&[0xde, 0x0f, 0, 0, 0, 0x01, 0xd0, 0x0f][..], &[b'x'; 1000], &[0]].concat();
    // Attributes and last offset, first and last time, no producer id, epoch or sequence.
    let checked = [&[0; 6][..], &time.to_be_bytes(), &time.to_be_bytes(), &[0xff; 14], &ONE, &record].concat();
    // No leader epoch, the format.
    let rest = [&[0xff; 4][..], &[2], &crc32c(&checked).to_be_bytes(), &checked].concat();
    [&[0; 8][..], &length(&rest), &rest].concat()
}

fn crc32c(data: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
    !data.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

fn length<T>(items: &[T]) -> [u8; 4] {
    i32::try_from(items.len()).unwrap_or(i32::MAX).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reassignment_has_compact_lengths() {
        assert_eq!([0, 126, 127, 299].map(compact), [vec![1], vec![0x7f], vec![0x80, 1], vec![0xac, 2]]);
        let request = reassignment(&Layout::from([(("t".into(), 5), vec![4])]));
        assert_eq!(request[REASSIGN.len() + 4..], [2, 2, b't', 2, 0, 0, 0, 5, 2, 0, 0, 0, 4, 0, 0, 0]);
    }

    #[test]
    fn a_batch_has_the_checksum_and_the_size_of_its_format() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(batch(0).len(), 61 + 2 + 1007);
    }
}
