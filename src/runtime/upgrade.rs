//! Does this node's part of an upgrade of Kafka, in a child process: the upgrade itself decides what comes next
//! (`upgrade::stages::document`), and the child does it. A task that fails or is interrupted is repeated, by this node
//! or by another.
//!
//! Effects: a thread and a process for each task; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::logs::entries::Journal;
use crate::model::{Priority, UpgradeSeen, UpgradeTask, UpgradeWork};

use super::child::Child;
use super::signal;

#[derive(Debug)]
pub(super) struct UpgradeFollower {
    child: Child,
    journal: Journal,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    upgrade: Option<UpgradeSeen>,
    /// Since when this supervisor knows of its present task.
    task: Option<(UpgradeTask, Instant)>,
    is_working: bool,
    /// The last error, which is logged once.
    error: String,
}

impl UpgradeFollower {
    pub(super) fn new(child: Child, journal: Journal) -> Arc<UpgradeFollower> {
        Arc::new(UpgradeFollower { child, journal, known: Mutex::default() })
    }

    /// The upgrade that is in progress, as last read. Its task has the time that is left until it begins.
    pub(super) fn upgrade(&self) -> Option<UpgradeSeen> {
        let known = self.known();
        let task = known.task.clone().filter(|(task, _)| !task.only_watches()).map(|(task, since)| UpgradeTask {
            after_seconds: task.after_seconds.saturating_sub(since.elapsed().as_secs()),
            ..task
        });
        Some(UpgradeSeen { task, ..known.upgrade.clone()? })
    }

    /// Takes note of the upgrade as just read, and begins this node's task if it is due.
    pub(super) fn follow(self: &Arc<UpgradeFollower>, upgrade: Option<UpgradeSeen>) {
        let mut known = self.known();
        let task = upgrade.as_ref().and_then(|upgrade| upgrade.task.clone());
        known.upgrade = upgrade;
        let Some(task) = task else {
            known.task = None;
            return;
        };
        let since = match &known.task {
            Some((same, since)) if *same == task => *since,
            Some(_) | None => Instant::now(),
        };
        let is_due = since.elapsed() >= Duration::from_secs(task.after_seconds);
        known.task = Some((task.clone(), since));
        if known.is_working || !is_due {
            return;
        }
        // Not a thread of the runtime: the supervisor would wait for it when it exits.
        let follower = Arc::clone(self);
        known.is_working = thread::Builder::new().name("upgrade".to_owned()).spawn(move || follower.work(task)).is_ok();
    }

    fn work(&self, task: UpgradeTask) {
        let work = task.work;
        let result = self.child.upgrade_work(task).map_err(|error| error.trim().replace('\n', "; "));
        let mut known = self.known();
        known.is_working = false;
        known.task.take_if(|(task, _)| task.only_watches()); // its pause begins again
        match result {
            Ok(lines) => {
                known.error.clear();
                if work == UpgradeWork::Withdraw {
                    signal::reload(); // the next supervisor stops the controller
                }
                lines.into_iter().for_each(|line| self.journal.say(Priority::Info, line));
            }
            Err(error) if error != known.error => {
                self.journal.say(Priority::Warning, format!("upgrade of Kafka: {error}; retrying"));
                known.error = error;
            }
            Err(_) => {}
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
