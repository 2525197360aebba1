//! The steps that replace the old services by kafka-node, and those of the way back. The operator reads them before
//! they run.
//!
//! A step that was already done changes nothing when it is repeated, so the progress is not stored. After an
//! interruption, the same command continues the move, and the opposite command reverts it.
//!
//! # Invariants
//! - A service never runs twice, once from each side. While kafka-node is enabled, the old units cannot start, whoever
//!   asks for them (`ties`).
//! - A unit that stops with an old one starts again, in both directions.
//! - A broker stops before its ZooKeeper server, and starts after it.
//! - The data belongs to the user that starts the services. Nothing else about the data changes.
//! - The files of old units and properties are never modified.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use super::service::{Jvm, OldService, ServiceManager};
use super::ties::{self, Ties};

/// The unit that runs kafka-node.
pub const UNIT: &str = "kafka-node.service";
/// The units that start with it, and outlast it.
const HELPERS: [&str; 4] =
    ["kafka-node-setup.socket", "kafka-node-reboot.path", "kafka-node-reload.path", "kafka-node-sweep.service"];
/// The units that an operator may have enabled besides it.
const TIMERS: [&str; 2] = ["kafka-node-backup.timer", "kafka-node-reboot.timer"];

/// One step of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Runs a program.
    Run(Vec<String>),
    /// Writes a drop-in with this text.
    Write(PathBuf, String),
    /// Removes a drop-in, if it exists.
    Remove(PathBuf),
    /// Stops an old service, and waits until its JVM has exited.
    Stop(OldService),
    /// Starts an old service as it ran before.
    Start(OldService),
}

/// Executes the steps. Tests use a simulated machine.
pub trait Executor {
    /// Runs a program, which must succeed.
    fn run(&mut self, command: &[String]) -> Result<(), String>;
    /// Writes a drop-in, or without a text removes it.
    fn set_drop_in(&mut self, path: &Path, text: Option<&str>) -> Result<(), String>;
    /// Waits until this JVM has exited. If the JVM has no unit, or still runs after its unit has stopped, it first
    /// receives SIGTERM.
    fn stop_jvm(&mut self, jvm: &Jvm) -> Result<(), String>;
    /// Starts this JVM as it was started before, unless it already runs.
    fn start_jvm(&mut self, jvm: &Jvm) -> Result<(), String>;
}

/// The steps from the old services to kafka-node. `old` is in the order in which the services start; `user` runs
/// kafka-node.
pub fn steps_to_kafka_node(old: &[OldService], user: &str) -> Vec<Step> {
    let mut steps = enable_kafka_node(old);
    steps.extend(old.iter().rev().cloned().map(Step::Stop));
    steps.extend(old.iter().flat_map(|service| change_owner(service, &format!("{user}:{user}"))));
    steps.push(systemctl(&["start", "--no-block", UNIT]));
    steps.extend(start_dependents(old));
    steps
}

/// Those of [`steps_to_kafka_node`] that may be left when kafka-node runs, and the old services do not.
pub fn steps_beside_kafka_node(old: &[OldService]) -> Vec<Step> {
    enable_kafka_node(old).into_iter().chain(start_dependents(old)).collect()
}

/// Makes kafka-node the only side that a boot starts.
fn enable_kafka_node(old: &[OldService]) -> Vec<Step> {
    let mut steps = with_reload(drop_ins(old).map(|(path, text)| Step::Write(path, text)));
    steps.push(systemctl(&["enable", UNIT]));
    steps.extend(for_enabled_units("disable", old, |service| service.unit()));
    steps.extend(with_reload(all_ties(old).flat_map(|ties| &ties.links).map(|(link, target)| {
        Step::Run(owned(&["ln", "-sfn", &target.display().to_string(), &link.display().to_string()]))
    })));
    steps
}

/// The steps from kafka-node to the old services.
pub fn steps_to_old(old: &[OldService]) -> Vec<Step> {
    let mut steps: Vec<Step> =
        for_enabled_units("enable", old, |service| service.enable.as_deref()).into_iter().collect();
    steps.extend([systemctl(&["disable", UNIT]), systemctl(&["stop", UNIT])]);
    // Stop the JVMs of a supervisor that crashed earlier.
    steps.push(Step::Run(owned(&["kafka-node", "sweep", "--now"])));
    steps.extend(
        old.iter().flat_map(|service| change_owner(service, &format!("{}:{}", service.jvm.uid, service.jvm.gid))),
    );
    steps.extend(old.iter().cloned().map(Step::Start));
    steps.extend(start_dependents(old));
    // The rest comes last, so that its failure keeps no broker down.
    steps.extend(with_reload(drop_ins(old).map(|(path, _)| Step::Remove(path))));
    steps.push(systemctl(&[&["disable"][..], &TIMERS].concat()));
    steps.push(systemctl(&[&["stop"][..], &TIMERS, &HELPERS].concat()));
    steps
}

