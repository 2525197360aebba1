//! Pairs of faults that destroy data: power cuts, emptied disks, restored snapshots, and machines that never return.

use kafka_node_core::model::Rng;

use crate::clock::{MS, SEC, Time};
use crate::nodes::schedule::{Client, Cluster, Damage, Disks, Halt, Kind, NewPartition, Schedule, Sight, Step};
use crate::schedule::{between, pick};

/// Its followers fetch so slowly that a returning broker is behind for a while.
pub fn cluster(kind: Kind, nodes: usize) -> Cluster {
    Cluster { fetch_speed: 24 * 1024, record_size: 256, ..Cluster::new(kind, nodes) }
}

/// A few records a second for each partition.
pub fn trickle() -> Step {
    Step::Produce(Client { topic: None, ..Client::java("trickle", "", 2048) })
}

/// Consecutive seeds have each kind of cluster in turn.
pub fn pairs(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let nodes = pick(rng, &[2, 3, 3, 3, 3, 3, 4, 5]);
    let syncs = rng.chance(75);
    let cluster = Cluster {
        voters: if nodes == 2 { 1 } else { pick(rng, &[1, 3, 3, 3, 3, (nodes - 1) | 1]) },
        directories: pick(rng, &[1, 2]),
        is_secured: rng.chance(20),
        partitions: (0..between(rng, 2, 6)).map(|_| partition(rng, nodes, syncs)).collect(),
        ..cluster(Kind::ALL[seed as usize % Kind::ALL.len()], nodes)
    };
    let mut schedule = Schedule { cluster, steps: vec![trickle(), Step::Pass(3 * SEC)] };
    for _ in 0..pick(rng, &[1, 1, 2]) {
        schedule.add_round(rng);
    }
    schedule
}

/// A schedule in which members fail, and the operator runs `recover` without waiting for their return.
pub fn hasty(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let nodes = pick(rng, &[3, 3, 3, 5]);
    let syncs = rng.chance(75);
    let partitions = (0..2).map(|_| partition(rng, nodes, syncs)).collect();
    let cluster = Cluster { nodes, voters: nodes, partitions, ..pairs(seed).cluster };
    let missed: Vec<usize> = (1..=pick(rng, &[1, nodes / 2 + 1])).collect();
    let mut steps = vec![trickle(), Step::Pass(3 * SEC)];
    for node in missed.iter().copied() {
        steps.push(Step::Down(node, Halt::PowerCut, downtime(rng)));
        if rng.chance(25) {
            steps.push(Step::Dies(node));
        }
    }
    steps.extend([Step::Pass(between(rng, MS, 15 * SEC)), Step::Elections(30 * SEC)]);
    if cluster.kind.is_kraft() && rng.chance(25) {
        steps.push(Step::Sees(0, Sight::LoneLeader, between(rng, SEC, 20 * SEC)));
    }
    for _ in 0..3 {
        steps.extend([Step::Recover(0, missed.clone()), Step::Backup(0)]);
    }
    steps.push(Step::Heal);
    let mut schedule = Schedule { cluster, steps };
    if rng.chance(20) {
        schedule.add_round(rng);
    }
    schedule
}

