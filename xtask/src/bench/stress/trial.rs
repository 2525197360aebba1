//! The measurement of one situation: a healthy cluster with its preferred leaders, a new producer, the situation, and
//! the recovery. Leaders and registered brokers are read from the metadata of one broker, JVMs from `/proc`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use super::Bench;
use super::machines::{ADDRESSES, NAMES};
use super::nodes::{Jvm, Layout, Nodes};
use super::situations::{Fault, Situation};
use super::table::{Row, quote};
use crate::bench::java_clients::JavaClients;
use crate::bench::stock::FIRST_CONTROLLER;
use crate::cluster::wire::quorum::Quorum;
use crate::cluster::wire::{self, Metadata, requests};
use crate::cluster::{HEALTHY_LIMIT, STOP_LIMIT};
use crate::fetch::Fetched;
use crate::load::records::{RecordCheck, longest};
use crate::load::{Load, PARTITIONS, TOPIC, Tools};
use crate::task::{Task, now, sleep, wait_until};

/// The interval between two reads of the metadata, and between two searches for JVMs.
const METADATA_INTERVAL: Duration = Duration::from_millis(200);
const JVM_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum time for a cluster to become healthy after a situation.
const RECOVERY_LIMIT: Duration = Duration::from_secs(45);

/// A situation while it is measured. Nodes are given by their index.
pub struct Trial<'a, 'n> {
    pub nodes: &'a mut Nodes<'n>,
    pub servers: &'a Fetched,
    pub clients: &'a Fetched,
    /// How long the situation lasts.
    pub time: Duration,
    /// The node whose metadata is read: that of the active controller, unless the situation chooses another.
    pub witness: usize,
    /// The number of connections that the benchmark itself has opened to read it.
    pub own_connections: u64,
    /// How often a broker has disappeared from the metadata.
    pub dropped: usize,
    /// Of the producers that the situation itself runs.
    pub failed_sends: u64,
    pub notes: Vec<String>,
    /// The situation is not undone, so the cluster is not expected to recover.
    pub is_final: bool,
    /// The situation itself stops nodes, so lost sessions and exits are no harm.
    pub stops_nodes: bool,
    task: &'a Task,
    load: Load,
    /// The situation has killed the producer, so its exit is no error.
    producer_killed: bool,
    metadata: Metadata,
    leader_changes: u64,
    /// All JVMs that have run since the situation began, and the time of the last search.
    jvms: BTreeSet<Jvm>,
    searched: Instant,
    /// The nodes whose watchdog has taken out their broker.
    taken_out: BTreeSet<usize>,
}

/// Returns the result, and whether the cluster is healthy again.
pub fn measure(bench: Bench<'_>, nodes: &mut Nodes<'_>, situation: &Situation, act: Fault) -> Result<(Row, bool)> {
    let prepared = wait_until(Instant::now() + HEALTHY_LIMIT, "a healthy cluster", || prepare(nodes));
    let (witness, metadata) = prepared.map_err(|failure| anyhow!("{failure:#}\n{}", nodes.diagnostics()))?;
    let tools = Tools::new(bench.task, bench.clients, nodes.dir, &ADDRESSES)?;
    let load = Load::produce(tools, bench.options.throughput, situation.producer)?;
    let mut trial = Trial {
        jvms: nodes.jvms().into_iter().collect(),
        nodes,
        servers: bench.servers,
        clients: bench.clients,
        time: situation.time(bench.options.short),
        witness,
        own_connections: 0,
        dropped: 0,
        failed_sends: 0,
        notes: Vec::new(),
        is_final: false,
        stops_nodes: false,
        task: bench.task,
        load,
        producer_killed: false,
        metadata,
        leader_changes: 0,
        searched: Instant::now(),
        taken_out: BTreeSet::new(),
    };
    let before = trial.jvms.clone();
    act(&mut trial)?;
    let healthy = !trial.is_final && trial.recover()?;
    trial.jvms.extend(trial.nodes.jvms());
    if !trial.stops_nodes {
        trial.note_harm(&before)?;
    }
    if !trial.is_final && !healthy {
        trial.notes.push(format!("not healthy {} s later", RECOVERY_LIMIT.as_secs()));
    }
    let gap = longest(&trial.load.gaps().0, |partition| partition.is_some());
    let row = Row {
        situation: situation.name.to_owned(),
        gap: (!trial.is_final).then(|| gap.seconds()),
        failed: u64::try_from(trial.load.written().failed.len())? + trial.failed_sends,
        restarts: u64::try_from(trial.jvms.len() - before.len())?,
        leader_changes: trial.leader_changes,
        note: trial.notes.join("; "),
    };
    Ok((row, healthy))
}

