//! Decides which of the `security::mistakes` in a plan are refused. That needs proof, so a mistake with which a JVM
//! already runs is only a warning.
//!
//! Effects: through `security`, which reads files; asks a broker, but only if there is a mistake; the clock.

use std::cell::LazyCell;

use crate::checks::{Finding, Weight, data_directories, identity_file};
use crate::cluster::preconditions::questions::{Answer, Ask, Question};
use crate::config::Running;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::model::Role;
use crate::plan::{Plan, ServiceSpec};
use crate::security::file::is_missing;
use crate::security::jaas::JaasFile;
use crate::security::mistakes::{self, AUTHORIZER, Doubt, Mistake};
use crate::security::principal::{JvmSettings, Loaded};

use super::case::{Case, QUERY_LIMIT};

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
    found.into_iter().filter_map(judge).collect()
}
