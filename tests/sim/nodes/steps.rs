//! Takes the steps of a schedule.

use kafka_node_core::model::{ExitStatus, OffScope, StopCause, SwitchChange, WatchdogOff, date_and_time};
use kafka_node_core::node::Input;
use kafka_node_core::supervisor::Event;

use crate::clock::{MS, SEC, Time};
use crate::invariants::Broken;
use crate::schedule::between;

use super::hardware::log::Log;
use super::hardware::machine::Machine;
use super::kafka::quorum::Obstacle;
use super::reach::{Ending, Loss};
use super::schedule::{Cluster, Condition, Damage, Halt, NewPartition, Quirk, Step};
use super::world::{Programs, Quirks, Task, World};

impl World {
    /// A healthy cluster with its partitions. For a story, which has nothing to do after a broken invariant.
    pub fn started(cluster: &Cluster, seed: u64) -> World {
        let mut world = World::new(cluster, seed);
        let ending = world.run(&[]);
        world.expect(ending);
        world
    }

    /// Takes the steps, and panics unless all invariants hold.
    pub fn go(&mut self, steps: &[Step]) {
        let ending = self.take_all(steps);
        self.expect(ending);
    }

    pub fn wait(&mut self, time: Time) {
        self.go(&[Step::Pass(time)]);
    }

    #[track_caller]
    fn expect(&self, ending: Result<Ending, Broken>) {
        match ending {
            Ok(Ending::Healthy) => {}
            Ok(ending) => panic!("the cluster ends as {ending:?}; {self}"),
            Err(Broken { invariant, seen }) => panic!("broke `{invariant}`: {seen}; {self}"),
        }
    }

    /// Starts a new cluster, creates its partitions, and takes the steps.
    pub fn run(&mut self, steps: &[Step]) -> Result<Ending, Broken> {
        for node in self.all() {
            let delay = between(&mut self.rng, 0, 2 * SEC);
            self.after(delay, node, Task::Start);
        }
        let partitions = self.cluster.partitions.iter().cloned().map(Step::CreatePartition);
        let first = Vec::from_iter([Step::Heal].into_iter().chain(partitions).chain([Step::Pass(SEC)]));
        match self.take_all(&first)? {
            Ending::Healthy => self.take_all(steps),
            ending => Ok(ending),
        }
    }

    /// Ends early if the cluster does not heal.
    fn take_all(&mut self, steps: &[Step]) -> Result<Ending, Broken> {
        for (number, step) in steps.iter().enumerate() {
            self.steps_left = steps.len() - number - 1;
            if self.is_traced && !matches!(step, Step::Pass(..=SEC)) {
                println!("{:>10.3} s ===== {step:?}", self.now as f64 / SEC as f64);
            }
            match self.take(step.clone())? {
                Ending::Healthy => {}
                ending => return Ok(ending),
            }
        }
        Ok(Ending::Healthy)
    }

    pub fn take(&mut self, step: Step) -> Result<Ending, Broken> {
        match step {
            Step::Pass(duration) => self.pass(duration)?,
            Step::Heal => return self.heal(),
            Step::Repair => self.repair(),

            Step::CreatePartition(partition) => self.create(&partition),
            Step::Preload(topic, bytes, past) => self.preload(topic, bytes, past),
            Step::SetRetention(topic, retention) if self.has_controller() => self.change(|image| {
                let partitions = image.partitions.iter_mut().filter(|it| it.state.id.0 == topic);
                partitions.for_each(|partition| partition.retention = retention);
            }),
            Step::SetRetention(..) => {}
            Step::Produce(client) => self.clients.add_producer(client),
            Step::SetQuota(entity, value) => _ = self.quotas.edit().insert(entity, value),

            Step::Leave(node, free) => {
                let host = &mut self.hosts[node];
                let logs: u64 = host.machine.directories[0].logs.values().map(Log::size).sum();
                host.disks[0].other_files = host.disks[0].size.checked_sub(logs + free).expect("that much room");
            }
            Step::Disk(node, condition) => {
                self.note_fault(node);
                self.hosts[node].disks[0].set_condition(self.now, condition);
            }
            Step::Dirty(node, bytes) => self.hosts[node].disks[0].other_dirty = bytes,
            Step::Snapshot => {
                for it in &mut self.hosts {
                    it.machine.sync();
                    it.snapshot = Some(it.machine.clone());
                }
            }
            Step::Damage(node, damage) => self.damage(node, damage),

            Step::Down(node, halt, lasts) => self.go_down(node, halt, lasts),
            Step::Dies(node) => self.hosts[node].is_dead = true,
            Step::CutOff(node, lasts) => {
                self.note_fault(node);
                self.hosts[node].cut_off_until = self.now + lasts;
                self.end_session_of_supervisor(node);
                self.check_majority();
            }
            Step::KillBroker(node) => {
                self.note_fault(node);
                self.end_broker(node, ExitStatus::Signal(9));
            }
            Step::Freeze(node) => {
                self.note_fault(node);
                self.hosts[node].broker.iter_mut().for_each(|broker| broker.is_frozen = true);
            }
            Step::Thaw(node) => self.hosts[node].broker.iter_mut().for_each(|broker| broker.is_frozen = false),
            Step::KillSupervisor(node) => self.kill_supervisor(node),
            Step::SlowRecovery(node, lasts) => self.hosts[node].slow_recovery = lasts,
            Step::Lags(node, lasts) => {
                self.note_fault(node);
                self.hosts[node].lags_until = self.now + lasts;
            }
            Step::Sees(node, sight, lasts) => {
                self.hosts[node].obstacle =
                    Some(Obstacle { sight, until: self.now + lasts, log: self.quorum.log.clone() });
            }
            Step::Elections(lasts) => self.quorum.restless_until = self.now + lasts,
            Step::Quirk(node, quirk) => self.hosts[node].quirks.add(quirk),
            Step::Slow(node, slowness) => self.hosts[node].slowness = Some(slowness),
            Step::Update { node, breaks } => {
                let programs = &mut self.hosts[node].programs;
                *programs = Programs { version: programs.version + 1, are_broken: breaks };
            }

            Step::Stop(node) => {
                self.hosts[node].is_wanted = false;
                self.send(MS, node, Event::Stop { cause: StopCause::Command { uid: 0 } });
            }
            Step::StopCluster => {
                self.hosts.iter_mut().for_each(|host| host.is_wanted = false);
                self.documents.cluster_stop = Some(self.unique() as i64);
            }
            Step::Reboot(node) => self.begin_reboot(node),
            Step::Reload(node) => self.reload(node)?,
            Step::Roll(verb) => self.begin_roll(verb),
            Step::RollTogether(verb, most) => self.begin_roll_together(verb, most),
            Step::WatchdogOff(node) => self.switch_off(node)?,
            Step::WatchdogOn(node) => self.step(node, Input::Switch(SwitchChange::NodeOn))?,
            Step::Recover(node, missed) => self.recover(node, &missed)?,
            Step::Backup(node) => drop(self.back_up(node)?),
        }
        Ok(Ending::Healthy)
    }

