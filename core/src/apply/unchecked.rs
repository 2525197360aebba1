//! Decides whether a plan may begin although Kafka has not judged the settings of a node. A check that could not run
//! is no approval. But some releases, options or config providers never give a verdict, so a person can agree.

use std::collections::BTreeSet;

use crate::model::Objection;
use crate::workflow::consent::Step;

use super::report::NodeReport;

/// The code of the finding, with which a node's note begins. Every release of kafka-node passes the notes on, but an
/// earlier one would drop a new field.
pub const CODE: &str = "settings-unchecked";

pub const WAY_ON: &str = "run the command again; if the check fails each time, add --allow-unchecked: a JVM that does not start stops the change";

/// What a plan with the `unchecked` settings needs consent to. `is_allowed` is `--allow-unchecked`.
pub fn step(unchecked: &[Objection], is_allowed: bool) -> Step {
    if unchecked.is_empty() || is_allowed { Step::Ordinary } else { Step::Unchecked }
}

/// Each check of `report` that has given no verdict.
pub(super) fn of_node(report: &NodeReport) -> impl Iterator<Item = Objection> {
    let texts = report.notes.iter().filter_map(|note| note.strip_prefix(CODE)?.strip_prefix(": "));
    BTreeSet::from_iter(texts).into_iter().map(|text| Objection::new(CODE, text).on(&report.node))
}
