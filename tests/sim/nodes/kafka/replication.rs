//! The way of a record with `acks=all`: the leader appends it, the followers fetch it, and it is acknowledged when all
//! in-sync replicas have it. A follower truncates whatever its leader lacks.

use kafka_node_core::model::{Rng, SessionId};

use crate::broker_id;
use crate::clock::{SEC, Time};
use crate::invariants::Broken;
use crate::nodes::hardware::log::Log;
use crate::nodes::world::{TICKS, World};

use super::brokers::Phase;
use super::ledger::Ledger;
use super::metadata::{Cause, Partition, node_of};
use super::producers::Outlet;

/// `replica.lag.time.max.ms`.
const MOST_LAG: Time = 30 * SEC;

impl World {
    /// Appends new records, and copies them. The disks then have their turn, and after them [`World::acknowledge`].
    pub fn replicate(&mut self) -> Result<(), Broken> {
        let mut outlets = std::mem::take(&mut self.outlets);
        outlets.clear();
        let version = self.latest.clone().filter(|_| !self.quorum.is_older);
        let partitions = version.as_ref().map_or(&[][..], |it| &it.image.partitions);
        self.ledgers.resize_with(self.ledgers.len().max(partitions.len()), Ledger::default);
        for (index, partition) in partitions.iter().enumerate() {
            outlets.push(self.outlet(index, partition));
        }
        self.clients.send(self.now, &self.quotas, &mut outlets);
        for (index, (partition, outlet)) in partitions.iter().zip(&outlets).enumerate() {
            let Some(outlet) = outlet else { continue };
            self.append(index, partition, outlet);
            if self.works(outlet.leader) {
                self.serve_followers(outlet.leader, index, partition)?;
            }
        }
        self.outlets = outlets;
        Ok(())
    }

    /// Where the producers of a partition can write; `None` unless its leader runs.
    fn outlet(&mut self, index: usize, partition: &Partition) -> Option<Outlet> {
        for node in partition.state.replicas.iter().map(|broker| node_of(*broker)) {
            if self.session_if_informed(node).is_some() {
                self.hosts[node].machine.open(index);
            }
        }
        let leader = node_of(partition.state.leader?);
        let session = self.session_if_informed(leader)?;
        let epoch = self.lead(leader, session, index, partition);
        let host = &self.hosts[leader];
        let accepts = partition.state.in_sync.len() >= partition.min_in_sync;
        let room = if accepts { host.room_in_cache(index, partition.syncs) } else { 0 };
        Some(Outlet { leader, epoch, end: host.machine.log(index)?.len(), room })
    }

    fn session_if_informed(&self, node: usize) -> Option<SessionId> {
        let broker = self.hosts[node].broker.as_ref().filter(|_| !self.is_cut_off(node))?;
        (broker.is_informed && broker.phase == Phase::Serves && !broker.is_frozen).then_some(broker.session)
    }

    /// Whether the broker takes writes.
    pub fn works(&self, node: usize) -> bool {
        self.session_if_informed(node).is_some() && !self.is_stalled(node)
    }

    fn append(&mut self, index: usize, partition: &Partition, outlet: &Outlet) {
        let wanted = outlet.end - self.hosts[outlet.leader].machine.open(index).len();
        let bytes = self.fit(outlet.leader, index, wanted);
        if bytes > 0 {
            let host = &mut self.hosts[outlet.leader];
            host.machine.open(index).append(self.now, outlet.epoch, bytes);
            host.note_append(self.now, index, bytes, partition.syncs);
            self.ledgers[index].date_segments(self.now as i64, outlet.end, partition.retention.segment);
        }
    }

    /// How many of the `wanted` bytes fit on the disk. If they are fewer, the broker exits.
    fn fit(&mut self, node: usize, index: usize, wanted: u64) -> u64 {
        if wanted == 0 || !self.serves(node) {
            return 0;
        }
        let free = self.hosts[node].free(self.hosts[node].machine.place(index));
        if free < wanted {
            self.exit_for_full_disk(node);
        }
        wanted.min(free)
    }

