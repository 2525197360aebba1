//! Knows with which plan each JVM starts: the configured one, or the former one if `supervisor::fallback` has gone
//! back. Also records the settings with which a JVM becomes ready (`jvm::former`). The loop owns it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::StartedWith;
use crate::jvm::children::Children;
use crate::jvm::former::{Record, harm, properties, way_back_lasts};
use crate::jvm::pending::compare;
use crate::model::Role;
use crate::plan::Plan;
use crate::supervisor::Event;

pub(super) struct FormerSettings {
    configured: Arc<Plan>,
    /// The JVMs that may go back. One whose record has a failure has done so.
    former: BTreeMap<Role, (Record, Arc<Plan>)>,
    /// The JVMs that must not, each with what its former settings would bring back.
    harmful: BTreeMap<Role, String>,
    /// The JVMs that run with the configured settings, and were not ready yet.
    unproven: Vec<Role>,
    /// The JVMs that were adopted with other settings.
    outdated: Vec<Role>,
}

impl FormerSettings {
    /// Blocks.
    pub(super) fn load(configured: Arc<Plan>) -> FormerSettings {
        let (config, mut former) = (&configured.config, BTreeMap::new());
        let mut harmful = BTreeMap::new();
        for role in configured.services.iter().map(|service| service.role()) {
            let Some(mut record) =
                Record::read(&config.paths.state_dir, role).map(|it| it.or_earlier(&configured, role))
            else {
                continue;
            };
            if record.failed_with_other_than(config) {
                record.set_failure(config, None);
                // If this fails, the configuration that failed is not tried again when it returns.
                let _ = record.write(&config.paths.state_dir, role);
            }
            let Some(plan) = record.way_back(&configured, role) else { continue };
            if let Some(harm) = harm(&plan, &configured, role) {
                harmful.insert(role, harm);
            } else {
                former.insert(role, (record, Arc::new(plan)));
            }
        }
        // The settings of an adopted JVM are known only if they are the configured ones.
        let found = compare(&configured).unwrap_or_default();
        let unproven = found.running.iter().copied().filter(|role| !found.restarts().contains(role)).collect();
        let outdated = found.running.iter().copied().filter(|role| found.restarts().contains(role)).collect();
        FormerSettings { configured, former, harmful, unproven, outdated }
    }

    /// What the supervisor must know at its start.
    pub(super) fn events(&self) -> impl Iterator<Item = Event> {
        let former = self.former.iter().map(|(role, (record, plan))| {
            let failure = self.in_use(*role).and(record.failed.clone()).map(|(_, cause)| cause);
            let lasts = way_back_lasts(plan, &self.configured, *role);
            Event::Former { role: *role, failure, is_on_trial: self.unproven.contains(role), lasts }
        });
        let harmful = self.harmful.clone().into_iter().flat_map(|(role, harm)| {
            let is_on_trial = self.unproven.contains(&role);
            [Event::Former { role, failure: None, is_on_trial, lasts: false }, Event::FormerIsHarmful { role, harm }]
        });
        former.chain(harmful).chain(self.outdated.iter().map(|role| Event::Outdated { role: *role }))
    }

    /// The JVMs that have gone back.
    pub(super) fn roles(&self) -> Vec<Role> {
        Role::ALL.into_iter().filter(|role| self.in_use(*role).is_some()).collect()
    }

    /// The plan for the next start of `role`.
    pub(super) fn plan(&self, role: Role) -> Arc<Plan> {
        Arc::clone(self.in_use(role).unwrap_or(&self.configured))
    }

    /// The plan to check before a start of `role`, and the one to which it could go back. The heaps of all JVMs count,
    /// so they are the former ones if another JVM has gone back.
    pub(super) fn for_preflight(&self, role: Role) -> (Arc<Plan>, Option<Arc<Plan>>) {
        if let Some(plan) = self.in_use(role) {
            return (Arc::clone(plan), None);
        }
        let other = Role::ALL.into_iter().find_map(|role| self.in_use(role));
        let plan = other.map(|other| Arc::new(Plan { memory: other.memory.clone(), ..Plan::clone(&self.configured) }));
        (plan.unwrap_or_else(|| self.plan(role)), self.former.get(&role).map(|(_, plan)| Arc::clone(plan)))
    }

    fn in_use(&self, role: Role) -> Option<&Arc<Plan>> {
        let (record, plan) = self.former.get(&role).filter(|_| !self.unproven.contains(&role))?;
        record.failed.as_ref().map(|_| plan)
    }

    /// Notes a start of `role`. Returns its settings, unless they are the configured ones.
    pub(super) fn start(&mut self, role: Role) -> Option<StartedWith> {
        let Some(spec) = self.in_use(role).and_then(|plan| plan.service(role)) else {
            self.unproven.extend((!self.unproven.contains(&role)).then_some(role));
            return None;
        };
        let options = spec.args.iter().map(|arg| arg.text.clone()).filter(|arg| arg.starts_with("-D")).collect();
        Some(StartedWith { role, properties: properties(spec), options })
    }

    /// Performs [`crate::supervisor::Action::UseSettings`].
    pub(super) fn choose(&mut self, role: Role, failure: Option<String>, children: &Children) {
        let Some((record, _)) = self.former.get_mut(&role) else { return };
        self.unproven.retain(|it| *it != role);
        record.set_failure(&self.configured.config, failure);
        children.record_settings(role, record.clone());
    }

    pub(super) fn note_ready(&mut self, role: Role, children: &Children) {
        if self.unproven.contains(&role) {
            self.unproven.retain(|it| *it != role);
            let mut ready = Record::of(&self.configured);
            // The supervisor may still go back for a while, and the former record is then written again.
            if let Some((record, plan)) = self.former.get_mut(&role) {
                record.set_failure(&self.configured.config, None);
                if way_back_lasts(plan, &self.configured, role) {
                    ready = ready.on_probation(record);
                }
            }
            children.record_settings(role, ready);
        }
    }
}
