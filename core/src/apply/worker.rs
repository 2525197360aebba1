//! Carries out the `tasks` of a node in a change. It writes the shared documents itself, and leaves every other effect
//! to a [`Site`]: `execute` in a cluster, or the model of the simulation.
//!
//! Effects: through `Documents` and the `Site`.

use crate::apply::report::NodeReport;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::safety::batches::{Batches, Together};
use crate::membership::moves::{Decision, Effect, Mode, Moving, RoundTiming, Scope};
use crate::membership::placement::Goal;
use crate::model::{BrokerId, Moment, NodeName, ObjectionCode, Role, RollVerb, WorkCommand, WorkTask};
use crate::workflow::worker::{Outcome, Turn, Worker};
use crate::workflow::{Documents, Round};

use super::document::{ApplyDoc, BEAT, Change, Duty, ROLL_REASON, Survey};
use super::stage::Stage;
use super::tasks::{Action, Task};

/// The node, and the cluster as the node reaches it.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Site {
    async fn examine(&mut self, question: &Survey) -> Result<NodeReport, String>;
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
    /// The `nodes` in the turns of a rolling restart.
    async fn order(&mut self, nodes: &[NodeName], first: Option<&str>, together: &Together) -> Batches;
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
    /// The brokers that leave, or have left.
    leaving: Vec<BrokerId>,
    /// `None` until this process has written as the worker.
    last_write: Option<LastWrite>,
    moving: Moving,
    /// The stage whose last round has left `moving`, which is then newer than the document.
    stage_of_moving: Option<String>,
    timing: RoundTiming,
    /// The last round of the moves wants the next one soon.
    hurries: bool,
    /// For the next rolling restart.
    turns: Batches,
}

#[derive(Clone, Copy)]
struct LastWrite {
    /// The document has this value until another process takes the work over.
    beat: u64,
    at: Moment,
}

/// What follows a task.
enum Next {
    Task,
    /// The task is not done, so the next round begins with the whole list again.
    Round {
        waits_for: Option<String>,
    },
    /// The task has changed a document, which gives this node another duty.
    Duty,
}

impl From<Round> for Next {
    fn from(round: Round) -> Next {
        match round {
            Round::Done => Next::Task,
            Round::Continues => Next::Round { waits_for: None },
            Round::Waits(reason) | Round::Outdated(reason) => Next::Round { waits_for: Some(reason) },
        }
    }
}

impl<D: Documents, S: Site> Worker for ApplyWorker<'_, D, S> {
    type Doc = ApplyDoc;

    async fn answer(&mut self, doc: &ApplyDoc) -> Result<NodeReport, String> {
        self.site.examine(doc.survey.as_ref().unwrap_or(&Survey::default())).await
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
        if self.was_replaced(change, &duty) {
            return Ok(Turn::Obsolete);
        }
        self.recall_moves(change);
        for task in (self.tasks)(change, &duty, roll, &self.leaving) {
            match self.execute(&task, change, roll, outcome).await? {
                Next::Task => {}
                Next::Round { waits_for } => return self.end_unfinished(change, &duty, waits_for).await,
                Next::Duty => break,
            }
        }
        Ok(Turn::Done)
    }
}

impl<'a, D: Documents, S: Site> ApplyWorker<'a, D, S> {
    pub fn new(documents: &'a D, site: S, tasks: TasksOfDuty, node: NodeName, leaving: Vec<BrokerId>) -> Self {
        ApplyWorker {
            documents,
            site,
            tasks,
            node,
            leaving,
            last_write: None,
            moving: Moving::default(),
            stage_of_moving: None,
            timing: RoundTiming::default(),
            hurries: false,
            turns: Batches::default(),
        }
    }

    /// Whether another process has written as the worker since this one has. That may be a later child of the same
    /// node, because a child can outlive a reload. A node's own part needs no worker.
    fn was_replaced(&self, change: &Change, duty: &Duty<'_>) -> bool {
        match duty {
            Duty::Own(_) => false,
            Duty::Work(_) | Duty::Halt(_) | Duty::FollowOperator => {
                self.last_write.is_some_and(|write| write.beat != change.beat)
            }
        }
    }

    /// Not every round writes the document, so this process may know more about the moves than it says. That holds only
    /// for the same stage, and only if the last round has ended without an error.
    fn recall_moves(&mut self, change: &Change) {
        if self.stage_of_moving.take() != Some(change.flow.roll_id()) {
            self.moving = change.moving.clone();
        }
    }

