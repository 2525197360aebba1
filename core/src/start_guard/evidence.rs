//! The survey before a broker's start: what is read in which order, and what each reply proves about its disks.
//!
//! Effects: through `Sources`, reads the disks and asks the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{BrokerId, DirectoryId, Moment, PartitionId};

use super::copies::{LogEnd, NodeInventory, PartitionState, Tail};
use super::marks::{self, Ranks};
use super::start::{ClusterView, LostReplica, Suspicion};

/// The least time for the KRaft metadata if the disks look whole, after a slow reply has used up the rest.
pub const ROUTINE_LIMIT: Duration = Duration::from_secs(3);
/// The same if they do not. Before Kafka 3.6, a controller sends its whole log, of up to 100 MB.
pub const THOROUGH_LIMIT: Duration = Duration::from_secs(20);
/// The time for each step that asks other nodes, or reads the ends of logs.
pub const STEP_LIMIT: Duration = Duration::from_secs(5);
/// The time for each step that reads something of every replica. A cold spinning disk needs
/// a seek for each. The next survey finds those in the page cache, and so gets further.
const REPLICAS_LIMIT: Duration = Duration::from_secs(10);
/// The time for a connection to another node. A start waits this long for one whose machine is down.
pub const PEER_LIMIT: Duration = Duration::from_secs(1);
/// The same for the leaders of a broker that is out of sync, and so may have records that they lack. Those partitions
/// are served meanwhile.
const LEADERS_LIMIT: Duration = Duration::from_secs(10);

/// What earlier runs and surveys have found, and the disks no longer show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    /// Kafka has exited because the quorum was behind the broker's copy of the metadata.
    has_raised_alarm: bool,
    /// The last survey that could read the quorum found it behind that copy.
    has_seen_older: bool,
    /// The broker has run for long after the end of that copy. A JVM that only votes extends the copy.
    has_outlived_copy: bool,
    /// The broker's last run had another log directory. A JVM that only votes replaces the record of that run.
    has_dropped_directory: bool,
    /// The metadata has shown that the blank directory is not new.
    has_lost_replicas: bool,
    /// From the first metadata that a survey has seen after a power cut. A JVM that only votes extends the broker's copy.
    ranks: Option<Ranks>,
    /// The records whose copy has failed. A later survey misses them while their leader does not answer.
    unkept: Vec<Tail>,
}

impl Known {
    pub fn with_unkept(self, unkept: Vec<Tail>) -> Known {
        Known { unkept, ..self }
    }

    /// The broker has exited with Kafka's alarm.
    pub fn with_alarm(self) -> Known {
        Known { has_raised_alarm: true, ..self }
    }

    /// The broker no longer has a copy that the quorum lacks.
    pub fn without_older_quorum(self) -> Known {
        Known { has_raised_alarm: false, has_seen_older: false, ..self }
    }

