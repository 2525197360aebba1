//! Decides which of the `security::mistakes` in a plan are refused. That needs proof, so a mistake with which a JVM
//! already runs is only a warning. Also checks that nothing weakens a secured node.
//!
//! Effects: through `security`, which reads files; asks a broker, but only if there is a mistake; the clock.

use std::cell::LazyCell;

use crate::checks::{Finding, Weight, data_directories, identity_file};
use crate::cluster::preconditions::questions::{Answer, Ask, Question};
use crate::config::promises::{Cancelled, cancelled};
use crate::config::security::SecurityPhase;
use crate::config::{Property, Running, locked_out};
use crate::jvm::former::Record;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::machine::protections;
use crate::model::Role;
use crate::plan::{Plan, ServiceSpec};
use crate::security::file::is_missing;
use crate::security::jaas::JaasFile;
use crate::security::mistakes::{self, AUTHORIZER, Doubt, Mistake};
use crate::security::principal::{JvmSettings, Loaded};

use super::Occasion;
use super::case::{Case, QUERY_LIMIT};

const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";

/// A release must not run a node without a protection that it does not know.
pub(super) fn protections(case: &Case<'_>) -> Vec<Finding> {
    let config = &case.plan.config;
    let finding = |name: String| {
        let text = format!("a later kafka-node has given this node the protection {name:?}, which this one would drop");
        let file = protections::file(config);
        let remedy = format!("install that release again; to do without it, remove its line from {}", file.display());
        Finding::new(Weight::Refuse, "protection-unknown", text, remedy)
    };
    protections::unknown(config).into_iter().map(finding).collect()
}

/// Refuses what cancels a promise of `[security] enabled`. If a secured JVM has run with it, the door is open already,
/// and a node that stays down would not close it.
pub(super) fn promises(case: &Case<'_>) -> Vec<Finding> {
    let config = &case.plan.config;
    let former = LazyCell::new(|| {
        let records = Role::ALL.into_iter().filter_map(|role| Record::read(&config.paths.state_dir, role));
        let secured = records.filter(|record| record.security() > SecurityPhase::Open);
        Vec::from_iter(secured.filter_map(|record| record.config(config)).flat_map(|former| cancelled(&former)))
    });
    let finding = |Cancelled { setting, place, effect }| {
        let is_old = config.security.phase == SecurityPhase::Open || former.iter().any(|it| it.setting == setting);
        let weight = if is_old && case.occasion != Occasion::LaterPhase { Weight::Warn } else { Weight::Refuse };
        let text = format!("{place}: {setting} cancels [security] enabled: {effect}");
        Finding::new(weight, "security-cancelled", text, "remove that setting, and run kafka-node apply")
    };
    let mut findings: Vec<Finding> = cancelled(config).into_iter().map(finding).collect();
    let node = config.this_node();
    let is_open = |it: &&Property| it.key == OPEN_WITHOUT_ACL && it.value.trim().eq_ignore_ascii_case("true");
    if config.security.enabled
        && let Some(Property { place, .. }) = node.properties.iter().chain(&node.member_properties).find(is_open)
    {
        let text = format!("{place}: with {OPEN_WITHOUT_ACL}, every user may do everything with what has no ACL");
        findings.push(Finding::new(
            Weight::Warn,
            "open-without-acl",
            text,
            "create the ACLs, then remove that setting",
        ));
    }
    findings
}

/// Refuses to close a listener that a plugin uses. On a node that is secured already, that is only a warning.
pub(super) fn plugin_clients(case: &Case<'_>) -> Vec<Finding> {
    let config = &case.plan.config;
    let is_ahead = case.occasion == Occasion::LaterPhase;
    let weight = if is_ahead { Weight::Refuse } else { Weight::Warn };
    let fixed = if is_ahead { locked_out::addresses_of_tiered_client(config) } else { Vec::new() };
    let of_tiered_client = |Property { key, place, .. }: &Property| {
        let text = format!("{place}: with {key}, tiered storage cannot follow its listener to the secured port");
        let remedy = "if it names this cluster, remove it: Kafka then takes the address of that listener";
        Finding::new(weight, "plugin-locked-out", text, remedy)
    };
    let finding = |Property { key, value, place }: &Property| {
        let text = format!("{place}: {key}={value} names a listener that [security] enabled closes");
        let remedy = "give that client the secured listener, a login and the trust store, or a TLS listener of its own";
        Finding::new(weight, "plugin-locked-out", text, remedy)
    };
    let others = locked_out::properties(config).into_iter().filter(|it| !fixed.contains(it));
    others.map(finding).chain(fixed.iter().copied().map(of_tiered_client)).collect()
}

pub(super) fn mistakes(case: &Case<'_>) -> Vec<Finding> {
    let (plan, running, loaded) = (case.plan.clone(), case.running().clone(), case.compared().loaded.clone());
    let ask = case.examiner.ask;
    let found = spawn(move || judge_security(&plan, &running, &loaded, ask));
    found.wait(Deadline::after(QUERY_LIMIT * 5)).unwrap_or_default()
}

/// Blocks.
pub fn judge_security(plan: &Plan, running: &Running, loaded: &[(Role, Loaded)], ask: Ask) -> Vec<Finding> {
    let (config, as_running) = (&plan.config, plan.config.as_running(running));
    let runs_with = |role| {
        let jvm = running.jvm(plan.service(role).map(ServiceSpec::role)?)?;
        let mut settings = JvmSettings::new(&jvm.properties, JaasFile::of(&as_running, jvm.role));
        settings.loaded = loaded.iter().find(|it| it.0 == jvm.role).map(|it| it.1.clone()).unwrap_or_default();
        Some(settings)
    };
    let present = LazyCell::new(|| mistakes::find(&as_running, runs_with));
    let answer = LazyCell::new(|| ask(&as_running, Question::ClusterActors));
    let lacks_data =
        |role| data_directories(config, role).iter().all(|(_, path)| is_missing(&path.join(identity_file(role))));
    let is_new_cluster =
        || running.jvms.is_empty() && config.this_node().roles.iter().all(lacks_data) && answer.is_err();
    let judge = |Mistake { finding, doubt }| {
        let had_authorizer = runs_with(finding.role.unwrap_or(Role::Kafka)).map(|jvm| jvm.get(AUTHORIZER).is_some());
        let is_proven = match doubt {
            Doubt::None => true,
            Doubt::History => had_authorizer.is_some() || is_new_cluster(),
            Doubt::Securing => had_authorizer == Some(true) || is_new_cluster(),
            Doubt::Acl(user) => match &*answer {
                Ok(Answer::ClusterActors(Some(users))) if users.iter().any(|it| *it == user || it == "User:*") => {
                    return None;
                }
                Ok(Answer::ClusterActors(Some(_))) => true,
                _ => had_authorizer == Some(false) || is_new_cluster(),
            },
            Doubt::Always => false,
        };
        let is_refused = is_proven && present.iter().all(|it| it.finding != finding);
        Some(if is_refused { Finding { weight: Weight::Refuse, ..finding } } else { finding })
    };
    let planned = |role| JvmSettings::planned(plan, role);
    let mut found = mistakes::find(config, planned);
    found.extend(planned(Role::Kafka).and_then(|broker| mistakes::at_other_controllers(config, &broker)));
    found.extend(mistakes::during_roll(config, runs_with, planned));
    found.extend(mistakes::new_zookeeper_passwords(plan, loaded));
    found.extend(mistakes::without_reverse_name(config, planned(Role::Kafka)));
    found.into_iter().filter_map(judge).collect()
}
