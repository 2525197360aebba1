//! The result of one situation on one side, and the table of both sides.

use std::fmt;
use std::io::Write;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};

/// The maximum number of characters that a note quotes from kafka-node.
const QUOTED: usize = 240;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Row {
    pub situation: String,
    /// The longest write gap of a partition in seconds. `None` if the situation ends without a recovery.
    pub gap: Option<f64>,
    pub failed: u64,
    pub restarts: u64,
    pub leader_changes: u64,
    pub note: String,
}

impl Row {
    /// Writes the row as a line for [`Row::parse`].
    pub fn write(&self, out: &mut impl Write) -> Result<()> {
        let line = json!([self.situation, self.gap, self.failed, self.restarts, self.leader_changes, self.note]);
        Ok(writeln!(out, "{line}")?)
    }

    pub fn parse(lines: &str) -> Vec<Self> {
        let row = |line: &str| {
            let fields: Value = serde_json::from_str(line).ok()?;
            Some(Self {
                situation: fields[0].as_str()?.to_owned(),
                gap: fields[1].as_f64(),
                failed: fields[2].as_u64()?,
                restarts: fields[3].as_u64()?,
                leader_changes: fields[4].as_u64()?,
                note: fields[5].as_str()?.to_owned(),
            })
        };
        lines.lines().filter_map(row).collect()
    }

    fn gap_text(&self) -> String {
        self.gap.map_or_else(|| NONE.to_owned(), |gap| format!("{gap:.1} s"))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { situation, failed, restarts, leader_changes, note, .. } = self;
        write!(f, "{situation}: write gap {}, failed sends {failed}, JVM restarts {restarts}, ", self.gap_text())?;
        write!(f, "leader changes {leader_changes}{}{note}", if note.is_empty() { "" } else { "; " })
    }
}

/// Shortens a message of kafka-node for a note. `dir` has the cluster.
pub fn quote(message: &str, dir: &Path) -> String {
    let message = message.replace(&dir.display().to_string(), "");
    let cut = if message.chars().count() > QUOTED { " .." } else { "" };
    format!("\"{}{cut}\"", message.chars().take(QUOTED).collect::<String>())
}

/// A figure that was not measured.
const NONE: &str = "-";

/// A line for each situation, given by name and title, that one of the sides has measured.
pub fn markdown<'a>(situations: impl Iterator<Item = (&'a str, String)>, ours: &[Row], plain: &[Row]) -> String {
    let mut text = "Each pair is kafka-node / plain Kafka.\n\n| situation | write gap | ratio | failed sends | \
                    JVM restarts | leader changes | kafka-node | plain Kafka |\n"
        .to_owned();
    text.push_str(&format!("|{}\n", " --- |".repeat(8)));
    for (name, title) in situations {
        let both = [ours, plain].map(|rows| rows.iter().find(|row| row.situation == name));
        if both == [None, None] {
            continue;
        }
        let each = |cell: fn(&Row) -> String| both.map(|row| row.map_or_else(|| NONE.to_owned(), cell));
        let ratio = match both.map(|row| row.and_then(|row| row.gap)) {
            [Some(ours), Some(plain)] if plain > 0.0 => format!("{:.2}", ours / plain),
            _ => NONE.to_owned(),
        };
        let cells = [
            title,
            each(Row::gap_text).join(" / "),
            ratio,
            each(|row| row.failed.to_string()).join(" / "),
            each(|row| row.restarts.to_string()).join(" / "),
            each(|row| row.leader_changes.to_string()).join(" / "),
            each(|row| row.note.replace('|', "\\|")).join(" | "),
        ];
        text.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(situation: &str, gap: Option<f64>, note: &str) -> Row {
        Row { situation: situation.into(), gap, failed: 1, restarts: 2, leader_changes: 3, note: note.into() }
    }

    #[test]
    fn rows_pass_from_the_child_to_the_task() -> Result<()> {
        let (rows, mut file) = ([row("a", Some(0.5), "\"x\"\ny"), row("b", None, "")], Vec::new());
        rows.iter().try_for_each(|row| row.write(&mut file))?;
        assert_eq!(Row::parse(&(String::from_utf8(file)? + "[\"cut")), rows);
        Ok(())
    }

    #[test]
    fn the_table_pairs_the_sides_and_leaves_out_what_did_not_run() {
        let situations = ["a", "b", "c"].into_iter().map(|name| (name, name.to_uppercase()));
        let table =
            markdown(situations, &[row("a", Some(1.0), "x|y")], &[row("b", None, ""), row("a", Some(4.0), "z")]);
        let expected = [
            "| A | 1.0 s / 4.0 s | 0.25 | 1 / 1 | 2 / 2 | 3 / 3 | x\\|y | z |",
            "| B | - / - | - | - / 1 | - / 2 | - / 3 | - |  |",
        ];
        assert_eq!(table.lines().skip(4).collect::<Vec<_>>(), expected);
    }
}
