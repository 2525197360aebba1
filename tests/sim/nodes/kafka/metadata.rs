//! The model of the cluster's metadata: its versions, a disk's copy of them, and Kafka's rules for electing a leader.
//!
//! The rules are those of `PartitionChangeBuilder` in Kafka 4.3. Without eligible leader replicas they give the results
//! of Kafka 3.9, and of `PartitionStateMachine` and `ReplicaStateMachine` in 2.6.

use std::rc::Rc;

use kafka_node_core::model::{BrokerId, SessionId};
use kafka_node_core::start_guard::copies::{LogEnd, PartitionState};
use kafka_node_core::start_guard::metadata_copy::{CommitProof, DEFAULT_FETCH_TIMEOUT, longest_lone_lead};

use crate::broker_id;
use crate::clock::{Time, to_duration};
use crate::nodes::schedule::{NewPartition, Retention};

pub const MOST_NODES: usize = 6;

/// By node.
pub type Sessions = [Option<SessionId>; MOST_NODES];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    pub partitions: Vec<Partition>,
    /// The brokers that count as alive: they have a znode, or are not fenced.
    pub sessions: Sessions,
    /// With KRaft, the last registration of each broker.
    pub registrations: Sessions,
    /// With ZooKeeper, the session of the broker that is the controller.
    pub controller: Option<SessionId>,
    /// The directory id of each voter of a dynamic quorum, by node; `None` if it was removed.
    pub voters: Vec<Option<u64>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Partition {
    pub state: PartitionState,
    pub min_in_sync: usize,
    /// `flush.messages=1`.
    pub syncs: bool,
    pub retention: Retention,
    /// A reassignment adds a replica.
    pub is_moving: bool,
    /// How often a replica was elected only because the topic allows unclean elections.
    pub unclean_elections: u32,
}

/// The metadata after one change.
#[derive(Debug)]
pub struct Version {
    pub image: Image,
    pub end: LogEnd,
    time: Time,
    /// The log as it was before the change.
    before: Option<MetadataLog>,
}

/// A long history would overflow the stack if each version dropped the one before it.
impl Drop for Version {
    fn drop(&mut self) {
        let mut before = self.before.take();
        while let Some(mut version) = before.and_then(|log| Rc::into_inner(log.last)) {
            before = version.before.take();
        }
    }
}

/// The metadata on one disk. A KRaft leader also writes empty records, so a copy shows when it was last extended.
#[derive(Clone, Debug)]
pub struct MetadataLog {
    pub last: Rc<Version>,
    pub until: Time,
    /// For how long each broker was not fenced, in the whole log.
    pub unfenced_for: [Time; MOST_NODES],
}

impl MetadataLog {
    pub fn first(image: Image, epoch: i32, now: Time) -> MetadataLog {
        let last = Rc::new(Version { image, end: LogEnd { epoch, offset: 1 }, time: now, before: None });
        MetadataLog { last, until: now, unfenced_for: [0; MOST_NODES] }
    }

    pub fn append(&mut self, image: Image, epoch: i32, now: Time) {
        let end = LogEnd { epoch, offset: self.last.end.offset + 1 };
        self.last = Rc::new(Version { image, end, time: now, before: Some(self.clone()) });
        self.until = now;
    }

    pub fn contains(&self, version: &Rc<Version>) -> bool {
        self.history().any(|log| Rc::ptr_eq(&log.last, version))
    }

    /// The last change that this copy proves to be committed. A broker creates directories only for committed topics.
    pub fn last_committed(&self, is_on_disk: impl Fn(usize) -> bool) -> Option<Rc<Version>> {
        let mut proof = CommitProof::new(Some(longest_lone_lead(DEFAULT_FETCH_TIMEOUT)));
        for log in self.history() {
            let Version { image, end, time, before } = &*log.last;
            // The last empty record after this change.
            proof.covers(end.epoch, to_duration(log.until), false);
            let Some(before) = before.as_ref().map(|log| &log.last.image) else { break };
            let is_used = (before.partitions.len()..image.partitions.len()).any(&is_on_disk);
            if proof.covers(end.epoch, to_duration(*time), is_used) && image != before {
                return Some(Rc::clone(&log.last));
            }
        }
        None
    }

