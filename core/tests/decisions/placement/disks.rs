//! Even disks within a broker: examples, and random brokers with fixed seeds.

use kafka_node_core::membership::placement::{
    Broker, BrokerDisks, Directory, Disk, Goal, Job, Layout, Move, Partition, Space, plan,
};
use kafka_node_core::model::{BrokerId, Rng};

use super::cluster::GB;
use super::properties::{between, seeds};

const ONE: BrokerId = BrokerId(1);
const TWO: BrokerId = BrokerId(2);

/// A broker that copies as Kafka would.
#[derive(Clone, Default)]
struct Machine {
    /// The size of each file system, and the bytes of other files on it.
    disks: Vec<(u64, u64)>,
    /// The disk of each directory `/d0`, `/d1` and so on.
    directories: Vec<usize>,
    cordoned: Vec<String>,
    partitions: Vec<Partition>,
    /// The directory of each partition.
    places: Vec<usize>,
    /// The partitions that are being copied, and their targets.
    copying: Vec<(usize, usize)>,
}

impl Machine {
    fn new(gigabytes: &[u64]) -> Machine {
        let disks = gigabytes.iter().map(|size| (size * GB, 0)).collect();
        Machine { disks, directories: Vec::from_iter(0..gigabytes.len()), ..Machine::default() }
    }

    fn with(mut self, count: usize, bytes: u64, directory: usize) -> Machine {
        for _ in 0..count {
            let index = self.partitions.len() as i32;
            self.partitions.push(Partition {
                topic: "t".into(),
                index,
                bytes,
                replicas: vec![ONE, TWO],
                in_sync: vec![ONE, TWO],
                ..Partition::default()
            });
            self.places.push(directory);
        }
        self
    }

    fn on(&self, disk: usize) -> impl Iterator<Item = &Partition> {
        let each = self.partitions.iter().zip(&self.places);
        each.filter(move |(_, at)| self.directories[**at] == disk).map(|(it, _)| it)
    }

    fn bytes(&self, disk: usize) -> u64 {
        self.on(disk).map(|it| it.bytes).sum()
    }

    fn gigabytes(&self) -> Vec<u64> {
        (0..self.disks.len()).map(|disk| self.bytes(disk) / GB).collect()
    }

    fn capacity(&self, disk: usize) -> u64 {
        self.disks[disk].0 - self.disks[disk].1
    }

    fn share(&self, disk: usize) -> u64 {
        let sum = |of: &dyn Fn(usize) -> u64| (0..self.disks.len()).map(of).map(u128::from).sum::<u128>();
        (sum(&|it| self.bytes(it)) * u128::from(self.capacity(disk)) / sum(&|it| self.capacity(it))) as u64
    }

    fn layout(&self) -> Layout {
        let directory = |(at, &disk): (usize, &usize)| Directory {
            path: format!("/d{at}"),
            space: Some(Space {
                total: self.disks[disk].0,
                free: self.capacity(disk).saturating_sub(self.bytes(disk)),
            }),
            partitions: (0..self.places.len()).filter(|&it| self.places[it] == at).collect(),
            arriving: self.copying.iter().filter(|it| it.1 == at).map(|it| (it.0, 0)).collect(),
        };
        let directories = self.directories.iter().enumerate().map(directory).collect();
        let broker = Broker { is_up: true, directories, cordoned: self.cordoned.clone(), ..Broker::default() };
        Layout { brokers: [(ONE, broker)].into(), partitions: self.partitions.clone(), ..Layout::default() }
    }

    fn goal(&self) -> Goal {
        let disk = |disk| {
            let own = (0..self.directories.len()).filter(|&at| self.directories[at] == disk);
            Disk { paths: own.map(|at| format!("/d{at}")).collect(), capacity: self.capacity(disk), is_tight: false }
        };
        let disks = (0..self.disks.len()).map(disk).collect();
        let disks = vec![BrokerDisks { broker: ONE, disks }];
        Goal { job: Some(Job::Balance), disks, ..Goal::default() }
    }

