//! A cluster that is slow from its first start: it is formed, gets topics, takes records, and is restarted node by node
//! and as a whole. The note has the time of each step, or that it did not end. After such a step the cluster gets its
//! speed back until it is whole, so that each step begins alike on both sides.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::machines::{ADDRESSES, NAMES};
use super::nodes::{Jvm, Nodes};
use super::table::{Row, quote};
use crate::cluster::wire::{self, Metadata, requests};
use crate::task::sleep;

const TOPICS: [&str; 3] = ["first", "second", "third"];
/// `request.timeout.ms` of Kafka's clients.
const PATIENCE: Duration = Duration::from_secs(30);
/// A broker that starts accepts connections before it answers.
const METADATA_PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);
/// Longer than the watchdog needs to call a broker hung.
const WRITING: Duration = Duration::from_secs(90);
/// systemd's default of `TimeoutStopSec`, for the units of plain Kafka.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// For a cluster that has its speed back.
const RECOVERY_LIMIT: Duration = Duration::from_secs(240);

struct Run<'a, 'n> {
    nodes: &'a mut Nodes<'n>,
    /// For the formation, and for each stop and each start.
    limit: Duration,
    /// The nodes whose stop has begun, and which have not been started since.
    stopping: BTreeSet<usize>,
    /// The JVMs of the other nodes at the last look.
    jvms: Vec<Jvm>,
    row: Row,
    notes: Vec<String>,
}

