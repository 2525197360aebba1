//! What KRaft controllers report about their quorum.

use std::time::Duration;

use super::{DirectoryId, QuorumAnswer, QuorumRole};

/// A replica that has not had the leader's whole log for this long does not follow it. This is twice
/// `controller.quorum.fetch.timeout.ms`, after which a controller would look for another leader, so a pause for garbage
/// collection does not count.
pub(crate) const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(4);

/// The reply of one controller to DescribeQuorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerOutcome {
    Leads(QuorumSeen),
    /// This controller does not lead. Another one does, or there is no leader.
    Follows,
    /// The controller runs, but the TLS handshake or the login failed, or kafka-node has no permission; the text says
    /// which.
    NoAccess(String),
    Refused,
    /// No complete reply within the time limit.
    TimedOut,
    /// The reply is not that of a controller; the text says why.
    Invalid(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumSeen {
    pub leader: i32,
    pub epoch: i32,
    /// -1 before the first commit of this leader: it is not ready yet.
    pub high_watermark: i64,
    pub voters: Vec<ReplicaSeen>,
    /// The brokers, each with a copy of the metadata; in a dynamic quorum also controllers without a vote.
    pub observers: Vec<ReplicaSeen>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSeen {
    pub id: i32,
    /// `None` for a voter of a static quorum, and unless [`describe`] has asked.
    pub directory: Option<DirectoryId>,
    /// -1 if the leader does not know it.
    pub end_offset: i64,
    /// How long ago the replica had the whole log of the leader, by the leader's clock; `None` if it never had.
    pub caught_up_ago: Option<Duration>,
    /// How long ago it last fetched from this leader, however far behind it was; `None` if it never has.
    pub fetched_ago: Option<Duration>,
}

impl ReplicaSeen {
    /// Whether it had all metadata within the last [`CAUGHT_UP_WITHIN`].
    pub fn is_fresh(&self) -> bool {
        self.caught_up_ago.is_some_and(|ago| ago <= CAUGHT_UP_WITHIN)
    }
}

/// In a dynamic quorum, a controller with a new disk is an observer, while the voter with the same id is dead. So a
/// node id alone says nothing: the list tells which of the two directories is meant.
impl QuorumSeen {
    /// Whether this controller is a voter that has caught up.
    pub fn is_fresh_voter(&self, id: i32) -> bool {
        has_fresh(&self.voters, id)
    }

    /// Whether this broker has caught up with the metadata, as an observer or in the JVM of a voter.
    pub fn is_fresh(&self, id: i32) -> bool {
        self.is_fresh_voter(id) || has_fresh(&self.observers, id)
    }

    /// The other voters that do not fetch from the leader.
    pub fn absent_voters(&self) -> Vec<i32> {
        let is_absent = |voter: &&ReplicaSeen| voter.fetched_ago.is_none_or(|ago| ago > CAUGHT_UP_WITHIN);
        self.voters.iter().filter(is_absent).map(|voter| voter.id).filter(|id| *id != self.leader).collect()
    }

    /// Whether no majority follows the leader. It can commit nothing and may have a successor, but before Kafka 3.7 it
    /// never resigns.
    pub fn is_deserted(&self) -> bool {
        self.absent_voters().len() * 2 >= self.voters.len()
    }

    /// Whether this controller copies the metadata, but has no vote.
    pub fn only_observes(&self, id: i32) -> bool {
        has_fresh(&self.observers, id) && !self.is_fresh_voter(id)
    }

    /// Whether a reply to [`describe`] is that of a dynamic quorum. `kraft.version` does not tell: Kafka 3.9 lets a
    /// static quorum raise it.
    pub fn is_dynamic(&self) -> bool {
        self.voters.iter().any(|voter| voter.directory.is_some())
    }
}

fn has_fresh(replicas: &[ReplicaSeen], id: i32) -> bool {
    replicas.iter().any(|replica| replica.id == id && replica.is_fresh())
}

/// What the leader reports. If two controllers report that they lead, the one with the later epoch counts. A leader
/// that has not committed anything yet does not count.
pub fn active(outcomes: &[(i32, ControllerOutcome)]) -> Option<&QuorumSeen> {
    let leads = outcomes.iter().filter_map(|(_, outcome)| match outcome {
        ControllerOutcome::Leads(quorum) if quorum.high_watermark >= 0 => Some(quorum),
        _ => None, // it does not lead
    });
    leads.max_by_key(|quorum| quorum.epoch)
}

/// The leaders of separate quorums; empty if there is at most one quorum. A deposed leader may still report that it
/// leads, but it and its successor list each other as voters.
pub fn separate_leaders(outcomes: &[(i32, ControllerOutcome)]) -> Vec<i32> {
    let quorums: Vec<&QuorumSeen> = outcomes.chunks(1).filter_map(active).collect();
    let lacks = |one: &QuorumSeen, other: &QuorumSeen| one.voters.iter().all(|voter| voter.id != other.leader);
    let is_apart = |one: &QuorumSeen| {
        quorums.iter().any(|other| one.leader != other.leader && (lacks(one, other) || lacks(other, one)))
    };
    quorums.iter().filter(|quorum| is_apart(quorum)).map(|quorum| quorum.leader).collect()
}

/// The state of each controller, in the terms used for ZooKeeper servers.
pub fn answers(outcomes: &[(i32, ControllerOutcome)]) -> Vec<QuorumAnswer> {
    let quorum = active(outcomes);
    let follows = |id: i32| quorum.is_some_and(|quorum| quorum.is_fresh_voter(id));
    let each = outcomes.iter().map(|(id, outcome)| match outcome {
        ControllerOutcome::Leads(_) if quorum.is_some_and(|quorum| quorum.leader == *id) => {
            QuorumAnswer::Serving(QuorumRole::Leader)
        }
        ControllerOutcome::Follows if quorum.is_some_and(|quorum| quorum.only_observes(*id)) => QuorumAnswer::NotVoter,
        ControllerOutcome::Follows if follows(*id) => QuorumAnswer::Serving(QuorumRole::Follower),
        ControllerOutcome::Leads(_) | ControllerOutcome::Follows => QuorumAnswer::NotServing,
        // It must not count as hung: a restart would not give kafka-node access.
        ControllerOutcome::NoAccess(reason) => QuorumAnswer::NoAccess(reason.clone()),
        ControllerOutcome::Refused => QuorumAnswer::Refused,
        ControllerOutcome::TimedOut => QuorumAnswer::TimedOut,
        ControllerOutcome::Invalid(reason) => QuorumAnswer::Invalid(reason.clone()),
    });
    each.collect()
}
