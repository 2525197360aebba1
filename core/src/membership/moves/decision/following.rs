//! What becomes of the moves in the batch: they start, get their leaders, and leave it.

use crate::membership::moves::batch::{MOST_MOVES, Phase, keep_room};
use crate::membership::moves::blocker::Cause;
use crate::membership::moves::portion::{next_portion, portion};
use crate::membership::moves::round_timing::{BETWEEN_PLANS, BETWEEN_WRITES};
use crate::membership::moves::selection::Load;
use crate::membership::moves::state::Freed;
use crate::membership::moves::throttles::{are_set, is_held_back, throttles};
use crate::membership::moves::{Moving, Transfer};
use crate::model::settings::Resource;

use super::{Decider, Effect, MOST_ELECTIONS, Mode, Wait};

/// How many rounds after a start may be quick because moves are about to end.
const QUICK_ROUNDS: u8 = 20;
/// How many of the moves that have ended are looked for in old metadata.
const MOST_ENDED: usize = 5 * MOST_MOVES;

/// The moves of a batch, each with its phase in this round.
struct Batch(Vec<(Transfer, Phase)>);

impl Batch {
    fn in_phase(&self, wanted: Phase) -> Vec<&Transfer> {
        self.0.iter().filter(|(_, phase)| *phase == wanted).map(|(transfer, _)| transfer).collect()
    }
}

/// The moves that are complete in Kafka, but that a run still needs.
struct Unfinished<'a> {
    /// Their preferred replica does not lead yet.
    displaced: Vec<&'a Transfer>,
    /// Their throttle must be removed before an election, and a start-only round cannot do that.
    held_back: Vec<&'a Transfer>,
}

