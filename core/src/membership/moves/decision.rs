//! Decides one round of the moves.
//!
//! A move takes several rounds: it is chosen; it is stored in the batch and its throttles are set; it starts once the
//! throttles have been read back; its leader is elected; it leaves the batch. No move waits for another one's steps.
//! Only a round that chooses needs all topics.
//!
//! This file has the order of the steps in a round. They are in `choosing` (which moves join the batch), `following`
//! (what becomes of those in it), `cancelling`, and `settings` (throttles and cordons).

mod cancelling;
mod choosing;
mod following;
mod settings;

use std::collections::BTreeSet;

use crate::membership::placement::{Goal, Partition};
use crate::model::settings::Alteration;
use crate::model::{BrokerId, MoveProgress};
use crate::workflow::Round;

use super::blocker::{Blocker, Cause};
use super::evening::{overfilled_target, reason_to_stop};
use super::{Moving, Observed, PartitionId, Scope, Transfer, Values};

/// Elections take place a few at a time, so their number limits the length of a round.
const MOST_ELECTIONS: usize = 52;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Run,
    /// Lets the moves that have started end, and cancels those that are stuck, would fill a disk, or only even out disks.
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
    /// the cordons of the brokers that leave remain. With [`Mode::Abort`] no setting remains. Outdated means that the
    /// work has to stop.
    pub round: Round,
    /// Moves are about to start or end, or elections are ready, so the next round should not wait long.
    pub hurries: bool,
}

/// `moving` is what the last round has left, and `throttle` is in bytes a second for each broker.
pub fn decide(
    observed: &Observed,
    values: &Values,
    goal: &Goal,
    throttle: u64,
    mode: Mode,
    moving: &Moving,
) -> Decision {
    let mut round = Decider {
        observed,
        values,
        goal,
        throttle,
        mode,
        overfills: overfilled_target(goal, &moving.batch, observed).is_some(),
        next: moving.clone(),
        actions: Vec::new(),
        reopened: BTreeSet::new(),
        copying: Vec::new(),
        unlisted: BTreeSet::new(),
        waits: None,
        hurries: false,
    };

    round.next.age_copies(observed.now);
    if mode == Mode::Run
        && let Some(reason) = reason_to_stop(goal, &moving.batch, observed)
    {
        round.next.memory.chosen.clear();
        return Decision { effects: Vec::new(), moving: round.next, round: Round::Outdated(reason), hurries: false };
    }

    // 1. The moves that the last round has chosen join the batch. They could not join at once: only this round has
    // read the settings of their topics.
    let has_grown = round.admit_chosen();
    let had_batch = round.next.has_batch();

    // 2. The moves of the batch start, end or are cancelled. A start-only round writes nothing, so a round in which
    // the batch has grown cannot be one.
    let is_start_only = observed.scope == Scope::StartOnly && !has_grown;
    if had_batch {
        round.follow_batch(is_start_only);
    }

    // 3. A new plan chooses further moves. It comes after step 2, so that it knows which brokers are free. It waits for
    // the next round if this one has to be stored: a round that chooses stores nothing, and the restart of a stalled
    // copy must count even if a later effect fails.
    let must_save = has_grown || round.next.restarts > moving.restarts;
    let plans = mode == Mode::Run && observed.scope == Scope::Whole && !moving.has_chosen() && !must_save;
    if plans && !had_batch {
        round.begin_batch();
    } else if plans && round.next.has_batch() && round.next.memory.may_grow {
        round.extend_batch();
    }

    // 4. Some rounds end without a look at the settings, because they have not read those of the new state.
    if !had_batch && round.next.has_batch() {
        // The new batch has copies that ran already. It is stored at once, because an abort cancels only those.
        let save = Effect::Save(Box::new(round.next.clone()));
        round.actions.insert(0, save);
        return round.end_early(is_start_only);
    }
    if is_start_only || round.next.has_chosen() {
        return round.end_early(is_start_only);
    }

    // 5. The effects, in the order that survives a failure after any of them: first the record of how to undo a
    // setting, then the settings, and last the partitions, so that no move starts without its throttle.
    let has_nothing_to_plan = plans || mode != Mode::Run;
    let is_idle = !had_batch && has_nothing_to_plan && round.actions.is_empty() && round.waits.is_none();
    let wanted = round.wanted_throttles();
    let mut effects = round.claim(&wanted, is_idle, must_save);
    let is_restored = round.restore(&wanted, is_idle, &mut effects);
    effects.append(&mut round.actions);

    // 6. The work is done only when a round has had nothing to do, and has read all settings back.
    let result = match round.take_wait() {
        Some(reason) => Round::Waits(reason),
        None if is_idle && is_restored => Round::Done,
        None => Round::Continues,
    };
    // A pause keeps its figures, for `apply status`.
    if result == Round::Done && mode != Mode::Pause {
        round.next.progress = None;
    }
    Decision { effects, moving: round.next, hurries: round.hurries && result == Round::Continues, round: result }
}

/// What a round waits for.
enum Wait {
    Move(Blocker),
    Other(String),
}

struct Decider<'a> {
    observed: &'a Observed,
    values: &'a Values,
    goal: &'a Goal,
    throttle: u64,
    mode: Mode,
    /// A copy between disks no longer fits into its target.
    overfills: bool,
    next: Moving,
    /// The effects on partitions. They follow those on settings.
    actions: Vec<Effect>,
    /// The brokers whose cordon keeps a move from being cancelled.
    reopened: BTreeSet<BrokerId>,
    /// The moves of the batch that run or can start.
    copying: Vec<Transfer>,
    /// The moves after the next portion. A listed partition uses up the throttle of its leader even before it moves.
    unlisted: BTreeSet<PartitionId>,
    waits: Option<Wait>,
    hurries: bool,
}

impl Decider<'_> {
    /// The next round reads what the new state needs. After a choice it follows without a pause.
    fn end_early(mut self, is_start_only: bool) -> Decision {
        // What a start-only round waits for is mostly a broker that has not seen the last write, and a reason is a
        // write too.
        if is_start_only {
            self.waits = None;
        }
        let round = self.take_wait().map_or(Round::Continues, Round::Waits);
        Decision { effects: self.actions, moving: self.next, round, hurries: self.hurries }
    }

    /// The reason for an operator. Notes for the progress whether replicas are copied meanwhile.
    fn take_wait(&mut self) -> Option<String> {
        self.next.memory.waits_for_copy = matches!(self.waits, Some(Wait::Move(Blocker { cause: Cause::Behind, .. })));
        self.waits.take().map(|wait| match wait {
            Wait::Move(blocker) => blocker.to_string(),
            Wait::Other(reason) => reason,
        })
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
        let is_safe =
            self.goal.disks.is_empty() || transfer.partition(self.observed).is_some_and(Partition::is_redundant);
        is_safe && transfer.cannot_start(self.observed, self.goal).is_none()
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
}

fn is_down(observed: &Observed, broker: BrokerId) -> String {
    format!("broker {broker} {}", if observed.silent.contains(&broker) { "does not respond" } else { "is down" })
}
