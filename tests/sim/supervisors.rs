//! The restart of supervisors: how they end while their JVMs keep running, and what the next supervisor learns.
//!
//! When a supervisor dies, everything in its memory is lost, including actions that it had not executed yet. The record
//! on disk and the lines in the pipes remain. No process observes the exit of a JVM until the next supervisor starts.

use kafka_node_core::model::{ExitStatus, Modes, Rng, Role, RunId, SessionId};
use kafka_node_core::supervisor::{Action, Event, FoundRuns, Liveness, Policy, Probe};

use crate::clock::{MS, SEC, Time, to_duration};
use crate::driver::Driver;
use crate::health::{HANG_AFTER, SLOW_AFTER};
use crate::history::Permission;
use crate::invariants::Broken;
use crate::observer::Observer;
use crate::operator::SIGTERM;
use crate::requests::OWN_SESSION;
use crate::schedule::{End, between};
use crate::stages::Stage;
use crate::watchdog::{BUDGET, BUDGET_PERIOD, FENCE_AFTER, STALLED_AFTER};
use crate::world::{Alive, Task, World};
use crate::{broker_id, name};

/// The maximum time from an unclean exit of a broker with a known session to the removal of its registration.
const FENCED_WITHIN: Time = SEC;

impl World {
    /// Starts a supervisor of the node.
    pub fn start_supervisor(&mut self, node: usize) -> Result<(), Broken> {
        if self.nodes[node].alive.is_some() || self.stage == Stage::Stopping {
            return Ok(());
        }
        let (this, history) = (&mut self.nodes[node], &mut self.history.nodes[node]);
        this.machine.boots += u32::from(!std::mem::replace(&mut this.powered, true));
        history.permission = Permission::default();
        history.leaving.take_if(|_| history.healthy_since.is_some());
        if this.machine.shutting_down {
            self.send(node, 10 * MS, SIGTERM);
        }
        let policy = self.policy(node);
        let found = self.nodes[node].record.found(&self.nodes[node].jvms, self.now);
        let rng = Rng::new(self.rng.next_u64());
        let supervisor = Driver::new(self.flaw, policy.clone(), found.clone(), self.local(node), rng);
        let observer = Observer::new(&policy, &found, self.now);
        self.nodes[node].alive = Some(Alive { supervisor, observer, wake: None, handled: 0, since: self.now });
        self.log(node, || format!("a supervisor starts, and finds {:?}", found.runs));
        self.expect_fence_of_found_runs(node, &found);
        self.restore_watchdog(node);
        self.load_settings(node);
        for (run, session) in std::mem::take(&mut self.nodes[node].unread) {
            let soon = between(&mut self.rng, MS, 100 * MS);
            self.send(node, soon, Event::Session { run, session: SessionId(session) });
        }
        self.drain(node, false)
    }

    fn policy(&self, node: usize) -> Policy {
        let others = self.others(node);
        let peers = others.clone().filter(|n| self.nodes[*n].plan.roles.member());
        Policy {
            renews_for: None,
            combined: self.nodes[node].plan.combined,
            roles: self.nodes[node].plan.roles,
            quorum: self.schedule.quorum,
            other_member: None,
            broker: broker_id(node),
            advertised: String::new(),
            peers: peers.map(name).collect(),
            level: self.schedule.level,
            probe_interval: to_duration(self.schedule.probe_interval),
            hang_after: to_duration(HANG_AFTER),
            slow_after: to_duration(SLOW_AFTER),
            fence_after: to_duration(FENCE_AFTER),
            stalled_after: to_duration(STALLED_AFTER),
            modes: Modes::default(),
            budget: BUDGET,
            budget_period: to_duration(BUDGET_PERIOD),
            grace: to_duration(self.schedule.grace),
            gate: self.schedule.gate,
            gate_limit: to_duration(self.schedule.gate_limit),
            power_off_limit: to_duration(20 * SEC),
            settle: to_duration(self.schedule.settle),
            is_settle_set: true,
            // With ZooKeeper this list only serves to watch the other machines.
            others: others.filter(|_| self.is_kraft() || self.is_maintenance()).map(name).collect(),
            without_server: self.others(node).filter(|it| !self.nodes[*it].plan.roles.zookeeper).map(name).collect(),
            leaving: Vec::new(),
            dynamic: false,
            election_turn: None,
            first_run: RunId(u64::from(self.nodes[node].instance) << 32),
        }
    }

