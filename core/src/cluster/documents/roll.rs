//! A rolling restart ("roll"): the JSON document that all nodes share, with the order of the nodes and their progress,
//! and the rules for changing it. A "step" is the restart, reboot or reload of one node.
//!
//! Every supervisor reads the document, performs its own step when its turn comes, and records only its own result. The
//! turn of a node comes when all nodes before its batch are done. So a node that fails, or never reports that it is
//! done, stops the roll for all nodes after it. A node that is done can still fail until the roll is over. `supervisor`
//! performs the step; `store` writes the document safely.

mod batches;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::model::ObjectionCode;
use crate::model::{
    Awaited, Caution, NodeName, Release, Role, RollTask, RollVerb, Span, StepNote, StepResult, StoppedWork,
    WorkCommand, since_1970,
};

use super::json::{self, ParseError, check_length, check_name};

/// The highest number of nodes in a cluster: ids go up to 255.
const MAX_STEPS: usize = 255;
const WHAT: &str = "the rolling restart";
/// The format version while a pause is planned.
const FORMAT_WITH_PAUSE: u64 = 2;
/// The format version of an unfinished roll with batches.
const LATEST_FORMAT: u64 = 3;
/// In place of a person's name in the state of a roll that has paused as planned.
const PAUSE_OPTION: &str = "--pause-after-first";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollDoc {
    pub id: String,
    pub verb: RollVerb,
    /// The person who started the roll, and on which machine.
    pub by: String,
    pub because: String,
    /// Whether it is a stage of `kafka-node apply`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_of_apply: Option<bool>,
    /// The fingerprint of the files in which the command has found nothing that cannot be undone, or only what the
    /// operator has agreed to. A node with other files refuses its step if its broker would delete more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<String>,
    /// The roll pauses when its first node is done, until the `resume` of this command. That `resume` removes the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_after_first: Option<WorkCommand>,
    /// The node that counts as the first one for that pause, if earlier steps restart no broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_broker: Option<String>,
    /// A step has failed, was held up, or was followed by a further failure of its node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_had_trouble: bool,
    /// The start time, as RFC 3339 in UTC by the clock of the machine where the roll was started. Only shown to people.
    pub since: String,
    pub state: RollState,
    /// One step for each node, in the order of the roll. No node has two steps.
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum RollState {
    /// The next node starts its step as soon as it may.
    #[error("running")]
    Running,
    /// No further node starts its step until the roll is resumed.
    #[error("paused by {by}")]
    Paused { by: String },
    /// A person ended the roll before its last node.
    #[error("aborted by {by}")]
    Aborted { by: String },
    /// A node could not perform its step; `reason` is its error message. No further node starts until the roll is
    /// resumed; it can also be aborted.
    #[error("stopped at {node}: {reason}")]
    Stopped {
        node: String,
        #[serde(rename = "words")]
        reason: String,
        /// An [`ObjectionCode`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        code: Option<String>,
    },
    #[error("done")]
    Done,
}

impl RollState {
    pub fn stopped(node: &NodeName, code: ObjectionCode, reason: &str) -> RollState {
        RollState::Stopped { node: node.to_string(), reason: reason.to_owned(), code: Some(code.as_str().to_owned()) }
    }

    /// `work` is the command that has started the work in this state.
    pub fn as_stopped(&self, work: WorkCommand) -> Option<StoppedWork> {
        let RollState::Stopped { node, reason, .. } = self else { return None };
        Some(StoppedWork { work, node: node.clone(), reason: reason.replace(char::is_control, " ") })
    }

    /// Whether the work has stopped because its plan no longer fits.
    pub fn is_outdated(&self) -> bool {
        match self {
            RollState::Stopped { code: Some(code), .. } => code == ObjectionCode::PlanOutdated.as_str(),
            // kafka-node 0.4.0 has stored no code.
            RollState::Stopped { code: None, reason, .. } => {
                reason.starts_with("the plan is outdated, so run kafka-node apply again")
            }
            RollState::Running | RollState::Paused { .. } | RollState::Aborted { .. } | RollState::Done => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub node: String,
    #[serde(flatten)]
    pub state: StepState,
    /// What the node runs from this step on; `None` if the roll is not part of an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<Release>,
    /// The roles whose JVMs a restart stops; empty for all JVMs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Role>,
    /// The roles whose JVMs may run differently from this step on; `None` if the node has not told.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<Role>>,
    /// It is in one batch with the step before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_with_previous: bool,
    /// No other member of its batch may begin while this node is down: it was unhealthy before, repeats its step, or is
    /// the first with a change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_batch_back: bool,
}

/// The progress of one node. Times are RFC 3339 in UTC by that node's clock; no other node decides by them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum StepState {
    /// The turn of this node has not come yet, or it has come but the node has not started.
    Waiting,
    /// The node went down for its step and has not reported yet that it is healthy again. `boot` and `life` identify
    /// the boot and the start of the supervisor that began the step.
    Began {
        boot: String,
        life: String,
        at: String,
        /// How often the step was started. It is started again if an earlier supervisor did not complete it. 1 if the
        /// field is missing.
        #[serde(default = "first")]
        tries: u32,
    },
    /// The node is healthy again.
    Done {
        at: String,
        /// When the node went down; empty if an earlier release wrote the document.
        #[serde(default)]
        began: String,
    },
    /// The node could not perform its step, or has failed with its change afterwards; `reason` is its error message.
    Failed {
        #[serde(rename = "words")]
        reason: String,
        at: String,
    },
}

impl RollDoc {
    /// Parses the document; the error says what is wrong. An empty document is an error, so the caller must check for
    /// that first.
    pub fn parse(bytes: &[u8]) -> Result<RollDoc, ParseError> {
        let doc: RollDoc = json::parse_up_to(LATEST_FORMAT, bytes, WHAT)?;
        check_name(&doc.id, "id", WHAT)?;
        check_length(&doc.steps, "steps", MAX_STEPS, WHAT)?;
        for (index, Step { node, .. }) in doc.steps.iter().enumerate() {
            check_name(node, "node", "a step of the rolling restart")?;
            if doc.steps.iter().take(index).any(|earlier| earlier.node == *node) {
                return Err(ParseError::Damaged(format!("{WHAT} contains {node} twice")));
            }
        }
        Ok(doc)
    }

    /// As [`RollDoc::parse`]; `None` if the document is empty.
    pub fn parse_optional(bytes: &[u8]) -> Result<Option<RollDoc>, ParseError> {
        if bytes.is_empty() { Ok(None) } else { RollDoc::parse(bytes).map(Some) }
    }

    pub fn render(&self) -> String {
        if self.has_batches() && !self.is_over() {
            json::render_as(LATEST_FORMAT, self)
        } else if self.pause_after_first.is_some() && !self.is_over() {
            json::render_as(FORMAT_WITH_PAUSE, self)
        } else {
            json::render(self)
        }
    }

    /// A new roll that no node has started yet. If a node is named twice, its first position counts.
    pub fn plan(id: &str, verb: RollVerb, by: &str, because: &str, since: &str, order: Vec<NodeName>) -> RollDoc {
        let mut steps: Vec<Step> = Vec::new();
        for node in order {
            if !steps.iter().any(|step| step.node == node.as_str()) {
                let node = node.as_str().to_owned();
                steps.push(Step {
                    node,
                    state: StepState::Waiting,
                    release: None,
                    services: Vec::new(),
                    changes: None,
                    is_with_previous: false,
                    holds_batch_back: false,
                });
            }
        }
        let state = if steps.is_empty() { RollState::Done } else { RollState::Running };
        RollDoc {
            id: id.to_owned(),
            verb,
            by: by.to_owned(),
            because: because.to_owned(),
            is_of_apply: Some(false),
            examined: None,
            pause_after_first: None,
            first_broker: None,
            has_had_trouble: false,
            since: since.to_owned(),
            state,
            steps,
        }
    }

    /// The same roll, in which each of these nodes changes to a release of its own.
    pub fn with_releases(mut self, releases: &[(NodeName, Release)]) -> RollDoc {
        for step in &mut self.steps {
            step.release =
                releases.iter().find(|(node, _)| step.node == node.as_str()).map(|(_, release)| release.clone());
        }
        self
    }

    /// The same restart, in which each of these nodes restarts only the JVMs with these roles.
    pub fn with_services(mut self, services: &[(NodeName, Vec<Role>)]) -> RollDoc {
        for step in self.steps.iter_mut().filter(|_| self.verb == RollVerb::Restart) {
            let of_node = services.iter().find(|(node, _)| step.node == node.as_str());
            step.services = of_node.map(|(_, roles)| roles.clone()).unwrap_or_default();
        }
        self
    }

    /// The same roll, whose planned pause follows the first step that `restarts_broker`. No client would notice a fault
    /// of the steps before.
    pub fn pausing_after_broker(mut self, restarts_broker: impl Fn(&str) -> bool) -> RollDoc {
        let first = self.steps.iter().position(|step| restarts_broker(&step.node));
        let later = first.filter(|index| *index > 0 && self.pause_after_first.is_some());
        self.first_broker = later.map(|index| self.steps[index].node.clone());
        self
    }

    fn is_first_done(&self) -> bool {
        let mut done = self.steps.iter().filter(|step| matches!(step.state, StepState::Done { .. }));
        done.any(|step| self.first_broker.as_ref().is_none_or(|first| *first == step.node))
    }

    /// The document with which this roll begins, unless the `last` one is still in progress.
    pub fn begin_after(&self, last: Option<&RollDoc>) -> Result<RollDoc, String> {
        match last {
            // The roll has already started, and a node may have recorded a result since.
            Some(last) if last.id == self.id => Ok(last.clone()),
            Some(last) if !last.is_over() => {
                Err(format!("a rolling {} is in progress, started by {} at {}", last.verb, last.by, last.since))
            }
            Some(_) | None => Ok(self.clone()),
        }
    }

    /// What `node` runs from its step on; `None` if the roll does not change its release.
    pub fn release_of(&self, node: &NodeName) -> Option<&Release> {
        self.step(node)?.1.release.as_ref()
    }

    /// What `node` has to do now; `boot` and `life` identify the current boot and the current start of the supervisor.
    pub fn task_of(&self, node: &NodeName, boot: &str, life: &str) -> RollTask {
        let Some((index, step)) = self.step(node) else { return RollTask::Rest };
        match &step.state {
            // This applies in every state of the roll: the node holds the lock for this step and must complete it.
            StepState::Began { boot: began_boot, life: began_life, at, tries } => RollTask::Finish {
                id: self.id.clone(),
                verb: self.verb,
                this_boot: began_boot == boot,
                this_life: began_boot == boot && began_life == life,
                tries: *tries,
                new_runs_from: new_runs_from(began_life, at),
                services: step.services.clone(),
                caution: self.caution(index),
            },
            StepState::Waiting if self.state == RollState::Running && self.has_turn(index) => {
                RollTask::Begin { id: self.id.clone(), verb: self.verb, services: step.services.clone() }
            }
            StepState::Waiting | StepState::Done { .. } | StepState::Failed { .. } => RollTask::Rest,
        }
    }

    /// The first node that changes a role has the full caution, so later batches with that role need not.
    fn caution(&self, index: usize) -> Caution {
        let own = self.steps.get(index).and_then(|step| step.changes.as_ref());
        let earlier = self.steps.iter().take(self.batch_around(index).start);
        let tried = Vec::from_iter(earlier.filter_map(|step| step.changes.as_ref()).flatten());
        let is_tried = own.is_some_and(|roles| roles.iter().all(|role| tried.contains(&role)));
        // In a migration, a reload starts and restarts controllers.
        let has_release = self.steps.get(index).is_some_and(|step| step.release.is_some());
        if self.verb == RollVerb::Reload && !has_release {
            Caution::None
        } else if is_tried && !self.has_had_trouble {
            Caution::Brief
        } else {
            Caution::Full
        }
    }

    /// The same roll with the `note` of `node`, whose result [`RollDoc::record`] has just recorded.
    pub fn with_note(mut self, node: &NodeName, note: &StepNote) -> RollDoc {
        // A reboot may bring another kernel. `apply` and `upgrade` restart only what they change.
        let is_plain = self.verb == RollVerb::Restart && self.is_of_apply == Some(false);
        let Some(index) = self.steps.iter().position(|step| step.node == node.as_str()) else { return self };
        let has_company = self.batch_around(index).len() > 1;
        let is_risky = note.is_unhealthy || self.brings_untried_change(node, note);
        let step = &mut self.steps[index];
        self.has_had_trouble |= match step.state {
            StepState::Began { tries, .. } => {
                let is_same = note.is_unchanged && is_plain && step.release.is_none();
                step.changes = Some(if is_same { Vec::new() } else { note.roles.clone() });
                step.holds_batch_back = has_company && (is_risky || tries > 1);
                // What holds up the first step has happened before this roll.
                tries > 1 || (note.has_had_trouble && index > 0)
            }
            StepState::Done { .. } | StepState::Waiting => note.has_had_trouble,
            StepState::Failed { .. } => true,
        };
        self
    }

    /// Returns the document with the `result` of `node` in the roll `id`, or the same document if the result is already
    /// recorded. The error says why the result may not be recorded.
    pub fn record(
        &self,
        node: &NodeName,
        id: &str,
        result: &StepResult,
        boot: &str,
        life: &str,
        at: &str,
    ) -> Result<RollDoc, String> {
        if self.id != id {
            return Err(format!("another rolling {}, started by {}, has replaced this one", self.verb, self.by));
        }
        let Some((index, step)) = self.step(node) else {
            return Err(format!("{node} is not part of this rolling restart"));
        };
        let (boot, life, at) = (boot.to_owned(), life.to_owned(), at.to_owned());
        let state = match (result, &step.state) {
            // The node records the same result again because the reply to its first write was lost.
            (StepResult::Began, StepState::Began { boot: b, life: l, .. }) if *b == boot && *l == life => {
                return Ok(self.clone());
            }
            (StepResult::Done, StepState::Done { .. })
            | (StepResult::Failed(_) | StepResult::Outdated(_), StepState::Failed { .. }) => {
                return Ok(self.clone());
            }
            (StepResult::Began, StepState::Waiting) => {
                self.may_begin(index)?;
                StepState::Began { boot, life, at, tries: 1 }
            }
            // An earlier boot or supervisor started this step but did not complete it, so it is started again.
            (StepResult::Began, StepState::Began { tries, .. }) => {
                self.may_begin(index)?;
                StepState::Began { boot, life, at, tries: tries.saturating_add(1) }
            }
            (StepResult::Done, StepState::Began { at: began, .. }) => StepState::Done { at, began: began.clone() },
            (StepResult::Failed(reason) | StepResult::Outdated(reason), StepState::Began { .. }) => {
                StepState::Failed { reason: reason.clone(), at }
            }
            (StepResult::Failed(reason), StepState::Done { .. }) if !self.is_over() => {
                StepState::Failed { reason: reason.clone(), at }
            }
            (StepResult::Failed(reason) | StepResult::Outdated(reason), StepState::Waiting) => {
                self.may_begin(index)?;
                StepState::Failed { reason: reason.clone(), at }
            }
            (StepResult::Done, StepState::Waiting) => {
                return Err(format!("{node} has not started its step of the rolling restart"));
            }
            (StepResult::Began | StepResult::Failed(_) | StepResult::Outdated(_), StepState::Done { .. }) => {
                return Err(format!("{node} has already completed its step of the rolling restart"));
            }
            (StepResult::Began | StepResult::Done, StepState::Failed { .. }) => {
                return Err(format!("the rolling restart has already failed on {node}; see kafka-node roll status"));
            }
        };
        let mut doc = self.clone();
        if let Some(step) = doc.steps.get_mut(index) {
            step.state = state;
        }
        match result {
            StepResult::Failed(reason) if !doc.is_over() => {
                doc.state = RollState::stopped(node, ObjectionCode::StepFailed, reason);
            }
            StepResult::Outdated(reason) if !doc.is_over() => {
                doc.state = RollState::stopped(node, ObjectionCode::PlanOutdated, reason);
            }
            StepResult::Began | StepResult::Done | StepResult::Failed(_) | StepResult::Outdated(_) => doc.finish(),
        }
        Ok(doc)
    }

    /// No further node starts its step. A node that has started completes it.
    pub fn pause(&self, by: &str) -> Result<RollDoc, String> {
        match &self.state {
            RollState::Running => Ok(RollDoc { state: RollState::Paused { by: by.to_owned() }, ..self.clone() }),
            RollState::Paused { by } => Err(format!("the rolling restart was already paused by {by}")),
            RollState::Stopped { node, .. } => {
                Err(format!("the rolling restart has already stopped at {node}, whose step failed"))
            }
            RollState::Aborted { by } => Err(format!("the rolling restart was aborted by {by}")),
            RollState::Done => Err("the rolling restart is already done".to_owned()),
        }
    }

    /// Continues the roll. A node that failed gets another turn.
    pub fn resume(&self) -> Result<RollDoc, String> {
        match &self.state {
            RollState::Paused { .. } | RollState::Stopped { .. } => {
                let mut doc = RollDoc { state: RollState::Running, ..self.clone() };
                for step in &mut doc.steps {
                    if let StepState::Failed { .. } = step.state {
                        step.state = StepState::Waiting;
                    }
                }
                if doc.is_first_done() {
                    doc.pause_after_first = None;
                }
                doc.finish();
                Ok(doc)
            }
            RollState::Running => Err("the rolling restart is already running".to_owned()),
            RollState::Aborted { by } => Err(format!("the rolling restart was aborted by {by}; start a new one")),
            RollState::Done => Err("the rolling restart is already done".to_owned()),
        }
    }

    /// Ends the roll. A node that has started its step still completes it, so that it becomes healthy again.
    pub fn abort(&self, by: &str) -> Result<RollDoc, String> {
        match &self.state {
            RollState::Running | RollState::Paused { .. } | RollState::Stopped { .. } => {
                Ok(RollDoc { state: RollState::Aborted { by: by.to_owned() }, ..self.clone() })
            }
            RollState::Aborted { by } => Err(format!("the rolling restart was already aborted by {by}")),
            RollState::Done => Err("the rolling restart is already done".to_owned()),
        }
    }

    /// Whether `node` has begun its step, and has not ended it.
    pub fn is_restarting(&self, node: &str) -> bool {
        !self.is_over() && self.steps.iter().any(|it| it.node == node && matches!(it.state, StepState::Began { .. }))
    }

    /// Whether a new roll may replace this one.
    pub fn is_over(&self) -> bool {
        match self.state {
            RollState::Done | RollState::Aborted { .. } => true,
            RollState::Running | RollState::Paused { .. } | RollState::Stopped { .. } => false,
        }
    }

    pub fn done(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step.state, StepState::Done { .. })).count()
    }

    /// The planned pause, if the roll has reached it. An operator may have paused it already during the first step.
    pub fn awaited(&self) -> Option<Awaited> {
        let has_reached = matches!(self.state, RollState::Paused { .. }) && self.is_first_done();
        if has_reached { self.pause_after_first.map(Awaited::AfterFirstNode) } else { None }
    }

    /// As work of its own. `procedure::stopped_work` knows whether it is a stage of other work.
    pub fn stopped(&self) -> Option<StoppedWork> {
        self.state.as_stopped(WorkCommand::Roll)
    }

    /// The node that the operator looks at during the planned pause.
    pub fn first_node_shown(&self) -> Option<&str> {
        self.awaited()?;
        self.first_broker.as_deref().or(self.steps.first().map(|step| step.node.as_str()))
    }

    /// What follows the number of nodes that are done; empty without a planned pause.
    pub(super) fn pause_remark(&self) -> String {
        match (self.awaited(), self.pause_after_first) {
            (Some(awaited), _) => format!("; waiting for the command {}", awaited.command()),
            (None, Some(_)) if !self.is_over() => {
                format!("; pauses after {}", self.first_broker.as_deref().unwrap_or("the first node"))
            }
            (None, Some(_) | None) => String::new(),
        }
    }

    /// The roll as lines of text: a summary, the progress, and each node. `now` is RFC 3339 in UTC and is used to show
    /// ages.
    pub fn lines(&self, now: &str) -> Vec<String> {
        let because = if self.because.is_empty() { String::new() } else { format!(": {}", self.because) };
        let nodes = if self.steps.len() == 1 { "node" } else { "nodes" };
        let mut lines = vec![format!(
            "rolling {} of {} {nodes}, started by {} at {}{because}",
            self.verb,
            self.steps.len(),
            self.by,
            with_age(&self.since, now)
        )];
        lines.push(format!(
            "{}; {} of {} {nodes} done{}",
            self.state,
            self.done(),
            self.steps.len(),
            self.pause_remark()
        ));
        lines.extend(self.steps.iter().enumerate().map(|(index, step)| self.step_line(index, step, now)));
        lines
    }

    /// The same lines, for use after the label "rolling restart".
    pub fn labelled_lines(&self, now: &str) -> String {
        let text = self.lines(now).join("\n  ");
        let rest = text.strip_prefix("rolling restart of ").or_else(|| text.strip_prefix("rolling "));
        rest.unwrap_or(&text).to_owned()
    }

    fn step_line(&self, index: usize, step: &Step, now: &str) -> String {
        let batch = self.batch_around(index);
        let earlier = self.steps.iter().take(batch.start).find(|step| !matches!(step.state, StepState::Done { .. }));
        let state = match &step.state {
            StepState::Waiting => match (&self.state, earlier) {
                (RollState::Running, None) => "next, not started yet".to_owned(),
                (RollState::Running, Some(earlier)) => format!("waiting for {}", earlier.node),
                (RollState::Paused { .. } | RollState::Stopped { .. }, _) => {
                    "waiting until the rolling restart is resumed".to_owned()
                }
                (RollState::Aborted { .. } | RollState::Done, _) => "skipped".to_owned(),
            },
            StepState::Began { at, .. } => format!("in progress since {}", with_age(at, now)),
            StepState::Done { at, .. } => format!("done at {}", with_age(at, now)),
            StepState::Failed { reason, at } => format!("failed at {}: {reason}", with_age(at, now)),
        };
        match self.steps.get(batch.start) {
            Some(first) if batch.start < index => format!("{} (together with {}): {state}", step.node, first.node),
            Some(_) | None => format!("{}: {state}", step.node),
        }
    }

    fn step(&self, node: &NodeName) -> Option<(usize, &Step)> {
        self.steps.iter().enumerate().find(|(_, step)| step.node == node.as_str())
    }

    fn all_done(&self, index: usize) -> bool {
        self.steps.iter().take(index).all(|step| matches!(step.state, StepState::Done { .. }))
    }

    fn may_begin(&self, index: usize) -> Result<(), String> {
        match &self.state {
            RollState::Running if self.has_turn(index) => Ok(()),
            RollState::Running => {
                Err("this node must wait until the earlier nodes are done; see kafka-node roll status".to_owned())
            }
            RollState::Paused { by } => Err(format!("the rolling restart was paused by {by}")),
            RollState::Stopped { node, reason, .. } => Err(format!("the rolling restart stopped at {node}: {reason}")),
            RollState::Aborted { by } => Err(format!("the rolling restart was aborted by {by}")),
            RollState::Done => Err("the rolling restart is already done".to_owned()),
        }
    }

    /// Sets the roll to done if all nodes are done. An aborted roll remains aborted.
    ///
    /// A planned pause begins in the write that records the first node as done, so no other node can begin in between.
    /// It also follows the only node, because further stages may come after this roll.
    fn finish(&mut self) {
        if self.pause_after_first.is_some() && self.is_first_done() {
            if self.state == RollState::Running {
                self.state = RollState::Paused { by: PAUSE_OPTION.to_owned() };
            }
        } else if !self.is_over() && self.all_done(self.steps.len()) {
            self.state = RollState::Done;
        }
    }
}

