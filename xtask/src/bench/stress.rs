//! `cargo xtask bench stress`: situations in which a supervisor could make things worse, each under kafka-node and
//! under Kafka's own command lines. Both sides get the same heaps, JVM flags, topic, clients and faults, and are
//! observed in the same way, from outside.
//!
//! Each side runs in a child of this task with its own network and mount namespace. So its addresses, host names and
//! mounts disappear with it, and several benchmarks can run at the same time.

mod dead_disk;
mod full_disks;
mod kcat;
mod nodes;
mod outages;
mod power_cut;
mod restarts;
mod sick_disk;
mod situations;
mod slow_cluster;
mod slowness;
mod table;
mod trial;

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use nix::unistd::Uid;

use super::{ClusterOptions, machines, tls};
use crate::cargo;
use crate::cluster::within;
use crate::fetch::{self, Fetched};
use crate::files;
use crate::process;
use crate::task::{KAFKA, KAFKA_4, Task, check_interrupt, name};
use nodes::{Layout, Nodes};
use situations::{Act, SITUATIONS, Situation};
use table::Row;

const PROGRAMS: [fetch::Program; 5] = [
    fetch::KCAT,
    ("fsfreeze", "util-linux", "util-linux"),
    fetch::MKFS_EXT4,
    ("xfs_io", "xfsprogs", "xfsprogs"),
    ("systemctl", "systemd", "systemd"),
];

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Run only these situations (default: all that apply)
    #[arg(long, value_delimiter = ',', value_parser = SITUATIONS.map(|situation| situation.name))]
    only: Vec<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// What runs the JVMs
    #[arg(long, value_enum, default_value = "both")]
    side: Sides,
    /// Run both sides at the same time: half the time, but they share the processors
    #[arg(long)]
    together: bool,
    /// End each situation earlier
    #[arg(long)]
    short: bool,
    /// Measure this kafka-node instead of a new release build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Records per second
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..=5000))]
    throughput: u32,
    /// Keep the logs in the cache
    #[arg(long)]
    keep_logs: bool,
    /// This process is the child that measures one side. It writes its rows to this directory.
    #[arg(long, hide = true)]
    rows: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Sides {
    KafkaNode,
    Plain,
    Both,
}

/// What runs the JVMs.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Side {
    /// The kafka-node at this path.
    KafkaNode(PathBuf),
    /// Kafka's own command lines, each like a unit with `Restart=on-failure`.
    Plain,
}

impl Side {
    fn name(&self) -> String {
        name(&if *self == Side::Plain { Sides::Plain } else { Sides::KafkaNode })
    }
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let situations = options.situations()?;
    ensure!(Uid::effective().is_root(), "the stress benchmark creates namespaces and loop devices; run it as root");
    fetch::programs(task, &[PROGRAMS, machines::PROGRAMS].concat(), "the stress benchmark needs them")?;
    // The children have no network, and find everything in the cache.
    let clients = fetch::fetch_for(task, 11)?;
    let servers =
        if options.cluster.variant().is_kraft() { fetch::release(task, KAFKA_4) } else { fetch::fetch_for(task, 11) }?;
    fetch::test_tools(task, KAFKA)?;
    let sides = options.sides(task)?;
    if let Some(dir) = &options.rows {
        return Bench { task, options, side: &sides[0], servers: &servers, clients: &clients }.run(&situations, dir);
    }
    within(task, "stress", false, |dir| {
        let at_once = if options.together { sides.len() } else { 1 };
        let done: Vec<Result<()>> = sides.chunks(at_once).map(|sides| options.run_children(sides, dir)).collect();
        // Print the measurements even if a later situation could not run.
        let rows = |side: Sides| Row::parse(&files::read(dir.join(name(&side))).unwrap_or_default());
        let lines = situations.iter().map(|situation| (situation.name, situation.title(options.short)));
        let table = table::markdown(lines, &rows(Sides::KafkaNode), &rows(Sides::Plain));
        task.print(format!("stress: the table\n\n{table}"));
        super::print_changes(task, "stress", &nodes::CHANGES);
        done.into_iter().collect()
    })
}

