//! Two producers fill the disks of all brokers. Then the disks get room, as if an operator had enlarged them: a shorter
//! retention would need a running broker.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::machines::NAMES;
use super::trial::Trial;
use crate::cluster::HEALTHY_LIMIT;
use crate::files;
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
    let mut flood = trial.java_clients(include_str!("Flood.java"), &["/dev/null"])?;
    flood.ask("start")?;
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
