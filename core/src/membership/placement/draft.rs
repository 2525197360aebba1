//! The layout as it will be after the moves that are planned so far.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::drain::Cause;
use super::layout::{Broker, Goal, Layout};
use super::room::Room;
use crate::model::{BrokerId, MIB};

/// A partition below this size costs nothing to copy, and its size says nothing about its future.
const TINY: u64 = MIB;

/// Partitions with data are spread by their bytes and tiny ones by their number, each kind without regard to the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Data,
    Tiny,
}

impl Kind {
    /// The kind and the weight of a partition of this size.
    pub fn of(bytes: u64) -> (Kind, u64) {
        if bytes < TINY { (Kind::Tiny, TINY) } else { (Kind::Data, bytes) }
    }
}

/// Brokers are named by their index in `brokers`, and partitions by their index in the layout.
#[derive(Clone)]
pub struct Draft<'a> {
    pub layout: &'a Layout,
    pub brokers: Vec<Member<'a>>,
    pub replicas: Vec<Vec<usize>>,
    pub is_changed: Vec<bool>,
    /// The order of the moves.
    pub largest_first: Vec<usize>,
    /// The mean load of the targets after the drain, for each [`Kind`].
    pub share: [u64; 2],
    /// The same for preferred leaders, rounded down.
    pub leader_share: usize,
}

#[derive(Clone)]
pub struct Member<'a> {
    pub id: BrokerId,
    pub rack: Option<&'a str>,
    pub is_up: bool,
    pub leaves: bool,
    /// The broker runs and stays, and no job spares it.
    pub is_target: bool,
    /// A target that is being filled.
    pub is_new: bool,
    /// It has a failed directory, or the operator has cordoned it, so Kafka may refuse it a new replica.
    pub is_impaired: bool,
    /// The weight of its replicas, for each [`Kind`].
    pub load: [u64; 2],
    pub leaders: usize,
    pub room: Room<'a>,
}

impl<'a> Draft<'a> {
    pub fn new(layout: &'a Layout, goal: &Goal) -> Self {
        // A replica can be on a broker that the configuration does not have. That broker counts as stopped.
        static UNKNOWN: Broker =
            Broker { is_up: false, rack: None, directories: Vec::new(), offline: Vec::new(), cordoned: Vec::new() };
        let mut ids: Vec<BrokerId> = layout.brokers.keys().copied().collect();
        let mut index = |id: &BrokerId| {
            ids.binary_search(id).ok().or_else(|| ids.iter().position(|known| known == id)).unwrap_or_else(|| {
                ids.push(*id);
                ids.len() - 1
            })
        };
        let replicas = layout.partitions.iter().map(|it| it.replicas.iter().map(&mut index).collect()).collect();
        let member = |id| {
            let (broker, leaves) = (layout.brokers.get(&id).unwrap_or(&UNKNOWN), goal.drain.contains(&id));
            let is_impaired = !broker.offline.is_empty() || broker.is_cordoned();
            let is_spared = goal.job.is_some() && (is_impaired || goal.spared.contains(&id));
            let (rack, is_up, is_target) =
                (broker.rack.as_deref(), broker.is_up, broker.is_up && !leaves && !is_spared);
            let room = Room::new(layout, broker, |path| goal.directories.iter().any(|it| it.0 == id && it.1 == path));
            let is_new = is_target && goal.fill.contains(&id);
            Member { id, rack, is_up, leaves, is_target, is_new, is_impaired, load: [0; 2], leaders: 0, room }
        };
        let mut sizes: Vec<_> = layout.partitions.iter().map(|it| Reverse(it.bytes)).zip(0..).collect();
        sizes.sort_unstable();
        let mut draft = Draft {
            layout,
            brokers: ids.into_iter().map(member).collect(),
            replicas,
            is_changed: vec![false; sizes.len()],
            largest_first: sizes.into_iter().map(|(_, partition)| partition).collect(),
            share: [0; 2],
            leader_share: 0,
        };
        for partition in 0..draft.replicas.len() {
            let (kind, weight) = draft.weight(partition);
            for (position, &at) in draft.replicas[partition].iter().enumerate() {
                draft.brokers[at].load[kind as usize] += weight;
                draft.brokers[at].leaders += usize::from(position == 0);
            }
        }
        let (targets, shared) = (draft.targets().max(1), draft.brokers.iter().filter(|it| it.is_target || it.leaves));
        draft.share = [0, 1].map(|kind| shared.clone().map(|it| it.load[kind]).sum::<u64>() / targets as u64);
        draft.leader_share = shared.map(|it| it.leaders).sum::<usize>() / targets;
        draft
    }

