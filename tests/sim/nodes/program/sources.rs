//! What the real survey before a start reads from the models of the disks, the quorum and the other nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use kafka_node_core::model::{BrokerId, DirectoryId, Moment, PartitionId};
use kafka_node_core::start_guard::copies::{LogEnd, NodeInventory, PartitionState};
use kafka_node_core::start_guard::evidence::{
    Assigned, Comparison, Condition, LastEpochs, OwnDisks, Returned, Sources, Survey, survey,
};
use kafka_node_core::start_guard::marks::{Mark, Standing};
use kafka_node_core::start_guard::metadata_copy::has_outlived_copy;
use kafka_node_core::start_guard::start::{ClusterView, LostReplica, Suspicion, Traces};

use crate::broker_id;
use crate::clock::{SEC, Time, to_duration};
use crate::nodes::hardware::machine::Machine;
use crate::nodes::kafka::metadata::{Image, MetadataLog, node_of};
use crate::nodes::reach::Loss;
use crate::nodes::schedule::{Sight, path};
use crate::nodes::world::{World, complete};

/// A log directory whose mark is this much older than that in `state_dir` has returned to a snapshot.
const MARK_TOLERANCE: Time = 5 * SEC;

impl World {
    pub fn survey(&mut self, node: usize) -> Survey {
        let it = &self.hosts[node];
        let asks_cluster = !it.process.as_ref().is_some_and(|it| it.node.supervisor().awaits_quorum());
        let known = it.machine.state.known.clone();
        let mut sources = Models { world: self, node, is_marked_older: false };
        let own = sources.own_disks();
        let survey = complete(survey(&mut sources, own, known, asks_cluster));
        let damaged = sources.world.hosts[node].losses.keys().copied();
        for partition in Vec::from_iter(damaged.filter(|it| sources.is_older(*it))) {
            self.hosts[node].losses.entry(partition).and_modify(Loss::notice);
        }
        survey
    }

    pub fn renews_for(&mut self, node: usize) -> Option<Duration> {
        let span = self.standing(node).renews_for()?;
        let own = Models { world: self, node, is_marked_older: false }.own_disks();
        (own.suspicion == Suspicion::None).then_some(span)
    }

    fn standing(&self, node: usize) -> Standing {
        let host = &self.hosts[node];
        let cache = |index| host.machine.state.last_run.cache_of(Path::new(&path(index)));
        let marks = host.machine.directories.iter().enumerate().map(|(index, directory)| Mark {
            is_cut: cache(index).is_some_and(|it| it != host.boots.to_string()) && directory.clean_stop.is_none(),
            is_clean: directory.clean_stop.is_some(),
            alive: Some(self.wall_clock(node, directory.marked)),
            synced: directory.synced_before,
        });
        Standing::of(&Vec::from_iter(marks), host.config.disks.write_back)
    }
}

struct Models<'a> {
    world: &'a mut World,
    node: usize,
    is_marked_older: bool,
}

impl Models<'_> {
    fn machine(&self) -> &Machine {
        &self.world.hosts[self.node].machine
    }

    fn own_disks(&self) -> OwnDisks {
        let machine = self.machine();
        let mut had_records =
            machine.directories.iter().flat_map(|it| &it.checkpoint).chain(&machine.state.had_records);
        let traces = machine.directories.iter().enumerate().map(|(first, directory)| Traces {
            is_older: self.is_older(first),
            has_checkpoint: directory.is_used,
            has_replicas: !directory.logs.is_empty(),
            was_used: machine.state.had_records.iter().any(|partition| machine.place(*partition) == first),
        });
        let suspicion = Suspicion::of(&Vec::from_iter(traces), had_records.any(|it| machine.log(*it).is_none()));
        let copy = self.world.broker_copy(self.node);
        OwnDisks {
            broker: broker_id(self.node),
            is_combined: self.world.is_combined(self.node),
            suspicion,
            has_dropped_directory: false,
            expected: copy.map(|copy| self.partitions(&copy.last.image)),
            is_cut: self.world.standing(self.node).is_cut(),
            inventory: NodeInventory {
                has_partitions: machine.has_partitions(),
                behind_since: self.world.standing(self.node).behind_since(),
                ..NodeInventory::default()
            },
        }
    }

    /// Whether the node knows that the directory for this partition has returned to an earlier state.
    fn is_older(&self, partition: usize) -> bool {
        let machine = self.machine();
        let directory = &machine.directories[machine.place(partition)];
        directory.is_used && (self.is_marked_older || machine.state.marked > directory.marked + MARK_TOLERANCE)
    }

    fn partitions(&self, image: &Image) -> Vec<PartitionState> {
        let with_fencing = |state: &PartitionState| {
            let unfenced_eligible = state.eligible.iter().copied().filter(|it| image.is_alive(*it)).collect();
            PartitionState { unfenced_eligible, ..state.clone() }
        };
        let states = image.partitions.iter().map(|partition| &partition.state);
        states.filter(|state| state.replicas.contains(&broker_id(self.node))).map(with_fencing).collect()
    }

    /// One request to the leader.
    fn fetch(&mut self) -> Result<MetadataLog, ClusterView> {
        self.world.disturb_quorum("had an election within a survey");
        let log = match self.world.sight(self.node) {
            None => self.world.readable_by(self.node).and(self.world.quorum.log.clone()),
            Some(Sight::LoneLeader) => self.world.hosts[self.node].obstacle.as_ref().and_then(|it| it.log.clone()),
            Some(Sight::UnreadableLoneLeader | Sight::Unreadable | Sight::Denied) => None,
        };
        log.ok_or_else(|| self.unreadable())
    }

    fn unreadable(&self) -> ClusterView {
        ClusterView::Unreadable {
            error: "no reply".into(),
            is_denied: self.world.sight(self.node) == Some(Sight::Denied),
        }
    }
}

