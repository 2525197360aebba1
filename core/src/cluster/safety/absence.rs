//! Judges how the cluster does without this node's broker, whose disk is slow. Unlike the failover check, this also
//! holds for a broker that is in no ISR any more, and it counts the vote of a combined JVM.

use std::time::Duration;

use crate::cluster::documents::presence::OnlineNode;
use crate::config::{Config, Node};
use crate::model::{BrokerId, Condition, Need, OtherNode, OthersSeen, PartitionSeen, WRITE_CLASSES};

use super::verdict::{ClusterSnapshot, MemberSeen, MemberState, TopicSeen};

/// In ZooKeeper, figures are replaced once a minute, but within [`CHANGE_SHOWS`] if a disk gets slower.
const REPLACED_WITHIN: Duration = Duration::from_secs(90);
const CHANGE_SHOWS: Duration = Duration::from_secs(9);

/// `clock` is this node's, in milliseconds since 1970. The vote is a matter for [`need_of_quorum`].
pub fn judge_absence(config: &Config, view: &ClusterSnapshot, presences: &[OnlineNode], clock: i64) -> OthersSeen {
    let own = config.this_node();
    let all = view.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let mut hosted = all.filter(|(_, partition)| partition.replicas.contains(&own.broker));
    let is_in_sync = view.unread.is_empty() && hosted.clone().all(|(_, it)| it.in_sync.contains(&own.broker));
    let replicas = hosted.clone().count();
    let need = match hosted.find(|(topic, partition)| needs(topic, partition, own.broker)) {
        Some((topic, partition)) => Some(Need::Partition(format!("{}-{}", topic.name, partition.index))),
        None => view.unread.first().cloned().map(Need::Unread),
    };
    let other = |node: &Node| OtherNode {
        name: node.name.clone(),
        has_broker: node.roles.kafka,
        condition: presences.iter().find(|it| it.node == node.name).and_then(|it| condition(config, it, clock)),
    };
    let is_serving = |node: &Node| presences.iter().any(|it| it.node == node.name && it.seen.healthy);
    let nodes = config
        .nodes
        .iter()
        .filter(|node| node.name != own.name && (!node.leaves || is_serving(node)))
        .map(other)
        .collect();
    OthersSeen { need, is_in_sync, replicas, nodes }
}

/// Whether the quorum needs the controller that stops with this node's broker.
pub fn need_of_quorum(config: &Config, members: &[MemberSeen]) -> Option<Need> {
    let voters = members.iter().filter(|it| it.votes);
    let others = voters.clone().filter(|it| it.node != config.this_node().name);
    let majority = voters.count() / 2 + 1;
    if others.clone().filter(|it| it.state != MemberState::Silent).count() < majority {
        return Some(Need::Vote);
    }
    (others.filter(|it| it.state.role().is_some()).count() < majority).then_some(Need::Election)
}

/// Whether the partition is offline or takes no writes without `broker`, or has only one other copy. If that one
/// failed, no return would help: a replica outside the ISR cannot lead.
fn needs(topic: &TopicSeen, partition: &PartitionSeen, broker: BrokerId) -> bool {
    let left = partition.in_sync.iter().filter(|it| **it != broker).count();
    let minimum = usize::try_from(topic.min_insync).unwrap_or(usize::MAX);
    partition.leader.is_none() || left < minimum.max(2)
}

fn condition(config: &Config, presence: &OnlineNode, clock: i64) -> Option<Condition> {
    let mut usage = presence.facts.resources.clone()?;
    // Figures from a clock that is ahead must not look new.
    let measured = Duration::from_millis(clock.abs_diff(usage.at)).max(presence.age);
    let is_kept_current = config.with_live_zookeeper().is_some() && measured <= REPLACED_WITHIN;
    if is_kept_current && measured > CHANGE_SHOWS {
        // The disk may have got slower within its class.
        let [_, doubtful, slow] = WRITE_CLASSES;
        usage.disk_write_micros = usage.disk_write_micros.map(|it| if it >= doubtful { it.max(slow) } else { it });
    }
    Some(Condition {
        age: if is_kept_current { measured.min(CHANGE_SHOWS) } else { measured },
        is_healthy: presence.seen.healthy,
        waits_to_stop: presence.facts.waits_to_stop,
        slowdown: presence.facts.shortages.iter().find(|it| it.is_slowdown()).map(|it| it.code.clone()),
        usage,
    })
}
