//! `cargo xtask bench`: prints measurements and the load of the machine. No benchmark fails because of a figure, since
//! the result would be random on a busy machine.

mod commands;
mod disk;
mod faults;
mod java_clients;
mod load;
mod machines;
mod relay;
pub mod roll;
mod scale;
mod startup;
pub mod stock;
mod stress;
mod tls;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;

use crate::cargo;
use crate::cluster::secured::{self, Security};
use crate::cluster::{Cluster, ClusterSpec, HEALTHY_LIMIT, Variant, within};
use crate::fetch;
use crate::files;
use crate::load::{Load, Logins, PARTITIONS, TOPIC, Tools};
use crate::task::{KAFKA_4, Task};

/// The addresses of three nodes, different from those of the demo, so that a demo can run at the same time.
const THREE: [Ipv4Addr; 3] = [Ipv4Addr::new(127, 0, 61, 1), Ipv4Addr::new(127, 0, 61, 2), Ipv4Addr::new(127, 0, 61, 3)];

/// The benchmarks restart an exited supervisor after this time, as systemd does (`RestartSec`).
const RESTART: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub enum Figure {
    /// Time and CPU from exec to ready: kafka-node compared with the stock command lines
    Startup(startup::Options),
    /// Writes, reads and a catch-up between distant machines, compared with plain Kafka; or the price of the write-back
    /// (needs root)
    Load(load::Options),
    /// Kill, freeze and partition brokers, supervisors and ZooKeeper under load: write gaps, recovery times, lost
    /// records
    Faults(faults::Options),
    /// Slow disks, lost names, split networks and more, under kafka-node and under plain Kafka, side by side (needs
    /// root)
    Stress(stress::Options),
    /// A rolling restart under load: gaps between acknowledged writes and between received records, lost records
    Roll(roll::Options),
    /// The time of each command that changes a cluster, beside a script, while a producer writes (needs root)
    Commands(commands::Options),
    /// Thousands of partitions and thirty nodes: the cost at rest, and the time of commands, a rolling restart and moves
    Scale(scale::Options),
}

/// The options that choose a cluster. Without any, it is the one that `kafka-node init --plaintext` makes.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ClusterOptions {
    /// Use Kafka 2.6 with ZooKeeper, instead of combined nodes of Kafka 4 with a dynamic quorum
    #[arg(long)]
    zookeeper: bool,
    /// Run each controller of Kafka 4 in a JVM of its own, with a static quorum
    #[arg(long, conflicts_with = "zookeeper")]
    separate: bool,
}

impl ClusterOptions {
    fn variant(self) -> Variant {
        match (self.zookeeper, self.separate) {
            (true, _) => Variant::ZOOKEEPER,
            (false, true) => Variant::SEPARATE,
            (false, false) => Variant::COMBINED,
        }
    }
}

pub fn run(task: &Task, figure: &Figure) -> Result<()> {
    let load = files::read("/proc/loadavg")?;
    task.print(format!("load of this machine before: {}", load.trim()));
    match figure {
        Figure::Startup(options) => startup::run(task, options),
        Figure::Load(options) => load::run(task, options),
        Figure::Faults(options) => faults::run(task, options),
        Figure::Stress(options) => stress::run(task, options),
        Figure::Roll(options) => roll::run(task, options),
        Figure::Commands(options) => commands::run(task, options),
        Figure::Scale(options) => scale::run(task, options),
    }
}

/// The options of all benchmarks that measure three nodes under load.
#[derive(Debug, Clone, clap::Args)]
struct LoadOptions {
    /// The Java version of the clients, and of Kafka 2.6: 11 or 17
    #[arg(long, default_value_t = 11)]
    java: u32,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Use SASL_SSL and an authorizer, with ACLs in ZooKeeper or secured controllers
    #[arg(long)]
    secured: bool,
    /// Records per second
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(10..=5000))]
    throughput: u32,
    /// The build profile of kafka-node: release, fast or debug
    #[arg(long, default_value = "release", value_parser = ["release", "fast", "debug"])]
    profile: String,
    /// Measure this kafka-node instead of a new build
    #[arg(long, value_name = "PATH", conflicts_with = "profile")]
    binary: Option<PathBuf>,
    /// Keep logs and acknowledgements in the cache
    #[arg(long)]
    keep_logs: bool,
}

