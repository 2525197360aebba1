//! `kafka-node why`: says whether something is wrong with this node or its cluster, the worst first, as text or JSON.
//!
//! Effects: queries the supervisor, the cluster and the log directories.

use std::time::Duration;

use serde_json::{Value, json};

use crate::assessment::shortages::{self, NodeShortage};
use crate::assessment::{Assessment, Level, Observation, Warning, assess};
use crate::checks::{Finding, stray_partitions};
use crate::cluster::documents::presence::{OnlineNode, differing_clocks};
use crate::cluster::safety::plain::Supervision;
use crate::cluster::store::Store;
use crate::config::Config;
use crate::diagnosis::node::{deleting_edit, others_unknown};
use crate::diagnosis::stall::{self, Scope};
use crate::diagnosis::{self, addresses, supervision, warning_of};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::machine::node_release::chosen_release;
use crate::model::{Code, Shortage};
use crate::report::status::StatusReport;
use crate::report::stop_record::StopRecord;

use super::common::{Row, table};
use super::display::colour::Colours;
use super::status::{coded, read};
use super::{Exit, NodePaths, as_running};

/// How long `why` reads the cluster. One whose disks fill is busy.
const READ_LIMIT: Duration = Duration::from_millis(3000);
/// The same on a node that is not ready: its own reasons matter more, and its cluster may be down.
const NOT_READY_LIMIT: Duration = Duration::from_millis(1500);
/// A read ends with a few short requests after its limit.
const AFTER_LIMIT: Duration = Duration::from_millis(700);
/// How long `why` waits for the listing of the log directories.
const STRAYS_LIMIT: Duration = Duration::from_millis(500);

pub(super) fn why(node: &NodePaths, json: bool) -> Exit {
    if let Some(record) = StopRecord::read(&node.runtime_dir) {
        return super::unsupervised::why(&record, node, json);
    }
    if let Some(config) = node.config.as_ref().filter(|config| supervision::find(config) == Supervision::Plain) {
        return super::why_plain::why(config, json);
    }
    let render = |report: &StatusReport| {
        let answer = Answer::collect(node, report);
        if json { format!("{:#}", answer.as_json()) } else { answer.as_text(Colours::of_stdout()) }
    };
    read(&node.runtime_dir, &render).print()
}

/// The text is made of `assessment` alone. The JSON also has the facts behind it, each kind in a field of its own.
struct Answer<'a> {
    report: &'a StatusReport,
    assessment: Assessment,
    findings: Vec<Finding>,
    shortages: Vec<NodeShortage>,
    /// A whole line of help.
    recover_hint: Option<String>,
    /// A sentence for each node whose clock differs.
    clocks: Vec<String>,
}

/// What a read of the cluster has found.
struct Others {
    seen: Observation,
    online: Vec<OnlineNode>,
    /// Why the states of the nodes are not known.
    unread: Option<String>,
}

impl<'a> Answer<'a> {
    fn collect(node: &NodePaths, report: &'a StatusReport) -> Answer<'a> {
        let config = node.config.as_ref();
        // Each of these may take seconds, so they run at the same time.
        // The read also finds an upgrade that is not finished.
        let needs_read = |config: &&Config| config.nodes.len() > 1 || chosen_release(config).is_some();
        let asked = config.filter(needs_read).map(as_running).zip(read_limit(report));
        let others = spawn(move || asked.map(|(config, limit)| read_others(config, limit)));
        let own = config.cloned();
        let strays = spawn(move || stray_partitions(&own?, Deadline::after(STRAYS_LIMIT)));
        let mut findings = stalls(node, report);
        findings.extend(config.and_then(addresses::gone));
        // The supervisor knows only the files that it has loaded.
        if report.shortages.iter().all(|it| it.code != Code::RetentionKept) {
            findings.extend(config.and_then(deleting_edit));
        }
        let others = others.wait(Deadline::after(READ_LIMIT + AFTER_LIMIT * 2)).flatten();
        findings.extend(strays.wait(Deadline::after(STRAYS_LIMIT)).flatten());
        Answer { recover_hint: recover_hint(node, report), ..Answer::new(config, report, others, findings) }
    }

    /// `others` is `None` if the cluster was not read.
    fn new(
        config: Option<&Config>,
        report: &'a StatusReport,
        others: Option<Result<Others, String>>,
        mut findings: Vec<Finding>,
    ) -> Answer<'a> {
        let without_read = || config.map_or_else(|| report.observation_alone(), |config| report.observation(config));
        let Others { mut seen, online, unread } = match others {
            Some(Ok(mut others)) => {
                others.seen.add_own(&report.node.name, report.statement(), &report.surroundings());
                // A large or busy cluster takes longer than `why` waits. This node's own count then takes the place of
                // the read.
                if others.unread.is_none() && others.seen.partitions.is_some() {
                    others.seen.warnings.retain(|it| it.code != Code::Unread);
                }
                others
            }
            Some(Err(error)) => Others { seen: without_read(), online: Vec::new(), unread: Some(error) },
            None => Others { seen: without_read(), online: Vec::new(), unread: None },
        };
        seen.warnings.extend(findings.iter().map(warning_of));
        // A node that is not ready has reasons of its own, which also explain a failed read.
        if let Some(unknown) = unread.as_deref().map(others_unknown).filter(|_| report.node.ready) {
            if seen.warnings.iter().all(|it| it.code != Code::Unread) {
                seen.warnings.push(warning_of(&unknown));
            }
            findings.push(unknown);
        }
        let brokers = config.map(shortages::brokers).unwrap_or_default();
        Answer {
            report,
            assessment: assess(&seen),
            findings,
            shortages: shortages::with_overloads(all_shortages(report, &online), &brokers),
            recover_hint: None,
            clocks: if report.node.ready { differing_clocks(online.iter()) } else { Vec::new() },
        }
    }

