//! The model topics, with one partition each: their leaders and in-sync replicas.

use kafka_node_core::model::{Partitions, Rng};

use crate::clock::Time;
use crate::ensemble::{Mask, bit, nodes_of};
use crate::schedule::pick;

#[derive(Clone, Debug)]
pub struct Topic {
    pub replicas: Mask,
    pub in_sync: Mask,
    pub leader: Option<usize>,
    pub min_insync: u32,
    pub reassigning_until: Time,
}

#[derive(Clone, Debug, Default)]
pub struct Topics(pub Vec<Topic>);

impl Topics {
    pub fn random(nodes: usize, rng: &mut Rng) -> Topics {
        let topics = (0..=rng.below(6)).map(|_| {
            let (factor, first) = (pick(rng, &[1, 2, 3, 3, 3, 3]), rng.below(nodes as u64));
            let replicas = (first..first + factor).fold(0, |mask, n| mask | bit(n as usize % nodes));
            let min_insync = 1 + rng.below(factor) as u32;
            Topic { replicas, in_sync: replicas, leader: None, min_insync, reassigning_until: 0 }
        });
        Topics(topics.collect())
    }

    /// Removes the broker from every ISR, except where it is the last replica. One of the `ready` brokers takes over.
    pub fn remove_broker(&mut self, node: usize, ready: Mask) {
        for topic in &mut self.0 {
            if topic.in_sync != bit(node) {
                topic.in_sync &= !bit(node);
            }
            topic.leader.take_if(|leader| *leader == node);
        }
        self.replicate(ready, 0);
    }

    /// Elects missing leaders among the `ready` brokers. Brokers that have `caught_up` join the ISR of each partition
    /// that has a leader.
    pub fn replicate(&mut self, ready: Mask, caught_up: Mask) {
        for topic in &mut self.0 {
            topic.leader = topic.leader.or_else(|| nodes_of(topic.in_sync & ready).next());
            if topic.leader.is_some() {
                topic.in_sync |= topic.replicas & caught_up;
            }
        }
    }

    /// The brokers that are missing in an ISR.
    pub fn behind(&self) -> Mask {
        self.0.iter().fold(0, |mask, topic| mask | (topic.replicas & !topic.in_sync))
    }

    /// What the broker reports about its replicas.
    pub fn partitions_of(&self, node: usize) -> Partitions {
        let count = |mask: fn(&Topic) -> Mask| self.0.iter().filter(|it| mask(it) & bit(node) != 0).count() as u32;
        let (replicas, leads) = (count(|it| it.replicas), count(|it| it.leader.map_or(0, bit)));
        Partitions { replicas, leads, behind: replicas - count(|it| it.in_sync), ..Partitions::default() }
    }

    /// Returns `true` if a partition would have too few in-sync replicas without this node. Partitions that can never
    /// have enough do not count.
    pub fn need(&self, node: usize) -> bool {
        self.0.iter().filter(|topic| topic.replicas & bit(node) != 0).any(|topic| {
            let factor = topic.replicas.count_ones();
            let floor = topic.min_insync.max(factor / 2 + 1);
            factor > floor && (topic.in_sync & !bit(node)).count_ones() < floor
        })
    }
}
