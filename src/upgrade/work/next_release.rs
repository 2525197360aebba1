//! Checks before an upgrade whether this node can run another release of Kafka, and creates the class data archives for
//! it. `upgrade::work` calls it.
//!
//! The new release itself checks the configuration. It lists the names of its properties. Then its broker is started
//! without ZooKeeper and without a data directory, so that it checks all values and exits.
//!
//! Effects: runs Java for some seconds; writes only to `cache_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checks::{Finding, Weight, judge_services, preflight};
use crate::config::{Config, HIDDEN, Property};
use crate::jvm::archive::Archive;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::host::{HostRoot, facts, facts_of_release};
use crate::machine::jvm_options::{check_jvm_options, jvm};
use crate::machine::programs::{ProgramOutput, run};
use crate::model::{Release, Role, Version, WaitReason};
use crate::plan::{self, Plan, ServiceSpec, inter_broker, properties, removed};

/// Time limit for one Java process. It needs 2 s, but more on a busy node.
const LIMIT: Duration = Duration::from_secs(60);
/// The class whose main method prints the documentation of all broker properties, in every release.
const DOCUMENTATION: &str = "kafka.server.KafkaConfig";
/// Options for a JVM that exits within seconds.
const SMALL: [&str; 3] = ["-Xms32m", "-Xmx256m", "-XX:TieredStopAtLevel=1"];
/// A path below which nothing can exist, so the broker touches no data.
const NOWHERE: &str = "/dev/null/none";
/// Errors after which the broker has accepted all values: it reached no ZooKeeper, or found no formatted directory.
const ACCEPTED: [&str; 2] = ["ZooKeeperClientTimeoutException", "meta.properties"];
/// Errors about a value.
const REFUSED: [&str; 2] = ["ConfigException: ", "IllegalArgumentException: "];
/// Errors about a class: it is missing, it needs a class that is missing, or it needs a newer Java.
const UNLOADABLE: [&str; 4] = [
    "NoClassDefFoundError: ",
    "ClassNotFoundException: ",
    "UnsupportedClassVersionError: ",
    "IncompatibleClassChangeError: ",
];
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
/// Kafka before 4.0 logs nothing without a configuration of log4j 1.
const LOG4J: &str = "log4j.rootLogger=ERROR,c\nlog4j.appender.c=org.apache.log4j.ConsoleAppender\n\
                     log4j.appender.c.layout=org.apache.log4j.PatternLayout\nlog4j.appender.c.layout.ConversionPattern=%m%n\n";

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
    let is_port = |finding: &Finding| matches!(finding.wait, Some(WaitReason::PortHeld { .. }));
    let refusals = judge_services(&next, &preflights)
        .into_iter()
        .filter(|finding| finding.weight == Weight::Refuse && !is_port(finding));
    report.problems.extend(refusals.map(|it| format!("{}: {}; {}", it.code, it.text, it.remedy)));
    report.problems.extend(old_log4j(&present, &next));
    if config.this_node().roles.kafka {
        report.problems.extend(removed_properties(&present, &next, version));
        match rehearse(&next, None, None) {
            Ok(None) => report.problems.extend(missing_plugins(&next, version)),
            Ok(Some(refusal)) => {
                report.problems.push(format!("Kafka {version} does not accept the configuration: {refusal}"));
            }
            Err(error) => report.remarks.push(format!("Kafka {version} could not check the configuration: {error}")),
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
            let _ = rehearse(&next, Some(archive.class_list()), None);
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
    let Ok(after) = property_names(next) else { return problems };
    let mut unknown = configured
        .iter()
        .filter(|property| property.key != inter_broker::KEY && !after.contains(&property.key))
        .peekable();
    if unknown.peek().is_none() {
        return problems;
    }
    let Ok(before) = property_names(present) else { return problems };
    problems.extend(unknown.filter(|property| before.contains(&property.key)).map(
        |Property { key, place, .. }| {
            format!("{place}: Kafka {version} has no property {key}: {}", removed::remedy(key))
        },
    ));
    problems
}

/// One problem for each plugin that the next release cannot load. Blocks for some seconds for each plugin.
fn missing_plugins(next: &Plan, version: &str) -> Vec<String> {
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
            if let Ok(Some(error)) = rehearse(next, None, Some(class)) {
                let remedy = removed::class_remedy(class);
                let error = error.rsplit_once(&format!("{LOADS_CLASS}: ")).map_or(error.as_str(), |(_, cause)| cause);
                problems.push(format!("{place}: Kafka {version} cannot load {class} of {key} ({error}): {remedy}"));
            }
        }
    }
    problems
}

/// The names of all broker properties of the planned release, from its own documentation. Blocks for some seconds.
pub fn property_names(plan: &Plan) -> Result<BTreeSet<String>, String> {
    let service = plan.service(Role::Kafka).ok_or("this node has no broker")?;
    let output = java(service, plan, &[], &[DOCUMENTATION])?;
    if output.is_ok() { Ok(documented(&output.out)) } else { Err(output.summary()) }
}

