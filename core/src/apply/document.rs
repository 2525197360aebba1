//! The shared document of `kafka-node apply`: its question to the nodes, how far the change is, and which node does
//! what next.
//!
//! # Invariants
//! - One process at a time works for the cluster. It may write only while `beat` has the value that it wrote last, and
//!   it writes before each effect that must be undone later.
//! - The work of an aborted change goes on until the cluster has none of its throttles, also beside the next change.

use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::apply::report::NodeReport;
use crate::cluster::documents::json::{self, ParseError, check_name};
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::procedure::Procedure;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::{OperatorOrder, Workflow};
use crate::membership::moves::{DEFAULT_THROTTLE, Memory, Mode, Moving};
use crate::membership::placement::Job;
use crate::model::documents::APPLY;
use crate::model::{
    BrokerId, ChangeSeen, NodeName, Objection, ObjectionCode, StoppedWork, WorkCommand, WorkKind, WorkTask,
};
use crate::report::progress::{State, WorkProgress};
use crate::workflow::{LongWork, Question};

use super::securing::stages::way_back;
use super::stage::{Stage, named};

/// The worker writes the document at least this often. Each write is read by all nodes.
pub const BEAT: Duration = Duration::from_secs(20);
/// Another node takes the work over after three missing writes, and each further node a little later.
const TAKEOVER_SECONDS: u64 = 3 * BEAT.as_secs();
const RANK_SECONDS: u64 = 10;
/// How often ZooKeeper's servers restart together for one stage before an operator has to look.
const MOST_RESTARTS: u32 = 3;
pub const CONTINUED: &str = "another node or command has continued the change meanwhile";
/// The beginning of the reason why a change has stopped that a new plan can complete.
pub const OUTDATED: &str = "the plan is outdated, so run kafka-node apply again";
pub const EDITED: &str =
    "the plan is outdated, so run kafka-node apply again: this node's files have been edited since";
/// The beginning of the reason of each rolling restart that is a stage.
pub(super) const ROLL_REASON: &str = "apply, step";
/// The format version of a document whose job has work left, or whose change secures the cluster.
const JOB_FORMAT: u64 = 2;
/// That of an unfinished change with a planned pause.
const PAUSE_FORMAT: u64 = 3;
/// That of an unfinished job that evens out disks, or change with settings that need no restart.
const LATEST_FORMAT: u64 = 4;
/// The end of the id of a change that undoes an aborted one.
const BACK: &str = "-back";
const WHAT: &str = "the plan of apply";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplyDoc {
    /// The question to all nodes what differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survey: Option<Survey>,
    /// The last change, finished or not.
    pub change: Option<Change>,
    /// New brokers that an operator wants to stay empty.
    pub left_empty: Vec<BrokerId>,
    /// Nodes that were removed, and whose entry the configuration still has.
    pub left: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    pub id: String,
    /// An operator has agreed that each node whose files have this fingerprint sets itself up. The reports then have
    /// only `setup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sets_up: Option<String>,
    /// The command will refuse an edit that deletes records, or ask for it. Each node notes that it has such an edit, so
    /// that no start of its service loads it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses_deletions: bool,
    #[serde(serialize_with = "without_defaults")]
    pub reports: Vec<NodeReport>,
}

/// Leaves out the fields that every reader fills in, because each answer writes all earlier ones again.
fn without_defaults<S: Serializer>(reports: &[NodeReport], serializer: S) -> Result<S::Ok, S::Error> {
    let fields = |report: &NodeReport| serde_json::to_value(report).unwrap_or_default();
    let defaults = fields(&NodeReport::default());
    serializer.collect_seq(reports.iter().map(fields).map(|mut report| {
        if let Some(fields) = report.as_object_mut() {
            fields.retain(|name, value| defaults.get(name) != Some(&*value));
        }
        report
    }))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    #[serde(flatten)]
    pub flow: Workflow<Stage>,
    /// Of the configuration that the change leads to.
    pub fingerprint: String,
    /// In bytes a second, for each broker.
    pub throttle: u64,
    /// The nodes that stay. The first one is the worker, and the others take over in this order.
    pub workers: Vec<String>,
    /// Counts the writes of workers.
    pub beat: u64,
    pub moving: Moving,
    /// The change is paused, and no replica moves any more.
    pub rests: bool,
    pub parts: Parts,
}

/// How far the nodes are with their own parts of the next stage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parts {
    pub done: Vec<String>,
    /// The nodes that wait to restart ZooKeeper together, or have done so.
    pub ready: Vec<String>,
    /// How often such a restart had to be repeated.
    pub repeated: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watched: Option<Watched>,
}

