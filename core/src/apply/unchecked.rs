//! Decides whether a plan may begin although Kafka has not judged the settings of a node. A check that could not run
//! is no approval. But some releases, options or config providers never give a verdict, so a person can agree.

use std::collections::BTreeSet;

use crate::model::Objection;

use super::report::NodeReport;

/// The code of the finding, with which a node's note begins. Every release of kafka-node passes the notes on, but an
/// earlier one would drop a new field.
pub const CODE: &str = "settings-unchecked";

pub const WAY_ON: &str = "run the command again; if the check fails each time, add --allow-unchecked: a JVM that does not start stops the change";

/// What the command does before it starts a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Approval {
    /// It needs no more than any other plan.
    Usual,
    /// The question to the operator names the doubts.
    Ask,
    Refuse,
}

impl Approval {
    /// `yes` is `--yes`, and `is_allowed` is the option that accepts these `doubts`, such as `--allow-unchecked`.
    pub fn of<T>(doubts: &[T], yes: bool, is_allowed: bool) -> Approval {
        match (doubts.is_empty() || is_allowed, yes) {
            (true, _) => Approval::Usual,
            (false, false) => Approval::Ask,
            (false, true) => Approval::Refuse,
        }
    }
}

/// Each check of `report` that has given no verdict.
pub(super) fn of_node(report: &NodeReport) -> impl Iterator<Item = Objection> {
    let texts = report.notes.iter().filter_map(|note| note.strip_prefix(CODE)?.strip_prefix(": "));
    BTreeSet::from_iter(texts).into_iter().map(|text| Objection::new(CODE, text).on(&report.node))
}
