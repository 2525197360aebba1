//! Restarts a hung JVM: a thread dump, SIGTERM, SIGKILL, then an ordinary start. That needs a quorum and the restart token, which one node of the
//! cluster holds at a time. Even before that, an unresponsive broker loses its ZooKeeper session ([`Suspicion`]). `Supervisor::advance` calls both.
//!
//! # States and events of a hang
//! ```text
//! (Healthy) --Hung--> Announced --quorum, token Held--> Dumped --DUMP_TIME, token Held again--> the service is Stopping
//!     ^                   |                              |
//!     +---- the JVM responds again: announced, and the token is released
//! ```
//! # Invariants
//! - A hung broker is never stopped while there is no quorum.
//! - A hung JVM is never stopped without the token, with one exception: a ZooKeeper server that is hung and has not responded for `slow_after` while
//!   no other server is serving. Then no quorum can grant a token, and the server is of no use to any client.
//! - A frozen process gets SIGKILL at once, because it cannot handle SIGTERM or SIGQUIT.
//! - Once the node stops, hung JVMs are left to the stop, which has its own signals and timeouts.

use crate::model::{
    FencedBroker, GateOutcome, HangKind, Intervention, Moment, Notice, Remedy, Role, RunId, SignalReason, TokenOutcome,
    WaitReason,
};

use super::event::{Action, Probe};
use super::health::{Hang, Verdict};
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::{
    DUMP_TIME, GATE_INTERVAL, HEALTH_GRACE, HEALTH_GRACE_ANSWERING, LATE_TOLERANCE, SUSPECT_AFTER, SUSPECT_UNANSWERED,
    TOKEN_AGAIN, TOKEN_FRESH, TOKEN_LIMIT,
};
use super::poll_timer::{PollTimer, earliest};
use super::service::{Context, Level, Service, State};

/// Whether a hung JVM may be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartPermission {
    /// Only with the restart token, which the node must acquire first.
    Token,
    /// Yes: no quorum can grant a token, and none is needed.
    Granted,
    /// No: there is no quorum.
    Withheld,
}

impl Supervisor {
    /// Checks the services, and restarts a hung one as far as permitted.
    pub(super) fn restart_hung(&mut self, now: Moment) {
        if self.leaving.stop().is_some() {
            self.token.release(&mut self.out);
            return;
        }
        for role in [Role::Kafka, self.member.role, self.other_member.role] {
            let (verdict, permission) = self.judge_service(now, role);
            let (action, was_running) = (Intervention::Restart(role), self.service(role).live().is_some());
            if let (Verdict::Hung(kind), Some(why)) = (verdict, self.watchdog.restraint(now, action, &self.out.policy))
            {
                self.watchdog.withhold(&Remedy::Restart { role, kind }, why, &mut self.out);
                continue;
            }
            let service = match role {
                Role::Kafka => &mut self.kafka,
                role if role == self.other_member.role => &mut self.other_member,
                Role::ZooKeeper | Role::Controller => &mut self.member,
            };
            service.restart_hung(now, verdict, permission, &mut self.token, &mut self.out);
            if was_running && service.live().is_none() {
                self.watchdog.spend(now, action, &mut self.out);
            }
        }
        self.release_token_if_done(now);
        self.token.tick(now, &mut self.out);
    }

    /// Whether a service is hung, and whether it may be restarted.
    fn judge_service(&self, now: Moment, role: Role) -> (Verdict, RestartPermission) {
        let service = self.service(role);
        let silent =
            service.live().filter(|live| live.health.unanswered).map(|live| live.health.silent(now, self.out.late));
        let permission = match role {
            // Nothing is known about the quorum of the other member. The broker's quorum grants the token.
            role if (role == Role::Kafka || role == self.other_member.role) && self.quorum(now) => {
                RestartPermission::Token
            }
            role if role == Role::Kafka || role == self.other_member.role => RestartPermission::Withheld,
            Role::ZooKeeper | Role::Controller if self.others_serve(now) => RestartPermission::Token,
            Role::ZooKeeper | Role::Controller
                if self.no_other_serves(now) && silent >= Some(self.out.policy.slow_after) =>
            {
                RestartPermission::Granted
            }
            // The server reports a role, so the quorum that it is in can grant the token.
            Role::ZooKeeper | Role::Controller if service.ready().is_some() => RestartPermission::Token,
            Role::Kafka | Role::ZooKeeper | Role::Controller => RestartPermission::Withheld,
        };
        (service.verdict(now, &self.out), permission)
    }

