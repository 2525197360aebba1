//! Looks at the machine again for each start of a JVM: at Java, the jars, the memory and the processors. A supervisor
//! runs for months, and updates move these. `plan::renewal` decides which of them count.
//!
//! Absent on purpose: the configuration and its secrets, which only a reload changes.
//!
//! Effects: through `machine::host` and `machine::java`, which read directories, and run a Java that they do not know.

use std::sync::Arc;

use crate::config::Config;
use crate::machine::host::{self, HostRoot};
use crate::machine::java;
use crate::model::Role;
use crate::plan::renewal::{Gone, Jars, choose_jars, choose_java};
use crate::plan::{HostFacts, Plan, make};

/// The plan with which the JVM of `role` would start now. Blocks, but while the planned programs exist it reads only
/// directories that the JVM needs too.
pub(crate) fn renewed(plan: &Arc<Plan>, role: Role) -> Result<Arc<Plan>, Gone> {
    let root = HostRoot::machine();
    let planned = &plan.facts;
    let kafka = choose_jars(&planned.kafka, role, host::versions_in, || {
        // In a plan, the directory that an upgrade has chosen has replaced `[kafka] home`.
        let written = planned.kafka.home.as_ref().and_then(|_| plan.config.origin.config().ok());
        let config = written.as_ref().unwrap_or(&plan.config);
        host::installed_now(config, planned.kafka.chosen.clone()).map_err(|error| error.to_string())
    })?;
    let config = &plan.config;
    let release = kafka.kafka.as_deref();
    let in_place = java::again(config, &planned.java, release);
    let java = choose_java(&planned.java, in_place, || java::find(config, &root, release))?;
    let facts = HostFacts { java, kafka, ..host::with_present_size(&root, planned) };
    if facts == *planned {
        return Ok(Arc::clone(plan));
    }
    Ok(Arc::new(remade(plan, plan.config.clone(), facts)))
}

/// The plan of `config` and `facts`, with the variables that the supervisor has added to `plan`.
pub(super) fn remade(plan: &Plan, config: Config, facts: HostFacts) -> Plan {
    let mut remade = make(config, facts);
    for (new, old) in remade.services.iter_mut().zip(&plan.services) {
        new.environment.clone_from(&old.environment);
    }
    remade
}

/// What the journal says about a start with the `renewed` plan; `None` if Java and the jars are the planned ones.
pub(crate) fn describe_change(planned: &Plan, renewed: &Plan, role: Role) -> Option<String> {
    let [old, new] = [planned, renewed].map(|Plan { facts, .. }| {
        let java = format!("Java {} in {}", facts.java.version, facts.java.home.display());
        [java, Jars::of(&facts.kafka, role).to_string()]
    });
    let changed = old.iter().zip(&new).filter(|(old, new)| old != new);
    let changed = Vec::from_iter(changed.map(|(old, new)| format!("{new} instead of {old}")));
    (!changed.is_empty()).then(|| format!("the machine has changed, so {role} starts with {}", changed.join(", and ")))
}
