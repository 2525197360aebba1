//! The model of producers with `acks=all` and of followers, and the ledger of what was acknowledged.
//!
//! A follower truncates whatever its leader lacks. Each leadership has an epoch of its own, so logs never diverge
//! unnoticed.

use kafka_node_core::model::SessionId;

use crate::broker_id;
use crate::invariants::{Broken, hold};

use super::machine::Record;
use super::metadata::{Cause, Partition, node_of};
use super::reach::excuse;
use super::world::World;

/// How many records a follower fetches in one tick.
const FETCH: usize = 12;

/// What only the world knows about a partition.
#[derive(Default)]
pub struct Ledger {
    acknowledged: Vec<Acknowledged>,
    /// The leader's session, and the epoch of its records.
    leadership: Option<(SessionId, i32)>,
    /// The offset of the first record whose producer still waits.
    pending: usize,
    /// The count of the partition when the leadership began.
    unclean_elections: u32,
}

struct Acknowledged {
    offset: usize,
    record: Record,
    /// The first leader that lacked the record without an excuse.
    lacked_by: Option<usize>,
}

impl World {
    pub fn tick_records(&mut self) -> Result<(), Broken> {
        let Some(version) = self.latest.clone().filter(|_| !self.quorum.is_older) else { return Ok(()) };
        self.ledgers.resize_with(version.image.partitions.len(), Ledger::default);
        for (index, partition) in version.image.partitions.iter().enumerate() {
            let replicas = partition.state.replicas.iter().map(|broker| node_of(*broker));
            let running: Vec<usize> = replicas.filter(|node| self.session_if_informed(*node).is_some()).collect();
            for node in &running {
                self.nodes[*node].machine.open(index);
            }
            let Some(leader) = partition.state.leader.map(node_of).filter(|it| running.contains(it)) else { continue };
            let epoch = self.lead(leader, index, partition);
            if partition.state.in_sync.len() >= partition.min_in_sync && self.rng.chance(35) {
                let value = self.unique() as u32;
                self.nodes[leader].machine.open(index).records.push(Record { epoch, value });
            }
            for follower in running.into_iter().filter(|node| *node != leader) {
                if self.now < self.nodes[follower].lags_until {
                    self.shrink(follower, index);
                } else if self.rng.chance(70) {
                    self.follow(follower, leader, index, partition)?;
                }
            }
            self.acknowledge(leader, index);
        }
        for it in &mut self.nodes {
            if it.broker.is_some() && (!self.cluster.has_page_cache || self.rng.chance(3)) {
                it.machine.sync();
            }
        }
        Ok(())
    }

    fn session_if_informed(&self, node: usize) -> Option<SessionId> {
        self.nodes[node].broker.as_ref().filter(|broker| broker.is_informed).map(|broker| broker.session)
    }

    /// Returns the epoch of the leadership. At its beginning, the ledger forgets the records that the leader lacks and
    /// that no disk has, or whose loss is out of reach.
    fn lead(&mut self, leader: usize, index: usize, partition: &Partition) -> i32 {
        let session = self.session_if_informed(leader).expect("a running leader");
        if let Some((_, epoch)) = self.ledgers[index].leadership.filter(|(it, _)| *it == session) {
            return epoch;
        }
        let (epoch, loss) = (self.unique() as i32, self.nodes[leader].losses.remove(&index));
        let unclean_elections = partition.unclean_elections;
        let is_unclean = unclean_elections > self.ledgers[index].unclean_elections;
        let mut acknowledged = std::mem::take(&mut self.ledgers[index].acknowledged);
        acknowledged.retain_mut(|it| {
            if it.lacked_by.is_some() || self.has(leader, index, it) {
                return true;
            }
            if !self.living().any(|node| self.has(node, index, it)) {
                return false;
            }
            let Some(excuse) = excuse(loss, is_unclean) else {
                it.lacked_by = Some(leader);
                return true;
            };
            *self.counts.excused.entry(excuse).or_default() += 1;
            false
        });
        let pending = self.nodes[leader].machine.records(index).len();
        self.ledgers[index] = Ledger { acknowledged, leadership: Some((session, epoch)), pending, unclean_elections };
        epoch
    }

    /// The leader drops a follower that lags, after some seconds.
    fn shrink(&mut self, follower: usize, index: usize) {
        let has_eligible = self.has_eligible();
        if self.readable().is_some() && self.rng.chance(10) {
            self.change(|image| image.elect(index, Cause::Leaves(broker_id(follower)), has_eligible));
        }
    }

    fn follow(&mut self, follower: usize, leader: usize, index: usize, partition: &Partition) -> Result<(), Broken> {
        let (own, theirs) = (self.nodes[follower].machine.records(index), self.nodes[leader].machine.records(index));
        let common = own.iter().zip(theirs).rposition(|(own, theirs)| own == theirs).map_or(0, |last| last + 1);
        if common < own.len() {
            self.log(follower, || format!("truncates t-{index} from {} to {common}", own.len()));
            let is_last = |it: &&Acknowledged| {
                it.offset >= common && self.living().all(|node| self.has(node, index, it) == (node == follower))
            };
            let destroyed: Vec<_> = self.ledgers[index].acknowledged.iter().filter(is_last).collect();
            let lacked_by = destroyed.first().map(|it| it.lacked_by.unwrap_or(leader));
            hold!(the_last_copy_of_an_acknowledged_record_is_never_destroyed(
                index,
                follower,
                destroyed.len(),
                lacked_by
            ));
        }
        let fetched: Vec<Record> = theirs[common..].iter().take(FETCH).copied().collect();
        let has_caught_up = common + fetched.len() == theirs.len();
        let log = self.nodes[follower].machine.open(index);
        log.records.truncate(common);
        log.records.extend(fetched);
        log.synced = log.synced.min(common);
        if has_caught_up {
            self.nodes[follower].losses.remove(&index);
            if self.readable().is_some() && !partition.state.in_sync.contains(&broker_id(follower)) {
                self.change(|image| image.expand(index, broker_id(follower)));
            }
        }
        Ok(())
    }

    fn acknowledge(&mut self, leader: usize, index: usize) {
        let Some(version) = self.latest.clone() else { return };
        let Partition { state, min_in_sync, .. } = &version.image.partitions[index];
        while let Some(record) = self.nodes[leader].machine.records(index).get(self.ledgers[index].pending) {
            let it = Acknowledged { offset: self.ledgers[index].pending, record: *record, lacked_by: None };
            let has_fetched = |node: usize| self.serves(node) && self.has(node, index, &it);
            if state.in_sync.len() < *min_in_sync || !state.in_sync.iter().all(|it| has_fetched(node_of(*it))) {
                return;
            }
            self.ledgers[index].acknowledged.push(it);
            self.ledgers[index].pending += 1;
            self.counts.acknowledged += 1;
        }
    }

    fn has(&self, node: usize, index: usize, it: &Acknowledged) -> bool {
        self.nodes[node].machine.records(index).get(it.offset) == Some(&it.record)
    }
}
