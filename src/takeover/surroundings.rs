//! Collects the [`Surroundings`] of an old JVM. systemd and the running process are asked; the files of a unit count only
//! where there is no systemd to ask.
//!
//! Effects: runs `systemctl`; reads `/proc`, cgroups, units and their environment files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;

pub(super) use kafka_node_core::takeover::surroundings::{Settings, Surroundings};

use crate::checks::surroundings::unit as our_unit;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::machine::cgroup::limits_of;
use crate::machine::host::HostRoot;
use crate::machine::process_counters::Stat;
use crate::machine::programs::{Programs, SystemPrograms};

use super::import::unit::settings;
use super::import::{boot_scripts, matching, text_of_unit};
use super::running::field;
use super::service::Jvm;
use super::steps::UNIT;
use super::ties::{PROPERTIES, Ties};

/// `replaced` are the units of the node's services.
pub(super) fn of(root: &Path, jvm: &Jvm, replaced: &[&str]) -> Surroundings {
    let host = HostRoot { root: root.to_owned(), environment: Vec::new() };
    let mut systemd = SystemPrograms(CLUSTER_TIMEOUT);
    let name = jvm.unit().unwrap_or_default();
    let has_systemd = root == Path::new("/") && !name.is_empty();
    let shown = has_systemd.then(|| systemd.stdout_of(&["systemctl", "cat", "--", name]).ok()).flatten();
    let ties = shown.as_ref().and_then(|_| ties(&host, &mut systemd, name, replaced).ok());
    let unit = all_settings(name, &shown.unwrap_or_else(|| text_of_unit(root, name)));
    let files = unit.iter().filter(|(key, _)| key == "EnvironmentFile");
    let files = files.filter_map(|(_, path)| matching(root, Path::new(path.trim_start_matches('-'))));
    let ours = Vec::from_iter(our_unit(&host).into_iter().filter_map(|(_, text)| text.ok()));
    Surroundings {
        environment_files: Vec::from_iter(files).join("\n"),
        unit,
        process: if jvm.pid == 0 { Settings::new() } else { of_process(&host, jvm.pid) },
        ours: all_settings(UNIT, &ours.join("\n")),
        replaced: replaced.iter().map(|unit| (*unit).to_owned()).collect(),
        ties,
        boot_scripts: boot_scripts(root, replaced),
    }
}

fn all_settings(name: &str, text: &str) -> Settings {
    ["[Unit]", "[Service]"].into_iter().flat_map(|section| settings(name, text, section)).collect()
}

/// Asks systemd what is tied to `unit`.
pub(super) fn ties(
    root: &HostRoot,
    programs: &mut dyn Programs,
    unit: &str,
    replaced: &[&str],
) -> Result<Ties, String> {
    let properties = format!("--property={PROPERTIES}");
    let mut ties =
        Ties::ask(unit, replaced, &mut |unit| programs.stdout_of(&["systemctl", "show", &properties, "--", unit]))?;
    // Only a dependent may need an alias.
    let names = std::mem::take(&mut ties.names).into_iter().filter(|name| name == unit || !ties.dependents.is_empty());
    let links = names.map(|name| Path::new("/etc/systemd/system").join(name));
    ties.links = links.filter_map(|link| Some((link.clone(), fs::read_link(root.at(link)).ok()?))).collect();
    Ok(ties)
}

/// What limits a process more than the first one of the machine, whose limits every service inherits.
fn of_process(root: &HostRoot, pid: i32) -> Settings {
    let limits = |pid: i32| {
        let directory = root.at(format!("/proc/{pid}"));
        let status = fs::read_to_string(directory.join("status")).unwrap_or_default();
        let listed = |key| Some(field(&status, key).to_owned()).filter(|list| !list.is_empty());
        let cgroup = limits_of(root, &pid.to_string());
        [
            ("CPUAffinity", listed("Cpus_allowed_list")),
            ("AllowedMemoryNodes", listed("Mems_allowed_list")),
            ("Nice", Stat::read(&directory).ok().filter(|stat| stat.nice != 0).map(|stat| stat.nice.to_string())),
            ("MemoryMax", cgroup.memory.map(|bytes| format!("{}M", bytes >> 20))),
            ("CPUQuota", cgroup.cpus.map(|cpus| format!("{cpus}00%"))),
        ]
    };
    let own = limits(pid).into_iter().zip(limits(1)).filter(|(own, first)| own != first);
    own.filter_map(|((key, value), _)| Some((key.to_owned(), value?))).collect()
}
