//! Adds replicas to the partitions that have fewer than a replication factor. The present replicas keep their places.

use super::draft::Draft;
use super::drain::{Cause, Unplaced};

/// `topics` is empty for all topics.
pub fn replicas(draft: &mut Draft<'_>, factor: usize, topics: &[String], unplaced: &mut Unplaced) {
    for partition in draft.largest_first.clone() {
        let topic = &draft.layout.partitions[partition].topic;
        let is_meant = topics.is_empty() || topics.contains(topic);
        if is_meant && draft.replicas[partition].len() < factor {
            match additions(draft, partition, factor) {
                Ok(added) => added.into_iter().for_each(|to| draft.add(partition, to)),
                Err(cause) => unplaced.entry(cause).or_default().push(partition),
            }
        }
    }
}

/// All the replicas that the partition lacks, or none.
fn additions(draft: &Draft<'_>, partition: usize, factor: usize) -> Result<Vec<usize>, Cause> {
    let (brokers, mut replicas) = (&draft.brokers, draft.replicas[partition].clone());
    let (present, (kind, _)) = (replicas.len(), draft.weight(partition));
    let mut open: Vec<usize> =
        (0..brokers.len()).filter(|at| brokers[*at].is_target && !replicas.contains(at)).collect();
    if present + open.len() < factor {
        return Err(Cause::Closed(factor));
    } else if !draft.has_leader(partition) {
        return Err(Cause::Leader);
    }
    draft.check_copy(partition)?;
    while replicas.len() < factor {
        let in_rack = |at: usize| replicas.iter().filter(|&&it| brokers[it].rack == brokers[at].rack).count();
        // A full disk or a closed broker in the last unused rack is a reason to refuse: no later job would add that rack.
        let has_new_rack = open.iter().any(|&at| in_rack(at) == 0);
        let mut unused = (0..brokers.len()).filter(|&at| brokers[at].is_up && !brokers[at].leaves && in_rack(at) == 0);
        if !has_new_rack && let Some(rack) = unused.find_map(|at| brokers[at].rack) {
            return Err(Cause::ClosedRack(rack.to_owned()));
        }
        let suits = |&at: &usize| (in_rack(at) == 0 || !has_new_rack) && brokers[at].room.fits(draft.bytes(partition));
        let rank = |&at: &usize| (in_rack(at), brokers[at].load[kind as usize]);
        let to = open.iter().copied().filter(suits).min_by_key(rank).ok_or(Cause::Room)?;
        open.retain(|&at| at != to);
        replicas.push(to);
    }
    Ok(replicas.split_off(present))
}
