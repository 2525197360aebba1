//! Decides what happens next: a step of the operator's command, a task of a node, or a fault.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::model::{Rng, WorkKind};
use kafka_node_core::workflow::LongWork;
use kafka_node_core::workflow::worker::{self, Outcome};

use crate::apply::process::{Kind, Process, Surroundings};
use crate::invariants::Broken;
use crate::schedule::pick;

use super::World;
use super::operator::{Answer, Ended, Typed, Verb};
use super::session::{Interruption, Mishap, Session};

/// Each event is one second. A command takes about 50 of them.
const EVENTS: u32 = 2000;
/// After this many rounds without a fault, the longest migration has ended.
const ROUNDS: u32 = 2000;
/// After this many, each node has finished its work, and has answered the open question.
const ROUNDS_TO_SETTLE: u32 = 30;

pub struct Schedule {
    pub world: Rc<RefCell<World>>,
    pub command: Option<Process<Ended, World>>,
    /// How the last command has ended; `None` while it runs, or if it has died.
    pub ended: Option<Ended>,
    /// The child of each supervisor, while it answers a question or admits an upgrade.
    workers: Vec<Option<Process<Outcome, World>>>,
    /// The nodes that restart do not become ready.
    pub is_restart_slow: bool,
}

impl Schedule {
    pub fn new(world: World) -> Schedule {
        let workers = world.nodes.iter().map(|_| None).collect();
        Schedule { world: Rc::new(RefCell::new(world)), command: None, ended: None, workers, is_restart_slow: false }
    }

    /// A time with faults and random commands, and then the end of the last upgrade.
    pub fn run(&mut self) -> Result<(), String> {
        let mut interrupted = None;
        self.world.borrow_mut().has_faults = true;
        for _ in 0..EVENTS {
            let before = self.world.borrow().story.len();
            self.run_command()?;
            let mut world = self.world.borrow_mut();
            let nodes = world.nodes.len() as u64;
            let at = world.rng.below(nodes) as usize;
            let event = world.rng.below(300);
            match event {
                4..6 => world.fail(at),
                6 if world.rng.chance(10) => world.begin_apply(),
                6 => world.apply = ApplyDoc::default(),
                7 if world.nodes[at].reports || world.rng.chance(15) => world.nodes[at].reports ^= true,
                7..25 => world.let_controllers_work(),
                220.. => world.follow(at),
                _ => {}
            }
            drop(world);
            match event {
                0..4 if self.command.is_none() => interrupted = self.operate(at, interrupted),
                25..220 => self.work(at)?,
                _ => {}
            }
            if self.world.borrow().story.len() > before {
                self.world.borrow().check()?;
            }
        }
        self.world.borrow_mut().has_faults = false;
        self.await_command()?;
        self.settle()?;
        self.finish()
    }

    /// The operator repeats the `interrupted` command, or types any other. Returns it if it will be interrupted.
    fn operate(&mut self, node: usize, interrupted: Option<Typed>) -> Option<Typed> {
        let mut world = self.world.borrow_mut();
        let is_over = world.is_over();
        let typed = match interrupted {
            Some(typed) if world.rng.chance(50) => {
                world.count("repeated command");
                typed
            }
            Some(_) | None => Typed::random(&mut world.rng, is_over),
        };
        let mishap = pick(&mut world.rng, &Mishap::ALL);
        let after = world.rng.below(if mishap.needs_write() { 6 } else { 30 });
        let interruption = world.rng.chance(30).then_some(Interruption { mishap, after });
        drop(world);
        self.type_in(node, typed.clone(), interruption);
        interruption.and(Some(typed))
    }

    pub fn type_in(&mut self, node: usize, typed: Typed, interruption: Option<Interruption>) {
        self.command = Some(typed.spawn(&self.world, node, interruption));
        self.ended = None;
    }

    /// Lets one second pass, in which only the command acts.
    pub fn run_command(&mut self) -> Result<(), String> {
        self.world.borrow_mut().now += 1;
        let Some(command) = &mut self.command else { return Ok(()) };
        if let Some(result) = command.run().map_err(|broken| broken.seen)? {
            self.command = None;
            self.ended = result.ok();
        }
        Ok(())
    }