    /// Releases the token once its service is ready or no longer hung, or after [`TOKEN_LIMIT`], so that other nodes can acquire it.
    fn release_token_if_done(&mut self, now: Moment) {
        let Some((role, _)) = self.token.needed_by else { return };
        let service = self.service(role);
        let hangs = service.hang().is_some() || (role == Role::Kafka && self.suspicion.is_some());
        let idle = !hangs && (service.ready().is_some() || self.token.since.is_none());
        if idle || self.token.since.is_some_and(|since| now.since(since) >= TOKEN_LIMIT) {
            self.token.release(&mut self.out);
        }
    }

    /// Why a hung or slow service is not restarted yet; `None` if the service is healthy.
    pub(super) fn hang_reason(&self, now: Moment, role: Role) -> Option<WaitReason> {
        let (verdict, permission) = self.judge_service(now, role);
        match (verdict, self.service(role).hang()) {
            (Verdict::Hung(kind), Some(_)) if permission == RestartPermission::Withheld => {
                Some(WaitReason::HungWithoutQuorum { role: self.member.role, kind })
            }
            (Verdict::Hung(kind), Some(Hang::Announced)) if !self.token.is_held_for(now, role) => {
                Some(WaitReason::RestartToken { kind, holder: self.token.holder.clone() })
            }
            (verdict, _) => verdict.reason(),
        }
    }

    /// When [`Supervisor::restart_hung`] next has something to do by time alone.
    pub(super) fn wakeup_restarts(&self) -> Option<Moment> {
        let dumped = |service: &Service| match service.hang()? {
            Hang::Announced => None,
            Hang::Dumped(at) => Some(at + DUMP_TIME).filter(|at| *at > self.last_advance),
        };
        let overdue = self.token.since.map(|since| since + TOKEN_LIMIT);
        earliest([
            self.token.timer.wakeup(),
            overdue,
            dumped(&self.kafka),
            dumped(&self.member),
            dumped(&self.other_member),
        ])
    }
}

impl Service {
    fn restart_hung(
        &mut self,
        now: Moment,
        verdict: Verdict,
        permission: RestartPermission,
        token: &mut Token,
        out: &mut Context,
    ) {
        let role = self.role;
        let State::Running(live) = &mut self.state else { return };
        let run = live.run.id;
        let Verdict::Hung(kind) = verdict else {
            if live.hang.take().is_some() {
                out.say(Notice::HangPassed { role, run });
            }
            return;
        };
        if live.hang.is_none() {
            out.say(Notice::Hangs { role, run, kind });
        }
        let hang = *live.hang.get_or_insert(Hang::Announced);
        if permission == RestartPermission::Token {
            token.request(now, role, kind);
        }
        if permission == RestartPermission::Withheld
            || (permission == RestartPermission::Token && !token.is_held_for(now, role))
        {
            return;
        }
        match (kind, hang) {
            (HangKind::Frozen { .. }, _) => self.kill_frozen(now, kind, out),
            // The broker responds and can close its logs. It may already be doing so, after a SIGTERM from an earlier kafka-node.
            (HangKind::ShutdownAnnounced | HangKind::IsrFrozen, _) => {
                self.terminate(now, SignalReason::Health(kind), out.policy.grace, out);
            }
            (_, Hang::Announced) => {
                live.hang = Some(Hang::Dumped(now));
                out.say(Notice::Dumps { role, run });
                out.act(Action::Dump { role, run });
            }
            (_, Hang::Dumped(at)) if now.since(at) < DUMP_TIME => {}
            (_, Hang::Dumped(_)) => {
                let answers = matches!(kind, HangKind::Unregistered { .. });
                let grace = if answers { HEALTH_GRACE_ANSWERING } else { HEALTH_GRACE };
                self.terminate(now, SignalReason::Health(kind), grace, out);
            }
        }
    }

    /// The phase of the restart of the hung run; `None` if the run is not hung.
    pub(super) fn hang(&self) -> Option<Hang> {
        self.live()?.hang
    }
}

