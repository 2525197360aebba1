//! Whether a running node may be reloaded or restarted with the configuration of the files. The supervisor asks before
//! each of the two, `roll` and `apply` before they begin. Every function blocks, and fails with the reason.
//!
//! Effects: through `next_settings`, `started` and `cluster::watch`, which read files, run Java and ask the cluster.

use std::path::PathBuf;

use crate::checks::{Finding, MOVED_CONTROLLER, Weight, preflight};
use crate::cluster::preconditions::logins::check_logins;
use crate::cluster::preconditions::questions::Ask;
use crate::cluster::preconditions::{key_stores, removed_directories};
use crate::config::Config;
use crate::plan::{HostFacts, Plan};

use super::next_settings::{Occasion, judge_settings};
use super::started;

/// The answers of all nodes to `apply` share one document. `kafka-node check` shows all findings.
const MOST_FINDINGS: usize = 5;

/// Fails if `config` divides the roles between the JVMs in another way than the data or the running JVMs do.
pub fn check_jvms(config: &Config) -> Result<(), String> {
    preflight::changed_jvms(config).map_or(Ok(()), |_| Err(MOVED_CONTROLLER.to_owned()))?;
    config.check_jvms(&started::running(config))
}

/// Fails if `config` has another `state_dir` than those `in_use`. The next supervisor would not find the running JVMs,
/// and they hang when no process reads their output.
pub fn check_state_dir(config: &Config, in_use: &[PathBuf]) -> Result<(), String> {
    if in_use.is_empty() || in_use.contains(&config.paths.state_dir) {
        return Ok(());
    }
    Err("[paths] state_dir has changed: stop this node, move the old directory to the new path, and start the node"
        .to_owned())
}

/// Fails if a JVM could not use the stores or logins that are on disk now.
pub fn check_credentials(config: &Config) -> Result<(), String> {
    key_stores::check_key_stores(config)?;
    check_logins(config)
}

/// For the survey of `apply`: fails if a JVM would not start with `plan`. Returns what the operator should know.
pub fn check_next_start(plan: &Plan, ask: Ask) -> Result<Vec<String>, String> {
    // A node that leaves is only reloaded.
    let mut notes =
        check_settings(plan, if plan.config.this_node().leaves { Occasion::Reload } else { Occasion::Apply }, ask)?;
    let ignored = plan.config.warnings.iter().filter(|warning| warning.text.contains("has no effect"));
    notes.extend(ignored.take(MOST_FINDINGS).map(|warning| Finding::from(warning).text));
    Ok(notes)
}

/// Fails if the settings of `plan` forbid `occasion`. Returns the warnings about them.
pub fn check_settings(plan: &Plan, occasion: Occasion, ask: Ask) -> Result<Vec<String>, String> {
    let findings = judge_settings(plan, occasion, ask);
    let lines = |weight: Weight| -> Vec<String> {
        let line = |Finding { code, text, remedy, .. }: &Finding| match remedy.is_empty() {
            true => format!("{code}: {text}"),
            false => format!("{code}: {text}; {remedy}"),
        };
        findings.iter().filter(|finding| finding.weight == weight).take(MOST_FINDINGS).map(line).collect()
    };
    let refusals = lines(Weight::Refuse);
    if refusals.is_empty() { Ok(lines(Weight::Warn)) } else { Err(refusals.join(". ")) }
}

/// Fails if a rolling restart must not apply `config` to this node.
pub fn check_restart(config: &Config, facts: Option<&HostFacts>, ask: Ask) -> Result<(), String> {
    let running = started::running(config);
    config.check_rolling(&running)?;
    let zookeeper = facts.and_then(|facts| facts.kafka.zookeeper.as_deref());
    zookeeper.map_or(Ok(()), |version| config.check_added_server(&running, version))?;
    let lost = removed_directories::finding(config, started::last_log_dirs(config), ask);
    lost.map_or(Ok(()), |finding| Err(format!("{}: {}; {}", finding.code, finding.text, finding.remedy)))
}
