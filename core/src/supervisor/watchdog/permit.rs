//! The one way to an automatic action on a running JVM of this node. Its callers ask in every round of decisions
//! for what they would do; this file requests what is missing, and says yes once everything is there.
//!
//! ```text
//! watchdog on, budget left, disk not stalled --> restart token --> failover check under the token --> permitted
//!                                                     ^                      | unsafe: the token is released
//!                                                     '------- safe again ---'
//! ```
//! # Invariants
//! - The failover check counts only if the node has held the token since before the check was requested.
//! - A node that waits for a safe failover does not keep the token from the others.

use std::time::Duration;

use crate::model::{Code, FailoverOutcome, HangKind, Moment, Notice, Remedy, Restraint, SafetyMessage};
use crate::supervisor::event::Probe;
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::{FAILOVER_AGAIN, FAILOVER_AGAIN_CAP, FAILOVER_FRESH};
use crate::supervisor::poll_timer::{PollTimer, earliest};

use super::slow_disk::Episode;
use super::taken_out::TakenOut;

/// What an action needs besides the watchdog's consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::supervisor) enum Needs {
    /// The action stops nothing; or no quorum can grant a token, and the JVM is of no use to any client.
    Nothing,
    Token,
    /// The token, and the proof that other brokers can take over.
    Failover,
}

/// Asks whether other brokers can take over the partitions of this node's broker.
#[derive(Debug, Default)]
pub(in crate::supervisor) struct FailoverCheck {
    /// The current round of decisions needs the check.
    wanted: bool,
    timer: PollTimer,
    last: Option<Checked>,
    /// The pause after the last result.
    pause: Duration,
    hold: Hold,
}

/// Whether the results since a fencing allow to keep the broker fenced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hold {
    Held,
    /// One check has failed, perhaps only for an election.
    Doubted,
    #[default]
    Released,
}

impl Hold {
    fn after(self, outcome: &FailoverOutcome) -> Hold {
        match outcome {
            FailoverOutcome::Unneeded => Hold::Held,
            // The broker is in an ISR. If it was released, it takes a new permit to remove it.
            FailoverOutcome::Safe => self,
            FailoverOutcome::Unsafe(_) if self == Hold::Held => Hold::Doubted,
            FailoverOutcome::Unsafe(_) | FailoverOutcome::Awaited => Hold::Released,
        }
    }
}

#[derive(Debug)]
struct Checked {
    asked: Moment,
    answered: Moment,
    outcome: FailoverOutcome,
}

impl FailoverCheck {
    pub(in crate::supervisor) fn handle(&mut self, now: Moment, ask: u64, outcome: FailoverOutcome) {
        let Some(asked) = self.timer.sent_at().filter(|_| self.timer.is_answer(ask)) else { return };
        self.timer.stop();
        self.pause = (self.pause * 2).clamp(FAILOVER_AGAIN, FAILOVER_AGAIN_CAP);
        self.hold = self.hold.after(&outcome);
        self.last = Some(Checked { asked, answered: now, outcome });
    }

    /// The state for a stalled broker that is being fenced: earlier results no longer count.
    pub(super) fn after_fencing() -> FailoverCheck {
        FailoverCheck { hold: Hold::Held, ..FailoverCheck::default() }
    }

    /// Whether the broker that was fenced at `fenced` may stay so. Repeats the check meanwhile, because a second broker
    /// may have failed or been fenced at the same time.
    pub(super) fn may_hold(&mut self, fenced: Moment) -> bool {
        self.wanted = true;
        self.timer.start(self.last.as_ref().map_or(fenced, |last| last.answered) + FAILOVER_AGAIN);
        self.hold != Hold::Released
    }
}

/// The reasons of `outcome` against `remedy`: `None` if it may go ahead, and empty if it would change nothing.
fn objections(outcome: &FailoverOutcome, remedy: &Remedy) -> Option<Vec<SafetyMessage>> {
    match (outcome, remedy) {
        (FailoverOutcome::Safe, _)
        | (FailoverOutcome::Unneeded | FailoverOutcome::Awaited, Remedy::Restart { .. })
        | (_, Remedy::ReplaceVoter | Remedy::GoBack { .. }) => None,
        // Kafka may have fenced it already. But it does not learn that, and keeps its clients.
        (FailoverOutcome::Unneeded, Remedy::TakeOut { .. }) => None,
        (FailoverOutcome::Unneeded | FailoverOutcome::Awaited, Remedy::Fence(_) | Remedy::TakeOut { .. }) => {
            Some(Vec::new())
        }
        // Other replicas cannot get in sync before this very broker has restarted.
        (FailoverOutcome::Unsafe(denials), Remedy::Restart { kind: HangKind::IsrFrozen, .. }) => {
            let others: Vec<_> =
                denials.iter().filter(|denial| denial.code != Code::UnderReplicated).cloned().collect();
            (!others.is_empty()).then_some(others)
        }
        (FailoverOutcome::Unsafe(denials), Remedy::Fence(_) | Remedy::TakeOut { .. } | Remedy::Restart { .. }) => {
            Some(denials.clone())
        }
    }
}

