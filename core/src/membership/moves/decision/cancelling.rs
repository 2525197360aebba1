//! Which moves are cancelled, and how: for a pause or an abort, because they starve each other, or because Kafka has
//! given them up.

use crate::membership::moves::batch::set;
use crate::membership::moves::blocker::Cause;
use crate::membership::moves::selection::BATCH_SECONDS;
use crate::membership::moves::throttles::is_cordoned;
use crate::membership::moves::{Key, Transfer};
use crate::model::BrokerId;
use crate::model::settings::Resource;

use super::{Decider, Effect, Mode, Wait};

/// Until a copy ends. Each change of a leader can stall a copy.
const MOST_RESTARTS: u8 = 5;

impl Decider<'_> {
    /// Cancels moves that starve each other, as a pause would. A later plan has them again.
    pub(super) fn relieve(&mut self, running: &[&Transfer], obsolete: &[&Transfer]) {
        let mut congestion = std::mem::take(&mut self.next.memory.congestion);
        let most_lost = self.throttle.saturating_mul(BATCH_SECONDS);
        let cancelled = congestion.relieve(running, self.observed, most_lost, |it| self.gives_up(it, Mode::Pause));
        let ended = Vec::from_iter(obsolete.iter().copied().filter(|it| congestion.cancelled.contains(it.id())));
        self.next.memory.congestion = congestion;
        self.cancel(&cancelled, &ended);
    }

    /// Whether to cancel a move that runs.
    pub(super) fn gives_up(&self, transfer: &Transfer, mode: Mode) -> bool {
        let observed = self.observed;
        match (mode, transfer) {
            (Mode::Run, _) => false,
            // Such a copy may never catch up, and it pauses the retention of its partition.
            (Mode::Pause, Transfer::Directory { .. }) if !self.goal.disks.is_empty() => true,
            // A pause lets any other move end, unless it is stuck, or a disk would fill up.
            (Mode::Pause, Transfer::Directory { broker, .. }) => observed.stalled.contains(broker) || self.overfills,
            (Mode::Pause, Transfer::Replicas { .. }) => self.is_stuck(transfer) && !self.needs_new_replica(transfer),
            (Mode::Abort, Transfer::Directory { .. }) => true,
            // Only an operator's abort takes a replica away that the partition needs.
            (Mode::Abort, Transfer::Replicas { .. }) => {
                !self.next.memory.is_inherited || !self.needs_new_replica(transfer)
            }
        }
    }

    /// A broker that does not respond may only be slow, so its replica must be behind too.
    fn is_stuck(&self, transfer: &Transfer) -> bool {
        let blocker = transfer.cannot_end(self.observed);
        blocker.is_some_and(|it| it.cause != Cause::Silent || self.observed.behind.contains(&it.broker))
    }

    /// Whether a new replica is in sync, and the old ones alone would leave the partition with too few in sync.
    fn needs_new_replica(&self, transfer: &Transfer) -> bool {
        let (Transfer::Replicas { from, to, .. }, Some(partition)) = (transfer, transfer.partition(self.observed))
        else {
            return false;
        };
        let in_sync = |brokers: &[BrokerId]| brokers.iter().filter(|id| partition.in_sync.contains(id)).count();
        let old_ones_suffice = in_sync(from) >= in_sync(to) && in_sync(from) >= from.len().saturating_sub(1).max(2);
        in_sync(&transfer.receivers()) > 0 && !old_ones_suffice
    }

    /// Kafka 2.6 gives up a copy between directories that is still empty when its partition gets a new leader
    /// epoch (KAFKA-9087). Such a copy is cancelled, and a later round starts it again. That pauses the partition's
    /// retention until the restart with which the change ends (`apply::paused_cleaning`).
    pub(super) fn discard_stalled(&mut self, awaited: &[&Transfer]) {
        let observed = self.observed;
        // A cordoned directory accepts no request.
        let may_discard = !observed.can_cordon && (self.mode != Mode::Run || self.next.restarts < MOST_RESTARTS);
        let mut has_discarded = false;
        for transfer in awaited {
            let Transfer::Directory { of, broker, from, to } = (*transfer).clone() else { continue };
            if !observed.stalled.contains(&broker) {
                continue;
            }
            match observed.future_logs.get(&(of.clone(), broker)) {
                Some((future, 0)) if may_discard => {
                    self.actions.push(Effect::MoveLog { of, broker, to: if *future == to { from } else { to } });
                    has_discarded = true;
                }
                Some((future, _)) => {
                    let (topic, index) = of;
                    self.waits.get_or_insert(Wait::Other(format!(
                        "broker {broker} has stopped copying {topic}-{index} to {future}; if that lasts, read its log, \
                         and abort and apply again"
                    )));
                }
                None => {}
            }
        }
        if has_discarded {
            self.next.restarts = self.next.restarts.saturating_add(1);
        }
    }

    /// Cancels the `running` moves, and restores the order of the replicas, which Kafka does not. Returns whether an
    /// order is not restored yet.
    pub(super) fn cancel(&mut self, running: &[&Transfer], ended: &[&Transfer]) -> bool {
        let observed = self.observed;
        let mut targets = Vec::new();
        let mut is_open = false;
        // Nothing may return to a broker or directory before its cordon is removed.
        let has_cordon = |id: &BrokerId| {
            observed.is_up(*id)
                && self.next.saved.iter().any(|it| it.key == Key::Cordon && it.on == Resource::Broker(*id))
        };
        for transfer in running {
            match ((*transfer).clone(), transfer.partition(observed)) {
                (Transfer::Replicas { of: (topic, index), from, .. }, Some(it))
                    if !from.iter().any(|id| it.in_sync.contains(id) && !observed.silent.contains(id)) =>
                {
                    // With an empty ISR too, KRaft refuses or elects uncleanly (`PartitionReassignmentRevert`). A
                    // silent broker may have left the ISR while it was asked.
                    let old = Vec::from_iter(from.iter().map(BrokerId::to_string)).join(", ");
                    self.waits = Some(Wait::Other(format!(
                        "cancelling the move of {topic}-{index} would lose records, because none of its old replicas \
                         (brokers {old}) is in sync; start one, or reassign the partition with Kafka's tool"
                    )));
                }
                (Transfer::Replicas { of, .. }, _) => targets.push((of, None)),
                (Transfer::Directory { broker, .. }, _) if has_cordon(&broker) => _ = self.reopened.insert(broker),
                (Transfer::Directory { of, broker, from, .. }, _) => {
                    self.actions.push(Effect::MoveLog { of, broker, to: from });
                }
            }
        }
        for transfer in ended.iter().filter(|transfer| !observed.reassignments.contains_key(transfer.id())) {
            let (Transfer::Replicas { of, from, .. }, Some(it)) = (transfer, transfer.partition(observed)) else {
                continue;
            };
            if it.replicas == *from || set(&it.replicas) != set(from) || !from.iter().all(|it| observed.is_up(*it)) {
                continue;
            }
            let has_cordons = from.iter().any(has_cordon);
            is_open |= has_cordons;
            if !has_cordons && !from.iter().any(|broker| is_cordoned(self.values, *broker)) {
                targets.push((of.clone(), Some(from.clone())));
            }
        }
        if !targets.is_empty() {
            self.actions.push(Effect::Reassign(targets));
        }
        is_open
    }
}
