//! The exchange with the other nodes. The node publishes its presence (its health, and a machine that it has found
//! dead), and reads the documents that all nodes share: the maintenance lock, the rolling restart, and an order to stop
//! all nodes. `Supervisor::advance` calls it after every event. This node's step in a rolling restart is in
//! `roll_step`, and `settling` tells when it is back. `cluster_stop` follows the order.
//!
//! # Invariants
//! - The node releases the lock only when it is back, and has no step of a rolling restart left to finish.
//! - Preferred leaders are elected before the lock is released, never after.

use std::time::Duration;

use crate::model::{
    Automatic, LockSeen, Moment, Notice, Presence, Role, Roles, RollTask, RunId, SharedOutcome, SharedState, WaitReason,
};

use super::cluster_stop::StopOrder;
use super::down_request::{DownRequest, Purpose};
use super::event::Probe;
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::{
    EPOCH_INTERVAL, EPOCHS_WITHIN, JOINED_FOR, JOINED_INTERVAL, LOCK_AGAIN, SHARED_INTERVAL, TOPIC_INTERVAL,
    WAIT_INTERVAL, WITNESS_INTERVAL,
};
use super::poll_timer::{PollTimer, earliest};
use super::roll_step::RollStep;

/// What is known of the other nodes, and the exchanges in progress.
#[derive(Debug, Default)]
pub(super) struct ClusterSync {
    /// Publishes this node's presence and reads the shared documents.
    pub(super) exchange: PollTimer,
    /// The documents have changed while a read was under way, which may have missed that.
    has_missed_change: bool,
    /// The presence that this node published last.
    published: Option<Presence>,
    /// The shared documents as last read.
    pub(super) shared: Option<SharedState>,
    /// The last read has failed, or there is no quorum for one.
    pub(super) is_unread: bool,
    pub(super) stop: StopOrder,
    /// Polls the release of the lock; idle if the lock is not being released.
    pub(super) unlock: PollTimer,
    /// The machine powers off, according to the request to go down.
    pub(super) powers_off: bool,
    /// The supervisor has logged that this node holds the lock.
    pub(super) lock_announced: bool,
    /// The runs that this supervisor adopted: a restart that was begun after one of them started has not happened.
    pub(super) adopted: Vec<(Roles, RunId)>,
    /// The last rolling restart in which this supervisor has recorded its step as done.
    pub(super) finished_roll: Option<String>,
}

impl ClusterSync {
    pub(super) fn new(now: Moment, adopted: Vec<(Roles, RunId)>) -> ClusterSync {
        ClusterSync { exchange: PollTimer::due(now), adopted, ..ClusterSync::default() }
    }

    /// Whether this node holds the lock, as last read.
    pub(super) fn holds_lock(&self) -> bool {
        matches!(self.shared, Some(SharedState { lock: LockSeen::Ours, .. }))
    }
}

impl Supervisor {
    /// What this node reports to the others. `healthy` means that they can rely on this node.
    fn presence(&self) -> Presence {
        let stopping = self.leaving.stop().is_some();
        let healthy = self.settling.is_healthy();
        let status = if healthy {
            String::new()
        } else if stopping {
            Presence::STOPPING.to_owned()
        } else {
            // Codes, not sentences: sentences contain numbers, and each change causes a write.
            let roles = self.out.policy.roles;
            let member = roles.member().then(|| format!("{} {}", self.jvms.quorum(), self.jvms.member().member_word()));
            let kafka = roles.kafka.then(|| format!("kafka {}", self.jvms.broker().readiness()));
            let disk = self.disks.any_stalled().then(|| "disk stalled".to_owned());
            let taken_out = self.taken_out.is_some().then(|| "taken out for a slow disk".to_owned());
            [member, kafka, disk, taken_out].into_iter().flatten().collect::<Vec<_>>().join(", ")
        };
        // Without a session in the presence, no other node can fence this one.
        let session = if self.acts(Automatic::FenceDeadMachine) { self.session() } else { None };
        let silent = self.machines.dead().into_iter().cloned().collect();
        let powers_off = self.cluster.powers_off;
        let is_steady = self.is_steady();
        let task = self.cluster.shared.as_ref().map(|shared| &shared.roll);
        let returns = matches!(task, Some(RollTask::Finish { this_life: false, .. }));
        let is_relapsing = returns && !healthy && self.has_had_trouble();
        Presence { healthy, status, powers_off, session, silent, is_steady, is_relapsing, ..Presence::default() }
    }

    /// Reads the shared documents now, because they have changed.
    pub fn read_documents(&mut self, now: Moment) {
        self.cluster.has_missed_change |= self.cluster.exchange.sent_at().is_some();
        self.cluster.exchange.bring_forward(now);
    }

    /// Does what is due in the exchange with the other nodes.
    pub(super) fn sync_with_cluster(&mut self, now: Moment) {
        self.cluster.powers_off |= self.leaving.request().is_some_and(|request| request.powers_off);
        self.note_health(now);
        let presence = self.presence();
        if self.cluster.published.as_ref().is_some_and(|published| *published != presence) {
            self.cluster.exchange.bring_forward(now);
        }
        // The topic of the documents needs several brokers, so a read that has failed may succeed now.
        if self.cluster.published.is_none() && self.has_broker_just_joined(now) {
            self.cluster.exchange.bring_forward(now + JOINED_INTERVAL);
        }
        // If only this node's own server is down, the other nodes must still learn that this node is not healthy.
        if !self.quorum(now) && !self.others_serve(now) {
            // There is no quorum that could answer a pending request, and a late answer would be outdated.
            self.cluster.exchange.stop();
            self.cluster.is_unread = true;
            self.follow_stopped_nodes(now);
        } else {
            self.cluster.exchange.start(now);
        }
        if let Some(ask) = self.cluster.exchange.ask(now, &mut self.out) {
            self.cluster.published = Some(presence.clone());
            self.out.probe(Probe::SharedState { ask, presence });
        }
        self.release_lock(now);
        if self.leaving.stop().is_none() {
            self.follow_roll(now);
            self.advance_request(now);
        }
    }