    fn history(&self) -> impl Iterator<Item = &MetadataLog> {
        std::iter::successors(Some(self), |log| log.last.before.as_ref())
    }
}

/// What makes the controller look at a partition.
#[derive(Clone, Copy, PartialEq)]
pub enum Cause {
    Joins,
    Leaves(BrokerId),
    /// The broker registers after an unclean stop.
    Resigns(BrokerId),
    /// An operator requests an unclean election.
    Request,
}

impl Image {
    pub fn create(&mut self, new: &NewPartition) {
        let replicas: Vec<BrokerId> = new.replicas.iter().copied().map(broker_id).collect();
        let in_sync: Vec<BrokerId> = replicas.iter().copied().filter(|it| self.is_alive(*it)).collect();
        let Some(leader) = in_sync.first().copied() else { return };
        let state = PartitionState {
            id: (new.topic.to_owned(), self.partitions.len() as i32),
            replicas,
            leader: Some(leader),
            in_sync,
            elects_unclean: new.elects_unclean,
            ..PartitionState::default()
        };
        self.partitions.push(Partition {
            state,
            min_in_sync: new.min_in_sync,
            syncs: new.syncs,
            retention: new.retention,
            is_moving: false,
            unclean_elections: 0,
        });
    }

    pub fn is_alive(&self, broker: BrokerId) -> bool {
        self.sessions[node_of(broker)].is_some()
    }

    pub fn elect_all(&mut self, cause: Cause, has_eligible: bool) {
        (0..self.partitions.len()).for_each(|index| self.elect(index, cause, has_eligible));
    }

    pub fn elect(&mut self, index: usize, cause: Cause, has_eligible: bool) {
        let is_alive = |broker: &BrokerId| self.sessions[node_of(*broker)].is_some();
        let Partition { state, min_in_sync, unclean_elections, .. } = &mut self.partitions[index];
        let leaves = |broker: &BrokerId| cause == Cause::Leaves(*broker) || cause == Cause::Resigns(*broker);
        let mut in_sync: Vec<BrokerId> = state.in_sync.iter().copied().filter(|it| !leaves(it)).collect();
        let mut eligible = Vec::new();
        if has_eligible && in_sync.len() < *min_in_sync {
            let former = state.eligible.iter().chain(&state.in_sync).copied();
            eligible.extend(former.filter(|it| !in_sync.contains(it) && cause != Cause::Resigns(*it)));
        }
        let candidates = if in_sync.is_empty() { &eligible } else { &in_sync };
        let clean = state.leader.iter().chain(&state.replicas).find(|it| candidates.contains(it) && is_alive(it));
        let last = state.last_leader.as_ref().filter(|it| candidates.is_empty() && is_alive(it));
        let may_be_unclean = state.elects_unclean || cause == Cause::Request;
        let unclean = state.replicas.iter().find(|it| may_be_unclean && is_alive(it));
        let leader = clean.or(last).or(unclean).copied();
        if clean.or(last).is_none() && unclean.is_some() && cause != Cause::Request {
            *unclean_elections += 1;
        }
        if let Some(leader) = leader.filter(|it| !in_sync.contains(it)) {
            let is_clean = eligible.contains(&leader);
            eligible.retain(|it| is_clean && *it != leader);
            in_sync = vec![leader];
        }
        if has_eligible || !in_sync.is_empty() {
            state.in_sync = in_sync;
        }
        state.last_leader = state.last_leader.or(state.leader).filter(|_| has_eligible && leader.is_none());
        (state.leader, state.eligible) = (leader, eligible);
    }

    /// Makes `broker` the leader wherever it has the first replica, and is in sync.
    pub fn prefer(&mut self, broker: BrokerId) {
        for Partition { state, .. } in &mut self.partitions {
            if state.leader.is_some() && state.replicas[0] == broker && state.in_sync.contains(&broker) {
                state.leader = Some(broker);
            }
        }
    }

    /// The leader adds a follower that has caught up.
    pub fn expand(&mut self, index: usize, follower: BrokerId) {
        let Partition { state, min_in_sync, .. } = &mut self.partitions[index];
        state.in_sync.push(follower);
        let is_short = state.in_sync.len() < *min_in_sync;
        state.eligible.retain(|it| is_short && *it != follower);
    }
}

pub fn node_of(broker: BrokerId) -> usize {
    broker.0 as usize - 1
}
