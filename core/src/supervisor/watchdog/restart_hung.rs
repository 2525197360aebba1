//! Restarts a hung JVM: a thread dump, SIGTERM, the normal grace period, then an ordinary start. `health` finds the
//! hang, and `permit` allows each step.
//!
//! # States and events of a hang
//! ```text
//! (Healthy) --Hung--> Announced --quorum, permit--> Dumped --DUMP_TIME, permit--> the service is Stopping
//!     ^                   |                           |
//!     +---- the JVM responds or makes progress again -'
//! ```
//! # Invariants
//! - A hung broker is never stopped while there is no quorum. A combined JVM follows the rules of a quorum member too,
//!   with their exception.
//! - A broker is restarted only if other brokers can take over, or if it serves no partition anyway: it has been
//!   unregistered for minutes, or silent without any progress for `slow_after`, longer than Kafka and its clients wait.
//! - A quorum member that still serves is restarted only if the others are a majority without it.
//! - A hung JVM is never stopped without the token, with one exception: a quorum member that has been silent without
//!   any progress for `slow_after` while no other member is serving. Then no quorum can grant a token.
//! - Only a frozen process gets SIGKILL at once, because it cannot handle SIGTERM or SIGQUIT.

use crate::model::{HangKind, Moment, Notice, Remedy, Role, SignalReason, WaitReason};
use crate::supervisor::event::Action;
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::{DUMP_TIME, UNREGISTERED_PATIENCE};
use crate::supervisor::service::{Context, Service, State};

use super::health::{Hang, Verdict};
use super::permit::Needs;

impl Supervisor {
    /// Checks the services, and restarts a hung one as far as permitted.
    pub(in crate::supervisor) fn restart_hung(&mut self, now: Moment) {
        for role in [Role::Kafka, self.jvms.quorum(), self.jvms.other_quorum()] {
            if self.jvms[role].role() != role {
                continue;
            }
            let (service, out) = self.service_mut(role);
            let Some((kind, hang)) = service.note_verdict(now, out) else { continue };
            let remedy = Remedy::Restart { role, kind };
            if !self.restart_needs(now, role, kind).is_some_and(|needs| self.permit(now, &remedy, needs)) {
                continue;
            }
            let needs_dump = !kind.works() && !matches!(kind, HangKind::Frozen { .. });
            match hang {
                Hang::Announced if needs_dump => {
                    let (service, out) = self.service_mut(role);
                    service.dump(now, out);
                }
                Hang::Dumped(at) if needs_dump && now.since(at) < DUMP_TIME => {}
                Hang::Announced | Hang::Dumped(_) => {
                    self.commit(now, remedy);
                    let (service, out) = self.service_mut(role);
                    service.stop_hung(now, kind, out);
                }
            }
        }
    }

    /// What the restart of this hung service needs; `None` if it must wait for a quorum.
    fn restart_needs(&self, now: Moment, role: Role, kind: HangKind) -> Option<Needs> {
        let service = &self.jvms[role];
        let is_useless = service.live()?.health.inert(now, self.out.late) >= self.out.policy.slow_after;
        if role == Role::Kafka {
            // A KRaft broker's own metadata may be outdated, and the cluster may still count on it.
            let patience = self.out.policy.slow_after * UNREGISTERED_PATIENCE;
            let leads_nothing = kind == HangKind::ShutdownAnnounced
                || matches!(kind, HangKind::Unregistered { since } if since >= patience);
            let needs = if is_useless || leads_nothing { Needs::Token } else { Needs::Failover };
            return match (service.is_combined(), service.is_in_quorum()) {
                (false, _) => self.quorum(now).then_some(needs),
                (true, true) => self.others_are_a_majority(now).then_some(needs),
                (true, false) if self.others_serve(now) => Some(needs),
                (true, false) => (is_useless && self.no_other_serves(now)).then_some(Needs::Nothing),
            };
        }
        match (role == self.jvms.quorum(), service.ready()) {
            // Nothing is known about the quorum of the other member. The broker's quorum grants the token.
            (false, None) => self.quorum(now).then_some(Needs::Token),
            (false, Some(_)) => None,
            (true, Some(_)) => self.others_are_a_majority(now).then_some(Needs::Token),
            (true, None) if self.others_serve(now) => Some(Needs::Token),
            (true, None) => (is_useless && self.no_other_serves(now)).then_some(Needs::Nothing),
        }
    }

    /// Why a hung or slow service is not restarted yet; `None` if the service is healthy.
    pub(in crate::supervisor) fn hang_reason(&self, now: Moment, role: Role) -> Option<WaitReason> {
        let service = &self.jvms[role];
        match (service.verdict(now, &self.out), service.hang()) {
            (Verdict::Hung(kind), Some(_)) if self.restart_needs(now, role, kind).is_none() => {
                Some(WaitReason::HungWithoutQuorum { role: self.jvms.quorum(), kind })
            }
            (Verdict::Hung(kind), Some(Hang::Announced)) if !self.token.is_fresh(now) => {
                Some(WaitReason::RestartToken { kind, holder: self.token.holder.clone() })
            }
            (verdict, _) => verdict.reason(),
        }
    }

    /// When the time for a thread dump is over.
    pub(in crate::supervisor) fn wakeup_dumps(&self) -> Option<Moment> {
        let over = |service: &Service| match service.hang()? {
            Hang::Announced => None,
            Hang::Dumped(at) => Some(at + DUMP_TIME).filter(|at| *at > self.last_advance),
        };
        self.jvms.iter().filter_map(over).min()
    }
}

impl Service {
    /// Announces the beginning and the end of a hang. Returns the current one.
    fn note_verdict(&mut self, now: Moment, out: &mut Context) -> Option<(HangKind, Hang)> {
        let (role, verdict) = (self.role(), self.verdict(now, out));
        let State::Running(live) = &mut self.state else { return None };
        let run = live.run.id;
        let Verdict::Hung(kind) = verdict else {
            if live.hang.take().is_some() {
                out.say(Notice::HangPassed { role, run });
            }
            return None;
        };
        if live.hang.is_none() {
            out.say(Notice::Hangs { role, run, kind });
        }
        Some((kind, *live.hang.get_or_insert(Hang::Announced)))
    }

    fn dump(&mut self, now: Moment, out: &mut Context) {
        let State::Running(live) = &mut self.state else { return };
        let (role, run) = (self.roles.name(), live.run.id);
        live.hang = Some(Hang::Dumped(now));
        out.say(Notice::Dumps { role, run });
        out.act(Action::Dump { role, run });
    }

    fn stop_hung(&mut self, now: Moment, kind: HangKind, out: &mut Context) {
        let grace = if self.roles.kafka { out.policy.grace } else { out.policy.zookeeper_grace() };
        if matches!(kind, HangKind::Frozen { .. }) {
            self.kill_frozen(now, kind, out);
        } else {
            self.terminate(now, SignalReason::Health(kind), grace, out);
        }
    }

    /// The phase of the restart of the hung run; `None` if the run is not hung.
    pub(in crate::supervisor) fn hang(&self) -> Option<Hang> {
        self.live()?.hang
    }
}
