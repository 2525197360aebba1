//! Decides one round of the moves.
//!
//! A batch takes several rounds: it is chosen; it is stored and its throttles are set; its moves start once the
//! throttles have been read back; its leaders are elected; it ends. Only a round without a batch needs all topics.

use crate::client::kafka::settings::{Alteration, Resource};
use crate::membership::placement::{Goal, Partition, plan};
use crate::model::{BrokerId, MoveProgress};
use crate::workflow::Round;

use super::batch::{Phase, choose, set};
use super::settings::{Wanted, alterations, claim, cordons, is_cordoned, throttles};
use super::{Key, Moving, Observed, PartitionId, Transfer, Values};

/// Elections take place a few at a time, so their number limits the length of a round.
const MOST_ELECTIONS: usize = 52;
/// For one batch. Each change of a leader can stall a copy.
const MOST_RESTARTS: u8 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Run,
    /// Lets the moves that have started end.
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
    let mut it = Decider { observed, values, goal, mode, next: moving.clone(), actions: Vec::new(), waits: None };
    let wanted = if mode == Mode::Abort { Wanted::new() } else { throttles(&moving.batch, observed, throttle) };
    match (moving.has_batch(), mode) {
        (true, _) => it.follow_batch(&wanted),
        (false, Mode::Run) => it.choose_batch(throttle),
        (false, Mode::Pause | Mode::Abort) => {}
    }
    // The next round reads what the new state needs. Most throttles stay from one batch to the next.
    if it.next.has_batch() != moving.has_batch() {
        return Decision { effects: Vec::new(), moving: it.next, round: Round::Continues };
    }
    let is_idle = !moving.has_batch() && it.actions.is_empty() && it.waits.is_none();
    let mut effects = it.claim(&wanted, is_idle);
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
    waits: Option<String>,
}

