//! Whether the cluster is healthy, the wait for that, and the state of the world in words.

use std::fmt;

use kafka_node_core::model::{BrokerId, MIB};
use kafka_node_core::space::quota_requests::Brake;

use crate::clock::{MIN, SEC, Time};
use crate::invariants::{Broken, hold};

use super::kafka::metadata::{Image, node_of};
use super::reach::Ending;
use super::world::World;

/// The longest downtime and the slowest recovery, and several turns of the operator.
const HEALS_WITHIN: Time = 7 * MIN;
/// How long the nodes go on after the metadata is lost, in which no broker may give up its newer copy.
const AFTERMATH: Time = 80 * SEC;

impl World {
    pub fn heal(&mut self) -> Result<Ending, Broken> {
        let began = self.now;
        while !self.is_healthy() {
            if self.lost_quorum() == Some(Ending::LostMetadata) {
                self.pass(AFTERMATH)?;
                return Ok(Ending::LostMetadata);
            }
            if self.now - began >= HEALS_WITHIN {
                if let Some(ending) = self.deadlock() {
                    return Ok(ending);
                }
                if !self.reporting.is_empty() {
                    return Ok(Ending::Unhealed);
                }
                hold!(every_broker_on_a_living_machine_serves_in_the_end(&self.lines()));
            }
            self.pass(SEC)?;
        }
        self.hosts.iter_mut().for_each(|it| it.was_damaged = false);
        Ok(Ending::Healthy)
    }

    /// Every living node is ready, and every replica on one is in sync.
    pub fn is_healthy(&self) -> bool {
        let is_ready = |node: usize| self.works(node) && self.view(node).is_some_and(|view| view.ready);
        let Some(image) = self.image() else { return false };
        let is_dead = |broker: &BrokerId| self.hosts[node_of(*broker)].is_dead;
        let are_in_sync = image.partitions.iter().map(|partition| &partition.state).all(|state| {
            let is_led = state.leader.is_some_and(|leader| !is_dead(&leader));
            state.replicas.iter().all(|it| is_dead(it) || (is_led && state.in_sync.contains(it)))
        });
        self.has_controller() && !self.quorum.is_older && are_in_sync && self.living().all(is_ready)
    }

    /// The state of each node and partition.
    fn lines(&self) -> Vec<String> {
        let line = |node: usize| {
            let status = self.view(node).map_or("down".to_owned(), |view| view.status);
            let codes = Vec::from_iter(self.shortages(node).into_iter().map(|it| it.code));
            format!("node{}: {status}; {} MB free; {codes:?}", node + 1, self.hosts[node].free(0) / MIB)
        };
        self.living().map(line).chain(self.image().into_iter().flat_map(|image| self.describe(image))).collect()
    }

    /// A line for each partition, with the end of each replica.
    pub fn describe(&self, image: &Image) -> Vec<String> {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|it| it.0).collect::<Vec<_>>();
        let each = image.partitions.iter().enumerate().map(|(index, partition)| {
            let state = &partition.state;
            let end = |it: &BrokerId| self.hosts[node_of(*it)].machine.end(index);
            let ends = state.replicas.iter().map(|it| format!("{it}: {}@{}", end(it).offset, end(it).epoch));
            format!(
                "{}-{index}: leader {:?}, in sync {:?}, eligible {:?}, last leader {:?}; {}",
                state.id.0,
                ids(state.leader.as_slice()),
                ids(&state.in_sync),
                ids(&state.eligible),
                ids(state.last_leader.as_slice()),
                ends.collect::<Vec<_>>().join(", ")
            )
        });
        each.collect()
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let brake = Brake::of(self.quotas.values());
        writeln!(f, "seed {}, {:?}, at {} s, brake {brake:?}", self.seed, self.cluster.kind, self.now / SEC)?;
        writeln!(f, "{}", self.lines().join("\n"))?;
        for producer in self.clients.producers.iter().take(4) {
            writeln!(f, "{}: {:?}", producer.client.name, producer.tally)?;
        }
        write!(f, "for its events, run this test with KAFKA_NODE_SIM_TRACE={} and --nocapture", self.seed)
    }
}
