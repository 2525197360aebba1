//! Disks that fill: what the brake does, and the cases in which it must stay off.

use std::ops::Range;

use kafka_node_core::model::{Code, GIB, MIB, Rng};
use kafka_node_core::space::quota_requests::{Brake, Entity, OWN_CLIENT, Quotas, Rate, steps};
use kafka_node_core::space::reserve::Found;

use crate::clock::{MIN, SEC, Time};
use crate::nodes::families::full_disks::{self as family, LARGE, SMALL, cluster, fill, producers, short_retention};
use crate::nodes::kafka::quotas::quota_of;
use crate::nodes::schedule::Step::{
    KillBroker, Pass, Produce, Reload, SetQuota, SetRetention, SlowRecovery, WatchdogOff,
};
use crate::nodes::schedule::{Client, Cluster, Library, NewPartition, Quirk, Retention, Schedule, Step};
use crate::nodes::world::World;
use crate::{broker_id, from_environment, scaled};

const HOUR: Time = 60 * MIN;

/// A run of all schedules takes four times `usual` seeds, and `cargo test` at least one.
fn seeds(usual: u64) -> Range<u64> {
    0..scaled(4 * usual)
}

/// `count` producers begin to write `rate` together, while each disk has `free` bytes.
fn filling(cluster: &Cluster, seed: u64, free: u64, count: u64, rate: u64) -> World {
    let mut world = World::started(cluster, seed);
    world.go(&fill(cluster, free));
    world.go(&producers(count, rate));
    world.counts.looks = 0;
    world
}

/// Disks that fill in two minutes.
fn runaway(seed: u64, producers: u64) -> World {
    filling(&cluster(seed, SMALL), seed, 480 * MIB, producers, 4 * MIB)
}

/// `kafka-node disks rescue` has released the reserves and set the brake, although `[disks] brake` is off.
fn rescued(seed: u64) -> World {
    rescued_with(seed, SMALL, 48 * MIB, 4 * MIB)
}

fn rescued_with(seed: u64, disk_size: u64, free: u64, rate: u64) -> World {
    let cluster = Cluster { settings: "disks.brake = false", ..cluster(seed, disk_size) };
    let mut world = World::started(&cluster, seed);
    for disk in world.hosts.iter_mut().flat_map(|it| &mut it.disks) {
        disk.reserve = Found::Released;
        disk.reserve_changed = world.now;
    }
    let set = steps(&Quotas::new(), Brake::On(Rate::CRAWL), 0).into_iter().flatten();
    *world.quotas.edit() = set.map(|(entity, value)| (entity, value.unwrap())).collect();
    world.go(&fill(&cluster, free));
    world.go(&producers(2, rate));
    world
}

/// Each producer buffers only 15 s of its records. With the default of 32 MB, the records that have waited come in bursts
/// for which these disks have no room.
fn with_small_buffers(mut world: World) -> World {
    world.clients.producers.iter_mut().for_each(|it| it.client.buffer = 15 * it.client.rate);
    world
}

fn make_room(world: &mut World, then_wait: Time) {
    world.go(&[short_retention(&world.cluster), Pass(then_wait)]);
}

/// The brokers that have exited for a full disk, and how often the brake came on.
fn dead_and_brakings(world: &World) -> (usize, u32) {
    (world.hosts.iter().filter(|it| it.has_had_full_disk).count(), world.counts.brakings)
}

fn all_live(world: &World) -> bool {
    dead_and_brakings(world).0 == 0
}

fn says(world: &World, node: usize, code: Code, words: &str) -> bool {
    world.shortages(node).iter().any(|it| it.code == code && format!("{} {}", it.text, it.remedy).contains(words))
}

/// The bytes that each producer gets acknowledged in the next `time`.
fn written_in(world: &mut World, time: Time) -> Vec<u64> {
    let before = Vec::from_iter(world.clients.producers.iter().map(|it| it.tally.acknowledged));
    world.wait(time);
    world.clients.producers.iter().zip(before).map(|(it, before)| it.tally.acknowledged - before).collect()
}

