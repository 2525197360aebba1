//! Days on which nothing is wrong, or nothing that plain Kafka's clients would notice. Except for the patch day and the week, the
//! seed 0 is modelled on a run on real JVMs.

use kafka_node_core::model::{GIB, MIB, Rng, RollVerb};

use crate::clock::{MIN, SEC, Time};
use crate::nodes::schedule::{Client, Cluster, Condition, Kind, NewPartition, Retention, Schedule, Step};
use crate::schedule::between;

use super::{emergencies, slow_disks};

const HOUR: Time = 60 * MIN;
const DAY: Time = 24 * HOUR;
/// Each disk has its reserve by then.
const SETTLE: Step = Step::Pass(10 * SEC);

/// Varies the figures of a measured run, except for the seed 0.
struct Variation(Option<Rng>);

impl Variation {
    fn new(seed: u64) -> Variation {
        Variation((seed != 0).then(|| Rng::new(seed)))
    }

    /// Between two thirds and four thirds of `measured`.
    fn of(&mut self, measured: u64) -> u64 {
        self.0.as_mut().map_or(measured, |rng| between(rng, measured / 3 * 2, measured / 3 * 4))
    }
}

fn one_node(seed: u64, disk_size: u64, partitions: Vec<NewPartition>) -> Cluster {
    Cluster { disk_size, partitions, ..Cluster::new(Kind::of_seed(seed), 1) }
}

/// A disk peaks at 92 % by `retention.bytes`. Kafka deletes a segment only after the next one is full.
pub fn full_by_design(seed: u64) -> Schedule {
    let vary = &mut Variation::new(seed);
    let segment = vary.of(100 * MIB);
    let retention = Retention { segment, bytes: Some(segment), time: None };
    let events = NewPartition { retention, ..NewPartition::new("events", &[0]) };
    let cluster = Cluster { retention_check: 5 * SEC, delete_delay: SEC, ..one_node(seed, 4 * GIB, vec![events]) };
    let leave = Step::Leave(0, 2 * segment + vary.of(338 * MIB));
    let load = Step::Produce(Client::java("app", "events", vary.of(2 * MIB)));
    Schedule { cluster, steps: vec![SETTLE, leave, load, Step::Pass(5 * MIN)] }
}

/// Only the first disk fills. It has a topic with one replica and one record, but no replica of `payments`.
pub fn forgotten_topic(seed: u64) -> Schedule {
    let vary = &mut Variation::new(seed);
    let partitions = vec![
        NewPartition::new("test", &[0]),
        NewPartition::new("orders", &[0, 1, 2]),
        NewPartition::new("payments", &[1, 2]),
    ];
    let cluster = Cluster { disk_size: 4 * GIB, partitions, ..Cluster::new(Kind::of_seed(seed), 3) };
    let steps = vec![
        Step::Preload("test", 100, 0),
        SETTLE,
        Step::Leave(0, 256 * MIB + vary.of(170 * MIB)),
        Step::Produce(Client::java("shop", "orders", vary.of(2 * MIB))),
        Step::Produce(Client::java("bank", "payments", vary.of(MIB))),
        Step::Pass(6 * MIN),
    ];
    Schedule { cluster, steps }
}

/// A load goes to a nearly full disk, fits, and ends. The orders go to the broker's other disk, which is empty.
pub fn nightly_load(seed: u64) -> Schedule {
    let vary = &mut Variation::new(seed);
    let partitions = vec![NewPartition::new("nightly", &[0]), NewPartition::new("orders", &[0])];
    let cluster = Cluster { directories: 2, ..one_node(seed, 100 * GIB, partitions) };
    let load = Client { total: Some(vary.of(100 * MIB)), ..Client::java("batch", "nightly", vary.of(5 * MIB / 2)) };
    let steps = vec![
        SETTLE,
        Step::Leave(0, GIB + vary.of(1600 * MIB)),
        Step::Produce(Client::java("shop", "orders", vary.of(4 * MIB))),
        Step::Pass(20 * SEC),
        Step::Produce(load),
        Step::Pass(10 * MIN),
    ];
    Schedule { cluster, steps }
}

/// A burst is over within two samples of the disk, and fits only without the reserve.
pub fn burst(seed: u64) -> Schedule {
    let vary = &mut Variation::new(seed);
    let cluster = Cluster { disk_speed: GIB, ..one_node(seed, 200 * GIB, vec![NewPartition::new("events", &[0])]) };
    let rate = vary.of(200 * MIB);
    let load = Client { total: Some(3 * rate), ..Client::java("batch", "events", rate) };
    let leave = Step::Leave(0, 2 * GIB + vary.of(38 * MIB));
    Schedule { cluster, steps: vec![SETTLE, leave, SETTLE, Step::Produce(load), Step::Pass(4 * MIN)] }
}

