//! Makes this node's controller a voter again after its disk was replaced. A dynamic quorum then lists it only as an
//! observer, and keeps the old disk as a voter that never returns. `membership::voters` has the conditions and the
//! requests; this file adds the off switch and the budget.
//!
//! # States and events
//! ```text
//! (a voter) --NotVoter--> checking --Possible, permit--> replacing --Votes--> (a voter)
//!                          ^    | Waits                      | Waits, Failed
//!                          '----'----------------------------'
//! ```
//! No restart token is needed: Kafka makes one change of the voters at a time, and each only removes a dead voter or
//! adds one that has caught up.

use crate::model::{Moment, Notice, Remedy, Role, VoteOutcome, WaitReason};

use super::event::{Action, Probe};
use super::node::Supervisor;
use super::policy::{VOTE_INTERVAL, VOTE_LIMIT};
use super::poll_timer::PollTimer;
use super::watchdog::permit::Needs;

#[derive(Debug, Default)]
pub(super) struct Vote {
    /// Idle while the controller is no observer.
    timer: PollTimer,
    /// `None` before the first answer, and while the voter is being replaced.
    last: Option<VoteOutcome>,
    announced: Option<WaitReason>,
    /// The controller was in the quorum in the last round of decisions.
    voted: bool,
}

impl Vote {
    /// The reason to show while the controller is an observer.
    pub(super) fn reason(&self) -> WaitReason {
        let next = match &self.last {
            None | Some(VoteOutcome::Possible | VoteOutcome::Votes) => "kafka-node makes it a voter".to_owned(),
            Some(VoteOutcome::Waits(reason)) => reason.clone(),
            Some(VoteOutcome::Failed(error)) => format!("kafka-node failed to make it a voter, and retries: {error}"),
        };
        WaitReason::ControllerObserver { next }
    }
}

impl Supervisor {
    /// Sends the check or the replacement that is due.
    pub(super) fn regain_vote(&mut self, now: Moment) {
        // Not after the outcome `Votes`: an addition can take effect after its request has failed or its sender has
        // died.
        let votes = self.jvms.quorum() == Role::Controller && self.jvms.member().is_in_quorum();
        if !std::mem::replace(&mut self.vote.voted, votes) && votes {
            self.out.act(Action::ForgetReplacement);
        }
        if self.is_stopping() || !self.jvms.member().live().is_some_and(|live| live.lacks_vote) {
            // The pause after a failure outlasts a short loss of the leader.
            if self.jvms.member().is_in_quorum() || !matches!(self.vote.last, Some(VoteOutcome::Failed(_))) {
                self.vote.last = None;
                self.vote.timer.stop_after_reply(now);
            }
            return;
        }
        let replace =
            self.vote.last == Some(VoteOutcome::Possible) && self.permit(now, &Remedy::ReplaceVoter, Needs::Nothing);
        self.vote.timer.start(now);
        let Some(ask) = self.vote.timer.ask(now, &mut self.out) else { return };
        self.vote.timer.allow(VOTE_LIMIT);
        if replace {
            self.commit(now, Remedy::ReplaceVoter);
            self.vote.last = None;
        }
        self.out.probe(Probe::Vote { ask, replace });
    }

    pub(super) fn handle_vote(&mut self, now: Moment, ask: u64, outcome: VoteOutcome) {
        let vote = &mut self.vote;
        if !vote.timer.is_answer(ask) {
            return;
        }
        vote.timer.schedule(match &outcome {
            VoteOutcome::Possible if vote.last.as_ref() != Some(&outcome) => now,
            VoteOutcome::Possible | VoteOutcome::Votes | VoteOutcome::Waits(_) => now + VOTE_INTERVAL,
            VoteOutcome::Failed(_) => now + VOTE_LIMIT,
        });
        let is_done = outcome == VoteOutcome::Votes;
        vote.last = Some(outcome);
        let reason = vote.reason();
        if vote.announced.as_ref() != Some(&reason) && !is_done {
            self.out.say(Notice::Waits { role: Role::Controller, reason: reason.clone() });
        }
        vote.announced = (!is_done).then_some(reason);
    }

    /// When [`Supervisor::regain_vote`] next has something to do by time alone.
    pub(super) fn wakeup_vote(&self) -> Option<Moment> {
        self.vote.timer.wakeup().filter(|at| *at > self.last_advance)
    }
}
