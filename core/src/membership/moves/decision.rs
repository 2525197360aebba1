//! Decides one round of the moves.
//!
//! A batch takes several rounds: it is chosen; it is stored and its throttles are set; its moves start once the
//! throttles have been read back; its leaders are elected; it ends. Only a round without a batch needs all topics.

use std::collections::BTreeSet;

use crate::cluster::documents::json::MAX_SIZE;
use crate::membership::placement::{Goal, Partition, plan};
use crate::model::settings::{Alteration, Resource};
use crate::model::{BrokerId, MoveProgress};
use crate::workflow::Round;

use super::batch::{Phase, choose, keep_room, set, strays};
use super::hindrance::Cause;
use super::settings::{Wanted, alterations, claim, cordons, is_cordoned, throttles};
use super::{Key, Moving, Observed, PartitionId, Transfer, Values};

/// Elections take place a few at a time, so their number limits the length of a round.
const MOST_ELECTIONS: usize = 52;
/// For one batch. Each change of a leader can stall a copy.
const MOST_RESTARTS: u8 = 5;
/// The bytes of the shared document for the operator's lists. The rest is for the plan and the answers of the nodes.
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
    Save(Moving),
    /// The broker may be down if it leaves.
    Alter(Alteration),
    /// As `Alter`, but the moves continue if it fails: the next plan has the partitions that were created meanwhile.
    Cordon(Alteration),
    /// As `Alter`, but the round continues if Kafka refuses it. Only reading the value back proves that it is restored.
    Restore(Alteration),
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
}

pub fn decide(
    observed: &Observed,
    values: &Values,
    goal: &Goal,
    throttle: u64,
    mode: Mode,
    moving: &Moving,
) -> Decision {
    let (next, actions, reopened) = (moving.clone(), Vec::new(), BTreeSet::new());
    let mut it = Decider { observed, values, goal, mode, next, actions, reopened, waits: None };
    if mode == Mode::Run && !moving.is_begun {
        it.fit_batch();
    }
    let is_throttled = |transfer: &&Transfer| match mode {
        Mode::Run => true,
        Mode::Pause => matches!(transfer.phase(observed), Phase::Running | Phase::Unknown),
        Mode::Abort => false,
    };
    let wanted = throttles(&Vec::from_iter(it.next.batch.iter().filter(is_throttled).cloned()), observed, throttle);
    match (moving.has_batch(), mode) {
        (true, _) => it.follow_batch(&wanted),
        (false, Mode::Run) => it.choose_batch(throttle),
        (false, Mode::Pause | Mode::Abort) => {}
    }
    // The next round reads what the new state needs. Most throttles stay from one batch to the next.
    if it.next.has_batch() != moving.has_batch() && it.waits.is_none() {
        // Copies that were taken up run already, and an abort cancels only those that are stored.
        let effects = Vec::from_iter(it.next.is_begun.then(|| Effect::Save(it.next.clone())));
        return Decision { effects, moving: it.next, round: Round::Continues };
    }
    let is_idle = !moving.has_batch() && it.actions.is_empty() && it.waits.is_none();
    let mut effects = it.claim(&wanted, is_idle, moving.restarts);
    let is_restored = it.restore(&wanted, is_idle, &mut effects);
    effects.append(&mut it.actions);
    let round = it.waits.map_or(if is_idle && is_restored { Round::Done } else { Round::Continues }, Round::Waits);
    if round == Round::Done && mode != Mode::Pause {
        it.next.progress = None;
    }
    Decision { effects, moving: it.next, round }
}

struct Decider<'a> {
    observed: &'a Observed,
    values: &'a Values,
    goal: &'a Goal,
    mode: Mode,
    next: Moving,
    /// The effects on partitions. They follow those on settings.
    actions: Vec<Effect>,
    /// The brokers whose cordon keeps a move from being cancelled.
    reopened: BTreeSet<BrokerId>,
    waits: Option<String>,
}

