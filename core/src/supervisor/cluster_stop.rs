//! The order to stop all nodes: whether this node follows it, and for which other nodes its ZooKeeper server then keeps
//! running. `cluster_sync` reads the order, and `stop` stops the JVMs.
//!
//! The order stays stored while the cluster is down. So a node follows it only if the cluster cannot have stopped and
//! started since: a node that keeps running is a nuisance, but one that stops in a running cluster is an outage.
//!
//! # Invariants
//! - An order that existed at this supervisor's first read is not followed.
//! - Nor is one that is first read after another node has started since.
//! - One that is read after a gap of [`ORDER_FRESH`] is followed only if other nodes keep stopping for [`STOP_PROOF`].

use std::time::Duration;

use crate::model::{Binds, Moment, NodeName, Notice, Role, SharedState, StopCause, Witness};

use super::event::Action;
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::ORDER_FRESH;
use super::stop::After;

/// A node that has missed an order leaves it stored for this long, because the others may still be reading it.
const MISSED_ORDER_STAYS: Duration = Duration::from_secs(60);
/// A node that stops without a quorum leaves a presence that says so. That expires within this time after the cluster's
/// next start, so a later one is that of a node that still stops.
const STOP_PROOF: Duration = Duration::from_secs(30);

/// What this node has read of the order. Each order has a number of its own.
#[derive(Debug, Default)]
pub(super) struct StopOrder {
    /// When the request for the last successful read was sent; `None` before the first one.
    read_at: Option<Moment>,
    /// The stored order, and what it means for this node.
    stored: Option<(i64, Standing)>,
    /// This node stops together with the others, also if the order was withdrawn since.
    is_followed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It is older than this supervisor.
    Older,
    /// It was read too late, at this moment.
    Missed(Moment),
    /// It was read after a gap, and other nodes seem to have been stopping for it since this moment.
    AfterGap(Moment),
    /// It was read in time, but does not bind this node so far.
    Unbinding,
    /// In KRaft mode the node follows it at the next read: a node that stops sooner may break the quorum before the
    /// others have read the order.
    ReadOnce,
    Due,
}

impl StopOrder {
    fn has_gap(&self, now: Moment) -> bool {
        self.read_at.is_some_and(|at| now.since(at) > ORDER_FRESH)
    }
}

impl Supervisor {
    /// The number of the order to stop all nodes that is older than this supervisor, while that order is stored.
    pub fn started_after_stop(&self) -> Option<i64> {
        let (number, standing) = self.cluster.stop.stored?;
        (standing == Standing::Older).then_some(number)
    }

