//! The operator, who runs `kafka-node apply` until it has nothing to do, and pauses or aborts it at random.
//!
//! After the last fault the operator aborts a change only where its status says that it cannot continue: a new machine
//! has died, a rolling restart has stopped, or a voter that will not return has to be removed first.

use kafka_node::cluster::documents::roll::RollState;
use kafka_node::cluster::documents::workflow::{Order, Workflow};
use kafka_node::membership::apply::document::{ApplyDoc, Change, Parts, Survey};
use kafka_node::membership::apply::planning::{Known, Request};
use kafka_node::membership::apply::stage::Stage;
use kafka_node::model::Rng;

use crate::invariants::{Broken, hold};
use crate::schedule::pick;

use super::cluster::{THROTTLES, controller_id, node_of};
use super::world::{World, name};

const BY: &str = "root on node1";
const SURVEY_SECONDS: u64 = 60;
/// The pause after a refusal. Each question lets the time until a takeover begin again.
const RETRY_SECONDS: u64 = 120;

pub struct Operator {
    /// The last plan was empty, and nothing has happened since.
    pub is_content: bool,
    /// Since the last plan that was started.
    pub has_new_topic: bool,
    /// The files were edited since then.
    has_edited: bool,
    request: Request,
    asked_at: Option<u64>,
    acts_at: u64,
}

impl Operator {
    pub fn new(rng: &mut Rng) -> Operator {
        let request = Request { leave_empty: rng.chance(10), fill: Vec::new() };
        Operator { is_content: false, has_new_topic: false, has_edited: false, request, asked_at: None, acts_at: 0 }
    }

    pub fn act(&mut self, world: &mut World) -> Result<(), Broken> {
        self.is_content = false;
        if world.now < self.acts_at {
            return Ok(());
        }
        let died = (0..world.machines.len()).find(|it| world.machines[*it].is_dead && !world.files.entries[*it].leaves);
        let roll = world.roll.as_ref();
        if let Some(change) = world.doc.change.as_ref().filter(|change| !change.flow.is_over(roll)) {
            let (state, is_stuck) = (change.flow.current_state(roll).clone(), is_stuck(world, change));
            let order = match state {
                RollState::Stopped { .. } => Order::Abort,
                _ if died.is_some() || is_stuck || world.fault(8) => Order::Abort,
                RollState::Paused { .. } => Order::Resume { agrees: false },
                _ if world.fault(12) => Order::Pause,
                _ => return Ok(()),
            };
            self.acts_at = world.now + pick(&mut world.rng, &[1, 1, 10, 60]);
            let _ = give(world, order); // if it has failed, the state is the same next time
        } else if let Some(node) = died {
            world.mark_as_leaving(node);
            (self.has_edited, self.asked_at) = (true, None);
        } else if let Some(roll) = roll.filter(|roll| !roll.is_over()) {
            // `apply` refuses to begin, and names `kafka-node roll`.
            world.roll = Some(if roll.state == RollState::Running { roll.clone() } else { roll.abort(BY).unwrap() });
        } else {
            self.apply(world)?;
        }
        Ok(())
    }

