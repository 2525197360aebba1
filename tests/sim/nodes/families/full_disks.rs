//! Producers that fill all disks, until an operator shortens the retention.

use kafka_node_core::model::{GIB, MIB, Rng};
use kafka_node_core::space::quota_requests::{Entity, Name};

use crate::clock::{SEC, Time};
use crate::nodes::schedule::{Client, Cluster, Kind, Library, NewPartition, Quirk, Retention, Schedule, Step};
use crate::schedule::between;

pub const SMALL: u64 = 600 * MIB;
pub const LARGE: u64 = 1000 * GIB;

/// Three nodes with fast disks and no reserve, the topic `orders`, and a forgotten one without records.
pub fn cluster(seed: u64, disk_size: u64) -> Cluster {
    let mut cluster = Cluster {
        disk_size,
        disk_speed: 4 * GIB,
        fetch_speed: 4 * GIB,
        retention_check: 5 * SEC,
        delete_delay: 0,
        settings: "disks.reserve = 'off'",
        ..Cluster::new(Kind::of_seed(seed), 3)
    };
    cluster = cluster.with_topic("orders", 3, |it| it.retention.segment = disk_size / 600);
    cluster.partitions.push(NewPartition::new("test", &[0]));
    cluster
}

/// `orders` leaves `free` bytes. The supervisors have never seen the disks emptier.
pub fn fill(cluster: &Cluster, free: u64) -> Vec<Step> {
    let reloads = (0..cluster.nodes).map(Step::Reload);
    [Step::Preload("orders", cluster.disk_size - free, 0)].into_iter().chain(reloads).collect()
}

/// `count` producers that write `rate` together.
pub fn producers(count: u64, rate: u64) -> Vec<Step> {
    let library = |n: u64| if n.is_multiple_of(2) { Library::Java } else { Library::Librdkafka };
    let client = |n: u64| Client { library: library(n), ..Client::java(&format!("p{n}"), "orders", rate / count) };
    (0..count).map(client).map(Step::Produce).collect()
}

/// `orders` keeps a tenth of a disk.
pub fn short_retention(cluster: &Cluster) -> Step {
    Step::SetRetention("orders", Retention { bytes: Some(cluster.disk_size / 30), ..cluster.partitions[0].retention })
}

/// Some of the quotas that an operator can have set for the producer `p0`.
pub fn operators_quotas(rng: &mut Rng) -> Vec<Step> {
    let names = || [None, Some(Name::Default), Some(Name::Named("p0".to_owned()))];
    let entities = names().map(|user| names().map(|client| Entity { user: user.clone(), client }));
    let wide = entities.into_iter().flatten().skip(1).zip(1..).map(|(entity, n)| (entity, 1e9 * f64::from(n)));
    let mut quotas = Vec::from_iter([(Entity::client("quiet"), 50_000.0)].into_iter().chain(wide));
    quotas.retain(|_| rng.chance(25));
    quotas.into_iter().map(|(entity, value)| Step::SetQuota(entity, value)).collect()
}

/// The disks would be full after two to six minutes. Requests fail and supervisors restart meanwhile.
pub fn runaway(seed: u64) -> Schedule {
    let rng = &mut Rng::new(seed);
    let (size, free, count, rate) = match seed % 4 {
        0 | 1 => (SMALL, 480 * MIB, 2, 4 * MIB),
        2 => (LARGE, 24 * GIB, 1 + seed % 30, 200 * MIB),
        _ => (20 * GIB, GIB, 1 + seed % 5, 3 * MIB),
    };
    let cluster = cluster(seed, size);
    let mut steps = operators_quotas(rng);
    steps.extend(fill(&cluster, free));
    let failures = rng.below(10);
    for node in 0..3 {
        steps.extend([
            Step::Leave(node, free - rng.below(free / 40) - MIB),
            Step::Quirk(node, Quirk::FailingRequests(failures)),
        ]);
    }
    steps.extend(producers(count, rate));
    steps.extend(with_reloads(rng, 400 * SEC));
    steps.push(short_retention(&cluster));
    steps.extend(with_reloads(rng, 200 * SEC));
    steps.push(Step::Pass(700 * SEC));
    Schedule { cluster, steps }
}

fn with_reloads(rng: &mut Rng, mut left: Time) -> Vec<Step> {
    let mut steps = Vec::new();
    loop {
        let pause = between(rng, SEC, 230 * SEC);
        steps.push(Step::Pass(pause.min(left)));
        if pause >= left {
            return steps;
        }
        left -= pause;
        match rng.below(7) as usize {
            6 => steps.extend((0..3).map(Step::Reload)),
            node => steps.push(Step::Reload(node % 3)),
        }
    }
}