/// Takes the next step towards a healthy cluster that has the topic with its preferred leaders, and fails until that
/// is reached. Returns the node of the active controller and its metadata.
fn prepare(nodes: &mut Nodes<'_>) -> Result<(usize, Metadata)> {
    nodes.tend()?;
    let any = wire::metadata(ADDRESSES[0], None).filter(|seen| seen.brokers.len() == NAMES.len());
    let any = any.context("not all brokers are registered")?;
    let controller = match nodes.layout {
        Layout::Kraft => usize::try_from(Quorum::at(ADDRESSES[0])?.leader)?.checked_sub(FIRST_CONTROLLER),
        Layout::Combined => usize::try_from(Quorum::at(ADDRESSES[0])?.leader)?.checked_sub(1),
        Layout::ZooKeeper | Layout::External | Layout::Tls => usize::try_from(any.controller)?.checked_sub(1),
    };
    let controller = controller.filter(|n| *n < NAMES.len()).context("there is no active controller")?;
    let seen = wire::metadata(ADDRESSES[controller], Some(TOPIC)).context("the controller's node does not respond")?;
    if seen.partitions.is_empty() {
        let replicas: Vec<Vec<i32>> =
            [[1, 2, 3], [2, 3, 1], [3, 1, 2]].iter().cycle().take(PARTITIONS).map(Vec::from).collect();
        requests::create_assigned(ADDRESSES[controller], TOPIC, &replicas, ("min.insync.replicas", "2"))?;
    }
    ensure!(is_healthy(nodes)?, "not all nodes and replicas are in sync: {seen:?}");
    if !seen.all_in_sync() || seen.partitions.iter().any(|it| it.replicas.first() != Some(&it.leader)) {
        requests::elect_preferred(ADDRESSES[controller])?;
        bail!("not all leaders are the preferred ones: {seen:?}");
    }
    Ok((controller, seen))
}

/// Returns `true` if all JVMs run, and all brokers and supervisors report that everything is in sync.
fn is_healthy(nodes: &Nodes<'_>) -> Result<bool> {
    let whole = |seen: Metadata| seen.brokers.len() == NAMES.len() && seen.all_in_sync();
    let mut healthy = ADDRESSES.iter().all(|address| wire::metadata(*address, Some(TOPIC)).is_some_and(whole));
    for n in 0..NAMES.len() {
        healthy = healthy && nodes.status(n)?.is_none_or(|status| status.in_sync());
    }
    Ok(healthy && nodes.jvms().len() == nodes.all_jvms())
}

impl Trial<'_, '_> {
    /// The two nodes other than the witness.
    pub fn victims(&self) -> [usize; 2] {
        [1, 2].map(|step| (self.witness + step) % NAMES.len())
    }

    pub fn is_in_sync(&self) -> bool {
        self.metadata.all_in_sync()
    }

    pub fn partitions_not_led_by(&self, n: usize) -> Vec<usize> {
        let others = self.metadata.partitions.iter().filter(|it| usize::try_from(it.leader) != Ok(n + 1));
        others.map(|partition| partition.id).collect()
    }

    /// Notes the longest write gap so far of the partitions that other nodes than the victim led.
    pub fn note_gap_of_others(&mut self, partitions: &[usize]) {
        let gap = longest(&self.load.gaps().0, |partition| partition.is_some_and(|it| partitions.contains(&it)));
        self.notes.push(format!("write gap of the partitions that others lead: {:.1} s", gap.seconds()));
    }

    /// Observes the cluster for this time.
    pub fn pass(&mut self, time: Duration) -> Result<()> {
        self.until(time, |_| Ok(false)).map(|_| ())
    }

    /// Observes the cluster until a condition is true. Returns `false` if the limit passes first.
    pub fn until(&mut self, limit: Duration, mut is_so: impl FnMut(&mut Self) -> Result<bool>) -> Result<bool> {
        let end = Instant::now() + limit;
        while !is_so(self)? {
            if Instant::now() >= end {
                return Ok(false);
            }
            self.observe()?;
            sleep(METADATA_INTERVAL.min(end.saturating_duration_since(Instant::now())))?;
        }
        Ok(true)
    }

