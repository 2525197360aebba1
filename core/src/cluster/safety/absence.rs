//! Judges how the cluster does without this node's broker, whose disk is slow. Unlike the failover check, this also
//! holds for a broker that is in no ISR any more, and it counts the vote of a combined JVM.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState, StepState};
use crate::cluster::store::topic_settings::{PRESENCE_TOPIC, TOPIC};
use crate::config::{Config, Node};
use crate::model::{BrokerId, Condition, DiskUse, Need, NodeName, OtherNode, OthersSeen, PartitionSeen, WRITE_CLASSES};
use crate::start_guard::image::UNCLEAN_ELECTION;

use super::verdict::{ClusterSnapshot, MemberSeen, MemberState, TopicSeen};

/// In ZooKeeper, figures are replaced once a minute, but within [`CHANGE_SHOWS`] if a disk gets slower.
const REPLACED_WITHIN: Duration = Duration::from_secs(90);
const CHANGE_SHOWS: Duration = Duration::from_secs(9);
/// Less would end an absence before the disk has had its trials.
const SHORTEST_ABSENCE: Duration = Duration::from_secs(300);

const CLEANUP_POLICY: &str = "cleanup.policy";
const TOMBSTONES_LAST: &str = "delete.retention.ms";
/// What [`longest_absence`] reads.
pub const TOPIC_SETTINGS: [&str; 3] = [UNCLEAN_ELECTION, CLEANUP_POLICY, TOMBSTONES_LAST];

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
    let is_controller = view.controller.map(|it| it == own.broker);
    OthersSeen { need, is_in_sync, replicas, is_controller, longest_absence: None, nodes }
}

/// How long a replica of `topic` may be behind; `None` for any time. Three quarters of the time for which compaction
/// keeps a deletion are left for catching up.
pub fn longest_absence(topic: &str, settings: &BTreeMap<String, String>) -> Result<Option<Duration>, Need> {
    let setting = |key: &str| settings.get(key).map_or("", |value| value.trim());
    if setting(UNCLEAN_ELECTION).eq_ignore_ascii_case("true") {
        return Err(Need::UncleanElection(topic.to_owned()));
    }
    // An old record that kafka-node has deleted does no harm.
    if !setting(CLEANUP_POLICY).contains("compact") || [TOPIC, PRESENCE_TOPIC].contains(&topic) {
        return Ok(None);
    }
    match setting(TOMBSTONES_LAST).parse().map(|millis| Duration::from_millis(millis) / 4) {
        Ok(time) if time < SHORTEST_ABSENCE => Err(Need::ShortTombstones(topic.to_owned())),
        time => Ok(time.ok()),
    }
}

/// Between two steps of a rolling restart no node has the lock, but the next one may have passed its safety check.
pub fn need_of_roll(roll: &RollDoc, own: &NodeName) -> Option<Need> {
    let has_next = roll.steps.iter().any(|it| it.node != own.as_str() && it.state == StepState::Waiting);
    (roll.state == RollState::Running && has_next).then_some(Need::Roll)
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
        is_tight: presence.facts.brake.is_some_and(|it| it.is_tight) || presence.facts.disks.iter().any(fills_soon),
        slowdown: presence.facts.shortages.iter().find(|it| it.is_slowdown()).map(|it| it.code.clone()),
        usage,
    })
}

/// The brake waits for the last minute, but a broker that is taken out needs time to catch up before then.
pub(crate) fn fills_soon(disk: &DiskUse) -> bool {
    const HOUR: u64 = 3600;
    disk.free < disk.size / 50 || disk.seconds_left.is_some_and(|left| left < HOUR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::RollVerb;

    #[test]
    fn the_settings_of_a_topic_limit_the_absence() {
        let judged = |topic, values: [&str; 3]| {
            let settings = TOPIC_SETTINGS.into_iter().zip(values).map(|(key, value)| (key.into(), value.into()));
            longest_absence(topic, &settings.collect())
        };
        assert_eq!(judged("t", ["false", "delete", "100"]), Ok(None));
        assert_eq!(judged("t", ["false", "compact,delete", "3600000"]), Ok(Some(Duration::from_secs(900))));
        assert_eq!(judged("t", ["false", "compact", "100"]), Err(Need::ShortTombstones("t".into())));
        assert_eq!(judged(TOPIC, ["false", "compact", "100"]), Ok(None));
        assert_eq!(judged("t", ["TRUE", "delete", "100"]), Err(Need::UncleanElection("t".into())));
    }

    #[test]
    fn a_rolling_restart_needs_the_broker_until_the_other_nodes_are_done() {
        let [own, other] = ["n1", "n2"].map(NodeName::new);
        let mut roll = RollDoc::plan("1", RollVerb::Restart, "root", "", "", vec![other, own.clone()]);
        assert_eq!(need_of_roll(&roll, &own), Some(Need::Roll));
        assert_eq!(
            need_of_roll(&RollDoc { state: RollState::Paused { by: "root".into() }, ..roll.clone() }, &own),
            None
        );
        roll.steps[0].state = StepState::Done { at: String::new(), began: String::new() };
        assert_eq!(need_of_roll(&roll, &own), None);
    }
}
