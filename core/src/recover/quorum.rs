//! Decides whether `kafka-node recover` may make this node's member the whole quorum, and which copy of the metadata
//! it begins with.
//!
//! Two quorums with one cluster id would each accept changes. So the old one must be unable to return: most of its voters
//! must be empty, or given up by the operator. If the quorum is behind a broker's copy, that broker exits, or keeps
//! topics that no controller knows. So each copy that is not given up must have been read.
//!
//! Only if no node has a current copy, the metadata comes from an earlier one or from nothing. The brokers' disks
//! correct it, so all of them must have been read, and must not change any more.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::model::{NodeName, Role, Voter};
use crate::start_guard::copies::LogEnd;

use super::freshness::Freshness;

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
    /// Its member's port replies "no data" without a proof. So `member` is `Silent`, and only a backup shows its disks.
    pub seems_empty: bool,
    /// Its broker has a copy of the metadata beside the member's.
    pub has_broker_copy: bool,
    /// It has a broker whose disks were not read since that has stopped.
    pub has_unread_disks: bool,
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

/// What the configuration and the command line say.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The role of the members.
    pub quorum: Role,
    /// The configuration asks for a dynamic quorum, so a static one becomes that.
    pub is_dynamic: bool,
    /// There is a backup from before the loss, which this node has not restored yet.
    pub has_earlier: bool,
    /// Of this node's copy.
    pub freshness: Freshness,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is a quorum, so the metadata is not touched.
    Works,
    /// This node's member is a majority, so it only has to run.
    Start,
    Begin(Beginning),
}

/// How the new quorum begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beginning {
    /// The newest copy and its node. `None` if no node has a current one, so that the metadata is rebuilt.
    pub seed: Option<(NodeName, LogEnd)>,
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
        "the quorum is not lost: {} can form one. Start kafka-node there. Only for a node whose disks are gone: stop \
         kafka-node there, and add --lost",
        names(.0)
    )]
    MajorityLeft(Vec<NodeName>),
    #[error(
        "there is no proof that the reply \"no data\" comes from {}: a node with other passwords \
         cannot prove it",
        names(.0)
    )]
    Unproven(Vec<NodeName>),
    #[error("{} may have newer metadata than this node", names(.0))]
    Unread(Vec<NodeName>),
    #[error("no node has current metadata, so it is rebuilt from the brokers' disks, but those of {} are unknown", names(.0))]
    UnreadDisks(Vec<NodeName>),
    #[error(
        "no node has current metadata, and it can be rebuilt only while no broker runs: stop kafka-node on {}",
        names(.0)
    )]
    BrokersRun(Vec<NodeName>),
    #[error("a backup from before the loss counts only if no node has the metadata, but {0} has")]
    HasCopy(NodeName, LogEnd),
    #[error("{0} has the newest data of ZooKeeper: run recover there")]
    NewerServer(NodeName),
    #[error(
        "a static quorum needs all of its controllers: start kafka-node on {}, or on new machines with those names and \
         ids. They copy this node's metadata; if one waits instead, kafka-node why there names the cure. Then run recover \
         again. With Kafka 3.9 or later, recover needs no other machine if all nodes have [controller] quorum = \"dynamic\"",
        names(.0)
    )]
    NeedsMachines(Vec<NodeName>),
    #[error(
        "there is no quorum, because the active controller does not hear from {}. Start kafka-node there, or check the \
         network. For a node whose disks are gone, start it on a new machine with that name and id, which copies the \
         metadata. Then run recover again",
        names(.0)
    )]
    Deserted(Vec<NodeName>),
    #[error("the quorum has just lost its leader; run the same command again")]
    LeaderGone,
}