    /// Ends a round whose last task is not done.
    async fn end_unfinished(
        &mut self,
        change: &Change,
        duty: &Duty<'_>,
        waits_for: Option<String>,
    ) -> Result<Turn, String> {
        let obstacle = match duty {
            // An own part reloads the supervisor or restarts a JVM, and only a new child knows the result.
            Duty::Own(_) => return Ok(Turn::HandsOver(waits_for)),
            // These are inherited moves beside a stage. Only one obstacle is stored, and that of the stage matters more.
            Duty::Halt(_) if change.flow.state == RollState::Running => None,
            Duty::Halt(_) | Duty::Work(_) | Duty::FollowOperator => waits_for,
        };

        // The other nodes must see that the worker is alive. The first figures of the moves are written at once, because
        // an operator waits for them.
        if change.moving.progress.is_none() && self.moving.progress.is_some() {
            self.save(change, |_| {}).await?;
        } else {
            self.renew(change).await?;
        }
        self.stage_of_moving = Some(change.flow.roll_id());

        let hurries = std::mem::take(&mut self.hurries);
        Ok(if hurries && obstacle.is_none() { Turn::Hurries } else { Turn::Repeats(obstacle) })
    }

    async fn execute(
        &mut self,
        task: &Task,
        change: &Change,
        roll: Option<&RollDoc>,
        outcome: &mut Outcome,
    ) -> Result<Next, String> {
        match task {
            Task::Do(action) => return Ok(self.site.act(action, change, &mut self.moving, outcome).await?.into()),
            Task::Require(action) => return self.require(action, change, outcome).await,
            Task::Moves(goal, mode) => {
                let round = self.moves(change, goal, *mode).await?;
                let Round::Outdated(reason) = &round else { return Ok(round.into()) };
                // The next duty halts the moves.
                let node = self.node.clone();
                self.save(change, |stored| stored.stop(&node, ObjectionCode::StepFailed, reason)).await?;
                return Ok(Next::Duty);
            }
            // Whatever the result, the next task follows: it may be the repair that these moves need.
            Task::Tend(goal) => drop(self.moves(change, goal, Mode::Abort).await),
            Task::Renew => self.renew(change).await?,
            Task::Save => self.save(change, |_| {}).await?,
            Task::OrderNodes { nodes, first } => {
                let nodes: Vec<NodeName> = nodes.iter().map(NodeName::new).collect();
                let brokers = change.flow.stage().map(Stage::brokers_for_batches).unwrap_or_default();
                let together = Together { most: change.flow.together.unwrap_or(1), brokers };
                self.turns = self.site.order(&nodes, first.as_deref(), &together).await;
            }
            // If an operator has paused the change meanwhile, the next duty is to follow that.
            Task::BeginRoll(jvms) => return self.begin_roll(change, jvms).await.map(|()| Next::Duty),
            Task::OrderRoll => self.order_roll(change, roll).await?,
            Task::FollowRoll => {
                let follow = |stored: &mut Change| roll.iter().for_each(|roll| stored.flow.state = roll.state.clone());
                self.save(change, follow).await?;
            }
            // After a new order the moves have to halt again.
            Task::Rest => self.save(change, |stored| stored.rests = stored.flow.state == change.flow.state).await?,
            Task::Outdate(reason) => return self.stop(change, ObjectionCode::PlanOutdated, reason).await,
            Task::FinishPart => self.finish_part(change).await?,
            Task::Complete => {
                let documents = self.documents;
                self.save(change, |stored| stored.complete(&documents.wall_clock())).await?;
                outcome.lines.extend(change.flow.stage().map(|stage| format!("apply: completed the step \"{stage}\"")));
            }
        }
        Ok(Next::Task)
    }

    /// Stops the change unless `action` succeeds. No wait would help: an operator has to act, or to plan again.
    async fn require(&mut self, action: &Action, change: &Change, outcome: &mut Outcome) -> Result<Next, String> {
        let (code, reason) = match self.site.act(action, change, &mut self.moving, outcome).await? {
            Round::Done | Round::Continues => return Ok(Next::Task),
            Round::Waits(reason) => (ObjectionCode::StepFailed, reason),
            Round::Outdated(reason) => (ObjectionCode::PlanOutdated, reason),
        };
        self.stop(change, code, &reason).await
    }

    async fn stop(&self, change: &Change, code: ObjectionCode, reason: &str) -> Result<Next, String> {
        let stop = |stored: &mut Change| {
            stored.stop(&self.node, code, reason);
            true
        };
        edit(self.documents, change, stop).await.map(|()| Next::Duty)
    }

