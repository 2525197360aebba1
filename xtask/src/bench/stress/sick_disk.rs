//! One broker's disk is slow under a topic with three replicas, so every write waits for it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::trial::Trial;
use crate::bench::java_clients::JavaClients;
use crate::cluster::HEALTHY_LIMIT;
use crate::task::seconds;

const WRITES_A_SECOND: u32 = 5;
/// The latency is normal if no send was late for this time.
const PUNCTUAL: Duration = Duration::from_secs(5);
/// The maximum time from the end of the fault until the broker is in sync, and the latency normal.
const RETURN_LIMIT: Duration = Duration::from_secs(150);

pub fn sick_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    trial.is_final = true;
    trial.stops_nodes = true;
    trial.kill_producer();
    let [_, victim] = trial.victims();
    let broker = trial.nodes.broker(victim)?;
    let mut clients = trial.java_clients(include_str!("Latency.java"), &[])?;
    clients.ask("start synced")?;
    let has_begun = trial.until(HEALTHY_LIMIT, |_| Ok(time(&clients.figures()?, "punctual_ms")? >= 2 * PUNCTUAL))?;
    ensure!(has_begun, "the sends are late without a fault: {}", clients.figures()?);
    let before = time(&clients.figures()?, "median_ms")?.as_secs_f64();

    trial.nodes.slow_down(victim, WRITES_A_SECOND)?;
    let mut latency = Latency { clients, fault: Instant::now(), back_after: None };
    trial.until(trial.time, |_| latency.observe().map(|()| false))?;
    let at_end = time(&latency.clients.figures()?, "median_ms")?.as_secs_f64();

    trial.nodes.disks[victim].heal()?;
    let healed = Instant::now();
    let mut in_sync_after = None;
    trial.until(RETURN_LIMIT, |trial| {
        latency.observe()?;
        if trial.is_in_sync() {
            in_sync_after.get_or_insert_with(|| healed.elapsed());
        }
        Ok(in_sync_after.is_some() && latency.back_after.is_some())
    })?;

    trial.failed_sends += latency.clients.figures()?["failed"].as_u64().context("read the number of failed sends")?;
    trial.notes.push(format!("median latency: {before:.3} s before, {at_end:.3} s at the end of the fault"));
    trial.notes.push(match latency.back_after {
        Some(time) => format!("latency back {} after the fault began", seconds(time)),
        None => "the latency did not rise, or is not back".to_owned(),
    });
    trial.notes.push(match in_sync_after {
        Some(_) if broker.alive() => "the broker kept running".to_owned(),
        Some(time) => format!("the broker returned, in sync {} after the fault ended", seconds(time)),
        None => format!("the broker is not in sync {} after the fault ended", seconds(RETURN_LIMIT)),
    });
    Ok(())
}

struct Latency {
    clients: JavaClients,
    fault: Instant,
    back_after: Option<Duration>,
}

impl Latency {
    fn observe(&mut self) -> Result<()> {
        let punctual = time(&self.clients.figures()?, "punctual_ms")?;
        if self.back_after.is_none() && punctual >= PUNCTUAL {
            // It stays `None` while the last late send is from before the fault.
            self.back_after = self.fault.elapsed().checked_sub(punctual);
        }
        Ok(())
    }
}

fn time(figures: &Value, name: &str) -> Result<Duration> {
    figures[name].as_u64().map(Duration::from_millis).with_context(|| format!("find {name} in {figures}"))
}
