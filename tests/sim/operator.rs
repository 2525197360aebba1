//! What operators and systemd do in a maintenance schedule: stops, reboots, rolling restarts, and the repairs after the
//! last fault.

use kafka_node_core::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node_core::cluster::safety::roll_order;
use kafka_node_core::model::{Role, RollVerb, SessionId, StopCause};
use kafka_node_core::supervisor::Event;

use crate::clock::{MS, SEC, Time};
use crate::history::Roll;
use crate::name;
use crate::record::Record;
use crate::schedule::{End, between};
use crate::stages::Stage;
use crate::store::Document;
use crate::world::{Task, World};

/// The stop request of systemd.
pub const SIGTERM: Event = Event::Stop { cause: StopCause::Signal { signal: 15, pid: Some(1), uid: Some(0) } };
/// The maximum number of unplanned faults in a schedule.
const MAX_INTERRUPTIONS: u32 = 4;

/// An action of an operator. A `usize` is the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    SystemctlReboot(usize),
    SystemctlStop(usize),
    /// `kafka-node reboot`.
    Reboot(usize),
    /// A second SIGTERM, if the node is still stopping.
    StopAgain(usize),
    Reload(usize),
    Roll(RollVerb),
    PauseRoll,
    ResumeRoll,
    AbortRoll,
    ClusterStop,
    Delete(Document),
    Reassign {
        topic: usize,
        lasts: Time,
    },
}

/// The hardware and the operating system of a node.
#[derive(Default)]
pub struct Machine {
    pub replacements: u32,
    pub boots: u32,
    pub shutting_down: bool,
    /// The machine stays off until an operator replaces it.
    pub broken: bool,
    /// Until then the machine has no network.
    pub isolated: Time,
    /// The supervisor was connected to the ZooKeeper server of a machine that vanished, and has a new connection from
    /// then on.
    pub reconnects: Time,
}

impl World {
    pub fn operate(&mut self, operation: Operation) {
        match operation {
            Operation::SystemctlReboot(node) => self.shut_down(node),
            Operation::Reboot(node) => self.send(node, MS, Event::Reboot),
            Operation::StopAgain(node) if !self.nodes[node].is_stopping() => {}
            Operation::SystemctlStop(node) | Operation::StopAgain(node) => {
                self.history.allow_repeated_step(node); // this stop may come between a requested reboot and its start
                self.send(node, MS, SIGTERM);
            }
            Operation::Reload(node) if self.nodes[node].is_staying() => {
                self.history.allow_repeated_step(node);
                self.end_supervisor(node, End::Reload);
            }
            Operation::Reload(_) => {}
            Operation::Delete(document) => {
                self.write(document, "");
                if document == Document::Lock {
                    self.history.lock_removed = Some(self.now);
                }
            }
            Operation::Reassign { topic, lasts } => self.topics.0[topic].reassigning_until = self.now + lasts,
            _ if !self.ensemble.is_led() => {} // the remaining commands need a quorum
            Operation::Roll(verb) => self.begin_roll(verb),
            Operation::PauseRoll => self.change_roll(|roll| roll.pause("root")),
            Operation::ResumeRoll => self.change_roll(RollDoc::resume),
            Operation::AbortRoll => self.change_roll(|roll| roll.abort("root")),
            Operation::ClusterStop => {
                self.store.zxid += 1;
                (self.store.cluster_stop, self.history.order_readable) = (Some(self.store.zxid as i64), Some(self.now));
            }
        }
    }

    fn begin_roll(&mut self, verb: RollVerb) {
        if self.store.roll.as_ref().is_some_and(|roll| !roll.is_over()) {
            return;
        }
        let (id, all) = (format!("roll{}", self.store.zxid), 0..self.nodes.len());
        let names: Vec<_> = all.clone().map(name).collect();
        let order = roll_order::order(&self.cluster_view(0), &names).into_iter().map(|(node, _)| node).collect();
        let choices = [None, Some(Role::Kafka), Some(self.schedule.quorum)];
        let only = choices[(self.now / MS % 3) as usize].filter(|_| verb == RollVerb::Restart);
        let services: Vec<_> = names.iter().map(|name| (name.clone(), only.into_iter().collect())).collect();
        self.write(Document::Roll, &RollDoc::plan(&id, verb, "root", "", "", order).with_services(&services).render());
        let before = all.map(|node| self.generation(node, verb, only)).collect();
        self.history.rolls.insert(id, Roll { verb, only, before, steps_left: vec![1; names.len()] });
    }

