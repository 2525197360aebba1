//! Fencing: the supervisor closes the ZooKeeper session of a broker that is gone. Other brokers then take over its
//! partitions at once, and its next start does not fail with NodeExists. Without fencing, both wait until the session
//! expires (18 s by default). In KRaft mode the supervisor tells a controller that the broker is gone. "Session" then
//! means the epoch of the broker's registration, which expires after 9 s.
//! `node` (a crash, or a signal from outside), `suspicion` (a hang or a stalled disk) and `machines` or `fetches` (a
//! dead machine) add the sessions to close.
//!
//! With KRaft, the broker that is fenced last stays the only one that Kafka elects. After a power cut of all nodes, that
//! should be a broker whose records were synced (`start_guard::marks`). So its supervisor renews the old session for a
//! moment. All other sessions are closed at once, or expire earlier because their nodes are down. The renewed one is
//! closed when all brokers are back, or else expires.
//!
//! # States and events
//! ```text
//! none --(dead, frozen, or its machine vanished)--> pending --Probe::Fence--> asked --Closed, AlreadyClosed--> none
//!                                                      ^-----------------------'  Failed, or no answer
//! pending --(the broker responds again)--> none
//! asked --Forbidden--> none: the session expires after its timeout
//! pending --Probe::Renew--> asked --Renewed--> pending, and after its span: left open
//! left open --Probe::Fetches--> pending if all brokers run; none after LEFT_OPEN_FOR
//! ```
//! # Invariants
//! - Only sessions of runs that are gone, as far as any node can tell, are closed. A late or repeated request cannot
//!   affect another run.
//! - The session of a running broker of this node is closed only while the broker serves no client (see `suspicion`),
//!   or shuts down.

use std::time::Duration;

use crate::model::{FenceOutcome, FencedBroker, Moment, Notice, Role, RunId, SessionId, WaitReason};

use super::event::{Action, Probe};
use super::fetches::FetchReport;
use super::policy::{FENCE_AGAIN, FENCE_EAGER, LEFT_OPEN_FOR, RENEW_FOR};
use super::poll_timer::PollTimer;
use super::service::Context;

/// Sessions to close.
#[derive(Debug, Default)]
pub(super) struct Fencing {
    /// Closed one at a time, in this order.
    pending: Vec<PendingSession>,
    timer: PollTimer,
    /// The session that the last attempt was for.
    asked: Option<SessionId>,
    /// A dead broker run whose last log lines are not read yet; they may name one more session.
    unread: Option<RunId>,
}

/// A session to close.
#[derive(Debug)]
struct PendingSession {
    whose: FencedBroker,
    session: SessionId,
    since: Moment,
    /// Why the last attempt failed; empty before the first failure.
    error: String,
    /// The failure was announced.
    announced: bool,
    treatment: Treatment,
}

#[derive(Clone, Copy, Debug)]
enum Treatment {
    Close,
    /// For `span` after the `first` renewal.
    Renew {
        span: Duration,
        first: Option<Moment>,
    },
    /// `until` then, the session is closed once all brokers run. The others that were left open are closed at that same
    /// moment, so one that was renewed for longer keeps its `lead`.
    LeaveOpen {
        until: Moment,
        lead: Duration,
    },
}

impl Fencing {
    /// The broker run is proven dead, but its last log lines are not read yet. `sessions` may still be open; the
    /// session with the broker's registration is last.
    pub(super) fn note_death(&mut self, now: Moment, run: RunId, sessions: &[SessionId]) {
        self.unread = Some(run);
        self.cancel_running(Some(run));
        for session in sessions.iter().rev() {
            self.add(now, FencedBroker::Crashed(run), *session);
        }
    }

    /// The last log lines of a dead broker run are read. `sessions` are those that were not known at its death; empty
    /// after a clean stop, in which the broker closed its own session.
    pub(super) fn note_end(&mut self, now: Moment, run: RunId, sessions: &[SessionId], out: &mut Context) {
        self.note_death(now, run, sessions);
        self.unread = None;
        self.forget_run_if_fenced(&FencedBroker::Crashed(run), out);
    }

    /// Adds a session to close.
    pub(super) fn add(&mut self, now: Moment, whose: FencedBroker, session: SessionId) {
        if self.pending.is_empty() {
            self.timer.schedule(now);
        }
        let treatment = Treatment::Close;
        self.pending.push(PendingSession {
            whose,
            session,
            since: now,
            error: String::new(),
            announced: false,
            treatment,
        });
    }

    /// Lets the pending sessions expire after those of the other brokers.
    pub(super) fn outlast_others(&mut self, span: Duration) {
        self.pending.iter_mut().for_each(|entry| entry.treatment = Treatment::Renew { span, first: None });
    }

    /// Cancels the pending sessions of a broker that responds again.
    pub(super) fn cancel(&mut self, whose: &FencedBroker, out: &mut Context) {
        self.pending.retain(|entry| entry.whose != *whose);
        self.forget_run_if_fenced(whose, out);
    }

    /// Cancels the pending sessions of brokers that may still be running: of this node's `run`, or else of all nodes.
    /// The latter is for the watchdog's switch, which does not apply to a broker that shuts down.
    pub(super) fn cancel_running(&mut self, run: Option<RunId>) {
        let is_kept = |whose: &FencedBroker| match whose {
            FencedBroker::Crashed(_) => true,
            FencedBroker::ShutsDown(_) => whose.run() != run,
            FencedBroker::Hung(_) | FencedBroker::Stalled(_) | FencedBroker::Unreachable(_) => {
                run.is_some() && whose.run() != run
            }
        };
        self.pending.retain(|entry| is_kept(&entry.whose));
    }

