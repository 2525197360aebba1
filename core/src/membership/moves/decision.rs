//! Decides one round of the moves.
//!
//! A move takes several rounds: it is chosen; it is stored in the batch and its throttles are set; it starts once the
//! throttles have been read back; its leader is elected; it leaves the batch. No move waits for another one's steps.
//! Only a round that chooses needs all topics.

use std::collections::BTreeSet;

use crate::cluster::documents::json::MAX_SIZE;
use crate::membership::placement::{Goal, Layout, Partition, plan};
use crate::model::settings::{Alteration, Resource};
use crate::model::{BrokerId, MoveProgress};
use crate::workflow::Round;

use super::batch::{MOST_MOVES, MOST_MOVES_OF_0_3, Phase, keep_room, set, strays};
use super::hindrance::Cause;
use super::portion::{next_portion, portion};
use super::round_timing::{BETWEEN_PLANS, BETWEEN_WRITES};
use super::selection::{Load, choose, layout_after};
use super::state::Freed;
use super::throttles::{
    Wanted, alterations, are_set, claim, cordons, is_cordoned, is_held_back, record_size, requests, throttles,
};
use super::{Key, Moving, Observed, PartitionId, Scope, Transfer, Values};

/// Elections take place a few at a time, so their number limits the length of a round.
const MOST_ELECTIONS: usize = 52;
/// The same for the elections after the last move. Each such round reads all topics, and only a pause waits for it.
const MOST_LAST_ELECTIONS: usize = 10 * MOST_ELECTIONS;
/// Until a copy ends. Each change of a leader can stall a copy.
const MOST_RESTARTS: u8 = 5;
/// How many rounds after a start may be quick because moves are about to end.
const QUICK_ROUNDS: u8 = 20;
/// How many of the moves that have ended are looked for in old metadata.
const MOST_ENDED: usize = 5 * MOST_MOVES;
/// The bytes of the shared document for the records of topics. The rest is for the plan and the answers of the nodes.
const MOST_SAVED: usize = MAX_SIZE / 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Run,
    /// Lets the moves that have started end, and cancels those that are stuck.
    Pause,
    /// Cancels the moves that have started.
    Abort,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Stores this state in the shared document, and makes it the present one.
    Save(Box<Moving>),
    /// Of several topics, or of one broker. That may be down if it leaves.
    Alter(Vec<Alteration>),
    /// As `Alter`, but the moves continue if it fails: the next plan has the partitions that were created meanwhile.
    Cordon(Alteration),
    /// As `Alter`, but the round continues if Kafka refuses it. Only reading the value back proves that it is restored.
    Restore(Vec<Alteration>),
    /// `None` cancels the reassignment.
    Reassign(Vec<(PartitionId, Option<Vec<BrokerId>>)>),
    /// If the replica is in the directory `to`, this cancels its move.
    MoveLog { of: PartitionId, broker: BrokerId, to: String },
    /// Each partition with its preferred leader.
    Elect(Vec<(PartitionId, BrokerId)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// In order; the first failure ends the round.
    pub effects: Vec<Effect>,
    /// The state and the result after all effects have succeeded.
    pub moving: Moving,
    /// Done means that the throttles are restored, and no batch runs. With [`Mode::Run`] the goal is reached, and only
    /// the cordons of the brokers that leave remain. With [`Mode::Abort`] no setting remains.
    pub round: Round,
    /// Moves are about to start or end, or elections are ready, so the next round should not wait long.
    pub hurries: bool,
}