    pub(super) fn was_ahead(&self) -> bool {
        self.has_raised_alarm || self.has_seen_older
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survey {
    pub disks: Suspicion,
    pub cluster: ClusterView,
    #[serde(default)]
    pub is_leader_deserted: bool,
    #[serde(rename = "holdings")]
    pub inventory: NodeInventory,
    pub known: Known,
    /// The acknowledged records that the broker will truncate.
    pub tails: Vec<Tail>,
    /// How many replicas were not searched for such records, because the disks or their leaders were too slow.
    #[serde(default)]
    pub unsearched: usize,
    /// One sentence for each node that may run, but has not replied.
    #[serde(default)]
    pub skipped: Vec<String>,
    /// See [`super::start::StartFacts::fresher`].
    #[serde(default)]
    pub fresher: BTreeSet<BrokerId>,
    /// See [`super::start::StartFacts::lacking`].
    #[serde(default)]
    pub lacking: Vec<PartitionId>,
}

impl Survey {
    /// Adds the tails whose copy has failed before. `is_there` tells whether the replica of a tail still exists.
    pub fn with_unkept(mut self, is_there: impl Fn(&Tail) -> bool) -> Survey {
        let is_found = |old: &Tail| self.tails.iter().any(|new| new.partition == old.partition);
        let missed = Vec::from_iter(self.known.unkept.iter().filter(|it| !is_found(it) && is_there(it)).cloned());
        self.tails.extend(missed);
        self
    }

    /// Replaces a survey that has failed, which must not let an emptied broker through.
    pub fn failed(error: String, disks: Suspicion, known: Known, asks_cluster: bool) -> Survey {
        let cluster =
            if asks_cluster { ClusterView::Unreadable { error, is_denied: false } } else { ClusterView::NoQuorum };
        Survey { cluster, ..Survey::of_disks(disks, known) }
    }

    pub(super) fn of_disks(disks: Suspicion, known: Known) -> Survey {
        Survey {
            disks,
            cluster: ClusterView::NoQuorum,
            is_leader_deserted: false,
            inventory: NodeInventory::default(),
            known,
            tails: Vec::new(),
            unsearched: 0,
            skipped: Vec::new(),
            fresher: BTreeSet::new(),
            lacking: Vec::new(),
        }
    }

    /// Once the danger is known, metadata that becomes unreadable must not end the wait.
    pub(super) fn suspicion(&self) -> Suspicion {
        let is_proven = self.known.has_outlived_copy || (self.known.has_lost_replicas && self.disks != Suspicion::None);
        if is_proven { Suspicion::Proven } else { self.disks }
    }

    fn suspect(&mut self, suspicion: Suspicion) {
        self.disks = self.disks.max(suspicion);
    }
}

/// What a node shows without a look into the directory of any replica.
pub struct OwnDisks {
    pub broker: BrokerId,
    pub is_combined: bool,
    pub suspicion: Suspicion,
    /// The broker's last run had a log directory that the next one lacks.
    pub has_dropped_directory: bool,
    /// The replicas that the broker's copy of the KRaft metadata assigns to it. `None` without a copy.
    pub expected: Option<Vec<PartitionState>>,
    /// See [`marks::Standing::is_cut`].
    pub is_cut: bool,
    pub inventory: NodeInventory,
}

/// What has become of a replica that the metadata assigns to this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It is whole, or on a directory that has failed.
    Kept,
    Gone,
    Older,
}

/// What the quorum has about this broker.
#[derive(Default)]
pub struct Assigned {
    pub partitions: Vec<PartitionState>,
    /// By the name of the topic. Before Kafka 2.8 there are none.
    pub topic_ids: BTreeMap<String, DirectoryId>,
    /// The broker has run for long after the end of its copy of the metadata.
    pub has_outlived_copy: bool,
}

/// By their leader, this broker's replicas with the last leader epoch of each.
pub type LastEpochs = BTreeMap<BrokerId, Vec<(PartitionId, i32)>>;

/// How replicas compare with their leaders.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The acknowledged records that the leaders lack.
    pub tails: Vec<Tail>,
    /// The replicas whose leader did not reply.
    pub unanswered: usize,
}

/// What other nodes show after a power cut.
#[derive(Debug, Default)]
pub struct Returned {
    /// The [`NodeInventory::behind_since`] of the brokers that wait, and have one.
    pub marks: BTreeMap<BrokerId, u64>,
    pub running: BTreeSet<BrokerId>,
}

/// The disks and the cluster, or their models. Each error is what the start must assume instead.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Sources {
    fn now(&self) -> Moment;
    /// From now on, each replica on the disks counts as [`Condition::Older`].
    fn mark_older(&mut self);
    /// With `looks_inside`, a directory without segments counts as gone. That takes an access to the disk.
    fn condition(&self, partition: &PartitionId, looks_inside: bool) -> Condition;
    /// Whether Kafka's checkpoint lists acknowledged records of the replica.
    fn had_records(&self, partition: &PartitionId) -> bool;
    fn end(&self, partition: &PartitionId) -> Option<LogEnd>;
    fn last_epoch(&self, partition: &PartitionId) -> Option<i32>;
    /// The id in the replica's directory.
    fn topic_id(&self, partition: &PartitionId) -> Option<DirectoryId>;

    /// Finds the leader that the next four functions ask. `limit` is the least time for all of them.
    async fn find_leader(&mut self, limit: Duration) -> Result<(), ClusterView>;
    fn is_leader_deserted(&self) -> bool;
    /// Whether the leader lacks a change that the broker's copy proves to be committed.
    async fn lacks_committed_change(&mut self) -> Result<bool, ClusterView>;
    /// Whether the leader cannot show the last batch of the broker's copy.
    async fn may_lack_last_batch(&mut self) -> Result<bool, ClusterView>;
    async fn assigned(&mut self) -> Result<Assigned, ClusterView>;

    /// This broker's partitions as another broker shows them.
    async fn ask_other_broker(&mut self) -> Option<Vec<PartitionState>>;
    /// Fills in which other replicas run, and where they end.
    async fn ask_other_replicas(&mut self, lost: &mut [&mut LostReplica]);
    async fn ask_returned(&mut self, brokers: &BTreeSet<BrokerId>) -> Returned;
    /// Asks all at the same time, and waits about `limit` for them. With `is_patient`, a leader whose machine runs has
    /// longer.
    async fn ask_leaders(&mut self, replicas: &LastEpochs, limit: Duration, is_patient: bool) -> Comparison;
}