    /// Follows an order to stop all nodes, or withdraws one that was carried out. The read was requested `asked_at`.
    pub(super) fn follow_order(&mut self, now: Moment, asked_at: Moment, shared: &SharedState) {
        let has_gap = self.cluster.stop.has_gap(now);
        let is_late = has_gap || has_one_started(shared);
        let is_first_read = self.cluster.stop.read_at.replace(asked_at).is_none();
        let last = self.cluster.stop.stored.take();
        let Some(order) = &shared.cluster_stop else { return };
        let before = last.filter(|(number, _)| *number == order.number).map(|(_, standing)| standing);
        let is_bound = match order.binds {
            Binds::All => true,
            Binds::PoweringOff => self.cluster.powers_off,
            Binds::Nobody => false,
        };
        // A node that is already going down does not wait for the second read. After a restart in place it would ignore
        // the order as outdated.
        let is_going_down = matches!(self.leaving, Leaving::Asking(_) | Leaving::Stopping(_));
        // With ZooKeeper the servers wait until the other nodes have read the order.
        let reads_twice = self.out.policy.quorum == Role::Controller && !is_going_down;
        let others_stop = is_bound && !has_one_started(shared) && shared.witnesses.iter().any(|it| it.is_stopping);
        let standing = match before {
            None if is_first_read => Standing::Older,
            Some(settled @ (Standing::Older | Standing::Missed(_) | Standing::Due)) => settled,
            // It was read in time, so the nodes that have read it sooner are stopping.
            Some(Standing::ReadOnce) if is_bound && !has_gap => Standing::Due,
            None | Some(Standing::AfterGap(_)) if has_gap && others_stop => Standing::AfterGap(now),
            Some(Standing::AfterGap(_)) if !others_stop => Standing::Missed(now),
            Some(Standing::AfterGap(since)) if now.since(since) < STOP_PROOF => Standing::AfterGap(since),
            Some(Standing::AfterGap(_)) => Standing::Due,
            None | Some(Standing::Unbinding | Standing::ReadOnce) if is_late => Standing::Missed(now),
            None | Some(Standing::Unbinding | Standing::ReadOnce) if !is_bound => Standing::Unbinding,
            None | Some(Standing::Unbinding) if reads_twice => Standing::ReadOnce,
            None | Some(Standing::Unbinding | Standing::ReadOnce) => Standing::Due,
        };
        self.cluster.stop.stored = Some((order.number, standing));
        let is_over = match standing {
            Standing::Older => {
                if is_first_read {
                    // The order waives the safety check until the presence says that this node has started since.
                    self.cluster.exchange.bring_forward(now);
                }
                true
            }
            // The proof may never come, because the others may stop the quorum first.
            Standing::Missed(at) | Standing::AfterGap(at) => {
                let was_said = matches!(before, Some(Standing::Missed(_) | Standing::AfterGap(_)));
                if is_bound && !was_said && self.can_follow_order() {
                    self.out.say(Notice::ClusterStopMissed { text: order.text.clone() });
                }
                now.since(at) >= MISSED_ORDER_STAYS
            }
            Standing::Unbinding => false,
            Standing::ReadOnce | Standing::Due => {
                if matches!(before, None | Some(Standing::AfterGap(_) | Standing::Unbinding)) && self.can_follow_order()
                {
                    self.out.say(Notice::ClusterStop { text: order.text.clone() });
                }
                if standing == Standing::Due && before != Some(Standing::Due) {
                    self.stop_with_cluster(now);
                }
                false
            }
        };
        if is_over && self.settling.has_settled(now, self.out.policy.settle) {
            self.out.act(Action::WithdrawClusterStop);
        }
    }

    /// The shared documents can no longer be read. If there was an order to stop all nodes, the nodes that read it
    /// sooner have stopped.
    pub(super) fn follow_stopped_nodes(&mut self, now: Moment) {
        if let Some((number, Standing::ReadOnce)) = self.cluster.stop.stored
            && !self.cluster.stop.has_gap(now)
        {
            self.cluster.stop.stored = Some((number, Standing::Due));
            self.stop_with_cluster(now);
        }
    }

    fn stop_with_cluster(&mut self, now: Moment) {
        self.cluster.stop.is_followed = true;
        if self.can_follow_order() {
            self.handle_stop(now, StopCause::ClusterStop);
        }
    }

    /// Whether the node can still follow an order to stop all nodes: it is not stopping, or only to restart in place.
    fn can_follow_order(&self) -> bool {
        self.leaving.stop().is_none_or(|stop| matches!(stop.after, After::Restart(_)))
    }

    /// The nodes for which this node's ZooKeeper server keeps running in a stop of all nodes: those that have not read
    /// the order yet, and the stopping brokers that no server of their own can help to exit (`stop`).
    pub(super) fn awaited_by_server(&self, now: Moment) -> Vec<NodeName> {
        let (Some(stop), Some(shared)) = (self.leaving.stop(), &self.cluster.shared) else { return Vec::new() };
        let is_of_use = self.jvms.quorum() == Role::ZooKeeper
            && self.jvms.member().live().is_some()
            && (self.quorum(now) || self.may_elect());
        if !self.cluster.stop.is_followed || !is_of_use || stop.no_waits || now >= self.end_of_wait(stop.since) {
            return Vec::new();
        }
        let may_follow = shared.cluster_stop.is_some() && !has_one_started(shared);
        let is_awaited = |other: &&Witness| match other.is_stopping {
            true => self.out.policy.without_server.contains(&other.node),
            false => may_follow,
        };
        shared.witnesses.iter().filter(is_awaited).map(|other| other.node.clone()).collect()
    }
}

/// Whether the supervisor of another node has started since the stored order was given.
fn has_one_started(shared: &SharedState) -> bool {
    let Some(order) = &shared.cluster_stop else { return false };
    shared.witnesses.iter().any(|other| other.started_after_stop == Some(order.number))
}
