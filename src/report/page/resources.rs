//! The table that compares how busy, how slow and how full the nodes are. Pure.

use std::time::Duration;

use crate::report::cluster::ClusterRead;
use crate::report::resources::{AGE_LABEL, FIGURES, Figure, LEGEND, NodeResources};
use crate::report::status::StatusReport;

use super::html::Html;

pub(super) fn render(html: &mut Html, local: &StatusReport, read: Option<&ClusterRead>) {
    let mut heads = vec!["Node"];
    heads.extend(FIGURES.map(|figure| figure.label));
    heads.push(AGE_LABEL);
    html.tag("<section class=\"card resources\"><h2>Resources</h2>\n").begin_table(&heads, heads.len() - 1);
    for (name, node) in rows(local, read) {
        html.tag("<tr role=\"row\"><th role=\"rowheader\" scope=\"row\">").text(name);
        for code in node.codes() {
            html.tag(" <code class=\"busy\">").tag(code).tag("</code>");
        }
        html.tag("</th>");
        if !node.has_sample() {
            html.tag("<td role=\"cell\" class=\"soft\" colspan=\"").text(heads.len() - 1).tag("\">unknown</td></tr>\n");
            continue;
        }
        for figure in &FIGURES {
            value(html.cell(figure.label, true), &node, figure);
            html.tag("</td>");
        }
        html.cell(AGE_LABEL, true).tag("<span class=\"soft\">").text(node.age_text()).tag("</span></td></tr>\n");
    }
    html.tag("</tbody></table>\n<p><small>").text(LEGEND).tag("</small></p></section>\n");
}

/// Adds the last value of a figure. It stands out if a shortage is about it, and is pale if it is old or unknown.
pub(super) fn value(html: &mut Html, node: &NodeResources<'_>, figure: &Figure) {
    if node.is_marked(figure) {
        html.tag("<span class=\"state busy\">");
        // Beside a number, the triangle of the other warnings would mean "rises".
        html.text(node.text(figure)).tag(" <span role=\"img\" aria-label=\"warning\">!</span></span>");
    } else {
        let is_present = node.is_recent() && node.value(figure).is_some();
        html.tag(if is_present { "<span>" } else { "<span class=\"soft\">" }).text(node.text(figure)).tag("</span>");
    }
}

fn rows<'a>(local: &'a StatusReport, read: Option<&'a ClusterRead>) -> Vec<(&'a str, NodeResources<'a>)> {
    let own = || NodeResources::reported(local, Duration::ZERO);
    let Some(ClusterRead { report: Ok(cluster), age, .. }) = read else {
        let peers = local.figures.peers.iter().map(|peer| (peer.node.as_str(), NodeResources::default()));
        return [(local.node.name.as_str(), own())].into_iter().chain(peers).collect();
    };
    let mut rows = Vec::new();
    for node in cluster.nodes.iter().filter(|node| !node.left) {
        let resources = match &node.report {
            _ if node.name == local.node.name => own(),
            Some(report) => NodeResources::reported(report, *age),
            None => NodeResources::published(&node.facts, &local.figures.at),
        };
        rows.push((node.name.as_str(), resources));
    }
    rows
}