    pub fn targets(&self) -> usize {
        self.brokers.iter().filter(|broker| broker.is_target).count()
    }

    pub fn bytes(&self, partition: usize) -> u64 {
        self.layout.partitions[partition].bytes
    }

    pub fn weight(&self, partition: usize) -> (Kind, u64) {
        Kind::of(self.bytes(partition))
    }

    /// A new replica copies from the leader.
    pub fn has_leader(&self, partition: usize) -> bool {
        let leader = self.layout.partitions[partition].leader;
        self.replicas[partition].iter().any(|&at| Some(self.brokers[at].id) == leader && self.brokers[at].is_up)
    }

    /// Fails if a new replica could block the partition. Every kind of move between brokers asks this.
    pub fn check_copy(&self, partition: usize) -> Result<(), Cause> {
        let (it, min_insync) = (&self.layout.partitions[partition], &self.layout.min_insync);
        let is_dead = |&at: &usize| self.brokers[at].leaves && !self.brokers[at].is_up;
        // With too few replicas it is blocked already, and only the move ends that.
        if self.replicas[partition].iter().any(is_dead) {
            Ok(())
        } else if min_insync.is_unread(it) {
            Err(Cause::Unread)
        } else if min_insync.is_blocked_by_copy(it) {
            Err(Cause::MinInsync)
        } else {
            Ok(())
        }
    }

    /// The racks that these brokers are known to be in.
    pub fn racks(&self, brokers: &[usize]) -> BTreeSet<&'a str> {
        brokers.iter().filter_map(|&at| self.brokers[at].rack).collect()
    }

    /// Gives the partition a further replica, as its last one.
    pub fn add(&mut self, partition: usize, to: usize) {
        self.receive(partition, to);
        self.replicas[partition].push(to);
    }

    fn receive(&mut self, partition: usize, to: usize) {
        let ((kind, weight), bytes) = (self.weight(partition), self.bytes(partition));
        self.brokers[to].load[kind as usize] += weight;
        self.brokers[to].room.add(bytes);
        self.is_changed[partition] = true;
    }

    /// Puts `to` in the place of `from`. If that is the first place, `to` keeps it only while it lacks leaders.
    pub fn replace(&mut self, partition: usize, from: usize, to: usize) {
        let (kind, weight) = self.weight(partition);
        self.brokers[from].load[kind as usize] -= weight;
        self.receive(partition, to);
        self.replicas[partition].iter_mut().filter(|at| **at == from).for_each(|at| *at = to);
        if self.replicas[partition][0] == to {
            self.brokers[from].leaders -= 1;
            let enough = self.brokers[to].leaders >= self.leader_share;
            let others = self.replicas[partition].iter().copied().filter(|&at| enough && self.brokers[at].is_target);
            let leader = others.min_by_key(|&at| self.brokers[at].leaders).unwrap_or(to);
            self.brokers[to].leaders += 1;
            self.prefer(partition, leader);
        }
    }

    /// Makes one of the replicas the preferred leader.
    pub fn prefer(&mut self, partition: usize, leader: usize) {
        let replicas = &mut self.replicas[partition];
        self.brokers[replicas[0]].leaders -= 1;
        self.brokers[leader].leaders += 1;
        let position = replicas.iter().position(|&at| at == leader).unwrap_or(0);
        replicas.swap(0, position);
        self.is_changed[partition] = true;
    }
}
