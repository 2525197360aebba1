//! What each effect of a worker or a command does to the model. Their order is that of the product.

use std::time::Duration;

use kafka_node_core::apply::begin::Planner;
use kafka_node_core::apply::cluster_facts::ClusterFacts;
use kafka_node_core::apply::document::{ApplyDoc, Change, EDITED, Survey};
use kafka_node_core::apply::planning::{self, Known, Planned};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::tasks::{Action, kept_directory};
use kafka_node_core::apply::worker::Site;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::cluster::safety::batches::{Batches, Together};
use kafka_node_core::membership::moves::{Decision, Effect, Key, Mode, Moving, Observed, Scope};
use kafka_node_core::membership::placement::Goal;
use kafka_node_core::membership::voters::step::Request;
use kafka_node_core::model::settings::{Alteration, Resource};
use kafka_node_core::model::{Moment, NodeName};
use kafka_node_core::model::{Objection, ObjectionCode};
use kafka_node_core::workflow::Round;
use kafka_node_core::workflow::setup::{NodeSetup, SetupPlan};
use kafka_node_core::workflow::worker::Outcome;

use crate::invariants::{Broken, hold};

use super::cluster::{controller_id, node_of};
use super::files::Files;
use super::process::Link;
use super::world::{World, name};

impl Site for Link {
    async fn examine(&mut self, question: &Survey) -> Result<NodeReport, String> {
        self.step().await;
        let mut world = self.world.borrow_mut();
        let Some(fingerprint) = question.sets_up.as_deref() else { return Ok(world.report(self.node)) };
        let is_planned = world.config.fingerprint == fingerprint;
        world.machines[self.node].is_closed &= !is_planned;
        world.note("setup", |_| name(self.node).to_string());
        let setup = if is_planned { NodeSetup::default() } else { NodeSetup::failed(EDITED) };
        Ok(NodeReport { node: name(self.node).to_string(), setup, ..NodeReport::default() })
    }

    async fn look(
        &mut self,
        goal: &Goal,
        throttle: u64,
        mode: Mode,
        moving: &Moving,
        scope: Scope,
    ) -> Result<Decision, String> {
        let look = |world: &mut World| {
            let mut brokers = world.machines[self.node].loaded.brokers();
            let registered = (0..world.machines.len()).map(crate::broker_id).filter(|it| world.cluster.is_up(*it));
            brokers.extend(registered.filter(|_| scope != Scope::Whole));
            let now = Moment::from_origin(Duration::from_secs(world.now));
            let (observed, values) =
                (Observed { scope, now, ..world.cluster.observe(&brokers) }, world.cluster.values(&brokers));
            Ok((world.decisions.decide)(&observed, &values, goal, throttle, mode, moving))
        };
        let decision = self.request(look).await;
        self.step_before_effect().await;
        decision
    }

    async fn move_replicas(&mut self, effect: Effect) -> Result<(), String> {
        let is_optional = matches!(effect, Effect::Cordon(_));
        let done = self.effect(|world| world.move_replicas(self.node, effect)).await;
        if is_optional { Ok(()) } else { done }
    }

    async fn order(&mut self, nodes: &[NodeName], _: Option<&str>, _: &Together) -> Batches {
        self.step().await;
        Batches::one_at_a_time(nodes)
    }

