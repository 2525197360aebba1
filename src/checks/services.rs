//! Findings about what the JVMs are given: their heaps, options and paths, and the places of their logs.
//! `checks::judge` and `judge_survey` call it.

use crate::machine::jvm_options::JvmOptionsError;
use crate::model::{Role, size};
use crate::plan::Plan;

use super::Weight::{Refuse, Warn};
use super::{Finding, Findings, Guard, Survey};

/// With a higher vm.swappiness, the kernel swaps out heap pages, and a JVM stalls in each garbage collection.
const SWAPPINESS: u64 = 10;

/// Settings that do not suit this machine, whatever its current state.
pub(super) fn heaps_and_paths(plan: &Plan, role: Role, found: &mut Findings) {
    let (memory, config) = (&plan.memory, &plan.config);
    let quorum = config.quorum();
    let (sum, total) = (memory.heaps(), memory.total.bytes);
    // The JVMs may start, and never fill their heaps. Otherwise the kernel's OOM killer kills one at the worst time.
    if sum > total {
        let [sum, zookeeper, kafka, total] = [sum, memory.quorum_heap.bytes, memory.kafka_heap.bytes, total].map(size);
        let text = format!(
            "the heaps need {sum} ({zookeeper} {quorum}, {kafka} kafka), but this machine has {total} of memory"
        );
        let remedy = format!(
            "lower heap in [{quorum}] or [kafka], or set it to \"auto\"; leave half of the memory for the page cache"
        );
        found.0.push(Finding { is_risky: true, ..Finding::new(Warn, "heaps", text, remedy) });
    }
    // A colon separates the entries of a class path, and the fields of a log option. Java has no way to quote it.
    let own_home = config.zookeeper.home.as_ref().filter(|_| role == Role::ZooKeeper);
    let home = own_home.map_or(("[kafka] home", &config.kafka.home), |home| ("[zookeeper] home", home));
    for (key, path) in [home, ("[paths] state_dir", &config.paths.state_dir)] {
        let path = path.display().to_string();
        if path.contains(':') {
            let text = format!("{key} {path} contains a colon, which Java reads as the end of a path");
            found.0.push(Guard::PathColon.holds(role, text, "choose a path without a colon"));
        }
    }
}

/// Converts the JVMs' warnings and errors about their options to findings.
pub fn option_findings(result: Result<Vec<(Role, String)>, JvmOptionsError>) -> Vec<Finding> {
    match result {
        Ok(warnings) => {
            let warning = |(role, text)| Finding::new(Warn, "jvm-options", format!("{role}: {text}"), "");
            warnings.into_iter().map(warning).collect()
        }
        Err(error) => {
            let remedy =
                format!("fix [{}] heap or jvm_options; kafka-node plan shows the source of each option", error.role);
            vec![Finding::new(Refuse, "jvm-refuses", error.to_string(), remedy)]
        }
    }
}

/// Warnings about a service that can still run: a broker that serves clients but writes no log is better than no
/// broker.
pub(super) fn service_warnings(plan: &Plan, survey: &Survey, found: &mut Findings) {
    let mut warn = |role, code, text, remedy: String| {
        found.0.push(Finding { role: Some(role), ..Finding::new(Warn, code, text, remedy) });
    };
    let (first, paths) = (plan.services.first().map(|service| service.role()), &plan.config.paths);
    if let (Some(role), Some(value)) = (first, survey.swappiness.filter(|value| *value > SWAPPINESS)) {
        let text = format!(
            "vm.swappiness is {value}, and this machine has swap: a JVM stalls if the kernel swaps out its heap"
        );
        warn(role, "swappiness", text, "set vm.swappiness = 1 in /etc/sysctl.d".into());
    }
    for role in plan.services.iter().map(|service| service.role()) {
        let Some((_, reason)) = survey.logging.iter().find(|(of, _)| *of == role) else { continue };
        if let Some(path) = plan.config.log4j(role) {
            let text = format!(
                "cannot read [{role}] log4j {} ({reason}): {role} would log only errors of log4j itself",
                path.display()
            );
            warn(role, "log4j-unreadable", text, "correct the path, or set log4j to \"auto\"".into());
        } else {
            let path = paths.log_dir.display();
            let text =
                format!("cannot write to [paths] log_dir {path} ({reason}): log messages go only to the journal");
            let remedy = format!("create the directory for the user of kafka-node: install -d -o kafka {path}");
            warn(role, "log-dir-unwritable", text, remedy);
        }
    }
}
