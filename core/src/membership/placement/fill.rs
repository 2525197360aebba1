//! Gives new brokers their share of the replicas and of the preferred leaders.

use std::cmp::Reverse;

use super::draft::{Draft, Kind};
use crate::model::Rng;

/// A fill must bring a broker closer to its share by this many percent of the share. It then goes all the way, so sizes
/// that drift afterwards cause no further moves.
pub const LEAST_GAIN: u64 = 5;

/// Each round allows heavier replicas than the one before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// The old broker keeps its share.
    Surplus,
    /// The old broker keeps as much as the new one has. With racks, that can be less than the share.
    Level,
    /// The new broker may pass its share, if it ends closer to it.
    Nearest,
}

/// How the loads of two brokers differ.
pub struct Gap {
    pub from: usize,
    pub to: usize,
    /// What `from` has more than `to`.
    pub gap: u64,
    /// What `to` has less than the share.
    pub lack: u64,
    /// What `from` has more than the share.
    pub surplus: u64,
}

pub fn replicas(draft: &mut Draft<'_>) {
    for kind in [Kind::Data, Kind::Tiny] {
        let share = draft.share[kind as usize];
        let mut new: Vec<usize> = (0..draft.brokers.len()).filter(|&at| draft.brokers[at].is_new).collect();
        new.retain(|&at| draft.brokers[at].load[kind as usize] < share);
        while !new.is_empty() {
            let (mut trial, count) = (draft.clone(), new.len());
            let gains = spread(&mut trial, kind, &new, |round, Gap { gap, lack, surplus, .. }| match round {
                Round::Surplus => lack.min(surplus),
                Round::Level => lack.min(gap / 2),
                Round::Nearest => gap.min(2 * lack).saturating_sub(1),
            });
            new.retain(|&at| gains[at] > share / 100 * LEAST_GAIN);
            if new.len() == count {
                *draft = trial;
                break;
            }
        }
    }
}

/// Moves replicas from the fullest old broker to the emptiest of `new`. `limit` is the most that such a replica may
/// weigh. Returns how much each broker gained.
pub fn spread(draft: &mut Draft<'_>, kind: Kind, new: &[usize], limit: impl Fn(Round, Gap) -> u64) -> Vec<u64> {
    let (share, targets, count) = (draft.share[kind as usize], draft.targets(), draft.brokers.len());
    let load = |draft: &Draft<'_>, at: usize| draft.brokers[at].load[kind as usize];
    let (mut offers, mut gains) = (vec![Vec::new(); count], vec![0; count]);
    for &partition in &draft.largest_first {
        let (its_kind, weight) = draft.weight(partition);
        if its_kind == kind && draft.check_copy(partition).is_ok() && is_movable(draft, partition) {
            let old = draft.replicas[partition].iter().filter(|&&at| !draft.brokers[at].is_new);
            old.for_each(|&at| offers[at].push((weight, partition)));
        }
    }
    for round in [Round::Surplus, Round::Level, Round::Nearest] {
        if round == Round::Nearest {
            offers.iter_mut().for_each(|list| list.reverse());
        }
        // A new broker reads each list three times, and is less selective each time. The limit only falls, so a round
        // never has to look back.
        let cursor = |from: usize| {
            let list = &offers[from];
            (from, (0..3).flat_map(move |pass| list.iter().map(move |&(weight, partition)| (pass, weight, partition))))
        };
        let mut open: Vec<(usize, Vec<_>)> = new.iter().map(|&to| (to, (0..count).map(cursor).collect())).collect();
        while let Some(emptiest) = (0..open.len()).min_by_key(|&at| load(draft, open[at].0)) {
            let (to, sources) = (open[emptiest].0, &mut open[emptiest].1);
            let Some(fullest) = (0..sources.len()).min_by_key(|&at| Reverse(load(draft, sources[at].0))) else {
                open.remove(emptiest);
                continue;
            };
            let from = sources[fullest].0;
            let (lack, gap) =
                (share.saturating_sub(load(draft, to)), load(draft, from).saturating_sub(load(draft, to)));
            let limit = limit(round, Gap { from, to, gap, lack, surplus: load(draft, from).saturating_sub(share) });
            let passes_leader =
                draft.brokers[from].leaders > draft.leader_share && draft.brokers[to].leaders < draft.leader_share;
            let suits = |&(pass, weight, partition): &(u8, u64, usize)| {
                weight <= limit
                    && (pass > 1 || passes_leader || draft.replicas[partition][0] != from)
                    && (pass > 0 || is_sample(draft, partition, to, targets))
                    && is_allowed(draft, partition, from, to)
            };
            let is_hopeless = offers[from].first().min(offers[from].last()).is_none_or(|lightest| lightest.0 > limit);
            if let Some((_, weight, partition)) = if is_hopeless { None } else { sources[fullest].1.find(suits) } {
                gains[to] += weight.min(gap.min(2 * lack).saturating_sub(weight));
                draft.replace(partition, from, to);
            } else {
                drop(sources.remove(fullest));
            }
        }
    }
    gains
}

