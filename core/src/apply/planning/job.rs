//! What the planner refuses, notes and shows for a job: work that an operator requests, and that no file describes.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::Config;
use crate::membership::moves::named;
use crate::membership::placement::{self, Goal, Job, Layout, Move, Partition, Placement};
use crate::model::ObjectionCode::{FactorTooHigh, TopicUnknown};
use crate::model::{BrokerId, Objection, Role, size};

/// The goal of `job`, or `None` for a cluster that is even. `left_empty` are the brokers that get no replicas.
pub(super) fn goal(
    job: &Job,
    config: &Config,
    layout: &Layout,
    left_empty: &[BrokerId],
    notes: &mut Vec<String>,
) -> Result<Option<Goal>, Objection> {
    let mut goal = Goal { job: Some(job.clone()), spared: left_empty.to_vec(), ..Goal::default() };
    let mut staying = 0;
    for node in config.nodes_with(Role::Kafka) {
        let (id, name) = (node.broker, &node.name);
        // The moves would wait for the broker of a node that has left.
        goal.drain.extend(node.leaves.then_some(id));
        staying += usize::from(!node.leaves);
        let cause = match layout.brokers.get(&id) {
            _ if left_empty.contains(&id) => {
                format!("it was left empty; to change that: kafka-node apply --fill {name}")
            }
            Some(broker) if broker.is_cordoned() => "cordoned.log.dirs closes all its log directories".to_owned(),
            Some(broker) if !broker.offline.is_empty() => format!("{} is offline", broker.offline[0]),
            _ => continue,
        };
        notes.push(format!("{name} is left out: {cause}"));
    }
    let Job::Raise { factor, topics } = job else {
        notes.extend(placement::skipped(layout, &goal));
        // A topic that was not read may be the uneven one, and the plan refuses that.
        let is_open = layout.partitions.iter().any(|it| layout.is_displaced(it) || layout.min_insync.is_unread(it));
        return Ok(placement::uneven(layout, goal.clone()).or(is_open.then_some(goal)));
    };
    let all: BTreeSet<&str> = layout.partitions.iter().map(|it| it.topic.as_str()).collect();
    let unknown: BTreeSet<&str> = topics.iter().map(String::as_str).filter(|it| !all.contains(it)).collect();
    if !unknown.is_empty() {
        return Err(TopicUnknown.because(format!("the cluster has no such topic: {}", named(unknown))));
    } else if *factor > staying {
        let help = "add a broker, or choose a lower factor";
        return Err(FactorTooHigh.because(format!(
            "the replication factor {factor} needs {factor} brokers, but the cluster has {staying}: {help}"
        )));
    }
    let has_more = |it: &&Partition| it.replicas.len() > *factor && topics.contains(&it.topic);
    let higher: BTreeSet<&str> = layout.partitions.iter().filter(has_more).map(|it| it.topic.as_str()).collect();
    if !higher.is_empty() {
        notes.push(format!("these topics keep their higher replication factor: {}", named(higher)));
    }
    let is_tight = |it: &&Partition| {
        let is_meant = it.replicas.len() < *factor && (topics.is_empty() || topics.contains(&it.topic));
        is_meant && layout.min_insync.topics.get(&it.topic).is_some_and(|least| factor <= least)
    };
    let tight: BTreeSet<&str> = layout.partitions.iter().filter(is_tight).map(|it| it.topic.as_str()).collect();
    if !tight.is_empty() {
        let text =
            "min.insync.replicas of these topics needs all replicas, so a broker that is down blocks their writes";
        notes.push(format!("{text}: {}", named(tight)));
    }
    Ok(Some(goal))
}

/// Each partition whose list of replicas changes, with its new list.
fn changes<'a>(layout: &'a Layout, placement: &'a Placement) -> impl Iterator<Item = (&'a Partition, &'a [BrokerId])> {
    placement.moves.iter().filter_map(|it| match it {
        Move::Replicas { partition, to } => Some((&layout.partitions[*partition], &to[..])),
        Move::Directory { .. } => None,
    })
}

/// The reason of the stage, or `None` if there is nothing to do.
pub(super) fn summary(goal: &Goal, layout: &Layout, placement: &Placement) -> Option<String> {
    let totals = format!("partitions: {}, to copy: {}", placement.moves.len(), size(placement.bytes));
    if let Some(Job::Raise { .. }) = goal.job {
        let topics: BTreeSet<&str> = changes(layout, placement).map(|(it, _)| it.topic.as_str()).collect();
        return (!topics.is_empty()).then(|| format!("topics: {}\n{totals}", named(topics)));
    }
    let new: BTreeMap<_, _> = changes(layout, placement).map(|(it, to)| ((&it.topic, it.index), to)).collect();
    let staying = layout.brokers.keys().filter(|id| !goal.drain.contains(id));
    // Bytes before and after, and leaders before and after.
    let mut loads: BTreeMap<&BrokerId, [u64; 4]> = staying.map(|id| (id, [0; 4])).collect();
    for it in &layout.partitions {
        let after = new.get(&(&it.topic, it.index)).copied().unwrap_or(&it.replicas);
        let columns = [(&it.replicas[..], it.bytes), (after, it.bytes), (it.leader.as_slice(), 1), (after, 1)];
        for (column, (ids, amount)) in columns.into_iter().enumerate() {
            for id in ids.iter().take(if column < 2 { ids.len() } else { 1 }) {
                loads.get_mut(id).into_iter().for_each(|load| load[column] += amount);
            }
        }
    }
    let [bytes, new_bytes, leaders, new_leaders] = [0, 1, 2, 3].map(|column| {
        let (all, show) =
            (loads.values().map(|it| it[column]), |it| if column < 2 { size(it) } else { it.to_string() });
        format!("{} to {}", show(all.clone().min().unwrap_or(0)), show(all.max().unwrap_or(0)))
    });
    Some(format!(
        "bytes on a broker: {bytes}; afterwards {new_bytes}\n\
         leaders on a broker: {leaders}; afterwards {new_leaders}\n{totals}"
    ))
}