pub fn decide(
    observed: &Observed,
    values: &Values,
    goal: &Goal,
    throttle: u64,
    mode: Mode,
    moving: &Moving,
) -> Decision {
    let (next, (actions, reopened, copying, unlisted)) = (moving.clone(), Default::default());
    let mut it = Decider {
        observed,
        values,
        goal,
        throttle,
        mode,
        next,
        actions,
        reopened,
        copying,
        unlisted,
        waits: None,
        hurries: false,
    };
    let has_grown = it.admit();
    let (had_batch, is_glance) = (it.next.has_batch(), observed.scope == Scope::Glance && !has_grown);
    if had_batch {
        it.follow_batch(is_glance);
    }
    let has_ended = had_batch && !it.next.has_batch();
    // A restart counts even if a later effect fails.
    let must_save = has_grown || it.next.restarts > moving.restarts;
    let plans = mode == Mode::Run && observed.scope == Scope::Whole && !moving.has_chosen() && !must_save;
    match (plans, had_batch) {
        (true, false) => it.begin_batch(),
        (true, true) if !has_ended && it.next.memory.may_grow => it.extend_batch(),
        _ => {}
    }
    // Copies that were taken up run already, and an abort cancels only those that are stored.
    let is_taken_up = !had_batch && it.next.has_batch();
    // The next round reads what the new state needs. After a choice it follows without a pause.
    if is_glance || is_taken_up || it.next.has_chosen() {
        let effects =
            is_taken_up.then(|| Effect::Save(Box::new(it.next.clone()))).into_iter().chain(it.actions).collect();
        // What a glance waits for is mostly a broker that has not seen the last write, and a reason is a write too.
        let round = it.waits.filter(|_| !is_glance).map_or(Round::Continues, Round::Waits);
        return Decision { effects, moving: it.next, round, hurries: it.hurries };
    }
    let is_throttled = |transfer: &&Transfer| match mode {
        Mode::Run => !it.unlisted.contains(transfer.id()),
        Mode::Pause => matches!(transfer.phase(observed), Phase::Running | Phase::Unknown),
        Mode::Abort => false,
    };
    let wanted = throttles(&Vec::from_iter(it.next.batch.iter().filter(is_throttled).cloned()), observed, throttle);
    let is_idle = !had_batch && (plans || mode != Mode::Run) && it.actions.is_empty() && it.waits.is_none();
    let mut effects = it.claim(&wanted, is_idle, must_save);
    let is_restored = it.restore(&wanted, is_idle, &mut effects);
    effects.append(&mut it.actions);
    let round = it.waits.map_or(if is_idle && is_restored { Round::Done } else { Round::Continues }, Round::Waits);
    if round == Round::Done && mode != Mode::Pause {
        it.next.progress = None;
    }
    Decision { effects, moving: it.next, hurries: it.hurries && round == Round::Continues, round }
}

struct Decider<'a> {
    observed: &'a Observed,
    values: &'a Values,
    goal: &'a Goal,
    throttle: u64,
    mode: Mode,
    next: Moving,
    /// The effects on partitions. They follow those on settings.
    actions: Vec<Effect>,
    /// The brokers whose cordon keeps a move from being cancelled.
    reopened: BTreeSet<BrokerId>,
    /// The moves of the batch that run or can start.
    copying: Vec<Transfer>,
    /// The moves after the next portion. A listed partition uses up the throttle of its leader even before it moves.
    unlisted: BTreeSet<PartitionId>,
    waits: Option<String>,
    hurries: bool,
}

