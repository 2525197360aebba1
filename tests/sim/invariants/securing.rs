//! The invariants of securing a running cluster. They apply to each JVM that runs, and to each that would start from what
//! its node has loaded or stored.

use std::fmt::Debug;

use kafka_node_core::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};

use super::{Verdict, require};

// The cluster is never more open than its phase says.

/// `is_unguarded`: it allows every request on every port. `admits_strangers`: it serves a peer without a login.
pub fn no_jvm_is_more_open_than_its_phase(
    jvm: &impl Debug,
    phase: SecurityPhase,
    is_unguarded: bool,
    admits_strangers: bool,
) -> Verdict {
    let holds = match phase {
        Open => true,
        Offered | Used => !is_unguarded,
        Closed => !is_unguarded && !admits_strangers,
    };
    require(holds, || format!("in the phase {phase}: {jvm:?}"))
}

/// `entered` is the phase of the last complete rolling restart of the change, and `next` the last one that it has told
/// the nodes. So a change that is done has closed all old ports, and a complete way back has opened all nodes.
pub fn no_jvm_is_behind_the_change(
    node: usize,
    phase: SecurityPhase,
    entered: SecurityPhase,
    next: SecurityPhase,
) -> Verdict {
    require(phase == entered || phase == next, || {
        format!("node{} is in the phase {phase}, but the change has entered {entered}", node + 1)
    })
}

/// `was_closed`: the JVM has been ready without an old port, on this machine.
pub fn a_closed_port_never_opens_again(jvm: &impl Debug, was_closed: bool, admits_strangers: bool) -> Verdict {
    require(!(was_closed && admits_strangers), || format!("{jvm:?}"))
}

pub fn old_ports_close_only_after_an_operator_has_agreed(
    jvm: &impl Debug,
    admits_strangers: bool,
    has_agreed: bool,
) -> Verdict {
    require(admits_strangers || has_agreed, || format!("{jvm:?}"))
}

// No node is locked out.

/// `rejection`: why `client` cannot use `server`.
pub fn each_jvm_can_log_in_at_each_peer(client: &impl Debug, server: &impl Debug, rejection: Option<&str>) -> Verdict {
    rejection.map_or(Ok(()), |reason| Err(format!("{reason}\nclient: {client:?}\nserver: {server:?}")))
}

/// `rejection`: why the supervisor of `node` cannot read and write them at `server`.
pub fn no_supervisor_loses_the_shared_documents(node: usize, server: &impl Debug, rejection: Option<&str>) -> Verdict {
    rejection.map_or(Ok(()), |reason| Err(format!("node{}: {reason}\nserver: {server:?}", node + 1)))
}

// In the end.

/// `differences`: between the cluster and `[security] enabled`.
pub fn the_cluster_ends_secured_or_open_as_the_key_says(differences: &[String]) -> Verdict {
    require(differences.is_empty(), || differences.join("\n"))
}
