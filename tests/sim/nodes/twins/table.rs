//! The comparisons as a table, with a row for each family and action.

use crate::clock::{MIN, SEC};
use crate::nodes::families::FAMILIES;

use super::score::{Comparison, Score};
use super::{Comparisons, name_of};

const HEADS: [&str; 9] = [
    "family",
    "twin without",
    "pairs",
    "failed records",
    "lost records",
    "s without writes",
    "throughput %",
    "h without replica",
    "kafka-node is worse in",
];
/// How many seeds a row names.
const NAMED: usize = 3;

pub fn render(comparisons: &Comparisons) -> String {
    let mut rows = vec![HEADS.map(str::to_owned)];
    for ((family, action), comparison) in comparisons {
        let both =
            |figure: fn(&Score) -> String| format!("{} / {}", figure(&comparison.ours), figure(&comparison.twin));
        rows.push([
            FAMILIES[*family].name.to_owned(),
            name_of(*action).to_owned(),
            comparison.pairs.to_string(),
            both(|it| it.failed.to_string()),
            both(|it| it.lost.to_string()),
            both(|it| (it.without_writes / SEC).to_string()),
            both(|it| format!("{:.1}", it.speed() * 100.0)),
            both(|it| format!("{:.2}", it.without_replica as f64 / (60 * MIN) as f64)),
            verdict(comparison),
        ]);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &[String; 9]| {
        let cells = row.iter().enumerate().map(|(column, cell)| format!("{cell:<0$}", width(column)));
        Vec::from_iter(cells).join("  ").trim_end().to_owned()
    };
    let lines = Vec::from_iter(rows.iter().map(line));
    format!("twins: simulated sums over the pairs, as kafka-node / its twin\n{}", lines.join("\n"))
}

fn verdict(comparison: &Comparison) -> String {
    let defeats = comparison.defeats().join(", ");
    match &comparison.harmed_alone[..] {
        [] => defeats,
        seeds => {
            format!("{defeats}; {} seeds harm only ours, such as {:?}", seeds.len(), &seeds[..seeds.len().min(NAMED)])
        }
    }
}
