//! Compares what the views say with what is so. `status`, the status line and the metrics show a node's own assessment;
//! `why`, `status --cluster` and the page that of a read of the cluster.

use std::collections::BTreeMap;

use kafka_node_core::assessment::{Assessment, Level, Observation, Statement, Subject, Surroundings, Warning, assess};
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::model::{Code, QuorumAnswer};
use kafka_node_core::space::quota_requests::Brake;

use crate::broker_id;
use crate::clock::{SEC, Time};
use crate::invariants::{Broken, hold};

use super::world::World;

/// The view that asks no other node.
const OWN_VIEW: &str = "status";

/// When each thing was last so.
#[derive(Default)]
pub struct Truth {
    /// All brokers served, and all replicas were in sync.
    sound: Time,
    /// By node: its broker had a session. That may last for less than a second, so the broker notes its start.
    pub registered: BTreeMap<usize, Time>,
    /// A node was not healthy, or a supervisor was hindered.
    troubled: Time,
    braked: Time,
    /// A partition was below `min.insync.replicas`.
    refused: Time,
    /// No partition was.
    writable: Time,
    /// By node: its broker led no such partition, or did not serve.
    leads_none_refusing: BTreeMap<usize, Time>,
    /// The rolling restart was stopped.
    stopped: Time,
    /// By node: it was not, or that node's supervisor could not read it.
    unaware_of_stop: BTreeMap<usize, Time>,
    /// The sum of the supervisors' numbers. A new supervisor knows nothing at first.
    instances: u32,
    /// By node: its broker did not serve.
    idle: BTreeMap<usize, Time>,
    /// By node: it was cut off, and had no broker that lists the others. It can only say that they do not respond.
    blind: BTreeMap<usize, Time>,
    /// By code: a node found that shortage.
    short: BTreeMap<Code, Time>,
}

impl World {
    /// Once a second. The nodes take turns, because an assessment costs more than a tick.
    pub fn inspect_words(&mut self) -> Result<(), Broken> {
        self.note_truth();
        self.note_refusals();
        self.note_stopped_work();
        let node = (self.now / SEC) as usize % self.hosts.len();
        let is_calm =
            self.now - self.truth.troubled.max(self.truth.stopped) > 90 * SEC && !(self.now / SEC).is_multiple_of(31);
        // The times in these invariants are those of a cluster that replies at once.
        if is_calm || self.is_slow() {
            return Ok(());
        }
        for (view, said) in self.views(node) {
            let label = format!("{view} on node{}", node + 1);
            self.judge_words(node, &label, &said)?;
            self.judge_effects(node, &label, view == OWN_VIEW, &said)?;
        }
        Ok(())
    }

    /// None without a supervisor.
    pub fn views(&self, node: usize) -> Vec<(&'static str, Assessment)> {
        let (Some(process), Some(view)) = (&self.hosts[node].process, self.view(node)) else { return Vec::new() };
        let config = &self.hosts[node].config;
        let snapshot = self.snapshot(node);
        let presences = self.reaches_store(node).then(|| Vec::from_iter(self.all().filter_map(|it| self.online(it))));
        let mut seen = Observation::of_cluster(config, &snapshot, true, presences.as_deref());
        let stopped = presences.as_ref().and(self.documents.roll.as_ref()).and_then(RollDoc::stopped);
        let mut of_cluster = seen.clone();
        of_cluster.warnings.extend(stopped.as_ref().map(Warning::of_stopped));
        let of_cluster = assess(&of_cluster);
        let own = Statement::of_view(&view, self.shortages(node));
        seen.add_own(config.this_node().name.as_str(), own, &Surroundings::of(config, &view));
        let status = process.node.assessment(process.moment(self.now), config, &view);
        vec![(OWN_VIEW, status), ("status --cluster", of_cluster), ("why", assess(&seen))]
    }

    /// After each change of the metadata, because the cluster may be sound, or refuse writes, for less than a second.
    pub fn note_metadata(&mut self) {
        self.note_refusals();
        if self.is_sound() {
            self.truth.sound = self.now;
        }
    }

    fn is_sound(&self) -> bool {
        let are_in_sync = self.image().is_some_and(|image| {
            image
                .partitions
                .iter()
                .all(|it| it.state.leader.is_some() && it.state.in_sync.len() == it.state.replicas.len())
        });
        are_in_sync && self.all().all(|node| self.serves(node) && !self.is_frozen(node))
    }