    /// The supervisor does its next task. The real worker answers questions, and admits an upgrade.
    fn work(&mut self, at: usize) -> Result<(), String> {
        if self.workers[at].is_none() {
            let mut world = self.world.borrow_mut();
            let name = world.nodes[at].name.clone();
            let task = world.doc.task(&name, world.roll.as_ref());
            let admission = world.doc.flow().and_then(|flow| flow.admission());
            let is_for_worker = |task: &_| Some(task) == admission.as_ref();
            let task = task.filter(|task| task.work == WorkKind::Check || is_for_worker(task));
            let Some(task) = task.filter(|_| world.nodes[at].work.is_none()) else {
                world.work(at);
                return Ok(());
            };
            // The time in which the command may admit its upgrade takes some events.
            if task.after_seconds > 0 && !world.rng.chance(10) {
                return Ok(());
            }
            drop(world);
            let main = async move |link| {
                let session = Session::of_worker(link);
                worker::work::<_, ApplyDoc>(&session, &name, Some(&task), &mut &session).await
            };
            self.workers[at] = Some(Process::new(&self.world, at, Kind::Worker, main));
        }
        let worker = self.workers[at].as_mut().expect("it was just started");
        if let Some(result) = worker.run().map_err(|broken| broken.seen)? {
            self.workers[at] = None;
            if result.is_ok_and(|outcome| outcome.has_advanced) {
                self.world.borrow_mut().count("admission by a node");
            }
        }
        Ok(())
    }

    /// The command and each node take one step, and nothing fails.
    fn round(&mut self) -> Result<(), String> {
        let before = self.world.borrow().story.len();
        self.run_command()?;
        self.world.borrow_mut().let_controllers_work();
        for at in 0..self.workers.len() {
            self.work(at)?;
            if !self.is_restart_slow {
                self.world.borrow_mut().follow(at);
            }
        }
        let world = self.world.borrow();
        if world.story.len() > before { world.check() } else { Ok(()) }
    }

    pub fn run_until(&mut self, is_reached: &dyn Fn(&Schedule) -> bool) -> Result<(), String> {
        for _ in 0..ROUNDS {
            if is_reached(self) {
                return Ok(());
            }
            self.round()?;
        }
        let world = self.world.borrow();
        Err(format!("it never ends: {:?} {:?}", world.doc, world.roll))
    }

    pub fn await_command(&mut self) -> Result<(), String> {
        self.run_until(&|schedule| schedule.command.is_none())
    }

    /// The nodes clear up after the last command, without an operator. The change of a colleague ends after that.
    pub fn settle(&mut self) -> Result<(), String> {
        let is_settled = |schedule: &Schedule| schedule.world.borrow().leftover().is_none();
        for _ in 0..ROUNDS_TO_SETTLE {
            self.round()?;
        }
        let settled = self.run_until(&is_settled);
        let mut world = self.world.borrow_mut();
        world.apply = ApplyDoc::default();
        settled.map_err(|error| world.leftover().map_or(error, str::to_owned))
    }

    /// The operator resumes whenever the upgrade waits.
    pub fn finish(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS {
            let world = self.world.borrow();
            let roll = world.roll.as_ref();
            let Some(upgrade) = world.doc.upgrade.as_ref().filter(|it| !it.is_over(roll)) else { break };
            let waits = *upgrade.current_state(roll) != RollState::Running || upgrade.waits_for_operator(roll);
            drop(world);
            if waits && self.command.is_none() {
                self.type_in(0, Typed { verb: Verb::Resume, answer: Answer::YesOption }, None);
            }
            self.round()?;
        }
        self.world.borrow().check_end()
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
        self.nodes[node].life
    }

    /// A command has many more steps here than in the world of `apply`, because its nodes answer more slowly.
    fn fault(&mut self, per_mille: u64) -> bool {
        self.has_faults && self.rng.below(10_000) < per_mille
    }

    fn note_fault(&mut self, event: &'static str, _: usize) {
        self.count(event);
    }

    fn note_error(&mut self, error: &str, node: usize) {
        self.story.push(format!("a process on {}: {error}", self.nodes[node].name));
    }

    fn check(&mut self) -> Result<(), Broken> {
        self.broken.clone().map_or(Ok(()), |seen| Err(Broken { invariant: "upgrade", seen }))
    }

    fn request<T>(&mut self, effect: impl FnOnce(&mut World) -> Result<T, String>) -> Result<T, String> {
        effect(self)
    }
}
