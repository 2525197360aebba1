//! The child process of a supervisor, with the effects of `execute` in their order. It can crash or stall between any
//! two steps.

use std::collections::VecDeque;
use std::rc::Rc;

use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::cluster::store::Procedure;
use kafka_node::membership::apply::document::{BEAT, Change, Duty};
use kafka_node::membership::apply::stage::Stage;
use kafka_node::membership::moves::{Effect, Key, Mode, Moving, Round};
use kafka_node::membership::placement::Goal;
use kafka_node::membership::voters::step::Request;
use kafka_node::model::{NodeName, RollVerb, WorkTask};

use crate::broker_id;
use crate::invariants::{Broken, hold};

use super::cluster::node_of;
use super::world::{World, name};

/// Why the process exits.
pub enum Exit {
    Finished,
    Failed(String),
    Broken(Broken),
}

impl From<String> for Exit {
    fn from(error: String) -> Exit {
        Exit::Failed(error)
    }
}

impl From<Broken> for Exit {
    fn from(broken: Broken) -> Exit {
        Exit::Broken(broken)
    }
}

enum Step {
    Save,
    /// Begins the duty.
    Act,
    Perform(Effect),
    /// All effects of a decision have succeeded.
    Decided(Moving),
    Forget(usize),
    BeginRoll(RollDoc),
    FinishPart,
    Conclude(Round),
}

pub struct Worker {
    pub sleeps_until: u64,
    node: usize,
    due: WorkTask,
    beat: Option<u64>,
    beat_due: u64,
    /// The documents as they were at the start of the round.
    known: Option<Rc<(Change, Option<RollDoc>)>>,
    moving: Moving,
    /// The stage whose last round has left `moving`, which is newer than the document.
    unsaved: Option<String>,
    /// The rest of the round.
    steps: VecDeque<Step>,
}

impl Worker {
    pub fn new(node: usize, due: WorkTask) -> Worker {
        let (moving, steps) = Default::default();
        Worker { sleeps_until: 0, node, due, beat: None, beat_due: 0, known: None, moving, unsaved: None, steps }
    }

    pub fn is_before_effect(&self) -> bool {
        matches!(self.steps.front(), Some(Step::Perform(_)))
    }

    pub fn step(&mut self, world: &mut World) -> Result<(), Exit> {
        let (Some(step), Some(known)) = (self.steps.pop_front(), self.known.clone()) else { return self.read(world) };
        let (change, roll, own) = (&known.0, known.1.as_ref(), name(self.node));
        let (duty, _) = change.duty(&own, roll).expect("it had a duty when it read this");
        match step {
            Step::Save => self.save(world, change, |_| {})?,
            Step::Act => self.act(world, change, roll, &duty)?,
            Step::Perform(effect) => self.perform(world, change, effect)?,
            Step::Decided(moving) => self.moving = moving,
            Step::Forget(node) => self.forget(world, change, node)?,
            Step::BeginRoll(roll) => world.request(|world| {
                world.roll = Some(roll.begin_after(world.roll.as_ref())?);
                Ok(())
            })?,
            Step::FinishPart => world.edit(|doc| {
                doc.with_change(change, |stored| {
                    stored.finish_part(&own, "");
                    true
                })
            })?,
            Step::Conclude(Round::Done) => match duty {
                Duty::Work(stage) => {
                    self.save(world, change, |stored| stored.complete(""))?;
                    world.note("stage", |_| format!("{own}: {stage}"));
                }
                _ => self.save(world, change, |stored| stored.rests = stored.flow.state == change.flow.state)?,
            },
            Step::Conclude(round) => {
                self.renew(world, change)?;
                (self.unsaved, self.sleeps_until) = (Some(change.flow.roll_id()), world.now + 2);
                if let Round::Waits(reason) = round {
                    world.note("wait", |_| format!("{own}: {reason}"));
                    world.obstacle = reason;
                }
            }
        }
        Ok(())
    }

    /// Reads the documents, and answers the question or begins a round.
    fn read(&mut self, world: &mut World) -> Result<(), Exit> {
        let own = name(self.node);
        world.request(|_| Ok(()))?;
        if let Some(survey) = world.doc.question_to(&own) {
            let (id, report) = (survey.id.clone(), world.report(self.node));
            return Ok(world.edit(|doc| Ok(doc.with_report(&id, &report)))?);
        }
        let task = world.doc.seen_by(&own, world.roll.as_ref()).and_then(|seen| seen.task);
        let change = world.doc.change.as_ref().filter(|_| task.is_some_and(|task| task.may_begin(&self.due)));
        let change = change.ok_or(Exit::Finished)?;
        match change.duty(&own, world.roll.as_ref()).ok_or(Exit::Finished)?.0 {
            Duty::Own(_) => {}
            _ if self.beat.is_some_and(|beat| beat != change.beat) => return Err(Exit::Finished),
            _ => {}
        }
        self.steps.push_back(Step::Act);
        if self.unsaved.take() != Some(change.flow.roll_id()) {
            self.moving = change.moving.clone();
        }
        self.known = Some(Rc::new((change.clone(), world.roll.clone())));
        Ok(())
    }

