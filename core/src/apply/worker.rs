//! Carries out the `tasks` of a node in a change. It writes the shared documents itself, and leaves every other effect
//! to a [`Site`]: `execute` in a cluster, or the model of the simulation.
//!
//! Effects: through `Documents` and the `Site`.

use std::collections::BTreeSet;

use crate::apply::report::NodeReport;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::membership::moves::{Decision, Effect, Mode, Moving, RoundTiming, Scope};
use crate::membership::placement::Goal;
use crate::model::{BrokerId, Moment, NodeName, RollVerb, WorkTask};
use crate::workflow::worker::{Outcome, Turn, Worker};
use crate::workflow::{Documents, Round};

use super::document::{ApplyDoc, BEAT, Change, Duty, ROLL_REASON};
use super::tasks::{Action, Task};

/// The node, and the cluster as the node reaches it.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Site {
    /// `sets_up`: see `Survey`.
    async fn examine(&mut self, sets_up: Option<&str>) -> Result<NodeReport, String>;
    /// Reads the cluster, and decides one round of the moves.
    async fn look(
        &mut self,
        goal: &Goal,
        throttle: u64,
        mode: Mode,
        moving: &Moving,
        scope: Scope,
    ) -> Result<Decision, String>;
    async fn move_replicas(&mut self, effect: Effect) -> Result<(), String>;
    /// The `nodes` in the order of a rolling restart.
    async fn order(&mut self, nodes: &[NodeName], first: Option<&str>) -> Vec<NodeName>;
    async fn act(
        &mut self,
        action: &Action,
        change: &Change,
        moving: &mut Moving,
        outcome: &mut Outcome,
    ) -> Result<Round, String>;
}

/// `tasks::of_duty`, or a flawed version of it in a test.
pub type TasksOfDuty = fn(&Change, &Duty<'_>, Option<&RollDoc>, &[BrokerId]) -> Vec<Task>;

/// What one process remembers.
pub struct ApplyWorker<'a, D, S> {
    documents: &'a D,
    site: S,
    tasks: TasksOfDuty,
    node: NodeName,
    leaving: Vec<BrokerId>,
    /// What this process wrote last as the worker, and when.
    beat: Option<(u64, Moment)>,
    moving: Moving,
    /// The stage whose last round has left `moving`, which is then newer than the document.
    unsaved: Option<String>,
    pace: RoundTiming,
    /// The last round of the moves wants the next one soon.
    hurries: bool,
    order: Vec<NodeName>,
    /// The nodes that were seen with kafka-node 0.4.0 or later.
    updated: BTreeSet<String>,
}

impl<D: Documents, S: Site> Worker for ApplyWorker<'_, D, S> {
    type Doc = ApplyDoc;

    async fn answer(&mut self, doc: &ApplyDoc) -> Result<NodeReport, String> {
        self.site.examine(doc.survey.as_ref().and_then(|survey| survey.sets_up.as_deref())).await
    }

    fn is_for_all(&self, doc: &ApplyDoc, roll: Option<&RollDoc>, _: &WorkTask) -> bool {
        let Some(change) = &doc.change else { return true };
        match change.duty(&self.node, roll) {
            Some((Duty::Own(_), _)) => false,
            // Other nodes do their own parts meanwhile.
            Some((Duty::Halt(_), _)) => change.flow.state != RollState::Running,
            Some((Duty::Work(_) | Duty::FollowOperator, _)) | None => true,
        }
    }

    async fn round(
        &mut self,
        doc: &ApplyDoc,
        roll: Option<&RollDoc>,
        _: &WorkTask,
        outcome: &mut Outcome,
    ) -> Result<Turn, String> {
        let Some(change) = &doc.change else { return Ok(Turn::Obsolete) };
        let Some((duty, _)) = change.duty(&self.node, roll) else { return Ok(Turn::Obsolete) };
        let is_own = matches!(duty, Duty::Own(_));
        // An earlier child of this node can outlive a reload.
        if !is_own && self.beat.is_some_and(|(beat, _)| beat != change.beat) {
            return Ok(Turn::Obsolete);
        }
        if self.unsaved.take() != Some(change.flow.roll_id()) {
            self.moving = change.moving.clone();
        }
        let mut waits = None;
        for task in (self.tasks)(change, &duty, roll, &self.leaving) {
            waits = Some(match self.execute(&task, change, roll, outcome).await? {
                Some(Round::Done) => continue,
                Some(Round::Continues) => None,
                Some(Round::Waits(reason)) => Some(reason),
                None => break,
            });
            break;
        }
        let Some(waits) = waits else { return Ok(Turn::Done) };
        if is_own {
            return Ok(Turn::HandsOver(waits));
        }
        // Only one obstacle is stored, and that of the stage matters more than that of inherited moves.
        let waits = waits.filter(|_| !(matches!(duty, Duty::Halt(_)) && change.flow.state == RollState::Running));
        // People should not wait for the first figures.
        match change.moving.progress.is_none() && self.moving.progress.is_some() {
            true => self.save(change, |_| {}).await?,
            false => self.renew(change).await?,
        }
        self.unsaved = Some(change.flow.roll_id());
        Ok(if std::mem::take(&mut self.hurries) && waits.is_none() { Turn::Hurries } else { Turn::Repeats(waits) })
    }
}