pub fn measure(nodes: &mut Nodes<'_>, name: &str, limit: Duration) -> Result<Row> {
    let row = Row { situation: name.to_owned(), ..Row::default() };
    let mut run = Run { nodes, limit, stopping: BTreeSet::new(), jvms: Vec::new(), row, notes: Vec::new() };
    run.step("formed", |run| run.until(run.limit, |_| Ok(is_whole())))?;
    run.step("new topics", Run::create_topics)?;
    run.write()?;
    run.step("node by node", |run| {
        for n in 0..NAMES.len() {
            if !run.restart(&[n])? {
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    run.step("as a whole", |run| run.restart(&[0, 1, 2]))?;
    Ok(Row { note: run.notes.join("; "), ..run.row })
}

impl Run<'_, '_> {
    /// `work` returns whether it has ended within the limits.
    fn step(&mut self, name: &str, work: impl FnOnce(&mut Self) -> Result<bool>) -> Result<()> {
        let begun = Instant::now();
        let has_ended = work(self)?;
        let time = begun.elapsed().as_secs();
        if has_ended {
            self.notes.push(format!("{name}: {time} s"));
            return Ok(());
        }
        self.notes.push(format!("{name}: not in {time} s"));
        self.note_answer(self.stopping.first().copied().unwrap_or(0), "why")?;
        self.recover().with_context(|| format!("after {}", self.notes.join("; ")))
    }

    /// Lets the cluster become whole at full speed, and slows it again.
    fn recover(&mut self) -> Result<()> {
        self.nodes.set_slow(false)?;
        let is_whole = self.finish_restart(RECOVERY_LIMIT)?;
        ensure!(is_whole, "the cluster is not whole at full speed\n{}", self.nodes.diagnostics());
        self.nodes.set_slow(true)
    }

    /// Asks once for each topic, and notes Kafka's error codes.
    fn create_topics(&mut self) -> Result<bool> {
        let codes = TOPICS.map(|topic| create(topic).map_or_else(|_| "none".to_owned(), |code| code.to_string()));
        self.notes.push(format!("error codes of new topics: {}", codes.join(", ")));
        if codes.iter().all(|code| code == "0") {
            return self.until(self.limit, |_| Ok(has_topics() && is_whole()));
        }
        // The later steps need the topics.
        self.nodes.set_slow(false)?;
        self.until(RECOVERY_LIMIT, |_| Ok(TOPICS.iter().all(|topic| create(topic).is_ok()) && has_topics()))?;
        Ok(false)
    }

    /// Writes one record after the other with `acks=all`, to each topic in turn.
    fn write(&mut self) -> Result<()> {
        let mut acknowledged = 0;
        let mut leaders = TOPICS.map(leader);
        let mut turns = (0..TOPICS.len()).cycle();
        self.until(WRITING, |run| {
            let turn = turns.next().context("choose a topic")?;
            let now = leader(TOPICS[turn]);
            run.row.leader_changes += u64::from(now != leaders[turn]);
            leaders[turn] = now;
            match now.is_some_and(|n| is_acknowledged(n, TOPICS[turn])) {
                true => acknowledged += 1,
                false => run.row.failed += 1,
            }
            Ok(false)
        })?;
        self.notes.push(format!("records in {} s: {acknowledged}", WRITING.as_secs()));
        self.note_answer(0, "can-reboot")?;
        if is_whole() { Ok(()) } else { self.recover() }
    }

    /// Stops these nodes together, as systemd would, and starts them again.
    fn restart(&mut self, nodes: &[usize]) -> Result<bool> {
        self.stopping.extend(nodes);
        Ok(self.finish_restart(self.limit)? && self.until(self.limit, |_| Ok(takes_records()))?)
    }

    fn finish_restart(&mut self, limit: Duration) -> Result<bool> {
        let has_stopped = self.until(limit, |run| {
            let ends: Result<Vec<bool>> = run.stopping.iter().map(|n| run.nodes.stop(*n, Some(STOP_TIMEOUT))).collect();
            Ok(!ends?.contains(&false))
        })?;
        if !has_stopped {
            return Ok(false);
        }
        std::mem::take(&mut self.stopping).into_iter().try_for_each(|n| self.nodes.start(n))?;
        self.until(limit, |_| Ok(is_whole()))
    }

    /// Restarts failed units and counts the exits of JVMs, until a condition is true or the limit has passed.
    fn until(&mut self, limit: Duration, mut is_so: impl FnMut(&mut Self) -> Result<bool>) -> Result<bool> {
        let end = Instant::now() + limit;
        loop {
            self.nodes.tend()?;
            let is_meant_to_run = |jvm: &Jvm| !self.stopping.contains(&jvm.node);
            let exits = self.jvms.iter().filter(|jvm| is_meant_to_run(jvm) && !jvm.id.alive()).count();
            self.row.restarts += u64::try_from(exits)?;
            self.jvms = self.nodes.jvms().into_iter().filter(is_meant_to_run).collect();
            if is_so(self)? {
                return Ok(true);
            }
            if Instant::now() >= end {
                return Ok(false);
            }
            sleep(PAUSE)?;
        }
    }

    fn note_answer(&mut self, n: usize, command: &str) -> Result<()> {
        let said = self.nodes.ask(n, &[command])?;
        self.notes.extend(said.map(|said| format!("{command}: {}", quote(&said.summary(), self.nodes.dir))));
        Ok(())
    }
}

fn connect(n: usize, patience: Duration) -> Result<TcpStream> {
    let stream = wire::connect(*ADDRESSES.get(n).context("find the broker's machine")?, 9092)?;
    stream.set_read_timeout(Some(patience))?;
    Ok(stream)
}

fn metadata(n: usize) -> Option<Metadata> {
    wire::all_metadata(&connect(n, METADATA_PATIENCE).ok()?).ok()
}

/// Whether each broker knows all three, and all replicas of the topics are in sync.
fn is_whole() -> bool {
    (0..NAMES.len()).all(|n| {
        metadata(n).is_some_and(|mut seen| {
            seen.partitions.retain(|partition| TOPICS.contains(&partition.topic.as_str()));
            seen.brokers.len() == NAMES.len() && (seen.partitions.is_empty() || seen.all_in_sync())
        })
    })
}

fn has_topics() -> bool {
    TOPICS.into_iter().all(|topic| leader(topic).is_some())
}

/// The node that leads the topic's one partition.
fn leader(topic: &str) -> Option<usize> {
    let partitions = (0..NAMES.len()).find_map(metadata)?.partitions;
    usize::try_from(partitions.iter().find(|partition| partition.topic == topic)?.leader - 1).ok()
}

fn is_acknowledged(n: usize, topic: &str) -> bool {
    let sent = connect(n, PATIENCE).and_then(|stream| requests::produce_to_all(&stream, topic, PATIENCE));
    sent.unwrap_or(false)
}

fn takes_records() -> bool {
    TOPICS.into_iter().all(|topic| leader(topic).is_some_and(|n| is_acknowledged(n, topic)))
}

/// With ZooKeeper only the controller creates topics. With KRaft the metadata names any broker as the controller.
fn create(topic: &str) -> Result<i16> {
    let controller = (0..NAMES.len()).find_map(metadata).context("read the metadata")?.controller;
    requests::create_replicated(&connect(usize::try_from(controller - 1)?, PATIENCE)?, topic, PATIENCE)
}