    /// Makes sure that this process is still the worker.
    fn renew(&mut self, world: &mut World, known: &Change) -> Result<(), String> {
        if world.now >= self.beat_due { self.save(world, known, |_| {}) } else { Ok(()) }
    }

    fn save(&mut self, world: &mut World, known: &Change, also: impl FnOnce(&mut Change)) -> Result<(), String> {
        let (own, beat) = (name(self.node), self.beat.unwrap_or(known.beat));
        let work = |stored: &mut Change| stored.work(&own, beat, &self.moving).then(|| also(stored)).is_some();
        world.edit(|doc| doc.with_change(known, work))?;
        if self.beat.is_none() && known.workers[0] != own.as_str() {
            world.note("takeover", |_| own.to_string());
        }
        (self.beat, self.beat_due) = (Some(beat + 1), world.now + BEAT.as_secs());
        Ok(())
    }

    fn act(&mut self, world: &mut World, change: &Change, roll: Option<&RollDoc>, duty: &Duty<'_>) -> Result<(), Exit> {
        if let Duty::Work(Stage::AddVoter { .. } | Stage::RemoveVoter { .. }) = duty {
            self.renew(world, change)?;
        }
        let round = match duty {
            Duty::Own(stage) => return self.own_part(world, stage),
            Duty::Halt(mode) => self.advance(world, change, *mode)?,
            Duty::Work(Stage::Move { .. }) => self.advance(world, change, Mode::Run)?,
            Duty::Work(Stage::AddVoter { node, id }) => change_voter(world, node, *id, true)?,
            Duty::Work(Stage::RemoveVoter { node, id }) => change_voter(world, node, *id, false)?,
            Duty::Work(Stage::Restart { jvms, .. }) if change.flow.own_roll(roll).is_none() => {
                let order = jvms.iter().map(|(node, _)| NodeName::new(node)).collect();
                let roll = RollDoc::plan(&change.flow.roll_id(), RollVerb::Restart, "", "", "", order);
                self.steps.extend([Step::Save, Step::BeginRoll(roll)]);
                return Ok(());
            }
            Duty::Work(Stage::Remove { node, broker, .. }) => {
                match if broker.is_some() { self.advance(world, change, Mode::Run)? } else { Round::Done } {
                    Round::Done => {
                        self.steps.push_back(Step::Forget(index(world, node)));
                        return Ok(());
                    }
                    round => round,
                }
            }
            Duty::FollowOperator if change.flow.is_disobeyed(roll) => {
                return Ok(world.request(|world| {
                    let follow = |roll| change.flow.follow_operator(Some(&change.flow.state), roll);
                    world.roll = world.roll.as_ref().map(follow).transpose()?;
                    Ok(())
                })?);
            }
            Duty::FollowOperator => {
                let state = roll.expect("an aborted roll").state.clone();
                return Ok(self.save(world, change, |stored| stored.flow.state = state)?);
            }
            Duty::Work(_) => Round::Done,
        };
        self.steps.push_back(Step::Conclude(round));
        Ok(())
    }

    /// Decides a round of the moves, and returns the result that it has after its effects.
    fn advance(&mut self, world: &mut World, change: &Change, mode: Mode) -> Result<Round, String> {
        world.request(|_| Ok(()))?;
        let loaded = &world.machines[self.node].loaded;
        let brokers = loaded.brokers();
        let drain = brokers.iter().copied().filter(|it| loaded.entries[node_of(*it)].leaves).collect();
        let goal = match change.flow.stage() {
            Some(Stage::Move { goal }) => goal.clone(),
            _ => Goal { drain, ..Goal::default() },
        };
        let (observed, values) = (world.cluster.observe(&brokers), world.cluster.values(&brokers));
        let decision = (world.decisions.decide)(&observed, &values, &goal, change.throttle, mode, &self.moving);
        self.steps.extend(decision.effects.into_iter().map(Step::Perform).chain([Step::Decided(decision.moving)]));
        Ok(decision.round)
    }

