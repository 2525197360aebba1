//! Evens out the disks of each broker, so that they would fill up at the same time: each gets a share of the broker's
//! replicas that is in proportion to its capacity.
//!
//! A disk is measured by the sizes of its replicas, not by its free space, because Kafka deletes the source of a copy a
//! minute after its end. Each step of a plan lowers the sum of `load² / capacity`, and the plan ends where no step is left.
//! So a second plan is empty. If sizes drift, `moves::evening` ends the work.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::draft::Kind;
use super::fill::LEAST_GAIN;
use super::layout::{Broker, Directory, Layout, Move, Partition, Placement};
use crate::model::{BrokerId, Rng};

/// Two disks are level if neither has more than this many percent of its share too much. That is below [`LEAST_GAIN`],
/// so sizes that drift after the job do not make the disks uneven at once.
const LEVEL: u64 = 1;
/// A replica with more than this part of the smallest share is placed first in its turn, while the small ones can
/// still make up for it.
const HEAVY: u64 = 20;
/// What Kafka appends to the directory of a copy: a dot, an id and `-future`.
const COPY_SUFFIX: usize = 1 + 32 + 7;
const LONGEST_FILE_NAME: usize = 255;

/// The disks of one broker, as they were measured when the job was planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerDisks {
    pub broker: BrokerId,
    pub disks: Vec<Disk>,
}

/// A file system with log directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub paths: Vec<String>,
    /// The bytes that replicas could use. Other files, the metadata log and the reserve have the rest.
    pub capacity: u64,
    /// It is about to fill up, so it gets no replica.
    pub is_tight: bool,
}

/// The copies that even out one broker.
pub struct Evened {
    pub placement: Placement,
    /// The bytes of the replicas on each disk, before and after the copies.
    pub bytes: Vec<[u64; 2]>,
    /// A disk gains or loses more than [`LEAST_GAIN`] percent of its share.
    pub is_worthwhile: bool,
}

pub(super) fn plan(layout: &Layout, all: &[BrokerDisks]) -> Placement {
    let mut placement = Placement::default();
    for of_broker in all {
        let mut own = of_broker.even_out(layout).placement;
        if own.moves.is_empty() {
            placement.unplaced.extend(of_broker.awaited_partition(layout));
        }
        placement.moves.append(&mut own.moves);
        placement.bytes += own.bytes;
    }
    placement
}

impl BrokerDisks {
    /// The reason to wait if the disks are uneven only because partitions are under-replicated, as after a restart.
    fn awaited_partition(&self, layout: &Layout) -> Option<String> {
        let id = self.broker;
        let mut own = layout.partitions.iter().filter(|it| it.replicas.len() > 1 && it.replicas.contains(&id));
        let Partition { topic, index, .. } = own.find(|it| !it.is_redundant())?;
        let mut healed = layout.clone();
        healed.partitions.iter_mut().for_each(|it| it.in_sync.clone_from(&it.replicas));
        let is_needed = self.even_out(&healed).is_worthwhile;
        is_needed
            .then(|| format!("the disks of broker {id} wait for under-replicated partitions, such as {topic}-{index}"))
    }

    pub fn even_out(&self, layout: &Layout) -> Evened {
        let mut evened = Evened { placement: Placement::default(), bytes: Vec::new(), is_worthwhile: false };
        // A broker with a failed directory refuses every copy (`LogManager.getOrCreateLog`).
        let Some(broker) = layout.brokers.get(&self.broker).filter(|it| it.offline.is_empty()) else { return evened };
        let mut sides = Vec::from_iter(self.disks.iter().map(|disk| Side::new(layout, broker, disk)));
        let mut copy = |partition: usize, to: &str| {
            evened.placement.bytes += layout.partitions[partition].bytes;
            evened.placement.moves.push(Move::Directory { partition, broker: self.broker, to: to.to_owned() });
        };

        // A copy that runs counts as done, and keeps its target.
        let mut arriving = BTreeMap::new();
        for (at, side) in sides.iter().enumerate() {
            for directory in &side.directories {
                for &(partition, _) in &directory.arriving {
                    arriving.insert(partition, at);
                    copy(partition, &directory.path);
                }
            }
        }
        let mut replicas = [Vec::new(), Vec::new()];
        let mut bytes = vec![[0; 2]; sides.len()];
        for (home, side) in sides.iter().enumerate() {
            for &partition in side.directories.iter().flat_map(|it| &it.partitions) {
                let it = &layout.partitions[partition];
                bytes[home][0] += it.bytes;
                if it.bytes > 0 {
                    let (kind, weight) = Kind::of(it.bytes);
                    let target = arriving.get(&partition).copied();
                    // Kafka does not sync a copy, so another replica must have the records.
                    let is_movable = target.is_none() && has_short_name(it) && it.is_redundant();
                    let at = target.unwrap_or(home);
                    replicas[kind as usize].push(Replica { partition, weight, home: at, at, is_movable });
                }
                // An empty replica stays: its copy would have no leader epochs, and could not answer a follower that
                // has one (KAFKA-20961).
            }
        }

        for replicas in replicas {
            let mut scales = Scales::new(&mut sides, replicas);
            let before = scales.loads.clone();
            scales.hand_over_surplus(layout, self.broker);
            scales.level_pairs();
            let Scales { replicas, loads, shares, .. } = scales;
            let gains = |at: usize| loads[at].abs_diff(before[at]) > shares[at] / 100 * LEAST_GAIN;
            evened.is_worthwhile |= (0..loads.len()).any(gains);
            for Replica { partition, home, at, .. } in replicas {
                bytes[at][1] += layout.partitions[partition].bytes;
                if at != home
                    && let Some(to) = sides[at].next_directory()
                {
                    copy(partition, to);
                }
            }
        }
        Evened { bytes, ..evened }
    }
}

