//! The part of the loop that passes the wishes of operators to the supervisor: requests from the control socket, and
//! the switches of the watchdog.

use crate::model::{Denial, SafetyOutcome, StopCause};
use crate::report::ask::ControlRequest;
use crate::supervisor::Event;

use super::Node;

impl Node {
    /// Tells the supervisor if a switch of the watchdog has changed or expired.
    pub(super) fn follow_switches(&mut self) {
        if let Some(event) = self.watchdog.poll() {
            self.supervisor.handle_event(self.reporter.clock.now(), event);
        }
    }

    /// Answers a request from the control socket. The client may have disconnected.
    pub(super) fn answer(&mut self, request: ControlRequest) {
        match request {
            ControlRequest::Status(answer) => self.report(self.view(self.reporter.clock.now()), answer),
            ControlRequest::Metrics(answer) => {
                let view = self.view(self.reporter.clock.now());
                if !self.supervisor.is_stopping() {
                    self.safety.refresh(&view, self.plan.config.nodes.len(), &self.reporter.child);
                }
                self.report(view, answer);
            }
            ControlRequest::LastHour(answer) => drop(answer.send(self.reporter.hour.clone())),
            ControlRequest::Stop { now, uid, answer } => {
                let cause = StopCause::Command { uid };
                let stop_twice = now && !self.supervisor.is_stopping();
                self.handle_event(Event::Stop { cause });
                if stop_twice {
                    self.handle_event(Event::Stop { cause });
                }
                let _ = answer.send(());
            }
            ControlRequest::RestartZooKeeper(answer) => {
                self.handle_event(Event::RestartZooKeeper);
                let _ = answer.send(());
            }
            ControlRequest::RestartMember(answer) => {
                self.handle_event(Event::RestartMember);
                let _ = answer.send(());
            }
            ControlRequest::ReadDocuments(answer) => {
                self.supervisor.read_documents(self.reporter.clock.now());
                let _ = answer.send(());
            }
            ControlRequest::Rescue(answer) => {
                self.supervisor.reserve_was_released(self.reporter.clock.now());
                let _ = answer.send(());
            }
            ControlRequest::Watchdog(change, answer) => {
                let exhausted = self.supervisor.view(self.reporter.clock.now()).watchdog.exhausted;
                self.watchdog.change(change, &exhausted, answer);
                self.follow_switches();
            }
            ControlRequest::Reboot(answer) if self.reboot.as_ref().is_some_and(|waiting| !waiting.is_closed()) => {
                let _ = answer.send(SafetyOutcome::Denied(vec![Denial::Leaving.message()]));
            }
            ControlRequest::Reboot(answer) => {
                self.reboot = Some(answer);
                self.handle_event(Event::Reboot);
            }
        }
    }
}
