//! The web page: the state of the cluster first, then this node, with its last hour and its last start. `http` serves
//! it at `/`. Pure.
//!
//! Its script replaces what has changed; without scripts the browser loads the page again. It needs no other server and
//! changes nothing. `kafka-node status --json` and `kafka-node status --cluster --json` contain the same facts, except
//! for the last hour.

mod graphs;
mod html;
mod observe;
mod overview;
mod progress;
mod resources;

use std::time::Duration;

use crate::model::{Span, since_1970, size};

use super::actions::ActionReport;
use super::cluster::ClusterRead;
use super::figures::{DiskFigures, ProcessFigures};
use super::hour::LastHour;
use super::status::StatusReport;
use super::timeline::{Timeline, seconds};
use html::Html;

/// The script of the page, which the browser loads from this node. No other script runs.
pub const SCRIPT: &str = include_str!("page/refresh.js");
/// The header `Content-Security-Policy` of the page.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; connect-src 'self'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'";
/// How many events the page shows.
const EVENTS: usize = 12;
/// A longer word in a table may break anywhere.
const LONGEST_WORD: usize = 30;

/// `cluster` is `None` before the first read. `started` is the last start of the node, if the history contains one.
pub fn render(
    report: &StatusReport,
    cluster: Option<&ClusterRead>,
    started: Option<&Timeline>,
    hour: &LastHour,
) -> String {
    let overview = overview::Overview::new(report, cluster);
    let (mut html, name) = (Html::default(), &report.node.name);
    html.tag("<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width,initial-scale=1\"><title>")
        .text(overview.title())
        .tag("</title><link rel=\"icon\" href=\"data:,\"><style>\n")
        .tag(include_str!("page/style.css"))
        .tag("</style><script src=\"page.js\" defer></script><noscript><meta http-equiv=\"refresh\" content=\"10\"></noscript></head>\n<body>")
        .tag("<div id=\"warning\" hidden><span role=\"alert\"></span><span aria-hidden=\"true\"></span></div>\n<main data-node=\"")
        .text(name)
        .tag("\">\n");
    overview.render(&mut html);
    resources::render(&mut html, report, cluster);
    this_node(&mut html, report, hour);
    html.tag("<div class=\"cards\">");
    if let Some(started) = started {
        let title = format!("{} ago, took {}", ago(&started.at, &report.figures.at), seconds(started.length));
        html.tag("<section class=\"card\"><h3>Last start</h3>\n").chart(started, &title).tag("</section>\n");
    }
    html.tag("<section class=\"card\"><h3>Last events</h3>\n<ul class=\"events\">");
    for event in report.events.iter().rev().take(EVENTS) {
        html.tag("<li><small>")
            .text(ago(&event.at, &report.figures.at))
            .tag(" ago</small> <span class=\"")
            .tag(match event.severity.as_str() {
                "error" => "bad",
                "warning" => "busy",
                _ => "",
            })
            .tag("\">")
            .text(&event.text)
            .tag("</span></li>\n");
    }
    html.tag("</ul></section></div>\n");
    automatic_actions(&mut html, report);
    html.tag("<p class=\"soft\"><a href=\"metrics\">metrics</a> &middot; <a href=\"readyz?verbose\">readyz</a> &middot; <a href=\"status\">status as JSON</a> &middot; configuration ")
        .text(&report.node.config)
        .tag("</p>\n</main></body></html>\n");
    html.finish()
}

fn this_node(html: &mut Html, report: &StatusReport, hour: &LastHour) {
    let (node, age) = (&report.node, |at: &str| ago(at, &report.figures.at));
    html.tag("<h2>This node: ").text(&node.name).tag("</h2>\n<p class=\"soft\">").text(capital(&node.state));
    html.tag(" for ").text(age(&node.since)).tag(", since ").text(&node.since).tag("</p>\n");
    html.tag("<p id=\"status\">").text(&node.status).tag("</p>\n");
    graphs::render(html, report, hour);
    html.tag("<div class=\"cards services\">");
    table(html, "Services", &["Service", "State", "For", "Restarts", "Memory", "Heap"], 4, services(report, age));
    if let Some(partitions) = &report.figures.partitions {
        let counts = [partitions.replicas, partitions.behind, partitions.leads, partitions.preferred]
            .map(|count| count.to_string());
        let row = [vec!["kafka".to_owned()], counts.to_vec()].concat();
        let heads = ["Service", "Replicas", "Out of sync", "Leaders", "Preferred leaders"];
        table(html, "Partitions on this node", &heads, 4, vec![row]);
    }
    let disks = report.figures.disks.iter().map(|it| disk(it).to_vec()).collect();
    table(html, "Disks", &["Data directory", "Free", "Size"], 2, disks);
    html.tag("</div>\n");
}

