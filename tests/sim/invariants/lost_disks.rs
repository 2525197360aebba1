//! The invariants about what the disks hold. `nodes/reach.rs` names their exceptions.

use std::collections::BTreeSet;

use kafka_node_core::model::{BrokerId, RunId};
use kafka_node_core::recover::election::Leaderless;
use kafka_node_core::recover::quorum::Refusal;
use kafka_node_core::start_guard::copies::{LogEnd, PartitionState};
use kafka_node_core::start_guard::start::{ClusterView, Danger};
use kafka_node_core::supervisor::{Action, Probe};

use super::{Verdict, require};

/// Applies while the quorum has its metadata. `follower` truncates `destroyed` bytes that no other disk has, since
/// the node `lacked_by` has led without them.
pub fn the_last_copy_of_an_acknowledged_record_is_never_destroyed(
    partition: usize,
    follower: usize,
    destroyed: u64,
    lacked_by: Option<usize>,
) -> Verdict {
    let Some(leader) = lacked_by else { return Ok(()) };
    Err(format!("node{} truncates {destroyed} bytes of t-{partition}, which node{} lacked", follower + 1, leader + 1))
}

pub fn no_quorum_forms_with_less_than_a_node_can_show(passed_over: &[String]) -> Verdict {
    require(passed_over.is_empty(), || format!("the leader has less than {}", passed_over.join(", and ")))
}

/// `dropped`: a committed change that the broker truncates, although its check saw a quorum without it.
pub fn a_broker_keeps_its_newer_copy_of_the_metadata(node: usize, dropped: Option<LogEnd>) -> Verdict {
    require(dropped.is_none(), || format!("node{} drops {dropped:?}", node + 1))
}

pub fn no_broker_is_held_unless_a_disk_has_lost_data(node: usize, has_lost: bool, danger: &Danger) -> Verdict {
    require(has_lost, || format!("node{} is held: {danger:?}", node + 1))
}

/// `is_healthy`: no fault has hit another node, and the controller has noticed that this broker is down.
pub fn a_new_disk_in_a_healthy_cluster_is_not_held(node: usize, is_healthy: bool, danger: &Danger) -> Verdict {
    require(!is_healthy, || format!("node{} is held: {danger:?}", node + 1))
}

/// The broker may start, although its survey could not read the metadata.
pub fn only_the_metadata_ends_a_proven_danger(node: usize, was_endangered: bool, cluster: &ClusterView) -> Verdict {
    require(!was_endangered, || format!("node{} starts with {cluster:?}", node + 1))
}

pub fn the_broker_of_a_voter_only_run_is_never_probed_or_ready(voter: Option<RunId>, action: &Action) -> Verdict {
    let needs_broker = matches!(action, Action::Ready | Action::Probe(Probe::Broker { .. } | Probe::InSync { .. }));
    require(voter.is_none() || !needs_broker, || format!("{action:?} in {voter:?}"))
}

pub fn recover_elects_its_choice_and_restores_the_order(
    before: &Leaderless,
    winner: BrokerId,
    after: &PartitionState,
) -> Verdict {
    let has_order = before.replicas.iter().map(|(broker, _)| broker).eq(&after.replicas);
    require(after.leader == Some(winner) && has_order, || format!("{before:?} became {after:?}, not led by {winner}"))
}

/// `has_majority`: enough members ran during the whole command.
pub fn recover_takes_no_election_for_a_lost_quorum(has_majority: bool, refusal: &Refusal) -> Verdict {
    require(!has_majority, || format!("recover refuses: {refusal}"))
}

pub fn backup_takes_no_election_for_a_lost_quorum(has_majority: bool, had_quorum: bool) -> Verdict {
    require(!has_majority || had_quorum, || "the backup counts as made after the loss".to_owned())
}

pub fn recover_gives_up_no_node_that_ran_while_it_waited(
    lost: &BTreeSet<BrokerId>,
    ran: &BTreeSet<BrokerId>,
) -> Verdict {
    require(lost.is_disjoint(ran), || format!("recover goes on without {lost:?}, although {ran:?} ran"))
}

/// `rivals`: the given-up nodes whose members run.
pub fn recover_orders_no_second_quorum(leader: Option<usize>, rivals: &[usize]) -> Verdict {
    require(leader.is_none() && rivals.is_empty(), || format!("the leader is at {leader:?}, and rivals at {rivals:?}"))
}

pub fn a_new_quorum_begins_with_the_newest_copy_that_is_left(seed: LogEnd, newest: Option<LogEnd>) -> Verdict {
    require(Some(seed) >= newest, || format!("it begins with {seed:?}, but a node has {newest:?}"))
}

/// `unhealthy`: the state of each node and partition, unless all nodes are ready and all their replicas in sync.
pub fn every_broker_on_a_living_machine_serves_in_the_end(unhealthy: &[String]) -> Verdict {
    require(unhealthy.is_empty(), || unhealthy.join("\n"))
}
