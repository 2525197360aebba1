//! What all long work in stages has in common, such as an upgrade or the change of `kafka-node apply`: how far it is,
//! what it waits for, and what an operator can order. A stage may be carried out by a rolling restart, which then has
//! the state of the work.
//!
//! Absent on purpose: what a stage does, and which node does it.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::model::{NodeName, WorkCommand, WorkKind, WorkTask};

use super::roll::{RollDoc, RollState, with_age};

/// How much of an error is stored.
const REASON_CHARS: usize = 450;
/// The command that has stored tentative work needs at most three requests to admit it.
const ADMISSION_SECONDS: u64 = 30;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workflow<S> {
    pub id: String,
    /// The person who started the work, and on which machine.
    pub by: String,
    /// The start time, as RFC 3339 in UTC. Only shown to people, like all times in this document.
    pub since: String,
    /// Stopped only if a stage could not be completed; the rolling restart of a stage has a state of its own.
    pub state: RollState,
    pub stages: Vec<S>,
    /// How many stages are complete.
    pub done: usize,
    /// When the last stage was complete.
    pub at: String,
    /// When each stage was complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub completed: Vec<String>,
    /// Why the next stage does not advance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
    /// No stage may begin, because other work may have begun at the same time (`workflow::exclusion`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tentative: bool,
    /// The index of the stage whose rolling restart waits for a person after its first node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_after_first: Option<usize>,
    /// How many brokers may restart together; `None` for one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub together: Option<usize>,
}

/// The error of a task that a node repeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    pub node: String,
    pub reason: String,
    /// When the task first failed.
    pub since: String,
}

impl<S> Workflow<S> {
    /// Work that has not been started.
    pub fn new(stages: Vec<S>) -> Workflow<S> {
        let state = if stages.is_empty() { RollState::Done } else { RollState::Running };
        let (id, by, since, at) = Default::default();
        Workflow {
            id,
            by,
            since,
            state,
            stages,
            done: 0,
            at,
            completed: Vec::new(),
            obstacle: None,
            is_tentative: false,
            pause_after_first: None,
            together: None,
        }
    }

    pub fn start(&mut self, id: &str, by: &str, at: &str) {
        (self.id, self.by, self.since, self.at) = (id.to_owned(), by.to_owned(), at.to_owned(), at.to_owned());
    }

    /// The only task of each node while the work is tentative: to decide that in place of a command that has died.
    pub fn admission(&self) -> Option<WorkTask> {
        let task = WorkTask { work: WorkKind::Begin, id: self.id.clone(), after_seconds: ADMISSION_SECONDS };
        (self.is_tentative && !self.is_over(None)).then_some(task)
    }

    /// The first stage that is not complete.
    pub fn stage(&self) -> Option<&S> {
        self.stages.get(self.done)
    }

    /// Completes that stage.
    pub fn advance(&mut self, at: &str) {
        self.completed.resize(self.done.min(self.stages.len()), String::new());
        self.completed.push(at.to_owned());
        (self.done, self.at, self.obstacle) = (self.done + 1, at.to_owned(), None);
        if self.done >= self.stages.len() {
            self.state = RollState::Done;
        }
    }

    /// Identifies the next stage, and the rolling restart that carries it out.
    pub fn roll_id(&self) -> String {
        format!("{}.{}", self.id, self.done + 1)
    }

    /// [`RollDoc::pause_after_first`] for the next stage of this `work`.
    pub(crate) fn pause_of_roll(&self, work: WorkCommand) -> Option<WorkCommand> {
        (self.pause_after_first == Some(self.done)).then_some(work)
    }

    /// Whether the work has a planned pause that no operator has resumed or aborted yet.
    pub fn has_pause_left(&self, roll: Option<&RollDoc>) -> bool {
        let is_left = match self.own_roll(roll) {
            Some(roll) if self.pause_after_first == Some(self.done) => roll.pause_after_first.is_some(),
            Some(_) | None => self.pause_after_first >= Some(self.done),
        };
        is_left && !self.is_over(roll)
    }

