//! The first part of the page: whether the cluster is healthy, the long work that is in progress, and one row for each
//! node. `page::render` calls it. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::documents::lock::Holder;
use crate::cluster::documents::presence::OVERDUE;
use crate::cluster::documents::roll::{Step, StepState};
use crate::model::{Presence, SafetyMessage, Shortage, Span, service_label};
use crate::report::cluster::{ClusterRead, ClusterReport, NodeSeen};
use crate::report::figures::DiskFigures;
use crate::report::shortages::{self, NodeShortage};
use crate::report::status::StatusReport;

use super::html::Html;
use super::{ago, capital, progress};

/// A disk is marked if less than this percentage is free.
const LOW_DISK: u8 = 10;
const DISK_HEAD: &str = "Disk used";
/// What `status --cluster` prints before a restart or reload that a node needs.
const PENDING: &str = "pending";
/// The headline names the nodes that are not healthy if their names fit into this many bytes.
const NAMES_LIMIT: usize = 40;
/// Codes of the safety check that the page shows elsewhere: in the row of the node, with the number of partitions, or
/// with the lock.
const SHOWN_ELSEWHERE: [&str; 4] = ["nodes-absent", "node-unwell", "under-replicated", "lock-taken"];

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
    /// The state of the cluster is much older than the report of this node.
    is_old: bool,
}

struct Row {
    node: NodeSeen,
    level: Level,
    state: String,
    lasting: Option<String>,
    /// The node is not healthy because of its step in a rolling restart.
    is_restarting: bool,
    reasons: Vec<SafetyMessage>,
}