    fn has_broker_just_joined(&self, now: Moment) -> bool {
        self.has_broker_joined_within(now, JOINED_FOR)
    }

    fn has_broker_joined_within(&self, now: Moment, span: Duration) -> bool {
        self.jvms.broker().live().and_then(|live| live.joined_at).is_some_and(|at| now.since(at) < span)
    }

    /// Whether the other nodes may still be starting, and one of them has not published its broker's epoch.
    fn awaits_epoch(&self, now: Moment, outcome: &SharedOutcome) -> bool {
        let SharedOutcome::Seen(shared) = outcome else { return false };
        let known = shared.witnesses.iter().filter(|witness| witness.session.is_some()).count();
        known < self.machines.count() && self.has_broker_joined_within(now, EPOCHS_WITHIN)
    }

    /// Handles the shared documents, as just read.
    pub(super) fn handle_shared_state(&mut self, now: Moment, ask: u64, outcome: SharedOutcome) {
        if !self.cluster.exchange.is_answer(ask) {
            return;
        }
        let asked_at = self.cluster.exchange.sent_at().unwrap_or(now);
        if let SharedOutcome::Seen(shared) = &outcome {
            self.count_witnesses(now, &shared.witnesses);
        }
        let unread = matches!(outcome, SharedOutcome::Unread(_));
        self.cluster.is_unread = unread;
        let expects_change =
            unread || matches!(&outcome, SharedOutcome::Seen(shared) if shared.lock == LockSeen::Theirs);
        self.cluster.exchange.schedule(
            now + match self.out.policy.quorum {
                Role::Controller if unread && self.has_broker_just_joined(now) => JOINED_INTERVAL,
                Role::Controller if self.awaits_epoch(now, &outcome) => EPOCH_INTERVAL,
                Role::Controller if expects_change => LOCK_AGAIN,
                Role::Controller => TOPIC_INTERVAL,
                // A failed read may mean that a machine is vanishing, and with it the ZooKeeper server of this session.
                Role::ZooKeeper | Role::Kafka if unread => WITNESS_INTERVAL,
                Role::ZooKeeper | Role::Kafka if !self.awaited_by_server(now).is_empty() => WAIT_INTERVAL,
                Role::ZooKeeper | Role::Kafka => self.machines.witness_interval().unwrap_or(SHARED_INTERVAL),
            },
        );
        let SharedOutcome::Seen(shared) = outcome else {
            self.cluster.published = None;
            self.follow_stopped_nodes(now);
            return;
        };
        if std::mem::take(&mut self.cluster.has_missed_change) {
            self.cluster.exchange.bring_forward(now);
        }
        self.follow_order(now, asked_at, &shared);
        let current_roll = match &shared.roll {
            RollTask::Rest => "",
            RollTask::Begin { id, .. } | RollTask::Finish { id, .. } => id,
        };
        if let Some(DownRequest { purpose: Purpose::Step { roll, .. }, .. }) = self.leaving.request()
            && roll != current_roll
        {
            self.leaving = Leaving::Staying; // the rolling restart was cancelled
        }
        self.cluster.shared = Some(shared);
    }

    /// Handles the result of releasing the lock.
    pub(super) fn handle_unlock(&mut self, now: Moment, ask: u64, outcome: Result<(), String>) {
        if !self.cluster.unlock.is_answer(ask) {
            return;
        }
        if outcome.is_err() {
            return self.cluster.unlock.schedule(now + LOCK_AGAIN);
        }
        self.cluster.unlock.stop();
        self.settling.note_unlock();
        if let Some(shared) = &mut self.cluster.shared {
            shared.lock = LockSeen::Free;
        }
        self.cluster.exchange.bring_forward(now);
        if std::mem::take(&mut self.cluster.lock_announced) || self.settling.is_healthy() {
            self.out.say(Notice::LockReleased);
        }
    }

    /// Releases the lock once the node is healthy and nothing else needs the lock.
    fn release_lock(&mut self, now: Moment) {
        let has_step = matches!(&self.cluster.shared, Some(SharedState { roll: RollTask::Finish { .. }, .. }));
        let needed = has_step || !matches!(self.leaving, Leaving::Staying);
        if self.cluster.holds_lock() && !needed && self.is_back(now) {
            self.cluster.unlock.start(now);
        }
        if let Some(ask) = self.cluster.unlock.ask(now, &mut self.out) {
            self.out.probe(Probe::Unlock { ask });
        }
    }

    /// What this node waits for, if it holds the lock and is not going down.
    pub(super) fn lock_held(&self, now: Moment) -> Option<WaitReason> {
        let stays = matches!(self.leaving, Leaving::Staying | Leaving::Step(_));
        (self.cluster.holds_lock() && stays).then(|| self.settling.reason(now, self.out.policy.settle))
    }

    /// When [`Supervisor::sync_with_cluster`] next has something to do by time alone.
    pub(super) fn wakeup_cluster(&self) -> Option<Moment> {
        let cluster = &self.cluster;
        let later = |at: &Moment| *at > self.last_advance;
        earliest([
            cluster.exchange.wakeup(),
            cluster.unlock.wakeup(),
            // Needed again only if the lock is still to be released.
            self.settling.wakeup(self.out.policy.settle, later),
            self.leaving.step().and_then(RollStep::wakeup),
            self.leaving.request().and_then(|request| request.wakeup(!cluster.unlock.is_idle())),
        ])
    }
}
