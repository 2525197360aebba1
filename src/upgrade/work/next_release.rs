//! Checks before an upgrade whether this node can run another release of Kafka, and creates the class data archives for
//! it. `upgrade::work` calls it.
//!
//! The new release itself checks the configuration, and lists the names of its properties (`jvm::rehearsal`).
//!
//! Effects: runs Java for some seconds; writes to `cache_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::time::Duration;

use crate::checks::{Finding, Guard, judge_services, preflight};
use crate::config::{Config, Property};
use crate::jvm::archive::Archive;
use crate::jvm::rehearsal::{Verdict, property_names, rehearse};
use crate::machine::host::{HostRoot, facts, facts_of_release};
use crate::machine::jvm_options::check_jvm_options;
use crate::model::{Release, Role, Version};
use crate::plan::{self, Plan, ServiceSpec, inter_broker, removed};

/// Time limit for one Java process. It needs 2 s, but more on a busy node.
const LIMIT: Duration = Duration::from_secs(60);
/// Properties whose classes a broker loads only after it has reached ZooKeeper or its data. The same holds for the
/// classes of a single listener.
const PLUGINS: [&str; 5] = [
    "authorizer.class.name",
    "kafka.metrics.reporters",
    "metric.reporters",
    "replica.selector.class",
    "security.providers",
];
/// A broker loads the class in this property when it reads its configuration, but creates no object of it until later.
const LOADS_CLASS: &str = "alter.config.policy.class.name";

/// Whether this node can run a release.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseReport {
    /// Why the node cannot run the release; empty if it can.
    pub problems: Vec<String>,
    /// What the operator should know.
    pub remarks: Vec<String>,
    /// Number and size of the jars.
    pub files: String,
}

/// Checks whether this node can run `release` with the configuration `next`. Blocks for some seconds.
pub fn examine(config: &Config, next: &Config, release: Release) -> ReleaseReport {
    let version = release.kafka.clone();
    let version = version.as_str();
    let (present, next) = match plans(config, next, release) {
        Ok(plans) => plans,
        Err(error) => return ReleaseReport { problems: vec![error], ..ReleaseReport::default() },
    };
    let mut report = ReleaseReport { files: jars(&next), ..ReleaseReport::default() };
    match check_jvm_options(&next) {
        Ok(warnings) => report.remarks.extend(warnings.into_iter().map(|(role, warning)| format!("{role}: {warning}"))),
        Err(refusal) => report.problems.push(refusal.to_string()),
    }
    let preflights: Vec<_> =
        next.services.iter().map(|spec| (spec.role(), preflight::examine(&next, spec.role()))).collect();
    // The services that run now use the ports.
    let is_port = |finding: &Finding| finding.guard() == Some(Guard::PortHeld);
    let refusals = judge_services(&next, &preflights)
        .into_iter()
        .filter(|finding| finding.endangers_restart() && !is_port(finding));
    report.problems.extend(refusals.map(|it| format!("{}: {}; {}", it.code, it.text, it.remedy)));
    report.problems.extend(old_log4j(&present, &next));
    if let Some(broker) = next.service(Role::Kafka) {
        report.problems.extend(removed_properties(&present, &next, version));
        match rehearse(&next, broker, "", None, LIMIT) {
            Verdict::Accepted => report.problems.extend(missing_plugins(&next, broker, version)),
            Verdict::Refused(refusal) => {
                report.problems.push(format!("Kafka {version} does not accept the configuration: {refusal}"));
            }
            Verdict::Unknown(error) => {
                report.remarks.push(format!("Kafka {version} could not check the configuration: {error}"))
            }
        }
    }
    report
}

/// Makes the class data archives of Kafka `version`, so that the first start with it is not slow. Returns what
/// happened, one line for each service. Blocks for up to a minute.
pub fn prepare(config: &Config, version: &str) -> Result<Vec<String>, String> {
    let release = Release { kafka: version.to_owned(), ..Release::default() };
    let next = match config.after_migration() {
        // Kafka 4 has no ZooKeeper, even if the node still runs one.
        Some(kraft) if Version::of(version).line() >= Some((4, 0)) => kraft,
        Some(_) | None => config.clone(),
    };
    let (present, next) = plans(config, &next, release)?;
    let mut lines = Vec::new();
    for service in &next.services {
        let Some(archive) = Archive::of(&next, service).filter(|archive| !archive.file.is_file()) else { continue };
        let before = present.service(service.role()).and_then(|service| Archive::of(&present, service));
        if !before.is_some_and(|before| archive.copy_class_list(&before)) && service.role() == Role::Kafka {
            // This lists the classes of the first second of a start.
            rehearse(&next, service, "", Some(archive.class_list()), LIMIT);
        }
        // The upgrade waits for this. With a low priority it would take many minutes on a busy node.
        lines.push(match archive.create(service, 0, || false) {
            Ok(()) => format!("created a class data archive for {} (Kafka {version})", service.role()),
            Err(error) => {
                format!("could not create a class data archive for {} (Kafka {version}): {error}; this is harmless: the archive only speeds up starts", service.role())
            }
        });
    }
    Ok(lines)
}