impl Decider<'_> {
    fn begin_batch(&mut self) {
        let (observed, goal) = (self.observed, self.goal);
        self.copying = strays(observed, goal);
        (self.next.batch, self.next.is_begun, self.next.restarts) = (self.copying.clone(), !self.copying.is_empty(), 0);
        if !self.next.has_batch() {
            self.waits = self.obstacle(&[]).or_else(|| self.outdated());
        }
        if self.waits.is_some() {
            return;
        }
        let (planned, unplaced) = self.plan(&observed.layout);
        if self.next.has_batch() || self.choose(&planned) {
            return;
        }
        let of_new = |it: &&Partition| it.replicas.first().is_some_and(|first| goal.elects(*first));
        self.elect(observed.layout.partitions.iter().filter(of_new).collect(), MOST_LAST_ELECTIONS);
        if !unplaced.is_empty() {
            self.waits = Some(unplaced.join("; "));
        } else if self.next.later.0 > 0 {
            let hindrance = planned.iter().find_map(|it| it.cannot_start(observed, goal));
            self.waits = Some(hindrance.map_or("no remaining move is valid".to_owned(), |it| it.to_string()));
        }
    }

    fn extend_batch(&mut self) {
        if self.outdated().is_none() {
            let (planned, _) = self.plan(&layout_after(&self.copying, self.observed));
            self.choose(&planned);
        }
    }

    /// Why the metadata is too old for a plan. It may come from another broker than that of the last round.
    fn outdated(&self) -> Option<String> {
        let reassignments = self.next.batch.iter().filter(|it| matches!(it, Transfer::Replicas { .. }));
        let mut all = self.next.memory.ended.iter().chain(reassignments);
        Some(all.find(|it| it.phase(self.observed) == Phase::Unknown)?.waits(Cause::Unknown)?.to_string())
    }

    /// Returns the valid moves of a new plan, and why replicas have no place.
    fn plan(&mut self, layout: &Layout) -> (Vec<Transfer>, Vec<String>) {
        let (observed, placement) = (self.observed, plan(layout, self.goal));
        let planned = Vec::from_iter(placement.moves.iter().filter_map(|it| Transfer::of(it, observed)));
        // The plan has the copies between directories that run, unless their target is too full.
        let is_planned = |it: &&Transfer| matches!(it, Transfer::Directory { .. }) && planned.contains(it);
        let running = Vec::from_iter(self.copying.iter().filter(is_planned));
        let whole: u64 = running.iter().map(|it| it.bytes_left(observed) + it.bytes_copied(observed)).sum();
        let later = (placement.moves.len() - running.len(), placement.bytes.saturating_sub(whole));
        let (before, memory) = (std::mem::replace(&mut self.next.later, later), &mut self.next.memory);
        memory.revised.0 += later.0 as i128 - before.0 as i128;
        memory.revised.1 += i128::from(later.1) - i128::from(before.1);
        memory.freed = Freed::Nothing;
        self.report();
        (planned, placement.unplaced)
    }

    /// Returns whether any move was chosen.
    fn choose(&mut self, planned: &[Transfer]) -> bool {
        let possible = Vec::from_iter(planned.iter().filter(|it| self.is_possible(it)).cloned());
        let load = Load::of(&self.copying, self.observed);
        self.next.memory.chosen =
            choose(&possible, &self.next.batch, load, &self.next.memory.congestion, self.throttle);
        if self.next.memory.has_old_worker {
            self.next.memory.chosen.truncate(MOST_MOVES_OF_0_3.saturating_sub(self.next.batch.len()));
        }
        self.next.has_chosen()
    }

    /// Adds the chosen moves to the batch, and returns whether it has grown. Topics whose lists would make the shared
    /// document too large are left for later: a move is chosen before the settings of its topic are read.
    fn admit(&mut self) -> bool {
        let (observed, Moving { batch, is_begun, saved, later, memory, .. }) = (self.observed, &mut self.next);
        let mut chosen = std::mem::take(&mut memory.chosen);
        // kafka-node 0.3.0 stores the chosen moves as a batch that has not begun.
        if !*is_begun {
            *later = (later.0 + batch.len(), later.1 + batch.iter().map(|it| it.bytes_left(observed)).sum::<u64>());
            chosen.append(batch);
        }
        // Before a move is stored, every change of its partition is that of another program.
        chosen.retain(|it| self.mode == Mode::Run && it.phase(observed) == Phase::Pending);
        let size = |topic: &str, list: Option<&String>| record_size(topic) + list.map_or(0, String::len);
        let (mut used, mut topics) = (0, BTreeSet::new());
        for record in saved.iter() {
            let Resource::Topic(topic) = &record.on else { continue };
            used += size(topic, record.theirs().as_ref());
            topics.insert(topic.clone());
        }
        let first = chosen.first().map(|it| it.id().0.clone());
        let mut fits = |transfer: &Transfer| {
            let topic = &transfer.id().0;
            let settings = self.values.get(&Resource::Topic(topic.clone()));
            let lists =
                [Key::Leaders, Key::Followers].map(|key| size(topic, settings.and_then(|it| it.get(key.name()))));
            if topics.contains(topic) || matches!(transfer, Transfer::Directory { .. }) {
                return true;
            } else if used + lists[0] + lists[1] > MOST_SAVED {
                return false;
            }
            used += lists[0] + lists[1];
            topics.insert(topic.clone())
        };
        // A move of the batch gets its records only with its throttles.
        batch.iter().for_each(|it| _ = fits(it));
        chosen.retain(fits);
        let (count, bytes) = (chosen.len(), chosen.iter().map(|it| it.bytes_left(observed)).sum());
        *later = (later.0.saturating_sub(count), later.1.saturating_sub(bytes));
        batch.append(&mut chosen);
        *is_begun = !batch.is_empty();
        self.waits = first.filter(|_| batch.is_empty()).map(|topic| {
            format!(
                "the throttled replicas of topic {topic} do not fit into the stored plan; if that lasts, delete them"
            )
        });
        count > 0
    }

    /// Why no move may start, apart from the moves that are `running`.
    fn obstacle(&self, running: &[&Transfer]) -> Option<String> {
        let observed = self.observed;
        // Kafka deletes a copy between directories together with its replica.
        let copies = observed.future_logs.keys().filter(|(_, broker)| !self.goal.drain.contains(broker));
        let mut moving = observed.reassignments.keys().chain(copies.map(|(id, _)| id));
        let foreign = moving.find(|id| running.iter().all(|transfer| transfer.id() != *id));
        let mut staying = observed.layout.brokers.keys().filter(|broker| !self.goal.drain.contains(broker));
        let down = staying.find(|broker| !observed.is_up(**broker)).map(|broker| is_down(observed, *broker));
        down.or(foreign.map(|(topic, index)| format!("another program is moving {topic}-{index}")))
    }

    fn is_possible(&self, transfer: &Transfer) -> bool {
        transfer.cannot_start(self.observed, self.goal).is_none()
    }

    fn follow_batch(&mut self, is_glance: bool) {
        let (observed, batch) = (self.observed, self.next.batch.clone());
        let phases: Vec<Phase> = batch.iter().map(|transfer| self.phase(transfer)).collect();
        let in_phase = |wanted: Phase| -> Vec<&Transfer> {
            batch.iter().zip(&phases).filter(|(_, it)| **it == wanted).map(|(transfer, _)| transfer).collect()
        };
        let (running, unknown) = (in_phase(Phase::Running), in_phase(Phase::Unknown));
        let may_start = self.mode == Mode::Run && self.obstacle(&running).is_none();
        let mut pending = in_phase(Phase::Pending);
        pending.retain(|transfer| may_start && self.is_possible(transfer));
        if self.mode == Mode::Run && !is_glance {
            self.relieve(&running, &in_phase(Phase::Obsolete));
        }
        self.next.memory.congestion.keep_limits(&mut pending, &running, observed);
        keep_room(&mut pending, &running, observed);

        self.copying = running.iter().chain(&pending).map(|it| (*it).clone()).collect();
        let mut is_open = !(running.is_empty() && unknown.is_empty() && pending.is_empty());
        let (cancelled, awaited): (Vec<_>, Vec<_>) =
            running.iter().copied().partition(|it| self.gives_up(it, self.mode));
        let awaited = [awaited, unknown].concat();
        let hindrance = awaited.iter().find_map(|transfer| transfer.cannot_end(observed));
        self.waits = self.waits.take().or(hindrance.map(|it| it.to_string()));
        if !is_glance {
            self.discard_stalled(&awaited);
        }
        // While replicas are copied for the goal, the progress says enough.
        if let Some(first) = awaited.first().filter(|_| self.mode != Mode::Run || self.copying.is_empty()) {
            let cause = if running.contains(first) { Cause::Copying } else { Cause::Unknown };
            self.waits = self.waits.take().or(first.waits(cause).map(|it| it.to_string()));
        }
        if self.mode == Mode::Pause {
            self.cancel(&cancelled, &in_phase(Phase::Obsolete));
        }
        let is_displaced = |it: &&Transfer| {
            matches!(it, Transfer::Replicas { .. })
                && it.partition(observed).is_some_and(|it| observed.layout.is_displaced(it))
        };
        // A glance cannot remove a throttle, so it leaves such a move to the first round that can.
        let (held, complete): (Vec<_>, Vec<_>) =
            in_phase(Phase::Complete).into_iter().partition(|it| is_glance && is_held_back(it, self.values));
        let displaced = Vec::from_iter(complete.into_iter().filter(is_displaced));
        is_open |= !held.is_empty();
        if self.mode == Mode::Abort {
            let ended = [in_phase(Phase::Complete), in_phase(Phase::Obsolete)].concat();
            is_open |= self.cancel(&cancelled, &ended);
        } else {
            self.elect(displaced.iter().filter_map(|transfer| transfer.partition(observed)).collect(), MOST_ELECTIONS);
            let unelected = displaced.get(MOST_ELECTIONS..).unwrap_or_default();
            self.hurries = self.mode == Mode::Run && !(unelected.is_empty() && held.is_empty());
            self.start(&pending, &[&running[..], unelected].concat());
        }
        // A pause and an abort need the moves that they have cancelled, to restore the order of the replicas.
        let (mut kept, mut gone) = (Vec::new(), Vec::new());
        for (transfer, phase) in batch.iter().zip(phases.iter().copied()) {
            let stays = match phase {
                Phase::Running | Phase::Unknown => true,
                Phase::Pending => pending.contains(&transfer) || self.mode == Mode::Abort,
                Phase::Complete => displaced.contains(&transfer) || held.contains(&transfer) || self.mode != Mode::Run,
                Phase::Obsolete => self.mode != Mode::Run,
            };
            match stays && (is_open || !self.actions.is_empty()) {
                true => kept.push(transfer.clone()),
                false => gone.push((transfer, phase)),
            }
        }
        (self.next.is_begun, self.next.batch) = (!kept.is_empty(), kept);
        self.release(&gone);
        self.next.memory.may_grow = may_start && self.next.later.0 > 0;
        self.report();
    }

    /// Cancels moves that starve each other, as a pause would. A later plan has them again.
    fn relieve(&mut self, running: &[&Transfer], obsolete: &[&Transfer]) {
        let mut congestion = std::mem::take(&mut self.next.memory.congestion);
        let most_lost = self.throttle.saturating_mul(super::selection::BATCH_SECONDS);
        let cancelled = congestion.relieve(running, self.observed, most_lost, |it| self.gives_up(it, Mode::Pause));
        let ended = Vec::from_iter(obsolete.iter().copied().filter(|it| congestion.cancelled.contains(it.id())));
        self.next.memory.congestion = congestion;
        self.cancel(&cancelled, &ended);
    }

    /// Accounts for the moves that have left the batch.
    fn release(&mut self, gone: &[(&Transfer, Phase)]) {
        let (observed, Moving { later, restarts, memory, .. }) = (self.observed, &mut self.next);
        let (load, reserve) =
            (Load::of(&self.copying, observed), self.throttle.saturating_mul(BETWEEN_PLANS.as_secs()));
        for (transfer, phase) in gone {
            let have_work = transfer.receivers().iter().map(|it| load.bytes_to(*it)).min() > Some(reserve);
            memory.freed = memory.freed.max(if have_work { Freed::Place } else { Freed::Broker });
            let was_cancelled = memory.congestion.cancelled.remove(transfer.id());
            match (transfer, phase) {
                (_, Phase::Pending | Phase::Obsolete) if was_cancelled => {
                    *later = (later.0 + 1, later.1 + transfer.bytes_left(observed));
                    memory.ended.push((*transfer).clone());
                }
                (_, Phase::Pending) => *later = (later.0 + 1, later.1 + transfer.bytes_left(observed)),
                (Transfer::Replicas { .. }, _) => memory.ended.push((*transfer).clone()),
                // Not in a round that starts a copy again, which has to count.
                (Transfer::Directory { .. }, Phase::Complete) if observed.stalled.is_empty() => *restarts = 0,
                (Transfer::Directory { .. }, _) => {}
            }
        }
        memory.ended.drain(..memory.ended.len().saturating_sub(MOST_ENDED));
    }

    /// A move between the directories of a broker that is down must not block its removal.
    fn phase(&self, transfer: &Transfer) -> Phase {
        match (transfer, transfer.phase(self.observed)) {
            (Transfer::Directory { broker, .. }, Phase::Unknown) if self.goal.drain.contains(broker) => Phase::Obsolete,
            (_, phase) => phase,
        }
    }

    /// Whether to cancel a move that runs. A pause cancels a stuck one. Only an operator's abort cancels one whose new
    /// replica the partition needs.
    fn gives_up(&self, transfer: &Transfer, mode: Mode) -> bool {
        let observed = self.observed;
        match (mode, transfer, transfer.partition(observed)) {
            (Mode::Pause, Transfer::Directory { broker, .. }, _) => observed.stalled.contains(broker),
            (Mode::Pause | Mode::Abort, Transfer::Replicas { from, to, .. }, Some(it)) => {
                let in_sync = |brokers: &[BrokerId]| brokers.iter().filter(|id| it.in_sync.contains(id)).count();
                let is_spare = in_sync(from) >= in_sync(to) && in_sync(from) >= from.len().saturating_sub(1).max(2);
                let is_harmless = is_spare || in_sync(&transfer.receivers()) == 0;
                if mode == Mode::Abort {
                    return is_harmless || !self.next.memory.is_inherited;
                }
                let hindrance = transfer.cannot_end(observed).filter(|_| is_harmless);
                hindrance.is_some_and(|it| it.cause != Cause::Silent || observed.behind.contains(&it.broker))
            }
            (mode, ..) => mode == Mode::Abort,
        }
    }

    /// Kafka 2.6 gives up a copy between directories that is still empty when its partition gets a new leader
    /// epoch (KAFKA-9087). Such a copy is cancelled, which loses nothing, and a later round starts it again.
    fn discard_stalled(&mut self, awaited: &[&Transfer]) {
        let (observed, before) = (self.observed, self.actions.len());
        // A cordoned directory accepts no request.
        let may_discard = !observed.can_cordon && (self.mode != Mode::Run || self.next.restarts < MOST_RESTARTS);
        for transfer in awaited {
            let Transfer::Directory { of, broker, from, to } = (*transfer).clone() else { continue };
            match observed.future_logs.get(&(of.clone(), broker)).filter(|_| observed.stalled.contains(&broker)) {
                Some((future, 0)) if may_discard => {
                    self.actions.push(Effect::MoveLog { of, broker, to: if *future == to { from } else { to } });
                }
                Some((future, _)) => {
                    let ((topic, index), id) = (of, broker.0);
                    self.waits.get_or_insert(format!(
                        "broker {id} has stopped copying {topic}-{index} to {future}; if that lasts, read its log, and \
                         abort and apply again"
                    ));
                }
                None => {}
            }
        }
        self.next.restarts = self.next.restarts.saturating_add(u8::from(self.actions.len() > before));
    }

    /// Starts the next portion of the `pending` moves whose throttles have been read back.
    fn start(&mut self, pending: &[&Transfer], running: &[&Transfer]) {
        let (observed, values, throttle) = (self.observed, self.values, self.throttle);
        let wanted = |transfer: &Transfer| throttles(std::slice::from_ref(transfer), observed, throttle);
        let copies = pending.iter().filter(|it| matches!(it, Transfer::Replicas { .. }) && !it.receivers().is_empty());
        if let Some(on) = copies.map(|it| Resource::Topic(it.id().0.clone())).find(|on| !values.contains_key(on)) {
            self.waits = Some(format!(
                "the brokers report different throttles for {on}; if that lasts, restart the newest broker"
            ));
        }
        let is_ready = |it: &Transfer| are_set(&wanted(it), values);
        let starting = portion(pending, running, observed, is_ready);
        let waiting = Vec::from_iter(pending.iter().copied().filter(|it| !starting.contains(it)));
        let busy = [running, &starting[..]].concat();
        let due = portion(&waiting, &busy, observed, |_| true);
        let listed = next_portion(&waiting, &due, observed, is_ready);
        // A whole batch of the others is copied in a second, so they have no traffic that could use up a throttle.
        // Once listed, they start without a further write.
        let has_records = |it: &Transfer| it.bytes_left(observed) > throttle / MOST_MOVES as u64;
        let unlisted = waiting
            .iter()
            .filter(|it| matches!(it, Transfer::Replicas { .. }) && has_records(it) && !listed.contains(it));
        self.unlisted = unlisted.map(|it| it.id().clone()).collect();

        let since_start = &mut self.next.memory.since_start;
        *since_start = if starting.is_empty() { since_start.saturating_add(1) } else { 0 };
        let copying = Vec::from_iter(self.copying.iter().filter(|it| !waiting.contains(it)).cloned());
        let (load, little) = (Load::of(&copying, observed), throttle.saturating_mul(BETWEEN_WRITES.as_secs()));
        let ends_soon = copying.iter().flat_map(Transfer::receivers).all(|it| load.bytes_to(it) <= little);
        self.hurries |= !due.is_empty() || (self.mode == Mode::Run && ends_soon && *since_start < QUICK_ROUNDS);
        let mut targets = Vec::new();
        for transfer in starting {
            match transfer.clone() {
                Transfer::Replicas { of, to, .. } => targets.push((of, Some(to))),
                Transfer::Directory { of, broker, to, .. } => self.actions.push(Effect::MoveLog { of, broker, to }),
            }
        }
        self.actions.extend((!targets.is_empty()).then_some(Effect::Reassign(targets)));
    }

    /// Cancels the `running` moves, and restores the order of the replicas, which Kafka does not. Returns whether an
    /// order is not restored yet.
    fn cancel(&mut self, running: &[&Transfer], ended: &[&Transfer]) -> bool {
        let (observed, mut targets, mut is_open) = (self.observed, Vec::new(), false);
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
                    self.waits = Some(format!(
                        "cancelling the move of {topic}-{index} would lose records, because none of its old replicas \
                         (brokers {old}) is in sync; start one, or reassign the partition with Kafka's tool"
                    ));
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
        self.actions.extend((!targets.is_empty()).then_some(Effect::Reassign(targets)));
        is_open
    }

    fn elect(&mut self, partitions: Vec<&Partition>, most: usize) {
        let displaced = partitions.into_iter().filter(|it| self.observed.layout.is_displaced(it)).take(most);
        let displaced = Vec::from_iter(displaced.map(|it| ((it.topic.clone(), it.index), it.replicas[0])));
        // The worker renews its claim between two effects.
        self.actions.extend(displaced.chunks(MOST_ELECTIONS).map(|it| Effect::Elect(it.to_vec())));
    }

    /// Sets the progress from what is left of the batch.
    fn report(&mut self) {
        let bytes: u64 = self.copying.iter().map(|transfer| transfer.bytes_left(self.observed)).sum();
        let (partitions_left, bytes_left) = (self.next.later.0 + self.copying.len(), self.next.later.1 + bytes);
        self.next.progress = Some(MoveProgress { partitions_left, bytes_left, ..MoveProgress::default() });
    }

    /// The effects that set the cordons and these throttles, after the one that stores how to undo them.
    fn claim(&mut self, wanted: &Wanted, is_idle: bool, must_save: bool) -> Vec<Effect> {
        let before = self.next.saved.clone();
        for record in &mut self.next.saved {
            if let Some(settings) = self.values.get(&record.on) {
                record.notice(settings);
            }
        }
        let cordons = if self.mode == Mode::Run { cordons(self.goal, self.observed, !is_idle) } else { Wanted::new() };
        let cordons = claim(&mut self.next.saved, &cordons, self.values).into_iter().map(Effect::Cordon);
        let throttles = claim(&mut self.next.saved, wanted, self.values);
        let save = (must_save || self.next.saved != before).then(|| Effect::Save(Box::new(self.next.clone())));
        save.into_iter().chain(cordons).chain(requests(&throttles).map(Effect::Alter)).collect()
    }

    /// Restores the settings that are no longer needed. Returns whether all of them have been read back, but a pause
    /// does not wait for a broker: without the lists of the batch, its rate limits no move.
    fn restore(&mut self, wanted: &Wanted, is_idle: bool, effects: &mut Vec<Effect>) -> bool {
        let (observed, has_batch) = (self.observed, self.next.has_batch());
        let (mut changes, mut open, mut is_restored) = (Vec::new(), BTreeSet::new(), true);
        self.next.saved.retain(|record| {
            let broker = if let Resource::Broker(broker) = record.on { Some(broker) } else { None };
            let leaves =
                broker.is_some_and(|it| self.goal.drain.contains(&it) || !observed.layout.brokers.contains_key(&it));
            let is_needed = match (record.key == Key::Cordon, self.mode) {
                (true, Mode::Run) => leaves || !is_idle && self.goal.directories.iter().any(|it| Some(it.0) == broker),
                (true, Mode::Pause) => broker.is_none_or(|it| !self.reopened.contains(&it)),
                (true, Mode::Abort) => false,
                (false, Mode::Run | Mode::Pause) => wanted.contains_key(&(record.on.clone(), record.key)),
                (false, Mode::Abort) => has_batch,
            };
            if is_needed {
                return true;
            }
            let is_finished = match (self.values.get(&record.on), broker.filter(|it| !observed.is_up(*it))) {
                // It may never return, so its settings cannot be read back.
                (_, Some(it)) if leaves && is_idle && !observed.silent.contains(&it) => true,
                (_, Some(_)) if self.mode == Mode::Pause => return true,
                (None, down) | (_, down @ Some(_)) => {
                    let disputed = || format!("the brokers report different throttles for {}", record.on);
                    if is_idle {
                        let why = down.map_or_else(disputed, |broker| is_down(observed, broker));
                        self.waits = Some(format!("{why}, so its settings cannot be restored yet"));
                    }
                    is_restored = false;
                    return true;
                }
                (Some(settings), None) => record.is_restored(settings),
            };
            // Also written if it seems restored, because a broker's copy of the settings lags behind.
            let is_deleted =
                matches!(&record.on, Resource::Topic(name) if observed.position(&(name.clone(), 0)).is_none());
            if !(is_finished && is_deleted) {
                changes.push((record.on.clone(), record.key, record.theirs()));
            }
            open.extend((!is_finished).then(|| record.on.clone()));
            !is_finished
        });
        // One is repeated last, so that a refusal is reported, but blocks nothing else.
        let alterations = alterations(changes);
        let repeated = alterations.iter().find(|it| open.contains(&it.resource));
        self.actions.extend(repeated.map(|it| Effect::Alter(vec![it.clone()])));
        effects.extend(requests(&alterations).map(Effect::Restore));
        is_restored && open.is_empty()
    }
}

fn is_down(observed: &Observed, broker: BrokerId) -> String {
    format!("broker {broker} {}", if observed.silent.contains(&broker) { "does not respond" } else { "is down" })
}
