//! The table of `kafka-node status --cluster --resources`. Pure.

use std::time::Duration;

use crate::diagnosis::cluster::ClusterStatus;
use crate::report::resources::{AGE_LABEL, FIGURES, LEGEND, NodeResources};

use super::common::{Row, table};
use super::display::colour::Colours;

pub(super) fn text(status: &ClusterStatus<'_>, colours: Colours) -> String {
    let mut rows = vec![heads()];
    for (at, node) in status.config.nodes.iter().enumerate() {
        if status.view.left.contains(&node.name) {
            continue;
        }
        let report = status.reports.get(at).and_then(Option::as_ref);
        let resources = match (report, status.last_presence(node)) {
            (Some(report), _) => NodeResources::reported(report, Duration::ZERO),
            (None, Some(online)) => NodeResources::published(&online.facts, &status.now),
            (None, None) => NodeResources::default(),
        };
        rows.push(row(node.name.as_str(), &resources, colours));
    }
    format!("{}\n{LEGEND}\n", table(&rows, ""))
}

fn heads() -> Row {
    let labels = FIGURES.map(|figure| figure.label);
    ["Node"].into_iter().chain(labels).chain([AGE_LABEL]).map(str::to_uppercase).collect()
}

/// The codes of the shortages are left out, because the lines above the table have them.
fn row(name: &str, node: &NodeResources<'_>, colours: Colours) -> Row {
    let mut row = vec![name.to_owned()];
    for figure in &FIGURES {
        let text = node.text(figure);
        row.push(if node.is_marked(figure) { colours.code(&format!("{text} !")) } else { text });
    }
    row.push(node.age_text());
    row
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Code, NodeFacts, ResourceUse, Shortage};

    #[test]
    fn the_sick_figure_is_marked_without_colours() {
        let usage = ResourceUse { disk_write_micros: Some(1_900_000), cpu_percent: Some(7), ..ResourceUse::default() };
        let shortages = vec![Shortage::new(Code::DiskSlow, "", "")];
        let facts = NodeFacts { resources: Some(usage), shortages, ..NodeFacts::default() };
        let row = row("a", &NodeResources::published(&facts, "1970-01-01T00:00:50Z"), Colours::Off);
        assert_eq!(row.len(), heads().len());
        assert_eq!(row[5..], ["1.9 s !", "-", "7 %", "unknown", "unknown", "unknown", "50 s ago"]);
    }
}
