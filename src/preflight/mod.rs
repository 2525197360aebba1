//! The one answer to "would this node start with these files?". A plan and an [`Occasion`] go in, and findings come
//! out; one with [`Weight::Refuse`] forbids the occasion. `table` says which check runs on which occasion.
//!
//! Absent on purpose: what holds back a single service in a supervisor that runs (`checks::Guard`), and the advice of
//! `kafka-node check` (`diagnosis`).
//!
//! Effects: starts a thread for each slow check. The checks read files, run Java and ask the cluster.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod case;
mod foreign_files;
mod java;
mod machine;
mod memory;
mod node;
mod paths;
mod release;
pub mod security;
mod settings;
mod table;

use std::panic::resume_unwind;
use std::path::PathBuf;
use std::thread;

use crate::checks::{Finding, Weight, sorted};
use crate::cluster::preconditions::questions::Ask;
use crate::config::Config;
use crate::machine::host::{self, HostError, HostRoot};
use crate::model::{Objection, RollVerb};
use crate::plan::{self, Plan};
use crate::report::ask;

use case::Case;
use table::{Row, TABLE};

/// The answers of all nodes share one document, so a node passes on at most this many findings of each weight.
const MOST_FINDINGS: usize = 15;

/// What follows the examination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// `kafka-node run` begins, or exits. A start waits neither for the cluster nor for Kafka's verdict.
    Start,
    /// Nothing: `kafka-node check` prints the findings.
    Check,
    /// The JVMs of a node that was set up by hand stop, and `kafka-node run` begins.
    Takeover,
    /// A new supervisor takes the JVMs over, with files that were judged before. This starts no Java.
    HandOver,
    /// The supervisor reloads. The JVMs keep running, but would return from a crash with the new settings.
    Reload,
    /// Nothing: a file of a running JVM has changed, and the supervisor warns if the JVM would not return from a crash.
    Crash,
    /// The reload as a step of a rolling restart. In an upgrade, restarts follow it.
    RollReload,
    /// All JVMs restart, in a step of a rolling restart.
    Restart,
    /// `apply` reloads the supervisor, and restarts the JVMs whose settings have changed.
    Apply,
    /// `apply` reloads the supervisor of a node that leaves, and stops it later.
    Leave,
    /// `apply` secures the cluster, and the plan is that of a later phase. It never runs beside the present one.
    LaterPhase,
    /// All JVMs restart with another release of Kafka: see [`examine_release`].
    Upgrade,
}

impl Occasion {
    /// A node's step in a rolling restart.
    pub fn of_step(verb: RollVerb) -> Occasion {
        match verb {
            RollVerb::Reload => Occasion::RollReload,
            RollVerb::Restart | RollVerb::Reboot => Occasion::Restart,
        }
    }
}

/// The process that examines.
#[derive(Clone, Debug)]
pub struct Examiner {
    /// How it asks a broker.
    pub ask: Ask,
    /// The `state_dir` of the JVMs that run; empty if there are none, or if that is unknown.
    pub state_dirs: Vec<PathBuf>,
    /// It is a process of the service, so a file or credential that it cannot read is missing for the service.
    pub is_in_service: bool,
    /// The files give this node a role that its supervisor does not know yet.
    pub has_new_role: bool,
}

impl Examiner {
    pub fn in_service(ask: Ask, state_dirs: Vec<PathBuf>) -> Examiner {
        Examiner { ask, state_dirs, is_in_service: true, has_new_role: false }
    }

    /// A command of an operator.
    pub fn outside(ask: Ask) -> Examiner {
        Examiner { ask, state_dirs: Vec::new(), is_in_service: false, has_new_role: false }
    }
}

/// The `state_dir` of the supervisor that runs with the `runtime_dir` of `config`, if one does.
pub fn state_dirs_in_use(config: &Config) -> Vec<PathBuf> {
    Vec::from_iter(ask::status(&config.paths.runtime_dir).ok().map(|report| report.node.state_dir))
}

/// The plan of `config` on this machine, or why there is none.
pub fn plan_here(config: Config) -> Result<Plan, Box<Finding>> {
    let facts = host::facts(&config, &HostRoot::machine()).map_err(|error| without_plan(&error))?;
    Ok(plan::make(config, facts))
}

/// The finding if Java, Kafka or the size of the memory was not found.
pub fn without_plan(error: &HostError) -> Finding {
    let code = match error {
        HostError::Memory(_) => "memory-unknown",
        HostError::Java(_) => "java",
        HostError::Home(..) => "kafka-home",
    };
    Finding::new(Weight::Refuse, code, error.to_string(), "")
}

/// The findings about `plan`, the most severe first. Blocks, for some seconds if Java has to judge.
pub fn examine(plan: &Plan, occasion: Occasion, examiner: &Examiner) -> Vec<Finding> {
    run(TABLE, &Case::new(plan, plan, occasion, examiner))
}

/// As [`examine`] for [`Occasion::Upgrade`], which needs two plans: that of the files with the `present` release, and
/// the `next` one.
pub fn examine_release(present: &Plan, next: &Plan, examiner: &Examiner) -> Vec<Finding> {
    run(TABLE, &Case::new(present, next, Occasion::Upgrade, examiner))
}

fn run(table: &[Row], case: &Case<'_>) -> Vec<Finding> {
    let due = table.iter().filter(|row| row.occasions.contains(&case.occasion));
    let (first, others): (Vec<&Row>, Vec<&Row>) = due.partition(|row| row.comes_first);
    let mut found = Vec::new();
    for row in first {
        found.extend((row.check)(case));
        if !case.occasion.shows_everything() && found.iter().any(|finding| finding.weight == Weight::Refuse) {
            return sorted(found);
        }
    }
    thread::scope(|scope| {
        let start = |row: &&Row| {
            let check = row.check;
            (check, thread::Builder::new().name("examination".into()).spawn_scoped(scope, move || check(case)))
        };
        for (check, started) in others.iter().map(start).collect::<Vec<_>>() {
            found.extend(match started {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                // A check that is left out could let a JVM stop that does not return.
                Err(_) => check(case),
            });
        }
    });
    sorted(found)
}

/// The findings in the form in which a node passes them on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub refusals: Vec<Objection>,
    /// Each is a line that begins with its code.
    pub warnings: Vec<String>,
}

impl Summary {
    pub fn of(findings: &[Finding]) -> Summary {
        let with = |weight: Weight| findings.iter().filter(move |it| it.weight == weight).map(Finding::objection);
        let mut warnings = Vec::from_iter(with(Weight::Warn).take(MOST_FINDINGS).map(|warning| warning.to_string()));
        let more = with(Weight::Warn).count() - warnings.len();
        if more > 0
            && let Some(last) = warnings.last_mut()
        {
            last.push_str(&format!("; and {more} more warnings: kafka-node check"));
        }
        Summary { refusals: with(Weight::Refuse).take(MOST_FINDINGS).collect(), warnings }
    }

    /// The warnings, or all refusals in one line.
    pub fn into_result(self) -> Result<Vec<String>, String> {
        if self.refusals.is_empty() {
            return Ok(self.warnings);
        }
        Err(Vec::from_iter(self.refusals.iter().map(Objection::to_string)).join(". "))
    }
}

#[cfg(test)]
mod tests;
