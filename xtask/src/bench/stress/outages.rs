//! Machines that vanish, and a link that only looks like that. A machine without its cable closes no connection, just as
//! one without power.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::kcat::Kcat;
use super::machines::{self, ADDRESSES};
use super::nodes::Layout;
use super::trial::Trial;
use crate::cluster::wire;
use crate::load::{PARTITIONS, TOPIC};

/// What `kafka-node cert client --producer` writes.
const ADVICE_FOR_JAVA: &str = "request.timeout.ms=3500\nsocket.connection.setup.timeout.ms=1200";
const ADVICE_FOR_LIBRDKAFKA: &str = "socket.timeout.ms=4000\nrequest.timeout.ms=3500\n\
                                     socket.connection.setup.timeout.ms=4000\ntopic.metadata.refresh.interval.ms=1000\n\
                                     metadata.max.age.ms=900000\nenable.idempotence=true";
/// The clients have connected to all brokers by then.
const SETTLES: Duration = Duration::from_secs(2);
/// A gap has ended if it is this much shorter than the time since the fault.
const CALM: Duration = Duration::from_secs(3);

/// A machine vanishes that has neither the active controller nor ZooKeeper's leader.
pub fn dead_machine(trial: &mut Trial<'_, '_>) -> Result<()> {
    let has_zookeeper = trial.nodes.layout == Layout::ZooKeeper;
    let leads = |n: &usize| has_zookeeper && wire::zookeeper_mode(ADDRESSES[*n]).is_some_and(|mode| mode == "leader");
    let victim = trial.victims().into_iter().find(|n| !leads(n)).context("ZooKeeper has two leaders")?;
    vanish(trial, victim)
}

/// The machine of the active controller vanishes.
pub fn dead_leader(trial: &mut Trial<'_, '_>) -> Result<()> {
    let victim = trial.witness;
    [trial.witness, _] = trial.victims();
    vanish(trial, victim)
}

/// The machine stays dead. The situation ends early once every client writes to all partitions again.
fn vanish(trial: &mut Trial<'_, '_>, victim: usize) -> Result<()> {
    let mut java = trial.java_clients(include_str!("Gaps.java"), &[TOPIC, "", ADVICE_FOR_JAVA])?;
    let kcats = [Kcat::start("")?, Kcat::start(ADVICE_FOR_LIBRDKAFKA)?];
    java.ask("begin")?;
    trial.pass(SETTLES)?;
    let led_by_others = trial.partitions_not_led_by(victim);
    java.ask("begin")?;
    ensure!(kcats.iter().all(|kcat| kcat.begin() == PARTITIONS), "kcat does not write to all partitions");
    trial.is_final = true;
    machines::set_cable(victim, false)?;
    let began = Instant::now();
    let mut gaps = Vec::new();
    let has_ended = trial.until(trial.time, |_| {
        gaps = serde_json::from_value::<Vec<f64>>(java.figures()?)?;
        gaps.extend(kcats.iter().map(Kcat::longest_gap));
        Ok(gaps.iter().all(|gap| gap + CALM.as_secs_f64() < began.elapsed().as_secs_f64()))
    })?;
    let clients = ["Java", "Java with our settings", "librdkafka", "librdkafka with our settings"];
    let each = Vec::from_iter(clients.iter().zip(gaps).map(|(client, gap)| format!("{client} {gap:.1} s")));
    trial.note_gap_of_others(&led_by_others);
    trial.notes.push(format!("of any partition: {}", each.join(", ")));
    trial.notes.extend((!has_ended).then(|| "the longest of these gaps has not ended".to_owned()));
    // The next cluster has the same machines.
    machines::set_cable(victim, true)
}

/// One node loses its link to the active controller's, for less than Kafka's timeout.
pub fn cut_link(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    machines::set_link(trial.witness, victim, false)?;
    trial.pass(trial.time)?;
    machines::set_link(trial.witness, victim, true)
}
