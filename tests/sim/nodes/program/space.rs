//! The job that runs the real watch over the space, with the reserve and the brake.

use std::collections::VecDeque;
use std::time::Duration;

use kafka_node_core::model::{Automatic, Moment, Reserve};
use kafka_node_core::node::{Input, JobKind, Reading, SpaceRound};
use kafka_node_core::space::disk::Sample;
use kafka_node_core::space::look::{Limit, Look, QuotasSeen, Replica};
use kafka_node_core::space::quota_requests::{OWN_CLIENT, Quotas};
use kafka_node_core::space::reserve::{self, Found, Room, Step};
use kafka_node_core::space::watch::{Change, Findings, Site};

use crate::broker_id;
use crate::clock::Time;
use crate::invariants::{Broken, hold};
use crate::nodes::kafka::quotas::quota_of;
use crate::nodes::schedule::{Retention, path};
use crate::nodes::world::World;

/// How many quotas the cluster stores in one tick.
const WRITES: usize = 24;

/// The machine and its cluster, in one round.
struct At<'a> {
    world: &'a mut World,
    node: usize,
    round: &'a SpaceRound,
    now: Moment,
    took: Time,
    acted: Vec<Automatic>,
}

impl World {
    pub fn watch_space(&mut self, node: usize, round: &SpaceRound) -> Result<(), Broken> {
        let is_hung = self.is_stalled(node) || self.hosts[node].quirks.has_hung_watch;
        let Some(process) = &mut self.hosts[node].process else { return Ok(()) };
        if is_hung {
            process.round_end = Some((self.now, None));
            return Ok(());
        }
        let mut watch = process.watch.take().expect("one round at a time");
        let now = process.moment(self.now);
        let mut site = At { world: self, node, round, now, took: 0, acted: Vec::new() };
        let pause = watch.round(round.circumstances, &mut site);
        let At { took, acted, .. } = site;
        let process = self.hosts[node].process.as_mut().expect("the same process");
        process.watch = Some(watch);
        process.round_end = Some((self.now + took, pause));
        self.end_round_if_done(node);
        acted.into_iter().try_for_each(|action| self.note_action(action))
    }

    fn end_round_if_done(&mut self, node: usize) {
        let is_hung = self.is_stalled(node) || self.hosts[node].quirks.has_hung_watch;
        let Some(process) = &mut self.hosts[node].process else { return };
        let is_done = !is_hung && process.quota_writes.is_empty();
        if let Some((_, pause)) = process.round_end.take_if(|(at, _)| is_done && *at <= self.now) {
            self.end_job(node, JobKind::Space, pause.map(Reading::SpacePause));
        }
    }

    pub fn write_quotas(&mut self) -> Result<(), Broken> {
        if self.hosts.iter().flat_map(|it| &it.process).any(|it| !it.quota_writes.is_empty()) {
            let was_braked = self.quotas.is_braked();
            for _ in 0..WRITES {
                let node = self.rng.below(self.hosts.len() as u64) as usize;
                match self.hosts[node].process.as_mut().and_then(|it| it.quota_writes.pop_front()) {
                    Some((entity, Some(value))) => self.quotas.edit().insert(entity, value),
                    Some((entity, None)) => self.quotas.edit().remove(&entity),
                    None => continue,
                };
                hold!(kafka_node_never_brakes_itself(quota_of(self.quotas.values(), "p0", OWN_CLIENT)));
            }
            self.counts.brakings += u32::from(self.quotas.is_braked() && !was_braked);
        }
        self.all().for_each(|node| self.end_round_if_done(node));
        Ok(())
    }
}