/// The cluster's restart token, as this supervisor sees it. A node restarts a hung JVM only while it holds the token, so that a common cause never
/// makes two nodes stop their JVMs at the same time. A crash needs no token: a crashed JVM is restarted at once.
///
/// # Invariants
/// - A hung JVM is stopped only after the answer `Held` to a request sent at most [`TOKEN_FRESH`] ago: the session that holds the token was alive
///   then, and survives for longer than that.
/// - A node that requested the token releases it, even if no answer said that the node acquired it.
/// - The token is released when the restarted service is ready, when the hang passes without a restart, and after [`TOKEN_LIMIT`]: a node that cannot
///   start must not keep other nodes from restarting their hung JVMs.
#[derive(Debug, Default)]
pub(super) struct Token {
    /// The hung service that needs the token; `None` if there is none.
    needed_by: Option<(Role, HangKind)>,
    timer: PollTimer,
    /// When the last request that was answered with `Held` was sent.
    held: Option<Moment>,
    /// Since when this node holds the token.
    since: Option<Moment>,
    /// This node requested the token, so it may hold it: a request that reported a failure may have succeeded. In KRaft mode the token expires by the
    /// clock, so another node may have acquired it since.
    may_hold: bool,
    /// Which node holds the token instead, or why the request failed; `None` before an answer.
    holder: Option<Result<String, String>>,
}

impl Token {
    /// Requests the token, or checks that this node still holds it, because `role` is hung. Does nothing while this node's other service needs the
    /// token.
    fn request(&mut self, now: Moment, role: Role, kind: HangKind) {
        if self.needed_by.is_some_and(|(service, _)| service != role) {
            return;
        }
        self.needed_by = Some((role, kind));
        if !self.is_held_for(now, role) {
            self.timer.start(now);
        }
    }

    /// This node holds the token for `role`, by an answer that is recent enough to act on.
    fn is_held_for(&self, now: Moment, role: Role) -> bool {
        self.needed_by.is_some_and(|(service, _)| service == role)
            && self.held.is_some_and(|asked| now.since(asked) <= TOKEN_FRESH)
    }

    /// Releases the token, if this node may hold it.
    fn release(&mut self, out: &mut Context) {
        if self.may_hold {
            out.act(Action::ReleaseToken);
        }
        if self.since.is_some() {
            out.say(Notice::TokenReleased);
        }
        *self = Token::default();
    }

    fn tick(&mut self, now: Moment, out: &mut Context) {
        let Some((role, kind)) = self.needed_by else { return };
        if let Some(ask) = self.timer.ask(now, out) {
            self.may_hold = true;
            out.probe(Probe::Token { ask, role, kind });
        }
    }

    /// Handles the answer to a request for the token.
    pub(super) fn handle(&mut self, now: Moment, ask: u64, outcome: TokenOutcome, out: &mut Context) {
        let Some(asked) = self.timer.sent_at().filter(|_| self.timer.is_answer(ask)) else { return };
        self.timer.schedule(now + TOKEN_AGAIN);
        match outcome {
            TokenOutcome::Held => {
                if self.since.is_none() {
                    self.since = Some(now);
                    out.say(Notice::TokenAcquired);
                }
                (self.held, self.holder) = (Some(asked), None);
                self.timer.stop();
            }
            TokenOutcome::Taken(holder) => (self.held, self.since, self.holder) = (None, None, Some(Ok(holder))),
            TokenOutcome::Unreadable(reason) => (self.held, self.holder) = (None, Some(Err(reason))),
        }
    }
}

/// Denials of the gate (the safety check) that forbid closing the session of an unresponsive broker: replicas on other nodes could not take over. The
/// gate's other denials concern a node that stops together with its ZooKeeper, or ask for a quiet period before planned maintenance.
const REPLICA_DENIALS: [&str; 6] =
    ["view-unread", "brokers-missing", "offline", "under-replicated", "under-min-isr", "reassigning"];

/// A running broker that does not respond loses its leaderships before it counts as hung: its ZooKeeper session is closed, so that other brokers take
/// over its partitions. The decision to restart it (`restart_hung`) may take longer. A broker that responds again, for example after a long garbage
/// collection, registers again automatically.
///
/// # States and events
/// ```text
/// none --(silent for SUSPECT_AFTER, quorum)--> token --Held--> gate --Allowed--> its session is closed, once
///   ^                                            ^--Taken--'     '--Denied--> asked again
///   '---- a response, or another run
/// ```
/// # Invariants
/// - One broker of the cluster at a time: the node that closes the session holds the restart token, by a recent answer.
/// - Never if the cluster cannot do without the broker: the node asks the gate first.
/// - Silence during which the supervisor itself was not scheduled does not count.
#[derive(Debug)]
pub(super) struct Suspicion {
    run: RunId,
    /// Polls the gate; idle once the session is queued for closing.
    gate: PollTimer,
}