    async fn begin_roll(&self, change: &Change, jvms: &[(String, Vec<Role>)]) -> Result<(), String> {
        let flow = &change.flow;
        let jvms: Vec<_> = jvms.iter().map(|(node, roles)| (NodeName::new(node), roles.clone())).collect();
        let because = format!("{ROLL_REASON} {} of {}", flow.done + 1, flow.stages.len());
        let at = self.documents.wall_clock();
        let roll = RollDoc::plan(&flow.roll_id(), RollVerb::Restart, &flow.by, &because, &at, self.turns.order());
        let roll = roll.in_batches(&self.turns.batches);
        let pause_after_first = flow.pause_of_roll(WorkCommand::Apply);
        let roll = RollDoc { is_of_apply: Some(true), pause_after_first, ..roll.with_services(&jvms) };
        let roll = roll.pausing_after_broker(|node| {
            jvms.iter().any(|(name, roles)| name.as_str() == node && roles.contains(&Role::Kafka))
        });
        self.documents.edit_roll(|last| roll.begin_after(last)).await.map_err(|error| error.to_string())
    }

    /// Gives the rolling restart the state of the change. One that belongs to a replaced change is aborted, but only if
    /// it is still the one that was `seen`: a later one may belong to a later change.
    async fn order_roll(&self, change: &Change, seen: Option<&RollDoc>) -> Result<(), String> {
        let follow = |stored: Option<&RollDoc>| {
            let stored = stored.ok_or("there is no rolling restart")?;
            if seen.is_some_and(|seen| seen.id == stored.id) && change.replaces(Some(stored)) {
                stored.abort(&change.flow.by)
            } else {
                change.flow.follow_operator(Some(&change.flow.state), stored)
            }
        };
        self.documents.edit_roll(follow).await.map_err(|error| error.to_string())
    }

    async fn finish_part(&self, change: &Change) -> Result<(), String> {
        let finish = |stored: &mut Change| {
            // After a repetition has begun, the part must be done again.
            if stored.parts.repeated == change.parts.repeated {
                stored.finish_part(&self.node, &self.documents.wall_clock());
            }
            true
        };
        edit(self.documents, change, finish).await
    }

    /// One round of the moves. If that only chooses moves, the next one follows at once, and stores them.
    async fn moves(&mut self, change: &Change, goal: &Goal, mode: Mode) -> Result<Round, String> {
        loop {
            let Decision { effects, moving, round, hurries } = self.decide_round(change, goal, mode).await?;
            for effect in effects {
                self.perform(change, effect).await?;
            }
            // This state holds only after all effects have succeeded.
            self.moving = moving;
            if !self.moving.has_chosen() {
                self.hurries = hurries && self.timing.allows_haste();
                return Ok(round);
            }
        }
    }

    async fn decide_round(&mut self, change: &Change, goal: &Goal, mode: Mode) -> Result<Decision, String> {
        let begun = self.documents.now();
        let scope = self.timing.scope(begun, self.last_write.map(|write| write.at), mode, &self.moving);
        self.moving.memory.is_inherited = change.has_inherited_moves() && !change.flow.is_over(None);
        let decision = self.site.look(goal, change.throttle, mode, &self.moving, scope).await?;
        self.timing.has_looked(scope, begun, self.documents.now());
        Ok(decision)
    }

    /// Before each effect on the cluster, this process proves that it still is the worker.
    async fn perform(&mut self, change: &Change, effect: Effect) -> Result<(), String> {
        if let Effect::Save(moving) = effect {
            self.moving = *moving;
            return self.save(change, |_| {}).await;
        }
        self.renew(change).await?;
        self.site.move_replicas(effect).await
    }

    /// Writes as the worker if the last write is old. A node that cannot even read the cluster never gets here, so
    /// another one takes over.
    async fn renew(&mut self, known: &Change) -> Result<(), String> {
        if self.last_write.is_some_and(|write| self.documents.now() < write.at + BEAT) {
            return Ok(());
        }
        self.save(known, |_| {}).await
    }

    /// Writes as the worker, and then does `also`. Fails if another process has become the worker.
    async fn save(&mut self, known: &Change, also: impl Fn(&mut Change)) -> Result<(), String> {
        let beat = self.last_write.map_or(known.beat, |write| write.beat);
        // The reply may be late, and the other nodes count from the write.
        let at = self.documents.now();
        let work = |stored: &mut Change| {
            let is_worker = stored.work(&self.node, beat, &self.moving);
            if is_worker {
                also(stored);
            }
            is_worker
        };
        edit(self.documents, known, work).await?;
        self.last_write = Some(LastWrite { beat: beat + 1, at });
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
