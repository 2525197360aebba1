//! The operator, who wants a secured cluster or changes course before the old ports close, and automation, which runs
//! `apply --yes` on any node at any time. Until the last fault the operator edits and gives orders at random. Afterwards
//! the operator does only what the manual says.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_node_core::apply::begin::{Command, Comparison, Start};
use kafka_node_core::apply::planning::Request;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::config::Config;
use kafka_node_core::model::Rng;
use kafka_node_core::workflow::CommandError;

use crate::apply::process::{Kind, Link, Process, Surroundings};
use crate::invariants::Broken;
use crate::schedule::pick;

use super::jvm::Authority;
use super::settings::Quorum;
use super::site::Planning;
use super::world::World;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Secured,
    /// The operator never agrees to close the old ports, and aborts after the last fault.
    Abort,
    /// That abort is given. The key is removed when the way back has ended.
    Open,
}

#[derive(Clone, Copy)]
enum Verb {
    /// `apply --retry` of a person, or `apply --yes` of automation.
    Apply,
    OperatorOrder(OperatorOrder),
}

pub struct Operator {
    goal: Goal,
    /// Its result says that there was nothing to do.
    command: Option<Process<bool, World>>,
    /// The command has begun after the last fault and the last edit.
    is_final: bool,
    automation: Vec<Process<bool, World>>,
    acts_at: u64,
    /// A final command has found nothing to do.
    pub is_content: bool,
}

impl Operator {
    pub fn new(rng: &mut Rng) -> Operator {
        let goal = if rng.chance(65) { Goal::Secured } else { Goal::Abort };
        Operator { goal, command: None, is_final: false, automation: Vec::new(), acts_at: 0, is_content: false }
    }

    pub fn act(&mut self, shared: &Rc<RefCell<World>>) -> Result<(), Broken> {
        edit_at_random(&mut shared.borrow_mut());
        self.automate(shared)?;
        if let Some(command) = &mut self.command {
            let Some(result) = command.run()? else { return Ok(()) };
            let mut world = shared.borrow_mut();
            world.is_agreeing = false;
            self.command = None;
            self.is_content = self.is_final && result == Ok(true) && self.automation.is_empty();
            self.acts_at = world.now + if result == Ok(true) { 60 } else { pick(&mut world.rng, &[1, 1, 5, 20]) };
            return Ok(());
        }
        let mut world = shared.borrow_mut();
        let node = world.any_node();
        if world.now < self.acts_at || world.machines[node].loaded.is_none() {
            return Ok(());
        }
        let Some(verb) = self.next_command(&mut world) else { return Ok(()) };
        self.is_final = world.is_calm() && world.files.enabled == (self.goal == Goal::Secured);
        if let Verb::OperatorOrder(order) = verb {
            world.is_agreeing = order == OperatorOrder::Resume { agrees: true };
            let event = match order {
                OperatorOrder::Pause => "pause",
                OperatorOrder::Resume { agrees: true } => "agreement",
                OperatorOrder::Resume { agrees: false } => "resume",
                OperatorOrder::Abort => "abort",
            };
            world.note(event, |_| String::new());
        }
        drop(world);
        self.command = Some(command(shared, node, Kind::Command, verb));
        Ok(())
    }