impl Options {
    fn situations(&self) -> Result<Vec<Situation>> {
        let applies = |situation: &Situation| situation.layout(self.cluster.variant()).is_some();
        let named = |situation: &Situation| self.only.iter().any(|name| name == situation.name);
        if let Some(other) = SITUATIONS.iter().find(|situation| named(situation) && !applies(situation)) {
            let layouts: Vec<String> = other.layouts.iter().map(Layout::to_string).collect();
            bail!("{} applies only to a cluster {}; see --zookeeper and --separate", other.name, layouts.join(" or "));
        }
        Ok(SITUATIONS.into_iter().filter(|it| if self.only.is_empty() { applies(it) } else { named(it) }).collect())
    }

    fn sides(&self, task: &Task) -> Result<Vec<Side>> {
        let kafka_node = || cargo::given_or_built(task, self.binary.as_deref(), "release").map(Side::KafkaNode);
        Ok(match self.side {
            Sides::KafkaNode => vec![kafka_node()?],
            Sides::Plain => vec![Side::Plain],
            Sides::Both => vec![kafka_node()?, Side::Plain],
        })
    }

    /// Measures these sides at the same time, each in a child.
    fn run_children(&self, sides: &[Side], rows: &Path) -> Result<()> {
        check_interrupt()?;
        let mut children: Vec<Child> = sides.iter().map(|side| self.child(side, rows)).collect::<Result<_>>()?;
        let ends = children.iter_mut().zip(sides).map(|(child, side)| {
            let status = process::wait(child)?;
            ensure!(status.success(), "the measurement of {} exited ({status})", side.name());
            Ok(())
        });
        ends.collect::<Vec<_>>().into_iter().collect()
    }

    fn child(&self, side: &Side, rows: &Path) -> Result<Child> {
        let mut command = Command::new("unshare");
        command.args(machines::NAMESPACES).arg(std::env::current_exe()?);
        command.args(["bench", "stress", "--side", &side.name(), "--throughput", &self.throughput.to_string()]);
        command.arg("--rows").arg(rows).args(self.only.iter().flat_map(|name| ["--only", name]));
        let flags = [
            ("--zookeeper", self.cluster.zookeeper),
            ("--separate", self.cluster.separate),
            ("--short", self.short),
            ("--keep-logs", self.keep_logs),
        ];
        command.args(flags.iter().filter(|(_, set)| *set).map(|(flag, _)| flag));
        if let Side::KafkaNode(binary) = side {
            command.arg("--binary").arg(binary);
        }
        process::spawn(&mut command)
    }
}

/// The measurement of one side.
#[derive(Debug, Clone, Copy)]
struct Bench<'a> {
    task: &'a Task,
    options: &'a Options,
    side: &'a Side,
    servers: &'a Fetched,
    clients: &'a Fetched,
}

impl Bench<'_> {
    /// Runs the situations in order. A cluster serves until a situation needs another layout or leaves it broken.
    fn run(self, mut left: &[Situation], rows: &Path) -> Result<()> {
        machines::create()?;
        let (side, variant) = (self.side.name(), self.options.cluster.variant());
        let mut rows = files::append(rows.join(&side))?;
        while let Some((first, Some(layout))) = left.first().map(|first| (first.name, first.layout(variant))) {
            let kind = match layout {
                Layout::Kraft => "kraft-",
                Layout::Combined => "combined-",
                Layout::ZooKeeper | Layout::External | Layout::Tls => "",
            };
            let name = format!("stress-{side}-{kind}{first}");
            within(self.task, &name, self.options.keep_logs, |dir| {
                self.task.print(format!("stress: {side}: starting a cluster {layout}"));
                let setup = left[0].setup;
                let mut nodes = Nodes::create(self.side, layout, setup, self.servers, dir)?;
                let fits = |it: &Situation| it.layout(variant) == Some(layout) && it.setup == setup;
                while let Some((situation, rest)) = left.split_first().filter(|(next, _)| fits(next)) {
                    let measured = match situation.act {
                        Act::Fault(act) => trial::measure(self, &mut nodes, situation, act),
                        Act::SlowCluster => {
                            let limit = situation.time(self.options.short);
                            slow_cluster::measure(&mut nodes, situation.name, limit).map(|row| (row, false))
                        }
                    };
                    let (row, healthy) = measured.with_context(|| format!("run {} under {side}", situation.name))?;
                    self.task.print(format!("stress: {side}: {row}"));
                    row.write(&mut rows)?;
                    left = rest;
                    if !healthy {
                        break;
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
