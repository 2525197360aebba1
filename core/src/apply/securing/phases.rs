//! What one node decides about its own phase during a change: whether it stores a new one, and which ones it reports.
//! `stages` decides for the cluster.

use crate::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};

/// What a node does if a stage wants another phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    Store,
    /// The node keeps its phase, and the change continues.
    Keep,
    /// The node keeps its phase, and stops the change with this reason.
    Refuse(&'static str),
}

/// The record of the settings with which a JVM was last ready.
#[derive(Clone, Copy, Debug)]
pub struct LastReady {
    pub phase: SecurityPhase,
    /// The JVM runs, and a restart would change its settings.
    pub is_outdated: bool,
    /// The JVM has failed with newer settings, so its next start uses these, even if it is down now.
    pub has_gone_back: bool,
}

/// A node never opens its old ports again. It can be closed before the others if its machine was replaced during the
/// change, and found no other broker at its first start.
pub fn choice(present: SecurityPhase, wanted: SecurityPhase) -> Choice {
    match (present, wanted) {
        (Open | Offered | Used, Open | Offered | Used | Closed) | (Closed, Closed) => Choice::Store,
        // These two phases work together.
        (Closed, Used) => Choice::Keep,
        (Closed, Open | Offered) => Choice::Refuse("this node has no old ports, so run kafka-node apply --retry"),
    }
}

/// The lowest and the highest phase in which the `jvms` of a node run or would start, for `NodeReport::security`.
pub fn reported(chosen: SecurityPhase, jvms: &[LastReady]) -> [SecurityPhase; 2] {
    let mut lowest = chosen;
    let mut highest = chosen;
    for jvm in jvms.iter().filter(|jvm| jvm.is_outdated || jvm.has_gone_back) {
        lowest = lowest.min(jvm.phase);
        highest = highest.max(jvm.phase);
    }
    [lowest, highest]
}