    pub fn own_roll<'a>(&self, roll: Option<&'a RollDoc>) -> Option<&'a RollDoc> {
        roll.filter(|roll| roll.id == self.roll_id())
    }

    /// `roll`, if it carries out the next stage and is not over.
    pub fn roll_in_progress<'a>(&self, roll: Option<&'a RollDoc>) -> Option<&'a RollDoc> {
        self.own_roll(roll).filter(|roll| !roll.is_over())
    }

    /// The state of the work; while a stage restarts nodes, that of its rolling restart.
    pub fn current_state<'a>(&'a self, roll: Option<&'a RollDoc>) -> &'a RollState {
        let own = self.own_roll(roll).map(|roll| &roll.state);
        own.filter(|state| **state != RollState::Done && self.state == RollState::Running).unwrap_or(&self.state)
    }

    /// An operator has paused or aborted the work, but not its rolling restart: the node that began it at that moment
    /// has crashed, or the command has.
    pub fn is_disobeyed(&self, roll: Option<&RollDoc>) -> bool {
        self.roll_in_progress(roll).is_some_and(|roll| match self.state {
            RollState::Paused { .. } => roll.state == RollState::Running,
            RollState::Aborted { .. } => true,
            RollState::Running | RollState::Stopped { .. } | RollState::Done => false,
        })
    }

    /// Whether other work may replace this.
    pub fn is_over(&self, roll: Option<&RollDoc>) -> bool {
        let aborted = self.own_roll(roll).is_some_and(|roll| matches!(roll.state, RollState::Aborted { .. }));
        aborted || matches!(self.state, RollState::Done | RollState::Aborted { .. })
    }

    /// The rolling restart of the next stage, in the state that an operator has given to this work since. `stored` is
    /// `None` if the work was replaced.
    pub fn follow_operator(&self, stored: Option<&RollState>, roll: &RollDoc) -> Result<RollDoc, String> {
        match stored {
            _ if self.roll_in_progress(Some(roll)).is_none() => Ok(roll.clone()),
            Some(RollState::Aborted { by }) => roll.abort(by),
            _ if roll.state != RollState::Running => Ok(roll.clone()),
            Some(RollState::Running) => Ok(roll.clone()),
            Some(RollState::Paused { by }) => roll.pause(by),
            Some(_) | None => roll.abort(&self.by),
        }
    }

    /// Records how a task of `node` has ended. The first node that has reported an error keeps the word, so that nodes
    /// do not take turns. `is_for_all`: any node can do the task, so the success of one ends the error of another.
    pub fn report(&mut self, node: &NodeName, error: Option<&str>, is_for_all: bool, at: &str) {
        let before = self.obstacle.as_ref();
        if before.is_none_or(|before| before.node == node.as_str()) || (is_for_all && error.is_none()) {
            let since = before.map_or(at, |before| &before.since).to_owned();
            // What the store would cut off or replace would look like a change each time.
            let reason = error.map(|error| error.replace(char::is_control, " ").chars().take(REASON_CHARS).collect());
            self.obstacle = reason.map(|reason| Obstacle { node: node.to_string(), reason, since });
        }
    }
}

/// What `--pause-after-first` means for a plan.
pub struct PlannedPause {
    /// For [`Workflow::pause_after_first`].
    pub stage: Option<usize>,
    pub note: String,
}

/// `restarts` has the number of nodes in the rolling restart of each stage. The end of the work needs no pause.
pub fn plan_pause(work: WorkCommand, restarts: &[usize]) -> PlannedPause {
    let none =
        |reason| PlannedPause { stage: None, note: format!("--pause-after-first has no effect, because {reason}") };
    match restarts.iter().position(|nodes| *nodes > 0) {
        None => none("no step restarts one node after the other"),
        Some(stage) if restarts.get(stage..) == Some(&[1]) => none("nothing follows the first node"),
        Some(stage) => {
            let what = if restarts.len() > 1 { format!("step {}", stage + 1) } else { work.noun().to_owned() };
            let note = format!("{what} pauses after its first node, until you run kafka-node {work} resume");
            PlannedPause { stage: Some(stage), note }
        }
    }
}

