//! The quorum of the KRaft controllers, as its leader describes it. A broker forwards the request to the leader.

use std::io::{self, Read};
use std::net::Ipv4Addr;

use super::{bytes, number, send_request};

/// A whole `DescribeQuorum` request for partition 0 of the metadata log. Version 2 (Kafka 3.9) has the directory ids.
pub const REQUEST: &[u8] = b"\0\x37\0\x02\0\0\0\x07\0\x05bench\0\x02\x13__cluster_metadata\x02\0\0\0\0\0\0\0";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The node id of the active controller.
    pub leader: i32,
    /// The end of the records that a majority has.
    pub high_watermark: i64,
    /// In the order of their node ids.
    pub voters: Vec<Voter>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    pub id: i32,
    /// 0 in a static quorum.
    pub directory: u128,
}

impl Quorum {
    /// Queries the broker at this address.
    pub fn at(address: Ipv4Addr) -> io::Result<Self> {
        Self::read(&mut send_request(address, REQUEST)?)
    }

    /// Parses the response to [`REQUEST`], after its length field.
    pub fn read(answer: &mut impl Read) -> io::Result<Self> {
        bytes::<5>(answer)?; // correlation id, no tagged fields
        no_error(answer)?;
        bytes::<25>(answer)?; // one topic, its name, one partition, its number
        no_error(answer)?;
        let leader = number(answer)?;
        number(answer)?; // leader epoch
        let high_watermark = i64::from_be_bytes(bytes(answer)?);
        let mut voters = Vec::new();
        for _ in 0..length(answer)? {
            voters.push(Voter { id: number(answer)?, directory: u128::from_be_bytes(bytes(answer)?) });
            bytes::<25>(answer)?; // log end offset, two timestamps, no tagged fields
        }
        voters.sort_unstable();
        Ok(Self { leader, high_watermark, voters })
    }

    pub fn is_dynamic(&self) -> bool {
        self.voters.iter().all(|voter| voter.directory != 0)
    }
}

/// Reads an error code and, if that is 0, skips its message.
fn no_error(answer: &mut impl Read) -> io::Result<()> {
    match i16::from_be_bytes(bytes(answer)?) {
        0 => (0..length(answer)?).try_for_each(|_| bytes::<1>(answer).map(|_| ())),
        code => Err(io::Error::other(format!("DescribeQuorum failed with error {code}"))),
    }
}

/// The length of a compact string or array. It is stored plus 1, and has one byte for fewer than 127 elements.
fn length(answer: &mut impl Read) -> io::Result<u8> {
    bytes(answer).map(|[length]| length.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(error: u8, directory: u8) -> Vec<u8> {
        let voter = |id: u8| [&[0, 0, 0, id][..], &[0; 15], &[directory * id], &[1; 24], &[0]].concat();
        let head = b"\0\0\0\x07\0\0\0\x01\x02\x13__cluster_metadata\x02\0\0\0\0\0";
        let leader = [0, 0, 0, 2, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9];
        [&head[..], &[error, 0], &leader, &[3], &voter(2), &voter(1)].concat()
    }

    #[test]
    fn voters_have_directory_ids_only_in_a_dynamic_quorum() -> io::Result<()> {
        let quorum = Quorum::read(&mut &response(0, 10)[..])?;
        let voters = vec![Voter { id: 1, directory: 10 }, Voter { id: 2, directory: 20 }];
        assert_eq!(quorum, Quorum { leader: 2, high_watermark: 9, voters });
        assert!(quorum.is_dynamic() && !Quorum::read(&mut &response(0, 0)[..])?.is_dynamic());
        assert!(Quorum::read(&mut &response(6, 10)[..]).is_err_and(|error| error.to_string().ends_with("error 6")));
        Ok(())
    }
}
