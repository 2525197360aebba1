//! Decides whether a broker may start with what its disks have.
//!
//! Kafka elects a leader by the metadata alone, and the other replicas truncate their logs to the leader's. So a broker
//! that has lost records must not start while the metadata still offers it as their leader. `evidence` and `memory`
//! supply the facts.
//!
//! # Invariant
//! A broker that is stopped and fenced never enters the in-sync replicas, and never becomes the last leader unless it
//! was in sync. So a start that is safe once stays safe until the broker has run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{BrokerId, PartitionId};

use super::copies::{LogEnd, PartitionState};

/// How long a broker waits for a replica that may never have been created. An election takes less. A broker that is
/// behind after a power cut waits as long for the other replicas, and each check before a start for a slow reply.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// How long a combined JVM whose broker is behind only votes, without a quorum. The other machines may boot much later.
/// The limit is for a quorum that only kafka-node does not see.
const QUORUM_PATIENCE: Duration = Duration::from_secs(3600);

const OVERRIDDEN: &str = "the operator has overridden the check";

/// What the node's own disks show, without the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Suspicion {
    #[default]
    None,
    /// The broker's own copy of the metadata lists a replica that no disk has, or remembers. The topic may have been
    /// created in the last moment of its run.
    Uncreated,
    /// A log directory shows no use by Kafka, or is no longer used. The broker or the disk may be new, or drained.
    Blank,
    /// The broker had replicas that are gone, or a disk has returned to an earlier state.
    Proven,
}

/// What one log directory shows of its past.
#[derive(Clone, Copy, Debug)]
pub struct Traces {
    /// It has returned to an earlier state.
    pub is_older: bool,
    pub has_checkpoint: bool,
    pub has_replicas: bool,
    /// `state_dir` says that the broker has had replicas, and this directory.
    pub was_used: bool,
}

impl Suspicion {
    /// `lacks_listed`: a checkpoint lists a replica that none of the `directories` has.
    pub fn of(directories: &[Traces], lacks_listed: bool) -> Suspicion {
        let is_emptied = |it: &Traces| it.was_used && !it.has_checkpoint && !it.has_replicas;
        if lacks_listed || directories.iter().any(|it| it.is_older || is_emptied(it)) {
            Suspicion::Proven
        } else if directories.iter().any(|it| !it.has_checkpoint) {
            Suspicion::Blank
        } else {
            Suspicion::None
        }
    }
}