/// The run of the first broker with temporary settings. Only kafka-node 0.8.0 judges it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    run: String,
    was_in_sync: bool,
}

/// What a node does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Duty<'a> {
    /// Its own part of this stage. In `Remove`, that of the node that leaves.
    Own(&'a Stage),
    /// This stage, for the cluster.
    Work(&'a Stage),
    /// Ends the moves after a pause or an abort, or those of a change that was replaced.
    Halt(Mode),
    /// Gives the change and its rolling restart the same state, after an operator has changed only one of them, or has
    /// replaced the change.
    FollowOperator,
}

impl Procedure for ApplyDoc {
    const PATH: &str = APPLY;
    type Seen = ChangeSeen;

    fn parse(bytes: &[u8]) -> Result<ApplyDoc, ParseError> {
        let doc: ApplyDoc =
            if bytes.is_empty() { ApplyDoc::default() } else { json::parse_up_to(LATEST_FORMAT, bytes, WHAT)? };
        doc.change.iter().try_for_each(|change| check_name(&change.flow.id, "id", WHAT))?;
        Ok(doc)
    }

    fn render(&self) -> String {
        let secures = |change: &Change| change.flow.stages.iter().any(Stage::is_of_securing);
        let adjusts =
            |change: &Change| change.flow.stages.iter().any(|it| matches!(it, Stage::Reload { adjusts: Some(_), .. }));
        match &self.change {
            Some(it) if it.evens_out_disks() && it.is_active(None) => json::render_as(LATEST_FORMAT, self),
            Some(it) if adjusts(it) && !it.flow.is_over(None) => json::render_as(LATEST_FORMAT, self),
            Some(it) if it.flow.pause_after_first.is_some() && !it.flow.is_over(None) => {
                json::render_as(PAUSE_FORMAT, self)
            }
            Some(it) if it.job().is_some() && it.is_active(None) || secures(it) => json::render_as(JOB_FORMAT, self),
            Some(_) | None => json::render(self),
        }
    }

    fn as_finished(&self) -> Option<ApplyDoc> {
        let sets_up = self.survey.as_ref().is_some_and(|survey| survey.sets_up.is_some());
        let has_work = self.change.as_ref().is_some_and(|change| change.is_active(None));
        let mut doc = (!sets_up && !has_work).then(|| self.without_question())?;
        // The next change would continue these moves.
        if let Some(change) = &mut doc.change {
            change.throttle = DEFAULT_THROTTLE;
            if change.has_moves_left() {
                for stage in &mut change.flow.stages {
                    if let Stage::Move { goal } = stage {
                        goal.fill.clear();
                    }
                }
            }
        }
        Some(doc)
    }

    fn next_roll(&self) -> Option<String> {
        self.flow().filter(|flow| !flow.is_over(None)).map(Workflow::roll_id)
    }

    fn seen_by(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<ChangeSeen> {
        let task = |work, id, after_seconds| WorkTask { work, id, after_seconds };
        let question = self.question_to(node).map(|survey| task(WorkKind::Check, survey.id.clone(), 0));
        let Some(change) = self.change.as_ref().filter(|change| change.is_active(roll)) else {
            return question.map(|task| ChangeSeen { task: Some(task), ..ChangeSeen::default() });
        };
        // A new id lets the time to wait begin again.
        let work = change
            .duty(node, roll)
            .map(|(_, wait)| task(WorkKind::Begin, format!("{}.{}", change.flow.roll_id(), change.beat), wait));
        let stage = change.flow.stage().map_or("restore the settings of the moves".to_owned(), Stage::to_string);
        Some(ChangeSeen {
            stages: change.flow.stages.len(),
            done: change.flow.done,
            status: format!("{stage}: {}", change.flow.current_state(roll)),
            moves: change.moving.progress.clone().filter(|_| matches!(change.flow.stage(), Some(Stage::Move { .. }))),
            task: question.or(change.flow.admission()).or(work),
        })
    }

    fn stopped(&self, roll: Option<&RollDoc>) -> Option<StoppedWork> {
        self.flow()?.current_state(roll).as_stopped(WorkCommand::Apply)
    }

    fn is_complete(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.flow.state == RollState::Done)
    }

    /// A stage whose rolling restart was reset begins again, which does no harm.
    fn abortable_roll(&self) -> Option<String> {
        None
    }
}

impl LongWork for ApplyDoc {
    const COMMAND: &str = "apply";
    const IN_PROGRESS: (ObjectionCode, &str) = (
        ObjectionCode::ChangeInProgress,
        "a change is in progress: to see it, run kafka-node apply status; to end it, kafka-node apply abort",
    );
    type Stage = Stage;
    type Answer = NodeReport;

    fn flow(&self) -> Option<&Workflow<Stage>> {
        self.change.as_ref().map(|change| &change.flow)
    }

    fn flow_mut(&mut self) -> Option<&mut Workflow<Stage>> {
        self.change.as_mut().map(|change| &mut change.flow)
    }

    fn task(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<WorkTask> {
        self.seen_by(node, roll)?.task
    }

    fn question(&self) -> Option<Question<'_, NodeReport>> {
        self.survey.as_ref().map(|survey| Question { id: &survey.id, subject: String::new(), answers: &survey.reports })
    }

    fn with_answer(&self, id: &str, report: &NodeReport) -> ApplyDoc {
        let mut doc = self.clone();
        if let Some(survey) = doc.survey.as_mut().filter(|survey| survey.id == id) {
            survey.reports.retain(|other| other.node != report.node);
            survey.reports.push(report.clone());
        }
        doc
    }

    fn without_question(&self) -> ApplyDoc {
        ApplyDoc { survey: None, ..self.clone() }
    }
}

impl ApplyDoc {
    /// The survey, unless `node` has answered it.
    fn question_to(&self, node: &NodeName) -> Option<&Survey> {
        self.survey.as_ref().filter(|survey| survey.reports.iter().all(|report| report.node != node.as_str()))
    }

    /// Whether both have the same change, at the same stage and in the same state.
    pub fn has_same_change(&self, other: &ApplyDoc) -> bool {
        let [one, other] = [self, other].map(|doc| doc.flow().map(|flow| (flow.roll_id(), &flow.state)));
        one == other
    }

    /// Why a node whose files have this `fingerprint` must not begin its step in `roll`, the stage of a change:
    /// the plan is outdated.
    pub fn refusal_of_step(&self, roll: &RollDoc, fingerprint: &str) -> Option<String> {
        let is_planned = |change: &Change| change.flow.roll_id() == roll.id && change.fingerprint == fingerprint;
        (!self.change.as_ref().is_none_or(is_planned)).then(|| EDITED.to_owned())
    }

    /// Whether `roll` is a stage of any change.
    pub fn is_own(roll: &RollDoc) -> bool {
        // In a roll that kafka-node 0.4.0 has stored, only the words say so.
        roll.is_of_apply.unwrap_or_else(|| roll.because.starts_with("apply, step"))
    }

    /// The document after `edit` of its change. Fails if that is no longer the change and the stage of `known`.
    pub fn with_change(&self, known: &Change, edit: impl FnOnce(&mut Change) -> bool) -> Result<ApplyDoc, String> {
        let mut doc = self.clone();
        let change = doc.change.as_mut().filter(|change| change.flow.roll_id() == known.flow.roll_id());
        let Some(change) = change.and_then(|change| edit(change).then_some(change)) else {
            return Err(CONTINUED.to_owned());
        };
        if let (Some(Stage::Remove { node, .. }), true) = (known.flow.stage(), change.flow.done > known.flow.done) {
            doc.left.push(node.clone());
        }
        Ok(doc)
    }

    /// The document after an operator's order, with a new `throttle` if there is one. An abort replaces a change that
    /// has begun to secure the cluster by its way back.
    pub fn ordered(
        &self,
        order: OperatorOrder,
        throttle: Option<u64>,
        roll: Option<&RollDoc>,
        by: &str,
        now: &str,
    ) -> Result<ApplyDoc, Objection> {
        let mut doc = self.clone();
        let change = doc.change.as_mut().filter(|change| !change.flow.is_over(roll));
        let change = change.ok_or_else(|| ObjectionCode::NothingInProgress.because("no change is in progress"))?;
        // A new throttle alone is no reason to refuse.
        if throttle.is_none() {
            order
                .check_roll(&change.flow, roll, by)
                .map_err(|reason| ObjectionCode::OrderImpossible.because(reason))?;
        }
        if order == (OperatorOrder::Resume { agrees: false }) && change.awaits_clients() {
            return Err(ObjectionCode::AgreementMissing.because(
                "the next steps close the old ports: see kafka-node apply status, and resume without --throttle",
            ));
        }
        // A tool may give the order on every node.
        if order == OperatorOrder::Abort
            && change.is_way_back()
            && *change.flow.current_state(roll) == RollState::Running
        {
            return Ok(doc);
        }
        let back = way_back(&change.flow);
        if order == OperatorOrder::Abort && !back.is_empty() {
            let aborted = std::mem::replace(&mut change.flow, Workflow::new(back));
            change.flow.start(&(aborted.id + BACK), by, now);
            (change.parts, change.beat) = (Parts::default(), change.beat + 1);
            return Ok(doc);
        }
        if let RollState::Stopped { .. } = change.flow.state {
            change.parts = Parts::default();
        }
        (change.flow.state, change.rests) = (order.state(by), false);
        change.throttle = throttle.unwrap_or(change.throttle);
        Ok(doc)
    }
}

impl Change {
    /// The job, if an operator has requested this change. It then has no other stages.
    pub fn job(&self) -> Option<&Job> {
        if let Some(Stage::Move { goal }) = self.flow.stages.first() { goal.job.as_ref() } else { None }
    }

    pub(super) fn has_moves_left(&self) -> bool {
        self.flow.stages.iter().skip(self.flow.done).any(|stage| matches!(stage, Stage::Move { .. }))
    }

    fn evens_out_disks(&self) -> bool {
        self.flow.stages.iter().any(|stage| matches!(stage, Stage::Move { goal } if !goal.disks.is_empty()))
    }

    fn title(&self) -> &'static str {
        match self.job() {
            Some(_) => "job",
            None if self.is_way_back() => "way back to the open cluster",
            None => "change of the configuration",
        }
    }

    /// Why the change is not done although all its stages are: a node that stays has gone back to its former settings.
    pub fn rollback(&self, online: &[OnlineNode]) -> Option<String> {
        let staying = online.iter().filter(|it| self.job().is_none() && self.workers.contains(&it.node.to_string()));
        staying.flat_map(|it| it.facts.gone_back().map(|text| format!("{}: {text}", it.node))).next()
    }

    pub fn is_way_back(&self) -> bool {
        self.flow.id.ends_with(BACK)
    }

    /// Whether the operator has to agree that the old ports are closed.
    pub fn awaits_clients(&self) -> bool {
        matches!(self.flow.stage(), Some(Stage::AwaitClients { .. }))
            && matches!(self.flow.state, RollState::Paused { .. } | RollState::Stopped { .. })
    }

    /// Whether it is not over, or has left something to undo.
    pub fn is_active(&self, roll: Option<&RollDoc>) -> bool {
        !self.flow.is_over(None) || !self.moving.is_clean() || self.flow.is_disobeyed(roll) || self.replaces(roll)
    }

    /// Whether `roll` is the unfinished rolling restart of an earlier change.
    pub fn replaces(&self, roll: Option<&RollDoc>) -> bool {
        roll.is_some_and(|roll| !roll.is_over() && ApplyDoc::is_own(roll) && self.flow.own_roll(Some(roll)).is_none())
    }

    /// Stops the change, unless an operator has paused or aborted it.
    pub fn stop(&mut self, node: &NodeName, code: ObjectionCode, reason: &str) {
        if self.flow.state == RollState::Running {
            self.flow.state = RollState::stopped(node, code, reason);
        }
    }

    /// What `node` has to do, and for how many seconds the document must not have changed before.
    pub fn duty(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<(Duty<'_>, u64)> {
        let (flow, name) = (&self.flow, node.to_string());
        let is_due = flow.state == RollState::Running && flow.roll_in_progress(roll).is_none();
        let has_part = |stage: &Stage| match stage {
            Stage::Remove { node, .. } => *node == name,
            _ => stage.own_parts().contains(&name) && !self.parts.done.contains(&name),
        };
        let duty = match (&flow.state, flow.stage()) {
            _ if flow.admission().is_some() => return None,
            _ if self.replaces(roll) => Duty::FollowOperator,
            _ if flow.is_disobeyed(roll) || flow.is_over(roll) != flow.is_over(None) => Duty::FollowOperator,
            _ if flow.is_over(roll) && !self.moving.is_clean() => Duty::Halt(Mode::Abort),
            (RollState::Paused { .. } | RollState::Stopped { .. }, Some(stage))
                if stage.moves_replicas() && !self.rests =>
            {
                Duty::Halt(Mode::Pause)
            }
            (_, Some(stage)) if is_due && has_part(stage) => return Some((Duty::Own(stage), 0)),
            (_, Some(stage)) if is_due && stage.own_parts().is_empty() => Duty::Work(stage),
            _ if self.has_inherited_moves() => Duty::Halt(Mode::Abort),
            _ => return None,
        };
        let rank = self.workers.iter().position(|worker| *worker == name)? as u64;
        Some((duty, if rank == 0 { 0 } else { TAKEOVER_SECONDS + (rank - 1) * RANK_SECONDS }))
    }

    /// Whether the change that this one has replaced has left moves, which the next stage does not continue.
    pub(super) fn has_inherited_moves(&self) -> bool {
        self.moving.has_batch_or_throttle() && !self.flow.stage().is_some_and(Stage::moves_replicas)
    }

    /// Makes `node` the worker and stores `moving`, unless a worker has written since the document had this `beat`.
    pub fn work(&mut self, node: &NodeName, beat: u64, moving: &Moving) -> bool {
        let rank = self.workers.iter().position(|worker| worker == node.as_str()).filter(|_| self.beat == beat);
        let Some(rank) = rank else { return false };
        self.workers.rotate_left(rank);
        (self.beat, self.moving) = (beat + 1, Moving { memory: Memory::default(), ..moving.clone() });
        true
    }

    /// Completes the next stage. A change that was aborted meanwhile stays so.
    pub fn complete(&mut self, at: &str) {
        let aborted = Some(self.flow.state.clone()).filter(|state| matches!(state, RollState::Aborted { .. }));
        self.flow.advance(at);
        self.flow.state = aborted.unwrap_or(match (&self.flow.state, self.flow.stage()) {
            (RollState::Running, Some(Stage::AwaitClients { .. })) => OperatorOrder::Pause.state("kafka-node"),
            // Automation must not secure the cluster again.
            (RollState::Done, _) if self.is_way_back() => OperatorOrder::Abort.state(&self.flow.by),
            (state, _) => state.clone(),
        });
        (self.parts, self.moving.progress) = (Parts::default(), None);
    }

    /// Records that `node` has done its own part. The last node completes the stage.
    pub fn finish_part(&mut self, node: &NodeName, at: &str) {
        self.parts.done.push(node.to_string());
        if self.missing_parts().is_empty() {
            self.complete(at);
        }
    }

    /// The servers have to restart together again, because that of `node` has this `problem`.
    pub fn repeat_parts(&mut self, node: &NodeName, problem: &str) {
        self.parts = Parts { repeated: self.parts.repeated + 1, ..Parts::default() };
        if self.parts.repeated >= MOST_RESTARTS {
            self.stop(node, ObjectionCode::StepFailed, problem);
        }
    }

    fn missing_parts(&self) -> Vec<String> {
        let all = self.flow.stage().map_or(&[][..], Stage::own_parts);
        all.iter().filter(|node| !self.parts.done.contains(node)).cloned().collect()
    }

    /// What the next stage does or waits for, if there is something to say.
    fn detail(&self) -> Option<String> {
        let (missing, worker) = (self.missing_parts(), self.workers.first());
        match &self.moving.progress {
            _ if self.awaits_clients() => Some("waiting for kafka-node apply resume".to_owned()),
            _ if self.flow.state != RollState::Running && self.moving.progress.is_none() => None,
            Some(progress) => Some(progress.to_string()),
            None if missing.is_empty() => worker.map(|worker| format!("waiting for {worker}")),
            None => Some(format!("waiting for {}", named(&missing))),
        }
    }

    /// A summary and each stage. `now` is RFC 3339 in UTC and is used to show ages.
    pub fn lines(&self, roll: Option<&RollDoc>, now: &str) -> Vec<String> {
        let mut lines = self.flow.stage_lines(self.title(), self.detail(), roll, now);
        if self.flow.is_over(roll) && !self.moving.is_clean() {
            let reason = self.flow.obstacle.iter().map(|it| format!(": {}", it.reason)).collect::<String>();
            lines.push(format!("the throttles of its moves have not been removed yet{reason}"));
        }
        if let (RollState::Paused { .. }, Some(obstacle), false) = (&self.flow.state, &self.flow.obstacle, self.rests)
            && !self.moving.is_clean()
        {
            lines.push(format!("the moves have not paused yet: {}", obstacle.reason));
        }
        // Kafka pauses the cleaning of a log for such a move, and resumes it only if the move completes.
        if let (RollState::Aborted { .. }, Some(Stage::Move { goal })) =
            (self.flow.current_state(roll), self.flow.stage())
            && !goal.directories.is_empty()
        {
            lines.push(
                "after a cancelled move between disks, Kafka deletes no old records of that partition until its broker \
                 restarts: apply the change again, or run kafka-node roll restart"
                    .to_owned(),
            );
        }
        lines
    }

    pub fn progress(&self, roll: Option<&RollDoc>, online: Option<&[OnlineNode]>, now: &str) -> WorkProgress {
        let usual = (State::Running, self.detail().unwrap_or_default());
        WorkProgress {
            title: self.title().to_owned(),
            ..WorkProgress::of_workflow(&self.flow, usual, roll, online, now)
        }
    }
}
