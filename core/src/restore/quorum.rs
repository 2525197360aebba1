//! Decides whether `kafka-node recover` may make this node's member the whole quorum, and which copy of the metadata
//! it begins with.
//!
//! Two quorums with one cluster id would each accept changes. So the old one must be unable to return: most of its voters
//! must be empty, or given up by the operator. If the quorum is behind a broker's copy, that broker exits, or keeps
//! topics that no controller knows. So each copy that is not given up must have been read.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::model::{NodeName, Role, Voter};
use crate::recovery::copies::LogEnd;

/// What the disks of one node have of the metadata. Backups store it, so new fields must be optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    /// The end of its newest copy. For ZooKeeper, the two halves of the last zxid.
    pub end: Option<LogEnd>,
    /// The end of the copy of its quorum member. A broker in a JVM of its own has another one.
    pub member_end: Option<LogEnd>,
    /// The id of the controller's directory.
    pub directory: Option<String>,
    /// The voters in the newest copy, each with the id of its directory. Only a dynamic quorum has them.
    pub voters: Vec<(i32, String)>,
}

#[derive(Clone, Debug)]
pub struct NodeFacts {
    pub name: NodeName,
    /// The id of its quorum member, if the configuration gives it a vote.
    pub voter: Option<i32>,
    /// `Silent` also without a member.
    pub member: Voter,
    /// Its broker has a copy of the metadata beside the member's.
    pub has_broker_copy: bool,
    pub runs_broker: bool,
    /// The port of its supervisor is open.
    pub runs_supervisor: bool,
    /// Its kernel responds.
    pub is_up: bool,
    /// The operator has given it up.
    pub is_lost: bool,
    /// `None` unless it was read since the quorum is gone.
    pub metadata: Option<Metadata>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is a quorum, so the metadata is not touched.
    Works,
    /// This node's member is a majority, so it only has to run.
    Start,
    Rebuild(Seed),
}

/// The copy with which the quorum begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    pub node: NodeName,
    pub end: LogEnd,
    pub is_dynamic: bool,
    /// The nodes without which a static quorum elects no leader.
    pub awaits: Vec<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error("there is no quorum, and this node has no vote: run recover on one of {}", names(.0))]
    NoVote(Vec<NodeName>),
    #[error("--lost names this node: run recover on a node that is left")]
    ThisNode,
    #[error(
        "{0} is not lost: its {jvm} responds. If that runs on a new disk, stop kafka-node there until recover is done; \
         otherwise leave out --lost {0}",
        jvm = if matches!(.1, Role::Kafka) { "broker" } else { "quorum member" }
    )]
    Responds(NodeName, Role),
    #[error(
        "{0} is not lost: kafka-node responds there, and reports no empty quorum member. A disk may only be unmounted: \
         run kafka-node why on {0}"
    )]
    Supervised(NodeName),
    #[error(
        "the quorum is not lost: {} can form one. Start kafka-node there. Only for a node whose data is gone: stop \
         kafka-node there, and add --lost",
        names(.0)
    )]
    MajorityLeft(Vec<NodeName>),
    #[error("{} may have newer metadata than this node", names(.0))]
    Unread(Vec<NodeName>),
    #[error("no node that is left has a copy of the metadata; check whether their disks are mounted")]
    NoCopy,
    #[error("{0} has the newest data of ZooKeeper: run recover there")]
    NewerServer(NodeName),
    #[error(
        "a static quorum needs all of its controllers: start kafka-node on new machines with the names and ids of {}. \
         They copy this node's metadata; then run recover again",
        names(.0)
    )]
    NeedsMachines(Vec<NodeName>),
}

