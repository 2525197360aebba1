//! The quorum of the KRaft controllers, as its leader describes it. A broker forwards the request to the leader.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{ApiKey, DescribeQuorumRequest, DescribeQuorumResponse};

use super::{Broker, call, ensure_no_error, topic_name};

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
    pub fn at(address: Ipv4Addr) -> Result<Self> {
        Self::through(&address)
    }

    pub fn through(broker: &dyn Broker) -> Result<Self> {
        let topic = TopicData::default().with_topic_name(topic_name("__cluster_metadata"));
        let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
        // Version 2 (Kafka 3.9) has the directory ids.
        let response: DescribeQuorumResponse =
            call(broker, ApiKey::DescribeQuorum, 2, &DescribeQuorumRequest::default().with_topics(topics))?;
        ensure_no_error(response.error_code, response.error_message.as_ref())?;
        let log = response.topics.first().and_then(|it| it.partitions.first()).context("the response has no log")?;
        ensure_no_error(log.error_code, log.error_message.as_ref())?;
        let voters = log.current_voters.iter();
        let mut voters = Vec::from_iter(
            voters.map(|it| Voter { id: it.replica_id.0, directory: it.replica_directory_id.as_u128() }),
        );
        voters.sort_unstable();
        Ok(Self { leader: log.leader_id.0, high_watermark: log.high_watermark, voters })
    }

    pub fn is_dynamic(&self) -> bool {
        self.voters.iter().all(|voter| voter.directory != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(error: u8, directory: u8) -> Vec<u8> {
        let voter = |id: u8| [&[0, 0, 0, id][..], &[0; 15], &[directory * id], &[1; 24], &[0]].concat();
        let head = b"\0\0\0\x07\0\0\0\x01\x02\x13__cluster_metadata\x02\0\0\0\0\0";
        let leader = [0, 0, 0, 2, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9];
        [&head[..], &[error, 0], &leader, &[3], &voter(2), &voter(1), &[1, 0, 0, 1, 0]].concat()
    }

    #[test]
    fn voters_have_directory_ids_only_in_a_dynamic_quorum() -> Result<()> {
        let quorum = Quorum::through(&&response(0, 10)[..])?;
        let voters = vec![Voter { id: 1, directory: 10 }, Voter { id: 2, directory: 20 }];
        assert_eq!(quorum, Quorum { leader: 2, high_watermark: 9, voters });
        assert!(quorum.is_dynamic() && !Quorum::through(&&response(0, 0)[..])?.is_dynamic());
        assert!(Quorum::through(&&response(6, 10)[..]).is_err_and(|error| error.to_string().starts_with("error 6")));
        Ok(())
    }
}
