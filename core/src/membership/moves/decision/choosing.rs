//! Which moves join the batch: a round with a new plan chooses them, and the next round admits them.

use std::collections::BTreeSet;

use crate::cluster::documents::json::MAX_SIZE;
use crate::membership::moves::batch::{Phase, strays};
use crate::membership::moves::blocker::Cause;
use crate::membership::moves::selection::{Load, choose, layout_after};
use crate::membership::moves::state::Freed;
use crate::membership::moves::throttles::record_size;
use crate::membership::moves::{Key, Moving, Saved, Transfer, Values};
use crate::membership::placement::{Layout, Partition, plan};
use crate::model::settings::Resource;

use super::{Decider, MOST_ELECTIONS, Mode, Wait};

/// The number of elections after the last move. Each such round reads all topics, and only a pause waits for it.
const MOST_LAST_ELECTIONS: usize = 10 * MOST_ELECTIONS;
/// The bytes of the shared document for the records of topics. The rest is for the plan and the answers of the nodes.
const MOST_SAVED: usize = MAX_SIZE / 2;

impl Decider<'_> {
    /// No batch runs. Takes up the copies that run without one, or chooses moves, or does what is left after the last.
    pub(super) fn begin_batch(&mut self) {
        let observed = self.observed;
        let goal = self.goal;
        self.copying = strays(observed, goal);
        self.next.batch = self.copying.clone();
        self.next.is_begun = self.next.has_batch();
        self.next.restarts = 0;
        if !self.next.has_batch() {
            self.waits = self.obstacle(&[]).map(Wait::Other).or_else(|| self.outdated());
        }
        if self.waits.is_some() {
            return;
        }

        // Copies that are taken up need the plan only for the progress.
        let (planned, unplaced) = self.plan(&observed.layout);
        if self.next.has_batch() || self.choose(&planned) {
            return;
        }

        // Nothing can move. The brokers that were filled get their leaders, and whatever is left is the reason to wait.
        let of_new = |it: &&Partition| it.replicas.first().is_some_and(|first| goal.elects(*first));
        self.elect(observed.layout.partitions.iter().filter(of_new).collect(), MOST_LAST_ELECTIONS);
        if !unplaced.is_empty() {
            self.waits = Some(Wait::Other(unplaced.join("; ")));
        } else if self.next.later.0 > 0 {
            self.waits = Some(match planned.iter().find_map(|it| it.cannot_start(observed, goal)) {
                Some(blocker) => Wait::Move(blocker),
                None => {
                    let reason = self.next.memory.fresh.reason_to_wait(&planned, observed);
                    Wait::Other(reason.unwrap_or_else(|| "no remaining move is valid".to_owned()))
                }
            });
        }
    }

    pub(super) fn extend_batch(&mut self) {
        if self.outdated().is_none() {
            let (planned, _) = self.plan(&layout_after(&self.copying, self.observed));
            self.choose(&planned);
        }
    }

    /// Why the metadata is too old for a plan. It may come from another broker than that of the last round.
    fn outdated(&self) -> Option<Wait> {
        let reassignments = self.next.batch.iter().filter(|it| matches!(it, Transfer::Replicas { .. }));
        let mut all = self.next.memory.ended.iter().chain(reassignments);
        all.find(|it| it.phase(self.observed) == Phase::Unknown)?.waits(Cause::Unknown).map(Wait::Move)
    }

    /// Returns the valid moves of a new plan, and why replicas have no place.
    fn plan(&mut self, layout: &Layout) -> (Vec<Transfer>, Vec<String>) {
        let observed = self.observed;
        let mut placement = plan(layout, self.goal);
        self.next.evening.limit(self.goal, &mut placement);
        let planned = Vec::from_iter(placement.moves.iter().filter_map(|it| Transfer::of(it, observed)));

        // The plan has the copies between directories that run, unless their target is too full.
        let is_planned = |it: &&Transfer| matches!(it, Transfer::Directory { .. }) && planned.contains(it);
        let running = Vec::from_iter(self.copying.iter().filter(is_planned));
        let running_bytes: u64 = running.iter().map(|it| it.bytes_left(observed) + it.bytes_copied(observed)).sum();
        let later = (placement.moves.len() - running.len(), placement.bytes.saturating_sub(running_bytes));

        let before = std::mem::replace(&mut self.next.later, later);
        let memory = &mut self.next.memory;
        memory.revised.0 += later.0 as i128 - before.0 as i128;
        memory.revised.1 += i128::from(later.1) - i128::from(before.1);
        memory.freed = Freed::Nothing;
        self.report();
        (planned, placement.unplaced)
    }

    /// Returns whether any move was chosen.
    fn choose(&mut self, planned: &[Transfer]) -> bool {
        let mut possible = Vec::from_iter(planned.iter().filter(|it| self.is_possible(it)).cloned());
        self.next.memory.fresh.take_turns(&mut possible, &self.next.batch, self.observed);
        let load = Load::of(&self.copying, self.observed);
        self.next.memory.chosen =
            choose(&possible, &self.next.batch, load, &self.next.memory.congestion, self.throttle);
        self.next.has_chosen()
    }

    /// Adds the chosen moves to the batch, and returns whether it has grown.
    pub(super) fn admit_chosen(&mut self) -> bool {
        let observed = self.observed;
        let bytes_of = |moves: &[Transfer]| moves.iter().map(|it| it.bytes_left(observed)).sum::<u64>();
        let Moving { batch, is_begun, saved, later, memory, .. } = &mut self.next;
        let mut chosen = std::mem::take(&mut memory.chosen);
        // kafka-node 0.3.0 stores the chosen moves as a batch that has not begun.
        if !*is_begun {
            *later = (later.0 + batch.len(), later.1 + bytes_of(batch));
            chosen.append(batch);
        }
        // Before a move is stored, every change of its partition is that of another program.
        chosen.retain(|it| self.mode == Mode::Run && it.phase(observed) == Phase::Pending);
        let first_topic = chosen.first().map(|it| it.id().0.clone());

        // The other moves are left for later. Those of the batch count first: they get their records only with their
        // throttles.
        let mut room = RoomForRecords::beside(saved, self.values);
        for transfer in batch.iter() {
            room.take(transfer);
        }
        chosen.retain(|transfer| room.take(transfer));

        let has_grown = !chosen.is_empty();
        *later = (later.0.saturating_sub(chosen.len()), later.1.saturating_sub(bytes_of(&chosen)));
        batch.append(&mut chosen);
        *is_begun = !batch.is_empty();
        if batch.is_empty()
            && let Some(topic) = first_topic
        {
            self.waits = Some(Wait::Other(format!(
                "the throttled replicas of topic {topic} do not fit into the stored plan; if that lasts, delete them"
            )));
        }
        has_grown
    }
}

