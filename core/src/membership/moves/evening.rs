//! The guards of copies between the disks of a broker. No such copy fills its target. Evening out the disks is optional
//! and has no natural end, so it also has a limit, and gives way to any other risk. The removal of a disk has to end.
//!
//! Kafka replaces a replica by its copy without a sync (`LogManager.replaceCurrentWithFutureLog`), and deletes the source.
//! If all replicas of a partition were that fresh, a power cut of all nodes would lose old records. So they take turns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::membership::placement::{Goal, Placement, Space};
use crate::model::{BrokerId, Moment};

use super::batch::Phase;
use super::{Moving, Observed, PartitionId, Transfer};

/// The work ends after this many times the copies of its first plan, however the partitions grow and shrink meanwhile.
const MOST_PLANS: usize = 2;
/// By default, Linux writes a page once it is 30 s old, and looks for such pages every 5 s.
const UNTIL_WRITTEN: Duration = Duration::from_secs(35);
/// The percent of its target that the rest of a copy must leave free. A start needs more, so a partition may grow.
const FREE_ON_TARGET: u64 = 5;
/// The percent of its source that must be free, because Kafka deletes no records of a partition during its copy.
const FREE_ON_SOURCE: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evening {
    /// `None` before the first plan.
    copies_left: Option<usize>,
    /// [`FreshCopies`] is not empty. The list itself could be too long for the document.
    has_fresh_copies: bool,
}

impl Evening {
    pub fn is_empty(&self) -> bool {
        *self == Evening::default()
    }

    /// The next job has its own limit, but may follow at once.
    pub(super) fn for_next_job(&self) -> Evening {
        Evening { copies_left: None, has_fresh_copies: self.has_fresh_copies }
    }

    /// Takes note of a new plan, and empties it if the copies are used up.
    pub(super) fn limit(&mut self, goal: &Goal, placement: &mut Placement) {
        if goal.disks.is_empty() {
            return;
        }
        if self.copies_left == Some(0) {
            *placement = Placement::default();
        } else if !placement.moves.is_empty() {
            self.copies_left.get_or_insert(MOST_PLANS * placement.moves.len());
        }
    }

    /// Takes note of a move that leaves the batch. One that looks pending may have been copied there and back.
    pub(super) fn release(&mut self, transfer: &Transfer, phase: Phase, fresh: &mut FreshCopies, observed: &Observed) {
        let Transfer::Directory { of, broker, .. } = transfer else { return };
        self.copies_left = self.copies_left.map(|left| left.saturating_sub(usize::from(phase == Phase::Complete)));
        if needs_turn(transfer, observed) {
            self.has_fresh_copies = true;
            fresh.ended.insert(of.clone(), (*broker, observed.now));
        }
    }
}

/// The copies that Linux may not have written yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FreshCopies {
    ended: BTreeMap<PartitionId, (BrokerId, Moment)>,
    /// When this process has learnt that an earlier one knew such copies. They may be of any partition.
    inherited: Option<Moment>,
}

impl FreshCopies {
    fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.inherited.is_none()
    }

    fn holds_back(&self, transfer: &Transfer) -> bool {
        let is_of_another = |(broker, _): &(BrokerId, Moment)| !transfer.targets().contains(broker);
        self.inherited.is_some() || self.ended.get(transfer.id()).is_some_and(is_of_another)
    }

    /// Keeps at most one copy of each partition, and none beside one of the `batch` or a fresh one. The moves that need
    /// no turn stay in front. Partitions with several copies follow, so that the others fill their waits.
    pub(super) fn take_turns(&self, moves: &mut Vec<Transfer>, batch: &[Transfer], observed: &Observed) {
        let mut possible = Vec::from_iter(moves.extract_if(.., |it| needs_turn(it, observed)));
        let mut copies = BTreeMap::<PartitionId, usize>::new();
        for transfer in &possible {
            *copies.entry(transfer.id().clone()).or_default() += 1;
        }
        possible.sort_by_cached_key(|it| Reverse(copies[it.id()]));
        let mut taken: BTreeSet<PartitionId> = batch.iter().map(|it| it.id().clone()).collect();
        possible.retain(|it| !self.holds_back(it) && taken.insert(it.id().clone()));
        moves.append(&mut possible);
    }

    /// Why one of the `planned` copies does not begin yet.
    pub(super) fn reason_to_wait(&self, planned: &[Transfer], observed: &Observed) -> Option<String> {
        let (topic, index) = planned.iter().find(|it| needs_turn(it, observed) && self.holds_back(it))?.id();
        Some(format!(
            "the copy of {topic}-{index} waits up to {} s, until Linux has written the last copies to disk, so that a \
             power cut cannot hit all replicas of a partition",
            UNTIL_WRITTEN.as_secs()
        ))
    }
}

