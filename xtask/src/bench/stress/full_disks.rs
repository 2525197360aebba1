//! Two producers fill the disks of all brokers. Then the disks get room, as if an operator had enlarged them: a shorter
//! retention would need a running broker.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::machines::{ADDRESSES, NAMES};
use super::trial::Trial;
use crate::cluster::HEALTHY_LIMIT;
use crate::files;
use crate::process;
use crate::task::seconds;

/// The producers of `Flood.java`, and the bytes that they offer together in a second.
const PRODUCERS: [&str; 2] = ["Java", "librdkafka"];
const RATE: u64 = 4_000_000;
/// The maximum time from the room until all clients work again.
const RESUME_LIMIT: Duration = Duration::from_secs(150);

/// The free space lasts for two thirds of the situation's time.
pub fn all_disks_fill(trial: &mut Trial<'_, '_>) -> Result<()> {
    (trial.is_final, trial.stops_nodes) = (true, true);
    trial.kill_producer();
    let brokers = (0..NAMES.len()).map(|n| trial.nodes.broker(n)).collect::<Result<Vec<_>>>()?;
    let mut flood = Flood::start(trial)?;
    let works = |figures: Value| figures["rounds"] != 0 && PRODUCERS.iter().all(|it| figures[it]["at_speed"] == true);
    let has_begun = trial.until(HEALTHY_LIMIT, |_| flood.figures().map(works))?;
    ensure!(has_begun, "the clients did not reach their speed: {}", flood.figures()?);

    let free = RATE * trial.time.as_secs() * 2 / 3;
    let fillers = trial.nodes.disks.iter().map(|disk| disk.fill(free)).collect::<Result<Vec<_>>>()?;
    trial.pass(trial.time)?;
    fillers.iter().try_for_each(files::remove)?;

    let room = Instant::now();
    let before = flood.figures()?;
    let mut resumed = [None; PRODUCERS.len()];
    trial.until(RESUME_LIMIT, |_| {
        let figures = flood.figures()?;
        for (producer, time) in PRODUCERS.iter().zip(&mut resumed) {
            if figures[producer]["at_speed"] == true {
                time.get_or_insert_with(|| room.elapsed());
            }
        }
        Ok(resumed.iter().all(Option::is_some) && figures["rounds"] != before["rounds"])
    })?;

    let figures = flood.figures()?;
    trial.notes.push(format!("brokers that exited: {}", brokers.iter().filter(|it| !it.alive()).count()));
    trial.notes.push(format!("the consumer could not read for {} s", figures["outage_seconds"]));
    for (producer, time) in PRODUCERS.iter().zip(resumed) {
        let failed = figures[producer]["failed"].as_u64().context("read the number of failed sends")?;
        let speed = match time {
            Some(time) => format!("at speed {}", seconds(time)),
            None => format!("not at speed {}", seconds(RESUME_LIMIT)),
        };
        trial.failed_sends += failed;
        trial.notes.push(format!("{producer}: {failed} failed sends, {speed} after there is room"));
    }
    Ok(())
}

/// `Flood.java`, with the Java client of the brokers' release.
struct Flood {
    child: Child,
    replies: BufReader<ChildStdout>,
    log: PathBuf,
}

impl Flood {
    fn start(trial: &Trial<'_, '_>) -> Result<Self> {
        let [source, log] = ["Flood.java", "flood.log"].map(|name| trial.nodes.dir.join(name));
        files::write(&source, include_str!("Flood.java"))?;
        let mut java = Command::new(trial.servers.java("java"));
        java.args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp"]).arg(trial.servers.kafka_home.join("libs/*"));
        java.arg(source).arg(ADDRESSES.map(|address| format!("{address}:9092")).join(",")).arg("/dev/null");
        java.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(files::append(&log)?);
        let mut child = java.spawn().context("run Java")?;
        let replies = BufReader::new(child.stdout.take().context("open a pipe")?);
        let mut flood = Self { child, replies, log };
        flood.ask("start")?;
        Ok(flood)
    }

    fn figures(&mut self) -> Result<Value> {
        Ok(serde_json::from_str(&self.ask("figures")?)?)
    }

    fn ask(&mut self, command: &str) -> Result<String> {
        let mut reply = String::new();
        let sent = writeln!(self.child.stdin.as_ref().context("open a pipe")?, "{command}");
        self.replies.read_line(&mut reply)?;
        ensure!(sent.is_ok() && !reply.is_empty(), "the clients exited\n{}", process::last_lines(&self.log, 0, 20));
        Ok(reply)
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.child.wait();
    }
}
