//! The history of a maintenance schedule: when each node was healthy, and how it got the permission to go down. The
//! invariants in `invariants/cluster.rs` use these records, and are called from here.

use std::collections::BTreeMap;

use kafka_node_core::config::Gate;
use kafka_node_core::model::{
    DownKind, LockSeen, MarkOutcome, NodeState, Notice, Role, RollVerb, SafetyOutcome, SharedOutcome, SignalReason,
    StepResult, StopCause, SystemOutcome, TokenOutcome, WaitReason,
};
use kafka_node_core::supervisor::policy::ORDER_FRESH;
use kafka_node_core::supervisor::{Action, Event, Probe};

use crate::clock::{Time, to_time};
use crate::ensemble::{MAX_NODES, Mask, nodes_of};
use crate::invariants::{Broken, hold};
use crate::world::{Alive, World};

#[derive(Default)]
pub struct History {
    pub nodes: [NodeHistory; MAX_NODES],
    /// The nodes whose quorum member has joined, and whose broker is ready and in sync.
    pub healthy: Mask,
    pub rolls: BTreeMap<String, Roll>,
    /// Since when the order to stop all nodes has been readable; `None` after a loss of the quorum.
    pub order_readable: Option<Time>,
    /// When an operator last took the lock away from its holder.
    pub lock_removed: Option<Time>,
}

#[derive(Debug, Default)]
pub struct NodeHistory {
    pub permission: Permission,
    pub healthy_since: Option<Time>,
    /// The start and the end of the previous healthy period.
    pub was_healthy: Option<(Time, Time)>,
    /// The node is going down: `true` after a safety check, `false` without one. Reset when the node is healthy again.
    pub leaving: Option<bool>,
    /// When the node last acquired the lock, and whether it has gone down since.
    pub acquired: Option<Time>,
    pub down_under_lock: bool,
    /// The time of the power loss, if the node held the lock then. Reset when the supervisor has read the lock again.
    pub off_with_lock: Option<Time>,
    /// The rolling restart in which the node has begun a step and not ended it, and the supervisor that began it.
    step_begun: Option<(String, u32)>,
    /// The orders to stop all nodes that this node has followed.
    pub followed: Vec<String>,
}

/// How far the current supervisor is in getting the permission to go down.
#[derive(Debug, Default)]
pub struct Permission {
    /// The time of the first stop request, and whether that stop needs the safety check.
    pub requested: Option<Time>,
    pub needs_check: bool,
    /// The supervisor may skip the safety check: after a second request, after the time limit, for a cluster stop, or
    /// if the machine stays up.
    pub exempt: bool,
    /// The number of the last request of each kind. Replies to earlier ones are ignored.
    shared_ask: u64,
    safety_ask: u64,
    lock_ask: u64,
    /// The same for the request that records the beginning of a step, with the id of its rolling restart.
    step_ask: Option<(u64, String)>,
    /// The last request for a safety check has no reply.
    is_checking: bool,
    /// The safety check whose reply is on its way, and the last one that was answered.
    pending: Option<SafetyCheck>,
    pub check: Option<SafetyCheck>,
    /// The last safety check allowed the stop, and nothing has invalidated it.
    pub may_lock: bool,
    /// The event that the supervisor is handling is a denial of the safety check.
    denied: bool,
    pub unlocking: bool,
    /// When the supervisor learned that it holds the lock.
    pub held: Option<Time>,
    pub granted: bool,
    /// Since when the supervisor has waited for the safety check without showing a reason.
    pub unexplained: Option<Time>,
    /// The wait is over, and the stop has begun.
    pub begun: bool,
    /// When the supervisor first read the shared documents, and the order to stop all nodes that existed then.
    pub first_read: Option<(Time, Option<i64>)>,
    /// When the supervisor sent its last request for the shared documents, and the last one that has succeeded.
    asked_at: Time,
    read_at: Time,
    /// The last order that it has read, and whether the cluster may have stopped and started before that.
    last_order: Option<i64>,
    pub is_order_late: bool,
    /// The supervisor has read a newer order in time.
    pub ordered: bool,
    /// The earliest supervisor that started a run which this one adopted.
    adopted_from: Option<u32>,
}

/// A safety check: when it was requested and made, and the real state at that time.
#[derive(Clone, Copy, Debug)]
pub struct SafetyCheck {
    pub requested: Time,
    pub made: Time,
    pub cluster_stop: bool,
    pub healthy: Mask,
    /// A partition would have had too few in-sync replicas without this node.
    pub needed: bool,
}

