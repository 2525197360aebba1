//! What one node decides about its own phase during a change: in which one it begins, whether it stores a new one, and
//! which ones it reports. `stages` decides for the cluster.

use crate::apply::document::ApplyDoc;
use crate::apply::stage::Stage;
use crate::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};

use super::stages::{begun, chosen_phase, is_closing, unfinished};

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

/// The phase in which a new machine begins. `by_ports` is that of [`SecurityPhase::beside`]. `read` returns the document
/// of `apply`, if the cluster responds.
///
/// The ports show the phase in which the other brokers run, but not the one that the nodes have stored since. And a
/// machine that replaces another one is not told again what its predecessor has stored. Without a look at the change it
/// would keep its old ports after all others have closed theirs, or use the secured ports while those are being closed.
pub fn of_new_machine(by_ports: SecurityPhase, read: impl FnOnce() -> Option<ApplyDoc>) -> SecurityPhase {
    // No document reopens closed ports. A new cluster has no broker that could respond, so its nodes must not wait for one.
    if by_ports == Closed {
        return Closed;
    }
    let Some(change) = read().and_then(|doc| doc.change) else { return by_ports };
    let flow = &change.flow;
    if flow.stage().is_none() {
        return by_ports;
    }
    if is_closing(flow) {
        // After an abort the clients may need the old ports again. The next change closes them on all nodes.
        return if flow.is_over(None) { by_ports } else { Closed };
    }
    if let Some(phase) = begun(flow).filter_map(chosen_phase).last() {
        return phase;
    }
    // The change may follow an interrupted one. Its first phase tells in which ones the nodes can be.
    match unfinished(flow).find(|stage| chosen_phase(stage).is_some()) {
        // The nodes use the secured ports, and a broker may need its login for ZooKeeper.
        Some(Stage::Secure { phase: Closed, .. } | Stage::Secure { phase: Offered, back: true, .. }) | None => by_ports,
        // A node may have stored the phase "open", or the logins have not been proven.
        Some(_) => by_ports.min(Offered),
    }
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
