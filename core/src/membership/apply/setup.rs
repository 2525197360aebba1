//! Decides whether the nodes set themselves up before a change is planned.

use crate::config::Config;
use crate::membership::report::NodeReport;
use crate::workflow::setup::{NodeSetup, SetupPlan};

use super::planning::{differing_files, node_refusals};

/// The steps that come first, or the reasons why even they are refused. `reports` are those of all nodes that can
/// answer; `is_complete`: that is every node.
pub fn due(config: &Config, reports: &[NodeReport], is_complete: bool) -> Option<Result<SetupPlan, Vec<String>>> {
    // Nodes that reach each other keep their firewalls, even if kafka-node does not understand them.
    let has_need = |it: &NodeReport| {
        let lacks_files = !it.needs_setup.is_empty() || it.setup.provides_files && !it.problems.is_empty();
        lacks_files || !it.new_nodes.is_empty() || !it.blocked_by.is_empty()
    };
    let plan = SetupPlan::of(of_nodes(reports)).filter(|_| !is_complete || reports.iter().any(has_need))?;
    let is_hopeless =
        |it: &&NodeReport| !it.setup.provides_files && (it.blocked_by.is_empty() || !it.needs_setup.is_empty());
    let hopeless = reports.iter().filter(is_hopeless);
    let refusals = match differing_files(config, reports) {
        Some(refusal) => vec![refusal],
        None => hopeless.flat_map(|report| node_refusals(report, None)).collect(),
    };
    Some(if refusals.is_empty() { Ok(plan) } else { Err(refusals) })
}

pub(super) fn of_nodes(reports: &[NodeReport]) -> impl Iterator<Item = (&str, &NodeSetup)> {
    reports.iter().map(|report| (report.node.as_str(), &report.setup))
}
