//! The failover check: decides whether other brokers can take over the partitions of this node's broker, before the
//! watchdog fences or restarts it. `snapshot::check_failover` collects the input.
//!
//! It differs from the safety check (`verdict`) because the broker is in trouble already. The quorum and partitions
//! whose ISR lacks this broker do not matter. A partition with too few replicas does: planned maintenance may accept
//! its outage, but an automatic action must not cause one.

use crate::model::{BrokerId, Counted, Denial, FailoverOutcome, MOST_NAMED};

use super::verdict::ClusterSnapshot;

/// What follows if `prober` leaves every ISR. `lagging` are brokers that may be in an ISR, but cannot take over.
pub fn judge_failover(view: &ClusterSnapshot, broker: BrokerId, lagging: &[BrokerId]) -> FailoverOutcome {
    let (mut too_few, mut under_replicated, mut is_needed) = (Counted::default(), Counted::default(), false);
    let can_take_over = |other: &BrokerId| *other != broker && !lagging.contains(other);
    for (topic, partition) in view.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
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
        (true, false) => FailoverOutcome::Unneeded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::safety::verdict::TopicSeen;
    use crate::model::PartitionSeen;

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
            FailoverOutcome::Unsafe(denials) => denials.into_iter().map(|denial| denial.code).collect(),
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
            (view(1, None, &[1], &[1]), "Unneeded"),
        ] {
            assert_eq!(outcome(&view, &[]), expected, "{:?}", view.topics);
        }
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
