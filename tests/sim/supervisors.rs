//! The restart of supervisors: how they end while their JVMs keep running, and what the next supervisor learns.
//!
//! When a supervisor dies, everything in its memory is lost, including actions that it had not executed yet. The record on disk and the lines in the
//! pipes remain. No process observes the exit of a JVM until the next supervisor starts.

use kafka_node::model::{ExitStatus, Rng, Role, RunId, SessionId};
use kafka_node::supervisor::{Action, Event, FoundRuns, Liveness, Policy, Probe};

use crate::clock::{MS, SEC, Time, long};
use crate::driver::Driver;
use crate::health::{HANG_AFTER, SLOW_AFTER};
use crate::history::Permission;
use crate::invariants::Broken;
use crate::observer::Book;
use crate::operator::SIGTERM;
use crate::requests::OWN_SESSION;
use crate::schedule::{End, between};
use crate::stages::Stage;
use crate::world::{Alive, What, World};
use crate::{broker_id, name};

/// The maximum time from an unclean exit of a broker with a known session to the removal of its registration.
const FENCED_WITHIN: Time = SEC;

impl World {
    /// Starts a supervisor of the node.
    pub fn begin(&mut self, node: usize) -> Result<(), Broken> {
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
        let past = self.nodes[node].record.past(&self.nodes[node].jvms, self.now);
        let rng = Rng::new(self.rng.next_u64());
        let supervisor = Driver::new(self.flaw, policy.clone(), past.clone(), self.local(node), rng);
        let book = Book::new(&policy, &past, self.now);
        self.nodes[node].alive = Some(Alive { supervisor, book, wake: None, handled: 0, since: self.now });
        self.say(node, || format!("a supervisor begins; it is told of {:?}", past.runs));
        self.expect_fence_of_past(node, &past);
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
            roles: self.nodes[node].plan.roles,
            quorum: self.schedule.quorum,
            other_member: None,
            broker: broker_id(node),
            advertised: String::new(),
            peers: peers.map(name).collect(),
            level: self.schedule.level,
            probe_interval: long(self.schedule.probe_interval),
            hang_after: long(HANG_AFTER),
            slow_after: long(SLOW_AFTER),
            grace: long(self.schedule.grace),
            gate: self.schedule.gate,
            gate_limit: long(self.schedule.gate_limit),
            settle: long(self.schedule.settle),
            // With ZooKeeper this list only serves to watch the other machines.
            others: others.filter(|_| self.is_kraft() || self.is_maintenance()).map(name).collect(),
            first_run: RunId(u64::from(self.nodes[node].boot) << 32),
        }
    }

    /// Ends the supervisor in this way, immediately or with its next actions.
    pub fn end_supervisor(&mut self, node: usize, end: End) {
        if self.nodes[node].alive.is_none() {
            return;
        }
        let boot = self.nodes[node].boot;
        match end {
            End::Kill => self.supervisor_is_gone(node),
            End::HalfWay => self.nodes[node].half_way = true,
            End::Stop { lasts, killed } => {
                self.nodes[node].asleep = self.nodes[node].asleep.max(self.now + lasts);
                if killed {
                    self.after(lasts, What::WatchdogKills { node, boot });
                }
            }
            End::Reload => {
                self.remove_presence(node, boot);
                self.supervisor_is_gone(node);
                let life = self.nodes[node].boot;
                for jvm in self.nodes[node].jvms.iter_mut().flatten() {
                    if jvm.parent == boot {
                        jvm.parent = life;
                    }
                }
                self.within(MS..50 * MS, What::Begin { node, boot: life });
            }
        }
    }

    /// The supervisor is dead; the next one starts soon.
    pub fn supervisor_is_gone(&mut self, node: usize) {
        self.say(node, || String::from("the supervisor is dead"));
        let stopping = self.nodes[node].alive.as_ref().is_some_and(|alive| alive.book.stops > 0);
        let boot = self.drop_supervisor(node);
        if self.nodes[node].machine.shutting_down {
            return self.after(3 * SEC, What::PowerOff { node, boot });
        }
        let soon = between(&mut self.rng, 100 * MS, 3 * SEC);
        // Maintenance schedules also let the next supervisor adopt JVMs in the middle of their stop.
        if stopping && !(self.is_maintenance() && self.rng.chance(70)) {
            // The unit was stopping: systemd kills the remaining processes, and an operator starts the unit again later.
            for role in self.roles() {
                self.doom(node, role, ExitStatus::Signal(9), 2 * SEC);
            }
            return self.after(3 * SEC + soon, What::Begin { node, boot });
        }
        self.after(soon, What::Begin { node, boot });
    }

    /// Removes the supervisor, whose session then expires. Returns the number of the next one.
    pub fn drop_supervisor(&mut self, node: usize) -> u32 {
        let this = &mut self.nodes[node];
        let instance = this.boot;
        (this.alive, this.half_way, this.asleep, this.boot) = (None, false, 0, instance + 1);
        if self.is_maintenance() {
            self.within(4 * SEC..OWN_SESSION, What::RemovePresence { node, instance });
        }
        instance + 1
    }

    /// The number of actions that a supervisor still executes if it dies in the middle of this batch; `None` if it does not die.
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

    /// Returns `true` if the broker was told to stop, and so closes its session itself. Then the supervisor can wait until it has read the last log
    /// lines.
    pub fn closes_its_session(&self, node: usize) -> bool {
        let life = self.nodes[node].alive.as_ref().and_then(|alive| alive.book.life(Role::Kafka));
        !self.is_kraft()
            && life.is_some_and(|life| life.terminated.is_some() && life.killed.is_none() && life.health.is_none())
    }

    /// The registration of a dead broker must be removed soon, if its session is known and nothing is disturbed.
    pub fn expect_fence(&mut self, node: usize, run: RunId) {
        let Some(entry) = self.nodes[node].record.entry(run) else { return };
        let Some(session) = entry.sessions.last().copied() else { return };
        if self.ensemble.holds(node, session) {
            let (life, since) = (self.nodes[node].boot, self.now);
            self.after(FENCED_WITHIN, What::FenceDue { node, life, session, since });
        }
    }

    fn expect_fence_of_past(&mut self, node: usize, past: &FoundRuns) {
        let lives = past.runs.iter().any(|run| run.role == Role::Kafka && run.liveness != Liveness::Dead);
        let newest = past.runs.iter().rfind(|run| run.role == Role::Kafka).map(|run| run.run);
        if let (Some(run), false) = (newest, lives) {
            self.expect_fence(node, run);
        }
    }
}
