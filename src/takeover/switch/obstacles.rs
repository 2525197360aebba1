//! What would fail only because the old units stop, or because Kafka gets another user.
//!
//! Effects: through `programs`, `import`, `security` and `checks`: asks systemd, reads units and the files that the
//! configuration names, and tests rights as the service's user.

use crate::checks::used_paths::used_paths;
use crate::checks::{Finding, Weight, log_files};
use crate::cluster::preconditions::logins::keytabs;
use crate::config::Config;
use crate::machine::host::HostRoot;
use crate::machine::programs::Programs;
use crate::plan::Plan;
use crate::security::providers::provided;
use crate::takeover::import::stopped_units;
use crate::takeover::service::{Jvm, OldService};
use crate::takeover::surroundings::Surroundings;

use super::old::{has_our_data, is_enabled};

const CODE: &str = "old-unit";

/// The units that could never run again.
pub(super) fn bound_units(services: &[OldService]) -> Vec<Finding> {
    let all = services.iter().filter_map(|service| Some((service.unit()?, service.ties.as_ref()?)));
    let finding = |(unit, dependent): (&str, &String)| {
        let text = format!("{dependent} runs only while {unit} is active, so it would never run again");
        let remedy =
            format!("in {dependent}, replace BindsTo= or Requisite= by Requires=; then: systemctl daemon-reload");
        Finding::new(Weight::Refuse, CODE, text, remedy)
    };
    all.flat_map(|(unit, ties)| ties.bound.iter().map(move |dependent| (unit, dependent))).map(finding).collect()
}

/// The files of the configuration that exist only while the unit of `service` runs.
pub(super) fn vanishing_files(config: &Config, service: &OldService, surroundings: &Surroundings) -> Vec<Finding> {
    let Some(unit) = service.unit() else { return Vec::new() };
    let vanishing = surroundings.vanishing(unit);
    let paths = used_paths(config).into_iter().map(|used| used.path);
    let paths = paths.chain(provided(config).files.into_iter().map(|(path, _)| path));
    let paths = paths.chain(keytabs(config).into_iter().map(|keytab| keytab.path));
    let gone = paths.filter(|path| vanishing.iter().any(|directory| path.starts_with(directory))).map(|path| {
        let text = format!("systemd removes {} when {unit} stops", path.display());
        Finding::new(Weight::Refuse, CODE, text, "move it to a permanent place, and name that in the configuration")
    });
    gone.collect()
}

/// A takeover can block only a unit. Anything else would start the old service again.
pub(super) fn boot_scripts(surroundings: &Surroundings) -> Vec<Finding> {
    let finding = |script: &String| {
        let text = format!("{script}, so a second JVM may use this node's data");
        let remedy =
            "comment out that line, or move the file away; if it starts another cluster, restore it afterwards";
        Finding::new(Weight::Refuse, CODE, text, remedy)
    };
    surroundings.boot_scripts.iter().map(finding).collect()
}

/// A unit that does not run is not replaced, so it could start on this node's data beside kafka-node.
pub(super) fn idle_units(config: &Config, running: &[OldService], programs: &mut dyn Programs) -> Vec<Finding> {
    let (root, jvms) = (HostRoot::machine(), Vec::from_iter(running.iter().map(|service| service.jvm.clone())));
    let mut stopped = stopped_units(&root.root, &jvms);
    stopped.retain(|jvm| config.this_node().roles.has(jvm.role) && has_our_data(config, &root, jvm));
    let finding = |jvm: &Jvm| {
        let (role, unit) = (jvm.role, jvm.unit()?);
        let is_wanted = running.iter().flat_map(|service| &service.ties).any(|ties| ties.wants.contains(unit));
        // It has other work, as cloud-init has, so it must stay enabled.
        if state(programs, unit) == "active" {
            let text = format!("a script of {unit} would start {role} on this node's data beside kafka-node");
            return Some(Finding::new(Weight::Refuse, CODE, text, "comment out that command"));
        }
        let remedy = match jvms.iter().any(|other| other.role == role) {
            true => format!("another {role} runs on that data, so: systemctl disable {unit}"),
            false => format!("start it, so that it is taken over too: systemctl start {unit}"),
        };
        let text = format!("{unit} does not run now, but would start {role} on this node's data beside kafka-node");
        (is_wanted || is_enabled(programs, unit) == Ok(true)).then(|| Finding::new(Weight::Refuse, CODE, text, remedy))
    };
    stopped.iter().filter_map(finding).collect()
}

/// The enabled units that do not run, but would start a service on this node's data at the next boot.
pub(super) fn enabled_and_stopped(config: &Config, root: &HostRoot, programs: &mut dyn Programs) -> Vec<String> {
    let mut jvms = stopped_units(&root.root, &[]);
    jvms.retain(|jvm| config.this_node().roles.has(jvm.role) && has_our_data(config, root, jvm));
    let mut units = Vec::from_iter(jvms.iter().filter_map(Jvm::unit).map(str::to_owned));
    units.retain(|unit| {
        ["inactive", "failed"].contains(&state(programs, unit).as_str()) && is_enabled(programs, unit) == Ok(true)
    });
    units
}

/// The `ActiveState` of a unit; empty if systemd does not respond.
fn state(programs: &mut dyn Programs, unit: &str) -> String {
    programs.run(&["systemctl", "is-active", unit]).map(|answer| answer.out.trim().to_owned()).unwrap_or_default()
}

/// The findings of `kafka-node check` about old units. One that runs shows by its ports.
pub(crate) fn of_check(config: &Config, root: &HostRoot, programs: &mut dyn Programs) -> Vec<Finding> {
    if config.is_trial() {
        return Vec::new();
    }
    let finding = |unit: String| {
        let text = format!("{unit} does not run, but the next boot would start it on this node's data");
        let remedy = format!(
            "systemctl start {unit} && kafka-node takeover; if you no longer need it: systemctl disable {unit}"
        );
        Finding::new(Weight::Refuse, CODE, text, remedy)
    };
    enabled_and_stopped(config, root, programs).into_iter().map(finding).collect()
}

/// The logs that `user` could not write, although the takeover changes the owner of some directories.
pub(super) fn closed_logs(plan: &Plan, running: &[OldService], user: &str) -> Vec<Finding> {
    let changed = Vec::from_iter(running.iter().flat_map(|service| &service.data).cloned());
    log_files::findings(plan, Some(user), &changed, Weight::Refuse)
}
