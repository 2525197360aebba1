//! The specification with which a service is started: that of the plan, adapted to the current state of its data
//! directories. `jvm::run_task` calls it before each start.

use std::path::{Path, PathBuf};

use crate::model::Role;
use crate::plan::{Plan, RenderedFile, ServiceSpec, without_directories};

use super::{DirectoryFacts, DirectoryState, MOUNTS, VOTERS, failed_directories, voters};

/// Returns `spec` of `plan` without Kafka's unusable log directories, and with files that record the mount points and
/// the voters of the quorum. A later start uses them to detect that a mount is missing, or that too many voters have
/// changed.
pub fn spec_for_start(plan: &Plan, mut spec: ServiceSpec, directories: &[DirectoryFacts]) -> ServiceSpec {
    let root = Path::new("/");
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
    match spec.role() {
        Role::Kafka => {
            let failed: Vec<PathBuf> =
                failed_directories(plan, directories).into_iter().map(|(path, _)| path).collect();
            without_directories(plan, spec, &failed)
        }
        Role::ZooKeeper | Role::Controller => {
            let text = voters(plan.config_of(spec.role()), spec.role());
            spec.files.push(RenderedFile { path: spec.directory.join(VOTERS), text });
            spec
        }
    }
}
