//! Lets the planned release judge the rendered properties of a broker, a controller or a ZooKeeper server, and list the
//! names of its properties. `preflight` and `upgrade::work::next_release` call it.
//!
//! The real main class runs, but with directories that cannot exist and an address of ZooKeeper that is none. So it
//! checks all values and exits, before it opens any data or socket. It reads the properties from a pipe, because they
//! may contain secrets.
//!
//! Effects: runs Java for some seconds, in a temporary directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::config::{HIDDEN, METADATA_DIR};
use crate::machine::jvm_options::jvm;
use crate::machine::programs::{ProgramOutput, run};
use crate::machine::scratch::Scratch;
use crate::model::Role;
use crate::plan::{Plan, ServiceSpec, properties};
use crate::security::providers::provided;

use super::installation::java_complaint;

/// The class whose main method prints the documentation of all broker properties, in every release.
const DOCUMENTATION: &str = "kafka.server.KafkaConfig";
/// Options for a JVM that exits within seconds, and leaves no file in `/tmp/hsperfdata_*`.
const SMALL: [&str; 5] = ["-Xms32m", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"];
/// The options of the service that decide which classes it finds, and how it reads its properties.
const KEPT: [&str; 4] = ["-D", "--add-", "--module-path", "-Xbootclasspath"];
/// System properties with these words open log files or the port of JMX.
const WITH_EFFECTS: [&str; 2] = ["log", "management"];
/// A path below which nothing can exist, so the service touches no data.
const NOWHERE: &str = "/dev/null/none";
pub(crate) const PIPE: &str = "/dev/stdin";
/// Errors after which all values were accepted: ZooKeeper's port is no number, or a data directory is not there.
const ACCEPTED: [&str; 3] = ["For input string: \"nowhere\"", "meta.properties", "myid file is missing"];
/// Errors about a value.
const REFUSED: [&str; 3] = ["ConfigException: ", "IllegalArgumentException: ", "NumberFormatException: "];
/// Errors about a class: it is missing, it needs a class that is missing, or it needs a newer Java.
const UNLOADABLE: [&str; 4] = [
    "NoClassDefFoundError: ",
    "ClassNotFoundException: ",
    "UnsupportedClassVersionError: ",
    "IncompatibleClassChangeError: ",
];
/// The launcher of Java 8 says no more than this if the main class is missing.
const NO_MAIN_CLASS: &str = "Could not find or load main class";
/// In the stack trace if a config provider has failed. The service may have files and rights that this process lacks.
const PROVIDER: &str = "ConfigTransformer";
/// Kafka before 4.0 logs nothing without a configuration of log4j 1.
const LOG4J: &str = "log4j.rootLogger=ERROR,c\nlog4j.appender.c=org.apache.log4j.ConsoleAppender\n\
                     log4j.appender.c.layout=org.apache.log4j.PatternLayout\nlog4j.appender.c.layout.ConversionPattern=%m%n\n";

/// What a release says about its properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    /// With the release's own sentence.
    Refused(String),
    /// Java lacks a part of itself, and says this.
    JavaIncomplete(String),
    /// Java did not exit in time, or for another reason.
    Unknown(String),
}

impl Verdict {
    /// The verdict in the output of a rehearsal.
    pub fn read(output: &ProgramOutput) -> Verdict {
        let text = format!("{}\n{}", output.out, output.err);
        if ACCEPTED.iter().any(|line| text.contains(line)) {
            return Verdict::Accepted;
        }
        if let Some(complaint) = java_complaint(text.lines()) {
            return Verdict::JavaIncomplete(complaint);
        }
        // ZooKeeper's first error names only the file.
        let lines = || text.lines().filter(|line| !line.ends_with(PIPE));
        let error = lines().find_map(|line| REFUSED.iter().find_map(|kind| Some(line.split_once(kind)?.1)));
        let unloadable = || lines().find_map(|line| UNLOADABLE.iter().find_map(|kind| line.get(line.find(kind)?..)));
        match error.or_else(unloadable).map(|it| it.trim_start_matches("requirement failed: ").to_owned()) {
            Some(sentence) if text.contains(PROVIDER) => Verdict::Unknown(sentence),
            Some(sentence) => Verdict::Refused(sentence),
            None if text.contains(NO_MAIN_CLASS) => Verdict::Refused(NO_MAIN_CLASS.to_owned()),
            None => Verdict::Unknown(output.summary()),
        }
    }

    /// Java's sentence, if it has not found a class.
    pub(crate) fn missing_class(&self) -> Option<&str> {
        let Verdict::Refused(sentence) = self else { return None };
        let errors = ["NoClassDefFoundError: ", "ClassNotFoundException: ", NO_MAIN_CLASS];
        errors.iter().any(|error| sentence.starts_with(error)).then_some(sentence)
    }
}