impl Sources for Models<'_> {
    fn now(&self) -> Moment {
        self.world.moment()
    }

    fn mark_older(&mut self) {
        self.is_marked_older = true;
    }

    fn condition(&self, (_, index): &PartitionId, _: bool) -> Condition {
        match self.machine().log(*index as usize) {
            None => Condition::Gone,
            Some(_) if self.is_older(*index as usize) => Condition::Older,
            Some(_) => Condition::Kept,
        }
    }

    fn had_records(&self, (_, index): &PartitionId) -> bool {
        self.machine().directories.iter().any(|directory| directory.checkpoint.contains(&(*index as usize)))
    }

    fn end(&self, (_, index): &PartitionId) -> Option<LogEnd> {
        Some(self.machine().end(*index as usize))
    }

    fn last_epoch(&self, _: &PartitionId) -> Option<i32> {
        None
    }

    fn topic_id(&self, _: &PartitionId) -> Option<DirectoryId> {
        None
    }

    async fn find_leader(&mut self, _: Duration) -> Result<(), ClusterView> {
        let world = &self.world;
        let has_leader = world.readable_by(self.node).is_some() && world.survey_reaches_quorum(self.node);
        if has_leader || self.is_leader_deserted() {
            Ok(())
        } else if world.is_combined(self.node) {
            Err(ClusterView::NoQuorum)
        } else if world.cluster.kind.is_kraft()
            && world.all().any(|node| world.listens(node) && world.reaches(self.node, node))
        {
            Err(ClusterView::Leaderless)
        } else {
            Err(self.unreadable())
        }
    }

    fn is_leader_deserted(&self) -> bool {
        self.world.sees_lone_leader(self.node)
    }

    async fn lacks_committed_change(&mut self) -> Result<bool, ClusterView> {
        let Some(change) = self.world.committed(self.node) else { return Ok(false) };
        Ok(!self.fetch()?.contains(&change))
    }

    async fn may_lack_last_batch(&mut self) -> Result<bool, ClusterView> {
        let log = self.fetch()?;
        Ok(self.world.broker_copy(self.node).is_some_and(|copy| !log.contains(&copy.last)))
    }

    async fn assigned(&mut self) -> Result<Assigned, ClusterView> {
        let log = self.fetch()?;
        let outlived = |copy: &MetadataLog| log.unfenced_for[self.node].saturating_sub(copy.unfenced_for[self.node]);
        Ok(Assigned {
            partitions: self.partitions(&log.last.image),
            has_outlived_copy: self
                .world
                .broker_copy(self.node)
                .is_some_and(|copy| has_outlived_copy(to_duration(outlived(copy)))),
            ..Assigned::default()
        })
    }

    async fn ask_other_broker(&mut self) -> Option<Vec<PartitionState>> {
        None
    }

    async fn ask_other_replicas(&mut self, lost: &mut [&mut LostReplica]) {
        for LostReplica { state, running, others, .. } in lost {
            let is_asked =
                |other: &BrokerId| *other != broker_id(self.node) && self.world.reaches(self.node, node_of(*other));
            for other in state.replicas.iter().copied().filter(is_asked) {
                others.extend(self.world.told_end(self.node, node_of(other), state).map(|end| (other.0, end)));
                if self.world.serves(node_of(other)) {
                    running.insert(other);
                }
            }
        }
    }

    async fn ask_returned(&mut self, brokers: &BTreeSet<BrokerId>) -> Returned {
        let reached = brokers.iter().copied().filter(|other| self.world.reaches(self.node, node_of(*other)));
        Returned {
            marks: reached.clone().filter_map(|other| Some((other, self.world.told_mark(node_of(other))?))).collect(),
            running: reached.filter(|other| self.world.serves(node_of(*other))).collect(),
        }
    }

    async fn ask_leaders(&mut self, _: &LastEpochs, _: Duration, _: bool) -> Comparison {
        Comparison::default()
    }
}