    /// Stops a healthy node, and observes the cluster meanwhile.
    pub fn stop(&mut self, n: usize) -> Result<()> {
        self.stops_nodes = true;
        let stopped = self.until(STOP_LIMIT, |trial| trial.nodes.stop(n, None))?;
        ensure!(stopped, "{} did not stop\n{}", NAMES[n], self.nodes.diagnostics());
        Ok(())
    }

    /// Kills the producer, so that it repeats no write later. Only a final situation can do without it.
    pub fn kill_producer(&mut self) {
        self.load.kill();
        self.producer_killed = true;
    }

    /// Runs a Java program as the situation's own clients.
    pub fn java_clients(&self, program: &str, more: &[&str]) -> Result<JavaClients> {
        JavaClients::spawn(self.servers, self.nodes.dir, &ADDRESSES, program, more)
    }

    /// Reads the topic with a consumer, and compares it with the acknowledged records.
    pub fn count_records(&mut self) -> Result<RecordCheck> {
        self.load.count(self.task)
    }

    fn observe(&mut self) -> Result<()> {
        self.nodes.tend()?;
        if !self.producer_killed {
            self.load.read()?;
        }
        if self.searched.elapsed() >= JVM_INTERVAL {
            self.search_jvms()?;
        }
        self.own_connections += 1;
        let seen = wire::metadata(ADDRESSES[self.witness], Some(TOPIC));
        let Some(seen) = seen.filter(|seen| seen.partitions.len() == PARTITIONS) else { return Ok(()) };
        self.dropped += self.metadata.brokers.iter().filter(|id| !seen.brokers.contains(id)).count();
        let pairs = self.metadata.partitions.iter().zip(&seen.partitions);
        self.leader_changes += pairs.map(|(old, new)| u64::from(old.leader != new.leader)).sum::<u64>();
        self.metadata = seen;
        Ok(())
    }

    /// Only a node without a broker is asked for its status, so a healthy cluster gets no further load.
    fn search_jvms(&mut self) -> Result<()> {
        let running = self.nodes.jvms();
        for (n, name) in NAMES.iter().enumerate() {
            let has_broker = running.iter().any(|jvm| jvm.node == n && jvm.is_broker);
            if has_broker || self.taken_out.contains(&n) {
                continue;
            }
            if self.nodes.status(n)?.is_some_and(|status| status.is_taken_out()) {
                self.taken_out.insert(n);
                self.notes.push(format!("the broker of {name} was taken out"));
            }
        }
        self.jvms.extend(running);
        self.searched = Instant::now();
        Ok(())
    }

    /// Observes the cluster until it is healthy and has acknowledged a new write to every partition.
    fn recover(&mut self) -> Result<bool> {
        let ended = now();
        self.until(RECOVERY_LIMIT, |trial| {
            let new = trial.load.written().list.iter().rev().take_while(|record| record.at > ended);
            let written: BTreeSet<usize> = new.map(|record| record.partition).collect();
            Ok(written.len() == PARTITIONS && trial.metadata.all_in_sync() && is_healthy(trial.nodes)?)
        })
    }

    /// Notes what `kafka-node why` prints on a node.
    pub fn note_why(&mut self, n: usize) -> Result<()> {
        let said = self.nodes.ask(n, &["why"])?;
        self.notes.extend(said.map(|said| format!("why: {}", self.quote(&said.summary()))));
        Ok(())
    }

    /// Notes the JVMs that do not run now.
    pub fn note_down(&mut self) {
        let down = self.nodes.all_jvms().saturating_sub(self.nodes.jvms().len());
        self.notes.extend((down > 0).then(|| format!("JVMs down at the end: {down}")));
    }

    fn note_harm(&mut self, before: &BTreeSet<Jvm>) -> Result<()> {
        self.notes.extend((self.dropped > 0).then(|| format!("broker sessions lost: {}", self.dropped)));
        if let Some(gone) = before.iter().find(|jvm| !jvm.id.alive()) {
            let member = if self.nodes.layout == Layout::Kraft { "controller" } else { "zookeeper" };
            let service = if gone.is_broker { "kafka" } else { member };
            let status = self.nodes.status(gone.node)?.unwrap_or_default();
            let cause = status.service(service)["last_exit"]["detail"].as_str().map(|cause| self.quote(cause));
            self.notes.extend(cause.map(|cause| format!("{service} exited: {cause}")));
        }
        Ok(())
    }

    /// Shortens a message of kafka-node for a note.
    pub fn quote(&self, message: &str) -> String {
        quote(message, self.nodes.dir)
    }
}

impl Drop for Trial<'_, '_> {
    fn drop(&mut self) {
        self.load.kill();
    }
}
