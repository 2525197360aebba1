//! Takes over the JVMs of an earlier supervisor for the loop, whatever the configuration has become since their start.
//!
//! Effects: adopts and stops processes; reads the rendered properties of the controller; writes the records of runs.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;

use crate::config::Running;
use crate::jvm::children::Children;
use crate::jvm::{RunRecord, started};
use crate::machine::background;
use crate::model::{Priority, Role, RunId};
use crate::plan::{self, MIGRATION_KEY, Plan, properties};
use crate::supervisor::Policy;

use super::reporter::Reporter;

/// The result of [`adopt`].
pub(super) struct Adopted {
    /// The plan as the JVMs run with it.
    pub plan: Plan,
    /// The JVMs whose role the configuration no longer has.
    pub removed: Vec<Role>,
}

/// Adopts the processes of `records`, which were started as `running` says.
pub(super) fn adopt(
    plan: &Plan,
    records: Vec<RunRecord>,
    mut running: Running,
    children: &mut Children,
    reporter: &mut Reporter,
) -> Adopted {
    let is_retired = |role| plan.service(role).is_none() && is_left_by_migration(plan, role);
    running.jvms.retain(|jvm| !is_retired(jvm.role) && records.iter().any(|record| record.role == jvm.role));
    let mut adopted = Adopted { plan: plan::as_running(plan, &running), removed: Vec::new() };
    for record in records {
        let role = record.role;
        if is_retired(role) {
            children.retire(record);
            continue;
        }
        if let Some(jvm) = running.jvm(role) {
            // Earlier releases wrote no record.
            let (state_dir, run, properties) =
                (plan.config.paths.state_dir.clone(), record.run, jvm.properties.clone());
            background::spawn(move || started::record(&state_dir, role, run, properties));
        } else {
            let text = format!(
                "cannot read the properties file with which {role} was started, so kafka-node assumes the ports of the configuration"
            );
            reporter.log(Priority::Warning, Some(role), text);
        }
        if plan.service(role).is_none() {
            adopted.removed.push(role);
            let text = format!(
                "the configuration no longer has the role {role} on this node: its JVM runs until the node is stopped or restarted, and is not started again"
            );
            reporter.log(Priority::Warning, Some(role), text);
        }
        children.adopt(record, &adopted.plan);
    }
    reporter.child.change_running(|told| *told = running);
    adopted
}

impl Adopted {
    /// The policy of a supervisor that watches every adopted JVM.
    pub(super) fn policy(&self, first_run: RunId) -> Policy {
        let mut policy = Policy::from_config(&self.plan.config, first_run);
        for role in self.removed.iter().copied() {
            match role {
                Role::Kafka => policy.roles.kafka = true,
                _ if role != policy.quorum => policy.other_member = Some(role),
                Role::ZooKeeper => policy.roles.zookeeper = true,
                Role::Controller => policy.roles.controller = true,
            }
        }
        policy
    }
}

/// Whether the controller was started for an earlier phase of a migration from ZooKeeper, and must restart for the
/// current phase.
pub(super) fn controller_is_of_earlier_phase(plan: &Plan) -> bool {
    let Some(service) = plan.service(Role::Controller) else { return false };
    let planned = service.files.iter().find(|file| file.path.to_str() == service.properties_path());
    planned.is_some_and(|planned| {
        let setting = |text: &[u8]| properties::parse(text).into_iter().find(|(key, _)| key == MIGRATION_KEY);
        let running = setting(&fs::read(&planned.path).unwrap_or_default());
        running.is_some() && running != setting(planned.text.as_bytes())
    })
}

/// Whether a migration has removed this service from the plan: a controller on the way back, or ZooKeeper at the end.
fn is_left_by_migration(plan: &Plan, role: Role) -> bool {
    match role {
        Role::Controller => plan.config.phase().is_some(),
        Role::ZooKeeper => plan.facts.kafka.chosen.as_ref().is_some_and(|chosen| chosen.migration.is_some()),
        Role::Kafka => false,
    }
}
