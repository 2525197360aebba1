//! `kafka-node takeover`: stops the services that were started without kafka-node, and starts kafka-node instead, on
//! the same data. `--back` does the reverse.
//!
//! `cli::takeover` calls this module. A move in either direction is a list of steps ([`Step`]); its two sides are the
//! old services and kafka-node. A step that was already done changes nothing when it is repeated, so the progress is
//! not stored. After an interruption, the same command continues the move, and the opposite command reverts it. Only a
//! record of how the old services ran is stored. It is in `state_dir` from before the first step until the old services
//! run again.
//!
//! # Invariants
//! - A service never runs twice, once from each side.
//! - The next boot starts only one side. Both sides are enabled only between two `systemctl` commands. If the machine
//!   boots at that moment, kafka-node waits for the ports and reports that.
//! - A broker stops before its ZooKeeper server, and starts after it.
//! - The data belongs to the user that starts the services. Nothing else about the data changes.
//! - Old units and properties files are never modified.

mod act;

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::cluster::safety::verdict::{ClusterSnapshot, SafetyPolicy};
use crate::plan::ServiceSpec;
use crate::plan::diff::{Difference, OPTION, Started, differences};

use super::command::{Jvm, ServiceManager};
use super::import::{as_property, is_same, known};

pub use act::{Machine, old_services};
pub(crate) use act::{delete_record, read_record, write_record};

/// The unit that runs kafka-node.
pub const UNIT: &str = "kafka-node.service";

/// A service that kafka-node did not start, with the data that is needed to restore it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldService {
    /// The JVM as it ran.
    pub jvm: Jvm,
    /// The argument of `systemctl enable`, if the service starts at boot. This is the name of the unit; or, if the unit
    /// is a link to a file elsewhere, the path of that file, because `systemctl disable` deletes the link too.
    pub enable: Option<String>,
    /// The data directories, if the old service and kafka-node run as different users; otherwise empty.
    pub data: Vec<PathBuf>,
}

/// One step of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Runs a program.
    Run(Vec<String>),
    /// Stops an old service, and waits until its JVM has exited.
    Stop(OldService),
    /// Starts an old service as it ran before.
    Start(OldService),
}

/// Executes the steps. Tests use a simulated machine.
pub trait Executor {
    /// Runs a program, which must succeed.
    fn run(&mut self, command: &[String]) -> Result<(), String>;
    /// Waits until this JVM has exited. If the JVM has no unit, or still runs after its unit has stopped, it first
    /// receives SIGTERM.
    fn stop_jvm(&mut self, jvm: &Jvm) -> Result<(), String>;
    /// Starts this JVM as it was started before, unless it already runs.
    fn start_jvm(&mut self, jvm: &Jvm) -> Result<(), String>;
}

/// The steps from the old services to kafka-node. `old` is in the order in which the services start; `user` runs
/// kafka-node.
pub fn steps_to_kafka_node(old: &[OldService], user: &str) -> Vec<Step> {
    let mut steps = vec![systemctl(&["enable", UNIT])];
    steps.extend(for_enabled_units("disable", old, |service| service.unit()));
    steps.extend(old.iter().rev().cloned().map(Step::Stop));
    steps.extend(old.iter().flat_map(|service| change_owner(service, &format!("{user}:{user}"))));
    steps.push(systemctl(&["start", "--no-block", UNIT]));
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
    steps
}

/// Executes the steps in order, until one fails. Each step is passed to `say` before it is executed.
pub fn perform(steps: &[Step], executor: &mut dyn Executor, say: &mut dyn FnMut(&str)) -> Result<(), String> {
    steps.iter().try_for_each(|step| {
        say(&step.to_string());
        match step {
            Step::Run(command) => executor.run(command),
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
    })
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

impl OldService {
    /// The unit of the service, if it has one.
    pub fn unit(&self) -> Option<&str> {
        match &self.jvm.manager {
            ServiceManager::Unit(unit) => Some(unit),
            ServiceManager::Other(_) | ServiceManager::None => None,
        }
    }
}

/// Prints the step as a shell command, if there is one for it.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Run(command) => write!(f, "$ {}", command.join(" ")),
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

/// Lists what changes for a service under kafka-node, one line for each change: its user, its limit of open files, its
/// options and its properties. `properties` is the content of the old properties file. Jars and the options of the
/// stock scripts are left out, because `import` has already reported them.
pub fn changes(spec: &ServiceSpec, old: &Jvm, mut properties: Vec<u8>, user: &str, open_files: &str) -> Vec<String> {
    let text = |number: u64| if number == u64::MAX { "unlimited".to_owned() } else { number.to_string() };
    let both = [("user", old.user.clone(), user), ("open files", text(old.open_files), open_files)];
    let changed = both.into_iter().filter(|(_, from, to)| from != to);
    let mut lines: Vec<String> = changed.map(|(what, from, to)| format!("{what}: {from} -> {to}")).collect();
    // Put the options before the file: Java uses the last of two equal keys, and ZooKeeper's file takes precedence over
    // its options.
    let from_options = old.args.iter().filter_map(|option| as_property(old.role, option));
    properties.splice(..0, from_options.flat_map(|(key, value)| format!("{key}={value}\n").into_bytes()));
    properties.extend(old.overrides.iter().flat_map(|(key, value)| format!("\n{key}={value}").into_bytes()));
    let same = spec.args.iter().skip_while(|arg| arg.text != "-cp").map(|arg| arg.text.clone());
    let is_custom =
        |option: &&String| known(&format!("java {option}")).is_none() && as_property(old.role, option).is_none();
    let given = old.args.iter().filter(is_custom).cloned();
    let argv = [old.program.display().to_string()].into_iter().chain(given).chain(same).collect();
    let others = spec.files.iter().skip(1).map(|file| Some(file.text.clone().into_bytes()));
    let files = [Some(properties)].into_iter().chain(others).collect();
    let found = differences(spec, &Started { argv, cut: false, files });
    let is_real_change = |difference: &&Difference| match &difference.from {
        // Heap sizes are case-insensitive: `1G` is `1g`.
        Some(from) if difference.what == OPTION => {
            difference.to.as_ref().is_none_or(|to| !to.eq_ignore_ascii_case(from))
        }
        Some(from) => !is_same(spec.role(), &difference.what, from, difference.to.as_deref()),
        None => difference.what != OPTION,
    };
    lines.extend(found.iter().filter(is_real_change).map(ToString::to_string));
    lines
}

/// What this node still needs to be healthy again, according to the cluster; `None` if it is healthy.
pub fn missing(view: &ClusterSnapshot, policy: &SafetyPolicy) -> Option<String> {
    if let Some(unread) = view.unread.first() {
        return Some(unread.clone());
    }
    let member = view.members.iter().find(|member| member.node == policy.node);
    if member.is_some_and(|member| member.state.role().is_none()) {
        return Some("the ZooKeeper server or controller of this node has not joined the quorum yet".to_owned());
    }
    let broker = policy.broker?;
    if view.brokers.iter().any(|state| state.broker == broker && !state.registered) {
        return Some("the broker is not registered yet".to_owned());
    }
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    let behind = partitions
        .filter(|partition| partition.replicas.contains(&broker) && !partition.in_sync.contains(&broker))
        .count();
    (behind > 0).then(|| format!("the broker has {behind} replicas that are not in sync yet"))
}

#[cfg(test)]
mod tests;