impl<'a, D: Documents, S: Site> ApplyWorker<'a, D, S> {
    /// `leaving` are the brokers that leave, or have left.
    pub fn new(documents: &'a D, site: S, tasks: TasksOfDuty, node: NodeName, leaving: Vec<BrokerId>) -> Self {
        let (beat, moving, unsaved, pace, hurries, order, updated) = Default::default();
        ApplyWorker { documents, site, tasks, node, leaving, beat, moving, unsaved, pace, hurries, order, updated }
    }

    /// `None` if the task has given this node another duty.
    async fn execute(
        &mut self,
        task: &Task,
        change: &Change,
        roll: Option<&RollDoc>,
        outcome: &mut Outcome,
    ) -> Result<Option<Round>, String> {
        let (documents, node, flow) = (self.documents, self.node.clone(), &change.flow);
        match task {
            Task::Do(action) => return self.site.act(action, change, &mut self.moving, outcome).await.map(Some),
            Task::Require(action) => {
                if let Round::Waits(reason) = self.site.act(action, change, &mut self.moving, outcome).await? {
                    edit(documents, change, |stored| stored.stop(&node, &reason)).await?;
                    return Ok(None);
                }
            }
            Task::Moves(goal, mode) => return self.moves(change, goal, *mode).await.map(Some),
            Task::Tend(goal) => _ = self.moves(change, goal, Mode::Abort).await,
            Task::Renew => self.renew(change).await?,
            Task::Save => self.save(change, |_| {}).await?,
            Task::OrderNodes { nodes, first } => {
                let nodes: Vec<NodeName> = nodes.iter().map(NodeName::new).collect();
                self.order = self.site.order(&nodes, first.as_deref()).await;
            }
            // If an operator has paused the change meanwhile, the next duty is to follow that.
            Task::BeginRoll(jvms) => {
                let jvms: Vec<_> = jvms.iter().map(|(node, roles)| (NodeName::new(node), roles.clone())).collect();
                let because = format!("{ROLL_REASON} {} of {}", flow.done + 1, flow.stages.len());
                let (id, at, order) = (flow.roll_id(), documents.wall_clock(), self.order.clone());
                let roll = RollDoc::plan(&id, RollVerb::Restart, &flow.by, &because, &at, order).with_services(&jvms);
                documents.edit_roll(|last| roll.begin_after(last)).await.map_err(|error| error.to_string())?;
                return Ok(None);
            }
            Task::OrderRoll => {
                let seen = roll.map(|roll| &roll.id);
                let follow = |roll: Option<&RollDoc>| match roll.ok_or("there is no rolling restart")? {
                    roll if Some(&roll.id) == seen && change.replaces(Some(roll)) => roll.abort(&flow.by),
                    roll => flow.follow_operator(Some(&flow.state), roll),
                };
                documents.edit_roll(follow).await.map_err(|error| error.to_string())?;
            }
            Task::FollowRoll => {
                let follow = |stored: &mut Change| roll.iter().for_each(|roll| stored.flow.state = roll.state.clone());
                self.save(change, follow).await?;
            }
            Task::Rest => self.save(change, |stored| stored.rests = stored.flow.state == flow.state).await?,
            Task::FinishPart => {
                // After a repetition has begun, the part must be done again.
                let finish = |stored: &mut Change| {
                    if stored.parts.repeated == change.parts.repeated {
                        stored.finish_part(&node, &documents.wall_clock());
                    }
                    true
                };
                edit(documents, change, finish).await?;
            }
            Task::Complete => {
                self.save(change, |stored| stored.complete(&documents.wall_clock())).await?;
                outcome.lines.extend(flow.stage().map(|stage| format!("apply: completed the step \"{stage}\"")));
            }
        }
        Ok(Some(Round::Done))
    }

