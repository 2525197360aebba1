//! Decides when a node that was down is back, so that the next one may go down. It is in sync, leads its preferred
//! partitions again, and has been healthy for some time.
//!
//! In a rolling restart that time follows the election, because a broker that leads nothing shows little.
//!
//! # Invariants
//! - The time begins again whenever the node is not healthy.
//! - A step is watched for less than `[reboot] settle` only if the operator has not set that key.

use std::time::Duration;

use crate::model::{Automatic, Caution, Moment, Notice, ReadinessLevel, Role, RollVerb, RunFact, WaitReason};

use super::event::{Action, FoundRun, FoundRuns, Liveness, Probe};
use super::fallback::{Fallback, is_own_failure};
use super::node::Supervisor;
use super::poll_timer::{PollTimer, earliest};
use super::running::LiveRun;
use super::service::Service;

/// Clients and group coordinators find the new leaders in this time, and the broker is probed twice under their load.
const BRIEF_WATCH: Duration = Duration::from_secs(4);
/// An election of the quorum, and the first probes after a reload, end sooner.
const BRIEF_DOUBT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    Healthy,
    /// Nothing is known to have failed on this node: its quorum elects, or its JVMs were just adopted.
    InDoubt,
    Failing,
}

#[derive(Debug, Default)]
pub(super) struct Settling {
    healthy_since: Option<Moment>,
    in_doubt_since: Option<Moment>,
    /// The node has been healthy under this supervisor.
    was_healthy: bool,
    /// And it has failed since.
    has_relapsed: bool,
    /// Its JVMs have proved themselves before `healthy_since`, or in a watch that was shorter than `[reboot] settle`.
    is_steady: bool,
    /// Polls the election of preferred leaders, which moves back the leaderships that this node lost when it went down.
    /// This happens before the lock is released, because the election would collide with the next node's stop.
    elect: PollTimer,
    /// The election has no leadership left to move back.
    elected: bool,
    /// Since when the node is watched under load, and for how long.
    watch: Option<(Moment, Duration)>,
    /// That time is over, and the node has been healthy since.
    has_finished_step: bool,
    /// The first crash of each JVM since the node was healthy, if its settings can be the cause.
    crashes: Vec<(Role, String)>,
}

impl Settling {
    pub(super) fn new(now: Moment, past: &FoundRuns, settle: Duration) -> Settling {
        let is_proven =
            |run: &FoundRun| matches!(run.liveness, Liveness::Alive { age, .. } if age >= settle || run.passed_watch);
        let is_steady = !past.runs.is_empty() && past.runs.iter().all(is_proven);
        Settling { is_steady, in_doubt_since: Some(now), ..Settling::default() }
    }

    fn note(&mut self, now: Moment, health: Health, settle: Duration) {
        let has_doubted_long = self.in_doubt_since.is_some_and(|since| now.since(since) > BRIEF_DOUBT);
        if health == Health::Failing || has_doubted_long {
            self.has_relapsed = self.was_healthy;
            self.is_steady = false;
        } else if health == Health::InDoubt {
            self.is_steady |= self.has_settled(now, settle);
        }
        if health == Health::Healthy {
            self.healthy_since.get_or_insert(now);
            self.in_doubt_since = None;
            self.was_healthy = true;
        } else {
            self.healthy_since = None;
            self.in_doubt_since.get_or_insert(now);
            self.elect.stop();
            self.elected = false;
            self.watch = None;
            self.has_finished_step = false;
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.healthy_since.is_some()
    }

    /// Whether this node is healthy, and has been for `settle`, which may be zero.
    pub(super) fn has_settled(&self, now: Moment, settle: Duration) -> bool {
        self.healthy_since.is_some_and(|since| now.since(since) >= settle)
    }

    pub(super) fn note_unlock(&mut self) {
        self.elected = false;
    }

    /// The times that are `later` than the last event.
    pub(super) fn wakeup(&self, settle: Duration, later: impl Fn(&Moment) -> bool) -> Option<Moment> {
        let settled = self.healthy_since.map(|since| since + settle);
        let watched = self.watch.map(|(since, lasts)| since + lasts);
        earliest([self.elect.wakeup(), settled, watched].map(|at| at.filter(&later)))
    }

    /// Why the node still holds the maintenance lock.
    pub(super) fn reason(&self, now: Moment, settle: Duration) -> WaitReason {
        let (since, settle) = self.watch.unwrap_or((self.healthy_since.unwrap_or(now), settle));
        WaitReason::LockHeld { healthy_for: now.since(since), settle }
    }
}

impl Supervisor {
    /// Whether the other nodes can rely on this one.
    fn health(&self) -> Health {
        if self.leaving.stop().is_some() || self.disks.any_stalled() {
            return Health::Failing;
        }
        if self.reaches(ReadinessLevel::InSync) {
            return Health::Healthy;
        }
        let is_in_doubt = if self.settling.was_healthy {
            let roles = self.out.policy.roles;
            let is_in_sync = !roles.kafka || self.jvms.broker().ready().is_some_and(LiveRun::is_in_sync);
            is_in_sync && (!roles.member() || self.jvms.member().live().is_some())
        } else {
            let is_adopted = |id| self.cluster.adopted.iter().any(|(_, adopted)| *adopted == id);
            self.jvms.iter().filter_map(Service::run).all(|run| is_adopted(run.id))
        };
        if is_in_doubt { Health::InDoubt } else { Health::Failing }
    }

    /// For how long the other nodes have been able to rely on this one; `None` if they cannot.
    pub(crate) fn healthy_for(&self, now: Moment) -> Option<Duration> {
        self.settling.healthy_since.map(|since| now.since(since))
    }

