//! Asks a coordinator which topics its consumer groups read.
//!
//! Effects: sends requests to a broker.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{self as api, ApiKey, GroupId};

use crate::machine::deadline::Deadline;

use super::broker::{Api, BrokerClient, KafkaError};
use super::requests::topic_name;

const LIST: Api = (ApiKey::ListGroups, 0, 4);
const DESCRIBE: Api = (ApiKey::DescribeGroups, 0, 5);
/// For groups with `group.protocol=consumer`, since Kafka 4.0.
const DESCRIBE_NEW: Api = (ApiKey::ConsumerGroupDescribe, 0, 0);
/// Since v8 (Kafka 3.0), one request can name several groups.
const FETCH: Api = (ApiKey::OffsetFetch, 8, 8);
const CONSUMER: &str = "consumer";
/// Groups in one request.
const BATCH: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupTopics {
    pub group: String,
    /// The topics of which a member has a partition.
    pub assigned: BTreeSet<String>,
    /// Those of the requested topics for which the group has an offset.
    pub committed: BTreeSet<String>,
}

impl BrokerClient {
    /// The groups of this coordinator, as far as it describes them before the `deadline`. `topics` are the names and
    /// partitions whose offsets matter.
    pub(crate) async fn group_topics(&mut self, topics: &[(String, Vec<i32>)], deadline: Deadline) -> Vec<GroupTopics> {
        let listed =
            self.call::<api::ListGroupsResponse>(LIST, deadline.left(), &api::ListGroupsRequest::default()).await;
        // A group that only commits offsets has no protocol type.
        let groups = listed.into_iter().flat_map(|answer| answer.groups);
        let consumers = groups.filter(|it| ["", CONSUMER].contains(&it.protocol_type.as_str()));
        let mut all = Vec::new();
        for batch in Vec::from_iter(consumers.map(|it| it.group_id)).chunks(BATCH) {
            let Ok(found) = self.topics_of(batch, topics, deadline).await else { break };
            all.extend(found);
        }
        all
    }

    async fn topics_of(
        &mut self,
        groups: &[GroupId],
        topics: &[(String, Vec<i32>)],
        deadline: Deadline,
    ) -> Result<Vec<GroupTopics>, KafkaError> {
        let new = |id: &GroupId| (id.clone(), GroupTopics { group: id.to_string(), ..GroupTopics::default() });
        let mut found = BTreeMap::from_iter(groups.iter().map(new));

        let request = api::DescribeGroupsRequest::default().with_groups(groups.to_vec());
        let classic: api::DescribeGroupsResponse = self.call(DESCRIBE, deadline.left(), &request).await?;
        for group in &classic.groups {
            let Some(found) = found.get_mut(&group.group_id) else { continue };
            found.assigned.extend(group.members.iter().filter_map(|it| assigned(&it.member_assignment)).flatten());
        }

        let topic = |(name, partitions): &(String, Vec<i32>)| {
            OffsetFetchRequestTopics::default().with_name(topic_name(name)).with_partition_indexes(partitions.clone())
        };
        let group = |id: &GroupId| {
            let topics = Some(topics.iter().map(topic).collect());
            OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_topics(topics)
        };
        // A broker before Kafka 3.0 would refuse the request.
        let offsets = if topics.is_empty() {
            api::OffsetFetchResponse::default()
        } else {
            let request = api::OffsetFetchRequest::default().with_groups(groups.iter().map(group).collect());
            self.call(FETCH, deadline.left(), &request).await?
        };
        for group in &offsets.groups {
            let Some(found) = found.get_mut(&group.group_id) else { continue };
            let read = group.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.committed_offset >= 0));
            found.committed.extend(read.map(|topic| topic.name.to_string()));
        }

        // A broker without the new protocol refuses this request.
        let request = api::ConsumerGroupDescribeRequest::default().with_group_ids(groups.to_vec());
        let described = self.call::<api::ConsumerGroupDescribeResponse>(DESCRIBE_NEW, deadline.left(), &request).await;
        for group in described.iter().flat_map(|answer| &answer.groups) {
            let Some(found) = found.get_mut(&group.group_id) else { continue };
            let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
            found.assigned.extend(topics.map(|topic| topic.topic_name.to_string()));
        }
        Ok(found.into_values().collect())
    }
}

/// The topics in a `ConsumerProtocolAssignment`. A client has written these bytes, so no count in them is trusted.
fn assigned(bytes: &[u8]) -> Option<Vec<String>> {
    let (_version, rest) = bytes.split_first_chunk::<2>()?;
    let (count, mut rest) = rest.split_first_chunk()?;
    let mut topics = Vec::new();
    for _ in 0..u32::from_be_bytes(*count) {
        let (length, after) = rest.split_first_chunk()?;
        let (name, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
        let (partitions, after) = after.split_first_chunk()?;
        rest = after.get(usize::try_from(u32::from_be_bytes(*partitions)).ok()?.checked_mul(size_of::<i32>())?..)?;
        topics.push(String::from_utf8_lossy(name).into_owned());
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_names_its_topics_and_a_damaged_one_names_none() {
        let bytes = b"\0\x03\0\0\0\x02\0\x01a\0\0\0\x01\0\0\0\x07\0\x02bc\0\0\0\0";
        assert_eq!(assigned(bytes), Some(vec!["a".to_owned(), "bc".to_owned()]));
        assert!((0..bytes.len()).all(|length| assigned(&bytes[..length]).is_none()));
        assert_eq!(assigned(b"\0\0\xff\xff\xff\xff\0\0\xff\xff\xff\xff"), None);
    }
}
