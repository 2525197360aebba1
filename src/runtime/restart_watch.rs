//! Warns while the JVMs still run that they would not return from a crash. The node adds that to its shortages.
//!
//! Each look is cheap. Only after a file that a JVM reads at its start has changed does `preflight` let Java judge.
//!
//! Effects: through `jvm::renewal`, `jvm::inputs` and `preflight`, in a job that may block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_node_core::node::Reading;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::checks::{Finding, Weight};
use crate::jvm::inputs::Inputs;
use crate::jvm::installation::missing_file;
use crate::jvm::renewal::renewed;
use crate::machine::deadline::Deadline;
use crate::model::{Role, Shortage};
use crate::plan::{Plan, ServiceSpec};
use crate::preflight::{Examiner, Occasion, examine};

use super::child::ask_in_child;
use super::jobs::{JobResult, Jobs, Kind};

/// Time between two looks that no operator has requested.
const INTERVAL: Duration = Duration::from_secs(60);
/// Files must stay the same for this long before Java judges them. An update replaces them one by one.
const SETTLE: Duration = Duration::from_secs(10);
/// Time after which Java judges the same files again that it has refused. The machine may only have been busy.
const REFUSAL_LASTS: Duration = Duration::from_secs(600);
/// How long a request for the status waits for a look.
const ANSWER_LIMIT: Duration = Duration::from_millis(300);

/// A JVM that runs, and the plan of its next start.
pub(super) struct Jvm {
    pub role: Role,
    pub pid: i32,
    pub plan: Arc<Plan>,
}

#[derive(Default)]
pub(super) struct RestartWatch {
    /// The last look has found files that Java has not judged yet.
    has_changes: bool,
    /// The JVMs of the last look.
    pids: Vec<i32>,
    due: Option<Deadline>,
    /// The request for the status that waits for the present look.
    request: Option<oneshot::Sender<Vec<Shortage>>>,
}

/// Follows the warnings of a look.
pub(super) struct Look {
    has_changes: bool,
}

/// What is known about the files of one JVM.
struct Verdict {
    pid: i32,
    files: Vec<u8>,
    state: State,
}

/// `due` is when Java judges the files.
enum State {
    Accepted,
    Changed { due: Deadline },
    Refused { finding: Box<Finding>, due: Deadline },
}

impl RestartWatch {
    /// Looks at the machine if that is due, if a JVM is new, or while files change. Also while the node `has_slow_disk`,
    /// because the watchdog stops the broker only if it would start again.
    pub(super) fn refresh(&mut self, jobs: &mut Jobs, jvms: Vec<Jvm>, has_slow_disk: bool) {
        let has_new_jvm = jvms.iter().any(|jvm| !self.pids.contains(&jvm.pid));
        if self.due.is_none_or(Deadline::is_over) || has_new_jvm || self.has_changes || has_slow_disk {
            self.start_look(jobs, jvms);
        }
    }

    /// Looks at the machine now. The result is the present warnings; `None` if the look takes long, or cannot start.
    pub(super) fn ask(
        &mut self,
        jobs: &mut Jobs,
        jvms: Vec<Jvm>,
    ) -> impl Future<Output = Option<Vec<Shortage>>> + use<> {
        let (request, warnings) = oneshot::channel();
        if self.start_look(jobs, jvms) {
            self.request = Some(request);
        }
        async move { timeout(ANSWER_LIMIT, warnings).await.ok()?.ok() }
    }

    /// `shortages` are those of the node, which has the warnings of this look by now.
    pub(super) fn note(&mut self, look: Look, shortages: Vec<Shortage>) {
        self.has_changes = look.has_changes;
        if let Some(request) = self.request.take() {
            let _ = request.send(shortages.into_iter().filter(is_warning).collect());
        }
    }