pub async fn survey(sources: &mut impl Sources, own: OwnDisks, known: Known, asks_cluster: bool) -> Survey {
    let found = Survey { inventory: own.inventory.clone(), ..Survey::of_disks(own.suspicion, known) };
    let mut surveyor =
        Surveyor { sources, broker: own.broker, is_combined: own.is_combined, is_cut: own.is_cut, found };
    surveyor.judge_disks(&own);
    if asks_cluster {
        surveyor.found.cluster = surveyor.compare_with_cluster().await.map_or_else(|view| view, ClusterView::Read);
    }
    surveyor.found
}

struct Surveyor<'a, S> {
    sources: &'a mut S,
    broker: BrokerId,
    is_combined: bool,
    is_cut: bool,
    found: Survey,
}

impl<S: Sources> Surveyor<'_, S> {
    fn judge_disks(&mut self, own: &OwnDisks) {
        // The operator ends an alarm by moving the copy away.
        if own.expected.is_none() {
            self.found.known = self.found.known.clone().without_older_quorum();
        }
        if self.found.known.has_outlived_copy {
            self.note_outlived_copy();
        }
        self.found.known.has_dropped_directory |= own.has_dropped_directory;
        if self.found.known.has_dropped_directory {
            self.found.suspect(Suspicion::Blank);
        }
        // A combined JVM starts without a quorum, so its own copy must show what it lacks.
        if own.is_combined {
            match &own.expected {
                None => self.found.suspect(Suspicion::Blank),
                Some(expected) if self.may_lack_any(expected) => self.found.suspect(Suspicion::Uncreated),
                Some(_) => {}
            }
        } else if !own.inventory.has_partitions {
            // A broker that has never registered leaves its checkpoint files too.
            self.found.suspect(Suspicion::Blank);
        }
        if self.found.disks >= Suspicion::Blank {
            let alone = own.expected.iter().flatten().filter(|it| it.replicas == [self.broker]).map(|it| it.id.clone());
            self.found.lacking = alone.filter(|id| self.sources.condition(id, false) != Condition::Kept).collect();
        }
        if self.is_cut
            && let Some(expected) = &own.expected
        {
            self.found.fresher = self.ranks(expected).preferred(own.inventory.behind_since.is_some());
        }
    }

    fn ranks(&mut self, partitions: &[PartitionState]) -> Ranks {
        self.found.known.ranks.get_or_insert_with(|| Ranks::of(self.broker, partitions)).clone()
    }

    /// A directory that was not read in time may be empty. A quorum then tells which of them matter.
    fn may_lack_any(&self, expected: &[PartitionState]) -> bool {
        let deadline = self.sources.now() + REPLICAS_LIMIT;
        expected
            .iter()
            .any(|it| self.sources.now() >= deadline || self.sources.condition(&it.id, true) == Condition::Gone)
    }

    fn note_outlived_copy(&mut self) {
        self.found.known.has_outlived_copy = true;
        self.found.suspect(Suspicion::Proven);
        self.sources.mark_older();
    }

    async fn compare_with_cluster(&mut self) -> Result<Vec<LostReplica>, ClusterView> {
        let assigned = self.assigned().await?;
        self.found.known.has_seen_older = false;
        if assigned.has_outlived_copy {
            self.note_outlived_copy();
        }
        let mut lost = self.lost_replicas(&assigned.partitions)?;
        self.compare_with_other_replicas(&mut lost, &assigned.partitions).await;
        self.compare_marks(&assigned.partitions).await;
        self.find_tails(&assigned).await;
        Ok(lost)
    }

    async fn assigned(&mut self) -> Result<Assigned, ClusterView> {
        let was_ahead = self.found.known.was_ahead();
        let is_suspect = self.found.disks != Suspicion::None;
        let limit = if is_suspect || was_ahead { THOROUGH_LIMIT } else { ROUTINE_LIMIT };
        match self.ask_quorum(limit).await {
            Err(denied @ ClusterView::Unreadable { is_denied: true, .. }) if is_suspect && !was_ahead => {
                let partitions = self.sources.ask_other_broker().await.ok_or(denied)?;
                Ok(Assigned { partitions, ..Assigned::default() })
            }
            other => other,
        }
    }

    async fn ask_quorum(&mut self, limit: Duration) -> Result<Assigned, ClusterView> {
        self.sources.find_leader(limit).await?;
        self.found.is_leader_deserted = self.sources.is_leader_deserted();
        // At its alarm, Kafka knew how much of the copy was committed.
        let is_older = self.sources.lacks_committed_change().await?
            || (self.found.known.has_raised_alarm && self.sources.may_lack_last_batch().await?);
        if is_older {
            self.found.known.has_seen_older = true;
            return Err(ClusterView::Older);
        }
        self.sources.assigned().await
    }

    /// The replicas among `partitions` that have lost records. Also notes their ends for other nodes.
    fn lost_replicas(&mut self, partitions: &[PartitionState]) -> Result<Vec<LostReplica>, ClusterView> {
        let mut lost = Vec::new();
        let mut unread = 0;
        let begun = self.sources.now();
        for state in partitions {
            let mut replica = LostReplica::of(state.clone());
            let matters = replica.could_be_led_by(self.broker) || state.eligible.contains(&self.broker);
            let is_late = self.sources.now() >= begun + REPLICAS_LIMIT;
            if matters && is_late {
                unread += 1;
            }
            let left = match self.sources.condition(&state.id, matters && !is_late) {
                Condition::Kept => continue,
                Condition::Gone => Some(LogEnd::EMPTY),
                Condition::Older if matters && self.sources.now() < begun + STEP_LIMIT => self.sources.end(&state.id),
                Condition::Older => None,
            };
            if let Some(left) = left {
                replica.left = left;
                self.found.inventory.note_end(&state.id, left);
            }
            lost.push(replica);
        }
        // A directory without its segments has a checkpoint, but only a look inside shows that they are gone.
        if lost.iter().any(|it| it.left == LogEnd::EMPTY && self.sources.had_records(&it.state.id)) {
            self.found.suspect(Suspicion::Proven);
        }
        let is_exposed = lost.iter().any(|it| it.could_be_led_by(self.broker));
        self.found.known.has_lost_replicas |= is_exposed && self.found.disks >= Suspicion::Blank;
        if unread > 0 {
            // A slow disk clears no broker. With any sign of a loss, it waits for a whole survey without a limit.
            let is_suspect = self.found.disks >= Suspicion::Blank || !lost.is_empty();
            self.found.suspect(if is_suspect { Suspicion::Proven } else { Suspicion::Uncreated });
            let error = format!("the disks are slow, and {unread} of the replicas are not read yet");
            return Err(ClusterView::Unreadable { error, is_denied: false });
        }
        Ok(lost)
    }

    async fn compare_with_other_replicas(&mut self, lost: &mut [LostReplica], partitions: &[PartitionState]) {
        let mut exposed: Vec<&mut LostReplica> = lost.iter_mut().filter(|it| it.could_be_led_by(self.broker)).collect();
        if exposed.is_empty() {
            return;
        }
        self.sources.ask_other_replicas(&mut exposed).await;
        // The broker may have to wait, and `recover` must not pass over its whole replicas meanwhile.
        let deadline = self.sources.now() + STEP_LIMIT;
        for state in partitions.iter().filter(|it| it.leader.is_none()).take_while(|_| self.sources.now() < deadline) {
            if let Some(end) = self.found.inventory.end_of(&state.id).or_else(|| self.sources.end(&state.id)) {
                self.found.inventory.note_end(&state.id, end);
            }
        }
    }

    async fn compare_marks(&mut self, partitions: &[PartitionState]) {
        if !self.is_cut {
            return;
        }
        let ranks = self.ranks(partitions);
        let own = self.found.inventory.behind_since;
        let mut preferred = ranks.preferred(own.is_some());
        // A combined JVM would need a restart for this wait, and gains nothing: with KRaft, Kafka has chosen the leaders
        // of clean elections before it lets the broker register.
        let mut rivals = BTreeSet::new();
        if own.is_some() && !self.is_combined {
            rivals.extend(marks::rivals(self.broker, partitions).into_iter().filter(|other| !ranks.lags(*other)));
        }
        let candidates = &preferred | &rivals;
        if candidates.is_empty() {
            return self.found.fresher.clear();
        }
        let leaders = partitions.iter().filter(|it| it.elects_unclean).filter_map(|it| it.leader);
        let asked = leaders.filter(|leader| *leader != self.broker).chain(candidates.iter().copied()).collect();
        let Returned { marks: told, running } = self.sources.ask_returned(&asked).await;
        let later = own.map(|own| marks::fresher(own, partitions.len(), candidates, &told)).unwrap_or_default();
        preferred.retain(|other| ranks.is_ahead(*other) || later.contains(other));
        self.found.fresher = &(&rivals & &later) | &marks::passed_over(partitions, &preferred, &running);
    }

    async fn find_tails(&mut self, assigned: &Assigned) {
        let mut replicas = LastEpochs::new();
        let mut is_behind = false;
        let deadline = self.sources.now() + REPLICAS_LIMIT;
        for state in assigned.partitions.iter().filter(|state| self.sources.had_records(&state.id)) {
            let Some(leader) = state.leader.filter(|leader| *leader != self.broker) else { continue };
            if self.sources.now() >= deadline {
                self.found.unsearched += 1;
            } else if let Some(epoch) = self.sources.last_epoch(&state.id) {
                replicas.entry(leader).or_default().push((state.id.clone(), epoch));
                is_behind |= !state.in_sync.contains(&self.broker);
            }
        }
        // A replica in sync has no acknowledged record that its leader lacks, so a slow leader need not delay its start.
        let limit = if is_behind { LEADERS_LIMIT } else { PEER_LIMIT };
        let comparison = self.sources.ask_leaders(&replicas, limit, is_behind).await;
        self.found.tails = comparison.tails;
        // After a stop of all nodes, the metadata names leaders that do not run.
        if is_behind {
            self.found.unsearched += comparison.unanswered;
        }
        // The directory of a deleted topic with the same name is set aside, not truncated.
        self.found.tails.retain(|Tail { partition, .. }| {
            let ids = self.sources.topic_id(partition).zip(assigned.topic_ids.get(&partition.0));
            ids.is_none_or(|(own, current)| own == *current)
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::start_guard::memory::{Candidate, Memory, Verdict};

    const OWN: BrokerId = BrokerId(1);
    const LEADER: BrokerId = BrokerId(2);
    const TOPIC_ID: DirectoryId = DirectoryId([7; 16]);

    /// A follower whose replicas all have records that the leader lacks. Each access to its disk takes a second.
    #[derive(Default)]
    struct Follower {
        replicas: i32,
        is_in_sync: bool,
        is_emptied: bool,
        leader_needs: Duration,
        topic_id: Option<DirectoryId>,
        seconds: Cell<u64>,
    }

    impl Follower {
        fn partitions(&self) -> impl Iterator<Item = PartitionId> {
            (0..self.replicas).map(|index| ("t".to_owned(), index))
        }

        fn survey(&mut self, suspicion: Suspicion, asks_cluster: bool) -> Survey {
            let own = OwnDisks {
                broker: OWN,
                is_combined: true,
                suspicion,
                has_dropped_directory: false,
                expected: Some(
                    self.partitions()
                        .map(|id| PartitionState { id, replicas: vec![OWN], ..PartitionState::default() })
                        .collect(),
                ),
                is_cut: false,
                inventory: NodeInventory::default(),
            };
            match pin!(survey(self, own, Known::default(), asks_cluster)).poll(&mut Context::from_waker(Waker::noop()))
            {
                Poll::Ready(survey) => survey,
                Poll::Pending => panic!("no source waits"),
            }
        }
    }

    impl Sources for Follower {
        fn now(&self) -> Moment {
            Moment::from_origin(Duration::from_secs(self.seconds.get()))
        }

        fn mark_older(&mut self) {}

        fn condition(&self, _: &PartitionId, looks_inside: bool) -> Condition {
            self.seconds.set(self.seconds.get() + u64::from(looks_inside));
            if self.is_emptied { Condition::Gone } else { Condition::Kept }
        }

        fn had_records(&self, _: &PartitionId) -> bool {
            true
        }

        fn end(&self, _: &PartitionId) -> Option<LogEnd> {
            None
        }

        fn last_epoch(&self, _: &PartitionId) -> Option<i32> {
            self.seconds.set(self.seconds.get() + 1);
            Some(0)
        }

        fn topic_id(&self, _: &PartitionId) -> Option<DirectoryId> {
            self.topic_id
        }

        async fn find_leader(&mut self, _: Duration) -> Result<(), ClusterView> {
            Ok(())
        }

        fn is_leader_deserted(&self) -> bool {
            false
        }

        async fn lacks_committed_change(&mut self) -> Result<bool, ClusterView> {
            Ok(false)
        }

        async fn may_lack_last_batch(&mut self) -> Result<bool, ClusterView> {
            Ok(false)
        }

        async fn assigned(&mut self) -> Result<Assigned, ClusterView> {
            let in_sync = if self.is_in_sync { vec![LEADER, OWN] } else { vec![LEADER] };
            let state = PartitionState { leader: Some(LEADER), in_sync, ..PartitionState::default() };
            let partitions = self.partitions().map(|id| PartitionState { id, ..state.clone() }).collect();
            Ok(Assigned { partitions, topic_ids: [("t".to_owned(), TOPIC_ID)].into(), has_outlived_copy: false })
        }

        async fn ask_other_broker(&mut self) -> Option<Vec<PartitionState>> {
            None
        }

        async fn ask_other_replicas(&mut self, _: &mut [&mut LostReplica]) {}

        async fn ask_returned(&mut self, _: &BTreeSet<BrokerId>) -> Returned {
            Returned::default()
        }

        async fn ask_leaders(&mut self, replicas: &LastEpochs, limit: Duration, _: bool) -> Comparison {
            let tail = |(partition, _)| Tail { partition, broker: OWN, offsets: 0..9, directory: None };
            let tails = Vec::from_iter(replicas.values().flatten().cloned().map(tail));
            match self.leader_needs <= limit {
                true => Comparison { tails, unanswered: 0 },
                false => Comparison { tails: Vec::new(), unanswered: tails.len() },
            }
        }
    }

    #[test]
    fn a_slow_disk_ends_the_survey_but_clears_no_broker() {
        let slow = |is_in_sync, suspicion, asks_cluster| {
            let mut follower = Follower { replicas: 100, is_in_sync, ..Follower::default() };
            let survey = follower.survey(suspicion, asks_cluster);
            assert!(follower.now().since_origin() <= REPLICAS_LIMIT * 2);
            survey
        };
        assert_eq!(slow(true, Suspicion::None, false).disks, Suspicion::Uncreated);
        for (before, after) in [(Suspicion::None, Suspicion::Uncreated), (Suspicion::Blank, Suspicion::Proven)] {
            let survey = slow(true, before, true);
            assert!(matches!(survey.cluster, ClusterView::Unreadable { is_denied: false, .. }));
            assert_eq!(survey.disks, after);
        }
        let mut emptied = Follower { replicas: 100, is_in_sync: true, is_emptied: true, ..Follower::default() };
        assert!(emptied.survey(Suspicion::Blank, true).known.has_lost_replicas);
        let behind = slow(false, Suspicion::None, true);
        assert_eq!((behind.cluster, behind.tails.len(), behind.unsearched), (ClusterView::Read(Vec::new()), 10, 90));
    }

    #[test]
    fn a_broker_that_is_behind_waits_for_a_slow_leader_and_reports_a_silent_one() {
        let found = |is_in_sync, seconds| {
            let leader_needs = Duration::from_secs(seconds);
            let mut follower = Follower { replicas: 1, is_in_sync, leader_needs, ..Follower::default() };
            let survey = follower.survey(Suspicion::None, true);
            (survey.tails.len(), survey.unsearched)
        };
        assert_eq!([found(false, 5), found(false, 60), found(true, 5)], [(1, 0), (0, 1), (0, 0)]);
    }

    #[test]
    fn the_only_broker_reports_its_loss_without_a_quorum() {
        let gone = |suspicion| {
            let survey = Follower { replicas: 2, is_emptied: true, ..Follower::default() }.survey(suspicion, false);
            let candidate = Candidate { broker: OWN, is_combined: true, is_only_broker: true, is_overridden: false };
            match Memory::default().judge(candidate, survey, Moment::ZERO, Moment::ZERO) {
                Verdict::Go(permit) => permit.aftermath.gone.len(),
                other => panic!("{other:?}"),
            }
        };
        // On whole disks, the topic was created in the last moment.
        assert_eq!([Suspicion::Blank, Suspicion::None].map(gone), [2, 0]);
    }

    #[test]
    fn the_records_of_a_deleted_topic_are_not_copied() {
        let tails =
            |topic_id| Follower { replicas: 1, topic_id, ..Follower::default() }.survey(Suspicion::None, true).tails;
        assert_eq!([Some(TOPIC_ID), None, Some(DirectoryId([8; 16]))].map(|id| tails(id).len()), [1, 1, 0]);
    }
}
