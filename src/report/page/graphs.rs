//! The graphs of this node's last hour. Only the lines are SVG, so that they can stretch while the text keeps its size.
//! Pure.

use std::time::Duration;

use crate::model::{ResourceUse, since_1970};
use crate::report::hour::{LastHour, SLOTS};
use crate::report::resources::{self, Figure, NodeResources, Unit};
use crate::report::status::StatusReport;

use super::html::Html;
use super::resources::value;

/// The height of a graph in the units of its SVG. A slot is one unit wide.
const HEIGHT: f64 = 100.0;
/// The classes of the lines of one graph.
const LINES: [&str; 2] = ["first", "second"];

struct Graph {
    /// One or two, with the same unit.
    figures: &'static [Figure],
    caption: &'static str,
}

const GRAPHS: [Graph; 6] = [
    Graph { figures: &[resources::NETWORK_IN, resources::NETWORK_OUT], caption: "The whole machine, with replication" },
    Graph {
        figures: &[resources::DISK_WRITTEN, resources::DISK_READ],
        caption: "The JVM, without reads from the page cache",
    },
    Graph { figures: &[resources::DISK_LATENCY], caption: "Time of a write on the slowest disk" },
    Graph { figures: &[resources::CPU], caption: "All cores of the machine, used by any program" },
    Graph {
        figures: &[resources::HEAP, resources::PAUSES],
        caption: "Share of the heap in use, and of the time paused",
    },
    Graph { figures: &[resources::DISK_FREE], caption: "Free space on the fullest data disk" },
];

pub(super) fn render(html: &mut Html, report: &StatusReport, hour: &LastHour) {
    let now = since_1970(&report.figures.at).unwrap_or_default();
    let slots = hour.until(i64::try_from(now.as_millis()).unwrap_or_default());
    let node = NodeResources::reported(report, Duration::ZERO);
    html.tag("<section class=\"card\"><div class=\"title\"><h3>Last hour</h3>\n<p><small>");
    if node.has_sample() && !node.is_recent() {
        html.tag("Last sample: ").text(node.age_text()).tag(". ");
    }
    html.tag("Each point is the peak of 30 s, or the least free space.</small></p></div>\n<div class=\"graphs\">");
    for graph in &GRAPHS {
        graph.render(html, &node, &slots);
    }
    html.tag("</div></section>\n");
}

impl Graph {
    fn render(&self, html: &mut Html, node: &NodeResources<'_>, slots: &[ResourceUse]) {
        let Some(unit) = self.figures.first().map(|figure| figure.unit) else { return };
        let values = self.figures.iter().flat_map(|figure| slots.iter().filter_map(figure.read));
        let top = top(unit, values.max().unwrap_or(0));
        html.tag("<figure><figcaption>");
        for (figure, class) in self.figures.iter().zip(LINES) {
            html.tag("<p><span class=\"key ").tag(class).tag("\"></span>").tag(figure.label).tag(" <strong>");
            value(html, node, figure);
            html.tag("</strong></p>");
        }
        html.tag("<small>").tag(self.caption).tag("</small></figcaption>\n<div class=\"scale\"><small>");
        html.text(unit.text(top).replace(".0 ", " ")).tag("</small> <small>0</small></div>");
        html.tag("<svg role=\"img\" preserveAspectRatio=\"none\" viewBox=\"0 0 ").text(SLOTS - 1).tag(" ").text(HEIGHT);
        let ranges: Vec<String> = self.figures.iter().map(|figure| range(figure, slots)).collect();
        html.tag("\"><title>").text(ranges.join("; ")).tag("</title>");
        for (figure, class) in self.figures.iter().zip(LINES) {
            let path = path(slots.iter().map(figure.read), top);
            html.tag("<path class=\"").tag(class).tag("\" d=\"").text(path).tag("\"/>");
        }
        html.tag("</svg><div class=\"times\"><small>1 h ago</small> <small>30 min</small> <small>now</small></div></figure>\n");
    }
}

/// A round end of the scale. It has a minimum, so that the noise of an idle node does not look like load.
fn top(unit: Unit, peak: u64) -> u64 {
    let (least, base) = match unit {
        Unit::Percent => return 100,
        Unit::BytesPerSecond => (100 * 1024, 1024_u64),
        Unit::Micros => (10_000, 1000),
    };
    let small = [10, 20, 50, 100, 200, 500].map(|step| step * base);
    let large = (0..6).flat_map(|power| [1, 2, 5].map(|step| step * 10_u64.pow(power) * base * base));
    small.into_iter().chain(large).find(|top| *top >= peak.max(least)).unwrap_or(peak)
}

/// What a line shows, for the tooltip and for screen readers.
fn range(figure: &Figure, slots: &[ResourceUse]) -> String {
    let values = || slots.iter().filter_map(figure.read);
    match values().min().zip(values().max()) {
        Some((low, high)) => format!("{}: {} to {}", figure.label, figure.unit.text(low), figure.unit.text(high)),
        None => format!("{}: not measured", figure.label),
    }
}

/// The line ends at each gap.
fn path(values: impl Iterator<Item = Option<u64>>, top: u64) -> String {
    let mut path = String::new();
    let mut is_drawing = false;
    for (x, value) in values.enumerate() {
        if let Some(value) = value {
            let y = HEIGHT - HEIGHT * value.min(top) as f64 / top as f64;
            // With `h0`, a single value between two gaps is a dot.
            path.push_str(&if is_drawing { format!("L{x} {y:.1}") } else { format!("M{x} {y:.1}h0") });
        }
        is_drawing = value.is_some();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_does_not_cross_a_gap() {
        let values = [None, Some(0), Some(5), None, Some(u64::MAX)];
        assert_eq!(path(values.into_iter(), 10), "M1 100.0h0L2 50.0M4 0.0h0");
    }

    #[test]
    fn the_scale_is_round_and_includes_the_peak() {
        assert_eq!(
            [0, 10_001, 2_340_000, u64::MAX].map(|peak| top(Unit::Micros, peak)),
            [10_000, 20_000, 5_000_000, u64::MAX]
        );
        assert_eq!(
            [0, 600 << 10, 43 << 20].map(|peak| top(Unit::BytesPerSecond, peak)),
            [100 << 10, 1 << 20, 50 << 20]
        );
    }
}
