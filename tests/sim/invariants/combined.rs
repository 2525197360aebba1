//! The invariants of a JVM with a controller, and above all of one that has the broker too.

use kafka_node_core::model::{QuorumAnswer, Role, ServiceState};
use kafka_node_core::supervisor::NodeView;

use super::{Verdict, require, s};
use crate::clock::{SEC, Time};
use crate::jvm::Jvm;
use crate::observer::Observer;

/// Within this time a supervisor learns the state of the other controllers: the pause between two polls, the time limit
/// of both, and a delay of its loop.
const LEARNS_WITHIN: Time = 10 * SEC;

/// `woke`: the end of the time for which the supervisor was frozen.
pub fn a_combined_jvm_starts_without_a_quorum(observer: &Observer, woke: Time, now: Time) -> Verdict {
    let service = observer.service(Role::Kafka);
    let waits = service.current.is_none() && !observer.stopping;
    let clear = service.clear.filter(|at| waits && service.ended.is_none_or(|(ended, ..)| ended < *at));
    require(clear.is_none_or(|at| now <= at.max(woke) + 6 * SEC), || format!("clear since {clear:?}, now {now}"))
}

/// Only a leader can fence, and the other voters elect one at once only if they learn of the death.
pub fn the_death_of_a_controller_ends_its_epoch_before_any_fencing(observer: &Observer) -> Verdict {
    require(!observer.epoch_is_open, || String::from("the other voters were not told"))
}

pub fn the_epoch_of_a_running_controller_is_never_ended(member: Option<&Jvm>) -> Verdict {
    require(member.is_none(), || format!("{member:?} lives"))
}

/// `needed_for`: for how long its controller has served while the other members that serve are no majority.
pub fn a_combined_jvm_is_never_restarted_while_the_quorum_needs_it(needed_for: Time) -> Verdict {
    require(needed_for <= LEARNS_WITHIN, || format!("the quorum has needed its vote for {}", s(needed_for)))
}

pub fn a_combined_node_is_ready_only_with_both_roles(view: &NodeView, observer: &Observer) -> Verdict {
    if !observer.combined {
        return Ok(());
    }
    let [controller, broker] = &view.services[..] else { return Err(format!("not two services: {view:?}")) };
    require(controller.pid == broker.pid, || format!("two processes: {view:?}"))?;
    let votes = matches!(observer.zookeeper, Some(QuorumAnswer::Serving(_))) && controller.state == ServiceState::Ready;
    require(!view.ready || votes, || format!("the controller said {:?}: {view:?}", observer.zookeeper))
}

/// `deferred_for`: for how long the stop has waited while most controllers do not respond.
pub fn a_jvm_that_can_get_no_first_quorum_stops_at_once(deferred_for: Time) -> Verdict {
    require(deferred_for <= LEARNS_WITHIN, || format!("no SIGTERM for {}", s(deferred_for)))
}