impl Supervisor {
    /// Fences or restarts what is hung, as far as that is permitted: one round of decisions.
    pub(in crate::supervisor) fn watch(&mut self, now: Moment) {
        if self.leaving.stop().is_some() {
            // A stop has its own signals and time limits.
            self.end_suspicion(now);
            self.episode = None;
            self.token.release(&mut self.out);
        } else {
            self.suspect(now);
            self.relieve(now);
            self.restart_hung(now);
            self.unblock_election(now);
            self.tick_token(now);
        }
        if !std::mem::take(&mut self.failover.wanted) {
            self.failover = FailoverCheck::default();
        } else if let Some(ask) = self.failover.timer.ask(now, &mut self.out) {
            self.out.probe(Probe::Failover { ask });
        }
    }

    /// Whether `remedy` may be applied now. If so, the caller calls [`Supervisor::commit`] before it acts.
    pub(in crate::supervisor) fn permit(&mut self, now: Moment, remedy: &Remedy, needs: Needs) -> bool {
        let stalled = self.disks.stalled(remedy.role()).filter(|_| matches!(remedy, Remedy::Restart { .. }));
        let stalled = stalled.map(|path| Restraint::StalledDisk { path: path.to_owned() });
        let restraint = self.watchdog.restraint(now, remedy.action(), remedy.intervention(), &self.out.policy);
        if let Some(why) = restraint.or(stalled) {
            self.watchdog.withhold(remedy, why, &mut self.out);
            return false;
        }
        match needs {
            Needs::Nothing => true,
            Needs::Token => self.token.request(now, remedy).is_some(),
            Needs::Failover => self.permit_failover(now, remedy),
        }
    }

    fn permit_failover(&mut self, now: Moment, remedy: &Remedy) -> bool {
        let check = &mut self.failover;
        check.wanted = true;
        if let Some(last) = &check.last
            && let Some(denials) = objections(&last.outcome, remedy)
        {
            check.timer.start(last.answered + check.pause);
            if !denials.is_empty() {
                self.watchdog.withhold(remedy, Restraint::NoFailover(denials), &mut self.out);
            }
            return false;
        }
        let Some(held_since) = self.token.request(now, remedy) else { return false };
        let counts = |last: &Checked| last.asked >= held_since && now.since(last.answered) <= FAILOVER_FRESH;
        let is_checked = check.last.as_ref().is_some_and(counts);
        if !is_checked {
            check.timer.schedule_by(now);
        }
        is_checked
    }

    /// Counts `remedy` against the budget, and keeps the token until its service is back.
    pub(in crate::supervisor) fn commit(&mut self, now: Moment, remedy: Remedy) {
        self.watchdog.spend(now, remedy.intervention(), &mut self.out);
        match remedy {
            Remedy::Restart { .. } | Remedy::ReplaceVoter => {
                self.out.say(Notice::Acted { action: remedy.action(), text: format!("kafka-node will now {remedy}") });
            }
            // Their own notices follow.
            Remedy::Fence(_) | Remedy::TakeOut { .. } | Remedy::GoBack { .. } => {}
        }
        if self.token.is_fresh(now) {
            self.token.keep(now, remedy);
        }
    }

    /// When [`Supervisor::watch`] next has something to do by time alone. The polls of a silent JVM and of a stalled
    /// disk wake it often enough for the rest.
    pub(in crate::supervisor) fn wakeup_watch(&self) -> Option<Moment> {
        earliest([
            self.token.wakeup(),
            self.failover.timer.wakeup(),
            self.wakeup_dumps(),
            self.episode.as_ref().and_then(Episode::wakeup),
            self.taken_out.as_ref().and_then(TakenOut::wakeup),
        ])
    }
}
