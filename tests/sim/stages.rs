//! The faults and the end of a schedule: first a time with faults, then recovery until all nodes are ready, then a
//! quiet time, then perhaps a stop.

use kafka_node_core::model::{ExitStatus, ReadinessLevel, Role, StopCause};
use kafka_node_core::supervisor::Event;

use crate::clock::{MIN, SEC, Time};
use crate::ensemble::{MAX_NODES, bit};
use crate::invariants::{self, Broken, hold};
use crate::jvm::{Hang, Phase};
use crate::requests::OWN_SESSION;
use crate::schedule::{End, Fault, ReplyFaults, RequestFaults};
use crate::slot;
use crate::world::{Task, World};

/// The progress of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Faults occur.
    Faults,
    /// There have been no faults since this time, but not every node is ready yet.
    Healing { since: Time },
    /// Every node has been ready since this time.
    Quiet { since: Time },
    /// Every node was told to stop.
    Stopping,
    /// The schedule has ended.
    Done,
}

/// `kafka-node stop`.
const STOP_COMMAND: Event = Event::Stop { cause: StopCause::Command { uid: 0 } };
/// How long a ready cluster is observed.
const QUIET_FOR: Time = 15 * SEC;
/// The maximum time from the end of all faults until the last node is ready.
const READY_WITHIN: Time = 20 * MIN;
/// The same until the last rolling restart or stop of a maintenance schedule has finished.
const FINISHED_WITHIN: Time = 120 * MIN;
/// By this time after the last fault, the last delayed reply has arrived.
pub const LAST_LATE_ANSWER: Time = 65 * SEC;