impl Decider<'_> {
    fn choose_batch(&mut self, throttle: u64) {
        let (observed, goal) = (self.observed, self.goal);
        let strays = strays(observed, goal);
        let is_begun = !strays.is_empty();
        self.waits = if is_begun { None } else { self.obstacle(&[]) };
        if self.waits.is_some() {
            return;
        }
        let placement = plan(&observed.layout, goal);
        let batch =
            if is_begun { strays } else { choose(&placement.moves, observed, throttle, |it| self.is_possible(it)) };
        let bytes: u64 = batch.iter().map(|transfer| transfer.bytes_left(observed)).sum();
        // The plan lacks a copy that was taken up although its target is too full.
        let all = placement.moves.iter().filter_map(|it| Transfer::of(it, observed));
        let planned = Vec::from_iter(all.filter(|it| batch.contains(it)));
        let whole: u64 = planned.iter().map(|it| it.bytes_left(observed) + it.bytes_copied(observed)).sum();
        self.next.later = (placement.moves.len() - planned.len(), placement.bytes.saturating_sub(whole));
        self.report(batch.len(), bytes);
        (self.next.batch, self.next.is_begun, self.next.restarts) = (batch, is_begun, 0);
        if self.next.has_batch() {
            return;
        }
        let of_new = |it: &&Partition| it.replicas.first().is_some_and(|first| goal.fill.contains(first));
        self.elect(observed.layout.partitions.iter().filter(of_new).collect());
        if !placement.unplaced.is_empty() {
            self.waits = Some(placement.unplaced.join("; "));
        } else if !placement.moves.is_empty() {
            let hindrance =
                placement.moves.iter().find_map(|it| Transfer::of(it, observed)?.cannot_start(observed, goal));
            self.waits = Some(hindrance.map_or("no remaining move is valid".to_owned(), |it| it.to_string()));
        }
    }

    /// Leaves those topics to later batches whose lists would make the shared document too large. A batch is chosen
    /// before their settings are read.
    fn fit_batch(&mut self) {
        let Moving { batch, saved, later, .. } = &mut self.next;
        let mut used: usize = saved.iter().filter_map(|it| it.theirs()).map(|it| it.len()).sum();
        let mut topics: BTreeSet<Resource> = saved.iter().map(|it| it.on.clone()).collect();
        let first = batch.first().map(|it| it.id().0.clone());
        batch.retain(|transfer| {
            let on = Resource::Topic(transfer.id().0.clone());
            let lists = [Key::Leaders, Key::Followers].map(|key| self.values.get(&on)?.get(key.name()));
            let size: usize = lists.into_iter().flatten().map(String::len).sum();
            if topics.contains(&on) || matches!(transfer, Transfer::Directory { .. }) {
                return true;
            } else if used + size > MOST_SAVED {
                *later = (later.0 + 1, later.1 + transfer.bytes_left(self.observed));
                return false;
            }
            used += size;
            topics.insert(on)
        });
        self.waits = first.filter(|_| batch.is_empty()).map(|topic| {
            format!(
                "the throttled replicas of topic {topic} do not fit into the stored plan; if that lasts, delete them"
            )
        });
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

    fn follow_batch(&mut self, wanted: &Wanted) {
        let (observed, batch, is_begun) = (self.observed, self.next.batch.clone(), self.next.is_begun);
        let phases: Vec<Phase> = batch.iter().map(|transfer| self.phase(transfer)).collect();
        // Before the batch is stored, every change of its partitions is that of another program.
        let in_phase = |wanted: Phase| -> Vec<&Transfer> {
            let each =
                batch.iter().zip(&phases).filter(|(_, it)| **it == wanted && (is_begun || wanted == Phase::Pending));
            each.map(|(transfer, _)| transfer).collect()
        };
        let (running, unknown) = (in_phase(Phase::Running), in_phase(Phase::Unknown));
        let may_start = self.mode == Mode::Run && self.obstacle(&running).is_none();
        let mut pending = in_phase(Phase::Pending);
        pending.retain(|transfer| may_start && self.is_possible(transfer));
        keep_room(&mut pending, &running, observed);

        let copying = || running.iter().chain(&pending);
        self.report(copying().count(), copying().map(|transfer| transfer.bytes_left(observed)).sum());
        let mut is_open = !(running.is_empty() && unknown.is_empty() && pending.is_empty());
        let (cancelled, awaited): (Vec<_>, Vec<_>) = running.iter().copied().partition(|it| self.gives_up(it));
        let awaited = [awaited, unknown].concat();
        let hindrance = awaited.iter().find_map(|transfer| transfer.cannot_end(observed));
        self.waits = self.waits.take().or(hindrance.map(|it| it.to_string()));
        self.discard_stalled(&awaited);
        // While replicas are copied for the goal, the progress says enough.
        if let Some(first) = awaited.first().filter(|_| self.mode != Mode::Run || copying().count() == 0) {
            let cause = if running.contains(first) { Cause::Copying } else { Cause::Unknown };
            self.waits = self.waits.take().or(first.waits(cause).map(|it| it.to_string()));
        }
        if self.mode == Mode::Pause {
            self.cancel(&cancelled, &in_phase(Phase::Obsolete));
        }
        if self.mode == Mode::Abort {
            let ended = [in_phase(Phase::Complete), in_phase(Phase::Obsolete)].concat();
            is_open |= self.cancel(&cancelled, &ended);
        } else {
            let complete = in_phase(Phase::Complete).into_iter().filter(|it| matches!(it, Transfer::Replicas { .. }));
            self.elect(complete.filter_map(|transfer| transfer.partition(observed)).collect());
            let disputed = wanted.keys().find(|(on, _)| !self.values.contains_key(on)).filter(|_| !pending.is_empty());
            if let Some((on, _)) = disputed {
                self.waits = Some(format!(
                    "the brokers report different throttles for {on}; if that lasts, restart the newest broker"
                ));
            } else if is_begun && claim(&mut self.next.saved.clone(), wanted, self.values).is_empty() {
                self.start(&pending);
            }
        }
        if !is_open && self.actions.is_empty() {
            (self.next.batch, self.next.is_begun) = (Vec::new(), false);
        }
    }

    /// A move between the directories of a broker that is down must not block its removal.
    fn phase(&self, transfer: &Transfer) -> Phase {
        match (transfer, transfer.phase(self.observed)) {
            (Transfer::Directory { broker, .. }, Phase::Unknown) if self.goal.drain.contains(broker) => Phase::Obsolete,
            (_, phase) => phase,
        }
    }

    /// Whether to cancel a move that runs. A pause cancels a stuck one, unless the partition needs its new replica.
    fn gives_up(&self, transfer: &Transfer) -> bool {
        let observed = self.observed;
        match (self.mode, transfer, transfer.partition(observed)) {
            (Mode::Pause, Transfer::Directory { broker, .. }, _) => observed.stalled.contains(broker),
            (Mode::Pause, Transfer::Replicas { from, to, .. }, Some(it)) => {
                let in_sync = |brokers: &[BrokerId]| brokers.iter().filter(|id| it.in_sync.contains(id)).count();
                let is_spare = in_sync(from) >= in_sync(to) && in_sync(from) >= from.len().saturating_sub(1).max(2);
                let hindrance =
                    transfer.cannot_end(observed).filter(|_| is_spare || in_sync(&transfer.receivers()) == 0);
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

    fn start(&mut self, pending: &[&Transfer]) {
        let mut targets = Vec::new();
        for transfer in pending {
            match (*transfer).clone() {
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

    fn elect(&mut self, partitions: Vec<&Partition>) {
        let displaced = partitions.into_iter().filter_map(|it| {
            let first = *it.replicas.first()?;
            let can_lead = it.in_sync.contains(&first) && self.observed.is_up(first);
            (can_lead && it.leader != Some(first)).then(|| ((it.topic.clone(), it.index), first))
        });
        let displaced: Vec<_> = displaced.take(MOST_ELECTIONS).collect();
        self.actions.extend((!displaced.is_empty()).then_some(Effect::Elect(displaced)));
    }

    /// Sets the progress from what is left of the batch.
    fn report(&mut self, partitions: usize, bytes: u64) {
        let (partitions_left, bytes_left) = (self.next.later.0 + partitions, self.next.later.1 + bytes);
        self.next.progress = Some(MoveProgress { partitions_left, bytes_left, ..MoveProgress::default() });
    }

    /// The effects that set the cordons and these throttles, after the one that stores how to undo them. That one also
    /// stores a restart beyond the `stored_restarts`, which counts even if a later effect fails.
    fn claim(&mut self, wanted: &Wanted, is_idle: bool, stored_restarts: u8) -> Vec<Effect> {
        let before = Moving { restarts: stored_restarts, ..self.next.clone() };
        for record in &mut self.next.saved {
            if let Some(settings) = self.values.get(&record.on) {
                record.notice(settings);
            }
        }
        let cordons = if self.mode == Mode::Run { cordons(self.goal, self.observed, !is_idle) } else { Wanted::new() };
        let cordons = claim(&mut self.next.saved, &cordons, self.values).into_iter().map(Effect::Cordon);
        let throttles = claim(&mut self.next.saved, wanted, self.values).into_iter().map(Effect::Alter);
        self.next.is_begun = self.next.has_batch();
        let save = (self.next != before).then(|| Effect::Save(self.next.clone()));
        save.into_iter().chain(cordons).chain(throttles).collect()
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
        self.actions.extend(alterations.iter().find(|it| open.contains(&it.resource)).cloned().map(Effect::Alter));
        effects.extend(alterations.into_iter().map(Effect::Restore));
        is_restored && open.is_empty()
    }
}

fn is_down(observed: &Observed, broker: BrokerId) -> String {
    format!("broker {broker} {}", if observed.silent.contains(&broker) { "does not respond" } else { "is down" })
}
