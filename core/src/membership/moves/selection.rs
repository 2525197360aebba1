//! Which moves of a plan join the batch, so that every broker that can send or receive has work.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use crate::membership::placement::Layout;
use crate::model::BrokerId;

use super::batch::MOST_MOVES;
use super::congestion::Congestion;
use super::throttles::record_size;
use super::{Observed, Transfer};

/// The bytes of the shared document for the moves, and for the records of their topics without the operator's lists.
const MOST_BYTES: usize = 64 * 1024;
/// A pause waits for the moves that run.
pub(super) const BATCH_SECONDS: u64 = 300;
/// A broker gets this many moves however large they are, so that it keeps copying when one ends.
const FEWEST: usize = 2;

/// What has a throttle of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Sends(BrokerId),
    Receives(BrokerId),
}

/// The moves that have not ended, and the bytes that they must still copy.
pub(super) struct Load<'a> {
    observed: &'a Observed,
    lanes: BTreeMap<Lane, (usize, u64)>,
}

impl<'a> Load<'a> {
    pub fn of(copying: &[Transfer], observed: &'a Observed) -> Self {
        let mut load = Load { observed, lanes: BTreeMap::new() };
        copying.iter().for_each(|transfer| load.add(&lanes(transfer, observed)));
        load
    }

    pub fn bytes_to(&self, broker: BrokerId) -> u64 {
        self.get(Lane::Receives(broker)).1
    }

    fn get(&self, lane: Lane) -> (usize, u64) {
        self.lanes.get(&lane).copied().unwrap_or_default()
    }

    fn add(&mut self, lanes: &[(Lane, u64)]) {
        for (lane, bytes) in lanes {
            let (moves, all) = self.lanes.entry(*lane).or_default();
            (*moves, *all) = (*moves + 1, *all + bytes);
        }
    }

    /// Whether a new replica fits into every directory that Kafka may pick for it. The plan has proved that only for
    /// its own order of the moves.
    fn has_room(&self, lane: Lane, bytes: u64) -> bool {
        let Lane::Receives(broker) = lane else { return true };
        let Some(broker) = self.observed.layout.brokers.get(&broker) else { return true };
        let all = Vec::from_iter(
            broker.directories.iter().filter(|it| broker.is_cordoned() || !broker.cordoned.contains(&it.path)),
        );
        let ((moves, arriving), fewest) = (self.get(lane), all.iter().map(|it| it.partitions.len()).min().unwrap_or(0));
        all.iter().filter(|it| it.partitions.len() <= fewest + moves).all(|it| it.room() >= arriving + bytes)
    }
}

pub(super) fn lanes(transfer: &Transfer, observed: &Observed) -> Vec<(Lane, u64)> {
    let is_sent = matches!(transfer, Transfer::Replicas { .. });
    let sender = transfer.partition(observed).and_then(|it| it.leader).filter(|_| is_sent);
    let each = transfer.receivers().into_iter().map(|it| (Lane::Receives(it), transfer.bytes_left_on(it, observed)));
    let sent = sender.filter(|_| !transfer.receivers().is_empty());
    each.chain(sent.map(|it| (Lane::Sends(it), transfer.bytes_left(observed)))).collect()
}

/// The layout once these moves have ended. A copy between directories only counts as begun: the planner does the rest.
pub(super) fn layout_after(copying: &[Transfer], observed: &Observed) -> Layout {
    let mut layout = observed.layout.clone();
    for transfer in copying {
        let Some(at) = observed.position(transfer.id()) else { continue };
        let to = match transfer {
            Transfer::Replicas { to, .. } => to,
            Transfer::Directory { broker, to, .. } => {
                let mut directories = layout.brokers.get_mut(broker).into_iter().flat_map(|it| &mut it.directories);
                if let Some(target) = directories.find(|it| it.path == *to)
                    && target.arriving.iter().all(|(partition, _)| *partition != at)
                {
                    target.arriving.push((at, 0));
                }
                continue;
            }
        };
        let it = &mut layout.partitions[at];
        (it.replicas, it.in_sync, it.leader) = (to.clone(), to.clone(), to.first().copied());
        // Any directory may get the replica, or share its file system.
        for id in transfer.receivers() {
            let directories = layout.brokers.get_mut(&id).into_iter().flat_map(|it| &mut it.directories);
            for space in directories.filter_map(|it| it.space.as_mut()) {
                space.free = space.free.saturating_sub(transfer.bytes_left_on(id, observed));
            }
        }
    }
    layout
}

/// Those of the `planned` moves that join the `batch`. Each broker gets what it can send and receive in
/// [`BATCH_SECONDS`]. The brokers take turns, because the batch may be full before.
pub(super) fn choose(
    planned: &[Transfer],
    batch: &[Transfer],
    mut load: Load<'_>,
    congestion: &Congestion,
    throttle: u64,
) -> Vec<Transfer> {
    let (observed, budget) = (load.observed, throttle.saturating_mul(BATCH_SECONDS));
    let place = |it: &Transfer| if let Transfer::Directory { broker, .. } = it { Some(*broker) } else { None };
    let taken: BTreeSet<_> = batch.iter().map(|it| (it.id(), place(it))).collect();
    // One kind of move for each partition: the new leader epoch of a reassignment can stall a copy between directories.
    let mut kinds: BTreeMap<_, _> = batch.iter().map(|it| (it.id(), discriminant(it))).collect();
    let mut open: Vec<(&Transfer, Vec<(Lane, u64)>)> = Vec::new();
    for it in planned.iter().filter(|it| !taken.contains(&(it.id(), place(it)))) {
        let is_alone = *kinds.entry(it.id()).or_insert(discriminant(it)) == discriminant(it);
        open.extend(is_alone.then(|| (it, lanes(it, observed))));
    }

    let (mut chosen, mut topics) = (Vec::new(), BTreeSet::new());
    let mut size_of = |it: &Transfer| {
        let records = if topics.insert(it.id().0.clone()) { 2 * record_size(&it.id().0) } else { 0 };
        serde_json::to_string(it).map_or(0, |text| text.len()) + records
    };
    let mut size: usize = batch.iter().map(&mut size_of).sum();
    for most in (0..=MOST_MOVES.ilog2() + 1).map(|turn| 1_usize << turn) {
        open.retain(|(transfer, lanes)| {
            let accepts = |&(lane, bytes): &(Lane, u64)| {
                let (moves, left) = load.get(lane);
                let has_time = (moves < FEWEST || left + bytes <= budget) && congestion.allows(lane, moves + 1);
                moves < most && has_time && (place(transfer).is_some() || load.has_room(lane, bytes))
            };
            // A move that copies nothing comes last, as in the plan.
            let is_due = if lanes.is_empty() { most > MOST_MOVES } else { lanes.iter().all(accepts) };
            let joins = is_due && batch.len() + chosen.len() < MOST_MOVES && size < MOST_BYTES;
            if joins {
                load.add(lanes);
                size += size_of(transfer);
                chosen.push((*transfer).clone());
            }
            !joins
        });
    }
    chosen
}