#[test]
fn schedules() {
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    for seed in first..first + scaled(400).max(12) {
        let Schedule { cluster, steps } = family::runaway(seed);
        let quotas = steps.iter().filter_map(|step| match step {
            SetQuota(entity, value) => Some((entity.clone(), *value)),
            _ => None,
        });
        let before = Quotas::from_iter(quotas);
        let (filling, emptying) = steps.split_at(steps.iter().position(|it| matches!(it, SetRetention(..))).unwrap());
        let mut world = World::started(&cluster, seed);
        world.go(filling);
        assert!(all_live(&world) && world.quotas.is_braked(), "a broker has died, or the brake is off: {world}");
        if let Some(limit) = quota_of(&before, "p0", OWN_CLIENT) {
            assert_eq!(quota_of(world.quotas.values(), "p0", OWN_CLIENT), Some(limit), "a way around a quota: {world}");
        }
        world.go(emptying);
        assert!(all_live(&world) && *world.quotas.values() == before, "{world}");
        assert!(world.counts.brakings <= 3, "{} brakings: {world}", world.counts.brakings);
    }
}

#[test]
fn the_heaviest_wait_and_write_again_within_two_minutes() {
    for seed in seeds(20) {
        let mut world = runaway(seed, 2);
        world.go(&family::operators_quotas(&mut Rng::new(seed)));
        world.go(&[Produce(Client::java("light", "orders", 20 * 1024)), Pass(30 * SEC)]);
        assert!(says(&world, 0, Code::DiskFills, "orders (4.0 MB/s)") && !world.quotas.is_braked(), "{world}");
        world.wait(370 * SEC);
        assert!(world.all().all(|node| says(&world, node, Code::BrakeOn, "16 kB/s")), "{world}");
        make_room(&mut world, 105 * SEC);
        let written = written_in(&mut world, 20 * SEC);
        for (producer, written) in world.clients.producers.iter().zip(written) {
            assert!(
                written >= 15 * producer.client.rate && producer.tally.longest_pause < 2 * MIN,
                "{written}: {world}"
            );
        }
        assert_eq!((dead_and_brakings(&world), world.clients.producers[2].tally.longest_pause), ((0, 1), 0), "{world}");
    }
}

/// Java gives up a record that has waited for two minutes, and buffers 32 MB.
#[test]
fn producers_keep_moving_until_the_disk_would_have_been_full() {
    for seed in seeds(4) {
        for (size, seconds) in [(8 * GIB, 120), (100 * GIB, 600), (LARGE, 3000)] {
            let mut world = filling(&cluster(seed, size), seed, 4 * MIB * seconds, 2, 4 * MIB);
            for _ in 0..seconds / 60 - 1 {
                let written = written_in(&mut world, MIN)[0];
                assert!(written > 16 * MIB, "{written} bytes in a minute: {world}");
            }
            assert!(world.clients.producers.iter().all(|it| it.tally.failed == 0), "{world}");
            world.wait(20 * MIN);
            assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
        }
    }
}

#[test]
fn a_large_disk_lasts_for_hours_under_the_brake() {
    let mut world = filling(&cluster(0, LARGE), 0, 50 * GIB, 4, 100 * MIB);
    world.wait(2 * HOUR);
    assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
}

#[test]
fn the_switch_lifts_the_brake_and_then_the_brokers_die() {
    let mut world = runaway(0, 2);
    world.wait(70 * SEC);
    assert!(world.quotas.is_braked(), "{world}");
    world.go(&[WatchdogOff(0), WatchdogOff(1), WatchdogOff(2), Pass(20 * SEC)]);
    assert!(!world.quotas.is_braked(), "{world}");
    world.wait(100 * SEC);
    assert!(dead_and_brakings(&world).0 > 0 && world.counts.codes.contains(&Code::BrakeUnused), "{world}");
    let full = world.all().find(|node| world.hosts[*node].has_had_full_disk).unwrap();
    assert!(says(&world, full, Code::DiskFull, "kafka-node disks rescue"), "{world}");
}

#[test]
fn a_rescue_holds_in_spite_of_the_switch_until_there_is_room() {
    let mut world = rescued(0);
    world.hosts[0].is_throttled = true;
    // Kafka's retention takes six minutes by default.
    world.wait(7 * MIN);
    assert!(world.hosts[0].is_throttled && all_live(&world) && world.quotas.is_braked(), "{world}");
    make_room(&mut world, 150 * SEC);
    assert!(!world.hosts[0].is_throttled && world.quotas.values().is_empty(), "{world}");
}

#[test]
fn a_rescue_ends_with_less_room_than_the_whole_reserve_needs() {
    let mut world = rescued_with(0, 100 * GIB, 127 * MIB, MIB / 2);
    world.wait(MIN);
    assert!(says(&world, 0, Code::ReserveReleased, "512"), "{world}");
    world.hosts.iter_mut().for_each(|it| it.disks[0].size += 1400 * MIB);
    world.wait(2 * MIN);
    assert!(written_in(&mut world, MIN).iter().all(|bytes| *bytes > 12 * MIB), "{world}");
    assert_eq!(world.hosts[0].disks[0].reserve, Found::Kept(128 * MIB), "{world}");
}

