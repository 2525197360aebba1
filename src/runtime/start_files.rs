//! The jobs of `node::restart`: a look at the files that a JVM reads at its start, and Java's judgement of them.
//!
//! Effects: through `jvm::renewal`, `jvm::inputs` and `preflight`, in a job that may block.

use std::sync::Arc;

use kafka_node_core::node::{Obstacle, Reading, StartFiles, WatchedJvm};

use crate::checks::Weight;
use crate::jvm::inputs::Inputs;
use crate::jvm::installation::missing_file;
use crate::jvm::renewal::renewed;
use crate::model::Role;
use crate::plan::{Plan, ServiceSpec};
use crate::preflight::{Examiner, Occasion, examine};

use super::child::ask_in_child;

/// `plan` is that of the JVM's next start; `None` if it no longer has that JVM.
pub(super) fn read(jvm: WatchedJvm, plan: &Arc<Plan>) -> Option<StartFiles> {
    plan.service(jvm.role)?;
    let plan = match renewed(plan, jvm.role) {
        Ok(plan) => plan,
        Err(gone) => return Some(StartFiles::Gone(Obstacle { cause: gone.to_string(), remedy: gone.remedy() })),
    };
    let service = plan.service(jvm.role)?;
    let identity = identity(&plan, service);
    // A combined JVM that runs only its controller has the record of the broker.
    let at_start = || Inputs::last(&plan, service.role()).and_then(|inputs| inputs.started_with);
    let are_of_start = jvm.is_new && at_start().is_none_or(|at_start| at_start == identity);
    Some(StartFiles::Present { identity, are_of_start })
}

/// `None` if the files are gone, which the next look reports.
pub(super) fn judge(role: Role, plan: &Arc<Plan>) -> Option<Reading> {
    let plan = renewed(plan, role).ok()?;
    let service = plan.service(role)?;
    let identity = identity(&plan, service);
    // Only the jars of this service were looked for again, so the plan says nothing about the other JVM.
    let alone = Plan { services: vec![service.clone()], ..Plan::clone(&plan) };
    let findings = examine(&alone, Occasion::Crash, &Examiner::in_service(ask_in_child, Vec::new()));
    let refusal = findings.into_iter().find(|finding| finding.weight == Weight::Refuse);
    let obstacle = refusal.map(|finding| Obstacle { cause: finding.text, remedy: finding.remedy });
    Some(Reading::Judgement { role, identity, obstacle })
}

fn identity(plan: &Plan, service: &ServiceSpec) -> Vec<u8> {
    let mut files = Inputs::read(plan, service).visible_identity();
    // Parts of Java, such as the time zones, come from other packages.
    files.extend(missing_file(&service.program).iter().flat_map(|file| file.as_os_str().as_encoded_bytes()));
    files
}
