//! The stages that secure a running cluster, and those that undo them. `config::security` says what each phase means.
//!
//! # Invariants
//! - The phases in which JVMs run or would start differ by at most one: all nodes choose a phase, and all JVMs restart
//!   with it, before any node chooses the next one.
//! - Every node has logged in at every new port before any node depends on it.
//! - Only an operator's `resume` closes the old ports, and nothing opens them again.

use crate::apply::planning::{Known, Planned};
use crate::apply::stage::Stage;
use crate::cluster::documents::workflow::Workflow;
use crate::config::Config;
use crate::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};
use crate::model::Role;

type Jvms = Vec<(String, Vec<Role>)>;

/// Appends the stages that lead to `[security] enabled`, or back from a half-secured cluster without that key.
pub(crate) fn plan(config: &Config, known: &Known, planned: &mut Planned) -> Result<(), String> {
    let staying = || config.nodes.iter().filter(|node| !node.leaves);
    let reports = known.reports.iter().filter(|report| staying().any(|node| node.name.as_str() == report.node));
    let phases = reports.flat_map(|report| report.security.iter().map(|phase| (*phase, &report.node)));
    let (Some((low, behind)), Some((high, ahead))) = (phases.clone().min(), phases.max()) else { return Ok(()) };
    let last = known.doc.change.as_ref().map(|change| &change.flow);
    if high == Closed && !config.security.enabled {
        return Err(
            "the cluster is secured, and apply does not open it again: set [security] enabled = true".to_owned()
        );
    } else if high as u8 > low as u8 + 1 || (low, high) == (Used, Closed) && !last.is_some_and(is_closing) {
        return Err(format!(
            "{ahead} is in the phase \"{high}\" of securing, but {behind} in \"{low}\": on the node that differs from the \
             others, write their phase into the file security in state_dir, and restart kafka-node"
        ));
    }
    let jvms: Jvms = staying().map(|node| (node.name.to_string(), node.jvms().collect())).collect();
    let (stages, znodes) = (&mut planned.stages, config.security.covers_zookeeper);
    if low != high {
        // The next phase restarts all JVMs. The present one may be the reason why a JVM does not start.
        stages.retain(|(it, _)| !matches!(it, Stage::Restart { first: None, drains, .. } if drains.is_empty()));
    }
    if !config.security.enabled {
        stages.extend(back(high, &jvms, znodes));
        return Ok(());
    }
    let proof = || (Stage::ProveLogins { nodes: names(&jvms) }, "each node tries all new ports".to_owned());
    if low == Open {
        let port = config.security.port;
        stages.extend(step(
            Offered,
            false,
            &jvms,
            &format!("[security] enabled: clients can then log in at port {port}"),
        ));
    }
    stages.extend((high < Closed).then(proof));
    if low < Used {
        stages.extend(step(Used, false, &jvms, "clients of the old ports still have all rights"));
    }
    if high < Closed {
        let reason = "apply stops here: kafka-node apply resume continues, and kafka-node apply abort goes back";
        stages.push((Stage::AwaitClients { from: high }, reason.to_owned()));
    }
    if low < Closed {
        stages.extend(step(Closed, false, &jvms, "clients then need a login and ACLs; there is no way back"));
    }
    let protect = Stage::Znodes { protects: true };
    let mut unfinished = last.iter().flat_map(|last| last.stages.iter().skip(last.done));
    if znodes && (low < Closed || unfinished.any(|stage| *stage == protect)) {
        stages.push((protect, "Kafka protects only the znodes that it creates from then on".to_owned()));
    }
    Ok(())
}

/// Whether the operator has agreed that `flow` closes the old ports.
fn is_closing(flow: &Workflow<Stage>) -> bool {
    flow.stages.iter().any(|stage| matches!(stage, Stage::Secure { phase: Closed, .. }))
        && !flow.stages.iter().skip(flow.done).any(|stage| matches!(stage, Stage::AwaitClients { .. }))
}

/// The stages that undo `flow` if it is aborted now. Empty unless it secures the cluster, and closes no port yet.
pub(crate) fn way_back(flow: &Workflow<Stage>) -> Vec<Stage> {
    let begun = &flow.stages[..flow.stages.len().min(flow.done + 1)];
    let from = flow.stages.iter().skip(flow.done).find_map(|stage| match stage {
        Stage::AwaitClients { from } if begun.iter().any(Stage::is_of_securing) => Some(*from),
        _ => None,
    });
    let jvms =
        flow.stages.iter().rev().find_map(|it| if let Stage::Restart { jvms, .. } = it { Some(jvms) } else { None });
    let Some((from, jvms)) = from.zip(jvms) else { return Vec::new() };
    let chosen = begun.iter().filter_map(|it| if let Stage::Secure { phase, .. } = it { Some(*phase) } else { None });
    let znodes = flow.stages.contains(&Stage::Znodes { protects: true });
    back(chosen.fold(from, Ord::max), jvms, znodes).into_iter().map(|(stage, _)| stage).collect()
}

fn back(from: SecurityPhase, jvms: &Jvms, znodes: bool) -> Vec<(Stage, String)> {
    let reason = "without its login, a broker could not read the users that were created meanwhile";
    let release = (znodes && from == Used).then(|| (Stage::Znodes { protects: false }, reason.to_owned()));
    let phases = SecurityPhase::ALL.into_iter().rev().filter(|phase| *phase < from);
    release
        .into_iter()
        .chain(phases.flat_map(|phase| step(phase, true, jvms, "[security] enabled is not set")))
        .collect()
}

fn step(phase: SecurityPhase, back: bool, jvms: &Jvms, reason: &str) -> [(Stage, String); 2] {
    [
        (Stage::Secure { phase, back, nodes: names(jvms) }, reason.to_owned()),
        (Stage::Restart { jvms: jvms.clone(), first: None, drains: Vec::new() }, "one node at a time".to_owned()),
    ]
}

fn names(jvms: &Jvms) -> Vec<String> {
    jvms.iter().map(|(node, _)| node.clone()).collect()
}