/// A rolling restart.
pub struct Roll {
    pub verb: RollVerb,
    /// The one JVM that each node restarts; `None` for all.
    pub only: Option<Role>,
    /// The [`World::generation`] of each node at the beginning.
    pub before: Vec<u64>,
    /// How often each node may still begin its step.
    pub steps_left: Vec<i32>,
}

impl History {
    /// After a fault or a manual action, the node may repeat its step of each rolling restart once.
    pub fn allow_repeated_step(&mut self, node: usize) {
        self.rolls.values_mut().for_each(|roll| roll.steps_left[node] += 1);
    }
}

impl World {
    /// The number that a step of a rolling restart must change.
    pub fn generation(&self, node: usize, verb: RollVerb, only: Option<Role>) -> u64 {
        match verb {
            RollVerb::Restart => {
                self.jvm(node, self.jvm_with(node, only.unwrap_or(Role::Kafka))).map_or(0, |jvm| jvm.run.0)
            }
            RollVerb::Reboot => self.nodes[node].machine.boots.into(),
            // While no supervisor runs, the node already has the number of the next one.
            RollVerb::Reload => u64::from(self.nodes[node].instance) - u64::from(self.nodes[node].alive.is_none()),
        }
    }

    /// Records which nodes are healthy, and checks the deadlines. Runs after every event.
    pub fn check_cluster(&mut self) -> Result<(), Broken> {
        let healthy = self.ensemble.joined & self.brokers & !self.topics.behind();
        for node in nodes_of(healthy ^ std::mem::replace(&mut self.history.healthy, healthy)) {
            let this = &mut self.history.nodes[node];
            if let Some(since) = this.healthy_since.take() {
                this.was_healthy = Some((since, self.now));
                // A fault may hit a node that only has to release the lock. Such a node did not go down on its own.
                this.down_under_lock |= this.leaving.is_some();
            } else {
                this.healthy_since = Some(self.now);
                this.leaving.take_if(|_| !this.permission.begun);
            }
        }
        self.history.order_readable.take_if(|_| !self.ensemble.is_led());
        for node in (0..self.nodes.len()).filter(|node| self.nodes[*node].alive.is_some()) {
            hold!(a_cluster_stop_is_followed(self, node));
            hold!(a_stop_waits_no_longer_than_its_limit(self, node));
            hold!(a_wait_for_the_gate_gets_a_reason(&self.history.nodes[node].permission, self.now));
        }
        Ok(())
    }

    pub fn note_safety_check(&mut self, node: usize, ask: u64, requested: Time) {
        let cluster_stop = self.store.cluster_stop.is_some() && self.session_is_up(node);
        let (healthy, needed) = (self.history.healthy, self.topics.need(node));
        let permission = &mut self.history.nodes[node].permission;
        if permission.safety_ask == ask {
            permission.pending = Some(SafetyCheck { requested, made: self.now, cluster_stop, healthy, needed });
        }
    }