/// Kafka refuses a copy whose directory would have too long a name (`ReplicaManager.alterReplicaLogDirs`).
fn has_short_name(partition: &Partition) -> bool {
    partition.topic.len() + 1 + partition.index.to_string().len() + COPY_SUFFIX <= LONGEST_FILE_NAME
}

/// A disk during a plan.
struct Side<'a> {
    directories: Vec<&'a Directory>,
    /// The directories that may get replicas, each after its number of partitions.
    open: Vec<(usize, &'a str)>,
    capacity: u64,
    /// The bytes that may still be written. What a copy frees does not count, because all copies may run at once.
    room: u64,
}

impl<'a> Side<'a> {
    fn new(layout: &Layout, broker: &'a Broker, disk: &Disk) -> Self {
        let directories = Vec::from_iter(broker.directories.iter().filter(|it| disk.paths.contains(&it.path)));
        let open = directories.iter().filter(|it| !disk.is_tight && !broker.cordoned.contains(&it.path));
        let open = Vec::from_iter(open.map(|it| (it.partitions.len(), it.path.as_str())));
        let arriving = directories.iter().flat_map(|it| &it.arriving);
        let awaited: u64 = arriving.map(|&(at, arrived)| layout.partitions[at].bytes.saturating_sub(arrived)).sum();
        let room = directories.iter().map(|it| it.room()).min().unwrap_or(0).saturating_sub(awaited);
        Side { directories, open, capacity: disk.capacity.max(1), room }
    }

    /// As Kafka would choose among the directories of this disk.
    fn next_directory(&mut self) -> Option<&'a str> {
        let (partitions, path) = self.open.iter_mut().min()?;
        *partitions += 1;
        Some(*path)
    }
}

/// Disks are named by their index.
struct Replica {
    partition: usize,
    weight: u64,
    /// Where it is without this plan.
    home: usize,
    at: usize,
    is_movable: bool,
}

/// Weighs the replicas of one [`Kind`]. A replica may take several steps, but it is copied only to where it ends.
struct Scales<'a, 'b> {
    sides: &'b mut [Side<'a>],
    replicas: Vec<Replica>,
    loads: Vec<u64>,
    shares: Vec<u64>,
}

