//! Encodes the records with which a controller's directory is formatted: batches in Kafka's record format 2, and the
//! first voters of a dynamic quorum. `features` and `membership::voters` call it.

use crate::config::{Config, Node};
use crate::model::{DirectoryId, without_brackets};

/// The snapshot with the first voters, in the directory of the metadata log.
pub const FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";

// From Kafka's `ControlRecordType`.
const SNAPSHOT_HEADER: u8 = 3;
const SNAPSHOT_FOOTER: u8 = 4;
const KRAFT_VERSION: u8 = 5;
const KRAFT_VOTERS: u8 = 6;

/// A voter of a dynamic quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    id: i32,
    directory: DirectoryId,
    host: String,
    /// Name and port of each listener.
    listeners: Vec<(String, u16)>,
}

impl Voter {
    /// The controller of `node`, with its metadata in `directory`.
    pub fn of(config: &Config, node: &Node, directory: DirectoryId) -> Voter {
        let listeners = config.controller.listeners().map(|(listener, port)| (listener.name.clone(), port)).collect();
        Voter { id: node.controller, directory, host: without_brackets(&node.address).to_owned(), listeners }
    }

    /// The ids and the listeners, as both VotersRecord and AddRaftVoter have them.
    pub fn encoded(&self) -> Vec<u8> {
        let mut bytes = [&self.id.to_be_bytes()[..], &self.directory.0, &unsigned(self.listeners.len() + 1)].concat();
        for (name, port) in &self.listeners {
            bytes.extend([&compact_text(name), &compact_text(&self.host), &port.to_be_bytes()[..], &[0]].concat());
        }
        bytes
    }

    /// The same, and that it supports kraft.version 0 to 1, as VotersRecord and UpdateRaftVoter have it.
    pub fn encoded_with_versions(&self) -> Vec<u8> {
        let no_tagged_fields = [0];
        [&self.encoded()[..], &0_i16.to_be_bytes(), &1_i16.to_be_bytes(), &no_tagged_fields].concat()
    }
}

/// The content of [`FIRST_SNAPSHOT`], as `kafka-storage.sh format --initial-controllers` writes it.
pub fn first_snapshot(voters: &[Voter]) -> Vec<u8> {
    let [header, footer] = snapshot_frame(0);
    let [version, voters] = dynamic_quorum(voters);
    let records = [header, version, voters, footer];
    (0..).zip(records).flat_map(|(offset, record)| batch(offset, &[record])).collect()
}

/// The first and the last record of a snapshot. `time` is that of the last change in it.
pub(crate) fn snapshot_frame(time: i64) -> [(Option<u8>, Vec<u8>); 2] {
    [control(SNAPSHOT_HEADER, &time.to_be_bytes()), control(SNAPSHOT_FOOTER, &[])]
}

/// The control records that make a quorum a dynamic one of these `voters`.
pub(crate) fn dynamic_quorum(voters: &[Voter]) -> [(Option<u8>, Vec<u8>); 2] {
    // No voter has tagged fields.
    let each = voters.iter().flat_map(|voter| [voter.encoded_with_versions(), vec![0]].concat());
    let list = Vec::from_iter(unsigned(voters.len() + 1).into_iter().chain(each));
    [control(KRAFT_VERSION, &[0, 1]), control(KRAFT_VOTERS, &list)]
}

/// The value begins with its version, 0, and ends without tagged fields.
fn control(kind: u8, fields: &[u8]) -> (Option<u8>, Vec<u8>) {
    (Some(kind), [&[0, 0], fields, &[0]].concat())
}

/// One batch that begins at `offset`. Each record is its type, if it is a control record, and its value.
pub(super) fn batch(offset: i64, records: &[(Option<u8>, Vec<u8>)]) -> Vec<u8> {
    batch_in(offset, 0, 0, records)
}

/// The same with a leader epoch, and a time in milliseconds since 1970.
pub(crate) fn batch_in(offset: i64, epoch: i32, time: i64, records: &[(Option<u8>, Vec<u8>)]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (delta, (control, value)) in records.iter().enumerate() {
        // The key of a control record is its version and its type; other records have none.
        let key = control.map_or(vec![1], |kind| [varint(4), vec![0, 0, 0, kind]].concat());
        // No attributes, no timestamp delta; no headers.
        let record = [&[0, 0], &varint(delta)[..], &key, &varint(value.len()), value, &[0]].concat();
        encoded.extend([varint(record.len()), record].concat());
    }
    let (count, last) = (records.len() as i32, records.len() as i32 - 1);
    let none = [0xff; 14]; // no producer, its epoch and its first sequence
    let is_control = records.iter().any(|(control, _)| control.is_some());
    let (attributes, times) = ([0, if is_control { 0x20 } else { 0 }], [time.to_be_bytes(); 2].concat());
    let body = [&attributes[..], &last.to_be_bytes(), &times, &none, &count.to_be_bytes(), &encoded].concat();
    let (epoch, magic) = (epoch.to_be_bytes(), [2]);
    let length = (epoch.len() + magic.len() + 4 + body.len()) as i32;
    [&offset.to_be_bytes()[..], &length.to_be_bytes(), &epoch, &magic, &crc32c::crc32c(&body).to_be_bytes(), &body]
        .concat()
}

/// A string in flexible versions: its length plus 1, then its bytes.
pub fn compact_text(text: &str) -> Vec<u8> {
    [&unsigned(text.len() + 1), text.as_bytes()].concat()
}

/// A length as record format 2 encodes it: zigzag.
fn varint(length: usize) -> Vec<u8> {
    unsigned(length << 1)
}

/// Seven bits per byte, lowest bits first.
pub(crate) fn unsigned(mut rest: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_variable_length_has_its_sign_in_the_lowest_bit() {
        assert_eq!((varint(0), varint(63), varint(64), varint(300)), (vec![0], vec![126], vec![128, 1], vec![216, 4]));
    }
}
