//! Lets Java judge the options, and Kafka or ZooKeeper the properties, with which the JVMs would start.
//!
//! Only what an edit changes is judged, unless the node starts or changes its release. So a reload for a package update
//! starts no Java, and is not refused for a setting with which a JVM already runs.
//!
//! What a ready JVM runs with needs no verdict, and `memory` has the earlier answers.
//!
//! Effects: runs Java; reads jars; as the service's user, writes to `cache_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::time::Duration;

use crate::checks::installation::{incomplete_java, jar_findings, jar_problems};
use crate::checks::settings::{self, operator_properties};
use crate::checks::{self, Finding, Weight, missing_classes, service_groups, surroundings};
use crate::jvm::former::was_ready;
use crate::jvm::installation::{java_cause, java_complaint, missing_file, without_jars};
use crate::jvm::rehearsal::{Verdict, property_names, rehearse};
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::machine::host::HostRoot;
use crate::machine::jars::{self, BadJar};
use crate::machine::jvm_options::{JvmOptionsError, check_jvm_options, check_jvm_options_in, stored_warnings};
use crate::machine::scratch::Scratch;
use crate::model::Role;
use crate::plan::diff::{Difference, OPTION};
use crate::plan::{Plan, ServiceSpec};

use super::Occasion;
use super::case::{Case, Files, Jvms, QUERY_LIMIT};
use super::memory::{Question, names_other_files, recall_or};

impl Case<'_> {
    /// Time limit for one Java process. It needs 2 s, but more on a busy node.
    pub(super) fn java_limit(&self) -> Duration {
        // A node has 60 s for its answer to `apply`, and five minutes for that to `upgrade`.
        Duration::from_secs(if self.occasion == Occasion::Upgrade { 60 } else { 40 })
    }

    /// Whether the findings cover also what no edit has changed.
    fn asks_about_everything(&self) -> bool {
        self.occasion.shows_everything() || matches!(self.occasion, Occasion::Upgrade | Occasion::Crash)
    }

    /// The verdict on the service with this `index` in the plan. Java runs once, however many checks ask.
    pub(super) fn verdict(&self, index: usize) -> &Verdict {
        self.verdicts[index].get_or_init(|| {
            if self.asks_about_everything() && self.is_proven(self.plan.services[index].role()) {
                return Verdict::Accepted;
            }
            let (plan, limit) = (self.plan.clone(), self.java_limit());
            let asked = spawn(move || remembered_verdict(&plan, &plan.services[index], "", limit));
            asked.wait(Deadline::after(limit + QUERY_LIMIT)).unwrap_or_else(late)
        })
    }
}

pub(super) fn options(case: &Case<'_>) -> Vec<Finding> {
    if case.occasion == Occasion::Start {
        return options_at_start(case);
    }
    if case.occasion.shows_everything() {
        return options_without_cache(case);
    }
    let is_edited = || case.roles().any(|role| case.touches(role, &[OPTION, "Java"]));
    let is_due = case.asks_about_everything() || (case.reads_like_the_service() && is_edited());
    if !is_due {
        Vec::new()
    } else if case.examiner.is_in_service || case.has_services_user() {
        option_findings(check_jvm_options(case.plan))
    } else {
        options_without_cache(case)
    }
}

fn options_at_start(case: &Case<'_>) -> Vec<Finding> {
    // A JVM of the previous supervisor must not wait for Java to be adopted.
    if case.has_jvms_to_adopt() {
        return Vec::new();
    }
    let mut found = option_findings(check_jvm_options(case.plan));
    // Until a service was ready once, what Java refuses is an error in the configuration. Later such a JVM exits at
    // once and is tried again, perhaps with its former settings, and the other one starts.
    if was_ready(&case.plan.config.paths.state_dir) {
        found.iter_mut().for_each(|finding| finding.weight = Weight::Warn);
    }
    found
}

