//! When a node with `leaves` no longer counts.

use kafka_node_core::cluster::safety::verdict::{ClusterSnapshot, MemberState, TopicSeen, judge};
use kafka_node_core::model::{BrokerId, PartitionSeen};

use super::written::{Written, healthy, name};

#[test]
fn a_leaving_node_blocks_nothing_once_it_is_down_without_replicas_and_vote() {
    let has_left = |change: fn(&mut ClusterSnapshot)| {
        let Written { mut view, policy } = healthy(4);
        (view.nodes[1].presence, view.brokers[1].registered) = (None, false);
        (view.members[1].votes, view.members[1].state) = (false, MemberState::Silent);
        change(&mut view);
        view.set_aside(&[name(2)]);
        assert_eq!(judge(&view, &policy).allows(), view.left == [name(2)]);
        !view.left.is_empty()
    };
    assert!(has_left(|_| {}));
    assert!(!has_left(|view| view.members[1].votes = true));
    assert!(!has_left(|view| view.brokers[1].registered = true));
    assert!(!has_left(|view| view.nodes[1].presence = view.nodes[0].presence.clone()));
    assert!(!has_left(|view| view.unread.push("the topics".to_owned())));
    assert!(!has_left(|view| {
        let (replicas, leader) = (vec![BrokerId(2)], Some(BrokerId(2)));
        let partition = PartitionSeen { index: 0, leader, in_sync: replicas.clone(), replicas, reassigning: false };
        view.topics.push(TopicSeen { name: "orders".to_owned(), min_insync: 1, partitions: vec![partition] });
    }));
}