/// The part of the shared document that records the operator's lists of throttled replicas. Such a list can be long,
/// and a move is chosen before it is read.
struct RoomForRecords<'a> {
    values: &'a Values,
    used: usize,
    /// The topics that `used` includes.
    topics: BTreeSet<String>,
}

impl<'a> RoomForRecords<'a> {
    fn beside(saved: &[Saved], values: &'a Values) -> RoomForRecords<'a> {
        let mut room = RoomForRecords { values, used: 0, topics: BTreeSet::new() };
        for record in saved {
            if let Resource::Topic(topic) = &record.on {
                room.used += record_size(topic) + record.theirs().map_or(0, |list| list.len());
                room.topics.insert(topic.clone());
            }
        }
        room
    }

    /// Returns whether the records for this move fit.
    fn take(&mut self, transfer: &Transfer) -> bool {
        let topic = &transfer.id().0;
        if self.topics.contains(topic) || matches!(transfer, Transfer::Directory { .. }) {
            return true;
        }
        let settings = self.values.get(&Resource::Topic(topic.clone()));
        let size = |key: Key| record_size(topic) + settings.and_then(|it| it.get(key.name())).map_or(0, String::len);
        let needed = size(Key::Leaders) + size(Key::Followers);
        if self.used + needed > MOST_SAVED {
            return false;
        }
        self.used += needed;
        self.topics.insert(topic.clone());
        true
    }
}