    async fn act(
        &mut self,
        action: &Action,
        change: &Change,
        moving: &mut Moving,
        outcome: &mut Outcome,
    ) -> Result<Round, String> {
        let node = self.node;
        let waits = |reason: Option<String>| reason.map_or(Round::Done, Round::Waits);
        let local = |effect: &mut dyn FnMut(&mut World) -> Round| Ok(effect(&mut self.world.borrow_mut()));
        match action {
            Action::SameFiles => local(&mut |world| {
                if world.config.fingerprint == change.fingerprint {
                    Round::Done
                } else {
                    Round::Outdated(EDITED.to_owned())
                }
            }),
            Action::SameLoaded => local(&mut |world| {
                let is_planned = |files: &Files| world.fingerprints[files] == change.fingerprint;
                if is_planned(&world.machines[node].loaded) {
                    return Round::Done;
                }
                outcome.reloads = is_planned(&world.files);
                if !outcome.reloads {
                    return Round::Outdated(EDITED.to_owned());
                }
                world.machines[node].loaded = world.files.clone();
                Round::Continues
            }),
            Action::Reload => local(&mut |world| {
                outcome.reloads = world.machines[node].loaded != world.files;
                world.machines[node].loaded = world.files.clone();
                if outcome.reloads { Round::Continues } else { Round::Done }
            }),
            // The model has no stored settings.
            Action::RemoveTemporary => local(&mut |_| Round::Done),
            Action::StopMember(_) => local(&mut |world| {
                world.check_stop(node, 0);
                world.cluster.nodes[node].has_controller = false;
                Round::Done
            }),
            Action::MarkLeft => local(&mut |world| {
                world.check_stop(node, world.cluster.replicas_on(node, None));
                world.note("node leaves", |_| name(node).to_string());
                (world.machines[node].has_left, world.machines[node].had_replicas) = (true, false);
                Round::Done
            }),
            Action::Stop => local(&mut |world| {
                world.switch_off(node, 0);
                Round::Continues
            }),
            // A plan that depends on the look at the vote would wait forever.
            Action::AwaitNoVote(_) | Action::AwaitNoLock | Action::ReleaseLock(_) | Action::Unregister(_) => {
                Ok(Round::Done)
            }
            Action::AwaitEmpty(broker) => {
                let is_empty = self.request(|world| Ok(world.cluster.replicas_on(node_of(*broker), None) == 0)).await?;
                Ok(if is_empty { Round::Done } else { Round::Continues })
            }
            Action::AwaitDropped(directories) => {
                let layout = self.request(|world| Ok(world.cluster.observe(&world.files.brokers()).layout)).await?;
                kept_directory(&layout, directories)
            }
            Action::AwaitStopped { node, .. } => {
                let look = |world: &mut World| {
                    let node = world.index(node);
                    world.machines[node].is_forgotten |= !world.cluster.nodes[node].is_up;
                    Ok(world.cluster.nodes[node].is_up)
                };
                let runs = self.request(look).await?;
                Ok(waits(runs.then(|| format!("{node} has not stopped yet"))))
            }
            Action::ForgetBroker(broker) => {
                let forget = |world: &mut World| match node_of(*broker) {
                    node if node < world.machines.len() => world.forget(node),
                    _ => Ok(()),
                };
                self.effect(forget).await?;
                moving.saved.retain(|it| it.on != Resource::Broker(*broker));
                Ok(Round::Done)
            }
            Action::ChangeVoter { id, adds } => self.effect(|world| Ok(world.change_voter(*id, *adds))).await,
            Action::ChoosePhase(_) | Action::ChooseLogins(..) | Action::ProveLogins | Action::SetZnodeAcls { .. } => {
                panic!("only the files of `securing` secure a cluster: {action:?}")
            }
            Action::MakeDynamic | Action::ChooseMembers(_) | Action::RestartServers(_) => {
                panic!("the quorum is dynamic, and there is no ZooKeeper: {action:?}")
            }
        }
    }
}

impl Planner for Link {
    async fn plan(
        &self,
        request: &planning::Request,
        reports: Vec<NodeReport>,
        doc: ApplyDoc,
    ) -> Result<Planned, Vec<Objection>> {
        self.request(|world| Ok(world.plan(request, reports, doc)))
            .await
            .map_err(|error| vec![ObjectionCode::ClusterUnavailable.because(error)])?
    }

    fn agrees_to(&self, _: &SetupPlan) -> bool {
        true
    }

    fn wake_supervisor(&self) {}

    fn tell(&self, _: &str) {}
}

impl World {
    fn index(&self, node: &str) -> usize {
        (0..self.machines.len()).find(|it| name(*it).as_str() == node).expect("a node of the files")
    }

