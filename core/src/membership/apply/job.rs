//! What the planner refuses, notes and shows for a job: work that an operator requests, and that no file describes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::config::Config;
use crate::membership::moves::named;
use crate::membership::placement::{self, Goal, Job, Layout, Move, Partition, Placement, Topics};
use crate::model::{BrokerId, Role, Version, size};

use super::planning::Known;

/// The goal of `job`, or `None` for a cluster that is even. `left_empty` are the brokers that get no replicas.
pub(super) fn goal(
    job: &Job,
    config: &Config,
    known: &Known,
    layout: &Layout,
    left_empty: &[BrokerId],
    notes: &mut Vec<String>,
) -> Result<Option<Goal>, String> {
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
        goal.checked = check_min_insync(job, known, layout, notes)?;
        let elects = layout.partitions.iter().any(is_displaced);
        return Ok(placement::uneven(layout, goal.clone()).or(elects.then_some(goal)));
    };
    let all: BTreeSet<&str> = layout.partitions.iter().map(|it| it.topic.as_str()).collect();
    let unknown: BTreeSet<&str> = topics.iter().map(String::as_str).filter(|it| !all.contains(it)).collect();
    if !unknown.is_empty() {
        return Err(format!("the cluster has no such topic: {}", named(unknown)));
    } else if *factor > staying {
        let help = "add a broker, or choose a lower factor";
        return Err(format!(
            "the replication factor {factor} needs {factor} brokers, but the cluster has {staying}: {help}"
        ));
    }
    let has_more = |it: &&Partition| it.replicas.len() > *factor && topics.contains(&it.topic);
    let higher: BTreeSet<&str> = layout.partitions.iter().filter(has_more).map(|it| it.topic.as_str()).collect();
    if !higher.is_empty() {
        notes.push(format!("these topics keep their higher replication factor: {}", named(higher)));
    }
    goal.checked = check_min_insync(job, known, layout, notes)?;
    Ok(Some(goal))
}

/// Whether the preferred leader could lead, but does not.
fn is_displaced(partition: &Partition) -> bool {
    partition
        .replicas
        .first()
        .is_some_and(|first| partition.in_sync.contains(first) && partition.leader != Some(*first))
}

/// Each partition whose list of replicas changes, with its new list.
fn changes<'a>(layout: &'a Layout, placement: &'a Placement) -> impl Iterator<Item = (&'a Partition, &'a [BrokerId])> {
    placement.moves.iter().filter_map(|it| match it {
        Move::Replicas { partition, to } => Some((&layout.partitions[*partition], &to[..])),
        Move::Directory { .. } => None,
    })
}

/// The topics that `job` may copy, for [`Goal::checked`]. The mover plans again and again, so this judges each topic
/// that any plan could choose.
///
/// From 3.7 on, Kafka caps `min.insync.replicas` at the number of replicas, and counts one that is still being copied
/// (`Partition.effectiveMinIsr`). Below that minimum the high watermark stands still (`maybeIncrementLeaderHW`). In
/// earlier releases a copy changes nothing for such a topic.
fn check_min_insync(
    job: &Job,
    known: &Known,
    layout: &Layout,
    notes: &mut Vec<String>,
) -> Result<Option<Topics>, String> {
    let (mut blocked, mut tight, mut unread) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let is_capped = known.reports.iter().any(|report| Version::of(&report.kafka) >= Version::new(&[3, 7]));
    let is_meant = |it: &&Partition| match job {
        Job::Raise { factor, topics } => {
            it.replicas.len() < *factor && (topics.is_empty() || topics.contains(&it.topic))
        }
        Job::Balance => is_capped,
    };
    let mut sizes = BTreeMap::<&str, u64>::new();
    for it in layout.partitions.iter().filter(is_meant) {
        *sizes.entry(it.topic.as_str()).or_default() += it.bytes;
        let topics = match (known.seen.min_insync.get(&it.topic), job) {
            (None, _) => &mut unread,
            (Some(least), _) if is_capped && it.replicas.len() < *least => &mut blocked,
            (Some(least), Job::Raise { factor, .. }) if factor <= least => &mut tight,
            (Some(_), _) => continue,
        };
        topics.insert(it.topic.as_str());
    }
    if !unread.is_empty() {
        let text = format!("min.insync.replicas of these topics could not be read: {}", named(unread));
        if is_capped {
            return Err(format!("{text}; try again; kafka-node needs DescribeConfigs for that"));
        }
        notes.push(text);
    }
    sizes.retain(|topic, _| !blocked.contains(topic));
    if !blocked.is_empty() {
        let text = format!(
            "these topics have fewer replicas than min.insync.replicas, so during a copy Kafka would block their writes \
             with acks=all, and their consumers would get no new records: {}; lower that setting to their number of \
             replicas until the job is done, for example with kafka-configs.sh --alter --topic NAME --add-config \
             min.insync.replicas=1",
            named(blocked)
        );
        if *job != Job::Balance {
            return Err(text);
        }
        notes.push(format!("not copied: {text}"));
    }
    if !tight.is_empty() {
        let text =
            "min.insync.replicas of these topics needs all replicas, so a broker that is down blocks their writes";
        notes.push(format!("{text}: {}", named(tight)));
    }
    if is_capped && sizes.len() > Topics::MOST {
        notes.push(format!("a job copies only the {} largest of these {} topics", Topics::MOST, sizes.len()));
    }
    let mut largest_first = Vec::from_iter(sizes);
    largest_first.sort_by_key(|it| Reverse(it.1));
    Ok(is_capped.then(|| Topics::of(largest_first.iter().take(Topics::MOST).map(|it| it.0))))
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