fn automatic_actions(html: &mut Html, report: &StatusReport) {
    let row = |it: &ActionReport| {
        vec![
            it.name.clone(),
            it.because.as_ref().map_or(it.mode_word().to_owned(), |because| format!("reports: {because}")),
            it.action().map_or("", |action| action.describe().trigger).to_owned(),
            it.last(|at| format!("{} ago", ago(at, &report.figures.at))),
            it.budget_left.map(|left| left.to_string()).unwrap_or_default(),
        ]
    };
    let heads = ["Action", "Mode", "When", "Last", "Budget left"];
    table(html, "Automatic actions on this node", &heads, 1, report.actions.iter().map(row).collect());
}

/// Adds nothing if there are no rows. The last `numbers` columns are aligned to the right.
fn table(html: &mut Html, title: &'static str, heads: &[&'static str], numbers: usize, rows: Vec<Vec<String>>) {
    if rows.is_empty() {
        return;
    }
    html.tag("<section class=\"card\"><h3>").tag(title).tag("</h3>\n");
    html.begin_table(heads, numbers);
    for row in rows {
        html.tag("<tr role=\"row\">");
        for (at, (head, text)) in heads.iter().zip(row).enumerate() {
            match at {
                0 => html.tag("<th role=\"rowheader\" scope=\"row\">").text(text).tag("</th>"),
                // It may be an operator's text, such as a URL.
                _ if text.split(' ').any(|word| word.len() > LONGEST_WORD) => {
                    html.cell(head, false).tag("<span class=\"long\">").text(text).tag("</span></td>")
                }
                _ => html.cell(head, at + numbers >= heads.len()).text(text).tag("</td>"),
            };
        }
        html.tag("</tr>\n");
    }
    html.tag("</tbody></table></section>\n");
}

/// How long `at` was before `now`; both are RFC 3339.
fn ago(at: &str, now: &str) -> String {
    match (since_1970(at), since_1970(now)) {
        (Some(at), Some(now)) => Span(now.checked_sub(at).unwrap_or(Duration::ZERO)).to_string(),
        _ => "?".to_owned(),
    }
}

fn services(report: &StatusReport, age: impl Fn(&str) -> String) -> Vec<Vec<String>> {
    let row = |name: &str, state: String, since: &str, restarts: u32| {
        let process = report.figures.processes.iter().find(|process| process.name == name);
        let [memory, heap] = process.map_or_else(Default::default, memory);
        vec![name.to_owned(), state, age(since), restarts.to_string(), memory, heap]
    };
    let members = report.services.members().map(|(service, it)| {
        let role = it.role.as_deref().map_or_else(String::new, |role| format!(", {role}"));
        row(service.as_str(), format!("{}{role}", it.state), &it.since, it.restarts)
    });
    let kafka = report.services.kafka.as_ref();
    let kafka = kafka.map(|it| {
        let readiness = it.further_readiness().map_or_else(String::new, |readiness| format!(", {readiness}"));
        row("kafka", format!("{}{readiness}", it.state), &it.since, it.restarts)
    });
    members.chain(kafka).collect()
}

/// Memory and heap of a process: `512 MB`, `120 MB of 384 MB`.
pub fn memory(process: &ProcessFigures) -> [String; 2] {
    let heap = process.jvm.as_ref().map(|jvm| format!("{} of {}", size(jvm.heap_used), size(jvm.heap_max)));
    [size(process.memory), heap.unwrap_or_default()]
}

/// The path, the free space and the size of a disk.
pub fn disk(disk: &DiskFigures) -> [String; 3] {
    [disk.path.clone(), format!("{} ({} %)", size(disk.free), disk.free_percent()), size(disk.size)]
}

fn capital(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().map_or_else(String::new, |first| first.to_uppercase().chain(characters).collect())
}

#[cfg(test)]
mod tests;
