//! Compares the state of the machine with the plan, and returns findings: what blocks a start, and what could be
//! better.
//!
//! Only a [`Guard`] holds back a start (ADR 1). An unwise setting causes a warning, a possible improvement is advised,
//! and an unknown fact is noted. [`judge`] is for the start of a service; [`judge_survey`] is for `kafka-node check`.
//! `start_facts` and `surroundings` read the machine for them; the files that judge have no effects.

pub(crate) mod account;
pub(crate) mod credentials;
mod data;
pub(crate) mod data_files;
mod directory_check;
mod facts;
pub(crate) mod firewall;
mod guard;
mod identity;
pub(crate) mod installation;
pub(crate) mod log_files;
mod machine;
mod native;
mod network;
mod plugins;
mod release;
mod rights;
mod sandbox;
mod services;
pub mod settings;
mod start;
pub mod start_facts;
mod strays;
pub mod surroundings;
mod topics;
mod unit;
pub(crate) mod used_paths;
mod versions;
mod voters;

use std::cmp::Reverse;
use std::fmt;

use serde::Serialize;

use crate::config::ConfigWarning;
use crate::machine::Fact;
use crate::model::{Objection, PreflightOutcome, Role, WaitReason};
use crate::plan::Plan;

pub use data::{DATA_LOG_DIR, failed_directories};
pub(crate) use data::{
    METADATA_LOG_DIR, MOUNTS, data_directories, data_log_dir, offline_directories, removed_directory, temporary,
    with_duplicates,
};
pub use facts::*;
pub(crate) use guard::ignore;
pub use guard::{Guard, Hold, Override, Proof, name_overrides};
pub(crate) use identity::{identity_file, is_blank};
pub(crate) use native::{native_libraries, tmpdir_option};
pub use network::binds;
pub(crate) use network::{LOOPBACK_CODE, is_localhost};
pub use plugins::{Plugin, missing_classes, plugins_of};
pub(crate) use release::protocol_unknown;
pub use release::{judge_features, judge_release};
pub use sandbox::{UnitFacts, forbidden_paths, to_resolve};
pub(crate) use services::option_findings;
pub(crate) use start::programs_gone;
pub use start::{spec_for_start, unread_secret};
pub(crate) use strays::stray_partitions;
pub(crate) use unit::{service_group, service_groups, service_user, untrusted_environment};
pub use used_paths::UsedPath;
pub(crate) use voters::{
    MOVED_CONTROLLER, START_EMPTY, TOO_MANY_VOTERS, VOTERS, brokers_have_more, empty_member, is_safe_change,
    metadata_elsewhere, metadata_unmounted, outnumbered, reported_by_few, static_quorum, unformatted, unproven_members,
    unseen_quorum, voters,
};

use unit::UnitSettings;

/// Findings that do not matter on the machine of `kafka-node try`, unless they prevent a start.
const FOR_SERVERS: [&str; 18] = [
    "clock-adrift",
    "file-system-layer",
    "file-system-rare",
    "firewall-closed",
    "firewall-limited",
    "huge-pages",
    "kafka-fault",
    "kernel-threads",
    "map-count",
    "no-noatime",
    "not-known",
    "one-disk",
    "open-files",
    LOOPBACK_CODE,
    "own-name-unresolved",
    "processes",
    "swap-used",
    "tmp-on-disk",
];

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Weight {
    /// No problem is known, or a fact is not known.
    Note,
    /// It works but could be better, or the problem exists only at this moment.
    Advise,
    /// It works, but is unwise.
    Warn,
    /// The service waits, because the problem may disappear without an operator.
    Wait,
    /// It cannot work until an operator fixes it.
    Refuse,
}

/// One finding. People see one line with the problem and one with the remedy; scripts get JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A stable code for scripts: codes are added, never changed. `docs/reference/codes.md` has a line for each.
    pub code: &'static str,
    /// The service that the finding concerns; `None` for the node.
    #[serde(rename = "service")]
    pub role: Option<Role>,
    pub weight: Weight,
    /// The problem, with the file, key or path that has it; one sentence without a full stop.
    pub text: String,
    /// What the operator should do; empty if nothing is necessary.
    pub remedy: String,
    /// Set if the finding holds back its service. The weight alone does not.
    #[serde(skip)]
    pub hold: Option<Hold>,
    /// The start may fail, so a JVM that runs is not stopped for it, although the finding is only a warning.
    #[serde(skip)]
    pub is_risky: bool,
    /// The pid of the process that uses a port of this node, if the finding is about that.
    #[serde(skip)]
    pub port_holder: Option<i32>,
}

impl Finding {
    /// A finding about the whole node.
    pub fn new(weight: Weight, code: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        let (text, remedy) = (text.into(), remedy.into());
        Finding { code, role: None, weight, text, remedy, hold: None, is_risky: false, port_holder: None }
    }

    /// The finding in one line, for another node or a script.
    pub fn objection(&self) -> Objection {
        match self.remedy.is_empty() {
            true => Objection::new(self.code, &self.text),
            false => Objection::new(self.code, format!("{}; {}", self.text, self.remedy)),
        }
    }

    /// Whether a JVM that is stopped now may not start again.
    pub fn endangers_restart(&self) -> bool {
        self.weight == Weight::Refuse || self.is_risky
    }
}