    fn note_truth(&mut self) {
        let now = self.now;
        let serves = |node: usize| self.serves(node) && !self.is_frozen(node);
        let has_session = |node: &usize| self.image().is_some_and(|image| image.sessions[*node].is_some());
        let registered = Vec::from_iter(self.all().filter(has_session));
        let is_sound = self.is_sound();
        let is_hindered = |node: usize| {
            let quirks = &self.hosts[node].quirks;
            quirks.bad_replies > 0
                || quirks.has_old_presence
                || quirks.has_hung_watch
                || quirks.cannot_reach_store
                || self.sight(node).is_some()
        };
        let is_supervised = |node: usize| self.stored(node).is_some() && self.hosts[node].process.is_some();
        let instances = self.hosts.iter().map(|it| it.instance).sum();
        let is_untroubled = is_sound
            && registered.len() == self.hosts.len()
            && self.has_controller()
            && instances == self.truth.instances
            && (0..self.cluster.voters).all(|voter| matches!(self.member_answer(voter), QuorumAnswer::Serving(_)))
            && self.all().all(|node| self.works(node) && is_supervised(node) && !is_hindered(node));
        let idle = Vec::from_iter(self.all().filter(|node| !serves(*node) || !self.works(*node)));
        let blind = Vec::from_iter(self.all().filter(|node| self.is_cut_off(*node) && !serves(*node)));
        let short = Vec::from_iter(self.all().flat_map(|node| self.shortages(node)).map(|it| (it.code, now)));
        let is_braked = Brake::of(self.quotas.values()) != Brake::Off;

        let truth = &mut self.truth;
        truth.instances = instances;
        truth.idle.extend(idle.into_iter().map(|node| (node, now)));
        truth.blind.extend(blind.into_iter().map(|node| (node, now)));
        truth.registered.extend(registered.into_iter().map(|node| (node, now)));
        truth.short.extend(short);
        let times =
            [(&mut truth.sound, is_sound), (&mut truth.troubled, !is_untroubled), (&mut truth.braked, is_braked)];
        times.into_iter().filter(|(_, is_so)| *is_so).for_each(|(time, _)| *time = now);
    }

    fn note_refusals(&mut self) {
        let partitions = self.image().map_or(&[][..], |image| &image.partitions).iter();
        let refusing = partitions.filter(|it| it.state.in_sync.len() < it.min_in_sync.min(it.state.replicas.len()));
        let leaders = Vec::from_iter(refusing.filter_map(|it| it.state.leader));
        let leads = |node: usize| leaders.contains(&broker_id(node)) && self.serves(node) && !self.is_frozen(node);
        let others = Vec::from_iter(self.all().filter(|node| !leads(*node) || !self.is_watching(*node)));
        self.truth.leads_none_refusing.extend(others.into_iter().map(|node| (node, self.now)));
        *(if leaders.is_empty() { &mut self.truth.writable } else { &mut self.truth.refused }) = self.now;
    }

    fn note_stopped_work(&mut self) {
        let is_stopped = self.documents.roll.as_ref().and_then(RollDoc::stopped).is_some();
        let is_aware = |node: usize| is_stopped && self.is_watching(node) && self.reaches_store(node);
        let unaware = Vec::from_iter(self.all().filter(|node| !is_aware(*node)));
        self.truth.unaware_of_stop.extend(unaware.into_iter().map(|node| (node, self.now)));
        if is_stopped {
            self.truth.stopped = self.now;
        }
    }

    /// Its supervisor runs, and sees the quorum as it is.
    fn is_watching(&self, node: usize) -> bool {
        self.hosts[node].process.is_some() && self.sight(node).is_none()
    }

    /// A supervisor counts refused writes only of the partitions that its broker leads.
    fn judge_effects(&self, viewer: usize, view: &str, is_own: bool, said: &Assessment) -> Result<(), Broken> {
        let truth = &self.truth;
        let since = |times: &BTreeMap<usize, Time>| self.now - times.get(&viewer).copied().unwrap_or(0);
        let refused_for = if is_own { since(&truth.leads_none_refusing) } else { self.now - truth.writable };
        hold!(every_view_says_that_writes_fail(view, said, refused_for));
        hold!(no_view_says_that_writes_fail_once_they_work(view, said, self.now - truth.refused));
        hold!(every_view_says_that_work_has_stopped(view, said, since(&truth.unaware_of_stop)));
        Ok(())
    }

    fn judge_words(&self, viewer: usize, view: &str, said: &Assessment) -> Result<(), Broken> {
        let (truth, now) = (&self.truth, self.now);
        hold!(no_view_says_healthy_once_a_fault_has_lasted(view, said, now - truth.sound.max(self.quorum.elected)));
        let gone_since = self.all().map(|node| truth.registered.get(&node).copied().unwrap_or(0)).min().unwrap_or(now);
        hold!(every_view_shows_a_broker_that_has_gone(view, said, now - gone_since.max(self.quorum.elected)));
        for (node, verdict) in said.nodes.iter().enumerate() {
            let since = truth.idle.get(&node).max(truth.blind.get(&viewer)).unwrap_or(&0);
            hold!(no_view_says_down_of_a_node_that_runs(view, verdict, now - since));
        }
        let slow_disk = truth.short.get(&Code::DiskSlow).copied().unwrap_or(0);
        for warning in said.warnings.iter().filter(|it| it.level > Level::Note) {
            let cause = match &warning.code {
                _ if warning.subject != Subject::Other || warning.level == Level::Unknown => 0,
                Code::BrakeOn => truth.braked,
                Code::WorkStopped => truth.stopped,
                // It lasts for the budget's period, and says so.
                Code::Other(code) if code == "budget-exhausted" => continue,
                Code::ClusterOverloaded => slow_disk,
                Code::Other(code) if code == "withheld" => slow_disk,
                code => truth.short.get(code).copied().unwrap_or(0),
            };
            hold!(no_warning_outlives_its_cause(view, warning, now - cause.max(truth.troubled)));
        }
        Ok(())
    }
}
