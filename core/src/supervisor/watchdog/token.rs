//! The cluster's restart token, as this supervisor sees it. A node fences or restarts a running JVM only while it holds
//! the token, so that a common cause never makes two nodes act at the same time. A crash needs no token.
//!
//! # Invariants
//! - A node acts only after the answer `Held` to a request sent at most [`TOKEN_FRESH`] ago: the session that holds the
//!   token was alive then, and survives for longer than that.
//! - A node that requested the token releases it, even if no answer said that the node acquired it.
//! - After an action the token is kept until the service is ready and in sync again. It is released sooner only if the
//!   service has come no closer to that for [`TOKEN_LIMIT`]: a node that cannot start must not block the others.

use std::time::Duration;

use crate::model::{Moment, Notice, Remedy, Role, TokenOutcome};
use crate::supervisor::event::{Action, Probe};
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::{TOKEN_AGAIN, TOKEN_FRESH, TOKEN_LIMIT, TOKEN_RENEW};
use crate::supervisor::poll_timer::{PollTimer, earliest};
use crate::supervisor::running::LiveRun;
use crate::supervisor::service::Context;

#[derive(Debug, Default)]
pub(in crate::supervisor) struct Token {
    /// What the current round of decisions needs the token for.
    wanted: Option<Remedy>,
    /// The actions whose services are not back yet.
    kept: Vec<Kept>,
    timer: PollTimer,
    /// When the last request that was answered with `Held` was sent.
    confirmed: Option<Moment>,
    /// Since when every answer has been `Held`.
    since: Option<Moment>,
    /// This node requested the token, so it may hold it: a request that reported a failure may have succeeded.
    may_hold: bool,
    announced: bool,
    /// Which node holds the token instead, or why the request failed; `None` before an answer.
    pub(in crate::supervisor) holder: Option<Result<String, String>>,
}

#[derive(Debug)]
struct Kept {
    remedy: Remedy,
    /// When the service last came closer to being in sync.
    progressed: Moment,
    /// The lowest number of replicas that were behind so far.
    behind: u32,
}

impl Token {
    /// Requests the token, or checks that this node still holds it. Returns since when this node holds it, if that is
    /// certain enough to act on.
    pub(in crate::supervisor) fn request(&mut self, now: Moment, remedy: &Remedy) -> Option<Moment> {
        self.wanted.get_or_insert_with(|| remedy.clone());
        if !self.is_fresh(now) {
            self.timer.start(now);
        }
        self.since.filter(|_| self.is_fresh(now))
    }

    pub(in crate::supervisor) fn is_fresh(&self, now: Moment) -> bool {
        self.confirmed.is_some_and(|asked| now.since(asked) <= TOKEN_FRESH)
    }

    /// Keeps the token until the service of `remedy` is back.
    pub(in crate::supervisor) fn keep(&mut self, now: Moment, remedy: Remedy) {
        self.kept.retain(|kept| kept.remedy.role() != remedy.role());
        self.kept.push(Kept { remedy, progressed: now, behind: u32::MAX });
    }

    /// Releases the token, if this node may hold it.
    pub(in crate::supervisor) fn release(&mut self, out: &mut Context) {
        if self.may_hold {
            out.act(Action::ReleaseToken);
        }
        if self.announced {
            out.say(Notice::TokenReleased);
        }
        *self = Token::default();
    }

    /// Handles the answer to a request for the token. If it is not `Held`, the request is repeated after `again`.
    pub(in crate::supervisor) fn handle(
        &mut self,
        now: Moment,
        ask: u64,
        outcome: TokenOutcome,
        again: Option<Duration>,
        out: &mut Context,
    ) {
        let Some(asked) = self.timer.sent_at().filter(|_| self.timer.is_answer(ask)) else { return };
        self.timer.schedule(now + again.unwrap_or(TOKEN_AGAIN));
        match outcome {
            TokenOutcome::Held => {
                if !std::mem::replace(&mut self.announced, true) {
                    out.say(Notice::TokenAcquired);
                }
                (self.confirmed, self.since, self.holder) = (Some(asked), self.since.or(Some(now)), None);
                self.timer.stop();
            }
            TokenOutcome::Taken(holder) => {
                (self.confirmed, self.since, self.holder) = (None, None, Some(Ok(holder)));
                self.kept.clear();
            }
            TokenOutcome::Unreadable(reason) => {
                (self.confirmed, self.since, self.holder) = (None, None, Some(Err(reason)))
            }
        }
    }

    pub(in crate::supervisor) fn wakeup(&self) -> Option<Moment> {
        earliest([self.timer.wakeup(), self.kept.iter().map(|kept| kept.progressed + TOKEN_LIMIT).min()])
    }
}

impl Supervisor {
    /// Ends a round of decisions: sends the request that is due, or releases the token if nothing needs it any more.
    pub(in crate::supervisor) fn tick_token(&mut self, now: Moment) {
        let mut kept = std::mem::take(&mut self.token.kept);
        kept.retain_mut(|kept| self.is_coming_back(now, kept));
        let token = &mut self.token;
        token.kept = kept;
        let Some(remedy) = token.wanted.take().or_else(|| Some(token.kept.first()?.remedy.clone())) else {
            return token.release(&mut self.out);
        };
        if self.jvms.quorum() == Role::Controller && token.confirmed.is_some_and(|at| now.since(at) >= TOKEN_RENEW) {
            token.timer.start(now);
        }
        if let Some(ask) = token.timer.ask(now, &mut self.out) {
            token.may_hold = true;
            self.out.probe(Probe::Token { ask, remedy });
        }
    }

    /// Whether the service is not back yet, but on its way.
    fn is_coming_back(&self, now: Moment, kept: &mut Kept) -> bool {
        let role = kept.remedy.role();
        // It may be out for days. The failover checks of the others see that.
        if role == Role::Kafka && self.is_kept_out() {
            return false;
        }
        let service = &self.jvms[role];
        let is_in_sync = |live: &LiveRun| live.is_in_sync() && self.suspicion.is_none();
        if service.ready().is_some_and(|live| role != Role::Kafka || is_in_sync(live)) {
            return false;
        }
        if let Some(live) = service.live() {
            // Not any activity of a starting JVM: one that crashes at each start shows that too.
            if live.watch.recovering() && !live.served() {
                kept.progressed = kept.progressed.max(live.watch.last);
            }
            if let Some(behind) = live.behind().filter(|behind| *behind < kept.behind) {
                (kept.behind, kept.progressed) = (behind, now);
            }
        }
        now.since(kept.progressed) < TOKEN_LIMIT
    }
}
