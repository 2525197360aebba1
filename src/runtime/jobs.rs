//! Runs the loop's background jobs, and returns their results over one channel.
//!
//! Each kind of job has its own thread, so a hung disk blocks only the job that has touched it. The thread stays, so
//! that none starts at rest. It is not one of tokio's: the supervisor would wait for that when it exits.
//!
//! Effects: a thread for each kind of job, or a task.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::any::TypeId;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};

use kafka_node_core::node::{JobKind, Reading};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::logs::lock;
use crate::machine::background::{Boxed, Worker};
use crate::report::figures::SafetyFigures;

use super::{facts, old_port, voters};

/// Jobs of one kind run one after the other. All but those of the `Node` only describe the node for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Node(JobKind),
    Facts,
    StoredVoters,
    OtherQuorums,
    SafetyMetric,
    OldPort,
}

pub(super) enum JobResult {
    Node(Reading),
    Facts(facts::Measured),
    Voters(voters::Look),
    SafetyMetric(SafetyFigures),
    OldPort(old_port::Look),
    /// The last result of each job, also after a panic, or if no thread could start.
    Ended(Kind),
}

pub(super) struct Jobs {
    lanes: BTreeMap<Kind, Lane>,
    sender: UnboundedSender<Vec<JobResult>>,
    receiver: UnboundedReceiver<Vec<JobResult>>,
}

/// What the jobs of one kind share.
#[derive(Default)]
struct Lane {
    worker: Worker,
    /// Only the worker locks it. It survives a panic.
    states: Arc<Mutex<BTreeMap<TypeId, Boxed>>>,
    is_running: bool,
}

/// Collects the results of one job. Dropping it sends them together, so that the loop wakes up only once.
pub(super) struct Results {
    unsent: Vec<JobResult>,
    last: Option<JobResult>,
    sender: UnboundedSender<Vec<JobResult>>,
}

impl Jobs {
    pub(super) fn new() -> Jobs {
        let (sender, receiver) = unbounded_channel();
        Jobs { lanes: BTreeMap::new(), sender, receiver }
    }

    /// Starts a job that may block.
    pub(super) fn run(&mut self, kind: Kind, job: impl FnOnce(&mut Results) + Send + 'static) {
        let mut results = self.begin(kind);
        self.lane(kind).worker.spawn(move || job(&mut results));
    }

    /// The same for a job that keeps a state between its runs. `first` creates that on the job's thread.
    pub(super) fn run_with<S: Send + 'static>(
        &mut self,
        kind: Kind,
        first: impl FnOnce() -> S + Send + 'static,
        job: impl FnOnce(&mut S, &mut Results) + Send + 'static,
    ) {
        let states = Arc::clone(&self.lane(kind).states);
        self.run(kind, move |results| {
            let mut states = lock(&states);
            let state = states.entry(TypeId::of::<S>()).or_insert_with(|| Box::new(first()));
            if let Some(state) = state.downcast_mut() {
                job(state, results);
            }
        });
    }

    /// Starts a job that never blocks, and may use the loop's connections. It needs no thread.
    pub(super) fn run_task(&mut self, kind: Kind, job: impl Future<Output = Option<JobResult>> + Send + 'static) {
        let mut results = self.begin(kind);
        tokio::spawn(async move {
            if let Some(result) = job.await {
                results.add(result);
            }
        });
    }

    /// Lets a thread that is no job use the channel. The loop receives `last` when the value is dropped.
    pub(super) fn results_until(&self, last: JobResult) -> Results {
        Results { unsent: Vec::new(), last: Some(last), sender: self.sender.clone() }
    }

    /// Whether [`Jobs::next`] has not returned the end of the last job of this kind yet.
    pub(super) fn is_running(&self, kind: Kind) -> bool {
        self.lanes.get(&kind).is_some_and(|lane| lane.is_running)
    }

    /// Waits for the next results. None is lost if the future is dropped.
    pub(super) async fn next(&mut self) -> Vec<JobResult> {
        let Some(results) = self.receiver.recv().await else { return pending().await };
        if let Some(JobResult::Ended(kind)) = results.last() {
            self.lane(*kind).is_running = false;
        }
        results
    }

    fn begin(&mut self, kind: Kind) -> Results {
        self.lane(kind).is_running = true;
        self.results_until(JobResult::Ended(kind))
    }

    fn lane(&mut self, kind: Kind) -> &mut Lane {
        self.lanes.entry(kind).or_default()
    }
}

impl Results {
    pub(super) fn add(&mut self, result: impl Into<JobResult>) {
        self.unsent.push(result.into());
    }

    /// Sends the results so far. Call it before a step that may take long.
    pub(super) fn flush(&mut self) {
        if !self.unsent.is_empty() {
            // The loop may have ended.
            let _ = self.sender.send(std::mem::take(&mut self.unsent));
        }
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        self.unsent.extend(self.last.take());
        self.flush();
    }
}

impl From<Reading> for JobResult {
    fn from(reading: Reading) -> JobResult {
        JobResult::Node(reading)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    const SPACE: Kind = Kind::Node(JobKind::Space);

    impl Jobs {
        /// [`Jobs::next`] for a test without an event loop.
        pub(in crate::runtime) fn wait(&mut self) -> Vec<JobResult> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime
                .block_on(async { tokio::time::timeout(Duration::from_secs(60), self.next()).await })
                .expect("a result")
        }
    }

    #[test]
    fn a_job_that_panics_ends_and_keeps_its_state() {
        let mut jobs = Jobs::new();
        jobs.run_with(SPACE, Duration::default, |total, results| {
            *total += Duration::from_secs(1);
            results.add(Reading::SlowProbe);
            std::panic::resume_unwind(Box::new(()));
        });
        assert!(matches!(jobs.wait()[..], [JobResult::Node(Reading::SlowProbe), JobResult::Ended(SPACE)]));
        // A job that was queued behind the panic ends without a result.
        let total = (0..1000).find_map(|_| {
            jobs.run_with(SPACE, Duration::default, |total, results| results.add(Reading::SpacePause(*total)));
            match jobs.wait()[..] {
                [JobResult::Node(Reading::SpacePause(total)), JobResult::Ended(SPACE)] => Some(total),
                _ => None,
            }
        });
        assert_eq!(total, Some(Duration::from_secs(1)));
    }

    #[test]
    fn a_hung_job_blocks_no_other_kind() {
        let mut jobs = Jobs::new();
        let (disk, write) = mpsc::channel::<()>();
        jobs.run(SPACE, move |_| _ = write.recv());
        jobs.run(Kind::Facts, |_| {});
        assert!(matches!(jobs.wait()[..], [JobResult::Ended(Kind::Facts)]));
        assert!(jobs.is_running(SPACE) && !jobs.is_running(Kind::Facts));
        drop(disk);
        assert!(matches!(jobs.wait()[..], [JobResult::Ended(SPACE)]));
        assert!(!jobs.is_running(SPACE));
    }
}
