//! What the node shows to people: its shortages, its figures, and its part of the status line.

use crate::assessment::{Assessment, Level, Observation, Statement, Subject, Surroundings, Warning, assess};
use crate::config::Config;
use crate::model::{Code, Moment, Shortage, Switches};
use crate::space::watch::Findings;
use crate::supervisor::{NodeView, Supervisor};

use super::certificates::CertificateSeen;
use super::wiring::Node;

impl Node {
    /// For questions only. Every change goes through [`Node::handle`].
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    pub fn switches(&self) -> &Switches {
        &self.switches.current
    }

    /// As of the last round of the watch over the disks.
    pub fn space(&self) -> &Findings {
        &self.space.findings
    }

    /// As of the last examination.
    pub fn certificates(&self) -> &[CertificateSeen] {
        &self.certificates.shown
    }

    /// Whether the last run of the combined JVM has only its controller, also while it stops.
    pub fn runs_only_voter(&self) -> bool {
        self.runs_only_voter
    }

    /// Everything that runs out on this node, or slows it.
    pub fn shortages(&self, now: Moment) -> Vec<Shortage> {
        // A JVM that is down has a reason to wait instead. A cause that two JVMs share is said once.
        let of_running = self.restart.warnings().filter(|(role, _)| self.supervisor.has_process(*role));
        let mut restart = Vec::from_iter(of_running.map(|(_, warning)| warning));
        restart.dedup();
        let mut all = [&self.space.findings.shortages, self.resources.shortages(now)].concat();
        all.extend(self.write_back.risk.shortage());
        all.extend(restart);
        all.extend(self.kept.iter().cloned());
        all
    }

    pub fn add_damaged_documents(&self, view: &mut NodeView) {
        self.damaged.add_to(view);
    }

    /// What this node knows about the cluster without a question to anyone. `view` is its own.
    pub fn assessment(&self, now: Moment, config: &Config, view: &NodeView) -> Assessment {
        let own = Statement::of_view(view, self.shortages(now));
        assess(&Observation::of_node(config, own, &Surroundings::of(config, view)))
    }

    /// Adds the warnings that the line lacks. It gets only their codes, because the figures change all the time.
    pub fn complete_status_line(&self, now: Moment, config: &Config, view: &mut NodeView) {
        let own = config.this_node().name.as_str();
        let label = |it: &Warning| match it.nodes.iter().all(|node| node == own) {
            true => it.code.to_string(),
            false => format!("{} ({})", it.code, it.place()),
        };
        let warnings = self.assessment(now, config, view).warnings;
        // The line has the node's own reasons in full.
        let is_missing = |it: &&Warning| {
            let is_own_reason = it.service.is_some() || it.code == Code::WorkStopped;
            it.level >= Level::Warning && !is_own_reason && (it.subject != Subject::State || it.nodes != [own])
        };
        let mut labels = Vec::from_iter(warnings.iter().filter(is_missing).map(label));
        labels.dedup();
        if !labels.is_empty() {
            view.status += &format!("; {}: see kafka-node why", labels.join(", "));
        }
    }

    /// Whether the status line may say something else about the other brokers or the partitions than at the last call.
    pub(super) fn has_cluster_changed(&mut self) -> bool {
        let counts = self.supervisor.partitions().unwrap_or_default();
        let faults = [counts.under_replicated, counts.under_min_isr.unwrap_or(0), counts.offline];
        let shown = (self.supervisor.brokers().len(), faults.map(|count| count > 0));
        std::mem::replace(&mut self.shown_cluster, shown) != shown
    }
}
