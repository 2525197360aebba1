//! One schedule: the files before and after an edit, the machines with their supervisors, the shared documents, and the
//! faults. Time advances in seconds.

use std::collections::{BTreeMap, BTreeSet};

use kafka_node::client::kafka::quorum::QuorumSeen;
use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::config::{self, Config};
use kafka_node::membership::apply::document::ApplyDoc;
use kafka_node::membership::apply::planning::{self, Known, Planned};
use kafka_node::membership::apply::worker::TasksOfDuty;
use kafka_node::membership::moves::{Decision, Key, Mode, Moving, Observed, Values};
use kafka_node::membership::placement::Goal;
use kafka_node::membership::report::{NodeReport, Restart};
use kafka_node::membership::voters::step::Request;
use kafka_node::model::{BrokerId, NodeName, Rng, Role, RollTask, StepResult};
use kafka_node::upgrade::stages::document::UpgradeDoc;
use kafka_node::workflow::LongWork;

use crate::broker_id;
use crate::invariants::{Broken, hold};
use crate::schedule::{between, pick};

use super::cluster::{Cluster, KEPT, SECOND, Servers, node_of};

pub const LAST_FAULT: u64 = 600;
pub const END: u64 = LAST_FAULT + 1800;
/// The first nodes keep their brokers, one in each rack, so that every edit can be applied.
const RACKS: [&str; 3] = ["a", "b", "c"];

/// How often each kind of event has happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// The code under test, in which a test can replace a part by a flawed one.
#[derive(Clone, Copy)]
pub struct Decisions {
    pub plan: fn(&Config, &planning::Request, &Known) -> Result<Planned, Vec<String>>,
    pub next_request: fn(&QuorumSeen, i32, bool) -> Request,
    pub decide: fn(&Observed, &Values, &Goal, u64, Mode, &Moving) -> Decision,
    pub tasks: TasksOfDuty,
    /// The clock of a worker advances, so that it writes a beat that is due before each effect.
    pub renews: bool,
    /// A command sees the document of the other kind of work once it has stored its own.
    pub looks_again: bool,
}

/// A `[[node]]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub kafka: bool,
    pub controller: bool,
    pub leaves: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    pub entries: Vec<Entry>,
    pub has_second_directory: bool,
}

impl Files {
    pub fn brokers(&self) -> Vec<BrokerId> {
        (0..self.entries.len()).filter(|node| self.entries[*node].kafka).map(broker_id).collect()
    }

    pub fn config(&self, own: usize) -> Config {
        let mut text = "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n[controller]\nquorum = \"dynamic\"\n".to_owned();
        for (node, Entry { kafka, controller, leaves }) in self.entries.iter().enumerate() {
            let roles: Vec<&str> =
                kafka.then_some("kafka").into_iter().chain(controller.then_some("controller")).collect();
            text += &format!("[[node]]\nname = \"{}\"\nid = {}\n", name(node), node + 1);
            text += &format!("roles = {roles:?}\nleaves = {leaves}\n");
        }
        config::read(&[("kafka-node.toml".into(), &text)], Some(name(own).as_str()), &[])
            .unwrap_or_else(|it| panic!("{it}"))
    }
}

pub fn name(node: usize) -> NodeName {
    NodeName::new(format!("node{}", node + 1))
}

pub struct Machine {
    /// What its supervisor has loaded.
    pub loaded: Files,
    pub is_dead: bool,
    /// It has stopped with the mark that keeps it down.
    pub has_left: bool,
    /// A worker has removed it from the cluster, with or without that mark.
    pub is_forgotten: bool,
    boots_at: u64,
    /// Its broker runs with an earlier heap.
    is_outdated: bool,
    /// Counts the starts of its supervisor. A child process does not outlive the machine.
    pub boots: u32,
}

