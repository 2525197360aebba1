//! The evidence about one machine of another node, from the first probe that it misses until it responds again.
//! `machines` sends the probes and challenges, and acts on the verdict.
//!
//! # States and events
//! ```text
//! Unknown --a challenge is open--> Challenged --the same one is open after the time limit--> Challenged, unanswered
//! Challenged --ZooKeeper fails or is slow--> the time limit starts again
//! Unknown, Challenged --an answer, a supervisor that cannot answer, several machines, the budget--> Exempt
//! any --no presence--> Absent
//! ```
//! `Exempt` and `Absent` are never left for a verdict: the session expires after Kafka's own timeout.

use std::time::Duration;

use crate::model::{ChallengeOutcome, Moment, NotFencedReason, Role, SessionId};

use super::policy::{CHALLENGE_AGAIN, CHALLENGE_PROMPT, MACHINE_LOOKS, OUTAGE_FRESH, OUTAGE_LIMIT, Policy};

#[derive(Debug)]
pub(super) struct Outage {
    /// When the first probe without a reply was sent.
    pub(super) since: Moment,
    /// Probes without a reply, and when the last one ended.
    misses: u32,
    pub(super) missed_at: Moment,
    supervisor: PeerSupervisor,
    next_challenge: Moment,
    /// A majority has confirmed the death that this node publishes.
    pub(super) confirmed: bool,
    /// The only session that this node closes in this outage.
    pub(super) session: Option<SessionId>,
    /// With KRaft: `fetches` has not judged this outage yet.
    pub(super) lacks_verdict: bool,
}

/// What is known about the supervisor on the machine.
#[derive(Debug)]
enum PeerSupervisor {
    /// No challenge has been delivered.
    Unknown,
    /// The challenge `number` has been open `since` then, while ZooKeeper worked.
    Challenged {
        number: i64,
        since: Option<Moment>,
        /// When the last request was sent that found the challenge open after its time limit.
        unanswered: Option<Moment>,
    },
    /// It has a presence, and the machine is not fenced. Contains the reason until that is logged.
    Exempt(Option<NotFencedReason>),
    /// There is none to challenge: it has no presence in ZooKeeper, or the cluster has no ZooKeeper.
    Absent,
}

impl Outage {
    pub(super) fn new(since: Moment, policy: &Policy) -> Outage {
        let supervisor =
            if policy.quorum == Role::ZooKeeper { PeerSupervisor::Unknown } else { PeerSupervisor::Absent };
        Outage {
            since,
            misses: 0,
            missed_at: since,
            supervisor,
            next_challenge: since,
            confirmed: false,
            session: None,
            lacks_verdict: policy.judges_fetches(),
        }
    }

    pub(super) fn note_miss(&mut self, now: Moment) {
        (self.misses, self.missed_at) = (self.misses.saturating_add(1), now);
    }

    /// Handles the result of a challenge that was `sent` then. The supervisor has `limit` for its answer.
    pub(super) fn note_challenge(&mut self, sent: Moment, now: Moment, outcome: ChallengeOutcome, limit: Duration) {
        // After an election or a lost connection the other supervisor must reconnect too, and gets its time again.
        let is_prompt = now.since(sent) <= CHALLENGE_PROMPT;
        match (outcome, &mut self.supervisor) {
            (ChallengeOutcome::Absent, _) => self.supervisor = PeerSupervisor::Absent,
            (_, PeerSupervisor::Exempt(_) | PeerSupervisor::Absent)
            | (ChallengeOutcome::Undelivered, PeerSupervisor::Unknown) => {}
            (ChallengeOutcome::Unsupported, _) => self.exempt(NotFencedReason::SupervisorUnsupported),
            (ChallengeOutcome::Undelivered, PeerSupervisor::Challenged { since, unanswered, .. }) => {
                (*since, *unanswered) = (None, None);
            }
            (ChallengeOutcome::Open(number), PeerSupervisor::Unknown) => {
                self.supervisor = PeerSupervisor::Challenged { number, since: Some(now), unanswered: None };
            }
            (ChallengeOutcome::Open(open), PeerSupervisor::Challenged { number, .. }) if open != *number => {
                self.exempt(NotFencedReason::SupervisorAnswers);
            }
            (ChallengeOutcome::Open(_), PeerSupervisor::Challenged { since, unanswered, .. }) => {
                let began = since.filter(|_| is_prompt).unwrap_or(now);
                *since = Some(began);
                // The reply shows the challenge as it was when the request was sent, or later. So only a request that
                // was sent after the limit proves that the other supervisor has missed it.
                let has_missed_limit = began + limit <= sent;
                *unanswered = has_missed_limit.then_some(sent);
            }
        }
        // Without a verdict to come, a challenge only shows whether the presence still exists.
        self.next_challenge = if self.is_open(now) { now } else { now + CHALLENGE_AGAIN };
    }

    /// Rules out a verdict for the rest of this outage. The first reason counts.
    pub(super) fn exempt(&mut self, reason: NotFencedReason) {
        if matches!(self.supervisor, PeerSupervisor::Unknown | PeerSupervisor::Challenged { .. }) {
            self.supervisor = PeerSupervisor::Exempt(Some(reason));
        }
    }

    /// Why the machine is exempt, once. There is nothing to explain if it was found dead before.
    pub(super) fn take_announcement(&mut self) -> Option<NotFencedReason> {
        let PeerSupervisor::Exempt(reason) = &mut self.supervisor else { return None };
        reason.take().filter(|_| self.session.is_none())
    }

    /// When to challenge the supervisor next; `None` if it has no presence.
    pub(super) fn challenge_due(&self) -> Option<Moment> {
        (!self.is_absent()).then_some(self.next_challenge)
    }

    pub(super) fn is_silent(&self) -> bool {
        self.misses >= MACHINE_LOOKS
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self.supervisor, PeerSupervisor::Absent)
    }

    /// The machine is silent, and its supervisor had a presence at the last challenge.
    pub(super) fn is_silent_and_present(&self) -> bool {
        self.is_silent() && matches!(self.supervisor, PeerSupervisor::Challenged { .. } | PeerSupervisor::Exempt(_))
    }

    /// Whether the next probe decides something, and is therefore sent without a pause.
    pub(super) fn is_urgent(&self, now: Moment) -> bool {
        self.is_open(now) || self.awaits_report(now) || (!self.is_silent() && self.is_recent(now))
    }

    /// Whether a report of the active KRaft controller may still lead to a verdict.
    pub(super) fn awaits_report(&self, now: Moment) -> bool {
        self.lacks_verdict && self.is_recent(now)
    }

    pub(super) fn is_recent(&self, now: Moment) -> bool {
        now.since(self.since) < OUTAGE_LIMIT
    }

    /// Whether both the kernel and the supervisor have failed to respond, by recent evidence.
    pub(super) fn proves_death(&self, now: Moment) -> bool {
        let PeerSupervisor::Challenged { unanswered: Some(unanswered), .. } = self.supervisor else { return false };
        self.is_silent() && self.is_open(now) && now.since(unanswered.min(self.missed_at)) <= OUTAGE_FRESH
    }

    /// Whether there may still be a verdict.
    fn is_open(&self, now: Moment) -> bool {
        matches!(self.supervisor, PeerSupervisor::Unknown | PeerSupervisor::Challenged { .. }) && self.is_recent(now)
    }
}
