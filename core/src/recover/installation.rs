//! How a supervisor carries out the order that `kafka-node recover` has left in `state_dir`. It does that at its start,
//! while the quorum member is down.
//!
//! The disks alone say how far it has come, so it continues after a crash at any point. Until the member's log has
//! changed, the order is dropped if the situation is no longer the one that the operator has seen.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::model::{NodeName, Role};
use crate::start_guard::copies::LogEnd;

pub const ORDER_VERSION: u32 = 1;
/// The seconds for which an operator's consent counts, and a backup shows what a node has now.
pub const VALIDITY: u64 = 3600;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryOrder {
    pub version: u32,
    /// Seconds since 1970.
    pub made_at: u64,
    pub member: Role,
    pub lost: Vec<NodeName>,
    /// The end of the member's log when the operator agreed, and after the installation.
    pub before: Option<LogEnd>,
    pub after: LogEnd,
    /// The id that the directory of the only voter of a dynamic quorum must have.
    pub directory: Option<String>,
}

/// What the supervisor finds.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    pub now: u64,
    /// The end of the member's log.
    pub end: Option<LogEnd>,
    /// The copy of the former log is complete.
    pub is_kept: bool,
    /// The other members have a quorum, or one that was given up runs.
    pub has_rival: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Copies the controller's log to `state_dir`, unless that is done.
    Keep,
    /// Gives the controller's directory its identity, unless it has one.
    Format,
    /// Writes the new log beside the former one.
    Draft,
    /// Renames the former log, if there is one.
    MoveAside,
    /// Renames the draft.
    Install,
    /// Adds one file to ZooKeeper's: a transaction log, or a snapshot if it has no data.
    AddLog,
    /// Stores the new epoch, without which a server of an ensemble does not start.
    StoreEpoch,
    /// Makes this server the only member.
    ChooseAlone,
    /// Removes the order, and the former log from beside the new one.
    Finish,
}

/// Why an order is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Void {
    #[error("this node's metadata has changed since then")]
    Changed,
    #[error("a member that was given up runs, or the others have a quorum")]
    Rival,
    #[error("that was more than an hour ago")]
    Expired,
}

/// What is left to do.
pub fn effects(order: &RecoveryOrder, found: &Found) -> Result<&'static [Effect], Void> {
    use Effect::{AddLog, ChooseAlone, Draft, Finish, Format, Install, Keep, MoveAside, StoreEpoch};
    let is_zookeeper = order.member == Role::ZooKeeper;
    if found.end == Some(order.after) {
        return Ok(if is_zookeeper { &[StoreEpoch, ChooseAlone, Finish] } else { &[Finish] });
    }
    // Without a log the member would count as empty, so from here on there is no way back.
    let is_moved_aside = order.before.is_some() && found.end.is_none() && found.is_kept;
    if is_moved_aside {
        return Ok(&[Draft, Install, Finish]);
    }
    if found.end != order.before {
        return Err(Void::Changed);
    }
    if found.has_rival {
        return Err(Void::Rival);
    }
    if found.now.abs_diff(order.made_at) > VALIDITY {
        return Err(Void::Expired);
    }
    Ok(if is_zookeeper {
        &[AddLog, StoreEpoch, ChooseAlone, Finish]
    } else {
        &[Keep, Format, Draft, MoveAside, Install, Finish]
    })
}