pub struct World {
    pub decisions: Decisions,
    pub rng: Rng,
    pub now: u64,
    pub cluster: Cluster,
    pub machines: Vec<Machine>,
    pub files: Files,
    pub config: Config,
    pub doc: ApplyDoc,
    pub upgrade: UpgradeDoc,
    pub roll: Option<RollDoc>,
    /// The first invariant that an effect has broken.
    pub broken: Option<Broken>,
    pub ids: u64,
    /// The last reason for which a worker has waited or failed, or a plan was refused.
    pub obstacle: String,
    pub is_traced: bool,
    /// The number of nodes before the edit.
    pub old: usize,
    /// A factor for the frequency of all faults.
    pub severity: u64,
    /// The voters at the last check.
    voters: BTreeSet<usize>,
    pub counts: Counts,
}

impl World {
    pub fn new(seed: u64, decisions: Decisions) -> World {
        let mut rng = Rng::new(seed);
        let both = Entry { kafka: true, controller: true, leaves: false };
        let any = [both, Entry { kafka: false, ..both }, Entry { controller: false, ..both }];
        let (old, new) = (RACKS.len() + rng.below(3) as usize, rng.below(3) as usize);
        let entries: Vec<Entry> =
            (0..old + new).map(|node| if node < RACKS.len() { both } else { pick(&mut rng, &any) }).collect();
        let before = Files { entries: entries[..old].to_vec(), has_second_directory: rng.chance(40) };
        let mut files = Files { entries, has_second_directory: before.has_second_directory && rng.chance(25) };
        files.entries[RACKS.len()..old].iter_mut().for_each(|entry| entry.leaves = rng.chance(70));
        let dead = (0..old).rfind(|node| files.entries[*node].leaves).filter(|_| rng.chance(40));
        // A controller whose role is gone does not return from a reboot, so it could be a second dead voter.
        files.entries[2].controller = dead.is_some() || rng.chance(70);

        let mut cluster = Cluster { can_cordon: rng.chance(50), ..Cluster::default() };
        let (has_racks, has_new_heap, mut machines) = (rng.chance(60), rng.chance(40), Vec::new());
        for node in 0..old + new {
            let loaded = if node < old { before.clone() } else { files.clone() };
            let Entry { kafka, controller, .. } = loaded.entries[node];
            let count = usize::from(kafka) * (1 + usize::from(loaded.has_second_directory));
            cluster.nodes.push(Servers {
                is_up: node < old,
                has_controller: controller,
                is_registered: kafka,
                rack: has_racks.then(|| RACKS.get(node).copied().unwrap_or_else(|| pick(&mut rng, &RACKS))),
                directories: [KEPT, SECOND][..count].to_vec(),
            });
            cluster.voters.extend((controller && node < old).then_some(node));
            machines.push(Machine {
                loaded,
                is_dead: dead == Some(node),
                has_left: false,
                is_forgotten: false,
                boots_at: 0,
                is_outdated: has_new_heap && kafka && node < old,
                boots: 0,
            });
        }
        (0..3).for_each(|_| cluster.create_topic(&mut rng));
        dead.into_iter().for_each(|node| cluster.nodes[node].is_up = false);
        cluster.tick(&mut rng);
        let topic = Resource::Topic("topic000".to_owned());
        let brokers = before.brokers().into_iter().map(|it| (Resource::Broker(it), Key::FollowerRate, "777"));
        for (resource, key, value) in
            brokers.chain([(topic.clone(), Key::Leaders, "*"), (topic, Key::Followers, "0:1")])
        {
            if rng.chance(40) {
                cluster.alter(Alteration { resource, values: [(key.name(), Some(value.to_owned()))].into() });
            }
        }
        World {
            decisions,
            severity: pick(&mut rng, &[0, 1, 1, 2, 2, 3]),
            rng,
            now: 0,
            voters: cluster.voters.clone(),
            cluster,
            machines,
            config: files.config(0),
            files,
            doc: ApplyDoc::default(),
            upgrade: UpgradeDoc::default(),
            roll: None,
            broken: None,
            ids: 0,
            obstacle: String::new(),
            is_traced: false,
            old,
            counts: Counts::new(),
        }
    }

