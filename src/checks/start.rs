//! The specification with which a service is started: that of the plan, adapted to the current state of its data
//! directories. `jvm::run_task` calls it before each start.

use std::path::{Path, PathBuf};

use crate::config::{QuorumKind, why_unread};
use crate::model::{Role, WaitReason};
use crate::plan::renewal::Gone;
use crate::plan::{Plan, RenderedFile, ServiceSpec, make, properties, without_directories};

use super::{Defect, DirectoryFacts, DirectoryState, Finding, Guard, MOUNTS, VOTERS, failed_directories, voters};

/// Returns `spec` of `plan` without Kafka's unusable log directories, and with files that record the mount points and
/// the voters of the quorum. A later start uses them to detect that a mount is missing, or that too many voters have
/// changed.
pub fn spec_for_start(plan: &Plan, mut spec: ServiceSpec, directories: &[DirectoryFacts]) -> ServiceSpec {
    let changed = with_static_quorum(plan, directories);
    if let Some(service) = changed.as_ref().and_then(|plan| plan.service(spec.role())) {
        spec.files.clone_from(&service.files);
    }
    let (plan, root) = (changed.as_ref().unwrap_or(plan), Path::new("/"));
    let points = directories
        .iter()
        .filter_map(|directory| directory.unmounted.as_ref().map(PathBuf::from).or(directory.mount.clone()));
    let mut points: Vec<String> =
        points.filter(|point| point != root).map(|point| format!("{}\n", point.display())).collect();
    points.dedup();
    // The mount point of a silent directory is unknown, so the last record stays.
    let is_complete = !directories.iter().any(|directory| matches!(directory.state, DirectoryState::Silent(_)));
    if !points.is_empty() && is_complete {
        spec.files.push(RenderedFile { path: spec.directory.join(MOUNTS), text: points.concat() });
    }
    if let Some(member) = spec.roles.iter().find(|role| *role != Role::Kafka) {
        let path = plan.config.paths.state_dir.join(member.as_str()).join(VOTERS);
        spec.files.push(RenderedFile { path, text: voters(plan.config_of(member), member) });
    }
    if !spec.roles.kafka {
        return spec;
    }
    let failed: Vec<PathBuf> = failed_directories(plan, directories).into_iter().map(|(path, _)| path).collect();
    without_directories(plan, spec, &failed)
}

/// `plan` with the voters in its properties, if the quorum on disk is static: its controllers would have none
/// otherwise. A dynamic quorum works with them too.
fn with_static_quorum(plan: &Plan, directories: &[DirectoryFacts]) -> Option<Plan> {
    directories.iter().flat_map(|facts| &facts.defects).find(|(defect, _)| *defect == Defect::StaticQuorum)?;
    let mut config = plan.config.clone();
    config.controller.quorum = QuorumKind::Static;
    Some(make(config, plan.facts.clone()))
}

/// The finding that holds back a JVM without its Java or its jars.
pub(crate) fn programs_gone(role: Role, gone: &Gone) -> Finding {
    let reason = WaitReason::ProgramsGone { text: format!("{gone}; help: {}", gone.remedy()) };
    Guard::ProgramsGone.holds(role, gone.to_string(), gone.remedy()).waits_for(reason)
}

/// The finding if the JVM of `role` would get a property whose file could not be read. The rendered properties decide,
/// because a controller inherits some from the broker. `kafka-node check` reports such files separately, since its user
/// may lack the permission.
pub fn unread_secret(plan: &Plan, role: Role) -> Option<Finding> {
    let rendered = properties::parse(plan.service(role)?.files.first()?.text.as_bytes());
    let (key, why) = rendered.iter().find_map(|(key, value)| Some((key, why_unread(value)?)))?;
    let remedy = format!(
        "create the file, readable by {}, and the service starts; or remove the property, and reload",
        plan.facts.user
    );
    Some(Guard::SecretUnreadable.holds(role, format!("cannot read the value of {key} from {why}"), remedy))
}
