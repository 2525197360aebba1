//! The controller in the JVM of a combined node. That JVM is started, watched and stopped as a broker; this file adds
//! the probes of its second role.
//!
//! # Invariants
//! - The JVM starts without a quorum, because it has one of the votes.
//! - Only the broker's probes judge the health of the JVM. A controller that is silent or has no quorum makes the node
//!   unready, and restarts nothing.

use crate::model::{Moment, Notice, QuorumAnswer, Role, Roles, RunId, ServiceState, WaitReason};

use super::event::{Probe, ServiceView};
use super::poll_timer::{Poll, PollTimer};
use super::running::LiveRun;
use super::service::{Context, Service, State};

/// What is known of the controller of one run, besides its role in the quorum.
#[derive(Debug)]
pub(super) struct SharedController {
    /// Idle until the process exists.
    pub(super) probe: PollTimer,
    /// When it last responded.
    answered: Option<Moment>,
    /// The last probe got no response.
    silent: bool,
    /// Since when it is not in a quorum; meaningless while it is.
    unready_since: Moment,
    /// It has followed a leader in this run. Until then the broker has no metadata, and does not open its logs. The
    /// probes can miss a short quorum, so a registration or a log recovery of the broker counts as proof too.
    had_quorum: bool,
}

impl SharedController {
    /// `had_quorum`: that may have happened before this supervisor started.
    pub(super) fn new(now: Moment, had_quorum: bool) -> SharedController {
        SharedController { probe: PollTimer::default(), answered: None, silent: true, unready_since: now, had_quorum }
    }
}

impl LiveRun {
    /// Whether the JVM does nothing but wait for its first quorum, or has no broker.
    pub(super) fn only_waits_for_quorum(&self) -> bool {
        if self.held.is_some() {
            return true;
        }
        let waits = |it: &SharedController| !it.silent && !it.had_quorum && self.no_access.is_none();
        self.controller.as_ref().is_some_and(waits) && !self.served() && !self.run.logs_sessions
    }

    pub(super) fn note_recovery(&mut self, is_recovering: bool) {
        self.controller.iter_mut().for_each(|controller| controller.had_quorum |= is_recovering);
    }

    /// Why the controller of a combined JVM does not serve; `None` if it responds.
    pub(super) fn controller_silence(&self, now: Moment) -> Option<WaitReason> {
        let (controller, role) = (self.controller.as_ref().filter(|it| it.silent)?, Role::Controller);
        let silent = |at| WaitReason::MemberSilent { role, since: now.since(at) };
        Some(controller.answered.map_or(WaitReason::MemberStarting { role }, silent))
    }
}

impl Service {
    pub(super) fn is_combined(&self) -> bool {
        self.roles == Roles::COMBINED
    }

    /// Whether the quorum member in this JVM is serving.
    pub(super) fn is_in_quorum(&self) -> bool {
        if self.is_combined() { self.live().is_some_and(|live| live.role.is_some()) } else { self.ready().is_some() }
    }

    /// Sends the probe of the controller if it is due.
    pub(super) fn poll_controller(&mut self, now: Moment, out: &mut Context) {
        let State::Running(live) = &mut self.state else { return };
        if live.controller.as_mut().is_some_and(|controller| controller.probe.poll(now) != Poll::NotDue) {
            out.probe(Probe::QuorumMember { role: Role::Controller, run: live.run.id });
        }
    }

    /// Handles a probe of the controller.
    pub(super) fn handle_controller(&mut self, now: Moment, run: RunId, answer: &QuorumAnswer, out: &mut Context) {
        let Some(live) = self.live_run(run) else { return };
        let (before, responds) = (live.role, live.note_answer(answer));
        let Some(controller) = &mut live.controller else { return };
        controller.silent = !responds;
        controller.answered = if responds { Some(now) } else { controller.answered };
        controller.had_quorum |= live.role.is_some() || live.lacks_vote;
        // One slow response proves little: it counts only if the silence lasts.
        if !responds && controller.answered.is_none_or(|at| now.since(at) >= out.policy.hang_after) {
            live.role = None;
        }
        let member = Role::Controller;
        match (before, live.role) {
            (None, Some(role)) => out.say(Notice::MemberReady { member, role, after: now.since(live.run.born) }),
            (Some(_), None) => {
                controller.unready_since = now;
                let silence = controller.answered.filter(|_| !responds).map(|at| now.since(at));
                out.say(silence.map_or(Notice::QuorumLost { member }, |since| Notice::NotReady {
                    role: member,
                    reason: WaitReason::MemberSilent { role: member, since },
                }));
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
        let unready_since = (live.role.is_none() || !responds).then_some(controller.unready_since);
        controller.probe.schedule(out.policy.next_probe(now, unready_since));
    }

    /// The state of the quorum member in this JVM, as `status --json` shows it.
    pub(super) fn member_word(&self) -> ServiceState {
        match self.live().and_then(|live| live.controller.as_ref()) {
            None => self.word(),
            Some(_) if self.is_in_quorum() => ServiceState::Ready,
            Some(controller) if controller.answered.is_some() => ServiceState::Up,
            Some(_) => ServiceState::Starting,
        }
    }

    /// The controller of a combined JVM as a service of its own, with the process of `broker`.
    pub(super) fn controller_view(&self, broker: &ServiceView) -> Option<ServiceView> {
        self.is_combined().then(|| ServiceView {
            role: Role::Controller,
            state: self.member_word(),
            quorum_role: self.live().and_then(|live| live.role),
            readiness: None,
            ..broker.clone()
        })
    }
}
