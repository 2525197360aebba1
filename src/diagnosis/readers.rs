//! Finds the consumer groups that read kafka-node's own topics. A subscription to `.*` leaves out only the topics that
//! Kafka itself marks as internal, and a sink of Kafka Connect fails at the first record that it cannot convert.
//!
//! Only `check`, `takeover` and a migration ask, because that lists all groups. What cannot be read is no alarm.
//!
//! Effects: queries the brokers.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::checks::{Finding, Weight};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::quickest_metadata;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::group_topics::GroupTopics;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::cluster::store::readers::Readers;
use crate::cluster::store::topic_settings::{OTHER_TOPICS, PRESENCE_TOPIC, TOPIC};
use crate::config::Config;
use crate::machine::deadline::Deadline;

use super::tool;

const OWN: [&str; 2] = [TOPIC, PRESENCE_TOPIC];
/// At most so many groups get a finding.
const MOST: usize = 10;

pub(super) async fn findings(config: &Config, limit: Duration) -> Vec<Finding> {
    if !config.uses_controllers() {
        return Vec::new();
    }
    let deadline = Deadline::after(limit);
    let Ok((client, metadata)) = quickest_metadata(config, Some(&OWN), deadline).await else { return Vec::new() };
    let indexes = |name: &String| metadata.topics[name].partitions.iter().map(|it| it.index).collect();
    let topics = Vec::from_iter(metadata.topics.keys().map(|name| (name.clone(), indexes(name))));
    if topics.is_empty() {
        return Vec::new();
    }
    let groups = groups(&client, metadata.brokers.values(), &topics, deadline).await;
    let tool = tool(config, &client, "kafka-consumer-groups.sh");
    groups.iter().filter_map(|group| finding(group, &tool)).take(MOST).collect()
}

/// The topics of the cluster, and which of them each group reads now.
pub(crate) async fn running_readers(config: &Config) -> Readers {
    let deadline = Deadline::after(CLUSTER_TIMEOUT);
    let Ok((client, metadata)) = quickest_metadata(config, None, deadline).await else { return Readers::default() };
    let groups = groups(&client, metadata.brokers.values(), &[], deadline).await;
    Readers {
        topics: metadata.topics.into_keys().collect(),
        groups: groups.into_iter().map(|it| (it.group, it.assigned)).collect(),
    }
}

/// The consumer groups of these brokers by name, with their offsets for the partitions of `topics`.
async fn groups(
    client: &BrokerClient,
    brokers: impl Iterator<Item = &String>,
    topics: &[(String, Vec<i32>)],
    deadline: Deadline,
) -> Vec<GroupTopics> {
    let requests = brokers.map(|address| {
        let (mut client, topics) = (client.connector().client(address.clone()), topics.to_vec());
        async move { client.group_topics(&topics, deadline).await }
    });
    let mut groups = Vec::from_iter(in_parallel(requests).await.into_iter().flatten().flatten());
    groups.sort_by(|one, other| one.group.cmp(&other.group));
    groups
}

/// The members show what a group reads now. Its offsets stay for days after a correction, so they count only while no
/// member has a partition.
fn finding(GroupTopics { group, assigned, committed }: &GroupTopics, tool: &str) -> Option<Finding> {
    let own = |topics: &BTreeSet<String>| Vec::from_iter(OWN.into_iter().filter(|name| topics.contains(*name)));
    let (verb, topics) = if assigned.is_empty() { ("has read", own(committed)) } else { ("reads", own(assigned)) };
    if topics.is_empty() {
        return None;
    }
    let group = group.replace(char::is_control, "?");
    let text = format!(
        "the consumer group {group} {verb} {}: the application gets kafka-node's records, and may fail on them",
        topics.join(" and ")
    );
    let mut remedy = format!("in place of .*, subscribe to the pattern {OTHER_TOPICS}");
    if assigned.is_empty() {
        let (group, topics) = (group.replace('\'', "'\\''"), topics.join(" --topic "));
        remedy += &format!(" ; then remove these offsets: {tool} --delete-offsets --group '{group}' --topic {topics}");
    }
    Some(Finding::new(Weight::Warn, "own-topic-read", text, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(assigned: &[&str], committed: &[&str]) -> Option<Finding> {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        finding(&GroupTopics { group: "it's".into(), assigned: set(assigned), committed: set(committed) }, "tool")
    }

    #[test]
    fn members_decide_and_offsets_count_only_without_them() {
        let live = found(&["orders", TOPIC], &[]).expect("a sink that has not committed yet");
        assert!(live.text.contains("it's reads __kafka_node:") && live.remedy.ends_with(OTHER_TOPICS), "{live}");
        let stopped = found(&[], &OWN).expect("an application that has stopped");
        let command = "--delete-offsets --group 'it'\\''s' --topic __kafka_node --topic __kafka_node_presence";
        assert!(stopped.remedy.ends_with(command), "{stopped}");
        assert_eq!(found(&["orders"], &OWN), None, "the pattern was corrected");
        assert_eq!(found(&[], &[]), None);
    }
}