impl Schedule {
    /// Two faults at the same time or soon after each other. Before them a broker may stop or lag.
    fn add_round(&mut self, rng: &mut Rng) {
        let age = pick(rng, &[2 * SEC, 15 * SEC, 15 * SEC, 130 * SEC]);
        self.steps.extend([Step::Pass(between(rng, SEC, 12 * SEC)), Step::Snapshot, Step::Pass(age)]);
        if rng.chance(40) {
            let (node, halt) = (self.any_node(rng), pick(rng, &[Halt::Clean, Halt::Crash]));
            self.steps.extend([Step::Down(node, halt, downtime(rng)), Step::Pass(between(rng, MS, 20 * SEC))]);
        }
        if rng.chance(25) {
            let lags = Step::Lags(self.any_node(rng), downtime(rng));
            self.steps.extend([lags, Step::Pass(between(rng, MS, 10 * SEC))]);
        }
        if rng.chance(10) {
            self.steps.push(Step::CreatePartition(partition(
                rng,
                self.cluster.nodes,
                self.cluster.partitions[0].syncs,
            )));
        }
        if rng.chance(30) {
            self.add_obstacles(rng);
        }
        for _ in 0..2 {
            self.add_fault(rng);
            let most = pick(rng, &[MS, MS, 3 * SEC, 30 * SEC]);
            self.steps.push(Step::Pass(between(rng, 0, most)));
        }
        for node in 0..self.cluster.nodes {
            if rng.chance(25) {
                self.steps.push(Step::SlowRecovery(node, between(rng, 5 * SEC, 90 * SEC)));
            }
        }
        self.steps.push(Step::Heal);
    }

    fn add_obstacles(&mut self, rng: &mut Rng) {
        let mut sights = vec![Sight::Unreadable, Sight::Denied];
        if self.cluster.voters > 1 {
            self.steps.push(Step::Elections(downtime(rng)));
            if self.cluster.kind.is_kraft() {
                sights.extend([Sight::LoneLeader, Sight::LoneLeader, Sight::UnreadableLoneLeader]);
            }
        }
        for node in 0..self.cluster.nodes {
            if rng.chance(60) {
                self.steps.push(Step::Sees(node, pick(rng, &sights), between(rng, SEC, 90 * SEC)));
            }
        }
    }

    fn add_fault(&mut self, rng: &mut Rng) {
        let (node, directory) = (self.any_node(rng), rng.below(self.cluster.directories as u64) as usize);
        let halt = pick(rng, &[Halt::Clean, Halt::Crash, Halt::PowerCut]);
        let damage = match rng.below(20) {
            0..5 => {
                let cuts = (0..self.cluster.nodes).map(|node| Step::Down(node, Halt::PowerCut, downtime(rng)));
                return self.steps.extend(cuts);
            }
            5 => return self.steps.push(Step::Down(node, halt, downtime(rng))),
            6 => {
                return self.steps.push(if rng.chance(50) {
                    Step::KillBroker(node)
                } else {
                    Step::KillSupervisor(node)
                });
            }
            7 => return self.steps.extend([Step::Down(node, Halt::PowerCut, SEC), Step::Dies(node)]),
            8..12 => {
                Damage::Empty(pick(rng, &[Disks::One(directory), Disks::Data, Disks::Member, Disks::DataAndMember]))
            }
            12..14 => Damage::Empty(Disks::Machine),
            14..16 => Damage::Delete(rng.below(self.cluster.partitions.len() as u64) as usize),
            16..19 => Damage::Restore(pick(rng, &[Disks::One(directory), Disks::Data, Disks::Machine])),
            _ => {
                let restore = Step::Damage(0, Damage::Restore(Disks::Member));
                return self.steps.extend([Step::Down(0, halt, downtime(rng)), restore]);
            }
        };
        self.steps.extend([Step::Down(node, halt, downtime(rng)), Step::Damage(node, damage)]);
    }

    fn any_node(&self, rng: &mut Rng) -> usize {
        rng.below(self.cluster.nodes as u64) as usize
    }
}

fn partition(rng: &mut Rng, nodes: usize, syncs: bool) -> NewPartition {
    let (first, factor) = (rng.below(nodes as u64) as usize, pick(rng, &[1, 2, 3, 3, 3]).min(nodes));
    NewPartition {
        min_in_sync: pick(rng, &[1, 2, 2]).min(factor),
        elects_unclean: rng.chance(12),
        syncs,
        ..NewPartition::new("t", &Vec::from_iter((first..first + factor).map(|node| node % nodes)))
    }
}

fn downtime(rng: &mut Rng) -> Time {
    let most = pick(rng, &[4 * SEC, 25 * SEC, 70 * SEC]);
    between(rng, SEC, most)
}
