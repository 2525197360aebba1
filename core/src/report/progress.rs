//! The progress of long work, such as a rolling restart or an upgrade: its steps, the nodes of each, and what they wait
//! for. The terminal (`table`), a log (`events`) and the web page all show this one model, and know no kind of work.
//!
//! These types define `progress` in `kafka-node status --cluster --json`. No text in them contains an age, so a text
//! changes only if the state does.

use std::cmp::Ordering;
use std::fmt::Display;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{self, RollDoc, RollState, StepState};
use crate::cluster::documents::workflow::Workflow;
use crate::model::{Awaited, RollVerb, Span, since_1970};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkProgress {
    /// What the work is, e.g. `rolling restart`.
    pub title: String,
    /// The person who started it, and on which machine.
    pub by: String,
    /// That person's reason; may be empty.
    pub because: String,
    pub state: State,
    /// The state for people, e.g. `paused by root on kafkanode1`.
    pub status: String,
    /// How long the work has taken; null if that is unknown.
    pub seconds: Option<u64>,
    pub steps: Vec<Step>,
    /// How to undo the work; may be empty.
    pub way_back: String,
    /// The command for which the work waits, as an operator has planned it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaits: Option<String>,
}

/// A step of the work, or one node's part of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    /// What the step does, or the name of the node.
    pub name: String,
    pub state: State,
    /// What it waits for, or why it has failed; may be empty.
    pub detail: String,
    /// How long it has taken; null if it has not started, or if that is unknown.
    pub seconds: Option<u64>,
    /// The nodes in the order of their turns. Of several steps, only the current one has them.
    pub nodes: Vec<Step>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    #[default]
    NotStarted,
    Waiting,
    Running,
    Paused,
    Failed,
    Aborted,
    Done,
}

impl State {
    pub fn of(state: &RollState) -> State {
        match state {
            RollState::Running => State::Running,
            RollState::Paused { .. } => State::Paused,
            RollState::Aborted { .. } => State::Aborted,
            RollState::Stopped { .. } => State::Failed,
            RollState::Done => State::Done,
        }
    }

    pub fn text(self) -> &'static str {
        match self {
            State::NotStarted => "not started",
            State::Waiting => "waiting",
            State::Running => "in progress",
            State::Paused => "paused",
            State::Failed => "failed",
            State::Aborted => "aborted",
            State::Done => "done",
        }
    }

    /// Begun, or next, but not done.
    pub fn is_current(self) -> bool {
        !matches!(self, State::NotStarted | State::Done)
    }
}

impl WorkProgress {
    /// Work without steps yet.
    pub fn new(title: String, by: &str, state: &RollState, seconds: Option<u64>) -> WorkProgress {
        // The step that has failed gives the reason.
        let status = match state {
            RollState::Stopped { node, .. } => format!("stopped at {node}"),
            other => other.to_string(),
        };
        WorkProgress { title, by: by.to_owned(), state: State::of(state), status, seconds, ..WorkProgress::default() }
    }

    /// A rolling restart: one step. `online` is `None` if the presences could not be read; `now` is RFC 3339.
    pub fn of_roll(roll: &RollDoc, online: Option<&[OnlineNode]>, now: &str) -> WorkProgress {
        let ends = roll.steps.iter().filter_map(|step| match &step.state {
            StepState::Done { at, .. } => Some(at.as_str()),
            StepState::Waiting | StepState::Began { .. } | StepState::Failed { .. } => None,
        });
        let end = match (&roll.state, ends.max_by_key(|at| since_1970(at))) {
            (RollState::Done, Some(at)) => at,
            _ if roll.is_over() => "",
            _ => now,
        };
        let work =
            WorkProgress::new(format!("rolling {}", roll.verb), &roll.by, &roll.state, seconds(&roll.since, end));
        let step = Step {
            name: format!("{} each node", roll.verb),
            state: work.state,
            seconds: work.seconds,
            nodes: nodes(roll, online, now),
            ..Step::default()
        };
        WorkProgress { because: roll.because.clone(), steps: vec![step], ..work }.awaiting(roll.awaited())
    }

    /// The same work, which may wait for a person.
    pub(crate) fn awaiting(self, awaited: Option<Awaited>) -> WorkProgress {
        let Some(command) = awaited.map(Awaited::command) else { return self };
        let status = format!("waiting for the command {command}");
        WorkProgress { state: State::Paused, status, awaits: Some(command), ..self }
    }