pub fn names(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

/// Decides for `this`, which is one of `nodes`. `quorum` is the role of the members.
pub fn decide(quorum: Role, this: &NodeFacts, nodes: &[NodeFacts]) -> Result<Verdict, Refusal> {
    if nodes.iter().any(|node| node.member == Voter::InQuorum) {
        return Ok(Verdict::Works);
    }
    if this.is_lost {
        return Err(Refusal::ThisNode);
    }
    for node in nodes.iter().filter(|node| node.is_lost) {
        require_silence(quorum, node)?;
    }

    let left: Vec<&NodeFacts> = nodes.iter().filter(|node| !node.is_lost).collect();
    let newest = newest(this, &left);
    let logged = newest.map_or(&[][..], |(_, metadata)| &metadata.voters);
    let configured: Vec<&NodeFacts> = nodes.iter().filter(|node| node.voter.is_some()).collect();
    let voters = if logged.is_empty() { configured.len() } else { logged.len() };
    let survivors = names_of(&left, |node| may_vote(node, logged));
    let own_end = this.metadata.as_ref().and_then(|metadata| metadata.member_end);
    let has_newest = own_end >= newest.and_then(|(_, metadata)| metadata.end);
    if survivors.len() * 2 > voters {
        if survivors != [this.name.clone()] {
            return Err(Refusal::MajorityLeft(survivors));
        }
        // The only voter has returned to a snapshot if a broker has more.
        if has_newest {
            return Ok(Verdict::Start);
        }
    }
    if this.voter.is_none() {
        return Err(Refusal::NoVote(names_of(&configured, |_| true)));
    }

    let unread = names_of(&left, |node| node.metadata.is_none() && node.may_have_copy());
    if !unread.is_empty() {
        return Err(Refusal::Unread(unread));
    }
    let Some((node, Metadata { end: Some(end), .. })) = newest else { return Err(Refusal::NoCopy) };
    if quorum == Role::ZooKeeper && node.name != this.name {
        return Err(Refusal::NewerServer(node.name.clone()));
    }

    // The voters of a static quorum are in the properties of each node, so it cannot shrink. Empty ones join unaided,
    // and would elect this node's copy. So a newer one must be in place before they come.
    let is_static = quorum == Role::Controller && logged.is_empty();
    let awaits = names_of(&configured, |node| is_static && node.name != this.name && node.member == Voter::Silent);
    if has_newest && !awaits.is_empty() {
        return Err(Refusal::NeedsMachines(awaits));
    }
    Ok(Verdict::Rebuild(Seed { node: node.name.clone(), end: *end, is_dynamic: !logged.is_empty(), awaits }))
}

fn require_silence(quorum: Role, node: &NodeFacts) -> Result<(), Refusal> {
    if node.member == Voter::Running {
        return Err(Refusal::Responds(node.name.clone(), quorum));
    }
    if node.runs_broker {
        return Err(Refusal::Responds(node.name.clone(), Role::Kafka));
    }
    // A supervisor reports an empty member only if all of its disks are there.
    if node.runs_supervisor && !node.has_empty_member() {
        return Err(Refusal::Supervised(node.name.clone()));
    }
    Ok(())
}

/// The newest copy that was read. Of equal ones, this node's needs no transport.
fn newest<'a>(this: &NodeFacts, left: &[&'a NodeFacts]) -> Option<(&'a NodeFacts, &'a Metadata)> {
    let read = left.iter().filter_map(|node| Some((*node, node.metadata.as_ref()?)));
    read.filter(|(_, metadata)| metadata.end.is_some())
        .max_by_key(|(node, metadata)| (metadata.end, node.name == this.name))
}

/// Whether the old quorum could count on `node`. What is not known counts in its favour.
fn may_vote(node: &NodeFacts, logged: &[(i32, String)]) -> bool {
    let Some(id) = node.voter else { return false };
    if node.has_empty_member() || node.metadata.as_ref().is_some_and(|it| it.member_end.is_none()) {
        return false;
    }
    let directory = node.metadata.as_ref().and_then(|it| it.directory.as_ref());
    let is_this_voter = |(voter, of_vote): &(i32, String)| *voter == id && directory.is_none_or(|it| it == of_vote);
    logged.is_empty() || logged.iter().any(is_this_voter)
}

fn names_of(nodes: &[&NodeFacts], is_meant: impl Fn(&NodeFacts) -> bool) -> Vec<NodeName> {
    nodes.iter().filter(|node| is_meant(node)).map(|node| node.name.clone()).collect()
}

impl NodeFacts {
    pub fn has_empty_member(&self) -> bool {
        matches!(self.member, Voter::New | Voter::Emptied)
    }

    pub fn may_have_copy(&self) -> bool {
        match self.member {
            Voter::New => false,
            Voter::Emptied => self.has_broker_copy,
            Voter::InQuorum | Voter::Running | Voter::Silent => self.voter.is_some() || self.has_broker_copy,
        }
    }
}