impl From<&ConfigWarning> for Finding {
    fn from(ConfigWarning { place, text, .. }: &ConfigWarning) -> Finding {
        let text = if place.is_empty() { text.clone() } else { format!("{place}: {text}") };
        Finding::new(Weight::Warn, "configuration", text, "")
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.weight {
            Weight::Refuse => "refused: ",
            Weight::Wait => "would wait: ",
            Weight::Warn => "warning: ",
            Weight::Advise => "advice: ",
            Weight::Note => "note: ",
        })?;
        self.role.map_or(Ok(()), |role| write!(f, "{role}: "))?;
        writeln!(f, "{}: {}", self.code, self.text)?;
        if self.remedy.is_empty() { Ok(()) } else { writeln!(f, "  help: {}", self.remedy) }
    }
}

/// Collects findings.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, weight: Weight, code: &'static str, text: impl Into<String>, remedy: impl Into<String>) {
        self.0.push(Finding::new(weight, code, text, remedy));
    }

    /// Returns the fact. If it is not known, adds a note that says so.
    fn known<'a, T>(&mut self, what: &str, fact: &'a Fact<T>) -> Option<&'a T> {
        let unknown = |reason| self.add(Weight::Note, "not-known", format!("cannot determine {what}: {reason}"), "");
        fact.as_ref().map_err(unknown).ok()
    }
}

/// Each finding once, even if it concerns several services; the most severe first. Findings of the same severity keep
/// their order.
pub fn sorted(found: Vec<Finding>) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    for finding in found {
        if !findings.iter().any(|kept| kept.code == finding.code && kept.text == finding.text) {
            findings.push(finding);
        }
    }
    findings.sort_by_key(|finding| Reverse(finding.weight));
    findings
}

/// Everything that blocks a start of `role` or should be improved, the most severe first.
pub fn judge(plan: &Plan, role: Role, facts: &ServiceFacts) -> Vec<Finding> {
    let Some(service) = plan.service(role) else { return Vec::new() };
    let mut found = Findings::default();
    services::heaps_and_paths(plan, role, &mut found);
    network::ports(plan.config_of(service.role()), service, facts, &mut found);
    guard::ignore(&facts.ignored, &mut found.0);
    data::directories(plan, role, facts, &mut found);
    if role != Role::Kafka {
        network::ensemble(&facts.unresolved, &mut found);
    }
    found.0.iter_mut().for_each(|finding| finding.role = Some(role));
    sorted(found.0)
}

/// The findings of [`judge`] for all services of the node.
pub fn judge_services(plan: &Plan, services: &[(Role, ServiceFacts)]) -> Vec<Finding> {
    sorted(services.iter().flat_map(|(role, facts)| judge(plan, *role, facts)).collect())
}

/// The result for the supervisor: passed, or the reasons to wait, each once and the most severe first.
pub fn outcome(findings: &[Finding]) -> PreflightOutcome {
    let mut reasons: Vec<WaitReason> = Vec::new();
    for reason in findings.iter().filter_map(Finding::wait) {
        if !reasons.contains(reason) {
            reasons.push(reason.clone());
        }
    }
    if reasons.is_empty() { PreflightOutcome::Passed } else { PreflightOutcome::Blocked(reasons) }
}

/// All findings of `kafka-node check`, the most severe first.
pub fn judge_survey(plan: &Plan, survey: &Survey) -> Vec<Finding> {
    let unit = UnitSettings::read(&survey.unit);
    let mut found = Findings(judge_services(plan, &survey.services));
    services::service_warnings(plan, survey, &mut found);
    note_missing_permissions(plan, survey, &mut found.0);
    name_overrides(&plan.config.paths.runtime_dir, &mut found.0);
    machine::judge(plan, survey, unit.as_ref(), &mut found);
    data::disks(plan, survey, &mut found);
    network::judge(plan, survey, &mut found);
    rights::judge(plan, &mut found);
    unit::judge(plan, survey, unit.as_ref(), &mut found);
    found.0.extend(forbidden_paths(&plan.config, &survey.unit, &survey.unit_facts));
    topics::topics(survey, &mut found);
    topics::min_insync(plan, survey, &mut found);
    versions::versions(plan, &mut found);
    versions::faults(plan, &mut found);
    if plan.config.is_trial() {
        found.0.retain(|finding| finding.weight > Weight::Warn || !FOR_SERVERS.contains(&finding.code));
    }
    sorted(found.0)
}

/// If neither root nor the service's user runs the check, missing permissions say nothing about the service: such
/// refusals become notes.
fn note_missing_permissions(plan: &Plan, survey: &Survey, findings: &mut [Finding]) {
    const PERMISSION_CODES: [&str; 5] =
        ["directory-denied", "directory-foreign", "identity-unreadable", "log4j-unreadable", "log-dir-unwritable"];
    let user = &plan.facts.user;
    let Some(service) = service_user(&survey.unit).filter(|service| service != user && !survey.as_root) else { return };
    for finding in findings.iter_mut().filter(|finding| PERMISSION_CODES.contains(&finding.code)) {
        finding.release(Weight::Note);
        finding.text = format!("{} (checked as {user}, but the service runs as {service})", finding.text);
        finding.remedy = format!("run the check as root or as {service}: sudo -u {service} kafka-node check");
    }
}
