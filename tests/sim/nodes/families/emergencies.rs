//! A broker that falls silent, a network partition, a power cut of all machines, and several emergencies at once.

use kafka_node_core::model::{GIB, MIB, Rng, RollVerb};

use crate::clock::{MIN, SEC, Time};
use crate::nodes::schedule::{Client, Cluster, Condition, Damage, Disks, Halt, Kind, Retention, Schedule, Step};
use crate::schedule::between;

use super::slow_disks;

/// Of the topic `events` in [`two_topics`], in bytes a second.
pub const EVENTS: u64 = 3 * MIB;
const SEGMENT: u64 = 16 * MIB;

/// `events` stays in the page cache, and `orders` syncs.
pub fn two_topics(kind: Kind) -> Schedule {
    let cluster = slow_disks::cluster(kind, 3).with_topic("events", 3, |_| {});
    let events = Step::Produce(Client::java("app", "events", EVENTS));
    Schedule { steps: vec![events, slow_disks::orders(&cluster), Step::Pass(MIN)], cluster }
}

/// For some minutes, a machine is dead, or its broker is frozen or has a stalled disk. Or the broker crashes.
pub fn silent_broker(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let mut schedule = two_topics(Kind::of_seed(seed));
    let node = rng.below(3) as usize;
    let lasts = between(rng, MIN, 4 * MIN);
    let fault = match seed / 3 % 4 {
        0 => Step::Down(node, Halt::PowerCut, lasts),
        1 => Step::Freeze(node),
        2 => Step::Disk(node, Condition::Stalled),
        _ => Step::KillBroker(node),
    };
    schedule.steps.extend([fault, Step::Pass(lasts), Step::Repair, Step::Pass(3 * MIN), Step::Heal]);
    schedule
}

/// A network partition cuts off one machine, for seconds or for minutes.
pub fn cut_off(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let mut schedule = two_topics(Kind::of_seed(seed));
    let lasts = if (seed / 3).is_multiple_of(2) { between(rng, MIN, 3 * MIN) } else { between(rng, SEC, 15 * SEC) };
    schedule.steps.extend([Step::CutOff(rng.below(3) as usize, lasts), Step::Pass(lasts + 2 * MIN), Step::Heal]);
    schedule
}

/// The disks fill until the brake is on. Then a rolling restart begins, and a network partition cuts off one machine
/// in the middle of it. At last an operator shortens the retention.
pub fn cut_off_in_a_roll(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let mut schedule = filling(seed);
    schedule.steps.extend([Step::Pass(7 * MIN), Step::Roll(RollVerb::Restart), Step::Pass(between(rng, 0, 2 * MIN))]);
    schedule.steps.extend([Step::CutOff(rng.below(3) as usize, between(rng, 20 * SEC, 2 * MIN)), Step::Pass(5 * MIN)]);
    schedule.steps.extend([shorter_retention(), Step::Pass(10 * MIN), Step::Heal]);
    schedule
}

/// All disks are full in less than ten minutes.
fn filling(seed: u64) -> Schedule {
    let cluster = Cluster { disk_size: 20 * GIB, retention_check: 30 * SEC, ..Cluster::new(Kind::of_seed(seed), 3) };
    let cluster = cluster.with_topic("orders", 3, |it| (it.syncs, it.retention.segment) = (true, SEGMENT));
    let steps = vec![Step::Preload("orders", 17 * GIB, 0), slow_disks::orders(&cluster), Step::Pass(30 * SEC)];
    Schedule { cluster, steps }
}

fn shorter_retention() -> Step {
    Step::SetRetention("orders", Retention { segment: SEGMENT, bytes: Some(GIB), time: None })
}

/// All machines lose their power. The first one boots this much `later` than the others.
pub fn cut_all(later: Time) -> [Step; 3] {
    [0, 1, 2].map(|node| Step::Down(node, Halt::PowerCut, 20 * SEC + if node == 0 { later } else { 0 }))
}

/// In every third schedule, one disk was slow shortly before.
pub fn power_cut(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let mut schedule = two_topics(Kind::of_seed(seed));
    if (seed / 3) % 3 == 2 {
        schedule.steps.extend([Step::Disk(0, Condition::Slow), Step::Pass(12 * SEC), Step::Disk(0, Condition::Sound)]);
    }
    schedule.steps.push(Step::Pass(between(rng, MIN, 3 * MIN)));
    schedule.steps.extend(cut_all(rng.below(15 * SEC)));
    schedule.steps.extend([Step::Pass(3 * MIN), Step::Heal]);
    schedule
}

/// One disk gets slow while all of them fill. Then the power fails, another disk dies with it, and its node is up
/// first. At last an operator repairs the slow disk, and shortens the retention.
pub fn all_at_once(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let Schedule { cluster, mut steps } = filling(seed);
    steps.extend([Step::Disk(0, Condition::Slow), Step::Pass(between(rng, 8 * MIN, 9 * MIN))]);
    steps.extend([Step::Down(0, Halt::PowerCut, 30 * SEC), Step::Down(1, Halt::PowerCut, 30 * SEC)]);
    steps.extend([Step::Down(2, Halt::PowerCut, 10 * SEC), Step::Damage(2, Damage::Empty(Disks::Data))]);
    steps.extend([Step::SlowRecovery(1, 40 * SEC), Step::Disk(0, Condition::Sound), Step::Pass(2 * MIN)]);
    steps.extend([shorter_retention(), Step::Pass(10 * MIN), Step::Heal]);
    Schedule { cluster, steps }
}