pub fn names(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

/// How far a copy of the metadata goes, for a sentence.
pub fn extent(quorum: Role, end: LogEnd) -> String {
    match quorum {
        Role::ZooKeeper => format!("up to zxid {:#x}", (i64::from(end.epoch) << 32) + end.offset),
        Role::Controller | Role::Kafka => format!("up to offset {}, epoch {}", end.offset, end.epoch),
    }
}

/// Decides for `this`, which is one of `nodes`.
pub fn decide(request: Request, this: &NodeFacts, nodes: &[NodeFacts]) -> Result<Verdict, Refusal> {
    let quorum = request.quorum;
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
    if request.has_earlier
        && let Some((node, Metadata { end: Some(end), .. })) = newest
    {
        return Err(Refusal::HasCopy(node.name.clone(), *end));
    }
    let logged = newest.map_or(&[][..], |(_, metadata)| &metadata.voters);
    let configured: Vec<&NodeFacts> = nodes.iter().filter(|node| node.voter.is_some()).collect();
    let voters = if logged.is_empty() { configured.len() } else { logged.len() };
    let survivors = names_of(&left, |node| may_vote(node, logged));
    let own_end = this.metadata.as_ref().and_then(|metadata| metadata.member_end);
    let has_newest = own_end >= newest.and_then(|(_, metadata)| metadata.end);
    let is_outdated = request.freshness == Freshness::Outdated;
    if survivors.len() * 2 > voters {
        let (unproven, survivors): (Vec<_>, Vec<_>) =
            survivors.into_iter().partition(|name| left.iter().any(|node| node.name == *name && node.seems_empty));
        if survivors.len() * 2 <= voters {
            return Err(Refusal::Unproven(unproven));
        }
        if survivors != [this.name.clone()] {
            return Err(Refusal::MajorityLeft(survivors));
        }
        // The only voter has returned to a snapshot if a broker has more.
        if has_newest && !is_outdated {
            return Ok(Verdict::Start);
        }
    }
    if this.voter.is_none() {
        return Err(Refusal::NoVote(names_of(&configured, |_| true)));
    }

    let unread = needed_backups(&this.name, nodes, request.freshness == Freshness::NeedsDisks);
    if !unread.is_empty() {
        return Err(Refusal::Unread(unread));
    }
    let mut seed = newest.and_then(|(node, metadata)| Some((node.name.clone(), metadata.end?)));
    match &seed {
        Some((node, _)) if quorum == Role::ZooKeeper && *node != this.name => {
            return Err(Refusal::NewerServer(node.clone()));
        }
        Some(_) if !is_outdated => {}
        Some(_) | None => {
            require_disks(&left)?;
            seed = None;
        }
    }

    // The voters of a static quorum are in the properties of each node, so it cannot shrink. Empty ones join unaided,
    // and would elect this node's copy. So a newer one must be in place before they come.
    let is_dynamic = request.is_dynamic || !logged.is_empty();
    let is_static = quorum == Role::Controller && !is_dynamic;
    let is_absent = |node: &NodeFacts| node.name != this.name && node.member == Voter::Silent && !node.seems_empty;
    let awaits = names_of(&configured, |node| is_static && is_absent(node));
    if seed.is_some() && has_newest && !awaits.is_empty() {
        return Err(Refusal::NeedsMachines(awaits));
    }
    Ok(Verdict::Begin(Beginning { seed, is_dynamic, awaits }))
}

/// Whether a refusal may only be due to a change of the leader, during which no member is in a quorum.
pub fn may_be_electing(nodes: &[NodeFacts]) -> bool {
    nodes.iter().any(|node| node.member == Voter::Running)
}

/// Whether a node that the operator has given up is alive.
pub fn contradicts_loss(quorum: Role, this: &NodeName, nodes: &[NodeFacts]) -> bool {
    let mut lost = nodes.iter().filter(|node| node.is_lost);
    lost.any(|node| node.name == *this || node.member == Voter::InQuorum || require_silence(quorum, node).is_err())
}

/// The given-up nodes on which anything of kafka-node runs. They may have the last copy of records, even beside an empty
/// member. `waiting` are the nodes whose supervisor responds in place of its broker.
pub fn returned(this: &NodeName, nodes: &[NodeFacts], waiting: &[NodeName]) -> Vec<NodeName> {
    let lost: Vec<&NodeFacts> = nodes.iter().filter(|node| node.is_lost).collect();
    names_of(&lost, |node| {
        let is_supervised = node.runs_supervisor || waiting.contains(&node.name);
        node.name == *this || is_supervised || node.runs_broker || node.member != Voter::Silent
    })
}

/// Why the other voters make no quorum with this one.
#[derive(Debug, PartialEq, Eq)]
pub enum Lack {
    /// These are needed for a majority, and are empty or do not respond.
    Missing(Vec<NodeName>),
    /// A controller of a dynamic quorum is empty. Others may run, but on empty disks too.
    Emptied,
}

/// `None` if the others have a quorum, or will have one.
pub fn lack_of(others: &[(NodeName, Voter)], is_dynamic: bool) -> Option<Lack> {
    let any = |states: &[Voter]| others.iter().any(|(_, state)| states.contains(state));
    // Without a dynamic quorum, empty members join as soon as all are there.
    if any(&[Voter::InQuorum]) || (!is_dynamic && !any(&[Voter::Silent])) {
        return None;
    }
    let missing = others.iter().filter(|(_, state)| *state != Voter::Running);
    let missing: Vec<NodeName> = missing.map(|(name, _)| name.clone()).collect();
    if missing.len() * 2 > others.len() {
        return Some(Lack::Missing(missing));
    }
    (is_dynamic && any(&[Voter::New, Voter::Emptied])).then_some(Lack::Emptied)
}

/// The nodes whose backups are still needed. With `needs_disks`, also those of stopped brokers.
pub fn needed_backups(this: &NodeName, nodes: &[NodeFacts], needs_disks: bool) -> Vec<NodeName> {
    let others: Vec<&NodeFacts> = nodes.iter().filter(|node| !node.is_lost && node.name != *this).collect();
    names_of(&others, |node| {
        let has_unread_copy = node.metadata.is_none() && node.may_have_copy();
        has_unread_copy || (needs_disks && node.has_unread_disks && !node.runs_broker)
    })
}

/// A broker keeps leading its partitions without a quorum, so its disks would not stay as they were read.
fn require_disks(left: &[&NodeFacts]) -> Result<(), Refusal> {
    let running = names_of(left, |node| node.runs_broker);
    if !running.is_empty() {
        return Err(Refusal::BrokersRun(running));
    }
    let unread = names_of(left, |node| node.has_unread_disks);
    if unread.is_empty() { Ok(()) } else { Err(Refusal::UnreadDisks(unread)) }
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