/// Whether the partition is in the broker's even part of its topic. A broker that took only the cluster's largest
/// partitions would have the busiest ones, and too few for its share of the leaders. The answer does not depend on
/// sizes or on earlier moves, so every plan makes the same choice.
fn is_sample(draft: &Draft<'_>, partition: usize, to: usize, targets: usize) -> bool {
    let it = &draft.layout.partitions[partition];
    let start = it.topic.bytes().fold(0, |hash: u64, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let turn = Rng::new(start).below(targets as u64) as usize + it.index.unsigned_abs() as usize + to;
    turn % targets < it.replicas.len()
}

fn is_movable(draft: &Draft<'_>, partition: usize) -> bool {
    // A drained partition may have lost its leader from the list.
    let is_online = draft.is_changed[partition] || draft.has_leader(partition);
    // Other replicas that lag will catch up, so they must not end the fill.
    let it = &draft.layout.partitions[partition];
    let is_lost = |at: usize| {
        let broker = &draft.brokers[at];
        broker.is_impaired && it.replicas.contains(&broker.id) && !it.in_sync.contains(&broker.id)
    };
    is_online && draft.replicas[partition].iter().all(|&at| draft.brokers[at].is_target && !is_lost(at))
}

fn is_allowed(draft: &Draft<'_>, partition: usize, from: usize, to: usize) -> bool {
    let (replicas, rack) = (&draft.replicas[partition], |at: usize| draft.brokers[at].rack);
    let in_rack = |at: usize| replicas.iter().filter(|&&it| it != from && rack(it) == rack(at)).count();
    // Two and two replicas survive the loss of a rack with `min.insync.replicas=2`; three and one do not.
    let stays_spread = || in_rack(to) <= in_rack(from) && (rack(to).is_some() || in_rack(from) > 0);
    !replicas.contains(&to)
        && replicas.contains(&from)
        && (rack(from).is_none() || stays_spread())
        && draft.brokers[to].room.fits(draft.bytes(partition))
}

/// For each new and each old leader that `may_pass` allows, the partitions that could change so, the best one last.
pub fn leader_offers(draft: &Draft<'_>, may_pass: impl Fn(usize, usize) -> bool) -> Vec<Vec<Vec<(bool, u64, usize)>>> {
    let mut offers = vec![vec![Vec::new(); draft.brokers.len()]; draft.brokers.len()];
    for (partition, replicas) in draft.replicas.iter().enumerate() {
        for &to in replicas.iter().skip(1).filter(|&&to| may_pass(replicas[0], to) && is_movable(draft, partition)) {
            // A scrambled order favours no topic and no size.
            let order = Rng::new(partition as u64).next_u64();
            offers[to][replicas[0]].push((draft.is_changed[partition], order, partition));
        }
    }
    offers.iter_mut().flatten().for_each(|list| list.sort_unstable());
    offers
}

/// Takes preferred leaders from the old brokers that have the most, if possible of partitions that move anyway.
pub fn leaders(draft: &mut Draft<'_>) {
    let (share, count) = (draft.leader_share, draft.brokers.len());
    let lacks = |at: usize| draft.brokers[at].is_new && draft.brokers[at].leaders < share;
    let mut offers = leader_offers(draft, |from, to| lacks(to) && !draft.brokers[from].is_new);
    let mut open: Vec<usize> = (0..count).filter(|&to| lacks(to)).collect();
    while let Some(&to) = open.iter().min_by_key(|&&to| draft.brokers[to].leaders) {
        let has = |at: usize| draft.brokers[at].leaders;
        let best = (0..count)
            .filter(|&from| has(to) < share && has(from) > has(to) + 1)
            .filter_map(|from| Some((offers[to][from].last()?.0 && has(from) > share + 1, has(from), from)))
            .max();
        match best.and_then(|(.., from)| Some((from, offers[to][from].pop()?.2))) {
            Some((from, partition)) if draft.replicas[partition][0] == from => draft.prefer(partition, to),
            // Another new broker took this one.
            Some(_) => {}
            None => open.retain(|&at| at != to),
        }
    }
}