    /// One second of the machines and of Kafka.
    pub fn tick(&mut self) -> Result<(), Broken> {
        self.now += 1;
        self.add_faults();
        (0..self.machines.len()).for_each(|node| self.boot(node));
        if self.cluster.is_available() {
            self.cluster.tick(&mut self.rng);
            if self.fault(10) {
                self.note("new topic", |_| String::new());
                self.cluster.create_topic(&mut self.rng);
            }
            (0..self.machines.len()).for_each(|node| self.follow_roll(node));
        }
        self.check()
    }

    /// Whether no node has work, or is about to boot.
    pub fn is_quiet(&self) -> bool {
        let rests = |(it, servers): (&Machine, &Servers)| servers.is_up || it.is_dead || it.has_left;
        let is_active = self.doc.change.as_ref().is_some_and(|change| change.is_active(self.roll.as_ref()));
        !is_active && self.machines.iter().zip(&self.cluster.nodes).all(rests)
    }

    pub fn differences(&self) -> Vec<String> {
        let mut found: Vec<String> = self.cluster.is_moving().then(|| "a move runs".to_owned()).into_iter().collect();
        for (node, (entry, servers)) in self.files.entries.iter().zip(&self.cluster.nodes).enumerate() {
            let (report, stays) = (self.report(node), !entry.leaves);
            let facts = [
                ("power", servers.is_up == stays),
                ("vote", self.cluster.voters.contains(&node) == (stays && entry.controller)),
                ("registration", servers.is_registered == (stays && entry.kafka)),
                ("replicas", stays || self.cluster.replicas_on(node, None) == 0),
                ("roles", !stays || servers.has_controller == entry.controller),
                ("configuration", !stays || (!report.needs_reload && report.restarts.is_empty())),
            ];
            found.extend(facts.iter().filter(|(_, holds)| !holds).map(|(what, _)| format!("{}: {what}", name(node))));
        }
        found
    }

    pub fn check(&mut self) -> Result<(), Broken> {
        self.broken.take().map_or(Ok(()), Err)?;
        let roll = self.roll.as_ref();
        let change = self.doc.flow().is_some_and(|flow| !flow.is_tentative && !flow.is_over(roll));
        let upgrade = self.upgrade.flow().is_some_and(|flow| !flow.is_tentative && !flow.is_over(roll));
        hold!(a_change_and_an_upgrade_never_run_together(change, upgrade));
        let (voters, running) = (&self.cluster.voters, self.cluster.running_voters());
        if *voters != self.voters {
            hold!(the_voters_change_by_one_and_keep_a_running_majority(&self.voters, voters, running));
            self.voters = voters.clone();
        }
        self.cluster.check_partitions()
    }

    /// Counts an event, and prints it in a replay.
    pub fn note(&mut self, event: &'static str, detail: impl FnOnce(&World) -> String) {
        *self.counts.entry(event).or_default() += 1;
        if self.is_traced {
            println!("{:4} {event}: {}", self.now, detail(self));
        }
    }

    /// Whether a fault happens now that has this mean frequency.
    pub fn fault(&mut self, per_mille: u64) -> bool {
        self.now < LAST_FAULT && self.rng.below(2000) < per_mille * self.severity
    }

    fn add_faults(&mut self) {
        let count = self.machines.len();
        let (node, is_power_cut) = (self.rng.below(count as u64) as usize, self.fault(2));
        if is_power_cut || self.fault(15) {
            self.note(if is_power_cut { "power cut" } else { "machine down" }, |_| name(node).to_string());
            for node in if is_power_cut { 0..count } else { node..node + 1 } {
                let seconds = between(&mut self.rng, 5, 100);
                self.switch_off(node, seconds);
            }
        }
        if node >= self.old && self.fault(10) && self.can_lose(node) {
            self.note("new machine dies", |_| name(node).to_string());
            self.machines[node].is_dead = true;
            self.switch_off(node, 0);
            self.cluster.tick(&mut self.rng);
        }
    }

