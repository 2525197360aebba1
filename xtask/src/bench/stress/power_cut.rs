//! All nodes lose their power at the same time, and with it the records that were only in their page caches.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::machines::{self, NAMES};
use super::trial::Trial;
use crate::bench::disk::LINUX_WRITE_BACK;
use crate::bench::java_clients::JavaClients;
use crate::cluster::HEALTHY_LIMIT;
use crate::task::{now, seconds};

/// The code with which `kafka-node why` says from when records may be missing.
const CODE: &str = "records-unwritten";
/// The maximum time for a supervisor to report missing records, after the cluster works again.
const REPORT_LIMIT: Duration = Duration::from_secs(90);

/// The time of the situation is a limit from the boot on. It ends as soon as the topic is read.
pub fn power_cut(trial: &mut Trial<'_, '_>) -> Result<()> {
    (trial.is_final, trial.stops_nodes) = (true, true);
    trial.kill_producer();
    let mut clients = trial.java_clients(include_str!("Numbered.java"), &[])?;
    clients.ask("start")?;
    let has_begun = trial.until(HEALTHY_LIMIT, |_| Ok(clients.figures()?["writes_everywhere"] == true))?;
    ensure!(has_begun, "not all partitions get records: {}", clients.figures()?);
    write_for_a_period(trial)?;

    let processes = trial.nodes.suspend_all();
    let cut = now();
    trial.nodes.disks.iter().try_for_each(|disk| disk.cut_power())?;
    trial.nodes.kill_all(&processes)?;
    // The producer must not repeat a write after the boot.
    clients.ask("stop")?;

    trial.nodes.disks.iter().try_for_each(|disk| disk.restore_power())?;
    machines::change_boot_id()?;
    (0..NAMES.len()).try_for_each(|n| trial.nodes.start(n))?;
    if note_loss(trial, &mut clients, cut)? { note_report(trial) } else { trial.note_why(trial.witness) }
}

/// The machines of a cluster write back at unrelated times. Here these are spread evenly over the period: 25, 15 and 5 s
/// before its end.
fn write_for_a_period(trial: &mut Trial<'_, '_>) -> Result<()> {
    trial.nodes.disks.iter().try_for_each(|disk| disk.sync())?;
    let begun = Instant::now();
    let step = LINUX_WRITE_BACK / u32::try_from(NAMES.len())?;
    let mut due = step / 2;
    for (n, name) in NAMES.iter().enumerate() {
        trial.pass(due.saturating_sub(begun.elapsed()))?;
        trial.nodes.disks[n].sync()?;
        due += step;
        let status = trial.nodes.status(n)?.unwrap_or_default();
        if status.write_back()["state"] == "gives-way" {
            trial.notes.push(format!("the write-back of {name} gave way: {}", status.write_back()["reason"]));
        }
    }
    trial.pass(LINUX_WRITE_BACK.saturating_sub(begun.elapsed()))
}

/// `cut` is in milliseconds since 1970. Returns `false` if the cluster does not return in time.
fn note_loss(trial: &mut Trial<'_, '_>, clients: &mut JavaClients, cut: u64) -> Result<bool> {
    let boot = Instant::now();
    clients.ask("read")?;
    let is_read = trial.until(trial.time, |_| Ok(clients.figures()?["is_read"] == true))?;
    let figures = clients.figures()?;
    trial.failed_sends += figures["failed"].as_u64().context("read the number of failed sends")?;
    if !is_read {
        trial.notes.push(format!("not all partitions work {} after the boot", seconds(trial.time)));
        return Ok(false);
    }
    let mut note = format!("{} of {} acknowledged records are lost", figures["lost"], figures["acknowledged"]);
    if let Some(oldest) = figures["oldest_lost"].as_u64() {
        let age = Duration::from_millis(cut.saturating_sub(oldest)).as_secs_f64();
        note.push_str(&format!(", the oldest from {age:.2} s before the cut ({})", time_of_day(oldest)));
    }
    trial.notes.push(note);
    trial.notes.push(format!("all partitions are written and read {} after the boot", seconds(boot.elapsed())));
    Ok(true)
}

/// Notes what `kafka-node why` says about missing records on each node.
fn note_report(trial: &mut Trial<'_, '_>) -> Result<()> {
    for (n, name) in NAMES.iter().enumerate() {
        let mut lines = Vec::new();
        trial.until(REPORT_LIMIT, |trial| {
            let Some(said) = trial.nodes.ask(n, &["why"])? else { return Ok(true) };
            lines = said.out.lines().filter_map(|line| Some(trial.quote(&line[line.find(CODE)?..]))).collect();
            if lines.is_empty() {
                lines.push("nothing about missing records".to_owned());
                return Ok(false);
            }
            Ok(true)
        })?;
        trial.notes.extend(lines.iter().map(|line| format!("why on {name}: {line}")));
    }
    Ok(())
}

/// For a comparison with the time from which kafka-node says that records may be missing.
fn time_of_day(millis: u64) -> String {
    let second = millis / 1000;
    format!("{:02}:{:02}:{:02}.{:03} UTC", second / 3600 % 24, second / 60 % 60, second % 60, millis % 1000)
}