impl World {
    /// Causes a fault, unless the time of faults is over.
    pub fn inject(&mut self, fault: Fault) -> Result<(), Broken> {
        if self.stage != Stage::Faults {
            return Ok(());
        }
        self.log(0, || format!("== {fault:?}"));
        let now = self.now;
        if let Fault::Death { node, .. }
        | Fault::SupervisorDies { node, end: End::Kill }
        | Fault::PowerOff { node }
        | Fault::MachineBreaks { node }
        | Fault::Isolate { node, .. }
        | Fault::NoSession { node, .. }
        | Fault::SessionExpires { node }
        | Fault::Stop { node } = fault
            && self.nodes[node].powered
        {
            self.history.allow_repeated_step(node);
        }
        match fault {
            Fault::Death { node, role, how } => {
                let role = self.jvm_with(node, role);
                if self.nodes[node].jvms[slot(role)].is_some() {
                    self.exit_within(node, role, death(role, how), 2_000_000);
                }
            }
            Fault::StuckStop { node, role, stuck } => self.stick(node, self.jvm_with(node, role), stuck),
            Fault::Hang { node, role: Role::Controller, lasts, .. } if self.nodes[node].plan.combined => {
                self.silence_controller(node, lasts)
            }
            Fault::Hang { node, role, hang, lasts } => self.hang(node, role, hang, lasts),
            Fault::HangAll { hang, lasts } => {
                for node in 0..self.nodes.len() {
                    self.hang(node, Role::Kafka, hang, lasts);
                }
            }
            Fault::Unregistered { node } => self.unregister_permanently(node),
            Fault::NoLookups { node, lasts } => {
                self.nodes[node].restraints.no_lookups = (now + lasts).min(self.schedule.heal_at)
            }
            Fault::NoFailover { node, lasts } => {
                self.nodes[node].restraints.no_failover = (now, (now + lasts).min(self.schedule.heal_at))
            }
            Fault::WatchdogOff { node, lasts } => self.switch_watchdog_off(node, lasts),
            Fault::Starved { node, lasts } => {
                self.nodes[node].frozen_until = self.nodes[node].frozen_until.max(now + lasts);
                self.nodes[node].starved = self.nodes[node].frozen_until;
                for role in self.roles() {
                    self.hang(node, role, Hang::Starved, lasts);
                }
            }
            Fault::SupervisorDies { node, end } => self.end_supervisor(node, end),
            Fault::Duplicate { node, lasts } => {
                self.nodes[node].duplicate = now + lasts;
                self.after(0, Task::Duplicate { node });
                self.after(lasts, Task::Duplicate { node });
            }
            Fault::NoSpawn { node, lasts, temporary } => self.nodes[node].no_spawn = (now + lasts, temporary),
            Fault::Preflight { node, lasts } => self.nodes[node].preflight_held = now + lasts,
            Fault::NoSession { node, lasts } => {
                self.nodes[node].no_session = now + lasts;
                self.disconnect(node, lasts);
            }
            Fault::Partition { sides } => {
                self.ensemble.sides = sides;
                self.update_ensemble();
            }
            Fault::EndPartition => self.end_partition(),
            Fault::PowerOff { node } | Fault::MachineBreaks { node }
                if self.is_maintenance() && !self.nodes[node].powered => {}
            Fault::MachineBreaks { node } => {
                // Operators replace only one machine at a time.
                self.nodes[node].machine.broken = !self.nodes.iter().any(|other| other.machine.broken);
                self.power_off(node);
            }
            Fault::PowerOff { node } => self.power_off(node),
            Fault::PowerOn { node } => self.start_supervisor(node)?,
            Fault::Stop { node } => self.send(node, 0, STOP_COMMAND),
            Fault::DelayLoop { node, by } => self.nodes[node].delayed_until = now + by,
            Fault::Isolate { node, .. } if now < self.nodes[node].machine.isolated => {}
            Fault::Isolate { node, lasts } => {
                if lasts.min(self.schedule.heal_at - now) > 8 * SEC {
                    self.machine_vanishes(node);
                }
                (self.nodes[node].machine.isolated, self.ensemble.sides[node]) = (now + lasts, bit(node));
                self.disconnect(node, lasts);
                self.after(lasts, Task::Reconnect { node });
                self.update_ensemble();
            }
            Fault::SessionExpires { node } => self.remove_presence(node, self.nodes[node].instance),
            Fault::Requests(faults) if faults == self.request_faults => {}
            Fault::Requests(faults) => {
                (self.request_faults, self.request_faults_since) = (faults, now);
                self.history.order_readable = self.history.order_readable.and(Some(now));
            }
            Fault::Operator(operation) => self.operate(operation),
        }
        Ok(())
    }

    fn end_partition(&mut self) {
        self.ensemble.sides = [0; MAX_NODES];
        self.update_ensemble();
    }

    /// The supervisor's own session expires if the supervisor cannot reach ZooKeeper for too long.
    fn disconnect(&mut self, node: usize, lasts: Time) {
        if lasts > OWN_SESSION {
            self.after(OWN_SESSION, Task::RemovePresence { node, instance: self.nodes[node].instance });
        }
    }

    pub fn power_off(&mut self, node: usize) {
        if self.is_maintenance() {
            self.machine_vanishes(node);
            self.history.nodes[node].down_under_lock = true;
            self.history.nodes[node].off_with_lock = (self.store.holders & bit(node) != 0).then_some(self.now);
            self.nodes[node].plan.offset = self.rng.below(1000 * SEC); // the monotonic clock restarts at a boot
            if !self.nodes[node].machine.broken {
                self.within(20 * SEC..MIN, Task::PowerOn { node });
            }
        }
        self.drop_supervisor(node);
        let this = &mut self.nodes[node];
        (this.powered, this.machine.shutting_down, this.starved) = (false, false, 0);
        this.unread.clear();
        for role in self.roles() {
            if let Some(jvm) = self.nodes[node].jvms[slot(role)].take() {
                self.vanish(node, role, &jvm);
            }
        }
    }

    /// The broker loses its registration and never registers again.
    fn unregister_permanently(&mut self, node: usize) {
        let Some(jvm) = &mut self.nodes[node].jvms[slot(Role::Kafka)] else { return };
        let own = self.ensemble.holds(node, jvm.session);
        if own && jvm.phase == Phase::Serves {
            jvm.gives_up = true;
            self.unregister(node);
        }
    }