impl Supervisor {
    /// Closes the session of an unresponsive broker once the token and the gate allow it.
    pub(super) fn suspect(&mut self, now: Moment) {
        // In KRaft mode a controller fences a broker that is silent for 5 s.
        let may_fence = self.member.role == Role::ZooKeeper && self.quorum(now);
        let Some(run) = self.silent_broker(now).filter(|_| may_fence) else {
            if let Some(Suspicion { run, .. }) = self.suspicion.take() {
                self.fencing.cancel(&FencedBroker::Hung(run), &mut self.out);
            }
            return;
        };
        let suspicion = self.suspicion.get_or_insert(Suspicion { run, gate: PollTimer::due(now) });
        if suspicion.gate.is_idle() {
            return;
        }
        if let Some(why) = self.watchdog.restraint(now, Intervention::Fence, &self.out.policy) {
            suspicion.gate.schedule(now);
            return self.watchdog.withhold(&Remedy::Fence(FencedBroker::Hung(run)), why, &mut self.out);
        }
        self.token.request(now, Role::Kafka, HangKind::Unresponsive { silent: SUSPECT_AFTER });
        if !self.token.is_held_for(now, Role::Kafka) {
            return;
        }
        if let Some(ask) = suspicion.gate.ask(now, &mut self.out) {
            self.out.probe(Probe::Gate { ask, powers_off: false });
        }
    }

    /// Handles the gate's answer about the unresponsive broker, and ignores answers to other requests.
    pub(super) fn handle_fencing_check(&mut self, now: Moment, ask: u64, outcome: &GateOutcome) {
        let session = self.session();
        let Some(suspicion) = self.suspicion.as_mut().filter(|suspicion| suspicion.gate.is_answer(ask)) else { return };
        let replaceable = match outcome {
            GateOutcome::Allowed(_) => true,
            GateOutcome::Denied(denials) => {
                !denials.iter().any(|message| REPLICA_DENIALS.contains(&message.code.as_str()))
            }
        };
        match session.filter(|_| replaceable) {
            Some(session) if self.token.is_held_for(now, Role::Kafka) => {
                self.watchdog.spend(now, Intervention::Fence, &mut self.out);
                self.fencing.add(now, FencedBroker::Hung(suspicion.run), session);
                suspicion.gate.stop();
            }
            Some(_) => suspicion.gate.schedule(now), // the token must be confirmed again first
            None => suspicion.gate.schedule(now + GATE_INTERVAL),
        }
    }

    /// The run of a broker that was ready before but no longer responds: a probe failed, or has waited for [`SUSPECT_UNANSWERED`].
    pub(super) fn silent_broker(&self, now: Moment) -> Option<RunId> {
        let live = self.kafka.live().filter(|live| live.served() && live.level != Level::Starting)?;
        let (health, late) = (&live.health, self.out.late);
        let asked = live.probe.sent_at().is_some_and(|asked| now.since(asked) >= SUSPECT_UNANSWERED);
        let silent = health.silent(now, late) >= SUSPECT_AFTER && (asked || health.unanswered);
        let supervisor_on_time = health.slept(late) < LATE_TOLERANCE;
        let stays = matches!(self.leaving, Leaving::Staying | Leaving::Step(_));
        (silent && supervisor_on_time && stays).then_some(live.run.id)
    }

    /// When [`Supervisor::suspect`] next has something to do by time alone.
    pub(super) fn wakeup_suspicion(&self) -> Option<Moment> {
        let at = match &self.suspicion {
            Some(suspicion) => suspicion.gate.wakeup()?,
            None => {
                let live = self.kafka.live().filter(|live| live.served())?;
                (live.probe.sent_at()? + SUSPECT_UNANSWERED).max(live.health.answered + SUSPECT_AFTER)
            }
        };
        Some(at).filter(|at| *at > self.last_advance)
    }
}