/// For a process that must not write to `cache_dir`.
fn options_without_cache(case: &Case<'_>) -> Vec<Finding> {
    let is_proven = case.plan.services.iter().all(|it| case.is_proven(it.role()) && !names_other_files(case.plan, it));
    case.within(case.java_limit() * 2, move |plan| {
        if is_proven && let Some(warnings) = stored_warnings(plan) {
            return option_findings(Ok(warnings));
        }
        match Scratch::create() {
            Ok(scratch) => option_findings(remembered_warnings(plan, &scratch)),
            Err(error) => {
                let text = format!("the JVM options were not checked: {error}");
                vec![Finding::new(Weight::Note, "jvm-not-asked", text, "")]
            }
        }
    })
}

/// A Java that lacks a part fails with any options.
fn option_findings(result: Result<Vec<(Role, String)>, JvmOptionsError>) -> Vec<Finding> {
    if let Err(JvmOptionsError { program, message, .. }) = &result
        && let Some(complaint) = java_complaint(message.split(" / "))
    {
        return vec![incomplete_java(Weight::Refuse, program, &java_cause(program, &complaint))];
    }
    checks::option_findings(result)
}

fn remembered_warnings(plan: &Plan, scratch: &Scratch) -> Result<Vec<(Role, String)>, JvmOptionsError> {
    let mut found = Vec::new();
    for service in &plan.services {
        let ask = || check_jvm_options_in(plan, service, &scratch.0);
        let warnings = recall_or(plan, service, Question::Options, ask)?;
        found.extend(warnings.into_iter().map(|warning| (service.role(), warning)));
    }
    Ok(found)
}

pub(super) fn plugins(case: &Case<'_>) -> Vec<Finding> {
    let is_edited = || case.reads_like_the_service() && case.roles().any(|role| case.is_changed(role));
    if case.asks_about_everything() || is_edited() { case.on_disks(missing_classes) } else { Vec::new() }
}

/// The release's verdict on the properties of each JVM.
pub(super) fn properties(case: &Case<'_>) -> Vec<Finding> {
    // The heap and the collector make no difference to a rehearsal.
    let is_tuning = |it: &Difference| it.what == OPTION && it.from.iter().chain(&it.to).all(|it| it.starts_with("-X"));
    let may_restart = case.occasion.jvms() != Jvms::KeepRunning;
    let is_due = |role: Role| {
        let is_edited = || !case.runs(role) || !case.differences(role).all(is_tuning);
        case.asks_about_everything() || is_edited() || (may_restart && case.files(role) == Files::Replaced)
    };
    let findings = &|index: usize, role: Role| {
        let is_due = is_due(role);
        if !is_due && !may_restart {
            return Vec::new();
        }
        let flaws = Flaws::find(case, index);
        if is_due || flaws.outdate_verdicts() { findings_of(case, index, &flaws) } else { Vec::new() }
    };
    // The JVMs judge at the same time.
    std::thread::scope(|scope| {
        let start = |(index, role)| {
            (index, role, std::thread::Builder::new().spawn_scoped(scope, move || findings(index, role)))
        };
        let started: Vec<_> = case.roles().enumerate().map(start).collect();
        let found = started.into_iter().flat_map(|(index, role, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => findings(index, role),
        });
        found.collect()
    })
}

/// What is wrong with the files of a service's programs. Only Java can say whether that matters.
#[derive(Default)]
struct Flaws {
    jars: Vec<BadJar>,
    missing_of_java: Option<PathBuf>,
}

impl Flaws {
    fn find(case: &Case<'_>, index: usize) -> Flaws {
        let (service, state_dir) = (case.plan.services[index].clone(), case.plan.config.paths.state_dir.clone());
        let groups = service_groups(&surroundings::unit_of(&HostRoot::machine(), &case.plan.config));
        let look = spawn(move || Flaws {
            jars: jars::bad_jars_of_owner(&state_dir, &groups, &jars::entries(&service), QUERY_LIMIT * 2),
            missing_of_java: missing_file(&service.program),
        });
        look.wait(Deadline::after(QUERY_LIMIT * 3)).unwrap_or_default()
    }

    /// Whether a running JVM and the earlier answers prove nothing: no input that they depend on shows these flaws.
    fn outdate_verdicts(&self) -> bool {
        self.missing_of_java.is_some() || self.jars.iter().any(BadJar::depends_on_user)
    }
}