impl<S: Display> Workflow<S> {
    /// A summary and each stage, as lines of text. `detail` is what the next stage does or waits for, apart from a
    /// rolling restart. `now` is RFC 3339 in UTC and is used to show ages.
    pub fn stage_lines(&self, title: &str, detail: Option<String>, roll: Option<&RollDoc>, now: &str) -> Vec<String> {
        let (own, state) = (self.own_roll(roll), self.current_state(roll));
        let mut lines = vec![format!("{title}, started by {} at {}: {state}", self.by, with_age(&self.since, now))];
        lines.extend(self.stages.iter().enumerate().map(|(number, stage)| {
            let progress = match (own, &detail) {
                _ if number < self.done => "done".to_owned(),
                _ if number > self.done => "not started".to_owned(),
                (Some(roll), _) => format!("{} of {} done{}", roll.done(), roll.steps.len(), roll.pause_remark()),
                (None, _) if self.is_over(roll) => "not completed".to_owned(),
                (None, Some(detail)) => detail.clone(),
                (None, None) => if self.obstacle.is_some() { "waiting" } else { "begins now" }.to_owned(),
            };
            format!("{}. {stage}: {progress}", number + 1)
        }));
        // While nodes restart, no node has a task that could fail.
        let is_current = *state == RollState::Running && self.roll_in_progress(roll).is_none();
        lines.extend(self.obstacle.iter().filter(|_| is_current).map(|Obstacle { node, reason, since }| {
            format!("waiting since {}, as {node} reports: {reason}", with_age(since, now))
        }));
        lines
    }
}

/// What an operator can order. The work is changed first, and then its rolling restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorOrder {
    Pause,
    /// `agrees`: the operator agrees to the step without a way back, if the work waits for that.
    Resume {
        agrees: bool,
    },
    Abort,
}

impl OperatorOrder {
    /// The subcommand that gives it.
    pub fn verb(self) -> &'static str {
        match self {
            OperatorOrder::Pause => "pause",
            OperatorOrder::Resume { .. } => "resume",
            OperatorOrder::Abort => "abort",
        }
    }

    /// Work can be paused and ended without the key, and whoever has written it.
    pub fn needs_signature(self) -> bool {
        matches!(self, OperatorOrder::Resume { .. })
    }

    /// The state of the work after the order.
    pub fn state(self, by: &str) -> RollState {
        match self {
            OperatorOrder::Pause => RollState::Paused { by: by.to_owned() },
            OperatorOrder::Resume { .. } => RollState::Running,
            OperatorOrder::Abort => RollState::Aborted { by: by.to_owned() },
        }
    }

    /// Fails if the rolling restart of the next stage does not allow the order.
    pub fn check_roll<S>(self, work: &Workflow<S>, roll: Option<&RollDoc>, by: &str) -> Result<(), String> {
        work.roll_in_progress(roll).map_or(Ok(()), |roll| self.on_roll(roll, by).map(drop))
    }

    /// The rolling restart after the order. The node that has begun it may have made the same change already.
    pub fn change_roll<S>(self, work: &Workflow<S>, roll: &RollDoc, by: &str) -> RollDoc {
        work.roll_in_progress(Some(roll)).and_then(|roll| self.on_roll(roll, by).ok()).unwrap_or_else(|| roll.clone())
    }

    fn on_roll(self, roll: &RollDoc, by: &str) -> Result<RollDoc, String> {
        match self {
            OperatorOrder::Pause => roll.pause(by),
            OperatorOrder::Resume { .. } => roll.resume(),
            OperatorOrder::Abort => roll.abort(by),
        }
    }
}