#[test]
fn the_brake_ends_soon_on_an_empty_disk_also_across_a_reload() {
    for reloads in [vec![], vec![Reload(0), Reload(1), Reload(2)]] {
        let mut world = filling(&cluster(0, 100 * GIB), 0, 480 * MIB, 2, 4 * MIB);
        world.wait(5 * MIN);
        assert!(world.quotas.is_braked(), "{world}");
        make_room(&mut world, 10 * SEC);
        world.go(&reloads);
        world.wait(50 * SEC);
        assert!(!world.quotas.is_braked(), "{world}");
    }
}

#[test]
fn a_rescue_outlasts_a_long_log_recovery_but_not_a_later_switch() {
    for seed in 0..3 {
        let mut world = rescued(seed);
        world.hosts[2].disks[0].size = LARGE;
        world.hosts[2].disks[0].reserve = Found::Nothing;
        world.go(&[
            SlowRecovery(0, 700 * SEC),
            SlowRecovery(1, 700 * SEC),
            KillBroker(0),
            KillBroker(1),
            Pass(780 * SEC),
        ]);
        assert!(all_live(&world) && world.serves(0) && world.quotas.is_braked(), "{world}");
        world.go(&[WatchdogOff(0), WatchdogOff(1), WatchdogOff(2), Pass(30 * SEC)]);
        assert!(!world.quotas.is_braked(), "{world}");
    }
}

#[test]
fn one_full_disk_is_spared_but_not_the_second() {
    let mut world = runaway(0, 2);
    world.hosts[1].disks[0].size = 4 * GIB;
    world.hosts[2].disks[0].size = LARGE;
    world.wait(10 * MIN);
    assert_eq!(dead_and_brakings(&world), (1, 0), "{world}");
    world.wait(15 * MIN);
    assert_eq!(dead_and_brakings(&world), (1, 1), "{world}");
    assert!(says(&world, 2, Code::BrakeOn, "") && says(&world, 1, Code::DiskFull, "partition orders-"), "{world}");
    // The node that has set the brake never returns.
    world.drop_supervisor(1);
    world.hosts[1].disks[0].size = LARGE;
    world.wait(100 * SEC);
    assert!(world.quotas.is_braked(), "its supervisor may only be restarting: {world}");
    world.wait(130 * SEC);
    assert!(world.quotas.values().is_empty(), "{world}");
}

/// `orders` keeps what it has at the beginning, and some more bytes. All brokers check their retention at the same time,
/// and first after a whole interval.
fn keep_size(world: &mut World, more: u64) {
    let first_check = world.now + world.cluster.retention_check;
    world.hosts.iter_mut().flat_map(|it| &mut it.broker).for_each(|broker| broker.next_retention = Some(first_check));
    let size = world.hosts[0].machine.log(0).expect("a log").size();
    let retention = Retention { bytes: Some(size + more / 3), ..world.cluster.partitions[0].retention };
    world.go(&[SetRetention("orders", retention)]);
}

fn with_retention(mut cluster: Cluster, check: Time, segment: u64) -> Cluster {
    cluster.partitions.iter_mut().for_each(|it| it.retention.segment = segment);
    Cluster { retention_check: check, ..cluster }
}

#[test]
fn a_disk_that_is_steady_at_93_percent_brakes_no_producer() {
    for (size, rate, period) in
        [(LARGE, 100 * MIB, 300), (20 * GIB, 5 * MIB, 300), (SMALL, MIB / 4, 30), (SMALL, MIB, 5)]
    {
        for seed in seeds(10) {
            let cluster = with_retention(cluster(seed, size), period * SEC, rate / 8);
            let mut world = filling(&cluster, seed, size * 7 / 100 + rate * period, 2, rate);
            keep_size(&mut world, 0);
            world.wait((4 * period + 60) * SEC);
            world.counts.codes.clear();
            world.wait(40 * MIN);
            assert!(
                world.counts.brakings == 0 && world.counts.codes.is_empty(),
                "{period} s, {:?}: {world}",
                world.counts.codes
            );
        }
    }
}