/// The lowest id that a run can have if it was started after the supervisor `life`, which began its step at the time
/// `at`.
///
/// `life` is that supervisor's first run id in hexadecimal, and run ids count up by one from the time at which a
/// supervisor starts, in milliseconds. So its own runs have ids below `at`, and those of its successors have higher
/// ones. If the clock was set back in between, `life` is the better bound: a successor starts more than a second later.
fn new_runs_from(life: &str, at: &str) -> Option<u64> {
    let at = u64::try_from(since_1970(at)?.as_millis()).ok()?;
    Some(at.max(u64::from_str_radix(life, 16).ok()?.saturating_add(1000)))
}

fn first() -> u32 {
    1
}

/// `2026-01-01T02:00:00Z (5m 3s ago)`. Only the time if one of the two cannot be parsed or `at` is later than `now`.
///
/// These times come from the clocks of several machines. They are only shown to people; no decision depends on them.
pub(crate) fn with_age(at: &str, now: &str) -> String {
    let ago = since_1970(at).zip(since_1970(now)).and_then(|(at, now)| now.checked_sub(at));
    match ago {
        Some(ago) => format!("{at} ({} ago)", Span(ago)),
        None => at.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: &str = "2026-01-01T02:00:00Z";

    fn node(number: usize) -> NodeName {
        NodeName::new(format!("kafkanode{number}"))
    }

    fn plan(nodes: usize) -> RollDoc {
        RollDoc::plan("r1", RollVerb::Restart, "root", "new heap", AT, (1..=nodes).map(node).collect())
    }

    fn record(doc: &RollDoc, number: usize, result: StepResult) -> RollDoc {
        doc.record(&node(number), "r1", &result, "boot", "life", AT).expect("may be made")
    }

    fn refused(doc: &RollDoc, number: usize, result: StepResult) -> String {
        doc.record(&node(number), "r1", &result, "boot", "life", AT).expect_err("may not be made")
    }

    fn tasks(doc: &RollDoc) -> Vec<&'static str> {
        let task = |number| match doc.task_of(&node(number), "boot", "life") {
            RollTask::Rest => "rest",
            RollTask::Begin { .. } => "begin",
            RollTask::Finish { .. } => "finish",
        };
        (1..=doc.steps.len()).map(task).collect()
    }

    fn failed() -> StepResult {
        StepResult::Failed("no quorum".to_owned())
    }

    #[test]
    fn nodes_do_their_steps_one_after_the_other() {
        let doc = plan(3);
        assert_eq!(tasks(&doc), ["begin", "rest", "rest"]);
        let doc = record(&doc, 1, StepResult::Began);
        assert_eq!(tasks(&doc), ["finish", "rest", "rest"]);
        let doc = record(&doc, 1, StepResult::Done);
        assert_eq!(tasks(&doc), ["rest", "begin", "rest"]);
        let doc = record(&record(&doc, 2, StepResult::Began), 2, StepResult::Done);
        assert!(!doc.is_over());
        let doc = record(&record(&doc, 3, StepResult::Began), 3, StepResult::Done);
        assert_eq!((tasks(&doc), doc.state.clone()), (vec!["rest"; 3], RollState::Done));
        assert!(doc.is_over());
    }

    #[test]
    fn a_step_is_finished_in_another_boot_or_supervisor() {
        let doc = record(&plan(3), 1, StepResult::Began);
        let finish = |this_boot, this_life| RollTask::Finish {
            id: "r1".to_owned(),
            verb: RollVerb::Restart,
            this_boot,
            this_life,
            tries: 1,
            new_runs_from: None,
            services: Vec::new(),
            caution: Caution::Full,
        };
        assert_eq!(doc.task_of(&node(1), "boot", "life"), finish(true, true));
        assert_eq!(doc.task_of(&node(1), "boot", "next"), finish(true, false));
        assert_eq!(doc.task_of(&node(1), "next", "life"), finish(false, false));
    }

    #[test]
    fn the_same_result_can_be_recorded_again() {
        let began = record(&plan(3), 1, StepResult::Began);
        assert_eq!(record(&began, 1, StepResult::Began), began);
        let done = record(&began, 1, StepResult::Done);
        assert_eq!(record(&done, 1, StepResult::Done), done);
        let stopped = record(&began, 1, failed());
        assert_eq!(record(&stopped, 1, failed()), stopped);
    }

    #[test]
    fn a_step_that_an_earlier_supervisor_began_is_begun_again_while_the_roll_runs() {
        let began = record(&plan(3), 1, StepResult::Began);
        let again = began.record(&node(1), "r1", &StepResult::Began, "boot", "next", AT).expect("its turn");
        assert!(matches!(again.task_of(&node(1), "boot", "next"), RollTask::Finish { this_life: true, tries: 2, .. }));
        let paused = began.pause("root").expect("it runs");
        let refused = paused.record(&node(1), "r1", &StepResult::Began, "boot", "next", AT);
        assert_eq!(refused, Err("the rolling restart was paused by root".to_owned()));
    }

    #[test]
    fn results_out_of_order_are_refused() {
        let doc = plan(3);
        assert_eq!(
            refused(&doc, 2, StepResult::Began),
            "this node must wait until the earlier nodes are done; see kafka-node roll status"
        );
        assert_eq!(
            refused(&doc, 2, failed()),
            "this node must wait until the earlier nodes are done; see kafka-node roll status"
        );
        assert_eq!(refused(&doc, 1, StepResult::Done), "kafkanode1 has not started its step of the rolling restart");
        assert_eq!(refused(&doc, 9, StepResult::Done), "kafkanode9 is not part of this rolling restart");
        let other = doc.record(&node(1), "r2", &StepResult::Began, "boot", "life", AT);
        assert_eq!(other, Err("another rolling restart, started by root, has replaced this one".to_owned()));
        let done = record(&record(&doc, 1, StepResult::Began), 1, StepResult::Done);
        assert_eq!(
            refused(&done, 1, StepResult::Began),
            "kafkanode1 has already completed its step of the rolling restart"
        );
        let over = step(&step(&done, 2), 3);
        assert_eq!(refused(&over, 1, failed()), "kafkanode1 has already completed its step of the rolling restart");
    }

    #[test]
    fn a_node_that_fails_after_its_step_stops_the_roll_and_repeats_the_step() {
        let stopped = record(&record(&step(&plan(3), 1), 2, StepResult::Began), 1, failed());
        assert_eq!(stopped.state, RollState::stopped(&node(1), ObjectionCode::StepFailed, "no quorum"));
        assert_eq!(tasks(&stopped), ["rest", "finish", "rest"]);
        let resumed = stopped.resume().expect("resumed");
        assert_eq!(tasks(&resumed), ["rest", "finish", "rest"]);
        let resumed = record(&resumed, 2, StepResult::Done);
        assert_eq!(tasks(&resumed), ["begin", "rest", "rest"]);
        assert_eq!(tasks(&step(&resumed, 1)), ["rest", "rest", "begin"]);
    }

    #[test]
    fn it_stops_at_the_first_node_that_fails() {
        let stopped = record(&record(&plan(3), 1, StepResult::Began), 1, failed());
        let reason = "no quorum".to_owned();
        assert_eq!(stopped.state, RollState::stopped(&node(1), ObjectionCode::StepFailed, &reason));
        assert_eq!(tasks(&stopped), ["rest"; 3]);
        assert_eq!(refused(&stopped, 2, StepResult::Began), "the rolling restart stopped at kafkanode1: no quorum");
        assert_eq!(
            refused(&stopped, 1, StepResult::Done),
            "the rolling restart has already failed on kafkanode1; see kafka-node roll status"
        );
        assert_eq!(
            refused(&stopped, 1, StepResult::Began),
            "the rolling restart has already failed on kafkanode1; see kafka-node roll status"
        );
        assert_eq!(
            stopped.pause("ada"),
            Err("the rolling restart has already stopped at kafkanode1, whose step failed".to_owned())
        );
        let resumed = stopped.resume().expect("resumed");
        assert_eq!(tasks(&resumed), ["begin", "rest", "rest"]);
        // A node that cannot even start its step also stops the roll.
        assert!(matches!(record(&resumed, 1, failed()).state, RollState::Stopped { .. }));
    }

    #[test]
    fn while_it_is_paused_no_node_begins_and_a_node_that_has_begun_finishes() {
        let began = record(&plan(2), 1, StepResult::Began);
        let paused = began.pause("ada").expect("paused");
        assert_eq!(tasks(&paused), ["finish", "rest"]);
        assert_eq!(refused(&paused, 2, StepResult::Began), "the rolling restart was paused by ada");
        let paused = record(&paused, 1, StepResult::Done);
        assert_eq!((tasks(&paused), paused.is_over()), (vec!["rest", "rest"], false));
        assert_eq!(paused.pause("bob"), Err("the rolling restart was already paused by ada".to_owned()));
        let resumed = paused.resume().expect("resumed");
        assert_eq!(tasks(&resumed), ["rest", "begin"]);
        assert_eq!(resumed.resume(), Err("the rolling restart is already running".to_owned()));
    }

    /// The caution of each step, if the nodes begin with these notes.
    fn cautions(mut doc: RollDoc, notes: &[StepNote]) -> Vec<Caution> {
        let each = (1..).zip(notes).map(|(number, note)| {
            let began = record(&doc, number, StepResult::Began).with_note(&node(number), note);
            let began = RollDoc::parse(began.render().as_bytes()).expect("a roll");
            doc = record(&began, number, StepResult::Done);
            let RollTask::Finish { caution, .. } = began.task_of(&node(number), "boot", "next") else { panic!() };
            caution
        });
        each.collect()
    }

    #[test]
    fn the_first_node_that_changes_a_role_and_all_after_trouble_have_the_full_caution() {
        use Caution::{Brief, Full};
        let changed = |role| StepNote { roles: vec![role], ..StepNote::default() };
        let same = StepNote { is_unchanged: true, ..changed(Role::Kafka) };
        let held_up = StepNote { has_had_trouble: true, ..same.clone() };
        let notes = [same.clone(), changed(Role::Controller), changed(Role::Kafka), changed(Role::Kafka)];
        assert_eq!(cautions(plan(4), &notes), [Brief, Full, Full, Brief]);
        assert_eq!(
            cautions(plan(4), &[held_up.clone(), same.clone(), held_up, same.clone()]),
            [Brief, Brief, Full, Full]
        );
        let notes = [same.clone(), same.clone()];
        assert_eq!(cautions(RollDoc { verb: RollVerb::Reboot, ..plan(2) }, &notes), [Full, Brief]);
        assert_eq!(cautions(RollDoc { is_of_apply: Some(true), ..plan(2) }, &notes), [Full, Brief]);
        assert_eq!(cautions(RollDoc { verb: RollVerb::Reload, ..plan(2) }, &notes), [Caution::None; 2]);
        let stopped = record(&plan(2), 1, failed()).with_note(&node(1), &same);
        assert_eq!(cautions(stopped.resume().expect("resumed"), &notes), [Full, Full]);
    }

    fn pausing(nodes: usize) -> RollDoc {
        RollDoc { pause_after_first: Some(WorkCommand::Roll), ..plan(nodes) }
    }

    fn step(doc: &RollDoc, number: usize) -> RollDoc {
        record(&record(doc, number, StepResult::Began), number, StepResult::Done)
    }

    #[test]
    fn a_planned_pause_follows_the_first_node_and_no_other() {
        assert_eq!(pausing(3).lines(AT)[1], "running; 0 of 3 nodes done; pauses after the first node");
        let waits = RollDoc::parse(step(&pausing(3), 1).render().as_bytes()).expect("a roll");
        assert_eq!(tasks(&waits), ["rest"; 3]);
        assert_eq!(waits.awaited(), Some(Awaited::AfterFirstNode(WorkCommand::Roll)));
        assert_eq!(
            waits.lines(AT)[1],
            "paused by --pause-after-first; 1 of 3 nodes done; waiting for the command kafka-node roll resume"
        );
        assert_eq!(record(&waits, 1, StepResult::Done), waits, "the reply was lost");
        assert_eq!(waits.abort("ada").expect("aborted").awaited(), None);
        let second = step(&waits.resume().expect("resumed"), 2);
        assert_eq!(tasks(&second), ["rest", "rest", "begin"]);
        let only = step(&pausing(1), 1);
        assert!(only.awaited().is_some());
        assert_eq!(only.resume().expect("resumed").state, RollState::Done);
    }

    #[test]
    fn a_planned_pause_follows_the_first_node_with_a_broker() {
        let roll = pausing(3).pausing_after_broker(|it| it != node(1).as_str());
        let after_controller = RollDoc::parse(step(&roll, 1).render().as_bytes()).expect("a roll");
        assert_eq!(tasks(&after_controller), ["rest", "begin", "rest"]);
        let resumed = after_controller.pause("ada").and_then(|it| it.resume()).expect("resumed");
        assert!(step(&resumed, 2).awaited().is_some());
        assert!(step(&pausing(3).pausing_after_broker(|_| false), 1).awaited().is_some());
    }

    #[test]
    fn a_resume_before_the_first_node_is_done_keeps_the_planned_pause() {
        let began = record(&pausing(2), 1, StepResult::Began);
        let paused = began.pause("ada").expect("paused");
        assert_eq!(paused.awaited(), None);
        assert!(record(&paused, 1, StepResult::Done).awaited().is_some());
        assert!(record(&paused.resume().expect("resumed"), 1, StepResult::Done).awaited().is_some());
        assert!(step(&record(&began, 1, failed()).resume().expect("resumed"), 1).awaited().is_some());
    }

    #[test]
    fn an_earlier_release_cannot_rewrite_a_roll_until_its_planned_pause_is_over() {
        let is_hidden = |doc: &RollDoc| {
            json::parse::<RollDoc>(doc.render().as_bytes(), WHAT).is_err_and(|error| error.is_of_later_release())
        };
        let waits = step(&pausing(2), 1);
        assert!(is_hidden(&pausing(2)) && is_hidden(&waits));
        for readable in [plan(2), waits.resume().expect("resumed"), waits.abort("ada").expect("aborted")] {
            assert!(!is_hidden(&readable), "{readable:?}");
        }
    }

    #[test]
    fn aborted_is_aborted() {
        let began = record(&plan(2), 1, StepResult::Began);
        let aborted = began.abort("ada").expect("aborted");
        assert_eq!((tasks(&aborted), aborted.is_over()), (vec!["finish", "rest"], true));
        let done = record(&aborted, 1, StepResult::Done);
        assert_eq!(done.state, RollState::Aborted { by: "ada".to_owned() });
        assert_eq!(record(&aborted, 1, failed()).state, RollState::Aborted { by: "ada".to_owned() });
        assert_eq!(refused(&done, 2, StepResult::Began), "the rolling restart was aborted by ada");
        assert_eq!(done.resume(), Err("the rolling restart was aborted by ada; start a new one".to_owned()));
        assert_eq!(done.abort("bob"), Err("the rolling restart was already aborted by ada".to_owned()));
        assert_eq!(done.pause("bob"), Err("the rolling restart was aborted by ada".to_owned()));
    }

    #[test]
    fn a_roll_without_nodes_is_done_and_a_node_has_one_step() {
        assert_eq!(plan(0).state, RollState::Done);
        let twice = RollDoc::plan("r1", RollVerb::Reload, "root", "", AT, vec![node(2), node(1), node(2)]);
        let names: Vec<&str> = twice.steps.iter().map(|step| step.node.as_str()).collect();
        assert_eq!(names, ["kafkanode2", "kafkanode1"]);
    }

    #[test]
    fn what_is_not_understood_is_an_error() {
        let good = plan(2).render();
        let twice = "{\"is\":\"waiting\",\"node\":\"kafkanode1\"}";
        for (from, to) in [
            ("\"v\":1", "\"v\":4"),
            ("\"restart\"", "\"explode\""),
            ("\"running\"", "\"walking\""),
            ("\"waiting\"", "\"dancing\""),
            ("\"id\":\"r1\"", "\"id\":\"\""),
            ("\"node\":\"kafkanode1\"", "\"node\":7"),
            ("\"steps\":[", &format!("\"steps\":[{twice},")),
            ("\"steps\":[", "\"steps\":[7,"),
            ("\"steps\"", "\"hops\""),
        ] {
            assert!(good.contains(from), "{from}");
            assert!(RollDoc::parse(good.replace(from, to).as_bytes()).is_err(), "{to}");
        }
        assert!(RollDoc::parse(b"").is_err());
        let many: Vec<NodeName> = (0..256).map(node).collect();
        let many = RollDoc::plan("r1", RollVerb::Reload, "root", "", AT, many);
        let why = RollDoc::parse(many.render().as_bytes());
        assert_eq!(
            why,
            Err(ParseError::Damaged("the rolling restart has 256 `steps`, but at most 255 are allowed".to_owned()))
        );
    }

    #[test]
    fn roll_status_reads_as_a_table_of_nodes() {
        let began = record(&record(&record(&plan(3), 1, StepResult::Began), 1, StepResult::Done), 2, StepResult::Began);
        let now = "2026-01-01T02:01:05Z";
        assert_eq!(
            began.lines(now),
            [
                "rolling restart of 3 nodes, started by root at 2026-01-01T02:00:00Z (1m 5s ago): new heap",
                "running; 1 of 3 nodes done",
                "kafkanode1: done at 2026-01-01T02:00:00Z (1m 5s ago)",
                "kafkanode2: in progress since 2026-01-01T02:00:00Z (1m 5s ago)",
                "kafkanode3: waiting for kafkanode2",
            ]
        );
        let stopped = record(&began, 2, failed());
        assert_eq!(
            stopped.lines(now)[1..],
            [
                "stopped at kafkanode2: no quorum; 1 of 3 nodes done",
                "kafkanode1: done at 2026-01-01T02:00:00Z (1m 5s ago)",
                "kafkanode2: failed at 2026-01-01T02:00:00Z (1m 5s ago): no quorum",
                "kafkanode3: waiting until the rolling restart is resumed",
            ]
        );
        assert_eq!(plan(1).lines(now)[1..], ["running; 0 of 1 node done", "kafkanode1: next, not started yet"]);
        assert_eq!(
            plan(1).abort("ada").expect("aborted").lines(now)[1..],
            ["aborted by ada; 0 of 1 node done", "kafkanode1: skipped"]
        );
    }

    #[test]
    fn after_a_label_the_summary_does_not_repeat_it() {
        for (verb, begins) in [(RollVerb::Restart, "1 node, started by root"), (RollVerb::Reboot, "reboot of 1 node, ")]
        {
            let text = RollDoc { verb, ..plan(1) }.labelled_lines(AT);
            assert!(text.starts_with(begins) && text.ends_with("\n  kafkanode1: next, not started yet"), "{text}");
        }
    }

    #[test]
    fn an_age_is_shown_if_it_is_known() {
        let now = "2026-01-01T02:05:03Z";
        assert_eq!(with_age("2026-01-01T02:00:00Z", now), "2026-01-01T02:00:00Z (5m 3s ago)");
        assert_eq!(with_age("2026-01-01T02:06:00Z", now), "2026-01-01T02:06:00Z");
        assert_eq!(with_age("noon", now), "noon");
    }

    #[test]
    fn only_the_step_of_a_restart_names_services() {
        let services = [(node(1), vec![Role::Kafka])];
        let doc = RollDoc::parse(plan(2).with_services(&services).render().as_bytes()).expect("a roll");
        assert_eq!(doc.render().matches("services").count(), 1);
        assert!(
            matches!(doc.task_of(&node(1), "b", "l"), RollTask::Begin { services, .. } if services == [Role::Kafka])
        );
        let reboot = RollDoc { verb: RollVerb::Reboot, ..plan(2) };
        assert_eq!(reboot.clone().with_services(&services), reboot);
    }
}
