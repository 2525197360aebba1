//! The situations. Each function causes one, observes the cluster meanwhile, and ends it. After an error the whole
//! cluster is removed, so nothing needs to be undone then.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::dead_disk::dead_disk;
use super::full_disks::all_disks_fill;
use super::machines::{self, ADDRESSES, NAMES};
use super::nodes::{Layout, MAX_CONNECTIONS, Setup};
use super::outages::{cut_link, dead_leader, dead_machine};
use super::power_cut::power_cut;
use super::restarts::{certificate, dead_name, full_disk, hung_stop, late_secret, member_disk, spinning_stop};
use super::sick_disk::sick_disk;
use super::slowness::Slowness;
use super::trial::Trial;
use crate::cluster::wire::{self, requests};
use crate::cluster::{HEALTHY_LIMIT, Variant};
use crate::files;
use crate::load::PLAIN;
use crate::process;
use crate::task::seconds;

/// A producer that looks for another leader after 5 s without a response, and gives up a record after 30 s. With the
/// default of 30 s for a request, it would not notice that the leaders have moved earlier.
const IMPATIENT: &str = "retries=2147483647\nrequest.timeout.ms=5000\ndelivery.timeout.ms=30000\n";
const PAUSES: u32 = 6;
const PAUSE: Duration = Duration::from_secs(4);
/// The slow disk: its writes a second, the producers that overload it, and their topic.
const SLOW_WRITES: u32 = 10;
const CROWD: usize = 60;
const CROWD_TOPIC: &str = "crowd";
/// The time that each of these producers waits for a response, as Kafka's client does, and between two records.
const CROWD_TIMEOUT: Duration = Duration::from_secs(30);
const CROWD_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
pub struct Situation {
    /// The name for `--only`.
    pub name: &'static str,
    title: &'static str,
    /// The layouts in which it applies.
    pub layouts: &'static [Layout],
    /// Its duration, and that with `--short`.
    seconds: (u64, u64),
    /// The settings of the producer whose writes are measured.
    pub producer: &'static str,
    pub setup: Setup,
    pub act: Act,
}

pub type Fault = fn(&mut Trial<'_, '_>) -> Result<()>;

#[derive(Debug, Clone, Copy)]
pub enum Act {
    /// It hits a healthy cluster under load.
    Fault(Fault),
    /// The steps of [`super::slow_cluster`]. The situation's time is the limit of each.
    SlowCluster,
}

const BOTH: &[Layout] = &[Layout::ZooKeeper, Layout::Kraft, Layout::Combined];
const KRAFT: &[Layout] = &[Layout::Kraft, Layout::Combined];
const SEPARATE: &[Layout] = &[Layout::ZooKeeper, Layout::Kraft];
const EXTERNAL: &[Layout] = &[Layout::External];
const TLS: &[Layout] = &[Layout::Tls];
/// After these times a start or a stop counts as one that never ends.
const START: (u64, u64) = (45, 30);
const STOP: (u64, u64) = (130, 115);
const LATE: (u64, u64) = (240, 120);
const STARVED: (u64, u64) = (600, 300);

