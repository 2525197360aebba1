//! One schedule: the files before and after an edit, the machines with their supervisors, the shared documents, and the
//! faults. Time advances in seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::{self, Known, Planned};
use kafka_node_core::apply::report::{NodeReport, Restart};
use kafka_node_core::apply::worker::TasksOfDuty;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::config::Config;
use kafka_node_core::membership::moves::{Decision, Key, Mode, Moving, Observed, Values};
use kafka_node_core::membership::placement::Goal;
use kafka_node_core::membership::voters::step::Request;
use kafka_node_core::model::Objection;
use kafka_node_core::model::controllers::QuorumSeen;
use kafka_node_core::model::settings::{Alteration, Resource};
use kafka_node_core::model::{BrokerId, NodeName, Rng, Role, RollTask, StepResult};
use kafka_node_core::plan::log_dirs::{Removed, for_start};
use kafka_node_core::supervisor::Change;
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::workflow::LongWork;
use kafka_node_core::workflow::setup::NodeSetup;

use crate::broker_id;
use crate::invariants::{Broken, hold};
use crate::schedule::{between, pick};

use super::cluster::{Cluster, KEPT, SECOND, Servers, controller_id, node_of};
use super::files::{Entry, Files, Mistake, PROPERTY, Value};

/// For how long faults happen, and how long the cluster may take after the last one.
pub const FAULTS: u64 = 600;
pub const RECOVERY: u64 = 1800;
/// The first nodes keep their brokers, one in each rack, so that every edit can be applied.
const RACKS: [&str; 3] = ["a", "b", "c"];

/// How often each kind of event has happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// The code under test, in which a test can replace a part by a flawed one.
#[derive(Clone, Copy)]
pub struct Decisions {
    pub plan: fn(&Config, &planning::Request, &Known) -> Result<Planned, Vec<Objection>>,
    pub next_request: fn(&QuorumSeen, i32, bool) -> Request,
    pub decide: fn(&Observed, &Values, &Goal, u64, Mode, &Moving) -> Decision,
    pub tasks: TasksOfDuty,
    pub refusal_of_step: fn(&ApplyDoc, &RollDoc, &str) -> Option<String>,
    pub may_go_back: fn(&[Change]) -> bool,
    /// A start looks at what a removed directory has.
    pub examines_directory: bool,
    /// The clock of a worker advances, so that it writes a beat that is due before each effect.
    pub renews: bool,
    /// A command sees the document of the other kind of work once it has stored its own.
    pub looks_again: bool,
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
    /// The value with which its broker was last ready. It runs with that, unless it has failed.
    last_ready: Option<Value>,
    /// Its supervisor has seen a replica on its broker.
    pub had_replicas: bool,
    /// Counts the starts of its supervisor. A child process does not outlive the machine.
    pub boots: u32,
    /// Its firewall keeps the new machines from the cluster.
    pub is_closed: bool,
}

pub struct World {
    pub decisions: Decisions,
    pub rng: Rng,
    pub now: u64,
    pub last_fault: u64,
    /// Each `apply` has `--pause-after-first`.
    pub pauses: bool,
    /// The changes whose first node is done, and whether an operator has resumed them since.
    pub looked_at: BTreeMap<String, bool>,
    pub cluster: Cluster,
    pub machines: Vec<Machine>,
    pub files: Files,
    pub config: Config,
    /// Of all files so far.
    pub fingerprints: BTreeMap<Files, String>,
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
    severity: u64,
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
        let (has_second_directory, value) = (rng.chance(40), Value::Good(0));
        let before = Files { entries: entries[..old].to_vec(), has_second_directory, value, mistake: None };
        let (has_second_directory, value) = (has_second_directory && rng.chance(25), Value::Good(rng.below(2)));
        let mut files = Files { entries, has_second_directory, value, mistake: None };
        files.entries[RACKS.len()..old].iter_mut().for_each(|entry| entry.leaves = rng.chance(70));
        let dead = (0..old).rfind(|node| files.entries[*node].leaves).filter(|_| rng.chance(40));
        // A controller whose role is gone does not return from a reboot, so it could be a second dead voter.
        files.entries[2].controller = dead.is_some() || rng.chance(70);

