//! What a takeover says about the ensemble, and about the health of the node.

use crate::model::{BrokerId, NodeName, QuorumRole, Role};
use crate::takeover::import::is_same;

use super::*;

#[test]
fn an_ensemble_is_the_same_however_often_this_node_stands_in_it() {
    let same = |ours| is_same(Role::Kafka, "zookeeper.connect", "a:1,b:1/k/", Some(ours));
    assert!(same("a:1,b:1,b:1,b:1/k") && same("a:1,a:1,b:1/k"));
    assert!(!same("a:1,b:1") && !same("a:1/k"));
}

#[test]
fn a_node_is_whole_when_its_member_serves_and_its_broker_has_caught_up() {
    use crate::cluster::safety::verdict::{BrokerSeen, MemberSeen, MemberState, TopicSeen};
    use crate::model::PartitionSeen;
    let (node, broker) = (NodeName::new("a"), BrokerId(7));
    let policy = SafetyPolicy {
        node: node.clone(),
        broker: Some(broker),
        headroom: 0,
        settle: std::time::Duration::ZERO,
        strict: false,
        config: String::new(),
        powers_off: false,
    };
    let serving = MemberState::Serving { role: QuorumRole::Follower, zxid: None };
    let partition = |in_sync: &[BrokerId]| PartitionSeen {
        index: 0,
        leader: Some(BrokerId(8)),
        replicas: vec![broker, BrokerId(8)],
        in_sync: in_sync.to_vec(),
        reassigning: false,
    };
    let view = |state, registered, in_sync: &[BrokerId]| ClusterSnapshot {
        brokers: vec![BrokerSeen { node: node.clone(), broker, registered }],
        members: vec![MemberSeen { node: node.clone(), votes: true, state }],
        topics: vec![TopicSeen { name: "t".to_owned(), min_insync: 1, partitions: vec![partition(in_sync)] }],
        ..ClusterSnapshot::default()
    };
    let both = [broker, BrokerId(8)];
    assert_eq!(missing(&view(serving, true, &both), &policy), None);
    for (view, expected) in [
        (view(MemberState::NotServing, true, &both), "quorum"),
        (view(serving, false, &both), "registered"),
        (view(serving, true, &both[1..]), "1 replicas that are not in sync"),
        (ClusterSnapshot { unread: vec!["no broker answers".to_owned()], ..view(serving, true, &both) }, "no broker"),
    ] {
        assert!(missing(&view, &policy).is_some_and(|reason| reason.contains(expected)), "{expected}");
    }
}