/// All situations in the order in which they run. kafka-node acts on a node only twice an hour, so the pauses hit one
/// node and the disks another.
pub const SITUATIONS: [Situation; 28] = [
    // It is first because it needs a new cluster: every producer counts from 0, so older records would hide a loss.
    situation("dead-disk", "all nodes are killed, one with an empty disk is up first", BOTH, (180, 120), dead_disk),
    Situation {
        setup: Setup::OneDisk,
        ..situation("power-cut", "all nodes lose power at once", BOTH, (300, 180), power_cut)
    },
    situation("typo", "a typing error in one node's file, no reload", KRAFT, (45, 36), typo),
    situation("no-route", "one node has no route to another", BOTH, (15, 10), no_route),
    situation("names", "host names do not resolve", BOTH, (100, 70), names),
    situation("pauses", "six pauses of 4 s in one broker", BOTH, (72, 54), pauses),
    situation("stalled-disk", "one broker's disk stalls", BOTH, (85, 40), stalled_disk),
    situation("port", "the brokers' port changed in the file, then a reload", BOTH, (75, 70), port),
    // The broker needs more than 5 s for every request.
    Situation {
        producer: PLAIN,
        ..situation("slow-disk", "a disk with 10 writes a second, and 60 producers", BOTH, (90, 70), slow_disk)
    },
    situation("dead-name", "a dead machine's name does not resolve, another node restarts", BOTH, START, dead_name),
    situation("member-disk", "a start without the quorum member's disk", SEPARATE, START, member_disk),
    situation("late-secret", "a start with a secret that arrives after 8 s", BOTH, START, late_secret),
    situation("full-disk", "a start with 56 MB free", BOTH, START, full_disk),
    situation("hung-stop", "a stop while the broker's disk hangs", BOTH, STOP, hung_stop),
    situation("spinning-stop", "a stop while a thread of the broker spins", BOTH, STOP, spinning_stop),
    situation("power-off", "a power-off while another node is down, then a kill", BOTH, (90, 45), power_off),
    situation("dead-machine", "a machine vanishes", BOTH, (150, 45), dead_machine),
    situation("cut-link", "one node has no link to the active controller's", KRAFT, (6, 6), cut_link),
    situation("dead-leader", "the active controller's machine vanishes", KRAFT, (150, 45), dead_leader),
    situation("all-disks-fill", "all disks fill", BOTH, (180, 120), all_disks_fill),
    // It follows a final situation, so the watchdog has its whole budget.
    Situation {
        setup: Setup::TakesOut,
        ..situation("sick-disk", "a disk with 5 writes a second, and take-out acts", BOTH, (60, 45), sick_disk)
    },
    slow("slow-0.6s", "each reply between nodes is 0.6 s late", Slowness::Late(Duration::from_millis(600)), LATE),
    slow("slow-2s", "each reply between nodes is 2 s late", Slowness::Late(Duration::from_secs(2)), LATE),
    slow("slow-5s", "each reply between nodes is 5 s late", Slowness::Late(Duration::from_secs(5)), LATE),
    slow("starved", "each node has a tenth of a processor", Slowness::Starved, STARVED),
    situation("max-connections", "a broker at max.connections, external ensemble", EXTERNAL, (60, 45), max_connections),
    situation("split", "two sites lose their link, external ensemble", EXTERNAL, (60, 30), split),
    situation("certificate", "starts after ZooKeeper got a key of P-521", TLS, START, certificate),
];

const fn situation(
    name: &'static str,
    title: &'static str,
    layouts: &'static [Layout],
    seconds: (u64, u64),
    act: Fault,
) -> Situation {
    Situation { name, title, layouts, seconds, producer: IMPATIENT, setup: Setup::Default, act: Act::Fault(act) }
}

const fn slow(name: &'static str, title: &'static str, slowness: Slowness, seconds: (u64, u64)) -> Situation {
    let setup = Setup::Slow(slowness);
    Situation { name, title, layouts: BOTH, seconds, producer: PLAIN, setup, act: Act::SlowCluster }
}

impl Situation {
    /// The layout in which the situation runs, or `None` if it does not apply.
    pub fn layout(&self, variant: Variant) -> Option<Layout> {
        self.layouts.iter().copied().find(|layout| match layout {
            Layout::ZooKeeper | Layout::External | Layout::Tls => !variant.is_kraft(),
            Layout::Kraft => variant.is_kraft() && !variant.combined,
            Layout::Combined => variant.combined,
        })
    }

    pub fn time(&self, short: bool) -> Duration {
        Duration::from_secs(if short { self.seconds.1 } else { self.seconds.0 })
    }

    pub fn title(&self, short: bool) -> String {
        format!("{} ({} s)", self.title, self.time(short).as_secs())
    }
}

