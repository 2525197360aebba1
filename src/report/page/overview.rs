//! The first part of the page: whether the cluster is healthy, the rolling restart, and one row for each node.
//! `page::render` calls it. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::documents::roll::{RollDoc, RollState, Step, StepState};
use crate::model::{Presence, SafetyMessage, Span, service_label};
use crate::report::cluster::{ClusterRead, ClusterReport, NodeSeen};
use crate::report::figures::DiskFigures;
use crate::report::status::StatusReport;

use super::ago;
use super::html::Html;

/// A disk is marked if less than this percentage is free.
const LOW_DISK: u8 = 10;
/// The headline names the nodes that are not ready if their names fit into this many bytes.
const NAMES_LIMIT: usize = 40;
/// Codes of the safety check that the page shows elsewhere: in the row of the node, or with the number of partitions.
const SHOWN_ELSEWHERE: [&str; 3] = ["nodes-absent", "node-unwell", "under-replicated"];

/// How urgent a fact is. Each level also has its own sign, because some readers cannot tell the colours apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Good,
    Unknown,
    Busy,
    Bad,
}

impl Level {
    fn class(self) -> &'static str {
        match self {
            Level::Good => "good",
            Level::Unknown => "soft",
            Level::Busy => "busy",
            Level::Bad => "bad",
        }
    }

    fn sign(self) -> &'static str {
        match self {
            Level::Good => "\u{2713}",
            Level::Unknown => "?",
            Level::Busy => "\u{25b2}",
            Level::Bad => "\u{2715}",
        }
    }
}

pub(super) struct Overview<'a> {
    /// The report of this node.
    local: &'a StatusReport,
    cluster: Arc<ClusterReport>,
    rows: Vec<Row>,
    /// How old the state of the other nodes is, or why it is unknown.
    read: Result<String, SafetyMessage>,
}

struct Row {
    node: NodeSeen,
    level: Level,
    state: String,
    lasting: Option<String>,
    reasons: Vec<SafetyMessage>,
}