/// A disk is steady at 98.5 %. kafka-node has learnt that with its watchdog off, and is then reloaded.
pub fn reload_while_full(seed: u64) -> Schedule {
    let vary = &mut Variation::new(seed);
    let retention = Retention { segment: 4 * MIB, bytes: None, time: Some(SEC) };
    let events = NewPartition { retention, ..NewPartition::new("events", &[0]) };
    let retention_check = vary.of(40) * SEC;
    let cluster = Cluster { retention_check, delete_delay: SEC, ..one_node(seed, 100 * GIB, vec![events]) };
    let steps = vec![
        SETTLE,
        Step::WatchdogOff(0),
        Step::Leave(0, GIB + vary.of(1600 * MIB)),
        Step::Produce(Client::java("app", "events", vary.of(3 * MIB))),
        Step::Pass(4 * retention_check),
        Step::WatchdogOn(0),
        Step::Pass(vary.of(30 * SEC)),
        Step::Reload(0),
        Step::Pass(190 * SEC),
    ];
    Schedule { cluster, steps }
}

/// The first disk is slow for `pause`, as in a snapshot, and then fast for `rest`.
pub fn snapshot(pause: Time, rest: Time) -> [Step; 4] {
    [Step::Disk(0, Condition::Slow), Step::Pass(pause), Step::Disk(0, Condition::Sound), Step::Pass(rest)]
}

/// For four hours, one disk is slow for 20 s of each.
pub fn hourly_snapshots(seed: u64) -> Schedule {
    let pause = Variation::new(seed).of(20 * SEC);
    let cluster = slow_disks::cluster(Kind::of_seed(seed), 3);
    let mut steps = vec![slow_disks::orders(&cluster), Step::Pass(MIN)];
    steps.extend((0..4).flat_map(|_| snapshot(pause, HOUR - pause)));
    Schedule { cluster, steps }
}

/// A new package is loaded, an operator orders a rolling restart, and a tool then reboots one machine after the other
/// without a look at the cluster. It takes half an hour.
fn patches(rng: &mut Rng) -> Vec<Step> {
    let pause = between(rng, SEC, 2 * MIN);
    let mut steps = Vec::from_iter((0..3).flat_map(|node| [Step::Reload(node), Step::Pass(20 * SEC)]));
    steps.extend([Step::Roll(RollVerb::Restart), Step::Pass(12 * MIN)]);
    steps.extend((0..3).flat_map(|node| [Step::Reboot(node), Step::Pass(pause)]));
    steps.push(Step::Pass(17 * MIN - 3 * pause));
    steps
}

pub fn patch_day(seed: u64) -> Schedule {
    let mut schedule = emergencies::two_topics(Kind::of_seed(seed));
    schedule.steps.extend(patches(&mut Rng::new(seed)));
    schedule.steps.push(Step::Heal);
    schedule
}

/// Seven days with all of that: disks that are nearly full by their retention, a load each night, a forgotten topic, a
/// reload each day, and one patch day. With an odd seed, one disk also pauses for a snapshot each hour.
pub fn week(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let rate = 3 * MIB;
    let kept_for = |time| Retention { time: Some(time), ..Retention::NONE };
    let mut cluster = Cluster::new(Kind::of_seed(seed), 3)
        .with_topic("orders", 3, |it| (it.syncs, it.retention) = (true, kept_for(3 * DAY)))
        .with_topic("nightly", 3, |it| it.retention = kept_for(12 * HOUR));
    cluster.partitions.push(NewPartition::new("test", &[0]));
    let mut steps =
        vec![SETTLE, Step::Preload("test", 100, 0), Step::Preload("orders", rate * (3 * DAY / SEC), 3 * DAY)];
    steps.extend((0..3).map(|node| Step::Leave(node, between(rng, 22 * GIB, 60 * GIB))));
    steps.push(Step::Produce(Client::java("shop", "orders", rate)));
    let pause = if seed % 2 == 1 { 20 * SEC } else { 0 };
    for hour in 0..7 * 24 {
        let mut left = HOUR - pause;
        match hour % 24 {
            2 => steps
                .push(Step::Produce(Client { total: Some(10 * GIB), ..Client::java("batch", "nightly", 20 * MIB) })),
            10 if hour / 24 == 3 => {
                steps.extend(patches(rng));
                left -= 30 * MIN;
            }
            15 => steps.extend((0..3).map(Step::Reload)),
            _ => {}
        }
        steps.extend(snapshot(pause, left));
    }
    Schedule { cluster, steps }
}