/// What the cluster says about this broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterView {
    NoQuorum,
    /// The supervisor would start the broker, because a voter that the configuration lacks may lead. Those that respond
    /// have no leader.
    Leaderless,
    /// There may be a quorum. `is_denied`: a handshake, a login or a permission fails, or the reply has an unknown format,
    /// so waiting does not help.
    Unreadable {
        error: String,
        is_denied: bool,
    },
    /// The quorum lacks changes that it had committed, and that the broker's copy of the metadata has.
    Older,
    /// The broker's replicas that have lost records, or were never created.
    Read(Vec<LostReplica>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostReplica {
    pub state: PartitionState,
    /// What is left on this broker.
    pub left: LogEnd,
    /// The other replicas whose brokers respond. Only these count as running: the metadata may be from before a power cut.
    pub running: BTreeSet<BrokerId>,
    /// The other replicas that have told where they end. Any other one may have more.
    pub others: BTreeMap<i32, LogEnd>,
}

pub struct StartFacts {
    pub broker: BrokerId,
    /// The broker's JVM has a vote in the quorum too.
    pub is_combined: bool,
    pub is_only_broker: bool,
    pub disks: Suspicion,
    pub cluster: ClusterView,
    /// `cluster` is from a leader without a majority. For its successor, the broker may be the last replica in sync.
    pub is_leader_deserted: bool,
    /// How long `cluster` has been unreadable.
    pub unreadable_for: Duration,
    /// How long there may have been a quorum, but none that could be read. That includes [`ClusterView::Leaderless`].
    pub unanswered_for: Duration,
    /// How long the broker has been held back because it could lead without records.
    pub held_for: Duration,
    /// The time since the first check for this start.
    pub waited_for: Duration,
    /// The quorum was behind this broker's copy of the metadata, according to an earlier check or to Kafka's alarm.
    pub was_ahead: bool,
    /// The broker is behind after a power cut. These brokers may have more, and Kafka could still elect them instead.
    pub fresher: BTreeSet<BrokerId>,
    /// The partitions that a suspect disk has lost, and that have no other replica by the broker's own copy of the metadata.
    pub lacking: Vec<PartitionId>,
    /// The operator accepts the loss of records.
    pub is_overridden: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    Go(Aftermath),
    /// Decide again when there is a quorum. The broker waits for that anyway.
    AfterQuorum,
    Wait(Danger),
    /// The broker waits, and its JVM runs as a controller only: without that vote the danger may never end.
    OnlyVote(Danger),
}

/// What goes with a start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aftermath {
    /// The broker will lead these partitions without their records, and no other replica has more.
    pub gone: Vec<PartitionId>,
    /// The same, but another replica may have more: the operator has overridden the guard.
    pub given_up: Vec<PartitionId>,
    /// The broker must register as after an unclean stop, so that the controllers drop it from the eligible leaders.
    /// Waiting for that instead would never end while a partition is below `min.insync.replicas`.
    pub must_resign: bool,
    /// Why the disks were not compared with the cluster, or not with all of it.
    pub unchecked: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Danger {
    /// Only a quorum can tell whether the disks lack anything.
    NoQuorum,
    /// Contains the error.
    Unreadable(String),
    /// The disks look whole, but the metadata may be older than they are, and may be read soon. Contains the error.
    Unanswered(String),
    OlderMetadata,
    /// Never empty.
    WouldLead(Vec<Endangered>),
    /// Contains [`StartFacts::fresher`]. Never empty.
    Behind(BTreeSet<BrokerId>),
    /// The same by the broker's own copy of the metadata, while there is no other.
    BehindByOwnCopy(BTreeSet<BrokerId>),
    /// The broker would truncate acknowledged records of these partitions, and their copy has failed with `error`.
    Unkept {
        partitions: Vec<PartitionId>,
        error: String,
    },
}

/// A partition that the broker could lead without records that another replica may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endangered {
    pub partition: PartitionId,
    pub relief: Relief,
    /// The replicas that may have more.
    pub fuller: Vec<BrokerId>,
}

/// What ends the danger for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Relief {
    /// Kafka elects one of these brokers as soon as it runs, or drops this broker from the in-sync replicas.
    Brokers(Vec<BrokerId>),
    /// Kafka elects no other broker. That needs `kafka-node recover`.
    Election,
}

pub fn decide(facts: &StartFacts) -> Start {
    let is_suspect = facts.disks != Suspicion::None && !facts.is_only_broker;
    // An old mark does not prove that another replica has more, so each wait for that has a limit.
    let is_behind = !facts.fresher.is_empty() && !facts.is_overridden;
    let danger = match &facts.cluster {
        // Its controller would truncate the copy too, so not even that may run.
        ClusterView::Older => return Start::Wait(Danger::OlderMetadata),
        ClusterView::NoQuorum if !facts.is_combined => return Start::AfterQuorum,
        ClusterView::Read(lost) => match with_lost_replicas(facts, lost) {
            Start::Go(_) if is_suspect && facts.is_leader_deserted && !facts.is_overridden => Danger::NoQuorum,
            Start::Go(_) if is_behind && facts.held_for < PATIENCE => Danger::Behind(facts.fresher.clone()),
            start => return start,
        },
        _ if facts.was_ahead => return Start::Wait(Danger::OlderMetadata),
        _ if !is_suspect && is_behind && may_be_read_soon(facts) => Danger::BehindByOwnCopy(facts.fresher.clone()),
        _ if !is_suspect => return without_metadata(facts),
        ClusterView::NoQuorum | ClusterView::Leaderless => Danger::NoQuorum,
        ClusterView::Unreadable { error, is_denied } => {
            let gives_up = match facts.disks {
                Suspicion::None | Suspicion::Uncreated => *is_denied || facts.unreadable_for >= PATIENCE,
                // A new machine cannot tell whether it replaces a broker that is still in sync. Only a node that will
                // never get an answer starts without one.
                Suspicion::Blank => *is_denied,
                Suspicion::Proven => false,
            };
            if gives_up {
                return unchecked(error);
            }
            Danger::Unreadable(error.clone())
        }
    };
    if facts.is_overridden {
        return unchecked(OVERRIDDEN);
    }
    hold(facts, danger)
}