    /// Whether the quorum and each partition survive the permanent loss of `node`, as the only loss so far.
    fn can_lose(&self, node: usize) -> bool {
        let (cluster, is_lost) = (&self.cluster, |other: usize| other == node || !self.files.entries[other].controller);
        let voters = cluster.voters.iter().filter(|it| !is_lost(**it) && cluster.runs_controller(**it)).count();
        let has_copy = |in_sync: &[BrokerId]| in_sync.iter().any(|it| node_of(*it) != node && cluster.is_up(*it));
        self.machines.iter().all(|machine| !machine.is_dead)
            && voters * 2 > cluster.voters.len()
            && cluster.partitions.iter().all(|it| has_copy(&it.partition.in_sync))
    }

    pub fn switch_off(&mut self, node: usize, seconds: u64) {
        let machine = &mut self.machines[node];
        (machine.boots_at, machine.boots) = (self.now + seconds, machine.boots + 1);
        self.cluster.nodes[node].is_up = false;
    }

    fn boot(&mut self, node: usize) {
        let (machine, servers) = (&mut self.machines[node], &mut self.cluster.nodes[node]);
        if servers.is_up || machine.is_dead || machine.has_left || self.now < machine.boots_at {
            return;
        }
        let Entry { kafka, controller, .. } = self.files.entries[node];
        (machine.loaded, machine.is_outdated) = (self.files.clone(), false);
        (servers.is_up, servers.is_registered, servers.has_controller) = (true, kafka, controller);
        if !self.files.has_second_directory {
            self.cluster.drop_second_directory(node);
        }
        self.note("boot", |_| name(node).to_string());
    }

    pub fn mark_as_leaving(&mut self, node: usize) {
        self.files.entries[node].leaves = true;
        self.config = self.files.config(0);
    }

    pub fn report(&self, node: usize) -> NodeReport {
        let (machine, servers) = (&self.machines[node], &self.cluster.nodes[node]);
        let is_removed = servers.directories.contains(&SECOND) && !self.files.has_second_directory;
        let restart = (machine.is_outdated || is_removed).then(|| Restart { role: Role::Kafka, reasons: Vec::new() });
        let (kafka, controller) = (!servers.directories.is_empty(), servers.has_controller);
        NodeReport {
            node: name(node).to_string(),
            fingerprint: self.config.fingerprint.clone(),
            needs_reload: machine.loaded != self.files,
            new_nodes: (machine.loaded.entries.len()..self.machines.len()).map(|it| name(it).to_string()).collect(),
            runs: controller.then_some(Role::Controller).into_iter().chain(kafka.then_some(Role::Kafka)).collect(),
            kafka: "4.4.0".to_owned(),
            restarts: restart.into_iter().collect(),
            removed_directories: is_removed.then(|| SECOND.to_owned()).into_iter().collect(),
            ..NodeReport::default()
        }
    }

    /// A request that may be lost, or whose reply may be lost.
    pub fn request<T>(&mut self, effect: impl FnOnce(&mut World) -> Result<T, String>) -> Result<T, String> {
        if !self.cluster.is_available() || self.fault(5) {
            return Err("the request was lost".to_owned());
        }
        let reply = effect(self)?;
        if self.fault(10) { Err("the reply was lost".to_owned()) } else { Ok(reply) }
    }

    /// A step restarts the whole machine.
    fn follow_roll(&mut self, node: usize) {
        let Some(roll) = self.roll.as_ref().filter(|_| self.cluster.nodes[node].is_up) else { return };
        let is_safe = self.files.entries.iter().zip(&self.cluster.nodes).all(|(entry, it)| entry.leaves || it.is_up);
        let change = self.doc.change.as_ref().filter(|change| change.flow.roll_id() == roll.id);
        let refusal = change.and_then(|change| change.refusal_of_step(&self.config.fingerprint));
        let result = match roll.task_of(&name(node), "boot", "life") {
            RollTask::Begin { .. } if is_safe => refusal.map_or(StepResult::Began, StepResult::Failed),
            RollTask::Finish { .. } => StepResult::Done,
            _ => return,
        };
        self.roll = Some(roll.record(&name(node), &roll.id, &result, "boot", "life", "").expect("its turn"));
        self.note("step of a roll", |_| format!("{}: {result:?}", name(node)));
        if result == StepResult::Began {
            self.switch_off(node, 3);
        }
    }
}