#[test]
fn replicas_that_catch_up_brake_no_producer() {
    let mut cluster = Cluster { fetch_speed: 100 * MIB, ..cluster(0, 20 * GIB) };
    cluster.partitions.push(NewPartition::new("archive", &[0]));
    let mut world = filling(&cluster, 0, 10 * GIB, 2, MIB);
    world.hosts[0].disks[0].size = LARGE;
    world.go(&[Step::Preload("archive", 20 * GIB, 0)]);
    world.change(|image| image.partitions[4].state.replicas.extend([broker_id(1), broker_id(2)]));
    world.wait(100 * SEC);
    assert!(world.counts.brakings == 0 && says(&world, 1, Code::DiskFull, "archive"), "{world}");
}

#[test]
fn other_files_brake_no_producer() {
    let mut world = filling(&cluster(0, SMALL), 0, 480 * MIB, 2, MIB / 10);
    for _ in 0..112 {
        world.hosts.iter_mut().for_each(|it| it.disks[0].other_files += 4 * MIB);
        world.wait(SEC);
    }
    assert!(world.counts.brakings == 0 && says(&world, 0, Code::DiskFull, "other files"), "{world}");
    // The producers would fill the rest.
    world.wait(30 * SEC);
    assert!(world.quotas.is_braked(), "{world}");
}

#[test]
fn a_quota_that_the_operator_sets_meanwhile_stays_and_what_leaks_is_named() {
    let mut world = runaway(0, 2);
    world.go(&[SetQuota(Entity::client("p0"), 1e8), SetQuota(Entity::client("p1"), 2e8), Pass(5 * MIN)]);
    world.quotas.edit().remove(&Entity::client("p1"));
    let nameless = Client { library: Library::Nameless, ..Client::java("", "orders", MIB / 10) };
    // The leak is a mean over the last two minutes.
    world.go(&[SetQuota(Entity::client("p0"), 5e4), Produce(nameless), Pass(2 * MIN)]);
    assert!(["of orders", "\"p0\""].iter().all(|words| says(&world, 0, Code::BrakeLeaks, words)), "{world}");
    make_room(&mut world, 400 * SEC);
    assert_eq!(*world.quotas.values(), [(Entity::client("p0"), 5e4)].into(), "{world}");
}

#[test]
fn a_slow_fill_by_many_light_producers_is_held_for_longer_than_it_would_have_lasted() {
    let mut world = with_small_buffers(filling(&cluster(0, LARGE), 0, GIB, 50, MIB));
    world.wait(25 * MIN);
    assert!(dead_and_brakings(&world) == (0, 1) && world.counts.codes.contains(&Code::BrakeLeaks), "{world}");
}

#[test]
fn a_node_that_cannot_read_the_others_brakes_at_the_last_moment() {
    let mut world = runaway(0, 2);
    world.hosts.iter_mut().for_each(|it| it.quirks.cannot_reach_store = true);
    world.wait(5 * MIN);
    assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
}

/// Without the brake the disks are full after 120 s. It comes so late that what librdkafka leaks fills them a minute later.
#[test]
fn the_brake_holds_a_crowd_although_each_look_takes_seconds() {
    for seed in seeds(20) {
        let mut world = with_small_buffers(runaway(seed, 8));
        for host in &mut world.hosts {
            host.quirks.cannot_reach_store = true;
            host.quirks.look_time = 8 * SEC;
        }
        world.wait(155 * SEC);
        assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
    }
}

#[test]
fn a_broker_with_old_metadata_does_not_undo_the_brake() {
    for seed in seeds(20) {
        let mut world = runaway(seed, 8);
        for seconds in [110, 110, 80] {
            world.hosts[0].quirks.old_quotas = Some(world.quotas.values().clone());
            world.wait(seconds * SEC);
        }
        assert!(all_live(&world), "{world}");
        world.hosts[0].quirks.old_quotas = None;
        make_room(&mut world, 400 * SEC);
        assert!(world.quotas.values().is_empty(), "{world}");
    }
}

#[test]
fn one_large_file_does_not_delay_the_brake() {
    for seed in seeds(20) {
        let mut world = runaway(seed, 2);
        world.wait(10 * SEC);
        world.go(&[Step::Leave(0, 60 * MIB), Step::Leave(1, 60 * MIB), Step::Leave(2, 60 * MIB), Pass(MIN)]);
        assert!(all_live(&world), "{world}");
    }
}

