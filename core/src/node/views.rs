//! What the node shows to people: its shortages, its figures, and its part of the status line.

use std::collections::BTreeSet;

use crate::model::{Moment, Shortage, Switches};
use crate::space::watch::Findings;
use crate::supervisor::{NodeView, Supervisor};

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

    /// Whether the last run of the combined JVM has only its controller, also while it stops.
    pub fn runs_only_voter(&self) -> bool {
        self.runs_only_voter
    }

    /// Everything that runs out on this node, or slows it.
    pub fn shortages(&self, now: Moment) -> Vec<Shortage> {
        // A JVM that is down has a reason to wait instead. A cause that two JVMs share is said once.
        let of_running = self.restart_warnings.iter().filter(|(role, _)| self.supervisor.has_process(**role));
        let mut restart = Vec::from_iter(of_running.map(|(_, warning)| warning));
        restart.dedup();
        let mut all = [&self.space.findings.shortages, self.resources.shortages(now)].concat();
        all.extend(self.write_back.risk.shortage());
        all.extend(restart.into_iter().cloned());
        all
    }

    pub fn add_damaged_documents(&self, view: &mut NodeView) {
        self.damaged.add_to(view);
    }

    /// Adds only the codes, because the figures change all the time.
    pub fn add_shortages_to_status_line(&self, now: Moment, view: &mut NodeView) {
        let codes = Vec::from_iter(BTreeSet::from_iter(self.shortages(now).into_iter().map(|it| it.code)));
        if !codes.is_empty() {
            view.status += &format!("; {}: see kafka-node why", codes.join(", "));
        }
    }
}
