//! What a supervisor finds out before it takes its broker out for a slow disk, and while the broker is out.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Code, NodeName, ResourceUse};

/// How the cluster does, or would do, without this node's broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OthersSeen {
    pub need: Option<Need>,
    /// The broker is in the ISR of all its partitions.
    pub is_in_sync: bool,
    /// How many replicas it has, with those that move to it.
    pub replicas: usize,
    /// Whether the metadata names it as the controller; `None` if it names none. That is only meaningful with ZooKeeper.
    pub is_controller: Option<bool>,
    /// How long it may be behind before it could miss a deletion in a compacted topic; `None` without such a topic.
    pub longest_absence: Option<Duration>,
    /// Every other node that has not left.
    pub nodes: Vec<OtherNode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherNode {
    pub name: NodeName,
    pub has_broker: bool,
    /// `None` without a presence, or with one of a release that measures nothing.
    pub condition: Option<Condition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// A change that is older than this would show.
    pub age: Duration,
    pub is_healthy: bool,
    pub waits_to_stop: bool,
    /// One of its disks may soon be full.
    pub is_tight: bool,
    /// The code of what slows the node.
    pub slowdown: Option<Code>,
    pub usage: ResourceUse,
}

/// Why the broker must run in spite of its disk.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Need {
    #[error("{0} would have too few replicas in sync without it")]
    Partition(String),
    #[error("{0} has unclean.leader.election.enable, so an outdated copy could replace the others")]
    UncleanElection(String),
    #[error("{0} has a short delete.retention.ms, so an outdated copy could keep deleted keys")]
    ShortTombstones(String),
    #[error("it must catch up before compaction drops the deletions that it has missed")]
    CatchUp,
    #[error("the quorum needs its vote")]
    Vote,
    #[error("the other controllers have no quorum")]
    Election,
    #[error("the state of the cluster is unknown: {0}")]
    Unread(String),
    #[error("{0} waits to stop or restart, or has the maintenance lock")]
    Stops(NodeName),
    #[error("a rolling restart is under way")]
    Roll,
    #[error("a disk of {0} may soon be full")]
    Fills(NodeName),
    #[error("the watchdog or the action take-out is switched off on all nodes")]
    WatchdogOff,
    #[error("{0} is not healthy")]
    Unhealthy(NodeName),
    #[error("{node} is slow too ({code})")]
    Suffers { node: NodeName, code: Code },
}

impl From<Need> for OthersSeen {
    fn from(need: Need) -> OthersSeen {
        OthersSeen { need: Some(need), ..OthersSeen::default() }
    }
}

impl Need {
    /// Whether it may be over in a few seconds. The exit of an active controller causes these.
    pub fn may_pass(&self) -> bool {
        match self {
            Need::Election | Need::Unread(_) | Need::Unhealthy(_) => true,
            Need::Partition(_)
            | Need::UncleanElection(_)
            | Need::ShortTombstones(_)
            | Need::CatchUp
            | Need::Fills(_)
            | Need::WatchdogOff
            | Need::Vote
            | Need::Stops(_)
            | Need::Roll
            | Need::Suffers { .. } => false,
        }
    }
}

/// Why a broker with a slow disk stays. The text follows "but".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Doubt {
    #[error("{0}")]
    Needed(Need),
    #[error("it is catching up, which explains the load on its disk")]
    CatchesUp,
    #[error("{0} has published no recent figures; that needs clocks that agree")]
    Unknown(NodeName),
    #[error("the disk of {0} is not much faster")]
    AlikeSlow(NodeName),
    #[error("it reads or writes more than the other brokers, which would get that load")]
    MoreLoad,
    #[error("that disk has more load than the other disks of this broker")]
    BusiestDisk,
    #[error("it is still the controller, and the cluster would have none while it closes its logs")]
    Controller,
    #[error("the other brokers were overloaded when it was last out")]
    Overloaded,
    #[error("it might not start again; run kafka-node check")]
    MayNotRestart,
}

/// Why a broker that was taken out starts again.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReturnCause {
    #[error("trials no longer find the disk of {0} slow")]
    Healed(String),
    #[error("{0}")]
    Needed(Need),
    #[error("the watchdog is off, or the action take-out only reports")]
    WatchdogOff,
}

/// What the disk of a broker that is out must manage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskTrial {
    pub path: String,
    /// The mean time of small synced writes in a row.
    pub write_time: Duration,
    /// In large writes, within `supervisor::TRIAL_TIME`.
    pub bytes: u64,
}