    fn is_worthwhile(&self) -> bool {
        self.goal().disks[0].even_out(&self.layout()).is_worthwhile
    }

    /// The partitions and target directories of a plan, which is checked as if all its copies ran at once.
    fn plan(&self) -> Vec<(usize, usize)> {
        let placement = plan(&self.layout(), &self.goal());
        let mut written = vec![0; self.disks.len()];
        let mut copies = Vec::new();
        let mut is_planned = vec![false; self.partitions.len()];
        for it in &placement.moves {
            let Move::Directory { partition, to, .. } = it else { panic!("{it:?}") };
            let at: usize = to[2..].parse().expect("a directory");
            assert_ne!(self.directories[at], self.directories[self.places[*partition]], "within a disk: {it:?}");
            assert!(!self.cordoned.contains(to) && self.partitions[*partition].bytes > 0, "{it:?}");
            assert!(!std::mem::replace(&mut is_planned[*partition], true), "twice: {it:?}");
            written[self.directories[at]] += self.partitions[*partition].bytes;
            copies.push((*partition, at));
        }
        for disk in (0..written.len()).filter(|&disk| written[disk] > 0) {
            assert!(self.bytes(disk) + written[disk] + self.disks[disk].0 / 100 * 15 <= self.capacity(disk), "{disk}");
        }
        assert_eq!(written.iter().sum::<u64>(), placement.bytes);
        assert!(self.copying.iter().all(|it| copies.contains(it)), "a copy that runs is redirected");
        copies
    }

    /// Plans again after each batch, of which a half still runs then. Returns the bytes copied.
    fn finish(&mut self, mut batch: impl FnMut() -> usize) -> u64 {
        let mut copied = 0;
        for _ in 0..2000 {
            let mut copies = self.plan();
            if copies.is_empty() {
                return copied;
            }
            copies.truncate(batch().max(self.copying.len()));
            self.copying = copies.split_off(copies.len().div_ceil(2));
            for (partition, to) in copies {
                self.places[partition] = to;
                copied += self.partitions[partition].bytes;
            }
        }
        panic!("the plans do not end");
    }

    fn evened(mut self) -> Machine {
        self.finish(|| usize::MAX);
        self
    }
}

#[test]
fn disks_are_filled_by_what_replicas_can_use_of_them() {
    assert_eq!(Machine::new(&[100, 100]).with(40, GB, 0).evened().gigabytes(), [20, 20]);
    assert_eq!(Machine::new(&[100, 300]).with(40, GB, 0).evened().gigabytes(), [10, 30]);
    let mut with_other_files = Machine::new(&[100, 100]).with(30, GB, 0);
    with_other_files.disks[1].1 = 50 * GB;
    assert_eq!(with_other_files.evened().gigabytes(), [20, 10]);
}

#[test]
fn directories_on_one_file_system_have_one_share() {
    let machine = Machine { directories: vec![0, 1, 1], ..Machine::new(&[100, 100]) }.with(40, GB, 0).evened();
    assert_eq!([0, 1, 2].map(|at| machine.places.iter().filter(|it| **it == at).count()), [20, 10, 10]);
}

#[test]
fn a_small_difference_or_a_large_partition_moves_nothing() {
    assert!(!Machine::new(&[900, 900]).with(104, GB, 0).with(96, GB, 1).is_worthwhile());
    assert!(Machine::new(&[900, 900]).with(110, GB, 0).with(90, GB, 1).is_worthwhile());
    assert_eq!(Machine::new(&[900, 900]).with(1, 100 * GB, 0).plan(), []);
    assert_eq!(Machine::new(&[900, 900]).with(3, 100 * GB, 0).evened().gigabytes(), [200, 100]);
    // The other disks become even beside it.
    assert_eq!(Machine::new(&[900; 3]).with(1, 90 * GB, 0).with(40, GB, 1).evened().gigabytes(), [90, 20, 20]);
}

