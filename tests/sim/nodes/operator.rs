//! The operator, who does what `why` and `recover` say when nothing moves.

use kafka_node_core::start_guard::start::{Danger, Endangered};

use crate::clock::{SEC, Time};
use crate::invariants::Broken;

use super::kafka::metadata::node_of;
use super::reach::Ending;
use super::schedule::{Damage, Disks};
use super::world::{Task, World};

/// Longer than a session lasts, but shorter than many downtimes and recoveries.
const PATIENCE: Time = 25 * SEC;

impl World {
    pub fn tick_operator(&mut self) -> Result<(), Broken> {
        if self.now - self.moved < PATIENCE || self.quorum.is_older || self.runs_command {
            return Ok(());
        }
        let elections = self.counts.elections;
        for node in self.all() {
            let lacks_leader = self.image().is_some_and(|it| it.partitions.iter().any(|it| it.state.leader.is_none()));
            if (lacks_leader && self.has_controller()) || self.lost_quorum() == Some(Ending::LostQuorum) {
                self.recover(node, &[])?;
            }
        }
        if self.counts.elections == elections {
            self.override_guard();
        }
        self.moved = self.now;
        Ok(())
    }

    /// A static quorum needs a new machine for each dead voter.
    pub fn replace_dead_voters(&mut self) {
        for node in 0..self.cluster.voters {
            if self.hosts[node].is_dead {
                self.hosts[node].is_dead = false;
                self.drop_supervisor(node);
                self.damage(node, Damage::Empty(Disks::Machine));
                self.after(SEC, node, Task::Start);
                self.counts.reached.insert("replaced the machines of a static quorum");
            }
        }
    }

    /// Starts a broker that waits only for dead machines.
    fn override_guard(&mut self) {
        let is_hopeless = |it: &Endangered| it.fuller.iter().all(|broker| self.hosts[node_of(*broker)].is_dead);
        let waits_in_vain = |node: &usize| match &self.hosts[*node].guard.danger {
            Some(Danger::WouldLead(all)) => all.iter().all(is_hopeless),
            _ => false,
        };
        if let Some(node) = self.all().find(waits_in_vain) {
            self.log(node, || "== the operator overrides the guard".into());
            self.hosts[node].guard.is_overridden = true;
            self.counts.overrides += 1;
        }
    }
}