    fn change_roll(&mut self, change: fn(&RollDoc) -> Result<RollDoc, String>) {
        let Some(doc) = &self.store.roll else { return };
        let (Ok(changed), Some(roll)) = (change(doc), self.history.rolls.get_mut(&doc.id)) else { return };
        for (node, left) in roll.steps_left.iter_mut().enumerate() {
            let mut failed = doc.steps.iter().filter(|step| matches!(step.state, StepState::Failed { .. }));
            *left += i32::from(changed.state == RollState::Running && failed.any(|it| it.node == name(node).as_str()));
        }
        self.write(Document::Roll, &changed.render());
    }

    /// Sometimes causes an unplanned fault right after an action of this node, so that faults hit the middle of a stop
    /// or of a rolling restart.
    pub fn maybe_interrupt(&mut self, node: usize) {
        let possible = self.stage == Stage::Faults && self.interruptions < MAX_INTERRUPTIONS;
        if possible && self.schedule.interrupts > 0 && self.rng.chance(self.schedule.interrupts) {
            self.interruptions += 1;
            let node = if self.rng.chance(80) { node } else { self.schedule.a_node(&mut self.rng) };
            let fault = self.schedule.an_outage(node, &mut self.rng);
            self.within(0..300 * MS, Task::Fault(fault));
        }
    }

    /// systemd starts to reboot the machine.
    pub fn shut_down(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        if !this.powered || std::mem::replace(&mut this.machine.shutting_down, true) {
            return;
        }
        if this.alive.is_some() {
            self.send(node, 0, SIGTERM);
        } else {
            self.after(5 * SEC, Task::PowerOff { node, instance: self.nodes[node].instance });
        }
    }

    /// The machine loses its power or its network. The other nodes must close the session of its broker, if its
    /// presence names that session.
    pub fn machine_vanishes(&mut self, node: usize) {
        for other in self.others(node) {
            if self.rng.chance(33) {
                self.nodes[other].machine.reconnects = self.now + between(&mut self.rng, 2 * SEC, 3 * SEC);
            }
        }
        // If the supervisor died just before, its presence is about to expire too. Then the broker's session expires
        // without help.
        let znode = self.store.presences[node].as_ref().filter(|znode| znode.instance == self.nodes[node].instance);
        if let Some(SessionId(session)) = znode.and_then(|znode| znode.presence.session) {
            // A supervisor that was connected to this machine's server can challenge only after it has reconnected.
            let reconnected = self.others(node).map(|other| self.nodes[other].machine.reconnects).max().unwrap_or(0);
            let due = (self.now + 5 * SEC).max(reconnected + 3 * SEC);
            self.at(due, Task::MachineFenceDue { node, session, since: self.now });
        }
    }

    /// Replaces broken machines, starts stopped nodes and resumes the rolling restart.
    pub fn repair(&mut self) {
        let cluster_stops = self.store.cluster_stop.is_some() && self.nodes.iter().any(|node| node.is_stopping());
        for node in 0..self.nodes.len() {
            let this = &self.nodes[node];
            if this.machine.broken {
                self.replace_machine(node);
            } else if this.powered && this.alive.is_none() && !this.machine.shutting_down && !cluster_stops {
                self.within(0..10 * SEC, Task::StartSupervisor { node, instance: this.instance });
            }
        }
        match self.store.roll.as_ref().map(|roll| &roll.state) {
            Some(RollState::Paused { .. }) => self.operate(Operation::ResumeRoll),
            Some(RollState::Stopped { .. }) if self.has_given_up_settings() => {}
            Some(RollState::Stopped { .. }) if self.rng.chance(30) => self.operate(Operation::ResumeRoll),
            _ => {}
        }
    }

    /// An operator releases the lock of a machine that will not return, and installs a new machine with the same name.
    fn replace_machine(&mut self, node: usize) {
        if let Some((lock, _)) = self.store.lock.as_ref().and_then(|lock| lock.release(None, &name(node))) {
            self.history.lock_removed = Some(self.now);
            self.write(Document::Lock, &lock.render());
        }
        self.history.allow_repeated_step(node);
        let this = &mut self.nodes[node];
        this.machine.replacements += 1;
        (this.machine.broken, this.record, this.dirty) = (false, Record::default(), false);
        self.after(10 * SEC, Task::PowerOn { node });
    }
}