#[test]
fn a_disk_that_is_closed_or_would_be_too_full_gets_nothing() {
    let machine = || Machine::new(&[100; 3]).with(60, GB, 0);
    assert_eq!(Machine { cordoned: vec!["/d1".to_owned()], ..machine() }.evened().gigabytes(), [30, 0, 30]);
    assert_eq!(Machine::new(&[100, 100]).with(99, GB, 0).with(80, GB, 1).evened().gigabytes(), [94, 85]);

    let mut goal = machine().goal();
    goal.disks[0].disks[2].is_tight = true;
    assert_eq!(goal.disks[0].even_out(&machine().layout()).bytes, [[60 * GB, 30 * GB], [0, 30 * GB], [0, 0]]);
    let mut layout = machine().layout();
    layout.brokers.values_mut().for_each(|it| it.offline.push("/d9".to_owned()));
    assert_eq!(plan(&layout, &goal).moves, []);
}

#[test]
fn tiny_partitions_go_by_number_and_what_kafka_cannot_copy_stays() {
    assert_eq!(Machine::new(&[100, 300]).with(20, 1000, 0).plan().len(), 15);
    assert_eq!(Machine::new(&[100, 300]).with(20, 0, 0).plan(), []);
    for (length, copies) in [(213, 2), (214, 0)] {
        let mut machine = Machine::new(&[100, 100]).with(4, GB, 0);
        machine.partitions.iter_mut().for_each(|it| it.topic = "t".repeat(length));
        assert_eq!(machine.plan().len(), copies);
    }
}

#[test]
fn a_partition_without_all_its_other_replicas_stays() {
    let mut machine = Machine::new(&[100, 100]).with(40, GB, 0);
    machine.partitions[..10].iter_mut().for_each(|it| it.replicas.truncate(1));
    machine.partitions[..20].iter_mut().for_each(|it| it.in_sync.truncate(1));
    let copies = machine.plan();
    assert!(copies.len() == 20 && copies.iter().all(|it| it.0 >= 20), "{copies:?}");

    machine.partitions.iter_mut().for_each(|it| it.in_sync.truncate(1));
    let placement = plan(&machine.layout(), &machine.goal());
    assert_eq!(placement.moves, []);
    assert_eq!(placement.unplaced, ["the disks of broker 1 wait for under-replicated partitions, such as t-10"]);
}

#[test]
fn two_brokers_with_the_same_partitions_copy_different_ones() {
    let machine = Machine::new(&[100, 100]).with(40, GB, 0);
    let mut layout = machine.layout();
    let twin = layout.brokers[&ONE].clone();
    layout.brokers.insert(TWO, twin);
    let mut goal = machine.goal();
    let disks = goal.disks[0].disks.clone();
    goal.disks.push(BrokerDisks { broker: TWO, disks });
    let mut copies = [0; 40];
    for it in plan(&layout, &goal).moves {
        let (Move::Directory { partition, .. } | Move::Replicas { partition, .. }) = it;
        copies[partition] += 1;
    }
    assert_eq!(copies, [1; 40]);
}

#[test]
fn of_three_brokers_with_large_partitions_at_most_two_copy_the_same_one() {
    let mut copies = [0; 24];
    for id in [ONE, TWO, BrokerId(3)] {
        let mut machine = Machine::new(&[2000, 2000]).with(12, 25 * GB, 0).with(12, 23 * GB, 0);
        for partition in &mut machine.partitions {
            partition.replicas.push(BrokerId(3));
            partition.in_sync.push(BrokerId(3));
        }
        let mut layout = machine.layout();
        layout.brokers = layout.brokers.into_values().map(|broker| (id, broker)).collect();
        let disks = BrokerDisks { broker: id, ..machine.goal().disks.remove(0) };
        for it in disks.even_out(&layout).placement.moves {
            let Move::Directory { partition, .. } = it else { panic!("{it:?}") };
            copies[partition] += 1;
        }
    }
    let of_all = copies.iter().filter(|count| **count == 3).count();
    assert!(of_all == 0 && copies.iter().sum::<i32>() >= 33, "{copies:?}");
}

