//! The replicas that must move: those on brokers that leave, and those in directories that are removed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::draft::Draft;
use super::layout::{Goal, Layout};
use super::room::KEEP_FREE;
use crate::model::BrokerId;

/// The number of partitions that a sentence names.
const NAMED: usize = 3;

/// The partitions that cannot move, by cause.
pub type Unplaced = BTreeMap<Cause, Vec<usize>>;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Cause {
    #[error(
        "the replication factor is {factor}, but the cluster would have only {staying} broker{}; add a broker, or \
         lower the replication factor",
        if *.staying == 1 { "" } else { "s" }
    )]
    Brokers { factor: usize, staying: usize },
    #[error("fewer than {0} brokers can have a replica; the others are cordoned, left empty, or have an offline disk")]
    Closed(usize),
    #[error("the rack {0} needs a replica, but its brokers are cordoned, left empty, or have an offline disk")]
    ClosedRack(String),
    #[error("broker {0} is needed, but is not running; start it")]
    Stopped(BrokerId),
    #[error(
        "the replicas are in {0} racks, but the running brokers that stay are in fewer; add a broker in another rack"
    )]
    Racks(usize),
    #[error("no suitable broker would keep {KEEP_FREE}% of its disk free; add a broker or a disk, or delete data")]
    Room,
    #[error(
        "there is no leader to copy from; start or replace the broker that had the last in-sync replica, or \
         delete the topic; with ZooKeeper, a deletion waits for that broker too"
    )]
    Leader,
    #[error(
        "the topic has fewer replicas than min.insync.replicas, so a copy would block its consumers and its writes \
         with acks=all; lower that setting to its number of replicas, and restore it after the moves: \
         kafka-configs.sh --alter --topic NAME --add-config min.insync.replicas=N"
    )]
    MinInsync,
    #[error("min.insync.replicas could not be read; if that lasts, grant kafka-node DescribeConfigs on the topic")]
    Unread,
    #[error(
        "no other log directory of broker {0} would keep {KEEP_FREE}% of its disk free; add a disk, or delete data"
    )]
    Directory(BrokerId),
    #[error(
        "broker {0} has begun a copy to {1}, which would not keep {KEEP_FREE}% of its disk free; delete data, or \
         cancel the copy with kafka-reassign-partitions.sh by moving the replica to its present directory; before \
         Kafka 4.2, restart the broker after that (KAFKA-19458)"
    )]
    Arriving(BrokerId, String),
}

pub fn brokers(draft: &mut Draft<'_>, unplaced: &mut Unplaced) {
    for partition in draft.largest_first.clone() {
        if draft.replicas[partition].iter().any(|&at| draft.brokers[at].leaves) {
            match replacements(draft, partition) {
                Ok(pairs) => pairs.into_iter().for_each(|(from, to)| draft.replace(partition, from, to)),
                Err(cause) => unplaced.entry(cause).or_default().push(partition),
            }
        }
    }
}