    /// Cancels the pending sessions of the brokers that may no longer be fenced.
    pub(super) fn cancel_unless(&mut self, may_fence: impl Fn(&FencedBroker) -> bool) {
        self.pending.retain(|entry| may_fence(&entry.whose));
    }

    /// Lets the run record on disk forget a dead run once none of its sessions is pending.
    fn forget_run_if_fenced(&self, whose: &FencedBroker, out: &mut Context) {
        if let (FencedBroker::Crashed(run), false) = (whose, self.pending.iter().any(|entry| entry.whose == *whose))
            && self.unread != Some(*run)
        {
            out.act(Action::ForgetRun { role: Role::Kafka, run: *run });
        }
    }

    /// A pending session of a dead run of this node. The next start and the end of a stop wait for it.
    fn crashed_run_session(&self) -> Option<&PendingSession> {
        self.pending.iter().find(|entry| matches!(entry.whose, FencedBroker::Crashed(_)))
    }

    /// Since when a session of a dead run of this node is pending.
    pub(super) fn pending_since(&self) -> Option<Moment> {
        self.crashed_run_session().map(|entry| entry.since)
    }

    /// The reason to show while a session of a dead run of this node is pending.
    pub(super) fn reason(&self, out: &Context) -> Option<WaitReason> {
        let PendingSession { session, error, .. } = self.crashed_run_session()?;
        Some(WaitReason::Fencing { role: out.policy.quorum, session: *session, error: error.clone() })
    }

    pub(super) fn tick(&mut self, now: Moment, out: &mut Context) {
        let Some(entry) = self.pending.first() else { return };
        let session = entry.session;
        let exited = matches!(entry.whose, FencedBroker::Crashed(_));
        if let Some(ask) = self.timer.ask(now, out) {
            self.asked = Some(session);
            out.probe(match entry.treatment {
                Treatment::Close => Probe::Fence { ask, session, exited, of: entry.whose.other_node().cloned() },
                Treatment::Renew { .. } => Probe::Renew { ask, session },
                Treatment::LeaveOpen { .. } => Probe::Fetches { ask },
            });
        }
    }

    /// Handles the result of an attempt. A failure is announced only if there is a `quorum`, because without one it is
    /// expected.
    pub(super) fn handle(&mut self, now: Moment, ask: u64, outcome: FenceOutcome, quorum: bool, out: &mut Context) {
        if !self.timer.is_answer(ask) {
            return; // the attempt was cancelled
        }
        self.timer.schedule(now);
        let Some(entry) = self.pending.iter_mut().find(|entry| Some(entry.session) == self.asked) else { return };
        let (whose, session, after) = (entry.whose.clone(), entry.session, now.since(entry.since));
        if let FenceOutcome::Forbidden(error) = &outcome {
            let (whose, error) = (whose.clone(), error.clone());
            out.say(Notice::FenceFailed { quorum: out.policy.quorum, whose, session, error });
        }
        if let FenceOutcome::Failed(error) = outcome {
            if quorum && !std::mem::replace(&mut entry.announced, true) {
                let error = format!("{error}; retrying");
                out.say(Notice::FenceFailed { quorum: out.policy.quorum, whose, session, error });
            }
            entry.error = error;
            return self.timer.schedule(now + if after < FENCE_EAGER { FENCE_AGAIN / 5 } else { FENCE_AGAIN });
        }
        if let (FenceOutcome::Renewed, Treatment::Renew { span, first }) = (&outcome, &mut entry.treatment) {
            if now.since(*first.get_or_insert(now)) < *span {
                self.timer.schedule(now + FENCE_AGAIN);
            } else {
                let lead = span.saturating_sub(RENEW_FOR);
                entry.treatment = Treatment::LeaveOpen { until: now + LEFT_OPEN_FOR, lead };
            }
            return;
        }
        self.pending.retain(|entry| entry.session != session);
        if outcome == FenceOutcome::Closed {
            out.say(Notice::Fenced { quorum: out.policy.quorum, whose: whose.clone(), session, after });
        }
        self.forget_run_if_fenced(&whose, out);
    }

    /// Handles the answer to [`Probe::Fetches`]. A broker that fetches metadata has a supervisor, which has closed or
    /// renewed its old session by now.
    pub(super) fn handle_fetches(&mut self, now: Moment, ask: u64, report: Option<&FetchReport>, out: &mut Context) {
        if !self.timer.is_answer(ask) {
            return;
        }
        self.timer.schedule(now);
        let Some(entry) = self.pending.iter_mut().find(|entry| Some(entry.session) == self.asked) else { return };
        let Treatment::LeaveOpen { until, lead } = entry.treatment else { return };
        if report.is_some_and(|report| report.brokers.iter().all(|(_, last_fetch)| last_fetch.is_some())) {
            entry.treatment = Treatment::Close;
            self.timer.schedule(now + lead);
        } else if now < until {
            self.timer.schedule(now + FENCE_AGAIN / 2);
        } else {
            let (whose, session) = (entry.whose.clone(), entry.session);
            self.pending.retain(|entry| entry.session != session);
            self.forget_run_if_fenced(&whose, out);
        }
    }

    /// When [`Fencing::tick`] next has something to do.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        self.timer.wakeup().filter(|_| !self.pending.is_empty())
    }
}
