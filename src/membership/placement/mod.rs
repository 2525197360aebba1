//! Plans which replicas move where.
//!
//! A plan is not stored: its first moves run, and the rest is planned again. That ends, because every move takes a
//! replica off a broker or directory that leaves, or takes a replica or a leader from an old broker to a new one.
//! Absent on purpose: moves between old brokers.

mod draft;
mod drain;
mod fill;
mod layout;
mod room;

use draft::Draft;
pub use layout::{Broker, Directory, Goal, Layout, Move, Partition, Placement, Space};

/// The moves that reach `goal`. A fill takes what it can get, so it adds nothing to [`Placement::unplaced`].
pub fn plan(layout: &Layout, goal: &Goal) -> Placement {
    let mut draft = Draft::new(layout, goal);
    let mut unplaced = drain::Unplaced::new();
    // What must move gets the room first.
    let inside = drain::directories(&mut draft, goal, &mut unplaced);
    drain::brokers(&mut draft, &mut unplaced);
    fill::replicas(&mut draft);
    fill::leaders(&mut draft);

    let mut placement = Placement { unplaced: drain::sentences(layout, &unplaced), ..Placement::default() };
    let ids = |partition: usize| draft.replicas[partition].iter().map(|&at| draft.brokers[at].id).collect::<Vec<_>>();
    let mut reordered = Vec::new();
    for &partition in draft.largest_first.iter().filter(|&&partition| draft.is_changed[partition]) {
        let (before, to) = (&layout.partitions[partition], ids(partition));
        let copies = to.iter().filter(|id| !before.replicas.contains(id)).count() as u64;
        placement.bytes += copies * before.bytes;
        if copies > 0 { &mut placement.moves } else { &mut reordered }.push(Move::Replicas { partition, to });
    }
    placement.moves.append(&mut reordered);
    // These come last, because Kafka may create a new replica in a directory that is being removed.
    for (partition, broker, to) in inside {
        if ids(partition).contains(&broker) {
            placement.bytes += layout.partitions[partition].bytes;
            placement.moves.push(Move::Directory { partition, broker, to });
        }
    }
    placement
}