#[test]
fn a_node_whose_disk_hangs_does_not_keep_the_brake_on() {
    let mut world = runaway(0, 2);
    world.wait(5 * MIN);
    world.hosts[0].quirks.has_hung_watch = true;
    make_room(&mut world, 10 * MIN);
    assert!(world.quotas.values().is_empty(), "{world}");
    let measured = world.stored(0).and_then(|it| it.facts.resources.as_ref()).expect("figures").at as u64;
    assert!(measured >= world.wall_clock(0, world.now - 20 * SEC), "the hung job blocks the samples: {world}");
}

#[test]
fn no_node_relies_on_a_quota_that_another_saw_long_ago() {
    let mut world = runaway(0, 2);
    world.go(&[Pass(5 * MIN), Step::Quirk(0, Quirk::FailingRequests(100)), Pass(40 * SEC)]);
    let facts = world.stored(0).and_then(|it| it.facts.brake).expect("a presence");
    assert!(facts.demand.is_some() && facts.quota.is_none(), "{facts:?}");
}

#[test]
fn a_restart_does_not_stop_the_producers_while_there_is_room() {
    for seed in seeds(4) {
        let mut world = filling(&cluster(seed, 100 * GIB), seed, 4 * MIB * 120, 2, 4 * MIB);
        world.wait(25 * SEC);
        assert!(world.quotas.is_braked(), "{world}");
        world.go(&[Reload(0)]);
        let written = written_in(&mut world, MIN)[0];
        assert!(written > 16 * MIB, "{written} bytes in a minute: {world}");
        world.wait(30 * MIN);
        assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
    }
}

#[test]
fn a_disk_that_rests_costs_few_looks_however_full_it_is() {
    for (free, failures, most) in [(500 * GIB, 0, 1), (GIB, 0, 14), (GIB, 100, 14)] {
        let mut world = filling(&cluster(0, LARGE), 0, free, 0, 0);
        world.hosts.iter_mut().for_each(|it| it.quirks.failing_requests = failures);
        world.wait(HOUR);
        assert!(world.counts.looks <= 3 * most, "{} looks: {world}", world.counts.looks);
    }
}

/// Kafka deletes whole segments, so the teeth differ, and the first ones come late.
#[test]
fn a_new_saw_tooth_on_a_tiny_disk_is_braked_only_in_its_last_minute_and_not_for_long() {
    for seed in seeds(20) {
        for (rate, most) in [(MIB / 2, 0), (MIB, 1)] {
            let cluster = with_retention(cluster(seed, SMALL), 10 * SEC, 2 * MIB / 3);
            let mut world = filling(&cluster, seed, 54 * MIB, 1, rate);
            keep_size(&mut world, 4 * MIB);
            world.wait(10 * MIN);
            assert!(world.counts.brakings <= most && !world.quotas.is_braked() && all_live(&world), "{rate}: {world}");
        }
    }
}

/// It deletes a third of what comes.
#[test]
fn a_retention_that_deletes_too_little_does_not_hide_a_runaway() {
    for seed in seeds(20) {
        let mut world = filling(&with_retention(cluster(seed, SMALL), 15 * SEC, MIB / 4), seed, 480 * MIB, 2, 4 * MIB);
        let length = |world: &World| world.hosts[0].machine.log(0).expect("a log").len();
        let at_first = length(&world);
        for _ in 0..450 {
            let bytes = Some(at_first + (length(&world) - at_first) / 3 * 2);
            world
                .go(&[SetRetention("orders", Retention { bytes, ..world.cluster.partitions[0].retention }), Pass(SEC)]);
        }
        assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
    }
}

#[test]
fn the_brake_ends_when_the_disk_stops_growing() {
    for (seconds, ends_within) in [(70, 3 * MIN), (400, 5 * MIN)] {
        let mut world = runaway(0, 2);
        world.wait(seconds * SEC);
        assert!(world.quotas.is_braked(), "{world}");
        world.clients.producers.clear();
        world.wait(ends_within);
        assert!(!world.quotas.is_braked() && all_live(&world), "{seconds}: {world}");
    }
}

#[test]
fn a_brake_that_the_last_release_has_left_on_a_steady_disk_ends() {
    let mut world = filling(&with_retention(cluster(0, 100 * GIB), 40 * SEC, 4 * MIB), 0, 1500 * MIB, 1, 3 * MIB);
    world.go(&[
        SetRetention("orders", Retention { time: Some(MIN), ..world.cluster.partitions[0].retention }),
        Pass(3 * MIN),
    ]);
    let set = steps(&Quotas::new(), Brake::On(Rate::up_to(MIB / 4)), 0).into_iter().flatten();
    *world.quotas.edit() = set.map(|(entity, value)| (entity, value.unwrap())).collect();
    world.go(&[Step::Leave(0, 1500 * MIB), Step::Leave(1, 1500 * MIB), Step::Leave(2, 1500 * MIB)]);
    world.go(&[Reload(0), Reload(1), Reload(2), Pass(5 * MIN)]);
    assert!(world.quotas.values().is_empty() && all_live(&world), "{world}");
}

