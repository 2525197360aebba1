//! Runs the safety check for the metrics, after a scrape. Each check starts a process that reads the whole cluster, so
//! the nodes of a large cluster repeat it less often, unless they see a change.
//!
//! Effects: child processes, in a job; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, Instant, SystemTime};

use crate::machine::clock::rfc3339_millis;
use crate::model::{Departure, SafetyOutcome};
use crate::report::figures::SafetyFigures;
use crate::supervisor::{NodeView, SAFETY_LIMIT};

use super::begin;
use super::child::Child;
use super::jobs::{JobResult, Jobs, Kind};

/// The least time between two checks of one node.
const INTERVAL: Duration = Duration::from_secs(300);
/// While nothing changes, all nodes together check as often as this many do at the [`INTERVAL`].
const NODES: usize = 3;

/// What a node sees without a check: whether replicas are behind or offline, and how many machines are silent.
type Signs = (Option<bool>, usize);

#[derive(Debug, Default)]
pub(super) struct SafetyMetric {
    figures: Option<SafetyFigures>,
    refreshed: Option<Instant>,
    checked: Option<(Instant, Signs)>,
}

impl SafetyMetric {
    /// The result of the last check.
    pub(super) fn last(&self) -> Option<SafetyFigures> {
        self.figures.clone()
    }

    pub(super) fn note(&mut self, figures: SafetyFigures) {
        self.figures = Some(figures);
    }

    /// Starts a check if one is due in a cluster of this many `nodes`.
    pub(super) fn refresh(&mut self, jobs: &mut Jobs, view: &NodeView, nodes: usize, child: &Child) {
        if self.refreshed.is_some_and(|at| at.elapsed() < INTERVAL) || jobs.is_running(Kind::SafetyMetric) {
            return;
        }
        self.refreshed = Some(Instant::now());
        let signs = (
            view.partitions.map(|it| it.under_replicated + it.offline > 0),
            view.machines.iter().filter(|(_, responds)| !responds).count(),
        );
        let allowed = self.last().filter(|last| last.denials.is_empty());
        let is_recent = |(at, before): (Instant, Signs)| before == signs && at.elapsed() < calm_interval(nodes);
        // A denial is checked again each time, so that an alert ends with its cause.
        let standing = allowed.filter(|_| self.checked.is_some_and(is_recent));
        if standing.is_none() {
            self.checked = Some((Instant::now(), signs));
        }
        let child = child.clone();
        jobs.run(Kind::SafetyMetric, move |results| {
            let check = standing.unwrap_or_else(|| {
                let at = rfc3339_millis(SystemTime::now());
                let denials = match child.gate(Departure::Stop, SAFETY_LIMIT) {
                    SafetyOutcome::Allowed(_) => Vec::new(),
                    SafetyOutcome::Denied(denials) => denials,
                };
                SafetyFigures { at, denials, restart_needed: None }
            });
            let restart_needed = begin::restart_needed();
            results.add(JobResult::SafetyMetric(SafetyFigures { restart_needed, ..check }));
        });
    }
}

/// How long a check that allowed a stop stands while nothing changes.
fn calm_interval(nodes: usize) -> Duration {
    INTERVAL * u32::try_from(nodes.div_ceil(NODES)).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_calm_cluster_of_any_size_is_read_three_times_in_five_minutes_at_most() {
        assert_eq!([1, 3, 4, 30].map(|nodes| calm_interval(nodes).as_secs() / 60), [5, 5, 10, 50]);
    }
}
