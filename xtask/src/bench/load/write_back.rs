//! `cargo xtask bench load --write-back`: the price of each means to bring records to the disk. One broker and one
//! producer stay warm, and the means take turns in short windows, so that a busy machine slows all of them alike.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::ValueEnum;
use serde_json::Value;

use super::drive::Drive;
use super::means::{Broker, Means};
use super::prices::{self, Turn, Window};
use crate::bench::disk::LINUX_WRITE_BACK;
use crate::bench::java_clients::JavaClients;
use crate::cluster::within;
use crate::fetch::{self, Fetched};
use crate::task::{POLL, Task, check_interrupt, name, with_background};

/// It differs from the address of the other load benchmark.
const ADDRESS: [Ipv4Addr; 1] = [Ipv4Addr::new(127, 0, 64, 2)];
/// The records a second for the latency: two for each of 2,000 partitions.
const STEADY_RATE: u32 = 4000;
/// It is no fraction of the write-back's period, so the samples meet all its phases.
const STATUS_INTERVAL: Duration = Duration::from_millis(370);
const PROGRAMS: [fetch::Program; 3] =
    [("losetup", "mount", "util-linux"), ("mount", "mount", "util-linux"), fetch::MKFS_EXT4];

#[derive(Debug, Clone, clap::Args)]
#[group(id = "prices", requires = "write_back", multiple = true)]
#[command(next_help_heading = "With --write-back")]
pub struct Options {
    /// The numbers of partitions, all of which get records
    #[arg(long, value_delimiter = ',', default_value = "12,2000", value_parser = clap::value_parser!(u32).range(1..=4000))]
    partitions: Vec<u32>,
    /// The disks
    #[arg(long, value_delimiter = ',', default_value = "fast,slow")]
    disks: Vec<Speed>,
    /// The means that are compared with `off`, which always runs
    #[arg(long, value_delimiter = ',', default_value = "1s,always")]
    means: Vec<Means>,
    /// The figures, each of which has a window of its own
    #[arg(long, value_delimiter = ',', default_value = "latency,throughput")]
    figures: Vec<Figure>,
    /// The seconds of a window
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=120))]
    window: u64,
    /// The seconds at full speed before the first window of a topic
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=120))]
    warm_up: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Speed {
    /// In memory, without a limit
    Fast,
    /// 150 writes and 100 MB a second
    Slow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Figure {
    /// The 99th percentile at 4,000 records a second
    Latency,
    /// Records a second at full speed
    Throughput,
}

pub fn run(task: &Task, all: &super::Options, binary: &Path, server: &Fetched) -> Result<()> {
    let options = &all.prices;
    fetch::programs(task, &PROGRAMS, "the load benchmark needs them")?;
    if options.disks.contains(&Speed::Slow) {
        Drive::check_throttle()?;
    }
    let mut cases = Vec::new();
    let done = within(task, "write-back", false, |dir| {
        let drive = Drive::create(dir)?;
        let mut broker = Broker::start(dir, binary, server, &ADDRESS, &all.heap, &drive.disk.log_dir())?;
        let done = broker.cluster.await_ready().and_then(|()| {
            let clients = JavaClients::spawn(server, dir, &ADDRESS, include_str!("Windows.java"), &[])?;
            Bench { task, options, drive: &drive, broker: &mut broker, clients }.measure(all.runs, &mut cases)
        });
        done.map_err(|failure| anyhow!("{failure:#}\n{}", broker.cluster.diagnostics()))
    });
    // Print the measurements even if a later case could not run.
    if !cases.is_empty() {
        task.print(format!("load: the table\n\n{}", prices::markdown(&cases)));
    }
    done
}

struct Bench<'a> {
    task: &'a Task,
    options: &'a Options,
    drive: &'a Drive,
    broker: &'a mut Broker,
    clients: JavaClients,
}

impl Bench<'_> {
    /// Adds the name of each case and its turns to `cases`.
    fn measure(&mut self, rounds: u32, cases: &mut Vec<(String, Vec<Turn>)>) -> Result<()> {
        let mut means = vec![Means::Off];
        means.extend(self.options.means.iter().filter(|means| **means != Means::Off));
        for partitions in &self.options.partitions {
            self.task.print(format!("load: warming up with {partitions} partitions"));
            self.clients.ask(&format!("create {partitions}"))?;
            self.warm_up()?;
            for speed in &self.options.disks {
                let case = format!("{partitions} partitions, {} disk", name(speed));
                for round in 1..=rounds {
                    let turn = self.turn(&means, *speed, &format!("{case}, round {round}"))?;
                    match cases.last_mut() {
                        Some((_, turns)) if round > 1 => turns.push(turn),
                        _ => cases.push((case.clone(), vec![turn])),
                    }
                    // Each round begins with another means.
                    means.rotate_left(1);
                }
            }
        }
        Ok(())
    }

    fn warm_up(&mut self) -> Result<()> {
        for (rate, seconds) in [(0, self.options.warm_up), (STEADY_RATE, self.options.warm_up.div_ceil(5))] {
            self.clients.ask(&format!("window {rate} {seconds}"))?;
            self.clients.ask("drain")?;
        }
        Ok(())
    }

    fn turn(&mut self, all: &[Means], speed: Speed, label: &str) -> Result<Turn> {
        let mut turn = Turn::default();
        for means in all {
            for figure in &self.options.figures {
                let window = self.window(*means, speed, *figure)?;
                self.task.print(format!("load: {label}, {}: {window}", name(means)));
                turn.push((*means, window));
            }
        }
        Ok(turn)
    }

    /// A window begins without open sends and without unwritten data, so no means pays for the one before it.
    fn window(&mut self, means: Means, speed: Speed, figure: Figure) -> Result<Window> {
        check_interrupt()?;
        self.drive.check_room()?;
        self.drive.disk.sync()?;
        self.broker.set_write_back(means == Means::Child)?;
        if let Some((key, value)) = means.topic_setting() {
            self.clients.ask(&format!("set {key} {value}"))?;
        }
        let window = self.observe(means, speed, figure)?;
        if let Some((key, _)) = means.topic_setting() {
            self.clients.ask(&format!("unset {key}"))?;
        }
        self.clients.ask("drain")?;
        Ok(window)
    }

    fn observe(&mut self, means: Means, speed: Speed, figure: Figure) -> Result<Window> {
        let (drive, broker) = (self.drive, &*self.broker);
        let rate = if figure == Figure::Latency { STEADY_RATE } else { 0 };
        let throttle = if speed == Speed::Slow { Some(drive.throttle()?) } else { None };
        let (begun, writes) = (Instant::now(), drive.writes()?);

        let (mut due, mut synced) = (begun + LINUX_WRITE_BACK / 2, Ok(()));
        let sync = || {
            if Instant::now() >= due && synced.is_ok() {
                due = Instant::now() + LINUX_WRITE_BACK;
                synced = drive.disk.sync();
            }
        };
        // Every means pays for these queries.
        let mut statuses = Vec::new();
        let query = || statuses.extend(broker.status());
        let produce = || -> Result<_> {
            let reply = self.clients.ask(&format!("window {rate} {}", self.options.window));
            let writes = (drive.writes()? - writes) as f64 / begun.elapsed().as_secs_f64();
            // The threads may wait for the disk.
            drop(throttle);
            Ok((serde_json::from_str::<Value>(&reply?)?, writes))
        };
        let (reply, writes) = with_background(POLL, sync, || with_background(STATUS_INTERVAL, query, produce))?;
        synced?;
        Window::new(&reply, writes, if means == Means::Child { &statuses } else { &[] })
    }
}
