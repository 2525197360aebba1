//! A cluster that carries out plans as Kafka would, and checks every plan and every move.

use std::collections::BTreeSet;

use kafka_node_core::membership::placement::{
    Broker, Directory, Goal, Job, Layout, Move, Partition, Placement, Space, plan,
};
use kafka_node_core::model::BrokerId;

pub const GB: u64 = 1_000_000_000;

pub fn fill(ids: &[i32]) -> Goal {
    Goal { fill: ids.iter().copied().map(BrokerId).collect(), ..Goal::default() }
}

pub fn drain(ids: &[i32]) -> Goal {
    Goal { drain: ids.iter().copied().map(BrokerId).collect(), ..Goal::default() }
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Without the free space, which [`Cluster::measured`] works out.
    pub layout: Layout,
    /// The brokers whose directories are all on one file system.
    pub shared: BTreeSet<BrokerId>,
    /// The replicas that have moved away.
    gone: BTreeSet<(usize, BrokerId)>,
}

impl Cluster {
    /// Brokers from 1, with unknown space.
    pub fn new(brokers: i32) -> Self {
        let brokers = (1..=brokers).map(|id| (BrokerId(id), Broker { is_up: true, ..Broker::default() })).collect();
        Cluster { layout: Layout { brokers, ..Layout::default() }, ..Cluster::default() }
    }

    /// A letter for each broker.
    pub fn racks(mut self, racks: &str) -> Self {
        self.layout.brokers.values_mut().zip(racks.chars()).for_each(|(it, rack)| it.rack = Some(rack.to_string()));
        self
    }

    /// Adds the directories `/d0`, `/d1` and so on, with these gigabytes.
    pub fn disks(mut self, id: i32, sizes: &[u64]) -> Self {
        let all = &mut self.broker(BrokerId(id)).directories;
        for size in sizes {
            let space = Some(Space { total: size * GB, free: 0 });
            all.push(Directory { path: format!("/d{}", all.len()), space, ..Directory::default() });
        }
        self
    }

    pub fn stop(mut self, id: i32) -> Self {
        *self.broker(BrokerId(id)) = Broker::default();
        for partition in &mut self.layout.partitions {
            partition.in_sync.retain(|it| it.0 != id);
            partition.leader = partition.in_sync.first().copied();
        }
        self
    }

    /// Adds a topic with one partition.
    pub fn with(mut self, bytes: u64, replicas: &[i32]) -> Self {
        self.add(&format!("t{}", self.layout.partitions.len()), 0, bytes, replicas);
        self
    }

    /// Adds a topic that goes round the first `brokers` brokers.
    pub fn topic(mut self, partitions: i32, bytes: u64, factor: i32, brokers: i32) -> Self {
        let topic = format!("t{}", self.layout.partitions.len());
        for index in 0..partitions {
            self.add(&topic, index, bytes, &(0..factor).map(|n| (index + n) % brokers + 1).collect::<Vec<_>>());
        }
        self
    }

    pub fn add(&mut self, topic: &str, index: i32, bytes: u64, replicas: &[i32]) {
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let in_sync: Vec<BrokerId> = replicas.iter().copied().filter(|id| self.layout.brokers[id].is_up).collect();
        let (topic, leader, at) = (topic.to_owned(), in_sync.first().copied(), self.layout.partitions.len());
        self.layout.partitions.push(Partition { topic, index, bytes, replicas: replicas.clone(), in_sync, leader });
        for id in replicas {
            self.create(at, id);
        }
    }

    pub fn replicas(&self, id: i32) -> usize {
        self.layout.partitions.iter().filter(|it| it.replicas.contains(&BrokerId(id))).count()
    }

    pub fn leaders(&self, id: i32) -> usize {
        self.layout.partitions.iter().filter(|it| it.replicas[0].0 == id).count()
    }

    pub fn bytes(&self, id: i32) -> u64 {
        self.layout.partitions.iter().filter(|it| it.replicas.contains(&BrokerId(id))).map(|it| it.bytes).sum()
    }

    /// The layout with its free space.
    pub fn measured(&self) -> Layout {
        let mut layout = self.layout.clone();
        for (id, broker) in &mut layout.brokers {
            for (at, directory) in broker.directories.iter_mut().enumerate() {
                directory.space = self.space(*id, at);
            }
        }
        layout
    }

    pub fn plan(&self, goal: &Goal) -> Placement {
        let layout = self.measured();
        let placement = plan(&layout, goal);
        assert_eq!(placement, plan(&layout, goal), "two plans differ");
        placement
    }

    /// Runs whole plans until one is empty. Returns the bytes copied.
    pub fn finish(&mut self, goal: &Goal) -> u64 {
        self.finish_in_batches(goal, |_, moves| moves)
    }

    /// `batch` receives the length of each plan, may change the cluster, and returns the number of moves to run.
    pub fn finish_in_batches(&mut self, goal: &Goal, mut batch: impl FnMut(&mut Self, usize) -> usize) -> u64 {
        let mut copied = 0;
        for _ in 0..1000 {
            let placement = self.plan(goal);
            if placement.moves.is_empty() {
                return copied;
            }
            let keys = placement.moves.iter().map(|it| match it {
                Move::Replicas { partition, .. } => (*partition, None),
                Move::Directory { partition, broker, .. } => (*partition, Some(*broker)),
            });
            assert_eq!(keys.collect::<BTreeSet<_>>().len(), placement.moves.len(), "a replica moves twice");
            let mut whole = self.clone();
            assert_eq!(placement.moves.iter().map(|it| whole.run(goal, it, true)).sum::<u64>(), placement.bytes);
            let count = batch(self, placement.moves.len());
            copied += placement.moves.iter().take(count).map(|it| self.run(goal, it, false)).sum::<u64>();
        }
        panic!("the plans do not end");
    }

