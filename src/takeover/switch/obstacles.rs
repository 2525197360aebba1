//! What would fail only because the old units stop, or because Kafka gets another user.
//!
//! Effects: through `programs`, `import`, `security` and `checks`: asks systemd, reads units and the files that the
//! configuration names, and tests rights as the service's user.

use std::path::Path;

use crate::checks::used_paths::used_paths;
use crate::checks::{Finding, Weight, log_files};
use crate::cluster::preconditions::logins::keytabs;
use crate::config::Config;
use crate::machine::programs::Programs;
use crate::plan::Plan;
use crate::security::providers::provided;
use crate::takeover::import::stopped_units;
use crate::takeover::service::OldService;
use crate::takeover::surroundings::Surroundings;

use super::old::is_enabled;

const CODE: &str = "old-unit";

/// The obstacles in the unit of one service.
pub(super) fn of_unit(config: &Config, service: &OldService, surroundings: &Surroundings) -> Vec<Finding> {
    let Some(unit) = service.unit() else { return Vec::new() };
    let bound = service.ties.iter().flat_map(|ties| &ties.bound).map(|dependent| {
        let text = format!("{dependent} runs only while {unit} is active, so it would never run again");
        let remedy =
            format!("in {dependent}, replace BindsTo= or Requisite= by Requires=; then: systemctl daemon-reload");
        Finding::new(Weight::Refuse, CODE, text, remedy)
    });
    let vanishing = surroundings.vanishing(unit);
    let paths = used_paths(config).into_iter().map(|used| used.path);
    let paths = paths.chain(provided(config).files.into_iter().map(|(path, _)| path));
    let paths = paths.chain(keytabs(config).into_iter().map(|keytab| keytab.path));
    let gone = paths.filter(|path| vanishing.iter().any(|directory| path.starts_with(directory))).map(|path| {
        let text = format!("systemd removes {} when {unit} stops", path.display());
        Finding::new(Weight::Refuse, CODE, text, "move it to a permanent place, and name that in the configuration")
    });
    bound.chain(gone).collect()
}

/// A unit for one of this node's roles that does not run is not replaced, so it could start beside kafka-node.
pub(super) fn idle_units(config: &Config, running: &[OldService], programs: &mut dyn Programs) -> Vec<Finding> {
    let jvms = Vec::from_iter(running.iter().map(|service| service.jvm.clone()));
    let missing = Vec::from_iter(config.this_node().jvms().filter(|role| jvms.iter().all(|jvm| jvm.role != *role)));
    let stopped = if missing.is_empty() { Vec::new() } else { stopped_units(Path::new("/"), &jvms) };
    let finding = |role, unit: &str| {
        let text = format!("{unit} does not run now, but would start {role} beside kafka-node");
        Finding::new(
            Weight::Refuse,
            CODE,
            text,
            format!("start it, so that it is taken over too: systemctl start {unit}"),
        )
    };
    let mut would_start = |unit: &str| {
        running.iter().flat_map(|service| &service.ties).any(|ties| ties.wants.contains(unit))
            || is_enabled(programs, unit) == Ok(true)
    };
    let units =
        stopped.iter().filter(|jvm| missing.contains(&jvm.role)).filter_map(|jvm| Some((jvm.role, jvm.unit()?)));
    units.filter(|(_, unit)| would_start(unit)).map(|(role, unit)| finding(role, unit)).collect()
}

/// The logs that `user` could not write, although the takeover changes the owner of some directories.
pub(super) fn closed_logs(plan: &Plan, running: &[OldService], user: &str) -> Vec<Finding> {
    let changed = Vec::from_iter(running.iter().flat_map(|service| &service.data).cloned());
    log_files::findings(plan, Some(user), &changed, Weight::Refuse)
}
