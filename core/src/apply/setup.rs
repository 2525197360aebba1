//! Decides whether the nodes set themselves up before a change is planned.

use crate::apply::report::NodeReport;
use crate::config::Config;
use crate::model::{Objection, Role};
use crate::workflow::setup::{NodeSetup, SetupPlan};

use super::planning::nodes::{differing_files, of_node};

/// The steps that come first, or the reasons why even they are refused. `reports` are those of all nodes that can
/// answer; `is_complete`: that is every node.
pub fn due(config: &Config, reports: &[NodeReport], is_complete: bool) -> Option<Result<SetupPlan, Vec<Objection>>> {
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
        None => hopeless.flat_map(|report| of_node(report, None)).collect(),
    };
    Some(if refusals.is_empty() { Ok(plan) } else { Err(refusals) })
}

/// What may keep a new node from answering. The nodes tend to be alike, so one stands for all.
pub(super) fn hints_for_new_nodes(reports: &[NodeReport]) -> Vec<String> {
    let by_hand = of_nodes(reports).find(|(_, setup)| !setup.obstacles.is_empty()).map(|(node, setup)| {
        format!("{node}: for a new node, run kafka-node setup there{}", setup.why_not_automatic())
    });
    let of_quorum = reports.iter().filter(|report| report.runs.iter().any(|role| *role != Role::Kafka));
    let own_rules = of_quorum.chain(reports).find_map(|NodeReport { node, setup, .. }| {
        Some(format!(
            "{node}: for a new node, check that your own firewall rules admit it ({})",
            setup.limited.as_ref()?
        ))
    });
    by_hand.into_iter().chain(own_rules).collect()
}

pub(super) fn of_nodes(reports: &[NodeReport]) -> impl Iterator<Item = (&str, &NodeSetup)> {
    reports.iter().map(|report| (report.node.as_str(), &report.setup))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::security::SecurityPhase::{Closed, Open, Used};
    use crate::model::ObjectionCode::SetupNeeded;

    fn limited(node: &str) -> NodeReport {
        let setup = NodeSetup { limited: Some("only 192.0.2.2".to_owned()), ..NodeSetup::default() };
        NodeReport { node: node.to_owned(), setup, ..NodeReport::default() }
    }

    #[test]
    fn own_firewall_rules_are_named_for_a_new_node_and_until_the_old_ports_are_closed() {
        let report = limited("n2");
        let is_noted = |security| NodeReport { security, ..report.clone() }.limits_for_moving_clients().is_some();
        assert_eq!([[Open, Open], [Used, Closed], [Closed, Closed]].map(is_noted), [true, true, false]);
        assert_eq!(
            hints_for_new_nodes(&[NodeReport::default(), report]),
            ["n2: for a new node, check that your own firewall rules admit it (only 192.0.2.2)"]
        );
    }

    #[test]
    fn a_brokers_rules_do_not_hide_those_of_the_quorum() {
        let controller = NodeReport { runs: vec![Role::Controller], ..limited("n3") };
        assert!(hints_for_new_nodes(&[limited("n2"), controller])[0].starts_with("n3: "));
    }

    #[test]
    fn a_node_that_blocks_another_names_the_rules_that_setup_leaves() {
        let refusals = of_node(&limited("n2"), Some(&limited("n3")));
        let reason =
            "its firewall or the network blocks n3; also check your own rules, which setup leaves (only 192.0.2.2)";
        assert_eq!(refusals, [SetupNeeded.because(format!("run kafka-node setup there first: {reason}")).on("n2")]);
    }
}