/// A target for every replica that leaves, or for none: Kafka refuses a list that has a cordoned broker.
fn replacements(draft: &Draft<'_>, partition: usize) -> Result<Vec<(usize, usize)>, Cause> {
    let (brokers, replicas) = (&draft.brokers, &draft.replicas[partition]);
    let (leaving, mut kept): (Vec<usize>, Vec<usize>) = replicas.iter().partition(|&&at| brokers[at].leaves);
    let others = (0..brokers.len()).filter(|at| !brokers[*at].leaves && !replicas.contains(at));
    let (targets, mut stopped): (Vec<usize>, Vec<usize>) = others.partition(|&at| brokers[at].is_up);
    stopped.retain(|&at| draft.layout.brokers.contains_key(&brokers[at].id));
    if targets.len() + stopped.len() < leaving.len() {
        return Err(Cause::Brokers { factor: replicas.len(), staying: kept.len() + targets.len() + stopped.len() });
    } else if targets.len() < leaving.len() {
        return Err(Cause::Stopped(brokers[stopped[0]].id));
    } else if !draft.has_leader(partition) {
        return Err(Cause::Leader);
    }
    draft.check_copy(partition)?;
    let (known, reachable) = (draft.racks(replicas).len(), draft.racks(&[&kept[..], &targets[..]].concat()).len());
    if reachable < known {
        return Err(Cause::Racks(known));
    }
    // The rack of a stopped broker is unknown. Assume that a dead one had a rack of its own. Beside one that stays,
    // only the rack of the replaced replica is certain to lose nothing.
    let needed = reachable.min(known + leaving.iter().filter(|&&at| !brokers[at].is_up).count());
    let is_uncertain = kept.iter().any(|&at| !brokers[at].is_up);
    let (kind, weight) = draft.weight(partition);
    let mut pairs = Vec::new();
    for from in leaving {
        let racks = draft.racks(&kept);
        let suits = |at: &usize| {
            let is_spread = racks.len() >= needed || brokers[*at].rack.is_some_and(|rack| !racks.contains(rack));
            is_spread && !kept.contains(at) && brokers[*at].room.fits(draft.bytes(partition))
        };
        let rank = |at: &usize| {
            let (broker, load) = (&brokers[*at], brokers[*at].load[kind as usize]);
            let lacks = broker.is_new && load + weight / 2 < draft.share[kind as usize];
            (is_uncertain && broker.rack != brokers[from].rack, broker.is_impaired, !lacks, load, broker.leaders)
        };
        let to = targets.iter().copied().filter(suits).min_by_key(rank).ok_or(Cause::Room)?;
        kept.push(to);
        pairs.push((from, to));
    }
    // The first replica is replaced last, so that all new replicas are candidates for the preferred leader.
    pairs.reverse();
    Ok(pairs)
}

/// Returns the partition, the broker and the new directory of each replica, largest first.
pub fn directories(draft: &mut Draft<'_>, goal: &Goal, unplaced: &mut Unplaced) -> Vec<(usize, BrokerId, String)> {
    let (layout, mut replicas, mut moves) = (draft.layout, Vec::new(), Vec::new());
    for (at, broker) in draft.brokers.iter().enumerate().filter(|(_, broker)| !broker.leaves) {
        let removed: Vec<&String> = goal.directories.iter().filter(|it| it.0 == broker.id).map(|it| &it.1).collect();
        if !removed.is_empty() && !broker.is_up {
            // Any replica of a stopped broker may be in the directory.
            for partition in (0..draft.replicas.len()).filter(|&it| draft.replicas[it].contains(&at)) {
                unplaced.entry(Cause::Stopped(broker.id)).or_default().push(partition);
            }
        }
        let all = layout.brokers.get(&broker.id).into_iter().flat_map(|it| &it.directories);
        let held = all.filter(|it| removed.contains(&&it.path)).flat_map(|it| &it.partitions);
        replicas.extend(held.filter(|&&it| draft.replicas[it].contains(&at)).map(|&it| (it, at)));
    }
    replicas.sort_unstable_by_key(|&(partition, at)| (Reverse(draft.bytes(partition)), partition, at));
    replicas.dedup();
    for (partition, at) in replicas {
        let broker = &mut draft.brokers[at];
        let target = match broker.room.arriving(partition) {
            Some((to, true)) => Ok(to),
            Some((to, false)) => Err(Cause::Arriving(broker.id, to.to_owned())),
            None => broker.room.relocate(layout.partitions[partition].bytes).ok_or(Cause::Directory(broker.id)),
        };
        match target {
            Ok(to) => moves.push((partition, broker.id, to.to_owned())),
            Err(cause) => unplaced.entry(cause).or_default().push(partition),
        }
    }
    moves
}

pub fn sentences(layout: &Layout, unplaced: &Unplaced) -> Vec<String> {
    let sentence = |(cause, partitions): (&Cause, &Vec<usize>)| {
        let named = partitions.iter().take(NAMED).map(|&at| &layout.partitions[at]);
        let names: Vec<String> = named.map(|it| format!("{}-{}", it.topic, it.index)).collect();
        let more =
            if partitions.len() > NAMED { format!(" and {} more", partitions.len() - NAMED) } else { String::new() };
        format!("{}{more} cannot move: {cause}", names.join(", "))
    };
    unplaced.iter().map(sentence).collect()
}
