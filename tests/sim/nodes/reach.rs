//! What stays out of reach. Each exception to an invariant about lost disks is named here, and the schedules count them.

use kafka_node_core::start_guard::start::{Danger, Endangered};

use crate::broker_id;

use super::kafka::metadata::{MetadataLog, node_of};
use super::world::World;

/// How a replica has lost records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Its directory is gone, or the node knows that it is older.
    Disk,
    /// The same, but its broker was released while the partition had a leader.
    CatchesUp,
    PageCache,
    UnnoticedRestore,
    Unchecked,
}

impl Loss {
    pub fn notice(&mut self) {
        if *self == Loss::UnnoticedRestore {
            *self = Loss::Disk;
        }
    }
}

/// Why a leader may lack acknowledged records that another disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excuse {
    /// A power cut took them from the leader's page cache. Nothing on its disks shows that it ever had them.
    PageCache,
    /// The leader's disk has returned to a snapshot, and nothing shows that: the snapshot is only seconds old, or
    /// `state_dir` has returned with it. In that case only a KRaft quorum can tell, if it exists before the start and
    /// the snapshot is two minutes old.
    UnnoticedRestore,
    /// The topic allows Kafka to elect a replica that is behind. So is one that was emptied and is still catching up.
    UncleanElection,
    /// kafka-node was denied the metadata, and the disks did not prove a loss. The broker might have been new.
    Unchecked,
}

/// The excuse of a new leader that had this `loss`.
pub fn excuse(loss: Option<Loss>, is_unclean: bool) -> Option<Excuse> {
    match loss {
        Some(Loss::PageCache) => Some(Excuse::PageCache),
        Some(Loss::UnnoticedRestore) => Some(Excuse::UnnoticedRestore),
        Some(Loss::CatchesUp) | None => is_unclean.then_some(Excuse::UncleanElection),
        Some(Loss::Unchecked) => Some(Excuse::Unchecked),
        Some(Loss::Disk) => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    Healthy,
    /// The metadata exists, but too few voters are left. The operator runs `recover`, and the schedule goes on.
    LostQuorum,
    /// No member has the last change, or a quorum has formed without it.
    LostMetadata,
    /// Each waiting broker has records that another one has lost. Kafka elects whichever starts first, so the way out
    /// is to copy a partition's directory by hand.
    EachHasWhatAnotherLost,
    /// A start or an election would lose nothing, but a waiting broker does not tell the end of a replica that it has
    /// not lost, and that the metadata shows with a leader.
    IntactReplicaUntold,
    /// The same in a secured cluster, where a waiting broker tells nothing.
    SecuredAndUntold,
    /// Only in a twin: an action that only reports would have healed the cluster.
    Unhealed,
}

impl World {
    /// Whether it is certain that the cluster's quorum does not return.
    pub fn lost_quorum(&self) -> Option<Ending> {
        let latest = self.latest.as_ref()?;
        let is_alive = |node: usize| !self.hosts[node].is_dead;
        let has_data = |node: usize| is_alive(node) && self.member_log(node).is_some();
        if self.quorum.is_older || self.members_with_latest().next().is_none() {
            return Some(Ending::LostMetadata);
        }
        // A member without data starts only if there is a quorum, or if all others respond.
        let may_vote = |node: usize| has_data(node) || (0..self.cluster.voters).all(is_alive);
        let can_elect = self.is_majority(|node| may_vote(node) && self.votes(node, Some(&latest.image)));
        (!can_elect && self.quorum.leader.is_none()).then_some(Ending::LostQuorum)
    }

    fn members_with_latest(&self) -> impl Iterator<Item = usize> {
        let has_latest =
            |node: &usize| self.member_log(*node).zip(self.latest.as_ref()).is_some_and(|(log, it)| log.contains(it));
        self.living().filter(has_latest)
    }

    /// The copies that a quorum with this `log` passes over, although one of its members could know of them.
    ///
    /// Members that have data are not compared with each other, so those that have returned to a snapshot may outvote
    /// the others.
    pub fn passed_over(&self, log: &MetadataLog) -> Vec<String> {
        let listening = (0..self.cluster.voters).filter(|node| self.listens(*node));
        let heard = |node: usize| self.hosts[node].member.as_ref()?.heard.as_ref();
        let is_empty = log.last.image.partitions.is_empty();
        let mut copies = Vec::new();
        for broker in listening.clone().filter_map(heard).flat_map(|it| &it.brokers) {
            if (is_empty && broker.has_partitions) || broker.committed.as_ref().is_some_and(|it| !log.contains(it)) {
                copies.push(format!("the broker of node{}", broker.node + 1));
            }
        }
        let have_data = self.is_majority(|node| self.listens(node) && self.member_log(node).is_some());
        if !have_data {
            copies.extend(self.members_with_latest().map(|node| format!("the member of node{}", node + 1)));
        }
        copies
    }

    /// Whether the guard has a reason to hold back this broker. Besides a damaged disk, that is a topic created
    /// while the broker was down, which it cannot tell from a deleted directory, or a lone leader's old log.
    pub fn may_be_held(&self, node: usize, is_read: bool) -> bool {
        let (it, Some(latest)) = (&self.hosts[node], &self.latest) else { return true };
        // A broker without any replica looks like a new one.
        if !self.is_combined(node) && !it.machine.has_partitions() && !is_read {
            return true;
        }
        let mut partitions = latest.image.partitions.iter().enumerate();
        let lacks_new_topic = partitions.any(|(index, partition)| {
            partition.state.replicas.contains(&broker_id(node)) && it.machine.log(index).is_none()
        });
        it.was_damaged || it.was_misled || lacks_new_topic || self.quorum.is_older || latest.image.partitions.is_empty()
    }

    /// Why brokers wait for each other, if each one that does not serve waits for another such broker.
    pub fn deadlock(&self) -> Option<Ending> {
        let endangered = |node: usize| match &self.hosts[node].guard.danger {
            Some(Danger::WouldLead(all)) => &all[..],
            _ => &[],
        };
        let end = |node: usize, it: &Endangered| self.hosts[node].machine.end(it.partition.1 as usize);
        let waits_for = |node: usize, is_fuller: bool| {
            endangered(node).iter().any(|it| {
                let mut held = it.fuller.iter().map(|other| node_of(*other)).filter(|it| !endangered(*it).is_empty());
                held.any(|other| {
                    let is_fullest = self.living().all(|third| !self.serves(third) || end(third, it) < end(other, it));
                    !is_fuller || (end(other, it) > end(node, it) && is_fullest)
                })
            })
        };
        let waiting: Vec<usize> = self.living().filter(|node| !self.serves(*node)).collect();
        if waiting.is_empty() || !waiting.iter().all(|node| waits_for(*node, false)) {
            None
        } else if waiting.iter().all(|node| waits_for(*node, true)) {
            Some(Ending::EachHasWhatAnotherLost)
        } else {
            Some(if self.cluster.is_secured { Ending::SecuredAndUntold } else { Ending::IntactReplicaUntold })
        }
    }
}
