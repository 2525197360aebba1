//! Does this node's part of an upgrade of Kafka, or of a change of `kafka-node apply`, in a child process: the shared
//! document decides what comes next, `workflow::follower` decides when, and the child does it.
//!
//! Effects: a thread and a process for each task; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use tokio::sync::Notify;

use crate::logs::audit_records;
use crate::logs::entries::Journal;
use crate::machine::clock::Clock;
use crate::model::{ActionMode, Automatic, ChangeSeen, UpgradeSeen, WorkTask};
use crate::workflow::follower::{self, Effect};
use crate::workflow::worker::Outcome;

use super::child::{Child, Expects, Request};
use super::signal;

/// What a supervisor knows of work in stages.
pub(super) trait Followed: Clone + Send + 'static {
    /// The name of the work in the journal.
    const NAME: &str;

    fn task(&mut self) -> &mut Option<WorkTask>;

    fn request(due: WorkTask, reply: Expects<Outcome>) -> Request;
}

impl Followed for UpgradeSeen {
    const NAME: &str = "upgrade of Kafka";

    fn task(&mut self) -> &mut Option<WorkTask> {
        &mut self.task
    }

    fn request(due: WorkTask, reply: Expects<Outcome>) -> Request {
        Request::UpgradeWork { due, reply }
    }
}

impl Followed for ChangeSeen {
    const NAME: &str = "apply";

    fn task(&mut self) -> &mut Option<WorkTask> {
        &mut self.task
    }

    fn request(due: WorkTask, reply: Expects<Outcome>) -> Request {
        Request::ApplyWork { due, reply }
    }
}

#[derive(Debug)]
pub(super) struct Follower<W> {
    child: Child,
    journal: Journal,
    clock: Clock,
    known: Mutex<Known<W>>,
    /// The documents have changed, so the next task or step may be due.
    pub advanced: Notify,
}

#[derive(Debug)]
struct Known<W> {
    work: Option<W>,
    tasks: follower::Follower,
}

impl<W: Followed> Follower<W> {
    pub(super) fn new(child: Child, journal: Journal) -> Arc<Follower<W>> {
        let known = Mutex::new(Known { work: None, tasks: follower::Follower::default() });
        Arc::new(Follower { child, journal, clock: Clock::start(), known, advanced: Notify::new() })
    }

    /// The work that is in progress, as last read. Its task has the time that is left until it begins.
    pub(super) fn seen(&self) -> Option<W> {
        let known = self.known();
        let mut work = known.work.clone()?;
        *work.task() = known.tasks.task(self.clock.now());
        Some(work)
    }

    /// Takes note of the work as just read, and begins this node's task if it is due.
    pub(super) fn follow(self: &Arc<Follower<W>>, mut work: Option<W>) {
        let task = work.as_mut().and_then(|work| work.task().clone());
        let mut known = self.known();
        known.work = work;
        let due = known.tasks.follow(self.clock.now(), task);
        drop(known);
        self.begin(due);
    }

    /// Answers a question that was just asked.
    pub(super) fn answer(self: &Arc<Follower<W>>, question: WorkTask) {
        let due = self.known().tasks.answer(question);
        self.begin(due);
    }

    fn begin(self: &Arc<Follower<W>>, due: Option<WorkTask>) {
        let Some(task) = due else { return };
        let follower = Arc::clone(self);
        let work = move || follower.finish(follower.child.ask(|reply| W::request(task, reply)));
        // Not a thread of the runtime: the supervisor would wait for it when it exits.
        if let Err(error) = thread::Builder::new().name("stage".to_owned()).spawn(work) {
            self.finish(Err(format!("cannot start a thread: {error}")));
        }
    }

    fn finish(&self, result: Result<Outcome, String>) {
        let mut known = self.known();
        for effect in known.tasks.finish(W::NAME, result) {
            match effect {
                Effect::Log(priority, text) => self.journal.say(priority, text),
                Effect::RecordFinish(ActionMode::Acts, step) => {
                    audit_records::acted(
                        Automatic::FinishUpgrade,
                        format!("the soak time is over, so this step has begun: {step}"),
                    );
                }
                Effect::RecordFinish(ActionMode::Reports, step) => {
                    audit_records::would_act(
                        Automatic::FinishUpgrade,
                        format!("begin this step of the upgrade: {step}"),
                    );
                }
                Effect::Reload => signal::reload(),
                Effect::ReadDocuments => self.advanced.notify_one(),
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, Known<W>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
