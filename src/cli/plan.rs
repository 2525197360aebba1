//! `kafka-node plan`: prints what would run, with reasons. `--diff` compares the configuration file with the running
//! JVMs.
//!
//! Effects: reads the environment of the supervisor.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::checks::judge_release;
use crate::config::Config;
use crate::config::security::SecurityPhase;
use crate::diagnosis::node::other_brokers;
use crate::jvm::archive::Archive;
use crate::jvm::pending::{Comparison, compare, without_risky_updates};
use crate::machine::chosen_security;
use crate::machine::host::{self, HostRoot};
use crate::model::Role;
use crate::plan::diff::Difference;
use crate::plan::dynamic::UpdateMode;
use crate::plan::{self, Plan};
use crate::report::ask;

use super::Exit;
use super::common::{fail, print, print_error};

pub(super) fn plan(config: Config, only_differences: bool, secured: bool, json: bool) -> Exit {
    let config = match secured.then(|| chosen_security::in_phase(&config, SecurityPhase::Closed)).transpose() {
        Ok(secured) => secured.unwrap_or(config),
        Err(error) => return fail(Exit::BadConfig, &error.to_string()),
    };
    if only_differences {
        return diff(config, json);
    }
    match host::facts(&config, &HostRoot::machine()) {
        Ok(mut facts) => {
            let others = other_brokers(&config);
            facts.kafka.protocol = facts.kafka.protocol.with_answers(&others);
            let plan = plan::make(config, facts);
            let findings = judge_release(&plan, &others);
            if json {
                let mut whole = plan::describe_json(&plan);
                whole["findings"] = json!(findings);
                print(&format!("{whole:#}"));
                return Exit::Yes;
            }
            let release = findings.iter().map(|finding| format!("\n{finding}"));
            print(&(plan::describe(&plan) + &archives(&plan) + &release.collect::<String>()));
            Exit::Yes
        }
        Err(error) => fail(Exit::No, &error.to_string()),
    }
}

/// The class data archive that each JVM gets. kafka-node looks for it at each start.
fn archives(plan: &Plan) -> String {
    let mut text =
        "\nclass data archives (they shorten the start; kafka-node adds them to the options of the JVM)\n".to_owned();
    for service in &plan.services {
        let option = match Archive::of(plan, service) {
            Some(archive) if archive.file.is_file() => archive.file.display().to_string(),
            Some(archive) if !archive.outdated().is_empty() => {
                "outdated, because Java, its options or a jar changed; kafka-node creates a new one after the next start".to_owned()
            }
            Some(_) => "none yet: kafka-node creates it when the node has been healthy for 30 s; to create it now: kafka-node warm".to_owned(),
            None => "none: this Java version does not support class data archives, or jvm_options disable or replace them".to_owned(),
        };
        text += &format!("    {:<11} {option}\n", service.role().as_str());
    }
    text
}

fn diff(config: Config, json: bool) -> Exit {
    let mut stopped: Vec<Role> = config.this_node().jvms().collect();
    let Comparison { differences: found, tuning, temporary, running: running_roles, .. } = match comparison(config) {
        Ok(found) => found,
        Err(error) => {
            return fail(
                Exit::Unavailable,
                &format!("cannot compare the configuration with the running JVMs: {error}"),
            );
        }
    };
    stopped.retain(|role| !running_roles.contains(role));
    if json {
        let differences: Value = found.iter().map(difference_json).collect();
        let later: Value = tuning.iter().map(difference_json).collect();
        let mut whole = json!({"differences": differences, "new_defaults": later, "not_running": stopped});
        if !temporary.is_empty() {
            whole["temporary"] = json!(temporary);
        }
        print(&format!("{whole:#}"));
        return if found.is_empty() { Exit::Yes } else { Exit::No };
    }
    for role in stopped {
        print_error(&format!("{role} is not running: it will start with the current configuration"));
    }
    if !found.is_empty() {
        print(&describe(&found));
    } else if !tuning.is_empty() {
        print("no differences that need a restart");
    } else if !running_roles.is_empty() {
        print("no differences: a restart would change nothing");
    }
    if !temporary.is_empty() {
        let lines = String::from_iter(temporary.iter().map(|(key, value)| format!("\n    {key}: {value}")));
        print(&format!("apply has stored these temporary settings in Kafka, until the broker's next start{lines}"));
    }
    if !tuning.is_empty() {
        let lines = String::from_iter(tuning.iter().map(|it| format!("\n    {it}")));
        print(&format!(
            "these new defaults count from the next restart; to have them now: kafka-node roll restart{lines}"
        ));
    }
    if found.is_empty() { Exit::Yes } else { Exit::No }
}

