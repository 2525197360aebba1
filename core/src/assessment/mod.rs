//! Whether the cluster is healthy, and if not, why. Each view collects an [`Observation`], and shows the [`Assessment`]
//! that [`assess`] makes of it: `status`, `why`, the page, systemd's status line, the metrics and the JSON.
//!
//! Absent on purpose: any decision. No action and no safety check reads an assessment.
//!
//! # Invariants
//! - Only facts that are known and recent make a level [`Level::Good`].
//! - A node of which a JVM responds is never called unresponsive or stopped.

mod headline;
mod nodes;
mod observation;
mod partitions;
pub mod shortages;
mod warning;

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{Code, Span};

pub use nodes::{NodeState, NodeVerdict};
pub use observation::{NodeObservation, Observation, Statement, Supervisor, Surroundings};
pub use partitions::PartitionCount;
pub use warning::{Level, Subject, Warning};

/// A read of the cluster that is older says nothing about the present.
pub const READ_LASTS: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assessment {
    /// The worst level of a node or a warning. Notes do not count.
    pub level: Level,
    /// The most urgent facts in one line.
    pub headline: String,
    /// In the order of the configuration, without those that the view cannot see.
    pub nodes: Vec<NodeVerdict>,
    /// The worst first. What several nodes have in common is said once.
    pub warnings: Vec<Warning>,
}

impl Assessment {
    pub fn node(&self, name: &str) -> Option<&NodeVerdict> {
        self.nodes.iter().find(|it| it.name == name)
    }

    /// The warnings that concern the node `name`.
    pub fn of_node<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Warning> {
        self.warnings.iter().filter(move |it| it.nodes.iter().any(|node| node == name))
    }

    /// Each warning with its remedy, unless the next one has the same.
    pub fn with_help<'a>(warnings: &[&'a Warning]) -> Vec<(&'a Warning, Option<&'a str>)> {
        let help = |(at, it): (usize, &&'a Warning)| {
            let is_repeated = warnings.get(at + 1).is_some_and(|next| next.remedy == it.remedy);
            (*it, (!is_repeated && !it.remedy.is_empty()).then_some(it.remedy.as_str()))
        };
        warnings.iter().enumerate().map(help).collect()
    }
}

pub fn assess(seen: &Observation) -> Assessment {
    let mut warnings = Vec::new();
    let mut verdicts = Vec::new();
    let quorum = nodes::Quorum::of(&seen.nodes);
    for node in seen.nodes.iter().filter(|it| !it.is_out_of_sight()) {
        verdicts.push(nodes::judge(node, seen.age, quorum, &mut warnings));
    }
    warnings.extend(of_shortages(seen));
    warnings.extend(partitions::warnings(seen));
    warnings.extend(of_stopped_work(seen));
    warnings.extend(seen.warnings.iter().cloned());
    if seen.age > READ_LASTS {
        let text = format!("this is the cluster as of {} ago", Span(seen.age));
        warnings
            .push(Warning { age_seconds: seen.age.as_secs(), ..Warning::new(Level::Unknown, Code::Unread, text, "") });
    }
    let mut warnings = warning::merge(warnings);
    // A slow node also replies late and falls behind, so the slowdown comes before the other facts of its level.
    warnings.sort_by_key(|it| (Reverse(it.level), !it.code.is_slowdown(), it.subject));
    let levels = verdicts.iter().map(|it| it.level).chain(warnings.iter().map(|it| it.level));
    let level = levels.filter(|level| *level != Level::Note).max().unwrap_or(Level::Unknown);
    Assessment { level, headline: headline::of(seen, &verdicts, &warnings), nodes: verdicts, warnings }
}

/// Each supervisor reports it, but it is no fault of its node. A view that reads the documents may have it already.
fn of_stopped_work(seen: &Observation) -> Option<Warning> {
    if seen.warnings.iter().any(|it| it.code == Code::WorkStopped) {
        return None;
    }
    let statements = seen.nodes.iter().filter_map(NodeObservation::statement);
    let mut present = statements.filter(|it| it.age.is_zero()).flat_map(|it| &it.warnings);
    present.find(|it| it.code == Code::WorkStopped).map(|it| Warning { service: None, ..it.clone() })
}

fn of_shortages(seen: &Observation) -> Vec<Warning> {
    let statement = |name: &str| seen.nodes.iter().find(|it| it.name == name)?.statement();
    let of_nodes = seen.nodes.iter().filter_map(|it| Some((it.name.as_str(), it.statement()?.shortages.as_slice())));
    let brokers = Vec::from_iter(seen.nodes.iter().filter(|it| it.serves_clients).map(|it| it.name.as_str()));
    let warning = |it: shortages::NodeShortage| {
        let statement = it.node.as_deref().and_then(statement);
        let has_fault = statement.is_some_and(|statement| !statement.is_healthy);
        let mut warning = Warning::of_shortage(&it.shortage);
        if has_fault && it.shortage.is_slowdown() {
            warning.level = Level::Critical;
        }
        warning.seconds_left = Some(statement.and_then(|it| it.seconds_left).unwrap_or(u64::MAX));
        warning.nodes.extend(it.node);
        warning.with_age(statement.map_or(Duration::ZERO, |it| it.age))
    };
    shortages::with_overloads(shortages::join(of_nodes), &brokers).into_iter().map(warning).collect()
}