    /// Work in stages, without a title. `usual` is the state and detail of the next stage, unless that has a rolling
    /// restart or an obstacle.
    pub fn of_workflow<S: Display>(
        work: &Workflow<S>,
        usual: (State, String),
        roll: Option<&RollDoc>,
        online: Option<&[OnlineNode]>,
        now: &str,
    ) -> WorkProgress {
        let state = work.current_state(roll);
        let end = match state {
            RollState::Done => &work.at,
            RollState::Aborted { .. } => "",
            RollState::Running | RollState::Paused { .. } | RollState::Stopped { .. } => now,
        };
        let nodes = work.own_roll(roll).map(|roll| nodes(roll, online, now)).unwrap_or_default();
        let (current, detail) = match (state, &work.obstacle) {
            (RollState::Stopped { node, reason, .. }, _) if nodes.iter().all(|node| node.state != State::Failed) => {
                (State::Failed, format!("{node}: {reason}"))
            }
            _ if *state != RollState::Running || work.roll_in_progress(roll).is_some() => {
                (State::of(state), String::new())
            }
            (_, Some(obstacle)) => (State::Waiting, format!("{} reports: {}", obstacle.node, obstacle.reason)),
            (_, None) => usual,
        };
        let begin_of = |index: usize| match index.checked_sub(1) {
            None => work.since.as_str(),
            Some(_) if index == work.done => &work.at,
            Some(before) => work.completed.get(before).map_or("", String::as_str),
        };
        let step = |(index, stage): (usize, &S)| {
            let (step, took) =
                (Step { name: stage.to_string(), ..Step::default() }, |end| seconds(begin_of(index), end));
            match index.cmp(&work.done) {
                Ordering::Less => Step { state: State::Done, seconds: took(begin_of(index + 1)), ..step },
                Ordering::Equal => {
                    Step { state: current, detail: detail.clone(), seconds: took(end), nodes: nodes.clone(), ..step }
                }
                Ordering::Greater => step,
            }
        };
        let steps = work.stages.iter().enumerate().map(step).collect();
        WorkProgress { steps, ..WorkProgress::new(String::new(), &work.by, state, seconds(&work.since, end)) }
            .awaiting(work.own_roll(roll).and_then(RollDoc::awaited))
    }

    /// The name of the step at `index`, with its number if there are several.
    pub fn numbered(&self, index: usize, step: &Step) -> String {
        if self.steps.len() > 1 { format!("{}. {}", index + 1, step.name) } else { step.name.clone() }
    }
}

impl Step {
    /// The state; for a step that goes from node to node, how far it is.
    pub fn status(&self) -> String {
        match self.state {
            State::Running if !self.nodes.is_empty() => format!("{} of {} done", done(&self.nodes), self.nodes.len()),
            state => state.text().to_owned(),
        }
    }

    /// How much of the step is done, in percent. A node in progress counts half.
    pub fn percent(&self) -> usize {
        match self.state {
            State::Done => 100,
            State::Running if self.nodes.is_empty() => 50,
            _ => self.nodes.iter().map(Step::percent).sum::<usize>() / self.nodes.len().max(1),
        }
    }
}

/// How many of these steps are done.
pub fn done(steps: &[Step]) -> usize {
    steps.iter().filter(|step| step.state == State::Done).count()
}

/// `1m 5s`; empty if the time is unknown.
pub fn span(seconds: Option<u64>) -> String {
    seconds.map_or_else(String::new, |seconds| Span(Duration::from_secs(seconds)).to_string())
}

/// The time between two times in RFC 3339. They may be from two clocks, so `to` may be the earlier one.
pub fn seconds(from: &str, to: &str) -> Option<u64> {
    Some(since_1970(to)?.saturating_sub(since_1970(from)?).as_secs())
}

/// Each node's part in a rolling restart.
pub fn nodes(roll: &RollDoc, online: Option<&[OnlineNode]>, now: &str) -> Vec<Step> {
    let node = |(index, step): (usize, &roll::Step)| {
        let detail = || online.map_or_else(String::new, |online| detail(step, roll.verb, online));
        let is_next = roll.has_turn(index) && roll.state == RollState::Running;
        let (state, detail, seconds) = match &step.state {
            StepState::Waiting if is_next => (State::Waiting, detail(), None),
            StepState::Waiting => (State::NotStarted, String::new(), None),
            StepState::Began { at, .. } => (State::Running, detail(), seconds(at, now)),
            StepState::Done { at, began } => (State::Done, String::new(), seconds(began, at)),
            StepState::Failed { reason, .. } => (State::Failed, reason.clone(), None),
        };
        Step { name: step.node.clone(), state, detail, seconds, nodes: Vec::new() }
    };
    roll.steps.iter().enumerate().map(node).collect()
}

/// What the node whose turn it is waits for, as far as its presence tells.
fn detail(step: &roll::Step, verb: RollVerb, online: &[OnlineNode]) -> String {
    let Some(node) = online.iter().find(|online| online.node.as_str() == step.node) else {
        return "kafka-node is down or unreachable".to_owned();
    };
    match &step.state {
        _ if !node.seen.healthy => node.seen.status.clone(),
        StepState::Began { life, .. } if *life == node.life => format!("about to {verb}"),
        StepState::Began { .. } => "healthy, and watched under load".to_owned(),
        _ => format!("next, when it is safe to {verb} (kafka-node why on that node has details)"),
    }
}