    /// Returns the bytes copied. The room is checked only if the sizes are those that the planner saw.
    fn run(&mut self, goal: &Goal, step: &Move, checks_room: bool) -> u64 {
        let (partition, written) = match step {
            Move::Replicas { partition, to } => (*partition, self.reassign(goal, *partition, to)),
            Move::Directory { partition, broker, to } => {
                let is_removed = |path: &String| goal.directories.contains(&(*broker, path.clone()));
                let all = &mut self.broker(*broker).directories;
                let from = all.iter_mut().find(|it| it.partitions.contains(partition)).unwrap();
                assert!(is_removed(&from.path) && !is_removed(to), "{step:?}");
                from.partitions.retain(|it| it != partition);
                let at = all.iter().position(|it| it.path == *to).unwrap();
                all[at].partitions.push(*partition);
                (*partition, vec![(*broker, Some(at))])
            }
        };
        let bytes = self.layout.partitions[partition].bytes;
        for space in written.iter().filter_map(|&(id, at)| self.space(id, at?)).filter(|_| checks_room && bytes > 0) {
            assert!(space.free >= space.total / 100 * 15, "{step:?} leaves {space:?}");
        }
        bytes * written.len() as u64
    }

    /// Returns the broker and the directory of each new replica.
    fn reassign(&mut self, goal: &Goal, at: usize, to: &[BrokerId]) -> Vec<(BrokerId, Option<usize>)> {
        let (before, brokers) = (self.layout.partitions[at].clone(), &self.layout.brokers);
        let racks = |ids: &[BrokerId]| ids.iter().filter_map(|id| brokers[id].rack.as_ref()).collect::<BTreeSet<_>>();
        let (added, removed): (Vec<BrokerId>, Vec<BrokerId>) = (
            to.iter().copied().filter(|id| !before.replicas.contains(id)).collect(),
            before.replicas.iter().copied().filter(|id| !to.contains(id)).collect(),
        );
        let check = |holds: bool, what: &str| assert!(holds, "{what}: {before:?} to {to:?}");
        check(to != before.replicas, "no change");
        check(before.leader.is_some(), "offline");
        let factor = if let Some(Job::Raise { factor, .. }) = goal.job { factor } else { 0 };
        check(to.len() == before.replicas.len().max(factor), "another replication factor");
        check(to.iter().collect::<BTreeSet<_>>().len() == to.len(), "a broker twice");
        check(racks(to).len() >= racks(&before.replicas).len(), "fewer racks");
        check(to.iter().all(|id| !goal.drain.contains(id)), "a leaving broker");
        check(added.iter().all(|id| brokers[id].is_up), "a stopped target");
        // After sizes have changed, a broker in the middle of the order may get another replica of the same partition.
        let order = &goal.fullest_first[usize::from(before.bytes == 0)];
        let rank = |ids: &[BrokerId]| ids.iter().filter_map(|id| order.iter().position(|it| it == id)).sum::<usize>();
        let is_forward = rank(&added) > rank(&removed);
        check(is_forward || added.iter().all(|id| !self.gone.contains(&(at, *id))), "a move back");
        check(is_forward || added.is_empty() || goal.job != Some(Job::Balance), "a move against the order");
        check(removed.iter().all(|id| !goal.fill.contains(id)), "a move from a new broker");
        let drained = removed.iter().filter(|id| goal.drain.contains(id)).count();
        if goal.job.is_none() {
            check(added.iter().filter(|id| !goal.fill.contains(id)).count() <= drained, "a move between old brokers");
            check(drained > 0 || before.replicas.iter().all(|id| brokers[id].is_up), "a fill beside a stopped broker");
            check(!added.is_empty() || goal.fill.contains(&to[0]), "a leader for an old broker");
        }

        for id in removed {
            self.gone.insert((at, id));
            self.broker(id).directories.iter_mut().for_each(|it| it.partitions.retain(|&it| it != at));
        }
        let in_sync: Vec<BrokerId> = to.iter().copied().filter(|id| self.layout.brokers[id].is_up).collect();
        self.layout.partitions[at] = Partition { replicas: to.to_vec(), leader: Some(in_sync[0]), in_sync, ..before };
        added.into_iter().map(|id| (id, self.create(at, id))).collect()
    }

    /// Puts a replica into the directory with the fewest partitions; of several, into the one with the least room.
    fn create(&mut self, partition: usize, id: BrokerId) -> Option<usize> {
        let all = &self.layout.brokers[&id].directories;
        let room = |at| self.space(id, at).map(|it| it.free.saturating_sub(it.total / 100 * 15));
        let at = (0..all.len()).min_by_key(|&at| (all[at].partitions.len(), room(at)))?;
        self.broker(id).directories[at].partitions.push(partition);
        Some(at)
    }

    fn space(&self, id: BrokerId, at: usize) -> Option<Space> {
        let all = &self.layout.brokers[&id].directories;
        let (total, same) = (all[at].space?.total, if self.shared.contains(&id) { &all[..] } else { &all[at..=at] });
        let used: u64 = same.iter().flat_map(|it| &it.partitions).map(|&it| self.layout.partitions[it].bytes).sum();
        Some(Space { total, free: total.saturating_sub(used) })
    }

    fn broker(&mut self, id: BrokerId) -> &mut Broker {
        self.layout.brokers.get_mut(&id).unwrap()
    }
}