impl At<'_> {
    /// Whether a request to this node's broker succeeds.
    fn succeeds(&mut self) -> bool {
        let failing = self.world.hosts[self.node].quirks.failing_requests;
        !self.world.rng.chance(failing) && self.world.works(self.node)
    }

    fn quotas(&self) -> &Quotas {
        self.world.hosts[self.node].quirks.old_quotas.as_ref().unwrap_or(self.world.quotas.values())
    }

    fn sample_disk(&mut self, directory: usize) -> Sample {
        let paths = vec![path(directory)];
        let world = &mut *self.world;
        let changed_at = world.wall_clock(self.node, world.hosts[self.node].disks[directory].reserve_changed);
        let has_vote = world.is_combined(self.node) && directory == 0;
        let host = &mut world.hosts[self.node];
        let free = host.free(directory);
        let disk = &mut host.disks[directory];
        let room = Room { size: disk.size, free, free_inodes: None };
        match reserve::step(self.round.reserve, disk.reserve, room, self.round.may_create_reserve(&paths)) {
            Step::Leave => {}
            Step::Remove => disk.reserve = Found::Nothing,
            Step::Make(bytes) => {
                disk.reserve = Found::Kept(bytes);
                disk.reserve_changed = world.now;
                self.acted.push(Automatic::Reserve);
            }
        }
        let reserve = match disk.reserve {
            Found::Nothing => Reserve::Missing,
            Found::Kept(bytes) => Reserve::Kept(bytes),
            Found::Released => Reserve::Released(reserve::released(self.round.reserve, disk.size)),
        };
        let is_overruled = self.round.overrules(|| Some(Duration::from_millis(changed_at)));
        let whole_reserve = self.round.whole_reserve(disk.size);
        Sample { paths, size: disk.size, free, reserve, whole_reserve, has_vote, is_overruled, ..Sample::default() }
    }

    fn replicas(&self) -> Vec<Replica> {
        let machine = &self.world.hosts[self.node].machine;
        let Some(image) = self.world.image() else { return Vec::new() };
        let each = image.partitions.iter().enumerate().filter_map(|(index, partition)| {
            let Retention { segment, bytes, .. } = partition.retention;
            let check = Duration::from_nanos(self.world.cluster.retention_check);
            let delay = Duration::from_nanos(self.world.cluster.delete_delay);
            let me = broker_id(self.node);
            Some(Replica {
                limit: bytes.map(|bytes| Limit { bytes: bytes + segment, check, delay }),
                is_in_sync: partition.state.in_sync.contains(&me) && image.is_alive(me),
                partition: partition.state.id.clone(),
                directory: path(machine.place(index)),
                bytes: machine.log(index)?.size(),
                in_sync: partition.state.in_sync.iter().copied().filter(|it| image.is_alive(*it)).collect(),
                needed: partition.min_in_sync.min(partition.state.replicas.len()),
            })
        });
        each.collect()
    }
}

impl Site for At<'_> {
    fn now(&self) -> Moment {
        self.now
    }

    fn sample(&mut self) -> Vec<Sample> {
        (0..self.world.cluster.directories).map(|directory| self.sample_disk(directory)).collect()
    }

    fn look(&mut self, replicas: bool) -> Look {
        self.world.counts.looks += 1;
        self.took += self.world.hosts[self.node].quirks.look_time;
        let [has_quotas, has_peers, has_replicas] = [(); 3].map(|()| self.succeeds());
        let world = &*self.world;
        let others = world.all().filter(|other| *other != self.node);
        let peers = others.filter_map(|it| Some((broker_id(it), world.stored(it)?.facts.brake.unwrap_or_default())));
        Look {
            quotas: if has_quotas { Ok(QuotasSeen::of(self.quotas())) } else { Err("no reply".to_owned()) },
            peers: (has_peers && world.reaches_store(self.node)).then(|| peers.collect()),
            replicas: (has_replicas && replicas).then(|| self.replicas()),
        }
    }

    fn change(&mut self, change: Change) -> Result<(), String> {
        if self.world.readable_by(self.node).is_none() {
            return Err("no quorum".to_owned());
        }
        let steps = change.steps(self.quotas(), self.world.wall_clock(self.node, self.world.now) / 1000);
        let mut writes = VecDeque::from_iter(steps.into_iter().flatten());
        let succeeds = self.succeeds();
        if !succeeds {
            writes.truncate(self.world.rng.below(writes.len() as u64 + 1) as usize);
        }
        self.world.log(self.node, || format!("changes the brake from {:?} to {:?}", change.from, change.to));
        self.acted.extend(change.to.rate().map(|_| Automatic::Brake));
        self.world.hosts[self.node].process.iter_mut().for_each(|it| it.quota_writes = std::mem::take(&mut writes));
        if succeeds { Ok(()) } else { Err("no reply".to_owned()) }
    }

    fn shrink_reserve(&mut self, paths: &[String], bytes: u64) -> Result<(), String> {
        let directory = (0..self.world.cluster.directories).find(|it| paths == [path(*it)]).expect("a disk");
        self.world.hosts[self.node].disks[directory].reserve = Found::Kept(bytes);
        self.world.log(self.node, || format!("cuts its reserve to {bytes} bytes"));
        Ok(())
    }

    fn end_throttle(&mut self) -> Result<(), String> {
        if !self.succeeds() {
            return Err("no reply".to_owned());
        }
        self.world.hosts[self.node].is_throttled = false;
        Ok(())
    }

    fn publish(&mut self, findings: Findings) {
        self.world.deliver(0, self.node, Input::Reading(Reading::Space(findings)));
    }
}
