//! Combined nodes in the world. Their JVM is a broker with a [`crate::jvm::SharedController`]; this file has the events
//! of that controller, and the deadlines that only such nodes have.

use kafka_node_core::model::{QuorumAnswer, Role, RunId};

use crate::clock::Time;
use crate::ensemble::bit;
use crate::invariants::{Broken, hold};
use crate::jvm::Phase;
use crate::slot;
use crate::world::{Task, World};

impl World {
    pub fn controller_joins(&mut self, node: usize, run: RunId) {
        let jvm = self.nodes[node].jvms[slot(Role::Kafka)].as_mut().filter(|jvm| jvm.run == run);
        if let Some(controller) = jvm.and_then(|jvm| jvm.controller.as_mut()) {
            controller.joined = true;
            self.note_member(node);
        }
    }

    /// The controller alone does not respond. No supervisor restarts a JVM for that, so it ends with the faults.
    pub fn silence_controller(&mut self, node: usize, lasts: Time) {
        let until = self.now.saturating_add(lasts).min(self.schedule.heal_at);
        let jvm = self.nodes[node].jvms[slot(Role::Kafka)].as_mut();
        if let Some(controller) = jvm.and_then(|jvm| jvm.controller.as_mut()) {
            controller.silent_until = until;
            self.at(until, Task::ControllerResponds { node });
            self.note_member(node);
        }
    }

    /// Checks the deadlines of a combined node, once a second.
    pub fn inspect_combined(&mut self, node: usize) -> Result<(), Broken> {
        let (now, this) = (self.now, &self.nodes[node]);
        if !this.plan.combined || !self.schedule.reply_faults.is_reliable() {
            return Ok(());
        }
        let blind_until = this.frozen_until.max(this.restraints.no_lookups);
        let observer = this.alive.as_ref().map(|alive| &alive.observer);
        if let Some(observer) = observer {
            hold!(a_combined_jvm_starts_without_a_quorum(observer, this.frozen_until, now));
        }
        let is_needed = self.ensemble.serving() & bit(node) != 0
            && !self.ensemble.standalone()
            && !self.ensemble.serves_without(node)
            && now >= blind_until;
        let current = observer.filter(|it| it.stopping && now >= blind_until).and_then(|it| it.run(Role::Kafka));
        let is_deferred = current.is_some_and(|it| it.terminated.is_none() && it.only_waits_for_quorum());
        let responds =
            |other| matches!(self.srvr_from(node, other), QuorumAnswer::Serving(_) | QuorumAnswer::NotServing);
        let is_in_vain = is_deferred
            && self.broker(node).is_some_and(|jvm| jvm.phase == Phase::Connects)
            && !self.ensemble.is_majority(self.mask(responds));
        let this = &mut self.nodes[node];
        this.vote_needed = is_needed.then(|| this.vote_needed.unwrap_or(now));
        this.deferred_in_vain = is_in_vain.then(|| this.deferred_in_vain.unwrap_or(now));
        hold!(a_jvm_that_can_get_no_first_quorum_stops_at_once(this.deferred_in_vain.map_or(0, |since| now - since)));
        Ok(())
    }
}
