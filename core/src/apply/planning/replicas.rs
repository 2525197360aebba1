//! The stage that moves replicas, for a change of the files or for a job, and why the moves could not end.

use std::collections::BTreeSet;

use crate::apply::stage::Stage;
use crate::config::Node;
use crate::membership::moves::Transfer;
use crate::membership::placement::{self, Goal, Job, Layout, Move, Placement};
use crate::model::ObjectionCode::{
    FilesNotApplied, KafkaTooOld, LayoutUnreadable, MovesCancelling, MovesForeign, NodeSilent, ReplicasUnplaced,
};
use crate::model::{BrokerId, KafkaFault, Objection, Role, size};

use super::entries::{doubtful_id, strangers, unknown_entry};
use super::nodes::broker_down;
use super::{Planner, Request, job};

/// The brokers that have replicas; `None` if the layout could not be read.
struct Holders(Option<BTreeSet<BrokerId>>);

impl Holders {
    fn has(&self, broker: BrokerId) -> bool {
        self.0.as_ref().is_some_and(|holders| holders.contains(&broker))
    }

    fn is_known_empty(&self, broker: BrokerId) -> bool {
        self.0.as_ref().is_some_and(|holders| !holders.contains(&broker))
    }
}

/// What a broker that stays gets.
enum Share {
    Filled,
    /// It is new, but the operator wants it to stay empty, now or since an earlier change.
    LeftEmpty,
    /// It has had replicas, so the operator has emptied it.
    Emptied,
    Unchanged,
}