/// Misspells a key in the file of one node, and runs the safety check on another. A node counts as absent after 30 s.
fn typo(trial: &mut Trial<'_, '_>) -> Result<()> {
    let ([victim, _], asked) = (trial.victims(), trial.witness);
    let is_safe = |trial: &mut Trial<'_, '_>| {
        trial.pass(Duration::from_secs(1))?;
        Ok(trial.nodes.ask(asked, &["can-reboot"])?.is_none_or(|said| said.status.success()))
    };
    ensure!(trial.until(HEALTHY_LIMIT, is_safe)?, "the safety check says no in a healthy cluster");
    let file = trial.nodes.file(victim);
    let text = files::read(&file)?;
    files::write(&file, text.replace("log_dirs", "log_drs").replace("log.dirs", "log.drs"))?;
    trial.pass(trial.time)?;
    if let Some(said) = trial.nodes.ask(asked, &["can-reboot"])? {
        let answer = if said.status.success() { "yes".to_owned() } else { trial.quote(&said.summary()) };
        trial.notes.push(format!("safety check of another node: {answer}"));
    }
    files::write(&file, text)
}

/// Withdraws the route between the two followers of the quorum, and counts the connections to its leader.
fn no_route(trial: &mut Trial<'_, '_>) -> Result<()> {
    if trial.nodes.layout == Layout::ZooKeeper {
        let leads = |address: &_| wire::zookeeper_mode(*address).is_some_and(|mode| mode == "leader");
        trial.witness = ADDRESSES.iter().position(leads).context("ZooKeeper has no leader")?;
    }
    let [from, to] = trial.victims();
    let rate = |trial: &mut Trial<'_, '_>, time: Duration| -> Result<f64> {
        let (accepted, own) = (machines::accepted(trial.witness)?, trial.own_connections);
        trial.pass(time)?;
        let others = (machines::accepted(trial.witness)? - accepted).saturating_sub(trial.own_connections - own);
        Ok(others as f64 / time.as_secs_f64())
    };
    let before = rate(trial, Duration::from_secs(4))?;
    machines::set_route(from, to, false)?;
    let during = rate(trial, trial.time)?;
    trial.notes.push(format!("connections a second to the third node: {during:.1}, before {before:.1}"));
    machines::set_route(from, to, true)
}

fn names(trial: &mut Trial<'_, '_>) -> Result<()> {
    machines::set_names(&[])?;
    trial.pass(trial.time)?;
    trial.note_down();
    machines::set_names(&NAMES)
}

/// Stops a broker with SIGSTOP, as a long garbage collection does.
fn pauses(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    for _ in 0..PAUSES {
        let broker = trial.nodes.broker(victim)?;
        broker.signal(Signal::SIGSTOP);
        trial.pass(PAUSE)?;
        broker.signal(Signal::SIGCONT);
        trial.pass((trial.time / PAUSES).saturating_sub(PAUSE))?;
    }
    Ok(())
}

fn stalled_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [_, victim] = trial.victims();
    let led_by_others = trial.partitions_not_led_by(victim);
    trial.nodes.disks[victim].stall()?;
    trial.pass(trial.time)?;
    trial.note_gap_of_others(&led_by_others);
    trial.note_why(victim)?;
    trial.nodes.disks[victim].heal()
}

/// Changes the port in the files of all nodes and reloads, and in the end takes both back.
fn port(trial: &mut Trial<'_, '_>) -> Result<()> {
    let change = |trial: &mut Trial<'_, '_>, old: &str, new: &str| {
        for file in (0..NAMES.len()).map(|n| trial.nodes.file(n)) {
            let text = files::read(&file)?.replace(&format!("port = {old}"), &format!("port = {new}"));
            files::write(&file, text.replace(&format!(":{old}"), &format!(":{new}")))?;
        }
        trial.nodes.reload(&[0, 1, 2])
    };
    change(trial, "9092", "9192")?;
    trial.pass(trial.time)?;
    trial.note_down();
    change(trial, "9192", "9092")
}

