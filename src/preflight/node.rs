//! Checks whether a supervisor can work with the files beside the JVMs that run, and a restarted node with the others.
//!
//! Effects: through `checks` and `machine`, which read `state_dir` and the unit, and run the installed program.

use std::path::Path;

use crate::checks::Weight::{Refuse, Warn};
use crate::checks::{Finding, Guard, MOVED_CONTROLLER, TOO_MANY_VOTERS, credentials, start_facts, unread_secret};
use crate::config::{QuorumKind, SecretFile};
use crate::jvm::running_roles;
use crate::machine::host::HostRoot;
use crate::machine::installed::successor_runs;
use crate::model::Role;
use crate::security::providers;

use super::Occasion;
use super::case::{Case, Jvms};

const UNREADABLE: &str = Guard::SecretUnreadable.code();

fn refusal(code: &'static str, checked: Result<(), String>) -> Vec<Finding> {
    Vec::from_iter(checked.err().map(|text| Finding::new(Refuse, code, text, "")))
}

/// A file may still arrive, but systemd passes credentials only at the start of the unit. Outside the unit a credential
/// is usually unreadable, so there it counts as missing only if the unit does not name it.
pub(super) fn credentials(case: &Case<'_>) -> Vec<Finding> {
    // A supervisor that runs may have another unit, and checks this itself before its step.
    if !case.examiner.is_in_service && !case.examiner.state_dirs.is_empty() {
        return Vec::new();
    }
    let is_missing = |file: &&SecretFile| {
        let name = file.path.file_name().unwrap_or_default().to_string_lossy();
        file.is_credential && (case.examiner.is_in_service || !credentials::may_pass(&HostRoot::machine(), &name))
    };
    let remedy = "add LoadCredential= for it to a drop-in of kafka-node.service, and restart the unit";
    let problems = case.present.config.unread_secrets().filter(is_missing).filter_map(|file| file.problem.clone());
    problems.map(|text| Finding::new(Refuse, UNREADABLE, text, remedy)).take(1).collect()
}

/// An edit is refused without its secrets. A start is not: one service must not wait for the secret of another one.
pub(super) fn secret_files(case: &Case<'_>) -> Vec<Finding> {
    // The unit may give the service groups and mounts that a command lacks, so there it is no proof.
    let weight = if case.examiner.is_in_service { Refuse } else { Warn };
    let mut files = case.present.config.unread_secrets().filter(|file| !file.is_credential);
    Vec::from_iter(files.find_map(|file| Some(Finding::new(weight, UNREADABLE, file.problem.clone()?, ""))))
}

/// Kafka takes a reference that its provider cannot resolve as plain text, also as a password. `check`, a reload and
/// an upgrade refuse only what would hold back the next start.
pub(super) fn references(case: &Case<'_>) -> Vec<Finding> {
    let (reads_files, reads_credentials) = (case.reads_like_the_service(), case.examiner.is_in_service);
    let needs_proof =
        matches!(case.occasion, Occasion::Check | Occasion::Reload | Occasion::RollReload | Occasion::Upgrade);
    case.on_disks(move |plan| {
        let may_read = |file: &Path| reads_files && (reads_credentials || !file.starts_with("/run/credentials"));
        let broken = plan.services.iter().flat_map(|service| providers::broken(service, &may_read));
        let is_ignored = start_facts::ignored(&plan.config).contains(&Guard::ReferenceUnresolved);
        let weighed = |finding: Finding| {
            let is_warning = is_ignored || needs_proof && finding.guard().is_none();
            Finding::new(if is_warning { Warn } else { Refuse }, finding.code, finding.text, finding.remedy)
        };
        broken.map(|it| weighed(it.finding)).collect()
    })
}

/// A service that is down waits for its secret. That of a running JVM must be known, to hide it in the JVM's log.
pub(super) fn secrets_in_logs(case: &Case<'_>) -> Vec<Finding> {
    // Credentials have a check of their own.
    if case.plan.config.unread_secrets().all(|file| file.is_credential) {
        return Vec::new();
    }
    let running = running_roles(&case.plan.config.paths.state_dir);
    let unread = running.into_iter().find_map(|role| unread_secret(case.plan, role));
    refusal(UNREADABLE, unread.map_or(Ok(()), |finding| Err(finding.text)))
}

/// With another `state_dir` the next supervisor would not find the running JVMs, and they hang when no process reads
/// their output.
pub(super) fn state_dir(case: &Case<'_>) -> Vec<Finding> {
    let in_use = &case.examiner.state_dirs;
    if in_use.is_empty() || in_use.contains(&case.present.config.paths.state_dir) {
        return Vec::new();
    }
    let remedy = "stop this node, move the old directory to the new path, and start the node";
    vec![Finding::new(Refuse, "state-dir-changed", "[paths] state_dir has changed", remedy)]
}

/// The files must divide the roles between the JVMs as the data and the running JVMs do. A start without running JVMs
/// leaves that to the guard of the same name, which holds back only the services that it concerns.
pub(super) fn roles_of_jvms(case: &Case<'_>) -> Vec<Finding> {
    if case.occasion.jvms() == Jvms::Start && !case.has_jvms_to_adopt() {
        return Vec::new();
    }
    let config = &case.present.config;
    let checked = match start_facts::changed_jvms(config) {
        Some(_) => Err(MOVED_CONTROLLER.to_owned()),
        None => config.check_jvms(case.running()),
    };
    refusal(Guard::ControllerMoved.code(), checked)
}

pub(super) fn voters(case: &Case<'_>) -> Vec<Finding> {
    let config = &case.plan.config;
    let changed = start_facts::changed_voters(config, config.quorum());
    refusal(Guard::QuorumChanged.code(), changed.map_or(Ok(()), |_| Err(TOO_MANY_VOTERS.to_owned())))
}

pub(super) fn static_voters(case: &Case<'_>) -> Vec<Finding> {
    let config = &case.plan.config;
    let is_static = config.quorum() == Role::Controller && config.controller.quorum == QuorumKind::Static;
    if is_static { voters(case) } else { Vec::new() }
}

/// Halfway through the restarts, some nodes run with the old settings and some with the new ones.
pub(super) fn rolling(case: &Case<'_>) -> Vec<Finding> {
    // The JVM of a new role starts with the reload.
    let starts_a_jvm = || case.examiner.has_new_role || !case.compared().differences.is_empty();
    if case.occasion.jvms() == Jvms::RestartIfChanged && !starts_a_jvm() {
        return Vec::new();
    }
    refusal("rolling-impossible", case.plan.config.check_rolling(case.running()))
}

pub(super) fn added_server(case: &Case<'_>) -> Vec<Finding> {
    let Some(version) = &case.plan.facts.kafka.zookeeper else { return Vec::new() };
    refusal("rolling-impossible", case.plan.config.check_added_server(case.running(), version))
}

/// After a package update, the next supervisor is another program.
pub(super) fn installed_program(case: &Case<'_>) -> Vec<Finding> {
    // A command may be another copy of the program than the service's.
    if case.examiner.is_in_service { refusal("program-broken", successor_runs()) } else { Vec::new() }
}
