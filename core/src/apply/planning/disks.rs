//! The stage of `apply balance` that evens out the disks of each broker. It follows the moves between brokers: so no
//! replica is copied that then leaves its broker, and no reassignment changes the leader of a partition during its copy.

use std::collections::BTreeSet;
use std::path::Path;

use crate::apply::report::NodeReport;
use crate::apply::stage::{Stage, named};
use crate::cluster::safety::absence::fills_soon;
use crate::config::Node;
use crate::membership::placement::{Broker, BrokerDisks, Disk, Evened, Goal, Job, Layout, Move, Partition, Placement};
use crate::model::{BrokerId, KafkaFault, Role, size};

use super::Planner;

/// The number of brokers whose disks the plan lists.
const LISTED: usize = 6;
const UNSAFE: &str = "before Kafka 4.2, a copy between disks can stop the retention of its partition (KAFKA-19458), or \
                      take a sound disk offline (KAFKA-19571); upgrade Kafka first";

/// What the plan says about a log directory that a broker of this release gets.
pub fn note_on_new_directory(release: &str) -> String {
    let start = "Kafka puts only new partitions into a new log directory";
    if KafkaFault::PausesCleaning.is_in(release) {
        format!("{start}; from Kafka 4.2 on, kafka-node apply balance moves existing ones there")
    } else {
        format!("{start}; to move existing ones there, run afterwards: kafka-node apply balance")
    }
}

