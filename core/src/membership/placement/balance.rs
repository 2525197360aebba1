//! Evens out the brokers: their bytes, their tiny partitions, and their preferred leaders.
//!
//! The moves end however the topics grow. A replica moves only forward in an order of the brokers that is fixed when
//! the job begins, and each change of a leader in a plan lowers the sum of the squared numbers of leaders.

use std::cmp::Reverse;

use super::draft::{Draft, Kind};
use super::fill::{self, Gap, LEAST_GAIN, Round};
use super::layout::{Goal, Layout};
use crate::model::BrokerId;

/// Two brokers are level if they differ by at most this many percent of the share. That is below [`LEAST_GAIN`], so
/// sizes that drift after the job do not make the cluster uneven at once.
const LEVEL: u64 = 2;

/// The goal that evens out `layout`, or `None` if no broker would gain or lose [`LEAST_GAIN`] percent of its share.
pub fn uneven(layout: &Layout, mut goal: Goal) -> Option<Goal> {
    let before = Draft::new(layout, &goal);
    let mut after = before.clone();
    for kind in [Kind::Data, Kind::Tiny] {
        let load = |draft: &Draft<'_>, at: usize| draft.brokers[at].load[kind as usize];
        let mut order: Vec<usize> = (0..before.brokers.len()).filter(|&at| before.brokers[at].is_target).collect();
        order.sort_by_key(|&at| Reverse(load(&before, at)));
        let (mut trial, least) = (after.clone(), before.share[kind as usize] / 100 * LEAST_GAIN);
        let ids: Vec<BrokerId> = order.iter().map(|&at| before.brokers[at].id).collect();
        replicas(&mut trial, kind, &ids);
        if order.iter().any(|&at| load(&trial, at).abs_diff(load(&before, at)) > least) {
            (after, goal.fullest_first[kind as usize]) = (trial, ids);
        }
    }
    leaders(&mut after);
    let least = before.leader_share * LEAST_GAIN as usize / 100;
    let has_gain = before.brokers.iter().zip(&after.brokers).any(|(a, b)| a.leaders.abs_diff(b.leaders) > least);
    (has_gain || goal.fullest_first.iter().any(|order| !order.is_empty())).then_some(goal)
}

pub fn replicas(draft: &mut Draft<'_>, kind: Kind, fullest_first: &[BrokerId]) {
    let rank: Vec<_> = draft.brokers.iter().map(|it| fullest_first.iter().position(|id| *id == it.id)).collect();
    let takers: Vec<usize> = (0..rank.len()).filter(|&at| rank[at].is_some() && draft.brokers[at].is_target).collect();
    let level = draft.share[kind as usize] / 100 * LEVEL;
    fill::spread(draft, kind, &takers, |round, Gap { from, to, gap, lack, surplus }| match round {
        _ if gap <= level || rank[from].is_none() || rank[from] >= rank[to] => 0,
        Round::Surplus => lack.min(surplus),
        // Racks or a huge partition can keep both brokers away from the share.
        Round::Level => gap / 2,
        // The copy must at least halve the gap.
        Round::Nearest => gap / 4 * 3,
    });
}

/// Reorders replicas, which copies nothing. Brokers of one rack share no partition, so a third broker may have to take
/// a leader from one and give another leader to the other.
pub fn leaders(draft: &mut Draft<'_>) {
    let (mut offers, level) = (fill::leader_offers(draft, |_, _| true), draft.leader_share * LEVEL as usize / 100);
    let (mut brokers, mut steps) = (Vec::from_iter(0..draft.brokers.len()), vec![0; draft.replicas.len()]);
    let moves_anyway = draft.is_changed.clone();
    for step in 1.. {
        let has = |at: usize| draft.brokers[at].leaders;
        brokers.sort_by_key(|&at| has(at));
        let offer = brokers.iter().find_map(|&to| {
            let mut fuller = brokers.iter().rev().take_while(|&&from| has(from) > has(to) + level.max(1));
            // A partition gets at most one new leader in a plan.
            fuller.find_map(|&from| {
                std::iter::from_fn(|| offers[to][from].pop()).find(|it| steps[it.2] == 0).map(|it| (it.2, to))
            })
        });
        let Some((partition, to)) = offer else { break };
        steps[partition] = step;
        draft.prefer(partition, to);
    }
    // Only the first moves of a plan may run, so they keep the order in which each was a gain.
    draft.largest_first.sort_by_key(|&partition| if moves_anyway[partition] { 0 } else { steps[partition] });
}
