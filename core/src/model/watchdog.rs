//! What the watchdog does to JVMs that are still running, and what restrains it: the off switch, the budget, and the
//! state of the cluster. `supervisor::watchdog` decides with these types.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::denial::List;
use super::{Automatic, Doubt, FencedBroker, HangKind, Role, SafetyMessage, Span};

/// Who switched the watchdog off, why, and for how long. The times are RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogOff {
    pub by: String,
    pub because: String,
    pub since: String,
    /// `None`: until an operator switches it on.
    pub until: Option<String>,
    pub scope: OffScope,
}

/// Where the watchdog was switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OffScope {
    /// `[watchdog] enabled = false`.
    Configuration,
    /// `kafka-node watchdog off`.
    Node,
    /// `kafka-node watchdog off --cluster`.
    Cluster,
}

impl fmt::Display for WatchdogOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.scope {
            OffScope::Configuration => f.write_str("the watchdog is off: [watchdog] enabled is false"),
            OffScope::Node | OffScope::Cluster => write!(f, "the watchdog is {}", self.describe("this node")),
        }
    }
}

/// A kind of automatic action on a running JVM of this node. Each kind has its own budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Intervention {
    #[error("fenced the running broker")]
    Fence,
    #[error("stopped the broker because of a slow disk")]
    TakeOut,
    #[error("restarted {0} because of a hang")]
    Restart(Role),
    #[error("asked the quorum to make this controller a voter")]
    ReplaceVoter,
    #[error("started {0} with its former settings in vain")]
    GoBack(Role),
}

impl Intervention {
    pub fn all() -> impl Iterator<Item = Intervention> {
        [Intervention::Fence, Intervention::TakeOut]
            .into_iter()
            .chain(Role::ALL.map(Intervention::Restart))
            .chain([Intervention::ReplaceVoter])
            .chain(Role::ALL.map(Intervention::GoBack))
    }

    /// The service that it concerns.
    pub fn role(self) -> Role {
        match self {
            Intervention::Fence | Intervention::TakeOut => Role::Kafka,
            Intervention::Restart(role) | Intervention::GoBack(role) => role,
            Intervention::ReplaceVoter => Role::Controller,
        }
    }
}

/// One automatic action, with its cause. The text completes "kafka-node would ..".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Remedy {
    #[error("move the broker's partition leaders away ({0})")]
    Fence(FencedBroker),
    #[error("stop the broker until the disk of {path} is fast again")]
    TakeOut { path: String },
    #[error("restart {role} ({kind})")]
    Restart { role: Role, kind: HangKind },
    #[error("make this controller a voter in place of the one with its old disk")]
    ReplaceVoter,
    #[error("start {role} with its former settings, because it fails with the new ones ({cause})")]
    GoBack { role: Role, cause: String },
}

impl Remedy {
    pub fn action(&self) -> Automatic {
        match self {
            Remedy::Fence(FencedBroker::Crashed(_) | FencedBroker::ShutsDown(_)) => Automatic::FenceExited,
            Remedy::Fence(FencedBroker::Hung(_) | FencedBroker::Stalled(_)) => Automatic::FenceSilent,
            Remedy::Fence(FencedBroker::Unreachable(_)) => Automatic::FenceDeadMachine,
            Remedy::TakeOut { .. } => Automatic::TakeOut,
            Remedy::Restart { kind: HangKind::NoLeader { .. }, .. } => Automatic::UnblockElection,
            Remedy::Restart { .. } => Automatic::RestartHung,
            Remedy::ReplaceVoter => Automatic::ReplaceVoter,
            Remedy::GoBack { .. } => Automatic::GoBack,
        }
    }

    pub fn intervention(&self) -> Intervention {
        match self {
            Remedy::Fence(_) => Intervention::Fence,
            Remedy::TakeOut { .. } => Intervention::TakeOut,
            Remedy::Restart { role, .. } => Intervention::Restart(*role),
            Remedy::ReplaceVoter => Intervention::ReplaceVoter,
            Remedy::GoBack { role, .. } => Intervention::GoBack(*role),
        }
    }

    pub fn role(&self) -> Role {
        self.intervention().role()
    }
}

/// Why a remedy is not applied. The text follows "but".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Restraint {
    #[error("the watchdog is off")]
    Off,
    #[error("the action {} only reports", .0.describe().name)]
    Reports(Automatic),
    #[error("it has reached [watchdog] budget ({times} in {})", Span(*.period))]
    Budget { times: u32, period: Duration },
    #[error("other brokers cannot take over safely: {}", List(.0, "; "))]
    NoFailover(Vec<SafetyMessage>),
    #[error("a new JVM would wait for the stalled disk of {path} too")]
    StalledDisk { path: String },
    #[error("{0}")]
    Doubt(Doubt),
    /// What the former settings would bring back.
    #[error("with those {0}")]
    Harm(String),
}

/// Whether other brokers can take over the partitions of this node's broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailoverOutcome {
    Safe,
    /// The broker is in the ISR of no partition that has a leader.
    Unneeded,
    /// The same, but it has a replica of a partition without a leader, which it may be able to lead.
    Awaited,
    /// Contains the reasons; never empty.
    Unsafe(Vec<SafetyMessage>),
}

/// Whether this node's controller, which is only an observer of a dynamic quorum, can become a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoteOutcome {
    /// It is a voter now.
    Votes,
    /// Nothing is against it, and nothing was changed.
    Possible,
    /// Not now, for this reason. Nothing was changed.
    Waits(String),
    /// A request failed, for this reason. It may have taken effect nevertheless.
    Failed(String),
}

/// A data directory in which a small synced write has not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StalledDirectory {
    /// The service that uses the directory.
    pub role: Role,
    pub path: String,
    /// How long the write has waited while its device has completed no other write either.
    pub since: Duration,
    pub device: DeviceActivity,
}

/// What the block device of a directory has done since the last look, while a write is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceActivity {
    /// It has completed other writes.
    Busy,
    Quiet,
    /// There is no single device, as with ZFS, btrfs and NFS. A long flush then looks like a stall.
    Unknown,
}