/// The plans for the present release, and for `release` with the configuration `next`.
fn plans(config: &Config, next: &Config, release: Release) -> Result<(Plan, Plan), String> {
    let root = HostRoot::machine();
    let present = facts(config, &root).map_err(|refusal| refusal.to_string())?;
    let facts = facts_of_release(next, &root, Some(release)).map_err(|refusal| refusal.to_string())?;
    Ok((plan::make(config.clone(), present), plan::make(next.clone(), facts)))
}

fn jars(plan: &Plan) -> String {
    let entries = plan.facts.kafka.jars.iter().filter_map(|path| fs::read_dir(path).ok()).flatten().flatten();
    let sizes: Vec<u64> = entries.filter_map(|entry| Some(entry.metadata().ok()?.len())).collect();
    format!("{} files with {} bytes", sizes.len(), sizes.iter().sum::<u64>())
}

/// Kafka 4 replaced log4j 1 by log4j 2, which has another file format.
fn old_log4j(present: &Plan, next: &Plan) -> Option<String> {
    let is_new = |plan: &Plan| plan.facts.kafka.kafka.as_deref().and_then(|it| Version::of(it).line()) >= Some((4, 0));
    let mut files =
        [Role::Kafka, Role::Controller].into_iter().filter_map(|role| Some((role, next.config.log4j(role)?)));
    let (role, log4j_file) = files.next().filter(|_| is_new(next) && !is_new(present))?;
    Some(format!(
        "[{role}] log4j: {} is for log4j 1, but Kafka 4 reads only log4j 2: remove [{role}] log4j; after the upgrade, you can set it to a log4j 2 file",
        log4j_file.display()
    ))
}

/// One problem for each configured property that the next release has removed, or that the upgrade itself sets.
fn removed_properties(present: &Plan, next: &Plan, version: &str) -> Vec<String> {
    let configured = &next.config.this_node().properties;
    let mut problems = Vec::new();
    if let Some(Property { place, .. }) = configured.iter().find(|property| property.key == inter_broker::KEY) {
        problems
            .push(format!("{place}: remove {}, because kafka-node upgrade manages this property", inter_broker::KEY));
    }
    // `rehearse` reports a release that does not run.
    let Ok(after) = property_names(next, LIMIT) else { return problems };
    let mut unknown = configured
        .iter()
        .filter(|property| property.key != inter_broker::KEY && !after.contains(&property.key))
        .peekable();
    if unknown.peek().is_none() {
        return problems;
    }
    let Ok(before) = property_names(present, LIMIT) else { return problems };
    problems.extend(unknown.filter(|property| before.contains(&property.key)).map(
        |Property { key, place, .. }| {
            format!("{place}: Kafka {version} has no property {key}: {}", removed::remedy(key))
        },
    ));
    problems
}

/// One problem for each plugin that the next release cannot load. Blocks for some seconds for each plugin.
fn missing_plugins(next: &Plan, broker: &ServiceSpec, version: &str) -> Vec<String> {
    let is_plugin = |key: &str| PLUGINS.contains(&key) || key.starts_with("listener.name.") && key.ends_with(".class");
    let (node, mut problems) = (next.config.this_node(), Vec::new());
    // A controller has the broker's class path, but no rehearsal has loaded any of its own classes.
    let of_controller = node.member_properties.iter().filter(|Property { key, value, .. }| {
        let is_class = is_plugin(key) || key.ends_with(".class") || key.ends_with(".class.name");
        node.roles.controller && is_class && !node.properties.iter().any(|it| it.key == *key && it.value == *value)
    });
    for Property { key, value, place } in node.properties.iter().filter(|it| is_plugin(&it.key)).chain(of_controller) {
        // Only the broker can resolve a reference to a config provider.
        for class in value.split(',').map(str::trim).filter(|class| !class.is_empty() && !value.contains("${")) {
            if let Verdict::Refused(error) = rehearse(next, broker, &format!("{LOADS_CLASS}={class}"), None, LIMIT) {
                let remedy = removed::class_remedy(class);
                let error = error.rsplit_once(&format!("{LOADS_CLASS}: ")).map_or(error.as_str(), |(_, cause)| cause);
                problems.push(format!("{place}: Kafka {version} cannot load {class} of {key} ({error}): {remedy}"));
            }
        }
    }
    problems
}