impl Decider<'_> {
    pub(super) fn follow_batch(&mut self, is_start_only: bool) {
        let batch = Batch(self.next.batch.iter().map(|transfer| (transfer.clone(), self.phase(transfer))).collect());
        let running = batch.in_phase(Phase::Running);
        let unknown = batch.in_phase(Phase::Unknown);
        let obsolete = batch.in_phase(Phase::Obsolete);

        // 1. Moves that starve each other are cancelled first, because that lowers the limits for those that start.
        let may_start = self.mode == Mode::Run && self.obstacle(&running).is_none();
        if self.mode == Mode::Run && !is_start_only {
            self.relieve(&running, &obsolete);
        }
        let startable = if may_start { self.startable(&batch, &running) } else { Vec::new() };
        self.copying = running.iter().chain(&startable).map(|it| (*it).clone()).collect();

        // 2. A move that runs is either given up or awaited. Only an awaited one can be the reason to wait.
        let (given_up, awaited): (Vec<_>, Vec<_>) =
            running.iter().copied().partition(|it| self.gives_up(it, self.mode));
        self.await_moves(&[&awaited[..], &unknown[..]].concat(), &running, is_start_only);

        // 3. The effects on partitions. Cancellations come before elections, and elections before starts, which they
        // make room for.
        let unfinished = self.unfinished(&batch, is_start_only);
        let mut awaits_order = false;
        match self.mode {
            Mode::Run => self.elect_and_start(&unfinished, &startable, &running),
            Mode::Pause => {
                self.cancel(&given_up, &obsolete);
                self.elect_and_start(&unfinished, &startable, &running);
            }
            Mode::Abort => awaits_order = self.cancel(&given_up, &[batch.in_phase(Phase::Complete), obsolete].concat()),
        }

        // 4. The batch ends as a whole once it needs nothing more. Until then, single moves leave it.
        let has_work = [&running, &unknown, &startable, &unfinished.held_back].iter().any(|moves| !moves.is_empty());
        let is_open = has_work || awaits_order || !self.actions.is_empty();
        let (kept, gone): (Vec<_>, Vec<_>) = batch
            .0
            .iter()
            .partition(|(transfer, phase)| is_open && self.stays(transfer, *phase, &startable, &unfinished));
        self.next.batch = kept.into_iter().map(|(transfer, _)| transfer.clone()).collect();
        self.next.is_begun = self.next.has_batch();
        self.release(&gone);
        self.next.memory.may_grow = may_start && self.next.later.0 > 0;
        self.report();
    }

    /// A move between the directories of a broker that is down must not block its removal.
    fn phase(&self, transfer: &Transfer) -> Phase {
        match (transfer, transfer.phase(self.observed)) {
            (Transfer::Directory { broker, .. }, Phase::Unknown) if self.goal.drain.contains(broker) => Phase::Obsolete,
            (_, phase) => phase,
        }
    }

    /// The pending moves that Kafka would accept, as far as the links and the disks have room for them.
    fn startable<'b>(&self, batch: &'b Batch, running: &[&'b Transfer]) -> Vec<&'b Transfer> {
        let mut pending = batch.in_phase(Phase::Pending);
        pending.retain(|transfer| self.is_possible(transfer));
        self.next.memory.congestion.keep_limits(&mut pending, running, self.observed);
        keep_room(&mut pending, running, self.observed);
        pending
    }

    /// Finds the reason to wait. The first one that is found counts.
    fn await_moves(&mut self, awaited: &[&Transfer], running: &[&Transfer], is_start_only: bool) {
        if self.waits.is_none() {
            self.waits = awaited.iter().find_map(|transfer| transfer.cannot_end(self.observed)).map(Wait::Move);
        }
        if !is_start_only {
            self.discard_stalled(awaited);
        }
        // While replicas are copied for the goal, the progress says enough.
        let shows_progress = self.mode == Mode::Run && !self.copying.is_empty();
        if self.waits.is_none()
            && !shows_progress
            && let Some(first) = awaited.first()
        {
            let cause = if running.contains(first) { Cause::Copying } else { Cause::Unknown };
            self.waits = first.waits(cause).map(Wait::Move);
        }
    }

    fn unfinished<'b>(&self, batch: &'b Batch, is_start_only: bool) -> Unfinished<'b> {
        let observed = self.observed;
        let is_displaced = |it: &&Transfer| {
            matches!(it, Transfer::Replicas { .. })
                && it.partition(observed).is_some_and(|it| observed.layout.is_displaced(it))
        };
        let (held_back, others): (Vec<_>, Vec<_>) =
            batch.in_phase(Phase::Complete).into_iter().partition(|it| is_start_only && is_held_back(it, self.values));
        Unfinished { displaced: others.into_iter().filter(is_displaced).collect(), held_back }
    }

    /// A move whose election has to wait for the next round still counts as running.
    fn elect_and_start(&mut self, unfinished: &Unfinished<'_>, startable: &[&Transfer], running: &[&Transfer]) {
        let observed = self.observed;
        self.elect(unfinished.displaced.iter().filter_map(|it| it.partition(observed)).collect(), MOST_ELECTIONS);
        let unelected = unfinished.displaced.get(MOST_ELECTIONS..).unwrap_or_default();
        self.hurries = self.mode == Mode::Run && !(unelected.is_empty() && unfinished.held_back.is_empty());
        self.start(startable, &[running, unelected].concat());
    }

    /// Whether a move stays in a batch that has not ended.
    fn stays(&self, transfer: &Transfer, phase: Phase, startable: &[&Transfer], unfinished: &Unfinished<'_>) -> bool {
        match (phase, self.mode) {
            (Phase::Running | Phase::Unknown, _) => true,
            // A pause and an abort need the moves that they have cancelled, to restore the order of the replicas.
            (Phase::Complete | Phase::Obsolete, Mode::Pause | Mode::Abort) | (Phase::Pending, Mode::Abort) => true,
            // A later plan has the others again.
            (Phase::Pending, Mode::Run | Mode::Pause) => startable.contains(&transfer),
            (Phase::Complete, Mode::Run) => {
                unfinished.displaced.contains(&transfer) || unfinished.held_back.contains(&transfer)
            }
            (Phase::Obsolete, Mode::Run) => false,
        }
    }

    /// Accounts for the moves that have left the batch.
    fn release(&mut self, gone: &[&(Transfer, Phase)]) {
        let observed = self.observed;
        let Moving { later, restarts, evening, memory, .. } = &mut self.next;
        let load = Load::of(&self.copying, observed);
        // A broker with less left to copy would be idle before the next regular plan.
        let reserve = self.throttle.saturating_mul(BETWEEN_PLANS.as_secs());
        for (transfer, phase) in gone {
            let have_work = transfer.receivers().iter().map(|it| load.bytes_to(*it)).min() > Some(reserve);
            memory.freed = memory.freed.max(if have_work { Freed::Place } else { Freed::Broker });
            evening.release(transfer, *phase, &mut memory.fresh, observed);
            let was_cancelled = memory.congestion.cancelled.remove(transfer.id());
            match (transfer, phase) {
                (_, Phase::Pending | Phase::Obsolete) if was_cancelled => {
                    *later = (later.0 + 1, later.1 + transfer.bytes_left(observed));
                    memory.ended.push(transfer.clone());
                }
                (_, Phase::Pending) => *later = (later.0 + 1, later.1 + transfer.bytes_left(observed)),
                (Transfer::Replicas { .. }, _) => memory.ended.push(transfer.clone()),
                // Not in a round that starts a copy again, which has to count.
                (Transfer::Directory { .. }, Phase::Complete) if observed.stalled.is_empty() => *restarts = 0,
                (Transfer::Directory { .. }, _) => {}
            }
        }
        memory.ended.drain(..memory.ended.len().saturating_sub(MOST_ENDED));
    }

    /// Starts the next portion of the `pending` moves whose throttles have been read back.
    fn start(&mut self, pending: &[&Transfer], running: &[&Transfer]) {
        let observed = self.observed;
        let values = self.values;
        let throttle = self.throttle;
        let copies = pending.iter().filter(|it| matches!(it, Transfer::Replicas { .. }) && !it.receivers().is_empty());
        if let Some(on) = copies.map(|it| Resource::Topic(it.id().0.clone())).find(|on| !values.contains_key(on)) {
            self.waits = Some(Wait::Other(format!(
                "the brokers report different throttles for {on}; if that lasts, restart the newest broker"
            )));
        }

        let is_ready = |it: &Transfer| are_set(&throttles(std::slice::from_ref(it), observed, throttle), values);
        let starting = portion(pending, running, observed, is_ready);
        let waiting = Vec::from_iter(pending.iter().copied().filter(|it| !starting.contains(it)));
        // These would start too if their throttles had been read back.
        let due = portion(&waiting, &[running, &starting[..]].concat(), observed, |_| true);

        // Only the next portion is listed as throttled, and the moves with few records. A whole batch of those is copied
        // in a second, so they have no traffic that could use up a throttle. Once listed, they start without a write.
        let listed = next_portion(&waiting, &due, observed, is_ready);
        let has_records = |it: &Transfer| it.bytes_left(observed) > throttle / MOST_MOVES as u64;
        let is_unlisted =
            |it: &&&Transfer| matches!(it, Transfer::Replicas { .. }) && has_records(it) && !listed.contains(it);
        self.unlisted = waiting.iter().filter(is_unlisted).map(|it| it.id().clone()).collect();

        let since_start = &mut self.next.memory.since_start;
        *since_start = if starting.is_empty() { since_start.saturating_add(1) } else { 0 };
        let is_recent = *since_start < QUICK_ROUNDS;
        self.hurries |= !due.is_empty() || (self.mode == Mode::Run && is_recent && self.copies_end_soon(&waiting));

        let mut targets = Vec::new();
        for transfer in starting {
            match transfer.clone() {
                Transfer::Replicas { of, to, .. } => targets.push((of, Some(to))),
                Transfer::Directory { of, broker, to, .. } => self.actions.push(Effect::MoveLog { of, broker, to }),
            }
        }
        if !targets.is_empty() {
            self.actions.push(Effect::Reassign(targets));
        }
    }

    /// Whether all moves except the `waiting` ones end before the next regular round.
    fn copies_end_soon(&self, waiting: &[&Transfer]) -> bool {
        let copying = Vec::from_iter(self.copying.iter().filter(|it| !waiting.contains(it)).cloned());
        let load = Load::of(&copying, self.observed);
        let little = self.throttle.saturating_mul(BETWEEN_WRITES.as_secs());
        copying.iter().flat_map(Transfer::receivers).all(|broker| load.bytes_to(broker) <= little)
    }
}
