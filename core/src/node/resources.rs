//! When the node samples its resources, and what it passes on of the findings. No sample waits for a data disk.

use std::time::Duration;

use crate::config::Config;
use crate::model::{Code, DiskUse, Moment, ResourceUse, Role, ServiceState, Shortage, SlowDisk};
use crate::resources::sample::Sample;
use crate::resources::watch::{Findings, Place, Watch};
use crate::supervisor::Event;

use super::messages::{Job, JobKind};
use super::wiring::{Node, have_same_codes};

/// Findings are unknown once several rounds are missing.
const SLOW_DISK_LASTS: Duration = Duration::from_secs(5);
const FINDINGS_LAST: Duration = Duration::from_secs(30);
/// The least age of the findings at which a slow probe starts a round.
const SHORTEST_PAUSE: Duration = Duration::from_millis(200);

/// A JVM of this node.
#[derive(Clone, Copy, Debug)]
pub struct RunningJvm {
    pub role: Role,
    pub pid: i32,
    pub is_ready: bool,
}

#[derive(Debug)]
pub(super) struct Resources {
    watch: Watch,
    /// With the time of their sample.
    last: Option<(Moment, Findings)>,
    /// The last sample has shown a slow disk, so the next one does not wait for a tick.
    is_next_due: bool,
}

impl Resources {
    /// The samples are of the configured JVM, and not of a broker whose role was `removed`.
    pub(super) fn new(config: &Config, removed: &[Role]) -> Resources {
        let node = config.this_node();
        let mut roles = node.roles;
        roles.kafka &= !removed.contains(&Role::Kafka);
        let place = Place { node: node.name.clone(), role: roles.name(), nodes: config.nodes.len() };
        Resources { watch: Watch::new(place), last: None, is_next_due: false }
    }

    pub(super) fn shortages(&self, now: Moment) -> &[Shortage] {
        self.findings(now, FINDINGS_LAST).map_or(&[], |findings| &findings.shortages)
    }

    pub(super) fn has_slow_disk(&self, now: Moment) -> bool {
        self.shortages(now).iter().any(|it| it.code == Code::DiskSlow)
    }

    fn findings(&self, now: Moment, oldest: Duration) -> Option<&Findings> {
        let (at, findings) = self.last.as_ref()?;
        (now.since(*at) < oldest).then_some(findings)
    }
}

impl Node {
    /// How busy the node is; `None` without a recent sample.
    pub fn resource_use(&self, now: Moment) -> Option<ResourceUse> {
        let usage = self.resources.findings(now, FINDINGS_LAST)?.usage.clone();
        Some(ResourceUse { disk_free_percent: DiskUse::least_free_percent(&self.space.findings.disks), ..usage })
    }

    pub(super) fn sample(&mut self) {
        if self.is_running(JobKind::Resources) {
            return;
        }
        let jvms = self.running_jvms();
        let details = self.resources.last.as_ref().map(|(_, findings)| findings.next).unwrap_or_default();
        self.run(Job::Sample { jvms, details });
    }

    pub(super) fn running_jvms(&self) -> Vec<RunningJvm> {
        // A combined JVM is named after its broker, which comes last.
        let services = self.supervisor.services().into_iter().rev();
        let mut jvms = Vec::from_iter(services.filter_map(|it| {
            Some(RunningJvm { role: it.role, pid: it.pid?, is_ready: it.state == ServiceState::Ready })
        }));
        jvms.dedup_by_key(|it| it.pid);
        jvms
    }

    pub(super) fn note_slow_probe(&mut self, now: Moment) {
        if self.resources.findings(now, SHORTEST_PAUSE).is_none() {
            self.sample();
        }
    }

    pub(super) fn continue_sampling(&mut self) {
        if std::mem::take(&mut self.resources.is_next_due) {
            self.sample();
        }
    }

    pub(super) fn note_sample(&mut self, now: Moment, sample: Sample) {
        let at = sample.at;
        let findings = self.resources.watch.add(sample);
        let have_shortages_changed = !have_same_codes(self.resources.shortages(now), &findings.shortages);
        self.resources.is_next_due = findings.next.looks;
        self.resources.last = Some((at, findings));
        if let Some(disk) = self.slow_disk(now) {
            self.supervisor.handle_event(now, Event::SlowDisk(disk));
        }
        if have_shortages_changed {
            self.publish_change(now);
        }
    }

    fn slow_disk(&self, now: Moment) -> Option<SlowDisk> {
        let findings = self.resources.findings(now, SLOW_DISK_LASTS)?;
        let path = findings.slow_directory.clone()?;
        let can_restart = self.restart.allows_stop();
        Some(SlowDisk { path, usage: self.resource_use(now)?, is_busiest: findings.is_busiest, can_restart })
    }
}