    /// Asks the nodes, or waits for their answers, or plans and starts the change.
    fn apply(&mut self, world: &mut World) -> Result<(), Broken> {
        let (id, nodes) = (format!("at-{}", world.now), 0..world.machines.len());
        if self.asked_at.take_if(|at| world.now > *at + SURVEY_SECONDS).is_some() {
            self.acts_at = world.now + RETRY_SECONDS;
            return Ok(());
        } else if self.asked_at.is_none() {
            let survey = Some(Survey { id, reports: Vec::new() });
            self.asked_at = world.edit(|doc| Ok(ApplyDoc { survey, ..doc.clone() })).ok().map(|()| world.now);
            return Ok(());
        }
        let must_answer = |node: &usize| !world.files.entries[*node].leaves || world.cluster.nodes[*node].is_up;
        if nodes.clone().filter(must_answer).any(|node| world.doc.question_to(&name(node)).is_some()) {
            return Ok(());
        }
        let mut reports = world.doc.survey.take().expect("the question").reports;
        reports.sort_by(|one, other| one.node.cmp(&other.node));
        (self.asked_at, self.acts_at) = (None, world.now + 10);

        let (observed, doc) = (world.cluster.observe(&world.files.brokers()), world.doc.clone());
        let is_reassigning = observed.is_reassigning();
        let quorum = Some(world.cluster.describe(false));
        let known =
            Known { reports, quorum, layout: Ok(observed.layout), is_reassigning, doc, seen: Default::default() };
        let planned = match (world.decisions.plan)(&world.config, &self.request, &known) {
            Ok(planned) => planned,
            Err(reasons) => {
                (world.obstacle, self.acts_at) = (reasons.join("; "), world.now + RETRY_SECONDS);
                world.note("refusal", |world| world.obstacle.clone());
                return Ok(());
            }
        };
        let stages: Vec<Stage> = planned.stages.into_iter().map(|(stage, _)| stage).collect();
        world.note("plan", |_| format!("{stages:?}"));
        if known.doc.change.is_some_and(|last| last.flow.state == RollState::Done) && !self.expects_stages(world) {
            hold!(a_second_plan_is_empty(&stages));
        }
        let mut flow = Workflow::new(stages);
        flow.start(&id, BY, "");
        let workers = nodes.filter(|it| !world.files.entries[*it].leaves).map(|it| name(it).to_string()).collect();
        let (fingerprint, is_empty) = (world.config.fingerprint.clone(), flow.stages.is_empty());
        let started = world.edit(|stored| {
            let mut doc = ApplyDoc { left_empty: planned.left_empty, ..stored.clone() };
            if !is_empty {
                let (beat, moving) = doc.change.map(|last| (last.beat + 1, last.moving)).unwrap_or_default();
                let (throttle, parts) = (THROTTLES[0], Parts::default());
                doc.change = Some(Change { flow, fingerprint, throttle, workers, beat, moving, rests: false, parts });
            }
            Ok(doc)
        });
        if started.is_ok() && !is_empty {
            (self.has_new_topic, self.has_edited) = (false, false);
        }
        self.is_content = started.is_ok() && is_empty && !has_returning_node(world);
        Ok(())
    }

    /// Whether something has happened that the last plan could not know.
    fn expects_stages(&self, world: &World) -> bool {
        let is_empty = |node: usize| !world.files.entries[node].leaves && world.cluster.replicas_on(node, None) == 0;
        let can_fill = self.has_new_topic && world.files.brokers().into_iter().map(node_of).any(is_empty);
        self.has_edited || can_fill || has_returning_node(world)
    }
}

/// Whether a node was removed while it was down. It has no mark, so it registers again when it boots.
fn has_returning_node(world: &World) -> bool {
    world.machines.iter().any(|it| it.is_forgotten && !it.has_left && !it.is_dead)
}

/// Whether a voter that has returned since the plan is to be removed before one that never will.
fn is_stuck(world: &World, change: &Change) -> bool {
    let Some(Stage::RemoveVoter { id, .. }) = change.flow.stage() else { return false };
    let cluster = &world.cluster;
    let is_lost = |node: &usize| world.machines[*node].is_dead || !cluster.nodes[*node].has_controller;
    let is_next = |node: &usize| controller_id(*node) == *id && cluster.runs_controller(*node);
    cluster.voters.iter().any(is_next) && cluster.voters.iter().any(is_lost)
}

/// Changes the document and then the rolling restart, in two requests.
fn give(world: &mut World, order: Order) -> Result<(), String> {
    let (event, throttle) = match order {
        Order::Pause => ("pause", None),
        Order::Resume { .. } => ("resume", world.rng.chance(30).then_some(THROTTLES[1])),
        Order::Abort => ("abort", None),
    };
    world.note(event, |_| String::new());
    let roll = world.roll.clone();
    world.edit(|doc| doc.ordered(order, throttle, roll.as_ref(), BY))?;
    world.request(|world| {
        let flow = &world.doc.change.as_ref().expect("a change").flow;
        world.roll = roll.map(|roll| order.change_roll(flow, &roll, BY));
        Ok(())
    })
}