    fn next_command(&mut self, world: &mut World) -> Option<Verb> {
        let change = world.doc.change.as_ref().filter(|change| !change.flow.is_over(world.roll.as_ref()));
        let state = change.map(|change| change.flow.current_state(world.roll.as_ref()).clone());
        let awaits_clients = change.is_some_and(|change| change.awaits_clients());
        let is_way_back = change.is_some_and(|change| change.is_way_back());
        let is_outdated = change.is_some_and(|change| change.fingerprint != world.files.config().fingerprint);
        let is_stopped = matches!(state, Some(RollState::Stopped { .. }));

        if world.is_calm() {
            match self.goal {
                Goal::Secured if !world.files.enabled => world.edit("key is set", |files| files.enabled = true),
                Goal::Abort => {
                    self.goal = Goal::Open;
                    return Some(Verb::OperatorOrder(OperatorOrder::Abort));
                }
                Goal::Open if world.files.enabled && !(is_way_back && state == Some(RollState::Running)) => {
                    world.edit("key is removed", |files| files.enabled = false);
                    return None;
                }
                Goal::Secured | Goal::Open => {}
            }
        }
        if is_stopped && world.rng.chance(50) {
            copy_right_bundles(world);
        }
        if awaits_clients && world.files.quorum == Quorum::ZooKeeper && !world.znodes.has_hidden_user {
            world.znodes.has_hidden_user = true;
            world.note("user is created", |_| String::new());
        }

        let resume = Verb::OperatorOrder(OperatorOrder::Resume { agrees: false });
        let Some(state) = state else { return Some(Verb::Apply) };
        if world.fault(if state == RollState::Running { 8 } else { 15 }) {
            return Some(Verb::OperatorOrder(OperatorOrder::Abort));
        }
        match state {
            _ if is_outdated && world.rng.chance(20) => Some(Verb::Apply),
            _ if awaits_clients && world.fault(40) => Some(resume),
            _ if awaits_clients && self.goal == Goal::Secured && world.rng.chance(10) => {
                Some(Verb::OperatorOrder(OperatorOrder::Resume { agrees: true }))
            }
            RollState::Stopped { .. } => Some(if world.fault(300) { resume } else { Verb::Apply }),
            RollState::Paused { .. } if !awaits_clients && world.rng.chance(20) => Some(resume),
            RollState::Running if world.fault(8) => Some(Verb::OperatorOrder(OperatorOrder::Pause)),
            RollState::Running | RollState::Paused { .. } | RollState::Aborted { .. } | RollState::Done => None,
        }
    }

    fn automate(&mut self, shared: &Rc<RefCell<World>>) -> Result<(), Broken> {
        let node = shared.borrow_mut().any_node();
        if shared.borrow_mut().fault(10) && shared.borrow().machines[node].loaded.is_some() {
            shared.borrow_mut().note_fault("automation", node);
            self.automation.push(command(shared, node, Kind::Automation, Verb::Apply));
        }
        for mut process in std::mem::take(&mut self.automation) {
            if process.run()?.is_none() {
                self.automation.push(process);
            }
        }
        Ok(())
    }
}

/// An edit, whatever `apply` is doing.
fn edit_at_random(world: &mut World) {
    if world.files.enabled && world.disturbs(3) {
        world.edit("key is removed", |files| files.enabled = false);
    } else if !world.files.enabled && world.fault(15) {
        world.edit("key is set", |files| files.enabled = true);
    } else if world.disturbs(3) {
        world.edit("other edit", |files| files.has_more_threads = !files.has_more_threads);
    } else if world.disturbs(2) {
        world.add_node();
    }
}

fn copy_right_bundles(world: &mut World) {
    if let Some(node) = world.machines.iter().position(|machine| machine.bundle == Authority::Foreign) {
        world.machines[node].bundle = Authority::Cluster;
        world.note_fault("bundle is corrected", node);
    }
}

/// The result says that there was nothing to do.
fn command(world: &Rc<RefCell<World>>, node: usize, kind: Kind, verb: Verb) -> Process<bool, World> {
    let files = world.borrow().files;
    let main = async move |link: Link<World>| -> Result<bool, CommandError> {
        let config = Config { this: node, ..files.config().clone() };
        let planner = Planning { link: link.clone(), files };
        let command = Command { config: &config, documents: &link, planner: &planner, by: "root".to_owned() };
        if let Verb::OperatorOrder(order) = verb {
            return command.order(order, None).await.map(|()| false);
        }
        let request = Request::default();
        while let Comparison::Planned(planned, before) = command.compare(&request, kind == Kind::Command).await? {
            match command.start(&planned, &before, request.throttle_after(&before)).await? {
                Start::Started(_) => break,
                Start::NothingToDo => return Ok(true),
                Start::Overtaken => {}
            }
        }
        Ok(false)
    };
    Process::new(world, node, kind, async move |link| main(link).await.map_err(|error| error.to_string()))
}
