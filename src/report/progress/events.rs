//! The progress of long work for a file or a pipe: one line for each event.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{State, Step, WorkProgress, span};

/// What a step waits for gets a line once it has lasted this long. A node passes through several states in each
/// restart, and those need no line.
const LASTING: Duration = Duration::from_secs(20);

/// What has been printed so far.
#[derive(Debug, Default)]
pub struct Events {
    /// The last status of the whole work.
    status: Option<String>,
    way_back: String,
    /// By the index of the step, and the name of the node or an empty one.
    steps: BTreeMap<(usize, String), Printed>,
    outage: Waits,
}

#[derive(Debug, Default)]
struct Printed {
    states: Vec<State>,
    waits: Waits,
}

/// The reasons of one wait, without their numbers.
#[derive(Debug, Default)]
struct Waits {
    /// The current reason, and since when it is the current one.
    current: (String, Duration),
    printed: BTreeSet<String>,
}

impl Events {
    /// The lines for what has happened since the last call. `now` is any clock that does not jump.
    pub fn new_lines(&mut self, work: &WorkProgress, now: Duration) -> Vec<String> {
        self.outage = Waits::default();
        let mut lines = Vec::new();
        let before = self.status.replace(work.status.clone());
        if before.is_none() {
            let because = if work.because.is_empty() { String::new() } else { format!(" ({})", work.because) };
            lines.push(format!("{}, started by {}{because}: {}", work.title, work.by, work.status));
        }
        for (index, step) in work.steps.iter().enumerate() {
            // The only step of a work has the state of that work.
            let is_shown = work.steps.len() > 1 || !step.detail.is_empty();
            let own = self.steps.entry((index, String::new())).or_default().new_line(step, now).filter(|_| is_shown);
            lines.extend(own.map(|line| format!("{}: {line}", work.numbered(index, step))));
            let indent = if work.steps.len() > 1 { "  " } else { "" };
            for node in &step.nodes {
                let line = self.steps.entry((index, node.name.clone())).or_default().new_line(node, now);
                let took = node.seconds.filter(|_| node.state == State::Done);
                let took = took.map_or_else(String::new, |seconds| format!(" in {}", span(Some(seconds))));
                lines.extend(line.map(|line| format!("{indent}{}: {line}{took}", node.name)));
            }
        }
        if before.is_some_and(|before| before != work.status) {
            lines.push(format!("{}: {}", work.title, work.status));
        }
        if self.way_back != work.way_back {
            self.way_back.clone_from(&work.way_back);
            lines.push(format!("way back: {}", work.way_back));
        }
        lines
    }

    /// Whether to print that the progress cannot be read. A short failure is usual while a server restarts.
    pub fn needs_line(&mut self, error: &str, now: Duration) -> bool {
        self.outage.needs_line(error, now, self.status.is_none())
    }
}

impl Printed {
    fn new_line(&mut self, step: &Step, now: Duration) -> Option<String> {
        // After a failure the step begins again.
        if self.states.last() == Some(&State::Failed) && step.state != State::Failed {
            *self = Printed::default();
        }
        let is_new = !self.states.contains(&step.state);
        if is_new {
            self.states.push(step.state);
        }
        let has_new_wait = self.waits.needs_line(&step.detail, now, step.state == State::Failed);
        match step.state {
            State::NotStarted => None,
            state if has_new_wait && state != State::Running && !step.detail.starts_with(state.text()) => {
                Some(format!("{}: {}", state.text(), step.detail))
            }
            _ if has_new_wait => Some(step.detail.clone()),
            State::Waiting => None,
            state => is_new.then(|| state.text().to_owned()),
        }
    }
}

impl Waits {
    /// Whether `reason` has lasted, or is `urgent`, and has not been printed yet with any numbers.
    fn needs_line(&mut self, reason: &str, now: Duration, urgent: bool) -> bool {
        let is_number = |word: &&str| word.trim_start_matches('(').starts_with(|first: char| first.is_ascii_digit());
        let words: String = reason.split(' ').filter(|word| !is_number(word) && word.len() > 1).collect();
        if words != self.current.0 {
            self.current = (words.clone(), now);
        }
        !reason.is_empty() && (urgent || now.saturating_sub(self.current.1) >= LASTING) && self.printed.insert(words)
    }
}
