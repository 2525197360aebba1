//! A change that `kafka-node apply` has started, from the point of view of one node.

use serde::{Deserialize, Serialize};

use super::UpgradeTask;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSeen {
    /// 0 while `apply` only asks the nodes what differs.
    pub stages: usize,
    /// How many stages are complete.
    pub done: usize,
    /// The present stage and its state, as text.
    pub status: String,
    pub moves: Option<MoveProgress>,
    /// What this node has to do; `None` if it waits for other nodes or for an operator.
    pub task: Option<UpgradeTask>,
}

/// How far the moves of replicas are. Rates are in bytes a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveProgress {
    pub partitions_left: usize,
    pub bytes_left: u64,
    /// How fast `bytes_left` falls; `None` before that is known.
    pub rate: Option<u64>,
    pub seconds_left: Option<u64>,
    /// The throttle that would finish the moves, if producers write faster than the present one copies.
    pub needed_throttle: Option<u64>,
}