    fn as_text(&self, colours: Colours) -> String {
        let node = &self.report.node;
        let is_shown = |it: &&Warning| node.ready || it.level != Level::Unknown;
        let warnings = Vec::from_iter(self.assessment.warnings.iter().filter(is_shown));
        let own = format!("{} (id {}) is {}", node.name, node.id, colours.state(&node.state));
        if warnings.is_empty() && self.assessment.level == Level::Good {
            return format!("nothing to wait for: {own}; {}\n", self.assessment.headline);
        }
        let mut text = table(&rows(&warnings, &node.name, colours), "");
        text.extend(self.recover_hint.as_deref());
        // Some reasons, such as a held lock or another node, do not keep this node from being ready.
        if node.ready || warnings.is_empty() {
            text += &format!("{own}\n");
        }
        text
    }

    fn as_json(&self) -> Value {
        let Answer { report, assessment, findings, shortages, recover_hint, clocks } = self;
        json!({
            "node": report.node,
            "assessment": assessment,
            "waiting_for": report.waiting_for,
            "troubles": report.troubles,
            "losses": report.losses,
            "shortages": shortages,
            "certificates": report.figures.certificates,
            "warnings": findings,
            "recover_hint": recover_hint.as_deref().map(|line| line.trim().trim_start_matches("help: ")),
            "clocks": clocks,
        })
    }
}

/// A line for each warning, and one for its help. A warning about a service of the node `own` begins with the service.
pub(super) fn rows(warnings: &[&Warning], own: &str, colours: Colours) -> Vec<Row> {
    let mut rows = Vec::new();
    for (it, help) in Assessment::with_help(warnings) {
        let place = it.service.clone().filter(|_| it.nodes == [own]).unwrap_or_else(|| it.place());
        rows.push(vec![format!("{place}:"), coded(&colours.code(it.code.as_str()), &it.text)]);
        rows.extend(help.map(|help| vec![String::new(), format!("help: {help}")]));
    }
    rows
}

/// Blocks for a little more than `limit`.
fn read_others(config: Config, limit: Duration) -> Result<Others, String> {
    let read = async move || {
        let store = Store::of(&config);
        let status = diagnosis::cluster::read(&config, &store, false, limit).await;
        let unread = status.online_nodes.as_ref().err().map(ToString::to_string);
        let online = config.nodes.iter().filter_map(|node| status.last_presence(node).cloned()).collect();
        let mut seen = status.observation();
        if !status.view.unread.is_empty() {
            // Slow brokers may have left the quorum members no time to respond.
            seen.nodes.iter_mut().for_each(|node| node.member = None);
        }
        Others { seen, online, unread }
    };
    block_on(Deadline::after(limit + AFTER_LIMIT), read).ok_or_else(|| "the cluster did not respond in time".to_owned())
}

/// Only a node that has a part in a working cluster asks: otherwise that would only delay the answer.
fn stalls(node: &NodePaths, report: &StatusReport) -> Vec<Finding> {
    let is_behind = report.waits_for(Code::BehindInSync);
    match &node.config {
        Some(config) if report.node.ready || is_behind => stall::find_blocking(&as_running(config), Scope::All),
        Some(_) | None => Vec::new(),
    }
}

fn recover_hint(node: &NodePaths, report: &StatusReport) -> Option<String> {
    // With a slow disk, only this node's member may have left the quorum.
    if !report.waits_for(Code::Quorum) || report.shortages.iter().any(|it| it.code == Code::DiskSlow) {
        return None;
    }
    super::recover::hint(as_running(node.config.as_ref()?))
}

/// `None` without a quorum: asking would only delay the answer.
fn read_limit(report: &StatusReport) -> Option<Duration> {
    match report.node.ready {
        true => Some(READ_LIMIT),
        // A slow member may be the only one that has left the quorum.
        false if report.slowdown().is_some() => Some(NOT_READY_LIMIT),
        false if report.waits_for(Code::Quorum) => None,
        false => Some(NOT_READY_LIMIT),
    }
}

/// What a node publishes about itself, which includes the absence of its broker.
fn published_shortages(online: &OnlineNode) -> Vec<Shortage> {
    let absence = online.facts.absence().map(|it| Shortage { text: it.text + &online.as_of(), ..it });
    online.dated_shortages().into_iter().chain(absence).collect()
}

/// This node's report is more recent than its presence.
fn all_shortages(report: &StatusReport, online: &[OnlineNode]) -> Vec<NodeShortage> {
    let own = report.node.name.as_str();
    let dated = Vec::from_iter(online.iter().map(|it| (it.node.as_str(), published_shortages(it))));
    let published = dated.iter().map(|(node, shortages)| (*node, shortages.as_slice()));
    shortages::join([(own, report.shortages.as_slice())].into_iter().chain(published.filter(|(node, _)| *node != own)))
}

#[cfg(test)]
pub(super) fn text_of(report: &StatusReport) -> String {
    Answer::new(None, report, None, Vec::new()).as_text(Colours::Off)
}

#[cfg(test)]
mod tests;
