//! Log directories that the running broker has taken offline. The broker reports which ones; a check of the directories
//! finds the reason and the solution. `probes` starts the check, and the loop adds the result to the status.
//!
//! Effects: queries the broker, and the cluster through a child process; checks directories on a thread; writes each
//! change to the log.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex as Lock, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::checks::{offline_directories, start_facts};
use crate::client::kafka::prober::BrokerProber;
use crate::cluster::preconditions::removed_directories::{others_are_in_sync, record_offline};
use crate::logs::entries::Journal;
use crate::machine::background;
use crate::machine::background::spawn_blocking;
use crate::model::{Priority, Role, RunId, WaitReason};
use crate::plan::{OFFLINE, Plan};
use crate::supervisor::{NodeView, PROBE_LIMIT, Waiting};

use super::child::ask_in_child;

/// Interval between two checks. A broker notices within 5 s that it cannot write to a directory
/// (`replica.high.watermark.checkpoint.interval.ms`).
const INTERVAL: Duration = Duration::from_secs(5);

/// The offline log directories of the running broker. Cheap to clone.
#[derive(Clone, Debug)]
pub struct FailedDirectories {
    plan: Arc<Plan>,
    journal: Journal,
    last: Arc<Lock<LastCheck>>,
}

#[derive(Debug, Default)]
struct LastCheck {
    at: Option<Instant>,
    run: Option<RunId>,
    offline: Vec<PathBuf>,
    /// How many checks in a row have found the same directories offline.
    repeats: u32,
    reasons: Vec<WaitReason>,
}

impl LastCheck {
    /// Notes the `offline` directories of `run`, and says whether to try to record them now. A try may read all topics,
    /// and may fail for as long as the disk is broken, so the pauses double up to eight checks.
    fn is_to_record(&mut self, run: RunId, offline: &[PathBuf]) -> bool {
        let is_new = self.offline != offline || self.run != Some(run);
        (self.offline, self.repeats) = (offline.to_vec(), if is_new { 0 } else { self.repeats + 1 });
        is_new || !offline.is_empty() && (self.repeats.is_power_of_two() || self.repeats.is_multiple_of(8))
    }
}

impl FailedDirectories {
    pub fn new(plan: Arc<Plan>, journal: Journal) -> FailedDirectories {
        FailedDirectories { plan, journal, last: Arc::default() }
    }

    /// Checks the directories if the last check is old enough. `run` identifies the broker's process, which has just
    /// responded on `connection`.
    pub async fn look(self, run: RunId, connection: Arc<Mutex<BrokerProber>>) {
        {
            let mut last = self.last();
            if last.run == Some(run) && last.at.is_some_and(|at| at.elapsed() < INTERVAL) {
                return;
            }
            last.at = Some(Instant::now());
        }
        // If the broker does not report its directories, the next call tries again.
        let Some(offline) = connection.lock().await.offline_directories(PROBE_LIMIT).await else { return };
        let offline: Vec<PathBuf> =
            offline.iter().map(|path| path.strip_prefix(OFFLINE).unwrap_or(path).into()).collect();
        if self.last().is_to_record(run, &offline) {
            let (plan, offline) = (Arc::clone(&self.plan), offline.clone());
            background::spawn(move || {
                record_offline(&plan.config.paths.state_dir, &offline, || {
                    others_are_in_sync(&plan.config, ask_in_child)
                });
            });
        }
        let reasons = if offline.is_empty() { Vec::new() } else { self.reasons(offline).await };
        let mut last = self.last();
        for reason in reasons.iter().filter(|reason| last.run != Some(run) || !last.reasons.contains(reason)) {
            self.journal.say(Priority::Error, format!("kafka: {}: {reason}", reason.code()));
        }
        (last.run, last.reasons) = (Some(run), reasons);
    }

    async fn reasons(&self, offline: Vec<PathBuf>) -> Vec<WaitReason> {
        let plan = Arc::clone(&self.plan);
        let check = spawn_blocking(move || {
            let is_offline = |path: &Path| offline.iter().any(|offline| offline == path);
            offline_directories(&plan, &start_facts::directories(&plan.config, Role::Kafka, is_offline))
        });
        check.await.unwrap_or_default()
    }

    /// The directories that the broker has last reported as offline.
    pub fn offline(&self) -> Vec<PathBuf> {
        self.last().offline.clone()
    }

    /// Adds the offline directories to what the node is waiting for, until that broker process exits.
    pub fn add_to(&self, view: &mut NodeView) {
        let last = self.last();
        let is_running =
            view.services.iter().any(|it| it.role == Role::Kafka && it.pid.is_some() && it.run == last.run);
        for reason in last.reasons.iter().filter(|_| is_running) {
            view.status += &format!("; {}: {reason}", reason.code());
            view.waiting_for.push(Waiting { role: Role::Kafka, reason: reason.clone() });
        }
    }

    fn last(&self) -> std::sync::MutexGuard<'_, LastCheck> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_is_asked_ever_more_rarely_about_the_same_offline_directory() {
        let mut last = LastCheck { run: Some(RunId(1)), ..LastCheck::default() };
        let mut tries =
            |run, offline: &[PathBuf]| Vec::from_iter((0..40).filter(|_| last.is_to_record(RunId(run), offline)));
        assert_eq!(tries(1, &["/a".into()]), [0, 1, 2, 4, 8, 16, 24, 32]);
        assert_eq!(tries(1, &["/a".into(), "/b".into()])[..2], [0, 1]);
        assert_eq!(tries(1, &[]), [0]);
    }
}
