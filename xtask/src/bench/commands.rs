//! `cargo xtask bench commands`: how long an operator waits for each command that changes a cluster, and what a
//! producer notices meanwhile. No time of kafka-node or Kafka is shortened. This file has the order of the commands.

mod site;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::cargo;
use crate::files;
use crate::task::{KAFKA_3, KAFKA_4, Task};
use site::{PAUSED, Site};

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The parts to measure, which run in the order of this list; without it, all that apply
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Six brokers in three racks instead of three; the first three are the controllers too
    #[arg(long)]
    racks: bool,
    /// The number of partitions, each with a replica in each rack
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    partitions: u16,
    /// Measure this kafka-node instead of a new release build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Keep the logs in the cache
    #[arg(long)]
    keep_logs: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Part {
    /// From Kafka 3.9 to 4, and then the features
    Upgrade,
    /// For comparison: a script restarts each node, and waits until it is in sync
    Script,
    /// roll restart
    Roll,
    /// roll restart and apply with --together 2; only with --racks
    Together,
    /// apply of a setting
    Restart,
    /// roll reload, verify, backup and the switches
    Short,
    /// apply replication-factor
    Replicas,
    /// A second disk, and apply balance
    Disk,
    /// A further broker comes and leaves
    Broker,
    /// stop --cluster, and the next start
    Stop,
    /// The cluster is secured, and gets new passwords
    Secure,
}

const APPLY: [&str; 2] = ["apply", "--yes"];

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let mut parts = options.only.clone();
    if parts.is_empty() {
        parts.extend(Part::value_variants().iter().filter(|part| options.racks || **part != Part::Together));
    }
    parts.sort();
    ensure!(options.racks || !parts.contains(&Part::Together), "three brokers share all partitions; add --racks");
    let binary = cargo::given_or_built(task, options.binary.as_deref(), "release")?;
    let release = if parts.contains(&Part::Upgrade) { KAFKA_3 } else { KAFKA_4 };
    site::with(task, options, &binary, release, |site| parts.iter().try_for_each(|part| measure(site, *part)))
}

fn measure(site: &mut Site, part: Part) -> Result<()> {
    match part {
        Part::Upgrade => {
            site.time("upgrade", |site| site.run(&["upgrade", "--to", KAFKA_4, "--yes"]))?;
            site.time("upgrade resume", |site| {
                site.run(&["upgrade", "resume", "--yes"])?;
                site.run(&["upgrade", "status", "--watch"])
            })
        }
        Part::Script => {
            site.time("a script restarts each node", Site::restart_by_script).and_then(|()| site.await_safe())
        }
        Part::Roll => site.time("roll restart", |site| site.run(&["roll", "restart"])),
        Part::Together => {
            site.time("roll restart --together 2", |site| site.run(&["roll", "restart", "--together", "2"]))?;
            site.edit("together", "[kafka.properties]\n\"offset.metadata.max.bytes\" = 5000\n")?;
            site.time("apply --together 2", |site| site.run(&["apply", "--yes", "--together", "2"]))
        }
        Part::Restart => {
            site.edit("restart", "[kafka.properties]\n\"queued.max.requests\" = 600\n")?;
            site.time("apply: a setting that needs a restart", |site| site.run(&APPLY))
        }
        Part::Short => short_commands(site),
        Part::Replicas => {
            let topics = site.create_topics("pairs", 2)?;
            let topics = topics.iter().flat_map(|topic| ["--topic", topic]);
            let words = Vec::from_iter(["apply", "replication-factor", "3", "--yes"].into_iter().chain(topics));
            site.time("apply replication-factor, of as many partitions again", |site| site.run(&words))?;
            site.delete_topics("pairs")
        }
        Part::Disk => {
            site.fill()?;
            site.add_disk()?;
            site.time("apply: a second disk", |site| site.run(&APPLY))?;
            site.time("apply balance", |site| site.run(&["apply", "balance", "--yes"]))?;
            site.print_disks()
        }
        Part::Broker => {
            site.add_broker()?;
            site.time("apply: a new broker", |site| site.run(&APPLY))?;
            site.let_last_broker_leave()?;
            site.time("apply: a broker leaves", |site| site.run(&APPLY))?;
            site.forget_last_broker()?;
            site.time("apply: its entry is deleted", |site| site.run(&APPLY))
        }
        Part::Stop => {
            site.time("stop --cluster", Site::stop_cluster)?;
            site.time("the start of all nodes, until they are in sync", Site::start_cluster)?;
            site.await_safe()
        }
        Part::Secure => secure(site),
    }
}

fn short_commands(site: &mut Site) -> Result<()> {
    let backup = site.dir.join("backup.tar").display().to_string();
    let commands: [(&str, &[&str]); 7] = [
        ("roll reload", &["roll", "reload"]),
        ("verify", &["verify"]),
        ("backup", &["backup", &backup]),
        ("watchdog off --cluster", &["watchdog", "off", "--cluster", "--because", "a benchmark"]),
        ("watchdog on --cluster", &["watchdog", "on", "--cluster"]),
        ("actions report --cluster", &["actions", "report", "brake", "--cluster", "--because", "a benchmark"]),
        ("actions act --cluster", &["actions", "act", "brake", "--cluster"]),
    ];
    commands.into_iter().try_for_each(|(what, words)| site.time(what, |site| site.run(words)))?;
    files::remove(&backup)
}

fn secure(site: &mut Site) -> Result<()> {
    site.time("cert create", |site| site.run(&["cert", "create"]))?;
    site.edit(
        "security",
        &format!("[security]\nenabled = true\nbundle = \"{}/certs/{{node}}\"\n", site.dir.display()),
    )?;
    site.time("apply: the secured ports open", |site| site.run_until(&APPLY, &[0, PAUSED]))?;
    site.end_producer();
    site.time("cert client", |site| site.run(&["cert", "client", "app", "--topic", "orders", "--group", "app"]))?;
    site.time("apply resume: the old ports close", |site| {
        site.run(&["apply", "resume", "--force"])?;
        site.run(&["apply", "status", "--watch"])
    })?;
    site.time("cert passwords, and apply", |site| site.run(&["cert", "passwords"]).and_then(|()| site.run(&APPLY)))
}
