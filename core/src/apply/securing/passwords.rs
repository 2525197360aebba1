//! The stages that bring in the passwords of new bundles. `config::node_logins` says what each step means.
//!
//! They follow from the steps that the nodes report, so a change that was interrupted anywhere is planned again.

use crate::apply::planning::{Known, Planned};
use crate::apply::report::NodeReport;
use crate::apply::stage::Stage;
use crate::config::Config;
use crate::config::node_logins::LoginStep::{self, Accepted, Only, Used};
use crate::model::ObjectionCode::BundlesDiffer;
use crate::model::{Objection, Role};

const STEPS: [(LoginStep, &str); 3] = [
    (Accepted, "the bundles have new passwords; the former admin.properties stops working"),
    (Used, "all nodes accept the new login"),
    (Only, "no node needs the former login"),
];

pub(crate) fn plan(config: &Config, known: &Known, planned: &mut Planned) -> Result<(), Objection> {
    let staying = || config.nodes.iter().filter(|node| !node.leaves);
    let stays = |report: &&NodeReport| staying().any(|node| node.name.as_str() == report.node);
    let reports: Vec<&NodeReport> = known.reports.iter().filter(stays).collect();
    let logins = || reports.iter().filter_map(|report| Some((&report.node, report.logins.as_ref()?)));
    // If all nodes have stored the last step, a plain restart is enough.
    let Some((first, wanted)) = logins().find(|(_, logins)| logins.stored < Only) else { return Ok(()) };
    if let Some(other) = reports.iter().find(|it| it.logins.as_ref().is_none_or(|logins| logins.user != wanted.user)) {
        return Err(BundlesDiffer.because(format!(
            "the bundles of {first} and {} have different passwords: copy the latest bundle to each node",
            other.node
        )));
    }
    let lowest = logins().map(|(_, logins)| logins.lowest).min().unwrap_or(Only);
    let with_kafka = staying().map(|node| (node.name.to_string(), node.jvms().filter(|it| *it != Role::ZooKeeper)));
    let jvms = with_kafka.map(|(node, roles)| (node, roles.collect::<Vec<Role>>()));
    let jvms: Vec<(String, Vec<Role>)> = jvms.filter(|(_, roles)| !roles.is_empty()).collect();
    let nodes: Vec<String> = staying().map(|node| node.name.to_string()).collect();
    for (step, reason) in STEPS.into_iter().filter(|(step, _)| *step > lowest) {
        // All nodes store the step before the first one restarts, so a JVM that crashes starts in one of two steps.
        planned
            .stages
            .push((Stage::Logins { step, user: wanted.user.clone(), nodes: nodes.clone() }, reason.to_owned()));
        let restart = Stage::Restart { jvms: jvms.clone(), first: None, drains: Vec::new() };
        planned.stages.push((restart, "the step before takes effect".to_owned()));
    }
    Ok(())
}