impl Planner<'_> {
    pub(super) fn move_replicas(&mut self, request: &Request) {
        let layout = self.known.layout.as_ref();
        let of_layout = |layout: &Layout| layout.partitions.iter().flat_map(|it| it.replicas.clone()).collect();
        let holders = Holders(layout.ok().map(of_layout));
        let goal = self.goal(request, &holders);
        self.check_unlisted_brokers(&holders);
        if let (Ok(layout), []) = (layout, goal.fill.as_slice()) {
            self.note_lowered_topics(layout);
        }

        // A node that has left stays in the goal, or the moves would wait for its broker. That alone moves nothing.
        let drains = |node: &Node| self.is_leaving(node) || (node.leaves && holders.has(node.broker));
        if !self.config.nodes_with(Role::Kafka).any(drains) && goal.fill.is_empty() && goal.directories.is_empty() {
            return;
        }
        self.check_copies_are_safe();
        if self.must_await_cancelled_moves(&goal) {
            return self.objections.push(still_cancelling());
        }
        let layout = match layout {
            Ok(layout) => layout,
            Err(error) => return self.objections.push(unreadable(error)),
        };

        let placement = self.place(layout, &goal);
        self.planned.notes.extend(placement::skipped(layout, &goal));
        let raise = self.raise_for_growth(layout, &goal.fill);
        // Also without a move: as the first stage, the raise would count as an operator's job.
        if !placement.moves.is_empty() || raise.is_some() {
            let reason = self.reason_of_moves(&goal, &holders, &placement);
            self.add(Stage::Move { goal }, reason);
        }
        // It comes before the restarts. Each would take a single replica offline, and may bring a higher
        // `min.insync.replicas`, with which Kafka cannot copy that replica.
        if let Some(raise) = raise {
            if placement.moves.is_empty() {
                self.check_no_foreign_move(&Goal::default());
            }
            self.planned.stages.push(raise);
        }
    }

    fn check_copies_are_safe(&mut self) {
        for report in self.known.reports.iter().filter(|report| !report.removed_directories.is_empty()) {
            if self.config.uses_controllers() && KafkaFault::MisplacesCopies.is_in(&report.kafka) {
                let text = format!(
                    "with KRaft, Kafka {} can lose track of a replica that moves to another disk (KAFKA-16297): upgrade Kafka first",
                    report.kafka
                );
                self.objections.push(KafkaTooOld.because(text).on(&report.node));
            }
        }
    }

    /// What the moves have to reach.
    fn goal(&mut self, request: &Request, holders: &Holders) -> Goal {
        let mut goal = Goal::default();
        for node in self.config.nodes_with(Role::Kafka) {
            if node.leaves {
                goal.drain.push(node.broker);
                continue;
            }
            match self.share(node, request, holders) {
                Share::Filled => goal.fill.push(node.broker),
                Share::LeftEmpty => self.planned.left_empty.push(node.broker),
                Share::Emptied => {
                    let name = &node.name;
                    self.emptied.push(node.broker);
                    self.planned
                        .notes
                        .push(format!("{name} has no replica, and stays so; to fill it, add --fill {name}"));
                }
                Share::Unchanged => {}
            }
            let removed = self.report(node).into_iter().flat_map(|report| &report.removed_directories);
            goal.directories.extend(removed.map(|path| (node.broker, path.clone())));
        }
        goal
    }

    fn share(&self, node: &Node, request: &Request, holders: &Holders) -> Share {
        let is_empty = holders.is_known_empty(node.broker);
        let is_emptied = is_empty && self.report(node).is_some_and(|report| report.had_replicas != Some(false));
        // A new topic may have given a new broker a replica before this plan.
        let is_new = (is_empty && !is_emptied) || self.is_unknown(node) || self.was_being_filled(node.broker);
        if request.fill.contains(&node.broker) {
            Share::Filled
        } else if self.known.doc.left_empty.contains(&node.broker) || (is_new && request.leave_empty) {
            Share::LeftEmpty
        } else if is_new {
            Share::Filled
        } else if is_emptied {
            Share::Emptied
        } else {
            Share::Unchanged
        }
    }

    /// Whether a supervisor has loaded a configuration without `node`.
    fn is_unknown(&self, node: &Node) -> bool {
        self.known.reports.iter().any(|it| it.new_nodes.contains(&node.name.to_string()))
    }

    /// Whether the last change has not finished filling this broker, or raising the topics after that.
    fn was_being_filled(&self, broker: BrokerId) -> bool {
        let mut stages =
            self.known.doc.change.iter().filter(|last| last.has_moves_left()).flat_map(|it| &it.flow.stages);
        stages.any(|stage| matches!(stage, Stage::Move { goal } if goal.fill.contains(&broker)))
    }

    /// A broker with replicas but without an entry is a note. It is refused if it may be the broker of a leaving node
    /// whose entry has a wrong id: that node would be removed with its replicas.
    fn check_unlisted_brokers(&mut self, holders: &Holders) {
        let is_confirmed = |node: &Node| {
            let is_reported = self.report(node).is_some_and(|report| report.ids.contains_key(&Role::Kafka));
            node.roles.kafka && (is_reported || holders.has(node.broker))
        };
        let doubtful = self.config.nodes.iter().find(|node| self.is_leaving(node) && !is_confirmed(node));
        for stranger in strangers(self.config, holders.0.iter().flatten().copied()) {
            let fact = format!("the broker {stranger} has replicas");
            self.planned.notes.push(unknown_entry(&fact).text);
            self.objections.extend(doubtful.map(|node| doubtful_id(node, &fact)));
        }
    }

    /// While the moves of an aborted change are cancelled, the layout has their old and their new replicas, so a plan
    /// would be wrong. But waiting is pointless if only the new change can end them.
    fn must_await_cancelled_moves(&self, goal: &Goal) -> bool {
        let batch = self.known.doc.change.as_ref().map_or(&[][..], |last| &last.moving.batch);
        let waits_for_leaving_broker = batch.iter().any(|transfer| is_lost(transfer, goal));
        !batch.is_empty() && !waits_for_leaving_broker
    }

    /// Plans the moves, and refuses what they would wait for.
    fn place(&mut self, layout: &Layout, goal: &Goal) -> Placement {
        self.check_brokers_run(layout);
        let placement = placement::plan(layout, goal);
        self.objections.extend(placement.unplaced.iter().map(|text| ReplicasUnplaced.because(text)));

        // Kafka completes a move only when all its replicas are in sync, also those that stay.
        let kept = placement.moves.iter().flat_map(|it| match it {
            Move::Replicas { to, .. } => &to[..],
            Move::Directory { .. } => &[],
        });
        for stranger in strangers(self.config, kept.copied()) {
            self.objections.push(unknown_entry(&format!("the moves would wait for the broker {stranger}")));
        }

        if !placement.moves.is_empty() || goal.job.is_some() {
            self.check_no_foreign_move(goal);
        }
        placement
    }

    /// A broker that stays must run. One that leaves may be dead, but if it runs, its supervisor has to stop it.
    fn check_brokers_run(&mut self, layout: &Layout) {
        for node in self.config.nodes_with(Role::Kafka) {
            let is_up = layout.brokers.get(&node.broker).is_some_and(|broker| broker.is_up);
            if !node.leaves && !is_up {
                self.objections.push(broker_down(node));
            } else if node.leaves && is_up && self.report(node).is_none() {
                self.objections.push(NodeSilent.because(format!(
                    "the broker of {} runs, but its kafka-node does not answer: start kafka-node there",
                    node.name
                )));
            }
        }
    }

    pub(super) fn check_no_foreign_move(&mut self, goal: &Goal) {
        // The mover takes up a copy that serves the goal. Kafka may have given it up, and then it never ends.
        let is_foreign = |transfer: &&Transfer| !transfer.empties_directory(goal) && !is_lost(transfer, goal);
        let text = match self.known.running.iter().find(is_foreign) {
            None => return,
            Some(Transfer::Replicas { of: (topic, index), .. }) => {
                format!(
                    "partitions are being reassigned, such as {topic}-{index}: wait until that has ended; kafka-node why says if it cannot"
                )
            }
            Some(Transfer::Directory { of: (topic, index), broker, from, to }) => format!(
                "partitions are being reassigned: broker {broker} copies {topic}-{index} from {from} to {to}; wait until \
                 that has ended, or cancel it with kafka-reassign-partitions.sh by moving the replica to {from}; before Kafka 4.2, \
                 restart the broker after that (KAFKA-19458)"
            ),
        };
        self.objections.push(MovesForeign.because(text));
    }

    fn reason_of_moves(&self, goal: &Goal, holders: &Holders, placement: &Placement) -> String {
        let name = |broker: &BrokerId| {
            let node = self.config.nodes_with(Role::Kafka).find(|node| node.broker == *broker);
            node.map_or_else(|| broker.to_string(), |node| node.name.to_string())
        };
        let mut causes: Vec<String> = goal.fill.iter().map(|it| format!("{} gets its share", name(it))).collect();
        causes.extend(goal.drain.iter().filter(|it| holders.has(**it)).map(|it| format!("{} leaves", name(it))));
        causes.extend(goal.directories.iter().map(|(broker, path)| format!("{path} is removed from {}", name(broker))));
        let index = |(Move::Replicas { partition, .. } | Move::Directory { partition, .. }): &Move| *partition;
        let partitions = placement.moves.iter().map(index).collect::<BTreeSet<_>>().len();
        format!("{}; partitions: {partitions}, to copy: {}", causes.join(", "), size(placement.bytes))
    }

    /// A job replaces the last change, so nothing may be left of that: `apply --yes` would repeat an aborted one.
    pub(super) fn job(&mut self, job: &Job) -> Result<(), Objection> {
        let known = self.known;
        if let Some((stage, _)) = self.planned.stages.first() {
            return Err(FilesNotApplied.because(format!(
                "the configuration is not applied yet ({stage}): run kafka-node apply, or undo the edit"
            )));
        }
        if known.doc.change.as_ref().is_some_and(|last| last.moving.has_batch()) {
            return Err(still_cancelling());
        }
        let layout = known.layout.as_ref().map_err(|error| unreadable(error))?;

        // The notes so far are about the files, which the job does not change.
        self.planned.notes.clear();
        let spared = self.spared_by(job, layout);
        let goal = job::goal(job, self.config, layout, &spared, &mut self.planned.notes)?;
        // Also without a goal: the brokers that run can be even while another one is down.
        let placement = self.place(layout, goal.as_ref().unwrap_or(&Goal::default()));
        if self.objections.is_empty()
            && let Some(goal) = goal
            && let Some(reason) = job::summary(&goal, layout, &placement)
        {
            self.add(Stage::Move { goal }, reason);
        }
        if self.objections.is_empty() && *job == Job::Balance {
            self.even_out_disks(layout, &placement);
        }
        Ok(())
    }

    /// The brokers to which `job` adds no replica.
    pub(super) fn spared_by(&self, job: &Job, layout: &Layout) -> Vec<BrokerId> {
        // A broker that was left empty may have got replicas all the same, for example by hand.
        let is_empty = |broker: &BrokerId| layout.partitions.iter().all(|it| !it.replicas.contains(broker));
        let left_empty: Vec<BrokerId> = self.planned.left_empty.iter().copied().filter(is_empty).collect();
        let with_emptied = [&left_empty[..], &self.emptied[..]].concat();
        let staying = self.config.staying_brokers().count();
        match job {
            // The job uses the emptied brokers if the others are too few for its factor.
            Job::Raise { factor, .. } if factor + with_emptied.len() > staying => left_empty,
            Job::Raise { .. } | Job::Balance => with_emptied,
        }
    }
}

/// No abort can end such a move while its broker is dead, so the new change has to drop it.
fn is_lost(transfer: &Transfer, goal: &Goal) -> bool {
    matches!(transfer, Transfer::Directory { broker, .. } if goal.drain.contains(broker))
}

fn still_cancelling() -> Objection {
    MovesCancelling.because("the moves of the aborted change are still being cancelled: see kafka-node apply status")
}

fn unreadable(error: &str) -> Objection {
    LayoutUnreadable.because(format!("cannot plan the moves of replicas: {error}"))
}
