//! The most urgent facts about a cluster in one line.

use std::collections::BTreeSet;

use crate::model::Code;

use super::nodes::{NodeState, NodeVerdict};
use super::observation::Observation;
use super::warning::{Level, Warning};

/// The line names the nodes that are not healthy if their names fit into this many bytes.
const NAMES_LIMIT: usize = 40;
/// An operator has asked for these states.
const PLANNED: [NodeState; 2] = [NodeState::Restarting, NodeState::Stopping];

pub(super) fn of(seen: &Observation, nodes: &[NodeVerdict], warnings: &[Warning]) -> String {
    let all = seen.nodes.len();
    let named = |wanted: &dyn Fn(NodeState) -> bool| {
        Vec::from_iter(nodes.iter().filter(|it| wanted(it.state)).map(|it| it.name.as_str()))
    };
    let is = |count: usize| if count == 1 { "is" } else { "are" };
    let partitions = |count: usize, what: &str| match count {
        1 => format!("1 partition is {what}"),
        _ => format!("{count} partitions are {what}"),
    };
    let has = |code: Code| warnings.iter().any(|it| it.code == code);
    let count = seen.partitions.clone().unwrap_or_default();

    let mut parts = Vec::new();
    if count.offline > 0 {
        parts.push(partitions(count.offline, "offline"));
    }
    match count.refusing {
        0 => {}
        1 => parts.push("1 partition refuses writes".to_owned()),
        count => parts.push(format!("{count} partitions refuse writes")),
    }
    let faulty = named(&|state| state.is_fault() && !PLANNED.contains(&state));
    if !faulty.is_empty() {
        let names = faulty.join(", ");
        let names = if names.len() <= NAMES_LIMIT { format!(": {names}") } else { String::new() };
        parts.push(format!("{} of {all} nodes {} not healthy{names}", faulty.len(), is(faulty.len())));
    }
    for planned in PLANNED {
        match named(&|state| state == planned).as_slice() {
            [] => {}
            [name] => parts.push(format!("node {name} is {}", planned.as_str())),
            names => parts.push(format!("{} of {all} nodes are {}", names.len(), planned.as_str())),
        }
    }
    if count.offline + count.refusing == 0 && count.under_replicated > 0 {
        parts.push(partitions(count.under_replicated, "under-replicated"));
    }
    if has(Code::WorkStopped) {
        parts.push("planned work has stopped".to_owned());
    }
    let unknown = named(&|state| matches!(state, NodeState::Unknown | NodeState::NoReport)).len();
    if unknown > 0 {
        parts.push(format!("the state of {unknown} of {all} nodes is unknown"));
    }
    if has(Code::BrakeOn) {
        parts.push("producers are slowed".to_owned());
    }
    let is_overloaded = has(Code::ClusterOverloaded);
    if is_overloaded {
        parts.push("the cluster is overloaded".to_owned());
    }
    let slow = BTreeSet::from_iter(warnings.iter().filter(|it| it.code.is_slowdown()).flat_map(|it| &it.nodes)).len();
    for (count, state) in [(slow, "slow"), (named(&|state| state == NodeState::AtRisk).len(), "at risk")] {
        if count > 0 {
            parts.push(format!("{count} of {all} nodes {} {state}", is(count)));
        }
    }
    if parts.is_empty() { without_fault(nodes, warnings) } else { parts.join("; ") }
}

/// All nodes serve, and nothing runs out.
fn without_fault(nodes: &[NodeVerdict], warnings: &[Warning]) -> String {
    let serious = warnings.iter().filter(|it| it.level > Level::Unknown).count();
    if serious > 0 {
        return format!("all nodes serve, but with {serious} warning{}", if serious == 1 { "" } else { "s" });
    }
    if warnings.iter().any(|it| it.level == Level::Unknown) {
        return "a part of the cluster's state is unknown".to_owned();
    }
    match nodes {
        _ if nodes.iter().any(|it| it.state == NodeState::Serving) => {
            "all brokers are registered, and all partitions are in sync".to_owned()
        }
        [only] => format!("node {} is healthy", only.name),
        _ => format!("all {} nodes are healthy", nodes.len()),
    }
}
