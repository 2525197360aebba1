//! One slow disk under a topic that syncs, with further faults.

use kafka_node_core::model::{MIB, Rng};

use crate::clock::{MIN, SEC};
use crate::nodes::schedule::{Client, Cluster, Condition, Halt, Kind, Quirk, Schedule, Step};
use crate::schedule::between;

/// Nodes and voters.
const SIZES: [(usize, usize); 7] = [(3, 3), (5, 5), (3, 3), (5, 3), (3, 3), (3, 1), (2, 1)];

pub const TAKES_OUT: &str = "actions.take-out = 'act'";

pub fn cluster(kind: Kind, nodes: usize) -> Cluster {
    Cluster::new(kind, nodes).with_topic("orders", nodes.min(3), |it| it.syncs = true)
}

/// More than a slow disk can write.
pub fn orders(cluster: &Cluster) -> Step {
    Step::Produce(Client::java("shop", "orders", 2 * MIB * cluster.nodes as u64))
}

/// One bad disk, and up to three further faults of its node and of one other node.
pub fn with_further_faults(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let (nodes, voters) = SIZES[seed as usize % SIZES.len()];
    let mut cluster = Cluster { voters, ..cluster(Kind::of_seed(seed), nodes) };
    if rng.chance(25) {
        let copies = between(rng, 2, nodes as u64 + 1) as usize;
        cluster.partitions.clear();
        cluster = cluster.with_topic("orders", copies, |it| (it.syncs, it.min_in_sync) = (true, 1));
    }
    let sick = rng.below(nodes as u64) as usize;
    let other = (sick + between(rng, 1, nodes as u64) as usize) % nodes;
    let condition = if rng.chance(10) { Condition::SlowUnderLoad } else { Condition::Slow };
    // The slow disk needs up to seven minutes for them.
    let dirty = if rng.chance(25) { between(rng, 20 * MIB, 840 * MIB) } else { 0 };
    let mut faults = vec![(10 * SEC, Step::Disk(sick, condition)), (11 * SEC, Step::Dirty(sick, dirty))];
    for _ in 0..between(rng, 1, 4) {
        let latest = if rng.chance(50) { 40 * SEC } else { 2 * MIN };
        faults.push((between(rng, SEC, latest), further_fault(rng, sick, other)));
    }
    faults.sort_by_key(|(at, _)| *at);
    let mut steps = vec![orders(&cluster), Step::Pass(between(rng, 45 * SEC, 90 * SEC))];
    let mut now = 0;
    for (at, fault) in faults {
        steps.extend([Step::Pass(at - now), fault]);
        now = at;
    }
    steps.extend([Step::Pass(dirty / (2 * MIB) * SEC + 2 * MIN), Step::Repair, Step::Heal]);
    Schedule { cluster, steps }
}

fn further_fault(rng: &mut Rng, sick: usize, other: usize) -> Step {
    let either = if rng.chance(50) { sick } else { other };
    match rng.below(16) {
        0 => Step::KillBroker(either),
        1 | 2 => Step::Down(other, Halt::PowerCut, 60 * MIN),
        3 => Step::Stop(other),
        4 => Step::Stop(sick),
        5 | 6 => Step::Disk(other, Condition::Slow),
        7 => Step::Disk(other, Condition::Weak),
        8 => Step::Disk(either, Condition::Stalled),
        9 => Step::Reload(either),
        10 => Step::WatchdogOff(sick),
        11 => Step::Quirk(sick, Quirk::BadReplies(between(rng, 10, 101))),
        12 => Step::Quirk(either, Quirk::OldPresence),
        13 => Step::Quirk(either, Quirk::Skew { millis: rng.below(80_000) as i64 - 40_000 }),
        14 => Step::Reboot(other),
        _ => Step::Disk(sick, Condition::Sound),
    }
}