/// Decides for a broker that is not suspect. It could not register while the quorum does not reply, so a short wait for
/// that costs clients nothing. A combined JVM does not wait for a quorum to form, which may need its vote.
fn without_metadata(facts: &StartFacts) -> Start {
    let go = |unchecked| Start::Go(Aftermath { gone: facts.lacking.clone(), unchecked, ..Aftermath::default() });
    let error = match &facts.cluster {
        ClusterView::NoQuorum | ClusterView::Older | ClusterView::Read(_) => return go(None),
        ClusterView::Unreadable { error, is_denied: true } => return go(Some(error.clone())),
        ClusterView::Unreadable { error, is_denied: false } => error.clone(),
        ClusterView::Leaderless => "no controller is active".to_owned(),
    };
    if facts.is_overridden {
        go(Some(OVERRIDDEN.to_owned()))
    } else if facts.unanswered_for >= PATIENCE {
        go(Some(error))
    } else {
        Start::Wait(Danger::Unanswered(error))
    }
}

/// Once a JVM runs with its broker, nothing can delay the registration. Without a quorum, the wait costs clients nothing.
fn may_be_read_soon(facts: &StartFacts) -> bool {
    match facts.cluster {
        ClusterView::NoQuorum => facts.waited_for < QUORUM_PATIENCE,
        ClusterView::Leaderless => facts.waited_for < PATIENCE,
        ClusterView::Unreadable { is_denied, .. } => !is_denied && facts.unreadable_for < PATIENCE,
        ClusterView::Older | ClusterView::Read(_) => false,
    }
}

fn unchecked(why: &str) -> Start {
    Start::Go(Aftermath { unchecked: Some(why.to_owned()), ..Aftermath::default() })
}

fn hold(facts: &StartFacts, danger: Danger) -> Start {
    if facts.is_combined { Start::OnlyVote(danger) } else { Start::Wait(danger) }
}

fn with_lost_replicas(facts: &StartFacts, lost: &[LostReplica]) -> Start {
    let must_resign = lost.iter().any(|replica| replica.state.eligible.contains(&facts.broker));
    let mut aftermath = Aftermath { must_resign, ..Aftermath::default() };
    let mut endangered = Vec::new();
    // If a power cut follows the creation of a topic, all its brokers lack it, and must not wait for each other for ever.
    let has_lost_data = facts.disks >= Suspicion::Blank;
    let needs_proof = !has_lost_data && facts.held_for >= PATIENCE;
    for replica in lost.iter().filter(|replica| replica.could_be_led_by(facts.broker)) {
        let partition = replica.state.id.clone();
        let mut fuller = replica.fuller_than(facts.broker);
        if needs_proof {
            for silent in fuller.extract_if(.., |other| !replica.others.contains_key(&other.0)) {
                let (topic, index) = &partition;
                aftermath.unchecked = Some(format!("broker {silent} has not told what it has of {topic}-{index}"));
            }
        }
        if !fuller.is_empty() {
            endangered.push(Endangered { partition, relief: replica.relief(facts.broker), fuller });
        } else if has_lost_data {
            aftermath.gone.push(partition);
        }
    }
    if endangered.is_empty() || facts.is_overridden {
        aftermath.given_up = endangered.into_iter().map(|it| it.partition).collect();
        return Start::Go(aftermath);
    }
    hold(facts, Danger::WouldLead(endangered))
}

impl LostReplica {
    /// Nothing is left, and nothing is known of the other replicas.
    pub fn of(state: PartitionState) -> LostReplica {
        LostReplica { state, left: LogEnd::EMPTY, running: BTreeSet::new(), others: BTreeMap::new() }
    }