    pub(super) fn note_health(&mut self, now: Moment) {
        self.settling.note(now, self.health(), self.out.policy.settle);
    }

    /// See [`crate::model::Presence::is_steady`].
    pub(super) fn is_steady(&self) -> bool {
        self.settling.is_steady && self.settling.is_healthy() && !self.out.policy.is_settle_set
    }

    /// Whether the node may release the maintenance lock.
    pub(super) fn is_back(&mut self, now: Moment) -> bool {
        self.settling.has_finished_step
            || (self.settling.has_settled(now, self.out.policy.settle) && self.has_leaders_back(now))
    }

    /// Whether the node has been healthy under load for as long as its step of a rolling restart needs.
    pub(super) fn has_passed_watch(&mut self, now: Moment, caution: Caution) -> bool {
        if !self.settling.is_healthy() || !self.has_leaders_back(now) {
            return false;
        }
        let policy = &self.out.policy;
        let lasts = match caution {
            _ if policy.is_settle_set || self.has_had_trouble() => policy.settle,
            Caution::Full => policy.settle,
            Caution::Brief => BRIEF_WATCH,
            Caution::None => Duration::ZERO,
        };
        let since = self.settling.watch.map_or(now, |(since, _)| since);
        self.settling.watch = Some((since, lasts));
        let has_passed = now.since(since) >= lasts;
        self.settling.is_steady |= has_passed && lasts < policy.settle;
        if has_passed && !self.settling.has_finished_step && !lasts.is_zero() {
            self.record_watch();
        }
        self.settling.has_finished_step = has_passed;
        has_passed
    }

    /// Each `apply` begins with a reload. Without this record, one that follows a roll would wait for the young JVMs.
    fn record_watch(&mut self) {
        for service in self.jvms.iter() {
            if let Some(run) = service.run() {
                self.out.act(Action::RecordFact { role: service.role(), run: run.id, fact: RunFact::PassedWatch });
            }
        }
    }

    /// The JVM of `role` has exited.
    pub(super) fn note_crash(&mut self, role: Role) {
        let Some((_, exit)) = &self.jvms[role].last_exit else { return };
        let is_first = self.settling.crashes.iter().all(|(known, _)| *known != role);
        if self.settling.was_healthy && is_first && is_own_failure(exit) {
            self.settling.crashes.push((role, exit.to_string()));
        }
    }

    /// Why the step fails even if the node is healthy again: a JVM has crashed with the change that the step has brought.
    pub(super) fn crash_with_change(&self, verb: RollVerb) -> Option<String> {
        let changed = &self.cluster.shared.as_ref()?.roll_seen.changed;
        let is_changed = |role: Role| match verb {
            RollVerb::Restart => changed.iter().any(|changed| self.jvms[role].roles.has(*changed)),
            // The document does not say whether a reboot has loaded other settings.
            RollVerb::Reboot => matches!(self.jvms[role].fallback, Fallback::Probation { .. }),
            RollVerb::Reload => false,
        };
        let (role, cause) = self.settling.crashes.iter().find(|(role, _)| is_changed(*role))?;
        Some(format!(
            "{role} has crashed after its restart with the change: {cause}; correct the change, or resume to try it again"
        ))
    }

    /// Whether something has failed under this supervisor. Each step begins a new one.
    pub(super) fn has_had_trouble(&self) -> bool {
        self.settling.has_relapsed || self.jvms.broker().starts > 1
    }

    /// Starts the election of preferred leaders if needed.
    fn has_leaders_back(&mut self, now: Moment) -> bool {
        if self.settling.elected || !self.out.policy.roles.kafka || !self.acts(Automatic::ElectPreferredLeaders) {
            return true;
        }
        self.settling.elect.start(now);
        if let Some(ask) = self.settling.elect.ask(now, &mut self.out) {
            self.out.probe(Probe::Elect { ask });
        }
        false
    }

    /// Handles the election of preferred leaders. If some `moved`, there may be more. If none moved or the election
    /// failed, Kafka's own leader balancing does the rest later.
    pub(super) fn handle_elect(&mut self, ask: u64, moved: bool) {
        if self.settling.elect.is_answer(ask) {
            self.settling.elect.stop();
            self.settling.elected = !moved;
            if moved {
                let text = "partitions have got their preferred leaders back".to_owned();
                self.out.say(Notice::Acted { action: Automatic::ElectPreferredLeaders, text });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the node is steady, and has relapsed, after these changes of its health. Each has its second.
    fn after(changes: &[(u64, Health)]) -> (bool, bool) {
        let mut settling = Settling::default();
        for (second, health) in changes {
            let now = Moment::ZERO + Duration::from_secs(*second);
            settling.note(now, *health, Duration::from_secs(60));
            assert_eq!(settling.has_settled(now, Duration::ZERO), *health == Health::Healthy);
        }
        (settling.is_steady, settling.has_relapsed)
    }

    #[test]
    fn a_node_that_has_settled_stays_steady_only_through_a_brief_election() {
        use Health::{Failing, Healthy, InDoubt};
        assert_eq!(after(&[(0, Failing), (1, Healthy), (61, InDoubt), (63, Healthy)]), (true, false));
        assert_eq!(after(&[(0, Failing), (1, Healthy), (60, InDoubt), (63, Healthy)]), (false, false));
        assert_eq!(after(&[(1, Healthy), (61, InDoubt), (72, Healthy)]), (false, true));
        assert_eq!(after(&[(1, Healthy), (61, InDoubt), (62, Failing), (63, Healthy)]), (false, true));
    }
}