    fn perform(&mut self, world: &mut World, change: &Change, effect: Effect) -> Result<(), String> {
        if world.decisions.renews && !matches!(effect, Effect::Save(_)) {
            self.renew(world, change)?;
        }
        let event = match &effect {
            Effect::Reassign(_) => "reassignment",
            Effect::MoveLog { .. } => "directory move",
            Effect::Save(_) | Effect::Alter(_) | Effect::Cordon(_) | Effect::Elect(_) => "other effect",
        };
        world.note(event, |_| format!("{}: {effect:?}", name(self.node)));
        let alter = |world: &mut World, alteration| {
            world.request(|world| {
                world.cluster.alter(alteration);
                Ok(())
            })
        };
        match effect {
            Effect::Save(moving) => {
                self.moving = moving;
                self.save(world, change, |_| {})
            }
            Effect::Alter(alteration) => alter(world, alteration),
            Effect::Cordon(alteration) => alter(world, alteration).or(Ok(())),
            Effect::Reassign(targets) => world.request(|world| {
                let each = targets.into_iter().map(|(of, to)| world.cluster.reassign(&of, to, &mut world.rng));
                each.collect::<Vec<_>>().into_iter().collect()
            }),
            Effect::MoveLog { of, broker, to } => world.request(|world| world.cluster.move_log(&of, broker, &to)),
            Effect::Elect(partitions) => world.request(|world| {
                partitions.iter().for_each(|(of, _)| world.cluster.elect(of));
                Ok(())
            }),
        }
    }

    fn forget(&mut self, world: &mut World, change: &Change, node: usize) -> Result<(), Exit> {
        if world.cluster.nodes[node].is_up {
            self.steps.push_back(Step::Conclude(Round::Waits(format!("{} has not stopped yet", name(node)))));
            return Ok(());
        }
        self.renew(world, change)?;
        if world.cluster.replicas_on(node, None) > 0 {
            return Err(format!("{} still has a replica", name(node)).into());
        }
        check_stop(world, node)?;
        let resource = Resource::Broker(broker_id(node));
        let values = [(Key::Cordon.name(), None)].into();
        world.request(|world| {
            world.cluster.alter(Alteration { resource: resource.clone(), values });
            (world.cluster.nodes[node].is_registered, world.machines[node].is_forgotten) = (false, true);
            world.note("removal", |_| name(node).to_string());
            Ok(())
        })?;
        self.moving.saved.retain(|it| it.on != resource);
        self.steps.push_back(Step::Conclude(Round::Done));
        Ok(())
    }

    /// The supervisor's next child finds that a reload or a stop has happened, and records it.
    fn own_part(&mut self, world: &mut World, stage: &Stage) -> Result<(), Exit> {
        let node = self.node;
        match stage {
            Stage::Reload { .. } if world.machines[node].loaded != world.files => {
                world.machines[node].loaded = world.files.clone();
            }
            Stage::StopMember { .. } if world.cluster.nodes[node].has_controller => {
                let has_vote = world.cluster.voters.contains(&node);
                hold!(a_node_stops_only_without_replicas_and_vote(name(node).as_str(), 0, has_vote));
                world.cluster.nodes[node].has_controller = false;
            }
            Stage::Remove { .. } if world.cluster.replicas_on(node, None) > 0 => {}
            Stage::Remove { .. } => {
                check_stop(world, node)?;
                world.note("node leaves", |_| name(node).to_string());
                world.machines[node].has_left = true;
                world.switch_off(node, 0);
            }
            _ => {
                self.steps.push_back(Step::FinishPart);
                return Ok(());
            }
        }
        Err(Exit::Finished)
    }
}

/// `execute` also refuses to stop a voter, but no plan may depend on that.
fn check_stop(world: &World, node: usize) -> Result<(), Broken> {
    let (replicas, has_vote) = (world.cluster.replicas_on(node, None), world.cluster.voters.contains(&node));
    hold!(a_node_stops_only_without_replicas_and_vote(name(node).as_str(), replicas, has_vote));
    Ok(())
}

fn index(world: &World, node: &str) -> usize {
    (0..world.machines.len()).find(|it| name(*it).as_str() == node).expect("a node of the files")
}

fn change_voter(world: &mut World, node: &str, id: i32, adds: bool) -> Result<Round, String> {
    let node = index(world, node);
    world.request(|world| {
        let quorum = world.cluster.describe(world.rng.chance(30));
        match (world.decisions.next_request)(&quorum, id, adds) {
            Request::Done => return Ok(Round::Done),
            Request::Wait(reason) => return Ok(Round::Waits(reason)),
            Request::Add(_) => world.cluster.voters.insert(node),
            Request::Remove(_) => world.cluster.voters.remove(&node),
        };
        world.note("change of the voters", |world| format!("{:?}", world.cluster.voters));
        Ok(Round::Continues)
    })
}
