//! The one type for all that is wrong or worth knowing, and how several warnings become one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::keys::Outsider;
use crate::cluster::documents::presence::OVERDUE;
use crate::model::{Code, ObjectionCode, SafetyMessage, Shortage, Span, StoppedWork};

use super::partitions;

/// How urgent a fact is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Good,
    /// Worth knowing, but no fault.
    Note,
    #[default]
    Unknown,
    /// Clients are served, but something runs out, slows them, or has no spare copy.
    Warning,
    Critical,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Level::Good => "good",
            Level::Note => "note",
            Level::Unknown => "unknown",
            Level::Warning => "warning",
            Level::Critical => "critical",
        }
    }
}

/// What a warning is about. A view with a table of the nodes or a count of the partitions shows the first two there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// Why a node does not serve.
    State,
    Partitions,
    #[default]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Warning {
    pub level: Level,
    pub code: Code,
    pub subject: Subject,
    /// Empty if it is about the whole cluster.
    pub nodes: Vec<String>,
    /// The service that waits, or has logged the problem.
    pub service: Option<String>,
    /// One sentence, which does not name the nodes.
    pub text: String,
    /// Empty if the text says what to do, or if nothing is necessary.
    pub remedy: String,
    /// How long ago the fact was seen.
    pub age_seconds: u64,
    /// Only of a shortage: of those that differ only in their figures, the one with the least time is quoted.
    #[serde(skip)]
    pub seconds_left: Option<u64>,
}

impl Warning {
    /// Texts contain names from disks and logs, so they lose their control characters.
    pub fn new(level: Level, code: Code, text: impl AsRef<str>, remedy: impl AsRef<str>) -> Warning {
        let [text, remedy] = [text.as_ref(), remedy.as_ref()].map(|it| it.replace(char::is_control, "?"));
        Warning { level, code, text, remedy, ..Warning::default() }
    }

    /// A reason for which `service` waits, on a node that `is_healthy` all the same, or is not.
    pub fn of_wait(service: &str, code: Code, text: &str, remedy: &str, is_healthy: bool) -> Warning {
        let (level, subject) = match code {
            // An operator has asked for these.
            Code::LockHeld | Code::ResumeAwaited | Code::WatchdogOff | Code::Gate => (Level::Note, Subject::Other),
            Code::FormerSettings | Code::LogDirectory => (Level::Critical, Subject::Other),
            Code::WorkStopped | Code::BackupFailed => (Level::Warning, Subject::Other),
            _ if is_healthy => (Level::Warning, Subject::Other),
            _ => (Level::Critical, Subject::State),
        };
        Warning { subject, ..Warning::new(level, code, text, remedy).of_service(service) }
    }

    pub fn of_stopped(stopped: &StoppedWork) -> Warning {
        Warning::new(Level::Warning, Code::WorkStopped, stopped.to_string(), stopped.next_step())
    }

    /// What the safety check says about the whole cluster; `None` if an assessment has its own words for that.
    pub fn of_problem(SafetyMessage { code, text }: &SafetyMessage) -> Option<Warning> {
        let level = match code {
            Code::NodesAbsent | Code::NodeUnwell | Code::BrokersMissing | Code::UnderReplicated | Code::LockTaken => {
                return None;
            }
            Code::Offline => return Some(partitions::offline(text)),
            Code::Unread => Level::Unknown,
            Code::DocumentDamaged | Code::ClusterStop => Level::Warning,
            _ => Level::Note,
        };
        Some(Warning::new(level, code.clone(), text, ""))
    }

    /// `text` names the node whose clock differs.
    pub fn of_clock(text: &str) -> Warning {
        Warning::new(Level::Warning, "clock-differs".into(), text, "correct it, and check the time service there")
    }

    pub fn of_key(Outsider { node, text, remedy }: Outsider) -> Warning {
        Warning {
            nodes: vec![node],
            ..Warning::new(Level::Warning, ObjectionCode::KeyDiffers.as_str().into(), text, remedy)
        }
    }

    pub fn of_shortage(Shortage { code, text, remedy }: &Shortage) -> Warning {
        // These cost records, stop clients or admit strangers now.
        let is_urgent = matches!(
            code,
            Code::DiskFull | Code::BrakeOn | Code::BrakeLeaks | Code::BrakeUnused | Code::ControllerOpen
        );
        Warning::new(if is_urgent { Level::Critical } else { Level::Warning }, code.clone(), text, remedy)
    }

    pub fn of_service(self, service: &str) -> Warning {
        Warning { service: Some(service.replace(char::is_control, "?")), ..self }
    }

    /// The nodes, or "cluster".
    pub fn place(&self) -> String {
        match self.nodes.as_slice() {
            [] => "cluster".to_owned(),
            [first, second, _, _, ..] => format!("{first}, {second} and {} more", self.nodes.len() - 2),
            nodes => nodes.join(", "),
        }
    }

    /// The text names an age that is unusual.
    pub(super) fn with_age(mut self, age: Duration) -> Warning {
        if age > OVERDUE {
            self.text += &format!(" (as of {} ago)", Span(age));
        }
        Warning { age_seconds: age.as_secs(), ..self }
    }

    /// Whether one line can stand for both. Only shortages may differ in their words.
    fn is_like(&self, other: &Warning) -> bool {
        let is_of_other_node = !self.nodes.is_empty() && !other.nodes.is_empty() && self.nodes != other.nodes;
        let has_same_cause = self.code == other.code && self.remedy == other.remedy && self.level == other.level;
        let is_similar = is_of_other_node && self.seconds_left.is_some() && other.seconds_left.is_some();
        has_same_cause && (is_similar || self.text == other.text)
    }
}

/// Joins the warnings that are alike, in the place of the first one.
pub(super) fn merge(warnings: Vec<Warning>) -> Vec<Warning> {
    let mut groups: Vec<Vec<Warning>> = Vec::new();
    for warning in warnings {
        match groups.iter_mut().find(|group| group.iter().all(|it| it.is_like(&warning))) {
            Some(group) => group.push(warning),
            None => groups.push(vec![warning]),
        }
    }
    groups.iter().filter_map(|group| join(group)).collect()
}

fn join(group: &[Warning]) -> Option<Warning> {
    let worst = group.iter().min_by_key(|it| it.seconds_left)?;
    let mut nodes = Vec::from_iter(group.iter().flat_map(|it| it.nodes.iter().cloned()));
    nodes.dedup();
    let text = match group.iter().all(|it| it.text == worst.text) {
        true => worst.text.clone(),
        false => format!("for example on {}: {}", worst.place(), worst.text),
    };
    Some(Warning { nodes, text, ..worst.clone() })
}