fn all_ties(old: &[OldService]) -> impl Iterator<Item = &Ties> {
    old.iter().filter_map(|service| service.ties.as_ref())
}

/// The path and the text of each drop-in of the takeover.
fn drop_ins(old: &[OldService]) -> impl Iterator<Item = (PathBuf, String)> {
    let units: BTreeSet<&str> = old.iter().filter_map(OldService::unit).collect();
    units.into_iter().map(ties::block).chain(ties::needs(all_ties(old)))
}

fn with_reload(changes: impl Iterator<Item = Step>) -> Vec<Step> {
    let mut steps = Vec::from_iter(changes);
    if !steps.is_empty() {
        steps.push(systemctl(&["daemon-reload"]));
    }
    steps
}

fn start_dependents(old: &[OldService]) -> Option<Step> {
    let units: BTreeSet<&str> = all_ties(old).flat_map(|ties| &ties.stopped).map(String::as_str).collect();
    (!units.is_empty()).then(|| systemctl(&Vec::from_iter(["start", "--no-block"].into_iter().chain(units))))
}

impl Step {
    /// Executes this step.
    pub fn perform(&self, executor: &mut dyn Executor) -> Result<(), String> {
        match self {
            Step::Run(command) => executor.run(command),
            Step::Write(path, text) => executor.set_drop_in(path, Some(text)),
            Step::Remove(path) => executor.set_drop_in(path, None),
            Step::Stop(OldService { jvm, .. }) => {
                if let ServiceManager::Unit(unit) = &jvm.manager {
                    executor.run(&owned(&["systemctl", "stop", unit]))?;
                }
                executor.stop_jvm(jvm)
            }
            Step::Start(OldService { jvm, .. }) => match &jvm.manager {
                ServiceManager::Unit(unit) => executor.run(&owned(&["systemctl", "start", unit])),
                ServiceManager::Other(_) | ServiceManager::None => executor.start_jvm(jvm),
            },
        }
    }
}

fn owned(command: &[&str]) -> Vec<String> {
    command.iter().map(|word| (*word).to_owned()).collect()
}

fn systemctl(arguments: &[&str]) -> Step {
    Step::Run(owned(&[&["systemctl"], arguments].concat()))
}

/// Use one command for all units, so that at boot either all of them start or none.
fn for_enabled_units(verb: &str, old: &[OldService], name: fn(&OldService) -> Option<&str>) -> Option<Step> {
    let mut units: Vec<&str> = old.iter().filter(|service| service.enable.is_some()).filter_map(name).collect();
    units.dedup();
    (!units.is_empty()).then(|| systemctl(&[&[verb], units.as_slice()].concat()))
}

fn change_owner(service: &OldService, owner: &str) -> Vec<Step> {
    let chown = |path: &PathBuf| {
        Step::Run(owned(&["chown", "--recursive", "--no-dereference", owner, &path.display().to_string()]))
    };
    service.data.iter().map(chown).collect()
}

/// Prints the step as a shell command, if there is one for it.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Run(command) => write!(f, "$ {}", command.join(" ")),
            Step::Write(path, text) => {
                let settings = Vec::from_iter(text.lines().filter(|line| !line.starts_with(['#', '['])));
                write!(f, "write {}: {}", path.display(), settings.join(", "))
            }
            Step::Remove(path) => write!(f, "$ rm -f {}", path.display()),
            Step::Stop(service) => match service.unit() {
                Some(unit) => write!(f, "$ systemctl stop {unit}"),
                None => {
                    write!(
                        f,
                        "$ kill -TERM {}  # stop {}, and wait until it has exited",
                        service.jvm.pid, service.jvm.role
                    )
                }
            },
            Step::Start(service) => match service.unit() {
                Some(unit) => write!(f, "$ systemctl start {unit}"),
                None => write!(f, "start {} with {}, as before", service.jvm.role, service.jvm.properties.display()),
            },
        }
    }
}
