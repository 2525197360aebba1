//! The failover check: decides whether other brokers can take over the partitions of a broker, before kafka-node
//! fences or restarts it. `snapshot::check_failover` collects the input.
//!
//! It differs from the safety check (`verdict`) because the broker is in trouble already. The quorum and partitions
//! whose ISR lacks this broker do not matter. A partition with too few replicas does: planned maintenance may accept
//! its outage, but an automatic action must not cause one.

use std::time::Duration;

use crate::config::{Config, METADATA_DIR, Node};
use crate::model::controllers::{CAUGHT_UP_WITHIN, QuorumSeen};
use crate::model::{BrokerId, Counted, Denial, FailoverOutcome, MOST_NAMED, Role};
use crate::supervisor::policy::TOKEN_FRESH;

use super::verdict::ClusterSnapshot;

/// A voter that has caught up this recently has completed a write at most half a second before.
const WRITES_WITHIN: Duration = Duration::from_millis(1200);
/// That time, and the two seconds in which a node acts with the token, with a margin.
const LEAST_STALL: Duration = Duration::from_secs(4);
/// The time in which a fencing reaches the metadata of the brokers.
const FENCING_SPREADS: Duration = Duration::from_millis(250);

/// Whether this node may fence its stalled broker without a turn, although the stall blocks the restart token. Turns
/// keep two nodes from each counting on the other's broker.
pub fn needs_no_turn(config: &Config, quorum: &QuorumSeen) -> bool {
    quorum.high_watermark >= 0 && (is_counted_out(config, quorum) || other_disks_write(config, quorum))
}

/// Whether the failover checks of the other nodes no longer count on this node's broker, because it alone lags in the
/// metadata log. It must have lagged for so long that no node still fences by an earlier check.
fn is_counted_out(config: &Config, quorum: &QuorumSeen) -> bool {
    let own = config.this_node().broker;
    let copies = quorum.voters.iter().chain(&quorum.observers).filter(|replica| replica.id == own.0);
    // A new leader does not know since when a replica lags.
    let lag = copies.map(|replica| replica.caught_up_ago.unwrap_or_default()).min().unwrap_or_default();
    lag >= CAUGHT_UP_WITHIN + TOKEN_FRESH + FENCING_SPREADS
        && config.nodes_with(Role::Kafka).all(|node| node.broker == own || quorum.is_fresh(node.broker.0))
}

/// Whether no other node can find its broker's disk stalled before this node has fenced its own. This proof also holds
/// right after an election, which the stall of the active controller's disk causes.
///
/// The active controller appends a record twice a second, and a voter syncs it before it fetches again. That proves
/// the disk of a combined node whose only log directory has the metadata. This node's own voter must lag, so that no
/// two nodes get a yes.
fn other_disks_write(config: &Config, quorum: &QuorumSeen) -> bool {
    let has_one_disk = |node: &Node| {
        config.kafka.log_dirs.len() == 1 && !node.overrides(Role::Kafka, "log_dirs") && !node.passes(METADATA_DIR)
    };
    let appends = |node: &Node| node.member_properties.iter().all(|it| it.key != "metadata.max.idle.interval.ms");
    let has_synced = |node: &Node| {
        let voter = quorum.voters.iter().find(|voter| voter.id == node.controller && node.is_combined());
        voter.and_then(|voter| voter.caught_up_ago).is_some_and(|ago| ago <= WRITES_WITHIN)
    };
    let is_own = |node: &Node| node.name == config.this_node().name;
    config.watchdog.stalled_after >= LEAST_STALL
        && config.nodes_with(Role::Controller).all(appends)
        && config.nodes_with(Role::Kafka).all(|node| has_one_disk(node) && has_synced(node) != is_own(node))
}