impl<'a> Overview<'a> {
    pub(super) fn new(local: &'a StatusReport, read: Option<&ClusterRead>) -> Overview<'a> {
        let (cluster, read) = match read {
            Some(ClusterRead { report: Ok(report), age, .. }) => (Some(Arc::clone(report)), Ok(Span(*age).to_string())),
            Some(ClusterRead { report: Err(error), .. }) => (None, Err(error.clone())),
            None => (None, Err("kafka-node is reading it now".to_owned())),
        };
        let read = read.map_err(|text| SafetyMessage { code: "view-unread".to_owned(), text });
        let cluster = cluster.unwrap_or_else(|| Arc::new(without_read(local)));
        let rows = cluster.nodes.iter().map(|node| Row::new(node, local, &cluster)).collect();
        Overview { local, cluster, rows, read }
    }

    /// The most urgent facts in one line, with their level.
    fn headline(&self) -> (Level, String) {
        let count = self.cluster.partitions;
        let partitions = |count: usize, what| match count {
            1 => format!("1 partition is {what}"),
            _ => format!("{count} partitions are {what}"),
        };
        let named = |unknown: bool| {
            let rows =
                self.rows.iter().filter(|row| row.level != Level::Good && (row.level == Level::Unknown) == unknown);
            rows.map(|row| row.node.name.as_str()).collect::<Vec<_>>()
        };
        let (all, not_ready, unknown) = (self.rows.len(), named(false), named(true));
        let is = |names: &[&str]| if names.len() == 1 { "is" } else { "are" };
        let mut parts = Vec::new();
        if count.offline > 0 {
            parts.push(partitions(count.offline, "offline"));
        }
        if !not_ready.is_empty() {
            let names = Some(not_ready.join(", ")).filter(|names| names.len() <= NAMES_LIMIT);
            let names = names.map_or_else(String::new, |names| format!(": {names}"));
            parts.push(format!("{} of {all} nodes {} not ready{names}", not_ready.len(), is(&not_ready)));
        }
        if count.offline == 0 && count.under_replicated > 0 {
            parts.push(partitions(count.under_replicated, "under-replicated"));
        }
        if !unknown.is_empty() {
            parts.push(format!("the state of {} of {all} nodes is unknown", unknown.len()));
        }
        let worst = self.rows.iter().map(|row| row.level).max().unwrap_or(Level::Unknown);
        let level = match (count.offline, count.under_replicated) {
            (0, 0) => worst,
            (0, _) => worst.max(Level::Busy),
            _ => Level::Bad,
        };
        match (parts.is_empty(), all) {
            (false, _) => (level, capital(&parts.join("; "))),
            (true, 1) => (level, format!("{} is ready", self.local.node.name)),
            (true, _) => (level, format!("All {all} nodes are ready")),
        }
    }

    /// The title for the tab of the browser.
    pub(super) fn title(&self) -> String {
        let (level, headline) = self.headline();
        format!("{} {headline} \u{2013} {}", level.sign(), self.name())
    }

    fn name(&self) -> &str {
        if self.cluster.cluster.is_empty() { "Kafka cluster" } else { &self.cluster.cluster }
    }

    pub(super) fn render(&self, html: &mut Html) {
        let (level, headline) = self.headline();
        html.tag("<header role=\"status\"><small>").text(self.name()).tag("</small>\n<h1 class=\"");
        html.tag(level.class()).tag("\"><span aria-hidden=\"true\">").tag(level.sign()).tag("</span> ");
        html.text(headline).tag("</h1>\n<ul class=\"reasons\">");
        for problem in self.cluster.problems.iter().filter(|it| !SHOWN_ELSEWHERE.contains(&it.code.as_str())) {
            html.reason(&problem.code, &problem.text);
        }
        if let Err(reason) = &self.read {
            html.reason(&reason.code, format!("the state of the other nodes is unknown: {}", reason.text));
        }
        html.tag("</ul></header>\n");
        if let Some((head, lines)) = self.cluster.upgrade.as_ref().and_then(|lines| lines.split_first()) {
            html.tag("<section><h2>Upgrade of Kafka</h2>\n<p>").text(capital(head)).tag("</p>\n<ul>");
            for line in lines {
                html.tag("<li>").text(line).tag("</li>");
            }
            html.tag("</ul></section>\n");
        }
        let roll = self.cluster.roll.as_ref().filter(|roll| !roll.is_over());
        if let Some(roll) = roll {
            self.rolling(html, roll);
        }
        html.tag("<h2>Nodes</h2>\n");
        html.begin_table(&self.heads(), 4);
        self.rows.iter().for_each(|row| self.row(html, row));
        html.tag("</tbody></table>\n<dl><dt>Partitions</dt><dd>").text(self.partitions());
        html.tag("</dd><dt>Maintenance lock</dt><dd>").text(self.lock());
        if roll.is_none() {
            html.tag("</dd><dt>Rolling restart</dt><dd>").text(if self.cluster.lock.is_some() {
                "none"
            } else {
                "unknown"
            });
        }
        for line in self.watchdog() {
            html.tag("</dd><dt>Watchdog</dt><dd class=\"busy\">").text(line);
        }
        html.tag("</dd></dl>\n");
        if let Ok(age) = &self.read {
            html.tag("<p class=\"soft\">Other nodes as of ").text(age).tag(" ago.</p>\n");
        }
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
        ["Node", "State", member, "Broker", "Out of sync", "Disk free", "Kafka", "kafka-node"]
    }

    fn row(&self, html: &mut Html, row: &Row) {
        let (node, heads) = (&row.node, self.heads());
        html.tag("<tr role=\"row\"><th role=\"rowheader\" scope=\"row\">");
        match &node.http {
            Some(address) if node.name != self.local.node.name => {
                html.tag("<a href=\"http://").text(address).tag("/\">").text(&node.name).tag("</a>")
            }
            Some(_) | None => html.text(&node.name),
        };
        html.tag("</th><td role=\"cell\" class=\"wide\"><span class=\"state ").tag(row.level.class());
        html.tag("\"><span aria-hidden=\"true\">")
            .tag(row.level.sign())
            .tag("</span> ")
            .text(&row.state)
            .tag("</span>");
        if let Some(lasting) = &row.lasting {
            html.tag(" <small>for ").text(lasting).tag("</small>");
        }
        if !row.reasons.is_empty() {
            html.tag("<ul class=\"reasons\">");
            for reason in &row.reasons {
                html.reason(&reason.code, &reason.text);
            }
            html.tag("</ul>");
        }
        let cells = [member(node), self.kafka(node), self.out_of_sync(node), disk(node), release(node), version(node)];
        for (at, (head, (level, text))) in heads.iter().skip(2).zip(cells).enumerate() {
            html.tag("</td>").cell(head, at >= 2).tag("<span class=\"");
            html.tag(if level == Level::Good { "" } else { level.class() }).tag("\">").text(text).tag("</span>");
        }
        html.tag("</td></tr>\n");
    }

    fn kafka(&self, node: &NodeSeen) -> (Level, String) {
        let has_broker =
            node.controller.is_boolean() || node.report.as_ref().is_some_and(|it| it.services.kafka.is_some());
        let (level, text) = match node.registered {
            Some(true) if node.controller == true => (Level::Good, "registered, controller"),
            Some(true) => (Level::Good, "registered"),
            Some(false) => (Level::Bad, "not registered"),
            None if has_broker || !self.is_read() => (Level::Unknown, "unknown"),
            None => (Level::Good, "\u{2013}"),
        };
        (level, text.to_owned())
    }

    fn out_of_sync(&self, node: &NodeSeen) -> (Level, String) {
        match node.out_of_sync {
            _ if !self.knows_partitions() => (Level::Unknown, "unknown".to_owned()),
            0 => (Level::Good, "0".to_owned()),
            count => (Level::Busy, count.to_string()),
        }
    }

    fn is_read(&self) -> bool {
        self.read.is_ok()
    }

    /// If no broker responds, the number of partitions is 0.
    fn knows_partitions(&self) -> bool {
        let is_complete = self.cluster.problems.iter().all(|problem| problem.code != "view-unread");
        self.is_read() && (is_complete || self.cluster.partitions.all > 0)
    }

    fn partitions(&self) -> String {
        let count = self.cluster.partitions;
        match (count.under_replicated, count.offline) {
            _ if !self.knows_partitions() => "unknown".to_owned(),
            (0, 0) => format!("{}, all in sync", count.all),
            (behind, offline) => format!("{}: {behind} under-replicated, {offline} offline", count.all),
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
        self.rows.iter().flat_map(|row| of_node(&row.node)).filter(|line| shown.insert(line.clone())).collect()
    }

    fn lock(&self) -> String {
        match &self.cluster.lock {
            Some(lock) if lock.holders.is_empty() => "free".to_owned(),
            Some(lock) => lock.holders.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            None => "unknown".to_owned(),
        }
    }

    fn rolling(&self, html: &mut Html, roll: &RollDoc) {
        let now = self.local.figures.at.as_str();
        let progress = format!("{}: {} of {}", roll.verb, roll.done(), roll.steps.len());
        html.tag("<section><h2>Rolling ")
            .text(progress)
            .tag(" nodes done</h2>\n<p>Started by ")
            .text(&roll.by)
            .tag(" ")
            .text(ago(&roll.since, now))
            .tag(" ago");
        if !roll.because.is_empty() {
            html.tag(": ").text(&roll.because);
        }
        html.tag("</p>\n");
        if roll.state != RollState::Running {
            html.tag("<p class=\"state busy\">").text(capital(&roll.state.to_string())).tag("</p>\n");
        }
        html.tag("<ol class=\"steps\">");
        for step in &roll.steps {
            let (level, text) = match &step.state {
                StepState::Waiting => (Level::Unknown, "waiting".to_owned()),
                StepState::Began { at, .. } => (Level::Busy, format!("{} started {} ago", roll.verb, ago(at, now))),
                StepState::Done { at, .. } => (Level::Good, format!("done {} ago", ago(at, now))),
                StepState::Failed { reason, at } => (Level::Bad, format!("failed {} ago: {reason}", ago(at, now))),
            };
            html.tag("<li class=\"").tag(level.class()).tag("\"><strong><span aria-hidden=\"true\">");
            html.tag(if level == Level::Unknown { "\u{25cb}" } else { level.sign() }).tag("</span> ").text(&step.node);
            html.tag("</strong><br><span>").text(text).tag("</span></li>");
        }
        html.tag("</ol></section>\n");
    }
}

impl Row {
    fn new(node: &NodeSeen, local: &StatusReport, cluster: &ClusterReport) -> Row {
        let mut node = node.clone();
        if node.name == local.node.name {
            node.report = Some(local.clone());
        }
        // Each running supervisor publishes its status as a presence. This node's supervisor runs, so if there is no
        // presence at all, the read has failed.
        let is_read = cluster.nodes.iter().any(|it| it.presence.is_some());
        let (level, state, lasting) = match (&node.report, &node.presence) {
            (Some(report), _) => {
                let level = match (report.node.ready, report.node.state.as_str()) {
                    (true, "ready") => Level::Good,
                    (_, "degraded") => Level::Bad,
                    _ => Level::Busy,
                };
                (level, report.node.state.clone(), Some(ago(&report.node.since, &report.figures.at)))
            }
            (None, Some(presence)) => {
                let lasting = Span(Duration::from_secs(presence.for_seconds)).to_string();
                let (level, state) = match (presence.healthy, presence.status.as_str()) {
                    (true, _) => (Level::Good, "ready"),
                    (false, Presence::STOPPING) => (Level::Busy, "stopping"),
                    (false, _) => (Level::Bad, "not ready"),
                };
                (level, state.to_owned(), Some(lasting))
            }
            (None, None) if is_read => (Level::Bad, "no response".to_owned(), None),
            (None, None) => (Level::Unknown, "unknown".to_owned(), None),
        };
        // A node that is down for a rolling restart is no alarm.
        let mut steps = cluster.roll.iter().flat_map(|roll| &roll.steps);
        let is_restarting = |step: &Step| step.node == node.name && matches!(step.state, StepState::Began { .. });
        let level = if steps.any(is_restarting) { level.min(Level::Busy) } else { level };
        let reasons = reasons(&node, local, is_read);
        Row { node, level, state, lasting, reasons }
    }
}

/// Why a node is not ready, as far as it is known.
fn reasons(node: &NodeSeen, local: &StatusReport, is_read: bool) -> Vec<SafetyMessage> {
    let message = |code: &str, text: String| SafetyMessage { code: code.to_owned(), text };
    match (&node.report, &node.presence) {
        (Some(report), _) => {
            let of = |service: &str, code: &str, text: &str| message(code, service_label(service, code, text) + text);
            let waits = report.waiting_for.iter().map(|it| of(&it.service, &it.code, &it.text));
            let troubles = report
                .troubles
                .iter()
                .map(|it| of(&it.service, &it.code, &format!("{}. Help: {}", it.text, it.remedy)));
            waits.chain(troubles).collect()
        }
        (None, Some(presence)) if presence.healthy || ["", Presence::STOPPING].contains(&presence.status.as_str()) => {
            Vec::new()
        }
        (None, Some(presence)) => vec![message("node-unwell", presence.status.clone())],
        (None, None) => {
            let machine = local.figures.peers.iter().find(|peer| peer.node == node.name).map(|peer| peer.reachable);
            let text = match (is_read, machine) {
                (true, Some(true)) => "kafka-node is down or unreachable; the machine responds",
                (_, Some(false)) => "the machine does not respond",
                (true, None) => "kafka-node is down or unreachable",
                (false, Some(true) | None) => return Vec::new(),
            };
            vec![message("nodes-absent", text.to_owned())]
        }
    }
}

/// What this node knows about the cluster without a read: the names of the nodes.
fn without_read(local: &StatusReport) -> ClusterReport {
    let names = [&local.node.name].into_iter().chain(local.figures.peers.iter().map(|peer| &peer.node));
    let nodes = names.map(|name| NodeSeen { name: name.clone(), ..NodeSeen::default() }).collect();
    ClusterReport { nodes, ..ClusterReport::default() }
}

fn member(node: &NodeSeen) -> (Level, String) {
    match node.zookeeper.as_deref().or(node.controller.as_str()) {
        Some("not-serving") => (Level::Bad, "not ready".to_owned()),
        Some("silent") => (Level::Bad, "no response".to_owned()),
        Some(role) => (Level::Good, role.to_owned()),
        None => (Level::Good, "\u{2013}".to_owned()),
    }
}

/// The free share of the fullest disk. A node's own report is more recent than what it has published.
fn free_percent(node: &NodeSeen) -> Option<u8> {
    let disks = node.report.iter().flat_map(|report| &report.figures.disks);
    disks.map(DiskFigures::free_percent).min().or(node.facts.disk_free_percent)
}

fn disk(node: &NodeSeen) -> (Level, String) {
    match free_percent(node) {
        Some(free) if free < LOW_DISK => (Level::Bad, format!("{free} %, low")),
        Some(free) => (Level::Good, format!("{free} %")),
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

fn capital(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().map_or_else(String::new, |first| first.to_uppercase().chain(characters).collect())
}
