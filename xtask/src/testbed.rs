//! `cargo xtask testbed`: three nodes on this machine, as realistic as containers allow: systemd as PID 1, own host
//! names, addresses and disks, and simulated power cuts. This file defines the subcommands and what each does.

mod bed;
mod cgroup;
mod install;
mod network;
mod power;
mod scenarios;
mod vm;
mod witness;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};

use crate::package::Family;
use crate::task::{Task, name, seconds};
use crate::{cargo, fetch, files, process};
use bed::{Bed, BedOptions};
pub use bed::{Kafka, NODES, Settings, Suite};
use install::Source;
#[cfg(test)]
pub use scenarios::names as scenario_names;
pub use scenarios::{Scenario, chosen};

/// The maximum time of a node's shutdown, including the stop of Kafka.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(120);

/// The options of `cargo xtask testbed`.
#[derive(Debug, Args)]
pub struct Options {
    /// The name of the bed: several can run at the same time
    #[arg(long, global = true, default_value = "main")]
    bed: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create and boot the nodes; running nodes stay as they are
    Up(BedOptions),
    /// Install kafka-node in every node as an operator would: package, configuration, setup with enable --now
    Install(Source),
    /// Run a command in a node, as root
    Exec {
        /// 1, 2, 3 or kafkanode1, ..
        node: String,
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Run systemctl reboot in a node and wait until it is up again
    Reboot { node: String },
    /// Cut a node's power: unsynced data is lost, and other nodes get no FIN or RST
    PowerCut { node: String },
    /// Boot a node that is off
    PowerOn {
        node: String,
        /// Make system calls newer than Linux 3.10 fail with ENOSYS in the whole node
        #[arg(long)]
        old_kernel: bool,
    },
    /// Freeze a whole node for some seconds
    Freeze { node: String, seconds: u64 },
    /// Partition the network
    #[command(subcommand)]
    Partition(Partition),
    /// Test kafka-node under a real systemd: all scenarios on a fresh bed of three nodes, or some of them
    Test {
        /// Run only these scenarios, in their usual order, on the running bed if there is one
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        kind: BedOptions,
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        clients: Clients,
        /// Leave the bed running
        #[arg(long)]
        keep: bool,
    },
    /// Show the running nodes and their state
    Status,
    /// Shut down the nodes and remove all files of the bed
    Down {
        /// Keep the disks for the next `up`
        #[arg(long)]
        keep_disks: bool,
    },
}

/// The options for the clients of the scenarios.
#[derive(Debug, Clone, Copy, Args)]
pub struct Clients {
    /// Records per second that the clients write; use fewer if several beds share the machine
    #[arg(long, value_name = "RECORDS", default_value_t = bed::THROUGHPUT, value_parser = clap::value_parser!(u32).range(20..))]
    throughput: u32,
}

#[derive(Debug, Subcommand)]
enum Partition {
    /// Drop packets between two nodes; both still reach the others
    Cut { one: String, other: String },
    /// Unplug a node's network cable
    Isolate { node: String },
    /// Undo all partitions
    Heal,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    install::prepare(task)?;
    let mut bed = Bed::found(task, &options.bed)?;
    let command = &options.command;
    let makes_one = matches!(command, Command::Up(_) | Command::Test { .. } | Command::Down { .. } | Command::Status);
    ensure!(
        makes_one || bed.settings.nodes > 0,
        "the bed {} does not exist; create it with: cargo xtask testbed up",
        bed.name
    );
    let looks = matches!(command, Command::Exec { .. } | Command::Freeze { .. } | Command::Status);
    let _lock = if looks { None } else { Some(bed.lock()?) };
    match command {
        Command::Status => status(&bed),
        Command::Exec { node, command } => bed.named(node)?.exec(command)?,
        Command::Freeze { node, seconds } => bed.named(node)?.freeze(Duration::from_secs(*seconds))?,
        Command::Up(kind) => {
            let settings = kind.settings()?;
            let free = bed.settings == settings || !bed.nodes().any(|node| node.is_on());
            ensure!(
                free,
                "the bed {} is running with the settings {}; remove it first: cargo xtask testbed down",
                bed.name,
                bed.settings
            );
            bed.settings = settings;
            up(&bed)?;
        }
        Command::Install(source) => {
            bed.program = source.program(task, bed.settings.root)?;
            let times = install::all_nodes(&bed)?;
            task.print(format!("install: package, configuration and setup in every node: {times}"));
        }
        Command::Reboot { node } => {
            let (node, begun) = (bed.named(node)?, Instant::now());
            let booted = node.rebooted(node.begin_reboot()?)?;
            let (down, up) = (seconds(booted - begun), seconds(booted.elapsed()));
            task.print(format!("{node}: shut down in {down}, booted in {up}"));
        }
        Command::PowerCut { node } => bed.named(node)?.cut()?,
        Command::PowerOn { node, old_kernel: true } => bed.named(node)?.on_with_old_kernel()?,
        Command::PowerOn { node, old_kernel: false } => bed.named(node)?.on()?,
        Command::Partition(Partition::Cut { one, other }) => network::cut(bed.named(one)?, bed.named(other)?)?,
        Command::Partition(Partition::Isolate { node }) => network::plug(bed.named(node)?, false)?,
        Command::Partition(Partition::Heal) => network::heal(&bed)?,
        Command::Test { only, kind, source, clients, keep } => {
            let settings = kind.settings()?;
            bed.throughput = clients.throughput;
            bed.program = source.program(task, settings.root)?;
            let scenarios = chosen(only, bed.family(), &settings)?;
            // First remove a bed with other settings, or the remains of a crashed run.
            if bed.settings != settings && bed.settings.nodes != 0 {
                down(&bed, false)?;
            }
            bed.settings = settings;
            test(&bed, &scenarios, *keep)?;
        }
        Command::Down { keep_disks } => down(&bed, *keep_disks)?,
    }
    Ok(())
}

/// The step `bed` of `cargo xtask test`: one node and one scenario, with an RPM of the debug binary. It runs
/// with the cluster that `init` makes, and with ZooKeeper.
pub fn short(task: &Task) -> Result<()> {
    // After the step `build` this compiles nothing. Without it, `--only bed` could test an outdated binary.
    process::run(&mut cargo::cargo(task, &["build", "--workspace", "--bin", "kafka-node", "--example", "pages"]))?;
    let binary = cargo::stripped(task, &task.target.join("debug/kafka-node"))?;
    let package = install::package(task, Family::Rpm, Some(binary), 1)?;
    let clients = Clients { throughput: bed::THROUGHPUT };
    [Kafka::Four, Kafka::Two].into_iter().try_for_each(|kafka| {
        test_on_fresh_bed(task, "short", Settings::of(kafka, 1), package.clone(), clients, &[scenarios::SHORT])
            .with_context(|| format!("one node with Kafka {}", name(&kafka)))
    })
}

/// Runs scenarios with this package, on a bed that has nothing left of an earlier run. Then removes the bed.
pub fn test_on_fresh_bed(
    task: &Task,
    name: &str,
    settings: Settings,
    package: PathBuf,
    clients: Clients,
    scenarios: &[Scenario],
) -> Result<()> {
    install::prepare(task)?;
    let mut bed = Bed::found(task, name)?;
    let _lock = bed.lock()?;
    down(&bed, false)?;
    bed.settings = settings;
    bed.program = package;
    bed.throughput = clients.throughput;
    test(&bed, scenarios, false)
}

/// Runs scenarios, then removes the bed unless `keep` is set.
fn test(bed: &Bed<'_>, scenarios: &[Scenario], keep: bool) -> Result<()> {
    let done = up(bed).and_then(|()| scenarios::run(bed, scenarios));
    if keep {
        bed.task.print(format!(
            "bed {}: left running; remove it with: cargo xtask testbed --bed {} down",
            bed.name, bed.name
        ));
        return done;
    }
    let gone = down(bed, false);
    done.and(gone)
}

/// Creates what is missing and boots all nodes.
fn up(bed: &Bed<'_>) -> Result<()> {
    if bed.settings.vm {
        fetch::programs(bed.task, &vm::PROGRAMS, "the emulated node needs them")?;
    }
    install::root(bed)?;
    let begun = Instant::now();
    files::make_dir(bed.share())?;
    files::write(bed.dir.join("settings"), bed.settings.to_string())?;
    network::create(bed)?;
    bed.nodes().try_for_each(|node| node.make_disk())?;
    power::all_on(bed)?;
    let addresses: Vec<String> = bed.nodes().map(|node| format!("{node} {}", node.address())).collect();
    let time = seconds(begun.elapsed());
    bed.task.print(format!("bed {}: {}, as {} ({time})", bed.name, addresses.join(", "), bed.settings));
    Ok(())
}

/// Shuts down all nodes and removes their files, also those of a crashed run.
fn down(bed: &Bed<'_>, keep_disks: bool) -> Result<()> {
    clear(bed, SHUTDOWN_LIMIT, keep_disks)?;
    if !keep_disks {
        files::remove(&bed.dir)?;
    }
    bed.task.print(format!("bed {}: removed{}", bed.name, if keep_disks { " except for its disks" } else { "" }));
    Ok(())
}

/// Replaces the bed with one that has the same settings and fresh disks.
fn recreate(bed: &Bed<'_>) -> Result<()> {
    clear(bed, Duration::ZERO, false)?;
    up(bed)
}

/// Stops all nodes within this time limit, and removes their network. Any node may have left files: a scenario may have
/// added some, or the settings of the bed were never written.
fn clear(bed: &Bed<'_>, timeout: Duration, keep_disks: bool) -> Result<()> {
    let bed = &bed.with_nodes(bed::MOST_NODES);
    bed.on_all_nodes(|node| {
        if !node.off(timeout)? && timeout > Duration::ZERO {
            bed.task.print(format!("{node}: some processes did not exit and were killed"));
        }
        node.unmount_disk()?;
        if keep_disks { Ok(()) } else { files::remove(node.dir()) }
    })?;
    network::remove(bed)
}

fn status(bed: &Bed<'_>) {
    println!("bed {}: {}, in {}", bed.name, bed.settings, bed.dir.display());
    for node in bed.nodes() {
        let ask = |words: &[&str]| match node.run(Duration::from_secs(10), words) {
            Ok(answer) => answer.summary(),
            Err(failure) => format!("{failure:#}"),
        };
        println!("{node} {} {}", node.address(), ask(&["systemctl", "is-system-running"]));
        println!("    {}", ask(&["systemctl", "show", "-p", "ActiveState,SubState,MainPID,StatusText", "kafka-node"]));
    }
    print!("{}", network::status(bed));
}
