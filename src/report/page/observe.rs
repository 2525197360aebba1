//! What the page knows: the last read of the cluster, and this node's report, which is newer. Pure.

use std::time::Duration;

use crate::assessment::{Level, NodeObservation, Observation, PartitionCount, Statement, Supervisor, Warning};
use crate::cluster::safety::verdict::MemberState;
use crate::model::{Code, QuorumRole, Role};
use crate::report::cluster::{ClusterReport, NodeSeen};
use crate::report::status::StatusReport;

/// `age` is that of `cluster`, or else why it could not be read.
pub(super) fn observation(local: &StatusReport, cluster: &ClusterReport, age: Result<Duration, &str>) -> Observation {
    let mut warnings = Vec::from_iter(cluster.problems.iter().filter_map(Warning::of_problem));
    warnings.extend(cluster.clocks.iter().map(|text| Warning::of_clock(text)));
    if let Err(reason) = age {
        let text = format!("the state of the other nodes is unknown: {reason}");
        warnings.push(Warning::new(Level::Unknown, Code::Unread, text, ""));
    }
    // This node's report is always newer than the read.
    let age = age.unwrap_or_default().max(Duration::from_millis(1));
    let is_complete = warnings.iter().all(|it| it.code != Code::Unread);
    let counts = &cluster.partitions;
    let partitions = PartitionCount {
        all: counts.all,
        under_replicated: counts.under_replicated,
        refusing: counts.under_min_isr,
        refusing_topics: counts.under_min_isr_topics.clone(),
        knows_minimums: counts.under_min_isr_complete,
        offline: counts.offline,
        age,
    };
    let mut seen = Observation {
        nodes: cluster.nodes.iter().filter(|node| !node.left).map(|node| of_node(node, cluster, age)).collect(),
        age,
        // If no broker responds, the number of partitions is 0.
        partitions: (counts.all > 0 || is_complete).then_some(partitions),
        warnings,
    };
    seen.add_own(&local.node.name, local.statement(), &local.surroundings());
    seen
}

/// The nodes of `seen` in its order, with what it has learned since the read.
pub(super) fn updated(local: &StatusReport, cluster: &ClusterReport, seen: &Observation) -> ClusterReport {
    let mut cluster = cluster.clone();
    cluster.nodes.retain(|node| !node.left);
    for (node, observed) in cluster.nodes.iter_mut().zip(&seen.nodes) {
        node.registered = observed.registered;
        if node.name == local.node.name {
            node.report = Some(local.clone());
        }
    }
    cluster
}

/// What this node knows about the cluster without a read: the names of the nodes.
pub(super) fn without_read(local: &StatusReport) -> ClusterReport {
    let nodes = local.observation_alone().nodes.into_iter();
    let nodes = nodes.map(|node| NodeSeen { name: node.name, ..NodeSeen::default() }).collect();
    ClusterReport { nodes, ..ClusterReport::default() }
}

fn of_node(node: &NodeSeen, cluster: &ClusterReport, age: Duration) -> NodeObservation {
    let supervisor = match (&node.report, &node.presence) {
        (Some(report), _) => Supervisor::Says(Statement { age, ..report.statement() }),
        (None, Some(it)) => {
            let age = age + Duration::from_secs(it.age_seconds);
            Supervisor::Says(Statement::published(it.healthy, &it.status, &node.facts, age))
        }
        // This node's supervisor runs, so if no node has a presence, the read has failed.
        (None, None) if cluster.nodes.iter().any(|it| it.presence.is_some()) => Supervisor::Absent,
        (None, None) => Supervisor::Unread,
    };
    let zookeeper = node.zookeeper.as_deref().map(|state| (Role::ZooKeeper, state));
    let member = zookeeper.or(node.controller.as_str().map(|state| (Role::Controller, state)));
    let state = |word| match word {
        "not-serving" => MemberState::NotServing,
        "silent" => MemberState::Silent,
        _ => MemberState::Serving { role: QuorumRole::Follower, zxid: None }, // an assessment ignores the role
    };
    NodeObservation {
        name: node.name.clone(),
        serves_clients: node.registered.is_some(),
        supervisor,
        registered: node.registered,
        member: member.map(|(role, word)| (role, state(word))),
        machine_responds: None,
        is_missed_in_quorum: false,
        is_restarting: cluster.roll.as_ref().is_some_and(|roll| roll.is_restarting(&node.name)),
    }
}
