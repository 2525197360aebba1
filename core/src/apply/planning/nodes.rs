//! What the operator must do on the nodes before anything can be planned.

use crate::apply::report::NodeReport;
use crate::config::{Config, Node};
use crate::model::ObjectionCode::{BrokerDown, FilesDiffer, RoleRemoved, SetupNeeded};
use crate::model::{Objection, Role};

use super::{Known, entries};

/// Only the first kind of objection is returned, because the later ones may follow from it.
pub(super) fn objections(config: &Config, known: &Known) -> Vec<Objection> {
    if let Some(objection) = differing_files(config, &known.reports) {
        return vec![objection];
    }
    let demoted = brokers_without_their_role(config, &known.reports);
    if !demoted.is_empty() {
        return demoted;
    }
    let wrong_entries = entries::objections(config, known);
    if !wrong_entries.is_empty() {
        return wrong_entries;
    }
    let blocked = |node: &String| known.reports.iter().find(|other| other.blocked_by.contains(node));
    known.reports.iter().flat_map(|report| of_node(report, blocked(&report.node))).collect()
}

pub fn differing_files(config: &Config, reports: &[NodeReport]) -> Option<Objection> {
    let differs = |report: &&NodeReport| !report.fingerprint.is_empty() && report.fingerprint != config.fingerprint;
    let differing: Vec<&str> = reports.iter().filter(differs).map(|report| report.node.as_str()).collect();
    if differing.is_empty() {
        return None;
    }
    let nodes = differing.join(", ");
    let own = &config.this_node().name;
    Some(
        FilesDiffer.because(format!(
            "the configuration on {nodes} differs from that on {own}: copy the same files to all nodes"
        )),
    )
}

fn brokers_without_their_role(config: &Config, reports: &[NodeReport]) -> Vec<Objection> {
    let runs_broker =
        |node: &&Node| reports.iter().any(|it| it.node == node.name.as_str() && it.runs.contains(&Role::Kafka));
    let text =
        "its broker runs, but its role is gone: restore the role; to remove the node, keep it and set leaves = true";
    let demoted = config.nodes.iter().filter(|node| !node.roles.kafka).filter(runs_broker);
    demoted.map(|node| RoleRemoved.because(text).on(&node.name)).collect()
}

/// `blocked` is another node that cannot reach this one. What `setup` has to do hides the node's other problems,
/// because they usually follow from it.
pub fn of_node(report: &NodeReport, blocked: Option<&NodeReport>) -> Vec<Objection> {
    let mut needs = report.needs_setup.clone();
    if let Some(other) = blocked {
        let own_rules = match &report.setup.limited {
            Some(rules) => format!("; also check your own rules, which setup leaves ({rules})"),
            None => String::new(),
        };
        needs.push(format!("its firewall or the network blocks {}{own_rules}", other.node));
    }
    if needs.is_empty() {
        return report.objections();
    }
    let text = format!("run kafka-node setup there first: {}{}", needs.join("; "), report.setup.why_not_automatic());
    vec![SetupNeeded.because(text).on(&report.node)]
}

pub(super) fn broker_down(node: &Node) -> Objection {
    let help = "see kafka-node why there; if its role is new, run there: systemctl reload kafka-node";
    BrokerDown.because(format!("its broker does not run: {help}")).on(&node.name)
}