#[test]
fn a_topic_that_needs_every_replica_stalls_no_busier_one() {
    let mut cluster = cluster(0, SMALL);
    cluster.partitions.push(NewPartition { min_in_sync: 2, ..NewPartition::new("audit", &[0, 1]) });
    let mut world = filling(&cluster, 0, 480 * MIB, 2, 4 * MIB);
    world.hosts[1..].iter_mut().for_each(|it| it.disks[0].size = LARGE);
    world.go(&[Produce(Client::java("canary", "audit", 20 * 1024)), Pass(90 * SEC)]);
    assert!(says(&world, 0, Code::DiskFills, "the partition audit-"), "{world}");
    world.wait(2 * MIN);
    assert_eq!(dead_and_brakings(&world), (1, 0), "{world}");
}

#[test]
fn the_reserve_gives_way_to_a_peak_that_fits_only_without_it_and_returns_later() {
    let cluster = Cluster { settings: "", ..with_retention(cluster(0, 4 * GIB), 5 * SEC, 4 * MIB) };
    let mut world = World::started(&cluster, 0);
    world.go(&[Pass(10 * SEC), Step::Preload("orders", 3 * GIB, 0)]);
    keep_size(&mut world, 400 * MIB);
    world.go(&[Step::Leave(0, 495 * MIB), Step::Leave(1, 495 * MIB), Step::Leave(2, 495 * MIB)]);
    world.go(&producers(1, 2 * MIB));
    world.wait(6 * MIN);
    assert!(dead_and_brakings(&world) == (0, 0) && says(&world, 0, Code::DiskFull, "rescue has only"), "{world}");
    make_room(&mut world, MIN);
    assert_eq!(world.hosts[0].disks[0].reserve, Found::Kept(256 * MIB), "{world}");
}

/// Disks of 100 GB with their reserves, and `free` bytes beside those.
fn with_reserves(cluster: Cluster, free: u64) -> World {
    let mut world = World::started(&Cluster { settings: "", ..cluster }, 0);
    world.go(&[Pass(10 * SEC), Step::Preload("orders", 90 * GIB, 0)]);
    world.go(&[0, 1, 2].map(|node| Step::Leave(node, GIB + free)));
    world
}

#[test]
fn a_broker_whose_disk_has_filled_at_once_gets_the_reserve_and_starts_without_a_pause() {
    for seed in 0..3 {
        let mut world = with_reserves(cluster(seed, 100 * GIB), 5 * GIB);
        world.go(&producers(1, MIB));
        world.go(&[Pass(MIN), Step::Leave(0, GIB), Pass(30 * SEC)]);
        assert!(world.hosts[0].has_had_full_disk && world.serves(0), "{world}");
    }
}

#[test]
fn a_trickle_is_braked_although_the_rest_of_the_reserve_would_hold_it_for_long() {
    let mut world = with_reserves(cluster(0, 100 * GIB), 20 * MIB);
    world.go(&producers(1, 120 * 1024));
    world.wait(140 * MIN);
    assert_eq!(dead_and_brakings(&world), (0, 1), "{world}");
}

#[test]
fn bursts_get_the_room_of_the_reserve_and_then_the_brake() {
    let mut world = with_reserves(cluster(0, 100 * GIB), 400 * MIB);
    for _ in 0..24 {
        world.go(&[
            Produce(Client { total: Some(60 * MIB), ..Client::java("batch", "orders", 60 * MIB) }),
            Pass(20 * SEC),
        ]);
    }
    assert!(all_live(&world) && world.counts.brakings > 0, "{world}");
}

/// The disk is fullest a minute after the check, when Kafka no longer counts the segments that are about to go.
#[test]
fn a_peak_by_retention_bytes_is_not_braked_with_the_delays_of_kafka() {
    let cluster = Cluster { delete_delay: MIN, ..with_retention(cluster(0, 100 * GIB), 5 * MIN, 16 * MIB) };
    let mut world = filling(&cluster, 0, 1720 * MIB, 1, 4 * MIB);
    keep_size(&mut world, 0);
    world.wait(30 * MIN);
    assert_eq!(dead_and_brakings(&world), (0, 0), "{world}");
}