/// The anchors of the documentation: `id="port"`, or `id="brokerconfigs_port"` since 2.7.
fn documented(html: &str) -> BTreeSet<String> {
    let anchors = html.split(" id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    anchors.map(|anchor| anchor.strip_prefix("brokerconfigs_").unwrap_or(anchor).to_owned()).collect()
}

/// Starts a broker of the planned release that cannot get further than the check of its configuration. Returns the
/// error about a value, if there is one. With `class_list` the JVM writes the list of its classes there. The broker
/// also loads the class `plugin`.
fn rehearse(plan: &Plan, class_list: Option<&Path>, plugin: Option<&str>) -> Result<Option<String>, String> {
    let service = plan.service(Role::Kafka).ok_or("this node has no broker")?;
    let rendered = service.files.iter().find(|file| service.properties_path() == file.path.to_str());
    let text = &rendered.ok_or("the broker has no properties")?.text;
    let directory = plan.config.paths.cache_dir.join("rehearsal");
    let (file, log4j) = (directory.join("server.properties"), directory.join("log4j.properties"));
    let write = |path: &PathBuf, text: &str| write_whole(path, text.as_bytes(), 0o600, Durability::Process);
    let written = fs::create_dir_all(&directory).and_then(|()| write(&file, text)).and_then(|()| write(&log4j, LOG4J));
    written.map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut options = vec![format!("-Dlog4j.configuration=file:{}", log4j.display())];
    options.extend(class_list.map(|path| format!("-XX:DumpLoadedClassList={}", path.display())));
    let mut changes = vec![format!("log.dirs={NOWHERE}")];
    changes.extend(plugin.map(|class| format!("{LOADS_CLASS}={class}")));
    if properties::parse(text.as_bytes()).iter().any(|(key, _)| key == "zookeeper.connect") {
        // No process listens on port 1.
        changes.extend(["zookeeper.connect=127.0.0.1:1", "zookeeper.connection.timeout.ms=1"].map(str::to_owned));
    } else {
        // With its metadata log the new release would start, and a combined one would vote.
        changes.push(format!("metadata.log.dir={NOWHERE}"));
    }
    let path = file.display().to_string();
    let mut args = vec!["kafka.Kafka", path.as_str()];
    args.extend(changes.iter().flat_map(|change| ["--override", change.as_str()]));
    let output = java(service, plan, &options, &args);
    let _ = fs::remove_dir_all(&directory); // the properties may contain secrets
    let output = output?;
    match config_verdict(&format!("{}\n{}", output.out, output.err)) {
        Some(refusal) => {
            let secrets = plan.config.secret_values();
            Ok(refusal.map(|text| secrets.iter().fold(text, |text, secret| text.replace(secret.as_str(), HIDDEN))))
        }
        None => Err(output.summary()),
    }
}

/// `Some(None)` if the broker accepted its configuration, `Some` with its error about a value, or `None` if it exited
/// for another reason.
fn config_verdict(output: &str) -> Option<Option<String>> {
    let error = |line: &str| REFUSED.iter().find_map(|kind| Some(line.split_once(kind)?.1.to_owned()));
    if ACCEPTED.iter().any(|line| output.contains(line)) {
        return Some(None);
    }
    let unloadable = |line: &str| UNLOADABLE.iter().find_map(|kind| Some(line.get(line.find(kind)?..)?.to_owned()));
    output.lines().find_map(error).or_else(|| output.lines().find_map(unloadable)).map(Some)
}

fn java(service: &ServiceSpec, plan: &Plan, options: &[String], args: &[&str]) -> Result<ProgramOutput, String> {
    let class_path = service.args.iter().skip_while(|arg| arg.text != "-cp").nth(1);
    let mut command = jvm(&service.program, &plan.config.paths.cache_dir);
    command.args(&service.proof_args).args(SMALL).args(options);
    command.arg("-cp").arg(class_path.map_or("", |arg| arg.text.as_str())).args(args);
    command.envs(service.environment.iter().map(|(key, value)| (key, value)));
    run(&mut command, "", LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn property_names_are_read_from_the_documentation_of_each_release() {
        let old = "<h4><a id=\"zookeeper.connect\" href=\"#zookeeper.connect\">zookeeper.connect</a></h4>";
        let new = "<h4><a id=\"port\"></a><a id=\"brokerconfigs_port\" href=\"#brokerconfigs_port\">port</a></h4>";
        assert!(documented(old).into_iter().eq(["zookeeper.connect"]));
        assert!(documented(new).into_iter().eq(["port"]));
    }

    /// The lines are what Kafka 3.9.1 and 4.4.0 print.
    #[test]
    fn an_error_about_a_value_is_told_from_the_expected_end() {
        let waits = "kafka.zookeeper.ZooKeeperClientTimeoutException: Timed out waiting for connection while in state: CONNECTING";
        let unformatted = "java.lang.RuntimeException: No readable meta.properties files found.";
        assert_eq!([waits, unformatted].map(config_verdict), [Some(None), Some(None)]);
        let value = "Invalid value 100000 for configuration log.segment.bytes: Value must be at least 1048576";
        let refused = format!("Exiting Kafka\norg.apache.kafka.common.config.ConfigException: {value}\n\tat x");
        assert_eq!(config_verdict(&refused), Some(Some(value.to_owned())));
        let class = "ClassNotFoundException: com.example.Reporter";
        assert_eq!(config_verdict(&format!("Exiting Kafka\njava.lang.{class}\n\tat x")), Some(Some(class.to_owned())));
        assert_eq!(config_verdict("java.lang.OutOfMemoryError: Java heap space"), None);
    }
}