    /// Ends all faults, and boots every node that is off.
    pub fn heal(&mut self) {
        self.log(0, || String::from("== the faults are over"));
        self.stage = Stage::Healing { since: self.now };
        self.reply_faults = ReplyFaults::default();
        if std::mem::take(&mut self.request_faults) != RequestFaults::default() {
            self.request_faults_since = self.now;
        }
        self.end_partition();
        for node in 0..self.nodes.len() {
            let now = self.now;
            let this = &mut self.nodes[node];
            this.stuck = [None, None];
            this.no_spawn = (0, true);
            this.preflight_held = 0;
            this.no_session = this.no_session.min(now);
            this.machine.isolated = this.machine.isolated.min(now);
            this.delayed_until = 0;
            this.half_way = false;
            this.duplicate = this.duplicate.min(now);
            for jvm in this.jvms.iter_mut().flatten() {
                if jvm.phase != Phase::Stops {
                    jvm.stuck = None;
                }
            }
            self.after(0, Task::Duplicate { node });
            for role in self.roles() {
                self.end_hang_unless_supervisor_must(node, role);
            }
            if self.nodes[node].alive.is_none() && !self.is_maintenance() {
                let soon = self.rng.below(3 * SEC);
                self.after(soon, Task::PowerOn { node });
            }
            self.note_broker(node);
        }
        self.after(if self.is_maintenance() { 10 * SEC } else { SEC }, Task::CheckStage);
    }

    /// Ends a hang, except for a permanent one that the supervisor must fix: it must know that the run has been ready
    /// before.
    fn end_hang_unless_supervisor_must(&mut self, node: usize, role: Role) {
        let now = self.now;
        let stopping = self.nodes[node].alive.as_ref().is_some_and(|alive| alive.observer.stopping);
        let this = &mut self.nodes[node];
        let Some(jvm) = &mut this.jvms[slot(role)] else { return };
        let Some(hanging) = jvm.hanging.filter(|hanging| now < hanging.until) else { return };
        let known = this.record.entry(jvm.run).is_some_and(|entry| entry.served) && !stopping;
        let fixable = hanging.hang.justifies_restart() && (!hanging.hang.needs_counters() || jvm.counted);
        // The supervisor never restarts a run that no supervisor has seen ready, because the run may still recover.
        if !(known && fixable && hanging.until == Time::MAX) {
            let run = jvm.run;
            jvm.hang_ends(now);
            self.after(0, Task::HangOver { node, role, run });
        }
    }

    /// A supervisor has finished its stop. During the recovery its node boots again.
    pub fn finished(&mut self, node: usize) -> Result<(), Broken> {
        let Some(alive) = &self.nodes[node].alive else { return Ok(()) };
        let (clean, restarts) = (alive.observer.finished == Some(true), alive.observer.service(Role::Kafka).last_run);
        // At the level `started`, a broker may still be starting, and not registered, when the others are told to stop.
        let served = self.schedule.level != ReadinessLevel::Started;
        let calm = self.is_calm() && self.stage == Stage::Stopping && restarts.is_some() && served;
        // A broker without a ZooKeeper on its node cannot stop cleanly once the quorum is lost.
        let roles = self.nodes[node].plan.roles;
        let can_be_clean = roles.kafka && roles.member() && self.schedule.grace >= 5 * MIN;
        hold!(a_calm_stop_is_clean(calm && can_be_clean, clean));
        self.remove_presence(node, self.nodes[node].instance);
        let instance = self.nodes[node].instance + 1;
        // In a maintenance schedule only the unit has stopped. In the others the machine is off too.
        let (powered, this) = (self.is_maintenance(), &mut self.nodes[node]);
        (this.alive, this.powered, this.stopping, this.instance) = (None, powered, None, instance);
        let shutting_down = this.machine.shutting_down;
        for role in self.roles().into_iter().filter(|_| !powered) {
            self.die(node, role, ExitStatus::Signal(9)); // a JVM that was abandoned
        }
        if shutting_down {
            self.within(SEC..4 * SEC, Task::PowerOff { node, instance });
        } else if powered && self.store.cluster_stop.is_none() {
            self.within(10 * SEC..2 * MIN, Task::StartSupervisor { node, instance });
        } else if !powered && matches!(self.stage, Stage::Healing { .. }) {
            self.after(SEC, Task::PowerOn { node });
        }
        Ok(())
    }