    /// Records and checks an event just before the supervisor receives it.
    pub fn check_cluster_event(&mut self, node: usize, event: &Event) -> Result<(), Broken> {
        let (now, gate) = (self.now, self.schedule.gate);
        let NodeHistory { permission, leaving, acquired, off_with_lock, .. } = &mut self.history.nodes[node];
        match event {
            Event::Stop { .. } if permission.requested.is_some() => permission.exempt = true,
            // The node is already stopping for its step of a rolling restart, which has passed the safety check.
            Event::Stop { .. } if *leaving == Some(true) && self.nodes[node].is_stopping() => {
                permission.requested = Some(now)
            }
            Event::Stop { cause } => {
                let gated = matches!(cause, StopCause::Signal { .. }) || gate == Gate::Always;
                // Without any running JVM, no client can miss this node.
                permission.needs_check = gated && self.nodes[node].jvms.iter().any(Option::is_some);
                // A stop replaces whatever the supervisor was doing, and its earlier requests no longer count.
                (permission.requested, permission.may_lock, permission.check) = (Some(now), false, None);
                (permission.safety_ask, permission.lock_ask, permission.step_ask, *leaving) = (0, 0, None, None);
            }
            Event::System { outcome: SystemOutcome::Staying, .. } => permission.exempt |= gate == Gate::Shutdown,
            Event::Safety { ask, outcome } if *ask == permission.safety_ask => {
                permission.is_checking = false;
                permission.denied = matches!(outcome, SafetyOutcome::Denied(_));
                (permission.may_lock, permission.check) = (!permission.denied, permission.pending.take());
            }
            Event::Lock { ask, outcome: TokenOutcome::Held } if *ask == permission.lock_ask => {
                (permission.held, *acquired) = (Some(now), Some(now));
                hold!(lock_has_one_holder(self));
            }
            Event::Lock { ask, .. } if *ask == permission.lock_ask => permission.may_lock = false,
            Event::Unlock { outcome: Ok(()), .. } => (permission.unlocking, permission.held) = (false, None),
            // The rolling restart was replaced or paused, so the node does not go down for it.
            Event::StepRecorded { outcome: MarkOutcome::Refused(_), .. } if self.nodes[node].is_staying() => {
                *leaving = None
            }
            Event::StepRecorded { ask, outcome: MarkOutcome::Marked } => {
                let Some((_, id)) = permission.step_ask.take_if(|(sent, _)| sent == ask) else { return Ok(()) };
                let roll = self.history.rolls.get_mut(&id).expect("an operator began it");
                roll.steps_left[node] -= 1;
                *leaving = Some(roll.verb != RollVerb::Reload);
                self.counts.roll_steps += 1;
                if let Some(Alive { observer, .. }) = &mut self.nodes[node].alive {
                    let other = roll.only.map(|only| if only == Role::Kafka { observer.quorum } else { Role::Kafka });
                    observer.kept = other.filter(|_| !observer.combined);
                }
                hold!(roll_touches_each_node_once(roll, node));
                hold!(no_node_goes_down_on_an_old_safety_check(permission, now));
            }
            Event::SharedState { ask, outcome: SharedOutcome::Seen(shared) } if *ask == permission.shared_ask => {
                let order = shared.cluster_stop.as_ref().map(|order| order.number);
                let (_, first) = *permission.first_read.get_or_insert((now, order));
                if std::mem::replace(&mut permission.last_order, order) != order {
                    let has_one_started = shared.witnesses.iter().any(|it| it.started_after_stop == order);
                    permission.is_order_late = has_one_started || now - permission.read_at > to_time(ORDER_FRESH);
                }
                permission.read_at = permission.asked_at;
                permission.ordered |= order.is_some() && order != first && !permission.is_order_late;
                if let Some(since) = off_with_lock.take() {
                    hold!(lock_survives_reboot(self, since, shared.lock == LockSeen::Ours));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Records and checks an action just before the world executes it.
    pub fn check_cluster_action(&mut self, node: usize, action: &Action) -> Result<(), Broken> {
        let permission = &mut self.history.nodes[node].permission;
        match action {
            Action::Probe(Probe::SharedState { ask, .. }) => {
                (permission.shared_ask, permission.asked_at) = (*ask, self.now)
            }
            Action::Probe(Probe::Safety { ask, .. }) => {
                permission.safety_ask = *ask;
                // No supervisor can show the result of a check that the simulation has lost.
                if std::mem::replace(&mut permission.is_checking, true) {
                    permission.unexplained = None;
                }
                permission.unexplained.get_or_insert(self.now);
            }
            Action::Probe(Probe::Lock { ask, .. }) => {
                permission.lock_ask = *ask;
                hold!(the_lock_is_never_requested_after_a_denial(permission));
            }
            Action::Probe(Probe::Unlock { .. }) => (permission.unlocking, permission.held) = (true, None),
            Action::Probe(Probe::RecordStep { ask, id, result, .. }) => {
                permission.step_ask = (*result == StepResult::Began).then(|| (*ask, id.clone()));
            }
            Action::RestartInPlace if self.nodes[node].is_stopping() => {
                hold!(a_cluster_stop_restarts_nothing(permission))
            }
            Action::Announce(notice) => {
                self.check_notice(node, notice)?;
                self.maybe_interrupt(node);
            }
            _ => {}
        }
        Ok(())
    }

    fn check_notice(&mut self, node: usize, notice: &Notice) -> Result<(), Broken> {
        let NodeHistory { permission, leaving, followed, step_begun, .. } = &mut self.history.nodes[node];
        match notice {
            Notice::GateOpens { remarks, .. }
                if remarks.iter().any(|remark| remark.code.as_str() == "serves-nothing") =>
            {
                permission.exempt = true;
                hold!(a_node_with_a_ready_broker_never_skips_the_gate(self, node));
            }
            Notice::GateOpens { kind, .. } => {
                self.counts.permissions += 1;
                (permission.granted, permission.unexplained) = (true, None);
                let ordered = permission.check.is_some_and(|check| check.cluster_stop);
                if *kind == DownKind::Stop {
                    (permission.begun, *leaving) = (true, Some(!ordered));
                    hold!(no_node_goes_down_on_an_old_safety_check(permission, self.now));
                }
                // With an order to stop all nodes, a stop needs no further permission. A step of a rolling restart
                // does, unless the order is so new that the node has not read it yet.
                let order = self.store.cluster_stop;
                let unread = order.is_some() && permission.first_read.and_then(|(_, first)| first) != order;
                if !ordered || (matches!(kind, DownKind::Roll(_)) && !unread) {
                    hold!(the_safety_check_is_repeated_under_the_lock(permission));
                    let check = permission.check.expect("checked above");
                    hold!(no_node_goes_down_without_the_lock(self, node));
                    hold!(gate_never_allows_two_nodes_down(self, node, check));
                    hold!(gate_never_allows_under_min_isr(self, node, check));
                }
            }
            Notice::GateExpired { .. } => {
                permission.exempt = true;
                hold!(a_denied_stop_waits_until_its_limit(permission, self.schedule.gate_limit, self.now));
            }
            Notice::ClusterStop { text } => {
                hold!(a_cluster_stop_is_followed_only_once(followed, text));
                followed.push(text.clone());
                permission.exempt = true;
                self.history.allow_repeated_step(node);
            }
            Notice::Adopted { run, .. } => {
                let starter = (run.0 >> 32) as u32;
                permission.adopted_from = Some(permission.adopted_from.unwrap_or(starter).min(starter));
            }
            Notice::RollTurn { id, verb: RollVerb::Restart } => {
                let begun_by = step_begun.as_ref().filter(|(roll, _)| roll == id).map(|(_, instance)| *instance);
                hold!(a_restart_that_has_happened_is_not_repeated(begun_by, permission.adopted_from));
            }
            Notice::RollFails { .. } => *leaving = None,
            Notice::StopAgain { .. } => permission.exempt = true,
            Notice::Node { state: NodeState::Stopping } => hold!(every_stop_has_a_cause(permission)),
            Notice::Terminates { reason: SignalReason::Health(_), .. } => {}
            Notice::Terminates { .. } if !permission.begun => {
                permission.begun = true;
                if !*leaving.get_or_insert(false) {
                    hold!(no_node_goes_down_without_the_safety_check(permission));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks a request that has just changed a document.
    pub fn check_write(&mut self, node: usize, probe: &Probe) -> Result<(), Broken> {
        hold!(lock_has_one_holder(self));
        if let Probe::RecordStep { id, result, .. } = probe {
            let begun = (*result == StepResult::Began).then(|| (id.clone(), self.nodes[node].instance));
            self.history.nodes[node].step_begun = begun;
        }
        if let Probe::Unlock { .. } = probe {
            self.history.nodes[node].off_with_lock = None;
            hold!(the_lock_is_released_only_when_healthy(&self.history.nodes[node], self.schedule.settle, self.now));
        } else if let Probe::RecordStep { id, result: StepResult::Done, .. } = probe {
            hold!(a_step_recorded_as_done_has_happened(self, node, &self.history.rolls[id]));
        }
        Ok(())
    }

    /// Checks the reasons that the supervisor shows while it waits to go down.
    pub fn check_reasons(&mut self, node: usize) -> Result<(), Broken> {
        let permission = &mut self.history.nodes[node].permission;
        let (waits, denied) =
            (permission.requested.is_some() && !permission.begun, std::mem::take(&mut permission.denied));
        if !(waits || denied || permission.unexplained.is_some()) {
            return Ok(());
        }
        let Some((view, _)) = self.view(node) else { return Ok(()) };
        let mut reasons = view.waiting_for.iter().map(|waiting| &waiting.reason);
        let empty = reasons.any(|reason| matches!(reason, WaitReason::Gate { denials, .. } if denials.is_empty()));
        let since = &mut self.history.nodes[node].permission.unexplained;
        *since = empty.then(|| since.unwrap_or(self.now));
        let runs = self.nodes[node].jvms.iter().any(Option::is_some);
        hold!(a_delayed_stop_shows_its_reason(&view, waits && runs, denied && empty));
        Ok(())
    }
}
