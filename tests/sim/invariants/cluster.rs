//! The invariants of a cluster: safety check, maintenance lock, rolling restart, cluster stop, and machines that
//! vanish.

use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::supervisor::{NodeView, SAFETY_LIMIT};

use super::{Verdict, require, s};
use crate::clock::{MIN, SEC, Time};
use crate::ensemble::bit;
use crate::history::{NodeHistory, Permission, Roll, SafetyCheck};
use crate::jvm::Phase;
use crate::name;
use crate::schedule::RequestFaults;
use crate::world::World;

/// The maximum age of a supervisor's information about its own services.
const MAX_AGE: Time = 30 * SEC;

// The safety check.

pub fn every_stop_has_a_cause(permission: &Permission) -> Verdict {
    require(permission.requested.is_some() || permission.ordered || permission.granted, || format!("{permission:?}"))
}

pub fn no_node_goes_down_without_the_safety_check(permission: &Permission) -> Verdict {
    require(!permission.needs_check || permission.exempt, || format!("{permission:?}"))
}

pub fn a_node_with_a_ready_broker_never_skips_the_gate(world: &World, node: usize) -> Verdict {
    require(world.brokers & bit(node) == 0, || format!("the broker of {} is ready", name(node)))
}

pub fn the_safety_check_is_repeated_under_the_lock(permission: &Permission) -> Verdict {
    require(permission.check.is_some_and(|check| Some(check.requested) >= permission.held), || {
        format!("{permission:?}")
    })
}

pub fn no_node_goes_down_on_an_old_safety_check(permission: &Permission, now: Time) -> Verdict {
    require(permission.check.is_some_and(|check| now - check.made <= 30 * SEC), || format!("{permission:?}"))
}

/// The safety check cannot know of a recent fault, because a broker stays registered until its session expires.
fn failed_recently(node: &NodeHistory, check: SafetyCheck) -> bool {
    node.was_healthy.is_some_and(|(_, until)| until + 25 * SEC >= check.made)
}

pub fn gate_never_allows_two_nodes_down(world: &World, node: usize, check: SafetyCheck) -> Verdict {
    world.others(node).try_for_each(|index| {
        let other = &world.history.nodes[index];
        let leaves = other.leaving == Some(true) && !lock_removed_since(world, other.acquired);
        let down = check.healthy & world.history.healthy & bit(index) == 0 && !failed_recently(other, check);
        require(!leaves && !down, || format!("{} goes down besides {}: {other:?}", name(node), name(index)))
    })
}

pub fn gate_never_allows_under_min_isr(world: &World, node: usize, check: SafetyCheck) -> Verdict {
    let needed = world.topics.need(node) && !world.history.nodes.iter().any(|it| failed_recently(it, check));
    require(!check.needed && !needed, || format!("{} goes down after {check:?}: {:?}", name(node), world.topics))
}

pub fn a_stop_waits_no_longer_than_its_limit(world: &World, node: usize) -> Verdict {
    let Permission { requested: Some(since), begun: false, .. } = world.history.nodes[node].permission else {
        return Ok(());
    };
    // A broker that is still starting is not stopped before it is ready, and the supervisor learns that a little later.
    let broker =
        world.broker(node).filter(|jvm| jvm.phase == Phase::Serves && jvm.parent == world.nodes[node].instance);
    let due = broker.map(|jvm| (since + world.schedule.gate_limit + 2 * SEC).max(jvm.entered + MAX_AGE));
    require(due.is_none_or(|due| world.now <= due), || format!("{} waits since {}", name(node), s(since)))
}

pub fn a_denied_stop_waits_until_its_limit(permission: &Permission, limit: Time, now: Time) -> Verdict {
    require(permission.requested.is_some_and(|since| now - since >= limit), || format!("{permission:?}"))
}

/// The bound allows for one safety check, and several other lost requests in a row.
pub fn a_wait_for_the_gate_gets_a_reason(permission: &Permission, now: Time) -> Verdict {
    let bound = (90 + SAFETY_LIMIT.as_secs()) * SEC;
    require(permission.unexplained.is_none_or(|since| now - since <= bound), || format!("{permission:?}"))
}

pub fn a_delayed_stop_shows_its_reason(view: &NodeView, waits: bool, hides_denial: bool) -> Verdict {
    require(!hides_denial, || format!("the denial is missing: {view:?}"))?;
    require(!waits || !view.waiting_for.is_empty() || view.status.contains("stop"), || format!("{view:?}"))
}

// The maintenance lock.

fn lock_removed_since(world: &World, since: Option<Time>) -> bool {
    world.history.lock_removed.is_some_and(|removed| Some(removed) >= since)
}

/// Neither the lock document nor the replies to the nodes may show two holders.
pub fn lock_has_one_holder(world: &World) -> Verdict {
    let by_reply = world.mask(|node| {
        let held = world.history.nodes[node].permission.held;
        world.nodes[node].alive.is_some() && held.is_some() && !lock_removed_since(world, held)
    });
    require(world.store.holders.count_ones() <= 1, || format!("{:?}", world.store.lock))?;
    require(by_reply.count_ones() <= 1, || format!("the nodes {by_reply:05b} received `Held`"))
}

pub fn no_node_goes_down_without_the_lock(world: &World, node: usize) -> Verdict {
    let held = world.history.nodes[node].permission.held;
    let holds = held.is_some() && world.store.holders == bit(node);
    require(holds || lock_removed_since(world, held), || format!("{} goes down: {:?}", name(node), world.store.lock))
}

pub fn the_lock_is_never_requested_after_a_denial(permission: &Permission) -> Verdict {
    require(permission.may_lock && !permission.unlocking, || format!("{permission:?}"))
}