    async fn moves(&mut self, change: &Change, goal: &Goal, mode: Mode) -> Result<Round, String> {
        loop {
            let begun = self.documents.now();
            let scope = self.pace.scope(begun, self.beat.map(|(_, at)| at), mode, &self.moving);
            if scope == Scope::Whole {
                self.moving.memory.has_old_worker = self.has_old_worker(change).await;
            }
            self.moving.memory.is_inherited = change.has_inherited_moves() && !change.flow.is_over(None);
            let Decision { effects, moving, round, hurries } =
                self.site.look(goal, change.throttle, mode, &self.moving, scope).await?;
            self.pace.has_looked(scope, begun, self.documents.now());
            for effect in effects {
                if let Effect::Save(moving) = effect {
                    self.moving = *moving;
                    self.save(change, |_| {}).await?;
                } else {
                    self.renew(change).await?;
                    self.site.move_replicas(effect).await?;
                }
            }
            self.moving = moving;
            if !self.moving.has_chosen() {
                self.hurries = hurries && self.pace.allows_haste();
                return Ok(round);
            }
        }
    }

    /// Whether kafka-node 0.3.0 could take the work over. A node that is down may return with it. It reads no job.
    async fn has_old_worker(&mut self, change: &Change) -> bool {
        let is_doubtful = |updated: &BTreeSet<String>| {
            change.job().is_none() && change.workers.iter().any(|it| it != self.node.as_str() && !updated.contains(it))
        };
        if is_doubtful(&self.updated) {
            let online = self.documents.online().await.unwrap_or_default();
            let updated = online.iter().filter(|it| !it.seen.is_older_than(&[0, 4]));
            self.updated.extend(updated.map(|it| it.node.to_string()));
        }
        is_doubtful(&self.updated)
    }

    /// A node that cannot even read the cluster never gets here, so another one takes over.
    async fn renew(&mut self, known: &Change) -> Result<(), String> {
        match self.beat.is_none_or(|(_, at)| self.documents.now() >= at + BEAT) {
            true => self.save(known, |_| {}).await,
            false => Ok(()),
        }
    }

    /// Writes as the worker, and then does `also`. Fails if another process has become the worker.
    async fn save(&mut self, known: &Change, also: impl Fn(&mut Change)) -> Result<(), String> {
        // The reply may be late, and the other nodes count from the write.
        let (beat, at) = (self.beat.map_or(known.beat, |(beat, _)| beat), self.documents.now());
        let work = |change: &mut Change| change.work(&self.node, beat, &self.moving).then(|| also(change)).is_some();
        edit(self.documents, known, work).await?;
        self.beat = Some((beat + 1, at));
        Ok(())
    }
}

/// Edits the stored change. Fails if that is no longer at the stage of `known`, or if `edit` returns `false`.
pub async fn edit(
    documents: &impl Documents,
    known: &Change,
    edit: impl Fn(&mut Change) -> bool,
) -> Result<(), String> {
    documents.edit(|doc: &ApplyDoc| doc.with_change(known, &edit)).await.map(drop).map_err(|error| error.to_string())
}