impl<'a> Overview<'a> {
    pub(super) fn new(local: &'a StatusReport, read: Option<&ClusterRead>) -> Overview<'a> {
        let is_old = read.is_some_and(|read| read.age > OVERDUE);
        let (cluster, read) = match read {
            Some(ClusterRead { report: Ok(report), age, .. }) => (Some(Arc::clone(report)), Ok(Span(*age).to_string())),
            Some(ClusterRead { report: Err(error), .. }) => (None, Err(error.clone())),
            None => (None, Err("kafka-node is reading it now".to_owned())),
        };
        let read = read.map_err(|text| SafetyMessage { code: "view-unread".to_owned(), text });
        let cluster = cluster.unwrap_or_else(|| Arc::new(without_read(local)));
        let rows = cluster.nodes.iter().filter(|node| !node.left).map(|node| Row::new(node, local, &cluster)).collect();
        Overview { local, cluster, rows, read, is_old }
    }

    fn shortages(&self) -> Vec<NodeShortage> {
        let all = shortages::join(self.rows.iter().map(|row| (row.node.name.as_str(), shortages_of(&row.node))));
        let brokers = self.rows.iter().filter(|row| row.node.registered.is_some());
        shortages::with_overloads(all, &Vec::from_iter(brokers.map(|row| row.node.name.as_str())))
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
            rows.filter(|row| !row.is_restarting).map(|row| row.node.name.as_str()).collect::<Vec<_>>()
        };
        let (all, unhealthy, unknown) = (self.rows.len(), named(false), named(true));
        let is = |names: &[&str]| if names.len() == 1 { "is" } else { "are" };
        let mut parts = Vec::new();
        if count.offline > 0 {
            parts.push(partitions(count.offline, "offline"));
        }
        if !unhealthy.is_empty() {
            let names = Some(unhealthy.join(", ")).filter(|names| names.len() <= NAMES_LIMIT);
            let names = names.map_or_else(String::new, |names| format!(": {names}"));
            parts.push(format!("{} of {all} nodes {} not healthy{names}", unhealthy.len(), is(&unhealthy)));
        }
        let restarting = self.rows.iter().filter(|row| row.is_restarting);
        parts.extend(restarting.map(|row| format!("node {} is restarting", row.node.name)));
        if count.offline == 0 && count.under_replicated > 0 {
            parts.push(partitions(count.under_replicated, "under-replicated"));
        }
        if !unknown.is_empty() {
            parts.push(format!("the state of {} of {all} nodes is unknown", unknown.len()));
        }
        let shortages = self.shortages();
        if shortages.iter().any(|it| it.shortage.code == Shortage::BRAKE_ON) {
            parts.push("producers are slowed".to_owned());
        }
        if shortages.iter().any(|it| it.shortage.code == Shortage::CLUSTER_OVERLOADED) {
            parts.push("the cluster is overloaded".to_owned());
        }
        let (slowdowns, risks): (Vec<_>, Vec<_>) = shortages.iter().partition(|it| it.shortage.is_slowdown());
        for (shortages, state) in [(slowdowns, "slow"), (risks, "at risk")] {
            let nodes = Vec::from_iter(BTreeSet::from_iter(shortages.iter().filter_map(|it| it.node.as_deref())));
            if !nodes.is_empty() {
                parts.push(format!("{} of {all} nodes {} {state}", nodes.len(), is(&nodes)));
            }
        }
        let worst = self.rows.iter().map(|row| row.level.max(urgency(&row.node))).max().unwrap_or(Level::Unknown);
        let level = match (count.offline, count.under_replicated) {
            (0, 0) => worst,
            (0, _) => worst.max(Level::Busy),
            _ => Level::Bad,
        };
        match (parts.is_empty(), all) {
            (false, _) => (level, capital(&parts.join("; "))),
            (true, 1) => (level, format!("{} is healthy", self.local.node.name)),
            (true, _) => (level, format!("All {all} nodes are healthy")),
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
        html.tag("<div class=\"top\"><strong>")
            .text(self.name())
            .tag("</strong> <small>kafka-node on ")
            .text(&self.local.node.name);
        html.tag("</small></div>\n<header role=\"status\" class=\"").tag(level.class());
        html.tag("\"><h1><span aria-hidden=\"true\">").tag(level.sign()).tag("</span> ");
        html.text(headline).tag("</h1>\n<ul class=\"reasons\">");
        let is_planned = self.rows.iter().all(|row| row.is_restarting == (row.node.registered == Some(false)))
            && self.rows.iter().any(|row| row.is_restarting);
        let is_shown = |code: &str| SHOWN_ELSEWHERE.contains(&code) || (is_planned && code == "brokers-missing");
        for problem in self.cluster.problems.iter().filter(|it| !is_shown(&it.code)) {
            html.reason(&problem.code, &problem.text);
        }
        for (it, help) in shortages::with_help(&self.shortages()) {
            let help = help.map(|help| format!(". Help: {help}")).unwrap_or_default();
            html.reason(&it.shortage.code, format!("{}: {}{help}", it.place(), it.shortage.text));
        }
        let pending = self.rows.iter().filter(|row| row.node.facts.pending().is_some()).count();
        // Work in progress restarts the nodes itself.
        if pending > 0 && self.cluster.progress.is_empty() {
            let all = self.rows.len();
            html.reason(
                PENDING,
                format!("changes are not in effect on {pending} of {all} nodes; run kafka-node apply"),
            );
        }
        if let Err(reason) = &self.read {
            html.reason(&reason.code, format!("the state of the other nodes is unknown: {}", reason.text));
        }
        if let Ok(age) = &self.read
            && self.is_old
        {
            html.reason("view-unread", format!("this is the cluster as of {age} ago; kafka-node is reading it again"));
        }
        html.tag("</ul></header>\n");
        self.cluster.progress.iter().for_each(|work| progress::render(html, work));
        html.tag("<section class=\"card\"><div class=\"title\"><h2>Nodes</h2>\n");
        if let Ok(age) = &self.read {
            html.tag("<p><small>Other nodes as of ").text(age).tag(" ago.</small></p>");
        }
        html.tag("</div>\n").begin_table(&self.heads(), 4);
        self.rows.iter().for_each(|row| self.row(html, row));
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

    fn row(&self, html: &mut Html, row: &Row) {
        let (node, heads) = (&row.node, self.heads());
        let (level, state) = match shortages::state(shortages_of(node)) {
            Some(state) if row.level == Level::Good => (urgency(node), state),
            Some(_) | None => (row.level, row.state.as_str()),
        };
        html.tag("<tr role=\"row\"><th role=\"rowheader\" scope=\"row\">");
        match &node.http {
            Some(address) if node.name != self.local.node.name => {
                html.tag("<a href=\"http://").text(address).tag("/\">").text(&node.name).tag("</a>")
            }
            Some(_) | None => html.text(&node.name),
        };
        html.tag("</th><td role=\"cell\" class=\"wide\"><span class=\"state ").tag(level.class());
        html.tag("\"><span aria-hidden=\"true\">").tag(level.sign()).tag("</span> ").text(state).tag("</span>");
        if let Some(lasting) = &row.lasting
            && level == row.level
        {
            html.tag(" <small>for ").text(lasting).tag("</small>");
        }
        if !row.reasons.is_empty() {
            html.tag("<ul class=\"reasons\">");
            for reason in &row.reasons {
                html.reason(&reason.code, &reason.text);
            }
            html.tag("</ul>");
        }
        let [member, kafka, out_of_sync] = match self.is_old && node.name == self.local.node.name {
            // They could contradict the state beside them, which is current.
            true => std::array::from_fn(|_| (Level::Unknown, "unknown".to_owned())),
            false => [member(node), self.kafka(node), self.out_of_sync(node)],
        };
        let cells = [member, kafka, out_of_sync, disk(node), release(node), version(node)];
        for (at, (head, (level, text))) in heads.iter().skip(2).zip(cells).enumerate() {
            html.tag("</td>").cell(head, at >= 2);
            // A planned restart explains everything in the row except for a full disk.
            let level = if *head == DISK_HEAD || !row.is_restarting { level } else { level.min(Level::Busy) };
            html.tag("<span class=\"").tag(if level == Level::Good { "" } else { level.class() });
            html.tag("\">").text(text).tag("</span>");
            if let Some(free) = free_percent(node).filter(|_| *head == DISK_HEAD) {
                html.meter(level.class(), used(free).into());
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
            Some(false) => (Level::Bad, "not registered"),
            None if has_broker || !self.is_read() || (node.report.is_none() && !self.knows_partitions()) => {
                (Level::Unknown, "unknown")
            }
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
            (behind, offline) => format!("{behind} of {} under-replicated, {offline} offline", count.all),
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
            (Some(report), presence) if report.node.state == "ready" => {
                let (level, state) =
                    if report.is_healthy() { (Level::Good, "healthy") } else { (Level::Bad, "not healthy") };
                // The report only says since when the node is ready.
                let presence = presence.as_ref().filter(|it| it.healthy == report.is_healthy());
                (level, state.to_owned(), presence.map(|it| Span(Duration::from_secs(it.for_seconds)).to_string()))
            }
            (Some(report), _) => {
                let level = if report.node.state == "degraded" { Level::Bad } else { Level::Busy };
                (level, report.node.state.clone(), Some(ago(&report.node.since, &report.figures.at)))
            }
            (None, Some(presence)) => {
                let mut lasting = Span(Duration::from_secs(presence.for_seconds)).to_string();
                let age = Duration::from_secs(presence.age_seconds);
                if age > OVERDUE {
                    lasting = format!("{lasting} (as of {} ago)", Span(age));
                }
                let (level, state) = match (presence.healthy, presence.status.as_str()) {
                    (true, _) => (Level::Good, "healthy"),
                    (false, Presence::STOPPING) => (Level::Busy, "stopping"),
                    (false, _) => (Level::Bad, "not healthy"),
                };
                (level, state.to_owned(), Some(lasting))
            }
            (None, None) if is_read => (Level::Bad, "no response".to_owned(), None),
            (None, None) => (Level::Unknown, "unknown".to_owned(), None),
        };
        // A node that is down for a rolling restart is no alarm.
        let mut steps = cluster.roll.iter().flat_map(|roll| &roll.steps);
        let has_begun = |step: &Step| step.node == node.name && matches!(step.state, StepState::Began { .. });
        let is_restarting = level >= Level::Busy && steps.any(has_begun);
        let level = if is_restarting { Level::Busy } else { level };
        let has_gone_back = node.facts.gone_back().next().is_some()
            || node.report.iter().flat_map(|it| &it.waiting_for).any(|it| it.code == "former-settings");
        let (level, state) = match level {
            Level::Good if has_gone_back => (Level::Bad, "on former settings".to_owned()),
            _ => (level, state), // a worse state says more
        };
        let mut reasons = reasons(&node, local, is_read);
        let own = node.report.iter().flat_map(|report| &report.figures.certificates).find_map(|it| it.warning.as_ref());
        let certificate = own.map(|it| (it.code.clone(), format!("{}. Help: {}", it.text, it.remedy)));
        reasons.extend(certificate.or(node.facts.certificate.clone()).map(|(code, text)| SafetyMessage { code, text }));
        reasons.extend(node.facts.pending().map(|text| SafetyMessage { code: PENDING.to_owned(), text }));
        Row { node, level, state, lasting, is_restarting, reasons }
    }
}

/// Why a node is not healthy, as far as it is known.
fn reasons(node: &NodeSeen, local: &StatusReport, is_read: bool) -> Vec<SafetyMessage> {
    let message = |code: &str, text: String| SafetyMessage { code: code.to_owned(), text };
    match (&node.report, &node.presence) {
        (Some(report), _) => {
            let of = |service: &str, code: &str, text: &str| message(code, service_label(service, code, text) + text);
            let waits = report.waiting_for.iter().map(|it| of(&it.service, &it.code, &it.text));
            let troubles = report.troubles.iter().map(|it| {
                of(&it.service, &it.code, &format!("{} (in {} log records). Help: {}", it.text, it.records, it.remedy))
            });
            let losses = report.losses.iter().map(|it| message(&it.code, format!("{}. Help: {}", it.text, it.remedy)));
            waits.chain(troubles).chain(losses).collect()
        }
        (None, Some(presence)) if presence.healthy || ["", Presence::STOPPING].contains(&presence.status.as_str()) => {
            node.facts.gone_back().map(|text| message("former-settings", text)).collect()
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

fn shortages_of(node: &NodeSeen) -> &[Shortage] {
    node.report.as_ref().map_or(&node.facts.shortages, |report| &report.shortages)
}

/// The level of the node's worst shortage.
fn urgency(node: &NodeSeen) -> Level {
    let urgent = [Shortage::DISK_FULL, Shortage::BRAKE_ON, Shortage::BRAKE_LEAKS, Shortage::BRAKE_UNUSED];
    let level = |it: &Shortage| if urgent.contains(&it.code.as_str()) { Level::Bad } else { Level::Busy };
    shortages_of(node).iter().map(level).max().unwrap_or(Level::Good)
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
            (if free < LOW_DISK { Level::Bad } else { Level::Busy }, format!("{} %{left}", used(free)))
        }
        Some(free) if free < LOW_DISK => (Level::Bad, format!("{} %, nearly full", used(free))),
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