pub fn lock_survives_reboot(world: &World, off_at: Time, holds: bool) -> Verdict {
    require(holds || lock_removed_since(world, Some(off_at)), || format!("its holder lost power at {}", s(off_at)))
}

/// A node that has gone down under the lock must be healthy for `settle` first. Any other node may release the lock
/// immediately.
pub fn the_lock_is_released_only_when_healthy(node: &NodeHistory, settle: Time, now: Time) -> Verdict {
    let is = node.healthy_since.is_some_and(|since| since + settle <= now + SEC);
    let was = node.was_healthy.is_some_and(|(since, until)| until + MAX_AGE >= now.max(since + settle));
    require(!node.down_under_lock || is || was, || format!("{node:?}"))
}

// Rolling restarts and cluster stops.

pub fn a_step_recorded_as_done_has_happened(world: &World, node: usize, roll: &Roll) -> Verdict {
    let changed = roll.before[node] != world.generation(node, roll.verb, roll.only);
    require(changed, || format!("{} did not {}", name(node), roll.verb))?;
    let this = &world.history.nodes[node];
    let was_healthy = this.was_healthy.is_some_and(|(_, until)| until + MAX_AGE >= world.now);
    require(this.healthy_since.is_some() || was_healthy, || format!("{} is not healthy: {this:?}", name(node)))
}

/// The arguments are numbers of supervisors: the one that began the step, and the earliest whose JVM was still running.
pub fn a_restart_that_has_happened_is_not_repeated(begun_by: Option<u32>, adopted_from: Option<u32>) -> Verdict {
    require(begun_by.zip(adopted_from).is_none_or(|(begun_by, adopted_from)| adopted_from <= begun_by), || {
        format!("supervisor {begun_by:?} began the step, and {adopted_from:?} has started the JVMs since")
    })
}

/// A node repeats its step only after a fault, or after an operator resumed the rolling restart.
pub fn roll_touches_each_node_once(roll: &Roll, node: usize) -> Verdict {
    require(roll.steps_left[node] >= 0, || format!("{} repeats its step", name(node)))
}

/// A supervisor that read the shared documents shortly before the order, and can read them now, must stop.
pub fn a_cluster_stop_is_followed(world: &World, node: usize) -> Verdict {
    // In the worst case a third of all requests fail, and a lost reply costs ten seconds.
    let Some(since) = world.history.order_readable.filter(|since| since + 2 * MIN < world.now) else { return Ok(()) };
    let permission = &world.history.nodes[node].permission;
    let older = permission.first_read.is_some_and(|(at, _)| at < since) && !permission.is_order_late;
    let connected = world.nodes[node].disconnected_until() + MIN < world.now && world.ensemble.joined & bit(node) != 0;
    require(!(older && connected && world.nodes[node].is_staying()), || format!("{} ignores the order", name(node)))
}

pub fn a_cluster_stop_restarts_nothing(permission: &Permission) -> Verdict {
    require(!permission.ordered, || String::from("the supervisor has read the order, but restarts its services"))
}

pub fn a_cluster_stop_is_followed_only_once(followed: &[String], order: &String) -> Verdict {
    require(!followed.contains(order), || format!("the node follows order {order} again"))
}

/// In the end all nodes are healthy, the lock is free, and no rolling restart, cluster stop or stop is in progress.
pub fn all_maintenance_finishes(world: &World) -> Verdict {
    let missing = world.mask(|node| !world.nodes[node].is_staying() || world.history.healthy & bit(node) == 0);
    require(missing == 0, || format!("the nodes {missing:05b} are stopping or not healthy"))?;
    require(world.store.holders == 0, || String::from("the lock is held"))?;
    require(world.store.cluster_stop.is_none(), || String::from("the order to stop all nodes still exists"))?;
    match world.store.roll.as_ref().map(|roll| &roll.state) {
        None | Some(RollState::Done | RollState::Aborted { .. }) => Ok(()),
        Some(RollState::Stopped { reason, .. }) if !reason.is_empty() => Ok(()),
        Some(state) => Err(format!("the rolling restart is {state:?}")),
    }
}

// Machines that vanish.

/// Another node closes a session of the broker on `node`. The information of that other node may be a few seconds old.
pub fn a_reachable_machine_keeps_its_session(world: &World, node: usize, session: i64) -> Verdict {
    let this = &world.nodes[node];
    let reachable = this.alive.as_ref().is_some_and(|it| it.since.max(this.machine.isolated) + 6 * SEC <= world.now);
    require(!reachable || !world.ensemble.holds(node, session), || format!("{} responds", name(node)))
}

/// Applies if nothing else has disturbed the cluster since shortly before the machine vanished.
pub fn a_vanished_machine_is_fenced_in_five_seconds(world: &World, node: usize, session: i64, since: Time) -> Verdict {
    let reliable = world.request_faults == RequestFaults::default() && world.request_faults_since + 10 * SEC < since;
    let watched = world.others(node).all(|index| {
        let other = &world.nodes[index];
        let connected =
            other.alive.as_ref().is_some_and(|it| it.since.max(other.disconnected_until()) + 30 * SEC < since);
        connected && other.is_staying() && world.ensemble.joined & bit(index) != 0
    });
    let led = world.ensemble.is_led() && world.ensemble.led_since() <= since;
    // Once its supervisor's session has expired, no challenge can prove anything, and Kafka's own timeout applies.
    let is_present = world.store.presences[node].is_some();
    let late = reliable && watched && led && is_present && world.ensemble.holds(node, session);
    require(!late, || format!("{} vanished at {}, but its broker is still registered", name(node), s(since)))
}
