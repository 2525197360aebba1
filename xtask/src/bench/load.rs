//! `cargo xtask bench load`: how fast records move between machines that are some way apart, in turns with Kafka's own
//! command line and under kafka-node, each time from a new start.
//!
//! It runs in a child of this task with its own network and mount namespace.

mod cells;
mod drive;
mod means;
mod network;
mod pair;
mod prices;
mod write_back;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::unistd::Uid;

use super::java_clients::JavaClients;
use super::relay::Relay;
use super::{Figures, line, machines, spread};
use crate::cluster::within;
use crate::fetch::{self, Fetched};
use crate::task::{KAFKA_4, Task};
use crate::{cargo, files, process};
use cells::{CELLS, Cell, Run};
use network::BROKERS;
use pair::{Pair, Setup, Side};

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Rounds, in each of which every side runs once
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Run only these cells (default: all)
    #[arg(long, value_delimiter = ',', value_parser = CELLS.map(|cell| cell.name), conflicts_with = "write_back")]
    only: Vec<String>,
    /// The Java version of the brokers: 17 or 25
    #[arg(long, default_value_t = 17)]
    java: u32,
    /// The heap of all sides
    #[arg(long, default_value = "2g")]
    heap: String,
    /// A further side: kafka-node with these JVM options, properties and keys of [disks], such as
    /// --try='-XX:+UseZGC num.replica.fetchers=2 disks.write_back=off'
    #[arg(long = "try", value_name = "SETTINGS", allow_hyphen_values = true)]
    trials: Vec<String>,
    /// Measure this kafka-node instead of a new release build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Measure the price of each means to write records back instead
    #[arg(long, conflicts_with = "trials")]
    write_back: bool,
    #[command(flatten)]
    prices: write_back::Options,
    /// This process is the child that measures, and this is its kafka-node
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
}

/// What one side has reached in one cell of one round.
struct Reached {
    round: u32,
    side: usize,
    cell: &'static str,
    figures: Figures,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    ensure!(Uid::effective().is_root(), "the load benchmark creates namespaces and devices; run it as root");
    // The child has no network, and finds everything in the cache.
    let server = Fetched { java_home: fetch::java(task, options.java)?, ..fetch::release(task, KAFKA_4)? };
    if let Some(binary) = &options.inside {
        process::adopt_orphans()?;
        return within(task, "load", false, |dir| compare(task, options, binary, &server, dir));
    }
    let binary = cargo::given_or_built(task, options.binary.as_deref(), "release")?;
    if options.write_back {
        return write_back::run(task, options, &binary, &server);
    }
    fetch::programs(task, &machines::PROGRAMS, "the load benchmark needs them")?;
    let mut child = Command::new("unshare");
    child.args(machines::NAMESPACES).arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
    process::run(child.arg("--inside").arg(binary))
}

fn compare(task: &Task, options: &Options, binary: &Path, server: &Fetched, dir: &Path) -> Result<()> {
    let network = &network::create(dir)?;
    let trials = std::iter::once("").chain(options.trials.iter().map(String::as_str));
    let sides = Vec::from_iter([Side::Plain].into_iter().chain(trials.map(|trial| Side::KafkaNode { binary, trial })));
    let is_chosen = |cell: &Cell| options.only.is_empty() || options.only.iter().any(|name| name == cell.name);
    let cells = Vec::from_iter(CELLS.into_iter().filter(is_chosen));
    let mut reached = Vec::new();
    for round in 0..options.runs {
        // Each round begins with another side.
        for side in (0..sides.len()).map(|n| (n + round as usize) % sides.len()) {
            for cells in cells.chunk_by(|one, next| one.has_tls == next.has_tls) {
                let dir = &dir.join("nodes");
                files::make_dir(dir)?;
                let setup = Setup { dir, server, heap: &options.heap, has_tls: cells[0].has_tls };
                measure(sides[side], setup, network, cells, |cell, figures| {
                    task.print(format!(
                        "load: round {}, {}, {cell}: {}",
                        round + 1,
                        sides[side].name(),
                        line(&figures)
                    ));
                    reached.push(Reached { round, side, cell, figures });
                })?;
                files::remove(dir)?;
            }
        }
    }
    let names = Vec::from_iter(sides.iter().map(|side| side.name()));
    task.print(format!("load: the table\n\n{}", table(&names, &reached)));
    Ok(())
}

fn measure(
    side: Side<'_>,
    setup: Setup<'_>,
    network: &Relay,
    cells: &[Cell],
    mut report: impl FnMut(&'static str, Figures),
) -> Result<()> {
    let pair = Pair::start(side, setup)?;
    let [with_tls, _] = pair::tls_properties(setup.dir);
    let properties = if setup.has_tls { &with_tls } else { "" };
    let clients = JavaClients::spawn_at_full_speed(
        setup.server,
        setup.dir,
        &BROKERS,
        include_str!("load/Traffic.java"),
        &[properties],
    )?;
    let mut run = Run { network, pair: &pair, clients };
    run.warm_up()?;
    let brokers = pair.brokers()?;
    for cell in cells {
        report(cell.name, run.measure(cell).with_context(|| format!("run {} under {}", cell.name, side.name()))?);
        ensure!(brokers.iter().all(|broker| broker.alive()), "a broker has exited in {}", cell.name);
    }
    Ok(())
}

/// The median of each figure. Behind those of kafka-node are the median and the range of the ratios to plain Kafka, which
/// is the first side, in the same round.
fn table(sides: &[String], reached: &[Reached]) -> String {
    let mut text = format!("| cell | figure | {} |\n|{}\n", sides.join(" | "), " --- |".repeat(sides.len() + 2));
    for Reached { cell, figures, .. } in reached.iter().filter(|it| (it.round, it.side) == (0, 0)) {
        for (index, (what, _)) in figures.iter().enumerate() {
            let of = |side: usize| {
                let rounds = reached.iter().filter(|it| (it.side, it.cell) == (side, *cell));
                Vec::from_iter(rounds.map(|it| it.figures[index].1))
            };
            text += &format!("| {cell} | {what} |");
            for side in 0..sides.len() {
                let ratios = Vec::from_iter(of(side).iter().zip(of(0)).map(|(figure, plain)| figure / plain));
                let (Some((_, median, _)), Some((least, ratio, most))) = (spread(&of(side)), spread(&ratios)) else {
                    continue;
                };
                text += &match side {
                    0 => format!(" {median:.1} |"),
                    _ => format!(" {median:.1} = {ratio:.2} ({least:.2} to {most:.2}) |"),
                };
            }
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_compares_figures_of_the_same_round() {
        let runs = [(0, 0, 10.0), (0, 1, 30.0), (1, 1, 40.0), (1, 0, 40.0), (2, 0, 20.0), (2, 1, 50.0)];
        let reached =
            runs.map(|(round, side, figure)| Reached { round, side, cell: "main", figures: vec![("MB/s", figure)] });
        let text = table(&["plain".to_owned(), "ours".to_owned()], &reached);
        assert_eq!(text.lines().last(), Some("| main | MB/s | 20.0 | 40.0 = 2.50 (1.00 to 3.00) |"));
    }
}
