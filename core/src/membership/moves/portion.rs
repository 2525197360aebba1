//! Which moves of the batch start now. A broker creates logs and takes leaders over one after the other, and clients
//! wait for a partition whose turn has not come.

use std::collections::BTreeMap;

use crate::model::BrokerId;

use super::batch::set;
use super::{Observed, Transfer};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// The broker has an old or a new replica.
    Replica,
    /// The move removes the leader, so Kafka makes this broker the leader at its end.
    Heir,
}

impl Part {
    /// The number of moves in which one broker has this part at a time. With ZooKeeper each takes the brokers much
    /// longer, and the controller ends them one after the other anyway.
    fn most(self, observed: &Observed) -> usize {
        let most = match self {
            Part::Replica => 100,
            Part::Heir => 50,
        };
        if observed.uses_zookeeper { most / 2 } else { most }
    }
}

/// The `pending` moves that are ready, and for which their brokers have time beside the `running` ones.
pub(super) fn portion<'a>(
    pending: &[&'a Transfer],
    running: &[&Transfer],
    observed: &Observed,
    is_ready: impl Fn(&Transfer) -> bool,
) -> Vec<&'a Transfer> {
    let mut starts = Vec::from_iter(pending.iter().copied().filter(|it| is_ready(it)));
    keep_within(&mut starts, running, |it| parts(it, observed), |(_, part), moves| moves <= part.most(observed));
    starts
}

/// Removes the moves from `pending` that exceed a limit, after the `running` ones and those before them. A move counts
/// once for each thing that it `uses`.
pub(super) fn keep_within<T: Copy + Ord>(
    pending: &mut Vec<&Transfer>,
    running: &[&Transfer],
    uses: impl Fn(&Transfer) -> Vec<T>,
    allows: impl Fn(T, usize) -> bool,
) {
    let mut counts = BTreeMap::<T, usize>::new();
    running.iter().flat_map(|it| uses(it)).for_each(|it| *counts.entry(it).or_default() += 1);
    pending.retain(|transfer| {
        let used = uses(transfer);
        let fits = used.iter().all(|it| allows(*it, counts.get(it).unwrap_or(&0) + 1));
        used.into_iter().filter(|_| fits).for_each(|it| *counts.entry(it).or_default() += 1);
        fits
    });
}

/// The `waiting` moves that are throttled in advance: one portion, first those that lack nothing else.
pub(super) fn next_portion<'a>(
    waiting: &[&'a Transfer],
    due: &[&Transfer],
    observed: &Observed,
    is_ready: impl Fn(&Transfer) -> bool,
) -> Vec<&'a Transfer> {
    let mut waiting = waiting.to_vec();
    waiting.sort_by_cached_key(|it| (!due.contains(it), !is_ready(it)));
    portion(&waiting, &[], observed, |_| true)
}

fn parts(transfer: &Transfer, observed: &Observed) -> Vec<(BrokerId, Part)> {
    match transfer {
        Transfer::Directory { broker, .. } => vec![(*broker, Part::Replica)],
        Transfer::Replicas { from, to, .. } => {
            let leader = transfer.partition(observed).and_then(|it| it.leader);
            let heir = to.first().filter(|_| leader.is_some_and(|it| !to.contains(&it)));
            let up = (&set(from) | &set(to)).into_iter().filter(|it| observed.is_up(*it));
            up.map(|it| (it, Part::Replica)).chain(heir.map(|it| (*it, Part::Heir))).collect()
        }
    }
}