        let mut cluster = Cluster { can_cordon: rng.chance(50), ..Cluster::default() };
        let (has_racks, mut machines) = (rng.chance(60), Vec::new());
        for node in 0..old + new {
            let loaded = if node < old { before.clone() } else { files.clone() };
            let Entry { kafka, controller, .. } = loaded.entries[node];
            let count = usize::from(kafka) * (1 + usize::from(loaded.has_second_directory));
            cluster.nodes.push(Servers {
                is_up: node < old,
                has_controller: controller,
                has_failed: false,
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
                last_ready: (kafka && node < old).then_some(before.value),
                had_replicas: false,
                boots: 0,
                is_closed: false,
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
        let mut world = World {
            decisions,
            severity: pick(&mut rng, &[0, 1, 1, 2, 2, 3]),
            rng,
            now: 0,
            last_fault: FAULTS,
            pauses: false,
            looked_at: BTreeMap::new(),
            voters: cluster.voters.clone(),
            cluster,
            machines,
            config: files.config(0),
            fingerprints: [before, files.clone()].map(|it| (it.clone(), it.config(0).fingerprint)).into(),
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
        };
        if world.severity > 0 && world.rng.chance(30) {
            world.edit_at_random();
        }
        world
    }

    /// The old machines admit no new one until they have set themselves up.
    pub fn with_firewalls(mut self) -> World {
        let has_new = self.machines.len() > self.old;
        self.machines[..self.old].iter_mut().for_each(|machine| machine.is_closed = has_new && !machine.is_dead);
        self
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
            for node in 0..self.machines.len() {
                self.follow_roll(node)?;
                self.machines[node].had_replicas |= self.cluster.replicas_on(node, None) > 0;
            }
        }
        self.check()
    }

    /// Whether no node has work, or is about to boot.
    pub fn is_quiet(&self) -> bool {
        let rests = |(it, servers): (&Machine, &Servers)| servers.is_up || it.is_dead || it.has_left;
        let is_active = self.doc.change.as_ref().is_some_and(|change| change.is_active(self.roll.as_ref()));
        !is_active && self.machines.iter().zip(&self.cluster.nodes).all(rests)
    }

    pub fn is_moving_for_job(&self) -> bool {
        self.cluster.is_moving() && self.doc.change.as_ref().is_some_and(|change| change.job().is_some())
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
        for (node, (machine, servers)) in self.machines.iter().zip(&self.cluster.nodes).enumerate() {
            let has_run = machine.last_ready.is_some();
            hold!(a_broker_that_ran_before_a_failed_change_runs_after_it(node, has_run, servers.has_failed));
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
        self.now < self.last_fault && self.rng.below(2000) < per_mille * self.severity
    }

    fn add_faults(&mut self) {
        let count = self.machines.len();
        let (node, is_power_cut) =
            (self.rng.below(count as u64) as usize, self.fault(if self.is_moving_for_job() { 20 } else { 2 }));
        if is_power_cut || self.fault(15) {
            self.note(if is_power_cut { "power cut" } else { "machine down" }, |_| name(node).to_string());
            if is_power_cut && self.is_moving_for_job() {
                self.note("power cut in a job", |_| String::new());
            }
            for node in if is_power_cut { 0..count } else { node..node + 1 } {
                let seconds = between(&mut self.rng, 5, 100);
                self.switch_off(node, seconds);
            }
        }
        // Only a failed change shows the operator that a value fails at the start.
        let state = self.roll.as_ref().map(|roll| &roll.state);
        let is_noticed = self.files.value != Value::FailsAtStart || matches!(state, Some(RollState::Stopped { .. }));
        let per_mille = if state == Some(&RollState::Running) { 40 } else { 3 };
        if self.files.are_wrong() && (self.now >= self.last_fault || (is_noticed && self.rng.below(100) == 0)) {
            let value =
                if let Value::Good(_) = self.files.value { self.files.value } else { Value::Good(self.now % 2) };
            self.edit("correction", |files| (files.value, files.mistake) = (value, None));
        } else if !self.files.are_wrong() && self.fault(per_mille) {
            self.edit_at_random();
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
        if node >= self.old && self.machines.iter().any(|machine| machine.is_closed) {
            return;
        }
        let (machine, servers) = (&mut self.machines[node], &mut self.cluster.nodes[node]);
        machine.has_left &= self.files.entries[node].leaves;
        let is_off = machine.is_dead || machine.has_left || self.now < machine.boots_at;
        // The checks of a start refuse other ids than those of the data.
        if is_off || self.files.are_wrong_for(node) || (servers.is_up && !servers.has_failed) {
            return;
        }
        let Entry { kafka, controller, leaves } = self.files.entries[node];
        machine.is_forgotten &= leaves;
        let was_up = std::mem::replace(&mut servers.is_up, true);
        (machine.loaded, servers.is_registered, servers.has_controller) = (self.files.clone(), kafka, controller);
        if kafka {
            self.start_broker(node);
        }
        if !was_up {
            self.note("boot", |_| name(node).to_string());
        }
    }

    fn start_broker(&mut self, node: usize) {
        let (files, machine) = (&self.files, &mut self.machines[node]);
        let goes_back = (self.decisions.may_go_back)(&[Change::of_property(PROPERTY, "former", "new")]);
        let starts = matches!(files.value, Value::Good(_));
        self.cluster.nodes[node].has_failed = !(starts || (goes_back && machine.last_ready.is_some()));
        machine.last_ready = starts.then_some(files.value).or(machine.last_ready);
        if files.has_second_directory {
            return;
        }
        let has_replicas = self.cluster.replicas_on(node, Some(SECOND)) > 0 && self.decisions.examines_directory;
        let last: Vec<PathBuf> = self.cluster.nodes[node].directories.iter().map(PathBuf::from).collect();
        let examine = |_: &PathBuf| if has_replicas { Removed::HasReplicas } else { Removed::Drained };
        if !for_start(&[KEPT.into()], &last, examine).contains(&SECOND.into()) {
            self.cluster.drop_second_directory(node);
        }
    }

    pub fn edit(&mut self, event: &'static str, edit: impl FnOnce(&mut Files)) {
        edit(&mut self.files);
        self.config = self.files.config(usize::from(!self.files.has(0)));
        self.fingerprints.insert(self.files.clone(), self.config.fingerprint.clone());
        self.note(event, |world| format!("{:?}", world.files));
    }

    /// An edit, right or wrong, whatever `apply` is doing.
    fn edit_at_random(&mut self) {
        let [node, other] = [(); 2].map(|()| self.rng.below(self.machines.len() as u64) as usize);
        let (entry, is_new, good) = (self.files.entries[node], node >= self.old, Value::Good(self.now));
        match self.rng.below(9) {
            0 => self.edit("wrong value", |files| files.value = Value::Refused),
            1 | 8 => self.edit("wrong value", |files| files.value = Value::FailsAtStart),
            // A machine without data takes any id.
            2..5 if is_new || other >= self.old => {}
            2 if node != other => self.edit("wrong entry", |it| it.mistake = Some(Mistake::SwappedIds(node, other))),
            3 => self.edit("wrong entry", |files| files.mistake = Some(Mistake::Deleted(node))),
            4 if entry.kafka => self.edit("wrong entry", |it| it.mistake = Some(Mistake::WrongBrokerId(node))),
            5 => self.edit("second edit", |files| files.has_second_directory = false),
            6 if node >= RACKS.len() && !self.machines[node].is_dead => {
                self.edit("second edit", |files| files.entries[node].leaves = !entry.leaves);
            }
            _ => self.edit("second edit", |files| files.value = good),
        }
    }

    /// No fault happens from now on, and the files are right.
    pub fn calm_down(&mut self) {
        self.severity = 0;
        self.edit("correction", |files| (files.value, files.mistake) = (Value::Good(1), None));
    }

    pub fn mark_as_leaving(&mut self, node: usize) {
        self.edit("dead node leaves", |files| files.entries[node].leaves = true);
    }

    pub fn report(&self, node: usize) -> NodeReport {
        let (machine, servers) = (&self.machines[node], &self.cluster.nodes[node]);
        let is_removed = servers.directories.contains(&SECOND) && !self.files.has_second_directory;
        let is_outdated = machine.last_ready.is_some_and(|value| value != self.files.value);
        let restart = (is_outdated || is_removed).then(|| Restart {
            role: Role::Kafka,
            reasons: Vec::new(),
            keys: Some(Vec::new()),
        });
        let (kafka, controller) = (!servers.directories.is_empty(), servers.has_controller);
        let ids = [(kafka, Role::Kafka, broker_id(node).0), (controller, Role::Controller, controller_id(node))];
        let problem = match self.files.value {
            _ if !self.files.has(node) => Some("no [[node]] has the name of this machine"),
            Value::Refused if kafka && !self.files.entries[node].leaves => Some("Kafka does not accept the value"),
            _ => None,
        };
        NodeReport {
            node: name(node).to_string(),
            fingerprint: if self.files.has(node) { self.config.fingerprint.clone() } else { String::new() },
            ids: ids.into_iter().filter(|it| it.0).map(|(_, role, id)| (role, id)).collect(),
            had_replicas: Some(machine.had_replicas),
            problems: problem.into_iter().map(str::to_owned).collect(),
            needs_reload: machine.loaded != self.files,
            new_nodes: (0..self.machines.len())
                .filter(|it| !machine.loaded.has(*it))
                .map(|it| name(it).to_string())
                .collect(),
            runs: controller.then_some(Role::Controller).into_iter().chain(kafka.then_some(Role::Kafka)).collect(),
            kafka: "4.4.0".to_owned(),
            restarts: restart.into_iter().collect(),
            removed_directories: is_removed.then(|| SECOND.to_owned()).into_iter().collect(),
            setup: NodeSetup {
                steps: Vec::from_iter(machine.is_closed.then(|| "open".to_owned())),
                ..NodeSetup::default()
            },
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
    fn follow_roll(&mut self, node: usize) -> Result<(), Broken> {
        let Some(roll) = self.roll.as_ref().filter(|_| self.cluster.nodes[node].is_up) else { return Ok(()) };
        let is_safe = self.files.entries.iter().zip(&self.cluster.nodes).all(|(entry, it)| entry.leaves || it.is_up);
        let refusal = (self.decisions.refusal_of_step)(&self.doc, roll, &self.config.fingerprint);
        let has_started = self.machines[node].last_ready == Some(self.machines[node].loaded.value);
        let result = match roll.task_of(&name(node), "boot", "life") {
            RollTask::Begin { .. } if is_safe => refusal.map_or(StepResult::Began, StepResult::Outdated),
            RollTask::Finish { .. } if has_started => StepResult::Done,
            RollTask::Finish { .. } => StepResult::Failed("the broker runs with its former settings".to_owned()),
            _ => return Ok(()),
        };
        let change = change_of(&roll.id);
        self.roll = Some(roll.record(&name(node), &roll.id, &result, "boot", "life", "").expect("its turn"));
        let event = if matches!(result, StepResult::Failed(_) | StepResult::Outdated(_)) {
            "failed step"
        } else {
            "step of a roll"
        };
        self.note(event, |_| format!("{}: {result:?}", name(node)));
        if result == StepResult::Done && self.pauses {
            self.looked_at.entry(change.clone()).or_insert(false);
        }
        if self.roll.as_ref().is_some_and(|roll| roll.awaited().is_some()) {
            self.note("planned pause", |_| change.clone());
        }
        if result == StepResult::Began {
            hold!(no_second_node_restarts_before_the_planned_resume(node, self.looked_at.get(&change).copied()));
            let would_be_refused = self.files.value == Value::Refused || self.files.are_wrong_for(node);
            hold!(no_jvm_stops_for_files_that_a_survey_refuses(node, would_be_refused));
            self.switch_off(node, 3);
        }
        Ok(())
    }
}

/// The id of the change to which a rolling restart belongs.
pub fn change_of(roll: &str) -> String {
    roll.split('.').next().unwrap_or_default().to_owned()
}