impl Planner<'_> {
    /// `between_brokers` are the moves of the stage before.
    pub(super) fn even_out_disks(&mut self, layout: &Layout, between_brokers: &Placement) {
        let changed = changed_brokers(layout, between_brokers);
        let expected = layout.with_directories_after(between_brokers);
        let mut goal = Goal { job: Some(Job::Balance), ..Goal::default() };
        let mut too_old = Vec::new();
        let mut shown = Vec::new();
        let mut held = BTreeSet::<usize>::new();
        for node in self.config.nodes_with(Role::Kafka) {
            if node.leaves {
                goal.drain.push(node.broker);
                continue;
            }
            let (Some(report), Some(broker)) = (self.report(node), layout.brokers.get(&node.broker)) else { continue };
            // The job has a note about these already.
            if broker.directories.len() < 2 || !broker.offline.is_empty() || broker.is_cordoned() {
                continue;
            }
            let Some(disks) = self.disks_of(node, report, layout, broker) else {
                self.planned.notes.push(format!("the disks of {} are left out: it could not measure them", node.name));
                continue;
            };
            if disks.len() < 2 {
                continue;
            }
            if KafkaFault::PausesCleaning.is_in(&report.kafka) {
                too_old.push(report.node.clone());
                continue;
            }
            self.note_closed_disks(node, broker, &disks);
            held.extend(broker.directories.iter().flat_map(|it| &it.partitions).copied());
            let of_broker = BrokerDisks { broker: node.broker, disks };
            let evened = of_broker.even_out(&expected);
            if evened.is_worthwhile || changed.contains(&node.broker) {
                shown.push((line(node, &of_broker, &evened), evened.placement));
                goal.disks.push(of_broker);
            }
        }
        if !too_old.is_empty() {
            self.planned.notes.push(format!("the disks of {} are not evened out: {UNSAFE}", named(&too_old)));
        }
        self.note_partitions_that_stay(layout, &held);
        if goal.disks.is_empty() {
            return;
        }
        // An earlier stage has had this check.
        if self.planned.stages.is_empty() {
            self.check_no_foreign_move(&goal);
        }
        let mut reason = summary(&shown);
        if !changed.is_empty() {
            reason.push_str("\nthis is an estimate: Kafka chooses the disks of the replicas that move between brokers");
        }
        self.add(Stage::Move { goal }, reason);
    }

    /// `None` if the node has not measured each log directory of its broker.
    fn disks_of(&self, node: &Node, report: &NodeReport, layout: &Layout, broker: &Broker) -> Option<Vec<Disk>> {
        let watched = self.known.seen.disks.get(node.name.as_str()).map_or(&[][..], Vec::as_slice);
        let mut disks = Vec::new();
        for measured in &report.disks {
            let is_on_it = |path: &str| measured.paths.iter().any(|it| Path::new(it) == Path::new(path));
            let directories = Vec::from_iter(broker.directories.iter().filter(|it| is_on_it(&it.path)));
            let replicas = directories.iter().flat_map(|it| &it.partitions).map(|&at| layout.partitions[at].bytes);
            let is_tight = watched.iter().any(|it| it.paths.iter().any(|path| is_on_it(path)) && fills_soon(it));
            let paths = Vec::from_iter(directories.iter().map(|it| it.path.clone()));
            if !paths.is_empty() {
                disks.push(Disk { paths, capacity: measured.free.saturating_add(replicas.sum()), is_tight });
            }
        }
        (disks.iter().map(|it| it.paths.len()).sum::<usize>() == broker.directories.len()).then_some(disks)
    }

    /// `held` are the partitions of the brokers whose disks could be evened out.
    fn note_partitions_that_stay(&mut self, layout: &Layout, held: &BTreeSet<usize>) {
        let staying = held.iter().map(|&at| &layout.partitions[at]).filter(|it| it.bytes > 0 && !it.is_redundant());
        let (single, lagging): (Vec<&Partition>, Vec<&Partition>) = staying.partition(|it| it.replicas.len() < 2);
        for (partitions, kind) in [(single, "partitions with one replica"), (lagging, "under-replicated partitions")] {
            if let Some(Partition { topic, index, .. }) = partitions.first().copied() {
                self.planned.notes.push(format!(
                    "{kind} stay on their disks, because a power cut right after a copy could lose their records: {} in \
                     all, such as {topic}-{index}",
                    partitions.len()
                ));
            }
        }
    }

    fn note_closed_disks(&mut self, node: &Node, broker: &Broker, disks: &[Disk]) {
        for disk in disks {
            let cause = if disk.paths.iter().all(|path| broker.cordoned.contains(path)) {
                "cordoned.log.dirs closes it"
            } else if disk.is_tight {
                "its disk is about to fill up"
            } else {
                continue;
            };
            self.planned
                .notes
                .push(format!("{} of {} gets no replica from another disk: {cause}", disk.paths[0], node.name));
        }
    }
}

/// The brokers that gain or lose a replica.
fn changed_brokers(layout: &Layout, placement: &Placement) -> BTreeSet<BrokerId> {
    let mut changed = BTreeSet::new();
    for it in &placement.moves {
        if let Move::Replicas { partition, to } = it {
            let from = &layout.partitions[*partition].replicas;
            changed.extend(from.iter().chain(to).filter(|id| from.contains(id) != to.contains(id)));
        }
    }
    changed
}

fn line(node: &Node, of_broker: &BrokerDisks, evened: &Evened) -> String {
    let each = of_broker.disks.iter().zip(&evened.bytes);
    let each = each.map(|(disk, [before, after])| format!("{} {} -> {}", disk.paths[0], size(*before), size(*after)));
    format!("{}: {}", node.name, Vec::from_iter(each).join(", "))
}

fn summary(brokers: &[(String, Placement)]) -> String {
    let mut lines = Vec::from_iter(brokers.iter().take(LISTED).map(|(line, _)| line.clone()));
    if brokers.len() > LISTED {
        lines.push(format!("and {} more", brokers.len() - LISTED));
    }
    let replicas: usize = brokers.iter().map(|(_, it)| it.moves.len()).sum();
    let bytes = brokers.iter().map(|(_, it)| it.bytes).sum();
    lines.push(format!("replicas: {replicas}, to copy: {}", size(bytes)));
    lines.join("\n")
}
