//! Compares what the views say with what is so. `status`, the status line and the metrics show a node's own assessment;
//! `why`, `status --cluster` and the page that of a read of the cluster.

use std::collections::BTreeMap;

use kafka_node_core::assessment::{Assessment, Level, Observation, Statement, Subject, Surroundings, assess};
use kafka_node_core::model::{Code, QuorumAnswer};
use kafka_node_core::space::quota_requests::Brake;

use crate::clock::{SEC, Time};
use crate::invariants::{Broken, hold};

use super::world::World;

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
        let node = (self.now / SEC) as usize % self.hosts.len();
        let is_calm = self.now - self.truth.troubled > 90 * SEC && !(self.now / SEC).is_multiple_of(31);
        if is_calm {
            return Ok(());
        }
        for (view, said) in self.views(node) {
            self.judge_words(node, &format!("{view} on node{}", node + 1), &said)?;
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
        let of_cluster = assess(&seen);
        let own = Statement::of_view(&view, self.shortages(node));
        seen.add_own(config.this_node().name.as_str(), own, &Surroundings::of(config, &view));
        let status = process.node.assessment(process.moment(self.now), config, &view);
        vec![("status", status), ("status --cluster", of_cluster), ("why", assess(&seen))]
    }

    /// After each change of the metadata, because the cluster may be sound for less than a second.
    pub fn note_if_sound(&mut self) {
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