    fn create(&mut self, partition: &NewPartition) {
        let count = |world: &World| world.latest.as_ref().map_or(0, |it| it.image.partitions.len());
        let before = count(self);
        if self.has_controller() {
            self.change(|image| image.create(partition));
        }
        if count(self) > before {
            self.clients.add_partition(partition.topic);
        }
    }

    fn repair(&mut self) {
        for node in self.all() {
            let host = &mut self.hosts[node];
            host.disks.iter_mut().for_each(|disk| disk.set_condition(self.now, Condition::Sound));
            host.broker.iter_mut().for_each(|broker| broker.is_frozen = false);
            host.quirks = Quirks { skew_millis: host.quirks.skew_millis, ..Quirks::default() };
            host.is_wanted = true;
            self.after(0, node, Task::Start);
        }
    }

    fn switch_off(&mut self, node: usize) -> Result<(), Broken> {
        let since = format!("{}Z", date_and_time(self.wall_clock(node, self.now) / 1000));
        let off = WatchdogOff { by: "root".into(), because: String::new(), since, until: None, scope: OffScope::Node };
        self.step(node, Input::Switch(SwitchChange::NodeOff(off)))
    }

    fn note_fault(&mut self, node: usize) {
        let is_first = self.hosts.iter().all(|it| !it.is_dead && it.lags_until <= self.now) && self.is_healthy();
        self.only_victim = (is_first || self.only_victim == Some(node)).then_some(node);
    }

    pub fn go_down(&mut self, node: usize, halt: Halt, lasts: Time) {
        self.note_fault(node);
        self.halt(node, halt);
        self.after(lasts, node, Task::Start);
    }

    pub fn halt(&mut self, node: usize, halt: Halt) {
        if halt == Halt::Clean {
            self.stop_broker(node);
        }
        let it = &mut self.hosts[node];
        it.member = None;
        it.broker = None;
        if halt == Halt::PowerCut {
            for partition in it.machine.lose_page_cache() {
                it.losses.entry(partition).or_insert(Loss::PageCache);
            }
            it.disks.iter_mut().for_each(|disk| disk.other_dirty = 0);
            it.has_power = false;
            it.is_shutting_down = false;
            it.boots += 1;
        }
        self.drop_supervisor(node);
        self.check_majority();
    }

    pub fn damage(&mut self, node: usize, damage: Damage) {
        let id = self.unique();
        let partitions = self.image().map_or(0, |image| image.partitions.len());
        let it = &mut self.hosts[node];
        match damage {
            Damage::Empty(disks) => it.machine.replace(disks, Machine::new(self.cluster.directories, id)),
            Damage::Restore(disks) => it.machine.replace(disks, it.snapshot.clone().expect("a snapshot")),
            Damage::Delete(partition) => it.machine.delete(partition),
        }
        let loss = if matches!(damage, Damage::Restore(_)) { Loss::UnnoticedRestore } else { Loss::Disk };
        it.losses.extend((0..partitions).filter(|index| it.machine.is_hit(*index, damage)).map(|index| (index, loss)));
        it.was_damaged = true;
    }
}

impl Quirks {
    fn add(&mut self, quirk: Quirk) {
        match quirk {
            Quirk::BadReplies(percent) => self.bad_replies = percent,
            Quirk::FailingRequests(percent) => self.failing_requests = percent,
            Quirk::OldPresence => self.has_old_presence = true,
            Quirk::Skew { millis } => self.skew_millis = millis,
        }
    }
}