/// Whether this move replaces a replica that has records to lose.
fn needs_turn(transfer: &Transfer, observed: &Observed) -> bool {
    matches!(transfer, Transfer::Directory { .. }) && transfer.partition(observed).is_some_and(|it| it.bytes > 0)
}

impl Moving {
    /// Forgets the copies that Linux has written by `now`.
    pub(super) fn age_copies(&mut self, now: Moment) {
        let fresh = &mut self.memory.fresh;
        if self.evening.has_fresh_copies && fresh.is_empty() {
            fresh.inherited = Some(now);
        }
        fresh.ended.retain(|_, (_, at)| now.since(*at) < UNTIL_WRITTEN);
        fresh.inherited = fresh.inherited.filter(|at| now.since(*at) < UNTIL_WRITTEN);
        self.evening.has_fresh_copies = !fresh.is_empty();
    }
}

/// Why the work has to stop. The pause that follows cancels its copies.
pub(super) fn reason_to_stop(goal: &Goal, batch: &[Transfer], observed: &Observed) -> Option<String> {
    risk_of_evening(goal, batch, observed).or_else(|| overfilled_target(goal, batch, observed))
}

/// A removal goes on in these cases: only its copies free the source, and they wait for a directory that is offline.
fn risk_of_evening(goal: &Goal, batch: &[Transfer], observed: &Observed) -> Option<String> {
    for id in goal.disks.iter().map(|it| it.broker) {
        if let Some(path) = observed.layout.brokers.get(&id).and_then(|broker| broker.offline.first()) {
            return Some(format!(
                "the log directory {path} of broker {id} is offline; restart that node, and replace the disk if that does \
                 not help"
            ));
        }
        for transfer in batch.iter().filter(|it| it.targets() == [id]) {
            let Transfer::Directory { of: (topic, index), from, .. } = transfer else { continue };
            let is_full = space(observed, id, from).is_some_and(|it| it.free < it.total / 100 * FREE_ON_SOURCE);
            if is_full && matches!(transfer.phase(observed), Phase::Pending | Phase::Running) {
                return Some(format!(
                    "{from} of broker {id} is about to fill up, and Kafka deletes no old records of {topic}-{index} \
                     while it is copied; free some space first"
                ));
            }
        }
    }
    None
}

/// The sentence about a running copy whose rest does not fit into its target, beside the copies before it.
pub(super) fn overfilled_target(goal: &Goal, batch: &[Transfer], observed: &Observed) -> Option<String> {
    let mut awaited = BTreeMap::<(BrokerId, &String), u64>::new();
    for transfer in batch {
        let Transfer::Directory { of: (topic, index), broker, to, .. } = transfer else { continue };
        let (left, Some(space)) = (transfer.bytes_left(observed), space(observed, *broker, to)) else { continue };
        if left == 0 || transfer.phase(observed) != Phase::Running {
            continue;
        }
        // Only the goal of a balance knows which directories share a file system. Otherwise the free space shows what
        // the other copies have written, and the margin stops them all.
        let mut disks = goal.disks.iter().filter(|it| it.broker == *broker).flat_map(|it| &it.disks);
        let disk = disks.find(|it| it.paths.contains(to)).and_then(|it| it.paths.first()).unwrap_or(to);
        let awaited = awaited.entry((*broker, disk)).or_default();
        *awaited += left;
        if space.free < *awaited + space.total / 100 * FREE_ON_TARGET {
            return Some(format!(
                "the copy of {topic}-{index} no longer fits into {to} of broker {broker}, so the copies are cancelled; \
                 free some space there, and run kafka-node apply resume, with a higher --throttle if the partition \
                 grows faster than it is copied"
            ));
        }
    }
    None
}

fn space(observed: &Observed, broker: BrokerId, path: &str) -> Option<Space> {
    observed.layout.brokers.get(&broker)?.directories.iter().find(|it| it.path == path)?.space
}