    /// Checks whether the schedule can enter its next stage.
    pub fn check_stage(&mut self) -> Result<(), Broken> {
        for node in 0..self.nodes.len() {
            self.check_view(node)?;
        }
        let now = self.now;
        match self.stage {
            Stage::Faults | Stage::Done => return Ok(()),
            Stage::Healing { since } if self.obstacle.is_some() => self.await_brokers(since)?,
            Stage::Healing { since } if self.is_maintenance() => {
                self.repair();
                if now - since > FINISHED_WITHIN {
                    hold!(all_maintenance_finishes(self));
                }
                if invariants::all_maintenance_finishes(self).is_ok() {
                    self.stage = Stage::Done;
                }
            }
            Stage::Healing { since } => {
                if self.all_ready() {
                    self.stage = Stage::Quiet { since: now };
                } else {
                    // A stop in progress may wait for a start first, and then take as long as it makes progress.
                    let limit = READY_WITHIN + 3 * self.schedule.grace + 9 * MIN;
                    if now - since > limit {
                        hold!(every_node_becomes_ready_after_the_last_fault(since, now, limit, &self.views()));
                    }
                }
            }
            Stage::Quiet { since } => {
                if now - self.schedule.heal_at > LAST_LATE_ANSWER || self.is_calm() {
                    for node in 0..self.nodes.len() {
                        if let Some((view, _)) = self.view(node) {
                            hold!(a_quiet_cluster_stays_ready(&view));
                        }
                    }
                }
                if now - since > QUIET_FOR {
                    let kept = self.token.filter(|token| token.instance == self.nodes[token.node].instance);
                    let holder = kept.map(|token| token.node).filter(|node| self.knows_it_is_ready(*node));
                    hold!(a_ready_node_releases_the_restart_token(holder));
                    self.stage = if self.schedule.stops_at_the_end { self.stop_all() } else { Stage::Done };
                }
            }
            Stage::Stopping => {
                if self.nodes.iter().all(|node| node.alive.is_none()) {
                    self.stage = Stage::Done;
                }
            }
        }
        self.after(if self.is_maintenance() { 10 * SEC } else { SEC }, Task::CheckStage);
        Ok(())
    }

    fn all_ready(&self) -> bool {
        let useful = (0..self.nodes.len()).all(|node| !self.needs_restart(node));
        let awake = self.nodes.iter().all(|node| self.now >= node.frozen_until);
        useful && awake && (0..self.nodes.len()).all(|node| self.view(node).is_some_and(|(view, _)| view.ready))
    }

    fn stop_all(&mut self) -> Stage {
        let spread = if self.rng.chance(50) { SEC } else { 10 * SEC };
        for node in 0..self.nodes.len() {
            let at = self.rng.below(spread);
            self.send(node, at, STOP_COMMAND);
        }
        Stage::Stopping
    }
}

fn death(role: Role, how: u8) -> ExitStatus {
    match (role, how) {
        (_, 0 | 1) => ExitStatus::Signal(9),
        (_, 2) => ExitStatus::Code(1),
        (_, 3) => ExitStatus::Signal(6),
        (Role::Kafka, _) => ExitStatus::Code(3),
        // An exit code whose cause a restart does not fix.
        (Role::ZooKeeper | Role::Controller, _) => ExitStatus::Code(10),
    }
}
