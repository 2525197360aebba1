//! The operator, who runs `kafka-node apply` until it has nothing to do, and pauses or aborts it at random, and does
//! the same with a job if the schedule has one; automation,
//! which runs `apply --yes` on any nodes at any time; and a colleague, who starts upgrades.
//!
//! After the last fault the operator aborts a change only where its status says that it cannot continue: a new machine
//! has died, or a voter that will not return has to be removed first.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_node_core::apply::begin::{Command, Comparison, Start};
use kafka_node_core::apply::document::{ApplyDoc, Change};
use kafka_node_core::apply::planning::Request;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::membership::placement::Job;
use kafka_node_core::model::{Release, Rng};
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::workflow::{CommandError, Documents, exclusion};

use crate::invariants::Broken;
use crate::schedule::pick;

use super::cluster::{THROTTLES, controller_id};
use super::process::{Kind, Link, Process};
use super::world::{FAULTS, World, name};

const BY: &str = "root on node1";
/// The pause after a refusal.
const RETRY_SECONDS: u64 = 60;

pub struct Operator {
    /// The last plan was empty, and nothing has happened since.
    pub is_content: bool,
    request: Request,
    job: Option<Job>,
    /// The files were applied at the last look, so the command is the job.
    runs_job: bool,
    /// The operator's own command. Its result says that there was nothing to do.
    command: Option<Process<bool>>,
    others: Vec<Process<bool>>,
    acts_at: u64,
    /// How many plans there were a second ago.
    plans: Option<u64>,
}

impl Operator {
    pub fn new(rng: &mut Rng, job: Option<Job>) -> Operator {
        let request = Request { leave_empty: rng.chance(10), ..Request::default() };
        Operator {
            is_content: false,
            request,
            job,
            runs_job: false,
            command: None,
            others: Vec::new(),
            acts_at: 0,
            plans: None,
        }
    }

    pub fn act(&mut self, shared: &Rc<RefCell<World>>) -> Result<(), Broken> {
        self.is_content = false;
        self.run_others(shared)?;
        if let Some(command) = &mut self.command {
            let Some(result) = command.run()? else { return Ok(()) };
            let mut world = shared.borrow_mut();
            let is_last = self.runs_job || self.job.is_none();
            self.runs_job = !is_last && result == Ok(true);
            if self.runs_job && !world.counts.contains_key("faults for the job") {
                world.note("faults for the job", |_| String::new());
                world.last_fault = world.now + FAULTS / 2;
            }
            self.is_content = result == Ok(true)
                && is_last
                // Until then a new topic or a replica that catches up can leave more for the job.
                && (self.job.is_none() || self.acts_at >= world.last_fault + FAULTS / 3)
                && self.others.is_empty()
                && !world.has_returning_node()
                && world.differences().is_empty();
            let pause = if result.is_ok() { pick(&mut world.rng, &[1, 1, 10, 60]) } else { RETRY_SECONDS };
            (self.command, self.acts_at) = (None, world.now + pause);
            return Ok(());
        }
        let mut world = shared.borrow_mut();
        let Some(node) = any_node(&mut world).filter(|_| world.now >= self.acts_at) else { return Ok(()) };
        let died = (0..world.machines.len()).find(|it| world.machines[*it].is_dead && !world.files.entries[*it].leaves);
        let roll = world.roll.clone();
        let change = world.doc.change.as_ref().filter(|change| !change.flow.is_over(roll.as_ref()));
        let standing = change.map(|it| (it.flow.current_state(roll.as_ref()).clone(), is_stuck(&world, it)));
        let is_outdated = change.is_some_and(|change| change.fingerprint != world.config.fingerprint);
        // The moves of a job take only seconds here.
        let aborts = if world.is_moving_for_job() { 120 } else { 8 };
        let order = match standing {
            None | Some((RollState::Stopped { .. }, _)) => None,
            Some((_, is_stuck)) if died.is_some() || is_stuck || world.fault(aborts) => Some(OperatorOrder::Abort),
            Some((RollState::Paused { .. }, _)) => Some(OperatorOrder::Resume { agrees: false }),
            Some(_) if is_outdated => None,
            Some(_) if world.fault(12) => Some(OperatorOrder::Pause),
            Some(_) => return Ok(()),
        };
        if let (None, Some(node)) = (order, died) {
            world.mark_as_leaving(node);
        }
        drop(world);
        self.runs_job &= order.is_none();
        let job = self.job.clone().filter(|_| self.runs_job);
        self.command = Some(match order {
            Some(order) => Process::new(shared, node, Kind::Command, async move |link| give(link, order).await),
            None => apply(shared, node, Kind::Command, &Request { job, ..self.request.clone() }),
        });
        Ok(())
    }

