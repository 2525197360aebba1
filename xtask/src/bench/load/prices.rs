//! The figures of the windows, and the table that compares each means with `off` in the same turn.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::means::Means;
use crate::bench::spread;
use crate::cluster::Status;
use crate::task::name;

/// The windows of one round of a case.
pub type Turn = Vec<(Means, Window)>;

#[derive(Debug, Clone, Default)]
pub struct Window {
    /// Records a second, at full speed.
    throughput: Option<f64>,
    /// The 99th percentile in milliseconds, at the steady rate.
    latency: Option<f64>,
    /// So many sends were still open at the end that the latency is only a lower bound.
    is_cut_off: bool,
    /// The partitions that acknowledged a record.
    partitions: u64,
    writes_a_second: f64,
    /// Of kafka-node's write-back: the highest `unwritten_millis`, and why it gave way.
    unwritten_millis: Option<u64>,
    gave_way: Option<String>,
}

impl Window {
    /// `reply` is that of `Windows.java`.
    pub fn new(reply: &Value, writes_a_second: f64, statuses: &[Status]) -> Result<Self> {
        ensure!(reply["failed"] == 0, "sends have failed: {reply}");
        let samples = || statuses.iter().map(Status::write_back);
        let gave_way = samples().enumerate().find(|(_, it)| it["state"] == "gives-way");
        // The state lasts a minute, and the first round after a reload syncs all partitions.
        let since = |sample| if sample == 0 { " (before the window)" } else { "" };
        Ok(Self {
            throughput: reply["throughput"].as_f64(),
            latency: reply["latency_ms"].as_f64(),
            is_cut_off: reply["is_cut_off"] == true,
            partitions: reply["partitions"].as_u64().context("read the number of partitions")?,
            writes_a_second,
            unwritten_millis: samples().filter_map(|it| it["unwritten_millis"].as_u64()).max(),
            gave_way: gave_way.map(|(sample, it)| format!("{}{}", it["reason"], since(sample))),
        })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(throughput) = self.throughput {
            write!(f, "{throughput:.0} records a second")?;
        }
        if let Some(latency) = self.latency {
            write!(f, "99th percentile {}{latency:.1} ms", if self.is_cut_off { "at least " } else { "" })?;
        }
        write!(f, " in {} partitions, {:.0} disk writes a second", self.partitions, self.writes_a_second)?;
        if let Some(millis) = self.unwritten_millis {
            write!(f, ", up to {millis} ms unwritten")?;
        }
        self.gave_way.iter().try_for_each(|reason| write!(f, ", gave way: {reason}"))
    }
}

/// A line for each means of each case.
pub fn markdown(cases: &[(String, Vec<Turn>)]) -> String {
    let mut text = "Median (range) of the rounds. A ratio is to `off` in the same round.\n\n| case | means | \
                    1,000 records a second | ratio | 99th percentile, ms | ratio | note |\n"
        .to_owned();
    text.push_str(&format!("|{}\n", " --- |".repeat(7)));
    for (case, turns) in cases {
        for means in turns.iter().flatten().map(|(means, _)| *means).collect::<BTreeSet<_>>() {
            let throughput = cells(turns, means, |window| Some(window.throughput? / 1000.0));
            let latency = cells(turns, means, |window| window.latency);
            text.push_str(&format!(
                "| {case} | {} | {throughput} | {latency} | {} |\n",
                name(&means),
                note(turns, means)
            ));
        }
    }
    text
}

/// The cells of a figure and of its ratio.
fn cells(turns: &[Turn], means: Means, figure: fn(&Window) -> Option<f64>) -> String {
    let of = |turn: &Turn, means| turn.iter().filter(|it| it.0 == means).find_map(|it| figure(&it.1));
    let values = Vec::from_iter(turns.iter().filter_map(|turn| of(turn, means)));
    let ratios = Vec::from_iter(turns.iter().filter_map(|turn| Some(of(turn, means)? / of(turn, Means::Off)?)));
    let cell = |figures: &[f64], digits: usize| match spread(figures) {
        Some((least, median, greatest)) => format!("{median:.digits$} ({least:.digits$}-{greatest:.digits$})"),
        None => "-".to_owned(),
    };
    format!("{} | {}", cell(&values, 1), cell(&ratios, 2))
}

fn note(turns: &[Turn], means: Means) -> String {
    let windows = Vec::from_iter(turns.iter().flatten().filter(|it| it.0 == means).map(|it| &it.1));
    let mut notes = Vec::new();
    if let Some(millis) = windows.iter().filter_map(|it| it.unwritten_millis).max() {
        let gave_way = windows.iter().filter(|it| it.gave_way.is_some()).count();
        notes.push(format!("up to {millis} ms unwritten; gave way in {gave_way} of {} windows", windows.len()));
    }
    if windows.iter().any(|it| it.is_cut_off) {
        notes.push("the latency is a lower bound".to_owned());
    }
    notes.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_within_a_turn() {
        let window = |throughput| Window { throughput: Some(throughput), ..Window::default() };
        let turn = |off, always| vec![(Means::Always, window(always)), (Means::Off, window(off))];
        let table = markdown(&[("a".to_owned(), vec![turn(1000.0, 900.0), turn(8000.0, 4000.0), turn(4000.0, 400.0)])]);
        assert_eq!(table.lines().last(), Some("| a | always | 0.9 (0.4-4.0) | 0.50 (0.10-0.90) | - | - |  |"));
    }
}
