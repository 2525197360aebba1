//! A change that `kafka-node apply` has started, from the point of view of one node.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{MIB, Span, WorkTask, size};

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
    pub task: Option<WorkTask>,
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

impl fmt::Display for MoveProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} left, partitions: {}", size(self.bytes_left), self.partitions_left)?;
        if let Some(needed) = self.needed_throttle {
            let needed = needed.div_ceil(MIB);
            return write!(
                f,
                "; producers write faster than the throttle copies; to finish: kafka-node apply resume --throttle {needed}m"
            );
        }
        let mut rate = self.rate.iter().filter(|_| self.bytes_left > 0);
        rate.try_for_each(|rate| write!(f, ", {:.1} MB a second", *rate as f64 / MIB as f64))?;
        self.seconds_left.iter().try_for_each(|left| write!(f, ", about {} more", Span(Duration::from_secs(*left))))
    }
}