#[test]
fn a_new_disk_gets_small_and_large_partitions() {
    let machine = Machine::new(&[9000, 9000]).with(100, 10 * GB, 0).with(900, GB, 0).evened();
    assert!(machine.on(1).count().abs_diff(500) < 75, "{}", machine.on(1).count());
}

/// Disks of several sizes with other files, of which some are new. At most `percent` of each has replicas.
fn random(rng: &mut Rng, percent: u64, largest: u64) -> Machine {
    let sizes = Vec::from_iter((0..between(rng, 2, 6)).map(|_| 500 << rng.below(3)));
    let mut machine = Machine::new(&sizes);
    for disk in 0..sizes.len() {
        machine.disks[disk].1 = if rng.chance(30) { rng.below(sizes[disk] / 4) * GB } else { 0 };
        machine.directories.extend(rng.chance(20).then_some(disk));
        let is_new = disk > 0 && rng.chance(40);
        let mut left = if is_new { 0 } else { machine.capacity(disk) / 100 * (percent / 2 + rng.below(percent / 2)) };
        while left > largest {
            let bytes = largest / 100 * (1 + rng.below(100)) / (1 + rng.below(3));
            machine = machine.with(1, bytes, disk);
            left -= bytes;
        }
    }
    machine
}

#[test]
fn only_the_surplus_is_copied_and_the_disks_stay_even_when_sizes_drift() {
    seeds(60, |rng| {
        let mut machine = random(rng, 60, 4 * GB);
        let disks = 0..machine.disks.len();
        let surplus: u64 = disks.clone().map(|it| machine.bytes(it).saturating_sub(machine.share(it))).sum();
        let copied = machine.finish(|| 1 + rng.below(100) as usize);
        assert!(copied <= surplus + surplus / 20 + 4 * GB, "{copied} for {surplus}");
        for disk in disks {
            let (bytes, share) = (machine.bytes(disk), machine.share(disk));
            assert!(bytes.abs_diff(share) <= share / 100 * 3, "{bytes} for {share}");
        }
        machine.partitions.iter_mut().for_each(|it| it.bytes = it.bytes / 100 * (98 + rng.below(5)));
        assert!(!machine.is_worthwhile());
    });
}

#[test]
fn with_large_partitions_and_full_disks_the_plans_end_and_no_disk_becomes_the_fullest() {
    seeds(1000, |rng| {
        let largest = (20 * GB) << rng.below(4);
        let mut machine = random(rng, 98, largest);
        machine.cordoned.extend(rng.chance(20).then(|| "/d1".to_owned()));
        let fullest = |it: &Machine| (0..it.disks.len()).map(|disk| it.bytes(disk) * 1000 / it.capacity(disk)).max();
        let squares = |it: &Machine| {
            (0..it.disks.len())
                .map(|disk| u128::from(it.bytes(disk)).pow(2) / u128::from(it.capacity(disk)))
                .sum::<u128>()
        };
        let before = machine.clone();
        let copied = machine.finish(|| 1 + rng.below(6) as usize);
        assert!(!machine.is_worthwhile() && squares(&machine) <= squares(&before));
        assert!(fullest(&machine) <= fullest(&before), "{:?} to {:?}", before.gigabytes(), machine.gigabytes());
        let moved = (0..before.places.len()).filter(|&at| before.places[at] != machine.places[at]);
        let needed: u64 = moved.map(|at| before.partitions[at].bytes).sum();
        assert!(copied <= needed + needed / 4 + largest, "{copied} for {needed}");
    });
}

/// A plan whose time grew with the square of the partitions would not end within the limit of the tests.
#[test]
fn the_disks_of_a_broker_with_100_000_partitions_are_planned() {
    let (mut machine, mut rng) = (Machine::new(&[20_000; 12]), Rng::new(1));
    for at in 0..100_000 {
        machine = machine.with(1, if at % 4 == 0 { 1000 } else { GB / 100 * (1 + rng.below(100)) }, at / 4 % 6);
    }
    assert!(machine.plan().len().abs_diff(50_000) < 2000);
}