    fn plan(
        &mut self,
        request: &planning::Request,
        reports: Vec<NodeReport>,
        doc: ApplyDoc,
    ) -> Result<Planned, Vec<Objection>> {
        let observed = self.cluster.observe(&self.files.brokers());
        let (running, quorum) =
            (kafka_node_core::membership::moves::running(&observed), Some(self.cluster.describe(false)));
        let is_current = reports.iter().all(|report| *report == self.report(self.index(&report.node)));
        let up = || (0..self.machines.len()).filter(|node| self.cluster.nodes[*node].is_up);
        let brokers = up().map(crate::broker_id).filter(|it| self.cluster.is_up(*it)).map(|it| (it, String::new()));
        let supervisors = up().map(|node| name(node).to_string()).collect();
        let seen = ClusterFacts { brokers: brokers.collect(), supervisors, ..ClusterFacts::default() };
        let known = Known { reports, quorum, layout: Ok(observed.layout), running, doc, seen };
        let planned = (self.decisions.plan)(&self.config, request, &known)?;
        let stages: Vec<Stage> = planned.stages.iter().map(|(stage, _)| stage.clone()).collect();
        self.note("plan", |_| format!("{stages:?}"));
        let is_done = |last: &Change| last.flow.state == RollState::Done && last.fingerprint == self.config.fingerprint;
        if is_current
            && request.job.is_none()
            && known.doc == self.doc
            && known.doc.change.as_ref().is_some_and(is_done)
            && !self.expects_stages()
        {
            let check = || Ok(hold!(a_second_plan_is_empty(&stages)));
            self.fail(check());
        }
        Ok(planned)
    }

    /// Whether something has happened that the last plan could not know.
    fn expects_stages(&self) -> bool {
        ["new topic", "second edit", "correction"].iter().any(|event| self.counts.contains_key(event))
            || self.has_returning_node()
    }

    /// Whether a node was removed while it was down. It has no mark, so it registers again when it boots.
    pub fn has_returning_node(&self) -> bool {
        self.machines.iter().any(|it| it.is_forgotten && !it.has_left && !it.is_dead)
    }

    fn fail(&mut self, verdict: Result<(), Broken>) {
        self.broken = self.broken.take().or(verdict.err());
    }

    fn check_stop(&mut self, node: usize, replicas: usize) {
        let has_vote = self.cluster.voters.contains(&node);
        let check = || Ok(hold!(a_node_stops_only_without_replicas_and_vote(name(node).as_str(), replicas, has_vote)));
        self.fail(check());
    }

    fn move_replicas(&mut self, node: usize, effect: Effect) -> Result<(), String> {
        let event = match &effect {
            Effect::Reassign(_) => "reassignment",
            Effect::MoveLog { .. } => "directory move",
            _ => "other effect",
        };
        self.note(event, |_| format!("{}: {effect:?}", name(node)));
        match effect {
            Effect::Save(_) => panic!("the worker stores that"),
            Effect::Cordon(alteration) => self.cluster.alter(alteration),
            Effect::Alter(all) | Effect::Restore(all) => all.into_iter().for_each(|it| self.cluster.alter(it)),
            Effect::Reassign(targets) => {
                let each = targets.into_iter().map(|(of, to)| self.cluster.reassign(&of, to, &mut self.rng));
                return each.collect::<Vec<_>>().into_iter().collect();
            }
            Effect::MoveLog { of, broker, to } => self.cluster.move_log(&of, broker, &to)?,
            Effect::Elect(partitions) => partitions.iter().for_each(|(of, _)| self.cluster.elect(of)),
        }
        Ok(())
    }

    fn forget(&mut self, node: usize) -> Result<(), String> {
        if self.cluster.is_up(crate::broker_id(node)) || self.cluster.replicas_on(node, None) > 0 {
            return Err(format!("{} still runs or has a replica", name(node)));
        }
        self.check_stop(node, 0);
        let (resource, values) = (Resource::Broker(crate::broker_id(node)), [(Key::Cordon.name(), None)].into());
        self.cluster.alter(Alteration { resource, values });
        self.cluster.nodes[node].is_registered = false;
        self.note("removal", |_| name(node).to_string());
        Ok(())
    }

    fn change_voter(&mut self, id: i32, adds: bool) -> Round {
        let node = (0..self.machines.len()).find(|node| controller_id(*node) == id).expect("a controller");
        let quorum = self.cluster.describe(self.rng.chance(30));
        match (self.decisions.next_request)(&quorum, id, adds) {
            Request::Done => return Round::Done,
            Request::Wait(reason) => return Round::Waits(reason),
            Request::Add(_) => self.cluster.voters.insert(node),
            Request::Remove(_) => self.cluster.voters.remove(&node),
        };
        self.note("change of the voters", |world| format!("{:?}", world.cluster.voters));
        Round::Continues
    }
}
