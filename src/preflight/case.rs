//! What the checks of one examination share. Each fact is read when the first check needs it.
//!
//! Effects: reads `/proc`, `state_dir` and the owner of `runtime_dir`; asks the supervisor for its status.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;
use std::time::Duration;

use nix::unistd::geteuid;

use crate::checks::{Finding, Weight};
use crate::config::Running;
use crate::jvm::inputs::Inputs;
use crate::jvm::pending::{Comparison, compare};
use crate::jvm::rehearsal::Verdict;
use crate::jvm::{running_roles, started};
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::machine::host::as_root;
use crate::model::{Role, ServiceState};
use crate::plan::diff::Difference;
use crate::plan::{Plan, ServiceSpec};
use crate::report::ask;

use super::{Examiner, Occasion};

/// Time limit for a disk, a name server or the cluster.
pub(super) const QUERY_LIMIT: Duration = Duration::from_secs(3);

/// What becomes of the JVMs on an occasion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Jvms {
    /// The node starts, or would. So everything is judged, and not only what an edit changes.
    Start,
    KeepRunning,
    RestartIfChanged,
    Restart,
}

/// What has become of the jars, stores, secrets and the Java of a running JVM since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    Same,
    Replaced,
    Unknown,
}

impl Occasion {
    pub(super) fn jvms(self) -> Jvms {
        match self {
            Occasion::Start | Occasion::Check | Occasion::Takeover => Jvms::Start,
            Occasion::HandOver | Occasion::Reload | Occasion::RollReload | Occasion::Leave => Jvms::KeepRunning,
            Occasion::Crash => Jvms::Restart,
            Occasion::Apply | Occasion::LaterPhase => Jvms::RestartIfChanged,
            Occasion::Restart | Occasion::Upgrade => Jvms::Restart,
        }
    }

    /// Whether an operator waits for all findings at once. Such an examination changes nothing but `memory`, and ends
    /// also if a disk hangs.
    pub(super) fn shows_everything(self) -> bool {
        matches!(self, Occasion::Check | Occasion::Takeover)
    }
}

pub(super) struct Case<'a> {
    /// The plan with which the JVMs would start.
    pub plan: &'a Plan,
    /// The plan that the next supervisor makes from the files. It differs from `plan` only before an upgrade.
    pub present: &'a Plan,
    pub occasion: Occasion,
    pub examiner: &'a Examiner,
    /// What Kafka or ZooKeeper says about the properties of each service of `plan`.
    pub verdicts: Vec<OnceLock<Verdict>>,
    compared: OnceLock<Comparison>,
    running: OnceLock<Running>,
}

impl<'a> Case<'a> {
    pub fn new(present: &'a Plan, plan: &'a Plan, occasion: Occasion, examiner: &'a Examiner) -> Case<'a> {
        let verdicts = plan.services.iter().map(|_| OnceLock::new()).collect();
        Case { plan, present, occasion, examiner, verdicts, compared: OnceLock::new(), running: OnceLock::new() }
    }

    pub fn roles(&self) -> impl Iterator<Item = Role> {
        self.plan.services.iter().map(ServiceSpec::role)
    }

    /// What the running JVMs were started with.
    pub fn running(&self) -> &Running {
        self.running.get_or_init(|| started::running(&self.present.config))
    }

    pub fn compared(&self) -> &Comparison {
        self.compared.get_or_init(|| compare(self.plan).unwrap_or_default())
    }

    /// Whether the next supervisor would take over a JVM. That is quick, and needs no comparison.
    pub fn has_jvms_to_adopt(&self) -> bool {
        !running_roles(&self.present.config.paths.state_dir).is_empty()
    }

    pub fn runs(&self, role: Role) -> bool {
        self.compared().running.contains(&role)
    }

    pub fn differences(&self, role: Role) -> impl Iterator<Item = &Difference> {
        self.compared().differences.iter().filter(move |difference| difference.role == role)
    }

    /// Whether no running JVM shows that the settings with one of `parts` in their keys or values work.
    pub fn touches(&self, role: Role, parts: &[&str]) -> bool {
        let mut texts = self.differences(role).flat_map(|it| it.to.iter().chain([&it.what]));
        !self.runs(role) || texts.any(|text| parts.iter().any(|part| text.contains(part)))
    }

    pub fn is_changed(&self, role: Role) -> bool {
        !self.runs(role) || self.differences(role).next().is_some()
    }

    pub fn files(&self, role: Role) -> Files {
        let Some((_, at_start)) = self.compared().started_with.iter().find(|it| it.0 == role) else {
            return Files::Unknown;
        };
        match self.plan.service(role).and_then(|service| Inputs::read(self.plan, service).identity()) {
            Some(now) if now == *at_start => Files::Same,
            Some(_) | None => Files::Replaced,
        }
    }

    /// Whether a JVM is ready with exactly the planned settings and files. One that only runs may be about to refuse them.
    pub fn is_proven(&self, role: Role) -> bool {
        if self.is_changed(role) || self.files(role) != Files::Same {
            return false;
        }
        let Ok(report) = ask::status(&self.plan.config.paths.runtime_dir) else { return false };
        let state = match role {
            Role::Kafka => report.services.kafka.map(|it| it.state),
            Role::Controller => report.services.controller.map(|it| it.state),
            Role::ZooKeeper => report.services.zookeeper.map(|it| it.state),
        };
        state.as_deref() == Some(ServiceState::Ready.as_str())
    }

    /// Whether this process has the service's user. Any other must leave no files of its own.
    pub fn has_services_user(&self) -> bool {
        fs::metadata(&self.plan.config.paths.runtime_dir).is_ok_and(|it| it.uid() == geteuid().as_raw())
    }

    /// Whether this process can read what the service can. What another user may not read says nothing about it.
    pub fn reads_like_the_service(&self) -> bool {
        self.examiner.is_in_service || as_root() || self.has_services_user()
    }

    /// The findings of `look`, which reads disks. An operator gets the other findings even if it hangs.
    pub fn on_disks(&self, look: impl FnOnce(&Plan) -> Vec<Finding> + Send + 'static) -> Vec<Finding> {
        if self.occasion.shows_everything() { self.within(QUERY_LIMIT * 3, look) } else { look(self.plan) }
    }

    /// The findings of `look`, or a note that it has not ended within `limit`.
    pub fn within(&self, limit: Duration, look: impl FnOnce(&Plan) -> Vec<Finding> + Send + 'static) -> Vec<Finding> {
        let plan = self.plan.clone();
        spawn(move || look(&plan)).wait(Deadline::after(limit)).unwrap_or_else(|| {
            vec![Finding::new(Weight::Note, "not-known", "a check was left out, because a disk does not respond", "")]
        })
    }
}