    /// Whether Kafka could elect `broker` before it has copied the records. Being eligible counts only until the
    /// broker is fenced: see [`Aftermath::must_resign`].
    pub fn could_be_led_by(&self, broker: BrokerId) -> bool {
        let state = &self.state;
        let has_other_leader = state.leader.is_some_and(|leader| self.running.contains(&leader));
        let is_last_leader = state.leader.is_none() && state.last_leader == Some(broker);
        let is_candidate = state.in_sync.contains(&broker) || state.unfenced_eligible.contains(&broker);
        is_candidate || is_last_leader || (state.elects_unclean && !has_other_leader)
    }

    fn fuller_than(&self, broker: BrokerId) -> Vec<BrokerId> {
        let others = self.state.replicas.iter().copied().filter(|other| *other != broker);
        others.filter(|other| self.others.get(&other.0).is_none_or(|end| end.is_fuller_than(self.left))).collect()
    }

    fn relief(&self, broker: BrokerId) -> Relief {
        let state = &self.state;
        let mut brokers = self.fuller_than(broker);
        if !state.elects_unclean {
            // An eligible replica that runs would lead already.
            let is_eligible = |other: &BrokerId| state.eligible.contains(other) && !self.running.contains(other);
            brokers.retain(|other| state.in_sync.contains(other) || is_eligible(other));
        }
        if brokers.is_empty() { Relief::Election } else { Relief::Brokers(brokers) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: BrokerId = BrokerId(3);
    const FULL: LogEnd = LogEnd { epoch: 0, offset: 600 };

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    /// Broker 3 has lost `orders-0`, which has a replica on each of three brokers.
    fn lost(leader: Option<i32>, in_sync: &[i32], running: &[i32]) -> LostReplica {
        let state = PartitionState {
            id: ("orders".to_owned(), 0),
            replicas: ids(&[1, 2, 3]),
            leader: leader.map(BrokerId),
            in_sync: ids(in_sync),
            ..PartitionState::default()
        };
        LostReplica { state, left: LogEnd::EMPTY, running: ids(running).into_iter().collect(), others: BTreeMap::new() }
    }

    fn facts(disks: Suspicion, cluster: ClusterView) -> StartFacts {
        StartFacts {
            broker: OWN,
            is_combined: false,
            is_only_broker: false,
            disks,
            cluster,
            is_leader_deserted: false,
            unreadable_for: Duration::ZERO,
            unanswered_for: Duration::ZERO,
            held_for: Duration::ZERO,
            waited_for: Duration::ZERO,
            was_ahead: false,
            fresher: BTreeSet::new(),
            lacking: Vec::new(),
            is_overridden: false,
        }
    }

    fn start(replica: LostReplica) -> Start {
        decide(&facts(Suspicion::Blank, ClusterView::Read(vec![replica])))
    }

    fn relief(replica: LostReplica) -> Option<Relief> {
        match start(replica) {
            Start::Wait(Danger::WouldLead(mut endangered)) => endangered.pop().map(|it| it.relief),
            Start::Go(_) => None,
            other => panic!("{other:?}"),
        }
    }

    fn aftermath(start: Start) -> Aftermath {
        if let Start::Go(aftermath) = start { aftermath } else { panic!("{start:?}") }
    }

    #[test]
    fn a_leader_without_a_majority_clears_no_suspect_disk() {
        let told = |disks| StartFacts { is_leader_deserted: true, ..facts(disks, ClusterView::Read(Vec::new())) };
        let go = Start::Go(Aftermath::default());
        assert_eq!(decide(&told(Suspicion::Blank)), Start::Wait(Danger::NoQuorum));
        assert_eq!(decide(&told(Suspicion::None)), go);
        assert_eq!(decide(&StartFacts { is_overridden: true, ..told(Suspicion::Blank) }), go);
        let voter = StartFacts { is_combined: true, was_ahead: true, ..told(Suspicion::Proven) };
        assert_eq!(decide(&voter), Start::OnlyVote(Danger::NoQuorum));
    }

    #[test]
    fn an_empty_broker_waits_while_it_is_in_sync_and_starts_once_it_is_not() {
        assert_eq!(relief(lost(Some(1), &[1, 2, 3], &[])), Some(Relief::Brokers(ids(&[1, 2]))));
        assert_eq!(relief(lost(None, &[3], &[1, 2])), Some(Relief::Election));
        assert_eq!(start(lost(Some(1), &[1], &[1])), Start::Go(Aftermath::default()));
        assert_eq!(start(lost(None, &[2], &[])), Start::Go(Aftermath::default()));
    }

    #[test]
    fn a_blank_broker_does_not_start_ahead_of_a_quorum_however_long_that_takes() {
        let start = |disks| decide(&StartFacts { unreadable_for: PATIENCE, ..facts(disks, ClusterView::Leaderless) });
        assert_eq!(start(Suspicion::Blank), Start::Wait(Danger::NoQuorum));
    }

    #[test]
    fn a_broker_with_whole_disks_waits_for_the_metadata_for_a_limited_time_and_tells_if_it_starts_without() {
        let unreadable = |is_denied| ClusterView::Unreadable { error: "no".to_owned(), is_denied };
        for (cluster, is_combined) in
            [(unreadable(false), false), (unreadable(false), true), (ClusterView::Leaderless, false)]
        {
            let whole = || StartFacts { is_combined, ..facts(Suspicion::None, cluster.clone()) };
            assert!(matches!(decide(&whole()), Start::Wait(Danger::Unanswered(_))));
            assert!(aftermath(decide(&StartFacts { unanswered_for: PATIENCE, ..whole() })).unchecked.is_some());
            assert!(aftermath(decide(&StartFacts { is_overridden: true, ..whole() })).unchecked.is_some());
        }
        assert!(aftermath(decide(&facts(Suspicion::None, unreadable(true)))).unchecked.is_some());
    }

    #[test]
    fn the_last_leader_waits_and_an_eligible_replica_resigns() {
        let with = |last_leader: i32, running: &[i32]| {
            let mut replica = lost(None, &[], running);
            (replica.state.eligible, replica.state.last_leader) = (ids(&[2, 3]), Some(BrokerId(last_leader)));
            replica
        };
        assert_eq!(relief(with(3, &[1])), Some(Relief::Brokers(ids(&[2]))));
        assert_eq!(relief(with(3, &[1, 2])), Some(Relief::Election));
        assert!(aftermath(start(with(2, &[]))).must_resign);
        let mut unfenced = with(2, &[]);
        unfenced.state.unfenced_eligible = vec![OWN];
        assert!(relief(unfenced).is_some(), "the controllers could elect it before it registers");
    }

    #[test]
    fn a_replica_that_may_never_have_been_created_waits_long_only_for_a_fuller_one() {
        let starts = |disks, held_for, others: &[(i32, LogEnd)]| {
            let replica = LostReplica { others: others.iter().copied().collect(), ..lost(Some(1), &[1, 2, 3], &[]) };
            matches!(decide(&StartFacts { held_for, ..facts(disks, ClusterView::Read(vec![replica])) }), Start::Go(_))
        };
        assert!(!starts(Suspicion::None, Duration::ZERO, &[]) && starts(Suspicion::Uncreated, PATIENCE, &[]));
        assert!(!starts(Suspicion::None, PATIENCE, &[(1, FULL)]) && !starts(Suspicion::Blank, PATIENCE, &[]));
    }

    #[test]
    fn with_unclean_elections_only_a_leader_that_responds_ends_the_wait() {
        let with = |running: &[i32]| {
            let mut replica = lost(Some(1), &[1], running);
            replica.state.elects_unclean = true;
            replica
        };
        assert_eq!(relief(with(&[])), Some(Relief::Brokers(ids(&[1, 2]))));
        assert_eq!(relief(with(&[1])), None);
    }

    #[test]
    fn records_that_no_other_replica_has_hold_nothing_back_and_are_reported() {
        let mut alone = lost(None, &[3], &[]);
        alone.state.replicas = vec![OWN];
        let mut all_empty = lost(Some(1), &[1, 2, 3], &[]);
        all_empty.others = [(1, LogEnd::EMPTY), (2, LogEnd::EMPTY)].into();
        let restored = LostReplica { left: FULL, others: [(1, FULL), (2, LogEnd::EMPTY)].into(), ..all_empty.clone() };
        for replica in [alone, all_empty.clone(), restored] {
            assert_eq!(aftermath(start(replica)).gone, [("orders".to_owned(), 0)]);
        }
        all_empty.others.insert(2, FULL);
        assert_eq!(relief(all_empty), Some(Relief::Brokers(ids(&[2]))));
    }

    #[test]
    fn the_override_gives_up_records_but_no_metadata() {
        let overridden = |cluster| decide(&StartFacts { is_overridden: true, ..facts(Suspicion::Proven, cluster) });
        let given_up = aftermath(overridden(ClusterView::Read(vec![lost(None, &[3], &[1])]))).given_up;
        assert_eq!(given_up, [("orders".to_owned(), 0)]);
        assert_eq!(overridden(ClusterView::Older), Start::Wait(Danger::OlderMetadata));
    }

    #[test]
    fn a_broker_that_is_behind_waits_for_a_limited_time() {
        let fresher = BTreeSet::from([BrokerId(1)]);
        let behind =
            || StartFacts { fresher: fresher.clone(), ..facts(Suspicion::None, ClusterView::Read(Vec::new())) };
        assert_eq!(decide(&behind()), Start::Wait(Danger::Behind(fresher.clone())));
        let go = Start::Go(Aftermath::default());
        assert_eq!(decide(&StartFacts { held_for: PATIENCE, ..behind() }), go);
        assert_eq!(decide(&StartFacts { is_overridden: true, ..behind() }), go);
        let early = || StartFacts { is_combined: true, cluster: ClusterView::NoQuorum, ..behind() };
        let votes = Start::OnlyVote(Danger::BehindByOwnCopy(fresher.clone()));
        assert_eq!(decide(&StartFacts { waited_for: PATIENCE * 10, ..early() }), votes);
        assert_eq!(decide(&StartFacts { waited_for: QUORUM_PATIENCE, ..early() }), go);
        let unreadable = |is_denied| ClusterView::Unreadable { error: "no".to_owned(), is_denied };
        assert_eq!(decide(&StartFacts { cluster: unreadable(false), ..early() }), votes);
        let late = StartFacts { unreadable_for: PATIENCE, unanswered_for: PATIENCE, ..early() };
        assert_eq!(decide(&StartFacts { cluster: unreadable(false), ..late }), unchecked("no"));
        assert_eq!(decide(&StartFacts { cluster: unreadable(true), ..early() }), unchecked("no"));
    }

    #[test]
    fn a_combined_node_votes_while_its_broker_waits() {
        let combined = |disks, cluster| decide(&StartFacts { is_combined: true, ..facts(disks, cluster) });
        assert_eq!(combined(Suspicion::Blank, ClusterView::NoQuorum), Start::OnlyVote(Danger::NoQuorum));
        assert_eq!(combined(Suspicion::None, ClusterView::NoQuorum), Start::Go(Aftermath::default()));
        assert_eq!(combined(Suspicion::None, ClusterView::Older), Start::Wait(Danger::OlderMetadata));
        assert_eq!(decide(&facts(Suspicion::None, ClusterView::NoQuorum)), Start::AfterQuorum);
    }

    #[test]
    fn a_blank_broker_waits_for_unreadable_metadata_unless_it_is_denied() {
        let starts = |disks, is_denied, unreadable_for| {
            let cluster = ClusterView::Unreadable { error: "no".to_owned(), is_denied };
            matches!(decide(&StartFacts { unreadable_for, ..facts(disks, cluster) }), Start::Go(_))
        };
        assert!(!starts(Suspicion::Uncreated, false, Duration::ZERO) && starts(Suspicion::Uncreated, false, PATIENCE));
        assert!(!starts(Suspicion::Blank, false, PATIENCE * 1000) && starts(Suspicion::Blank, true, Duration::ZERO));
        assert!(!starts(Suspicion::Proven, true, PATIENCE));
    }
}
