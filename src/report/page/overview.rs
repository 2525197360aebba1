//! The first part of the page: whether the cluster is healthy, the long work that is in progress, and one row for each
//! node. `page::render` calls it. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::assessment::{
    self, Assessment, Level, NodeState, NodeVerdict, PartitionCount, Subject, Warning, assess, shortages,
};
use crate::cluster::documents::lock::Holder;
use crate::model::{Code, Span, service_label};
use crate::report::actions;
use crate::report::cluster::{ClusterRead, ClusterReport, NodeSeen};
use crate::report::figures::DiskFigures;
use crate::report::status::StatusReport;

use super::html::Html;
use super::{ago, capital, observe, progress};

/// A disk is marked if less than this percentage is free.
const LOW_DISK: u8 = 10;
const DISK_HEAD: &str = "Disk used";
/// What `status --cluster` prints before a restart or reload that a node needs.
const PENDING: &str = "pending";
/// These have a tile or a card of their own.
const SHOWN_ELSEWHERE: [Code; 3] = [Code::LockHeld, Code::WatchdogOff, Code::ResumeAwaited];

fn class(level: Level) -> &'static str {
    match level {
        Level::Good | Level::Note => "good",
        Level::Unknown => "soft",
        Level::Warning => "busy",
        Level::Critical => "bad",
    }
}

/// Each level also has its own sign, because some readers cannot tell the colours apart.
fn sign(level: Level) -> &'static str {
    match level {
        Level::Good | Level::Note => "\u{2713}",
        Level::Unknown => "?",
        Level::Warning => "\u{25b2}",
        Level::Critical => "\u{2715}",
    }
}

pub(super) struct Overview<'a> {
    /// The report of this node.
    local: &'a StatusReport,
    /// With what this node has seen since the read.
    cluster: ClusterReport,
    assessment: Assessment,
    /// How old the state of the other nodes is; `None` if it is unknown.
    age: Option<Duration>,
    /// `None` if they could not be counted.
    partitions: Option<PartitionCount>,
}