/// Fields may be added, but never renamed.
fn difference_json(Difference { role, what, from, to, mode }: &Difference) -> Value {
    let update = match mode {
        UpdateMode::Restart => "restart",
        UpdateMode::ClusterWide => "cluster-wide",
        UpdateMode::PerBroker => "per-broker",
    };
    json!({"service": role, "what": what, "from": from, "to": to, "update": update})
}

/// One line for `status`; `None` if a restart would change nothing, or if this user cannot compare.
pub(super) fn restart_needed(config: &Config) -> Option<String> {
    let comparison = comparison(config.clone()).ok().filter(|it| !it.differences.is_empty())?;
    let roles: Vec<&str> = comparison.restarts().into_iter().map(Role::as_str).collect();
    let found = comparison.differences;
    let dynamic_count = found.iter().filter(|it| it.mode != UpdateMode::Restart).count();
    let count = if found.len() == 1 { "1 change".to_owned() } else { format!("{} changes", found.len()) };
    let dynamic = match dynamic_count {
        0 => String::new(),
        _ if dynamic_count == found.len() => " (kafka-configs can apply the same without a restart)".to_owned(),
        some => format!(" (kafka-configs can apply {some} of them without a restart)"),
    };
    Some(format!(
        "the configuration has changed since the start: {count} for {}{dynamic}; to see them: kafka-node plan --diff; \
         to apply them on all nodes: kafka-node apply",
        roles.join(" and ")
    ))
}

fn comparison(config: Config) -> Result<Comparison, String> {
    config.require_secrets()?;
    let plan = supervisor_plan(config)?;
    let mut found = compare(&plan)?;
    without_risky_updates(&plan, &mut found.differences);
    Ok(found)
}

/// The plan that the running kafka-node would make from this configuration.
pub(super) fn supervisor_plan(config: Config) -> Result<Plan, String> {
    let root = HostRoot { root: Path::new("/").to_path_buf(), environment: supervisor_environment(&config) };
    let facts = host::facts(&config, &root).map_err(|error| error.to_string())?;
    Ok(plan::make(config, facts))
}

/// The environment variables of the running kafka-node, because it may find another Java than this shell. If they
/// cannot be read: those of this shell.
fn supervisor_environment(config: &Config) -> Vec<(String, String)> {
    let pid = ask::status(&config.paths.runtime_dir).map(|report| report.node.supervisor_pid);
    let bytes = pid.ok().and_then(|pid| fs::read(format!("/proc/{pid}/environ")).ok()).unwrap_or_default();
    if bytes.is_empty() {
        return HostRoot::machine().environment;
    }
    let variables = bytes.split(|byte| *byte == 0).map(String::from_utf8_lossy);
    variables.filter_map(|it| it.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()))).collect()
}

/// Groups the differences by what is needed to apply them.
fn describe(found: &[Difference]) -> String {
    let mut text = String::new();
    let groups = [
        (
            UpdateMode::Restart,
            "apply these with a restart: kafka-node apply, or for this node only: kafka-node can-reboot && systemctl restart kafka-node",
        ),
        (
            UpdateMode::ClusterWide,
            "apply these with a restart; or without a restart, for all brokers at once, which overrides later edits of the file: kafka-configs --alter --entity-type brokers --entity-default --add-config KEY=VALUE",
        ),
        (
            UpdateMode::PerBroker,
            "apply these with a restart; or without a restart, for each broker separately, which overrides later edits of the file: kafka-configs --alter --entity-type brokers --entity-name ID --add-config KEY=VALUE",
        ),
    ];
    for (mode, head) in groups {
        let mut rows = found.iter().filter(|it| it.mode == mode).peekable();
        if rows.peek().is_some() {
            let gap = if text.is_empty() { "" } else { "\n" };
            let _ = writeln!(text, "{gap}{head}");
        }
        for it in rows {
            let _ = writeln!(text, "  {} {it}", it.role);
        }
    }
    text
}
