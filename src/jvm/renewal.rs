//! Looks at the machine again for each start of a JVM: at Java, the jars, the memory and the processors. A supervisor
//! runs for months, and updates move these. `plan::renewal` decides which of them count.
//!
//! Absent on purpose: the configuration and its secrets, which only a reload changes.
//!
//! Effects: through `machine::host` and `machine::java`, which read directories, and run a Java that they do not know.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::machine::host::{self, HostRoot};
use crate::machine::java;
use crate::model::Role;
use crate::plan::renewal::{Gone, Installed, Jars, choose};
use crate::plan::{HostFacts, Plan, make};

/// Time limit for a look before a start. A directory that the planned JVM does not need may be on a mount that hangs.
const LIMIT: Duration = Duration::from_secs(5);
/// A start that waits looks every second, so looks that hang must not use up the threads of the other checks.
const MOST_LOOKS: usize = 8;

/// As [`renewed`], but returns `plan` itself if the machine does not respond in time. Blocks.
pub(crate) fn for_start(plan: &Arc<Plan>, role: Role) -> Result<Arc<Plan>, Gone> {
    static LOOKS: AtomicUsize = AtomicUsize::new(0);
    /// Also counts a look as ended if it got no thread.
    struct Counted;
    impl Drop for Counted {
        fn drop(&mut self) {
            LOOKS.fetch_sub(1, Ordering::Relaxed);
        }
    }
    let (counted, planned) = (Counted, Arc::clone(plan));
    if LOOKS.fetch_add(1, Ordering::Relaxed) >= MOST_LOOKS {
        return Ok(planned);
    }
    let look = spawn(move || {
        let _counted = counted;
        renewed(&planned, role)
    });
    look.wait(Deadline::after(LIMIT)).unwrap_or_else(|| Ok(Arc::clone(plan)))
}

/// The plan with which the JVM of `role` would start now. Blocks.
pub(crate) fn renewed(plan: &Arc<Plan>, role: Role) -> Result<Arc<Plan>, Gone> {
    let (root, planned) = (HostRoot::machine(), &plan.facts);
    let (java, kafka) = choose(planned, role, installed(plan, role, &root))?;
    let facts = HostFacts { java, kafka, ..host::with_present_size(&root, planned) };
    if facts == *planned {
        return Ok(Arc::clone(plan));
    }
    let mut renewed = make(plan.config.clone(), facts);
    // The supervisor has added variables of its own.
    for (new, old) in renewed.services.iter_mut().zip(&plan.services) {
        new.environment.clone_from(&old.environment);
    }
    Ok(Arc::new(renewed))
}

/// What the journal says about a start with the `renewed` plan; `None` if Java and the jars are the planned ones.
pub(crate) fn news(planned: &Plan, renewed: &Plan, role: Role) -> Option<String> {
    let [old, new] = [planned, renewed].map(|Plan { facts, .. }| {
        let java = format!("Java {} in {}", facts.java.version, facts.java.home.display());
        [java, Jars::of(&facts.kafka, role).to_string()]
    });
    let changed = old.iter().zip(&new).filter(|(old, new)| old != new);
    let changed = Vec::from_iter(changed.map(|(old, new)| format!("{new} instead of {old}")));
    (!changed.is_empty()).then(|| format!("the machine has changed, so {role} starts with {}", changed.join(", and ")))
}

fn installed(plan: &Plan, role: Role, root: &HostRoot) -> Installed {
    let HostFacts { java, kafka, .. } = &plan.facts;
    // In a plan, the directory that an upgrade has chosen has replaced `[kafka] home`.
    let written = kafka.home.as_ref().and_then(|_| plan.config.origin.config().ok());
    let config = written.as_ref().unwrap_or(&plan.config);
    Installed {
        java: java::find(config, root, kafka.kafka.as_deref()),
        planned_java: java::again(config, java, kafka.kafka.as_deref()),
        kafka: host::installed_now(config, kafka.chosen.clone()).map_err(|error| error.to_string()),
        has_planned_jars: host::still_has(&Jars::of(kafka, role)),
    }
}