impl<'a> Overview<'a> {
    pub(super) fn new(local: &'a StatusReport, read: Option<&ClusterRead>) -> Overview<'a> {
        let (report, age) = match read {
            Some(ClusterRead { report: Ok(report), age }) => (Arc::clone(report), Ok(*age)),
            Some(ClusterRead { report: Err(error), .. }) => {
                (Arc::new(observe::without_read(local)), Err(error.as_str()))
            }
            None => (Arc::new(observe::without_read(local)), Err("kafka-node is reading it now")),
        };
        let seen = observe::observation(local, &report, age);
        Overview {
            local,
            cluster: observe::updated(local, &report, &seen),
            assessment: assess(&seen),
            age: age.ok(),
            partitions: seen.partitions,
        }
    }

    /// The title for the tab of the browser.
    pub(super) fn title(&self) -> String {
        format!("{} {} \u{2013} {}", sign(self.assessment.level), capital(&self.assessment.headline), self.name())
    }

    fn name(&self) -> &str {
        if self.cluster.cluster.is_empty() { "Kafka cluster" } else { &self.cluster.cluster }
    }

    pub(super) fn render(&self, html: &mut Html) {
        let level = self.assessment.level;
        html.tag("<div class=\"top\"><strong>")
            .text(self.name())
            .tag("</strong> <small>kafka-node on ")
            .text(&self.local.node.name);
        html.tag("</small></div>\n<header role=\"status\" class=\"").tag(class(level));
        html.tag("\"><h1><span aria-hidden=\"true\">").tag(sign(level)).tag("</span> ");
        html.text(capital(&self.assessment.headline)).tag("</h1>\n<ul class=\"reasons\">");
        let is_missing = |it: &&Warning| match it.subject {
            Subject::State => false,
            Subject::Partitions => it.level == Level::Critical,
            Subject::Other => !SHOWN_ELSEWHERE.contains(&it.code),
        };
        for (it, help) in Assessment::with_help(&Vec::from_iter(self.assessment.warnings.iter().filter(is_missing))) {
            let place = if it.nodes.is_empty() { String::new() } else { format!("{}: ", it.place()) };
            html.reason(it.code.as_str(), place + &sentence(it, help));
        }
        let pending = self.cluster.nodes.iter().filter(|node| node.facts.pending().is_some()).count();
        // Work in progress restarts the nodes itself.
        if pending > 0 && self.cluster.progress.is_empty() {
            let all = self.cluster.nodes.len();
            html.reason(
                PENDING,
                format!("changes are not in effect on {pending} of {all} nodes; run kafka-node apply"),
            );
        }
        html.tag("</ul></header>\n");
        self.cluster.progress.iter().for_each(|work| progress::render(html, work));
        html.tag("<section class=\"card\"><div class=\"title\"><h2>Nodes</h2>\n");
        if let Some(age) = self.age {
            html.tag("<p><small>Other nodes as of ").text(Span(age).to_string()).tag(" ago.</small></p>");
        }
        html.tag("</div>\n").begin_table(&self.heads(), 4);
        self.cluster.nodes.iter().zip(&self.assessment.nodes).for_each(|(node, verdict)| self.row(html, node, verdict));
        html.tag("</tbody></table></section>\n<dl>");
        let mut tile = |name: &'static str, class: &'static str, text: String| {
            html.tag("<div class=\"card\"><dt>").tag(name).tag("</dt><dd class=\"").tag(class).tag("\">");
            html.text(text).tag("</dd></div>");
        };
        tile("Partitions", "", self.partitions());
        tile("Maintenance lock", "", self.lock());
        if self.cluster.roll.as_ref().is_none_or(|roll| roll.is_over()) {
            tile("Rolling restart", "", if self.cluster.lock.is_some() { "none" } else { "unknown" }.to_owned());
        }
        self.watchdog().into_iter().for_each(|line| tile("Watchdog", "busy", line));
        if let Some(line) = actions::summary(&self.local.actions) {
            tile("Automatic actions on this node", "busy", line);
        }
        html.tag("</dl>\n");
    }

    fn heads(&self) -> [&'static str; 8] {
        let is_kraft =
            self.local.services.controller.is_some() || self.cluster.nodes.iter().any(|it| it.controller.is_string());
        // During a migration a node has both, and the column shows its ZooKeeper server.
        let member = if is_kraft && self.cluster.nodes.iter().all(|it| it.zookeeper.is_none()) {
            "Controller"
        } else {
            "ZooKeeper"
        };
        ["Node", "State", member, "Broker", "Out of sync", DISK_HEAD, "Kafka", "kafka-node"]
    }

    fn row(&self, html: &mut Html, node: &NodeSeen, verdict: &NodeVerdict) {
        let (level, state, heads) = (verdict.level, verdict.state.as_str(), self.heads());
        html.tag("<tr role=\"row\"><th role=\"rowheader\" scope=\"row\">");
        match &node.http {
            Some(address) if node.name != self.local.node.name => {
                html.tag("<a href=\"http://").text(address).tag("/\">").text(&node.name).tag("</a>")
            }
            Some(_) | None => html.text(&node.name),
        };
        html.tag("</th><td role=\"cell\" class=\"wide\"><span class=\"state ").tag(class(level));
        html.tag("\"><span aria-hidden=\"true\">").tag(sign(level)).tag("</span> ").text(state).tag("</span>");
        if let Some(lasting) = lasting(node, verdict.state) {
            html.tag(" <small>for ").text(lasting).tag("</small>");
        }
        let of_state = self.assessment.of_node(&node.name).filter(|it| it.subject == Subject::State);
        let of_state = Assessment::with_help(&Vec::from_iter(of_state));
        let mut reasons = Vec::from_iter(of_state.into_iter().map(|(it, help)| (it.code.as_str(), sentence(it, help))));
        reasons.extend(node.facts.pending().map(|text| (PENDING, text)));
        if !reasons.is_empty() {
            html.tag("<ul class=\"reasons\">");
            for (code, text) in reasons {
                html.reason(code, text);
            }
            html.tag("</ul>");
        }
        let is_old = self.age.is_some_and(|age| age > assessment::READ_LASTS);
        let [member, kafka, out_of_sync] = match is_old {
            // They could contradict the state beside them.
            true => std::array::from_fn(|_| (Level::Unknown, "unknown".to_owned())),
            false => [member(node), self.kafka(node), self.out_of_sync(node)],
        };
        let cells = [member, kafka, out_of_sync, disk(node), release(node), version(node)];
        for (at, (head, (level, text))) in heads.iter().skip(2).zip(cells).enumerate() {
            html.tag("</td>").cell(head, at >= 2);
            // A planned restart explains everything in the row except for a full disk.
            let level = if *head == DISK_HEAD || verdict.state != NodeState::Restarting {
                level
            } else {
                level.min(Level::Warning)
            };
            html.tag("<span class=\"").tag(if level == Level::Good { "" } else { class(level) });
            html.tag("\">").text(text).tag("</span>");
            if let Some(free) = free_percent(node).filter(|_| *head == DISK_HEAD) {
                html.meter(class(level), used(free).into());
            }
        }
        html.tag("</td></tr>\n");
    }

    fn kafka(&self, node: &NodeSeen) -> (Level, String) {
        let has_broker =
            node.controller.is_boolean() || node.report.as_ref().is_some_and(|it| it.services.kafka.is_some());
        let (level, text) = match node.registered {
            Some(true) if node.controller == true => (Level::Good, "registered, controller"),
            Some(true) => (Level::Good, "registered"),
            Some(false) => (Level::Critical, "not registered"),
            None if has_broker || self.age.is_none() || (node.report.is_none() && self.partitions.is_none()) => {
                (Level::Unknown, "unknown")
            }
            None => (Level::Good, "\u{2013}"),
        };
        (level, text.to_owned())
    }

    fn out_of_sync(&self, node: &NodeSeen) -> (Level, String) {
        match node.out_of_sync {
            _ if self.age.is_none() || self.partitions.is_none() => (Level::Unknown, "unknown".to_owned()),
            0 => (Level::Good, "0".to_owned()),
            count => (Level::Warning, count.to_string()),
        }
    }

    fn partitions(&self) -> String {
        let Some(PartitionCount { all, under_replicated, refusing, offline, .. }) = self.partitions else {
            return "unknown".to_owned();
        };
        let refusing = if refusing > 0 { format!(", {refusing} below min.insync.replicas") } else { String::new() };
        match under_replicated + offline {
            0 => format!("{all}, all in sync"),
            _ => format!("{under_replicated} of {all} under-replicated{refusing}, {offline} offline"),
        }
    }

    /// What limits the watchdog on any node. Every node reports the switch of the cluster, but it is shown once.
    fn watchdog(&self) -> Vec<String> {
        let of_node = |node: &NodeSeen| match (&node.report, &node.presence) {
            (Some(report), _) => report.watchdog.lines(&node.name),
            (None, presence) => {
                presence.iter().flat_map(|it| &it.watchdog_off).map(|off| off.describe(&node.name)).collect()
            }
        };
        let mut shown = BTreeSet::new();
        self.cluster.nodes.iter().flat_map(of_node).filter(|line| shown.insert(line.clone())).collect()
    }

    fn lock(&self) -> String {
        match &self.cluster.lock {
            Some(lock) if lock.holders.is_empty() => "free".to_owned(),
            Some(lock) => {
                let held = |holder: &Holder| {
                    let reason = if holder.reason.is_empty() { String::new() } else { format!(" ({})", holder.reason) };
                    format!("{} for {}{reason}", holder.node, ago(&holder.since, &self.local.figures.at))
                };
                lock.holders.iter().map(held).collect::<Vec<_>>().join(", ")
            }
            None => "unknown".to_owned(),
        }
    }
}

/// For how long the node has been healthy, or has not.
fn lasting(node: &NodeSeen, state: NodeState) -> Option<String> {
    match (&node.report, &node.presence) {
        _ if !matches!(state, NodeState::Healthy | NodeState::NotHealthy | NodeState::Stopping) => None,
        (Some(report), _) if !report.node.ready => Some(ago(&report.node.since, &report.figures.at)),
        // A report only says since when the node is ready.
        (_, Some(presence)) if presence.healthy == (state == NodeState::Healthy) => {
            Some(Span(Duration::from_secs(presence.for_seconds)).to_string())
        }
        _ => None,
    }
}

fn sentence(warning: &Warning, help: Option<&str>) -> String {
    let label = warning.service.as_deref().map(|service| service_label(service, warning.code.as_str(), &warning.text));
    let help = help.map(|help| format!(". Help: {help}")).unwrap_or_default();
    format!("{}{}{help}", label.unwrap_or_default(), warning.text)
}

fn member(node: &NodeSeen) -> (Level, String) {
    match node.zookeeper.as_deref().or(node.controller.as_str()) {
        Some("not-serving") => (Level::Critical, "not ready".to_owned()),
        Some("silent") => (Level::Critical, "no response".to_owned()),
        Some(role) => (Level::Good, role.to_owned()),
        None => (Level::Good, "\u{2013}".to_owned()),
    }
}

/// The free share of the fullest disk. A node's own report is more recent than what it has published.
fn free_percent(node: &NodeSeen) -> Option<u8> {
    let disks = node.report.iter().flat_map(|report| &report.figures.disks);
    disks.map(DiskFigures::free_percent).min().or(shortages::free_percent(&node.facts))
}

fn used(free_percent: u8) -> u8 {
    100_u8.saturating_sub(free_percent)
}

fn disk(node: &NodeSeen) -> (Level, String) {
    let left = shortages::time_left(node.report.as_ref().map_or(&node.facts.disks, |report| &report.figures.space));
    match free_percent(node) {
        Some(free) if !left.is_empty() => {
            (if free < LOW_DISK { Level::Critical } else { Level::Warning }, format!("{} %{left}", used(free)))
        }
        Some(free) if free < LOW_DISK => (Level::Critical, format!("{} %, nearly full", used(free))),
        Some(free) => (Level::Good, format!("{} %", used(free))),
        None => (Level::Unknown, "unknown".to_owned()),
    }
}

fn release(node: &NodeSeen) -> (Level, String) {
    known(node.report.as_ref().map_or(&node.facts.kafka_release, |report| &report.node.kafka_release).as_ref())
}

fn version(node: &NodeSeen) -> (Level, String) {
    let reported = node.report.as_ref().map(|report| &report.node.version);
    known(reported.or(node.presence.as_ref().map(|presence| &presence.version)))
}

fn known(text: Option<&String>) -> (Level, String) {
    text.map_or_else(|| (Level::Unknown, "unknown".to_owned()), |text| (Level::Good, text.clone()))
}
