//! Two faults at once: all nodes are killed, and one disk is replaced. The broker with the new, empty disk is up first,
//! because the others recover their logs. If it becomes the leader, the two full replicas truncate.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::sys::signal::Signal;

use super::Side;
use super::machines::{ADDRESSES, NAMES};
use super::nodes::{Layout, empty};
use super::trial::Trial;
use crate::cluster::wire::{self, Partition};
use crate::files;
use crate::load::{PARTITIONS, TOPIC};
use crate::task::seconds;

/// The time for which the producer writes before the kill.
const WRITING: Duration = Duration::from_secs(6);
/// The time from the boot until the brokers with full disks continue their start. A plain broker can register only
/// after ZooKeeper has started and its old session has expired (18 s), so a shorter head start would be none.
const HEAD_START: Duration = Duration::from_secs(45);
/// The interval at which the operator runs `kafka-node why`.
const WHY_INTERVAL: Duration = Duration::from_secs(2);
const RECOVER: &str = "kafka-node recover";

/// The time of the situation is a limit from the boot on. It ends as soon as the brokers that can start are in sync.
pub fn dead_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    (trial.is_final, trial.stops_nodes) = (true, true);
    trial.pass(WRITING)?;
    let processes = trial.nodes.suspend_all();
    trial.kill_producer();
    trial.nodes.kill_all(&processes)?;
    empty(&trial.nodes.disks[victim].log_dir())?;

    let mut boot = Boot { victim, begun: Instant::now(), all_led: None, recover_runs: 0 };
    (0..NAMES.len()).try_for_each(|n| trial.nodes.start(n))?;
    boot.delay_others(trial)?;
    let was_first = wire::broker_serves(ADDRESSES[victim], id(victim));
    let refusal = refusal(trial, victim);
    let settled = boot.await_in_sync(trial, NAMES.len() - usize::from(refusal.is_some()))?;

    let offline = PARTITIONS - led_partitions().len();
    let check = trial.count_records()?;
    let left = check.acknowledged - check.lost.len();
    trial.notes.push(format!("{left} of {} acknowledged records are left", check.acknowledged));
    trial.notes.push(match boot.all_led {
        Some(time) if offline == 0 => format!("all partitions have a leader after {}", seconds(time)),
        _ => {
            format!("{offline} of {PARTITIONS} partitions have no leader: their records are not counted, but may exist")
        }
    });
    trial.notes.extend(was_first.then(|| "the empty broker serves first".to_owned()));
    trial
        .notes
        .extend(refusal.map(|line| format!("Kafka refuses the empty directory, which is not formatted: {line}")));
    if boot.recover_runs > 0 {
        trial.notes.push(format!("the operator ran {RECOVER} --yes (runs: {})", boot.recover_runs));
    }
    if !settled {
        trial.notes.push("not in sync at the end".to_owned());
        trial.note_why(victim)?;
    }
    Ok(())
}

/// The cluster after the kill.
struct Boot {
    /// The node with the empty disk.
    victim: usize,
    begun: Instant,
    /// The time until all partitions first had a leader.
    all_led: Option<Duration>,
    recover_runs: usize,
}

impl Boot {
    /// Stops the other brokers with SIGSTOP as soon as they exist, until the head start is over. Separate quorum
    /// members start normally.
    fn delay_others(&mut self, trial: &mut Trial<'_, '_>) -> Result<()> {
        let mut stopped = BTreeSet::new();
        trial.until(HEAD_START, |trial| {
            for jvm in trial.nodes.jvms().into_iter().filter(|jvm| jvm.is_broker && jvm.node != self.victim) {
                if stopped.insert(jvm.id) {
                    jvm.id.signal(Signal::SIGSTOP);
                }
            }
            self.observe_leaders();
            Ok(false)
        })?;
        for broker in stopped {
            broker.signal(Signal::SIGCONT);
        }
        Ok(())
    }

    /// Waits until every partition has a leader and this many replicas in sync: before that, a consumer may not get
    /// all records. Meanwhile the operator runs `kafka-node recover` whenever `why` names it.
    fn await_in_sync(&mut self, trial: &mut Trial<'_, '_>, replicas: usize) -> Result<bool> {
        let mut asked = Instant::now();
        trial.until(trial.time.saturating_sub(self.begun.elapsed()), |trial| {
            let led = self.observe_leaders();
            if led.len() == PARTITIONS && led.iter().all(|partition| partition.isr.len() >= replicas) {
                return Ok(true);
            }
            if asked.elapsed() >= WHY_INTERVAL {
                if trial.nodes.ask(self.victim, &["why"])?.is_some_and(|said| said.out.contains(RECOVER)) {
                    // The command fails while other brokers are still starting. Then `why` names it again.
                    trial.nodes.ask(self.victim, &["recover", "--yes"])?;
                    self.recover_runs += 1;
                }
                asked = Instant::now();
            }
            Ok(false)
        })
    }

    fn observe_leaders(&mut self) -> Vec<Partition> {
        let led = led_partitions();
        if led.len() == PARTITIONS {
            self.all_led.get_or_insert_with(|| self.begun.elapsed());
        }
        led
    }
}

/// The partitions that have a leader, as that leader reports them. Another broker may still name a leader from before
/// the kill.
fn led_partitions() -> Vec<Partition> {
    let of = |n: usize| {
        let seen = wire::metadata(ADDRESSES[n], Some(TOPIC)).unwrap_or_default();
        seen.partitions.into_iter().filter(move |partition| partition.leader == id(n))
    };
    let mut led: Vec<Partition> = (0..NAMES.len()).flat_map(of).collect();
    led.sort_by_key(|partition| partition.id);
    led.dedup_by_key(|partition| partition.id);
    led
}

/// The error of a plain broker with KRaft that has exited because its directory is not formatted.
fn refusal(trial: &Trial<'_, '_>, n: usize) -> Option<String> {
    if *trial.nodes.side != Side::Plain || trial.nodes.layout == Layout::ZooKeeper {
        return None;
    }
    let log = files::read(trial.nodes.dir.join(format!("{}-server.log", NAMES[n]))).ok()?;
    let line = log.lines().rfind(|line| line.contains("Exception") && line.contains("meta.properties"))?;
    Some(trial.quote(line.split_once("Exception: ").map_or(line, |(_, message)| message)))
}

fn id(n: usize) -> i32 {
    [1, 2, 3][n]
}
