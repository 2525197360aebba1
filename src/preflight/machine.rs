//! Checks whether the machine would let the JVMs start again: ports, directories, key stores and logins.
//!
//! Effects: through `checks::start_facts`, `space` and `cluster::preconditions`, which read the machine and ask the cluster.

use crate::checks::{Finding, Weight, judge, programs_gone, settings, start_facts};
use crate::cluster::preconditions::key_stores::check_key_stores;
use crate::cluster::preconditions::logins::check_logins;
use crate::cluster::preconditions::removed_directories;
use crate::jvm::started;
use crate::machine::host;
use crate::model::Role;
use crate::plan::renewal::choose_jars;
use crate::plan::{self, Plan};
use crate::space::recovery;

use super::Occasion;
use super::case::{Case, Jvms};

/// Parts of the names of the settings with which a JVM loads other stores or logins.
const CREDENTIALS: [&str; 5] = ["ssl.", "sasl.", "listener", "config.providers", "login"];

/// A log directory that the files lack may have the only copy of a partition.
pub(super) fn only_copy(case: &Case<'_>) -> Vec<Finding> {
    let ask = case.examiner.ask;
    let mut found = case.on_disks(move |plan| {
        Vec::from_iter(removed_directories::finding(&plan.config, started::last_log_dirs(&plan.config), ask))
    });
    // A broker that runs is not stopped for a start that would wait.
    if case.occasion.jvms() == Jvms::Restart {
        found.iter_mut().for_each(|finding| finding.weight = Weight::Refuse);
    }
    found
}

/// A JVM on a full disk cannot leave the marker of a clean stop, so its next start would wait for room.
pub(super) fn room_for_recovery(case: &Case<'_>) -> Vec<Finding> {
    let is_stopped = |role: Role| match case.occasion.jvms() {
        Jvms::Start | Jvms::KeepRunning => false,
        Jvms::RestartIfChanged => case.runs(role) && case.is_changed(role),
        Jvms::Restart => case.runs(role),
    };
    let mut found = case.on_disks(recovery::findings);
    for finding in found.iter_mut().filter(|finding| finding.role.is_some_and(is_stopped)) {
        finding.weight = Weight::Refuse;
        "free some space before this restart, or run kafka-node disks rescue".clone_into(&mut finding.remedy);
    }
    found
}

/// The jars of two lines of ZooKeeper would hold back its server. With those of Kafka there is no plan.
pub(super) fn mixed_jars(case: &Case<'_>) -> Vec<Finding> {
    case.on_disks(|plan| {
        if plan.service(Role::ZooKeeper).is_none() {
            return Vec::new();
        }
        match choose_jars(&plan.facts.kafka, Role::ZooKeeper, host::versions_in, || Ok(plan.facts.kafka.clone())) {
            Ok(_) => Vec::new(),
            Err(gone) => vec![Finding { weight: Weight::Refuse, ..programs_gone(Role::ZooKeeper, &gone) }],
        }
    })
}

/// A running JVM keeps what it has loaded, so a broken store or login shows only at its next start.
pub(super) fn stores(case: &Case<'_>) -> Vec<Finding> {
    let is_needed = match case.occasion.jvms() {
        Jvms::KeepRunning if case.occasion == Occasion::RollReload && case.examiner.is_in_service => true,
        Jvms::KeepRunning => case.roles().any(|role| case.runs(role) && case.touches(role, &CREDENTIALS)),
        Jvms::RestartIfChanged => case.roles().any(|role| case.is_changed(role)),
        Jvms::Start | Jvms::Restart => true,
    };
    if !is_needed || !case.reads_like_the_service() {
        return Vec::new();
    }
    let config = &case.present.config;
    let problem = check_key_stores(config).and_then(|()| check_logins(config)).err();
    Vec::from_iter(problem.map(|text| Finding::new(Weight::Refuse, "credentials-unusable", text, "")))
}

/// The findings before a start that forbid the change: those that it adds, and all of a JVM that it stops.
pub(super) fn new_obstacles(case: &Case<'_>) -> Vec<Finding> {
    if !case.reads_like_the_service() {
        return Vec::new();
    }
    let as_running = plan::as_running(case.plan, case.running());
    case.roles().flat_map(|role| obstacles_of(case, &as_running, role)).collect()
}

fn obstacles_of(case: &Case<'_>, as_running: &Plan, role: Role) -> Vec<Finding> {
    let findings = |plan: &Plan| judge(plan, role, &start_facts::examine(plan, role));
    let is_changed = case.runs(role) && case.is_changed(role);
    let restarts = match case.occasion.jvms() {
        Jvms::Start | Jvms::KeepRunning => false,
        Jvms::RestartIfChanged => is_changed,
        Jvms::Restart => case.runs(role),
    };
    let mut found = findings(case.plan);
    found.retain(|finding| settings::forbids(finding, true, true));
    let mut before = if is_changed && !found.is_empty() { findings(as_running) } else { found.clone() };
    // `as_running` has the new heaps, and the new address of a quorum member.
    before.retain(|it| match it.code {
        "heaps" => !is_changed || !case.touches(role, &["-Xm"]),
        "address-not-up" => !is_changed || !case.touches(role, &["Address", "listeners", "server."]),
        _ => true,
    });
    // The free space changes between two looks.
    let is_same = |old: &Finding, it: &Finding| old.code == it.code && (old.text == it.text || it.code == "disk-full");
    let is_new = |it: &Finding| !before.iter().any(|old| is_same(old, it));
    found.retain(|finding| settings::forbids(finding, is_new(finding), restarts));
    found.into_iter().map(|finding| Finding { weight: Weight::Refuse, ..finding }).collect()
}
