//! Plans which replicas move where.
//!
//! A plan is not stored: its first moves run, and the rest is planned again. That ends, because every move takes a
//! replica off a broker or directory that leaves, or takes a replica or a leader from an old broker to a new one, or
//! adds a replica that a partition lacks. Replicas move between old brokers only on request (`balance`), and so do
//! replicas between disks that stay (`disks`).

mod balance;
mod disks;
mod draft;
mod drain;
mod fill;
mod layout;
mod raise;
mod room;

use std::collections::BTreeSet;

pub use balance::uneven;
pub use disks::{BrokerDisks, Disk, Evened};
use draft::{Draft, Kind};
pub use layout::{Broker, Directory, Goal, Job, Layout, MinInsync, Move, Partition, Placement, Space};

/// The moves that reach `goal`. A fill and a balance take what they can get, so they add to
/// [`Placement::unplaced`] only what they cannot judge.
pub fn plan(layout: &Layout, goal: &Goal) -> Placement {
    if !goal.disks.is_empty() {
        return disks::plan(layout, &goal.disks);
    }
    let mut draft = Draft::new(layout, goal);
    let mut unplaced = drain::Unplaced::new();
    // What must move gets the room first.
    let inside = drain::directories(&mut draft, goal, &mut unplaced);
    let mut rooms: Vec<_> = draft.brokers.iter().map(|broker| broker.room.clone()).collect();
    drain::brokers(&mut draft, &mut unplaced);
    if let Some(Job::Raise { factor, topics }) = &goal.job {
        raise::replicas(&mut draft, *factor, topics, &mut unplaced);
    }
    let drained = draft.clone();
    fill::replicas(&mut draft);
    fill::leaders(&mut draft);
    if goal.job == Some(Job::Balance) {
        for kind in [Kind::Data, Kind::Tiny] {
            balance::replicas(&mut draft, kind, &goal.fullest_first[kind as usize]);
        }
        balance::leaders(&mut draft);
    }
    let unread = (0..layout.partitions.len()).filter(|&at| layout.min_insync.is_unread(&layout.partitions[at]));
    let unread = Vec::from_iter(unread);
    if goal.spreads() && !unread.is_empty() {
        unplaced.insert(drain::Cause::Unread, unread);
    }

    let mut placement = Placement { unplaced: drain::sentences(layout, &unplaced), ..Placement::default() };
    let (mut reordered, mut left) = (Vec::new(), BTreeSet::new());
    for &partition in draft.largest_first.iter().filter(|&&partition| draft.is_changed[partition]) {
        let before = &layout.partitions[partition];
        let is_added = |at: &&usize| !before.replicas.contains(&draft.brokers[**at].id);
        // The order of the moves decides which directory gets a replica, and a fill plans in another order. A later
        // plan tries again what does not fit in this one.
        let lists = [&draft, &drained].into_iter().filter(|it| it.is_changed[partition]);
        let fits = |list: &&Vec<usize>| list.iter().filter(is_added).all(|&at| rooms[at].fits(before.bytes));
        let Some(list) = lists.map(|it| &it.replicas[partition]).find(fits) else { continue };
        let to: Vec<_> = list.iter().map(|&at| draft.brokers[at].id).collect();
        list.iter().filter(is_added).for_each(|&at| rooms[at].add(before.bytes));
        for (room, broker) in rooms.iter_mut().zip(&draft.brokers) {
            room.loses_replica |= before.replicas.contains(&broker.id) && !to.contains(&broker.id);
        }
        let copies = list.iter().filter(is_added).count() as u64;
        left.extend(before.replicas.iter().filter(|id| !to.contains(id)).map(|&id| (partition, id)));
        placement.bytes += copies * before.bytes;
        if copies > 0 { &mut placement.moves } else { &mut reordered }.push(Move::Replicas { partition, to });
    }
    placement.moves.append(&mut reordered);
    // These come last, because Kafka may create a new replica in a directory that is being removed.
    for (partition, broker, to) in inside.into_iter().filter(|it| !left.contains(&(it.0, it.1))) {
        placement.bytes += layout.partitions[partition].bytes;
        placement.moves.push(Move::Directory { partition, broker, to });
    }
    placement
}

/// The sentence about the partitions that a fill or a balance leaves where they are, if there are any.
pub fn skipped(layout: &Layout, goal: &Goal) -> Option<String> {
    let is_skipped = |&at: &usize| {
        let it = &layout.partitions[at];
        layout.min_insync.is_blocked_by_copy(it) && !it.replicas.iter().any(|id| goal.drain.contains(id))
    };
    let skipped = Vec::from_iter((0..layout.partitions.len()).filter(is_skipped));
    if skipped.is_empty() || !goal.spreads() {
        return None;
    }
    drain::sentences(layout, &[(drain::Cause::MinInsync, skipped)].into()).pop()
}