    fn run_others(&mut self, shared: &Rc<RefCell<World>>) -> Result<(), Broken> {
        let mut world = shared.borrow_mut();
        let (node, automates) = (any_node(&mut world), world.fault(10));
        // The race is about the moment at which a change is stored.
        let plans = world.counts.get("plan").copied();
        let per_mille = if std::mem::replace(&mut self.plans, plans) == plans { 1 } else { 200 };
        let upgrades = world.fault(per_mille);
        if world.rng.chance(10) && world.upgrade.upgrade.as_ref().is_some_and(|it| !it.is_tentative) {
            world.upgrade = UpgradeDoc::default();
        }
        drop(world);
        if let Some(node) = node {
            self.others.extend(automates.then(|| apply(shared, node, Kind::Automation, &self.request)));
            self.others.extend(upgrades.then(|| Process::new(shared, node, Kind::Command, upgrade)));
        }
        for mut other in std::mem::take(&mut self.others) {
            if other.run()?.is_none() {
                self.others.push(other);
            }
        }
        Ok(())
    }
}

/// A node that runs and stays.
fn any_node(world: &mut World) -> Option<usize> {
    let node = world.rng.below(world.machines.len() as u64) as usize;
    (world.cluster.nodes[node].is_up && !world.files.entries[node].leaves && world.files.has(node)).then_some(node)
}

/// `kafka-node apply --detach`. The result says that there was nothing to do.
pub fn apply(world: &Rc<RefCell<World>>, node: usize, kind: Kind, request: &Request) -> Process<bool> {
    let request = Request { pause_after_first: world.borrow().pauses, ..request.clone() };
    let config = world.borrow().files.config(node);
    let main = async move |link: Link| -> Result<bool, CommandError> {
        let command = Command { config: &config, documents: &link, planner: &link, by: BY.to_owned() };
        loop {
            let Comparison::Planned(planned, before) = command.compare(&request, kind == Kind::Command).await? else {
                return Ok(false);
            };
            match command.start(&planned, &before, THROTTLES[0]).await? {
                Start::Started(id) => {
                    let event = if request.job.is_some() { "job" } else { "change" };
                    link.world.borrow_mut().note(event, |_| format!("{id} by {}", name(node)));
                }
                Start::NothingToDo => return Ok(true),
                Start::Overtaken => continue,
            }
            return Ok(false);
        }
    };
    Process::new(world, node, kind, async move |link| main(link).await.map_err(|error| error.to_string()))
}

async fn give(link: Link, order: OperatorOrder) -> Result<bool, String> {
    let (config, throttle) = {
        let mut world = link.world.borrow_mut();
        let (event, throttle) = match order {
            OperatorOrder::Pause => ("pause", None),
            OperatorOrder::Resume { .. } => ("resume", world.rng.chance(30).then_some(THROTTLES[1])),
            OperatorOrder::Abort => ("abort", None),
        };
        world.note(event, |_| String::new());
        if order == OperatorOrder::Abort && world.is_moving_for_job() {
            world.note("abort in a job", |_| String::new());
        }
        (world.config.clone(), throttle)
    };
    let command = Command { config: &config, documents: &link, planner: &link, by: BY.to_owned() };
    command.order(order, throttle).await.map(|()| false).map_err(|error| error.to_string())
}

/// The end of `kafka-node upgrade`, after the operator has agreed.
async fn upgrade(link: Link) -> Result<bool, String> {
    let release = |kafka: &str| Release { kafka: kafka.to_owned(), ..Release::default() };
    let (nodes, id) = (vec![(name(0).to_string(), release("4.3.0"))], link.new_id());
    let upgrade = Upgrade::plan(release("4.4.0"), nodes, false, 0).started(&id, BY, "");
    let start = |doc: &UpgradeDoc| {
        let is_free = doc.upgrade.as_ref().is_none_or(|last| last.is_over(None));
        Ok(is_free.then(|| UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) }))
    };
    let begun = exclusion::begin::<_, ApplyDoc>(&link, &id, start).await;
    link.world.borrow_mut().note("upgrade", |_| format!("{begun:?}"));
    Ok(false)
}

/// Whether a voter that has returned since the plan is to be removed before one that never will.
fn is_stuck(world: &World, change: &Change) -> bool {
    let Some(Stage::RemoveVoter { id, .. }) = change.flow.stage() else { return false };
    let cluster = &world.cluster;
    let is_lost = |node: &usize| world.machines[*node].is_dead || !cluster.nodes[*node].has_controller;
    let is_next = |node: &usize| controller_id(*node) == *id && cluster.runs_controller(*node);
    cluster.voters.iter().any(is_next) && cluster.voters.iter().any(is_lost)
}