/// Starts `service` so that it cannot get further than the check of its properties, with `more` lines after them. With
/// `class_list` the JVM writes the list of its classes there. Blocks for some seconds.
pub fn rehearse(plan: &Plan, service: &ServiceSpec, more: &str, class_list: Option<&Path>, limit: Duration) -> Verdict {
    let text = service.files.first().map_or("", |file| file.text.as_str());
    let text = format!("{text}\n{}\n{more}\n", dead_end(service.role(), &properties::parse(text.as_bytes())));
    let list = class_list.map(|path| format!("-XX:DumpLoadedClassList={}", path.display()));
    let output = java(service, list.as_deref(), &[service.main_class, PIPE], &text, limit);
    let mut config = plan.config.clone();
    config.secrets.provided = provided(&config).values;
    let hidden = |text| config.secret_values().iter().fold(text, |text: String, it| text.replace(it.as_str(), HIDDEN));
    match output.map_or_else(Verdict::Unknown, |output| Verdict::read(&output)) {
        Verdict::Accepted => Verdict::Accepted,
        Verdict::Refused(sentence) => Verdict::Refused(hidden(sentence)),
        Verdict::JavaIncomplete(complaint) => Verdict::JavaIncomplete(hidden(complaint)),
        Verdict::Unknown(reason) => Verdict::Unknown(hidden(reason)),
    }
}

/// The lines that override `rendered`, so that the service exits after it has checked them.
fn dead_end(role: Role, rendered: &[(String, String)]) -> String {
    let value = |key: &str| rendered.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
    if role == Role::ZooKeeper {
        // Only a server of an ensemble needs a myid. A standalone one would go on, and start its metrics provider.
        let is_standalone = !rendered.iter().any(|(key, _)| key.starts_with("server."));
        let ensemble = if is_standalone { "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4" } else { "" };
        return format!("dataDir={NOWHERE}\ndataLogDir={NOWHERE}\n{ensemble}");
    }
    // Some rules depend on the number of directories.
    let count = value("log.dirs").unwrap_or_default().split(',').count();
    let directories = (0..count).map(|number| format!("{NOWHERE}{number}")).collect::<Vec<_>>().join(",");
    // Without the service's login, a broker would refuse to set ACLs.
    let zookeeper =
        value("zookeeper.connect").map_or("", |_| "zookeeper.connect=none:nowhere\nzookeeper.set.acl=false");
    // These reporters start before the broker looks for its data. They may bind a port or delete a directory.
    format!(
        "log.dirs={directories}\n{METADATA_DIR}={NOWHERE}0\ncordoned.log.dirs=\nkafka.metrics.reporters=\n{zookeeper}"
    )
}

/// The names of all broker properties of the planned release, from its own documentation. Blocks for some seconds.
pub fn property_names(plan: &Plan, limit: Duration) -> Result<BTreeSet<String>, String> {
    // The broker is the last service. A quorum member usually has Kafka's jars too.
    let output = java(plan.services.last().ok_or("this node has no service")?, None, &[DOCUMENTATION], "", limit)?;
    if output.is_ok() { Ok(documented(&output.out)) } else { Err(output.summary()) }
}

/// The anchors of the documentation: `id="port"`, or `id="brokerconfigs_port"` since 2.7.
pub fn documented(html: &str) -> BTreeSet<String> {
    let anchors = html.split(" id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    anchors.map(|anchor| anchor.strip_prefix("brokerconfigs_").unwrap_or(anchor).to_owned()).collect()
}

/// Runs a main class with the Java and the jars of `service`, but without its ports and log files. Blocks.
pub(crate) fn java(
    service: &ServiceSpec,
    option: Option<&str>,
    args: &[&str],
    input: &str,
    limit: Duration,
) -> Result<ProgramOutput, String> {
    let scratch = Scratch::create()?;
    run(java_command(service, option, &scratch.0)?.args(args), input, limit)
}

/// The command of [`java`] up to the main class. `scratch` must outlive its run. Blocks.
pub(crate) fn java_command(service: &ServiceSpec, option: Option<&str>, scratch: &Path) -> Result<Command, String> {
    let own = || service.args.iter().map(|arg| arg.text.as_str());
    let log4j = scratch.join("log4j.properties");
    fs::write(&log4j, LOG4J).map_err(|error| format!("{}: {error}", log4j.display()))?;
    let is_kept = |arg: &&str| {
        let name = arg.split(['=', ':']).next().unwrap_or_default();
        KEPT.iter().any(|start| name.starts_with(start)) && !WITH_EFFECTS.iter().any(|word| name.contains(word))
    };
    // An agent must not run, but its jar may have the class of a plugin.
    let agents = own().filter_map(|arg| arg.strip_prefix("-javaagent:")?.split('=').next());
    let class_path: Vec<&str> = own().skip_while(|arg| *arg != "-cp").nth(1).into_iter().chain(agents).collect();
    let mut command = jvm(&service.program, scratch);
    command.args(SMALL).args(own().filter(is_kept)).args(option);
    command.arg(format!("-Dlog4j.configuration=file:{}", log4j.display())).args(["-cp", &class_path.join(":")]);
    command.envs(service.environment.iter().map(|(key, value)| (key, value)));
    Ok(command)
}
