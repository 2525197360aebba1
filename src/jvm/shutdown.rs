//! Finds out before the start of a KRaft broker whether kafka-node will be able to move its partition leaders before a
//! stop. Otherwise Kafka's own controlled shutdown must stay on (`plan::shutdown`), which cannot be changed later.
//!
//! Effects: through `quorum`, which queries the controllers, and `connector` and `certificates`, which read the stores.

use std::sync::Arc;
use std::time::Duration;

use crate::client::connection::connector::Connector;
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome};
use crate::cluster::preconditions::key_stores::controller_store_problem;
use crate::config::{Config, Property};
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::model::Role;
use crate::plan::Plan;

/// A machine that is down delays the start by this much.
const CONTROLLERS_LIMIT: Duration = Duration::from_secs(1);
/// A disk may hang, and a store may need many iterations for its password.
const STORES_LIMIT: Duration = Duration::from_secs(5);

/// The replies of the controllers, for [`obstacle`]; none if the broker uses ZooKeeper.
pub async fn ask_controllers(config: &Config) -> Vec<(i32, ControllerOutcome)> {
    let controllers = if config.uses_controllers() { Controller::all(config) } else { Vec::new() };
    quorum::probe_all(&controllers, CONTROLLERS_LIMIT).await
}

/// Why kafka-node may be unable to move the leaders of the broker that starts with `plan`. Blocks.
pub fn obstacle(plan: &Arc<Plan>, outcomes: &[(i32, ControllerOutcome)]) -> Option<String> {
    if outcomes.is_empty() {
        return None;
    }
    if plan.config.log4j(Role::Kafka).is_some() {
        return Some("with [kafka] log4j the broker may not log the epoch of its registration".to_owned());
    }
    let about = |(id, outcome): &(i32, ControllerOutcome)| match outcome {
        ControllerOutcome::NoAccess(why) | ControllerOutcome::Invalid(why) => {
            Some(format!("kafka-node has no access to controller {id}: {why}"))
        }
        _ => None,
    };
    let each = || outcomes.iter();
    // Any controller can become the leader, so one rejection is enough.
    if let Some(rejected) = each().find(|(_, outcome)| matches!(outcome, ControllerOutcome::NoAccess(_))) {
        return about(rejected);
    }
    if each().any(|(_, outcome)| matches!(outcome, ControllerOutcome::Leads(_) | ControllerOutcome::Follows)) {
        return None;
    }
    if each().all(|(_, outcome)| matches!(outcome, ControllerOutcome::Invalid(_))) {
        return each().find_map(about);
    }
    let plan = Arc::clone(plan);
    let expected = spawn(move || expected_obstacle(&plan.config)).wait(Deadline::after(STORES_LIMIT));
    expected.unwrap_or_else(|| Some("kafka-node cannot read its stores in time".to_owned()))
}

/// What this node's own files say while no controller runs, as at the start of a cluster of combined nodes. Blocks.
fn expected_obstacle(config: &Config) -> Option<String> {
    let connector = Connector::to_controllers(config);
    if let Some(problem) = connector.load().err().or_else(|| controller_store_problem(config)) {
        return Some(problem.about(Role::Controller));
    }
    let controller = config.nodes_with(Role::Controller).min_by_key(|node| node.name != config.this_node().name)?;
    let properties: &[Property] =
        if controller.is_combined() { &controller.properties } else { &controller.member_properties };
    let value = |key| properties.iter().rfind(|it| it.key == key).map_or("", |it| it.value.trim());
    let user = connector.user();
    let is_allowed =
        value("authorizer.class.name").is_empty() || value("super.users").split(';').any(|it| it.trim() == user);
    (!is_allowed).then(|| format!("no controller responds, and {user} is not in their super.users"))
}
