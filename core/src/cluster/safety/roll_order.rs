//! Decides in which order a rolling restart takes the nodes.

use crate::model::{NodeName, QuorumRole};

use super::verdict::{BrokerSeen, ClusterSnapshot, MemberState};

/// The reason for the place of most nodes.
pub const HEALTHY: &str = "it is healthy, so it restarts in the order of the configuration";

/// The order of a rolling restart for `nodes`, which are in the order of the configuration, with the reason for each
/// position.
///
/// Unhealthy nodes are first: the cluster already runs without them, and no other node may stop while a node is
/// unhealthy. The node with the active controller is last, so that the controller moves only once and not with every
/// restart. For the same reason the leader of the ZooKeeper quorum is just before it.
pub fn order(view: &ClusterSnapshot, nodes: &[NodeName]) -> Vec<(NodeName, String)> {
    let mut placed: Vec<_> = nodes.iter().map(|node| (rank_and_reason(view, node), node.clone())).collect();
    // The sort is stable: nodes with the same rank stay in the order of the configuration.
    placed.sort_by_key(|((rank, _), _)| *rank);
    placed.into_iter().map(|((_, why), node)| (node, why)).collect()
}

/// In the order of the turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Unhealthy,
    Usual,
    LeadsQuorum,
    Controller,
}

pub(super) fn rank(view: &ClusterSnapshot, node: &NodeName) -> Rank {
    rank_and_reason(view, node).0
}

/// The rank of a node, and the first reason that applies.
fn rank_and_reason(view: &ClusterSnapshot, node: &NodeName) -> (Rank, String) {
    let broker = view.brokers.iter().find(|broker| broker.node == *node);
    let member = view.members.iter().find(|member| member.node == *node).map(|member| member.state);
    let presence = view.nodes.iter().find(|other| other.node == *node).map(|other| &other.presence);
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    let out_of_sync = |broker: &BrokerSeen| {
        partitions.filter(|it| it.replicas.contains(&broker.broker) && !it.in_sync.contains(&broker.broker)).count()
    };
    let problem = match (broker, broker.map_or(0, out_of_sync), member, presence) {
        (Some(BrokerSeen { registered: false, .. }), ..) => "its broker is not registered".to_owned(),
        (_, 1, ..) => "its broker is out of sync in 1 partition".to_owned(),
        (_, out_of_sync @ 2.., ..) => format!("its broker is out of sync in {out_of_sync} partitions"),
        (_, _, Some(MemberState::NotServing), _) => {
            "its ZooKeeper server or controller is running but not ready".to_owned()
        }
        (_, _, Some(MemberState::Silent), _) => "its ZooKeeper server or controller does not respond".to_owned(),
        (.., Some(None)) => "its kafka-node is down or unreachable".to_owned(),
        (.., Some(Some(presence))) if !presence.healthy => format!("it is unhealthy: {}", presence.status),
        _ if broker.is_some_and(|broker| Some(broker.broker) == view.controller) => {
            return (
                Rank::Controller,
                "last, because its broker is the active controller: then the controller moves only once".to_owned(),
            );
        }
        (_, _, Some(MemberState::Serving { role: QuorumRole::Leader, .. }), _) => {
            return (
                Rank::LeadsQuorum,
                "after the followers, because it leads the quorum: then only one election is needed".to_owned(),
            );
        }
        _ => {
            return (Rank::Usual, HEALTHY.to_owned());
        }
    };
    (Rank::Unhealthy, format!("first, because {problem}"))
}
