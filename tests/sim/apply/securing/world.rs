//! One schedule: the files, the machines, the shared documents, and the faults. Time advances in seconds.

use std::collections::BTreeMap;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::config::security::SecurityPhase::{self, Open};
use kafka_node_core::model::{Rng, Role, RollTask, StepResult};
use kafka_node_core::workflow::LongWork;

use crate::apply::process::Surroundings;
use crate::invariants::Broken;
use crate::name;
use crate::schedule::{between, pick};

use super::Decisions;
use super::jvm::{Authority, Znodes};
use super::machine::Machine;
use super::settings::{Files, MEMBERS, MOST_NODES, Quorum};

/// How often each kind of event has happened, by the highest phase that a node had stored then.
pub type Counts = BTreeMap<(&'static str, SecurityPhase), u64>;

pub struct World {
    pub decisions: Decisions,
    pub rng: Rng,
    pub now: u64,
    pub last_fault: u64,
    /// A factor for the frequency of all faults.
    severity: u64,
    pub files: Files,
    pub machines: Vec<Machine>,
    pub znodes: Znodes,
    pub doc: ApplyDoc,
    pub roll: Option<RollDoc>,
    /// The operator's command is a `resume` that agrees to close the old ports.
    pub is_agreeing: bool,
    /// Such a command has resumed the last change that had a pause for the clients.
    pub has_agreed: bool,
    /// What `checks` has seen last.
    pub checked: Option<(Files, Vec<Machine>, Znodes, bool)>,
    pub ids: u64,
    /// The last reason for which a process has failed.
    pub obstacle: String,
    pub is_traced: bool,
    pub counts: Counts,
}

impl World {
    /// An open cluster that runs, and whose files have just got the key.
    pub fn new(seed: u64, decisions: Decisions) -> World {
        let mut rng = Rng::new(seed);
        let quorum = [Quorum::ZooKeeper, Quorum::Separate, Quorum::Combined][(seed % 3) as usize];
        let nodes = if rng.chance(75) { MEMBERS } else { MOST_NODES };
        let before = Files { quorum, nodes, enabled: false, has_more_threads: false };
        let mut machines: Vec<Machine> = (0..nodes).map(|node| Machine::new(node, before)).collect();
        for machine in &mut machines {
            let settings = machine.on_disk(before);
            machine.stored.has_run = true;
            for service in &mut machine.services {
                service.running = Some(settings);
                service.is_ready = true;
            }
            machine.load(before);
        }
        if rng.chance(35) {
            machines[rng.below(nodes as u64) as usize].bundle = Authority::Foreign;
        }
        World {
            decisions,
            last_fault: between(&mut rng, 300, 1200),
            severity: pick(&mut rng, &[1, 1, 2, 2, 3]),
            rng,
            now: 0,
            files: Files { enabled: true, ..before },
            machines,
            znodes: Znodes::default(),
            doc: ApplyDoc::default(),
            roll: None,
            is_agreeing: false,
            has_agreed: false,
            checked: None,
            ids: 0,
            obstacle: String::new(),
            is_traced: false,
            counts: Counts::new(),
        }
    }

    /// One second of the machines.
    pub fn tick(&mut self) -> Result<(), Broken> {
        self.now += 1;
        self.add_faults();
        self.check()?;
        for node in 0..self.machines.len() {
            self.supervise(node);
            self.follow_roll(node);
            self.check()?;
        }
        Ok(())
    }

    /// Counts an event, and prints it in a replay.
    pub fn note(&mut self, event: &'static str, detail: impl FnOnce(&World) -> String) {
        let phase = self.highest_phase();
        *self.counts.entry((event, phase)).or_default() += 1;
        if self.is_traced {
            println!("{:4} {event}: {}", self.now, detail(self));
        }
    }

    pub fn is_calm(&self) -> bool {
        self.now >= self.last_fault
    }

    /// Faults are more frequent while a change runs, because they find little in a cluster at rest.
    pub fn disturbs(&mut self, per_mille: u64) -> bool {
        let runs = self.doc.flow().is_some_and(|flow| *flow.current_state(self.roll.as_ref()) == RollState::Running);
        (runs || self.rng.chance(40)) && self.fault(per_mille)
    }

    pub fn any_node(&mut self) -> usize {
        self.rng.below(self.machines.len() as u64) as usize
    }

    pub fn edit(&mut self, event: &'static str, edit: impl FnOnce(&mut Files)) {
        edit(&mut self.files);
        self.note(event, |world| format!("{:?}", world.files));
    }

    /// Adds a broker to the files, and switches its machine on.
    pub fn add_node(&mut self) {
        let node = self.machines.len();
        if node < MOST_NODES && self.can_install(node) {
            self.edit("new node", |files| files.nodes += 1);
            self.machines.push(Machine::new(node, self.files));
            self.start_for_the_first_time(node);
        }
    }

    fn highest_phase(&self) -> SecurityPhase {
        self.machines.iter().filter_map(|machine| machine.stored.chosen).max().unwrap_or(Open)
    }

    fn has_quorum(&self) -> bool {
        self.machines[..MEMBERS].iter().filter(|it| it.member().running.is_some()).count() * 2 > MEMBERS
    }

    /// Whether the shared documents respond. `checks` makes sure that each supervisor is then accepted.
    pub fn is_available(&self) -> bool {
        let has_broker = self.machines.iter().any(|machine| machine.broker().is_ready);
        self.has_quorum() && (has_broker || self.files.quorum == Quorum::ZooKeeper)
    }

    fn add_faults(&mut self) {
        let node = self.any_node();
        let until = self.now + between(&mut self.rng, 2, 30);
        if self.disturbs(3) {
            self.note("power cut of all nodes", |_| String::new());
            for machine in &mut self.machines {
                machine.switch_off(self.now + between(&mut self.rng, 2, 30));
            }
        } else if self.disturbs(6) {
            self.note_fault("power cut of one node", node);
            self.machines[node].switch_off(until);
        } else if self.disturbs(6) && self.machines[node].loaded.is_some() {
            self.note_fault("supervisor crashes", node);
            self.machines[node].stop_supervisor(self.now + 2);
        } else if self.disturbs(12) {
            let index = self.rng.below(self.machines[node].services.len() as u64) as usize;
            self.machines[node].services[index].stop(until);
            self.note("JVM crashes", |world| format!("{} {}", name(node), world.machines[node].services[index].role));
        } else if self.disturbs(6) && self.can_install(node) {
            self.note_fault("machine is replaced", node);
            let boots = self.machines[node].boots + 1;
            self.machines[node] = Machine::new(node, self.files);
            self.machines[node].boots = boots;
            self.start_for_the_first_time(node);
        }
    }

    /// A new machine learns its phase only if its files have the key, and the rest of the cluster responds.
    fn can_install(&self, node: usize) -> bool {
        let others = || self.machines.iter().enumerate().filter(|(other, _)| *other != node);
        let members = others().filter(|(other, it)| *other < MEMBERS && it.member().running.is_some()).count();
        let responds = members * 2 > MEMBERS && others().any(|(_, it)| it.broker().is_ready);
        let has_stages = self.doc.flow().is_some_and(|flow| flow.stage().is_some());
        responds && (self.files.enabled || (self.highest_phase() == Open && !has_stages))
    }

    fn start_for_the_first_time(&mut self, node: usize) {
        if self.machines[node].stored.is_undecided(self.files.enabled) {
            let brokers = self.machines.iter().map(Machine::broker).filter(|broker| broker.is_ready);
            let ports = brokers.filter_map(|broker| broker.running).map(|settings| {
                let opens = settings.jvm(Role::Kafka).opens;
                [false, true].map(|secured| opens.iter().any(|it| it.of == Role::Kafka && it.is_secured == secured))
            });
            let by_ports = SecurityPhase::beside(&ports.collect::<Vec<_>>());
            let phase = (self.decisions.of_new_machine)(by_ports, &self.doc);
            self.machines[node].stored.chosen = Some(phase);
            self.note("first start", |_| format!("{} in the phase {phase}; by the ports {by_ports}", name(node)));
        }
        self.machines[node].load(self.files);
        self.machines[node].stored.has_run = true;
    }

    /// Starts the supervisor of `node`, and lets it start its JVMs and see them become ready.
    fn supervise(&mut self, node: usize) {
        if self.machines[node].loaded.is_none() && self.now >= self.machines[node].boots_at {
            self.machines[node].load(self.files);
        }
        let Some(loaded) = self.machines[node].loaded else { return };
        for index in 0..self.machines[node].services.len() {
            let service = &self.machines[node].services[index];
            if service.is_ready || self.now < service.busy_until {
                continue;
            }
            let role = service.role;
            if let Some(running) = service.running {
                if self.has_quorum() {
                    let jvm = running.jvm(role);
                    self.znodes.has_acls |= jvm.session.is_some_and(|session| session.sets_acls);
                    let service = &mut self.machines[node].services[index];
                    service.is_ready = true;
                    service.was_closed |= !jvm.admits_strangers();
                    service.keep_record(loaded);
                }
                continue;
            }
            if service.former_phase(loaded).is_some() && service.failed_with.is_none() && self.fault(60) {
                self.machines[node].services[index].failed_with = Some(loaded.files);
                self.note("JVM goes back", |_| format!("{} {role}", name(node)));
            }
            let service = &mut self.machines[node].services[index];
            let settings = service.next_start(loaded);
            service.running = Some(settings);
            service.busy_until = self.now + between(&mut self.rng, 1, 5);
            self.note("JVM starts", |_| format!("{} {role} in the phase {}", name(node), settings.phase));
        }
    }

    /// The safety check lets a node begin its step only while all other nodes are healthy.
    fn follow_roll(&mut self, node: usize) {
        let machine = &self.machines[node];
        let Some(loaded) = machine.loaded else { return };
        let Some(roll) = self.roll.as_ref().filter(|roll| roll.state != RollState::Done) else { return };
        if !self.is_available() {
            return;
        }
        let is_safe = self.machines.iter().enumerate().all(|(other, it)| other == node || it.is_healthy());
        let mut stopped = Vec::new();
        let result = match roll.task_of(&name(node), "boot", "life") {
            RollTask::Begin { services, .. } if is_safe => {
                stopped = services;
                let refusal = self.doc.refusal_of_step(roll, &self.files.config().fingerprint);
                let unrollable =
                    || machine.on_disk(self.files).check_rolling(machine.running()).err().map(StepResult::Failed);
                refusal.map(StepResult::Outdated).or_else(unrollable).unwrap_or(StepResult::Began)
            }
            RollTask::Finish { .. } if machine.is_healthy() => {
                match machine.services.iter().find(|service| service.next_start(loaded) != loaded) {
                    Some(service) => StepResult::Failed(format!("{} runs with its former settings", service.role)),
                    None => StepResult::Done,
                }
            }
            RollTask::Begin { .. } | RollTask::Finish { .. } | RollTask::Rest => return,
        };
        self.roll = Some(roll.record(&name(node), &roll.id, &result, "boot", "life", "").expect("its turn"));
        self.note("step of a roll", |_| format!("{}: {result:?}", name(node)));
        if result == StepResult::Began {
            let machine = &mut self.machines[node];
            machine.stop_supervisor(self.now + 2);
            for service in machine.services.iter_mut().filter(|service| stopped.contains(&service.role)) {
                service.stop(self.now + 2);
                service.failed_with = None;
            }
        }
    }

    /// Stores the document of `apply`, and notes what that write means.
    pub fn store(&mut self, doc: ApplyDoc) {
        let before = std::mem::replace(&mut self.doc, doc).change;
        let Some(after) = &self.doc.change else { return };
        let Some(before) = before.filter(|before| before.flow.id == after.flow.id) else {
            let asks_again =
                |stage: &Stage| matches!(stage, Stage::AwaitClients { .. } | Stage::Secure { back: true, .. });
            self.has_agreed &= !after.flow.stages.iter().any(asks_again);
            let event = if after.is_way_back() { "way back" } else { "change" };
            return self.note(event, |world| {
                let stages = world.doc.flow().into_iter().flat_map(|flow| &flow.stages);
                stages.map(Stage::to_string).collect::<Vec<_>>().join("; ")
            });
        };
        self.has_agreed |= self.is_agreeing && before.awaits_clients() && after.flow.state == RollState::Running;
        if after.flow.done > before.flow.done {
            let event = if after.is_way_back() && after.flow.stage().is_none() { "way back ends" } else { "stage" };
            self.note(event, |_| before.flow.stages[before.flow.done].to_string());
        } else if after.flow.state != before.flow.state {
            let state = after.flow.state.clone();
            self.note("state", |_| state.to_string());
        }
    }
}

impl Surroundings for World {
    fn now(&self) -> u64 {
        self.now
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    fn boots(&self, node: usize) -> u32 {
        self.machines[node].boots
    }

    fn fault(&mut self, per_mille: u64) -> bool {
        !self.is_calm() && self.rng.below(2000) < per_mille * self.severity
    }

    fn note_fault(&mut self, event: &'static str, node: usize) {
        self.note(event, |_| name(node).to_string());
    }

    fn note_error(&mut self, error: &str, node: usize) {
        self.note("error", |_| format!("{}: {error}", name(node)));
        error.clone_into(&mut self.obstacle);
    }

    fn check(&mut self) -> Result<(), Broken> {
        super::checks::after_event(self)
    }

    fn request<T>(&mut self, effect: impl FnOnce(&mut World) -> Result<T, String>) -> Result<T, String> {
        if !self.is_available() || self.fault(5) {
            return Err("the request was lost".to_owned());
        }
        let reply = effect(self)?;
        if self.fault(10) { Err("the reply was lost".to_owned()) } else { Ok(reply) }
    }
}