    fn serve_followers(&mut self, leader: usize, index: usize, partition: &Partition) -> Result<(), Broken> {
        for follower in partition.state.replicas.iter().map(|it| node_of(*it)).filter(|node| *node != leader) {
            let is_in_sync = partition.state.in_sync.contains(&broker_id(follower));
            let is_held_up = self.now < self.hosts[follower].lags_until;
            // A follower misses a tick now and then, so that the replicas differ, but never two in a row.
            let is_late = (self.now / SEC + follower as u64).is_multiple_of(2) && self.now.is_multiple_of(SEC);
            let mut luck = self.luck_of(follower, index);
            if self.works(follower) && !is_held_up && !(is_late && luck.chance(60)) {
                self.follow(follower, leader, index, partition)?;
            }
            // A schedule's lag stands for one that has begun half a minute earlier.
            let is_behind = self.now - self.ledgers[index].followers[follower].caught_up_at > MOST_LAG
                || (is_held_up && self.serves(follower) && luck.chance(10));
            if is_in_sync && is_behind && self.readable().is_some() {
                let has_eligible = self.has_eligible();
                self.change(|image| image.elect(index, Cause::Leaves(broker_id(follower)), has_eligible));
            }
        }
        Ok(())
    }

    /// It does not depend on how many numbers the nodes have drawn, so a schedule and its twin have the same luck.
    fn luck_of(&self, follower: usize, index: usize) -> Rng {
        let parts = [self.now, follower as u64, index as u64];
        Rng::new(parts.into_iter().fold(self.seed, |seed, part| Rng::new(seed).next_u64() ^ part))
    }

    fn follow(&mut self, follower: usize, leader: usize, index: usize, partition: &Partition) -> Result<(), Broken> {
        let [own, theirs] = self.logs(follower, leader, index);
        let (length, common) = (own.len(), own.common(theirs));
        let (start, end) = (theirs.start, theirs.len());
        if common < length {
            self.log(follower, || format!("truncates partition {index} from {length} to {common}"));
            self.check_truncation(follower, leader, index, common)?;
            self.hosts[follower].machine.open(index).truncate(common);
        }
        // The replica starts again at the first offset that the leader still has.
        let from = common.max(start);
        let room = self.hosts[follower].room_in_cache(index, partition.syncs).min(self.cluster.fetch_speed / TICKS);
        let bytes = self.fit(follower, index, room.min(end - from));
        let now = self.now;
        let [own, theirs] = self.logs(follower, leader, index);
        own.copy(now, theirs, from + bytes);
        if from > common {
            own.delete_before(from);
        }
        self.hosts[follower].note_append(now, index, bytes, partition.syncs);

        let has_caught_up = from + bytes == end;
        let lag = &mut self.ledgers[index].followers[follower];
        if from + bytes >= lag.goal.0 {
            lag.caught_up_at = if has_caught_up { now } else { lag.goal.1 };
            lag.goal = (end, now);
        }
        if has_caught_up {
            self.hosts[follower].losses.remove(&index);
            let is_registered = self.readable().is_some_and(|image| image.is_alive(broker_id(follower)));
            if is_registered && !partition.state.in_sync.contains(&broker_id(follower)) {
                self.change(|image| image.expand(index, broker_id(follower)));
            }
        }
        Ok(())
    }

    fn logs(&mut self, follower: usize, leader: usize, index: usize) -> [&mut Log; 2] {
        let hosts = self.hosts.get_disjoint_mut([follower, leader]).expect("two nodes");
        hosts.map(|host| host.machine.open(index))
    }

    /// Acknowledges what all in-sync replicas have, and lets the producers know.
    pub fn acknowledge(&mut self) {
        let Some(version) = self.latest.clone() else { return };
        for (index, partition) in version.image.partitions.iter().enumerate() {
            let Some(Some(Outlet { epoch, .. })) = self.outlets.get(index) else { continue };
            let fetched = |node: usize| match self.hosts[node].machine.log(index) {
                Some(log) if self.serves(node) && partition.syncs => log.end_of(*epoch).min(log.synced),
                Some(log) if self.serves(node) => log.end_of(*epoch),
                Some(_) | None => 0,
            };
            let in_sync = &partition.state.in_sync;
            let is_led = partition.state.leader.is_some_and(|leader| self.works(node_of(leader)));
            if is_led && in_sync.len() >= partition.min_in_sync {
                let end = in_sync.iter().map(|broker| fetched(node_of(*broker))).min().unwrap_or(0);
                self.ledgers[index].acknowledge(end);
            }
        }
        self.clients.receive(self.now, &self.ledgers);
    }
}
