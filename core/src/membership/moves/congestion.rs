//! Runs fewer moves on the brokers whose throttle does not suffice for all of them.
//!
//! A leader counts what it sends to the followers in sync of every listed partition against its throttle, and holds
//! back only the new replicas (`KafkaApis.sizeOfThrottledPartitions`). So moves that would end one after the other can
//! starve each other.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::blocker::Cause;
use super::portion::keep_within;
use super::selection::{Lane, lanes};
use super::{Observed, PartitionId, Transfer};

/// After a cancellation, the remaining moves get this many rounds, about a minute, to come closer.
const TRIAL_ROUNDS: u8 = 30;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Congestion {
    /// The most moves of each lane that has had a replica which did not catch up. At least one.
    limits: BTreeMap<Lane, usize>,
    trial: u8,
    /// The moves that were cancelled, until they leave the batch.
    pub cancelled: BTreeSet<PartitionId>,
}

impl Congestion {
    pub fn allows(&self, lane: Lane, moves: usize) -> bool {
        self.limits.get(&lane).is_none_or(|most| moves <= *most)
    }

    /// Halves the limits of the lanes that are behind. Returns the moves to cancel: those that have copied least, and no
    /// more than `most_lost` bytes. A burst of writes makes a healthy copy look behind too.
    pub fn relieve<'a>(
        &mut self,
        running: &[&'a Transfer],
        observed: &Observed,
        most_lost: u64,
        may_cancel: impl Fn(&Transfer) -> bool,
    ) -> Vec<&'a Transfer> {
        self.trial = self.trial.saturating_sub(1);
        // The throttle does not hold back a replica that stays, and a new one that is in sync must not be dropped.
        let is_copying = |it: &Transfer| {
            it.partition(observed).is_some_and(|of| !it.receivers().iter().any(|id| of.in_sync.contains(id)))
        };
        let is_behind = |it: &Transfer| {
            let blocker = it.cannot_end(observed).filter(|_| is_copying(it));
            blocker.is_some_and(|by| by.cause == Cause::Behind && it.receivers().contains(&by.broker))
        };
        let copied = |it: &Transfer| -> u64 {
            it.receivers().iter().filter_map(|id| observed.sizes.get(&(it.id().clone(), *id))).sum()
        };
        let mut all = BTreeMap::<Lane, Vec<&'a Transfer>>::new();
        for &transfer in running.iter().filter(|it| matches!(it, Transfer::Replicas { .. })) {
            lanes(transfer, observed).into_iter().for_each(|(lane, _)| all.entry(lane).or_default().push(transfer));
        }
        let mut cancelled = Vec::new();
        for (lane, mut moves) in all.into_iter().filter(|(_, moves)| moves.iter().any(|it| is_behind(it))) {
            let most = if self.trial == 0 { moves.len().div_ceil(2) } else { moves.len() };
            self.limits.entry(lane).and_modify(|it| *it = most.min(*it)).or_insert(most);
            moves.retain(|it| !cancelled.contains(it));
            moves.sort_by_cached_key(|it| Reverse(copied(it)));
            let beyond = moves.into_iter().skip(most);
            cancelled.extend(beyond.filter(|it| is_behind(it) && copied(it) <= most_lost && may_cancel(it)));
        }
        if !cancelled.is_empty() {
            self.trial = TRIAL_ROUNDS;
        }
        self.cancelled.extend(cancelled.iter().map(|it| it.id().clone()));
        cancelled
    }

    /// Removes the moves from `pending` that exceed a limit, after the `running` ones and those before them.
    pub fn keep_limits(&self, pending: &mut Vec<&Transfer>, running: &[&Transfer], observed: &Observed) {
        let uses = |it: &Transfer| lanes(it, observed).into_iter().map(|(lane, _)| lane).collect();
        keep_within(pending, running, uses, |lane, moves| self.allows(lane, moves));
    }
}
