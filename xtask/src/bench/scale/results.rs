//! The figures of `bench scale`: each is printed and saved as soon as it is known, so a run that fails loses none.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::site::Site;
use super::{Part, plot};
use crate::bench::{Figures, line};
use crate::cluster::Variant;
use crate::files;
use crate::task::{Task, name};

#[derive(Debug)]
pub struct Results<'a> {
    task: &'a Task,
    quorum: &'static str,
    out: Option<&'a Path>,
    /// Each row has its `figures`, and says what they are `of`.
    rows: Vec<Value>,
}

impl<'a> Results<'a> {
    /// Begins with the rows that earlier runs have left in `out`.
    pub fn open(task: &'a Task, variant: Variant, out: Option<&'a Path>) -> Result<Self> {
        let quorum = match (variant.combined, variant.is_kraft()) {
            (true, _) => "KRaft, combined",
            (false, true) => "KRaft",
            (false, false) => "ZooKeeper",
        };
        out.map_or(Ok(()), files::make_dir)?;
        let rows = match out.map(|out| out.join("scale.json")).filter(|file| file.exists()) {
            Some(file) => {
                serde_json::from_str(&files::read(&file)?).with_context(|| format!("parse {}", file.display()))?
            }
            None => Vec::new(),
        };
        Ok(Self { task, quorum, out, rows })
    }

    pub fn add(&mut self, site: &Site, part: Part, build: &str, figures: &Figures) -> Result<()> {
        let (part, quorum, partitions, nodes) = (name(&part), self.quorum, site.partitions, site.cluster.nodes.len());
        self.task
            .print(format!("{part}: {quorum}, {partitions} partitions, {nodes} nodes, {build}: {}", line(figures)));
        let of = json!({ "part": part, "quorum": quorum, "partitions": partitions, "nodes": nodes, "build": build });
        merge(&mut self.rows, of, figures);
        let Some(out) = self.out else { return Ok(()) };
        files::write(out.join("scale.json"), serde_json::to_string_pretty(&self.rows)? + "\n")?;
        files::write(out.join("scale.svg"), plot::draw(&self.rows))
    }
}

/// Adds figures to their row. They replace those of the same name.
fn merge(rows: &mut Vec<Value>, of: Value, figures: &Figures) {
    let at = rows.iter().position(|row| row["of"] == of).unwrap_or_else(|| {
        rows.push(json!({ "of": of, "figures": {} }));
        rows.len() - 1
    });
    for (what, figure) in figures {
        rows[at]["figures"][*what] = json!((figure * 1000.0).round() / 1000.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_figure_replaces_only_its_like() {
        let mut rows = Vec::new();
        merge(&mut rows, json!(1), &vec![("a", 1.0), ("b", 2.0)]);
        merge(&mut rows, json!(2), &vec![("a", 3.0)]);
        merge(&mut rows, json!(1), &vec![("a", 4.0)]);
        assert_eq!(json!(rows), json!([{"of": 1, "figures": {"a": 4.0, "b": 2.0}}, {"of": 2, "figures": {"a": 3.0}}]));
    }
}