    /// Ends the supervisor in this way, immediately or with its next actions.
    pub fn end_supervisor(&mut self, node: usize, end: End) {
        if self.nodes[node].alive.is_none() {
            return;
        }
        let instance = self.nodes[node].instance;
        match end {
            End::Kill => self.supervisor_is_gone(node),
            End::HalfWay => self.nodes[node].half_way = true,
            End::Stop { lasts, killed } => {
                self.nodes[node].frozen_until = self.nodes[node].frozen_until.max(self.now + lasts);
                if killed {
                    self.after(lasts, Task::WatchdogKills { node, instance });
                }
            }
            End::Reload => {
                self.remove_presence(node, instance);
                self.supervisor_is_gone(node);
                let next = self.nodes[node].instance;
                for jvm in self.nodes[node].jvms.iter_mut().flatten() {
                    if jvm.parent == instance {
                        jvm.parent = next;
                    }
                }
                self.within(MS..50 * MS, Task::StartSupervisor { node, instance: next });
            }
        }
    }

    /// The supervisor is dead; the next one starts soon.
    pub fn supervisor_is_gone(&mut self, node: usize) {
        self.log(node, || String::from("the supervisor is dead"));
        let stopping = self.nodes[node].alive.as_ref().is_some_and(|alive| alive.observer.stops > 0);
        let instance = self.drop_supervisor(node);
        if self.nodes[node].machine.shutting_down {
            return self.after(3 * SEC, Task::PowerOff { node, instance });
        }
        let soon = between(&mut self.rng, 100 * MS, 3 * SEC);
        // Maintenance schedules also let the next supervisor adopt JVMs in the middle of their stop.
        if stopping && !(self.is_maintenance() && self.rng.chance(70)) {
            // The unit was stopping: systemd kills the remaining processes, and an operator starts the unit again
            // later.
            for role in self.roles() {
                self.exit_within(node, role, ExitStatus::Signal(9), 2 * SEC);
            }
            return self.after(3 * SEC + soon, Task::StartSupervisor { node, instance });
        }
        self.after(soon, Task::StartSupervisor { node, instance });
    }

    /// Removes the supervisor, whose session then expires. Returns the number of the next one.
    pub fn drop_supervisor(&mut self, node: usize) -> u32 {
        let this = &mut self.nodes[node];
        let instance = this.instance;
        (this.alive, this.half_way, this.frozen_until, this.instance) = (None, false, 0, instance + 1);
        if self.is_maintenance() {
            self.within(4 * SEC..OWN_SESSION, Task::RemovePresence { node, instance });
        }
        instance + 1
    }

    /// The number of actions that a supervisor still executes if it dies in the middle of this batch; `None` if it does
    /// not die.
    pub fn cut(&mut self, node: usize, batch: &[Action]) -> Option<usize> {
        let matters = |action: &Action| match action {
            Action::Probe(Probe::Fence { .. } | Probe::Token { .. }) => true,
            Action::Probe(Probe::Lock { .. } | Probe::Unlock { .. } | Probe::RecordStep { .. }) => true,
            Action::Probe(_) | Action::Announce(_) => false,
            _ => true,
        };
        if !self.nodes[node].half_way || !batch.iter().any(matters) {
            return None;
        }
        Some(self.rng.below(batch.len() as u64 + 1) as usize)
    }

    /// Returns `true` if the broker was told to stop, and so closes its session itself. Then the supervisor can wait
    /// until it has read the last log lines.
    pub fn closes_its_session(&self, node: usize) -> bool {
        let current = self.nodes[node].alive.as_ref().and_then(|alive| alive.observer.run(Role::Kafka));
        !self.is_kraft()
            && current.is_some_and(|current| {
                current.terminated.is_some() && current.killed.is_none() && current.health.is_none()
            })
    }

    /// The registration of a dead broker must be removed soon, if its session is known and nothing is disturbed.
    pub fn expect_fence(&mut self, node: usize, run: RunId) {
        let Some(entry) = self.nodes[node].record.entry(run) else { return };
        let Some(session) = entry.sessions.last().copied() else { return };
        if self.ensemble.holds(node, session) {
            let (instance, since) = (self.nodes[node].instance, self.now);
            self.after(FENCED_WITHIN, Task::FenceDue { node, instance, session, since });
        }
    }

    fn expect_fence_of_found_runs(&mut self, node: usize, found: &FoundRuns) {
        let lives = found.runs.iter().any(|run| run.role == Role::Kafka && run.liveness != Liveness::Dead);
        let newest = found.runs.iter().rfind(|run| run.role == Role::Kafka).map(|run| run.run);
        if let (Some(run), false) = (newest, lives) {
            self.expect_fence(node, run);
        }
    }
}