impl Decider<'_> {
    fn choose_batch(&mut self, throttle: u64) {
        let (observed, goal) = (self.observed, self.goal);
        self.waits = self.obstacle(&[]);
        if self.waits.is_some() {
            return;
        }
        let placement = plan(&observed.layout, goal);
        let batch = choose(&placement.moves, observed, throttle, |transfer| self.is_possible(transfer));
        let bytes: u64 = batch.iter().map(|transfer| transfer.bytes_left(observed)).sum();
        self.next.later = (placement.moves.len() - batch.len(), placement.bytes.saturating_sub(bytes));
        self.report(batch.len(), bytes);
        (self.next.batch, self.next.is_begun, self.next.restarts) = (batch, false, 0);
        if self.next.has_batch() {
            return;
        }
        let of_new = |it: &&Partition| it.replicas.first().is_some_and(|first| goal.fill.contains(first));
        self.elect(observed.layout.partitions.iter().filter(of_new).collect());
        if !placement.unplaced.is_empty() {
            self.waits = Some(placement.unplaced.join("; "));
        } else if !placement.moves.is_empty() {
            self.waits = Some("the remaining partitions have replicas on brokers that are down or leave".to_owned());
        }
    }

    /// Why no move may start, apart from the moves that are `running`.
    fn obstacle(&self, running: &[&Transfer]) -> Option<String> {
        let observed = self.observed;
        let mut moving = observed.reassignments.keys().chain(observed.future_logs.keys().map(|(id, _)| id));
        let foreign = moving.find(|id| running.iter().all(|transfer| transfer.id() != *id));
        let mut staying = observed.layout.brokers.keys().filter(|broker| !self.goal.drain.contains(broker));
        let down = staying.find(|broker| !observed.is_up(**broker)).map(|broker| is_down(*broker));
        down.or(foreign.map(|(topic, index)| format!("another program is moving {topic}-{index}")))
    }

    /// Kafka refuses a list with a cordoned broker, and cannot complete one with a broker that is down.
    fn is_possible(&self, transfer: &Transfer) -> bool {
        let is_cordoned = |broker| self.observed.can_cordon && self.goal.drain.contains(broker);
        transfer.targets().iter().all(|broker| self.observed.is_up(*broker) && !is_cordoned(broker))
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

        let copying = || running.iter().chain(&pending);
        self.report(copying().count(), copying().map(|transfer| transfer.bytes_left(observed)).sum());
        let mut is_open = !(running.is_empty() && unknown.is_empty() && pending.is_empty());
        let awaited: Vec<_> = running.iter().filter(|_| self.mode != Mode::Abort).chain(&unknown).copied().collect();
        self.waits = awaited.iter().find_map(|transfer| self.blocker(transfer));
        self.discard_stalled(&awaited);
        if self.mode == Mode::Abort {
            let ended = [in_phase(Phase::Complete), in_phase(Phase::Obsolete)].concat();
            is_open |= self.cancel(&running, &ended);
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

    /// Why a move that has started cannot end.
    fn blocker(&self, transfer: &Transfer) -> Option<String> {
        let down = transfer.targets().iter().find(|broker| !self.observed.is_up(**broker));
        let offline = transfer.partition(self.observed).filter(|partition| partition.leader.is_none());
        down.map(|broker| is_down(*broker)).or(offline.map(|it| format!("{}-{} has no leader", it.topic, it.index)))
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
        let has_cordons = self.next.saved.iter().any(|it| match it.on {
            Resource::Broker(broker) => it.key == Key::Cordon && observed.is_up(broker),
            Resource::Topic(_) | Resource::Cluster => false,
        });
        for transfer in running {
            match ((*transfer).clone(), transfer.partition(observed)) {
                (Transfer::Replicas { of: (topic, index), from, .. }, Some(it))
                    if set(&from).is_disjoint(&set(&it.in_sync)) =>
                {
                    self.waits = Some(format!(
                        "cancelling the move of {topic}-{index} would lose records, because none of its old replicas is in sync"
                    ));
                }
                (Transfer::Replicas { of, .. }, _) => targets.push((of, None)),
                (Transfer::Directory { .. }, _) if has_cordons => {}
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

    /// The effects that set the cordons and these throttles, after the one that stores how to undo them.
    fn claim(&mut self, wanted: &Wanted, is_idle: bool) -> Vec<Effect> {
        let before = self.next.clone();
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

    /// Restores the settings that are no longer needed. Returns whether all of them have been read back.
    fn restore(&mut self, wanted: &Wanted, is_idle: bool, effects: &mut Vec<Effect>) -> bool {
        let (observed, has_batch) = (self.observed, self.next.has_batch());
        let (mut changes, mut is_restored) = (Vec::new(), true);
        self.next.saved.retain(|record| {
            let broker = if let Resource::Broker(broker) = record.on { Some(broker) } else { None };
            let leaves =
                broker.is_some_and(|it| self.goal.drain.contains(&it) || !observed.layout.brokers.contains_key(&it));
            let is_needed = match (record.key == Key::Cordon, self.mode) {
                (true, Mode::Run) => leaves || !is_idle,
                (true, Mode::Pause) => true,
                (true, Mode::Abort) => false,
                (false, Mode::Run | Mode::Pause) => wanted.contains_key(&(record.on.clone(), record.key)),
                (false, Mode::Abort) => has_batch,
            };
            if is_needed {
                return true;
            }
            let is_finished = match (self.values.get(&record.on), broker.filter(|it| !observed.is_up(*it))) {
                // It may never return, so its settings cannot be read back.
                (_, Some(_)) if leaves && is_idle => true,
                (None, _) | (_, Some(_)) => {
                    if let Some(broker) = broker.filter(|_| is_idle) {
                        self.waits = Some(format!("{}, so its settings cannot be restored yet", is_down(broker)));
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
            is_restored &= is_finished;
            !is_finished
        });
        effects.extend(alterations(changes).into_iter().map(Effect::Alter));
        is_restored
    }
}

fn is_down(broker: BrokerId) -> String {
    format!("broker {} is down", broker.0)
}