fn findings_of(case: &Case<'_>, index: usize, flaws: &Flaws) -> Vec<Finding> {
    let service = &case.plan.services[index];
    let role = service.role();
    if !case.reads_like_the_service()
        && flaws.jars.iter().any(BadJar::depends_on_user)
        && let Some((_, jar)) = jar_problems(&flaws.jars).first()
    {
        return vec![settings::unjudged(case.plan, role, &format!("this user cannot open {jar}; use sudo"))];
    }
    let verdict =
        if flaws.outdate_verdicts() { fresh_verdict(case, service, flaws) } else { case.verdict(index).clone() };
    let failure = verdict.missing_class();
    let mut found = jar_findings(&flaws.jars, failure);
    match &verdict {
        Verdict::Accepted => {
            let lacks = |file: &PathBuf| format!("{} is missing", file.display());
            let missing = flaws.missing_of_java.iter().map(lacks);
            found.extend(missing.map(|cause| incomplete_java(Weight::Warn, &service.program, &cause)));
        }
        // A damaged jar may be a leftover, beside another one that is missing.
        Verdict::Refused(_) if failure.is_some() && flaws.jars.iter().any(BadJar::depends_on_user) => {}
        Verdict::Refused(sentence) => {
            let changed: Vec<&str> = case.differences(role).map(|it| it.what.as_str()).collect();
            found.push(match failure {
                Some(_) => settings::unloadable_class(case.plan, role, sentence, &changed),
                None => settings::refused_setting(case.plan, role, sentence, &changed),
            });
        }
        Verdict::JavaIncomplete(complaint) => {
            found.push(incomplete_java(Weight::Refuse, &service.program, &java_cause(&service.program, complaint)));
        }
        Verdict::Unknown(reason) => found.push(settings::unjudged(case.plan, role, reason)),
    }
    found
}

/// Root's Java could open every jar, so it gets only those that the service's user can.
fn fresh_verdict(case: &Case<'_>, service: &ServiceSpec, flaws: &Flaws) -> Verdict {
    let (plan, service, closed, limit) = (case.plan.clone(), service.clone(), flaws.jars.clone(), case.java_limit());
    let asked = spawn(move || rehearse(&plan, &without_jars(&service, &closed), "", None, limit));
    asked.wait(Deadline::after(limit + QUERY_LIMIT)).unwrap_or_else(late)
}

fn late() -> Verdict {
    Verdict::Unknown("Java did not exit in time".to_owned())
}

/// The verdict on the properties of `service`, with `more` lines after them. Blocks.
pub(super) fn remembered_verdict(plan: &Plan, service: &ServiceSpec, more: &str, limit: Duration) -> Verdict {
    let ask = || match rehearse(plan, service, more, None, limit) {
        Verdict::Accepted => Ok(Vec::new()),
        other @ (Verdict::Refused(_) | Verdict::JavaIncomplete(_) | Verdict::Unknown(_)) => Err(other),
    };
    recall_or(plan, service, Question::Properties { more }, ask).err().unwrap_or(Verdict::Accepted)
}

/// The names of the broker properties of the planned release. Blocks.
pub(super) fn remembered_names(plan: &Plan, limit: Duration) -> Result<BTreeSet<String>, String> {
    let service = plan.services.last().ok_or("this node has no service")?;
    let ask = || property_names(plan, limit).map(Vec::from_iter);
    recall_or(plan, service, Question::PropertyNames, ask).map(BTreeSet::from_iter)
}

/// The operator's properties that the release ignores.
pub(super) fn unknown_properties(case: &Case<'_>) -> Vec<Finding> {
    let is_edited = |role: &Role| {
        let mut written = operator_properties(case.plan, *role).iter();
        written.any(|property| case.asks_about_everything() || case.touches(*role, &[&property.key]))
    };
    let edited: Vec<Role> = case.roles().filter(is_edited).collect();
    if edited.is_empty() {
        return Vec::new();
    }
    let (plan, limit) = (case.plan.clone(), case.java_limit());
    let asked = spawn(move || remembered_names(&plan, limit));
    // The verdict reports a Java that does not run.
    let Some(Ok(known)) = asked.wait(Deadline::after(limit + QUERY_LIMIT)) else { return Vec::new() };
    edited.into_iter().flat_map(|role| settings::unknown_properties(case.plan, role, &known)).collect()
}