impl<'a, 'b> Scales<'a, 'b> {
    fn new(sides: &'b mut [Side<'a>], replicas: Vec<Replica>) -> Self {
        let mut loads = vec![0; sides.len()];
        replicas.iter().for_each(|it| loads[it.at] += it.weight);
        let total: u128 = loads.iter().copied().map(u128::from).sum();
        let capacity: u128 = sides.iter().map(|it| u128::from(it.capacity)).sum();
        let shares = sides.iter().map(|it| (total * u128::from(it.capacity) / capacity) as u64).collect();
        Scales { sides, replicas, loads, shares }
    }

    /// Moves what a disk has above its share to the disks below theirs. The order is scrambled: a disk that got only the
    /// largest partitions would have the busiest ones, and so few that Kafka would give it all new ones too. It depends
    /// only on the names, so the next plan continues this one.
    ///
    /// The replicas of a partition are not copied together, so each broker begins with other partitions. That comes
    /// before the size, by which all brokers would choose the same ones.
    fn hand_over_surplus(&mut self, layout: &Layout, broker: BrokerId) {
        let heavy = self.shares.iter().min().map_or(0, |share| share / HEAVY).max(1);
        let salt = Rng::new(u64::from(broker.0.unsigned_abs())).next_u64();
        self.replicas.sort_by_cached_key(|it| {
            let Partition { topic, index, replicas, .. } = &layout.partitions[it.partition];
            let of_topic = u64::from(crc32c::crc32c(topic.as_bytes()));
            let index = u64::from(index.unsigned_abs());
            let rank = replicas.iter().filter(|id| **id < broker).count() as u64;
            let turn = (of_topic + index + rank) % (replicas.len().max(1) as u64);
            (turn, Reverse(it.weight / heavy), Rng::new(((of_topic << 32) | index) ^ salt).next_u64())
        });
        for index in 0..self.replicas.len() {
            let Replica { weight, at: from, is_movable, .. } = self.replicas[index];
            if !is_movable || self.loads[from] < self.shares[from] + weight {
                continue;
            }
            let takes = |&to: &usize| {
                let lacks = self.loads[to] + weight <= self.shares[to];
                lacks && self.sides[to].room >= weight && self.excess(from, to).is_some()
            };
            if let Some(to) = (0..self.sides.len()).filter(takes).min_by_key(|&to| self.fill(to)) {
                self.shift(index, to);
            }
        }
    }

    /// Large partitions, a lack of room or a closed disk keep disks away from their shares. Then any two are levelled.
    fn level_pairs(&mut self) {
        let count = self.sides.len();
        // By present disk and home.
        let mut offers = vec![vec![Offers::new(); count]; count];
        for (index, it) in self.replicas.iter().enumerate().filter(|(_, it)| it.is_movable) {
            offers[it.at][it.home].insert((it.weight, index));
        }
        while let Some((index, to)) = self.next_step(&offers) {
            let Replica { weight, home, at, .. } = self.replicas[index];
            offers[at][home].remove(&(weight, index));
            offers[to][home].insert((weight, index));
            self.shift(index, to);
        }
    }

    /// A replica and its new disk.
    fn next_step(&self, offers: &[Vec<Offers>]) -> Option<(usize, usize)> {
        let mut emptiest_first = Vec::from_iter(0..self.sides.len());
        emptiest_first.sort_by_key(|&at| self.fill(at));
        let mut pairs = emptiest_first.iter().flat_map(|&to| emptiest_first.iter().rev().map(move |&from| (from, to)));
        pairs.find_map(|(from, to)| {
            let excess = self.excess(from, to)?;
            // A copy that passes the middle between the two must at least halve their difference.
            let limit = excess + excess / 2;
            let with_room = |home: usize| nearest(&offers[from][home], excess, limit.min(self.sides[to].room));
            // It saves a copy to leave a replica at home, and it costs none to redirect one.
            let index = nearest(&offers[from][to], excess, limit)
                .or_else(|| (0..offers.len()).filter(|&home| home != from).find_map(with_room))
                .or_else(|| with_room(from))?;
            Some((index, to))
        })
    }

    /// The weight that would make both disks equally full. `None` if they are level, or `to` is fuller or takes nothing.
    fn excess(&self, from: usize, to: usize) -> Option<u64> {
        let [giver, taker] = [from, to].map(|at| u128::from(self.sides[at].capacity));
        let difference = (u128::from(self.loads[from]) * taker).saturating_sub(u128::from(self.loads[to]) * giver);
        let excess = (difference / (giver + taker)) as u64;
        let level = self.shares[from].min(self.shares[to]) / 100 * LEVEL;
        (excess > level && !self.sides[to].open.is_empty()).then_some(excess)
    }

    /// Orders the disks by how full they are.
    fn fill(&self, at: usize) -> u128 {
        (u128::from(self.loads[at]) << 64) / u128::from(self.sides[at].capacity)
    }

    fn shift(&mut self, index: usize, to: usize) {
        let Replica { weight, home, at: from, .. } = self.replicas[index];
        self.loads[from] -= weight;
        self.loads[to] += weight;
        if from != home {
            self.sides[from].room += weight;
        }
        if to != home {
            self.sides[to].room -= weight;
        }
        self.replicas[index].at = to;
    }
}

/// The weights and indexes of replicas.
type Offers = BTreeSet<(u64, usize)>;

/// The replica whose weight is nearest to `wanted`, and at most `limit`.
fn nearest(offers: &Offers, wanted: u64, limit: u64) -> Option<usize> {
    let below = offers.range(..=(wanted.min(limit), usize::MAX)).next_back();
    let above = offers.range((wanted, 0)..).next().filter(|(weight, _)| *weight <= limit);
    below.into_iter().chain(above).min_by_key(|(weight, _)| weight.abs_diff(wanted)).map(|(_, index)| *index)
}

impl Layout {
    /// The log directories as they will probably be after the moves between brokers in `placement`. Kafka creates each new
    /// replica in the open directory with the fewest partitions.
    pub fn with_directories_after(&self, placement: &Placement) -> Layout {
        let mut layout = self.clone();
        let mut gone = BTreeSet::new();
        let mut added = Vec::new();
        for it in &placement.moves {
            if let Move::Replicas { partition, to } = it {
                let from = &self.partitions[*partition].replicas;
                gone.extend(from.iter().filter(|id| !to.contains(id)).map(|id| (*id, *partition)));
                added.extend(to.iter().filter(|id| !from.contains(id)).map(|id| (*id, *partition)));
            }
        }
        for (id, broker) in &mut layout.brokers {
            broker.directories.iter_mut().for_each(|it| it.partitions.retain(|&at| !gone.contains(&(*id, at))));
        }
        for (id, partition) in added {
            let Some(Broker { directories, cordoned, .. }) = layout.brokers.get_mut(&id) else { continue };
            if let Some(it) = directories.iter_mut().min_by_key(|it| (cordoned.contains(&it.path), it.partitions.len()))
            {
                it.partitions.push(partition);
                if let Some(space) = &mut it.space {
                    space.free = space.free.saturating_sub(self.partitions[partition].bytes);
                }
            }
        }
        layout.brokers.values_mut().flat_map(|it| &mut it.directories).for_each(|it| it.partitions.sort_unstable());
        layout
    }
}
