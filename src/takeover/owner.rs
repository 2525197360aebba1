//! Finds the unit that runs a JVM. Core's `owner` decides whether the unit of its cgroup counts.
//!
//! Effects: runs `systemctl`; reads `/proc`, units and their scripts.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;
use std::time::Duration;

use kafka_node_core::takeover::owner::{Cgroup, Descent};

use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::machine::process_counters::Stat;
use crate::machine::processes::{pids, services_in};
use crate::machine::programs::{Programs, SystemPrograms};

use super::import::scripts::mentions;
use super::import::unit::settings;
use super::import::{may_start_a_service, text_of_unit};
use super::running::field;
use super::service::ServiceManager;

const PROPERTIES: &str = "--property=MainPID,InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic";
/// The microseconds of a clock tick, in which `/proc` gives the start of a process.
const TICK: u64 = 10_000;

/// The unit of the JVM with this pid, if it has one of its own.
pub(super) fn unit_of(root: &Path, pid: i32) -> ServiceManager {
    let read = |pid: i32, name: &str| fs::read_to_string(root.join(format!("proc/{pid}/{name}"))).unwrap_or_default();
    let unit_around = |pid: i32| services_in(&read(pid, "cgroup")).next().map(str::to_owned);
    let Some(unit) = unit_around(pid) else { return ServiceManager::None };
    let ask = || SystemPrograms(CLUSTER_TIMEOUT).stdout_of(&["systemctl", "show", PROPERTIES, "--", &unit]).ok();
    let shown = if root == Path::new("/") { ask().unwrap_or_default() } else { String::new() };
    let number = |key: &str| shown.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix('=')?.parse::<u64>().ok());
    // Without systemd to ask, the main process is the first one in the unit that is no JVM, or else this JVM.
    let is_other =
        |other: &i32| unit_around(*other).as_ref() == Some(&unit) && field(&read(*other, "status"), "Name") != "java";
    let main = number("MainPID").and_then(|main| i32::try_from(main).ok());
    let main = main.or_else(|| pids(&root.join("proc")).into_iter().find(is_other)).unwrap_or(pid);
    let start_of = |pid: i32| Stat::parse(read(pid, "stat").as_bytes()).map_or(0, |stat| stat.start_time);
    let began = start_of(pid);
    let is_child = |pid: i32| main != 0 && field(&read(pid, "status"), "PPid").parse() == Ok(main);
    let descent = if main == pid {
        Descent::Main
    } else if is_child(pid) {
        let is_sibling = |other: i32| other != pid && is_child(other) && !mentions(&read(other, "cmdline"));
        Descent::Child {
            delay: Duration::from_micros(began.saturating_sub(start_of(main)).saturating_mul(TICK)),
            has_siblings: pids(&root.join("proc")).into_iter().any(is_sibling),
        }
    } else {
        Descent::Other
    };
    let start = number("InactiveExitTimestampMonotonic").zip(number("ActiveEnterTimestampMonotonic"));
    let began_in_start = start.is_some_and(|(from, until)| (from / TICK..=until / TICK).contains(&began));
    let cgroup = Cgroup {
        settings: settings(&unit, &text_of_unit(root, &unit), "[Service]"),
        descent,
        is_started_by_unit: began_in_start || may_start_a_service(root, &unit),
        unit,
    };
    cgroup.manager()
}