    /// Returns whether a look has started.
    fn start_look(&mut self, jobs: &mut Jobs, jvms: Vec<Jvm>) -> bool {
        if jvms.is_empty() || jobs.is_running(Kind::Restart) {
            return false;
        }
        self.due = Some(Deadline::after(INTERVAL));
        self.pids = jvms.iter().map(|jvm| jvm.pid).collect();
        jobs.run_with(Kind::Restart, BTreeMap::new, move |verdicts, results| {
            let warnings = jvms.iter().filter_map(|jvm| Some((jvm.role, warning_about(jvm, verdicts)?)));
            results.add(Reading::RestartWarnings(warnings.collect()));
            let mut states = jvms.iter().filter_map(|jvm| verdicts.get(&jvm.role)).map(|verdict| &verdict.state);
            let has_changes = states.any(|state| matches!(state, State::Changed { .. }));
            results.add(Reading::UnjudgedFiles(has_changes));
            results.add(JobResult::Restart(Look { has_changes }));
        });
        true
    }
}

/// Whether `shortage` is one of this watch.
pub(super) fn is_warning(shortage: &Shortage) -> bool {
    shortage.code == Shortage::RESTART_FAILS
}

/// Blocks.
fn warning_about(jvm: &Jvm, verdicts: &mut BTreeMap<Role, Verdict>) -> Option<Shortage> {
    let (cause, remedy) = match renewed(&jvm.plan, jvm.role) {
        Err(gone) => {
            verdicts.remove(&jvm.role);
            (gone.to_string(), gone.remedy())
        }
        Ok(plan) => {
            let refusal = refusal(jvm, &plan, verdicts)?;
            let remedy = match refusal.remedy.is_empty() {
                true => {
                    "correct that; after a change of the configuration or a secret, run systemctl reload kafka-node"
                }
                false => &refusal.remedy,
            };
            (refusal.text.clone(), remedy.to_owned())
        }
    };
    Some(Shortage::new(Shortage::RESTART_FAILS, format!("a JVM that stops now would not start again: {cause}"), remedy))
}

/// Why a start with the files of `plan` would fail. The files with which the JVM has started count as good.
fn refusal(jvm: &Jvm, plan: &Plan, verdicts: &mut BTreeMap<Role, Verdict>) -> Option<Finding> {
    let service = plan.service(jvm.role)?;
    let mut files = Inputs::read(plan, service).visible_identity();
    // Parts of Java, such as the time zones, come from other packages.
    files.extend(missing_file(&service.program).iter().flat_map(|file| file.as_os_str().as_encoded_bytes()));
    let are_those_of_start =
        || Inputs::last(plan, jvm.role).and_then(|it| it.started_with).is_none_or(|it| it == files);
    let state = match verdicts.remove(&jvm.role).filter(|last| last.pid == jvm.pid) {
        None if are_those_of_start() => State::Accepted,
        Some(last) if last.files == files => match last.state {
            State::Changed { due } | State::Refused { due, .. } if due.is_over() => judge(plan, service),
            state => state,
        },
        Some(_) | None => {
            // The stores are judged for the whole node, so this change may be the repair for another JVM too.
            let refused = verdicts.values_mut().filter(|other| matches!(other.state, State::Refused { .. }));
            refused.for_each(|other| other.state = State::Changed { due: Deadline::after(SETTLE) });
            State::Changed { due: Deadline::after(SETTLE) }
        }
    };
    let refusal = if let State::Refused { finding, .. } = &state { Some(Finding::clone(finding)) } else { None };
    verdicts.insert(jvm.role, Verdict { pid: jvm.pid, files, state });
    refusal
}

/// Only the jars of `service` were looked for again, so `plan` says nothing about the other JVM.
fn judge(plan: &Plan, service: &ServiceSpec) -> State {
    let plan = Plan { services: vec![service.clone()], ..plan.clone() };
    let findings = examine(&plan, Occasion::Crash, &Examiner::in_service(ask_in_child, Vec::new()));
    match findings.into_iter().find(|finding| finding.weight == Weight::Refuse) {
        Some(finding) => State::Refused { finding: Box::new(finding), due: Deadline::after(REFUSAL_LASTS) },
        None => State::Accepted,
    }
}