/// What follows if `broker` leaves every ISR. `lagging` are brokers that may be in an ISR, but cannot take over.
pub fn judge_failover(view: &ClusterSnapshot, broker: BrokerId, lagging: &[BrokerId]) -> FailoverOutcome {
    let (mut too_few, mut under_replicated, mut is_needed) = (Counted::default(), Counted::default(), false);
    let mut is_awaited = false;
    let can_take_over = |other: &BrokerId| *other != broker && !lagging.contains(other);
    for (topic, partition) in view.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
        // With eligible leader replicas (Kafka 4), the last broker leaves the ISR too.
        let electable = if partition.in_sync.is_empty() { &partition.replicas } else { &partition.in_sync };
        is_awaited |= partition.leader.is_none() && electable.contains(&broker);
        // A partition without a leader is offline already.
        if partition.leader.is_none() || !partition.in_sync.contains(&broker) {
            continue;
        }
        is_needed = true;
        let others = || partition.replicas.iter().filter(|replica| **replica != broker);
        let left = others().filter(|replica| partition.in_sync.contains(replica) && can_take_over(replica)).count();
        let needed = usize::try_from(topic.min_insync.max(1)).unwrap_or(usize::MAX);
        if left < needed {
            too_few.add(format!("{}-{} ({left} left, {needed} needed)", topic.name, partition.index));
        } else if left < others().count() {
            // Another node is down or catching up: one at a time.
            under_replicated.add(format!("{}-{}", topic.name, partition.index));
        }
    }
    let mut denials: Vec<Denial> =
        view.unread.iter().take(MOST_NAMED).map(|what| Denial::ViewUnread { what: what.clone() }).collect();
    if !too_few.is_empty() {
        denials.push(Denial::UnderMinIsr { partitions: too_few });
    }
    if !under_replicated.is_empty() {
        denials.push(Denial::UnderReplicated { partitions: under_replicated });
    }
    match (denials.is_empty(), is_needed) {
        (false, _) => FailoverOutcome::Unsafe(denials.iter().map(Denial::message).collect()),
        (true, true) => FailoverOutcome::Safe,
        (true, false) if is_awaited => FailoverOutcome::Awaited,
        (true, false) => FailoverOutcome::Unneeded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::safety::verdict::TopicSeen;
    use crate::model::PartitionSeen;
    use crate::model::controllers::ReplicaSeen;

    fn view(min_insync: u32, leader: Option<i32>, replicas: &[i32], in_sync: &[i32]) -> ClusterSnapshot {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let (leader, replicas, in_sync) = (leader.map(BrokerId), ids(replicas), ids(in_sync));
        let partitions = vec![PartitionSeen { index: 0, leader, replicas, in_sync, reassigning: false }];
        ClusterSnapshot {
            topics: vec![TopicSeen { name: "t".to_owned(), min_insync, partitions }],
            ..ClusterSnapshot::default()
        }
    }

    /// The outcome for broker 1: the codes of its denials, or its name.
    fn outcome(view: &ClusterSnapshot, lagging: &[BrokerId]) -> String {
        match judge_failover(view, BrokerId(1), lagging) {
            FailoverOutcome::Unsafe(denials) => denials.into_iter().map(|denial| denial.code.to_string()).collect(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn no_partition_goes_offline_or_below_its_minimum() {
        for (view, expected) in [
            (view(2, Some(1), &[1, 2, 3], &[1, 2, 3]), "Safe"),
            (view(1, Some(1), &[1, 2], &[1, 2]), "Safe"),
            (view(1, Some(1), &[1], &[1]), "under-min-isr"),
            (view(2, Some(2), &[1, 2], &[1, 2]), "under-min-isr"),
            (view(1, Some(1), &[1, 2, 3], &[1]), "under-min-isr"),
            (view(2, Some(1), &[1, 2, 3], &[1, 2]), "under-min-isr"),
            (view(1, Some(1), &[1, 2, 3], &[1, 2]), "under-replicated"),
            (view(2, Some(2), &[1, 2, 3], &[2]), "Unneeded"),
            (view(1, None, &[1, 2], &[2]), "Unneeded"),
            (view(1, None, &[1], &[1]), "Awaited"),
            (view(1, None, &[1, 2], &[]), "Awaited"),
        ] {
            assert_eq!(outcome(&view, &[]), expected, "{:?}", view.topics);
        }
    }

    #[test]
    fn only_combined_voters_with_one_disk_prove_that_it_writes() {
        let writes = |more: &str, caught_up: [u64; 3]| {
            let nodes = String::from_iter((1..=3).map(|id| format!("[[node]]\nname = 'n{id}'\nid = {id}\n")));
            let text = format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{more}\n{nodes}");
            let config = crate::config::read(&[("a".to_owned(), &text)], Some("n1"), &[]).expect("a configuration");
            let voter = |(node, ago): (&Node, u64)| {
                let ago = Some(Duration::from_millis(ago));
                ReplicaSeen {
                    id: node.controller,
                    directory: None,
                    end_offset: 9,
                    caught_up_ago: ago,
                    fetched_ago: ago,
                }
            };
            let voters = config.nodes.iter().zip(caught_up).map(voter).collect();
            other_disks_write(
                &config,
                &QuorumSeen { leader: 2, epoch: 1, high_watermark: 9, voters, observers: vec![] },
            )
        };
        let usual = "controller.combined = true\nkafka.log_dirs = ['/a']";
        assert!(writes(usual, [6000, 0, 500]));
        assert!(!writes(usual, [0, 0, 500]), "another node would get the same answer");
        assert!(!writes(usual, [6000, 0, 1500]), "the third disk may have stalled too");
        for other in [
            "kafka.log_dirs = ['/a']".to_owned(),
            usual.replace("'/a'", "'/a', '/b'"),
            format!("{usual}\nkafka.properties.'metadata.log.dir' = '/m'"),
            format!("{usual}\nkafka.properties.'metadata.max.idle.interval.ms' = 0"),
            format!("{usual}\nwatchdog.stalled_after = '3s'"),
        ] {
            assert!(!writes(&other, [6000, 0, 500]), "{other}");
        }
    }

    #[test]
    fn the_only_broker_that_has_lagged_for_long_needs_no_turn() {
        let nodes = String::from_iter((1..=3).map(|id| format!("[[node]]\nname = 'n{id}'\nid = {id}\n")));
        let text = format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{nodes}");
        let config = crate::config::read(&[("a".to_owned(), &text)], Some("n1"), &[]).expect("a configuration");
        let acts = |lags: &[(i32, Option<u64>)]| {
            let observer = |(id, lag): &(i32, Option<u64>)| {
                let ago = lag.map(Duration::from_millis);
                ReplicaSeen { id: *id, directory: None, end_offset: 9, caught_up_ago: ago, fetched_ago: ago }
            };
            let observers = lags.iter().map(observer).collect();
            needs_no_turn(&config, &QuorumSeen { leader: 1001, epoch: 1, high_watermark: 9, voters: vec![], observers })
        };
        let second = (2, Some(0));
        let third = (3, Some(500));
        assert!(acts(&[(1, Some(6500)), second, third]));
        assert!(!acts(&[(1, Some(5900)), second, third]), "another node may act on a check that counted on it");
        assert!(!acts(&[(1, Some(6500)), second, (3, Some(6500))]), "the third node would get the same answer");
        assert!(!acts(&[(1, Some(90_000)), (1, Some(0)), second, third]), "only its former disk lags");
        assert!(!acts(&[(1, None), second, third]) && !acts(&[second, third]), "the leader is new");
    }

    #[test]
    fn a_lagging_broker_cannot_take_over_and_an_unread_cluster_allows_nothing() {
        let healthy = view(2, Some(1), &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(outcome(&healthy, &[BrokerId(2)]), "under-min-isr");
        assert_eq!(
            outcome(&ClusterSnapshot { unread: vec!["no broker responds".to_owned()], ..healthy }, &[]),
            "view-unread"
        );
    }
}