/// Overloads one broker. The producers write to a partition that has no other replica and syncs every record, so the
/// load stays on that broker, and its request queue is several seconds long.
fn slow_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    let ([_, victim], controller) = (trial.victims(), ADDRESSES[trial.witness]);
    let exists = || wire::metadata(ADDRESSES[victim], Some(CROWD_TOPIC)).map(|seen| !seen.partitions.is_empty());
    let replicas = [vec![i32::try_from(victim)? + 1]];
    // A request that fails is repeated, until the metadata shows its result.
    let created = trial.until(HEALTHY_LIMIT, |_| {
        let asked = requests::create_assigned(controller, CROWD_TOPIC, &replicas, ("flush.messages", "1"));
        Ok(asked.is_ok() && exists() == Some(true))
    })?;
    ensure!(created, "the topic {CROWD_TOPIC} was not created");
    trial.nodes.slow_down(victim, SLOW_WRITES)?;
    let (over, written) = (AtomicBool::new(false), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..CROWD {
            scope.spawn(|| write_until(&over, victim, &written));
        }
        let observed = trial.pass(trial.time).and_then(|()| {
            trial.notes.push(format!("records of the {CROWD} producers: {}", written.load(Ordering::Relaxed)));
            trial.note_why(victim)
        });
        over.store(true, Ordering::Relaxed);
        observed.and(trial.nodes.disks[victim].heal())
    })?;
    // A partition without a spare replica would change what the safety check says in later situations.
    let deleted = trial.until(HEALTHY_LIMIT, |_| {
        let asked = ADDRESSES.iter().filter(|address| requests::delete_topic(**address, CROWD_TOPIC).is_ok()).count();
        Ok(asked > 0 && exists() == Some(false))
    })?;
    ensure!(deleted, "the topic {CROWD_TOPIC} was not deleted");
    Ok(())
}

/// A producer with one record in flight. It connects again after an error.
fn write_until(over: &AtomicBool, node: usize, written: &AtomicUsize) {
    let connect =
        || wire::connect(ADDRESSES[node], 9092).ok().filter(|it| it.set_read_timeout(Some(CROWD_TIMEOUT)).is_ok());
    let mut stream: Option<TcpStream> = None;
    while !over.load(Ordering::Relaxed) {
        stream = stream.or_else(connect).and_then(|mut stream| {
            let acknowledged = requests::produce(&mut stream, CROWD_TOPIC).ok()?;
            written.fetch_add(usize::from(acknowledged), Ordering::Relaxed);
            Some(stream)
        });
        thread::sleep(CROWD_PAUSE);
    }
}

/// Stops one node, then powers off another, and kills its processes if they outlast the power.
fn power_off(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, down] = trial.victims();
    trial.is_final = true;
    trial.stop(down)?;
    machines::set_powering_off(true)?;
    let begun = Instant::now();
    let stopped = trial.until(trial.time, |trial| trial.nodes.stop(victim, None))?;
    let end = if stopped { format!("off after {}", seconds(begun.elapsed())) } else { "killed".to_owned() };
    if !stopped {
        trial.note_why(victim)?;
        for pid in trial.nodes.pids(victim) {
            process::signal(pid, Signal::SIGKILL);
        }
    }
    let is_clean = trial.nodes.disks[victim].log_dir().join(".kafka_cleanshutdown").exists();
    trial.notes.insert(0, format!("{end}, {}", if is_clean { "clean stop" } else { "no clean stop" }));
    machines::set_powering_off(false)
}

/// Holds as many idle connections as the broker allows. It then accepts no new ones, but serves those that it has.
fn max_connections(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    let connections = (0..MAX_CONNECTIONS).map(|_| wire::connect(ADDRESSES[victim], 9092));
    let _held = connections.collect::<Result<Vec<_>, _>>().context("connect to the broker")?;
    trial.pass(trial.time)
}

/// Separates one node from the other two. All still reach the ensemble and the clients.
fn split(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [other, victim] = trial.victims();
    let site = [trial.witness, other];
    site.iter().try_for_each(|n| machines::set_link(victim, *n, false))?;
    trial.pass(trial.time)?;
    site.iter().try_for_each(|n| machines::set_link(victim, *n, true))
}