impl LoadOptions {
    /// Starts three nodes according to `spec`, a producer with these settings and this number of consumers. Calls
    /// `work` when all replicas are in sync.
    fn under_load(
        &self,
        task: &Task,
        name: &str,
        spec: &ClusterSpec<'_>,
        (settings, members): (&str, usize),
        work: impl FnOnce(&mut Cluster, Load) -> Result<()>,
    ) -> Result<()> {
        let (clients, kraft) = (fetch::fetch_for(task, self.java)?, self.cluster.variant().is_kraft());
        let fetched = if kraft { fetch::release(task, KAFKA_4) } else { fetch::fetch_for(task, self.java) }?;
        let binary = cargo::given_or_built(task, self.binary.as_deref(), &self.profile)?;
        within(task, name, self.keep_logs, |dir: &Path| {
            self.cluster.variant().write(dir)?;
            let mut tools = Tools::new(task, &clients, dir, &THREE)?;
            if self.secured {
                Security { addresses: spec.addresses, kraft, observed: true }.write(task, &fetched, dir)?;
                let login = files::read(dir.join(secured::CLIENT))?;
                tools.logins = Some(Logins { admin: login.clone(), application: login });
                tools.bootstrap = tools.bootstrap.replace(":9092", &format!(":{}", secured::PORT));
            }
            let mut cluster = Cluster::start(dir, &binary, &fetched, spec)?;
            let healthy = cluster.await_ready().and_then(|()| tools.create_topic(TOPIC, &[]));
            let done = healthy.and_then(|()| {
                let whole = || cluster.await_in_sync(HEALTHY_LIMIT);
                let load = Load::begin(tools, self.throughput, settings, members, whole)?;
                task.print(format!(
                    "{name}: three nodes in sync, {} records per second with acks=all into {PARTITIONS} partitions of three replicas, \
                     min.insync.replicas 2, {members} consumers",
                    self.throughput
                ));
                let properties = spec.properties.iter().map(|(key, value)| format!("{key}={value}\n"));
                print_changes(task, name, &[spec.more, &String::from_iter(properties)]);
                work(&mut cluster, load)
            });
            cluster.stop_after(task, done)
        })
    }
}

/// Names the defaults that a benchmark changes, because a shortened wait can hide what an operator would wait for.
/// Each of `changes` is a text with one setting in a line.
fn print_changes(task: &Task, name: &str, changes: &[&str]) {
    let lines = Vec::from_iter(changes.iter().flat_map(|text| text.lines()).filter(|line| !line.is_empty()));
    if !lines.is_empty() {
        task.print(format!("{name}: these figures are not of the defaults: {}", lines.join(" ")));
    }
}

/// The named figures of one run.
type Figures = Vec<(&'static str, f64)>;

fn line(figures: &Figures) -> String {
    figures.iter().map(|(what, figure)| format!("{what} {figure:.3}")).collect::<Vec<_>>().join("; ")
}

/// Prints the median, minimum and maximum of each figure over the runs that have it.
fn sum_up(task: &Task, name: &str, runs: &[Figures]) {
    let mut said: Vec<&str> = Vec::new();
    for (what, _) in runs.iter().flatten() {
        if said.contains(what) {
            continue;
        }
        said.push(what);
        let of = runs.iter().flatten().filter(|(other, _)| other == what).map(|(_, figure)| *figure);
        let of: Vec<f64> = of.collect();
        if let Some((least, median, greatest)) = spread(&of) {
            let count = of.len();
            task.print(format!(
                "{name:<24} {what:<50} median {median:.3} (min {least:.3}, max {greatest:.3}), {count} of {} runs",
                runs.len()
            ));
        }
    }
}

fn spread(figures: &[f64]) -> Option<(f64, f64, f64)> {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    let (lower, upper) = (sorted.len().checked_sub(1)? / 2, sorted.len() / 2);
    Some((*sorted.first()?, f64::midpoint(sorted[lower], sorted[upper]), *sorted.last()?))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn the_default_is_the_cluster_of_init() -> Result<()> {
        let command = Figure::augment_subcommands(clap::Command::new("bench").no_binary_name(true));
        for name in ["faults", "stress", "roll", "scale"] {
            for (option, expected) in [
                (None, Variant::COMBINED),
                (Some("--separate"), Variant::SEPARATE),
                (Some("--zookeeper"), Variant::ZOOKEEPER),
            ] {
                let matches = command.clone().try_get_matches_from([name].into_iter().chain(option))?;
                let cluster = ClusterOptions::from_arg_matches(matches.subcommand_matches(name).expect(name))?;
                assert_eq!(cluster.variant(), expected, "{name}");
            }
        }
        Ok(())
    }

    #[test]
    fn spreads_are_of_the_sorted_figures() {
        assert_eq!(spread(&[3.0, 1.0, 2.0]), Some((1.0, 2.0, 3.0)));
        assert_eq!(spread(&[4.0, 1.0]), Some((1.0, 2.5, 4.0)));
        assert_eq!(spread(&[]), None);
    }
}
